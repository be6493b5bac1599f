//! HTTP client for key vaults and token providers, usable from both async and blocking code.

use std::{
    sync::{LazyLock, mpsc},
    time::Duration,
};

use backon::{BackoffBuilder as _, ExponentialBuilder};
use crypto::Zeroizing;
use http::{
    StatusCode,
    header::{ACCEPT, HeaderMap, HeaderValue, WWW_AUTHENTICATE},
};
use net::http::Limits;
use reqwest::{Client, RequestBuilder};
use serde_json::Value;
use tokio::runtime::{Builder, Runtime};

use crate::{Result, SignerError};

/// The limits of a single request. Certificates and tokens are much smaller.
const LIMITS: Limits = Limits { timeout: Duration::from_secs(8), max_body_bytes: 1 << 18 };
/// The delays while a service is overloaded. They double, as Azure Key Vault's throttling guidance recommends.
const BACKOFF: ExponentialBuilder =
    ExponentialBuilder::new().with_min_delay(Duration::from_secs(1)).without_max_times();
/// Default limit on the total backoff, which allows delays of 1, 2, 4 and 8 seconds. Key Vault's rate limits use
/// ten-second windows.
pub(crate) const MAX_TOTAL_BACKOFF: Duration = Duration::from_secs(15);
const MAX_SHOWN_CHARS: usize = 300;

/// Runtime on which all requests run, so that they share connections. `None` if its thread could not be spawned.
static RUNTIME: LazyLock<Option<Runtime>> =
    LazyLock::new(|| Builder::new_multi_thread().worker_threads(1).thread_name("cgs-vault").enable_all().build().ok());

/// Two HTTP clients: one for remote servers, and one without a proxy for loopback URLs.
static CLIENTS: LazyLock<Result<[Client; 2], String>> = LazyLock::new(|| {
    let client = |uses_proxy| {
        let tls = net::tls::trusting_system(&[]).map_err(|why| why.to_string())?;
        // Vaults require an explicit `Accept` type (see "Authentication, requests and responses" in the Azure Key Vault
        // documentation).
        let headers = HeaderMap::from_iter([(ACCEPT, HeaderValue::from_static("application/json"))]);
        let builder = net::http::builder(tls).default_headers(headers);
        let builder = if uses_proxy { builder } else { builder.no_proxy() };
        builder.build().map_err(|why| why.to_string())
    };
    Ok([client(true)?, client(false)?])
});

/// Returns whether a secret can be sent to `url`, which must be `https://HOST` or the loopback URL
/// `http://127.0.0.1:PORT`.
pub(crate) fn is_safe_for_secrets(url: &str) -> bool {
    url.starts_with("https://") || url.starts_with("http://127.0.0.1:")
}

/// Runs `work` on this module's runtime and blocks until it completes.
pub(crate) fn wait<T: Send + 'static>(work: impl Future<Output = Result<T>> + Send + 'static) -> Result<T> {
    let (sender, receiver) = mpsc::sync_channel(1);
    runtime()?.spawn(async move {
        let _ = sender.send(work.await);
    });
    receiver.recv().map_err(|_| internal("the request task panicked"))?
}

/// Runs `work` on this module's runtime. Can be awaited from any other runtime.
pub(crate) async fn run<T: Send + 'static>(work: impl Future<Output = Result<T>> + Send + 'static) -> Result<T> {
    runtime()?.spawn(work).await.map_err(|_| internal("the request task panicked"))?
}

fn runtime() -> Result<&'static Runtime> {
    RUNTIME.as_ref().ok_or_else(|| internal("failed to start a thread"))
}

fn internal(why: &str) -> SignerError {
    SignerError::Unreachable { key: "the request".into(), why: why.into() }
}

/// A buffered HTTP response, which can have any status code.
pub(crate) struct BufferedResponse {
    pub(crate) status: StatusCode,
    /// The `WWW-Authenticate` header.
    pub(crate) challenge: Option<String>,
    body: Zeroizing<Vec<u8>>,
}

impl BufferedResponse {
    /// Parses the body of a successful response as JSON. `from` identifies the server in errors.
    pub(crate) fn json(&self, from: &str) -> Result<Value> {
        let malformed = |_| SignerError::Refused { key: from.into(), why: "the response is not valid JSON".into() };
        serde_json::from_slice(&self.body).map_err(malformed)
    }

    /// Returns the string at a JSON pointer in the response body.
    pub(crate) fn text(&self, pointer: &str) -> Option<String> {
        let body: Value = serde_json::from_slice(&self.body).ok()?;
        body.pointer(pointer).and_then(Value::as_str).map(str::to_owned)
    }

    /// Returns the message of an error response: the Azure error code and message if present, and otherwise the start
    /// of the body.
    pub(crate) fn error(&self) -> String {
        let body: Value = serde_json::from_slice(&self.body).unwrap_or_default();
        let text = |pointer| body.pointer(pointer).and_then(Value::as_str);
        // Vaults respond with `{"error": {"code", "message"}}`, whereas identity providers respond with
        // `{"error", "error_description"}`.
        let code = text("/error/code").or_else(|| text("/error"));
        let message = text("/error/message").or_else(|| text("/error_description"));
        let said = match (code, message) {
            (Some(code), Some(message)) => format!("{code}: {message}"),
            (Some(one), None) | (None, Some(one)) => one.to_owned(),
            (None, None) => String::from_utf8_lossy(&self.body).into_owned(),
        };
        format!("{} {}", self.status.as_u16(), one_line(&said)).trim_end().to_owned()
    }
}

/// Truncates untrusted text to a single short line without control characters.
pub(crate) fn one_line(text: &str) -> String {
    let line = text.trim().lines().next().unwrap_or_default();
    line.chars().filter(|c| !c.is_control()).take(MAX_SHOWN_CHARS).collect()
}

/// Sends a request, and retries with exponential backoff while the service is overloaded. The delays add up to at most
/// `patience`, and are never shorter than the service asks for. All requests in this crate are safe to repeat. `to`
/// identifies the service in errors.
///
/// # Errors
/// Returns [`SignerError::Overloaded`] immediately if the next delay would exceed the remaining `patience`.
pub(crate) async fn send(
    to: &str,
    is_local: bool,
    patience: Duration,
    request: impl Fn(&Client) -> RequestBuilder + Send + Sync,
) -> Result<BufferedResponse> {
    let unreachable = |why: String| SignerError::Unreachable { key: to.to_owned(), why };
    let [remote, local] = CLIENTS.as_ref().map_err(|why| unreachable(why.clone()))?;
    let client = if is_local { local } else { remote };
    let mut left = patience;
    let mut pauses = BACKOFF.build();
    loop {
        let response = LIMITS.fetch(request(client)).await.map_err(|why| unreachable(why.to_string()))?;
        let status = response.status();
        let challenge = response.headers().get(WWW_AUTHENTICATE);
        let challenge = challenge.and_then(|value| value.to_str().ok()).map(str::to_owned);
        let asked = net::http::retry_after(response.headers());
        let answer = BufferedResponse { status, challenge, body: response.into_body() };
        if ![StatusCode::TOO_MANY_REQUESTS, StatusCode::SERVICE_UNAVAILABLE].contains(&status) {
            return Ok(answer);
        }
        let pause = pauses.next().max(asked).unwrap_or_default();
        left = left.checked_sub(pause).ok_or_else(|| SignerError::Overloaded {
            key: to.to_owned(),
            why: answer.error(),
            seconds: pause.as_secs(),
        })?;
        tokio::time::sleep(pause).await;
    }
}

/// Posts a URL-encoded form with [`send`]. A plain HTTP server is local, so it is reached without a proxy.
pub(crate) async fn post_form(to: &str, url: &str, form: &str, patience: Duration) -> Result<BufferedResponse> {
    let request = |client: &Client| {
        client.post(url).header("content-type", "application/x-www-form-urlencoded").body(form.to_owned())
    };
    send(to, url.starts_with("http://"), patience, request).await
}
