//! Failover: selecting the node that handles a request.

use std::{
    collections::VecDeque,
    future::pending,
    pin::Pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use reqwest::Response;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};

use super::{Connection, RetryPolicy};
use crate::{
    ClientError, Result,
    endpoint::{self, Endpoint, NodeRequest, SendFailure},
    error::combine_failures,
};

/// Timeout for a retryable request while there are other nodes left to try.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(15);
/// Time to wait for a connection before starting to probe other nodes (RFC 8305 section 5).
const CONNECTION_ATTEMPT_DELAY: Duration = Duration::from_millis(300);
/// Delay between probes of successive fallback nodes.
const NEXT_ATTEMPT_DELAY: Duration = Duration::from_millis(100);
/// Time without a response after which a node gets a liveness probe. Also used as the probe's timeout.
const LIVENESS_TIMEOUT: Duration = Duration::from_millis(400);
/// Interval between liveness probes of a node that is slow to respond.
const LIVENESS_PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// Timeout for asking a node whether it is the primary.
const PRIMARY_PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum time spent following redirects. The nodes elect a new primary within two seconds.
const REDIRECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay before following another redirect.
const REDIRECT_PAUSE: Duration = Duration::from_millis(200);

/// Default value for [`Connection::with_max_lag`](crate::Connection::with_max_lag).
pub(crate) const MAX_LAG: Duration = Duration::from_secs(3);

const MIN_PAUSE: Duration = Duration::from_millis(50);

const MAX_PAUSE: Duration = Duration::from_millis(500);

/// A future that resolves to a response and the endpoint that sent it.
type ResponseFuture<'a> = Pin<Box<dyn Future<Output = Result<(Response, Arc<Endpoint>)>> + Send + 'a>>;

/// The outcome of sending a request to one endpoint.
enum AttemptOutcome {
    Done(Result<Response, SendFailure>),
    /// The request was not sent, because the endpoint has not connected yet. The endpoint with this index accepted a
    /// connection first.
    Overtaken(usize),
    /// The node may have received the request but is unresponsive. The endpoint with this index accepts connections.
    Silent(usize),
}

impl Connection {
    /// Sends a request and follows redirects to the primary. A redirect target must authenticate as a node of the
    /// service, like any other node.
    ///
    /// The future is boxed because callers nest it in their own futures, and the compiler limits the nesting depth of
    /// types.
    pub(super) fn dispatch_request<'a, 'r: 'a>(
        &'a self,
        request: &'a mut NodeRequest<'r>,
        repeat: RetryPolicy,
    ) -> ResponseFuture<'a> {
        Box::pin(self.follow_redirects(request, repeat))
    }

    async fn follow_redirects(
        &self,
        request: &mut NodeRequest<'_>,
        repeat: RetryPolicy,
    ) -> Result<(Response, Arc<Endpoint>)> {
        let deadline = Instant::now() + REDIRECT_TIMEOUT;
        let mut is_first = true;
        let mut target = None::<Arc<Endpoint>>;
        loop {
            let (response, endpoint) = match target.take() {
                None => self.send_with_failover(request, repeat).await?,
                Some(endpoint) => match endpoint.send(request).await {
                    Ok(response) => {
                        self.record_peer(&response);
                        (response, endpoint)
                    }
                    Err(failure) => {
                        if failure.was_sent {
                            request.record_lost_response(&failure.error);
                        }
                        let may_repeat = !failure.was_sent || repeat != RetryPolicy::IfNotSent;
                        let is_unanswered = matches!(failure.error, ClientError::Unreachable { .. });
                        if !may_repeat || !is_unanswered || Instant::now() >= deadline {
                            return Err(failure.error);
                        }
                        // The redirect target did not respond. Pause and try again, because the nodes may have elected
                        // a new primary in the meantime.
                        sleep(REDIRECT_PAUSE).await;
                        continue;
                    }
                },
            };
            let Some(url) = endpoint::primary_redirect_url(&response) else {
                return Ok((response, endpoint));
            };
            if Instant::now() >= deadline {
                let why = format!("the request was redirected to {url}, which did not respond");
                return Err(ClientError::Unreachable { url: endpoint.url().to_owned(), why });
            }
            if !std::mem::take(&mut is_first) {
                sleep(REDIRECT_PAUSE).await;
            }
            match self.index_of(&url) {
                Some(index) => self.state.current.store(index, Relaxed),
                None => target = Some(self.redirect_endpoint(&url)?),
            }
        }
    }

    /// Returns the endpoint for a URL that is known only from a redirect. The endpoint is cached, so that the next
    /// redirect reuses its connections.
    fn redirect_endpoint(&self, url: &str) -> Result<Arc<Endpoint>> {
        let mut last = self.state.redirected.lock();
        if let Some(endpoint) = last.as_ref().filter(|endpoint| endpoint.url() == url) {
            return Ok(endpoint.clone());
        }
        Ok(last.insert(self.failover_endpoint(url)?).clone())
    }

    /// Sends a request to the current node, failing over to the next node that responds.
    async fn send_with_failover(
        &self,
        request: &mut NodeRequest<'_>,
        repeat: RetryPolicy,
    ) -> Result<(Response, Arc<Endpoint>)> {
        let timeout = request.timeout;
        let mut failures = Vec::new();
        let mut turns = VecDeque::from(self.failover_order());
        let mut overtaken = Vec::new();
        while let Some(index) = turns.pop_front() {
            let endpoint = self.endpoint(index);
            let can_fail_over = repeat != RetryPolicy::IfNotSent && !turns.is_empty();
            request.timeout = timeout.or(can_fail_over.then_some(FAILOVER_TIMEOUT));
            // An endpoint that was skipped for connecting too slowly is retried only as a last resort.
            let is_last_resort = overtaken.contains(&index);
            let others = turns.iter().copied().filter(|other| !is_last_resort && !overtaken.contains(other)).collect();
            let failure = match self.attempt(endpoint, others, request, repeat).await {
                AttemptOutcome::Done(Ok(response)) => {
                    request.timeout = timeout;
                    endpoint.record_outcome(true);
                    self.record_responder(index);
                    self.record_peer(&response);
                    return Ok((response, endpoint.clone()));
                }
                AttemptOutcome::Overtaken(other) => {
                    tracing::debug!(url = endpoint.url(), "still not connected; trying another node");
                    endpoint.record_outcome(false);
                    overtaken.push(index);
                    turns.retain(|index| *index != other);
                    turns.push_front(other);
                    turns.push_back(index);
                    continue;
                }
                AttemptOutcome::Silent(other) => {
                    turns.retain(|index| *index != other);
                    turns.push_front(other);
                    let url = endpoint.url().to_owned();
                    let why = "this node is not responding, although other nodes are".into();
                    SendFailure { error: ClientError::Unreachable { url, why }, was_sent: true }
                }
                AttemptOutcome::Done(Err(failure)) => failure,
            };
            endpoint.record_outcome(false);
            if failure.was_sent {
                request.record_lost_response(&failure.error);
                if repeat == RetryPolicy::IfNotSent {
                    return Err(failure.error);
                }
            }
            tracing::debug!(url = endpoint.url(), why = %failure.error, "the node did not respond");
            failures.push(failure.error);
        }
        Err(combine_failures(failures))
    }

    /// Sends a request to one endpoint. Gives up if the endpoint does not connect in time and one of the `others` does.
    /// A retryable request is also abandoned if the node becomes unresponsive.
    async fn attempt(
        &self,
        endpoint: &Endpoint,
        others: Vec<usize>,
        request: &NodeRequest<'_>,
        repeat: RetryPolicy,
    ) -> AttemptOutcome {
        let has_contact = endpoint.contact().is_set();
        let is_repeatable = repeat != RetryPolicy::IfNotSent && !endpoint.handshake_may_block();
        if others.is_empty() || (has_contact && !is_repeatable) {
            return AttemptOutcome::Done(endpoint.send(request).await);
        }
        if endpoint.handshake_may_block() {
            // A TLS handshake that is waiting for the user, for example to touch a hardware token, looks like an
            // unresponsive node and must not be started twice. Choose the node with a plain TCP probe instead.
            return tokio::select! {
                biased;
                _ = endpoint.probe_tcp() => AttemptOutcome::Done(endpoint.send(request).await),
                other = self.fallback_if_unconnected(endpoint, others) => AttemptOutcome::Overtaken(other),
            };
        }
        tokio::select! {
            biased;
            done = endpoint.send(request) => AttemptOutcome::Done(done),
            other = self.fallback_if_unconnected(endpoint, others.clone()), if !has_contact => AttemptOutcome::Overtaken(other),
            other = self.fallback_if_unresponsive(endpoint, others.clone()), if is_repeatable => AttemptOutcome::Silent(other),
        }
    }

    /// Returns the index of the first of `others` to accept a connection, provided that `endpoint` has still not
    /// connected. Otherwise never completes, so that a request is not abandoned once it may have been sent.
    async fn fallback_if_unconnected(&self, endpoint: &Endpoint, others: Vec<usize>) -> usize {
        sleep(CONNECTION_ATTEMPT_DELAY).await;
        match self.first_to_accept(others).await {
            Some(index) if !endpoint.contact().is_set() => index,
            _ => pending().await,
        }
    }

    /// Waits until the connected node at `endpoint` fails a liveness probe, then returns the index of the first of
    /// `others` to accept a connection. Never completes while the node is alive, because a request can legitimately be
    /// slow and retries would only add load to a busy service.
    async fn fallback_if_unresponsive(&self, endpoint: &Endpoint, others: Vec<usize>) -> usize {
        sleep(LIVENESS_TIMEOUT).await;
        while !endpoint.contact().is_set() || endpoint.is_responsive(LIVENESS_TIMEOUT).await {
            sleep(LIVENESS_PROBE_INTERVAL).await;
        }
        match self.first_to_accept(others).await {
            Some(index) => index,
            None => pending().await,
        }
    }

    /// Returns the index of the first of the given endpoints to accept a connection.
    async fn first_to_accept(&self, addresses: Vec<usize>) -> Option<usize> {
        let mut looks = JoinSet::new();
        let mut delay = Duration::ZERO;
        for index in addresses {
            let endpoint = self.endpoint(index).clone();
            looks.spawn(async move {
                sleep(delay).await;
                endpoint.probe_tcp().await.then_some(index)
            });
            delay += NEXT_ATTEMPT_DELAY;
        }
        while let Some(found) = looks.join_next().await {
            if let Ok(Some(index)) = found {
                return Some(index);
            }
        }
        None
    }

    /// Switches to the node that is the primary and has a quorum. Returns `false` if there is no such node to switch
    /// to. A client may be able to reach the primary although the node that it was using cannot.
    pub(super) async fn use_primary(&self) -> bool {
        let nodes = self.failover_order();
        if nodes.len() < 2 {
            return false;
        }
        for index in nodes {
            let endpoint = self.endpoint(index);
            if confirms(endpoint, "/node/primary").await && confirms(endpoint, "/node/ready/gov").await {
                self.record_responder(index);
                return true;
            }
        }
        false
    }

    /// Switches to another node if the current node has become unresponsive, since a non-retryable request sent to it
    /// would be lost.
    pub(super) async fn leave_unresponsive_node(&self) {
        let endpoint = self.endpoint(self.current_index());
        let is_open = endpoint.contact().is_set() && !endpoint.handshake_may_block();
        if !is_open || endpoint.responded_recently() || self.urls().count() == 1 {
            return;
        }
        if !endpoint.is_responsive(LIVENESS_TIMEOUT).await {
            endpoint.record_outcome(false);
            self.use_next_node();
        }
    }
}

/// Returns whether a node promptly responds to `GET path` with a success status.
async fn confirms(endpoint: &Endpoint, path: &str) -> bool {
    let request = NodeRequest {
        // A handshake that waits for the user to touch a hardware token needs the default timeout.
        timeout: (!endpoint.handshake_may_block()).then_some(PRIMARY_PROBE_TIMEOUT),
        ..NodeRequest::get(path)
    };
    let response = endpoint.send(&request).await;
    response.is_ok_and(|response| response.status().is_success())
}

// Waiting for a lagging node.

/// Backoff state for a request that needs a transaction which the current node has not replicated yet. The node is
/// retried before the next node is tried.
#[derive(Debug)]
pub struct LagBackoff {
    since: Instant,
    max: Duration,
    pause: Duration,
    attempts: usize,
}

impl LagBackoff {
    /// Starts a wait that lasts at most `max`.
    pub fn new(max: Duration) -> Self {
        Self { since: Instant::now(), max, pause: MIN_PAUSE, attempts: 0 }
    }

    /// Switches to the next node after the current node rejected a request because it is lagging. There is no need to
    /// retry that node first, because it has already waited to catch up. Returns false once all nodes have been tried
    /// and the time limit has passed.
    pub async fn use_next_node(&mut self, connection: &Connection) -> bool {
        self.attempts += 1;
        let nodes = connection.urls().count();
        if self.attempts >= nodes && self.since.elapsed() >= self.max {
            return false;
        }
        connection.use_next_node();
        if self.attempts.is_multiple_of(nodes) {
            sleep(self.pause).await;
            self.pause = (self.pause * 2).min(MAX_PAUSE);
        }
        true
    }

    /// Sleeps before the next attempt, which may go to another node. Returns false once all nodes have been tried and
    /// the time limit has passed.
    pub async fn wait(&mut self, connection: &Connection) -> bool {
        connection.discard_shared_reads();
        self.attempts += 1;
        if self.since.elapsed() >= self.max && self.attempts >= 2 * connection.urls().count() {
            return false;
        }
        sleep(self.pause).await;
        self.pause = (self.pause * 2).min(MAX_PAUSE);
        if self.attempts.is_multiple_of(2) {
            connection.use_next_node();
        }
        true
    }
}
