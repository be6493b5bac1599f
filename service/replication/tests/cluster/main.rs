//! Simulates three or five nodes in one process, on a network that drops, delays and duplicates messages and suffers
//! partitions.
//!
//! Nodes are partitioned, deposed and replaced while clients write, compare-and-swap and read. At the end, the clients'
//! history must be linearizable, all acknowledged writes must still exist, and all nodes' ledgers must be
//! byte-identical.
//!
//! # Reproducibility
//!
//! All nodes, clients and messages share one thread and a simulated clock. The seed determines every operation, its
//! timing, and the fate of each message. Keys, signatures and ciphertexts are random, but do not affect the course of a
//! simulation. The exception is the order in which Tokio's watch channels wake their receivers, which is random and
//! cannot be seeded through a stable API. It changes the course of a few seeds, so `SEED` repeats its simulation.
//!
//! Set `SEEDS=10000` to run that many seeds, as `cargo xtask seeds --only cluster` does, or `SEED=17` to run a single
//! seed.

#![expect(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "in a test a panic is the failure report"
)]

mod clients;
#[path = "../common/mod.rs"]
mod common;
mod failpoints;
mod hung_disk;
mod invariants;
mod linearizability;
mod log_revert;
mod network;
mod nodes;
#[path = "../common/seeds.rs"]
mod seeds;
mod simulation;
mod voters;
mod wire;

use std::sync::Mutex;

use seeds::run_seeds;
use simulation::simulate;

/// Number of seeds that is enough to detect every failpoint.
const SEEDS: u64 = 200;

#[test]
fn network_faults_lose_no_acknowledged_write() {
    println!("{:?}", run_seeds("network_faults_lose_no_acknowledged_write", 3, simulate));
}

#[test]
#[ignore = "slow"]
fn simulations_are_reproducible_by_seed() {
    let varying = Mutex::new(Vec::new());
    let seeds = run_seeds("simulations_are_reproducible_by_seed", 1, |seed| {
        if simulate(seed)?.trace != simulate(seed)?.trace {
            varying.lock().unwrap().push(seed);
        }
        Ok(1_usize)
    });
    let varying = varying.into_inner().unwrap();
    println!("seeds that took two different courses: {varying:?}");
    assert!(varying.len() <= seeds / 10, "more than a tenth of {seeds} seeds vary");
}
