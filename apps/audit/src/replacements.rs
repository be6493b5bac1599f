//! Finds the contracts that have replaced the audited contract.
//!
//! An audit checks only the records of the contracts in its scope, and a replacement can have records before it is
//! accepted. The scope must therefore be known in advance, which takes a separate pass over the ledger. That pass
//! verifies nothing, because a forged replacement only makes the audit check more records.

use std::{iter, path::Path};

use application::terms::{CONTRACT_TERMS, successors};
use itertools::Itertools;
use kv::{State, Tx};
use ledger::{chunk::ChunkName, entry, files};

use crate::records::table_writes;

/// Returns `contract` and its replacements, oldest first. Unreadable parts of the ledger are skipped, because the audit
/// reports them.
pub(crate) fn follow(directory: &Path, chunks: &[ChunkName], contract: &str) -> Vec<String> {
    let mut terms = Tx::new(State::default());
    for mut reader in chunks.iter().filter_map(|name| files::open(directory, *name).ok()) {
        while let Ok(Some(positioned)) = reader.next_entry() {
            let Ok(entry) = entry::decode(&positioned.bytes) else { continue };
            for (id, record) in table_writes(&entry, CONTRACT_TERMS) {
                // The copies do not keep the transaction's buffer alive.
                terms.put(CONTRACT_TERMS, id.to_vec(), record.as_deref().unwrap_or(b"{}").to_vec());
            }
        }
    }
    let later = successors(&mut terms, contract).unwrap_or_default();
    iter::once(contract.to_owned()).chain(later).unique().collect()
}
