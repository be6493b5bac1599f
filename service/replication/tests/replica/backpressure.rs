//! Tests with many writers on a stalled disk. Requests over the queue limit fail immediately, queued requests commit
//! once the disk recovers, and requests from disconnected clients are dropped.

use std::{
    path::Path,
    sync::{Arc, Condvar, Mutex},
    time::{Duration, Instant},
};

use disk::{Disk, DiskFile, Lock, Result, SimDisk};
use kv::{Tx, TxId};
use replication::{Background, PENDING, PendingTransaction, Replica, SlotPurpose, SubmitError};
use tokio::{task::JoinSet, time::timeout};

use crate::common::{Keys, has, write};

const TIMEOUT: Duration = Duration::from_secs(60);
/// Large enough for its batch to be written on the log thread, if there is one.
static FIRST_VALUE: [u8; 16 << 10] = [7; _];

/// A disk whose file syncs can be blocked.
#[derive(Clone)]
struct StallingDisk {
    disk: SimDisk,
    gate: Arc<Gate>,
}

#[derive(Default)]
struct Gate {
    /// Whether file syncs are currently blocked, and the number of syncs that are waiting.
    state: Mutex<(bool, usize)>,
    changed: Condvar,
}

impl Gate {
    fn set(&self, closed: bool) {
        self.state.lock().unwrap().0 = closed;
        self.changed.notify_all();
    }

    fn pass(&self) {
        let mut state = self.state.lock().unwrap();
        state.1 += 1;
        self.changed.notify_all();
        let mut state = self.changed.wait_while(state, |(closed, _)| *closed).unwrap();
        state.1 -= 1;
    }

    /// Blocks until at least one sync is waiting at the gate.
    fn wait_for_sync(&self) {
        let state = self.state.lock().unwrap();
        let (_state, late) = self.changed.wait_timeout_while(state, TIMEOUT, |(_, waiting)| *waiting == 0).unwrap();
        assert!(!late.timed_out(), "nothing is synced");
    }
}

struct StallingFile {
    file: Box<dyn DiskFile>,
    gate: Arc<Gate>,
}

impl StallingDisk {
    fn file(&self, file: Box<dyn DiskFile>) -> Box<dyn DiskFile> {
        Box::new(StallingFile { file, gate: self.gate.clone() })
    }
}

impl Disk for StallingDisk {
    fn create_new(&self, path: &Path) -> Result<Box<dyn DiskFile>> {
        Ok(self.file(self.disk.create_new(path)?))
    }
    fn open(&self, path: &Path) -> Result<Box<dyn DiskFile>> {
        Ok(self.file(self.disk.open(path)?))
    }
    fn open_read(&self, path: &Path) -> Result<Box<dyn DiskFile>> {
        self.disk.open_read(path)
    }
    fn read(&self, path: &Path) -> Result<Vec<u8>> {
        self.disk.read(path)
    }
    fn exists(&self, path: &Path) -> Result<bool> {
        self.disk.exists(path)
    }
    fn list(&self, dir: &Path) -> Result<Vec<String>> {
        self.disk.list(dir)
    }
    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        self.disk.rename(from, to)
    }
    fn remove(&self, path: &Path) -> Result<()> {
        self.disk.remove(path)
    }
    fn create_dir(&self, path: &Path) -> Result<()> {
        self.disk.create_dir(path)
    }
    fn sync_dir(&self, dir: &Path, what: &'static str) -> Result<()> {
        self.disk.sync_dir(dir, what)
    }
    fn lock(&self, path: &Path) -> Result<Lock> {
        self.disk.lock(path)
    }
}

impl DiskFile for StallingFile {
    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> Result<()> {
        self.file.write_at(offset, bytes)
    }
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<()> {
        self.file.read_at(offset, buffer)
    }
    fn len(&self) -> Result<u64> {
        self.file.len()
    }
    fn set_len(&mut self, len: u64) -> Result<()> {
        self.file.set_len(len)
    }
    fn sync_data(&mut self, what: &'static str) -> Result<()> {
        self.gate.pass();
        self.file.sync_data(what)
    }
    fn sync_all(&mut self, what: &'static str) -> Result<()> {
        self.gate.pass();
        self.file.sync_all(what)
    }
}

/// Starts a service whose disk stalls while the first transaction is being written.
async fn start_stalled_service(
    background: Background,
) -> (Arc<Gate>, Replica, tokio::task::JoinHandle<std::result::Result<TxId, SubmitError>>) {
    let disk = StallingDisk { disk: SimDisk::new(), gate: Arc::default() };
    disk.create_dir(Path::new("/node")).unwrap();
    let gate = disk.gate.clone();
    let mut keys = Keys::new();
    keys.background = background;
    let replica = keys.start(Arc::new(disk), "/node", 64 << 20).await.unwrap();
    gate.set(true);
    let first = submit(&replica, write(replica.state(), "first", &FIRST_VALUE));
    let waits = gate.clone();
    tokio::task::spawn_blocking(move || waits.wait_for_sync()).await.unwrap();
    (gate, replica, first)
}

fn small_write(replica: &Replica, key: &str) -> PendingTransaction {
    write(replica.committed().state.clone(), key, &[7; 512])
}

fn large(replica: &Replica) -> PendingTransaction {
    let mut tx = Tx::new(replica.committed().state.clone());
    tx.put("public:test.large", "k", vec![0; 3 << 20]);
    PendingTransaction::new(tx, [0; 32])
}

fn submit(
    replica: &Replica,
    transaction: PendingTransaction,
) -> tokio::task::JoinHandle<std::result::Result<TxId, SubmitError>> {
    let replica = replica.clone();
    tokio::spawn(async move { replica.submit(transaction).await })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_over_queue_limit_fail_immediately_and_others_commit() {
    const MAX_WAITING: usize = PENDING.slots;
    const WRITERS: usize = MAX_WAITING + 2000;
    let (gate, replica, first) = start_stalled_service(Background::Inline).await;
    let mut writers = JoinSet::new();
    for number in 0..WRITERS {
        let (replica, transaction) = (replica.clone(), small_write(&replica, &number.to_string()));
        writers.spawn(async move { (number, replica.submit(transaction).await) });
    }
    let asked = Instant::now();
    for _ in 0..WRITERS - MAX_WAITING {
        let (number, refused) = timeout(TIMEOUT, writers.join_next()).await.unwrap().unwrap().unwrap();
        assert!(
            matches!(refused, Err(SubmitError::Busy { waiting }) if waiting == MAX_WAITING),
            "{number}: {refused:?}"
        );
    }
    println!("{} writers were refused within {:?}", WRITERS - MAX_WAITING, asked.elapsed());
    // Although the queue is full, a transaction with precedence and an exclusive slot request still fit into the
    // capacity reserved for governance. Reads are not affected either.
    let urgent = submit(&replica, small_write(&replica, "urgent").with_precedence());
    let holding = {
        let replica = replica.clone();
        tokio::spawn(async move { replica.exclusive_slot(SlotPurpose::Governance, TIMEOUT).await.map(drop) })
    };
    assert!(!has(&replica.committed().state, "first", &FIRST_VALUE, TxId::default()));
    assert!(!first.is_finished() && !urgent.is_finished() && !holding.is_finished());
    gate.set(false);
    timeout(TIMEOUT, first).await.unwrap().unwrap().unwrap();
    let mut written = 0;
    while let Some(done) = timeout(TIMEOUT, writers.join_next()).await.unwrap() {
        let (number, tx_id) = done.unwrap();
        assert!(has(&replica.committed().state, &number.to_string(), &[7; 512], tx_id.unwrap()), "{number}");
        written += 1;
    }
    assert_eq!(written, MAX_WAITING);
    timeout(TIMEOUT, urgent).await.unwrap().unwrap().unwrap();
    timeout(TIMEOUT, holding).await.unwrap().unwrap().unwrap();
    // The rejected transactions had no effect, and the queue has capacity again.
    assert_eq!(replica.committed().state.len("public:test.values"), MAX_WAITING + 2);
    timeout(TIMEOUT, replica.submit(small_write(&replica, "again"))).await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queued_transactions_are_bounded_by_memory() {
    let (gate, replica, first) = start_stalled_service(Background::Inline).await;
    let mut waiting = JoinSet::new();
    let mut refused = 0;
    for _ in 0..60 {
        let (replica, transaction) = (replica.clone(), large(&replica));
        waiting.spawn(async move { replica.submit(transaction).await });
    }
    let most = PENDING.bytes as usize / (6 << 20);
    while refused < 60 - most {
        let answer = timeout(TIMEOUT, waiting.join_next()).await.unwrap().unwrap().unwrap();
        assert!(matches!(answer, Err(SubmitError::Busy { .. })), "{answer:?}");
        refused += 1;
    }
    gate.set(false);
    timeout(TIMEOUT, first).await.unwrap().unwrap().unwrap();
    while let Some(answer) = timeout(TIMEOUT, waiting.join_next()).await.unwrap() {
        answer.unwrap().unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transactions_of_disconnected_clients_are_dropped() {
    let (gate, replica, first) = start_stalled_service(Background::Inline).await;
    let gone = submit(&replica, small_write(&replica, "gone"));
    let stays = submit(&replica, small_write(&replica, "stays"));
    tokio::time::sleep(Duration::from_millis(50)).await;
    gone.abort();
    assert!(gone.await.is_err());
    gate.set(false);
    timeout(TIMEOUT, first).await.unwrap().unwrap().unwrap();
    timeout(TIMEOUT, stays).await.unwrap().unwrap().unwrap();
    let state = replica.committed().state.clone();
    assert!(state.get("public:test.values", b"gone").is_none() && state.get("public:test.values", b"stays").is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn d109_ordering_continues_during_a_sync_but_nothing_is_acknowledged_or_visible() {
    let (gate, replica, first) = start_stalled_service(Background::Thread).await;
    let before = replica.state();
    let mut writers = vec![first];
    for number in 0..64 {
        let key = number.to_string();
        writers.push(submit(&replica, small_write(&replica, &key)));
        // A conflict reveals how far the sequencer has come.
        loop {
            let mut stale = Tx::new(before.clone());
            stale.require_exact_base();
            stale.put("public:test.values", "stale", "stale");
            let answer = timeout(TIMEOUT, replica.submit(PendingTransaction::new(stale, [0; 32]))).await;
            let conflict = answer.unwrap().unwrap_err();
            if matches!(conflict, SubmitError::Conflict { head, .. } if head.get("test.secrets", key.as_bytes()).is_some())
            {
                break;
            }
        }
    }
    assert!(writers.iter().all(|writer| !writer.is_finished()));
    assert_eq!(replica.state().tx_id(), before.tx_id());
    gate.set(false);
    for writer in writers {
        let tx_id = timeout(TIMEOUT, writer).await.unwrap().unwrap().unwrap();
        replica.receipt(tx_id).unwrap();
    }
    // The stalled batch, the one that was signed behind it and the remainder each have one signature.
    assert_eq!(replica.state().tx_id().seqno, before.tx_id().seqno + 65 + 3);
}
