use std::io::{self, BufReader, Read};

use crypto::{AesKey, Digest, GcmStream};
use kv::TxId;

use super::{
    BLOCK_LEN, FieldReader, MAX_RECEIPT_LEN, SnapshotName, SnapshotReceipt,
    layout::{BackgroundHasher, MapsReader},
    malformed,
    views::ViewHistory,
};
use crate::{
    LedgerError, Result,
    entry::{EntryType, HEADER_LEN, Header, snapshot_iv},
};

/// Number of bytes before the public domain: header, GCM tag, IV and public domain length.
const FRONT_LEN: usize = HEADER_LEN + 16 + 12 + 8;

/// A snapshot that has been fully read and hashed. It is internally consistent, but not yet authenticated.
pub(super) struct ScannedSnapshot {
    pub(super) name: SnapshotName,
    /// SHA-256 digest of the snapshot entry.
    pub(super) digest: Digest,
    /// Merkle leaf of the snapshot's last transaction.
    pub(super) leaf: Digest,
    /// The snapshot's public maps. They are retained only if candidate ledger secrets were supplied when the snapshot
    /// was read.
    pub(super) maps: MapsReader,
    /// For each candidate ledger secret, the AES-GCM state after authenticating the snapshot's public domain.
    pub(super) streams: Vec<GcmStream>,
    pub(super) tag: [u8; 16],
    /// The snapshot's private domain, still encrypted and unauthenticated. It is retained only if candidate ledger
    /// secrets were supplied when the snapshot was read.
    pub(super) private: Vec<Vec<u8>>,
    pub(super) receipt: Option<SnapshotReceipt>,
}

impl ScannedSnapshot {
    /// Reads a snapshot file.
    ///
    /// `keys` lists all candidate ledger secrets, because the file itself may determine which one applies. If `keys` is
    /// `None`, the contents are not retained and only one map is in memory at a time.
    pub(super) fn read(name: SnapshotName, reader: impl Read, keys: Option<&[&AesKey]>) -> Result<Self> {
        let mut source = HashingReader { reader, hasher: BackgroundHasher::default(), streams: Vec::new() };
        let front = SnapshotPreamble::read(&mut FieldReader::new(name, &mut source, FRONT_LEN as u64))?;
        for key in keys.unwrap_or_default() {
            source.streams.push(key.gcm_stream(&snapshot_iv(name.seqno))?);
        }
        let keep = keys.is_some();
        let (leaf, maps) = read_public(name, &mut source, front.public_len, keep)?;
        let private = source.read_private(name, front.private_len, keep)?;
        let HashingReader { mut reader, hasher, streams } = source;
        let digest = hasher.finish().map_err(|why| LedgerError::io(name, why))?;
        let receipt = read_receipt(name, &mut reader, &digest)?;
        Ok(Self { name, digest, leaf, maps, streams, tag: front.tag, private, receipt })
    }
}

/// The snapshot fields that precede the public domain.
struct SnapshotPreamble {
    tag: [u8; 16],
    public_len: u64,
    private_len: u64,
}

impl SnapshotPreamble {
    fn read(fields: &mut FieldReader<impl Read>) -> Result<Self> {
        let header = Header::from_bytes(fields.array("snapshot header")?)?;
        if header.flags != 0 {
            return Err(LedgerError::differs("snapshot flags field", 0, header.flags));
        }
        let tag = fields.array("GCM tag")?;
        let iv = fields.array("IV")?;
        let expected = snapshot_iv(fields.name().seqno);
        if iv != expected {
            return Err(LedgerError::differs("snapshot IV", hex::encode(expected), hex::encode(iv)));
        }
        let public_len = fields.u64("public domain length")?;
        let domains = header.size.checked_sub((FRONT_LEN - HEADER_LEN) as u64);
        let private_len = domains.and_then(|domains| domains.checked_sub(public_len));
        let private_len = private_len.ok_or(LedgerError::Truncated { field: "snapshot public domain" })?;
        Ok(Self { tag, public_len, private_len })
    }
}

/// Reads the public domain. Returns the last transaction's Merkle leaf and the public maps.
fn read_public(
    name: SnapshotName,
    source: &mut HashingReader<impl Read>,
    len: u64,
    keep: bool,
) -> Result<(Digest, MapsReader)> {
    let reader = BufReader::with_capacity(BLOCK_LEN, source.take(len));
    let mut fields = FieldReader::new(name, reader, len);
    let [kind] = fields.array("entry type")?;
    if kind != EntryType::Snapshot as u8 {
        return Err(LedgerError::differs("entry type", EntryType::Snapshot as u8, kind));
    }
    fields.expect("snapshot seqno", name.seqno)?;
    // CCF 1 stored the previous seqno in the max conflict version field, which is now always 0. Accept the old value
    // only when inspecting a snapshot. A snapshot that is being restored must use the current format.
    let conflicts = fields.u64("max conflict version")?;
    if conflicts != 0 && (keep || conflicts != name.seqno.saturating_sub(1)) {
        return Err(LedgerError::differs("max conflict version", 0, conflicts));
    }
    fields.expect("leaf length", 32)?;
    let leaf = fields.array("leaf")?;
    let mut maps = MapsReader::new(name.seqno, read_views(&mut fields)?, keep)?;
    maps.read(&mut fields, true)?;
    Ok((leaf, maps))
}

fn read_views(fields: &mut FieldReader<impl Read>) -> Result<ViewHistory> {
    let len = fields.u64("view history length")?;
    if !len.is_multiple_of(8) {
        return Err(LedgerError::differs("view history length", "a multiple of 8", len));
    }
    let mut views = ViewHistory::default();
    for view in 1..=len / 8 {
        views.push(TxId::new(view, fields.u64("view history")?))?;
    }
    Ok(views)
}

/// Reads the receipt of a committed snapshot.
fn read_receipt(name: SnapshotName, reader: &mut impl Read, digest: &Digest) -> Result<Option<SnapshotReceipt>> {
    let mut bytes = Vec::new();
    reader.take(MAX_RECEIPT_LEN + 1).read_to_end(&mut bytes).map_err(|error| LedgerError::io(name, error))?;
    match (name.committed, bytes.len() as u64) {
        (false, 0) => Ok(None),
        (false, _) => Err(malformed("the snapshot has a receipt, but its name does not end in .committed")),
        (true, 0..=MAX_RECEIPT_LEN) => SnapshotReceipt::read(name, bytes, digest).map(Some),
        (true, value) => Err(LedgerError::TooLarge { field: "receipt", value, max: MAX_RECEIPT_LEN }),
    }
}

/// A reader that hashes the bytes before the private domain and feeds them to GCM as additional authenticated data.
struct HashingReader<R> {
    reader: R,
    hasher: BackgroundHasher,
    streams: Vec<GcmStream>,
}

impl<R: Read> Read for HashingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = self.reader.read(buffer)?;
        let read = buffer.get(..len).unwrap_or_default();
        self.hasher.update(read);
        self.streams.iter_mut().try_for_each(|gcm| gcm.aad(read)).map_err(io::Error::other)?;
        Ok(len)
    }
}

impl<R: Read> HashingReader<R> {
    fn read_private(&mut self, name: SnapshotName, len: u64, keep: bool) -> Result<Vec<Vec<u8>>> {
        let mut pieces = Vec::new();
        let mut fields = FieldReader::new(name, &mut self.reader, len);
        while fields.remaining() > 0 {
            let piece = fields.bytes(fields.remaining().min(BLOCK_LEN as u64), "snapshot private domain")?;
            self.hasher.update(&piece);
            pieces.extend(Some(piece).filter(|_| keep));
        }
        Ok(pieces)
    }
}
