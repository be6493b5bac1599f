//! One replica and its files: load, faults of disks and hosts, snapshots, recovery and joining nodes.
//!
//! One program, since each would be linked with all dependencies.

#![expect(clippy::unwrap_used, reason = "in a test a panic is the failure report")]

mod backpressure;
#[path = "../common/mod.rs"]
mod common;
mod exclusive_slot;
mod failure;
mod history;
mod joining;
mod panicking_disk;
mod recovery;
mod secret_rotation;
mod snapshots;
mod tampering;
