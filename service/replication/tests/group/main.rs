//! Tests of the Raft group's elections, membership and messaging, with all nodes in one process.
//!
//! Set `SEEDS=10000` to run that many simulations, or `SEED=17` to run a single seed.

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
