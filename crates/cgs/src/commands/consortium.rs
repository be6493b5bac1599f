//! `cgs plan`, `cgs apply` and `cgs export`: the consortium as one text, `DIR/consortium.yaml`.
//!
//! `text` reads it, `export` writes it from a living service, and `workflows::consortium` compares both. The service is the only
//! state: nothing is kept between two runs.

pub(crate) mod apply;
pub(crate) mod export;
pub(crate) mod plan;
mod text;
