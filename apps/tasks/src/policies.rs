//! Attestation policies: reading, changing, describing and checking them.

pub mod change;
pub mod deployments;
pub mod description;
pub mod input;
pub mod lint;
pub mod nonce;
pub mod plan;
pub mod pods;
