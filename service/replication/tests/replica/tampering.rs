//! Tests in which the host modifies files while the node is stopped. Startup must reject the files with an error that
//! identifies them, and must not change anything.

use std::{
    collections::BTreeMap,
    fs,
    io::Cursor,
    path::{Path, PathBuf},
    sync::Arc,
};

use crypto::AesKey;
use disk::{Disk, RealDisk, SimDisk};
use kv::{Tx, TxId};
use ledger::{
    chunk::{ChunkName, ChunkReader},
    tables,
};
use openraft::EntryPayload;
use replication::{
    PendingTransaction,
    log::{LogEntry, LogOptions, SegmentLog},
};
use tempfile::TempDir;

use crate::common::{Keys, all_writes, has, write};

const CHUNK: u64 = 8 * 1024;

/// The contents of every file and subdirectory in a directory.
type DirectoryImage = BTreeMap<PathBuf, Option<Vec<u8>>>;

struct TestLedger {
    root: TempDir,
    keys: Keys,
}

impl TestLedger {
    fn new() -> Self {
        Self { root: tempfile::tempdir().unwrap(), keys: Keys::new() }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    /// Runs a process that performs `writes` writes.
    async fn run(&mut self, writes: usize) -> Vec<(String, TxId)> {
        let directory = self.root.path().to_str().unwrap().to_owned();
        let replica = self.keys.start(Arc::new(RealDisk), &directory, CHUNK).await.unwrap();
        let mut written = Vec::new();
        for number in 0..writes {
            let key = format!("{}-{number}", replica.view());
            let transaction = write(replica.committed().state.clone(), &key, &[b'v'; 300]);
            written.push((key, replica.submit(transaction).await.unwrap()));
        }
        replica.stop().await.unwrap();
        written
    }

    fn open_error(&self) -> String {
        let directory = self.root.path().to_str().unwrap();
        self.keys.open(Arc::new(RealDisk), directory, CHUNK).map(|opened| opened.last()).unwrap_err().to_string()
    }

    /// Returns the error from opening the ledger, and checks that no file was changed.
    fn open_error_without_changes(&self) -> String {
        let before = image(self.root.path());
        let why = self.open_error();
        let after = image(self.root.path());
        let changed = before.iter().filter(|(path, bytes)| after.get(*path) != Some(bytes)).map(|(path, _)| path);
        let changed: Vec<_> = changed.chain(after.keys().filter(|path| !before.contains_key(*path))).collect();
        assert!(changed.is_empty(), "{why}\nand yet these were changed: {changed:?}");
        why
    }

    fn complete_chunks(&self) -> Vec<PathBuf> {
        let names = image(&self.path("ledger")).into_keys();
        names.filter(|name| name.extension().is_some_and(|end| end == "committed")).collect()
    }

    fn open_chunk(&self) -> PathBuf {
        let is_open = |name: &PathBuf| name.extension().is_none();
        image(&self.path("ledger")).into_keys().find(is_open).unwrap()
    }
}

fn image(directory: &Path) -> DirectoryImage {
    let mut found = DirectoryImage::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.append(&mut image(&path));
            found.insert(path, None);
        } else {
            found.insert(path.clone(), Some(fs::read(&path).unwrap()));
        }
    }
    found
}

fn restore(image: &DirectoryImage) {
    for (path, bytes) in image {
        match bytes {
            None => fs::create_dir_all(path).unwrap(),
            Some(bytes) => {
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, bytes).unwrap();
            }
        }
    }
}

/// Without the Raft log, the ledger looks complete up to the last chunk, but later acknowledged transactions are
/// missing.
#[tokio::test]
async fn missing_raft_log_is_rejected() {
    let mut ledger = TestLedger::new();
    ledger.run(30).await;
    assert!(ledger.complete_chunks().len() > 1);
    let before = image(ledger.root.path());

    fs::remove_dir_all(ledger.path("ledger.state/log")).unwrap();
    let why = ledger.open_error_without_changes();
    assert!(why.contains("ledger.state/log") && why.contains("Raft log"), "{why}");

    // A ledger without its Raft log is still rejected if the checkpoint and the open chunk file are removed too.
    fs::remove_file(ledger.path("ledger.state/covered")).unwrap();
    assert!(ledger.open_error_without_changes().contains("Raft log"));
    fs::remove_file(ledger.open_chunk()).unwrap();
    assert!(ledger.open_error_without_changes().contains("Raft log"));

    restore(&before);
    fs::remove_dir_all(ledger.path("ledger.state/log")).unwrap();
    fs::create_dir(ledger.path("ledger.state/log")).unwrap();
    assert!(ledger.open_error_without_changes().contains("Raft log"));
    // An unfinished segment file does not count as a Raft log.
    fs::write(ledger.path("ledger.state/log/segment-0000000000000001.log.new"), b"").unwrap();
    assert!(ledger.open_error_without_changes().contains("Raft log"));
}

/// Transactions in complete chunk files must not remain in memory or in the Raft log.
#[tokio::test]
async fn complete_chunks_are_purged_from_the_raft_log() {
    let mut ledger = TestLedger::new();
    ledger.run(150).await;
    assert!(ledger.complete_chunks().len() > 10);
    let options = LogOptions::new([9; 32]);
    let log = SegmentLog::read(Arc::new(RealDisk), ledger.path("ledger.state/log"), &options).unwrap().unwrap();
    let batch = |entry: LogEntry| {
        if let EntryPayload::Normal(batch) = entry.payload { batch.0.len() as u64 } else { 0 }
    };
    let kept: u64 = log.entries().map(batch).sum();
    assert!(kept < 2 * CHUNK, "{kept} bytes");
}

/// Modifies the last durable frame. Judging by the Raft log alone, this looks like a write interrupted by a crash, but
/// the chunk files contain the acknowledged transactions. Opening changes no files, so the original byte can be
/// restored.
#[tokio::test]
async fn modified_last_frame_is_rejected_without_changes() {
    let mut ledger = TestLedger::new();
    let written = ledger.run(3).await;
    let segments = image(&ledger.path("ledger.state/log")).into_keys();
    let last = segments.max().unwrap();
    let good = fs::read(&last).unwrap();
    let end = good.iter().rposition(|byte| *byte != 0).unwrap();
    for back in [0, 10, 400, 1500] {
        let mut changed = good.clone();
        changed[end - back] ^= 1;
        fs::write(&last, changed).unwrap();
        ledger.open_error_without_changes();
    }
    fs::write(&last, good).unwrap();
    let directory = ledger.root.path().to_str().unwrap();
    let opened = ledger.keys.open(Arc::new(RealDisk), directory, CHUNK).unwrap();
    assert!(written.iter().all(|(key, tx_id)| has(opened.state(), key, &[b'v'; 300], *tx_id)));
}

/// An older Raft log combined with newer chunk files must be rejected, because the log is missing later transactions.
#[tokio::test]
async fn rollback_of_raft_log_alone_is_rejected() {
    let mut ledger = TestLedger::new();
    ledger.run(10).await;
    let yesterday = image(&ledger.path("ledger.state/log"));
    ledger.run(41).await;
    fs::remove_dir_all(ledger.path("ledger.state/log")).unwrap();
    restore(&yesterday);
    // Opening fails because the open chunk is newer than the restored Raft log. It still fails once the open chunk is
    // removed, because the complete chunks are newer too.
    ledger.open_error();
    fs::remove_file(ledger.open_chunk()).unwrap();
    let why = ledger.open_error();
    assert!(why.contains("covered") && why.contains("Raft log"), "{why}");
}

#[tokio::test]
async fn missing_and_foreign_chunks_are_rejected_by_name() {
    let mut ledger = TestLedger::new();
    ledger.run(40).await;
    let before = image(ledger.root.path());
    let chunks = ledger.complete_chunks();
    let last = chunks.iter().max_by_key(|path| fs::metadata(path).unwrap().modified().unwrap()).unwrap();

    fs::remove_dir_all(ledger.path("ledger")).unwrap();
    assert!(ledger.open_error_without_changes().contains("complete chunk files end at seqno 0"));
    restore(&before);

    fs::rename(last, last.with_extension("committed.ignored")).unwrap();
    let why = ledger.open_error_without_changes();
    assert!(why.contains("chunk"), "{why}");
    fs::rename(last.with_extension("committed.ignored"), last).unwrap();

    // Nodes never create a chunk file whose name has an end seqno but no `.committed` suffix.
    fs::rename(last, last.with_extension("")).unwrap();
    let why = ledger.open_error_without_changes();
    assert!(why.contains(last.with_extension("").file_name().unwrap().to_str().unwrap()), "{why}");
}

/// Only starting a ledger writes to it. Opening writes nothing, whether the crash occurred before or after a chunk was
/// completed.
#[tokio::test]
async fn opening_a_ledger_does_not_change_it() {
    let mut interrupted = 0;
    for operations in 0..120 {
        let disk = SimDisk::new();
        let mut keys = Keys::new();
        disk.create_dir(Path::new("/node")).unwrap();
        disk.fail_after(operations);
        let Ok(replica) = keys.start(Arc::new(disk.clone()), "/node", CHUNK).await else {
            continue;
        };
        for number in 0..10 {
            let transaction = write(replica.committed().state.clone(), &number.to_string(), &[b'v'; 300]);
            if replica.submit(transaction).await.is_err() {
                break;
            }
        }
        let _ = replica.stop().await;
        let disk = disk.restart();
        let before = ledger_files(&disk);
        let opened = keys.open(Arc::new(disk.clone()), "/node", CHUNK).unwrap();
        assert!(ledger_files(&disk) == before, "after {operations} operations");
        drop(opened);
        keys.start(Arc::new(disk.clone()), "/node", CHUNK).await.unwrap().stop().await.unwrap();
        interrupted += usize::from(ledger_files(&disk).len() > before.len());
    }
    assert!(interrupted > 0, "no start had a chunk to complete, so this says nothing");
}

fn ledger_files(disk: &SimDisk) -> Vec<(String, Vec<u8>)> {
    let ledger = Path::new("/node/ledger");
    let names = disk.list(ledger).unwrap().into_iter();
    names.map(|name| (name.clone(), disk.read(&ledger.join(name)).unwrap())).collect()
}

#[tokio::test]
async fn open_chunk_is_rebuilt_only_on_start() {
    let mut ledger = TestLedger::new();
    let written = ledger.run(30).await;
    fs::remove_file(ledger.open_chunk()).unwrap();
    let before = image(&ledger.path("ledger"));
    let directory = ledger.root.path().to_str().unwrap();
    let opened = ledger.keys.open(Arc::new(RealDisk), directory, CHUNK).unwrap();
    assert!(written.iter().all(|(key, tx_id)| has(opened.state(), key, &[b'v'; 300], *tx_id)));
    drop(opened);
    assert!(image(&ledger.path("ledger")) == before, "the ledger was touched by reading it");
}

/// The host swaps two ledger entries on disk while the node is running. Both entries are authentic and have the same
/// length, so only the Merkle tree can tell that they were swapped.
#[tokio::test]
async fn swapped_entry_is_detected_at_runtime() {
    let mut ledger = TestLedger::new();
    let directory = ledger.root.path().to_str().unwrap().to_owned();
    let replica = ledger.keys.start(Arc::new(RealDisk), &directory, 1 << 20).await.unwrap();
    let mut written = Vec::new();
    for value in ["old", "new"] {
        let mut tx = Tx::new(replica.committed().state.clone());
        tx.put(tables::PROPOSALS_INFO, "p", value);
        written.push(replica.submit(PendingTransaction::new(tx, [0; 32])).await.unwrap());
    }
    let values = || all_writes(&replica, tables::PROPOSALS_INFO, b"p");
    let found: Vec<_> = values().unwrap().into_iter().map(|(seqno, value)| (seqno, value.unwrap())).collect();
    assert_eq!(found, [(written[0].seqno, "old".into()), (written[1].seqno, "new".into())]);
    replica.receipt(written[1]).unwrap();

    let chunk = ledger.open_chunk();
    let mut bytes = fs::read(&chunk).unwrap();
    let mut reader = ChunkReader::open(ChunkName::open(1), Cursor::new(bytes.clone())).unwrap();
    let entries: Vec<_> = std::iter::from_fn(|| reader.next_entry().unwrap()).collect();
    let entry = |tx_id: TxId| &entries[tx_id.seqno as usize - 1];
    let old = entry(written[0]);
    let new = entry(written[1]);
    assert_eq!(old.bytes.len(), new.bytes.len());
    bytes[new.offset as usize..][..old.bytes.len()].copy_from_slice(&old.bytes);
    fs::write(&chunk, bytes).unwrap();
    let why = values().unwrap_err().to_string();
    assert!(why.contains(&format!("transaction {} was modified", written[1].seqno)), "{why}");
    assert!(replica.receipt(written[1]).is_err());
    replica.stop().await.unwrap();
}

/// A killed process may have created a directory without syncing its parent, so the next startup must sync it.
#[tokio::test]
async fn existing_directories_become_durable() {
    for seed in 0..40 {
        let disk = SimDisk::new();
        let mut keys = Keys::new();
        disk.create_dir(Path::new("/node")).unwrap();
        disk.sync_dir(Path::new("/"), "test").unwrap();
        for name in ["/node/ledger", "/node/ledger.state"] {
            disk.create_dir(Path::new(name)).unwrap();
        }
        let replica = keys.start(Arc::new(disk.clone()), "/node", CHUNK).await.unwrap();
        for number in 0..10 {
            let transaction = write(replica.committed().state.clone(), &number.to_string(), &[b'v'; 300]);
            replica.submit(transaction).await.unwrap();
        }
        let last = replica.committed().state.tx_id();
        replica.stop().await.unwrap();
        let opened = keys.open(Arc::new(disk.crash(seed)), "/node", CHUNK).unwrap();
        assert_eq!(opened.last(), last, "seed {seed}");
    }
}

/// The first process is killed, and the second loses power after storing its first ledger secret. The Raft log must
/// exist by then, because a ledger that has secrets never starts without its log.
#[tokio::test]
async fn raft_log_is_durable_before_first_secret() {
    for operations in 0..30 {
        let disk = SimDisk::new();
        let mut keys = Keys::new();
        disk.create_dir(Path::new("/node")).unwrap();
        disk.sync_dir(Path::new("/"), "test").unwrap();
        let disk = disk.restart();
        disk.fail_after(operations);
        let _ = keys.start(Arc::new(disk.clone()), "/node", CHUNK).await;
        let disk = disk.restart();
        drop(keys.open(Arc::new(disk.clone()), "/node", CHUNK).unwrap());
        if keys.secrets.latest().is_none() {
            keys.secrets.push(1, AesKey::generate().unwrap()).unwrap();
        }
        for seed in 0..20 {
            let left = Arc::new(disk.copy().crash(seed));
            let opened = keys.open(left, "/node", CHUNK).map(|_| ());
            assert!(opened.is_ok(), "killed before operation {operations}, seed {seed}: {opened:?}");
        }
    }
}
