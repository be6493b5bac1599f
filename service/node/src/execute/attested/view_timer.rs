//! Measures how long clean rooms have been able to reach the current primary, so that an outage does not end a lease.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The latest view in which this process has handled an attested request, and the time of the first such request.
#[derive(Default)]
pub(super) struct ViewTimer(Mutex<Option<(u64, Instant)>>);

impl ViewTimer {
    /// Notes a request in `view`, and returns the time since the latest view's first request.
    pub(super) fn time_in(&self, view: u64, now: Instant) -> Duration {
        let mut latest = self.0.lock();
        latest.take_if(|(known, _)| *known < view);
        let (_, since) = latest.get_or_insert((view, now));
        now.saturating_duration_since(*since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_as_primary_restarts_with_each_new_view() {
        let timer = ViewTimer::default();
        let start = Instant::now();
        for (view, at, expected) in [(2, 10, 0), (2, 110, 100), (3, 120, 0), (2, 121, 1), (3, 130, 10)] {
            assert_eq!(timer.time_in(view, start + Duration::from_secs(at)).as_secs(), expected);
        }
    }
}
