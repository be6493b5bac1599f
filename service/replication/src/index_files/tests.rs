use std::path::Path;

use disk::{DiskFault, SimDisk};
use kv::{State, Tx, TxId};
use ledger::{chunk::ChunkName, entry::Domains, secrets::LedgerSecrets, tables};

use super::*;
use crate::{
    CommittedState, HistoryRange, ScanOrder, SnapshotStatus,
    history_index::{EntryTable, HistoryIndex, IndexStatus, SigningTime},
    history_queries::{HistoryReader, QueryError},
    sealer::{BatchContent, OrderedTransaction, Sealer, tests::signer},
    store::{EntryReader, LedgerStore},
};

const INDEX: &str = "/index";

const LEDGER: &str = "/ledger";

/// A ledger on a simulated disk that contains only complete chunks.
#[derive(Clone)]
struct TestLedger {
    disk: SimDisk,
    history: HistoryIndex,
    state: State,
    secrets: LedgerSecrets,
}

impl TestLedger {
    fn new(chunks: usize) -> Self {
        let disk = SimDisk::new();
        disk.create_dir(Path::new(LEDGER)).unwrap();
        disk.sync_dir(Path::new("/"), "test").unwrap();
        let secrets = LedgerSecrets::from_keys([(1, crypto::AesKey::generate().unwrap())]).unwrap();
        let mut ledger = Self { disk, history: HistoryIndex::default(), state: State::default(), secrets };
        ledger.grow(chunks, b"a");
        ledger
    }

    /// Copies the ledger so that the copy can diverge from the original.
    fn fork(&self) -> Self {
        Self { disk: self.disk.copy(), ..self.clone() }
    }

    /// Appends complete chunks of three batches each.
    fn grow(&mut self, chunks: usize, value: &[u8]) {
        let mut store = LedgerStore::open(Arc::new(self.disk.clone()), LEDGER.into(), &self.secrets).unwrap();
        store.write_rebuilt().unwrap();
        let tree = self.history.tree().clone();
        let mut sealer = Sealer::new(Arc::new(signer()), tree, self.history.last_signature(), u64::MAX, 0);
        for batch in 0..3 * chunks {
            self.batch(&mut sealer, &mut store, batch % 3 == 2, value);
        }
    }

    fn batch(&mut self, sealer: &mut Sealer, store: &mut LedgerStore, ends_chunk: bool, value: &[u8]) {
        let first = TxId::new(2, self.state.tx_id().seqno + 1);
        let mut placed = Vec::new();
        for seqno in first.seqno..first.seqno + 3 {
            let mut tx = Tx::new(self.state.clone());
            tx.put(tables::PROPOSALS_INFO, format!("key {}", seqno % 2), value.to_vec());
            tx.put("private", "key", value.to_vec());
            let tx_id = TxId::new(2, seqno);
            let writes = tx.into_parts().1;
            self.state.apply(tx_id, &writes);
            placed.push(OrderedTransaction { tx_id, domains: Domains::from_writes(&writes), claims_digest: [0; 32] });
        }
        let sealed = sealer.seal(first, placed, ends_chunk, &mut self.state, &self.secrets).unwrap();
        let content = BatchContent::read(&sealed.batch).unwrap();
        let mut offset = store.append(first.seqno, &content.entries).unwrap();
        for (seqno, (length, leaf)) in (first.seqno..).zip(&sealed.entries) {
            self.history.append(2, offset, *leaf);
            if seqno < first.seqno + 3 {
                self.history.record_write(tables::PROPOSALS_INFO, format!("key {}", seqno % 2).as_bytes(), seqno);
            }
            offset += *length as u64;
        }
        let cose = self.state.get(tables::COSE_SIGNATURES, &kv::UNIT_KEY).unwrap();
        self.history.mark_signature(SigningTime::read(Some(&cose.value)));
        if ends_chunk {
            store.complete(self.history.last_seqno()).unwrap();
            self.history.start_chunk();
        }
    }

    fn chunks(&self) -> Vec<ChunkName> {
        LedgerStore::open(Arc::new(self.disk.clone()), LEDGER.into(), &self.secrets)
            .unwrap()
            .complete_chunks()
            .collect()
    }

    fn options(&self) -> IndexOptions {
        let disk = Arc::new(self.disk.clone());
        let directory = INDEX.into();
        IndexOptions { disk, directory, mac_key: [3; 32], background: Background::Inline }
    }

    /// Builds the replica state for a node that starts with the index `history`.
    fn shared(&self, history: HistoryIndex) -> Arc<ReplicaState> {
        let committed = CommittedState { state: self.state.clone(), root: history.tree().root() };
        Arc::new(ReplicaState::new(committed, history, self.secrets.clone(), Vec::new(), SnapshotStatus::default()))
    }

    fn entry_reader(&self) -> EntryReader {
        let store = LedgerStore::open(Arc::new(self.disk.clone()), LEDGER.into(), &self.secrets).unwrap();
        EntryReader::clone(store.reader())
    }

    fn indexer(&self, prefix: Vec<ChunkName>) -> Indexer {
        Indexer::new(&self.options(), self.entry_reader(), prefix).unwrap()
    }

    /// Returns a reader that serves historical queries from the index in `shared`.
    fn reader(&self, shared: Arc<ReplicaState>) -> HistoryReader {
        HistoryReader::new(shared, self.entry_reader(), self.indexer(Vec::new()).tables())
    }

    /// Simulates startup without a snapshot, which indexes all transactions and moves their entries to index files.
    fn write_index(&self) -> Arc<ReplicaState> {
        let shared = self.shared(self.history.clone());
        self.indexer(Vec::new()).work(&shared, &|| true);
        assert_eq!(self.index().len(), self.chunks().len());
        shared
    }

    /// Simulates startup from a snapshot taken at the end of the ledger.
    fn start(&self) -> Arc<ReplicaState> {
        let shared =
            self.shared(HistoryIndex::after_snapshot(self.history.view_history(), self.history.tree().clone()));
        self.indexer(self.chunks()).work(&shared, &|| true);
        shared
    }

    /// Asserts that startup from a snapshot produces a complete and correct index.
    #[track_caller]
    fn assert_indexed_after_start(&self) {
        let shared = self.start();
        self.assert_matches_in_memory_index(&shared);
        let found = shared.history();
        let last = self.history.last_seqno();
        assert_eq!(found.status(), IndexStatus { indexed: last, missing: 0, unreadable: false });
        assert!(found.time_of(1).unwrap().is_some());
        for key in ["key 0", "key 1", "none"] {
            let all = HistoryRange { from: 1, to: last, limit: 1000, order: ScanOrder::OldestFirst };
            let writes =
                |history: &HistoryIndex| history.writes_to(tables::PROPOSALS_INFO, key.as_bytes(), &all).unwrap();
            assert_eq!(writes(&found), writes(&self.history));
        }
    }

    /// Asserts that the index in `shared` returns the same results as a fully in-memory index.
    #[track_caller]
    fn assert_matches_in_memory_index(&self, shared: &Arc<ReplicaState>) {
        let found = self.reader(shared.clone());
        let expected = self.reader(self.shared(self.history.clone()));
        for seqno in 0..=self.history.last_seqno() + 1 {
            assert_eq!(found.locate(seqno).ok(), expected.locate(seqno).ok(), "{seqno}");
            let signatures = [&found, &expected].map(|history| history.signature_covering(seqno).unwrap());
            assert_eq!(signatures[0], signatures[1], "{seqno}");
            assert_eq!(shared.history().time_of(seqno), self.history.time_of(seqno), "{seqno}");
        }
    }

    /// Asserts that, after startup from a snapshot, the chunks before the snapshot cannot be indexed and all historical
    /// queries fail. Returns the error message.
    fn indexing_error(&self) -> String {
        let history = self.reader(self.start());
        let Err(QueryError::Unreadable(why)) = history.locate(1) else { panic!("seqno 1 was answered") };
        for seqno in 1..=self.history.last_seqno() {
            assert!(history.locate(seqno).is_err() && history.signature_covering(seqno).is_err(), "{seqno}");
        }
        why.to_string()
    }

    fn index(&self) -> Vec<PathBuf> {
        self.disk.list(Path::new(INDEX)).unwrap().iter().map(|name| Path::new(INDEX).join(name)).collect()
    }

    fn chunk_files(&self) -> Vec<PathBuf> {
        self.chunks().iter().map(|name| Path::new(LEDGER).join(name.to_string())).collect()
    }

    fn read(&self, path: &Path) -> Vec<u8> {
        self.disk.read(path).unwrap()
    }

    /// Replaces a file, as a malicious host could.
    fn put(&self, path: &Path, bytes: &[u8]) {
        if self.disk.exists(path).unwrap() {
            self.disk.remove(path).unwrap();
        }
        self.disk.create_new(path).unwrap().append(bytes).unwrap();
    }
}

#[test]
fn prefix_loads_from_index_files_alone() {
    let ledger = TestLedger::new(4);
    ledger.write_index();
    ledger.chunk_files().iter().for_each(|file| ledger.put(file, b""));
    ledger.assert_indexed_after_start();
}

#[test]
fn missing_index_files_are_rebuilt() {
    let ledger = TestLedger::new(4);
    ledger.assert_indexed_after_start();
    let files = ledger.index();
    assert_eq!(files.len(), 4);
    for file in &files {
        ledger.disk.remove(file).unwrap();
        ledger.assert_indexed_after_start();
        assert_eq!(ledger.index(), files, "it was made again");
    }
    // The rebuilt index files are sufficient even without the chunk files.
    ledger.chunk_files().iter().for_each(|file| ledger.put(file, b""));
    ledger.assert_indexed_after_start();
}

#[test]
fn modified_truncated_or_swapped_index_files_are_rebuilt() {
    let ledger = TestLedger::new(3);
    ledger.write_index();
    let files = ledger.index();
    let genuine: Vec<_> = files.iter().map(|file| ledger.read(file)).collect();
    for (at, file) in files.iter().enumerate() {
        let bytes = &genuine[at];
        for position in (0..bytes.len()).step_by(97).chain(0..32) {
            let mut changed = bytes.clone();
            changed[position] ^= 1;
            ledger.put(file, &changed);
            ledger.assert_indexed_after_start();
            assert!(ledger.read(file) != changed, "{position}");
        }
        for length in [0, 1, 28, bytes.len() / 2, bytes.len() - 1] {
            ledger.put(file, &bytes[..length]);
            ledger.assert_indexed_after_start();
        }
        let other = &genuine[(at + 1) % files.len()];
        ledger.put(file, other);
        ledger.assert_indexed_after_start();
    }
}

/// Replaces index files with those of a forked copy of the ledger. Both sets are authentic, with the same key and
/// seqnos, so only the Merkle root distinguishes them.
#[test]
fn index_files_from_fork_are_rebuilt() {
    let mut ledger = TestLedger::new(2);
    let mut fork = ledger.fork();
    ledger.grow(2, b"b");
    fork.grow(2, b"c");
    ledger.write_index();
    fork.write_index();
    let names = ledger.index();
    assert_eq!(names, fork.index());
    let differing: Vec<_> = ledger
        .chunks()
        .iter()
        .zip(fork.chunk_files())
        .filter(|(name, file)| ledger.read(&Path::new(LEDGER).join(name.to_string())) != fork.read(file))
        .map(|(name, _)| Path::new(INDEX).join(format!("{}-{}", name.start, name.end.unwrap())))
        .collect();
    assert_eq!(differing.len(), 2);
    for file in &differing {
        ledger.put(file, &fork.read(file));
        ledger.assert_indexed_after_start();
        assert!(ledger.read(file) != fork.read(file), "it was replaced");
        // Once rebuilt, the index files are sufficient without the chunk files.
        let without = ledger.fork();
        without.chunk_files().iter().for_each(|chunk| without.put(chunk, b""));
        without.assert_indexed_after_start();
    }
    // Swap in all of the fork's index files together, as a rollback of the state directory would.
    differing.iter().for_each(|file| ledger.put(file, &fork.read(file)));
    ledger.assert_indexed_after_start();
}

/// Entries that have been moved out of memory are verified by their digest, because the host can modify the files at
/// any time.
#[test]
fn moved_entries_are_read_back_and_checked() {
    let mut ledger = TestLedger::new(1);
    let mut fork = ledger.fork();
    ledger.grow(3, b"b");
    fork.grow(3, b"c");
    fork.write_index();
    let shared = ledger.write_index();
    let first = shared.history().complete_chunk_after(0);
    let mut chunks = 0;
    let mut next = first;
    while let Some(chunk) = next {
        assert!(matches!(chunk.entries, EntryTable::Stored(_)));
        (next, chunks) = (shared.history().complete_chunk_after(chunk.start()), chunks + 1);
    }
    assert_eq!(chunks, 4);
    ledger.assert_matches_in_memory_index(&shared);
    let file = &ledger.index()[3];
    let genuine = ledger.read(file);
    for other in [fork.read(file), ledger.read(&ledger.index()[0]), genuine[1..].to_vec(), Vec::new()] {
        ledger.put(file, &other);
        ledger.assert_matches_in_memory_index(&shared);
        assert_eq!(ledger.read(file).len(), genuine.len(), "it was made again");
    }
    ledger.disk.remove(file).unwrap();
    ledger.assert_matches_in_memory_index(&shared);
    // The fork's index file and chunk file are consistent with each other, but do not match what was committed.
    let chunk = &ledger.chunk_files()[3];
    ledger.put(file, &fork.read(file));
    ledger.put(chunk, &fork.read(&fork.chunk_files()[3]));
    let history = ledger.reader(shared);
    let Err(QueryError::Unreadable(why)) = history.locate(ledger.history.last_seqno()) else { panic!("answered") };
    assert!(why.contains(&ledger.chunks()[3].to_string()) && why.contains("digest of the entries"), "{why}");
    assert!(history.locate(1).is_ok());
}

/// Covers stale index files whose chunks have since grown or do not exist.
#[test]
fn outdated_index_files_are_ignored() {
    let mut ledger = TestLedger::new(2);
    ledger.write_index();
    let older: Vec<_> = ledger.index().into_iter().map(|file| (file.clone(), ledger.read(&file))).collect();
    ledger.grow(2, b"b");
    ledger.write_index();
    ledger.index().iter().for_each(|file| ledger.disk.remove(file).unwrap());
    older.iter().for_each(|(file, bytes)| ledger.put(file, bytes));
    ledger.put(&Path::new(INDEX).join("1-5"), &older[0].1);
    ledger.put(&Path::new(INDEX).join("13-24.tmp"), b"left by a crash");
    ledger.assert_indexed_after_start();
}

#[test]
fn unreadable_chunk_files_are_retried() {
    let ledger = TestLedger::new(3);
    for reads in 0..6 {
        let shared =
            ledger.shared(HistoryIndex::after_snapshot(ledger.history.view_history(), ledger.history.tree().clone()));
        let mut indexer = ledger.indexer(ledger.chunks());
        ledger.disk.fail_read_after(reads);
        indexer.work(&shared, &|| true);
        if reads == 0 {
            assert!(indexer.has_unread_prefix() && !shared.history().status().unreadable);
        }
        indexer.work(&shared, &|| true);
        assert!(!indexer.has_unread_prefix());
        assert_eq!(shared.history().status().missing, 0, "{reads}");
        ledger.index().iter().for_each(|file| ledger.disk.remove(file).unwrap());
    }
}

#[test]
fn modified_chunk_is_reported_by_file_and_seqno() {
    let ledger = TestLedger::new(3);
    let chunks = ledger.chunks();
    let file = &ledger.chunk_files()[1];
    let named = |why: &str, chunk: &ChunkName| {
        let seqno = (chunk.start..=chunk.end.unwrap()).any(|seqno| why.contains(&format!("seqno {seqno}:")));
        seqno && why.contains(&chunk.to_string())
    };
    let bytes = ledger.read(file);
    let mut here = 0;
    let mut next = 0;
    for position in (0..bytes.len()).step_by(41) {
        let mut changed = bytes.clone();
        changed[position] ^= 1;
        ledger.put(file, &changed);
        let why = ledger.indexing_error();
        // A chunk's final signature is covered by the next chunk's first signature, so the error may refer to either
        // chunk.
        assert!(named(&why, &chunks[1]) || named(&why, &chunks[2]), "{position}: {why}");
        here += usize::from(named(&why, &chunks[1]));
        next += usize::from(named(&why, &chunks[2]));
    }
    assert!(here > 5 * next, "{here} and {next}");
}

#[test]
fn chunk_from_fork_is_rejected() {
    let mut ledger = TestLedger::new(2);
    let mut fork = ledger.fork();
    ledger.grow(2, b"b");
    fork.grow(2, b"c");
    let files = ledger.chunk_files();
    let theirs = fork.chunk_files();
    // A swapped middle chunk is detected because the next chunk does not continue it. A swapped last chunk is detected
    // by the snapshot's Merkle root.
    for (swapped, named) in [(2, 3), (3, 3)] {
        let bytes = ledger.read(&files[swapped]);
        ledger.put(&files[swapped], &fork.read(&theirs[swapped]));
        let why = ledger.indexing_error();
        assert!(why.contains(&ledger.chunks()[named].to_string()), "{why}");
        ledger.put(&files[swapped], &bytes);
    }
    // Swap in the fork's entire ledger and index files, which are internally consistent.
    fork.write_index();
    ledger.write_index();
    let with_index = files.iter().zip(&theirs).map(|(to, from)| (to.clone(), fork.read(from)));
    let index = fork.index().into_iter().map(|file| (file.clone(), fork.read(&file)));
    with_index.chain(index).for_each(|(file, bytes)| ledger.put(&file, &bytes));
    assert!(ledger.indexing_error().contains("root at the snapshot"));
}

#[test]
fn missing_chunk_is_reported_unless_index_file_exists() {
    let ledger = TestLedger::new(3);
    ledger.write_index();
    let chunks = ledger.chunks();
    let file = &ledger.chunk_files()[0];
    ledger.disk.remove(file).unwrap();
    let start = || {
        let shared =
            ledger.shared(HistoryIndex::after_snapshot(ledger.history.view_history(), ledger.history.tree().clone()));
        ledger.indexer(chunks.clone()).work(&shared, &|| true);
        shared
    };
    assert_eq!(start().history().status().missing, 0);
    ledger.disk.remove(&ledger.index()[0]).unwrap();
    let Err(QueryError::Unreadable(why)) = ledger.reader(start()).locate(1) else { panic!("answered") };
    assert!(why.contains(&chunks[0].to_string()), "{why}");
}

/// Index files are not synced, so a power loss can tear them arbitrarily.
#[test]
fn torn_index_files_are_rebuilt() {
    let mut damaged = 0;
    for seed in 0..60 {
        let mut ledger = TestLedger::new(3);
        let files = 3 * seed % 10;
        ledger.disk.fail_after(files);
        let shared = ledger.shared(ledger.history.clone());
        ledger.indexer(Vec::new()).work(&shared, &|| true);
        ledger.disk = ledger.disk.crash(seed);
        damaged += usize::from(!ledger.disk.exists(Path::new(INDEX)).unwrap() || ledger.index().len() < 3);
        ledger.assert_indexed_after_start();
    }
    assert!(damaged > 20, "only {damaged}");
}

#[test]
fn write_errors_for_index_files_are_ignored() {
    for operation in 0..9 {
        for fault in [DiskFault::InputOutput, DiskFault::ShortWrite, DiskFault::NoSpace] {
            let ledger = TestLedger::new(3);
            ledger.disk.fail_operation(operation, fault);
            ledger.assert_indexed_after_start();
            assert!(!ledger.disk.failures().is_empty(), "{operation} {fault:?}");
            ledger.disk.clear_no_space();
            ledger.assert_indexed_after_start();
            assert_eq!(ledger.index().len(), 3, "{operation} {fault:?}");
        }
    }
}

#[test]
fn indexer_thread_finishes_and_stops() {
    let ledger = TestLedger::new(5);
    let shared =
        ledger.shared(HistoryIndex::after_snapshot(ledger.history.view_history(), ledger.history.tree().clone()));
    let index = IndexWorker::start(ledger.indexer(ledger.chunks()), Background::Thread, &shared).unwrap();
    index.wake(&shared);
    while shared.history().unindexed_prefix().is_some() {
        std::thread::yield_now();
    }
    index.stop();
    index.wake(&shared);
    assert_eq!(shared.history().status().missing, 0);
    assert_eq!(ledger.index().len(), 5);
}

#[test]
fn index_files_contain_no_plaintext() {
    let ledger = TestLedger::new(1);
    ledger.write_index();
    let bytes = ledger.read(&ledger.index()[0]);
    let leaf = ledger.reader(ledger.shared(ledger.history.clone())).locate(1).unwrap().leaf;
    assert!(!bytes.windows(5).any(|window| window == b"key 0") && !bytes.windows(32).any(|window| window == leaf));
    assert_eq!(bytes[0], 2, "the version");
}
