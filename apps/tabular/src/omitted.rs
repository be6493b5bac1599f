//! The error for work that needs the `formats` feature.

/// This binary was built without a capability. Holds the capability's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "this build of cgs omits {0}. To install the full cgs, run `cargo install --locked --path crates/cgs` in its \
     repository"
)]
pub struct Omitted(pub &'static str);
