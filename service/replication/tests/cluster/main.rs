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
//! simulation. `simulations_are_reproducible_by_seed` checks this.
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

use seeds::run_seeds;
use simulation::simulate;

/// Number of seeds that is enough to detect every failpoint.
const SEEDS: u64 = 200;

#[test]
fn network_faults_lose_no_acknowledged_write() {
    println!(
        "{:?}",
        run_seeds("network_faults_lose_no_acknowledged_write", 3, simulate)
    );
}

#[test]
fn simulations_are_reproducible_by_seed() {
    run_seeds("simulations_are_reproducible_by_seed", 1, |seed| {
        let first = simulate(seed)?;
        let again = simulate(seed)?;
        if first.trace != again.trace {
            return Err("the second simulation takes another course".to_owned());
        }
        Ok(first)
    });
}
