//! Requests to vaults and providers of tokens, from async and from blocking callers.

use std::{
    sync::{LazyLock, mpsc},
    time::Duration,
};

use crypto::Zeroizing;
use http::{
    StatusCode,
    header::{ACCEPT, ACCEPT_ENCODING, HeaderMap, HeaderValue, WWW_AUTHENTICATE},
};
use reqwest::{Client, RequestBuilder};
use serde_json::Value;
use tokio::runtime::{Builder, Runtime};

use crate::{Result, SignerError};

/// Time limit of a request.
const TIMEOUT: Duration = Duration::from_secs(8);
/// Longest response, in bytes. Certificates and tokens are much shorter.
const MAX_RESPONSE_BYTES: usize = 1 << 18;
/// Pause after the first refusal of an overloaded service. Each further one is twice as long, as the throttling guidance of Azure
/// Key Vault asks.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
/// Longest sum of the pauses, for callers that set no limit: 1, 2, 4 and 8 seconds. Key Vault counts requests in windows of ten
/// seconds.
pub(crate) const PATIENCE: Duration = Duration::from_secs(15);
const MAX_SHOWN_CHARS: usize = 300;

/// Runs all requests, so that they share connections. `None` if the system gave no thread.
static RUNTIME: LazyLock<Option<Runtime>> = LazyLock::new(|| {
    Builder::new_multi_thread()
        .worker_threads(1)
        .thread_name("cgs-vault")
        .enable_all()
        .build()
        .ok()
});

/// The client for the internet, and the one for this machine, which uses no proxy.
static CLIENTS: LazyLock<Result<[Client; 2], String>> = LazyLock::new(|| {
    let client = |uses_proxy| {
        let tls = net::proxy::tls_for_public_servers().map_err(|why| why.to_string())?;
        // Vaults want the type to be named (Azure Key Vault, Authentication, requests and responses). A server that is told no
        // encoding may choose any (RFC 9110 section 12.5.3).
        let headers = HeaderMap::from_iter([
            (ACCEPT, HeaderValue::from_static("application/json")),
            (ACCEPT_ENCODING, HeaderValue::from_static("identity")),
        ]);
        let builder = net::proxy::client_builder()
            .tls_backend_preconfigured(tls)
            .default_headers(headers)
            .timeout(TIMEOUT);
        let builder = if uses_proxy {
            builder.proxy(net::proxy::for_any_server())
        } else {
            builder.no_proxy()
        };
        builder.build().map_err(|why| why.to_string())
    };
    Ok([client(true)?, client(false)?])
});

/// Returns whether a secret can be sent to an address: `https://HOST`, or `http://127.0.0.1:PORT` on this machine.
pub(crate) fn is_safe_for_secrets(url: &str) -> bool {
    url.starts_with("https://") || url.starts_with("http://127.0.0.1:")
}

/// Runs `work` on the runtime of this module, and blocks until it is done.
pub(crate) fn wait<T: Send + 'static>(work: impl Future<Output = Result<T>> + Send + 'static) -> Result<T> {
    let (sender, receiver) = mpsc::sync_channel(1);
    runtime()?.spawn(async move {
        let _ = sender.send(work.await);
    });
    receiver.recv().map_err(|_| internal("the request task panicked"))?
}

/// Runs `work` on the runtime of this module, from any other runtime.
pub(crate) async fn run<T: Send + 'static>(work: impl Future<Output = Result<T>> + Send + 'static) -> Result<T> {
    runtime()?
        .spawn(work)
        .await
        .map_err(|_| internal("the request task panicked"))?
}

fn runtime() -> Result<&'static Runtime> {
    RUNTIME.as_ref().ok_or_else(|| internal("failed to start a thread"))
}

fn internal(why: &str) -> SignerError {
    SignerError::Unreachable {
        key: "the request".into(),
        why: why.into(),
    }
}

/// A response with any status.
pub(crate) struct HttpAnswer {
    pub(crate) status: StatusCode,
    /// The header `WWW-Authenticate`.
    pub(crate) challenge: Option<String>,
    body: Zeroizing<Vec<u8>>,
}

impl HttpAnswer {
    /// Returns the JSON body of a success.
    pub(crate) fn json(&self, from: &str) -> Result<Value> {
        let malformed = |_| SignerError::Refused {
            key: from.into(),
            why: "the response is not valid JSON".into(),
        };
        serde_json::from_slice(&self.body).map_err(malformed)
    }

    /// Returns a text in the JSON body.
    pub(crate) fn text(&self, pointer: &str) -> Option<String> {
        let body: Value = serde_json::from_slice(&self.body).ok()?;
        body.pointer(pointer).and_then(Value::as_str).map(str::to_owned)
    }

    /// Returns the error text of a refusal: code and message of Azure's services, or the beginning of the body.
    pub(crate) fn error(&self) -> String {
        let body: Value = serde_json::from_slice(&self.body).unwrap_or_default();
        let text = |pointer| body.pointer(pointer).and_then(Value::as_str);
        // Vaults answer {"error": {"code", "message"}}, the sign-in {"error", "error_description"}.
        let code = text("/error/code").or_else(|| text("/error"));
        let message = text("/error/message").or_else(|| text("/error_description"));
        let said = match (code, message) {
            (Some(code), Some(message)) => format!("{code}: {message}"),
            (Some(one), None) | (None, Some(one)) => one.to_owned(),
            (None, None) => String::from_utf8_lossy(&self.body).into_owned(),
        };
        format!("{} {}", self.status.as_u16(), one_line(&said))
            .trim_end()
            .to_owned()
    }
}

/// Shortens a foreign text to one line without control characters.
pub(crate) fn one_line(text: &str) -> String {
    let line = text.trim().lines().next().unwrap_or_default();
    line.chars().filter(|c| !c.is_control()).take(MAX_SHOWN_CHARS).collect()
}

/// Sends a request, again if the service is overloaded: after growing pauses, which add up to `patience` at most, and never earlier
/// than the service allows. The requests of this crate have no effect that a repetition would double. `to` names the service in
/// errors.
///
/// # Errors
/// [`SignerError::Overloaded`] at once if the next pause would be too long.
pub(crate) async fn send(
    to: &str,
    is_local: bool,
    patience: Duration,
    request: impl Fn(&Client) -> RequestBuilder + Send + Sync,
) -> Result<HttpAnswer> {
    let unreachable = |why: String| SignerError::Unreachable {
        key: to.to_owned(),
        why,
    };
    let [remote, local] = CLIENTS.as_ref().map_err(|why| unreachable(why.clone()))?;
    let client = if is_local { local } else { remote };
    let mut left = patience;
    let mut next = FIRST_PAUSE;
    loop {
        let response = request(client).send().await.map_err(|why| unreachable(explain(&why)))?;
        let status = response.status();
        let challenge = response.headers().get(WWW_AUTHENTICATE);
        let challenge = challenge.and_then(|value| value.to_str().ok()).map(str::to_owned);
        let asked = net::proxy::retry_after(response.headers());
        let answer = HttpAnswer {
            status,
            challenge,
            body: read(response).await.map_err(unreachable)?,
        };
        if ![StatusCode::TOO_MANY_REQUESTS, StatusCode::SERVICE_UNAVAILABLE].contains(&status) {
            return Ok(answer);
        }
        let pause = next.max(asked.unwrap_or_default());
        left = left.checked_sub(pause).ok_or_else(|| SignerError::Overloaded {
            key: to.to_owned(),
            why: answer.error(),
            seconds: pause.as_secs(),
        })?;
        tokio::time::sleep(pause).await;
        next *= 2;
    }
}

async fn read(mut response: reqwest::Response) -> Result<Zeroizing<Vec<u8>>, String> {
    let mut body = Zeroizing::new(Vec::new());
    while let Some(chunk) = response.chunk().await.map_err(|why| explain(&why))? {
        if body.len() + chunk.len() > MAX_RESPONSE_BYTES {
            return Err(format!("the response is larger than {MAX_RESPONSE_BYTES} bytes"));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

fn explain(error: &reqwest::Error) -> String {
    if error.is_timeout() {
        format!("no response within {} seconds", TIMEOUT.as_secs())
    } else {
        net::proxy::root_cause(error)
    }
}
