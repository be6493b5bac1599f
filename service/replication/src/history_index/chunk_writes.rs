//! The index for one chunk file, which holds the writes to watched keys and each entry's offset and Merkle leaf.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use crypto::{Digest, cose::Sign1};
use ledger::{merkle::Tree, signature::cose_bytes};

use super::{EntryLocation, Keys, TransactionQuery, key_writes::KeyWrites};

pub(super) type Writes = BTreeMap<Box<str>, KeyWrites>;

/// The timestamp in one of the service's COSE signatures, in Unix seconds by the node's clock (representable until
/// 2106). 0 if the signature has no timestamp, as in early CCF versions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SigningTime(pub(super) u32);

impl SigningTime {
    /// Extracts the timestamp from a [`COSE_SIGNATURES`](ledger::tables::COSE_SIGNATURES) value.
    pub(crate) fn read(signature: Option<&[u8]>) -> Self {
        let message = signature.and_then(|json| cose_bytes(json).ok());
        let message = message.and_then(|bytes| Sign1::from_bytes(&bytes).ok());
        message.and_then(|message| message.issued_at()).map_or_else(Self::default, Self::from_seconds)
    }

    /// Converts a Unix time in seconds. Times before 1970 are treated as unknown.
    pub(crate) fn from_seconds(seconds: i64) -> Self {
        Self(u32::try_from(seconds.max(0)).unwrap_or(u32::MAX))
    }

    /// Returns the Unix time in seconds, if known.
    pub(crate) fn seconds(self) -> Option<i64> {
        (self.0 > 0).then_some(i64::from(self.0))
    }

    /// Returns whether the time is known and not before `seconds`.
    pub(crate) fn is_since(self, seconds: i64) -> bool {
        self.seconds().is_some_and(|own| own >= seconds)
    }
}

/// The writes to watched keys in one chunk (4 bytes per write), and the times at which they were signed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ChunkWrites {
    pub(super) start: u64,
    /// One element per run of signatures with the same timestamp, holding the position of the run's last signature and
    /// that timestamp.
    times: Vec<(u32, SigningTime)>,
    pub(super) writes: Writes,
}

impl ChunkWrites {
    /// Creates an empty index for the chunk that starts at seqno `start`.
    pub(super) fn new(start: u64) -> Self {
        Self { start, times: Vec::new(), writes: Writes::new() }
    }

    pub(super) fn start(&self) -> u64 {
        self.start
    }

    /// Records the timestamp of a signature transaction. `position` must follow all previously recorded signatures.
    pub(super) fn record_signature(&mut self, position: u32, time: SigningTime) {
        match self.times.last_mut().filter(|(_, last)| *last == time) {
            Some((last, _)) => *last = position,
            None => self.times.push((position, time)),
        }
    }

    pub(super) fn record_write(&mut self, map: &str, key: &[u8], seqno: u64) {
        let Some(position) = self.position(seqno) else { return };
        if !self.writes.contains_key(map) {
            self.writes.insert(map.into(), KeyWrites::Recorded(BTreeMap::new()));
        }
        let keys = self.writes.get_mut(map);
        keys.into_iter().for_each(|keys| keys.record(key, position));
    }

    /// Returns a compact copy, for use once the chunk is complete.
    pub(crate) fn packed(&self) -> Self {
        let writes = self.writes.iter().map(|(map, keys)| (map.clone(), keys.packed()));
        Self { start: self.start, times: self.times.clone(), writes: writes.collect() }
    }

    /// Returns the timestamp of the first signature transaction at or after `seqno`, or `None` if the chunk has no such
    /// signature.
    pub(super) fn time_of(&self, seqno: u64) -> Option<SigningTime> {
        let at = self.times.partition_point(|(last, _)| self.start + u64::from(*last) < seqno);
        self.times.get(at).map(|(_, time)| *time)
    }

    /// Returns the seqnos of the transactions that match `query`, newest first. No seqno exceeds `query.to`.
    pub(crate) fn select(&self, query: &TransactionQuery<'_>) -> Vec<u64> {
        if query.since.is_some_and(|since| self.times.iter().all(|(_, time)| !time.is_since(since))) {
            return Vec::new();
        }
        let mut found: Vec<u32> = Vec::new();
        for (map, keys) in &self.writes {
            match (query.keys)(map) {
                Keys::None => {}
                Keys::All => keys.iter().for_each(|(_, positions)| found.extend(positions)),
                Keys::Only(wanted) => wanted.iter().for_each(|key| found.extend(keys.positions(key))),
            }
        }
        found.sort_unstable_by(|position, other| other.cmp(position));
        found.dedup();
        let is_since =
            |seqno: &u64| query.since.is_none_or(|since| self.time_of(*seqno).is_some_and(|time| time.is_since(since)));
        let seqnos = found.into_iter().map(|position| self.start + u64::from(position));
        seqnos.filter(|seqno| *seqno <= query.to).filter(is_since).collect()
    }

    /// Iterates over the writes to a watched key within an inclusive range of seqnos, oldest first.
    pub(super) fn writes_to(
        &self,
        map: &str,
        key: &[u8],
        (from, to): (u64, u64),
    ) -> impl DoubleEndedIterator<Item = u64> + '_ {
        let positions = self.writes.get(map).map_or(&[][..], |keys| keys.positions(key));
        let seqno = |position: &u32| self.start + u64::from(*position);
        let first = positions.partition_point(|position| seqno(position) < from);
        let end = positions.partition_point(|position| seqno(position) <= to);
        positions.get(first..end).unwrap_or_default().iter().map(seqno)
    }

    /// Returns the position of `seqno` relative to the start of the chunk.
    pub(super) fn position(&self, seqno: u64) -> Option<u32> {
        u32::try_from(seqno.checked_sub(self.start)?).ok()
    }
}

/// The file offsets and Merkle leaves of one chunk's entries, and which entries are signatures. Takes 36 bytes per
/// transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ChunkEntries {
    pub(super) start: u64,
    pub(super) leaves: Vec<Digest>,
    /// Offset of each entry in the file.
    pub(super) offsets: Vec<u32>,
    /// Positions of the signature transactions, relative to the start of the chunk.
    pub(super) signatures: Vec<u32>,
}

impl ChunkEntries {
    /// Creates an empty table for the chunk that starts at seqno `start`.
    pub(super) fn new(start: u64) -> Self {
        Self { start, leaves: Vec::new(), offsets: Vec::new(), signatures: Vec::new() }
    }

    pub(crate) fn start(&self) -> u64 {
        self.start
    }

    /// Returns the chunk's last seqno, or `start - 1` if the chunk is empty.
    pub(crate) fn last(&self) -> u64 {
        self.start + self.leaves.len() as u64 - 1
    }

    pub(crate) fn all_leaves(&self) -> &[Digest] {
        &self.leaves
    }

    pub(super) fn append(&mut self, offset: u64, leaf: Digest) {
        // Chunk files are at most 4 GiB.
        self.offsets.push(u32::try_from(offset).unwrap_or(u32::MAX));
        self.leaves.push(leaf);
    }

    pub(crate) fn locate(&self, seqno: u64) -> Option<EntryLocation> {
        let index = usize::try_from(seqno.checked_sub(self.start)?).ok()?;
        Some(EntryLocation {
            chunk: self.start,
            offset: u64::from(*self.offsets.get(index)?),
            leaf: *self.leaves.get(index)?,
        })
    }

    /// Returns the Merkle leaves for the part of `range` that lies within this chunk.
    pub(crate) fn leaves(&self, range: Range<u64>) -> &[Digest] {
        let position = |seqno: u64| usize::try_from(seqno.saturating_sub(self.start)).unwrap_or(usize::MAX);
        let end = position(range.end).min(self.leaves.len());
        self.leaves.get(position(range.start)..end).unwrap_or_default()
    }

    /// Returns the seqno of the first signature transaction at or after `seqno`.
    pub(crate) fn signature_covering(&self, seqno: u64) -> Option<u64> {
        let seqnos = |position: &u32| self.start + u64::from(*position);
        let at = self.signatures.partition_point(|position| seqnos(position) < seqno);
        self.signatures.get(at).map(seqnos)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ChunkIndex {
    pub(crate) entries: ChunkEntries,
    pub(crate) writes: ChunkWrites,
}

impl ChunkIndex {
    /// Creates an empty index for the chunk that starts at seqno `start`.
    pub(crate) fn new(start: u64) -> Self {
        Self { entries: ChunkEntries::new(start), writes: ChunkWrites::new(start) }
    }

    /// Returns the chunk's last seqno, or one less than its first seqno if the chunk is empty.
    pub(crate) fn last(&self) -> u64 {
        self.entries.last()
    }

    /// Appends this chunk's leaves to `tree`, and then prunes the tree to its last leaf.
    pub(crate) fn append_to(&self, tree: &mut Tree) {
        self.entries.all_leaves().iter().for_each(|leaf| tree.append(*leaf));
        tree.forget(tree.size() - 1);
    }

    pub(crate) fn append(&mut self, offset: u64, leaf: Digest) {
        self.entries.append(offset, leaf);
    }

    /// Marks the last entry as a signature transaction.
    pub(crate) fn mark_signature(&mut self, time: SigningTime) {
        if let Some(last) = self.writes.position(self.last()) {
            self.entries.signatures.push(last);
            self.writes.record_signature(last, time);
        }
    }

    pub(crate) fn record_write(&mut self, map: &str, key: &[u8], seqno: u64) {
        self.writes.record_write(map, key, seqno);
    }
}

/// The index of a complete chunk. The writes stay in memory, whereas the entries move to the chunk's index file once
/// that file is written.
#[derive(Debug, Clone)]
pub(crate) struct CompleteChunk {
    pub(crate) last: u64,
    pub(crate) writes: Arc<ChunkWrites>,
    pub(crate) entries: EntryTable,
}

/// Where a complete chunk's entry table is stored.
#[derive(Debug, Clone)]
pub(crate) enum EntryTable {
    /// The entries are in memory.
    Held(Arc<ChunkEntries>),
    /// The entries are in the index file. The host can modify that file, so their [digest](ChunkEntries::digest) is
    /// retained for verification.
    Stored(Digest),
}

impl CompleteChunk {
    pub(crate) fn start(&self) -> u64 {
        self.writes.start()
    }
}

impl From<ChunkIndex> for CompleteChunk {
    fn from(ChunkIndex { entries, writes }: ChunkIndex) -> Self {
        Self { last: entries.last(), writes: Arc::new(writes), entries: EntryTable::Held(Arc::new(entries)) }
    }
}

#[cfg(test)]
mod tests {
    use base64::prelude::*;
    use crypto::{Curve, SigningKey, cose::sign_ledger_root};

    use super::*;

    #[test]
    fn transaction_time_comes_from_next_signature() {
        let mut index = ChunkWrites::new(5);
        let time = SigningTime::from_seconds;
        for (position, seconds) in [(1, 10), (3, 10), (4, 10), (6, 11), (9, 10)] {
            index.record_signature(position, time(seconds));
        }
        assert_eq!(index.times.len(), 3, "equal times take no space");
        let expected = [(5, 10), (6, 10), (9, 10), (10, 11), (11, 11), (12, 10), (14, 10)];
        for (seqno, seconds) in expected {
            assert_eq!(index.time_of(seqno), Some(time(seconds)), "{seqno}");
        }
        assert_eq!(index.time_of(15), None);
    }

    #[test]
    fn writes_are_found_by_range() {
        let mut index = ChunkWrites::new(5);
        (5..15).filter(|seqno| seqno % 2 == 1).for_each(|seqno| index.record_write("m", b"k", seqno));
        let found = |from, to| index.writes_to("m", b"k", (from, to)).collect::<Vec<_>>();
        assert_eq!((found(1, 100), found(7, 11)), (vec![5, 7, 9, 11, 13], vec![7, 9, 11]));
        assert_eq!((found(8, 8), found(9, 8), found(14, 20)), (vec![], vec![], vec![]));
        assert_eq!(index.writes_to("m", b"other", (1, 100)).count() + index.writes_to("n", b"k", (1, 100)).count(), 0);
        assert_eq!(index.writes_to("m", b"k", (1, 100)).next_back(), Some(13));
    }

    #[test]
    fn signing_time_is_read_from_cose_signature() {
        let key = SigningKey::generate(Curve::P256).unwrap();
        for (time, read) in
            [(1_700_000_000, Some(1_700_000_000)), (0, None), (-5, None), (1 << 40, Some(4_294_967_295))]
        {
            let message = sign_ledger_root(&key, &[1; 32], "2.2", time, "issuer", "subject").unwrap();
            let json = format!("\"{}\"", BASE64_STANDARD.encode(message));
            assert_eq!(SigningTime::read(Some(json.as_bytes())).seconds(), read, "{time}");
        }
        for bad in [None, Some(&b"{}"[..]), Some(b"\"AAAA\""), Some(b"")] {
            assert_eq!(SigningTime::read(bad).seconds(), None);
        }
    }
}
