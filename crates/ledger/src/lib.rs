//! Ledgers in the format of CCF (the Confidential Consortium Framework): entries, Merkle tree, signatures, receipts,
//! chunk files, snapshots, verification. CCF's tools read these ledgers, and this crate reads CCF's.
//!
//! Writing: [`entry::Domains`] serialises a write set, `seal` completes the entry and its leaf, [`merkle::Tree`] takes
//! the leaf, [`signature`] signs the root, [`chunk::ChunkWriter`] writes the file. Reading: [`chunk::ChunkReader`],
//! [`entry::decode`], [`verify::Validator`].
//!
//! Invariant: no clock, no randomness, no sockets. Keys, times and random bytes are arguments. Files are read through
//! `std::io` traits and written through [`disk::Disk`]; only [`files`] opens files, and only for reading.

#![warn(missing_docs)]

pub mod ballots;
pub mod chunk;
pub mod continuity;
pub mod entry;
mod error;
pub mod exposure;
pub mod files;
pub mod merkle;
pub mod parallel;
pub mod receipt;
pub mod secrets;
pub mod shares;
pub mod show;
pub mod signature;
pub mod snapshot;
pub mod tables;
pub mod verify;
mod wire;

pub use error::{LedgerError, Result};
