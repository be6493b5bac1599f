mod download;
mod failover;
mod nodes;

use std::{
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use crypto::Certificate;
use http::Method;
use kv::TxId;
use reqwest::Response;

use crate::{
    Answer, Body, ClientError, Identity, NodePolicy, Result, Token,
    endpoint::{self, Endpoint, NodeRequest},
    error,
    pin::RollbackDetector,
    request_filter, tls, writes,
};

pub(crate) use failover::{Lag, MAX_LAG};
use nodes::{Learned, Published};

/// Most addresses of a service.
pub(crate) const MAX_ADDRESSES: usize = 16;
/// Timeout of event streams, which have no end of their own.
const STREAM_TIMEOUT: Duration = Duration::from_secs(86_400);

/// A response body without an end.
#[derive(Debug)]
pub(crate) struct ResponseStream {
    response: Response,
    url: String,
}

impl ResponseStream {
    /// Returns the next chunk; `None` after the service has closed the stream.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>> {
        self.response
            .chunk()
            .await
            .map_err(|error| tls::explain(&self.url, &error))
    }
}

/// Connections to the nodes of one service, authenticated with a member key, with a user token, or not at all.
///
/// Requests go to one node. If it does not answer, the next address is used: for every request that was not sent, and
/// for those that can be repeated without another effect. [`Service::addresses`](crate::Service::addresses) adds those of new
/// nodes.
#[derive(Debug)]
pub struct Connection {
    first: Arc<Endpoint>,
    others: Vec<Arc<Endpoint>>,
    learned: Learned,
    published: Arc<Published>,
    /// Index of the node that is asked: 0 for `first`, then those of `others` and of `learned`.
    current: AtomicUsize,
    /// Index of the node that has answered last.
    answered: AtomicUsize,
    /// The last target of a redirect that is none of these addresses.
    redirected: Mutex<Option<Arc<Endpoint>>>,
    service: Certificate,
    identity: Option<Identity>,
    policy: Option<NodePolicy>,
    token: Option<Token>,
    rollback_detector: Arc<RollbackDetector>,
    /// A transaction that the caller knows from an earlier connection.
    known: Mutex<Option<TxId>>,
    peer: Mutex<Option<Vec<u8>>>,
    has_written: AtomicBool,
}

/// Whether a request may be sent to another node if the first one has not answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Repeat {
    /// Always. Without an answer, nothing has to be known of its effect.
    Always,
    /// Always, since a change has no further effect if the service receives it again. Without an answer, the error tells whether a
    /// node may have received it.
    Change,
    /// Only if no node can have received it.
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
            learned: Learned::default(),
            published: Arc::default(),
            current: AtomicUsize::new(0),
            answered: AtomicUsize::new(0),
            redirected: Mutex::default(),
            service,
            identity,
            policy: None,
            token: None,
            rollback_detector: Arc::default(),
            known: Mutex::new(None),
            peer: Mutex::new(None),
            has_written: AtomicBool::new(false),
        })
    }

    /// Authenticates requests with a user token.
    #[must_use]
    pub fn with_token(mut self, token: Token) -> Self {
        self.token = Some(token);
        self
    }

    /// Requires attestation: a node must present evidence that meets `policy` before any request is sent to it.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn requiring(mut self, policy: NodePolicy) -> Result<Self> {
        self.policy = Some(policy);
        self.redirected = Mutex::default();
        self.learned = Learned::default();
        self.first = match self.others.is_empty() {
            true => Endpoint::new(
                self.first.url(),
                &self.service,
                self.identity.as_ref(),
                self.policy.as_ref(),
            )?
            .into(),
            false => self.endpoint_among_others(self.first.url())?,
        };
        self.others = self
            .others
            .iter()
            .map(|other| self.endpoint_among_others(other.url()))
            .collect::<Result<_>>()?;
        Ok(self)
    }

    /// As [`Self::requiring`], if there is a policy.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn requiring_if_given(self, policy: Option<&NodePolicy>) -> Result<Self> {
        match policy {
            Some(policy) => self.requiring(policy.clone()),
            None => Ok(self),
        }
    }

    /// Adds addresses of other nodes of the service, which are used if a node does not answer or lags. At most 16
    /// addresses are used; duplicates are ignored.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn also_at<T: AsRef<str>>(mut self, urls: impl IntoIterator<Item = T>) -> Result<Self> {
        for url in urls {
            let url = endpoint::base_url(url.as_ref())?;
            if self.urls().count() < MAX_ADDRESSES && self.urls().all(|known| known != url) {
                self.others.push(self.endpoint_among_others(&url)?);
            }
        }
        if !self.others.is_empty() {
            self.first = self.endpoint_among_others(self.first.url())?;
        }
        Ok(self)
    }

    fn endpoint_among_others(&self, url: &str) -> Result<Arc<Endpoint>> {
        Endpoint::among_others(url, &self.service, self.identity.as_ref(), self.policy.as_ref()).map(Arc::new)
    }

    /// Takes over the transactions that an earlier connection has seen, so that
    /// [`Service::check_seen`](crate::Service::check_seen) covers them, and the addresses that either one learns.
    #[must_use]
    pub fn continuing(self, earlier: &Self) -> Self {
        Self {
            rollback_detector: earlier.rollback_detector.clone(),
            published: earlier.published.clone(),
            ..self
        }
    }

    /// Creates a connection to the same nodes for somebody without the key and the token of this one. It continues the history
    /// that this one has seen.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn without_identity(&self) -> Result<Self> {
        let anonymous = Self::new(self.url(), self.service.clone(), None)?;
        let anonymous = anonymous.requiring_if_given(self.required())?;
        Ok(anonymous.also_at(self.urls())?.continuing(self))
    }

    /// Returns the policy for the attestation evidence of the nodes.
    #[must_use]
    pub fn required(&self) -> Option<&NodePolicy> {
        self.policy.as_ref()
    }

    /// Records the certificate of the node that has answered.
    fn note_peer(&self, response: &Response) {
        *self.peer.lock().unwrap_or_else(PoisonError::into_inner) = endpoint::peer(response);
    }

    /// Returns the pinned service certificate.
    #[must_use]
    pub fn service(&self) -> &Certificate {
        &self.service
    }

    /// Returns whether the key of the caller is in a token or vault, so that a new connection may need a person.
    pub(crate) fn may_need_person(&self) -> bool {
        self.first.is_slow()
    }

    /// Returns the identity of the caller.
    ///
    /// # Errors
    /// [`ClientError::NoIdentity`] if the connection has no member key.
    pub fn identity(&self) -> Result<&Identity> {
        self.identity.as_ref().ok_or(ClientError::NoIdentity)
    }

    /// Returns the highest transaction id in any response so far.
    #[must_use]
    pub fn highest_seen(&self) -> Option<TxId> {
        self.rollback_detector.highest()
    }

    /// Returns whether the service may have lost transactions: it was restarted, or a response was older than an
    /// earlier one. [`Service::check_seen`](crate::Service::check_seen) checks this.
    #[must_use]
    pub fn is_doubtful(&self) -> bool {
        self.rollback_detector.is_doubtful()
    }

    /// Asks nodes for responses that are not older than a transaction. A node that lacks it answers later, or leaves the
    /// request to another node.
    pub(crate) fn expect(&self, tx_id: TxId) {
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        *known = (*known).max(Some(tx_id));
    }

    /// Returns the transaction that responses should include.
    fn seen(&self) -> Option<TxId> {
        self.highest_seen()
            .max(*self.known.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub(crate) fn rollback_detector(&self) -> &RollbackDetector {
        &self.rollback_detector
    }

    /// Returns whether requests are authenticated with a user token.
    #[must_use]
    pub fn has_token(&self) -> bool {
        self.token.is_some()
    }

    /// Returns whether the service has accepted a request that can change something, such as a signed one.
    #[must_use]
    pub fn has_written(&self) -> bool {
        self.has_written.load(Relaxed)
    }

    /// Returns the TLS certificate of the node that answered last.
    #[must_use]
    pub fn peer(&self) -> Option<Certificate> {
        let peer = self.peer.lock().unwrap_or_else(PoisonError::into_inner);
        Certificate::from_der(peer.as_deref()?).ok()
    }

    /// Sends a request and returns the response with any status. `path` starts with `/`. GET requests and signed ones,
    /// which the service executes once only, are repeated at another node if the first one does not answer.
    ///
    /// # Errors
    /// [`ClientError::Unreachable`] if no node has received it, [`ClientError::OutcomeUnknown`] if one may have;
    /// [`ClientError::ServiceChanged`], [`ClientError::TlsCertificate`], [`ClientError::NotProven`] or [`ClientError::TooLong`].
    pub async fn send(&self, method: Method, path: &str, body: Body) -> Result<Answer> {
        let repeat = match (&method, &body) {
            (&Method::GET, _) => Repeat::Always,
            (_, Body::Cose(_)) => Repeat::Change,
            _ => Repeat::IfNotSent,
        };
        self.exchange(self.request(method, path, body), repeat).await
    }

    /// As [`Self::send`], for a change that has no further effect if the service receives it twice, so that it is repeated at another
    /// node too.
    ///
    /// # Errors
    /// As [`Self::send`].
    pub async fn send_repeatable(&self, method: Method, path: &str, body: Body) -> Result<Answer> {
        self.exchange(self.request(method, path, body), Repeat::Change).await
    }

    /// As [`Self::send`], for a request that has no further effect if the service receives it twice.
    ///
    /// # Errors
    /// As [`Self::send`], without [`ClientError::OutcomeUnknown`].
    pub async fn send_idempotent(&self, method: Method, path: &str, body: Body) -> Result<Answer> {
        self.exchange(self.request(method, path, body), Repeat::Always).await
    }

    /// As [`Self::send`], authenticated with a bearer token (RFC 6750).
    ///
    /// # Errors
    /// As [`Self::send`].
    pub async fn send_as(&self, token: &str, method: Method, path: &str, body: Body) -> Result<Answer> {
        let repeat = if method == Method::GET {
            Repeat::Always
        } else {
            Repeat::IfNotSent
        };
        self.exchange_as(token, self.request(method, path, body), repeat).await
    }

    /// As [`Self::send_repeatable`], authenticated with a bearer token.
    ///
    /// # Errors
    /// As [`Self::send`].
    pub async fn send_repeatable_as(&self, token: &str, method: Method, path: &str, body: Body) -> Result<Answer> {
        self.exchange_as(token, self.request(method, path, body), Repeat::Change)
            .await
    }

    async fn exchange_as(&self, token: &str, request: NodeRequest<'_>, repeat: Repeat) -> Result<Answer> {
        let request = NodeRequest {
            token: Some(token),
            ..request
        };
        self.exchange(request, repeat).await
    }

    /// Opens an event stream.
    pub(crate) async fn open_stream(&self, path: &str) -> Result<ResponseStream> {
        let mut request = self.request(Method::GET, path, Body::Empty);
        request.timeout = Some(STREAM_TIMEOUT);
        let (response, endpoint) = self.respond(&mut request, Repeat::Always).await?;
        if response.status().is_client_error() || response.status().is_server_error() {
            let answer = endpoint.answer(response, path).await?;
            if answer.is_behind() {
                self.use_next_node();
            }
            return Err(answer.refusal());
        }
        Ok(ResponseStream {
            response,
            url: endpoint.url().to_owned(),
        })
    }

    fn request<'a>(&'a self, method: Method, path: &'a str, body: Body) -> NodeRequest<'a> {
        let token = self.token.as_ref().map(Token::text);
        let is_write = matches!(body, Body::Cose(_)) || matches!(method, Method::PUT | Method::DELETE);
        NodeRequest {
            is_write,
            method,
            path,
            body,
            token,
            timeout: None,
            seen: self.seen(),
            headers: &[],
            lost: None,
        }
    }

    /// Sends a request to a node that has the transactions in earlier responses, and returns its response.
    async fn exchange(&self, mut request: NodeRequest<'_>, repeat: Repeat) -> Result<Answer> {
        request_filter::check(&request.method, request.path)?;
        if repeat == Repeat::IfNotSent {
            self.leave_silent_node().await;
        }
        let outcome = self.exchange_with_current_node(&mut request, repeat).await;
        // A node that refuses to do anything now tells nothing of what another one has done.
        let says_nothing = outcome.as_ref().map_or(true, |answer| answer.status == 503);
        match request.lost.filter(|_| says_nothing && repeat != Repeat::Always) {
            Some(lost) => Err(error::unknown_outcome(lost, &request.method, request.path)),
            None => outcome,
        }
    }

    async fn exchange_with_current_node(&self, request: &mut NodeRequest<'_>, repeat: Repeat) -> Result<Answer> {
        let mut lag = Lag::new(MAX_LAG);
        loop {
            let answer = self.exchange_once(request, repeat).await?;
            if !answer.is_behind() || !lag.use_next_node(self).await {
                return Ok(answer);
            }
        }
    }

    /// Sends a request, reads the response, and records its transaction id.
    async fn exchange_once(&self, request: &mut NodeRequest<'_>, repeat: Repeat) -> Result<Answer> {
        let before = self.rollback_detector.highest();
        let is_write = request.is_write || repeat != Repeat::Always;
        let answer = self.read_answer(request, repeat).await?;
        if is_write && answer.status < 300 {
            self.has_written.store(true, Relaxed);
        }
        if let Some(tx_id) = answer.tx_id.filter(|_| answer.status < 300) {
            self.rollback_detector.note(tx_id, before);
            if is_write {
                writes::note(tx_id);
            }
        }
        Ok(answer)
    }

    /// Sends a request and reads the whole response. If a node is lost in the middle of it, the next one is asked.
    async fn read_answer(&self, request: &mut NodeRequest<'_>, repeat: Repeat) -> Result<Answer> {
        let mut nodes = self.urls().count();
        loop {
            let (response, endpoint) = self.respond(request, repeat).await?;
            let error = match endpoint.answer(response, request.path).await {
                Err(error @ ClientError::Unreachable { .. }) => error,
                answer => return answer,
            };
            request.note_lost(&error);
            endpoint.note(false);
            nodes = nodes.saturating_sub(1);
            if repeat == Repeat::IfNotSent || nodes == 0 {
                return Err(error);
            }
            self.use_next_node();
        }
    }

    /// Sends a GET request.
    ///
    /// # Errors
    /// As [`Self::send`], and [`ClientError::Refused`] for a status of 400 or more.
    pub async fn get(&self, path: &str) -> Result<Answer> {
        self.send(Method::GET, path, Body::Empty).await?.success()
    }

    /// Sends a GET request, and gives each node only a short time for its answer.
    ///
    /// # Errors
    /// As [`Self::get`].
    pub(crate) async fn get_within(&self, path: &str, limit: Duration) -> Result<Answer> {
        let request = NodeRequest {
            timeout: Some(limit),
            ..self.request(Method::GET, path, Body::Empty)
        };
        self.exchange(request, Repeat::Always).await?.success()
    }

    /// Sends a POST request.
    ///
    /// # Errors
    /// As [`Self::get`].
    pub async fn post(&self, path: &str, body: Body) -> Result<Answer> {
        self.send(Method::POST, path, body).await?.success()
    }

    /// Sends a POST request once, so that a refusal is never that of its own repetition, and tells that nothing was done.
    ///
    /// # Errors
    /// As [`Self::get`], and [`ClientError::OutcomeUnknown`].
    pub(crate) async fn post_once(&self, path: &str, body: Body) -> Result<Answer> {
        let request = self.request(Method::POST, path, body);
        self.exchange(request, Repeat::IfNotSent).await?.success()
    }

    /// Sends a POST request that changes nothing, or that can be repeated without another effect.
    ///
    /// # Errors
    /// As [`Self::get`].
    pub(crate) async fn post_idempotent(&self, path: &str, body: Body) -> Result<Answer> {
        self.send_idempotent(Method::POST, path, body).await?.success()
    }

    /// Sends a POST request that changes something, and can be repeated without another effect.
    ///
    /// # Errors
    /// As [`Self::get`].
    pub(crate) async fn post_change(&self, path: &str, body: Body) -> Result<Answer> {
        self.send_repeatable(Method::POST, path, body).await?.success()
    }
}
