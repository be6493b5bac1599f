//! The delays between attempts at a request.

use std::time::Duration;

const INITIAL_DELAY: Duration = Duration::from_millis(200);

/// The delay doubles up to this limit, unless the server asks for a longer one.
const MAX_DELAY: Duration = Duration::from_secs(5);

/// The retries that a request has left.
#[derive(Debug)]
pub(crate) struct Backoff {
    retries: u32,
    /// Limit on the sum of the remaining delays.
    time: Duration,
    delay: Duration,
}

impl Backoff {
    /// For a request whose caller loses nothing by starting again.
    pub(crate) const BRIEF: Self = Self::new(4, 20);

    /// For the start of an upload. It outlasts a server's restart, but still reports a wrong address soon.
    pub(crate) const UPLOAD_START: Self = Self::new(6, 20);

    /// For a transfer that is under way. It waits as long as the SDKs do.
    pub(crate) const TRANSFER: Self = Self::new(15, 60);

    const fn new(retries: u32, seconds: u64) -> Self {
        Self { retries, time: Duration::from_secs(seconds), delay: INITIAL_DELAY }
    }

    /// Returns the delay before the next attempt, or `None` if the request must fail.
    pub(crate) fn next_delay(&mut self, at_least: Duration) -> Option<Duration> {
        let delay = self.delay.max(at_least);
        self.retries = self.retries.checked_sub(1)?;
        self.time = self.time.checked_sub(delay)?;
        self.delay = MAX_DELAY.min(self.delay * 2);
        Some(delay)
    }
}
