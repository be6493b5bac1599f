//! An HTTP client that enforces time and size limits and does not follow redirects.

use std::{ops::RangeInclusive, path::Path, time::Duration};

use net::{
    http::{HttpError, Limits},
    proxy::Route,
};
use reqwest::{
    Client, ClientBuilder, RequestBuilder, Response,
    header::{ACCEPT, HeaderValue},
};
use strict_input::visible::shorten;

use crate::{EvidenceError, Result};

/// Timeout for a whole request, from name resolution to the last byte of the response. It allows for agents that wait
/// on slow hardware.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum response size, in bytes. Genuine responses are smaller than 40 KiB.
const MAX_RESPONSE_BYTES: usize = 256 << 10;
/// Maximum number of characters of an error response's body to include in an error message.
const MAX_SHOWN_CHARACTERS: usize = 300;
/// Timeout for reading an error response's body.
const ERROR_BODY_TIMEOUT: Duration = Duration::from_secs(1);
/// The retry count and maximum retry delay for clients with retries enabled. Both match Intel's Trust Authority client.
const RETRIES: u32 = 2;
const MAX_PAUSE: Duration = Duration::from_secs(10);

/// An HTTP client for small, self-authenticating documents. It does not follow redirects, and connects to other
/// machines through the proxy configured in the environment ([`net::proxy::Route`]).
#[derive(Debug, Clone)]
pub struct Http {
    /// The client for direct connections.
    client: Client,
    trust: Trust,
    /// Whether this client talks only to attestation agents that run alongside this process, which must be reached
    /// without a proxy.
    is_beside: bool,
    limits: Limits,
    /// Maximum number of retries after a temporary error status.
    retries: u32,
}

/// Determines which TLS server certificates a client accepts.
#[derive(Debug, Clone, Copy)]
enum Trust {
    /// Accepts certificates that chain to the operating system's trusted roots.
    System,
    /// Accepts any certificate.
    Anybody,
}

impl Http {
    /// Creates a client that trusts the operating system's root certificates. `limit` is the timeout for each request.
    ///
    /// # Errors
    /// Returns [`EvidenceError::Unreachable`] if the client cannot be created.
    pub fn new(limit: Duration) -> Result<Self> {
        Self::build(Trust::System, false, limit)
    }

    /// Like [`Self::new`], but never uses a proxy. Intended for agents that run alongside this process.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::new`].
    pub fn beside(limit: Duration) -> Result<Self> {
        Self::build(Trust::System, true, limit)
    }

    /// Creates a client that accepts any TLS certificate, for fetching documents that are authenticated by their
    /// content.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::new`].
    pub fn trusting_anybody(limit: Duration) -> Result<Self> {
        Self::build(Trust::Anybody, false, limit)
    }

    /// Creates a client for an agent that listens on a Unix socket.
    pub(crate) fn on_socket(socket: &Path) -> Result<Self> {
        let builder = Trust::System.builder()?.unix_socket(socket);
        Self::from_builder(builder, Trust::System, true, REQUEST_TIMEOUT)
    }

    fn build(trust: Trust, is_beside: bool, limit: Duration) -> Result<Self> {
        Self::from_builder(trust.builder()?, trust, is_beside, limit)
    }

    /// Creates a client that uses `builder` for direct connections.
    fn from_builder(builder: ClientBuilder, trust: Trust, is_beside: bool, limit: Duration) -> Result<Self> {
        let client = builder.no_proxy().build().map_err(client_build_error)?;
        let limits = Limits { timeout: limit, max_body_bytes: MAX_RESPONSE_BYTES };
        Ok(Self { client, trust, is_beside, limits, retries: 0 })
    }

    /// Enables retries after a temporary error status, unless the server asks for a long delay. Intended for services
    /// that have no fallback.
    pub(crate) fn with_retries(self) -> Self {
        Self { retries: RETRIES, ..self }
    }

    /// Returns the client to use for `url`, and the proxy route if there is one.
    fn client_for(&self, url: &str) -> Result<(Client, Option<Route>)> {
        if self.is_beside {
            return Ok((self.client.clone(), None));
        }
        let unreachable = |why: String| EvidenceError::Unreachable { url: url.to_owned(), why };
        let route = Route::to_other_machine(url).map_err(|why| unreachable(why.to_string()))?;
        if !route.has_proxy() {
            return Ok((self.client.clone(), None));
        }
        let client = route.configure(self.trust.builder()?).build().map_err(client_build_error)?;
        Ok((client, Some(route)))
    }

    /// Sends a `GET` request and returns the response body.
    ///
    /// # Errors
    /// Fails on a timeout, a response over the size limit, or any status other than 200.
    pub async fn get(&self, url: &str, headers: &[(&'static str, &'static str)]) -> Result<Vec<u8>> {
        let build = |client: &Client| {
            headers.iter().fold(client.get(url), |request, (name, value)| request.header(*name, *value))
        };
        self.fetch(url, build).await
    }

    /// Like [`Self::get`], but also returns the value of the first of `headers` that is present in the response.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::get`].
    pub async fn get_with_header(&self, url: &str, headers: &[&str]) -> Result<(Vec<u8>, Option<String>)> {
        let mut response = self.send(url, |client: &Client| client.get(url), 200..=200).await?;
        let value = headers.iter().find_map(|header| response.headers().get(*header));
        let value = value.and_then(|value| value.to_str().ok()).map(str::to_owned);
        Ok((self.read(url, &mut response).await?, value))
    }

    /// Sends a `POST` request with an optional JSON body, and returns the response body.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::get`].
    pub async fn post(&self, url: &str, body: Option<&serde_json::Value>) -> Result<Vec<u8>> {
        let build = |client: &Client| match body {
            Some(body) => client.post(url).json(body),
            None => client.post(url),
        };
        self.fetch(url, build).await
    }

    /// Sends a request with the caller's API key in a header. Uses `POST` if there is a JSON body, and `GET` otherwise.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::get`].
    pub(crate) async fn send_with_api_key(
        &self,
        url: &str,
        (header, key): (&'static str, &HeaderValue),
        body: Option<&serde_json::Value>,
    ) -> Result<Vec<u8>> {
        let build = |client: &Client| {
            let request = match body {
                Some(body) => client.post(url).json(body),
                None => client.get(url),
            };
            request.header(ACCEPT, "application/json").header(header, key)
        };
        self.fetch(url, build).await
    }

    /// Posts a JSON document. Any 2xx status counts as success, and the response body is ignored.
    ///
    /// # Errors
    /// Fails on a timeout or a non-2xx status.
    pub async fn deliver(&self, url: &str, document: &serde_json::Value) -> Result<()> {
        self.send(url, |client: &Client| client.post(url).json(document), 200..=299).await.map(drop)
    }

    /// Sends a request and returns the response body.
    async fn fetch(&self, url: &str, build: impl FnOnce(&Client) -> RequestBuilder + Send) -> Result<Vec<u8>> {
        let mut response = self.send(url, build, 200..=200).await?;
        self.read(url, &mut response).await
    }

    /// Sends a request and returns the response if its status is in `accepted`.
    async fn send(
        &self,
        url: &str,
        build: impl FnOnce(&Client) -> RequestBuilder + Send,
        accepted: RangeInclusive<u16>,
    ) -> Result<Response> {
        let (client, route) = self.client_for(url)?;
        let mut request = build(&client);
        let mut refusals = 0;
        loop {
            let copy = request.try_clone().filter(|_| refusals < self.retries);
            let mut response = self.limits.send(request).await.map_err(|why| explain(url, why, route.as_ref()))?;
            if accepted.contains(&response.status().as_u16()) {
                return Ok(response);
            }
            let why = status_error(url, &mut response).await;
            let pause = why.retry_delay(refusals).filter(|pause| *pause <= MAX_PAUSE);
            let Some((copy, pause)) = copy.zip(pause) else {
                return Err(why);
            };
            tokio::time::sleep(pause).await;
            request = copy;
            refusals += 1;
        }
    }

    async fn read(&self, url: &str, response: &mut Response) -> Result<Vec<u8>> {
        let mut body = self.limits.read(response).await.map_err(|why| explain(url, why, None))?;
        Ok(std::mem::take(&mut body))
    }
}

impl Trust {
    fn builder(self) -> Result<ClientBuilder> {
        match self {
            Self::System => net::tls::trusting_system(&[]).map(net::http::builder).map_err(client_build_error),
            Self::Anybody => Ok(net::http::builder_trusting_anybody()),
        }
    }
}

fn explain(url: &str, error: HttpError, route: Option<&Route>) -> EvidenceError {
    let url = url.to_owned();
    match (error, route) {
        (HttpError::Timeout(limit), _) => EvidenceError::Slow { url, limit },
        (HttpError::TooLarge(limit), _) => EvidenceError::TooLarge { url, limit },
        (HttpError::Connection(why), Some(route)) => EvidenceError::Unreachable { url, why: route.explain(why) },
        (HttpError::Connection(why), None) => EvidenceError::Unreachable { url, why },
    }
}

/// Builds the error for a response with an unexpected status. The body is included only for 4xx and 5xx statuses,
/// because other responses could contain a secret.
async fn status_error(url: &str, response: &mut Response) -> EvidenceError {
    let status = response.status();
    let retry_after = net::http::retry_after(response.headers());
    let mut said = Vec::new();
    if status.is_client_error() || status.is_server_error() {
        let read = async {
            while said.len() < MAX_SHOWN_CHARACTERS * 4
                && let Ok(Some(chunk)) = response.chunk().await
            {
                said.extend(chunk.iter().take(MAX_SHOWN_CHARACTERS * 4));
            }
        };
        // If reading the error response's body times out, the error message includes the part received so far.
        let _ = tokio::time::timeout(ERROR_BODY_TIMEOUT, read).await;
    }
    EvidenceError::Refused {
        url: url.to_owned(),
        status: status.as_u16(),
        said: escape_for_display(&said),
        retry_after,
    }
}

/// Formats untrusted text on one line, escaping control and invisible characters.
fn escape_for_display(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(text);
    let mut shown = String::new();
    for character in shorten(text.trim(), MAX_SHOWN_CHARACTERS).chars() {
        match character {
            '"' | '\'' | '\\' => shown.push(character),
            other => shown.extend(other.escape_debug()),
        }
    }
    shown
}

fn client_build_error(why: impl std::fmt::Display) -> EvidenceError {
    EvidenceError::Unreachable { url: "any address".into(), why: why.to_string() }
}
