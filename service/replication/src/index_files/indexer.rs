//! Indexes complete chunks in the background, and reads the tables of their entries.

use std::sync::{Arc, Mutex};

use crypto::Digest;
use disk::DiskError;
use ledger::{LedgerError, chunk::ChunkName, merkle::Tree};

use super::{IndexFiles, IndexOptions};
use crate::{
    ReplicationError, Result,
    background::{catch_panic, lock},
    history_index::{ChunkEntries, ChunkIndex, ChunkWrites, CompleteChunk, EntryTable},
    index_files,
    merkle_blocks::BlockRoots,
    shared::ReplicaState,
    store::EntryReader,
};

/// Attempts to read the chunks before the snapshot while the disk reports I/O errors.
const MAX_READ_ATTEMPTS: u32 = 30;

/// Transactions whose entries stay in memory after they were asked for: 9 MiB.
const MAX_RECENT: usize = 1 << 18;

/// Indexes the ledger before the snapshot that the node started from, then moves the entries of each complete chunk from
/// memory to an index file.
pub(crate) struct Indexer {
    files: Arc<IndexFiles>,
    reader: EntryReader,
    /// Chunks before the snapshot that are not indexed yet.
    prefix: Vec<ChunkName>,
    /// Remaining attempts after I/O errors.
    attempts_left: u32,
    /// Last seqno whose index file was written or attempted.
    written: u64,
    /// Leaves up to that one.
    blocks: BlockRoots,
}

/// Returns `false` once the node is stopping.
type KeepRunning<'a> = &'a dyn Fn() -> bool;

/// The indexed prefix: its chunks, and the roots of its blocks of leaves.
#[derive(Default)]
struct Prefix {
    chunks: Vec<CompleteChunk>,
    roots: Vec<Digest>,
    blocks: BlockRoots,
}

impl Prefix {
    /// Adds a chunk whose index file exists, or was attempted.
    fn push(&mut self, ChunkIndex { entries, writes }: ChunkIndex) {
        let (chunk, roots) = stored(&entries, &writes, &mut self.blocks);
        self.chunks.push(chunk);
        self.roots.extend(roots);
    }
}

/// Returns a chunk without its entries, and the roots of the blocks that they complete.
fn stored(entries: &ChunkEntries, writes: &ChunkWrites, blocks: &mut BlockRoots) -> (CompleteChunk, Vec<Digest>) {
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

/// The chunks lead to another Merkle root than that of the snapshot.
struct RootMismatch;

impl Indexer {
    /// Creates an indexer. `prefix` has the complete chunks before the snapshot, if the node started from one.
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

    /// Returns what reads the entries back.
    pub(crate) fn tables(&self) -> EntryTables {
        EntryTables::new(self.files.clone(), self.reader.clone())
    }

    /// Performs all pending work.
    pub(crate) fn work(&mut self, shared: &ReplicaState, keep_running: KeepRunning<'_>) {
        if !self.prefix.is_empty() {
            self.load_prefix(shared, keep_running);
        }
        // Leaves are needed in order, so later chunks wait for the prefix.
        while self.prefix.is_empty() && keep_running() {
            // Each iteration handles one complete chunk.
            let Some(chunk) = shared.history().complete_chunk_after(self.written) else {
                break;
            };
            if let EntryTable::Held(entries) = &chunk.entries {
                if !self.files.has(chunk.start(), chunk.last) {
                    self.files.write(entries, &chunk.writes);
                }
                let (chunk, roots) = stored(entries, &chunk.writes, &mut self.blocks);
                shared.history_mut().set_stored(chunk, roots);
            }
            self.written = chunk.last;
        }
    }

    /// Returns whether chunks before the snapshot are left to index after an I/O error.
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
        match catch_panic(ReplicationError::Panicked, || {
            self.read_prefix(&prefix, shared, (seqno, root), keep_running)
        }) {
            Ok(Some(Prefix { chunks, roots, blocks })) => {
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

    /// Returns the index of the prefix, which leads to `root` at `seqno`; `None` if the node is stopping.
    fn read_prefix(
        &mut self,
        prefix: &[ChunkName],
        shared: &ReplicaState,
        (seqno, root): (u64, Digest),
        keep_running: KeepRunning<'_>,
    ) -> Result<Option<Prefix>> {
        match self.read_with_index_files(prefix, shared, root, keep_running)? {
            // Some index file is wrong: the chunk files decide.
            Some(Err(RootMismatch)) => self.rebuild_from_chunks(prefix, shared, (seqno, root), keep_running),
            Some(Ok(indexed)) => Ok(Some(indexed)),
            None => Ok(None),
        }
    }

    /// Reads the prefix from its index files, and from the chunk file where there is none. Returns `None` if the node
    /// is stopping.
    fn read_with_index_files(
        &mut self,
        prefix: &[ChunkName],
        shared: &ReplicaState,
        root: Digest,
        keep_running: KeepRunning<'_>,
    ) -> Result<Option<Result<Prefix, RootMismatch>>> {
        let mut tree = Tree::new();
        let mut indexed = Prefix::default();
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
        Ok(Some(if tree.root() == root {
            Ok(indexed)
        } else {
            Err(RootMismatch)
        }))
    }

    /// Rebuilds the index of the prefix from the chunk files, and replaces index files that differ. A wrong chunk gives a
    /// wrong index file, which does not lead to the root either.
    fn rebuild_from_chunks(
        &mut self,
        prefix: &[ChunkName],
        shared: &ReplicaState,
        (seqno, root): (u64, Digest),
        keep_running: KeepRunning<'_>,
    ) -> Result<Option<Prefix>> {
        let mut tree = Tree::new();
        let mut indexed = Prefix::default();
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

// Tables of entries.

/// Reads the entries of complete chunks from their index files, or from the chunk file where that is damaged.
pub(crate) struct EntryTables {
    files: Arc<IndexFiles>,
    reader: EntryReader,
    /// Entries that were asked for, the latest first.
    recent: Mutex<Vec<Arc<ChunkEntries>>>,
}

impl EntryTables {
    pub(super) fn new(files: Arc<IndexFiles>, reader: EntryReader) -> Self {
        Self {
            files,
            reader,
            recent: Mutex::default(),
        }
    }

    /// Returns the entries of a complete chunk. Blocks on file I/O.
    ///
    /// # Errors
    /// The chunk file is unreadable, or was changed after it was written.
    pub(crate) fn get(&self, chunk: &CompleteChunk) -> Result<Arc<ChunkEntries>> {
        let digest = match &chunk.entries {
            EntryTable::Held(entries) => return Ok(entries.clone()),
            EntryTable::Stored(digest) => digest,
        };
        if let Some(entries) = self.known(chunk.start()) {
            return Ok(entries);
        }
        let entries = Arc::new(self.read(chunk, digest)?);
        keep(&mut lock(&self.recent), &entries);
        Ok(entries)
    }

    /// Returns the entries of a chunk if they were asked for lately, and makes them the latest. Other queries find them at any
    /// moment.
    fn known(&self, start: u64) -> Option<Arc<ChunkEntries>> {
        let mut recent = lock(&self.recent);
        let entries = take(&mut recent, start)?;
        keep(&mut recent, &entries);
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

/// Removes and returns the entries of a chunk.
fn take(recent: &mut Vec<Arc<ChunkEntries>>, start: u64) -> Option<Arc<ChunkEntries>> {
    let at = recent.iter().position(|entries| entries.start() == start)?;
    Some(recent.remove(at))
}

/// Inserts entries in front, and removes the oldest ones beyond the limit.
fn keep(recent: &mut Vec<Arc<ChunkEntries>>, entries: &Arc<ChunkEntries>) {
    // Another query may have read them meanwhile.
    take(recent, entries.start());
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
    fn the_latest_entries_are_kept_up_to_a_limit() {
        let entries = |start: u64, count: usize| {
            let mut index = ChunkIndex::new(start);
            (0..count).for_each(|_| index.append(8, [0; 32]));
            Arc::new(index.entries)
        };
        let mut recent = Vec::new();
        let starts = |recent: &[Arc<ChunkEntries>]| recent.iter().map(|entries| entries.start()).collect::<Vec<_>>();
        for start in [1, 2, 3, 4, 1] {
            keep(&mut recent, &entries(start, MAX_RECENT / 3));
        }
        assert_eq!(starts(&recent), [1, 4, 3]);
        assert_eq!(
            (take(&mut recent, 4).is_some(), take(&mut recent, 4).is_some()),
            (true, false)
        );
        keep(&mut recent, &entries(9, MAX_RECENT + 1));
        assert_eq!(starts(&recent), [9], "one chunk is always kept");
    }
}
