//! A clean room's connection to the service.
//!
//! The connection maintains the pinned receipt, blocks a service that has been rolled back or copied, and tracks the members who
//! can vouch for a recovered service.

mod attachment;
mod custody;
mod fork_block;
mod identity;
mod profile;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use connection::{
    Answer, Body, ClientError, Connection, LiveService, Names, NodePolicy, ServiceError, ServiceSource, TrustWatch,
    pin::{Fork, Pin},
    recovery::Anchor,
};
use crypto::Certificate;
use futures_util::future::BoxFuture;
use http::Method;
use parking_lot::Mutex;
use protocol::{
    codes::NONCE_UNKNOWN,
    consent::code::CUSTODY_CHANGED,
    custody::{CustodyHead, CustodyPage},
};
use tokio::sync::Notify;

use crate::{Credentials, Discovery, Result, Secret, SidecarError};
use attachment::Attachment;
use custody::{Continuity, KnownChain};
use fork_block::ForkBlock;
use identity::KnownIdentity;

/// Maximum duration of one attempt to connect to the service or check its history.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);

/// How long to wait for a lagging node to produce a transaction that the clean room has already seen. After that, the
/// service is treated as rolled back and requests to it are blocked.
const MAX_LAG: Duration = Duration::from_secs(3);

/// Delay before a request is repeated because the node's custody chain was not the known chain.
const LAG_PAUSE: Duration = Duration::from_millis(100);

/// The error code with which a restarted service rejects clean room requests until its members have confirmed the
/// restart.
const RESUMING_CODE: &str = "ServiceResuming";

/// The trust anchor for authenticating the service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Trust {
    /// A configured service certificate.
    Certificate(Certificate),
    /// Discover the certificate from an attested node, and again whenever the service certificate changes.
    Discovery(Discovery),
}

/// A connection to the service. It opens on the first request, and checks that the service's history contains the
/// pinned receipt.
#[derive(Debug)]
pub struct Link {
    live: LiveService<PinnedSource>,
}

impl Link {
    /// Creates a connection to `https://HOST:PORT` without sending any requests.
    ///
    /// A new clean room starts with an empty disk, so `pin` is all that it knows about the service's history. Without a
    /// pinned receipt, any history is accepted.
    ///
    /// # Errors
    /// Returns [`ClientError::Url`] for an invalid URL, or [`ClientError::Crypto`] for a certificate that TLS cannot
    /// use.
    pub fn new(url: &str, trust: Trust, pin: Option<Pin>) -> Result<Self> {
        if let Trust::Certificate(certificate) = &trust {
            Connection::new(url, certificate.clone(), None)?;
        }
        let state = Mutex::new(SourceState { pin, ..SourceState::default() });
        let live = LiveService::new(PinnedSource {
            url: url.to_owned(),
            others: Vec::new(),
            trust,
            anchor: None,
            profile: None,
            is_attested: true,
            state,
            chain: KnownChain::default(),
            attachment: Attachment::default(),
            restarted: Notify::new(),
        });
        Ok(Self { live })
    }

    /// Requires each node to present attestation evidence that satisfies `policy` before any request is sent to it.
    #[must_use]
    pub fn requiring(self, policy: NodePolicy) -> Self {
        self.source().state.lock().nodes = Some(policy);
        self
    }

    /// Selects the rules for following a successor, which are stricter in a TEE.
    pub(crate) fn for_credentials(self, credentials: &Credentials) -> Self {
        let live = LiveService::new(PinnedSource { is_attested: credentials.is_attested, ..self.live.into_source() });
        Self { live }
    }

    /// Adds the URLs of other nodes of the service, to be used if a node is unresponsive or lagging.
    ///
    /// # Errors
    /// Returns [`ClientError::Url`] if a URL is invalid.
    pub fn also_at(self, urls: &[String]) -> Result<Self> {
        let mut source = self.live.into_source();
        if let Trust::Certificate(certificate) = &source.trust {
            Connection::new(&source.url, certificate.clone(), None)?.also_at(urls)?;
        }
        source.others.extend_from_slice(urls);
        let live = LiveService::new(source);
        Ok(Self { live })
    }

    /// Adds the node URLs that a previous clean room obtained from [`Self::addresses`]. They may be out of date, and
    /// these nodes are authenticated like any others.
    #[must_use]
    pub fn with_addresses(self, addresses: Vec<String>) -> Self {
        self.source().state.lock().addresses = addresses;
        self
    }

    /// Returns the node URLs to pass on to the next clean room. The list is empty if the service publishes only the
    /// configured URL.
    pub fn addresses(&self) -> Vec<String> {
        let Some(service) = self.live.opened() else {
            return self.source().state.lock().addresses.clone();
        };
        let published = service.published();
        let is_configured = |url: &String| service.urls().next() == Some(url);
        if published.iter().all(is_configured) { Vec::new() } else { published }
    }

    pub(crate) fn has_locked_data(&self) -> bool {
        self.source().attachment.has_locked_data()
    }

    fn source(&self) -> &PinnedSource {
        self.live.source()
    }

    /// Returns the configured service URL.
    pub fn url(&self) -> &str {
        &self.source().url
    }

    /// Returns the trust anchor.
    pub fn trust(&self) -> &Trust {
        &self.source().trust
    }

    /// Waits until the service restarts. The caller should then renew the pinned receipt, because only receipts can
    /// distinguish two histories with the same transaction ID.
    pub(crate) async fn restarted(&self) {
        self.source().restarted.notified().await;
    }

    /// Checks the pinned receipt and advances it to the latest transaction seen. Also refreshes the service's member
    /// list and node URLs.
    pub(crate) async fn renew_pin(&self) -> Result<Option<Pin>> {
        self.live.service().await?;
        self.live.keep_pin().await?;
        Ok(self.last_pin())
    }

    /// Returns the latest pinned receipt, without contacting the service.
    pub(crate) fn last_pin(&self) -> Option<Pin> {
        // The caller must not store a receipt whose loss the profile has just accepted.
        self.source().follow_profile(Duration::ZERO);
        self.source().state.lock().pin.clone()
    }

    /// Sends a request, which must be idempotent, with retries. If the service is still waiting for members to confirm
    /// a restart when the retries run out, the error lists those members.
    pub(crate) async fn send(
        &self,
        (method, path): (Method, &str),
        body: Body,
        token: Option<&Secret>,
    ) -> Result<Answer> {
        let token = token.map(Secret::as_text).transpose()?;
        // The future is boxed because callers nest it in their own, and the compiler limits the nesting depth of types.
        let sending: BoxFuture<'_, _> = Box::pin(self.send_to_known_copy((&method, path), &body, token));
        match sending.await?.success() {
            Err(ClientError::Refused { status, code, message }) if code == RESUMING_CODE => {
                let message = match self.unconfirmed_members().await {
                    Some(names) => format!("{message} Awaited: {names}."),
                    None => message,
                };
                Err(ClientError::Refused { status, code, message }.into())
            }
            settled => Ok(settled?),
        }
    }

    /// Sends a request, and returns a successful response only if its custody chain extends the known chain. A node with
    /// another head does not process the request, which is then repeated once the node's head has been verified.
    async fn send_to_known_copy(
        &self,
        (method, path): (&Method, &str),
        body: &Body,
        token: Option<&str>,
    ) -> Result<Answer> {
        let mut deadline = None;
        loop {
            let known = self.source().chain.head();
            let answer = self.send_expecting(known, (method, path), body, token).await?;
            let reported = answer.custody;
            let refusal = answer.clone().success().err();
            let is_unprocessed = refusal.as_ref().and_then(ClientError::code) == Some(CUSTODY_CHANGED);
            if refusal.is_some() && !is_unprocessed {
                return Ok(answer);
            }
            if is_unprocessed && !self.source().chain.contains(known) {
                // The request has led to a recovered service, which need not have the head that it expected.
                continue;
            }
            let continuity = match self.check_custody(known, reported).await {
                Err(SidecarError::Service(
                    ClientError::Unreachable { url, why } | ClientError::ServiceChanged { url, why },
                )) if !is_unprocessed && method != Method::GET => {
                    let request = "the check of its custody chain".into();
                    return Err(ClientError::OutcomeUnknown { url, request, why }.into());
                }
                checked => checked?,
            };
            let has_time = Instant::now() < *deadline.get_or_insert_with(|| Instant::now() + MAX_LAG);
            match continuity {
                Continuity::Extends if !is_unprocessed || !has_time => return Ok(answer),
                Continuity::Extends if reported != known => {}
                Continuity::Extends | Continuity::Behind if has_time => tokio::time::sleep(LAG_PAUSE).await,
                _ => {
                    let fork = Fork::OtherCopy { known, reported };
                    return self.source().remember_fork(Err(ClientError::Forked { fork }));
                }
            }
        }
    }

    /// Sends a request for the custody head `known`, with retries.
    async fn send_expecting(
        &self,
        known: CustodyHead,
        (method, path): (&Method, &str),
        body: &Body,
        token: Option<&str>,
    ) -> Result<Answer> {
        let is_repeated = AtomicBool::new(false);
        let unavailable = &Mutex::new(None);
        let request = |service: Arc<Connection>| {
            let method = method.clone();
            let body = body.clone();
            if is_repeated.swap(true, Relaxed) {
                tracing::debug!(path, "retrying the request");
            }
            let sending: BoxFuture<'_, _> = Box::pin(async move {
                let PinnedSource { attachment, is_attested, .. } = self.source();
                attachment.check(service.service())?;
                let connection = service.expecting(known);
                let is_repeatable = method != Method::GET;
                let answer = match token {
                    Some(token) if is_repeatable => connection.send_repeatable_as(token, method, path, body).await,
                    Some(token) => connection.send_as(token, method, path, body).await,
                    None if is_repeatable => connection.send_repeatable(method, path, body).await,
                    None => connection.send(method, path, body).await,
                }?;
                // A trusted host's operator can read the data anyway.
                if *is_attested {
                    attachment.note_answer(service.service(), known, &answer)?;
                }
                Ok(answer)
            });
            async move {
                let answer = sending.await;
                if let Some(refusal) = answer.as_ref().ok().filter(|answer| answer.status == 503) {
                    let mut kept = unavailable.lock();
                    let is_uncertain =
                        |kept: &Answer| kept.clone().success().is_err_and(|why| why.is_outcome_unknown());
                    if !kept.as_ref().is_some_and(is_uncertain) {
                        *kept = Some(refusal.clone());
                    }
                }
                answer
            }
        };
        let mut answer = self.live.send(true, request).await?;
        // A temporary refusal can use up the request's nonce, so that the retry fails for that reason instead.
        if let Some(cause) = unavailable.lock().take()
            && answer.clone().success().is_err_and(|why| why.code() == Some(NONCE_UNKNOWN))
        {
            answer = cause;
        }
        Ok(answer)
    }

    async fn check_custody(&self, known: CustodyHead, reported: CustodyHead) -> Result<Continuity> {
        let page = |from: u64| async move {
            let service = self.live.service().await?;
            let answer = service.get(&format!("/node/custody?from={from}")).await?;
            let page: CustodyPage = answer.json("the custody chain")?;
            self.source().attachment.note_constitutions(&page.constitutions);
            Ok(page)
        };
        let source = self.source();
        let checking: BoxFuture<'_, _> = Box::pin(source.chain.check(known, reported, page));
        let continuity = source.with_timeout(checking).await?;
        if let Some(service) = self.live.opened().filter(|_| continuity == Continuity::Extends) {
            let refreshing: BoxFuture<'_, ()> = Box::pin(source.keep_members_current(&service));
            refreshing.await;
        }
        Ok(continuity)
    }

    /// Returns the names of the members that have not yet confirmed the service's last restart.
    async fn unconfirmed_members(&self) -> Option<String> {
        let service = self.live.service().await.ok()?;
        let (status, members) = tokio::join!(service.resume_status(), service.members());
        let status = status.ok()??;
        let names = Names::new(&members.ok()?);
        let awaited: Vec<&str> = status.awaited.iter().map(|id| names.of(id)).collect();
        (!awaited.is_empty()).then(|| awaited.join(", "))
    }
}

// Opening the service from a clean room's settings and pinned receipt.

/// Opens service connections for a clean room, which holds its pinned receipt only in memory.
#[derive(Debug)]
struct PinnedSource {
    url: String,
    others: Vec<String>,
    trust: Trust,
    anchor: Option<Anchor>,
    profile: Option<Box<dyn TrustWatch>>,
    is_attested: bool,
    state: Mutex<SourceState>,
    chain: KnownChain,
    attachment: Attachment,
    restarted: Notify,
}

#[derive(Debug, Default)]
struct SourceState {
    identity: KnownIdentity,
    nodes: Option<NodePolicy>,
    /// Whether the profile has changed since the service was opened.
    must_reopen: bool,
    /// Whether the open connection has seen transactions whose loss has since been accepted.
    is_history_obsolete: bool,
    /// Counts the changes of the profile and the history, so that a check that began before one has no effect.
    generation: u64,
    /// The node URLs that the service published when it was last opened, or the URLs inherited from a previous clean
    /// room.
    addresses: Vec<String>,
    pin: Option<Pin>,
    /// The fork that was detected, if any. While it applies, no requests are sent.
    refusal: Option<ForkBlock>,
}

impl ServiceError for SidecarError {
    fn as_client_error(&self) -> Option<&ClientError> {
        match self {
            Self::Service(why) => Some(why),
            _ => None,
        }
    }
}

impl ServiceSource for PinnedSource {
    type Service = Connection;
    type Error = SidecarError;

    async fn open(&self, earlier: Option<Arc<Connection>>) -> Result<Connection> {
        if let Some(earlier) = &earlier {
            self.state.lock().addresses = earlier.published();
        }
        let opening = async {
            match self.open_trusted(earlier.as_deref()).await {
                Err(SidecarError::Service(ClientError::ServiceChanged { .. })) if self.mark_outdated() => {
                    self.open_trusted(earlier.as_deref()).await
                }
                opened => opened,
            }
        };
        self.with_timeout(opening).await
    }

    async fn keep_pin(&self, service: &Connection) -> Result<()> {
        let generation = self.state.lock().generation;
        let pin = self.state.lock().pin.clone();
        let newer = newer_pin(service, pin.as_ref()).await;
        let newer = self.remember_fork(self.unless_changed(generation, newer))?;
        self.renew_identity(service).await;
        let mut state = self.state.lock();
        let newer = newer.filter(|_| state.generation == generation && !state.is_history_obsolete);
        // Replace the pinned receipt only with a later receipt, since another task may have advanced it in the
        // meantime.
        if let Some(pin) = newer.filter(|pin| pin.tx_id() > state.pin.as_ref().and_then(Pin::tx_id)) {
            state.pin = Some(pin);
        }
        Ok(())
    }

    /// Checks only that the service still has the transactions that it previously reported. A separate task renews the
    /// pinned receipt after a [restart](Link::restarted), so that no request has to wait for a receipt.
    async fn check(&self, service: &Connection) -> Result<()> {
        let check = async {
            let checked = service.check_seen().await;
            self.restarted.notify_one();
            self.remember_fork(checked)
        };
        self.with_timeout(check).await
    }

    /// Blocks requests to a service that has lost transactions.
    ///
    /// The transactions are checked again after a delay. If a conflicting receipt proves a fork, however, no more
    /// requests are sent until the process is restarted without the pinned receipt.
    fn admits(&self) -> Result<bool> {
        self.follow_profile(connection::TRUST_INTERVAL);
        let state = self.state.lock();
        match &state.refusal {
            Some(refusal) if refusal.is_in_effect() => Err(ClientError::Forked { fork: refusal.fork().clone() }.into()),
            refusal => Ok(refusal.is_none() && !state.must_reopen),
        }
    }

    fn can_follow(&self) -> bool {
        self.mark_outdated()
    }
}

impl PinnedSource {
    async fn with_timeout<T>(&self, attempt: impl Future<Output = Result<T>>) -> Result<T> {
        let late = |_| ClientError::Unreachable {
            url: self.url.clone(),
            why: format!("the service was not ready within {ATTEMPT_TIMEOUT:?}"),
        };
        tokio::time::timeout(ATTEMPT_TIMEOUT, attempt).await.map_err(late)?
    }

    async fn open_trusted(&self, earlier: Option<&Connection>) -> Result<Connection> {
        let generation = self.state.lock().generation;
        let trusted = self.identity_to_trust().await?;
        let recovered = trusted.recovered.clone();
        let earlier = earlier.filter(|_| recovered.is_none() && !self.state.lock().is_history_obsolete);
        let moved_to = trusted.moved_to.clone().or_else(|| self.state.lock().identity.moved_to());
        let mut connection = Connection::new(&self.url, trusted.certificate.clone(), None)?
            .requiring_if_given(self.nodes().as_ref())?
            .also_at(moved_to.iter().chain(&self.others))?;
        connection = match earlier {
            Some(earlier) => connection.continuing(earlier),
            None => connection.with_published(&self.state.lock().addresses),
        };
        // If requests are already blocked because of missing transactions, the nodes have had time to catch up, so do
        // not wait for lagging nodes again.
        let max_lag = if self.state.lock().refusal.is_some() { Duration::ZERO } else { MAX_LAG };
        let service = connection.with_max_lag(max_lag);
        let pin = self.state.lock().pin.clone();
        let pin = pin.filter(|pin| !recovered.as_ref().is_some_and(|found| found.supersedes(pin)));
        let checked = async {
            if let Some(pin) = &pin {
                service.check_pin(pin).await?;
            }
            service.check_seen().await
        };
        self.remember_fork(self.unless_changed(generation, checked.await))?;
        let version: BoxFuture<'_, _> = Box::pin(service.check_version());
        self.unless_changed(generation, version.await)?;
        let mut state = self.state.lock();
        if state.generation != generation {
            return Err(self.changed_meanwhile().into());
        }
        if recovered.is_some() {
            self.restart_history(&mut state, pin);
        }
        state.must_reopen = false;
        state.is_history_obsolete = false;
        if state.refusal.take().is_some() {
            tracing::info!("the service's history matches the pinned receipt again; resuming requests");
        }
        state.identity.confirm(trusted);
        Ok(service.with_max_lag(MAX_LAG))
    }

    fn nodes(&self) -> Option<NodePolicy> {
        self.state.lock().nodes.clone()
    }

    /// Forgets all that the clean room has seen, apart from its anchor and `pin`.
    fn restart_history(&self, state: &mut SourceState, pin: Option<Pin>) {
        self.chain.restart(self.anchor.as_ref().map(Anchor::custody));
        state.pin = pin;
        state.refusal = None;
        state.is_history_obsolete = true;
        state.generation += 1;
    }

    /// Discards the outcome of a check that began in an earlier `generation`.
    fn unless_changed<T>(&self, generation: u64, outcome: connection::Result<T>) -> connection::Result<T> {
        if self.state.lock().generation == generation {
            return outcome;
        }
        Err(self.changed_meanwhile())
    }

    fn changed_meanwhile(&self) -> ClientError {
        ClientError::Unreachable { url: self.url.clone(), why: "the trusted service changed during the request".into() }
    }

    /// If `outcome` reports a fork, records it so that later requests fail with the same error.
    fn remember_fork<T>(&self, outcome: connection::Result<T>) -> Result<T> {
        if let Err(ClientError::Forked { fork }) = &outcome {
            tracing::error!(%fork, "the service's history does not match the pinned receipt; blocking requests");
            let mut state = self.state.lock();
            state.refusal = Some(ForkBlock::new(fork.clone(), state.refusal.take()));
        }
        Ok(outcome?)
    }
}

async fn newer_pin(service: &Connection, pin: Option<&Pin>) -> connection::Result<Option<Pin>> {
    if let Some(pin) = pin {
        service.check_pin(pin).await?;
    }
    if service.is_doubtful() {
        service.check_seen().await?;
    }
    let seen = service.highest_seen();
    let Some(seen) = seen.filter(|seen| pin.and_then(Pin::tx_id) < Some(*seen)) else {
        return Ok(None);
    };
    match service.receipt(seen).await {
        // The receipt for the latest transaction is not available yet, so keep the current pinned receipt, which is
        // still valid.
        Err(ClientError::NotYet { .. }) => Ok(None),
        receipt => Ok(Some(Pin::new(seen, receipt?))),
    }
}
