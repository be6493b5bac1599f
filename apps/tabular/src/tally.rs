//! Counts people and their rows in bounded memory.

use std::{collections::HashMap, hash::BuildHasher as _};

use foldhash::quality::RandomState;
use itertools::Itertools as _;

/// Minimum number of people who must share a value before it is proposed as a choice. The same number of people is
/// ignored at each end of a range.
pub const MIN_PEOPLE: usize = 20;

/// Number of rows that are looked up together. The processor then waits for memory once instead of for each row.
pub(crate) const BATCH_ROWS: usize = 4096;

/// A hash of a person's ID, normalised in the same way as when clean rooms compare IDs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct PersonHash(u64);

impl PersonHash {
    /// Hashes an ID that has already been normalised.
    pub(crate) fn new(hasher: &RandomState, id: &str) -> Self {
        Self(hasher.hash_one(id))
    }
}

/// Counts the occurrences of a value and the distinct people who have it. Stops counting people once there are more
/// than [`MIN_PEOPLE`].
#[derive(Debug, Clone, Default)]
pub(crate) struct Tally {
    pub(crate) values: u64,
    people: Vec<PersonHash>,
}

impl Tally {
    pub(crate) fn add(&mut self, person: PersonHash) {
        self.values += 1;
        self.remember(person);
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        self.values += other.values;
        for person in &other.people {
            self.remember(*person);
        }
    }

    pub(crate) fn people(&self) -> usize {
        self.people.len()
    }

    /// Returns the people counted so far.
    pub(crate) fn remembered(&self) -> &[PersonHash] {
        &self.people
    }

    fn remember(&mut self, person: PersonHash) {
        if self.people.len() <= MIN_PEOPLE && !self.people.contains(&person) {
            self.people.push(person);
        }
    }
}

/// Counts the rows of each person.
///
/// If there are more people than the capacity, this becomes a Misra-Gries summary, in which a count is too low by at
/// most the total number of rows divided by the capacity.
#[derive(Debug)]
pub(crate) struct RowCounts {
    rows: HashMap<PersonHash, u32, RandomState>,
    capacity: usize,
    is_exact: bool,
    /// The rows that [`Self::flush`] has yet to count.
    pending: Vec<PersonHash>,
}

impl RowCounts {
    pub(crate) fn new(capacity: usize) -> Self {
        Self { rows: HashMap::default(), capacity, is_exact: true, pending: Vec::new() }
    }

    pub(crate) fn add(&mut self, person: PersonHash) {
        self.pending.push(person);
        if self.pending.len() == BATCH_ROWS {
            self.flush();
        }
    }

    /// Counts the rows that have been added. Call it before reading any count.
    pub(crate) fn flush(&mut self) {
        while let Some(person) = self.pending.pop() {
            self.count(person);
        }
    }

    fn count(&mut self, person: PersonHash) {
        if self.rows.len() < self.capacity || self.rows.contains_key(&person) {
            let rows = self.rows.entry(person).or_default();
            *rows = rows.saturating_add(1);
            return;
        }
        self.is_exact = false;
        self.rows.retain(|_, rows| {
            *rows -= 1;
            *rows > 0
        });
    }

    /// Returns the number of people, which is a lower bound unless [`Self::is_exact`].
    pub(crate) fn people(&self) -> u64 {
        self.rows.len() as u64
    }

    /// Returns the number of people with more than `most` rows, which is a lower bound unless [`Self::is_exact`].
    pub(crate) fn people_above(&self, most: u32) -> u64 {
        self.rows.values().filter(|rows| **rows > most).count() as u64
    }

    /// Returns the number of rows of the person after the `skipped` busiest, or 0 if there are no more people.
    pub(crate) fn most_after(&self, skipped: usize) -> u32 {
        self.rows.values().copied().k_largest(skipped + 1).nth(skipped).unwrap_or_default()
    }

    pub(crate) fn is_exact(&self) -> bool {
        self.is_exact
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn person_with_many_rows_is_found_beyond_capacity() {
        let mut counts = RowCounts::new(100);
        for row in 0..5000 {
            counts.add(PersonHash(row + 1));
            if row % 10 == 0 {
                counts.add(PersonHash(0));
            }
            assert!(counts.rows.len() <= 100);
        }
        counts.flush();
        assert_eq!((counts.people_above(400), counts.people_above(500)), (1, 0));
        assert!(!counts.is_exact());
    }
}
