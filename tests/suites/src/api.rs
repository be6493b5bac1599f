//! An HTTP client for the service that shares no code with the service.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use reqwest::{Certificate, Client, ClientBuilder, Identity, Method, RequestBuilder, Response};
use serde_json::Value;

use crate::{Member, Result};

/// Request timeout. It must allow for fifty hostile ballots from one member, which run sequentially for one second
/// each.
const TIMEOUT: Duration = Duration::from_secs(90);

#[derive(Debug)]
pub struct ApiResponse {
    pub status: u16,
    /// The transaction ID from the `x-ms-ccf-transaction-id` header.
    pub transaction: Option<String>,
    pub body: Bytes,
}

impl ApiResponse {
    /// Parses the body as JSON.
    ///
    /// # Errors
    /// Fails if the body is not valid JSON. The error includes the body.
    pub fn json(&self) -> Result<Value> {
        serde_json::from_slice(&self.body).map_err(|why| format!("{why}: {self:?}").into())
    }

    /// Returns the response if its status is `wanted`.
    ///
    /// # Errors
    /// Fails on any other status. The error includes the status and body.
    pub fn expect_status(self, wanted: u16) -> Result<Self> {
        if self.status == wanted {
            return Ok(self);
        }
        Err(format!("status {} instead of {wanted}: {}", self.status, String::from_utf8_lossy(&self.body)).into())
    }
}

/// A stream of server-sent events (HTML standard, section 9.2).
pub struct Events {
    response: Response,
    /// Received data that has not been parsed yet.
    text: String,
}

impl Events {
    /// Returns the next event verbatim, without its terminating blank line. Comments are skipped.
    ///
    /// # Errors
    /// Fails if the stream ends or no data arrives before the timeout.
    pub async fn next(&mut self) -> Result<String> {
        loop {
            while let Some((event, rest)) = self.text.split_once("\n\n") {
                let event = event.to_owned();
                let rest = rest.to_owned();
                self.text = rest;
                if !event.starts_with(':') {
                    return Ok(event);
                }
            }
            let piece = tokio::time::timeout(TIMEOUT, self.response.chunk()).await??;
            self.text.push_str(std::str::from_utf8(&piece.ok_or("the stream has ended")?)?);
        }
    }
}

/// An HTTP client through which one caller accesses one service.
#[derive(Clone)]
pub struct Api {
    base: String,
    client: Client,
    token: Option<String>,
}

impl Api {
    /// Creates a client that trusts only the given service certificate, and presents the member's certificate if there
    /// is one.
    ///
    /// # Errors
    /// Fails if a file is missing or is not a valid certificate.
    pub fn new(base: &str, service_certificate: &Path, member: Option<&Member>) -> Result<Self> {
        let trusted = Certificate::from_pem(&std::fs::read(service_certificate)?)?;
        let mut builder = http_client().tls_certs_only([trusted]).timeout(TIMEOUT).http1_only();
        if let Some(member) = member {
            builder = builder.identity(Identity::from_pem(&member.tls_identity()?)?);
        }
        Ok(Self { base: base.to_owned(), client: builder.build()?, token: None })
    }

    /// Adds a bearer token to all requests.
    #[must_use]
    pub fn with_token(self, token: &str) -> Self {
        Self { token: Some(token.to_owned()), ..self }
    }

    /// Subscribes to the server-sent event stream at `path`.
    ///
    /// # Errors
    /// Fails if the response is not an event stream. The error includes the response.
    pub async fn subscribe(&self, path: &str) -> Result<Events> {
        let response = self.request(Method::GET, path).send().await?;
        if response.status() == 200 {
            return Ok(Events { response, text: String::new() });
        }
        Err(format!("{}: {}", response.status(), response.text().await?).into())
    }

    fn request(&self, method: Method, path: &str) -> RequestBuilder {
        let request = self.client.request(method, format!("{}{path}", self.base));
        match &self.token {
            Some(token) => request.bearer_auth(token),
            None => request,
        }
    }

    /// Sends a request. If the response is an event stream, waits only for its headers.
    ///
    /// # Errors
    /// Fails if no complete response is received.
    pub async fn send(&self, method: Method, path: &str, kind: &str, body: Vec<u8>) -> Result<ApiResponse> {
        let response = self.request(method, path).header("content-type", kind).body(body).send().await?;
        let status = response.status().as_u16();
        let transaction = response.headers().get("x-ms-ccf-transaction-id").and_then(|value| value.to_str().ok());
        let transaction = transaction.map(str::to_owned);
        let follows = response.headers().get("content-type").is_some_and(|kind| kind == "text/event-stream");
        let body = if follows { Bytes::new() } else { response.bytes().await? };
        Ok(ApiResponse { status, transaction, body })
    }

    /// Waits until the application responds. Returns `false` if `timeout` passes first.
    pub(crate) async fn opens_within(&self, timeout: Duration) -> Result<bool> {
        let is_open = || async { Ok(self.get("/node/ready/app").await?.status == 204) };
        test_support::wait::until(timeout, is_open).await
    }

    /// Sends a GET request.
    ///
    /// # Errors
    /// See [`Self::send`].
    pub async fn get(&self, path: &str) -> Result<ApiResponse> {
        self.send(Method::GET, path, "application/json", Vec::new()).await
    }

    /// Sends a PUT request with a JSON body.
    ///
    /// # Errors
    /// See [`Self::send`].
    pub async fn put(&self, path: &str, body: &Value) -> Result<ApiResponse> {
        self.send(Method::PUT, path, "application/json", body.to_string().into_bytes()).await
    }

    /// Sends a POST request with a JSON body.
    ///
    /// # Errors
    /// See [`Self::send`].
    pub async fn post_json(&self, path: &str, body: &Value) -> Result<ApiResponse> {
        self.send(Method::POST, path, "application/json", body.to_string().into_bytes()).await
    }

    /// Sends a POST request with an empty body, which is how the application's read endpoints are called.
    ///
    /// # Errors
    /// See [`Self::send`].
    pub async fn post(&self, path: &str) -> Result<ApiResponse> {
        self.send(Method::POST, path, "application/json", Vec::new()).await
    }

    /// Sends a POST request with a signed governance message.
    ///
    /// # Errors
    /// See [`Self::send`].
    pub async fn post_signed(&self, path: &str, message: Vec<u8>) -> Result<ApiResponse> {
        self.send(Method::POST, path, "application/cose", message).await
    }
}

/// Starts building an HTTP client. Use this instead of `Client::new`, which panics unless an earlier test in the same
/// process happens to have installed the rustls crypto provider.
pub fn http_client() -> ClientBuilder {
    // Only the first installation in a process succeeds.
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    // A node closes a session after 60 idle seconds, which a client does not notice while its runtime is blocked.
    Client::builder().pool_idle_timeout(Duration::from_secs(30))
}
