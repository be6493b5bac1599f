//! Ledger entries, which are serialised transactions in CCF's format. An entry consists of a header, the GCM tag and
//! IV, the public domain, and the encrypted private domain.

mod decode;

use crypto::{Digest, sha256};
use kv::{MapWrites, TxId, WriteSet};

use crate::{
    LedgerError, Result,
    secrets::{LedgerSecrets, Secret},
    wire::{put_framed, put_len},
};
pub use decode::{Entry, decode, visit};

/// Entry flag indicating that a new chunk starts after this entry.
pub const FLAG_CHUNK_AFTER: u8 = 0x01;

/// Entry flag indicating that a new chunk starts with this entry.
pub const FLAG_CHUNK_BEFORE: u8 = 0x02;

/// Size of the entry header, which holds the version, the flags and the size of the rest of the entry.
pub const HEADER_LEN: usize = 8;

/// Number of bytes before the public domain, which are the header, the tag, the IV and the public domain's length.
const PREFIX_LEN: usize = HEADER_LEN + 16 + 12 + 8;

const VERSION: u8 = 1;

const MAX_SIZE: u64 = (1 << 48) - 1;

/// Maximum view number. The top bit of the view field in an IV is reserved for marking snapshots.
const MAX_VIEW: u64 = (1 << 31) - 1;

const SNAPSHOT_VIEW: u32 = 1 << 31;

/// Number of bytes in the public domain before its maps, which are the entry type, the version, two digests and the max
/// conflict version.
const PUBLIC_HEADER_LEN: usize = 1 + 8 + 32 + 32 + 8;

const MAPS_AT: usize = PREFIX_LEN + PUBLIC_HEADER_LEN;

/// An entry's 8-byte header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header {
    /// A combination of [`FLAG_CHUNK_AFTER`] and [`FLAG_CHUNK_BEFORE`].
    pub flags: u8,
    /// Number of bytes after the header.
    pub size: u64,
}

impl Header {
    /// Parses an entry header.
    ///
    /// # Errors
    /// Fails on an unknown version or flag.
    pub fn from_bytes(bytes: [u8; HEADER_LEN]) -> Result<Self> {
        let [version, flags, size @ ..] = bytes;
        if version != VERSION {
            return Err(LedgerError::differs("entry version", VERSION, version));
        }
        if flags & !(FLAG_CHUNK_AFTER | FLAG_CHUNK_BEFORE) != 0 {
            return Err(LedgerError::differs("entry flags field", "0, 1, 2 or 3", flags));
        }
        let size = size.iter().rev().fold(0, |size, byte| size << 8 | u64::from(*byte));
        Ok(Self { flags, size })
    }

    /// Serialises the header.
    ///
    /// # Errors
    /// Returns [`LedgerError::TooLarge`] if the size does not fit in 48 bits.
    pub fn to_bytes(self) -> Result<[u8; HEADER_LEN]> {
        let Self { flags, size } = self;
        if size > MAX_SIZE {
            return Err(LedgerError::TooLarge { field: "entry size", value: size, max: MAX_SIZE });
        }
        let [a, b, c, d, e, f, _, _] = size.to_le_bytes();
        Ok([VERSION, flags, a, b, c, d, e, f])
    }
}

/// The entry type, which determines which digests the public domain contains in addition to the maps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum EntryType {
    /// Maps only (legacy).
    WriteSet = 0,
    /// A snapshot, which is not a transaction.
    Snapshot = 1,
    /// Maps and a claims digest (legacy).
    WriteSetWithClaims = 2,
    /// Maps and a commit evidence digest (legacy).
    WriteSetWithCommitEvidence = 3,
    /// Maps and both digests. This is the current format.
    WriteSetWithCommitEvidenceAndClaims = 4,
}

impl EntryType {
    fn from_byte(byte: u8) -> Result<Self> {
        Ok(match byte {
            0 => Self::WriteSet,
            1 => Self::Snapshot,
            2 => Self::WriteSetWithClaims,
            3 => Self::WriteSetWithCommitEvidence,
            4 => Self::WriteSetWithCommitEvidenceAndClaims,
            _ => return Err(LedgerError::differs("entry type", "0 to 4", byte)),
        })
    }

    /// Returns whether the public domain has a claims digest.
    pub fn has_claims(self) -> bool {
        matches!(self, Self::WriteSetWithClaims | Self::WriteSetWithCommitEvidenceAndClaims)
    }

    /// Returns whether the public domain has a commit evidence digest.
    pub fn has_commit_evidence(self) -> bool {
        matches!(self, Self::WriteSetWithCommitEvidence | Self::WriteSetWithCommitEvidenceAndClaims)
    }
}

/// Computes the Merkle leaf of a transaction in the current format (entry type 4).
pub fn leaf(write_set_digest: &Digest, commit_evidence_digest: &Digest, claims_digest: &Digest) -> Digest {
    sha256([*write_set_digest, *commit_evidence_digest, *claims_digest].as_flattened())
}

/// Splits concatenated entries into the first entry and the remaining bytes.
///
/// # Errors
/// Fails if the header is malformed or the entry is truncated.
pub fn split_first(bytes: &[u8]) -> Result<(&[u8], &[u8])> {
    let header = bytes.first_chunk().ok_or(LedgerError::Truncated { field: "entry header" })?;
    let size = Header::from_bytes(*header)?.size;
    usize::try_from(size)
        .ok()
        .and_then(|size| bytes.split_at_checked(size.checked_add(HEADER_LEN)?))
        .ok_or(LedgerError::Truncated { field: "entry" })
}

/// Returns a transaction's IV. The IV is unique for each ledger secret, because a seqno is only ever reused in a higher
/// view.
fn iv(tx_id: TxId) -> Result<[u8; 12]> {
    let view = u32::try_from(tx_id.view).ok().filter(|view| u64::from(*view) <= MAX_VIEW);
    let view = view.ok_or(LedgerError::TooLarge { field: "view", value: tx_id.view, max: MAX_VIEW })?;
    let mut iv = [0; 12];
    let (seqno_bytes, view_bytes) = iv.split_at_mut(8);
    seqno_bytes.copy_from_slice(&tx_id.seqno.to_le_bytes());
    view_bytes.copy_from_slice(&view.to_le_bytes());
    Ok(iv)
}

/// Returns a snapshot's IV, which consists of its seqno and a view field with only the top bit set.
pub(crate) fn snapshot_iv(seqno: u64) -> [u8; 12] {
    let mut iv = [0; 12];
    let bytes = seqno.to_le_bytes().into_iter().chain(SNAPSHOT_VIEW.to_le_bytes());
    iv.iter_mut().zip(bytes).for_each(|(to, from)| *to = from);
    iv
}

/// The inputs for serialising an entry.
#[derive(Debug, Clone, Copy)]
pub struct EntryInput<'a> {
    /// The transaction ID.
    pub tx_id: TxId,
    /// A combination of [`FLAG_CHUNK_AFTER`] and [`FLAG_CHUNK_BEFORE`].
    pub flags: u8,
    /// The transaction's writes.
    pub writes: &'a WriteSet,
    /// Digest of the application's claims about the transaction, or 32 zero bytes if there are none.
    pub claims_digest: Digest,
    /// The ledger secrets. The entry is encrypted with the secret that covers its seqno.
    pub secrets: &'a LedgerSecrets,
}

/// A serialised entry, with the digests needed for receipts and the Merkle tree.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sealed {
    /// The serialised entry.
    pub bytes: Vec<u8>,
    /// The entry's Merkle leaf.
    pub leaf: Digest,
    /// SHA-256 of `bytes`.
    pub write_set_digest: Digest,
    /// SHA-256 of the commit evidence.
    pub commit_evidence_digest: Digest,
}

/// Serialises an entry in the current format (entry type 4).
///
/// # Errors
/// Fails if no ledger secret covers the seqno, or if the view or size exceeds the format's limits.
pub fn encode(input: EntryInput<'_>) -> Result<Sealed> {
    let secret = input.secrets.require(input.tx_id.seqno)?;
    Domains::from_writes(input.writes).seal(input.tx_id, input.flags, &input.claims_digest, secret)
}

/// A ledger entry whose public and private maps have been serialised, but whose transaction ID is not known yet.
///
/// Serialising the maps needs neither a key nor a seqno, so it can happen before transactions are ordered. The entry is
/// later completed in the same buffer.
#[derive(Clone)]
pub struct Domains {
    /// Reserved space for the entry's leading fields, followed by the public maps and then the private maps.
    bytes: Vec<u8>,
    private_at: usize,
}

impl std::fmt::Debug for Domains {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let public = self.public().len();
        let private = self.private().len();
        f.debug_struct("Domains").field("public_bytes", &public).field("private_bytes", &private).finish()
    }
}

impl Domains {
    /// Serialises the maps in a write set.
    pub fn from_writes(writes: &WriteSet) -> Self {
        let len: usize = writes.maps().map(|(name, map)| map_len(name, map)).sum();
        let mut bytes = Vec::with_capacity(MAPS_AT + len);
        bytes.resize(MAPS_AT, 0);
        for (name, map) in writes.maps().filter(|(name, _)| kv::is_public(name)) {
            put_map(&mut bytes, name, map);
        }
        let private_at = bytes.len();
        for (name, map) in writes.maps().filter(|(name, _)| !kv::is_public(name)) {
            put_map(&mut bytes, name, map);
        }
        Self { bytes, private_at }
    }

    /// Returns the serialised public maps.
    pub fn public(&self) -> &[u8] {
        self.bytes.get(MAPS_AT..self.private_at).unwrap_or_default()
    }

    /// Returns the serialised private maps, which are not yet encrypted.
    pub fn private(&self) -> &[u8] {
        self.bytes.get(self.private_at..).unwrap_or_default()
    }

    /// Returns the size of the complete entry in bytes.
    pub fn entry_len(&self) -> usize {
        self.bytes.len()
    }

    /// Completes the entry by encrypting the private domain and computing the digests.
    ///
    /// # Errors
    /// Fails if the view or size exceeds the format's limits.
    pub fn seal(self, tx_id: TxId, flags: u8, claims: &Digest, secret: &Secret) -> Result<Sealed> {
        let Self { mut bytes, private_at } = self;
        let size = (bytes.len() - HEADER_LEN) as u64;
        let header = Header { flags, size }.to_bytes()?;
        let iv = iv(tx_id)?;
        let commit_evidence_digest = secret.commit_evidence_digest(tx_id);

        let (head, private) = bytes.split_at_mut(private_at);
        let (prefix, public) = head.split_at_mut(PREFIX_LEN);
        let public_len = (public.len() as u64).to_le_bytes();
        let kind = [EntryType::WriteSetWithCommitEvidenceAndClaims as u8];
        fill(public, &[&kind, &tx_id.seqno.to_le_bytes(), claims, &commit_evidence_digest]);
        let tag = secret.key().seal_in_place(&iv, public, private)?;
        fill(prefix, &[&header, &tag, &iv, &public_len]);

        let write_set_digest = sha256(&bytes);
        Ok(Sealed {
            bytes,
            leaf: leaf(&write_set_digest, &commit_evidence_digest, claims),
            write_set_digest,
            commit_evidence_digest,
        })
    }
}

/// Copies consecutive fields to the start of `out`.
fn fill(mut out: &mut [u8], fields: &[&[u8]]) {
    for field in fields {
        let Some((start, rest)) = out.split_at_mut_checked(field.len()) else {
            return;
        };
        start.copy_from_slice(field);
        out = rest;
    }
}

/// Returns the serialised size of a map.
fn map_len(name: &str, map: &MapWrites) -> usize {
    let frame = |len: usize| 8 + len;
    let entries = map.iter().map(|(key, value)| frame(key.len()) + value.as_ref().map_or(0, |v| frame(v.len())));
    frame(name.len()) + 4 * 8 + entries.sum::<usize>()
}

/// Serialises a map as its name, its read version and read count (both always 0), its writes and its removals. Keys are
/// in ascending order.
fn put_map(out: &mut Vec<u8>, name: &str, map: &MapWrites) {
    put_framed(out, name.as_bytes());
    put_len(out, 0);
    put_len(out, 0);
    let written = map.values().flatten().count();
    put_len(out, written);
    for (key, value) in map.iter().filter_map(|(key, value)| Some((key, value.as_ref()?))) {
        put_framed(out, key);
        put_framed(out, value);
    }
    put_len(out, map.len() - written);
    for (key, _) in map.iter().filter(|(_, value)| value.is_none()) {
        put_framed(out, key);
    }
}

#[cfg(test)]
mod tests;
