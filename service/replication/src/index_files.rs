//! Persistent index of complete chunks, so that a start from a snapshot need not read the ledger before it.
//!
//! Index files are derived data. They are encrypted and authenticated, and accepted only if together they lead to the
//! Merkle root of the snapshot that the node started from; later, each by its digest. So they are not synced, and a file
//! that is missing, torn, modified or from another ledger is rebuilt from its chunk file. The chunk files must then lead
//! to that root themselves.

mod indexer;

use std::{
    collections::BTreeSet,
    path::PathBuf,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
        mpsc::{self, RecvTimeoutError, SyncSender},
    },
    thread::JoinHandle,
    time::Duration,
};

use crypto::AesKey;
use disk::{Disk, DiskError};
use ledger::{LedgerError, chunk::ChunkName, entry, merkle::Tree, signature::NodeSignature, tables};
use supervisor::Panicked;

use crate::{
    Background, ReplicationError, Result,
    background::{catch_panic, lock},
    history_index::{ChunkEntries, ChunkIndex, ChunkWrites, SigningTime, encode, watched_keys, watched_maps},
    replay::check_root,
    shared::{ChunkListener, ReplicaState},
    store::EntryReader,
};
pub(crate) use indexer::{EntryTables, Indexer};

/// Delay before an unreadable disk is tried again.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// Version of the file format.
const FILE_VERSION: u8 = 2;

/// Location of the index files, and how they are written.
pub(crate) struct IndexOptions {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) directory: PathBuf,
    /// Key from which the encryption key of the index files is derived.
    pub(crate) mac_key: [u8; 32],
    pub(crate) background: Background,
}

/// Runs the [`Indexer`].
pub(crate) enum IndexWorker {
    /// On its own thread, which `wake` notifies of new work.
    Thread {
        wake: Mutex<Option<SyncSender<()>>>,
        stops: Arc<AtomicBool>,
        thread: Mutex<Option<JoinHandle<()>>>,
    },
    /// On the thread that calls [`IndexWorker::wake`].
    Inline(Mutex<Indexer>),
}

impl IndexWorker {
    /// Starts the worker.
    pub(crate) fn start(indexer: Indexer, background: Background, shared: &Arc<ReplicaState>) -> Result<Self> {
        if background == Background::Inline {
            return Ok(Self::Inline(Mutex::new(indexer)));
        }
        // A capacity of 1 suffices: the indexer finds all pending work by itself.
        let (wake, woken) = mpsc::sync_channel(1);
        let stops = Arc::new(AtomicBool::new(false));
        let shared = shared.clone();
        let stopped = stops.clone();
        let mut indexer = indexer;
        let work = move || {
            disk::give_way();
            let keep_running = || !stopped.load(Ordering::Relaxed);
            loop {
                let worked = catch_panic(Panicked, || {
                    indexer.work(&shared, &keep_running);
                    Ok(())
                });
                if worked.is_err() {
                    // Incomplete work must not be used. Entries that are not indexed stay in memory.
                    tracing::error!("ledger indexing is suspended until this node restarts");
                    return;
                }
                let delay = if indexer.has_unread_prefix() {
                    RETRY_DELAY
                } else {
                    Duration::MAX
                };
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
            Self::Inline(indexer) => lock(indexer).work(shared, &|| true),
            // A full channel means that a notification is already pending.
            Self::Thread { wake, .. } => drop(lock(wake).as_ref().map(|wake| wake.try_send(()))),
        }
    }

    fn stop(&self) {
        let Self::Thread { wake, stops, thread } = self else {
            return;
        };
        stops.store(true, Ordering::Relaxed);
        lock(wake).take();
        // The panic hook has reported a panic of that thread.
        let _ = lock(thread).take().map(JoinHandle::join);
    }
}

/// Indexes a chunk file. With a `tree` over all entries before it, each signature in the chunk is verified against the
/// Merkle root at its position.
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

/// The index files, one for each complete chunk: `<first seqno>-<last seqno>`.
///
/// A file is a version byte, then tag, nonce and ciphertext of AES-256-GCM under a key of this node. Version, both
/// seqnos and the set of watched maps are additional authenticated data.
struct IndexFiles {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    key: AesKey,
    /// Names of existing files, except those that are known to be outdated.
    present: Mutex<BTreeSet<String>>,
}

impl IndexFiles {
    /// Lists the existing files. An unreadable directory counts as empty.
    fn new(options: &IndexOptions) -> Result<Self> {
        let key = AesKey::from_bytes(crypto::hmac_sha256(&options.mac_key, b"cgs: key of the index files"));
        Ok(Self {
            disk: options.disk.clone(),
            directory: options.directory.clone(),
            key: key.map_err(|why| ReplicationError::ledger(options.directory.display(), 0, why))?,
            present: Mutex::new(
                options
                    .disk
                    .list(&options.directory)
                    .unwrap_or_default()
                    .into_iter()
                    .collect(),
            ),
        })
    }

    /// Returns whether the file of a chunk exists, valid or not.
    fn has(&self, start: u64, last: u64) -> bool {
        lock(&self.present).contains(&file_name(start, last))
    }

    /// Reads the index of a chunk; `None` if the file is missing or fails authentication.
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

    /// Writes or replaces the index file of a chunk. Errors are only logged, because the file can be rebuilt later.
    fn write(&self, entries: &ChunkEntries, writes: &ChunkWrites) {
        let name = file_name(entries.start(), entries.last());
        match self.try_write(&name, entries, writes) {
            Ok(()) => drop(lock(&self.present).insert(name)),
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

    /// Replaces the file without a sync: a file torn by a power loss is rebuilt.
    fn replace(&self, name: &str, bytes: &[u8]) -> Result<(), DiskError> {
        if !self.disk.exists(&self.directory)? {
            self.disk.create_dir(&self.directory)?;
        }
        let temporary = self.directory.join(format!("{name}.tmp"));
        if self.disk.exists(&temporary)? {
            self.disk.remove(&temporary)?;
        }
        let written = self.disk.create_new(&temporary).and_then(|mut file| file.append(bytes));
        let renamed = written.and_then(|_| self.disk.rename(&temporary, &self.directory.join(name)));
        if renamed.is_err() {
            // The first error is the one to report.
            let _ = self.disk.remove(&temporary);
        }
        renamed
    }
}

fn file_name(start: u64, last: u64) -> String {
    format!("{start}-{last}")
}

/// Returns the additional authenticated data of an index file.
fn additional_data(start: u64, last: u64) -> Vec<u8> {
    [
        &[FILE_VERSION][..],
        &start.to_le_bytes(),
        &last.to_le_bytes(),
        &watched_maps(),
    ]
    .concat()
}

#[cfg(test)]
mod tests;
