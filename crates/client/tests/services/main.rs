//! Client integration tests against mock services.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a panic is the failure report of a test"
)]

mod addresses;
mod attested_nodes;
mod custody;
mod external_key;
mod follow;
mod idle;
mod live;
mod pin;
mod precondition;
mod recovery;
mod redirects;
mod resume;
mod version;
