//! Delivers notifications as JSON to the webhook of a chat service or another program.

use std::time::Duration;

use backon::{ExponentialBuilder, Retryable as _};
use evidence::{EvidenceError, Http};
use serde_json::Value;

use super::{chat::WebhookFormat, text::Message};
use crate::{AgentError, error::Result};

const WEBHOOK_TIMEOUT: Duration = Duration::from_secs(10);

const MAX_RETRIES: usize = 3;

/// Delay before the second attempt. Each further delay is four times as long.
const MIN_BACKOFF: Duration = Duration::from_secs(1);

/// Maximum `Retry-After` delay that is honoured.
const MAX_DELAY: Duration = Duration::from_secs(300);

/// A webhook URL that accepts JSON by `POST`. Redirects are not followed.
#[derive(Debug)]
pub(crate) struct Webhook {
    url: String,
    pub(super) format: WebhookFormat,
    http: Http,
    min_backoff: Duration,
}

impl Webhook {
    /// Validates the URL without sending anything. If `format` is `None`, it is inferred from the URL's host.
    ///
    /// # Errors
    /// Returns [`AgentError::Setting`] if the URL is invalid.
    pub(crate) fn new(url: &str, format: Option<WebhookFormat>) -> Result<Self> {
        let rest = url.strip_prefix("https://").or_else(|| url.strip_prefix("http://"));
        if rest.is_none_or(str::is_empty) || url.parse::<http::Uri>().is_err() {
            return Err(AgentError::Setting("the webhook URL must start with https:// or http://".into()));
        }
        let http = Http::new(WEBHOOK_TIMEOUT).map_err(|why| AgentError::Setting(why.to_string()))?;
        Ok(Self {
            url: url.to_owned(),
            format: format.unwrap_or_else(|| WebhookFormat::from_url(url)),
            http,
            min_backoff: MIN_BACKOFF,
        })
    }

    /// Sends a message, and returns whether it was accepted. A Teams Workflow accepts every request, and reports later
    /// failures only to its owner.
    pub(super) async fn send(&self, message: &Message<'_>, id: &str, member: Option<&str>) -> bool {
        self.deliver(&self.format.document(message, id, member)).await
    }

    /// Posts a payload, retrying transient failures a few times and honouring `Retry-After`. Returns whether the
    /// payload was accepted.
    async fn deliver(&self, document: &Value) -> bool {
        let backoff =
            ExponentialBuilder::new().with_min_delay(self.min_backoff).with_factor(4.0).with_max_times(MAX_RETRIES);
        let attempt = || self.http.deliver(&self.url, document);
        attempt.retry(backoff).adjust(delay_after).await.is_ok()
    }
}

/// Logs a failure, and returns the delay before the next attempt, or `None` to give up. The error itself is not logged,
/// because its URL may contain a secret.
fn delay_after(failure: &EvidenceError, backoff: Option<Duration>) -> Option<Duration> {
    let EvidenceError::Refused { status, retry_after, .. } = *failure else {
        tracing::warn!("the webhook did not respond");
        return backoff;
    };
    tracing::warn!(status, "the webhook did not accept the message");
    let delay = backoff?.max(retry_after.unwrap_or_default());
    (!is_permanent_failure(status) && delay <= MAX_DELAY).then_some(delay)
}

/// Returns `true` if retrying cannot help, because the message or webhook is invalid or the channel no longer exists.
fn is_permanent_failure(status: u16) -> bool {
    matches!(status, 400..=499) && ![408, 425, 429].contains(&status)
}

#[cfg(test)]
mod tests {
    use std::{
        sync::{
            Arc,
            atomic::{AtomicUsize, Ordering::Relaxed},
        },
        time::Instant,
    };

    use axum::{Router, http::StatusCode, routing::post};
    use serde_json::json;

    use super::*;

    /// Starts a mock webhook that responds with `statuses` in order, following Slack's conventions:
    ///
    /// - 400, 403, 404 and 410 for permanent failures, and 500 for server faults (changelog, "Improving error
    ///   conditions for Incoming Webhooks").
    /// - 429 with `Retry-After` for more than one message per second (docs.slack.dev, "Rate limits").
    async fn serve(statuses: &'static [u16]) -> (Webhook, Arc<AtomicUsize>) {
        let count = Arc::new(AtomicUsize::new(0));
        let counted = count.clone();
        let answer = move || {
            let status = statuses[counted.fetch_add(1, Relaxed)];
            let retry_after = if status == 429 { "1" } else { "0" };
            async move { (StatusCode::from_u16(status).unwrap(), [("retry-after", retry_after)]) }
        };
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/inbox", listener.local_addr().unwrap());
        tokio::spawn(async move { axum::serve(listener, Router::new().route("/inbox", post(answer))).await });
        (Webhook { min_backoff: Duration::from_millis(1), ..Webhook::new(&url, None).unwrap() }, count)
    }

    #[tokio::test]
    async fn delivery_is_retried_until_accepted() {
        let (webhook, count) = serve(&[500, 503, 204]).await;
        assert!(webhook.deliver(&json!({})).await);
        assert_eq!(count.load(Relaxed), 3);
    }

    #[tokio::test]
    async fn retry_honours_retry_after() {
        let (webhook, count) = serve(&[429, 200]).await;
        let started = Instant::now();
        assert!(webhook.deliver(&json!({})).await);
        assert!(started.elapsed() >= Duration::from_secs(1));
        assert_eq!(count.load(Relaxed), 2);
    }

    #[tokio::test]
    async fn permanent_failure_is_not_retried() {
        for status in [&[400, 200], &[403, 200], &[404, 200], &[410, 200]] {
            let (webhook, count) = serve(status).await;
            assert!(!webhook.deliver(&json!({})).await);
            assert_eq!(count.load(Relaxed), 1, "{status:?}");
        }
    }

    #[tokio::test]
    async fn attempts_are_bounded() {
        let (webhook, count) = serve(&[500, 500, 302, 500, 204]).await;
        assert!(!webhook.deliver(&json!({})).await);
        assert_eq!(count.load(Relaxed), 4);
    }

    #[test]
    fn non_http_urls_are_rejected() {
        for bad in ["", "https://", "file:///etc/passwd", "ftp://a", "https://a b"] {
            assert!(Webhook::new(bad, None).is_err(), "{bad}");
        }
    }
}
