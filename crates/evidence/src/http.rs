//! An HTTP client with limits on time and size, and without redirects.

use std::{ops::RangeInclusive, path::Path, time::Duration};

use net::proxy::Route;
use reqwest::{
    Client, ClientBuilder, Method, RequestBuilder, Response,
    header::{ACCEPT, ACCEPT_ENCODING, HeaderMap, HeaderValue},
};
use rustls::crypto::aws_lc_rs;

use crate::{EvidenceError, Result};

/// Timeout of a request, from name resolution to the last byte of the response. Agents wait for slow hardware.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum size of a response, in bytes; genuine ones have less than 40 KiB.
pub(crate) const MAX_RESPONSE_BYTES: usize = 256 << 10;
/// Maximum number of characters of an error response that an error message repeats.
const MAX_SHOWN_CHARACTERS: usize = 300;
/// Timeout for reading an error response.
const ERROR_BODY_TIMEOUT: Duration = Duration::from_secs(1);
/// Retries of a patient client, and its longest pause before one: as in Intel's client for its Trust Authority.
const RETRIES: u32 = 2;
const MAX_PAUSE: Duration = Duration::from_secs(10);

/// An HTTP client for small documents that carry their own proof. It follows no redirects, and reaches other machines through
/// the proxy that the environment names ([`net::proxy::Route`]).
#[derive(Debug, Clone)]
pub struct Http {
    /// The client for direct connections.
    client: Client,
    trust: Trust,
    /// Whether the servers are agents beside this process, which no proxy reaches.
    is_beside: bool,
    limit: Duration,
    /// Retries after a temporary error status.
    retries: u32,
}

/// The servers that a client accepts.
#[derive(Debug, Clone, Copy)]
enum Trust {
    /// Those with a certificate that the root certificates of the operating system verify.
    System,
    /// All.
    Anybody,
}

impl Http {
    /// Creates a client with a timeout for each request, which trusts the root certificates of the operating system.
    ///
    /// # Errors
    /// [`EvidenceError::Unreachable`] if the client cannot be created.
    pub fn new(limit: Duration) -> Result<Self> {
        Self::build(Trust::System, false, limit)
    }

    /// As [`Self::new`], for agents that run beside this process: their addresses are never reached through a proxy.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn beside(limit: Duration) -> Result<Self> {
        Self::build(Trust::System, true, limit)
    }

    /// Creates a client that accepts any TLS certificate, for documents whose origin is verified from their content.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn trusting_anybody(limit: Duration) -> Result<Self> {
        Self::build(Trust::Anybody, false, limit)
    }

    /// Creates a client for an agent that listens on a Unix socket.
    pub(crate) fn on_socket(socket: &Path) -> Result<Self> {
        let builder = Trust::System.builder()?.unix_socket(socket);
        Self::with(builder, Trust::System, true, REQUEST_TIMEOUT)
    }

    fn build(trust: Trust, is_beside: bool, limit: Duration) -> Result<Self> {
        Self::with(trust.builder()?, trust, is_beside, limit)
    }

    /// Creates a client whose direct connections are those of `builder`.
    fn with(builder: ClientBuilder, trust: Trust, is_beside: bool, limit: Duration) -> Result<Self> {
        let client = builder.no_proxy().timeout(limit).build().map_err(impossible)?;
        Ok(Self {
            client,
            trust,
            is_beside,
            limit,
            retries: 0,
        })
    }

    /// Repeats requests after a temporary error status, unless the server asks for a long pause. For services that no other one
    /// replaces.
    pub(crate) fn patient(self) -> Self {
        Self {
            retries: RETRIES,
            ..self
        }
    }

    /// Returns the client for a URL, with the way that it takes.
    fn client_for(&self, url: &str) -> Result<(Client, Option<Route>)> {
        if self.is_beside {
            return Ok((self.client.clone(), None));
        }
        let unreachable = |why: String| EvidenceError::Unreachable {
            url: url.to_owned(),
            why,
        };
        let route = Route::to_other_machine(url).map_err(|why| unreachable(why.to_string()))?;
        if !route.has_proxy() {
            return Ok((self.client.clone(), None));
        }
        let client = route
            .configure(self.trust.builder()?)
            .timeout(self.limit)
            .build()
            .map_err(impossible)?;
        Ok((client, Some(route)))
    }

    /// Sends a `GET` request.
    ///
    /// # Errors
    /// No response in time, a response over the size limit, or any status but 200.
    pub async fn get(&self, url: &str, headers: &[(&'static str, &'static str)]) -> Result<Vec<u8>> {
        let (client, route) = self.client_for(url)?;
        let request = client.request(Method::GET, url);
        let request = headers
            .iter()
            .fold(request, |request, (name, value)| request.header(*name, *value));
        self.fetch(url, request, route.as_ref()).await
    }

    /// As [`Self::get`], and returns the first of these headers that the response has, too.
    ///
    /// # Errors
    /// As [`Self::get`].
    pub async fn get_with_header(&self, url: &str, headers: &[&str]) -> Result<(Vec<u8>, Option<String>)> {
        let (client, route) = self.client_for(url)?;
        let request = client.request(Method::GET, url);
        let mut response = self.send(url, request, route.as_ref(), 200..=200).await?;
        let value = headers.iter().find_map(|header| response.headers().get(*header));
        let value = value.and_then(|value| value.to_str().ok()).map(str::to_owned);
        Ok((self.read(url, &mut response).await?, value))
    }

    /// Sends a `POST` request, with a JSON body if there is one.
    ///
    /// # Errors
    /// As [`Self::get`].
    pub async fn post(&self, url: &str, body: Option<&serde_json::Value>) -> Result<Vec<u8>> {
        let (client, route) = self.client_for(url)?;
        let request = client.request(Method::POST, url);
        let request = match body {
            Some(body) => request.json(body),
            None => request,
        };
        self.fetch(url, request, route.as_ref()).await
    }

    /// Sends a request with a key of the caller in a header: `POST` with a JSON body, or `GET`.
    ///
    /// # Errors
    /// As [`Self::get`].
    pub(crate) async fn authorized(
        &self,
        url: &str,
        (header, key): (&'static str, &HeaderValue),
        body: Option<&serde_json::Value>,
    ) -> Result<Vec<u8>> {
        let (client, route) = self.client_for(url)?;
        let request = match body {
            Some(body) => client.request(Method::POST, url).json(body),
            None => client.request(Method::GET, url),
        };
        let request = request.header(ACCEPT, "application/json").header(header, key);
        self.fetch(url, request, route.as_ref()).await
    }

    /// Sends a JSON document. Any status of success will do, and the content of the response is ignored.
    ///
    /// # Errors
    /// No response in time, or another status.
    pub async fn deliver(&self, url: &str, document: &serde_json::Value) -> Result<()> {
        let (client, route) = self.client_for(url)?;
        let request = client.request(Method::POST, url).json(document);
        self.send(url, request, route.as_ref(), 200..=299).await.map(drop)
    }

    /// Sends a request, and returns the body of the response.
    async fn fetch(&self, url: &str, request: RequestBuilder, route: Option<&Route>) -> Result<Vec<u8>> {
        let mut response = self.send(url, request, route, 200..=200).await?;
        self.read(url, &mut response).await
    }

    /// Sends a request, and returns the response if it has an accepted status.
    async fn send(
        &self,
        url: &str,
        mut request: RequestBuilder,
        route: Option<&Route>,
        accepted: RangeInclusive<u16>,
    ) -> Result<Response> {
        let mut refusals = 0;
        loop {
            let copy = request.try_clone().filter(|_| refusals < self.retries);
            let mut response = request.send().await.map_err(|why| self.explain(url, &why, route))?;
            if accepted.contains(&response.status().as_u16()) {
                return Ok(response);
            }
            let why = refusal(url, &mut response).await;
            let pause = why.pause(refusals).filter(|pause| *pause <= MAX_PAUSE);
            let Some((copy, pause)) = copy.zip(pause) else {
                return Err(why);
            };
            tokio::time::sleep(pause).await;
            request = copy;
            refusals += 1;
        }
    }

    async fn read(&self, url: &str, response: &mut Response) -> Result<Vec<u8>> {
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(|why| self.explain(url, &why, None))? {
            if body.len() + chunk.len() > MAX_RESPONSE_BYTES {
                return Err(EvidenceError::TooLarge {
                    url: url.to_owned(),
                    limit: MAX_RESPONSE_BYTES,
                });
            }
            body.extend_from_slice(&chunk);
        }
        Ok(body)
    }

    fn explain(&self, url: &str, error: &reqwest::Error, route: Option<&Route>) -> EvidenceError {
        let url = url.to_owned();
        if error.is_timeout() {
            return EvidenceError::Slow { url, limit: self.limit };
        }
        let why = net::proxy::root_cause(error);
        let why = match route {
            Some(route) => route.explain(why),
            None => why,
        };
        EvidenceError::Unreachable { url, why }
    }
}

impl Trust {
    fn builder(self) -> Result<ClientBuilder> {
        // A server that is told no encoding may choose any (RFC 9110 section 12.5.3).
        let headers = HeaderMap::from_iter([(ACCEPT_ENCODING, HeaderValue::from_static("identity"))]);
        let builder = net::proxy::client_builder().default_headers(headers);
        match self {
            Self::System => {
                let tls = net::proxy::tls_for_public_servers().map_err(impossible)?;
                Ok(builder.tls_backend_preconfigured(tls))
            }
            Self::Anybody => {
                // The library needs an installed provider for its own configuration. One that is installed already serves
                // as well.
                let _ = aws_lc_rs::default_provider().install_default();
                Ok(builder.tls_danger_accept_invalid_certs(true))
            }
        }
    }
}

/// Describes a response with another status than 200. The body is repeated for error statuses only, since others could
/// contain a secret.
async fn refusal(url: &str, response: &mut Response) -> EvidenceError {
    let status = response.status();
    let retry_after = net::proxy::retry_after(response.headers());
    let mut said = Vec::new();
    if status.is_client_error() || status.is_server_error() {
        let read = async {
            while said.len() < MAX_SHOWN_CHARACTERS * 4
                && let Ok(Some(chunk)) = response.chunk().await
            {
                said.extend(chunk.iter().take(MAX_SHOWN_CHARACTERS * 4));
            }
        };
        // On a timeout, the part received so far is shown.
        let _ = tokio::time::timeout(ERROR_BODY_TIMEOUT, read).await;
    }
    EvidenceError::Refused {
        url: url.to_owned(),
        status: status.as_u16(),
        said: shown(&said),
        retry_after,
    }
}

/// Formats untrusted text on one line, with control characters and invisible ones escaped.
fn shown(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(text);
    let text = text.trim();
    let mut shown = String::new();
    for character in text.chars().take(MAX_SHOWN_CHARACTERS) {
        match character {
            '"' | '\'' | '\\' => shown.push(character),
            other => shown.extend(other.escape_debug()),
        }
    }
    if text.chars().nth(MAX_SHOWN_CHARACTERS).is_some() {
        shown.push('…');
    }
    shown
}

fn impossible(why: impl std::fmt::Display) -> EvidenceError {
    EvidenceError::Unreachable {
        url: "any address".into(),
        why: why.to_string(),
    }
}
