//! Serialises, reads, hashes and validates the maps in a snapshot.

use std::{
    io::{self, Read},
    mem,
    sync::mpsc::{SyncSender, sync_channel},
    thread::{Builder, JoinHandle},
};

use bytes::Bytes;
use crypto::{Digest, GcmStream, Hasher, Zeroizing};
use kv::{Map, RestoreError, State, StateBuilder};

use super::{BLOCK_LEN, FieldReader, malformed, padding, views::ViewHistory};
use crate::{LedgerError, Result, tables};

/// Maximum number of blocks queued for the hashing thread.
const MAX_QUEUED: usize = 16;

/// A map with the serialised length of its entries.
#[derive(Clone, Copy)]
pub(super) struct MapRecord<'a> {
    name: &'a str,
    map: &'a Map,
    entries_len: u64,
}

impl<'a> MapRecord<'a> {
    pub(super) fn new(name: &'a str, map: &'a Map) -> Self {
        let padded = |len: usize| len as u64 + padding(len as u64);
        let entries = map.iter().map(|(key, versioned)| 24 + padded(key.len()) + padded(versioned.value.len()));
        Self { name, map, entries_len: entries.sum() }
    }

    pub(super) fn is_public(&self) -> bool {
        kv::is_public(self.name)
    }

    /// Returns the serialised length of the map in bytes.
    pub(super) fn len(&self) -> u64 {
        24 + self.name.len() as u64 + self.entries_len
    }

    pub(super) fn put(&self, pieces: &mut BlockWriter<'_>) -> Result {
        pieces.put_number(self.name.len() as u64)?;
        pieces.put(self.name.as_bytes())?;
        pieces.put_number(self.map.changed().seqno)?;
        pieces.put_number(self.entries_len)?;
        for (key, versioned) in self.map.iter() {
            pieces.put_number(key.len() as u64)?;
            pieces.put_padded(key)?;
            pieces.put_number(8 + versioned.value.len() as u64)?;
            pieces.put_number(versioned.written.seqno)?;
            pieces.put_padded(&versioned.value)?;
        }
        Ok(())
    }
}

/// Buffers fields into blocks and writes them out. Public blocks are authenticated, and private blocks are encrypted.
pub(super) struct BlockWriter<'o> {
    piece: Zeroizing<Vec<u8>>,
    gcm: GcmStream,
    is_private: bool,
    out: &'o mut dyn FnMut(&[u8]) -> Result,
}

impl<'o> BlockWriter<'o> {
    pub(super) fn new(gcm: GcmStream, out: &'o mut dyn FnMut(&[u8]) -> Result) -> Self {
        Self { piece: Zeroizing::new(Vec::with_capacity(BLOCK_LEN)), gcm, is_private: false, out }
    }

    /// Starts the private domain, which is encrypted.
    pub(super) fn begin_private(&mut self) -> Result {
        self.flush_block()?;
        self.is_private = true;
        Ok(())
    }

    /// Flushes the last block and returns the GCM tag.
    pub(super) fn finish(mut self) -> Result<[u8; 16]> {
        self.flush_block()?;
        Ok(self.gcm.finish())
    }

    pub(super) fn put_number(&mut self, number: u64) -> Result {
        self.put(&number.to_le_bytes())
    }

    pub(super) fn put(&mut self, mut bytes: &[u8]) -> Result {
        while !bytes.is_empty() {
            let room = BLOCK_LEN.saturating_sub(self.piece.len());
            let (now, rest) = bytes.split_at_checked(room).unwrap_or((bytes, &[]));
            self.piece.extend_from_slice(now);
            if self.piece.len() >= BLOCK_LEN {
                self.flush_block()?;
            }
            bytes = rest;
        }
        Ok(())
    }

    fn put_padded(&mut self, bytes: &[u8]) -> Result {
        self.put(bytes)?;
        let zeros = usize::try_from(padding(bytes.len() as u64)).unwrap_or_default();
        self.put([0; 8].get(..zeros).unwrap_or_default())
    }

    fn flush_block(&mut self) -> Result {
        if self.is_private {
            self.gcm.encrypt(&mut self.piece)?;
        } else {
            self.gcm.aad(&self.piece)?;
        }
        (self.out)(&self.piece)?;
        self.piece.clear();
        Ok(())
    }
}

/// Computes a SHA-256 digest on a background thread. On CPUs without SHA instructions, hashing takes longer than all
/// other work on a snapshot.
#[derive(Default)]
pub(super) struct BackgroundHasher {
    piece: Vec<u8>,
    /// The hasher that runs on the current thread while there is no background thread, as for short input.
    local: Hasher,
    thread: Option<HashThread>,
}

struct HashThread {
    pieces: SyncSender<Vec<u8>>,
    digest: JoinHandle<Digest>,
}

impl BackgroundHasher {
    pub(super) fn update(&mut self, bytes: &[u8]) {
        self.piece.extend_from_slice(bytes);
        if self.piece.len() < BLOCK_LEN {
            return;
        }
        let piece = mem::replace(&mut self.piece, Vec::with_capacity(BLOCK_LEN));
        self.thread = self.thread.take().or_else(|| HashThread::start(self.local.clone()));
        match &self.thread {
            // A failed send means that the hashing thread has exited, which `finish` reports.
            Some(thread) => drop(thread.pieces.send(piece)),
            None => self.local.update(&piece),
        }
    }

    /// Returns the digest, or an error if the thread panicked.
    pub(super) fn finish(mut self) -> io::Result<Digest> {
        let Some(HashThread { pieces, digest }) = self.thread else {
            self.local.update(&self.piece);
            return Ok(self.local.finish());
        };
        drop(pieces.send(self.piece));
        drop(pieces);
        digest.join().map_err(|_| io::Error::other("the hashing thread panicked; try again"))
    }
}

impl HashThread {
    /// Spawns a thread that continues hashing from the state of `hasher`. Returns `None` if the thread cannot be
    /// created.
    fn start(mut hasher: Hasher) -> Option<Self> {
        let (pieces, incoming) = sync_channel::<Vec<u8>>(MAX_QUEUED);
        let work = move || {
            incoming.iter().for_each(|piece| hasher.update(&piece));
            hasher.finish()
        };
        let digest = Builder::new().name("snapshot-digest".into()).spawn(work).ok()?;
        Some(Self { pieces, digest })
    }
}

/// Reads the maps of a snapshot, either to rebuild the state or only to validate them.
pub(super) struct MapsReader {
    seqno: u64,
    views: ViewHistory,
    builder: StateBuilder,
    /// Whether to retain all maps in memory. If not, only the map being read is held, to detect duplicate keys.
    keep: bool,
    /// Collects the tables that are needed to verify a ledger that starts after the snapshot. Used only when the reader
    /// does not retain all maps (`keep` is false).
    verified: StateBuilder,
}

/// The tables needed to verify a ledger that starts after a snapshot. They identify the permitted signers and hold the
/// chains that later transactions extend.
const VERIFICATION_TABLES: [&str; 10] = [
    tables::NODES_INFO,
    tables::NODES_ENDORSED_CERTIFICATES,
    tables::SERVICE_INFO,
    tables::SIGNATURES,
    tables::COSE_SIGNATURES,
    tables::TREE,
    tables::HISTORICAL_ENCRYPTED_LEDGER_SECRET,
    tables::PREVIOUS_SERVICE_IDENTITY_ENDORSEMENT,
    tables::PREVIOUS_SERVICE_LAST_SIGNED_ROOT,
    tables::SNAPSHOT_EVIDENCE,
];

impl MapsReader {
    pub(super) fn new(seqno: u64, views: ViewHistory, keep: bool) -> Result<Self> {
        views.check_last(seqno)?;
        let at = views.tx_id_at(seqno)?;
        Ok(Self { seqno, views, builder: StateBuilder::new(at), keep, verified: StateBuilder::new(at) })
    }

    /// Reads all maps of a domain.
    pub(super) fn read(&mut self, fields: &mut FieldReader<impl Read>, public: bool) -> Result {
        let mut previous = String::new();
        while fields.remaining() > 0 {
            let name = read_name(fields)?;
            if name <= previous {
                let expected = format!("a name that sorts after {previous:?}");
                return Err(LedgerError::differs("map name", expected, format!("{name:?}")));
            }
            if kv::is_public(&name) != public {
                let expected = if public { "a public map" } else { "a private map" };
                return Err(LedgerError::differs("map name", expected, format!("{name:?}")));
            }
            self.read_map(fields, &name)?;
            previous = name;
        }
        Ok(())
    }

    fn read_map(&mut self, fields: &mut FieldReader<impl Read>, name: &str) -> Result {
        if !self.keep {
            self.builder = StateBuilder::new(self.views.tx_id_at(self.seqno)?);
        }
        let version = fields.u64("map version")?;
        // CCF 1 snapshots include maps that were never written to, with version 0.
        let changed = self.views.tx_id_at(if self.keep { version } else { version.max(1) })?;
        self.builder.map(name, changed).map_err(malformed_state)?;
        let is_verified = !self.keep && VERIFICATION_TABLES.contains(&name);
        if is_verified {
            self.verified.map(name, changed).map_err(malformed_state)?;
        }
        let len = fields.u64("map length")?;
        let end = fields.remaining().checked_sub(len).ok_or(LedgerError::Truncated { field: "map entries" })?;
        while fields.remaining() > end {
            self.read_entry(fields, is_verified)?;
        }
        // Reject an entry that extends past the declared end of its map.
        if fields.remaining() < end {
            return Err(malformed(format_args!("the entries of map {name:?} exceed its declared length")));
        }
        Ok(())
    }

    fn read_entry(&mut self, fields: &mut FieldReader<impl Read>, is_verified: bool) -> Result {
        let len = fields.u64("key length")?;
        let key = fields.read_padded(len, "key")?;
        // The declared value length includes the 8-byte version.
        let len = fields.u64("value length")?;
        let len = len.checked_sub(8).ok_or_else(|| LedgerError::differs("value length", "at least 8", len))?;
        let version = fields.u64("value version")?;
        // CCF 1 and 2 store removed keys as tombstones, with no value and the negated version of the removal.
        if !self.keep && len == 0 && version > u64::MAX / 2 {
            return self.views.tx_id_at(version.wrapping_neg()).map(|_| ());
        }
        let written = self.views.tx_id_at(version)?;
        let key = Bytes::from(key);
        let value = Bytes::from(fields.read_padded(len, "value")?);
        if is_verified {
            self.verified.entry(key.clone(), value.clone(), written).map_err(malformed_state)?;
        }
        self.builder.entry(key, value, written).map_err(malformed_state)
    }

    /// Returns the maps read so far. They include every map only if the reader was created with `keep` set.
    pub(super) fn so_far(&mut self) -> &State {
        self.builder.so_far()
    }

    /// Returns the tables needed to verify a ledger that starts after the snapshot. They are collected only when `keep`
    /// is false.
    pub(super) fn into_verified(self) -> State {
        self.verified.finish()
    }

    pub(super) fn finish(self) -> (State, ViewHistory) {
        (self.builder.finish(), self.views)
    }
}

fn read_name(fields: &mut FieldReader<impl Read>) -> Result<String> {
    let len = fields.u64("map name length")?;
    let name = fields.bytes(len, "map name")?;
    String::from_utf8(name).map_err(|error| LedgerError::malformed("map name", error.utf8_error()))
}

fn malformed_state(error: RestoreError) -> LedgerError {
    malformed(error)
}

#[cfg(test)]
mod tests {
    use crypto::sha256;
    use kv::{TxId, WriteSet};
    use proptest::prelude::*;

    use super::{BlockWriter, MapRecord, *};
    use crate::snapshot::SnapshotName;

    #[test]
    fn background_digest_matches_direct_digest() {
        for len in [0, 1, BLOCK_LEN - 1, BLOCK_LEN, BLOCK_LEN + 1, 9 * BLOCK_LEN + 7] {
            let bytes: Vec<u8> = (0..len).map(|at| (at % 251) as u8).collect();
            for step in [999, 3 * BLOCK_LEN] {
                let mut hashing = BackgroundHasher::default();
                bytes.chunks(step).for_each(|part| hashing.update(part));
                assert_eq!(hashing.finish().unwrap(), sha256(&bytes), "{len} bytes by {step}");
            }
        }
    }

    /// A panic in the hashing thread must produce an error rather than an all-zero digest. A snapshot's digest is
    /// compared with a claims digest, and 32 zero bytes is the claims digest of most transactions.
    #[test]
    fn hashing_thread_panic_returns_error() {
        let (pieces, _incoming) = sync_channel(1);
        let digest = std::thread::spawn(|| panic!("as the test wants it"));
        let hashing = BackgroundHasher { thread: Some(HashThread { pieces, digest }), ..BackgroundHasher::default() };
        assert!(hashing.finish().is_err());
    }

    const NAME: SnapshotName = SnapshotName { seqno: 9, evidence: 10, committed: true };

    fn views() -> ViewHistory {
        ViewHistory::up_to(TxId::new(3, 9), &[TxId::new(2, 1), TxId::new(3, 6)]).unwrap()
    }

    fn state() -> State {
        let mut state = State::default();
        for seqno in 1..=9 {
            let mut writes = WriteSet::default();
            writes.put("public:a", seqno.to_string(), "x".repeat(seqno));
            writes.put("public:b", "k".repeat(seqno / 2), "");
            writes.remove("public:empty", "");
            state.apply(views().tx_id_at(seqno as u64).unwrap(), &writes);
        }
        state
    }

    fn serialise_maps(state: &State) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut take = |piece: &[u8]| {
            bytes.extend_from_slice(piece);
            Ok(())
        };
        let gcm = crypto::AesKey::from_bytes([0; 32]).unwrap().gcm_stream(&[0; 12]).unwrap();
        let mut pieces = BlockWriter::new(gcm, &mut take);
        state.maps().for_each(|(name, map)| MapRecord::new(name, map).put(&mut pieces).unwrap());
        pieces.finish().unwrap();
        bytes
    }

    fn read(bytes: &[u8]) -> Result<State, LedgerError> {
        let mut maps = MapsReader::new(NAME.seqno, views(), true)?;
        maps.read(&mut FieldReader::new(NAME, bytes, bytes.len() as u64), true)?;
        Ok(maps.finish().0)
    }

    /// Asserts that the encoding is canonical: if `bytes` parses, serialising it again gives the same bytes, apart from
    /// the order of entries.
    fn assert_canonical(bytes: &[u8]) {
        if let Ok(state) = read(bytes) {
            let mut expected = serialise_maps(&state);
            let mut got = bytes.to_vec();
            expected.sort_unstable();
            got.sort_unstable();
            assert_eq!(expected, got);
        }
    }

    #[test]
    fn serialised_maps_round_trip() {
        assert_eq!(read(&serialise_maps(&state())).unwrap(), state());
    }

    proptest! {
        #[test]
        fn encoding_is_canonical(changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4)) {
            let mut bytes = serialise_maps(&state());
            for (at, byte) in changes {
                let at = at.index(bytes.len());
                bytes[at] = byte;
            }
            assert_canonical(&bytes);
        }

        #[test]
        fn reading_never_panics(bytes in prop::collection::vec(prop_oneof![Just(0u8), Just(8), any::<u8>()], 0..200)) {
            assert_canonical(&bytes);
        }
    }

    #[test]
    fn excessive_lengths_are_errors() {
        // Declare a length of 2^63 bytes for the map name, the entries, a key and a value in turn.
        let bytes = serialise_maps(&state());
        for at in [0, 24, 32, 48] {
            let mut bytes = bytes.clone();
            bytes[at + 7] = 0x80;
            let error = read(&bytes).unwrap_err();
            assert!(matches!(error, LedgerError::Truncated { .. }), "{at}: {error}");
        }
        // Truncating a domain at a map boundary leaves a valid, shorter domain.
        for length in 0..bytes.len() {
            if let Ok(shorter) = read(&bytes[..length]) {
                assert_eq!(serialise_maps(&shorter), &bytes[..length]);
            }
        }
    }
}
