//! Random choice without repetition.

use suites::SeededRng;

/// A shuffled deck: each item is drawn once before any is repeated.
pub struct Deck<T> {
    all: Vec<T>,
    left: Vec<T>,
}

impl<T: Clone> Deck<T> {
    /// Creates a deck from `all`, which must not be empty.
    pub fn new(all: Vec<T>) -> Self {
        Self { left: Vec::new(), all }
    }

    pub fn draw(&mut self, dice: &mut SeededRng) -> T {
        if self.left.is_empty() {
            self.left.clone_from(&self.all);
        }
        let count = u64::try_from(self.left.len()).unwrap_or(u64::MAX);
        self.left.swap_remove(usize::try_from(dice.below(count)).unwrap_or_default())
    }
}
