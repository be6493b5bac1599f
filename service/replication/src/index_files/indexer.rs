//! Indexes complete chunks in the background, and reads their entry tables back from the index files.

use std::sync::Arc;

use crypto::Digest;
use disk::DiskError;
use ledger::{LedgerError, chunk::ChunkName, merkle::Tree};
use parking_lot::Mutex;

use super::{IndexFiles, IndexOptions};
use crate::{
    ReplicationError, Result,
    background::catch_panic,
    history_index::{ChunkEntries, ChunkIndex, ChunkWrites, CompleteChunk, EntryTable},
    index_files,
    merkle_blocks::BlockRoots,
    shared::ReplicaState,
    store::EntryReader,
};

/// Maximum number of attempts to read the chunks before the snapshot while the disk reports I/O errors.
const MAX_READ_ATTEMPTS: u32 = 30;

/// Maximum number of transactions in the cache of recently used entry tables (9 MiB).
const MAX_RECENT: usize = 1 << 18;

/// Indexes the ledger that precedes the node's startup snapshot, and then moves each complete chunk's entries from
/// memory to an index file.
pub(crate) struct Indexer {
    files: Arc<IndexFiles>,
    reader: EntryReader,
    /// Chunks before the snapshot that are not indexed yet.
    prefix: Vec<ChunkName>,
    /// Number of retries left for reading the chunks before the startup snapshot after an I/O error.
    attempts_left: u32,
    /// Last seqno for which writing an index file has been attempted.
    written: u64,
    /// Computes the Merkle root of each fixed-size block of leaves. It has received all leaves up to seqno `written`.
    blocks: BlockRoots,
}

/// Callback that returns `false` once the node is stopping.
type KeepRunning<'a> = &'a dyn Fn() -> bool;

/// Index of the ledger before the snapshot, consisting of its chunks and its Merkle block roots.
#[derive(Default)]
struct IndexedPrefix {
    chunks: Vec<CompleteChunk>,
    roots: Vec<Digest>,
    blocks: BlockRoots,
}

impl IndexedPrefix {
    /// Appends a chunk to this index, keeping only the digest of its entries in memory. The caller must already have
    /// written the chunk's index file, or at least tried to.
    fn push(&mut self, ChunkIndex { entries, writes }: ChunkIndex) {
        let (chunk, roots) = to_stored_chunk(&entries, &writes, &mut self.blocks);
        self.chunks.push(chunk);
        self.roots.extend(roots);
    }
}

/// Builds a [`CompleteChunk`] that holds only the digest of its entries. Also returns the roots of the Merkle blocks
/// that those entries complete.
fn to_stored_chunk(
    entries: &ChunkEntries,
    writes: &ChunkWrites,
    blocks: &mut BlockRoots,
) -> (CompleteChunk, Vec<Digest>) {
    let roots = blocks.append(entries.start(), entries.all_leaves());
    (
        CompleteChunk {
            last: entries.last(),
            writes: Arc::new(writes.packed()),
            entries: EntryTable::Stored(entries.digest()),
        },
        roots,
    )
}

/// The chunks do not reproduce the snapshot's Merkle root.
struct RootMismatch;

impl Indexer {
    /// Creates an indexer. `prefix` lists the complete chunks before the snapshot, if the node started from a snapshot.
    pub(crate) fn new(options: &IndexOptions, reader: EntryReader, prefix: Vec<ChunkName>) -> Result<Self> {
        Ok(Self {
            files: Arc::new(IndexFiles::new(options)?),
            reader,
            prefix,
            attempts_left: MAX_READ_ATTEMPTS,
            written: 0,
            blocks: BlockRoots::default(),
        })
    }

    /// Returns a reader for the entry tables that this indexer stores.
    pub(crate) fn tables(&self) -> EntryTables {
        EntryTables::new(self.files.clone(), self.reader.clone())
    }

    /// Performs all pending indexing work.
    pub(crate) fn work(&mut self, shared: &ReplicaState, keep_running: KeepRunning<'_>) {
        if !self.prefix.is_empty() {
            self.load_prefix(shared, keep_running);
        }
        // Merkle leaves must be appended in order, so later chunks wait until all chunks before the startup snapshot
        // (`prefix`) are indexed.
        while self.prefix.is_empty() && keep_running() {
            // Each iteration handles one complete chunk.
            let Some(chunk) = shared.history().complete_chunk_after(self.written) else {
                break;
            };
            if let EntryTable::Held(entries) = &chunk.entries {
                if !self.files.has(chunk.start(), chunk.last) {
                    self.files.write(entries, &chunk.writes);
                }
                let (chunk, roots) = to_stored_chunk(entries, &chunk.writes, &mut self.blocks);
                shared.history_mut().set_stored(chunk, roots);
            }
            self.written = chunk.last;
        }
    }

    /// Returns whether any chunks before the snapshot remain to be indexed after an I/O error.
    pub(crate) fn has_unread_prefix(&self) -> bool {
        !self.prefix.is_empty()
    }

    /// Indexes the chunks before the snapshot and inserts them into the history index.
    fn load_prefix(&mut self, shared: &ReplicaState, keep_running: KeepRunning<'_>) {
        let prefix = std::mem::take(&mut self.prefix);
        let Some((seqno, root)) = shared.history().unindexed_prefix() else {
            return;
        };
        self.written = seqno;
        match catch_panic(ReplicationError::Panicked, || self.read_prefix(&prefix, shared, (seqno, root), keep_running))
        {
            Ok(Some(IndexedPrefix { chunks, roots, blocks })) => {
                shared.history_mut().insert_prefix(chunks, roots);
                self.blocks = blocks;
            }
            Ok(None) => {}
            Err(why @ ReplicationError::Disk(DiskError::Io { .. })) if self.attempts_left > 0 => {
                tracing::warn!(error = %why, "cannot read the ledger before the snapshot; indexing will be retried");
                (self.prefix, self.attempts_left) = (prefix, self.attempts_left - 1);
            }
            Err(why) => {
                tracing::error!(
                    error = %why,
                    "cannot index the ledger before the snapshot; historical queries for that range will fail"
                );
                shared.history_mut().set_unreadable(&why.to_string());
            }
        }
    }

    /// Builds the index of the ledger before the snapshot, and verifies that its Merkle root at `seqno` is `root`.
    /// Returns `None` if the node is stopping.
    fn read_prefix(
        &mut self,
        prefix: &[ChunkName],
        shared: &ReplicaState,
        (seqno, root): (u64, Digest),
        keep_running: KeepRunning<'_>,
    ) -> Result<Option<IndexedPrefix>> {
        match self.read_with_index_files(prefix, shared, root, keep_running)? {
            // The index files do not reproduce the snapshot's Merkle root, so at least one of them is wrong. Rebuild
            // them from the chunk files, which are authoritative.
            Some(Err(RootMismatch)) => self.rebuild_from_chunks(prefix, shared, (seqno, root), keep_running),
            Some(Ok(indexed)) => Ok(Some(indexed)),
            None => Ok(None),
        }
    }

    /// Reads the index of the chunks before the startup snapshot from their index files, falling back to the chunk file
    /// for any chunk without an index file. Returns `None` if the node is stopping.
    fn read_with_index_files(
        &mut self,
        prefix: &[ChunkName],
        shared: &ReplicaState,
        root: Digest,
        keep_running: KeepRunning<'_>,
    ) -> Result<Option<Result<IndexedPrefix, RootMismatch>>> {
        let mut tree = Tree::new();
        let mut indexed = IndexedPrefix::default();
        for name in prefix {
            if !keep_running() {
                return Ok(None);
            }
            let last = name.end.unwrap_or_default();
            let index = match self.files.read(name.start, last) {
                Some(index) => index,
                None => {
                    let index = index_files::index_chunk(&self.reader, *name, None)?;
                    self.files.write(&index.entries, &index.writes);
                    index
                }
            };
            index.append_to(&mut tree);
            indexed.push(index);
            shared.history_mut().set_progress(last);
        }
        Ok(Some(if tree.root() == root { Ok(indexed) } else { Err(RootMismatch) }))
    }

    /// Rebuilds the index of the chunks before the startup snapshot from the chunk files, replacing any index files
    /// that differ. A corrupt chunk yields a corrupt index file, but that file will also fail the comparison with the
    /// snapshot's Merkle root.
    fn rebuild_from_chunks(
        &mut self,
        prefix: &[ChunkName],
        shared: &ReplicaState,
        (seqno, root): (u64, Digest),
        keep_running: KeepRunning<'_>,
    ) -> Result<Option<IndexedPrefix>> {
        let mut tree = Tree::new();
        let mut indexed = IndexedPrefix::default();
        for name in prefix {
            if !keep_running() {
                return Ok(None);
            }
            shared.history_mut().set_progress(name.start - 1);
            let index = index_files::index_chunk(&self.reader, *name, Some(&mut tree))?;
            if self.files.read(name.start, index.last()).as_ref() != Some(&index) {
                tracing::warn!(
                    first = name.start,
                    last = index.last(),
                    "rebuilding an index file that differs from its chunk file"
                );
                self.files.write(&index.entries, &index.writes);
            }
            indexed.push(index);
        }
        if tree.root() != root {
            let why = LedgerError::Differs {
                field: "Merkle root at the snapshot",
                expected: hex::encode(root),
                got: hex::encode(tree.root()),
            };
            let file = prefix.last().map_or_else(String::new, ToString::to_string);
            return Err(ReplicationError::ledger(file, seqno, why));
        }
        Ok(Some(indexed))
    }
}

/// Reads the entry tables of complete chunks from their index files, falling back to the chunk file if an index file is
/// damaged.
pub(crate) struct EntryTables {
    files: Arc<IndexFiles>,
    reader: EntryReader,
    /// LRU cache of entry tables, most recently used first.
    recent: Mutex<Vec<Arc<ChunkEntries>>>,
}

impl EntryTables {
    pub(super) fn new(files: Arc<IndexFiles>, reader: EntryReader) -> Self {
        Self { files, reader, recent: Mutex::default() }
    }

    /// Returns a complete chunk's entry table. Blocks on file I/O.
    ///
    /// # Errors
    /// Fails if the chunk file is unreadable or was modified after it was written.
    pub(crate) fn get(&self, chunk: &CompleteChunk) -> Result<Arc<ChunkEntries>> {
        let digest = match &chunk.entries {
            EntryTable::Held(entries) => return Ok(entries.clone()),
            EntryTable::Stored(digest) => digest,
        };
        if let Some(entries) = self.get_cached(chunk.start()) {
            return Ok(entries);
        }
        let entries = Arc::new(self.read(chunk, digest)?);
        insert_cached(&mut self.recent.lock(), &entries);
        Ok(entries)
    }

    /// Returns a chunk's entry table if it is cached, and marks it as most recently used. Both steps happen under one
    /// lock, so concurrent queries never find the table missing.
    fn get_cached(&self, start: u64) -> Option<Arc<ChunkEntries>> {
        let mut recent = self.recent.lock();
        let entries = take_cached(&mut recent, start)?;
        insert_cached(&mut recent, &entries);
        Some(entries)
    }

    fn read(&self, chunk: &CompleteChunk, digest: &Digest) -> Result<ChunkEntries> {
        let start = chunk.start();
        let last = chunk.last;
        let stored = self.files.read(start, last).map(|index| index.entries);
        if let Some(entries) = stored.filter(|entries| entries.digest() == *digest) {
            return Ok(entries);
        }
        let name = self.reader.name(start).unwrap_or(ChunkName::open(start));
        let entries = index_files::index_chunk(&self.reader, name, None)?.entries;
        let got = entries.digest();
        if got != *digest {
            let why = LedgerError::Differs {
                field: "digest of the entries",
                expected: hex::encode(digest),
                got: hex::encode(got),
            };
            return Err(ReplicationError::ledger(name, last, why));
        }
        self.files.write(&entries, &chunk.writes);
        Ok(entries)
    }
}

/// Removes and returns the cached entry table of the chunk that starts at `start`.
fn take_cached(recent: &mut Vec<Arc<ChunkEntries>>, start: u64) -> Option<Arc<ChunkEntries>> {
    let at = recent.iter().position(|entries| entries.start() == start)?;
    Some(recent.remove(at))
}

/// Inserts an entry table at the front of the cache, and evicts the oldest tables that exceed the limit.
fn insert_cached(recent: &mut Vec<Arc<ChunkEntries>>, entries: &Arc<ChunkEntries>) {
    // A concurrent query may have cached the same table in the meantime.
    take_cached(recent, entries.start());
    recent.insert(0, entries.clone());
    let mut transactions = 0;
    recent.retain(|entries| {
        let is_first = transactions == 0;
        transactions += entries.all_leaves().len();
        is_first || transactions <= MAX_RECENT
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history_index::ChunkIndex;

    #[test]
    fn entry_cache_evicts_least_recently_used() {
        let entries = |start: u64, count: usize| {
            let mut index = ChunkIndex::new(start);
            (0..count).for_each(|_| index.append(8, [0; 32]));
            Arc::new(index.entries)
        };
        let mut recent = Vec::new();
        let starts = |recent: &[Arc<ChunkEntries>]| recent.iter().map(|entries| entries.start()).collect::<Vec<_>>();
        for start in [1, 2, 3, 4, 1] {
            insert_cached(&mut recent, &entries(start, MAX_RECENT / 3));
        }
        assert_eq!(starts(&recent), [1, 4, 3]);
        assert_eq!((take_cached(&mut recent, 4).is_some(), take_cached(&mut recent, 4).is_some()), (true, false));
        insert_cached(&mut recent, &entries(9, MAX_RECENT + 1));
        assert_eq!(starts(&recent), [9], "one chunk is always kept");
    }
}
