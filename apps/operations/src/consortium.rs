//! Reads, applies and writes `consortium.yaml`.
//!
//! [`text`] parses the file, [`comparison`] compares it with the service, and [`apply`] proposes the differences.
//! [`agreed`] describes the service in the file's terms, for [`export`] to write and for `cgs plan --check` to compare.
//! The service holds all state, and nothing is stored between runs.

pub mod agreed;
pub mod apply;
pub mod comparison;
pub mod export;
pub mod text;
