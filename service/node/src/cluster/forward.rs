//! Requests that only the primary can answer: other nodes forward them, and vouch for the client's certificate, or redirect the
//! client.

mod encoding;

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use handler::{ApiError, Result};
use http::HeaderMap;
use http_body_util::BodyExt;
use kv::{State, TxId};
use node_transport::{PeerError, Refusal};
use replication::{GroupView, Replica};
use tokio::{
    sync::watch,
    time::{Instant, timeout, timeout_at},
};

use super::{
    directory,
    links::{COMMITTED, KEYS, Links, REQUEST},
    primary,
};
use crate::{
    config::{Address, AppProtocol, Authority, HttpLimits, RedirectRole, RedirectTarget, RpcInterface},
    execute::executor::NO_PRIMARY,
    server::http::{HttpInterface, HttpRequest, HttpResponse, Peer, TRANSACTION_ID, empty, relay},
};
use encoding::{RequestHead, ResponseHead};

/// How long a request waits for a primary. The nodes elect another one within two seconds.
const FIND_TIMEOUT: Duration = Duration::from_secs(4);

/// Pause before a request is sent to the same primary again.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// How long the primary may take unless configured. Scripts of governance wait for each other.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(120);

/// How long an answer waits until this node has applied its transaction, so that the client can read what it wrote.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// How long the primary may take to fetch the keys of token issuers. It ends earlier by itself.
const KEYS_TIMEOUT: Duration = Duration::from_secs(8);

/// The newest transaction that a client knows.
const SEEN: &str = "x-cgs-seen";

/// How long a read waits for the transaction that its client has seen, and for the word of the primary.
const SEEN_TIMEOUT: Duration = Duration::from_secs(1);

/// Forwards requests to the primary.
pub(crate) struct Forwarder {
    links: Links,
    replica: Replica,
    own: String,
    view: watch::Receiver<GroupView>,
}

impl Forwarder {
    pub(crate) fn new(links: Links, replica: Replica) -> Self {
        let own = replica.group().node_id;
        let view = replica.watch_group();
        Self {
            links,
            replica,
            own,
            view,
        }
    }

    /// Returns whether this node is the primary.
    pub(crate) fn is_primary(&self) -> bool {
        self.view.borrow().leader.as_ref() == Some(&self.own)
    }

    /// Returns whether the service has other nodes.
    pub(crate) fn has_others(&self) -> bool {
        let view = self.view.borrow();
        view.voters.iter().chain(&view.learners).any(|node| *node != self.own)
    }

    /// Begins the search for a primary that answers a request.
    pub(crate) fn search(&self) -> Search {
        Search {
            view: self.view.clone(),
            deadline: Instant::now() + FIND_TIMEOUT,
            term: 0,
        }
    }

    /// Has the primary answer a request, unless this node is the primary: forwards the request, or redirects the client if that
    /// is possible and the configuration of the interface says so.
    ///
    /// # Errors
    /// 503 `PrimaryNotFound` if nothing was done; 503 `TransactionReplicationFailed` if the outcome is unknown.
    pub(crate) async fn forward(
        &self,
        request: &HttpRequest,
        may_redirect: bool,
        search: &mut Search,
    ) -> Result<Forwarded> {
        let mut encoded = None;
        let interface = &request.peer.interface;
        let timeout = interface.forwarding_timeout.unwrap_or(ANSWER_TIMEOUT);
        loop {
            let primary = search.primary().await?;
            if primary == self.own {
                return Ok(Forwarded::Own);
            }
            if let Some(target) = interface.redirection.as_ref().filter(|_| may_redirect) {
                let nodes = Nodes {
                    state: &self.replica.committed().state,
                    primary: &primary,
                    own: &self.own,
                };
                return nodes.redirect(target, request).map(Forwarded::Answered);
            }
            let call = match &encoded {
                Some(call) => Bytes::clone(call),
                None => encoded.insert(encoding::request(request)?).clone(),
            };
            let error = match self.links.call(&primary, REQUEST, call, timeout).await {
                Ok(answer) => return self.finish(answer).await.map(Forwarded::Answered),
                Err(error) => error,
            };
            tracing::debug!(%error, "failed to forward a request");
            // Without an answer, only requests that change nothing are repeated.
            if !error.is_undelivered() && !request.method.is_safe() {
                return Err(unknown_outcome(&error));
            }
            search.go_on(no_primary(Some(&error))).await?;
        }
    }

    /// Waits until this node has applied the transaction that a client has seen on another one, so that a read does not go
    /// back in time.
    ///
    /// # Errors
    /// 503 `NodeBehind` if this node lags. If the primary has no such transaction either, the read is answered, and the
    /// client finds out that the service was put back.
    pub(crate) async fn catch_up(&self, headers: &HeaderMap) -> Result {
        let seen = headers.get(SEEN).and_then(|id| id.to_str().ok()?.parse::<TxId>().ok());
        let Some(seen) = seen.filter(|seen| self.committed() < *seen) else {
            return Ok(());
        };
        let is_current = if self.is_primary() {
            // It may have been deposed without knowing it.
            timeout(SEEN_TIMEOUT, self.replica.read_linearizable())
                .await
                .is_ok_and(|confirmed| confirmed.is_ok())
        } else {
            let _ = timeout(SEEN_TIMEOUT, self.replica.wait_for_commit(seen.seqno)).await;
            self.committed() >= seen || self.committed_on_primary().await.is_some_and(|last| last < seen)
        };
        if is_current {
            return Ok(());
        }
        let text = format!("This node has not received transaction {seen} yet. Use another node or try again later.");
        Err(ApiError::new(503, "NodeBehind", text).with_header("retry-after", "1"))
    }

    /// Has the primary fetch the keys of token issuers, and waits until this node has them.
    pub(crate) async fn fetch_keys(&self, issuers: &[String]) {
        let primary = self.view.borrow().leader.clone();
        let (Some(primary), Ok(list)) = (primary, serde_json::to_vec(issuers)) else {
            return;
        };
        let answer = match self.links.call(&primary, KEYS, list.into(), KEYS_TIMEOUT).await {
            Ok(answer) => answer,
            Err(error) => {
                tracing::debug!(%error, "the primary did not fetch the token issuer keys");
                return;
            }
        };
        let last = std::str::from_utf8(&answer).ok().and_then(|id| id.parse::<TxId>().ok());
        if let Some(last) = last {
            // The caller reads the keys that are known by then.
            let _ = timeout(APPLY_TIMEOUT, self.replica.wait_for_commit(last.seqno)).await;
        }
    }

    fn committed(&self) -> TxId {
        self.replica.committed().state.tx_id()
    }

    /// Asks the primary for its last committed transaction.
    async fn committed_on_primary(&self) -> Option<TxId> {
        let primary = self.view.borrow().leader.clone()?;
        self.links.ask(&primary, COMMITTED, SEEN_TIMEOUT).await
    }

    /// Decodes the answer, and waits until this node has applied the transaction that it names.
    async fn finish(&self, answer: Bytes) -> Result<HttpResponse> {
        let (ResponseHead { status, headers }, body) = encoding::decode_response(&answer)?;
        let tx_id = headers
            .get(&TRANSACTION_ID)
            .and_then(|id| id.to_str().ok()?.parse::<TxId>().ok());
        if let Some(tx_id) = tx_id {
            // A client that reads from this node names the transaction, so it is not misled if this takes longer.
            let _ = timeout(APPLY_TIMEOUT, self.replica.wait_for_commit(tx_id.seqno)).await;
        }
        Ok(relay(status, headers, body))
    }
}

/// The search for a primary that answers a request.
pub(crate) struct Search {
    view: watch::Receiver<GroupView>,
    deadline: Instant,
    /// The term of the last primary.
    term: u64,
}

impl Search {
    /// Waits until a primary is known.
    async fn primary(&mut self) -> Result<String> {
        let known = timeout_at(self.deadline, self.view.wait_for(|view| view.leader.is_some())).await;
        let Ok(Ok(view)) = known else {
            return Err(no_primary(None));
        };
        self.term = view.term;
        Ok(view.leader.clone().unwrap_or_default())
    }

    /// Waits for another primary after one has failed, or shortly: a primary may be busy, or not know this node yet.
    ///
    /// # Errors
    /// The failure, if there is no time left.
    pub(crate) async fn go_on(&mut self, failure: ApiError) -> Result {
        if Instant::now() >= self.deadline {
            return Err(failure);
        }
        let term = self.term;
        let _ = timeout(RETRY_PAUSE, self.view.wait_for(|view| view.term != term))
            .await
            .is_ok();
        Ok(())
    }
}

/// The outcome of forwarding a request.
pub(crate) enum Forwarded {
    /// The response of the primary, or a redirect to it.
    Answered(HttpResponse),
    /// This node is the primary, and answers itself.
    Own,
}

/// Answers an encoded request with a function that returns `None` if this node is not the primary.
pub(crate) async fn answer<F: Future<Output = Option<HttpResponse>>>(
    call: Bytes,
    interface: Arc<HttpInterface>,
    answer: impl FnOnce(HttpRequest) -> F,
) -> Result<Bytes, Refusal> {
    let (head, body) = encoding::decode_request(&call).map_err(|why| Refusal::new(why.message))?;
    let RequestHead {
        method,
        uri,
        headers,
        certificate,
    } = head;
    let request = HttpRequest {
        method,
        uri,
        headers,
        body,
        peer: Arc::new(Peer { certificate, interface }),
    };
    let response = answer(request).await;
    let response = response.ok_or_else(|| Refusal::new("this node is not the primary"))?;
    let (parts, body) = response.into_parts();
    let body = body
        .collect()
        .await
        .map(http_body_util::Collected::to_bytes)
        .unwrap_or_default();
    encoding::response(parts.status, &parts.headers, &body).map_err(|why| Refusal::new(why.message))
}

/// The interface of requests that other nodes forward. These have checked the limits of the client's interface.
pub(crate) fn interface() -> Arc<HttpInterface> {
    let address = Address {
        bind: String::new(),
        published: String::new(),
    };
    Arc::new(HttpInterface::new(&RpcInterface {
        name: "node-to-node".into(),
        address,
        protocol: AppProtocol::Http2,
        max_open_sessions_soft: 1,
        max_open_sessions_hard: 1,
        http: HttpLimits::default(),
        authority: Authority::Node,
        operator_features: Vec::new(),
        forwarding_timeout: None,
        redirection: None,
    }))
}

fn no_primary(why: Option<&PeerError>) -> ApiError {
    let why = why.map(|why| format!(" ({why})")).unwrap_or_default();
    let text = format!(
        "The request was not processed because no primary is reachable{why}. A primary is elected as soon as a \
         majority of the nodes are connected. Try again later."
    );
    ApiError::new(503, NO_PRIMARY, text).with_header("retry-after", "1")
}

fn unknown_outcome(error: &PeerError) -> ApiError {
    let text = format!(
        "The request was forwarded to the primary, which did not respond ({error}). The request may have succeeded, \
         so check the current state before sending it again."
    );
    ApiError::new(503, "TransactionReplicationFailed", text).with_header("retry-after", "2")
}

// Redirects, for interfaces with `redirections`.

/// The nodes among which the target of a redirect is.
struct Nodes<'a> {
    state: &'a State,
    primary: &'a str,
    own: &'a str,
}

impl Nodes<'_> {
    /// Returns the redirect of a request: the same path and query at the target.
    ///
    /// # Errors
    /// 503 `PrimaryNotFound` if no node has the role and the interface.
    fn redirect(&self, target: &RedirectTarget, request: &HttpRequest) -> Result<HttpResponse> {
        let address = match target {
            RedirectTarget::Address(address) => address.clone(),
            RedirectTarget::Node { role, interface } => {
                let interface = interface.as_ref().unwrap_or(&request.peer.interface.name);
                self.address(*role, interface)
                    .ok_or_else(|| unknown(*role, interface))?
            }
        };
        let path = request.uri.path_and_query().map_or("/", |path| path.as_str());
        Ok(empty(307, &[("location", format!("https://{address}{path}"))]))
    }

    /// Returns the published address of an interface of a node with this role.
    fn address(&self, role: RedirectRole, interface: &str) -> Option<String> {
        match role {
            RedirectRole::Primary => primary::address_of(self.state, self.primary, interface),
            RedirectRole::Backup => {
                let ids = directory::trusted(self.state).map(|(id, _)| id);
                let mut others = ids.filter(|id| id != self.primary && id != self.own);
                others.find_map(|id| primary::address_of(self.state, &id, interface))
            }
        }
    }
}

fn unknown(role: RedirectRole, interface: &str) -> ApiError {
    let why = match role {
        RedirectRole::Primary => format!("the primary has no interface named {interface:?}"),
        RedirectRole::Backup => format!("no other backup has an interface named {interface:?}"),
    };
    let text = format!(
        "The request could not be redirected because {why}, so it was not processed. Use another node, or ask an \
         operator to correct `redirections` in this node's configuration."
    );
    ApiError::new(503, NO_PRIMARY, text).with_header("retry-after", "1")
}

#[cfg(test)]
mod tests {
    use kv::{TxId, WriteSet};
    use ledger::tables;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_target_is_a_trusted_node_with_the_role_and_the_interface() {
        let mut state = State::default();
        let mut writes = WriteSet::default();
        let node = |status: &str, host: &str| json!({ "status": status, "rpc_interfaces": { "a": { "published_address": format!("{host}:1") } } });
        for (id, status) in [
            ("own", "Trusted"),
            ("left", "Retired"),
            ("main", "Trusted"),
            ("third", "Trusted"),
        ] {
            writes.put(tables::NODES_INFO, id.to_owned(), node(status, id).to_string());
        }
        state.apply(TxId::new(2, 1), &writes);
        let nodes = Nodes {
            state: &state,
            primary: "main",
            own: "own",
        };
        assert_eq!(nodes.address(RedirectRole::Primary, "a").as_deref(), Some("main:1"));
        assert_eq!(nodes.address(RedirectRole::Backup, "a").as_deref(), Some("third:1"));
        for role in [RedirectRole::Primary, RedirectRole::Backup] {
            assert_eq!(nodes.address(role, "b"), None);
        }
    }
}
