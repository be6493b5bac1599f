mod delivery;
mod download;
mod failover;
mod nodes;
mod scope;
mod shared_reads;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use crypto::Certificate;
use http::Method;
use kv::TxId;
use parking_lot::Mutex;
use reqwest::Response;

use crate::{
    Answer, Body, ClientError, Identity, NodePolicy, Result, Token,
    endpoint::{self, Endpoint, NodeRequest},
    error,
    rollback_detector::RollbackDetector,
    tls,
};

pub use download::FileInfo;
pub use failover::LagBackoff;
use failover::MAX_LAG;
use nodes::{LearnedEndpoints, PublishedUrls};
use scope::Scope;
pub use scope::{CopyWatch, RequestFilter, WriteLog};

/// Maximum number of node URLs for one service.
pub const MAX_ADDRESSES: usize = 16;
/// Timeout for event streams, which would otherwise never end.
const STREAM_TIMEOUT: Duration = Duration::from_secs(86_400);

/// A response body that is read incrementally and may never end.
#[derive(Debug)]
pub struct ResponseStream {
    response: Response,
    url: String,
}

impl ResponseStream {
    /// Returns the next chunk, or `None` once the service has closed the stream.
    pub async fn next(&mut self) -> Result<Option<Bytes>> {
        self.response.chunk().await.map_err(|error| tls::to_client_error(&self.url, &error))
    }
}

/// A connection to the nodes of one service. Requests are authenticated with a member key or a user token, or are
/// anonymous.
///
/// Requests go to one node at a time. If that node does not respond, the connection fails over to the next URL,
/// provided that the request was never sent or is idempotent. [`Connection::addresses`](crate::Connection::addresses) adds
/// the URLs of new nodes.
///
/// A clone is another handle to the same sockets and history. Each handle has its own rules, such as a
/// [filter](Self::filtered), and passes them on to the handles that are derived from it.
#[derive(Debug, Clone)]
pub struct Connection {
    first: Arc<Endpoint>,
    others: Vec<Arc<Endpoint>>,
    learned: LearnedEndpoints,
    published: Arc<PublishedUrls>,
    service: Arc<Certificate>,
    identity: Option<Arc<Identity>>,
    /// Whether the identity only authenticates TLS connections, and does not represent a member or user.
    is_identity_for_tls_only: bool,
    policy: Option<Arc<NodePolicy>>,
    token: Option<Token>,
    rollback_detector: Arc<RollbackDetector>,
    /// Counts the events after which an earlier response must not be [shared](Self::sharing_reads).
    changes: Arc<AtomicU64>,
    max_lag: Duration,
    state: Arc<ConnectionState>,
    scope: Scope,
}

/// What a connection has learned from its requests.
#[derive(Debug, Default)]
struct ConnectionState {
    /// Index of the node that receives requests. 0 is `first`, followed by the entries in `others` and `learned`.
    current: AtomicUsize,
    /// Index of the node that responded most recently.
    answered: AtomicUsize,
    /// The most recent redirect target that is not among the known node URLs.
    redirected: Mutex<Option<Arc<Endpoint>>>,
    /// A transaction that the caller saw on a previous connection. Responses must be at least this recent.
    known: Mutex<Option<TxId>>,
    peer: Mutex<Option<Vec<u8>>>,
    has_written: AtomicBool,
}

type Exchange<'a> = std::pin::Pin<Box<dyn Future<Output = Result<Answer>> + Send + 'a>>;

/// Determines whether a request can be retried on another node if the first node does not respond.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RetryPolicy {
    /// Always retry on another node. If no response arrives, the caller does not need to know whether the request took
    /// effect.
    Always,
    /// Always retry on another node, because the request is an idempotent write. If no response arrives, the error
    /// indicates whether a node may have received the request.
    Change,
    /// Retry only if no node can have received the request.
    IfNotSent,
}

impl Connection {
    /// Creates a connection to `https://HOST:PORT` without sending anything. `service` is the only trust anchor.
    ///
    /// # Errors
    /// [`ClientError::Url`], or [`ClientError::Crypto`] for a certificate or key that TLS does not support.
    pub fn new(url: &str, service: Certificate, identity: Option<Identity>) -> Result<Self> {
        Ok(Self {
            first: Arc::new(Endpoint::new(url, &service, identity.as_ref(), None)?),
            others: Vec::new(),
            learned: LearnedEndpoints::default(),
            published: Arc::default(),
            service: Arc::new(service),
            identity: identity.map(Arc::new),
            is_identity_for_tls_only: false,
            policy: None,
            token: None,
            rollback_detector: Arc::default(),
            changes: Arc::default(),
            max_lag: MAX_LAG,
            state: Arc::default(),
            scope: Scope::default(),
        })
    }

    /// Authenticates requests with a user token.
    #[must_use]
    pub fn with_token(self, token: Token) -> Self {
        Self { token: Some(token), scope: self.scope.for_other_caller(), ..self }
    }

    /// Sets how long to wait for lagging nodes to report a transaction that the service has already shown. After that
    /// time, the transaction is considered lost. The default is three seconds.
    #[must_use]
    pub fn with_max_lag(self, max_lag: Duration) -> Self {
        Self { max_lag, ..self }
    }

    /// Starts a backoff for waiting on a node that does not have a transaction yet.
    pub fn lag(&self) -> LagBackoff {
        LagBackoff::new(self.max_lag)
    }

    /// Requires remote attestation. Each node must present evidence that satisfies `policy` before any request is sent
    /// to it.
    ///
    /// # Errors
    /// See [`Self::new`].
    pub fn requiring(mut self, policy: NodePolicy) -> Result<Self> {
        self.policy = Some(Arc::new(policy));
        *self.state.redirected.lock() = None;
        self.learned = LearnedEndpoints::default();
        self.first = match self.others.is_empty() {
            true => {
                Endpoint::new(self.first.url(), &self.service, self.identity.as_deref(), self.policy.as_deref())?.into()
            }
            false => self.failover_endpoint(self.first.url())?,
        };
        self.others = self.others.iter().map(|other| self.failover_endpoint(other.url())).collect::<Result<_>>()?;
        Ok(self)
    }

    /// Calls [`Self::requiring`] if `policy` is `Some`.
    ///
    /// # Errors
    /// See [`Self::new`].
    pub fn requiring_if_given(self, policy: Option<&NodePolicy>) -> Result<Self> {
        match policy {
            Some(policy) => self.requiring(policy.clone()),
            None => Ok(self),
        }
    }

    /// Adds the URLs of other nodes to fail over to when a node is unresponsive or lagging. At most 16 URLs are used,
    /// and duplicates are ignored.
    ///
    /// # Errors
    /// See [`Self::new`].
    pub fn also_at<T: AsRef<str>>(mut self, urls: impl IntoIterator<Item = T>) -> Result<Self> {
        for url in urls {
            let url = endpoint::base_url(url.as_ref())?;
            if self.urls().count() < MAX_ADDRESSES && self.urls().all(|known| known != url) {
                self.others.push(self.failover_endpoint(&url)?);
            }
        }
        if !self.others.is_empty() {
            self.first = self.failover_endpoint(self.first.url())?;
        }
        Ok(self)
    }

    fn failover_endpoint(&self, url: &str) -> Result<Arc<Endpoint>> {
        Endpoint::for_failover(url, &self.service, self.identity.as_deref(), self.policy.as_deref()).map(Arc::new)
    }

    /// Inherits the transactions seen by a previous connection, so that
    /// [`Connection::check_seen`](crate::Connection::check_seen) covers them. The two connections also share any node URLs
    /// that either of them discovers.
    #[must_use]
    pub fn continuing(self, earlier: &Self) -> Self {
        Self {
            rollback_detector: earlier.rollback_detector.clone(),
            published: earlier.published.clone(),
            changes: earlier.changes.clone(),
            ..self
        }
    }

    /// Creates an anonymous connection to the same nodes, without this connection's member key or token. The new
    /// connection inherits the transactions seen so far, and this handle's rules.
    ///
    /// # Errors
    /// See [`Self::new`].
    pub fn without_identity(&self) -> Result<Self> {
        self.with_other_identity(None)
    }

    fn with_other_identity(&self, identity: Option<Identity>) -> Result<Self> {
        let other = Self::new(self.url(), self.service().clone(), identity)?.requiring_if_given(self.required())?;
        Ok(Self { scope: self.scope.for_other_caller(), ..other.also_at(self.urls())?.continuing(self) })
    }

    /// Keeps presenting the identity in TLS handshakes, but otherwise behaves like a connection without one.
    pub fn with_identity_for_tls_only(mut self) -> Self {
        self.is_identity_for_tls_only = true;
        self
    }

    /// Returns the attestation policy that the nodes must satisfy, if any.
    pub fn required(&self) -> Option<&NodePolicy> {
        self.policy.as_deref()
    }

    /// Records the TLS certificate of the node that sent `response`.
    fn record_peer(&self, response: &Response) {
        *self.state.peer.lock() = endpoint::peer_certificate_der(response);
    }

    /// Returns the pinned service certificate.
    pub fn service(&self) -> &Certificate {
        &self.service
    }

    /// Returns whether the caller's key is in a hardware token or vault, so that a new connection may require user
    /// interaction.
    pub fn may_need_user_interaction(&self) -> bool {
        self.first.handshake_may_block()
    }

    /// Returns the caller's member identity.
    ///
    /// # Errors
    /// [`ClientError::NoIdentity`] if the connection has no member key.
    pub fn identity(&self) -> Result<&Identity> {
        let identity = self.identity.as_deref().filter(|_| !self.is_identity_for_tls_only);
        identity.ok_or(ClientError::NoIdentity)
    }

    /// Returns the highest transaction ID seen in any response so far.
    pub fn highest_seen(&self) -> Option<TxId> {
        self.rollback_detector.highest()
    }

    /// Returns whether the service may have lost transactions, because it restarted or a response was older than a
    /// previous response. Use [`Connection::check_seen`](crate::Connection::check_seen) to find out.
    pub fn is_doubtful(&self) -> bool {
        self.rollback_detector.is_doubtful()
    }

    /// Requires subsequent responses to be at least as recent as `tx_id`. A node that lacks the transaction delays its
    /// response or defers to another node.
    pub fn require_at_least(&self, tx_id: TxId) {
        let mut known = self.state.known.lock();
        *known = (*known).max(Some(tx_id));
    }

    /// Returns the latest transaction known to the client. Responses must be at least this recent.
    fn min_response_tx(&self) -> Option<TxId> {
        self.highest_seen().max(*self.state.known.lock())
    }

    pub(crate) fn rollback_detector(&self) -> &RollbackDetector {
        &self.rollback_detector
    }

    /// Returns whether requests are authenticated with a user token.
    pub fn has_token(&self) -> bool {
        self.token.is_some()
    }

    /// Returns whether the service has accepted a request on this connection that can modify state, such as a signed
    /// request.
    pub fn has_written(&self) -> bool {
        self.state.has_written.load(Relaxed)
    }

    /// Returns the TLS certificate of the node that responded most recently.
    pub fn peer(&self) -> Option<Certificate> {
        let peer = self.state.peer.lock();
        Certificate::from_der(peer.as_deref()?).ok()
    }

    /// Sends a request and returns the response, whatever its status. `path` must start with `/`. If a node does not
    /// respond, GET requests and signed requests (which the service executes at most once) are retried on another node.
    ///
    /// # Errors
    /// [`ClientError::Unreachable`] if no node received the request, or [`ClientError::OutcomeUnknown`] if a node may
    /// have received it. Can also return [`ClientError::ServiceChanged`], [`ClientError::TlsCertificate`],
    /// [`ClientError::NotProven`] or [`ClientError::TooLong`].
    pub async fn send(&self, method: Method, path: &str, body: Body) -> Result<Answer> {
        let repeat = match (&method, &body) {
            (&Method::GET, _) => RetryPolicy::Always,
            (_, Body::Cose(_)) => RetryPolicy::Change,
            _ => RetryPolicy::IfNotSent,
        };
        self.exchange(self.request(method, path, body), repeat).await
    }

    /// Like [`Self::send`], but for an idempotent write, which is also retried on another node.
    ///
    /// # Errors
    /// See [`Self::send`].
    pub async fn send_repeatable(&self, method: Method, path: &str, body: Body) -> Result<Answer> {
        self.exchange(self.request(method, path, body), RetryPolicy::Change).await
    }

    /// Like [`Self::send`], but for an idempotent request whose outcome does not matter if the response is lost.
    ///
    /// # Errors
    /// See [`Self::send`]. Never returns [`ClientError::OutcomeUnknown`].
    pub async fn send_idempotent(&self, method: Method, path: &str, body: Body) -> Result<Answer> {
        self.exchange(self.request(method, path, body), RetryPolicy::Always).await
    }

    /// Like [`Self::send`], but authenticates with a bearer token (RFC 6750).
    ///
    /// # Errors
    /// See [`Self::send`].
    pub async fn send_as(&self, token: &str, method: Method, path: &str, body: Body) -> Result<Answer> {
        let repeat = if method == Method::GET { RetryPolicy::Always } else { RetryPolicy::IfNotSent };
        self.exchange_as(token, self.request(method, path, body), repeat).await
    }

    /// Like [`Self::send_repeatable`], but authenticates with a bearer token.
    ///
    /// # Errors
    /// See [`Self::send`].
    pub async fn send_repeatable_as(&self, token: &str, method: Method, path: &str, body: Body) -> Result<Answer> {
        self.exchange_as(token, self.request(method, path, body), RetryPolicy::Change).await
    }

    async fn exchange_as(&self, token: &str, request: NodeRequest<'_>, repeat: RetryPolicy) -> Result<Answer> {
        let request = NodeRequest { token: Some(token), ..request };
        self.exchange(request, repeat).await
    }

    /// Opens a server-sent event stream.
    pub async fn open_stream(&self, path: &str) -> Result<ResponseStream> {
        let mut request = self.request(Method::GET, path, Body::Empty);
        request.timeout = Some(STREAM_TIMEOUT);
        let (response, endpoint) = self.dispatch_request(&mut request, RetryPolicy::Always).await?;
        if response.status().is_client_error() || response.status().is_server_error() {
            let answer = self.read_answer(&endpoint, response, path).await?;
            if answer.is_behind() {
                self.use_next_node();
            }
            return Err(answer.refusal());
        }
        Ok(ResponseStream { response, url: endpoint.url().to_owned() })
    }

    fn request<'a>(&'a self, method: Method, path: &'a str, body: Body) -> NodeRequest<'a> {
        let token = self.token.as_ref().map(Token::text);
        let is_write = matches!(body, Body::Cose(_)) || matches!(method, Method::PUT | Method::DELETE);
        NodeRequest {
            is_write,
            custody: self.scope.expected_head(&method),
            method,
            path,
            body,
            content: None,
            token,
            timeout: None,
            seen: self.min_response_tx(),
            headers: &[],
            lost: None,
        }
    }

    /// Sends a request to a node that has all the transactions seen in previous responses, and returns the response.
    async fn exchange(&self, request: NodeRequest<'_>, repeat: RetryPolicy) -> Result<Answer> {
        self.scope.check(&request.method, request.path)?;
        if request.is_write || repeat != RetryPolicy::Always {
            let outcome = self.exchange_unshared(request, repeat).await;
            self.discard_shared_reads();
            return outcome;
        }
        // A receipt or a transaction's status proves that the service is still the same, so it is always fetched.
        let is_shared = matches!(request.body, Body::Empty)
            && request.token == self.token.as_ref().map(Token::text)
            && request.timeout.is_none()
            && !request.path.contains("transaction_id=");
        let Some(reads) = self.scope.shared_reads().filter(|_| is_shared) else {
            return self.exchange_unshared(request, repeat).await;
        };
        let key = (self.changes.load(Relaxed), format!("{} {}", request.method, request.path));
        reads.read(key, self.exchange_unshared(request, repeat)).await
    }

    /// Makes every handle read the service again, because it has changed or the caller is waiting for it to change.
    pub fn discard_shared_reads(&self) {
        self.changes.fetch_add(1, Relaxed);
    }

    /// Reads the whole of a response, and reports it to this handle's watches.
    async fn read_answer(&self, endpoint: &Endpoint, response: Response, path: &str) -> Result<Answer> {
        endpoint.read_response(response, path).await.inspect(|answer| self.scope.record_response(answer))
    }

    /// The future is boxed, because it would otherwise be part of each branch of [`Self::exchange`].
    fn exchange_unshared<'a>(&'a self, request: NodeRequest<'a>, repeat: RetryPolicy) -> Exchange<'a> {
        Box::pin(self.exchange_with_any_node(request, repeat))
    }

    async fn exchange_with_any_node(&self, mut request: NodeRequest<'_>, repeat: RetryPolicy) -> Result<Answer> {
        if repeat == RetryPolicy::IfNotSent {
            self.leave_unresponsive_node().await;
        }
        let outcome = self.exchange_with_current_node(&mut request, repeat).await;
        // If an earlier attempt got no response, report the outcome as unknown after an error or a 503. Neither says
        // anything about whether the node that was tried earlier executed the request.
        let says_nothing = outcome.as_ref().map_or(true, |answer| answer.status == 503);
        match request.lost.filter(|_| says_nothing && repeat != RetryPolicy::Always) {
            Some(lost) => Err(error::unknown_outcome(lost, &request.method, request.path)),
            None => outcome,
        }
    }

    async fn exchange_with_current_node(&self, request: &mut NodeRequest<'_>, repeat: RetryPolicy) -> Result<Answer> {
        let mut lag = LagBackoff::new(MAX_LAG);
        let mut may_seek_primary = true;
        loop {
            let answer = self.exchange_once(request, repeat).await?;
            if answer.lacks_primary() && std::mem::take(&mut may_seek_primary) && self.use_primary().await {
                continue;
            }
            if !answer.is_behind() || !lag.use_next_node(self).await {
                return Ok(answer);
            }
        }
    }

    /// Sends a request, reads the response and records its transaction ID.
    async fn exchange_once(&self, request: &mut NodeRequest<'_>, repeat: RetryPolicy) -> Result<Answer> {
        let before = self.rollback_detector.highest();
        let is_write = request.is_write || repeat != RetryPolicy::Always;
        let answer = self.read_response(request, repeat).await?;
        if is_write && answer.status < 300 {
            self.state.has_written.store(true, Relaxed);
        }
        if let Some(tx_id) = answer.tx_id.filter(|_| answer.status < 300) {
            self.rollback_detector.record(tx_id, before);
            if is_write {
                self.scope.record_write(tx_id);
            }
        }
        Ok(answer)
    }

    /// Sends a request and reads the entire response. Fails over to the next node if the connection is lost part way
    /// through.
    async fn read_response(&self, request: &mut NodeRequest<'_>, repeat: RetryPolicy) -> Result<Answer> {
        let mut nodes = self.urls().count();
        loop {
            let (response, endpoint) = self.dispatch_request(request, repeat).await?;
            let error = match self.read_answer(&endpoint, response, request.path).await {
                Err(error @ ClientError::Unreachable { .. }) => error,
                answer => return answer,
            };
            request.record_lost_response(&error);
            endpoint.record_outcome(false);
            nodes = nodes.saturating_sub(1);
            if repeat == RetryPolicy::IfNotSent || nodes == 0 {
                return Err(error);
            }
            self.use_next_node();
        }
    }

    /// Sends a GET request.
    ///
    /// # Errors
    /// See [`Self::send`]. Returns [`ClientError::Refused`] if the status is 400 or higher.
    pub async fn get(&self, path: &str) -> Result<Answer> {
        self.send(Method::GET, path, Body::Empty).await?.success()
    }

    /// Sends a GET request, allowing each node at most `limit` to respond.
    ///
    /// # Errors
    /// See [`Self::get`].
    pub(crate) async fn get_within(&self, path: &str, limit: Duration) -> Result<Answer> {
        let request = NodeRequest { timeout: Some(limit), ..self.request(Method::GET, path, Body::Empty) };
        self.exchange(request, RetryPolicy::Always).await?.success()
    }

    /// Sends a POST request.
    ///
    /// # Errors
    /// See [`Self::get`].
    pub async fn post(&self, path: &str, body: Body) -> Result<Answer> {
        self.send(Method::POST, path, body).await?.success()
    }

    /// Sends a POST request at most once. An error response therefore cannot be caused by a retry, and always means
    /// that the request had no effect.
    ///
    /// # Errors
    /// See [`Self::get`]. Can also return [`ClientError::OutcomeUnknown`].
    pub async fn post_once(&self, path: &str, body: Body) -> Result<Answer> {
        let request = self.request(Method::POST, path, body);
        self.exchange(request, RetryPolicy::IfNotSent).await?.success()
    }

    /// Sends a POST request that is read-only or idempotent.
    ///
    /// # Errors
    /// See [`Self::get`].
    pub async fn post_idempotent(&self, path: &str, body: Body) -> Result<Answer> {
        self.send_idempotent(Method::POST, path, body).await?.success()
    }

    /// Sends a POST request that modifies state and is safe to retry.
    ///
    /// # Errors
    /// See [`Self::get`].
    pub async fn post_change(&self, path: &str, body: Body) -> Result<Answer> {
        self.send_repeatable(Method::POST, path, body).await?.success()
    }
}
