//! Reads contract terms from options and from `consortium.yaml`.

pub mod args;
pub mod parse;
pub mod purpose;
