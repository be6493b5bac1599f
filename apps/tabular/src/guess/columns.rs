//! Collects statistics on a column's values in bounded memory.

use std::collections::HashMap;

use super::ranges::{Histogram, step};
use crate::{
    Column, DateForm, MIN_PEOPLE, NumberForm, PersonKind, TableWarning,
    description::{MAX_CHOICES, MAX_INTEGER, OTHER, can_be_choice, find_other_choice},
    repeats::Repeats,
    tally::{PersonHash, Tally},
    values::{Reason, WrittenDay, WrittenNumber, check_person, is_missing, normalise_person_id},
    warning::LeftOut,
};

/// Maximum number of distinct values, across all columns, that are remembered in order to detect repeats.
const MAX_REMEMBERED_VALUES: usize = 1_000_000;
/// Maximum number of distinct strings for which people are counted, per column and across all columns.
const MAX_WORDS_PER_COLUMN: usize = 5000;
const MAX_WORDS_TOTAL: usize = 200_000;
/// Strings that mean a missing value in some files, but a country, region or regular choice in others.
const MAYBE_MISSING: [&str; 2] = ["NA", "None"];
/// Number of values that can always fail to parse in a candidate date or number format without ruling that format out.
/// This covers the start of a file, before enough rows have been read to judge the proportion of failures.
const INITIAL_ODD_ALLOWANCE: u64 = 10;
/// Minimum number of digits for numbers to be considered possible IDs. Ages and most amounts are shorter.
const MIN_ID_DIGITS: usize = 4;

#[derive(Debug)]
pub(super) struct ColumnStatistics {
    filled: u64,
    /// Number of this column's values that come from rows with a person identifier.
    counted: u64,
    /// Length of the shortest value, in bytes.
    shortest: usize,
    /// For each distinct string that could be listed as a choice in the table description, a tally of its rows and
    /// people. `None` once there are more than `most_words` such strings.
    words: Option<HashMap<String, Tally>>,
    most_words: usize,
    /// The distinct people with any value in this column. The next field holds the distinct people whose value cannot
    /// be listed as a choice. Counting stops once `words` is `None`.
    people: Repeats,
    unlistable_people: Repeats,
    /// Interpretations of the column as dates: with no declared format, day first and month first.
    days: [ColumnInterpretation; 3],
    /// Interpretations of the column as numbers: with no declared format, a decimal comma and a decimal point.
    numbers: [ColumnInterpretation; 3],
    /// For each interpretation in `numbers`, the count of fractional values in rows that identify a person.
    with_decimals: [u64; 3],
    /// Whether any number has leading zeros, which suggests that the column holds IDs.
    has_leading_zeros: bool,
    /// Interpretations of the column as person identifiers, in the order of [`RECOGNISABLE_PERSON_KINDS`].
    addresses: [ColumnInterpretation; 2],
    maybe_missing: [bool; 2],
    repeats: Repeats,
    has_repeats: bool,
}

/// The kinds of person identifier that can be recognised by their format.
const RECOGNISABLE_PERSON_KINDS: [PersonKind; 2] = [PersonKind::Email, PersonKind::EmailSha256];

/// The result of parsing all of a column's values in one particular format.
#[derive(Debug, Clone, Default)]
struct ColumnInterpretation {
    histogram: Histogram,
    has_values: bool,
    /// Number of values that cannot be parsed in this format.
    odd: u64,
    /// Whether this format is ruled out, because too many values fail to parse or a value is ambiguous.
    is_ruled_out: bool,
}

impl ColumnInterpretation {
    /// Adds a value. `filled` is the number of non-empty values so far, including this value. `read` parses the value
    /// and returns its histogram bucket.
    fn add(&mut self, filled: u64, person: Option<PersonHash>, read: impl FnOnce() -> Result<i64, Reason>) {
        if self.is_ruled_out {
            return;
        }
        match read() {
            Ok(step) => {
                self.has_values = true;
                if let Some(person) = person {
                    self.histogram.add(step, person);
                }
            }
            Err(Reason::DayTwoWays | Reason::NumberTwoWays | Reason::Decimals(_)) => self.is_ruled_out = true,
            Err(_) => {
                self.odd += 1;
                self.is_ruled_out = self.odd > INITIAL_ODD_ALLOWANCE.max(max_odd_values(filled));
            }
        }
    }

    /// Returns the number of unparseable values, or `None` if this format does not fit the column.
    fn odd(&self, filled: u64) -> Option<u64> {
        (self.has_values && !self.is_ruled_out && self.odd <= max_odd_values(filled)).then_some(self.odd)
    }

    /// Returns the candidate formats for a column that have not been ruled out and that fail to parse the fewest
    /// values.
    fn best(readings: &[Self; 3], filled: u64) -> [Option<&Self>; 3] {
        let fewest = readings.iter().filter_map(|reading| reading.odd(filled)).min();
        let readings = readings.each_ref();
        readings.map(|reading| (fewest.is_some() && reading.odd(filled) == fewest).then_some(reading))
    }
}

impl ColumnStatistics {
    /// Creates empty statistics for a column. The memory limit is divided among the file's `columns`.
    pub(super) fn new(columns: usize) -> Self {
        let repeats = Repeats::new(MAX_REMEMBERED_VALUES / columns.max(100));
        Self {
            filled: 0,
            counted: 0,
            shortest: usize::MAX,
            words: Some(HashMap::new()),
            most_words: MAX_WORDS_PER_COLUMN.min(MAX_WORDS_TOTAL / columns.max(1)),
            people: repeats.clone(),
            unlistable_people: repeats.clone(),
            days: Default::default(),
            numbers: Default::default(),
            with_decimals: [0; 3],
            has_leading_zeros: false,
            addresses: Default::default(),
            maybe_missing: [false; 2],
            repeats,
            has_repeats: false,
        }
    }

    /// Adds a trimmed value and the person that its row identifies. A value without a person is used only to infer the
    /// column's type.
    pub(super) fn add(&mut self, text: &str, person: Option<PersonHash>) {
        if is_missing(text) {
            for (is_there, word) in self.maybe_missing.iter_mut().zip(MAYBE_MISSING) {
                *is_there |= text == word;
            }
            return;
        }
        self.filled += 1;
        self.counted += u64::from(person.is_some());
        self.shortest = self.shortest.min(text.len());
        let forms = [None, Some(DateForm::DayFirst), Some(DateForm::MonthFirst)];
        for (reading, form) in self.days.iter_mut().zip(forms) {
            reading.add(self.filled, person, || {
                Ok(WrittenDay::read(text, form)?.with_default_century()?.year().into())
            });
        }
        let forms = [None, Some(NumberForm::DecimalComma), Some(NumberForm::DecimalPoint)];
        for ((reading, with_decimals), form) in self.numbers.iter_mut().zip(&mut self.with_decimals).zip(forms) {
            reading.add(self.filled, person, || {
                let number = read_number(text, form)?;
                *with_decimals += u64::from(number.decimals.is_some() && person.is_some());
                Ok(step(number.whole))
            });
        }
        self.has_leading_zeros |=
            text.len() > 1 && text.starts_with('0') && text.bytes().all(|byte| byte.is_ascii_digit());
        for (reading, kind) in self.addresses.iter_mut().zip(RECOGNISABLE_PERSON_KINDS) {
            reading.add(self.filled, None, || check_person(text, kind).map(|()| 0));
        }
        self.has_repeats = self.has_repeats || self.repeats.add(normalise_person_id(text));
        self.count(text, person);
    }

    fn count(&mut self, text: &str, person: Option<PersonHash>) {
        let Some(words) = &mut self.words else { return };
        if let Some(person) = person {
            self.people.add(person);
        }
        let tally = match words.get_mut(text) {
            Some(tally) => tally,
            None if !can_be_choice(text) => {
                if let Some(person) = person {
                    self.unlistable_people.add(person);
                }
                return;
            }
            None => words.entry(text.to_owned()).or_default(),
        };
        if let Some(person) = person {
            tally.add(person);
        }
        if words.len() > self.most_words {
            self.words = None;
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.filled == 0
    }

    /// Returns whether any value occurs in more than one row.
    pub(super) fn repeats(&self) -> bool {
        self.has_repeats
    }

    /// Returns whether the column is a flag, meaning that its rows share at most two distinct values, such as yes and
    /// no.
    pub(super) fn is_flag(&self) -> bool {
        !self.is_varied() && self.words.as_ref().is_some_and(|words| words.len() <= 2)
    }

    /// Returns whether the column has many distinct values, either in absolute terms or relative to the number of rows.
    pub(super) fn is_varied(&self) -> bool {
        let different = self.words.as_ref().map(HashMap::len);
        different.is_none_or(|different| different > MIN_PEOPLE || different as u64 * 2 > self.filled)
    }

    /// Returns whether the values could be IDs: many distinct strings, or many distinct long numbers.
    pub(super) fn resembles_ids(&self) -> bool {
        let is_id = match self.numbers() {
            Some((_, written)) => written == DetectedNumberFormat::Plain && self.shortest >= MIN_ID_DIGITS,
            None => true,
        };
        is_id && self.is_varied() && self.dates().is_none()
    }

    /// Returns whether the column holds many distinct integers, of any length, that are not dates.
    pub(super) fn has_varied_whole_numbers(&self) -> bool {
        matches!(self.numbers(), Some((_, DetectedNumberFormat::Plain))) && self.is_varied() && self.dates().is_none()
    }

    /// Returns the kind of identifier that this column would hold if it were the person column.
    pub(super) fn person_kind(&self) -> PersonKind {
        let mut kinds = self.addresses.iter().zip(RECOGNISABLE_PERSON_KINDS);
        let found = kinds.find(|(reading, _)| reading.odd(self.filled).is_some());
        found.map_or(PersonKind::Id, |(_, kind)| kind)
    }

    /// Returns the proposed column description, and the number of values that it would clamp, empty or replace with the
    /// `other` choice.
    pub(super) fn propose(&self, from: Option<String>, separator: u8) -> Result<(Column, u64), LeftOut> {
        if self.is_empty() {
            return Err(LeftOut::Empty);
        }
        if let Some((reading, written)) = self.dates() {
            let (first, last) = reading.histogram.years().ok_or(LeftOut::FewPeople)?;
            let column = Column::Date {
                least: format!("{first:04}-01-01"),
                most: format!("{last:04}-12-31"),
                clamp: true,
                from,
                written,
                time_zone: None,
                missing: Vec::new(),
            };
            return Ok((column, reading.histogram.outside((first, last))));
        }
        if let Some((readings, written)) = self.numbers() {
            // If the number format is ambiguous, propose a range that covers both interpretations.
            let ranges = readings.iter().filter_map(|reading| reading.histogram.numbers());
            let range = ranges.reduce(|merged, other| (merged.0.min(other.0), merged.1.max(other.1)));
            let (least, most) = range.ok_or(LeftOut::FewPeople)?;
            let outside = readings.iter().map(|reading| reading.histogram.outside((least, most)));
            let column = Column::Integer {
                least,
                most,
                clamp: true,
                from,
                written: written.to_number_form(separator),
                decimals: 0,
                missing: Vec::new(),
            };
            return Ok((column, outside.max().unwrap_or_default()));
        }
        self.propose_choices(from)
    }

    fn propose_choices(&self, from: Option<String>) -> Result<(Column, u64), LeftOut> {
        let words = self.words.as_ref().ok_or(LeftOut::TooManyTexts)?;
        let common = words.iter().filter(|(_, tally)| tally.people() >= MIN_PEOPLE);
        let kept: u64 = common.clone().map(|(_, tally)| tally.values).sum();
        let mut choices: Vec<String> = common.map(|(word, _)| word.clone()).collect();
        // Omit a column of mostly rare values from the description, because a column of personal names would otherwise
        // publish its few common names as choices. People are counted as well as rows, because a few people can account
        // for most rows.
        let is_mostly_rare =
            kept * 2 < self.counted && self.people_with_rare_words() * 2 > self.people.distinct_count();
        if choices.is_empty() || is_mostly_rare {
            return Err(LeftOut::RareWords);
        }
        choices.sort_unstable();
        // Always add the catch-all `other` choice to the public description, because adding it only when needed would
        // reveal that a rare value exists.
        let other = find_other_choice(&choices).unwrap_or_else(|| OTHER.to_owned());
        if !choices.contains(&other) {
            choices.push(other.clone());
        }
        if choices.len() > MAX_CHOICES {
            return Err(LeftOut::TooManyTexts);
        }
        let rare_others = words.get(&other).filter(|tally| tally.people() < MIN_PEOPLE);
        let folded = self.counted - kept - rare_others.map_or(0, |tally| tally.values);
        let other = Some(other);
        Ok((Column::Text { choices, other, from }, folded))
    }

    fn people_with_rare_words(&self) -> u64 {
        let mut people = self.unlistable_people.clone();
        let tallies = self.words.iter().flat_map(HashMap::values);
        for person in tallies
            .filter(|tally| tally.people() < MIN_PEOPLE)
            .flat_map(Tally::remembered)
        {
            people.add(person);
        }
        people.distinct_count()
    }

    /// Returns the number of values that the proposed `column` description would round.
    pub(super) fn rounded(&self, column: &Column) -> u64 {
        let Column::Integer { written, .. } = column else {
            return 0;
        };
        let [_, with_comma, with_point] = self.with_decimals;
        match written {
            Some(NumberForm::DecimalComma) => with_comma,
            Some(NumberForm::DecimalPoint) => with_point,
            None => 0,
        }
    }

    /// Returns warnings about values that may be misinterpreted. `header` is the column's header in the file.
    pub(super) fn doubts(&self, header: &str) -> Vec<TableWarning> {
        let column = || header.to_owned();
        let (values, ambiguity) = match (ColumnInterpretation::best(&self.days, self.filled), self.numbers()) {
            ([None, Some(reading), Some(_)], _) => (reading.odd, Some(Reason::DayTwoWays)),
            ([Some(reading), ..] | [_, Some(reading), _] | [.., Some(reading)], _) => (reading.odd, None),
            (_, Some((readings, written))) => (
                readings.first().map_or(0, |reading| reading.odd),
                (written == DetectedNumberFormat::Unclear).then_some(Reason::NumberTwoWays),
            ),
            (_, None) => {
                let words = self.maybe_missing.into_iter().zip(MAYBE_MISSING);
                let words = words.filter(|(is_there, _)| *is_there);
                return words
                    .map(|(_, word)| TableWarning::MaybeMissing { column: column(), word })
                    .collect();
            }
        };
        let odd = (values > 0).then(|| TableWarning::OddValues {
            column: column(),
            values,
        });
        let ambiguous = ambiguity.map(|why| TableWarning::Ambiguous { column: column(), why });
        odd.into_iter().chain(ambiguous).collect()
    }

    /// Returns the column's interpretation as dates, if any, together with the date format if the description needs
    /// one.
    fn dates(&self) -> Option<(&ColumnInterpretation, Option<DateForm>)> {
        match ColumnInterpretation::best(&self.days, self.filled) {
            // If day and month cannot be distinguished, leave the format for the data owner to set. The years are the
            // same either way.
            [Some(reading), ..] | [None, Some(reading), Some(_)] => Some((reading, None)),
            [None, Some(reading), None] => Some((reading, Some(DateForm::DayFirst))),
            [None, None, Some(reading)] => Some((reading, Some(DateForm::MonthFirst))),
            [None, None, None] => None,
        }
    }

    /// Returns the column's viable interpretations as integers, together with their number format.
    fn numbers(&self) -> Option<(Vec<&ColumnInterpretation>, DetectedNumberFormat)> {
        match ColumnInterpretation::best(&self.numbers, self.filled) {
            _ if self.has_leading_zeros => None,
            [Some(plain), ..] => Some((vec![plain], DetectedNumberFormat::Plain)),
            [None, Some(comma), None] => Some((vec![comma], DetectedNumberFormat::As(NumberForm::DecimalComma))),
            [None, None, Some(point)] => Some((vec![point], DetectedNumberFormat::As(NumberForm::DecimalPoint))),
            [None, Some(comma), Some(point)] => Some((vec![comma, point], DetectedNumberFormat::Unclear)),
            [None, None, None] => None,
        }
    }
}

/// Returns how many unparseable values are tolerated among `filled` values. For example, ten dates and one `unknown`
/// still count as a date column.
fn max_odd_values(filled: u64) -> u64 {
    filled / 100 + u64::from(filled > 10)
}

/// Parses a number, and rejects it if a table description could not represent it.
fn read_number(text: &str, form: Option<NumberForm>) -> Result<WrittenNumber, Reason> {
    let number = WrittenNumber::read(text, form)?;
    match number.decimals {
        Some(decimals) if form.is_none() => Err(Reason::Decimals(decimals)),
        _ if number.whole.abs() > MAX_INTEGER => Err(Reason::NumberOutside),
        _ => Ok(number),
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum DetectedNumberFormat {
    Plain,
    As(NumberForm),
    Unclear,
}

impl DetectedNumberFormat {
    /// Returns the number format to put in the description. An ambiguous format is resolved from the field separator,
    /// because programs use semicolons in locales with a decimal comma.
    fn to_number_form(self, separator: u8) -> Option<NumberForm> {
        match (self, separator) {
            (Self::As(form), _) => Some(form),
            (Self::Unclear, b';') => Some(NumberForm::DecimalComma),
            (Self::Unclear, b',') => Some(NumberForm::DecimalPoint),
            (Self::Plain | Self::Unclear, _) => None,
        }
    }
}
