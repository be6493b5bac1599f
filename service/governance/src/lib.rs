//! Governance: members, proposals, ballots, acknowledgements and recovery shares.
//!
//! All operations are plain functions on a transaction. [`envelope`] authenticates a signed request; [`members`],
//! [`state_digests`], [`proposals`] and [`service`] decide it. The constitution and ballots run in a
//! [`sandbox::Engine`] given by the caller. Their writes go into the transaction, and [`effects`] carries out the
//! service actions that they request.
//!
//! A decision may be repeated on a newer state, so its only results are the transaction and the answer. Actions for the
//! node after the commit are returned as [`NodeEffect`]s.

pub mod api_version;
mod context;
pub mod effects;
pub mod envelope;
mod error;
pub mod genesis;
pub mod join;
pub mod jwt;
pub mod key_leak_scan;
pub mod member_keys;
pub mod members;
pub mod nodes;
pub mod proposals;
pub mod recovery;
mod recovery_shares;
mod rekey;
pub mod resume;
pub mod running_time;
mod scripts;
mod secret_chain;
pub mod service;
mod signed_times;
pub mod state_digests;
mod stored;
pub mod users;
mod wait_counters;

pub use context::{Issuer, NodeEffect, ServiceContext, StandIn};
pub use error::{GovernanceError, Result};
pub use protocol::tables::{OPEN_PROPOSALS, SERVICE_OPTIONS as OPTIONS_OF_SERVICE};
pub use rekey::{rekey_at_restart, send_to_nodes};
pub use scripts::{Scripts, features, script_budget};

/// Table of the restart mode (D31), set when the service is created: one JSON string.
pub const RESUME_MODE: &str = "public:cgs.resume_mode";

/// Option with which the service tells strangers only what they need to judge and verify it.
pub const MEMBERS_ONLY: &str = "members-only-governance";

/// Returns whether strangers are told only what they need to judge and verify the service.
#[must_use]
pub fn is_for_members_only(state: &kv::State) -> bool {
    let option = state.get(OPTIONS_OF_SERVICE, MEMBERS_ONLY.as_bytes());
    let option: Option<serde_json::Value> = option.and_then(|option| serde_json::from_slice(&option.value).ok());
    option.is_some_and(|option| option.get("status").is_some_and(|status| status == "enabled"))
}
/// Table of the application's identity (D2): one JSON object with name, version, build digest and node measurement.
pub const APPLICATION: &str = "public:cgs.application";
/// Table that exists for scripts only: `ACTION/FIELD/ID` to the ids of the open proposals about that subject. So the
/// constitution need not read all of them. The key of single records says that there are answers.
pub const OPEN_SUBJECTS: &str = "public:ccf.internal.cgs_open_subjects";
/// Proposers of the requests remembered for replay protection: key as in `cose_recent_proposals`, to member id.
pub const RECENT_PROPOSERS: &str = "public:ccf.internal.cgs_recent_proposers";

#[cfg(test)]
mod testing;
