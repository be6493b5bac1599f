//! Notices values that occur again, in bounded memory.

use std::{
    collections::HashSet,
    hash::{BuildHasher, Hash, RandomState},
};

/// Values that were there before. Of more different ones than fit, it remembers half, a quarter and so on, from the whole file.
#[derive(Debug, Clone)]
pub(crate) struct Repeats {
    /// Hashes of the values, all with as many zeros at their end.
    hashes: HashSet<u64>,
    zeros: u32,
    most: usize,
    hasher: RandomState,
}

impl Repeats {
    /// Remembers at most so many values.
    pub(crate) fn new(most: usize) -> Self {
        Self {
            hashes: HashSet::new(),
            zeros: 0,
            most,
            hasher: RandomState::new(),
        }
    }

    /// Adds a value, and returns whether it is known to be there.
    pub(crate) fn add(&mut self, value: impl Hash) -> bool {
        let hash = self.hasher.hash_one(value);
        if hash.trailing_zeros() < self.zeros {
            return false;
        }
        let is_there = !self.hashes.insert(hash);
        while self.hashes.len() > self.most {
            self.zeros += 1;
            self.hashes.retain(|hash| hash.trailing_zeros() >= self.zeros);
        }
        is_there
    }

    /// Returns the number of different values, which is an estimate if there are more than fit.
    pub(crate) fn different(&self) -> u64 {
        (self.hashes.len() as u64).saturating_mul(2_u64.saturating_pow(self.zeros))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_values_are_noticed_wherever_they_are() {
        let mut repeats = Repeats::new(1000);
        let first: Vec<String> = (0..20_000).map(|number| format!("p{number}")).collect();
        assert!(first.iter().all(|value| !repeats.add(value)));
        assert!(repeats.hashes.len() <= 1000);
        let again = first.iter().skip(10_000).filter(|value| repeats.add(value));
        assert!(again.count() > 100);
    }
}
