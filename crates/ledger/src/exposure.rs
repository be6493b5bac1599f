//! Searches for private keys in a ledger's public tables, which anyone can read without a ledger secret. Current
//! services reject such records, but ledgers written by older versions or by CCF may contain them.

use std::{
    num::NonZeroUsize,
    path::Path,
    sync::atomic::{AtomicUsize, Ordering},
    thread,
};

use crypto::ExposedKey;
use kv::TxId;

use crate::{
    LedgerError, Result,
    chunk::{ChunkName, Selection},
    entry, files,
    show::{Shown, next_entry},
};

/// Maximum number of threads, each of which reads one chunk at a time.
const MAX_THREADS: usize = 16;

/// A public record that contains a private key.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExposedRecord {
    /// The transaction that wrote the record.
    pub tx_id: TxId,
    /// The table that contains the record.
    pub table: String,
    /// The record's key.
    pub key: Shown,
    /// The private key's format and its location within the record.
    pub found: ExposedKey,
}

/// Returns the records in a ledger's public tables that contain private keys, in ledger order. The ledger is not
/// verified.
///
/// # Errors
/// Fails if the files cannot be read or do not form a ledger.
pub fn private_keys(directory: &Path, selection: Selection) -> Result<Vec<ExposedRecord>> {
    let chunks = files::chunks(directory, selection)?;
    let threads = thread::available_parallelism().map_or(1, NonZeroUsize::get).min(MAX_THREADS).min(chunks.len());
    let next = AtomicUsize::new(0);
    let search = || -> Result<Vec<ExposedRecord>> {
        let mut found = Vec::new();
        while let Some(name) = chunks.get(next.fetch_add(1, Ordering::Relaxed)) {
            search_chunk(directory, *name, &mut found)?;
        }
        Ok(found)
    };
    let mut all = thread::scope(|scope| {
        let others: Vec<_> = (1..threads).map(|_| scope.spawn(search)).collect();
        let mut all = search()?;
        for other in others {
            all.extend(other.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?);
        }
        Ok::<_, LedgerError>(all)
    })?;
    all.sort_by_key(|record| record.tx_id.seqno);
    Ok(all)
}

fn search_chunk(directory: &Path, name: ChunkName, found: &mut Vec<ExposedRecord>) -> Result {
    let mut reader = files::open(directory, name)?;
    while let Some(next) = next_entry(&mut reader)? {
        let entry = entry::decode(&next.bytes).map_err(|fault| fault.at(name, next.seqno, next.offset))?;
        for (table, writes) in entry.public.maps() {
            let written = writes.iter().filter_map(|(key, value)| Some((key, ExposedKey::find(value.as_deref()?)?)));
            found.extend(written.map(|(key, exposed)| ExposedRecord {
                tx_id: entry.tx_id,
                table: table.to_owned(),
                key: Shown::from(key.as_ref()),
                found: exposed,
            }));
        }
    }
    Ok(())
}
