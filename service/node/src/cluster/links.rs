//! Connections to the other nodes, which carry Raft messages and requests for the primary.

use std::{
    pin::Pin,
    str::FromStr,
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

use bytes::Bytes;
use kv::TxId;
use limiter::{Limit, Limiter};
use node_transport::{Call, CallLimits, PeerError, Peers, PendingResponse, Refusal, Service};
use parking_lot::Mutex;
use replication::{MAX_MESSAGE, Replica, ResponseFuture, Transport, Unreachable};
use serde::{Deserialize, Serialize};
use tokio::{net::TcpListener, sync::watch};

use super::directory::NodeDirectory;
use crate::{NodeError, clock, keys::keystore::Identity};

/// Call kind for Raft messages.
const RAFT: &str = "raft";
/// Call kind for client requests that are forwarded to the primary.
pub(super) const REQUEST: &str = "request";
/// Call kind that asks the primary for its last committed transaction.
pub(crate) const COMMITTED: &str = "committed";
/// Call kind that asks a node for its clock reading, as Unix time in seconds.
pub(super) const CLOCK: &str = "clock";
/// Call kind that asks a node whether it can forward requests to the primary. The response is a [`Forwarding`] in JSON.
pub(super) const FORWARDING: &str = "forwarding";
/// Call kind that asks the primary to fetch token issuer keys. The body is a JSON list of issuers, and the response is
/// the primary's last transaction ID.
pub(super) const KEYS: &str = "keys";
/// Maximum size in bytes of the issuer list in a `KEYS` call.
const MAX_KEYS: usize = 256 << 10;
/// Maximum size in bytes of a forwarded request: the largest configurable body plus its headers.
pub(super) const MAX_REQUEST: usize = 65 << 20;
/// Timeout for a Raft message. Replication retries much sooner, and a lost connection is detected within seconds.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(30);
/// Memory limit for messages from other nodes that are being received or handled.
pub(crate) const MESSAGE_MEMORY: Limit = Limit::bytes("messages from other nodes", 128 << 20);
/// Memory limit for forwarded requests in progress.
pub(crate) const FORWARDED_MEMORY: Limit = Limit::bytes("forwarded requests", 256 << 20);

/// A future that resolves to the node-to-node listener once its address is available on this machine.
pub(crate) type Socket = Pin<Box<dyn Future<Output = TcpListener> + Send>>;

/// Whether a node can forward its clients' requests to the primary.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Forwarding {
    /// The node does not serve clients yet, for example because it is fetching the ledger.
    Starting,
    Working,
    /// The node cannot open a connection to the primary.
    Blocked,
}

/// Handles the requests that other nodes forward to the primary.
pub(crate) trait ForwardedRequestHandler: Send + Sync {
    /// Handles an encoded request. Fails if this node is not the primary.
    fn answer(&self, request: Bytes) -> PendingResponse<'_>;

    /// Fetches the keys of the given token issuers. Fails if this node is not the primary.
    fn fetch_keys(&self, issuers: Bytes) -> PendingResponse<'_>;

    /// Returns whether this node can forward requests itself.
    fn forwarding(&self) -> Forwarding;
}

/// This node's connections to the other nodes. Clones share the same connections.
///
/// A joining node exchanges messages before all of its components exist, so the components are attached one at a time.
#[derive(Clone)]
pub(crate) struct Links {
    shared: Arc<LinksState>,
}

impl Default for Links {
    /// Creates node-to-node links without a listening socket, for a node that other nodes cannot reach.
    fn default() -> Self {
        Self::with(None)
    }
}

struct LinksState {
    directory: Arc<NodeDirectory>,
    /// The node-to-node listener and its shutdown signal, held until serving starts.
    socket: Mutex<Option<(Socket, watch::Receiver<bool>)>>,
    peers: OnceLock<Peers>,
    replica: OnceLock<Replica>,
    dispatcher: OnceLock<Weak<dyn ForwardedRequestHandler>>,
    messages: Limiter,
    forwarded: Limiter,
    /// Whether this node's startup depends on responses from other nodes.
    needs_others: watch::Sender<bool>,
}

impl Links {
    /// Creates links that will accept connections on `listener` until `stopping` becomes `true`.
    #[cfg(test)]
    pub(crate) fn new(listener: TcpListener, stopping: watch::Receiver<bool>) -> Self {
        Self::from_socket(Box::pin(async { listener }), stopping)
    }

    /// Creates links that will accept connections once `socket` resolves to a listener.
    pub(crate) fn from_socket(socket: Socket, stopping: watch::Receiver<bool>) -> Self {
        Self::with(Some((socket, stopping)))
    }

    fn with(socket: Option<(Socket, watch::Receiver<bool>)>) -> Self {
        let (directory, peers, replica, dispatcher) = Default::default();
        Self {
            shared: Arc::new(LinksState {
                directory,
                socket: Mutex::new(socket),
                peers,
                replica,
                dispatcher,
                messages: Limiter::new(MESSAGE_MEMORY),
                forwarded: Limiter::new(FORWARDED_MEMORY),
                needs_others: watch::Sender::new(false),
            }),
        }
    }

    /// Sets the list of nodes (ID and address) that this node connects to and admits until its own ledger state reaches
    /// transaction `since`.
    pub(crate) fn set_initial_nodes(
        &self,
        identity: &Identity,
        nodes: impl IntoIterator<Item = (String, String)>,
        since: TxId,
    ) {
        self.shared.directory.set_initial_nodes(identity, nodes, since);
    }

    /// Sets additional addresses, not recorded in the ledger, at which any of the other nodes may be reachable.
    pub(crate) fn set_address_hints(&self, addresses: Vec<String>) {
        self.shared.directory.set_address_hints(addresses);
    }

    /// Signals that this node's startup now depends on responses from other nodes.
    pub(crate) fn need_others(&self) {
        self.shared.needs_others.send_replace(true);
    }

    /// Waits until this node's startup depends on responses from other nodes.
    pub(crate) async fn wait_for_others(&self) {
        // The wait cannot fail, because the sender lives as long as `self`.
        let _ = self.shared.needs_others.subscribe().wait_for(|needs_others| *needs_others).await;
    }

    /// Replaces the node-to-node listener. Has no effect if the links are already open.
    pub(crate) fn listen_on(&self, listener: TcpListener) {
        if let Some((socket, _)) = &mut *self.shared.socket.lock() {
            *socket = Box::pin(async { listener });
        }
    }

    /// Starts listening with this node's keys, and returns the transport for Raft messages.
    ///
    /// # Errors
    /// Returns [`NodeError::Links`] if the keys cannot be used.
    pub(crate) fn open(&self, identity: &Identity) -> Result<Arc<dyn Transport>, NodeError> {
        let directory = self.shared.directory.clone();
        if !directory.has_identity() {
            directory.set_initial_nodes(identity, [], TxId::default());
        }
        let peers = Peers::new(&identity.node_key, &identity.node_certificate, directory)?;
        let socket = self.shared.socket.lock().take();
        if let Some((listener, stopping)) = socket {
            tokio::spawn(peers.serve(listener, self.shared.clone(), stopping)?);
        }
        // A node opens its links only once, so `peers` is not yet set.
        let _ = self.shared.peers.set(peers.clone());
        Ok(Arc::new(PeerRaftTransport(peers)))
    }

    /// Starts delivering Raft messages to `replica`, and looking up nodes in its state.
    pub(crate) fn attach(&self, replica: &Replica) {
        self.shared.directory.attach(replica);
        // The replica is set only once per node, so any later call is ignored.
        let _ = self.shared.replica.set(replica.clone());
    }

    /// Starts passing requests forwarded by other nodes to `dispatcher`.
    pub(crate) fn serve_requests<D: ForwardedRequestHandler + 'static>(&self, dispatcher: &Arc<D>) {
        let dispatcher: Weak<D> = Arc::downgrade(dispatcher);
        // The dispatcher is set only once per node, so any later call is ignored.
        let _ = self.shared.dispatcher.set(dispatcher);
    }

    /// Sends a call of the given `kind` to another node, and waits up to `limit` for the response.
    pub(crate) async fn call(
        &self,
        node: &str,
        kind: &'static str,
        body: Bytes,
        limit: Duration,
    ) -> Result<Bytes, PeerError> {
        match self.shared.peers.get() {
            Some(peers) => peers.call(node, kind, body, limit).await,
            None => Err(PeerError::Unknown { node: node.into() }),
        }
    }

    /// Sends a call with an empty body to another node and parses the response. Returns `None` if no valid response
    /// arrives within `limit`.
    pub(crate) async fn ask<T: FromStr>(&self, node: &str, kind: &'static str, limit: Duration) -> Option<T> {
        let answer = self.call(node, kind, Bytes::new(), limit).await.ok()?;
        std::str::from_utf8(&answer).ok()?.parse().ok()
    }
}

struct PeerRaftTransport(Peers);

impl Transport for PeerRaftTransport {
    fn send(&self, node: String, message: Bytes) -> ResponseFuture {
        let peers = self.0.clone();
        Box::pin(async move { peers.call(&node, RAFT, message, MESSAGE_TIMEOUT).await.map_err(Unreachable::new) })
    }
}

impl Service for LinksState {
    fn limits(&self, kind: &str) -> Option<CallLimits> {
        let (body, memory) = match kind {
            RAFT => (MAX_MESSAGE, &self.messages),
            REQUEST => (MAX_REQUEST, &self.forwarded),
            KEYS => (MAX_KEYS, &self.messages),
            CLOCK | COMMITTED | FORWARDING => (0, &self.messages),
            _ => return None,
        };
        let memory = memory.clone();
        Some(CallLimits { body, memory })
    }

    fn answer(&self, call: Call) -> PendingResponse<'_> {
        Box::pin(async move {
            let dispatcher = self.dispatcher.get().and_then(Weak::upgrade);
            match (call.kind.as_str(), self.replica.get(), dispatcher) {
                (RAFT, Some(replica), _) => {
                    replica.receive(call.body).await.map_err(|why| Refusal::new(why.to_string()))
                }
                // A node that forwards a request vouches for the client's identity, so this node's state must list it
                // as trusted. A node certificate endorsed by the service is not enough on its own.
                (REQUEST | KEYS, _, Some(_)) if !self.directory.trusts(&call.from) => {
                    Err(Refusal::new("this node has no record of the calling node being trusted"))
                }
                (REQUEST, _, Some(dispatcher)) => dispatcher.answer(call.body).await,
                (KEYS, _, Some(dispatcher)) => dispatcher.fetch_keys(call.body).await,
                (CLOCK, ..) => Ok(clock::host_time().to_string().into()),
                (FORWARDING, _, dispatcher) => {
                    let forwarding = dispatcher.map_or(Forwarding::Starting, |dispatcher| dispatcher.forwarding());
                    Ok(serde_json::json!(forwarding).to_string().into())
                }
                (COMMITTED, Some(replica), _) => match replica.read_linearizable().await {
                    Ok(committed) => Ok(committed.state.tx_id().to_string().into()),
                    Err(why) => Err(Refusal::new(why.to_string())),
                },
                _ => Err(Refusal::new("this node is starting")),
            }
        })
    }
}
