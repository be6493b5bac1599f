//! A multi-node service in one process, whose connections can be cut or slowed down.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    sync::{Arc, LazyLock, Mutex, MutexGuard},
    time::Duration,
};

use bytes::Bytes;
use crypto::AesKey;
use disk::{Disk, SimDisk};
use fastrand::Rng;
use kv::{Tx, TxId};
use ledger::secrets::LedgerSecrets;
use replication::{
    GroupNode, Participation, PendingTransaction, Replica, ResponseFuture, SubmitError, Transport, Unreachable,
};
use tokio::{
    runtime::Handle,
    time::{sleep, timeout},
};

use crate::common::{Keys, write};

/// The service keys, which all tests share because generating them takes longer than a simulation.
static KEYS: LazyLock<Keys> = LazyLock::new(Keys::new);

/// Simulated connections between the nodes. Each message is delayed by a few milliseconds plus its transfer time.
#[derive(Clone)]
pub(crate) struct Switchboard(Arc<Mutex<Connections>>);

pub(crate) struct Connections {
    random: Rng,
    nodes: BTreeMap<String, Replica>,
    /// Directed links that are cut.
    cuts: BTreeSet<(String, String)>,
    /// Nodes whose processes have exited, so that connections to them are refused.
    pub(crate) ended: BTreeSet<String>,
    /// Maximum delay of a message in milliseconds.
    pub(crate) delay: u64,
    /// Link speed in bytes per millisecond, or 0 for unlimited.
    pub(crate) speed: usize,
    /// Size of the largest message sent so far.
    pub(crate) largest: usize,
}

impl Switchboard {
    fn new(random: Rng) -> Self {
        let nodes = BTreeMap::new();
        let cuts = BTreeSet::new();
        Self(Arc::new(Mutex::new(Connections {
            random,
            nodes,
            cuts,
            ended: BTreeSet::new(),
            delay: 1,
            speed: 0,
            largest: 0,
        })))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Connections> {
        self.0.lock().unwrap()
    }

    /// Cuts the link from `from` to `to`, in that direction only.
    pub(crate) fn cut(&self, from: &str, to: &str) {
        self.lock().cuts.insert((from.to_owned(), to.to_owned()));
    }

    /// Cuts all links to and from `node`.
    pub(crate) fn isolate(&self, node: &str) {
        for other in self.names().iter().filter(|other| *other != node) {
            self.cut(node, other);
            self.cut(other, node);
        }
    }

    /// Restores all links.
    pub(crate) fn heal(&self) {
        self.lock().cuts.clear();
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.lock().nodes.keys().cloned().collect()
    }

    fn reach(&self, from: &str, to: &str) -> Option<Replica> {
        let all = self.lock();
        all.nodes.get(to).filter(|_| !all.cuts.contains(&(from.to_owned(), to.to_owned()))).cloned()
    }
}

/// One node's transport through the switchboard.
struct SwitchboardTransport(Switchboard, String);

impl Transport for SwitchboardTransport {
    fn send(&self, node: String, message: Bytes) -> ResponseFuture {
        let board = self.0.clone();
        let from = self.1.clone();
        Box::pin(async move {
            let (there, back) = {
                let mut all = board.lock();
                all.largest = all.largest.max(message.len());
                let delay = all.delay;
                let bytes = message.len().checked_div(all.speed).unwrap_or(0);
                (all.random.u64(..delay) + 1 + bytes as u64, all.random.u64(..delay))
            };
            sleep(Duration::from_millis(there)).await;
            if board.lock().ended.contains(&node) {
                return Err(Unreachable::new("connection refused"));
            }
            let Some(target) = board.reach(&from, &node) else {
                return std::future::pending().await;
            };
            let answer = target.receive(message).await.map_err(Unreachable::new)?;
            sleep(Duration::from_millis(back)).await;
            if board.reach(&node, &from).is_none() {
                return std::future::pending().await;
            }
            Ok(answer)
        })
    }
}

/// A test service whose nodes share a simulated clock.
pub(crate) struct Service {
    pub(crate) board: Switchboard,
    secret: AesKey,
}

impl Service {
    /// Creates a service with `nodes` as its voters.
    pub(crate) async fn create(nodes: &[&str], random: Rng) -> Self {
        let service = Self { board: Switchboard::new(random), secret: AesKey::generate().unwrap() };
        let first = service.start(nodes[0], Participation::Leads).await;
        let mut tx = Tx::new(first.committed().state.clone());
        KEYS.write_genesis(&mut tx);
        first.submit(PendingTransaction::new(tx, [0; 32])).await.unwrap();
        for name in &nodes[1..] {
            service.start(name, Participation::Joins).await;
            first.add_learner(name).await.unwrap();
        }
        first.set_voters(&names(nodes)).await.unwrap();
        service
    }

    /// Starts a node and adds it as a learner.
    pub(crate) async fn join(&self, name: &str, leader: &Replica) {
        self.start(name, Participation::Joins).await;
        leader.add_learner(name).await.unwrap();
    }

    async fn start(&self, name: &str, participation: Participation) -> Replica {
        let disk = SimDisk::new();
        disk.create_dir(Path::new("/node")).unwrap();
        let opened = KEYS.open(Arc::new(disk), "/node", u64::MAX).unwrap();
        let mut node =
            GroupNode::new(name, Arc::new(SwitchboardTransport(self.board.clone(), name.to_owned())), participation);
        node.runtime = Some(Handle::current());
        let secrets = LedgerSecrets::from_keys([(1, self.secret.clone())]).unwrap();
        let replica = opened.start_in_group(node, secrets, KEYS.signer()).await.unwrap();
        self.board.lock().nodes.insert(name.to_owned(), replica.clone());
        replica
    }

    pub(crate) fn node(&self, name: &str) -> Replica {
        self.board.lock().nodes[name].clone()
    }

    /// Returns the leader that is accepting transactions. If there are several, returns the leader with the latest
    /// term.
    pub(crate) fn leader(&self) -> Option<String> {
        let nodes = self.board.lock().nodes.clone();
        let leaders = nodes.into_iter().map(|(name, node)| (node.group(), name)).filter(|(group, _)| group.has_quorum);
        leaders.max_by_key(|(group, _)| group.term).map(|(_, name)| name)
    }

    /// Waits until a node other than `earlier` is the leader and accepts transactions.
    pub(crate) async fn next_leader(&self, earlier: &str) -> String {
        let found = async {
            loop {
                if let Some(name) = self.leader().filter(|name| name != earlier) {
                    return name;
                }
                sleep(Duration::from_millis(5)).await;
            }
        };
        timeout(Duration::from_secs(30), found).await.unwrap()
    }
}

/// Breaks the reference cycle between the nodes and the switchboard, which would otherwise leak the nodes.
impl Drop for Service {
    fn drop(&mut self) {
        let nodes = std::mem::take(&mut self.board.lock().nodes);
        drop(nodes);
    }
}

pub(crate) fn names(names: &[&str]) -> BTreeSet<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

pub(crate) async fn put(replica: &Replica, key: &str) -> Result<TxId, SubmitError> {
    replica.submit(write(replica.committed().state.clone(), key, b"value")).await
}
