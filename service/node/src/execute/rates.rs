//! Per-caller rate limiting for requests that write to the ledger.

use std::{collections::HashMap, time::Instant};

use crypto::Digest;
use parking_lot::Mutex;

/// Maximum number of callers that are tracked. When the limit is reached, every caller's bucket is reset to a full
/// burst.
const MAX_CALLERS: usize = 16_384;

/// A rate limiter with one token bucket per caller. Callers are identified by a digest.
pub(super) struct CallerRateLimiter {
    per_second: u32,
    burst: u32,
    left: Mutex<HashMap<Digest, CallerTokenBucket>>,
}

/// The number of tokens remaining in a caller's bucket at a given time.
struct CallerTokenBucket {
    count: f64,
    at: Instant,
}

impl CallerRateLimiter {
    pub(super) fn new(per_second: u32, burst: u32) -> Self {
        Self { per_second, burst, left: Mutex::default() }
    }

    /// Returns the sustained number of requests per second allowed for each caller.
    pub(super) fn per_second(&self) -> u32 {
        self.per_second
    }

    /// Takes one token from the caller's bucket. Returns `false` if the bucket is empty.
    pub(super) fn admit(&self, caller: Digest) -> bool {
        self.admit_at(caller, Instant::now())
    }

    fn admit_at(&self, caller: Digest, now: Instant) -> bool {
        let burst = f64::from(self.burst);
        let mut callers = self.left.lock();
        if callers.len() >= MAX_CALLERS {
            callers.clear();
        }
        let left = callers.entry(caller).or_insert(CallerTokenBucket { count: burst, at: now });
        let gained = now.saturating_duration_since(left.at).as_secs_f64() * f64::from(self.per_second);
        *left = CallerTokenBucket { count: (left.count + gained).min(burst), at: now };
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
    fn d33_releases_are_rate_limited_per_contract_and_evidence() {
        let rates = CallerRateLimiter::new(2, 20);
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
