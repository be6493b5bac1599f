//! The client side of disaster recovery.
//!
//! A recovered service has a new key. [`Service::open`](crate::Service::open) switches the profile to the new
//! certificate only if all of the following hold:
//!
//! - The node passes attestation, if the profile requires it.
//! - For each recovery since the pinned identity, enough members whose certificates were stored with the pinned receipt
//!   ([`Witnesses`](crate::Witnesses)) have signed a proposal that specifies both identities. Enough means an operator,
//!   as many other members as the recovery threshold, or all voting members. If the members changed after the profile
//!   last connected, the profile reads the changes from the ledger that the trusted identity signed.
//! - After a handover, or if the pinned key was bound, a majority of those voters have instead approved the new key's
//!   origin. A bound key is followed only by bound keys.
//! - The service produces the pinned receipt, signed by the previous identity, which the new identity endorses.
//!
//! Until the recovered service has been opened, members inspect it and submit their recovery shares through
//! [`Recovering`].
//!
//! While the original service still responds with a quorum, profiles stay with it, and clients refuse to sign anything
//! for the copy or to submit a share ([`check_ended`]).
//!
//! A member that accepts the loss of transactions [reports the rollback](crate::Service::report_rollback) to the
//! service, which withholds the member's data until the member confirms its [`Permission`]s.

mod anchor;
mod earlier_keys;
mod handover;
mod member_history;
mod new_key;
mod opening;
mod predecessor;
mod recovering;
mod rehearsal;
mod review;
mod rollback;
mod successor;
mod upgrade;

use std::collections::BTreeMap;

use protocol::custody::AttestedOrigin;
use serde::{Deserialize, Serialize};

pub use anchor::{AnchoredSuccessor, anchored_successor};
pub use opening::votes_to_reopen;
pub(crate) use predecessor::Predecessor;
pub use predecessor::{check_address, check_ended};
pub use protocol::anchor::Anchor;
pub use recovering::Recovering;
pub use review::{Permission, PermissionKind};
pub use rollback::RollbackReport;
pub(crate) use successor::successor_of_profile;
pub use successor::{Successor, successor};
pub use upgrade::Upgrade;

pub use crate::types::Recovered;

/// Number of days for which a recovery drill remains valid: one year, plus a few weeks in which to repeat it.
pub const REHEARSAL_DAYS: i64 = protocol::REHEARSAL_DAYS;

/// A service's disaster recovery history and status.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Recoveries {
    /// All recoveries, oldest first.
    #[serde(default)]
    pub recoveries: Vec<Recovery>,
    /// Unix time, in seconds, of each member's last successful recovery drill, by member ID. Members that have never
    /// run a drill, or only with a previous key, are omitted.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub rehearsals: BTreeMap<String, i64>,
    /// Progress in decrypting the private tables, once enough shares have been submitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub private: Option<Progress>,
}

/// A disaster recovery, which replaces one service identity with the next.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Recovery {
    /// Number of the recovery, starting at 1.
    pub recovery: u64,
    /// PEM-encoded certificate of the previous service.
    pub previous_service_identity: String,
    /// PEM-encoded certificate of the recovered service.
    pub service_identity: String,
    /// ID of the previous service's last transaction.
    pub last_transaction_id: String,
    /// ID of the recovered service's first transaction.
    pub create_transaction_id: String,
    /// The members' signed requests to open the recovered service.
    #[serde(default)]
    pub requests: Vec<SignedRequest>,
    /// Status of the recovery shares, while the service is waiting for them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shares: Option<Shares>,
    /// The origin of the new key, after a handover or the recovery of a bound key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<AttestedOrigin>,
    /// The members' signed approvals of `key`, in base64, by member ID.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub approvals: BTreeMap<String, String>,
}

/// A signed request that proposes to open a recovered service, or votes on such a proposal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct SignedRequest {
    /// ID of the member that signed the request.
    pub member_id: String,
    /// ID of the proposal to open the service.
    pub proposal_id: String,
    /// The request type: `proposal` or `ballot`.
    #[serde(rename = "type")]
    pub kind: String,
    /// The base64-encoded COSE_Sign1 message.
    pub request: String,
    /// The hex-encoded Merkle root from which the proposal ID was derived. It proves that a ballot belongs to this
    /// proposal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub root: Option<String>,
}

/// Status of the recovery shares that a recovering service is waiting for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Shares {
    /// Number of shares required.
    pub needed: u64,
    /// IDs of the members that hold a share.
    pub holders: Vec<String>,
    /// IDs of the members whose share alone is sufficient.
    #[serde(default)]
    pub owners: Vec<String>,
    /// IDs of the members that have submitted their share.
    #[serde(default)]
    pub submitted: Vec<String>,
}

impl Shares {
    /// Returns the IDs of the members that have not submitted their share yet.
    pub fn missing(&self) -> impl Iterator<Item = &str> {
        self.holders.iter().filter(|holder| !self.submitted.contains(holder)).map(String::as_str)
    }
}

/// Progress in decrypting the private tables during a recovery.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Progress {
    /// Number of transactions read so far.
    pub done: u64,
    /// Total number of transactions to read.
    pub total: u64,
}
