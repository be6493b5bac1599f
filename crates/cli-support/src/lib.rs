//! Command-line code that `cgs` and `cgs-sidecar` share. Unlike `process`, it depends on the client, so nodes do not
//! link it.

pub mod arguments;
pub mod error;
pub mod error_hints;
pub mod files;
pub mod key_files;
pub mod statement;
