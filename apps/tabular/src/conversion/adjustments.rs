//! Tells a file with outliers and rare words from a file that its description does not fit.
//!
//! A proposal ignores [`crate::MIN_PEOPLE`] people at each end of a range, lists every word of that many people, and folds at most half
//! of a column's values or people. The limits here are well above that, so a file always passes under the description that was proposed
//! for it, and later files have room to vary.

use std::{
    collections::HashMap,
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
};

use crate::{description::can_be_choice, repeats::Repeats, tally::PersonHash};

/// Most people beyond one end of a range, or with one unlisted word.
const MOST_PEOPLE: usize = 50;
const _: () = assert!(MOST_PEOPLE > 2 * crate::MIN_PEOPLE);
/// Share of a column's values, and of its people, above which unlisted words are too many, in percent.
const MOST_FOLDED_PERCENT: u64 = 75;
/// Unlisted words whose people are counted, in all columns together. Further words count only towards the share.
const MOST_WORDS: usize = 100_000;
/// People who are counted exactly for that share. Above this number, the share is estimated from a sample.
const MOST_REMEMBERED: usize = 4000;

/// Why a value was changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Adjustment {
    Below,
    Above,
    /// It is the unlisted word with this hash.
    Unlisted(u64),
    /// It is a text that no description can list, however common it is.
    Unlistable,
}

impl Adjustment {
    pub(super) fn of_outside(is_below: bool) -> Self {
        if is_below { Self::Below } else { Self::Above }
    }

    pub(super) fn of_unlisted(word: &str) -> Self {
        if can_be_choice(word) {
            Self::Unlisted(BuildHasherDefault::<DefaultHasher>::default().hash_one(word))
        } else {
            Self::Unlistable
        }
    }
}

/// The changed values of one column.
pub(super) struct Adjustments {
    pub(super) values: u64,
    folded: u64,
    /// The people with an unlisted word, and those with any word.
    folded_people: Repeats,
    word_people: Repeats,
    /// The people for each reason, up to one more than [`MOST_PEOPLE`].
    people: HashMap<Adjustment, Vec<PersonHash>>,
    capacity: usize,
}

impl Adjustments {
    /// Creates empty counts for one of `columns` columns, which share the memory.
    pub(super) fn new(columns: usize) -> Self {
        Self {
            values: 0,
            folded: 0,
            folded_people: Repeats::new(MOST_REMEMBERED),
            word_people: Repeats::new(MOST_REMEMBERED),
            people: HashMap::new(),
            capacity: MOST_WORDS / columns.max(1),
        }
    }

    /// Notes a person with a listed word.
    pub(super) fn add_listed(&mut self, person: PersonHash) {
        self.word_people.add(person);
    }

    pub(super) fn add(&mut self, adjustment: Adjustment, person: PersonHash) {
        self.values += 1;
        if matches!(adjustment, Adjustment::Unlisted(_) | Adjustment::Unlistable) {
            self.folded += 1;
            self.folded_people.add(person);
            self.word_people.add(person);
        }
        let has_room = self.people.len() < self.capacity || self.people.contains_key(&adjustment);
        if adjustment == Adjustment::Unlistable || !has_room {
            return;
        }
        let people = self.people.entry(adjustment).or_default();
        if people.len() <= MOST_PEOPLE && !people.contains(&person) {
            people.push(person);
        }
    }

    /// Returns whether outliers and rare words do not explain the changes, in a column with `filled` values.
    pub(super) fn are_excessive(&self, filled: u64) -> bool {
        let is_most = |part: u64, all: u64| part * 100 > all * MOST_FOLDED_PERCENT;
        (self.values > 0 && self.values == filled)
            || (is_most(self.folded, filled) && is_most(self.folded_people.different(), self.word_people.different()))
            || self.people.values().any(|people| people.len() > MOST_PEOPLE)
    }
}
