//! Distinguishes a file with some outliers and rare values from a file that does not match its table description.
//!
//! A proposed description ignores [`crate::MIN_PEOPLE`] people at each end of a range, lists every value shared by that
//! many people, and maps at most half of a column's values or people to the `other` choice. The limits in this module
//! are well above those figures, so a file always passes under the description proposed for it, and later files have
//! room to vary.

use std::{
    collections::HashMap,
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
};

use crate::{description::can_be_choice, repeats::Repeats, tally::PersonHash};

/// Maximum number of people in a column whose values can lie beyond one end of the described range. With more, the file
/// is considered not to match its description.
const MAX_PEOPLE_PER_ADJUSTMENT: usize = 50;
const _: () = assert!(MAX_PEOPLE_PER_ADJUSTMENT > 2 * crate::MIN_PEOPLE);
/// Percentage of a number column's values that can be clamped regardless of [`MAX_PEOPLE_PER_ADJUSTMENT`], because the
/// number of outliers grows with the file.
const MAX_CLAMPED_PERCENT: u64 = 1;
/// A column is considered not to match its description if values that are not listed choices account for more than this
/// percentage of both its values and its people.
const MAX_FOLDED_PERCENT: u64 = 75;
/// Maximum number of distinct values that are not listed choices, across all columns, for which the people who share
/// each value are counted. Further values count only towards [`MAX_FOLDED_PERCENT`].
const MAX_TRACKED_WORDS: usize = 100_000;
/// Maximum number of people who are counted exactly when computing the percentage with unlisted values. Above this
/// number, the percentage is estimated from a sample.
const MAX_EXACT_PEOPLE: usize = 4000;

/// The reason why a value was changed during conversion.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Adjustment {
    Below,
    Above,
    /// The value is not among the column's choices. Holds the value's hash.
    Unlisted(u64),
    /// The value could never be listed as a choice, no matter how common it is.
    Unlistable,
}

impl Adjustment {
    pub(super) fn out_of_range(is_below: bool) -> Self {
        if is_below { Self::Below } else { Self::Above }
    }

    pub(super) fn for_unlisted(word: &str) -> Self {
        if can_be_choice(word) {
            Self::Unlisted(BuildHasherDefault::<DefaultHasher>::default().hash_one(word))
        } else {
            Self::Unlistable
        }
    }
}

/// Counts the values in one column that were changed during conversion.
pub(super) struct Adjustments {
    pub(super) values: u64,
    pub(super) folded: u64,
    /// The distinct people whose value is not a listed choice. `word_people` holds the distinct people with any value,
    /// for comparison.
    folded_people: Repeats,
    word_people: Repeats,
    /// The people affected by each adjustment, capped at [`MAX_PEOPLE_PER_ADJUSTMENT`] + 1.
    people: HashMap<Adjustment, Vec<PersonHash>>,
    capacity: usize,
}

impl Adjustments {
    /// Creates empty counters for a column. The memory limit is divided equally among the table's `columns`.
    pub(super) fn new(columns: usize) -> Self {
        Self {
            values: 0,
            folded: 0,
            folded_people: Repeats::new(MAX_EXACT_PEOPLE),
            word_people: Repeats::new(MAX_EXACT_PEOPLE),
            people: HashMap::new(),
            capacity: MAX_TRACKED_WORDS / columns.max(1),
        }
    }

    /// Records a person whose value is one of the listed choices.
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
        if people.len() <= MAX_PEOPLE_PER_ADJUSTMENT && !people.contains(&person) {
            people.push(person);
        }
    }

    /// Returns the number of distinct unlisted values that enough people share to be proposed as choices.
    pub(super) fn common_unlisted_values(&self) -> u64 {
        let is_common = |(adjustment, people): &(&Adjustment, &Vec<PersonHash>)| {
            matches!(adjustment, Adjustment::Unlisted(_)) && people.len() >= crate::MIN_PEOPLE
        };
        self.people.iter().filter(is_common).count() as u64
    }

    /// Returns whether more of the column's values were clamped, emptied or replaced by the `other` choice than
    /// outliers, rare values and new categories can explain. `filled` is the number of non-empty values in the column.
    pub(super) fn are_excessive(&self, filled: u64, is_number: bool) -> bool {
        let is_most = |part: u64, all: u64| part * 100 > all * MAX_FOLDED_PERCENT;
        let has_many_outside = [Adjustment::Below, Adjustment::Above]
            .iter()
            .filter_map(|end| self.people.get(end))
            .any(|people| people.len() > MAX_PEOPLE_PER_ADJUSTMENT);
        let are_outliers = is_number && self.values * 100 <= filled * MAX_CLAMPED_PERCENT;
        (self.values > 0 && self.values == filled)
            || (is_most(self.folded, filled)
                && is_most(self.folded_people.distinct_count(), self.word_people.distinct_count()))
            || (has_many_outside && !are_outliers)
    }
}
