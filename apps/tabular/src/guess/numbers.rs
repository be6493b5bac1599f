//! Proposes the range and the decimal places of a number column.

use std::collections::BTreeMap;

use super::{
    columns::SourceColumn,
    ranges::{Histogram, step},
    topics,
};
use crate::{
    Column, LeftOut, MAX_DECIMALS, MIN_PEOPLE, NumberForm, Reason, TableWarning,
    description::{MAX_INTEGER, fits_decimals},
    tally::{PersonHash, Tally},
    typed::{Number, Numbers, missing_code},
    values::{ExactNumber, WrittenNumber},
};

/// The range for calendar years. The usual range would start at 0, and give thousands of groups.
const YEARS: (i64, i64) = (1900, 2100);

#[derive(Debug, Default)]
pub(super) struct NumberStatistics {
    /// The values with a decimal point, and with a decimal comma.
    readings: [Reading; 2],
    /// The number of values that no description can hold.
    pub(super) unfit: u64,
}

#[derive(Debug, Default)]
struct Reading {
    histogram: Histogram,
    /// The most decimal places of any value.
    places: u8,
    /// The people who have each number that can stand for a missing value. These values are not in the histogram.
    codes: BTreeMap<i32, Tally>,
    /// The people who have a value that is not one of the [`YEARS`].
    outside_years: Tally,
    /// The least and the greatest value in a bucket with enough people. No value between them can change the range.
    common: Option<(f64, f64)>,
}

impl Reading {
    /// Returns whether one more such number changes nothing, which is true for nearly all numbers of a large file.
    fn is_settled_for(&self, number: &ExactNumber) -> bool {
        self.common.is_some_and(|(least, most)| (least..=most).contains(&number.approximate()))
            && self.outside_years.people() > MIN_PEOPLE
            && number.places <= self.places.into()
            && !number.is_shortened
            && missing_code(number).is_none()
    }

    fn range(&self, missing: &[String]) -> Option<(i64, i64)> {
        let mut histogram = self.histogram.clone();
        for (code, tally) in self.codes.iter().filter(|(code, _)| !missing.contains(&code.to_string())) {
            histogram.merge(step((*code).into()), tally);
        }
        histogram.numbers()
    }
}

impl NumberStatistics {
    pub(super) fn add(&mut self, numbers: &[Option<Number>; 2], person: Option<PersonHash>) {
        for (reading, number) in self.readings.iter_mut().zip(numbers) {
            let Some(Number::Finite(exact)) = number else { continue };
            if reading.is_settled_for(exact) {
                continue;
            }
            let number = WrittenNumber::new(exact).map(|number| (number, number.outer_whole()));
            let Some((number, whole)) = number.ok().filter(|(_, whole)| whole.abs() <= MAX_INTEGER) else {
                self.unfit += 1;
                return;
            };
            if exact.places > u32::from(reading.places) && reading.places < MAX_DECIMALS {
                // Amounts of money have two places, even if the last digit is zero.
                let needed = number.places();
                reading.places = if needed == 1 && exact.places == 2 { 2 } else { needed }.max(reading.places);
            }
            let Some(person) = person else { continue };
            if !(YEARS.0..=YEARS.1).contains(&whole) {
                reading.outside_years.add(person);
            }
            match missing_code(exact) {
                Some(code) => reading.codes.entry(code).or_default().add(person),
                None if reading.histogram.add(step(whole), person) => {
                    let (least, most) = reading.common.unwrap_or((whole as f64, whole as f64));
                    reading.common = Some((least.min(whole as f64), most.max(whole as f64)));
                }
                None => {}
            }
        }
    }

    /// Returns the proposed column description, and warnings about values that it may misinterpret. `missing` holds the
    /// placeholders that are not numbers.
    pub(super) fn propose(
        &self,
        found: &Numbers,
        source: &SourceColumn<'_>,
        mut missing: Vec<String>,
    ) -> (Result<Column, LeftOut>, Vec<TableWarning>) {
        let column = || source.header.to_owned();
        let mut doubts = Vec::new();
        let is_ambiguous = found.forms.len() > 1;
        let written = if is_ambiguous { source.number_form } else { found.forms.first().copied() };
        doubts.extend(is_ambiguous.then(|| TableWarning::Ambiguous { column: column(), why: Reason::NumberTwoWays }));
        let [point, comma] = &self.readings;
        let own = if written.or(found.evident_form) == Some(NumberForm::DecimalComma) { comma } else { point };
        for &(code, is_likely) in &found.missing_codes {
            match own.codes.get(&code) {
                Some(tally) if is_likely && tally.people() >= MIN_PEOPLE => missing.push(code.to_string()),
                Some(tally) => {
                    let (code, values) = (code.into(), tally.values);
                    doubts.push(TableWarning::MaybeMissingCode { column: column(), code, values });
                }
                None => {}
            }
        }
        // If the number format is ambiguous, propose a range that covers both interpretations.
        let ranges = if is_ambiguous { [point, comma] } else { [own; 2] }.map(|reading| reading.range(&missing));
        let range = ranges.into_iter().flatten().reduce(|one, other| (one.0.min(other.0), one.1.max(other.1)));
        let has_years = topics::suggests_years(source.name) && own.outside_years.people() <= MIN_PEOPLE;
        let range = range.map(|range| if has_years { YEARS } else { range });
        let places = if is_ambiguous && written.is_none() { point.places.max(comma.places) } else { own.places };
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
}
