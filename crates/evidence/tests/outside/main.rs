//! Tests evidence and certificate sources against a mock server on the loopback address.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a panic is the failure report of a test"
)]

mod agents;
mod certificates;
mod intel;
mod kata;
mod server;
mod verifiers;

/// Reads a file of recorded evidence.
fn genuine(name: &str) -> Vec<u8> {
    std::fs::read(outside_samples::evidence(name)).unwrap()
}
