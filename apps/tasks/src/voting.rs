//! Proposals and ballots: what a voter is shown, the checks before it signs, and what follows a deciding vote.

pub(crate) mod actions;
pub(crate) mod changes;
pub mod check;
pub(crate) mod consequences;
pub mod decisions;
pub mod delegations;
pub mod description;
pub mod proposing;
pub(crate) mod remarks;
pub mod service_keys;
