//! Proposes the description of a number column: its format, decimal places, range and missing-value codes.

use super::{
    interpretation::{ColumnInterpretation, SourceColumn},
    ranges::{Histogram, step},
    topics,
};
use crate::{
    Column, LeftOut, MIN_PEOPLE, NumberForm, Reason, TableWarning,
    description::{MAX_INTEGER, fits_decimals},
    tally::{PersonHash, Tally},
    values::{WrittenNumber, is_digits},
};

/// Numbers that commonly stand for a missing value.
const MISSING_CODES: [i64; 11] = [-99_999, -9999, -999, -99, -9, -1, 99, 999, 9999, 99_999, 999_999];
/// The codes that are too often real values to be treated as missing unless the data owner says so.
const DOUBTFUL_CODES: [i64; 2] = [-1, 99];
/// A number is taken for a code only if it is more than this many times as large as any other value of the same sign.
const CODE_DISTANCE: i64 = 3;
/// The range for calendar years. The usual range would start at 0, and give thousands of groups.
const YEARS: (i64, i64) = (1900, 2100);

#[derive(Debug, Default)]
pub(super) struct NumberStatistics {
    filled: u64,
    /// Interpretations of the column with no declared format, a decimal comma and a decimal point.
    readings: [NumberReading; 3],
    /// The people who have each of the [`MISSING_CODES`]. These values are not in the readings' histograms.
    codes: [Tally; MISSING_CODES.len()],
    /// Whether any number has leading zeros, which means that the column holds codes or IDs.
    has_leading_zeros: bool,
    /// The people who have a value that is not one of the [`YEARS`].
    outside_years: Tally,
}

#[derive(Debug, Default)]
struct NumberReading {
    values: ColumnInterpretation,
    /// The largest number of decimal places in any value.
    places: u8,
    /// The smallest and largest value, other than the [`MISSING_CODES`].
    extremes: Option<(i64, i64)>,
}

impl NumberStatistics {
    pub(super) fn add(&mut self, text: &str, person: Option<PersonHash>) {
        self.filled += 1;
        let code = missing_code_index(text);
        if let Some((tally, person)) = code.and_then(|at| self.codes.get_mut(at)).zip(person) {
            tally.add(person);
        }
        let forms = [None, Some(NumberForm::DecimalComma), Some(NumberForm::DecimalPoint)];
        for (reading, form) in self.readings.iter_mut().zip(forms) {
            reading.values.add(self.filled, person.filter(|_| code.is_none()), || {
                let number = read_number(text, form)?;
                let whole = number.outer_whole();
                let places = match number.places() {
                    1 if number.has_cents => 2,
                    places => places,
                };
                reading.places = reading.places.max(places);
                if code.is_none() {
                    let (least, most) = reading.extremes.unwrap_or((whole, whole));
                    reading.extremes = Some((least.min(whole), most.max(whole)));
                }
                Ok(step(whole))
            });
        }
        self.has_leading_zeros |= has_leading_zeros(text);
        let is_year = text.parse::<i64>().is_ok_and(|year| (YEARS.0..=YEARS.1).contains(&year));
        if let Some(person) = person.filter(|_| !is_year) {
            self.outside_years.add(person);
        }
    }

    /// Returns whether the column holds numbers.
    pub(super) fn fits(&self) -> bool {
        self.candidates().next().is_some()
    }

    /// Returns whether the column holds whole numbers that need no declared format.
    pub(super) fn is_plain(&self) -> bool {
        matches!(self.candidates().next(), Some((None, _)))
    }

    /// Returns the proposed column description, and warnings about values that it may misinterpret. `missing` holds the
    /// placeholders that are not numbers.
    pub(super) fn propose(
        &self,
        source: &SourceColumn<'_>,
        mut missing: Vec<String>,
    ) -> (Result<Column, LeftOut>, Vec<TableWarning>) {
        let column = || source.header.to_owned();
        let mut doubts = Vec::new();
        let mut candidates: Vec<_> = self.candidates().collect();
        if candidates.len() > 1 {
            doubts.push(TableWarning::Ambiguous { column: column(), why: Reason::NumberTwoWays });
        }
        // Programs separate fields with semicolons in locales with a decimal comma.
        let written = match (candidates.as_slice(), source.separator) {
            ([(form, _)], _) => *form,
            (_, b';') => Some(NumberForm::DecimalComma),
            (_, b',') => Some(NumberForm::DecimalPoint),
            _ => None,
        };
        let mut ordinary = Histogram::default();
        let extremes = candidates.first().and_then(|(_, reading)| reading.extremes);
        for (code, tally) in MISSING_CODES.into_iter().zip(&self.codes) {
            let is_apart = tally.values > 0 && extremes.is_some_and(|extremes| is_apart(code, extremes));
            let is_doubtful = DOUBTFUL_CODES.contains(&code) || (code > 0 && topics::suggests_price(source.name));
            if is_apart && !is_doubtful && tally.people() >= MIN_PEOPLE {
                missing.push(code.to_string());
                continue;
            }
            ordinary.merge(step(code), tally);
            if is_apart {
                doubts.push(TableWarning::MaybeMissingCode { column: column(), code, values: tally.values });
            }
        }
        // If the number format is ambiguous, propose a range that covers both interpretations.
        let ranges = candidates
            .iter()
            .filter_map(|(_, reading)| ordinary.clone().with(&reading.values.histogram, |step| step).numbers());
        let range = ranges.reduce(|merged, other| (merged.0.min(other.0), merged.1.max(other.1)));
        let has_years = topics::suggests_years(source.name) && self.outside_years.people() <= MIN_PEOPLE;
        let range = range.map(|range| if has_years { YEARS } else { range });
        candidates.retain(|(form, _)| written.is_none() || *form == written);
        let places = candidates.iter().map(|(_, reading)| reading.places).max().unwrap_or(0);
        let proposal = range.map(|(least, most)| Column::Integer {
            least,
            most,
            decimals: (0..=places)
                .rfind(|decimals| fits_decimals(least, *decimals) && fits_decimals(most, *decimals))
                .unwrap_or(0),
            clamp: true,
            from: source.from(),
            written,
            missing,
        });
        (proposal.ok_or(LeftOut::FewPeople), doubts)
    }

    /// Returns the formats that fit the column best. There are two if the column is ambiguous.
    fn candidates(&self) -> impl Iterator<Item = (Option<NumberForm>, &NumberReading)> {
        let [plain, comma, point] = &self.readings;
        let [is_plain, is_comma, is_point] =
            ColumnInterpretation::best([&plain.values, &comma.values, &point.values], self.filled);
        let candidates = [
            is_plain.then_some((None, plain)),
            (is_comma && !is_plain).then_some((Some(NumberForm::DecimalComma), comma)),
            (is_point && !is_plain).then_some((Some(NumberForm::DecimalPoint), point)),
        ];
        candidates.into_iter().flatten().filter(|_| !self.has_leading_zeros)
    }
}

/// Returns whether a possible missing-value code is far from the column's other values.
fn is_apart(code: i64, (least, most): (i64, i64)) -> bool {
    match code {
        // -1, 0 and 1 form an ordinary scale.
        -1 => least >= 0 && most > 1,
        ..0 => code < least.min(0) * CODE_DISTANCE,
        _ => code > most.max(0) * CODE_DISTANCE,
    }
}

/// Returns the index of a value such as `-99` or `-99.0` in [`MISSING_CODES`].
fn missing_code_index(text: &str) -> Option<usize> {
    let (whole, fraction) = text.split_once(['.', ',']).unwrap_or((text, ""));
    let number: i64 = whole.parse().ok().filter(|_| matches!(fraction, "" | "0" | "00"))?;
    MISSING_CODES.iter().position(|code| *code == number)
}

/// Returns whether a value is padded with zeros, as the postcode `01067` and the ICD-9 code `008.45` are.
fn has_leading_zeros(text: &str) -> bool {
    let (whole, shortest) = text.split_once('.').map_or((text, 2), |(whole, _)| (whole, 3));
    whole.len() >= shortest && whole.starts_with('0') && is_digits(whole)
}

/// Parses a number, and rejects it if a table description could not represent it.
fn read_number(text: &str, form: Option<NumberForm>) -> Result<WrittenNumber, Reason> {
    let number = WrittenNumber::read(text, form)?;
    match number.decimals {
        Some(decimals) if form.is_none() => Err(Reason::Decimals(decimals)),
        // Scientific notation parses in either format, but its separator still shows which format the column uses.
        Some(decimals) if form != Some(decimals) => Err(Reason::OtherForm),
        _ if number.outer_whole().abs() > MAX_INTEGER => Err(Reason::NumberOutside),
        _ => Ok(number),
    }
}
