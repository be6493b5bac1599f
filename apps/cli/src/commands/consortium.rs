//! `cgs plan`, `cgs apply` and `cgs export`, which manage the consortium declaratively through `DIR/consortium.yaml`.
//!
//! [`operations::consortium`] parses and writes the file, and `workflows::consortium` compares it with the service.

pub(crate) mod apply;
pub(crate) mod export;
pub(crate) mod plan;
