//! An in-memory store of versioned maps, with transactions, read sets and write sets. This crate performs no I/O.
//!
//! A [`State`] is an immutable snapshot of all maps. Snapshots share structure, so clones are cheap and readers never
//! block writers. A [`Tx`] runs against one snapshot, sees its own writes, and records a [`ReadSet`] for optimistic
//! concurrency control. To commit a transaction, the sequencer validates its read set against the latest state, and
//! then either applies its [`WriteSet`] or runs it again.
//!
//! The data model follows CCF's ledger. Keys and values are bytes, and a map is *public* if and only if its name starts
//! with `public:`.
//!
//! An `Index` is a pure function of its map and is never stored, so registering it changes only the cost of a lookup.
//! The list of registered indexes is the only lock.

#![warn(missing_docs)]

mod entries;
mod index;
mod state;
mod tx;
mod versioned;
mod writes;

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

pub use index::{Index, IndexKeys};
pub use state::{Map, RestoreError, State, StateBuilder};
pub use tx::{ReadConflict, ReadSet, Tx};
pub use versioned::Versioned;
pub use writes::{MapWrites, ParseTxIdError, TxId, WriteSet};

/// The key of the only entry in a single-value table. As in CCF, it is eight zero bytes.
pub const UNIT_KEY: [u8; 8] = [0; 8];

/// A selection of keys in a map.
#[derive(Debug, Clone, Copy)]
pub enum Keys<'a> {
    /// No keys.
    None,
    /// Every key in the map.
    All,
    /// Only the keys in the given set.
    Only(&'a BTreeSet<Vec<u8>>),
}

/// Returns whether a map is stored unencrypted in the ledger.
pub fn is_public(map: &str) -> bool {
    map.starts_with("public:")
}

/// Decodes a key or a plain text value as UTF-8, replacing invalid sequences.
pub fn lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
