//! Collects statistics on a column's values in bounded memory.

use std::collections::HashMap;

use super::{
    choices::ChoiceProposal, dates::DateStatistics, interpretation::SourceColumn, key::KeyShapes,
    numbers::NumberStatistics, placeholders::Placeholders, topics, vocabulary,
};
use crate::{
    Column, MIN_PEOPLE, TableWarning,
    description::{can_be_choice, find_other_choice},
    repeats::Repeats,
    tally::{PersonHash, Tally},
    values::{NULL_MARKERS, is_digits, is_missing},
    warning::LeftOut,
};

/// Maximum number of distinct values, across all columns, that are remembered in order to detect repeats.
const MAX_REMEMBERED_VALUES: usize = 1_000_000;
/// Maximum number of distinct strings for which people are counted, per column and across all columns.
const MAX_WORDS_PER_COLUMN: usize = 5000;
const MAX_WORDS_TOTAL: usize = 200_000;
/// The lengths of whole numbers that can be recognised as codes without the help of the column's name.
const CODE_DIGITS: std::ops::RangeInclusive<usize> = 5..=10;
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
    /// The words such as `NA`, which are values in a text column, but say nothing about the column's type.
    missing_words: HashMap<String, Tally>,
    /// The distinct people with any value in this column. The next field holds the distinct people whose value cannot
    /// be listed as a choice. Counting stops once `words` is `None`.
    people: Repeats,
    unlistable_people: Repeats,
    /// The placeholders for missing values, which `dates` and `numbers` do not see.
    placeholders: Placeholders,
    dates: DateStatistics,
    numbers: NumberStatistics,
    /// How many values are written like each kind of person identifier.
    pub(super) shapes: KeyShapes,
    repeats: Repeats,
    has_repeats: bool,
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
            missing_words: HashMap::new(),
            people: repeats.clone(),
            unlistable_people: repeats.clone(),
            placeholders: Placeholders::default(),
            dates: DateStatistics::default(),
            numbers: NumberStatistics::default(),
            shapes: KeyShapes::default(),
            repeats,
            has_repeats: false,
        }
    }

    /// Adds a trimmed value and the person that its row identifies. A value without a person is used only to infer the
    /// column's type.
    pub(super) fn add(&mut self, text: &str, person: Option<PersonHash>) {
        if is_missing(text) {
            if let Some(person) = person.filter(|_| !text.is_empty() && !NULL_MARKERS.contains(&text)) {
                self.missing_words.entry(text.to_owned()).or_default().add(person);
            }
            return;
        }
        self.filled += 1;
        self.counted += u64::from(person.is_some());
        self.shortest = self.shortest.min(text.len());
        if !self.placeholders.add(text, person) {
            self.dates.add(text, person);
            self.numbers.add(text, person);
        }
        self.shapes.add(text);
        self.has_repeats = self.has_repeats || self.repeats.add(text.to_lowercase());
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
        let is_id = !self.numbers.fits() || (self.numbers.is_plain() && self.shortest >= MIN_ID_DIGITS);
        is_id && self.is_varied() && self.dates.written_format().is_none()
    }

    /// Returns whether the column holds many distinct integers, of any length, that are not dates.
    pub(super) fn has_varied_whole_numbers(&self) -> bool {
        self.numbers.is_plain() && self.is_varied() && self.dates.written_format().is_none()
    }

    /// Returns the proposed column description, and warnings about values that it may misinterpret.
    pub(super) fn propose(&self, source: &SourceColumn<'_>) -> (Result<Column, LeftOut>, Vec<TableWarning>) {
        if self.is_empty() {
            return (Err(LeftOut::Empty), Vec::new());
        }
        let is_typed = self.placeholders.are_tolerable(self.filled);
        let is_number = is_typed && self.numbers.fits();
        let is_named_code = is_number && topics::suggests_codes(source.name);
        let is_id = is_number && !is_named_code && self.has_numeric_ids(source.name);
        let dates = self.dates.written_format().or_else(|| self.dates.number_format(source).filter(|_| !is_id));
        if let Some(dates) = dates.filter(|_| is_typed && !is_named_code) {
            return dates.propose(source, self.placeholders.codes());
        }
        if is_id {
            return (Err(LeftOut::Ids), Vec::new());
        }
        let maybe_dates = self.dates.doubt_about_numbers(source);
        if is_number && !is_named_code && (maybe_dates.is_some() || !self.resembles_codes(source.name)) {
            let (proposal, mut doubts) = self.numbers.propose(source, self.placeholders.codes());
            doubts.extend(maybe_dates);
            return (proposal, doubts);
        }
        let codes = is_number.then(|| TableWarning::Codes { column: source.header.to_owned() });
        (self.propose_choices(source.from()), Vec::from_iter(codes))
    }

    /// Returns the choices that the column could have as a text column, whichever type is proposed for it.
    pub(super) fn common_values(&self) -> Vec<String> {
        let Some(mut words) = self.words.clone() else { return Vec::new() };
        // As in a table for jobs, `NA` is missing among booleans.
        if !words.keys().all(|word| word.to_lowercase().parse::<bool>().is_ok()) {
            words.extend(self.missing_words.clone());
        }
        ChoiceProposal::new(&words).choices()
    }

    fn has_numeric_ids(&self, name: &str) -> bool {
        let are_long = self.shortest >= MIN_ID_DIGITS && vocabulary::suggests_ids(name);
        self.numbers.is_plain() && (are_long || topics::suggests_numeric_ids(name))
    }

    /// Returns whether a number column's values look like codes: a few long numbers that recur and are not round.
    fn resembles_codes(&self, name: &str) -> bool {
        let Some(words) = self.words.as_ref().filter(|_| !vocabulary::suggests_quantity(name)) else {
            return false;
        };
        let is_long = |word: &String| CODE_DIGITS.contains(&word.len()) && is_digits(word);
        let round = words.keys().filter(|word| word.ends_with('0')).count();
        (words.len() * MIN_PEOPLE) as u64 <= self.filled && words.keys().all(is_long) && round * 2 < words.len()
    }

    fn propose_choices(&self, from: Option<String>) -> Result<Column, LeftOut> {
        let proposal = ChoiceProposal::new(self.words.as_ref().ok_or(LeftOut::TooManyTexts)?);
        let mut rare_people = self.unlistable_people.clone();
        for person in proposal.rare.iter().flat_map(Tally::remembered) {
            rare_people.add(person);
        }
        // Omit a column of mostly rare values from the description, because a column of personal names would otherwise
        // publish its few common names as choices. People are counted as well as rows, because a few people can account
        // for most rows.
        let is_mostly_rare = proposal.listed_values() * 2 < self.counted
            && rare_people.distinct_count() * 2 > self.people.distinct_count();
        if proposal.listed_values() == 0 || is_mostly_rare {
            return Err(LeftOut::RareWords);
        }
        let choices = self.common_values();
        let other = find_other_choice(&choices);
        Ok(Column::Text { choices, other, from })
    }
}
