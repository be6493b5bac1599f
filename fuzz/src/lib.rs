//! Fuzzing of all untrusted input: no panics, and limits hold.
//!
//! A *target* is a module with `pub fn run(data: &[u8])`, which passes bytes to the code under test and asserts its
//! invariants. [`drive()`] runs a target on the files of `corpus/NAME/` and on mutations of them; any other fuzzer can
//! run it, too. To add a target: a module, files in its corpus, a line in `tests/targets.rs`.
//!
//! `FUZZ_EXECUTIONS` sets the number of inputs for each target (1500), `FUZZ_SEED` the random seed. A failing input is
//! written to `target/fuzz/` and belongs in the corpus after the fault is fixed.

pub mod attestation;
pub mod certificate;
pub mod chunk;
pub mod cose;
mod drive;
pub mod entry;
pub mod jwks;
pub mod jwt;
mod member;
pub mod mutate;
pub mod path;
pub mod pipe;
pub mod proposal;
pub mod query;
pub mod receipt;
pub mod segment;
pub mod snapshot;
pub mod yaml;

pub use drive::{drive, drive_some};
