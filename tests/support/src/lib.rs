//! The mocks and helpers that the tests of several crates share. No product crate depends on this one.
//!
//! A mock of another system follows that system's documentation, including its refusals and limits, and cites it.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::new_without_default,
    reason = "a panic is the failure report of a test, and a mock with new keys is no default"
)]

pub mod age_files;
pub mod azure;
pub mod ccf;
pub mod http;
pub mod node;
pub mod oidc;
pub mod ports;
pub mod review;
pub mod risks;
pub mod service;
pub mod smtp;
pub mod tls;
pub mod wait;
