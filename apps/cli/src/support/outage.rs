//! Lets a command that waits for a result outlast a restart of the service.

use std::time::Duration;

use client::Result;
use tokio::time::{Instant, sleep};

use crate::context::Context;

const MAX_OUTAGE: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_secs(1);

/// Repeats `read` while the service is unavailable, for at most [`MAX_OUTAGE`] or `limit`.
pub(crate) async fn despite_outage<T, F>(limit: Duration, context: &Context, read: impl Fn() -> F) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    let deadline = Instant::now() + limit.min(MAX_OUTAGE);
    let is_outage = |outcome: &Result<T>| outcome.as_ref().is_err_and(client::ClientError::is_transient);
    let mut outcome = read().await;
    if is_outage(&outcome) {
        context.note("waiting for the service, which is unavailable. It has stored your request, so do not repeat it");
    }
    while is_outage(&outcome) && Instant::now() < deadline {
        sleep(PAUSE).await;
        outcome = read().await;
    }
    outcome
}
