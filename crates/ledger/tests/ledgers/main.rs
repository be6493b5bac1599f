//! Integration tests with intact and corrupted ledgers, written by CCF and by this crate.

#![allow(
    missing_docs,
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a panic is the failure report of a test"
)]

#[path = "../common/mod.rs"]
mod common;
#[path = "../common/own.rs"]
mod own;

mod ccf_releases;
mod continuation;
mod every_byte;
mod exposure;
mod fuzz_seeds;
mod identities;
mod mutations;
mod own_ledger;
mod real_ledgers;
mod snapshots;
mod vouched;
