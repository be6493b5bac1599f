//! Finds the placeholders, such as `unknown` and `9999-12-31`, that a date or number column uses for missing values.

use std::collections::BTreeMap;

use super::interpretation::max_odd_values;
use crate::{
    MIN_PEOPLE,
    description::can_be_choice,
    tally::{PersonHash, Tally},
};

/// Words that stand for a missing date or number, in any letter case.
const WORDS: [&str; 20] = [
    "unknown",
    "unk",
    "missing",
    "not available",
    "n.a.",
    "n/a",
    "na",
    "<na>",
    "nat",
    "none",
    "null",
    "(null)",
    "-",
    "--",
    "?",
    ".",
    "#value!",
    "#div/0!",
    "k.a.",
    "unbekannt",
];
/// Dates that databases use for "never" or "unknown". A time of day can follow.
const DATES: [&str; 12] = [
    "0000-00-00",
    "0001-01-01",
    "1899-12-30",
    "1900-01-01",
    "9999-12-31",
    "99991231",
    "01.01.1900",
    "31.12.9999",
    "01/01/1900",
    "1/1/1900",
    "31/12/9999",
    "12/31/9999",
];
/// Maximum number of distinct placeholders in a column. Further spellings count as ordinary values.
const MAX_PLACEHOLDERS: usize = 16;

/// Returns whether `text` is a common word for a missing date or number.
pub(super) fn is_placeholder_word(text: &str) -> bool {
    WORDS.iter().any(|word| word.eq_ignore_ascii_case(text))
}

#[derive(Debug, Default)]
pub(super) struct Placeholders(BTreeMap<String, Tally>);

impl Placeholders {
    /// Records a value if it is a placeholder, and returns whether it is.
    pub(super) fn add(&mut self, text: &str, person: Option<PersonHash>) -> bool {
        let is_known = is_placeholder_word(text) || is_date(text);
        let has_room = || self.0.len() < MAX_PLACEHOLDERS || self.0.contains_key(text);
        if !is_known || !has_room() || !can_be_choice(text) {
            return false;
        }
        let tally = self.0.entry(text.to_owned()).or_default();
        if let Some(person) = person {
            tally.add(person);
        }
        true
    }

    /// Returns the placeholders that enough people share for a description to list them.
    pub(super) fn codes(&self) -> Vec<String> {
        let common = self.0.iter().filter(|(_, tally)| tally.people() >= MIN_PEOPLE);
        common.map(|(text, _)| text.clone()).collect()
    }

    /// Returns whether a date or number column with `filled` values can tolerate the words that are too rare to list.
    pub(super) fn are_tolerable(&self, filled: u64) -> bool {
        let rare = self.0.iter().filter(|(text, tally)| tally.people() < MIN_PEOPLE && !is_date(text));
        rare.map(|(_, tally)| tally.values).sum::<u64>() <= max_odd_values(filled)
    }
}

fn is_date(text: &str) -> bool {
    text.split([' ', 'T']).next().is_some_and(|date| DATES.contains(&date))
}
