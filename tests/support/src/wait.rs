//! Waiting for another process.

use std::{
    error::Error,
    time::{Duration, Instant},
};

const LOG_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Repeats `check` until it returns `true`. Returns `false` if `timeout` passes first.
///
/// # Errors
/// Returns the first error of `check`.
pub async fn until<E, F>(timeout: Duration, mut check: impl FnMut() -> F) -> Result<bool, E>
where
    F: Future<Output = Result<bool, E>>,
{
    let started = Instant::now();
    while started.elapsed() < timeout {
        if check().await? {
            return Ok(true);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(false)
}

/// Polls `read` until the log that it returns contains `text`. A process writes its log from a separate thread, so a
/// line can appear after the effects that it describes.
///
/// # Errors
/// If `text` does not appear within 60 seconds.
pub fn wait_for_text(read: impl Fn() -> String, text: &str) -> Result<(), Box<dyn Error + Send + Sync>> {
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
