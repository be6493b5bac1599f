//! Bootstrapping, node replacement and membership changes for a simulated cluster.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    sync::{Arc, LazyLock, Mutex, MutexGuard},
    time::Duration,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::{AesKey, Certificate, wrap};
use disk::{Disk, SimDisk};
use fastrand::Rng;
use kv::{Tx, UNIT_KEY, WriteSet};
use ledger::{
    LedgerError,
    secrets::{LedgerSecrets, encrypted_for_node},
    tables,
};
use openraft::{BasicNode, RaftMetrics, ServerState};
use replication::{
    CommittedState, GroupNode, OpenedLedger, Participation, PendingTransaction, RaftTiming, Replica, RestartRecorder,
    SecretOpener,
    failpoints::{self, Failpoint},
    fetch_ledger, open_fetched, open_member,
};
use tokio::{
    runtime::Handle,
    time::{sleep, timeout},
};

use crate::{
    common::{Keys, put_record, write},
    network::Network,
    seeds::one_in,
};

const DIRECTORY: &str = "/node";
pub(crate) const LEDGER: &str = "/node/ledger";
pub(crate) const SNAPSHOTS: &str = "/node/snapshots";
/// The chunk size threshold, which is effectively unlimited so that chunks and snapshots occur only when clients
/// request them. Signature lengths vary, so a real threshold would make simulations irreproducible.
const CHUNK: u64 = u64::MAX;
const SNAPSHOT_TX_COUNT: u64 = u64::MAX;
/// Timeout for anything that must eventually happen.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);

/// The public and private encryption key that all nodes share, because generating a key takes longer than a simulation.
static NODE_KEY: LazyLock<(String, String)> = LazyLock::new(|| {
    let (public, private) = wrap::generate_rsa_pair().unwrap();
    (public, private.to_string())
});

#[derive(Clone)]
pub(crate) struct Node {
    pub(crate) replica: Replica,
    pub(crate) disk: SimDisk,
}

/// Handle to the simulated cluster. Clones refer to the same cluster.
#[derive(Clone)]
pub(crate) struct Cluster(Arc<Inner>);

struct Inner {
    keys: Keys,
    network: Network,
    nodes: Mutex<BTreeMap<u64, Node>>,
    /// Maximum size of the Raft log that a node retains for lagging members. It is either zero or unlimited, because
    /// varying signature lengths would make any other limit irreproducible.
    max_log_bytes: u64,
}

/// Returns the node ID for node number `id`. The number is also the node's Raft ID.
pub(crate) fn name_of(id: u64) -> String {
    format!("{id:016x}{}", "0".repeat(48))
}

/// Returns the node number for a node ID.
pub(crate) fn id_of(name: &str) -> u64 {
    u64::from_str_radix(&name[..16], 16).unwrap()
}

/// Decrypts rekey secrets in the same way as a real node.
struct Opener(String);

impl SecretOpener for Opener {
    fn open(&self, _version: u64, writes: &WriteSet) -> Result<Option<AesKey>, LedgerError> {
        let Some(encrypted) = encrypted_for_node(writes, &self.0)? else {
            return Ok(None);
        };
        let secret = wrap::rsa_oaep_decrypt(&NODE_KEY.1, &encrypted).unwrap();
        Ok(Some(AesKey::from_bytes(secret.as_slice().try_into().unwrap())?))
    }
}

/// Records a group restart in the same way as the governance layer.
struct Recorder;

impl RestartRecorder for Recorder {
    fn record(&self, before: &CommittedState, secrets: &LedgerSecrets) -> Result<PendingTransaction, String> {
        let mut tx = Tx::new(before.state.clone());
        let next = AesKey::generate().unwrap();
        let current = secrets.for_seqno(before.state.tx_id().seqno + 1).ok_or("there is no ledger secret")?;
        put_record(&mut tx, current, &next, None);
        if !failpoints::active(Failpoint::RestartSecretNotSent) {
            send_to_nodes(&mut tx, &next);
        }
        tx.put("public:test.resumes", "last", before.state.tx_id().to_string());
        Ok(PendingTransaction::new(tx, [0; 32]).with_next_secret(next))
    }
}

/// A point-in-time copy of a node's disk and ledger secrets.
pub(crate) struct DiskCopy {
    disk: SimDisk,
    secrets: LedgerSecrets,
}

/// The ledger record of a trusted node.
const TRUSTED: &str = r#"{"status":"Trusted"}"#;
const RETIRED: &str = r#"{"status":"Retired"}"#;

/// Writes a rekey's secret for each trusted node, in the same way as the governance layer.
pub(crate) fn send_to_nodes(tx: &mut Tx, secret: &AesKey) {
    let mut sent = serde_json::Map::new();
    let nodes = tx.entries(tables::NODES_INFO).into_iter();
    for (id, _) in nodes.filter(|(_, record)| *record == TRUSTED) {
        let encrypted = wrap::rsa_oaep_encrypt(&NODE_KEY.0, secret.as_bytes()).unwrap();
        let value = serde_json::json!([{ "encrypted_secret": STANDARD.encode(encrypted), "version": null }]);
        sent.insert(String::from_utf8(id.to_vec()).unwrap(), value);
    }
    tx.put(tables::ENCRYPTED_LEDGER_SECRETS, UNIT_KEY.to_vec(), serde_json::Value::Object(sent).to_string());
}

impl Cluster {
    /// Bootstraps a cluster with one node, and then adds two or four more.
    pub(crate) async fn bootstrap(keys: &Keys, random: &mut Rng, network: Network) -> Result<Self, String> {
        let mut keys = keys.copy();
        keys.snapshots = Some(SNAPSHOT_TX_COUNT);
        let cluster = Self(Arc::new(Inner {
            keys,
            network,
            nodes: Mutex::default(),
            max_log_bytes: if one_in(random, 4) { u64::MAX } else { 0 },
        }));
        cluster.create().await?;
        for id in 2..=if one_in(random, 4) { 5 } else { 3 } {
            cluster.join(id, random).await?;
        }
        cluster.settle().await?;
        Ok(cluster)
    }

    pub(crate) fn network(&self) -> &Network {
        &self.0.network
    }

    pub(crate) fn service_certificate(&self) -> &Certificate {
        self.0.keys.service_certificate()
    }

    pub(crate) fn nodes(&self) -> MutexGuard<'_, BTreeMap<u64, Node>> {
        self.0.nodes.lock().unwrap()
    }

    pub(crate) fn ids(&self) -> Vec<u64> {
        self.nodes().keys().copied().collect()
    }

    pub(crate) fn node(&self, id: u64) -> Node {
        self.nodes()[&id].clone()
    }

    /// Returns the node that considers itself the leader. If several do, returns the node with the latest term.
    pub(crate) fn leader(&self) -> Option<u64> {
        let nodes = self.nodes();
        let leaders = nodes.iter().filter(|(_, node)| metrics(node).state == ServerState::Leader);
        leaders.max_by_key(|(_, node)| metrics(node).current_term).map(|(id, _)| *id)
    }

    /// Creates the service with its first node.
    async fn create(&self) -> Result<(), String> {
        let keys = &self.0.keys;
        let disk = new_disk()?;
        let opened = keys.open(Arc::new(disk.clone()), DIRECTORY, CHUNK).map_err(|why| why.to_string())?;
        let secrets = LedgerSecrets::from_keys([(1, AesKey::generate().unwrap())]).unwrap();
        let replica = self.start(1, disk, opened, secrets, Participation::Leads).await?;
        let mut tx = Tx::new(replica.committed().state.clone());
        keys.write_genesis(&mut tx);
        tx.put(tables::NODES_INFO, name_of(1), TRUSTED);
        replica.submit(PendingTransaction::new(tx, [0; 32])).await.map_err(|why| why.to_string())?;
        Ok(())
    }

    /// Starts a node on an empty disk. At random, the node either fetches the ledger first or receives it from the
    /// leader after becoming a member.
    async fn join(&self, id: u64, random: &mut Rng) -> Result<(), String> {
        let trusted = timeout(TIMEOUT, self.trust(id)).await;
        let secrets = trusted.map_err(|_| format!("node {id} is not trusted: {:?}", self.states()))?;
        let keys = &self.0.keys;
        let disk = new_disk()?;
        let options = keys.options(Arc::new(disk.clone()), DIRECTORY, CHUNK);
        if one_in(random, 2) {
            let others = self.ids().into_iter().filter(|other| *other != id).map(name_of).collect();
            let access = Arc::new(self.network().transport_for(id));
            fetch_ledger(&options, access, others, &|_| ()).await.map_err(|why| why.to_string())?;
        }
        let opener = Some(Arc::new(Opener(name_of(id))) as Arc<dyn SecretOpener>);
        let opened = open_fetched(options, &secrets, opener, keys.service_certificate());
        let opened = opened.map_err(|why| why.to_string())?;
        let secrets = opened.secrets();
        self.start(id, disk, opened, secrets, Participation::Joins).await.map(|_| ())
    }

    async fn start(
        &self,
        id: u64,
        disk: SimDisk,
        opened: OpenedLedger,
        secrets: LedgerSecrets,
        participation: Participation,
    ) -> Result<Replica, String> {
        let Inner { keys, network, max_log_bytes, .. } = &*self.0;
        let node = GroupNode {
            timing: RaftTiming { heartbeat: Duration::from_millis(50), patience: Duration::from_millis(250) },
            runtime: Some(Handle::current()),
            secret_opener: Some(Arc::new(Opener(name_of(id)))),
            restart_recorder: Some(Arc::new(Recorder)),
            max_log_bytes: *max_log_bytes,
            ..GroupNode::new(name_of(id), Arc::new(network.transport_for(id)), participation)
        };
        let replica = opened.start_in_group(node, secrets, keys.signer()).await.map_err(|why| why.to_string())?;
        network.connect(id, replica.clone());
        self.nodes().insert(id, Node { replica: replica.clone(), disk });
        Ok(replica)
    }

    /// Marks a node as trusted, so that every later rekey includes a secret for it. Returns the secrets of all previous
    /// rekeys.
    async fn trust(&self, id: u64) -> LedgerSecrets {
        loop {
            if let Some(leader) = self.leader() {
                let replica = self.node(leader).replica;
                let mut tx = Tx::new(replica.committed().state.clone());
                tx.put(tables::NODES_INFO, name_of(id), TRUSTED);
                let answer =
                    timeout(Duration::from_secs(2), replica.submit(PendingTransaction::new(tx, [0; 32]))).await;
                if let Ok(Ok(_)) = answer {
                    let committed = replica.committed().state.tx_id().seqno;
                    return replica.secrets().up_to(committed + 1);
                }
            }
            sleep(Duration::from_millis(50)).await;
        }
    }

    /// Marks nodes as removed in the ledger. They remain members of the Raft group.
    pub(crate) async fn retire(&self, ids: &[u64]) -> Result<(), String> {
        let (replica, tx) = self.retire_transaction(ids)?;
        let done = replica.submit(PendingTransaction::new(tx, [0; 32])).await;
        done.map(drop).map_err(|why| why.to_string())
    }

    /// Marks nodes as removed in the ledger, and rekeys to a secret that they do not receive. They remain members of
    /// the Raft group.
    pub(crate) async fn retire_and_rekey(&self, ids: &[u64]) -> Result<(), String> {
        let (replica, mut tx) = self.retire_transaction(ids)?;
        let secrets = replica.secrets();
        let current = secrets.for_seqno(tx.base().tx_id().seqno + 1);
        let next = AesKey::generate().unwrap();
        put_record(&mut tx, current.ok_or("there is no ledger secret")?, &next, None);
        send_to_nodes(&mut tx, &next);
        let transaction = PendingTransaction::new(tx, [0; 32]).with_next_secret(next);
        let done = timeout(TIMEOUT, replica.submit(transaction)).await;
        done.map_err(|_| format!("the new ledger secret is not committed: {:?}", self.states()))?
            .map(drop)
            .map_err(|why| why.to_string())
    }

    /// Returns the leader, and a transaction on the leader's state that marks the nodes as removed.
    fn retire_transaction(&self, ids: &[u64]) -> Result<(Replica, Tx), String> {
        let leader = self.leader().ok_or("there is no leader")?;
        let replica = self.node(leader).replica;
        let mut tx = Tx::new(replica.committed().state.clone());
        ids.iter().for_each(|id| tx.put(tables::NODES_INFO, name_of(*id), RETIRED));
        Ok((replica, tx))
    }

    /// Waits until a leader commits a transaction, and returns that leader's ID.
    pub(crate) async fn wait_for_working_leader(&self) -> Result<u64, String> {
        let accepted = async {
            loop {
                if let Some(leader) = self.leader() {
                    let replica = self.node(leader).replica;
                    let transaction = write(replica.committed().state.clone(), "accepted", b"value");
                    let answer = timeout(Duration::from_secs(2), replica.submit(transaction)).await;
                    if matches!(answer, Ok(Ok(_))) {
                        return leader;
                    }
                }
                sleep(Duration::from_millis(1)).await;
            }
        };
        timeout(TIMEOUT, accepted).await.map_err(|_| format!("no leader commits a transaction: {:?}", self.states()))
    }

    /// Removes a node and its disk, and adds a new node in its place.
    pub(crate) async fn replace(&self, lost: u64, random: &mut Rng) -> Result<(), String> {
        self.wait_until_all_caught_up().await?;
        self.network().disconnect(lost);
        let gone = self.nodes().remove(&lost).unwrap();
        // Kill the node instead of stopping it, because it cannot complete pending requests without a quorum.
        let killed = timeout(TIMEOUT, gone.replica.raft().shutdown()).await;
        killed.map_err(|_| format!("node {lost} does not end"))?.map_err(|why| why.to_string())?;
        let id = if failpoints::active(Failpoint::VoteForgotten) { lost } else { lost + 5 };
        self.join(id, random).await?;
        self.settle().await
    }

    /// Waits until every node has rejoined the group and has all committed transactions. The group cannot tolerate
    /// losing another disk while a rolled-back node is still missing transactions.
    pub(crate) async fn wait_until_all_caught_up(&self) -> Result<(), String> {
        let committed = |node: &Node| node.replica.committed().state.tx_id().seqno;
        let last = self.nodes().values().map(committed).max();
        let all_return = async {
            while self.nodes().values().any(|node| node.replica.returning().is_some() || Some(committed(node)) < last) {
                sleep(Duration::from_millis(20)).await;
            }
        };
        timeout(TIMEOUT, all_return).await.map_err(|_| format!("a node does not return: {:?}", self.states()))
    }

    pub(crate) fn copy_disk(&self, id: u64) -> DiskCopy {
        let Node { replica, disk } = self.node(id);
        let committed = replica.committed().state.tx_id().seqno;
        DiskCopy { secrets: replica.secrets().up_to(committed + 1), disk: disk.copy() }
    }

    /// Kills the given nodes simultaneously and returns their disks. If `power_loss` holds a seed, the disks also
    /// suffer a power loss.
    pub(crate) async fn kill_nodes(&self, ids: &[u64], power_loss: Option<u64>) -> Result<Vec<DiskCopy>, String> {
        let mut left = Vec::new();
        for id in ids {
            self.network().disconnect(*id);
            let Node { replica, disk } = self.node(*id);
            let committed = replica.committed().state.tx_id().seqno;
            let secrets = replica.secrets().up_to(committed + 1);
            let disk = power_loss.map_or_else(|| disk.restart(), |seed| disk.crash(seed));
            left.push((replica, DiskCopy { disk, secrets }));
        }
        let mut disks = Vec::new();
        for (replica, disk) in left {
            let ended = timeout(TIMEOUT, replica.raft().shutdown()).await;
            ended.map_err(|_| "a process does not end")?.map_err(|why| why.to_string())?;
            disks.push(disk);
        }
        Ok(disks)
    }

    /// Restarts a node from the given disk.
    pub(crate) async fn restart_node(&self, id: u64, copy: DiskCopy) -> Result<(), String> {
        let DiskCopy { disk, secrets } = copy;
        let options = self.0.keys.options(Arc::new(disk.clone()), DIRECTORY, CHUNK);
        let opener = Arc::new(Opener(name_of(id))) as Arc<dyn SecretOpener>;
        let opened = open_member(options, &secrets, &[], Some(opener)).map_err(|why| format!("node {id}: {why}"))?;
        let secrets = opened.secrets();
        self.start(id, disk, opened, secrets, Participation::Returns).await.map(|_| ())
    }

    /// Waits until the group's members are exactly the existing nodes.
    async fn settle(&self) -> Result<(), String> {
        let wanted: BTreeSet<String> = self.ids().into_iter().map(name_of).collect();
        let settled = async {
            while !self.has_members(&wanted) {
                // Ignore a failed or timed-out membership change, because the loop tries again.
                let _ = timeout(Duration::from_secs(1), self.make_members(&wanted)).await;
                sleep(Duration::from_millis(20)).await;
            }
        };
        let settled = timeout(TIMEOUT, settled).await;
        settled.map_err(|_| format!("{wanted:?} do not become the members: {:?}", self.states()))
    }

    fn states(&self) -> Vec<String> {
        let state = |node: &Node| {
            let committed = node.replica.committed().state.tx_id();
            let now = metrics(node);
            format!("{committed}, {:?}, {now}", node.replica.group())
        };
        self.nodes().values().map(state).collect()
    }

    fn has_members(&self, wanted: &BTreeSet<String>) -> bool {
        let Some(leader) = self.leader() else { return false };
        let replica = self.node(leader).replica;
        let status = replica.group();
        let voters = status.members.iter().filter(|(_, member)| member.is_voter).map(|(name, _)| name);
        let now = replica.raft().metrics().borrow().clone();
        let is_final = !status.is_changing && now.last_applied >= *now.membership_config.log_id();
        is_final && status.members.len() == wanted.len() && voters.eq(wanted)
    }

    async fn make_members(&self, wanted: &BTreeSet<String>) {
        let Some(leader) = self.leader() else { return };
        let replica = self.node(leader).replica;
        let known: BTreeSet<String> = replica.group().members.into_keys().collect();
        for name in wanted.difference(&known) {
            let _ = replica.add_learner(name).await;
        }
        // Only the leader knows how many entries each member is missing.
        let members = replica.group().members;
        let is_ready = |name| members.get(name).and_then(|member| member.lag).is_some_and(|lag| lag <= 10);
        if !wanted.iter().all(is_ready) {
            return;
        }
        let _ = replica.set_voters(wanted).await;
        let gone = known.difference(wanted).cloned().collect();
        let _ = replica.remove_members(&gone).await;
    }
}

fn new_disk() -> Result<SimDisk, String> {
    let disk = SimDisk::new();
    disk.create_dir(Path::new(DIRECTORY)).map_err(|why| why.to_string())?;
    disk.sync_dir(Path::new("/"), "name of the directory of a node").map_err(|why| why.to_string())?;
    Ok(disk)
}

pub(crate) fn metrics(node: &Node) -> RaftMetrics<u64, BasicNode> {
    node.replica.raft().metrics().borrow().clone()
}
