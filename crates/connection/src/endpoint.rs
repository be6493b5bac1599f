//! The HTTP client for a single service URL, including attestation of the node behind that URL.

mod gate;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::{Duration, Instant},
};

use bytes::{Bytes, BytesMut};
use crypto::{Certificate, PublicKey};
use http::{HeaderMap, Method};
use kv::TxId;
use net::proxy::Route;
use parking_lot::Mutex;
use protocol::{
    api::Quote,
    custody::{self, CustodyHead},
    handover::SUCCESSOR_HEADER,
};
use reqwest::{RequestBuilder, Response};
use serde::de::DeserializeOwned;
use tower::util::MapResponseLayer;

use crate::{
    Answer, Body, ClientError, Identity, NodePolicy, Result, identity::IdentityKey, node_attestation::AttestedKeys, tls,
};
pub use gate::AttestationGate;

/// The route at which a node returns its own evidence.
pub const QUOTE_PATH: &str = "/node/quotes/self";

/// Maximum size of a response body, in bytes.
const MAX_RESPONSE_BYTES: usize = 16 << 20;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Connect timeout used when there are other nodes to fail over to.
const QUICK_CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Connect timeout used when the client key is in a hardware token or vault. Nodes wait ten seconds for the handshake.
const SLOW_CONNECT_TIMEOUT: Duration = Duration::from_secs(12);

/// Maximum time that sent TCP data can remain unacknowledged. A node's kernel acknowledges data however busy the node
/// is, so exceeding this limit means that the machine or the network path is down.
const TCP_UNACKED_TIMEOUT: Duration = Duration::from_secs(5);

/// Idle time before the first TCP keep-alive probe, and the interval between probes.
const KEEPALIVE: Duration = Duration::from_secs(2);

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

const TRANSACTION_ID_HEADER: &str = "x-ms-ccf-transaction-id";

/// How long an endpoint stays last in the failover order after a connection to it fails.
const FAILURE_MEMORY: Duration = Duration::from_secs(10);

/// How long after a response a node is assumed to still be alive.
const RESPONSE_MEMORY: Duration = Duration::from_secs(2);

/// Maximum number of connections with which to reach the attested node behind a load balancer. A random choice among
/// five nodes misses it this often with a probability below one in a million.
const MAX_HANDSHAKES: usize = 64;

/// Path used for liveness probes. Every node responds to it immediately, however busy the service is.
const LIVENESS_PATH: &str = "/node/commit";

/// Request header carrying the highest transaction ID that the client has seen. The response must not reflect an older
/// state.
const SEEN_HEADER: &str = "x-cgs-seen";

/// A request that can be sent to any node of the service.
#[derive(Debug)]
pub(crate) struct NodeRequest<'a> {
    /// Whether the request modifies the service state if it is accepted.
    pub(crate) is_write: bool,
    pub(crate) method: Method,
    /// Path and query string, starting with `/`.
    pub(crate) path: &'a str,
    pub(crate) body: Body,
    /// Part of a file, which is sent in place of an empty body.
    pub(crate) content: Option<Bytes>,
    pub(crate) token: Option<&'a str>,
    /// Overrides the default request timeout.
    pub(crate) timeout: Option<Duration>,
    /// The highest transaction that the client has seen. The node must not respond from an older state.
    pub(crate) seen: Option<TxId>,
    /// The custody head that the node must have, or else refuse the request.
    pub(crate) custody: Option<CustodyHead>,
    /// Additional request headers.
    pub(crate) headers: &'a [(&'static str, String)],
    /// The error from the first node that may have received the request but did not respond.
    pub(crate) lost: Option<ClientError>,
}

impl<'a> NodeRequest<'a> {
    /// Creates an unauthenticated GET request.
    pub(crate) fn get(path: &'a str) -> Self {
        Self {
            is_write: false,
            method: Method::GET,
            path,
            body: Body::Empty,
            content: None,
            token: None,
            timeout: None,
            seen: None,
            custody: None,
            headers: &[],
            lost: None,
        }
    }

    /// Records that a node may have received the request although no response arrived.
    pub(crate) fn record_lost_response(&mut self, error: &ClientError) {
        if let (None, ClientError::Unreachable { url, why }) = (&self.lost, error) {
            let url = url.clone();
            let why = why.clone();
            self.lost = Some(ClientError::Unreachable { url, why });
        }
    }
}

/// The error for a request that got no response.
#[derive(Debug)]
pub(crate) struct SendFailure {
    pub(crate) error: ClientError,
    /// Whether the node may have received the request.
    pub(crate) was_sent: bool,
}

impl SendFailure {
    fn before_sending(error: ClientError) -> Self {
        Self { error, was_sent: false }
    }
}

/// A client for one of the service's URLs.
#[derive(Debug)]
pub struct Endpoint {
    url: String,
    http: reqwest::Client,
    route: Route,
    gate: Option<AttestationGate>,
    /// Whether the caller's key is in a hardware token or vault, in which case a TLS handshake may block.
    blocks: bool,
    contact: ConnectedFlag,
    /// The time and outcome of the most recent request.
    last: Mutex<Option<LastRequest>>,
}

/// The time of the most recent request to a node, and whether the node responded.
#[derive(Debug, Clone, Copy)]
struct LastRequest {
    has_answered: bool,
    at: Instant,
}

impl Endpoint {
    /// Creates the endpoint without sending anything. `service` is the only trust anchor. If `policy` is set, the node
    /// must present evidence that satisfies it before any request is sent.
    ///
    /// # Errors
    /// [`ClientError::Url`], or [`ClientError::Crypto`] for a certificate or key that TLS does not support.
    pub fn new(
        url: &str,
        service: &Certificate,
        identity: Option<&Identity>,
        policy: Option<&NodePolicy>,
    ) -> Result<Self> {
        Self::with_connect_timeout(url, service, identity, policy, CONNECT_TIMEOUT)
    }

    /// Like [`Self::new`], but with a short connect timeout, for use when there are other nodes to fail over to.
    ///
    /// # Errors
    /// See [`Self::new`].
    pub(crate) fn for_failover(
        url: &str,
        service: &Certificate,
        identity: Option<&Identity>,
        policy: Option<&NodePolicy>,
    ) -> Result<Self> {
        Self::with_connect_timeout(url, service, identity, policy, QUICK_CONNECT_TIMEOUT)
    }

    fn with_connect_timeout(
        url: &str,
        service: &Certificate,
        identity: Option<&Identity>,
        policy: Option<&NodePolicy>,
        limit: Duration,
    ) -> Result<Self> {
        let url = base_url(url)?;
        let gate = match policy {
            Some(policy) => Some(AttestationGate::new(
                Self::with_connect_timeout(&url, service, None, None, limit)?,
                policy.clone(),
            )),
            None => None,
        };
        let proven = gate.as_ref().map(AttestationGate::attested_keys);
        let contact = gate.as_ref().map(AttestationGate::contact).unwrap_or_default();
        let blocks = identity.is_some_and(|identity| matches!(identity.key(), IdentityKey::External(_)));
        let limit = if blocks { SLOW_CONNECT_TIMEOUT } else { limit };
        let route = route(&url)?;
        let http = http_client(&url, tls::config(service, identity, proven)?, limit, &contact, &route)?;
        Ok(Self { http, url, route, gate, blocks, contact, last: Mutex::default() })
    }

    /// Creates an endpoint for a service whose certificate is not known yet. Any TLS certificate is accepted or, if
    /// `proven` is set, any certificate for an attested key. Responses must not be trusted, and secrets and credentials
    /// must never be sent to this endpoint.
    ///
    /// # Errors
    /// See [`Self::new`].
    pub fn for_unknown_service(url: &str, proven: Option<Arc<AttestedKeys>>) -> Result<Self> {
        Self::without_identity(url, tls::unknown_service_config(proven)?, CONNECT_TIMEOUT)
    }

    /// Creates an endpoint that accepts any node of `service`, even if the node's certificate has expired or is for
    /// other host names. Secrets and credentials must never be sent to this endpoint.
    ///
    /// # Errors
    /// See [`Self::new`].
    pub(crate) fn for_any_node(url: &str, service: &Certificate) -> Result<Self> {
        Self::without_identity(url, tls::any_node_config(service)?, QUICK_CONNECT_TIMEOUT)
    }

    fn without_identity(url: &str, tls: rustls::ClientConfig, limit: Duration) -> Result<Self> {
        let url = base_url(url)?;
        let contact = ConnectedFlag::default();
        let route = route(&url)?;
        let http = http_client(&url, tls, limit, &contact, &route)?;
        Ok(Self { http, url, route, gate: None, blocks: false, contact, last: Mutex::default() })
    }

    /// Returns the URL, without a trailing slash.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Returns whether the caller's key is in a hardware token or vault, so that connecting may wait for user
    /// interaction.
    pub(crate) fn handshake_may_block(&self) -> bool {
        self.blocks
    }

    /// Returns the flag that records whether this endpoint has ever connected.
    pub(crate) fn contact(&self) -> &ConnectedFlag {
        &self.contact
    }

    /// Attempts a TCP connection and returns whether it was accepted.
    pub(crate) async fn probe_tcp(&self) -> bool {
        self.route.accepts_connections().await
    }

    /// Records whether the node responded in time.
    pub(crate) fn record_outcome(&self, has_answered: bool) {
        let at = Instant::now();
        *self.last.lock() = Some(LastRequest { has_answered, at });
    }

    fn last(&self) -> Option<LastRequest> {
        *self.last.lock()
    }

    /// Returns whether the last request failed within `FAILURE_MEMORY`.
    pub(crate) fn failed_recently(&self) -> bool {
        self.last().is_some_and(|last| !last.has_answered && last.at.elapsed() < FAILURE_MEMORY)
    }

    /// Returns whether the last request got a response within `RESPONSE_MEMORY`.
    pub(crate) fn responded_recently(&self) -> bool {
        self.last().is_some_and(|last| last.has_answered && last.at.elapsed() < RESPONSE_MEMORY)
    }

    /// Returns whether the node responds to a liveness probe within `limit`.
    pub(crate) async fn is_responsive(&self, limit: Duration) -> bool {
        let question = NodeRequest { timeout: Some(limit), ..NodeRequest::get(LIVENESS_PATH) };
        self.send(&question).await.is_ok()
    }

    /// Builds the error for a failed attestation of this node.
    pub fn attestation_error(&self, why: impl ToString) -> ClientError {
        ClientError::NotProven { url: self.url.clone(), why: why.to_string() }
    }

    /// Attests the node if required, then sends a request and returns the response, whatever its status.
    pub(crate) async fn send(&self, request: &NodeRequest<'_>) -> Result<Response, SendFailure> {
        let Some(gate) = &self.gate else {
            return self.transmit(request).await;
        };
        gate.ensure_attested().await.map_err(SendFailure::before_sending)?;
        match self.transmit(request).await {
            // The node's TLS key is not the attested key, so the request was not sent. A different node may now be
            // serving this URL, so repeat the attestation and try again.
            Err(SendFailure { error: ClientError::NotProven { .. }, .. }) => {
                gate.attest().await.map_err(SendFailure::before_sending)?;
                self.transmit_to_attested(request).await
            }
            response => response,
        }
    }

    /// Sends a request to the node that has just been attested. A load balancer chooses a node for each connection, so
    /// several handshakes may be needed. The other nodes receive neither the request nor the client certificate.
    async fn transmit_to_attested(&self, request: &NodeRequest<'_>) -> Result<Response, SendFailure> {
        let deadline = Instant::now() + request.timeout.unwrap_or(REQUEST_TIMEOUT);
        for _ in 1..MAX_HANDSHAKES {
            match self.transmit(request).await {
                Err(failure) if matches!(failure.error, ClientError::NotProven { .. }) && Instant::now() < deadline => {
                }
                response => return response,
            }
        }
        self.transmit(request).await
    }

    /// Fetches the node's evidence and the TLS key of the connection that delivered it. Neither is verified.
    pub async fn fetch_quote(&self) -> Result<(Quote, PublicKey)> {
        let (answer, peer) = self.get_unattested(QUOTE_PATH).await?;
        let quote = answer.success()?.json(QUOTE_PATH)?;
        let peer = peer.ok_or_else(|| self.attestation_error("the node did not present a TLS certificate"))?;
        Ok((quote, peer.public_key()?))
    }

    /// Fetches a JSON document without authenticating or requiring attestation.
    pub async fn get_unattested_json<T: DeserializeOwned>(&self, path: &'static str) -> Result<T> {
        let (answer, _) = self.get_unattested(path).await?;
        answer.success()?.json(path)
    }

    /// Sends an unauthenticated GET request without requiring attestation. Returns the response and the node's TLS
    /// certificate.
    async fn get_unattested(&self, path: &str) -> Result<(Answer, Option<Certificate>)> {
        let response = self.transmit_to_attested(&NodeRequest::get(path)).await.map_err(|failure| failure.error)?;
        let peer = peer_certificate_der(&response).and_then(|der| Certificate::from_der(&der).ok());
        Ok((self.read_response(response, path).await?, peer))
    }

    /// Returns the URL of the successor to which this node has handed over, if any.
    pub(crate) async fn successor_url(&self) -> Option<String> {
        successor_url(&self.exchange(&NodeRequest::get(LIVENESS_PATH)).await.ok()?)
    }

    /// Sends a request. A node that has handed over processes nothing, and counts as a node with another certificate.
    async fn transmit(&self, request: &NodeRequest<'_>) -> Result<Response, SendFailure> {
        let response = self.exchange(request).await?;
        let Some(successor) = successor_url(&response) else {
            return Ok(response);
        };
        Err(SendFailure::before_sending(ClientError::ServiceChanged {
            url: self.url.clone(),
            why: format!("it has handed over to {successor}"),
        }))
    }

    async fn exchange(&self, request: &NodeRequest<'_>) -> Result<Response, SendFailure> {
        let failed = |error: reqwest::Error| SendFailure {
            was_sent: !error.is_connect(),
            error: match tls::to_client_error(&self.url, &error) {
                ClientError::Unreachable { url, why } => ClientError::Unreachable { url, why: self.route.explain(why) },
                other => other,
            },
        };
        let request = self.build(request);
        if !self.blocks {
            // The caller may have blocked its runtime, as a prompt does, while the node closed the idle connection.
            // Yielding lets the runtime notice that, so that the request gets a new connection instead of being lost.
            tokio::task::yield_now().await;
            return request.send().await.map_err(failed);
        }
        let why = "the request task panicked";
        let panicked = || ClientError::Unreachable { url: self.url.clone(), why: why.into() };
        tls::send_with_external_key(request)
            .await
            .ok_or_else(|| SendFailure { was_sent: true, error: panicked() })?
            .map_err(failed)
    }

    fn build(&self, request: &NodeRequest<'_>) -> RequestBuilder {
        let builder = self.http.request(request.method.clone(), format!("{}{}", self.url, request.path));
        let builder = request.token.into_iter().fold(builder, RequestBuilder::bearer_auth);
        let builder = request.headers.iter().fold(builder, |builder, (name, value)| builder.header(*name, value));
        let builder = request.timeout.into_iter().fold(builder, RequestBuilder::timeout);
        let builder =
            request.seen.into_iter().fold(builder, |builder, seen| builder.header(SEEN_HEADER, seen.to_string()));
        let builder = request
            .custody
            .into_iter()
            .fold(builder, |builder, head| builder.header(custody::HEADER, head.to_string()));
        match &request.body {
            Body::Empty if let Some(content) = &request.content => {
                builder.header("content-type", "application/octet-stream").body(content.clone())
            }
            Body::Empty => builder,
            Body::Json(value) => builder.header("content-type", "application/json").body(value.to_string()),
            Body::Cose(bytes) => builder.header("content-type", "application/cose").body(bytes.clone()),
        }
    }

    /// Reads the entire response body, along with the status and relevant headers.
    pub(crate) async fn read_response(&self, response: Response, path: &str) -> Result<Answer> {
        let status = response.status().as_u16();
        let tx_id = header(response.headers(), TRANSACTION_ID_HEADER).and_then(|text| text.parse().ok());
        let retry_after = header(response.headers(), "retry-after").and_then(|text| text.parse().ok());
        let custody = header(response.headers(), custody::HEADER).and_then(|head| head.parse().ok());
        let body = self.read_body(response, path).await?;
        Ok(Answer { status, tx_id, retry_after, custody: custody.unwrap_or_default(), body })
    }

    async fn read_body(&self, mut response: Response, path: &str) -> Result<Bytes> {
        let mut body = BytesMut::new();
        while let Some(part) = response.chunk().await.map_err(|error| tls::to_client_error(&self.url, &error))? {
            if body.len() + part.len() > MAX_RESPONSE_BYTES {
                return Err(ClientError::TooLong { path: path.to_owned(), limit: MAX_RESPONSE_BYTES });
            }
            body.extend_from_slice(&part);
        }
        Ok(body.freeze())
    }
}

/// Returns the DER-encoded TLS certificate of the node that sent the response.
pub(crate) fn peer_certificate_der(response: &Response) -> Option<Vec<u8>> {
    let info = response.extensions().get::<reqwest::tls::TlsInfo>()?;
    info.peer_certificate().map(<[u8]>::to_vec)
}

/// Returns the primary's base URL if the response is a redirect to the primary. Such a redirect keeps the request path,
/// whereas a redirect to a file changes it.
pub(crate) fn primary_redirect_url(response: &Response) -> Option<String> {
    let asked = response.url();
    let query = asked.query().map(|query| format!("?{query}")).unwrap_or_default();
    let location = header(response.headers(), "location").filter(|_| response.status().as_u16() == 307)?;
    let url = location.strip_suffix(&format!("{}{query}", asked.path()))?;
    base_url(url).ok().filter(|_| url.starts_with("https://"))
}

fn successor_url(response: &Response) -> Option<String> {
    let url = header(response.headers(), SUCCESSOR_HEADER).filter(|_| response.status().as_u16() == 410)?;
    base_url(url).ok()
}

/// Returns the network route to a URL, using the proxy configured in the environment, if any.
fn route(url: &str) -> Result<Route> {
    Route::to(url).map_err(|why| ClientError::Unreachable { url: url.to_owned(), why: why.to_string() })
}

fn http_client(
    url: &str,
    tls: rustls::ClientConfig,
    connect_timeout: Duration,
    contact: &ConnectedFlag,
    route: &Route,
) -> Result<reqwest::Client> {
    route
        .configure(net::http::builder(tls))
        .connector_layer(contact.layer())
        .tls_info(true)
        .https_only(true)
        .connect_timeout(connect_timeout)
        .tcp_user_timeout(TCP_UNACKED_TIMEOUT)
        .tcp_keepalive(KEEPALIVE)
        .tcp_keepalive_interval(KEEPALIVE)
        .timeout(REQUEST_TIMEOUT)
        .build()
        .map_err(|why| ClientError::Url { url: url.to_owned(), why: why.to_string() })
}

pub fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// Returns a URL's host and port.
pub fn authority(url: &str) -> String {
    let authority = url.strip_prefix("https://").unwrap_or(url);
    let has_port = authority.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    if has_port { authority.to_owned() } else { format!("{authority}:443") }
}

/// Normalises a URL to `https://HOST:PORT`. The scheme and a trailing slash are optional in the input.
pub fn base_url(text: &str) -> Result<String> {
    let refuse = |why: &str| ClientError::Url { url: text.chars().take(200).collect(), why: why.into() };
    let rest = match text.split_once("://") {
        Some(("https", rest)) => rest,
        Some(_) => return Err(refuse("the scheme must be https")),
        None => text,
    };
    let authority = rest.strip_suffix('/').unwrap_or(rest);
    let valid = |c: char| c.is_ascii_alphanumeric() || "-._:[]".contains(c);
    if authority.is_empty() || !authority.chars().all(valid) {
        return Err(refuse("the URL must include a host name and have nothing after the port"));
    }
    Ok(format!("https://{authority}"))
}

// Tracking whether an endpoint has ever connected.

/// A flag that is set once an endpoint completes its first connection, including the TLS handshake. Until then, no
/// request can have been sent.
#[derive(Debug, Clone, Default)]
pub(crate) struct ConnectedFlag(Arc<AtomicBool>);

impl ConnectedFlag {
    pub(crate) fn is_set(&self) -> bool {
        self.0.load(SeqCst)
    }

    /// Returns a connector layer that sets the flag before the HTTP client gets a connection.
    fn layer<C>(&self) -> MapResponseLayer<impl FnOnce(C) -> C + Clone + use<C>> {
        let flag = self.0.clone();
        MapResponseLayer::new(move |connection| {
            flag.store(true, SeqCst);
            connection
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_normalised() {
        for text in ["127.0.0.1:8080", "https://127.0.0.1:8080", "https://127.0.0.1:8080/"] {
            assert_eq!(base_url(text).unwrap(), "https://127.0.0.1:8080");
        }
        assert_eq!(base_url("https://[::1]:1").unwrap(), "https://[::1]:1");
        for bad in ["", "http://host:1", "https://", "https://host/path", "https://user@host", "https://host?x"] {
            assert!(base_url(bad).is_err(), "{bad}");
        }
    }
}
