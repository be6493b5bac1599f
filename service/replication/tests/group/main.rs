//! The raft group: elections, membership, and messages between nodes in one process.
//!
//! `SEEDS=10000` runs this number of simulations, `SEED=17` runs a single one.

#![expect(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "in a test a panic is the failure report"
)]

#[path = "../common/mod.rs"]
mod common;
mod scenarios;
#[path = "../common/seeds.rs"]
mod seeds;
mod service;
mod simulation;
