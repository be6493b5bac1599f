//! Decodes the writes of each ledger transaction for display.

use std::{
    fmt,
    io::{Read, Seek},
    ops::RangeInclusive,
    path::Path,
};

use serde::{Serialize, Serializer};

use crate::{
    LedgerError, Result,
    chunk::{ChunkReader, Positioned, Selection},
    entry::{Entry, decode},
    files,
    secrets::LedgerSecrets,
};

/// Selects the transactions and tables to display.
pub struct Filter<'a> {
    /// The ledger files to read.
    pub selection: Selection,
    /// The range of transactions to include.
    pub seqnos: RangeInclusive<u64>,
    /// Predicate on the names of the tables to include. Transactions that write to no matching table are omitted.
    /// `None` includes all transactions.
    pub table: Option<&'a dyn Fn(&str) -> bool>,
    /// Ledger secrets for decrypting private tables. Without them, only public tables are included.
    pub secrets: Option<&'a LedgerSecrets>,
}

impl Default for Filter<'_> {
    fn default() -> Self {
        Self { selection: Selection::default(), seqnos: 1..=u64::MAX, table: None, secrets: None }
    }
}

impl fmt::Debug for Filter<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Filter").field("seqnos", &self.seqnos).finish_non_exhaustive()
    }
}

/// A ledger transaction, decoded for display.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Record {
    /// The transaction's sequence number.
    pub seqno: u64,
    /// The view (Raft term) in which the transaction was written.
    pub view: u64,
    /// Entry flags: 1 starts a new chunk after this entry, and 2 starts a new chunk before it.
    pub flags: u8,
    /// Size of the entry in bytes.
    pub size: usize,
    /// Hex digest of the application's claims, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub claims_digest: Option<String>,
    /// The tables that the transaction wrote to, ordered by name.
    pub tables: Vec<Table>,
    /// Size of the encrypted part in bytes.
    pub private_bytes: usize,
}

/// A transaction's writes to one table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Table {
    /// Name of the table.
    pub name: String,
    /// The writes, in key order.
    pub writes: Vec<Write>,
}

/// A write to a single key, or its removal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Write {
    /// The key that was written or removed.
    pub key: Shown,
    /// The new value; `None` for a removal.
    pub value: Option<Shown>,
}

/// A key or value for display: text if the bytes are printable UTF-8, and hex otherwise.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Shown {
    /// Printable text, which may contain line breaks and tabs.
    Text(String),
    /// Any other bytes, hex-encoded.
    Hex(String),
}

impl From<&[u8]> for Shown {
    fn from(bytes: &[u8]) -> Self {
        let printable = |text: &&str| text.chars().all(|c| !c.is_control() || matches!(c, '\n' | '\r' | '\t'));
        match std::str::from_utf8(bytes).ok().filter(printable) {
            Some(text) => Self::Text(text.to_owned()),
            None => Self::Hex(hex::encode(bytes)),
        }
    }
}

impl fmt::Display for Shown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => f.write_str(text),
            Self::Hex(hex) => write!(f, "0x{hex}"),
        }
    }
}

impl Serialize for Shown {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// Returns the range of seqnos in a ledger directory, or `None` if the ledger contains no transactions.
///
/// # Errors
/// Fails if the files cannot be read or are not ledger files.
pub fn seqnos(directory: &Path, selection: Selection) -> Result<Option<RangeInclusive<u64>>> {
    let chunks = files::chunks(directory, selection)?;
    let Some(first) = chunks.first().map(|name| name.start) else {
        return Ok(None);
    };
    for name in chunks.into_iter().rev() {
        let last = match name.end {
            Some(end) => Some(end),
            None => last_seqno(files::open(directory, name)?)?,
        };
        if let Some(last) = last {
            return Ok(Some(first..=last));
        }
    }
    Ok(None)
}

/// Returns the seqno of the last complete entry of a chunk.
fn last_seqno<R: Read + Seek>(mut reader: ChunkReader<R>) -> Result<Option<u64>> {
    let mut last = None;
    while let Some(entry) = next_entry(&mut reader)? {
        last = Some(entry.seqno);
    }
    Ok(last)
}

/// Reads the next entry. Returns `None` at the end of the chunk, or if the final entry is incomplete. Errors include
/// the position in the file.
pub(crate) fn next_entry<R: Read + Seek>(reader: &mut ChunkReader<R>) -> Result<Option<Positioned>> {
    let offset = reader.offset();
    match reader.next_entry() {
        Err(LedgerError::IncompleteTail { .. }) => Ok(None),
        next => next.map_err(|fault| fault.at(reader.name(), reader.next_seqno(), offset)),
    }
}

/// Calls `each` for every transaction in a ledger directory that matches `filter`, in order.
///
/// Only the file structure is verified. An incomplete entry at the end of the last chunk is skipped.
///
/// # Errors
/// Fails if a file is malformed or the supplied secrets cannot decrypt a private domain.
pub fn show_directory(directory: &Path, filter: &Filter<'_>, mut each: impl FnMut(Record)) -> Result {
    for name in files::chunks(directory, filter.selection)? {
        let is_before = name.end.is_some_and(|end| end < *filter.seqnos.start());
        if !is_before && name.start <= *filter.seqnos.end() {
            show_chunk(files::open(directory, name)?, filter, &mut each)?;
        }
    }
    Ok(())
}

/// Calls `each` for every transaction in a chunk that matches `filter`, in order.
///
/// # Errors
/// See [`show_directory`].
pub fn show_chunk<R: Read + Seek>(
    mut reader: ChunkReader<R>,
    filter: &Filter<'_>,
    each: &mut impl FnMut(Record),
) -> Result {
    loop {
        let next = next_entry(&mut reader)?.filter(|next| next.seqno <= *filter.seqnos.end());
        let Some(next) = next else { return Ok(()) };
        if filter.seqnos.contains(&next.seqno) {
            let shown = decode(&next.bytes).and_then(|entry| record(&entry, filter));
            let shown = shown.map_err(|fault| fault.at(reader.name(), next.seqno, next.offset))?;
            shown.into_iter().for_each(&mut *each);
        }
    }
}

/// Decodes a transaction for display. Returns `None` if the filter excludes it.
///
/// # Errors
/// Fails if the supplied secrets cannot decrypt the private domain.
pub fn record(entry: &Entry<'_>, filter: &Filter<'_>) -> Result<Option<Record>> {
    let opened = filter.secrets.map(|secrets| entry.open(secrets)).transpose()?;
    let wanted = |name: &str| filter.table.is_none_or(|table| table(name));
    let tables: Vec<Table> = opened
        .as_ref()
        .unwrap_or(&entry.public)
        .maps()
        .filter(|(name, _)| wanted(name))
        .map(|(name, writes)| Table { name: name.to_owned(), writes: writes.iter().map(decode_write).collect() })
        .collect();
    if tables.is_empty() && filter.table.is_some() {
        return Ok(None);
    }
    Ok(Some(Record {
        seqno: entry.tx_id.seqno,
        view: entry.tx_id.view,
        flags: entry.header.flags,
        size: entry.bytes().len(),
        claims_digest: entry.claims_digest.filter(|digest| *digest != [0; 32]).map(hex::encode),
        tables,
        private_bytes: entry.private.len(),
    }))
}

fn decode_write((key, value): (&bytes::Bytes, &Option<bytes::Bytes>)) -> Write {
    Write { key: Shown::from(key.as_ref()), value: value.as_ref().map(|value| Shown::from(value.as_ref())) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printable_bytes_show_as_text_and_others_as_hex() {
        assert_eq!(Shown::from(b"a \xc3\xa9\n".as_slice()), Shown::Text("a é\n".into()));
        assert_eq!(Shown::from([0; 8].as_slice()).to_string(), "0x0000000000000000");
        assert_eq!(Shown::from([0xff].as_slice()), Shown::Hex("ff".into()));
    }
}
