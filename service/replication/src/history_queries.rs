//! Historical queries, which read receipts, entries and past writes from the ledger files.

use std::{collections::BTreeSet, fmt, ops::Range, sync::Arc};

use bytes::Bytes;
use crypto::Digest;
use kv::{TxId, UNIT_KEY, WriteSet};
use ledger::{
    LedgerError,
    continuity::Continuity,
    entry::{self, Entry},
    merkle::{Step, Tree},
    receipt::{Components, Receipt, cose_receipt},
    signature::{NodeSignature, cose_bytes},
    tables,
};
use parking_lot::Mutex;
use protocol::api::TransactionStatus;

use crate::{
    ReplicationError,
    history_index::{
        ChunkEntries, ContainingChunk, EntryLocation, HistoryRange, IndexProgress, NotIndexed, TransactionQuery,
    },
    index_files::EntryTables,
    merkle_blocks,
    shared::ReplicaState,
    store::{ChunkFile, EntryReader},
};

/// Maximum number of entry bytes read for one page of results. A page always includes at least one entry.
const MAX_PAGE_BYTES: usize = 8 << 20;
/// Maximum number of unreadable transactions to track for later rechecking.
const MAX_UNREADABLE: usize = 16;

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum QueryError {
    /// The transaction is not committed.
    #[error("the transaction is {0:?}")]
    NotCommitted(TransactionStatus),
    /// The node started from a snapshot and is still indexing the ledger entries that precede the snapshot. Retry
    /// later.
    #[error("the ledger is being indexed: {} of {} transactions", .0.done, .0.total)]
    Indexing(IndexProgress),
    /// The ledger before the snapshot cannot be indexed. The message identifies the file.
    #[error("{0}")]
    Unreadable(Arc<str>),
    /// The ledger is unreadable, or was modified after it was written.
    #[error(transparent)]
    Ledger(#[from] LedgerError),
}

impl From<ReplicationError> for QueryError {
    fn from(why: ReplicationError) -> Self {
        Self::Unreadable(why.to_string().into())
    }
}

impl From<NotIndexed> for QueryError {
    fn from(missing: NotIndexed) -> Self {
        match missing {
            NotIndexed::Indexing(progress) => Self::Indexing(progress),
            NotIndexed::Unreadable(why) => Self::Unreadable(why),
        }
    }
}

/// A committed write to a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistoricalWrite {
    pub tx_id: TxId,
    /// The transaction's signing time, as in [`HistoricalTransaction::time`].
    pub time: Option<i64>,
    /// The value written, or `None` if the key was removed.
    pub value: Option<Bytes>,
    /// The full ledger entry, which includes the transaction's other writes.
    pub entry: Bytes,
}

/// A committed transaction read from the ledger files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistoricalTransaction {
    pub tx_id: TxId,
    /// Timestamp of the signature that covers this transaction, in Unix seconds by the clock of the leader at the time.
    /// `None` if unknown.
    pub time: Option<i64>,
    /// Writes to public maps.
    pub writes: WriteSet,
}

/// A page of transactions, newest first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionPage {
    /// Empty only if no transaction matches the query.
    pub transactions: Vec<HistoricalTransaction>,
    /// Seqno of the first matching transaction on the next page, if there is one.
    pub next: Option<u64>,
}

/// A page of writes, in the order that the query requested.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistoryPage {
    /// Empty only if the queried range contains no writes.
    pub writes: Vec<HistoricalWrite>,
    /// Seqno of the first write on the next page, if there is one.
    pub next: Option<u64>,
}

/// Reads committed transactions from the ledger files. The host can modify these files, so each entry is verified
/// against its Merkle leaf in the [`HistoryIndex`](crate::history_index::HistoryIndex).
pub(crate) struct HistoryReader {
    shared: Arc<ReplicaState>,
    reader: EntryReader,
    tables: EntryTables,
    /// Seqnos of transactions that could not be read from their chunk files.
    unreadable: Mutex<BTreeSet<u64>>,
}

/// Cache of the chunk that a query read most recently. Queries often read several entries from the same chunk.
#[derive(Default)]
struct LastChunk {
    file: Option<ChunkFile>,
    /// The chunk's entry table, if the chunk is complete.
    entries: Option<Arc<ChunkEntries>>,
    /// Total bytes read from this chunk and the previously cached chunks. This is an upper bound on the memory held by
    /// the returned entries.
    loaded: usize,
}

impl HistoryReader {
    pub(crate) fn new(shared: Arc<ReplicaState>, reader: EntryReader, tables: EntryTables) -> Self {
        Self { shared, reader, tables, unreadable: Mutex::default() }
    }

    /// Returns whether any transaction that previously failed to read is still unreadable. Blocks on file I/O if there
    /// are such transactions to recheck.
    pub(crate) fn is_damaged(&self) -> bool {
        let failed = self.unreadable.lock().clone();
        let readable: Vec<u64> = failed.into_iter().filter(|seqno| self.entry(*seqno).is_ok()).collect();
        let mut unreadable = self.unreadable.lock();
        unreadable.retain(|seqno| !readable.contains(seqno));
        !unreadable.is_empty()
    }

    /// Records that transaction `seqno` could not be read from the chunk that starts at seqno `chunk`.
    fn note_unreadable(&self, chunk: u64, seqno: u64, why: &dyn fmt::Display) {
        let mut unreadable = self.unreadable.lock();
        if unreadable.is_empty() {
            let file = self.reader.name(chunk).map_or_else(String::new, |name| name.to_string());
            tracing::error!(file, seqno, error = %why, "a ledger file is damaged; restore it from a copy");
        }
        if unreadable.len() < MAX_UNREADABLE {
            unreadable.insert(seqno);
        }
    }

    /// Returns the replica state that holds the history index.
    pub(crate) fn shared(&self) -> &ReplicaState {
        &self.shared
    }

    pub(crate) fn reader(&self) -> &EntryReader {
        &self.reader
    }

    /// Returns a committed transaction's receipt, which contains its Merkle path to the root in the next signature
    /// transaction.
    pub(crate) fn receipt(&self, id: TxId) -> Result<Receipt, QueryError> {
        let mut chunk = LastChunk::default();
        let (signed, bytes) = self.covering_signature(id, &mut chunk)?;
        let signing = entry::decode(&bytes)?;
        let signature = NodeSignature::from_json(value(&signing, tables::SIGNATURES))?;
        if signed == id.seqno {
            return Ok(Receipt::of_signature(&signature, Vec::new())?);
        }
        let tree = Tree::parse(value(&signing, tables::TREE))?;
        let components = self.components(id, &mut chunk)?;
        Ok(Receipt::of_transaction(id.seqno, &components, &tree, &signature, Vec::new())?)
    }

    /// Returns a receipt as a COSE message, which combines the service's signature with the Merkle path. For a
    /// signature transaction, the receipt is just the signature, as in CCF.
    pub(crate) fn cose_receipt(&self, id: TxId) -> Result<Vec<u8>, QueryError> {
        let mut chunk = LastChunk::default();
        let (signed, bytes) = self.covering_signature(id, &mut chunk)?;
        let signing = entry::decode(&bytes)?;
        let signature = cose_bytes(value(&signing, tables::COSE_SIGNATURES))?;
        if signed == id.seqno {
            return Ok(signature);
        }
        let proof = Tree::parse(value(&signing, tables::TREE))?.proof(id.seqno, signed)?;
        Ok(cose_receipt(&signature, &self.components(id, &mut chunk)?, &proof)?)
    }

    /// Returns the signature transaction that covers a committed transaction, with a proof that links it to the latest
    /// signature.
    pub(crate) fn continuity(&self, id: TxId) -> Result<Continuity, QueryError> {
        let mut chunk = LastChunk::default();
        let (covering, entry) = self.covering_signature(id, &mut chunk)?;
        let last = self.shared.history().last_signature();
        let signing = if last == covering { entry.clone() } else { self.read(last, &mut chunk)? };
        let signature = NodeSignature::from_json(value(&entry::decode(&signing)?, tables::SIGNATURES))?;
        let proof = if last == covering { Vec::new() } else { self.proof(covering, last)? };
        Ok(Continuity::new(&entry, &proof, &signature)?)
    }

    /// Returns a committed transaction's raw ledger entry.
    pub(crate) fn entry(&self, seqno: u64) -> Result<Vec<u8>, QueryError> {
        Ok(self.read(seqno, &mut LastChunk::default())?.into())
    }

    /// Returns a committed transaction's writes to private maps.
    pub(crate) fn private_writes(&self, seqno: u64) -> Result<WriteSet, QueryError> {
        let bytes = self.read(seqno, &mut LastChunk::default())?;
        let secrets = self.shared.secrets().up_to(seqno);
        Ok(entry::decode(&bytes)?.private_writes(&secrets)?)
    }

    /// Returns the seqno and ledger entry of the signature transaction that covers `id`, which may be `id` itself.
    fn covering_signature(&self, id: TxId, chunk: &mut LastChunk) -> Result<(u64, Bytes), QueryError> {
        let signed = self.signature_covering(id.seqno)?.ok_or(QueryError::NotCommitted(TransactionStatus::Pending))?;
        Ok((signed, self.read(signed, chunk)?))
    }

    /// Returns a page of committed writes to a watched key.
    pub(crate) fn writes_to(&self, map: &str, key: &[u8], range: &HistoryRange) -> Result<HistoryPage, QueryError> {
        let seqnos = self.write_seqnos(map, key, range)?;
        let times = self.times_of(&seqnos)?;
        let mut writes = Vec::with_capacity(seqnos.len());
        let mut chunk = LastChunk::default();
        for (seqno, time) in seqnos.into_iter().zip(times) {
            if writes.len() >= range.limit || chunk.loaded > MAX_PAGE_BYTES {
                return Ok(HistoryPage { writes, next: Some(seqno) });
            }
            writes.push(HistoricalWrite { time, ..self.read_write(map, key, seqno, &mut chunk)? });
        }
        Ok(HistoryPage { writes, next: None })
    }

    /// Returns the signing time of each transaction. The index lock is taken only once, because the commit thread also
    /// needs it.
    fn times_of(&self, seqnos: &[u64]) -> Result<Vec<Option<i64>>, NotIndexed> {
        let history = self.shared.history();
        seqnos.iter().map(|seqno| history.time_of(*seqno)).collect()
    }

    /// Reads what transaction `seqno` wrote to a watched key, leaving the time unset. No decryption is needed, because
    /// watched maps are public.
    fn read_write(
        &self,
        map: &str,
        key: &[u8],
        seqno: u64,
        chunk: &mut LastChunk,
    ) -> Result<HistoricalWrite, QueryError> {
        let (bytes, (tx_id, value)) = self.read_with(seqno, chunk, |bytes| {
            let mut value = None;
            let entry = entry::visit(bytes, &mut |written_map, written_key, written| {
                if written_map == map && written_key == key {
                    value = written.map(|written| bytes.slice_ref(written));
                }
                Ok(())
            })?;
            let tx_id = entry.tx_id;
            Ok((entry, (tx_id, value)))
        })?;
        Ok(HistoricalWrite { tx_id, time: None, value, entry: bytes })
    }

    /// Reads committed transactions in the given order until the page is full. The first transaction is always
    /// included.
    pub(crate) fn transactions(&self, seqnos: &[u64]) -> Result<Vec<HistoricalTransaction>, QueryError> {
        let mut transactions = Vec::new();
        let mut read = 0;
        let mut chunk = LastChunk::default();
        for seqno in seqnos {
            if read > MAX_PAGE_BYTES {
                break;
            }
            let (transaction, length) = self.transaction(*seqno, &mut chunk)?;
            read += length;
            transactions.push(transaction);
        }
        Ok(transactions)
    }

    /// Returns a page of the transactions that match `query`, newest first.
    pub(crate) fn search(&self, query: &TransactionQuery<'_>) -> Result<TransactionPage, QueryError> {
        let committed = self.shared.committed().state.tx_id().seqno;
        let query = TransactionQuery { to: query.to.min(committed), limit: query.limit.max(1), ..*query };
        // Search complete chunks without holding the index lock, which the commit thread needs for every batch.
        let (mut found, chunks) = self.shared.history().begin_search(&query);
        for writes in chunks.iter().rev() {
            if found.len() > query.limit {
                break;
            }
            found.extend(writes.select(&query));
        }
        if found.len() <= query.limit && query.to > 0 {
            self.shared.history().check_indexed(1)?;
        }
        let page = found.get(..query.limit).unwrap_or(&found);
        let transactions = self.transactions(page)?;
        let next = found.get(transactions.len()).copied();
        Ok(TransactionPage { transactions, next })
    }

    /// Reads a committed transaction's public writes, and returns them with the size of its ledger entry.
    fn transaction(&self, seqno: u64, chunk: &mut LastChunk) -> Result<(HistoricalTransaction, usize), QueryError> {
        let time = self.shared.history().time_of(seqno)?;
        let (bytes, (tx_id, writes)) = self.read_with(seqno, chunk, |bytes| {
            let mut entry = entry::decode(bytes)?;
            let tx_id = entry.tx_id;
            let writes = std::mem::take(&mut entry.public);
            Ok((entry, (tx_id, writes)))
        })?;
        Ok((HistoricalTransaction { tx_id, time, writes }, bytes.len()))
    }

    /// Returns the seqnos of the committed writes to a watched key within `range`. Returns up to `range.limit + 1`
    /// seqnos, so that the caller can tell whether more exist.
    pub(crate) fn write_seqnos(&self, map: &str, key: &[u8], range: &HistoryRange) -> Result<Vec<u64>, NotIndexed> {
        let committed = self.shared.committed().state.tx_id().seqno;
        let range = HistoryRange { to: range.to.min(committed), limit: range.limit.max(1), ..*range };
        self.shared.history().writes_to(map, key, &range)
    }

    /// Applies `find` to the entry table of the chunk that contains `seqno`, or returns `None` if there is no such
    /// transaction. The index lock is released before any file is read, because the commit thread updates the index for
    /// every batch.
    pub(crate) fn look_up<T>(&self, seqno: u64, find: impl Fn(&ChunkEntries) -> T) -> Result<Option<T>, QueryError> {
        self.look_up_cached(&mut None, seqno, find)
    }

    /// Like [`Self::look_up`], but caches the entry table of the most recently used complete chunk in `last`.
    fn look_up_cached<T>(
        &self,
        last: &mut Option<Arc<ChunkEntries>>,
        seqno: u64,
        find: impl Fn(&ChunkEntries) -> T,
    ) -> Result<Option<T>, QueryError> {
        if let Some(entries) = last.as_ref().filter(|entries| entries.locate(seqno).is_some()) {
            return Ok(Some(find(entries)));
        }
        let history = self.shared.history();
        let complete = match history.entries_at(seqno)? {
            None => return Ok(None),
            Some(ContainingChunk::Open(entries)) => return Ok(Some(find(entries))),
            Some(ContainingChunk::Complete(chunk)) => chunk.clone(),
        };
        drop(history);
        let entries =
            self.tables.get(&complete).inspect_err(|why| self.note_unreadable(complete.start(), seqno, why))?;
        Ok(Some(find(last.insert(entries))))
    }

    /// Returns the chunk, file offset and Merkle leaf of entry `seqno`.
    pub(crate) fn locate(&self, seqno: u64) -> Result<EntryLocation, QueryError> {
        self.locate_cached(&mut None, seqno)
    }

    fn locate_cached(&self, last: &mut Option<Arc<ChunkEntries>>, seqno: u64) -> Result<EntryLocation, QueryError> {
        let found = self.look_up_cached(last, seqno, |entries| entries.locate(seqno))?;
        let Some(location) = found.flatten() else {
            let missing = LedgerError::NoLeaf { index: seqno, first: 0, size: seqno };
            return Err(missing.into());
        };
        Ok(location)
    }

    /// Returns the seqno of the first signature transaction at or after `seqno`.
    pub(crate) fn signature_covering(&self, seqno: u64) -> Result<Option<u64>, QueryError> {
        let mut from = seqno;
        while let Some((found, last)) =
            self.look_up(from, |entries| (entries.signature_covering(seqno), entries.last()))?
        {
            if found.is_some() {
                return Ok(found);
            }
            from = last + 1;
        }
        Ok(None)
    }

    /// Returns the Merkle path from a committed transaction to the root over all transactions before `size`.
    fn proof(&self, seqno: u64, size: u64) -> Result<Vec<Step>, QueryError> {
        let blocks = self.shared.history().blocks()?.to_vec();
        merkle_blocks::proof(blocks, |range| self.leaves(range), (seqno, size))
    }

    /// Returns the Merkle leaves for a range of seqnos. Leaf 0 is a placeholder that corresponds to no transaction.
    fn leaves(&self, range: Range<u64>) -> Result<Vec<Digest>, QueryError> {
        let mut leaves = if range.start == 0 { vec![[0; 32]] } else { Vec::new() };
        while let from = range.start + leaves.len() as u64
            && from < range.end
        {
            let found = self.look_up(from, |entries| entries.leaves(from..range.end).to_vec())?;
            let missing = LedgerError::NoLeaf { index: from, first: 0, size: from };
            leaves.extend(found.filter(|found| !found.is_empty()).ok_or(missing)?);
        }
        Ok(leaves)
    }

    /// Reads a ledger entry and verifies it against its Merkle leaf.
    fn read(&self, seqno: u64, chunk: &mut LastChunk) -> Result<Bytes, QueryError> {
        // Do not collect the entry's writes. Callers that need them decode the verified bytes afterwards.
        let (bytes, ()) =
            self.read_with(seqno, chunk, |bytes| Ok((entry::visit(bytes, &mut |_, _, _| Ok(()))?, ())))?;
        Ok(bytes)
    }

    /// Reads a ledger entry and verifies it against its Merkle leaf. `decode` parses the entry and extracts the value
    /// to return alongside the raw bytes.
    fn read_with<T>(
        &self,
        seqno: u64,
        chunk: &mut LastChunk,
        decode: impl for<'a> FnOnce(&'a Bytes) -> Result<(Entry<'a>, T), LedgerError>,
    ) -> Result<(Bytes, T), QueryError> {
        let location = self.locate_cached(&mut chunk.entries, seqno)?;
        let read = || -> Result<_, LedgerError> {
            let bytes = self.read_unchecked(location, chunk)?;
            let taken =
                decode(&bytes).and_then(|(entry, taken)| verify_leaf(&entry, location, seqno).map(|()| taken))?;
            Ok((bytes, taken))
        };
        let found = read().inspect_err(|why| self.note_unreadable(location.chunk, seqno, why));
        Ok(found?)
    }

    /// Reads a ledger entry without verifying it, and leaves the chunk file open for the next read.
    fn read_unchecked(&self, location: EntryLocation, chunk: &mut LastChunk) -> Result<Bytes, LedgerError> {
        let mut open = match chunk.file.take().filter(|open| open.start() == location.chunk) {
            Some(open) => open,
            None => self.reader.open(location.chunk)?,
        };
        let loaded = open.loaded();
        let bytes = open.read(location.offset)?;
        chunk.loaded += open.loaded() - loaded;
        chunk.file = Some(open);
        Ok(bytes)
    }

    fn components(&self, id: TxId, chunk: &mut LastChunk) -> Result<Components, QueryError> {
        let bytes = self.read(id.seqno, chunk)?;
        let entry = entry::decode(&bytes)?;
        Ok(Components {
            write_set_digest: entry.write_set_digest(),
            commit_evidence: self.shared.secrets().require(id.seqno)?.commit_evidence(id),
            claims_digest: entry.claims_digest,
        })
    }
}

/// Checks that an entry's Merkle leaf matches the leaf stored in the index.
fn verify_leaf(entry: &Entry<'_>, location: EntryLocation, seqno: u64) -> Result<(), LedgerError> {
    let got = entry.leaf();
    if got == location.leaf {
        return Ok(());
    }
    Err(LedgerError::Changed { seqno, expected: hex::encode(location.leaf), got: hex::encode(got) })
}

/// Returns the value that `entry` writes to a public single-value table, or an empty slice if it does not write to the
/// table.
fn value<'a>(entry: &'a Entry<'_>, table: &str) -> &'a [u8] {
    entry.public.get(table, &UNIT_KEY).flatten().map_or(&[], |value| value.as_ref())
}
