//! Connections to the other nodes: they carry messages of the raft group, and requests that the primary handles.

use std::{
    pin::Pin,
    str::FromStr,
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

use bytes::Bytes;
use kv::TxId;
use limiter::{Limit, Limiter};
use node_transport::{Answering, Call, CallLimits, PeerError, Peers, Refusal, Service};
use replication::{MAX_MESSAGE, Replica, Sending, Transport, Unreachable};
use supervisor::Mutex;
use tokio::{net::TcpListener, sync::watch};

use super::directory::NodeDirectory;
use crate::{NodeError, clock, keys::keystore::Identity};

/// Messages of the raft group.
const RAFT: &str = "raft";
/// Requests that other nodes forward to the primary.
pub(super) const REQUEST: &str = "request";
/// Questions for the last transaction that the primary has committed.
pub(crate) const COMMITTED: &str = "committed";
/// Questions for the clock of a node, which answers with the seconds since 1970.
pub(super) const CLOCK: &str = "clock";
/// Names of token issuers whose keys the primary is to fetch, as a JSON list. It answers with its last transaction.
pub(super) const KEYS: &str = "keys";
/// Maximum size of such a list in bytes.
const MAX_KEYS: usize = 256 << 10;
/// Maximum size of a forwarded request in bytes: the largest body that can be configured, and its headers.
pub(super) const MAX_REQUEST: usize = 65 << 20;
/// Timeout of a message. Replication repeats messages much earlier, and lost connections are noticed within seconds.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(30);
/// Memory of messages that are being received or handled.
pub(crate) const MESSAGE_MEMORY: Limit = Limit::bytes("messages from other nodes", 128 << 20);
/// Memory of forwarded requests in progress.
pub(crate) const FORWARDED_MEMORY: Limit = Limit::bytes("forwarded requests", 256 << 20);

/// The socket for other nodes, once this machine has its address.
pub(crate) type Socket = Pin<Box<dyn Future<Output = TcpListener> + Send>>;

/// Answers requests that other nodes have received and forward to the primary.
pub(crate) trait AnswerForwarded: Send + Sync {
    /// Answers an encoded request, which is refused if this node is not the primary.
    fn answer(&self, request: Bytes) -> Answering<'_>;

    /// Fetches the keys of token issuers, which is refused if this node is not the primary.
    fn fetch_keys(&self, issuers: Bytes) -> Answering<'_>;
}

/// The connections of this node. Clones share them.
///
/// A node that joins exchanges messages before it has all of its parts, so these are added one by one.
#[derive(Clone)]
pub(crate) struct Links {
    shared: Arc<Shared>,
}

impl Default for Links {
    /// The connections of a node that others cannot reach.
    fn default() -> Self {
        Self::with(None)
    }
}

struct Shared {
    directory: Arc<NodeDirectory>,
    /// The socket for other nodes, until it is served.
    socket: Mutex<Option<(Socket, watch::Receiver<bool>)>>,
    peers: OnceLock<Peers>,
    replica: OnceLock<Replica>,
    dispatcher: OnceLock<Weak<dyn AnswerForwarded>>,
    messages: Limiter,
    forwarded: Limiter,
    /// Whether the start of this node needs answers of others.
    needs_others: watch::Sender<bool>,
}

impl Links {
    /// Creates the connections of a node that will listen on this socket until `stopping` holds `true`.
    #[cfg(test)]
    pub(crate) fn new(listener: TcpListener, stopping: watch::Receiver<bool>) -> Self {
        Self::of(Box::pin(async { listener }), stopping)
    }

    /// As a node that will listen once the socket is open.
    pub(crate) fn of(socket: Socket, stopping: watch::Receiver<bool>) -> Self {
        Self::with(Some((socket, stopping)))
    }

    fn with(socket: Option<(Socket, watch::Receiver<bool>)>) -> Self {
        let (directory, peers, replica, dispatcher) = Default::default();
        let messages = Limiter::new(MESSAGE_MEMORY);
        let forwarded = Limiter::new(FORWARDED_MEMORY);
        let socket = Mutex::new(socket);
        let needs_others = watch::Sender::new(false);
        Self {
            shared: Arc::new(Shared {
                directory,
                socket,
                peers,
                replica,
                dispatcher,
                messages,
                forwarded,
                needs_others,
            }),
        }
    }

    /// Sets the nodes (id and address) that this one knows until its own state has reached transaction `since`.
    pub(crate) fn expect(&self, identity: &Identity, nodes: impl IntoIterator<Item = (String, String)>, since: TxId) {
        self.shared.directory.expect(identity, nodes, since);
    }

    /// Sets the addresses at which any of the other nodes may answer, beside those in the ledger.
    pub(crate) fn look_also_at(&self, addresses: Vec<String>) {
        self.shared.directory.look_also_at(addresses);
    }

    /// Notes that the start of this node needs answers of others from now on.
    pub(crate) fn need_others(&self) {
        self.shared.needs_others.send_replace(true);
    }

    /// Returns once the start of this node needs answers of others.
    pub(crate) async fn wait_for_others(&self) {
        // The sender lives as long as these links.
        let _ = self
            .shared
            .needs_others
            .subscribe()
            .wait_for(|needs_others| *needs_others)
            .await;
    }

    /// Listens on this socket instead, if nothing was opened yet.
    pub(crate) fn listen_on(&self, listener: TcpListener) {
        if let Some((socket, _)) = &mut *self.shared.socket.lock() {
            *socket = Box::pin(async { listener });
        }
    }

    /// Starts to listen with the keys of this node, and returns the transport for messages.
    ///
    /// # Errors
    /// [`NodeError::Links`] if the keys cannot be used.
    pub(crate) fn open(&self, identity: &Identity) -> Result<Arc<dyn Transport>, NodeError> {
        let directory = self.shared.directory.clone();
        if !directory.has_identity() {
            directory.expect(identity, [], TxId::default());
        }
        let peers = Peers::new(&identity.node_key, &identity.node_certificate, directory)?;
        let socket = self.shared.socket.lock().take();
        if let Some((listener, stopping)) = socket {
            tokio::spawn(peers.serve(listener, self.shared.clone(), stopping)?);
        }
        // A node opens its connections once.
        let _ = self.shared.peers.set(peers.clone());
        Ok(Arc::new(Messages(peers)))
    }

    /// Hands messages to this replica from now on, and finds the nodes in its state.
    pub(crate) fn attach(&self, replica: &Replica) {
        self.shared.directory.attach(replica);
        // A node has one replica.
        let _ = self.shared.replica.set(replica.clone());
    }

    /// Answers requests that other nodes forward, from now on.
    pub(crate) fn serve_requests<D: AnswerForwarded + 'static>(&self, dispatcher: &Arc<D>) {
        let dispatcher: Weak<D> = Arc::downgrade(dispatcher);
        // A node has one dispatcher.
        let _ = self.shared.dispatcher.set(dispatcher);
    }

    /// Calls another node.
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

    /// Asks another node a question without a body; `None` if there is no valid answer in time.
    pub(crate) async fn ask<T: FromStr>(&self, node: &str, kind: &'static str, limit: Duration) -> Option<T> {
        let answer = self.call(node, kind, Bytes::new(), limit).await.ok()?;
        std::str::from_utf8(&answer).ok()?.parse().ok()
    }
}

/// Sends messages of the raft group.
struct Messages(Peers);

impl Transport for Messages {
    fn send(&self, node: String, message: Bytes) -> Sending {
        let peers = self.0.clone();
        Box::pin(async move {
            peers
                .call(&node, RAFT, message, MESSAGE_TIMEOUT)
                .await
                .map_err(Unreachable::new)
        })
    }
}

impl Service for Shared {
    fn limits(&self, kind: &str) -> Option<CallLimits> {
        let (body, memory) = match kind {
            RAFT => (MAX_MESSAGE, &self.messages),
            REQUEST => (MAX_REQUEST, &self.forwarded),
            KEYS => (MAX_KEYS, &self.messages),
            CLOCK | COMMITTED => (0, &self.messages),
            _ => return None,
        };
        let memory = memory.clone();
        Some(CallLimits { body, memory })
    }

    fn answer(&self, call: Call) -> Answering<'_> {
        Box::pin(async move {
            let dispatcher = self.dispatcher.get().and_then(Weak::upgrade);
            match (call.kind.as_str(), self.replica.get(), dispatcher) {
                (RAFT, Some(replica), _) => replica
                    .receive(call.body)
                    .await
                    .map_err(|why| Refusal::new(why.to_string())),
                // Its word about the client counts, which takes more than an endorsement.
                (REQUEST | KEYS, _, Some(_)) if !self.directory.trusts(&call.from) => Err(Refusal::new(
                    "this node has no record of the calling node being trusted",
                )),
                (REQUEST, _, Some(dispatcher)) => dispatcher.answer(call.body).await,
                (KEYS, _, Some(dispatcher)) => dispatcher.fetch_keys(call.body).await,
                (CLOCK, ..) => Ok(clock::of_host().to_string().into()),
                (COMMITTED, Some(replica), _) => match replica.read_linearizable().await {
                    Ok(committed) => Ok(committed.state.tx_id().to_string().into()),
                    Err(why) => Err(Refusal::new(why.to_string())),
                },
                _ => Err(Refusal::new("this node is starting")),
            }
        })
    }
}
