//! Persistent index of complete chunks, so that a node starting from a snapshot does not have to read the ledger before
//! that snapshot.
//!
//! Index files are derived data, stored encrypted and authenticated. At startup they are accepted only if they jointly
//! reproduce the snapshot's Merkle root, and afterwards each file is verified by its digest. They therefore need no
//! fsync. A file that is missing, torn, modified or from another ledger is rebuilt from its chunk file, in which case
//! the chunk files themselves must reproduce the snapshot's root.

mod indexer;

use std::{
    collections::BTreeSet,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
        mpsc::{self, RecvTimeoutError, SyncSender},
    },
    thread::JoinHandle,
    time::Duration,
};

use crypto::AesKey;
use disk::{Disk, DiskError};
use ledger::{LedgerError, chunk::ChunkName, entry, merkle::Tree, signature::NodeSignature, tables};
use parking_lot::Mutex;
use supervisor::TaskPanicError;

use crate::{
    Background, ReplicationError, Result,
    background::catch_panic,
    history_index::{ChunkEntries, ChunkIndex, ChunkWrites, SigningTime, encode, watched_keys, watched_maps_digest},
    replay::check_root,
    shared::{ChunkListener, ReplicaState},
    store::EntryReader,
};
pub(crate) use indexer::{EntryTables, Indexer};

/// Delay before retrying after a disk read error.
const RETRY_DELAY: Duration = Duration::from_secs(10);

const FILE_VERSION: u8 = 2;

pub(crate) struct IndexOptions {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) directory: PathBuf,
    /// Key from which the index files' encryption key is derived.
    pub(crate) mac_key: [u8; 32],
    pub(crate) background: Background,
}

pub(crate) enum IndexWorker {
    /// Runs the indexer on a dedicated thread, which is notified of new work through `wake`.
    Thread { wake: Mutex<Option<SyncSender<()>>>, stops: Arc<AtomicBool>, thread: Mutex<Option<JoinHandle<()>>> },
    /// Runs the indexer on whichever thread calls [`IndexWorker::wake`].
    Inline(Mutex<Indexer>),
}

impl IndexWorker {
    pub(crate) fn start(indexer: Indexer, background: Background, shared: &Arc<ReplicaState>) -> Result<Self> {
        if background == Background::Inline {
            return Ok(Self::Inline(Mutex::new(indexer)));
        }
        // A capacity of 1 is enough, because one wake-up makes the indexer process all pending work.
        let (wake, woken) = mpsc::sync_channel(1);
        let stops = Arc::new(AtomicBool::new(false));
        let shared = shared.clone();
        let stopped = stops.clone();
        let mut indexer = indexer;
        let work = move || {
            disk::give_way();
            let keep_running = || !stopped.load(Ordering::Relaxed);
            loop {
                let worked = catch_panic(TaskPanicError, || {
                    indexer.work(&shared, &keep_running);
                    Ok(())
                });
                if worked.is_err() {
                    // The indexer panicked and may have left its state half-updated, so stop indexing until the node
                    // restarts. Entries that are not yet in index files stay in memory.
                    tracing::error!("ledger indexing is suspended until this node restarts");
                    return;
                }
                let delay = if indexer.has_unread_prefix() { RETRY_DELAY } else { Duration::MAX };
                if woken.recv_timeout(delay) == Err(RecvTimeoutError::Disconnected) {
                    return;
                }
            }
        };
        let thread = std::thread::Builder::new().name("index".into()).spawn(work);
        Ok(Self::Thread {
            wake: Mutex::new(Some(wake)),
            stops,
            thread: Mutex::new(Some(thread.map_err(ReplicationError::Thread)?)),
        })
    }
}

impl ChunkListener for IndexWorker {
    fn wake(&self, shared: &ReplicaState) {
        match self {
            Self::Inline(indexer) => indexer.lock().work(shared, &|| true),
            // A full channel means that a notification is already pending.
            Self::Thread { wake, .. } => drop(wake.lock().as_ref().map(|wake| wake.try_send(()))),
        }
    }

    fn stop(&self) {
        let Self::Thread { wake, stops, thread } = self else {
            return;
        };
        stops.store(true, Ordering::Relaxed);
        wake.lock().take();
        // If the indexer thread panicked, the panic hook has already reported it.
        let _ = thread.lock().take().map(JoinHandle::join);
    }
}

/// Builds the index of a chunk file. If `tree` is given, it must cover all preceding entries, and each signature in the
/// chunk is verified against the Merkle root at its position.
fn index_chunk(reader: &EntryReader, name: ChunkName, mut tree: Option<&mut Tree>) -> Result<ChunkIndex> {
    let failed = |seqno, why: LedgerError| ReplicationError::ledger(name, seqno, why);
    let mut chunk = reader.read_chunk(name)?;
    let mut index = ChunkIndex::new(name.start);
    while let Some(found) = chunk.next_entry().map_err(|why| failed(index.last() + 1, why))? {
        let seqno = found.seqno;
        index_entry(&mut index, &mut tree, seqno, found.offset, &found.bytes).map_err(|why| failed(seqno, why))?;
    }
    Ok(index)
}

fn index_entry(
    index: &mut ChunkIndex,
    tree: &mut Option<&mut Tree>,
    seqno: u64,
    offset: u64,
    bytes: &[u8],
) -> Result<(), LedgerError> {
    let decoded = entry::decode(bytes)?;
    if decoded.tx_id.seqno != seqno {
        return Err(LedgerError::Differs {
            field: "seqno",
            expected: seqno.to_string(),
            got: decoded.tx_id.seqno.to_string(),
        });
    }
    let signature = decoded.public.get(tables::SIGNATURES, &kv::UNIT_KEY).flatten();
    let leaf = decoded.leaf();
    if let Some(tree) = tree {
        if let Some(json) = signature {
            check_root(&tree.root(), &NodeSignature::from_json(json)?)?;
            tree.forget(seqno - 1);
        }
        tree.append(leaf);
    }
    index.append(offset, leaf);
    if signature.is_some() {
        let cose = decoded.public.get(tables::COSE_SIGNATURES, &kv::UNIT_KEY).flatten();
        index.mark_signature(SigningTime::read(cose.map(|json| json.as_ref())));
    }
    for (map, key) in watched_keys(&decoded.public) {
        index.record_write(map, key, seqno);
    }
    Ok(())
}

/// The directory of index files, with one file per complete chunk, named `<first seqno>-<last seqno>`.
///
/// Each file consists of a version byte followed by the AES-256-GCM tag, nonce and ciphertext, under a key specific to
/// this node. The additional authenticated data covers the version, both seqnos and the set of watched maps.
struct IndexFiles {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    key: AesKey,
    /// Names of the existing index files, excluding files known to be outdated.
    present: Mutex<BTreeSet<String>>,
}

impl IndexFiles {
    /// Opens the index directory and lists its files. An unreadable directory is treated as empty.
    fn new(options: &IndexOptions) -> Result<Self> {
        let key = AesKey::from_bytes(crypto::hmac_sha256(&options.mac_key, b"cgs: key of the index files"));
        Ok(Self {
            disk: options.disk.clone(),
            directory: options.directory.clone(),
            key: key.map_err(|why| ReplicationError::ledger(options.directory.display(), 0, why))?,
            present: Mutex::new(options.disk.list(&options.directory).unwrap_or_default().into_iter().collect()),
        })
    }

    /// Returns whether a chunk's index file exists, without checking that it is valid.
    fn has(&self, start: u64, last: u64) -> bool {
        self.present.lock().contains(&file_name(start, last))
    }

    /// Reads a chunk's index. Returns `None` if the file is missing or fails authentication.
    fn read(&self, start: u64, last: u64) -> Option<ChunkIndex> {
        if !self.has(start, last) {
            return None;
        }
        let name = file_name(start, last);
        let bytes = self.disk.read(&self.directory.join(&name)).ok()?;
        let index = self.open(start, last, &bytes);
        if index.is_none() {
            tracing::warn!(file = %name, "invalid index file: it will be rebuilt from its chunk file");
        }
        index
    }

    fn open(&self, start: u64, last: u64, bytes: &[u8]) -> Option<ChunkIndex> {
        let blob = bytes.strip_prefix(&[FILE_VERSION])?;
        let plain = self.key.open_blob(&additional_data(start, last), blob).ok()?;
        ChunkIndex::from_bytes(start, &plain).filter(|index| index.last() == last)
    }

    /// Writes or replaces a chunk's index file. Errors are only logged, because the file can be rebuilt later.
    fn write(&self, entries: &ChunkEntries, writes: &ChunkWrites) {
        let name = file_name(entries.start(), entries.last());
        match self.try_write(&name, entries, writes) {
            Ok(()) => drop(self.present.lock().insert(name)),
            Err(why) => tracing::warn!(file = %name, error = %why, "cannot write index file"),
        }
    }

    fn try_write(&self, name: &str, entries: &ChunkEntries, writes: &ChunkWrites) -> Result {
        let failed = |why| ReplicationError::ledger(name, entries.start(), why);
        let iv = crypto::random_bytes().map_err(failed)?;
        let aad = additional_data(entries.start(), entries.last());
        let mut bytes = vec![FILE_VERSION];
        bytes.extend_from_slice(&self.key.seal_blob(iv, &aad, &encode(entries, writes)).map_err(failed)?);
        Ok(self.replace(name, &bytes)?)
    }

    /// Replaces an index file without syncing it. A file torn by a power loss is simply rebuilt.
    fn replace(&self, name: &str, bytes: &[u8]) -> Result<(), DiskError> {
        if !self.disk.exists(&self.directory)? {
            self.disk.create_dir(&self.directory)?;
        }
        let temporary = self.directory.join(format!("{name}.tmp"));
        disk::remove_if_present(&*self.disk, &temporary)?;
        let written = self.disk.create_new(&temporary).and_then(|mut file| file.append(bytes));
        let renamed = written.and_then(|_| self.disk.rename(&temporary, &self.directory.join(name)));
        if renamed.is_err() {
            // Ignore a cleanup failure, so that the original error is reported.
            let _ = self.disk.remove(&temporary);
        }
        renamed
    }
}

fn file_name(start: u64, last: u64) -> String {
    format!("{start}-{last}")
}

/// Returns the additional authenticated data for an index file.
fn additional_data(start: u64, last: u64) -> Vec<u8> {
    [&[FILE_VERSION][..], &start.to_le_bytes(), &last.to_le_bytes(), &watched_maps_digest()].concat()
}

#[cfg(test)]
mod tests;
