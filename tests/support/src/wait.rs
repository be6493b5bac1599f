//! Waiting for another process.

use std::time::{Duration, Instant};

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
