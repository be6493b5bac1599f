//! An independent reader for ledger chunks. It follows CCF's documentation of the format, uses only `std` and shares no
//! code with the implementation under test.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::Result;

const HEADER: usize = 8;
const TAG: usize = 16;
const IV: usize = 12;

#[derive(Clone, PartialEq, Eq)]
pub struct Entry {
    /// Sequence number, taken from the initialisation vector.
    pub seqno: u64,
    /// View number, taken from the initialisation vector.
    pub view: u32,
    /// AES-GCM initialisation vector.
    pub iv: [u8; IV],
    /// AES-GCM authentication tag.
    pub tag: [u8; TAG],
    /// The entry's unencrypted part (CCF's "public domain"), which is also the AES-GCM additional authenticated data.
    pub public: Vec<u8>,
    /// The entry's encrypted part (CCF's "private domain").
    pub private: Vec<u8>,
    /// The complete entry, header included.
    pub bytes: Vec<u8>,
}

/// An entry's writes to one table. A value of `None` means that the key was removed.
pub type Table = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

impl Entry {
    /// Returns the transaction ID, as `view.seqno`.
    #[must_use]
    pub fn id(&self) -> String {
        format!("{}.{}", self.view, self.seqno)
    }

    /// Returns the digest of the transaction's commit evidence. Returns `None` unless the entry's type byte is 4, which
    /// indicates that the entry contains a claims digest followed by this digest.
    #[must_use]
    pub fn commit_evidence_digest(&self) -> Option<[u8; 32]> {
        let (kind, rest) = self.public.split_first()?;
        rest.get(8 + 32..)?.first_chunk().copied().filter(|_| *kind == 4)
    }

    /// Returns the entry's writes to public tables.
    ///
    /// # Errors
    /// Fails if the entry does not follow the documented format.
    pub fn public_tables(&self) -> Result<BTreeMap<String, Table>> {
        let mut cursor = Cursor { rest: &self.public };
        let kind = cursor.bytes(1)?[0];
        cursor.u64()?;
        let digests = match kind {
            0 => 0,
            2 | 3 => 32,
            4 => 64,
            other => return Err(format!("{}: entry type {other}", self.id()).into()),
        };
        cursor.bytes(digests)?;
        cursor.u64()?;
        let mut tables = BTreeMap::new();
        while !cursor.rest.is_empty() {
            let name = String::from_utf8(cursor.sized()?.to_vec())?;
            tables.insert(name, cursor.table()?);
        }
        Ok(tables)
    }
}

/// Returns all entries in a ledger directory in order, including the entries in the open chunk.
///
/// # Errors
/// Fails if a file does not follow the documented format, or if sequence numbers are missing.
pub fn read(ledger: &Path) -> Result<Vec<Entry>> {
    read_directory(ledger, false)
}

/// Like [`read`], but ignores an incomplete entry at the end of the open chunk, because SIGKILL can interrupt a write.
///
/// # Errors
/// See [`read`].
pub fn read_after_kill(ledger: &Path) -> Result<Vec<Entry>> {
    read_directory(ledger, true)
}

fn read_directory(ledger: &Path, may_be_torn: bool) -> Result<Vec<Entry>> {
    let mut files: Vec<(u64, PathBuf)> = Vec::new();
    for file in std::fs::read_dir(ledger)? {
        let path = file?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let Some(range) = name.strip_prefix("ledger_") else {
            continue;
        };
        if !name.ends_with(".ignored") {
            let start = range.split(['-', '.']).next().unwrap_or_default();
            files.push((start.parse().map_err(|_| format!("no start in {name}"))?, path));
        }
    }
    files.sort();
    let mut entries = Vec::new();
    for (_, path) in files {
        read_chunk(&std::fs::read(&path)?, may_be_torn, &mut entries)
            .map_err(|why| format!("{}: {why}", path.display()))?;
    }
    for (index, entry) in entries.iter().enumerate() {
        if entry.seqno != index as u64 + 1 {
            return Err(format!("entry {} has seqno {}", index + 1, entry.seqno).into());
        }
    }
    Ok(entries)
}

/// Returns the entries that follow `committed` in the same view, which a host can find in a node's Raft log by their IVs.
///
/// # Errors
/// Fails if a file cannot be read, or if an entry does not follow the documented format.
pub fn read_raft_log(log: &Path, committed: &Entry) -> Result<Vec<Entry>> {
    let mut bytes = Vec::new();
    for file in std::fs::read_dir(log)? {
        bytes.extend(std::fs::read(file?.path())?);
    }
    let mut entries = Vec::new();
    for seqno in committed.seqno + 1.. {
        let iv = [&seqno.to_le_bytes()[..], &committed.view.to_le_bytes()].concat();
        let found = bytes.windows(IV).position(|window| window == iv);
        let Some(start) = found.and_then(|at| at.checked_sub(HEADER + TAG)) else {
            break;
        };
        entries.push(read_entry(Cursor { rest: &bytes[start..] }.entry_bytes()?)?);
    }
    Ok(entries)
}

fn read_chunk(bytes: &[u8], may_be_torn: bool, entries: &mut Vec<Entry>) -> Result<()> {
    let mut cursor = Cursor { rest: bytes };
    let table = usize::try_from(cursor.u64()?)?;
    if table != 0 {
        cursor.rest = bytes.get(HEADER..table).ok_or("the position table lies outside")?;
    }
    while !cursor.rest.is_empty() {
        match cursor.entry_bytes() {
            Err(_) if may_be_torn && table == 0 => break,
            bytes => entries.push(read_entry(bytes?)?),
        }
    }
    Ok(())
}

fn read_entry(bytes: &[u8]) -> Result<Entry> {
    let mut cursor = Cursor { rest: &bytes[HEADER..] };
    let tag = cursor.bytes(TAG)?.try_into()?;
    let iv: [u8; IV] = cursor.bytes(IV)?.try_into()?;
    let public = cursor.sized()?.to_vec();
    let seqno = u64::from_le_bytes(iv[..8].try_into()?);
    let view = u32::from_le_bytes(iv[8..].try_into()?) & 0x7fff_ffff;
    Ok(Entry { seqno, view, iv, tag, public, private: cursor.rest.to_vec(), bytes: bytes.to_vec() })
}

struct Cursor<'a> {
    rest: &'a [u8],
}

impl<'a> Cursor<'a> {
    fn bytes(&mut self, count: usize) -> Result<&'a [u8]> {
        let (taken, rest) = self.rest.split_at_checked(count).ok_or("the bytes end in the middle of an entry")?;
        self.rest = rest;
        Ok(taken)
    }

    fn u64(&mut self) -> Result<u64> {
        Ok(u64::from_le_bytes(self.bytes(8)?.try_into()?))
    }

    fn sized(&mut self) -> Result<&'a [u8]> {
        let size = usize::try_from(self.u64()?)?;
        self.bytes(size)
    }

    fn entry_bytes(&mut self) -> Result<&'a [u8]> {
        let whole = self.rest;
        let header = self.bytes(HEADER)?;
        let mut size = [0; 8];
        size[..6].copy_from_slice(&header[2..]);
        let size = usize::try_from(u64::from_le_bytes(size))?;
        self.bytes(size)?;
        Ok(&whole[..HEADER + size])
    }

    fn table(&mut self) -> Result<Table> {
        self.u64()?;
        if self.u64()? != 0 {
            return Err("an entry must not hold reads".into());
        }
        let mut table = Table::new();
        for _ in 0..self.u64()? {
            let key = self.sized()?.to_vec();
            table.insert(key, Some(self.sized()?.to_vec()));
        }
        for _ in 0..self.u64()? {
            table.insert(self.sized()?.to_vec(), None);
        }
        Ok(table)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "needs $CGS_SAMPLES/ccf-ledgers/cose_flipflop_service"]
    fn reads_genuine_ccf_ledger() {
        let entries = read(&outside_samples::path("ccf-ledgers/cose_flipflop_service/ledger")).unwrap();
        assert_eq!(entries.len(), 46);
        assert_eq!(entries[16].id(), "2.17");
        let genesis = entries[0].public_tables().unwrap();
        assert!(genesis.contains_key("public:ccf.gov.service.info"));
        let signature = entries[1].public_tables().unwrap();
        assert!(signature.contains_key("public:ccf.internal.signatures"));
    }

    #[test]
    fn rejects_chunk_truncated_mid_entry_unless_its_node_was_killed() {
        // An open chunk with one entry, whose body has a tag, an IV, an empty public domain and four private bytes.
        let mut chunk = vec![0; 8];
        chunk.extend([1, 0, 40, 0, 0, 0, 0, 0]);
        chunk.extend([0; 40]);
        read_chunk(&chunk, false, &mut Vec::new()).unwrap();
        chunk.extend_from_within(8..chunk.len() - 1);
        assert!(read_chunk(&chunk, false, &mut Vec::new()).is_err());
        let mut entries = Vec::new();
        read_chunk(&chunk, true, &mut entries).unwrap();
        assert_eq!(entries.len(), 1);
    }
}
