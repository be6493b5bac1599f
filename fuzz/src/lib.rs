//! Fuzzes all untrusted input, to check that nothing panics and that limits are enforced.
//!
//! A *target* is a module with `pub fn run(data: &[u8])`, which passes bytes to the code under test and asserts its
//! invariants. [`drive()`] runs a target on the files in `corpus/NAME/` and on mutations of them, and any other fuzzer
//! can run a target too. To add a target, create its module, add files to its corpus and list it in `tests/targets.rs`.
//!
//! A checksum, a signature or encryption stops nearly every mutated file before it reaches the parser. The targets for
//! such formats treat the input as the content, and seal it themselves. They return how far the input got ([`Reach`]),
//! and [`drive_measured`] fails if too few inputs get past the first checks.
//!
//! `FUZZ_EXECUTIONS` sets the number of inputs per target (1500 by default), `FUZZ_SECONDS` sets a duration instead,
//! and `FUZZ_SEED` sets the random seed. A failing input is written to `target/fuzz/`. Add it to the corpus once the
//! bug is fixed.

pub mod age;
pub mod attestation;
pub mod certificate;
pub mod chunk;
pub mod cose;
mod drive;
pub mod entry;
pub mod gpu_references;
pub mod job_archive;
pub mod jwks;
pub mod jwt;
mod member;
pub mod mutate;
pub mod path;
pub mod pipe;
pub mod pkcs12;
pub mod proposal;
pub mod query;
pub mod receipt;
pub mod segment;
pub mod snapshot;
pub mod statement;
mod template;
pub mod yaml;

pub use drive::{Reach, drive, drive_measured, drive_with_executions, drive_with_samples};
