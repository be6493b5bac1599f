//! The delays between attempts at a request.

use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBackoff, ExponentialBuilder};

/// The delay doubles up to the maximum, unless the server asks for a longer one.
const DELAYS: ExponentialBuilder =
    ExponentialBuilder::new().with_min_delay(Duration::from_millis(200)).with_max_delay(Duration::from_secs(5));

/// The retries that a request has left.
#[derive(Debug)]
pub(crate) struct Backoff {
    delays: ExponentialBackoff,
    /// Limit on the sum of the remaining delays. Unlike backon's limit, it includes those that the server asks for.
    time: Duration,
}

impl Backoff {
    /// For a request whose caller loses nothing by starting again.
    pub(crate) fn brief() -> Self {
        Self::new(4, 20)
    }

    /// For the start of an upload. It outlasts a server's restart, but still reports a wrong address soon.
    pub(crate) fn upload_start() -> Self {
        Self::new(6, 20)
    }

    /// For a transfer that is under way. It waits as long as the SDKs do.
    pub(crate) fn transfer() -> Self {
        Self::new(15, 60)
    }

    fn new(retries: usize, seconds: u64) -> Self {
        Self { delays: DELAYS.with_max_times(retries).build(), time: Duration::from_secs(seconds) }
    }

    /// Returns the delay before the next attempt, or `None` if the request must fail.
    pub(crate) fn next_delay(&mut self, at_least: Duration) -> Option<Duration> {
        let delay = self.delays.next()?.max(at_least);
        self.time = self.time.checked_sub(delay)?;
        Some(delay)
    }
}
