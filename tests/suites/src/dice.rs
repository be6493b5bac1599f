//! Reproducible random choices.

use std::time::Duration;

/// A random number generator, seeded from `CGS_SEED` or the operating system. The seed is printed so that a failing run
/// can be reproduced.
pub struct SeededRng {
    random: fastrand::Rng,
}

impl SeededRng {
    /// Reads the seed from `CGS_SEED`, or generates one, and prints it.
    ///
    /// # Errors
    /// If `CGS_SEED` is not a number, or the operating system's generator fails.
    pub fn roll() -> crate::Result<Self> {
        let seed = match std::env::var("CGS_SEED") {
            Ok(text) => text.parse()?,
            Err(_) => u64::from_le_bytes(crypto::random_bytes()?),
        };
        println!("seed {seed} (CGS_SEED={seed} repeats the choices)");
        Ok(Self { random: fastrand::Rng::with_seed(seed) })
    }

    /// Returns a random number in `0..bound`. `bound` must not be zero.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.random.u64(..bound)
    }

    /// Returns `true` with a probability of `percent` percent.
    pub fn chance(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }

    /// Returns a random element of `choices`, which must not be empty.
    pub fn pick<'a, T>(&mut self, choices: &'a [T]) -> &'a T {
        &choices[self.random.usize(..choices.len())]
    }

    /// Returns a random duration between `from` and `to` milliseconds, inclusive.
    pub fn millis(&mut self, from: u64, to: u64) -> Duration {
        Duration::from_millis(from + self.below(to - from + 1))
    }
}
