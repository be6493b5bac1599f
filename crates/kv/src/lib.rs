//! Versioned maps, transactions, read sets and write sets; no I/O.
//!
//! A [`State`] is an immutable snapshot of all maps with structural sharing: clones are cheap, and readers never block
//! writers. A [`Tx`] runs on one snapshot, sees its own writes, and records a [`ReadSet`] (optimistic concurrency
//! control). To commit it, the sequencer validates the read set against the latest state. It then applies the
//! [`WriteSet`], or has the transaction run again.
//!
//! Maps, keys and values are those of CCF's ledger: a map is *public* exactly if its name starts with `public:`; keys
//! and values are bytes.

#![warn(missing_docs)]

mod entries;
mod state;
mod tx;
mod versioned;
mod writes;

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

pub use state::{Map, RestoreError, State, StateBuilder};
pub use tx::{ReadConflict, ReadSet, Tx};
pub use versioned::Versioned;
pub use writes::{MapWrites, ParseTxIdError, TxId, WriteSet};

/// Key of the only entry in a single-value table: eight zero bytes (CCF).
pub const UNIT_KEY: [u8; 8] = [0; 8];

/// Selected keys of a map.
#[derive(Debug, Clone, Copy)]
pub enum Keys<'a> {
    /// None.
    None,
    /// All.
    All,
    /// These.
    Only(&'a BTreeSet<Vec<u8>>),
}

/// Returns whether a map is stored unencrypted in the ledger.
#[must_use]
pub fn is_public(map: &str) -> bool {
    map.starts_with("public:")
}
