//! `cgs plan`, `cgs apply` and `cgs export`, which manage the consortium declaratively through `DIR/consortium.yaml`.
//!
//! `text` parses the file, and `workflows::consortium` compares it with the service. `agreed` describes the service in
//! the same terms, for `export` to write and for `plan --check` to compare. The service holds all state, and nothing is
//! stored between runs.

mod agreed;
pub(crate) mod apply;
pub(crate) mod export;
pub(crate) mod plan;
mod text;
