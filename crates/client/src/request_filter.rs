//! Per-task request filtering, for programs that act for several users under one identity.

use std::sync::Arc;

use http::Method;

use crate::Result;

/// Decides whether a request may be sent.
pub trait RequestFilter: Send + Sync {
    /// Checks a request before it is sent. `path` starts with `/` and may include a query string.
    ///
    /// # Errors
    /// An error blocks the request and is returned to the caller instead of a response.
    fn check(&self, method: &Method, path: &str) -> Result<()>;
}

tokio::task_local! {
    static FILTER: Arc<dyn RequestFilter>;
}

/// Runs a future whose requests must pass a filter. Tasks that the future spawns are not filtered.
pub async fn with_request_filter<T>(filter: Arc<dyn RequestFilter>, requests: impl Future<Output = T>) -> T {
    FILTER.scope(filter, requests).await
}

/// Applies the filter of the current task, if there is one.
pub(crate) fn check(method: &Method, path: &str) -> Result<()> {
    FILTER.try_with(|filter| filter.check(method, path)).unwrap_or(Ok(()))
}
