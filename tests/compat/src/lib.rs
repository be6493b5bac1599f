//! A generated program that uses every released item of `client`, `sidecar`, `attestation` and `ledger`.
//!
//! A compile error here means that a change breaks users' programs, so fix it in the library. See `README.md`.

#![allow(unused, non_snake_case, reason = "the program is compiled, and never run")]
#![allow(deprecated, reason = "a renamed item keeps its released name as a deprecated alias")]
#![allow(irrefutable_let_patterns, clippy::all, reason = "the program is generated")]

include!("../../data/released-api/crates.rs");
