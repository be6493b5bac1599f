//! `cgs plan`, `cgs apply` and `cgs export`, which manage the consortium declaratively through `DIR/consortium.yaml`.
//!
//! [`tasks::consortium`] parses and writes the file, and `tasks::consortium` compares it with the service.

pub(crate) mod apply;
pub(crate) mod export;
pub(crate) mod plan;
