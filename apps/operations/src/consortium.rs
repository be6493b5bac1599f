//! Reads and writes `consortium.yaml`.
//!
//! [`text`] parses the file, and `workflows::consortium` compares it with the service. [`agreed`] describes the service
//! in the same terms, for [`export`] to write and for `cgs plan --check` to compare. The service holds all state, and
//! nothing is stored between runs.

pub mod agreed;
pub mod export;
pub mod text;
