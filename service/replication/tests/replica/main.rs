//! Tests of a replica and its files, covering load, disk faults, malicious hosts, snapshots, recovery and joining
//! nodes.
//!
//! The tests share one binary to avoid linking all dependencies several times.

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
