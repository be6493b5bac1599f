//! Builds forged ledgers of the kind that a node's host could create from the node's files.

use std::collections::BTreeMap;
use std::path::Path;

use crate::Result;
use crate::chunks::{Entry, Table};

pub type Tables = BTreeMap<String, Table>;

/// Byte range of the claims digest in an entry's public domain. The digest follows the entry type and the sequence
/// number.
const CLAIMS_DIGEST_RANGE: std::ops::Range<usize> = 9..41;

/// Serialises `entry` with its public tables replaced by `tables`. If `claims` is given, it replaces the claims digest.
#[must_use]
pub fn entry_with(entry: &Entry, tables: &Tables, claims: Option<[u8; 32]>) -> Vec<u8> {
    const TABLES_OFFSET: usize = 1 + 8 + 32 + 32 + 8;
    let mut public = entry.public[..TABLES_OFFSET].to_vec();
    if let Some(claims) = claims {
        public[CLAIMS_DIGEST_RANGE].copy_from_slice(&claims);
    }
    for (name, table) in tables {
        write_length_prefixed(&mut public, name.as_bytes());
        public.extend([0; 16]);
        let (writes, removals): (Vec<_>, Vec<_>) = table.iter().partition(|(_, value)| value.is_some());
        write_u64(&mut public, writes.len());
        for (key, value) in writes {
            write_length_prefixed(&mut public, key);
            write_length_prefixed(&mut public, value.as_deref().unwrap_or_default());
        }
        write_u64(&mut public, removals.len());
        removals.iter().for_each(|(key, _)| write_length_prefixed(&mut public, key));
    }
    let mut body = entry.tag.to_vec();
    body.extend(entry.iv);
    write_length_prefixed(&mut body, &public);
    body.extend(&entry.private);
    let mut bytes = entry.bytes[..2].to_vec();
    bytes.extend(&(body.len() as u64).to_le_bytes()[..6]);
    bytes.extend(body);
    bytes
}

fn write_length_prefixed(bytes: &mut Vec<u8>, item: &[u8]) {
    write_u64(bytes, item.len());
    bytes.extend(item);
}

fn write_u64(bytes: &mut Vec<u8>, number: usize) {
    bytes.extend((number as u64).to_le_bytes());
}

/// Writes `entries` as a ledger in the directory `copy`, using the same chunk boundaries as the ledger in `original`.
///
/// # Errors
/// If a file system operation fails, or a chunk is malformed.
pub fn write_with_same_chunks(original: &Path, copy: &Path, entries: &[Vec<u8>]) -> Result<()> {
    std::fs::create_dir_all(copy)?;
    let names = chunk_names(original)?;
    for (at, (start, name)) in names.iter().enumerate() {
        let end = names.get(at + 1).map_or(entries.len(), |(next, _)| next - 1);
        let is_complete = std::fs::read(original.join(name))?[..8] != [0; 8];
        let own = entries.get(start - 1..end).ok_or("there are fewer entries than files")?;
        std::fs::write(copy.join(name), encode_chunk(own, is_complete)?)?;
    }
    Ok(())
}

/// Makes the last chunk of a ledger an open one. A node closes a chunk at moments that a test cannot predict.
///
/// # Errors
/// If a file system operation fails, or the last chunk is malformed.
pub fn reopen_last_chunk(ledger: &Path) -> Result<()> {
    let (start, name) = chunk_names(ledger)?.pop().ok_or("the ledger has no chunk")?;
    let mut bytes = std::fs::read(ledger.join(&name))?;
    let table = usize::try_from(u64::from_le_bytes(bytes[..8].try_into()?))?;
    if table != 0 {
        bytes.truncate(table);
        bytes[..8].fill(0);
    }
    std::fs::remove_file(ledger.join(name))?;
    Ok(std::fs::write(ledger.join(format!("ledger_{start}")), bytes)?)
}

/// Returns the first sequence number and the file name of each chunk, in order.
fn chunk_names(ledger: &Path) -> Result<Vec<(usize, String)>> {
    let mut names = Vec::new();
    for file in std::fs::read_dir(ledger)? {
        let name = file?.file_name().to_string_lossy().into_owned();
        let start =
            name.strip_prefix("ledger_").and_then(|range| range.split(['-', '.']).next()?.parse::<usize>().ok());
        names.extend(start.map(|start| (start, name)));
    }
    names.sort();
    Ok(names)
}

fn encode_chunk(entries: &[Vec<u8>], is_complete: bool) -> Result<Vec<u8>> {
    let mut bytes = vec![0; 8];
    let mut positions = Vec::new();
    for entry in entries {
        positions.extend(u32::try_from(bytes.len())?.to_le_bytes());
        bytes.extend(entry);
    }
    if is_complete {
        let table = bytes.len() as u64;
        bytes[..8].copy_from_slice(&table.to_le_bytes());
        bytes.extend(positions);
    }
    Ok(bytes)
}
