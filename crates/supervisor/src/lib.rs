//! Panic handling for background tasks.
//!
//! A panic terminates only the task in which it occurs. A task that runs for the lifetime of its process is never
//! joined, so the process would silently continue without it. [`restart_on_panic`] restarts such a task.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    pin::pin,
    task::Poll,
    time::Duration,
};

use backon::{BackoffBuilder as _, ExponentialBuilder};
use tokio::time::{Instant, sleep};

const MAX_DELAY: Duration = Duration::from_secs(60);

/// The delays before a task is restarted.
const BACKOFF: ExponentialBuilder =
    ExponentialBuilder::new().with_min_delay(Duration::from_secs(1)).with_max_delay(MAX_DELAY).without_max_times();

/// A task panicked. The panic hook has already logged the location and message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("internal error: a task panicked (see log)")]
pub struct TaskPanicError;

/// Awaits a future and converts a panic into an error.
///
/// # Errors
/// Returns [`TaskPanicError`] if the future panics. Any state that it shares may then be inconsistent.
pub async fn catch_panic<T>(work: impl Future<Output = T>) -> Result<T, TaskPanicError> {
    let mut work = pin!(work);
    std::future::poll_fn(|context| {
        let polled = catch_unwind(AssertUnwindSafe(|| work.as_mut().poll(context)));
        match polled {
            Ok(Poll::Pending) => Poll::Pending,
            Ok(Poll::Ready(output)) => Poll::Ready(Ok(output)),
            Err(_) => Poll::Ready(Err(TaskPanicError)),
        }
    })
    .await
}

/// Runs `work` until it returns. If it panics, logs the failure and restarts it after a delay that grows with each
/// consecutive panic.
pub async fn restart_on_panic<T, F: Future<Output = T>>(name: &str, mut work: impl FnMut() -> F) -> T {
    let mut pauses = BACKOFF.build();
    loop {
        let started = Instant::now();
        if let Ok(output) = catch_panic(async { work().await }).await {
            return output;
        }
        if started.elapsed() > MAX_DELAY {
            pauses = BACKOFF.build();
        }
        let pause = pauses.next().unwrap_or(MAX_DELAY);
        tracing::error!(task = name, "a task exited unexpectedly and will restart in {pause:?}");
        sleep(pause).await;
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test]
    async fn panic_becomes_error() {
        assert_eq!(catch_panic(async { 7 }).await, Ok(7));
        let panics = async {
            tokio::task::yield_now().await;
            panic!("as the test wants it");
        };
        assert_eq!(catch_panic(panics).await, Err::<(), _>(TaskPanicError));
    }

    #[tokio::test(start_paused = true)]
    async fn panicking_task_is_restarted_until_it_returns() {
        let starts = Cell::new(0);
        let begin = Instant::now();
        let work = || {
            starts.set(starts.get() + 1);
            assert!(starts.get() > 3, "as the test wants it");
            async { "done" }
        };
        assert_eq!(restart_on_panic("test", work).await, "done");
        assert_eq!((starts.get(), begin.elapsed().as_secs()), (4, 1 + 2 + 4));
    }
}
