//! Governance: members, proposals, ballots, acknowledgements and recovery shares.
//!
//! Every operation is a plain function on a transaction. [`envelope`] authenticates a signed request, and [`members`],
//! [`state_digests`], [`proposals`] and [`service`] handle it. The constitution and ballots run in a
//! [`sandbox::Engine`] supplied by the caller. Their writes go into the transaction, and [`effects`] executes the
//! service actions that they request.
//!
//! A request may be re-executed on a newer state, so handling it produces nothing but the transaction and the response.
//! Actions that the node must perform after the commit are returned as [`NodeEffect`]s.
//!
//! # Invariants
//!
//! - A handler never accesses clocks, randomness, sockets or files. If a constitution delays a decision, the node's
//!   clock is recorded with the decision for audits.
//! - Every transaction that can change the share holders, their keys or the threshold ends in `custody::settle`, which
//!   rekeys the ledger and extends the custody chain. The rules in `custody`, `binding` and `handover` hold under any
//!   constitution. A handover ends the ledger with a final transaction, and the successor continues it as a recovery
//!   does.
//! - A proposal fails if it would leave the service without recovery shares, or without the valid records that nodes
//!   need.
//! - Replay protection does not depend on a clock. A waiting period counts only the service's uptime (`running_time`).
//!   No date can shorten it, because the members who would benefit can also set clocks and sign dates.
//! - If a recovered service was opened without a member, that member's data is not released and its previous votes do
//!   not count until it confirms the state (`protocol::tables::UNCONFIRMED_RECOVERY`,
//!   `application::unconfirmed_members`).
//! - A member that has accepted a rollback remains unconfirmed until it signs a separate confirmation of its consents
//!   (`recovery::rollback`, `protocol::AckStatement`). The service enforces this, so it holds under any constitution.
//! - A member can prove that it can decrypt its recovery share without revealing the share (`recovery::rehearsal`).
//!   Each proof is valid only once, because the same transaction issues new shares.
//! - Only the `members.certs` table determines who owns a certificate. The fingerprint table is just an index into it.

pub mod api_version;
pub mod binding;
mod context;
pub mod custody;
pub mod effects;
pub mod envelope;
mod error;
pub mod genesis;
pub mod handover;
pub mod join;
pub mod jwt;
mod key_approvals;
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

pub use context::{Issuer, NodeEffect, PlaceholderIssuer, ServiceContext};
pub use error::{GovernanceError, Result};
pub use protocol::tables::{OPEN_PROPOSALS, RESUME_MODE, SERVICE_OPTIONS as OPTIONS_OF_SERVICE};
pub use rekey::{rekey_at_restart, send_to_nodes};
pub use scripts::{Scripts, features, limits as script_limits, script_budget};

/// Name of the service option that limits unauthenticated callers to the information that they need to assess and
/// verify the service.
pub const MEMBERS_ONLY: &str = "members-only-governance";

/// Returns whether unauthenticated callers are limited to the information that they need to assess and verify the
/// service. An unreadable option keeps them out (D78).
#[must_use]
pub fn is_for_members_only(state: &kv::State) -> bool {
    let option = state.get(OPTIONS_OF_SERVICE, MEMBERS_ONLY.as_bytes());
    option.is_some_and(|option| service::is_enabled(&option.value).unwrap_or(true))
}
/// Table that holds the application's identity (D2) as a single JSON object with the name, version, build digest and
/// node measurement.
pub const APPLICATION: &str = "public:cgs.application";
/// Virtual table, visible only to scripts, that maps `ACTION/FIELD/ID` to the IDs of the open proposals that contain
/// the action `ACTION` with the argument `FIELD` set to `ID`. It saves the constitution from reading every open
/// proposal. A record under the unit key signals that the index is available.
pub const OPEN_SUBJECTS: &str = "public:ccf.internal.cgs_open_subjects";
/// Table of the proposers of the requests remembered for replay protection. It maps the keys of `cose_recent_proposals`
/// to member IDs.
pub const RECENT_PROPOSERS: &str = "public:ccf.internal.cgs_recent_proposers";

#[cfg(test)]
mod testing;
