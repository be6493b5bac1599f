//! Limits the time that scrapes spend counting blocked contracts.

use std::time::Instant;

use application::terms::BlockedContracts;
use parking_lot::Mutex;

/// A count is reused for this multiple of the time that it took, so counting uses at most 5% of one core.
const REUSE_FACTOR: u32 = 20;

/// The last count, and the time until which it is reused.
#[derive(Default)]
pub(super) struct Throttle(Mutex<Option<(BlockedContracts, Instant)>>);

impl Throttle {
    pub(super) fn run(&self, count: impl FnOnce() -> BlockedContracts) -> BlockedContracts {
        // Concurrent scrapes wait here, and share one count.
        let mut last = self.0.lock();
        let started = Instant::now();
        match *last {
            Some((blocked, until)) if started < until => blocked,
            _ => last.insert((count(), started + started.elapsed() * REUSE_FACTOR)).0,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{thread::sleep, time::Duration};

    use super::*;

    #[test]
    fn d195_slow_count_is_reused_until_it_expires() {
        let throttle = Throttle::default();
        let blocked = BlockedContracts { restart: 1, recovery: 2 };
        let slow = || {
            sleep(Duration::from_millis(300));
            blocked
        };
        assert_eq!(throttle.run(slow), blocked);
        assert_eq!(throttle.run(BlockedContracts::default), blocked);
        *throttle.0.lock() = Some((blocked, Instant::now()));
        assert_eq!(throttle.run(BlockedContracts::default), BlockedContracts::default());
    }
}
