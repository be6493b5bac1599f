//! How often somebody may have something written to the ledger.

use std::{collections::HashMap, time::Instant};

use crypto::Digest;
use supervisor::Mutex;

/// Tracked callers. If there are more, all start with a full burst again.
const MAX_CALLERS: usize = 16_384;

/// A token bucket for each caller, which a digest identifies.
pub(super) struct Rates {
    per_second: u32,
    burst: u32,
    left: Mutex<HashMap<Digest, Left>>,
}

/// What is left of a burst at a time.
struct Left {
    count: f64,
    at: Instant,
}

impl Rates {
    pub(super) fn new(per_second: u32, burst: u32) -> Self {
        Self {
            per_second,
            burst,
            left: Mutex::default(),
        }
    }

    /// Returns how many a caller may have in a second, after its burst.
    pub(super) fn per_second(&self) -> u32 {
        self.per_second
    }

    /// Counts one for a caller; returns `false` if it has to wait.
    pub(super) fn admit(&self, caller: Digest) -> bool {
        self.admit_at(caller, Instant::now())
    }

    fn admit_at(&self, caller: Digest, now: Instant) -> bool {
        let burst = f64::from(self.burst);
        let mut callers = self.left.lock();
        if callers.len() >= MAX_CALLERS {
            callers.clear();
        }
        let left = callers.entry(caller).or_insert(Left { count: burst, at: now });
        let gained = now.saturating_duration_since(left.at).as_secs_f64() * f64::from(self.per_second);
        *left = Left {
            count: (left.count + gained).min(burst),
            at: now,
        };
        let is_admitted = left.count >= 1.0;
        if is_admitted {
            left.count -= 1.0;
        }
        is_admitted
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn d33_releases_are_bounded_for_each_contract_and_evidence() {
        let rates = Rates::new(2, 20);
        let start = Instant::now();
        let at = |caller: u8, millis: u64| rates.admit_at([caller; 32], start + Duration::from_millis(millis));
        assert!((0..20).all(|_| at(1, 0)), "a burst");
        assert!(!at(1, 0));
        assert!(at(2, 0), "others have their own");
        assert!(!at(1, 499));
        assert_eq!([1_000; 3].map(|millis| at(1, millis)), [true, true, false]);
        assert!((0..20).all(|_| at(1, 60_000)));
        assert!(!at(1, 60_000));
    }
}
