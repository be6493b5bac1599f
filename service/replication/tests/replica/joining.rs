//! Tests of nodes that join a service by fetching the ledger from other nodes, verifying it, and continuing as group
//! members.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use crypto::{AesKey, wrap};
use disk::{Disk, SimDisk};
use kv::{Tx, UNIT_KEY, WriteSet};
use ledger::{
    LedgerError,
    chunk::ChunkName,
    secrets::{LedgerSecrets, encrypted_for_node},
    tables,
};
use replication::{
    Background, FetchProgress, GroupNode, OpenedLedger, Participation, PendingTransaction, RaftTiming, Replica,
    ReplicationError, ResponseFuture, SecretOpener, Transport, Unreachable,
    failpoints::{self, Failpoint},
    fetch_ledger, format_level, open, open_fetched, open_member, raise_format,
};
use tokio::time::{sleep, timeout};

use crate::common::{Keys, put_record, write};

const DIRECTORY: &str = "/node";
const LEDGER: &str = "/node/ledger";
const SNAPSHOTS: &str = "/node/snapshots";
/// A small chunk size, so that a few transactions complete a chunk.
const CHUNK: u64 = 20_000;

/// A transport that connects the test's nodes directly.
#[derive(Clone, Default)]
struct Connections {
    nodes: Arc<Mutex<BTreeMap<String, Replica>>>,
    /// Number of messages sent so far. Once it reaches `fails_at`, the next two messages fail.
    sent: Arc<AtomicU64>,
    fails_at: Arc<AtomicU64>,
}

impl Transport for Connections {
    fn send(&self, node: String, message: Bytes) -> ResponseFuture {
        let found = self.nodes.lock().unwrap().get(&node).cloned();
        let number = self.sent.fetch_add(1, Relaxed);
        let fails_at = self.fails_at.load(Relaxed);
        let fails = fails_at != 0 && (fails_at..fails_at + 2).contains(&number);
        Box::pin(async move {
            let node = found.filter(|_| !fails).ok_or_else(|| Unreachable::new("no connection"))?;
            Ok(node.receive(message).await?)
        })
    }
}

fn name(number: u64) -> String {
    format!("{number:016x}{}", "0".repeat(48))
}

/// Returns a node configuration with a long election timeout, because the test machine may be busy.
fn node(number: u64, connections: &Connections, participation: Participation) -> GroupNode {
    let timing = RaftTiming { patience: Duration::from_secs(10), ..RaftTiming::default() };
    GroupNode { timing, ..GroupNode::new(name(number), Arc::new(connections.clone()), participation) }
}

fn new_disk() -> SimDisk {
    let disk = SimDisk::new();
    disk.create_dir(Path::new(DIRECTORY)).unwrap();
    disk
}

/// Decrypts rekey secrets with a node's RSA key.
struct Opener {
    node: String,
    key: String,
}

impl SecretOpener for Opener {
    fn open(&self, _version: u64, writes: &WriteSet) -> Result<Option<AesKey>, LedgerError> {
        let Some(encrypted) = encrypted_for_node(writes, &self.node)? else {
            return Ok(None);
        };
        let secret = wrap::rsa_oaep_decrypt(&self.key, &encrypted)?;
        Ok(Some(AesKey::from_bytes(secret.as_slice().try_into().unwrap())?))
    }
}

/// A service whose first node has a few chunks and a snapshot.
struct Service {
    keys: Keys,
    connections: Connections,
    first: Replica,
    disk: SimDisk,
}

impl Service {
    async fn start() -> Self {
        Self::start_with(Some(20)).await
    }

    /// Starts a service that takes a snapshot every `snapshots` transactions.
    async fn start_with(snapshots: Option<u64>) -> Self {
        let mut keys = Keys::new();
        (keys.snapshots, keys.background) = (snapshots, Background::Thread);
        let disk = new_disk();
        let connections = Connections::default();
        let opened = keys.open(Arc::new(disk.clone()), DIRECTORY, CHUNK).unwrap();
        let secrets = LedgerSecrets::from_keys([(1, AesKey::generate().unwrap())]).unwrap();
        let node = node(1, &connections, Participation::Leads);
        let first = opened.start_in_group(node, secrets, keys.signer()).await.unwrap();
        connections.nodes.lock().unwrap().insert(name(1), first.clone());
        let mut tx = Tx::new(first.committed().state.clone());
        keys.write_genesis(&mut tx);
        first.submit(PendingTransaction::new(tx, [0; 32])).await.unwrap();
        let service = Self { keys, connections, first, disk };
        service.write(60).await;
        service.first.wait_for_snapshots().await;
        // Write more, because the snapshot's evidence must be in a complete chunk.
        service.write(20).await;
        service
    }

    async fn write(&self, count: u8) {
        for number in 0..count {
            let state = self.first.committed().state.clone();
            self.first.submit(write(state, &format!("key {number}"), &[number; 300])).await.unwrap();
        }
    }

    fn options(&self, disk: &SimDisk) -> replication::Options {
        self.keys.options(Arc::new(disk.clone()), DIRECTORY, CHUNK)
    }

    async fn fetch(&self, disk: &SimDisk, nodes: &[u64]) -> Result<Vec<FetchProgress>, ReplicationError> {
        let progress = Mutex::new(Vec::new());
        let nodes = nodes.iter().copied().map(name).collect();
        let connections = Arc::new(self.connections.clone());
        fetch_ledger(&self.options(disk), connections, nodes, &|now| progress.lock().unwrap().push(now)).await?;
        Ok(progress.into_inner().unwrap())
    }

    fn secrets(&self) -> LedgerSecrets {
        self.first.secrets().up_to(self.first.committed().state.tx_id().seqno + 1)
    }

    fn open(&self, disk: &SimDisk) -> Result<OpenedLedger, ReplicationError> {
        open_fetched(self.options(disk), &self.secrets(), None, self.keys.service_certificate())
    }

    /// Starts a joining node and waits until it has all transactions.
    async fn join(&self, number: u64, opened: OpenedLedger, opener: Option<Arc<dyn SecretOpener>>) -> Replica {
        let node = GroupNode { secret_opener: opener, ..node(number, &self.connections, Participation::Joins) };
        let secrets = opened.secrets();
        let joined = opened.start_in_group(node, secrets, self.keys.signer()).await.unwrap();
        self.connections.nodes.lock().unwrap().insert(name(number), joined.clone());
        self.first.add_learner(&name(number)).await.unwrap();
        self.wait_for(&joined).await;
        joined
    }

    /// Waits until `joined` has all transactions. Snapshot evidence may still be committed afterwards.
    async fn wait_for(&self, joined: &Replica) {
        let equal = async {
            while joined.committed().root != self.first.committed().root {
                sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(Duration::from_secs(30), equal).await.unwrap();
    }
}

/// Returns the names and contents of the `.committed` files in a directory.
fn files(disk: &SimDisk, directory: &str) -> BTreeMap<String, Vec<u8>> {
    let names = disk.list(Path::new(directory)).unwrap().into_iter().filter(|name| name.ends_with(".committed"));
    names.map(|name| (name.clone(), disk.read(&Path::new(directory).join(name)).unwrap())).collect()
}

fn damage(disk: &SimDisk, file: &Path) {
    let mut opened = disk.open(file).unwrap();
    let mut byte = [0];
    opened.read_at(2000, &mut byte).unwrap();
    opened.write_at(2000, &[byte[0] ^ 1]).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn joining_node_starts_from_fetched_files() {
    let service = Service::start().await;
    let disk = new_disk();
    let progress = service.fetch(&disk, &[1]).await.unwrap();
    let fetched = files(&disk, LEDGER);
    assert_eq!(fetched, files(&service.disk, LEDGER));
    assert_eq!((progress.len(), progress.last().map(|last| last.fetched == last.total)), (fetched.len(), Some(true)));
    let opened = service.open(&disk).unwrap();
    assert!(opened.snapshot().is_some(), "only the transactions after the snapshot are replayed");
    let joined = service.join(2, opened, None).await;

    // The joined node continues as a voter, and writes the same chunk files and snapshots.
    service.first.set_voters(&BTreeSet::from([name(1), name(2)])).await.unwrap();
    service.write(60).await;
    service.first.wait_for_snapshots().await;
    service.write(20).await;
    service.wait_for(&joined).await;
    assert_eq!(files(&disk, LEDGER), files(&service.disk, LEDGER));
    joined.wait_for_snapshots().await;
    let copied = files(&disk, SNAPSHOTS);
    let taken = files(&service.disk, SNAPSHOTS);
    assert!(copied.len() >= 2 && copied.iter().all(|(name, bytes)| taken.get(name) == Some(bytes)), "{}", copied.len());
    assert_eq!(joined.snapshot_status().failures, 0);
}

/// The leader has purged the log entries for its complete chunks, so it sends a Raft snapshot that points to its last
/// chunk.
#[tokio::test(flavor = "multi_thread")]
async fn node_without_files_fetches_them_after_joining() {
    let service = Service::start().await;
    let disk = new_disk();
    let joined = service.join(2, service.open(&disk).unwrap(), None).await;
    assert_eq!(files(&disk, LEDGER), files(&service.disk, LEDGER));
    joined.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_transfer_resumes() {
    let service = Service::start().await;
    let disk = new_disk();
    let total = files(&service.disk, LEDGER).len();
    service.connections.fails_at.store(service.connections.sent.load(Relaxed) + 3, Relaxed);
    let progress = service.fetch(&disk, &[1]).await.unwrap();
    assert_eq!(progress.len(), total);
    // Delete the last chunk file and fetch the ledger again. Only that file is downloaded, because the complete files
    // are reused.
    let start = |name: &String| name.parse::<ChunkName>().unwrap().start;
    let last = files(&disk, LEDGER).into_keys().max_by_key(start).unwrap();
    disk.remove(&Path::new(LEDGER).join(&last)).unwrap();
    assert_eq!(service.fetch(&disk, &[1]).await.unwrap().len(), 1);
    assert_eq!(files(&disk, LEDGER).len(), total);
}

#[tokio::test(flavor = "multi_thread")]
async fn modified_chunk_file_is_detected_before_startup() {
    let service = Service::start().await;
    let name = files(&service.disk, LEDGER).into_keys().next().unwrap();
    let disk = new_disk();
    service.fetch(&disk, &[1]).await.unwrap();
    // Without a snapshot, all transactions are replayed.
    for snapshot in files(&disk, SNAPSHOTS).into_keys() {
        disk.remove(&Path::new(SNAPSHOTS).join(snapshot)).unwrap();
    }
    service.open(&disk).map(|_| ()).unwrap();
    damage(&disk, &Path::new(LEDGER).join(&name));
    let why = service.open(&disk).map(|_| ()).unwrap_err();
    assert!(why.to_string().contains(&name), "{why}");
}

#[tokio::test(flavor = "multi_thread")]
async fn lagging_node_never_applies_modified_chunk_file() {
    let service = Service::start().await;
    let name_of_chunk = files(&service.disk, LEDGER).into_keys().next().unwrap();
    let original = files(&service.disk, LEDGER);
    let path = Path::new(LEDGER).join(&name_of_chunk);
    damage(&service.disk, &path);
    let disk = new_disk();
    let opened = service.open(&disk).unwrap();
    let node = node(2, &service.connections, Participation::Joins);
    let secrets = opened.secrets();
    let joined = opened.start_in_group(node, secrets, service.keys.signer()).await.unwrap();
    service.connections.nodes.lock().unwrap().insert(name(2), joined.clone());
    service.first.add_learner(&name(2)).await.unwrap();
    sleep(Duration::from_secs(2)).await;
    assert!(files(&disk, LEDGER).is_empty());
    // Undo the damage to the first node's chunk file, after which the joining node can fetch it and catch up.
    service.disk.open(&path).unwrap().write_at(0, &original[&name_of_chunk]).unwrap();
    service.wait_for(&joined).await;
    assert_eq!(files(&disk, LEDGER), original);
}

#[tokio::test(flavor = "multi_thread")]
async fn lagging_node_refetches_modified_chunk_from_another_node() {
    let service = Service::start().await;
    let second = service.join(2, service.open(&new_disk()).unwrap(), None).await;
    // Write more, so that the membership at the end of the last chunk includes the second node.
    service.write(60).await;
    service.wait_for(&second).await;
    let first = files(&service.disk, LEDGER).into_keys().next().unwrap();
    damage(&service.disk, &Path::new(LEDGER).join(&first));
    let disk = new_disk();
    service.join(3, service.open(&disk).unwrap(), None).await;
    assert_ne!(files(&disk, LEDGER)[&first], files(&service.disk, LEDGER)[&first]);
}

/// A deposed leader has signed transactions that were never committed, and another node's host serves them as a chunk.
/// The transactions are authentic, but their Merkle root differs from the current leader's.
#[tokio::test(flavor = "multi_thread")]
async fn uncommitted_transactions_in_chunk_stop_joining_node() {
    // Disable snapshots, because their evidence transactions would interleave with the test's transactions.
    let service = Service::start_with(None).await;
    let ending = |replica: &Replica, key| write(replica.committed().state.clone(), key, b"value").with_chunk_after();
    service.first.submit(ending(&service.first, "last common one")).await.unwrap();

    // A clone of the node orders a different transaction, in its own view and under the same ledger secret.
    let copy = service.disk.copy();
    let opened = open(service.options(&copy), &service.secrets(), &[]).unwrap();
    failpoints::enable(Failpoint::LedgerSecretReused);
    let other = opened.start(service.secrets(), service.keys.signer()).await.unwrap();
    failpoints::enable(None);
    other.submit(ending(&other, "never committed")).await.unwrap();
    other.stop().await.unwrap();
    service.first.submit(ending(&service.first, "committed")).await.unwrap();
    let forged = files(&copy, LEDGER);
    let committed = files(&service.disk, LEDGER);
    let last = committed.keys().max_by_key(|name| name.parse::<ChunkName>().unwrap().start).unwrap();
    assert_ne!(forged[last], committed[last]);
    let path = Path::new(LEDGER).join(last);
    service.disk.remove(&path).unwrap();
    service.disk.create_new(&path).unwrap().append(&forged[last]).unwrap();

    let disk = new_disk();
    service.fetch(&disk, &[1]).await.unwrap();
    let opened = service.open(&disk).unwrap();
    let secrets = opened.secrets();
    let node = node(2, &service.connections, Participation::Joins);
    let joined = opened.start_in_group(node, secrets, service.keys.signer()).await.unwrap();
    service.connections.nodes.lock().unwrap().insert(name(2), joined.clone());
    service.first.add_learner(&name(2)).await.unwrap();
    let why = timeout(Duration::from_secs(20), joined.stopped()).await.unwrap().unwrap_err();
    assert!(why.contains("differ from the primary's"), "{why}");
}

#[tokio::test(flavor = "multi_thread")]
async fn ledger_from_another_service_is_rejected() {
    let service = Service::start().await;
    let other = Keys::new();
    let disk = new_disk();
    service.fetch(&disk, &[1]).await.unwrap();
    let opened = open_fetched(service.options(&disk), &service.secrets(), None, other.service_certificate());
    let why = opened.map(|_| ()).unwrap_err();
    assert!(matches!(why, ReplicationError::JoinsOtherService { .. }), "{why}");
}

#[tokio::test(flavor = "multi_thread")]
async fn directories_of_previous_node_are_rejected() {
    let service = Service::start().await;
    let disk = new_disk();
    service.fetch(&disk, &[1]).await.unwrap();
    service.open(&disk).map(|_| ()).unwrap();
    let joined = service.join(2, service.open(&disk).unwrap(), None).await;
    let before = joined.committed().root;
    service.write(1).await;
    // Wait for the write to replicate, because until then the joined node's Raft log may be empty.
    while joined.committed().root == before {
        sleep(Duration::from_millis(10)).await;
    }
    joined.stop().await.unwrap();
    let why = service.open(&disk).map(|_| ()).unwrap_err();
    assert!(matches!(why, ReplicationError::Occupied { .. }), "{why}");
}

/// Submits a transaction that raises the format level if possible. Returns whether the level rose.
async fn raise(service: &Service) -> bool {
    let mut tx = Tx::new(service.first.committed().state.clone());
    let rises = raise_format(&mut tx);
    service.first.submit(PendingTransaction::new(tx, [0; 32])).await.unwrap();
    rises
}

async fn record(service: &Service, number: u64, json: &str) {
    let mut tx = Tx::new(service.first.committed().state.clone());
    // The test has signing keys only for the first node, so find that node's record, which was written at genesis, and
    // give it the next format level.
    let genesis = tx.entries(tables::NODES_INFO).into_iter().map(|(id, _)| id).next().unwrap();
    tx.put(tables::NODES_INFO, genesis, r#"{"status":"Trusted","format_level":10}"#);
    tx.put(tables::NODES_INFO, name(number), json.to_owned());
    service.first.submit(PendingTransaction::new(tx, [0; 32])).await.unwrap();
}

/// The first node runs the next cgs version, and the other nodes run the current version.
#[tokio::test]
async fn new_format_waits_until_last_old_node_is_retired() {
    failpoints::enable(Failpoint::NextRelease);
    let service = Service::start_with(None).await;
    failpoints::enable(None);
    let old = service.join(2, service.open(&new_disk()).unwrap(), None).await;
    record(&service, 2, r#"{"status":"Trusted"}"#).await;
    failpoints::enable(Failpoint::NextRelease);
    assert!(!raise(&service).await);
    service.wait_for(&old).await;
    record(&service, 2, r#"{"status":"Retired"}"#).await;
    assert!(raise(&service).await);
    failpoints::enable(None);
    assert_eq!(format_level(&service.first.committed().state), 10);
    // An old node that is still following stops, and nodes running the old version can no longer join or start.
    let why = timeout(Duration::from_secs(20), old.stopped()).await.unwrap().unwrap_err();
    assert!(why.contains("Install a newer version"), "{why}");
    service.write(60).await;
    let disk = new_disk();
    service.fetch(&disk, &[1]).await.unwrap();
    let why = service.open(&disk).map(|_| ()).unwrap_err();
    assert!(matches!(why, ReplicationError::NewerFormat { level: 10, supported: 9 }), "{why}");
}

/// Submits a rekey whose secret is sent only to `node`.
async fn rekey(service: &Service, node: &str, key: &str) -> u64 {
    let next = AesKey::generate().unwrap();
    let encrypted = STANDARD.encode(wrap::rsa_oaep_encrypt(key, next.as_bytes()).unwrap());
    let sent = serde_json::json!({ node: [{ "encrypted_secret": encrypted, "version": null }] });
    let mut tx = Tx::new(service.first.committed().state.clone());
    put_record(&mut tx, service.secrets().latest().unwrap(), &next, None);
    tx.put(tables::ENCRYPTED_LEDGER_SECRETS, UNIT_KEY.to_vec(), sent.to_string());
    service.first.submit(PendingTransaction::new(tx, [0; 32]).with_next_secret(next)).await.unwrap().seqno
}

#[tokio::test(flavor = "multi_thread")]
async fn trusted_node_follows_rekeys() {
    let service = Service::start().await;
    let given = service.secrets();
    let (public, private) = wrap::generate_rsa_pair().unwrap();
    let opener: Arc<dyn SecretOpener> = Arc::new(Opener { node: name(2), key: private.to_string() });
    // The joining node encounters three rekeys: one in the chunk files that it fetches, one in the leader's Raft log,
    // and one after it has joined.
    rekey(&service, &name(2), &public).await;
    service.write(60).await;
    let disk = new_disk();
    service.fetch(&disk, &[1]).await.unwrap();
    rekey(&service, &name(2), &public).await;
    let service_certificate = service.keys.service_certificate();
    let opened = open_fetched(service.options(&disk), &given, Some(opener.clone()), service_certificate).unwrap();
    let joined = service.join(2, opened, Some(opener)).await;
    let last = rekey(&service, &name(2), &public).await;
    service.write(3).await;
    service.wait_for(&joined).await;
    let versions = |replica: &Replica| replica.secrets().iter().map(|secret| secret.version()).collect::<Vec<_>>();
    assert_eq!(versions(&joined), versions(&service.first));
    assert_eq!(versions(&joined).last(), Some(&(last + 1)));

    // A rekey that omits the joined node stops it, because it must not continue without being able to decrypt the
    // entries.
    rekey(&service, &name(3), &public).await;
    service.write(3).await;
    let why = timeout(Duration::from_secs(20), joined.stopped()).await.unwrap().unwrap_err();
    assert!(why.contains("ledger secret"), "{why}");
}

#[tokio::test(flavor = "multi_thread")]
async fn d89_leader_drops_a_secret_from_another_copy() {
    let service = Service::start_with(None).await;
    let disk = new_disk();
    service.fetch(&disk, &[1]).await.unwrap();
    let mut secrets = service.secrets();
    let foreign = AesKey::generate().unwrap();
    secrets.push(service.first.committed().state.tx_id().seqno + 1, foreign.clone()).unwrap();
    let opened = open_fetched(service.options(&disk), &secrets, None, service.keys.service_certificate());
    let joined = service.join(2, opened.unwrap(), None).await;
    service.first.set_voters(&BTreeSet::from([name(1), name(2)])).await.unwrap();
    service.first.hand_over(&name(2)).await.unwrap();

    let written = async {
        while joined.submit(write(joined.committed().state.clone(), "key", b"value")).await.is_err() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(Duration::from_secs(30), written).await.unwrap();
    assert!(!joined.secrets().contains(&foreign));
    service.wait_for(&joined).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn d89_member_ignores_a_snapshot_without_evidence() {
    let service = Service::start_with(Some(1_000_000)).await;
    let last = write(service.first.committed().state.clone(), "key", b"value").with_snapshot();
    service.first.submit(last).await.unwrap();
    let taken = service.first.wait_for_snapshots().await.last.unwrap();
    let disk = new_disk();
    service.fetch(&disk, &[1]).await.unwrap();
    drop(service.open(&disk).unwrap());
    service.first.stop().await.unwrap();
    if !disk.exists(Path::new(SNAPSHOTS)).unwrap() {
        disk.create_dir(Path::new(SNAPSHOTS)).unwrap();
    }
    let (name, bytes) = files(&service.disk, SNAPSHOTS).pop_last().unwrap();
    disk.create_new(&Path::new(SNAPSHOTS).join(name)).unwrap().append(&bytes).unwrap();

    // Both disks have the same complete chunks, but only the first node's Raft log has the evidence.
    for (disk, expected) in [(&service.disk, Some(taken.seqno)), (&disk, None)] {
        let opened = open_member(service.options(disk), &service.secrets(), &[], None).unwrap();
        assert_eq!(opened.snapshot().map(|snapshot| snapshot.seqno), expected);
    }
}
