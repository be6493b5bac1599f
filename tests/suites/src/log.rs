//! Waits for messages in process logs. A process writes its log from a separate thread, so a line can appear after the
//! effects that it describes.

use std::time::{Duration, Instant};

use crate::Result;

const LOG_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Polls `read` until the log that it returns contains `text`.
///
/// # Errors
/// If `text` does not appear within 60 seconds.
pub fn wait_for_text(read: impl Fn() -> String, text: &str) -> Result<()> {
    let started = Instant::now();
    loop {
        let log = read();
        if log.contains(text) {
            return Ok(());
        }
        if started.elapsed() > LOG_TIMEOUT {
            return Err(format!("the log does not say {text:?}:\n{log}").into());
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}
