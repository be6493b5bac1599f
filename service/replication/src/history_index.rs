//! The ledger index, which records where each transaction is stored and which transactions wrote to each watched key.

mod chunk_writes;
mod encoding;
mod key_writes;

use std::sync::Arc;

use bytes::Bytes;
use crypto::Digest;
use kv::{Keys, TxId, WriteSet};
use ledger::{merkle::Tree, tables};

pub(crate) use chunk_writes::{ChunkEntries, ChunkIndex, ChunkWrites, CompleteChunk, EntryTable, SigningTime};
pub(crate) use encoding::encode;

/// Name prefixes of additional watched maps that exist once per contract. They hold clean room events, questions sent
/// to clean rooms, and policies set by clean rooms.
const WATCHED_PREFIXES: [&str; 4] =
    ["public:cgs.questions-", "public:events-", "public:policies.cleanroom-delegates-", "public:scoped_events-"];

/// Index of entry locations, Merkle leaves, signatures and writes to watched keys. The index is always derived from the
/// ledger files, never the reverse.
///
/// The index is organised by chunk. A complete chunk's entries are moved to its index file, so memory use grows only
/// with writes to watched keys. When a node starts from a snapshot, the chunks before the snapshot are initially
/// missing. They are inserted once they have been read and verified against the snapshot's Merkle root.
#[derive(Debug, Clone, Default)]
pub(crate) struct HistoryIndex {
    /// Merkle tree over all entries. Individual leaves are retained only from the last signature onwards.
    tree: Tree,
    /// First transaction of each view.
    views: Vec<TxId>,
    last_signature: u64,
    /// The ledger prefix before the startup snapshot, while it remains unindexed.
    unindexed: Option<UnindexedPrefix>,
    /// Complete chunks, in order.
    complete: Vec<CompleteChunk>,
    /// Roots of the leaf [blocks](crate::merkle_blocks), up to the last complete chunk whose entries were moved to an
    /// index file.
    blocks: Vec<Digest>,
    /// The open chunk, if it has any entries.
    open: Option<ChunkIndex>,
}

/// The part of the ledger that precedes the startup snapshot and is not indexed.
#[derive(Debug, Clone)]
struct UnindexedPrefix {
    /// Seqno of the last transaction in the prefix.
    last: u64,
    /// Merkle root over the prefix.
    root: Digest,
    /// Reason why the prefix is not indexed.
    why: NotIndexed,
}

/// The entry table of the chunk that contains a given transaction.
pub(crate) enum ContainingChunk<'a> {
    /// The open chunk's entries, which are in memory.
    Open(&'a ChunkEntries),
    /// A complete chunk, whose entries may have to be read from its index file.
    Complete(&'a CompleteChunk),
}

/// A ledger entry's location in its chunk file, and its Merkle leaf.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct EntryLocation {
    /// First seqno of the chunk.
    pub(crate) chunk: u64,
    pub(crate) offset: u64,
    pub(crate) leaf: Digest,
}

impl HistoryIndex {
    /// Creates an index that starts after a snapshot. The snapshot's last transaction must be a signature and the last
    /// leaf of `tree`. `views` uses the format of [`Self::view_history`].
    pub(crate) fn after_snapshot(views: Vec<TxId>, mut tree: Tree) -> Self {
        let last = tree.size() - 1;
        tree.forget(last);
        let why = NotIndexed::Indexing(IndexProgress { done: 0, total: last });
        let unindexed = (last > 0).then(|| UnindexedPrefix { last, root: tree.root(), why });
        Self { tree, views, last_signature: last, unindexed, ..Self::default() }
    }

    /// Returns the last seqno and Merkle root of the unindexed prefix, if any.
    pub(crate) fn unindexed_prefix(&self) -> Option<(u64, Digest)> {
        self.unindexed.as_ref().map(|prefix| (prefix.last, prefix.root))
    }

    /// Records how many transactions of the unindexed prefix have been read.
    pub(crate) fn set_progress(&mut self, done: u64) {
        if let Some(prefix) = &mut self.unindexed {
            prefix.why = NotIndexed::Indexing(IndexProgress { done, total: prefix.last });
        }
    }

    /// Inserts the chunks that precede the snapshot. The caller must have verified their Merkle root.
    pub(crate) fn insert_prefix(&mut self, chunks: Vec<CompleteChunk>, blocks: Vec<Digest>) {
        if self.unindexed.take().is_some() {
            self.complete.splice(0..0, chunks);
            self.blocks = blocks;
        }
    }

    /// Marks the unindexed prefix as unreadable.
    pub(crate) fn set_unreadable(&mut self, why: &str) {
        if let Some(prefix) = &mut self.unindexed {
            prefix.why = NotIndexed::Unreadable(why.into());
        }
    }

    /// Returns how many transactions are indexed.
    pub(crate) fn status(&self) -> IndexStatus {
        let missing = self.unindexed.as_ref().map_or(0, |prefix| match prefix.why {
            NotIndexed::Indexing(progress) => progress.total.saturating_sub(progress.done),
            NotIndexed::Unreadable(_) => prefix.last,
        });
        let unreadable = self.unindexed.as_ref().is_some_and(|prefix| matches!(prefix.why, NotIndexed::Unreadable(_)));
        IndexStatus { indexed: self.last_seqno() - missing, missing, unreadable }
    }

    /// Returns the first complete chunk that starts after `seqno`.
    pub(crate) fn complete_chunk_after(&self, seqno: u64) -> Option<CompleteChunk> {
        let at = self.complete.partition_point(|chunk| chunk.start() <= seqno);
        self.complete.get(at).cloned()
    }

    /// Replaces a complete chunk after its entries have been moved to the index file, and appends the new Merkle block
    /// roots.
    pub(crate) fn set_stored(&mut self, stored: CompleteChunk, blocks: Vec<Digest>) {
        let at = self.complete.partition_point(|chunk| chunk.start() < stored.start());
        if let Some(chunk) = self.complete.get_mut(at).filter(|chunk| chunk.start() == stored.start()) {
            *chunk = stored;
        }
        self.blocks.extend(blocks);
    }

    /// Returns the roots of the complete Merkle leaf blocks that are known so far.
    pub(crate) fn blocks(&self) -> Result<&[Digest], NotIndexed> {
        self.check_indexed(1)?;
        Ok(&self.blocks)
    }

    /// Closes the open chunk, so that the next entry starts a new chunk.
    pub(crate) fn start_chunk(&mut self) {
        self.complete.extend(self.open.take().map(CompleteChunk::from));
    }

    /// Appends the next entry, which starts at byte `offset` in the open chunk file.
    pub(crate) fn append(&mut self, view: u64, offset: u64, leaf: Digest) {
        let seqno = self.last_seqno() + 1;
        if self.views.last().is_none_or(|last| last.view != view) {
            self.views.push(TxId::new(view, seqno));
        }
        self.open.get_or_insert_with(|| ChunkIndex::new(seqno)).append(offset, leaf);
        self.tree.append(leaf);
    }

    /// Marks the last entry as a signature transaction.
    pub(crate) fn mark_signature(&mut self, time: SigningTime) {
        self.last_signature = self.last_seqno();
        self.open.iter_mut().for_each(|index| index.mark_signature(time));
        self.tree.forget(self.last_signature);
    }

    /// Records a write to a watched key in the open chunk.
    pub(crate) fn record_write(&mut self, map: &str, key: &[u8], seqno: u64) {
        self.open.iter_mut().for_each(|index| index.record_write(map, key, seqno));
    }

    pub(crate) fn last_seqno(&self) -> u64 {
        self.tree.size() - 1
    }

    /// Returns the Merkle tree over all entries. The tree can produce proofs only for entries from the last signature
    /// onwards.
    pub(crate) fn tree(&self) -> &Tree {
        &self.tree
    }

    /// Returns the seqno of the last signature transaction, or 0 if there is none.
    pub(crate) fn last_signature(&self) -> u64 {
        self.last_signature
    }

    /// Returns the entries of the chunk that contains `seqno`, or `None` if there is no such transaction.
    pub(crate) fn entries_at(&self, seqno: u64) -> Result<Option<ContainingChunk<'_>>, NotIndexed> {
        self.check_indexed(seqno)?;
        let at = self.complete.partition_point(|chunk| chunk.last < seqno);
        let complete = self.complete.get(at).map(ContainingChunk::Complete);
        let open = || self.open.as_ref().map(|index| ContainingChunk::Open(&index.entries));
        Ok(complete.or_else(open).filter(|_| seqno > 0 && seqno <= self.last_seqno()))
    }

    /// Returns the Unix time, in seconds, of the signature that covers transaction `seqno`, or `None` if the time is
    /// unknown.
    pub(crate) fn time_of(&self, seqno: u64) -> Result<Option<i64>, NotIndexed> {
        self.check_indexed(seqno)?;
        Ok(self.writes_from(seqno).find_map(|writes| writes.time_of(seqno)).and_then(SigningTime::seconds))
    }

    /// Starts a search for the transactions that match `query`. Returns the matching seqnos in the ledger chunk that is
    /// still being written, newest first, and the complete chunks that remain to be searched, in ledger order.
    pub(crate) fn begin_search(&self, query: &TransactionQuery<'_>) -> (Vec<u64>, Vec<Arc<ChunkWrites>>) {
        let found = self.open.as_ref().map(|index| index.writes.select(query)).unwrap_or_default();
        let end = self.complete.partition_point(|chunk| chunk.start() <= query.to);
        (found, self.complete.iter().take(end).map(|chunk| chunk.writes.clone()).collect())
    }

    /// Returns the view in which transaction `seqno` was ordered.
    pub(crate) fn view_of(&self, seqno: u64) -> Option<u64> {
        if seqno == 0 || seqno > self.last_seqno() {
            return None;
        }
        let at = self.views.partition_point(|first| first.seqno <= seqno).checked_sub(1)?;
        self.views.get(at).map(|first| first.view)
    }

    /// Returns the first transaction of each view, starting with view 1. A view without transactions takes the next
    /// view's first seqno.
    pub(crate) fn view_history(&self) -> Vec<TxId> {
        let mut views = Vec::new();
        for first in &self.views {
            while (views.len() as u64) < first.view {
                views.push(TxId::new(views.len() as u64 + 1, first.seqno));
            }
        }
        views
    }

    /// Returns the seqnos of the writes to a watched key within `range`. Returns up to `range.limit + 1` seqnos, so
    /// that the caller can tell whether more exist.
    pub(crate) fn writes_to(&self, map: &str, key: &[u8], range: &HistoryRange) -> Result<Vec<u64>, NotIndexed> {
        let from = range.from.max(1);
        let to = range.to.min(self.last_seqno());
        let limit = range.limit.saturating_add(1);
        let bounds = (from, to);
        let found: Vec<u64> = match range.order {
            ScanOrder::OldestFirst => {
                self.check_indexed(from)?;
                let reaches = self.writes_from(from).take_while(|writes| writes.start() <= to);
                reaches.flat_map(|writes| writes.writes_to(map, key, bounds)).take(limit).collect()
            }
            ScanOrder::NewestFirst => {
                let newest_first = self.writes_back(from, to);
                newest_first.flat_map(|writes| writes.writes_to(map, key, bounds).rev()).take(limit).collect()
            }
        };
        if found.len() < limit && from <= to {
            self.check_indexed(from)?;
        }
        Ok(found)
    }

    /// Returns an error if `seqno` lies in the unindexed prefix.
    pub(crate) fn check_indexed(&self, seqno: u64) -> Result<(), NotIndexed> {
        match &self.unindexed {
            Some(prefix) if seqno <= prefix.last => Err(prefix.why.clone()),
            _ => Ok(()),
        }
    }

    /// Iterates forwards over each chunk's writes, starting with the chunk that contains `seqno`.
    fn writes_from(&self, seqno: u64) -> impl Iterator<Item = &ChunkWrites> {
        let at = self.complete.partition_point(|chunk| chunk.last < seqno);
        let complete = self.complete.get(at..).unwrap_or_default();
        complete.iter().map(|chunk| &*chunk.writes).chain(self.open.as_ref().map(|index| &index.writes))
    }

    /// Iterates backwards over each chunk's writes, from the chunk that contains `to` to the chunk that contains
    /// `from`.
    fn writes_back(&self, from: u64, to: u64) -> impl Iterator<Item = &ChunkWrites> {
        let end = self.complete.partition_point(|chunk| chunk.start() <= to);
        let first = self.complete.partition_point(|chunk| chunk.last < from);
        let complete = self.complete.get(first..end).unwrap_or_default();
        let open = self.open.as_ref().filter(|index| index.writes.start() <= to);
        open.map(|index| &index.writes).into_iter().chain(complete.iter().rev().map(|chunk| &*chunk.writes))
    }
}

/// Query for transactions that write to watched maps, newest first.
#[derive(Clone, Copy)]
pub struct TransactionQuery<'a> {
    /// Last seqno to include. May be greater than the last committed seqno.
    pub to: u64,
    /// Earliest signing time to include, in Unix seconds. If set, transactions with an unknown time are excluded.
    pub since: Option<i64>,
    /// Maximum number of transactions per page.
    pub limit: usize,
    /// Callback that returns which keys to match in the given map.
    pub keys: &'a (dyn Fn(&str) -> Keys<'a> + Sync),
}

/// Query for committed writes to a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HistoryRange {
    /// First seqno to include.
    pub from: u64,
    /// Last seqno to include. May be greater than the last committed seqno.
    pub to: u64,
    /// Maximum number of writes per page.
    pub limit: usize,
    pub order: ScanOrder,
}

/// Direction in which a seqno range is scanned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScanOrder {
    /// Ascending seqnos, starting at `from`.
    OldestFirst,
    /// Descending seqnos, starting at `to`.
    NewestFirst,
}

/// Progress of indexing the ledger entries that precede the node's startup snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IndexProgress {
    pub done: u64,
    /// Total number of transactions to index.
    pub total: u64,
}

/// Coverage of the history index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IndexStatus {
    /// Number of indexed transactions.
    pub indexed: u64,
    /// Number of transactions before the snapshot that are not indexed.
    pub missing: u64,
    /// Whether indexing the transactions before the snapshot has failed, or a query has hit a ledger file that is still
    /// unreadable.
    pub unreadable: bool,
}

/// Reason why the transactions before a snapshot are not indexed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum NotIndexed {
    Indexing(IndexProgress),
    /// A chunk file is unreadable or does not match the snapshot's Merkle root. The message identifies the file.
    Unreadable(Arc<str>),
}

/// Maps whose writes are all indexed by key. These maps must be public, so that chunk files can be indexed without the
/// ledger secrets.
const WATCHED: [&str; 20] = [
    tables::MEMBERS_INFO,
    tables::PROPOSALS_INFO,
    tables::SERVICE_INFO,
    "public:accepted_user_documents",
    "public:ccf.gov.accepted_contracts",
    "public:ccf.gov.accepted_member_documents",
    "public:cgs.charges",
    "public:cgs.deleted_secrets",
    "public:cgs.member_keys",
    "public:cgs.releases",
    "public:cgs.result_steps",
    "public:cgs.resumes",
    "public:cgs.statements",
    "public:contracts",
    "public:contracts_execution_status",
    "public:documents",
    "public:user_documents",
    "public:user_documents_runtime_option_status",
    "public:user_invitations_info",
    "public:user_proposals_info",
];

/// Iterates over the map name and key of each write to a watched map in `writes`.
pub(crate) fn watched_keys(writes: &WriteSet) -> impl Iterator<Item = (&str, &Bytes)> {
    let watched = writes.maps().filter(|(map, _)| is_watched(map));
    watched.flat_map(|(map, writes)| writes.keys().map(move |key| (map, key)))
}

/// Returns whether the write history of `map` is indexed and can be queried.
pub fn is_watched(map: &str) -> bool {
    WATCHED.contains(&map) || WATCHED_PREFIXES.iter().any(|prefix| map.starts_with(prefix))
}

/// Returns a digest of the set of watched maps. Index files written for a different set are invalid.
pub(crate) fn watched_maps_digest() -> Digest {
    crypto::sha256([WATCHED.join("\0"), WATCHED_PREFIXES.join("\0")].join("\0\0").as_bytes())
}

#[cfg(test)]
mod tests;
