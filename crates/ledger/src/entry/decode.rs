use bytes::Bytes;
use crypto::{Digest, sha256, sha256_parts};
use kv::{TxId, WriteSet};

use super::{EntryType, HEADER_LEN, Header, MAX_VIEW};
use crate::{LedgerError, Result, secrets::LedgerSecrets, wire::Cursor};

/// A decoded entry. The public writes are parsed, but the private domain is still encrypted.
#[derive(Debug, Clone)]
pub struct Entry<'a> {
    /// The entry's flags and size.
    pub header: Header,
    /// The transaction ID.
    pub tx_id: TxId,
    /// The entry type, which determines which digests are present.
    pub entry_type: EntryType,
    /// Digest of the application's claims, or 32 zero bytes if there are none. `None` for entry types 0 and 3.
    pub claims_digest: Option<Digest>,
    /// Digest of the commit evidence. `None` for entry types 0 and 2.
    pub commit_evidence_digest: Option<Digest>,
    /// The writes to public maps.
    pub public: WriteSet,
    /// The encrypted private domain, which is empty if no private map was written.
    pub private: &'a [u8],
    /// The latest transaction on which this transaction depends, as recorded by CCF 1. Always 0 in later versions.
    pub(crate) max_conflict_version: u64,
    bytes: &'a [u8],
    public_domain: &'a [u8],
    tag: [u8; 16],
    iv: [u8; 12],
}

/// Decodes an entry, which must span all of `bytes`.
///
/// Accepts exactly the entries that CCF has written since version 1.0. Maps and keys must be in ascending order without
/// duplicates, there must be no reads, and the IV and the public domain must have the same seqno.
///
/// # Errors
/// Fails at the first field that violates the format.
pub fn decode(bytes: &[u8]) -> Result<Entry<'_>> {
    let mut public = WriteSet::default();
    let entry = visit(bytes, &mut collect(&mut public))?;
    Ok(Entry { public, ..entry })
}

/// A callback that receives a write's map name, key and value. The value is `None` for a removal.
type Visitor<'v, 'a> = &'v mut dyn FnMut(&'a str, &'a [u8], Option<&'a [u8]>) -> Result;

/// Decodes an entry like [`decode`], but passes its public writes to `visitor` and leaves [`Entry::public`] empty. Use
/// this when only a single write is needed. It does not check whether a key is both written and removed.
///
/// # Errors
/// Fails in the same cases as [`decode`], or if `visitor` fails.
pub fn visit<'a>(bytes: &'a [u8], visitor: Visitor<'_, 'a>) -> Result<Entry<'a>> {
    let mut cursor = Cursor::new(bytes);
    let header = Header::from_bytes(cursor.array::<HEADER_LEN>("entry header")?)?;
    let rest = cursor.rest().len() as u64;
    if header.size != rest {
        return Err(LedgerError::differs("entry size", rest, header.size));
    }
    let tag = cursor.array("GCM tag")?;
    let iv = cursor.array("IV")?;
    let public_domain = cursor.framed("public domain")?;
    let domain = PublicDomain::decode(public_domain, visitor)?;
    Ok(Entry {
        header,
        tx_id: tx_id(iv, domain.version)?,
        entry_type: domain.entry_type,
        claims_digest: domain.claims_digest,
        commit_evidence_digest: domain.commit_evidence_digest,
        public: WriteSet::default(),
        private: cursor.rest(),
        max_conflict_version: domain.max_conflict_version,
        bytes,
        public_domain,
        tag,
        iv,
    })
}

impl<'a> Entry<'a> {
    /// Returns the serialised entry.
    pub fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// Returns the entry's SHA-256 digest.
    pub fn write_set_digest(&self) -> Digest {
        sha256(self.bytes)
    }

    /// Returns the transaction's Merkle leaf, which is computed from the entry's digest followed by its commit evidence
    /// and claims digests, where present. For entry type 2 (claims but no commit evidence), this follows CCF's nodes,
    /// because CCF's Python package cannot read ledgers of that type.
    pub fn leaf(&self) -> Digest {
        self.leaf_from(&self.write_set_digest())
    }

    /// Computes [`Entry::leaf`] from an already known entry digest.
    fn leaf_from(&self, write_set: &Digest) -> Digest {
        match (&self.commit_evidence_digest, &self.claims_digest) {
            (Some(evidence), Some(claims)) => super::leaf(write_set, evidence, claims),
            (Some(digest), None) | (None, Some(digest)) => sha256_parts(&[write_set, digest]),
            (None, None) => *write_set,
        }
    }

    /// Decrypts the private writes and returns all of the transaction's writes. This also authenticates the whole
    /// entry.
    ///
    /// # Errors
    /// Fails if no secret covers the seqno, the secret is wrong, or the entry was modified.
    pub fn open(&self, secrets: &LedgerSecrets) -> Result<WriteSet> {
        let mut writes = self.public.clone();
        let plain = self.open_private(secrets)?;
        read_maps(&mut Cursor::new(&plain), false, &mut collect(&mut writes))?;
        Ok(writes)
    }

    /// Decrypts and returns only the private writes. This also authenticates the whole entry.
    ///
    /// # Errors
    /// Fails in the same cases as [`Entry::open`].
    pub fn private_writes(&self, secrets: &LedgerSecrets) -> Result<WriteSet> {
        let plain = self.open_private(secrets)?;
        let mut writes = WriteSet::default();
        read_maps(&mut Cursor::new(&plain), false, &mut collect(&mut writes))?;
        Ok(writes)
    }

    fn open_private(&self, secrets: &LedgerSecrets) -> Result<zeroize::Zeroizing<Vec<u8>>> {
        let secret = secrets.require(self.tx_id.seqno)?;
        let mut plain = zeroize::Zeroizing::new(self.private.to_vec());
        secret.key().open_in_place(&self.iv, self.public_domain, &mut plain, &self.tag)?;
        Ok(plain)
    }
}

struct PublicDomain {
    entry_type: EntryType,
    version: u64,
    claims_digest: Option<Digest>,
    commit_evidence_digest: Option<Digest>,
    max_conflict_version: u64,
}

impl PublicDomain {
    fn decode<'a>(bytes: &'a [u8], visitor: Visitor<'_, 'a>) -> Result<Self> {
        let mut cursor = Cursor::new(bytes);
        let [entry_type] = cursor.array("entry type")?;
        let entry_type = EntryType::from_byte(entry_type)?;
        if entry_type == EntryType::Snapshot {
            return Err(LedgerError::differs("entry type", "a transaction (0, 2, 3 or 4)", "a snapshot (1)"));
        }
        let version = cursor.u64("version")?;
        let mut digest = |present: bool, field| present.then(|| cursor.array(field)).transpose();
        let claims_digest = digest(entry_type.has_claims(), "claims digest")?;
        let commit_evidence_digest = digest(entry_type.has_commit_evidence(), "commit evidence digest")?;
        let max_conflict_version = check_max_conflict_version(entry_type, version, cursor.u64(CONFLICTS)?)?;
        read_maps(&mut cursor, true, visitor)?;
        Ok(Self { entry_type, version, claims_digest, commit_evidence_digest, max_conflict_version })
    }
}

const CONFLICTS: &str = "max conflict version";

/// Validates the max conflict version. CCF 1 recorded a preceding transaction's seqno in this field. Since CCF 2.0,
/// which introduced commit evidence, it is always 0.
fn check_max_conflict_version(entry_type: EntryType, seqno: u64, conflicts: u64) -> Result<u64> {
    match conflicts {
        0 => Ok(0),
        _ if entry_type.has_commit_evidence() => Err(LedgerError::differs(CONFLICTS, 0, conflicts)),
        _ if conflicts < seqno => Ok(conflicts),
        _ => Err(LedgerError::differs(CONFLICTS, format!("less than {seqno}"), conflicts)),
    }
}

/// Parses the transaction ID from the IV. The IV's seqno must equal the `version` in the public domain.
fn tx_id(iv: [u8; 12], version: u64) -> Result<TxId> {
    let mut cursor = Cursor::new(&iv);
    let seqno = cursor.u64("seqno in the IV")?;
    let view = u64::from(u32::from_le_bytes(cursor.array("view in the IV")?));
    if seqno != version {
        return Err(LedgerError::differs("seqno in the IV", version, seqno));
    }
    if view > MAX_VIEW {
        return Err(LedgerError::differs("view in the IV", "a transaction view", "a snapshot view"));
    }
    Ok(TxId::new(view, seqno))
}

/// Returns a visitor that adds an entry's writes to `writes`.
fn collect(writes: &mut WriteSet) -> impl FnMut(&str, &[u8], Option<&[u8]>) -> Result {
    move |map: &str, key: &[u8], value: Option<&[u8]>| {
        if value.is_none() && writes.get(map, key).is_some() {
            return Err(LedgerError::differs("removed key", "a key that is not also written", hex::encode(key)));
        }
        writes.set(map, Bytes::copy_from_slice(key), value.map(Bytes::copy_from_slice));
        Ok(())
    }
}

/// Reads serialised maps until the input is exhausted.
fn read_maps<'a>(cursor: &mut Cursor<'a>, public: bool, visitor: Visitor<'_, 'a>) -> Result {
    let mut previous = "";
    while !cursor.is_empty() {
        let name = std::str::from_utf8(cursor.framed("map name")?)
            .map_err(|error| LedgerError::malformed("map name", error))?;
        if name <= previous {
            return Err(LedgerError::differs(
                "map name",
                format!("a name that sorts after {previous:?}"),
                format!("{name:?}"),
            ));
        }
        if kv::is_public(name) != public {
            let expected = if public { "a public map" } else { "a private map" };
            return Err(LedgerError::differs("map name", expected, format!("{name:?}")));
        }
        read_map(cursor, name, visitor)?;
        previous = name;
    }
    Ok(())
}

fn read_map<'a>(cursor: &mut Cursor<'a>, name: &'a str, visitor: Visitor<'_, 'a>) -> Result {
    cursor.expect_zero("map read version")?;
    cursor.expect_zero("map read count")?;
    let written = read_keys(cursor, |cursor, key| {
        let value = cursor.framed("value of a key")?;
        visitor(name, key, Some(value))
    })?;
    let removed = read_keys(cursor, |_, key| visitor(name, key, None))?;
    if written == 0 && removed == 0 {
        return Err(LedgerError::differs("number of changes to a map", "at least one", 0));
    }
    Ok(())
}

/// Reads a count followed by that many keys, which must be in ascending order.
fn read_keys<'a>(cursor: &mut Cursor<'a>, mut each: impl FnMut(&mut Cursor<'a>, &'a [u8]) -> Result) -> Result<u64> {
    let count = cursor.u64("number of keys")?;
    let mut previous: Option<&[u8]> = None;
    // The untrusted key count needs no limit, because each iteration consumes at least eight bytes of input or fails.
    for _ in 0..count {
        let key = cursor.framed("key")?;
        if let Some(previous) = previous.filter(|previous| *previous >= key) {
            return Err(LedgerError::differs(
                "key",
                format!("a key that sorts after {}", hex::encode(previous)),
                hex::encode(key),
            ));
        }
        each(cursor, key)?;
        previous = Some(key);
    }
    Ok(count)
}
