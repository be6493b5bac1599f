//! `cgs plan`, `cgs apply` and `cgs export`, which manage the consortium declaratively through `DIR/consortium.yaml`.
//!
//! `text` parses the file, `export` generates it from a running service, and `workflows::consortium` compares the file
//! with the service. The service holds all state, and nothing is stored between runs.

pub(crate) mod apply;
pub(crate) mod export;
pub(crate) mod plan;
mod text;
