//! The members' tasks that need `toolkit` or the node's code. Other tasks belong in `workflows`. Front ends supply the
//! arguments, receive notes through a [`toolkit::reporter::Reporter`] and display the results.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`data`] | Encrypts, uploads and grants an owner's data |
//! | [`recovery`] | Disaster recovery and recovery drills |
//! | [`nodes`] | Cluster health, node configuration and node replacement |
//! | [`consortium`] | Parses, applies and exports `consortium.yaml` |
//! | [`member_entry`], [`issuer_entry`], [`key_set`], [`terms`], [`policy_input`] | Inputs shared by commands and that file |
//! | [`file_store`] | The encrypted files that `cgs node` keeps for owners and trusted hosts |
//! | [`nonce`] | Fresh evidence in proposed policies |
//! | [`local_service`], [`local_api`] | A service and a clean room on this machine |
//!
//! # Invariants
//!
//! - Nothing prompts.
//! - Only a `CheckedPlan` can be applied.
//! - An object is recorded before it is uploaded, and only recorded objects are deleted.

mod active_profile;
pub mod admission;
pub mod consortium;
pub mod data;
pub mod file_store;
pub mod issuer_entry;
pub mod key_set;
pub mod local_api;
pub mod local_service;
pub mod member_entry;
pub mod nodes;
pub mod nonce;
pub mod policy_input;
pub mod proposals;
pub mod recovery;
pub mod terms;
#[cfg(test)]
mod testing;

pub use active_profile::ActiveProfile;
