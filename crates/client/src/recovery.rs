//! Disaster recovery, as clients see it.
//!
//! A recovered service has a new key. [`Service::open`](crate::Service::open) follows it, and moves the profile to the new certificate, if all
//! of this holds:
//!
//! - the node is attested, where the profile demands it;
//! - for each recovery since the pinned identity, members whose certificates were kept beside the pin
//!   ([`Witnesses`](crate::Witnesses)) have signed a proposal that names both identities: an operator, as many others as
//!   recovery shares are needed, or all who have a vote;
//! - the service shows the pinned receipt, signed by the earlier identity that the new one endorses.
//!
//! Until the members have opened the recovered service, they look at it and give their shares through [`Recovering`].
//!
//! While the earlier service still answers with a majority of its nodes, its profiles stay with it, and nobody signs anything
//! for the copy or gives a share ([`check_ended`]).
//!
//! A member that accepts the loss of transactions [reports that](crate::Service::report_rollback) to the service, which holds back the
//! member's data until the member confirms its [`Permission`]s.

mod opening;
mod predecessor;
mod recovering;
mod rehearsal;
mod review;
mod rollback;
mod successor;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use opening::votes_to_reopen;
pub(crate) use predecessor::Predecessor;
pub use predecessor::{check_address, check_ended};
pub use recovering::{Recovering, ShareReceipt};
pub use review::{Permission, PermissionKind};
pub use rollback::RollbackReport;
pub use successor::{Successor, successor};

pub use crate::types::Recovered;

/// Days for which a rehearsal counts: a year, and some weeks to repeat it.
pub const REHEARSAL_DAYS: i64 = 400;

/// All recoveries of a service, the earliest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Recoveries {
    /// The recoveries.
    #[serde(default)]
    pub recoveries: Vec<Recovery>,
    /// When members have last proven that they can open their recovery share, by member id: seconds since 1970. Members who have not,
    /// or only with an earlier key, are missing.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub rehearsals: BTreeMap<String, i64>,
    /// Progress of reading the private tables, once there are enough shares.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub private: Option<Progress>,
}

/// A recovery: the step from one identity of the service to the next.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Recovery {
    /// Number of the recovery, from 1.
    pub recovery: u64,
    /// Certificate of the earlier service, PEM.
    pub previous_service_identity: String,
    /// Certificate of the service that continues it, PEM.
    pub service_identity: String,
    /// The last transaction of the earlier service.
    pub last_transaction_id: String,
    /// The first transaction of the service that continues it.
    pub create_transaction_id: String,
    /// Signed requests of the members to open the service.
    #[serde(default)]
    pub requests: Vec<SignedRequest>,
    /// Recovery shares, while the service waits for them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shares: Option<Shares>,
}

/// A signed request that proposes to open a recovered service, or votes on such a proposal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct SignedRequest {
    /// Member who signed it.
    pub member_id: String,
    /// Id of the proposal.
    pub proposal_id: String,
    /// `proposal` or `ballot`.
    #[serde(rename = "type")]
    pub kind: String,
    /// COSE_Sign1 message, base64.
    pub request: String,
    /// Merkle root from which the id of a proposal was made, hex. It proves that a ballot is for this proposal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub root: Option<String>,
}

/// Recovery shares of a service that waits for them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Shares {
    /// Number of shares that are needed.
    pub needed: u64,
    /// Ids of the members who have a share.
    pub holders: Vec<String>,
    /// Ids of the members whose share alone is enough.
    #[serde(default)]
    pub owners: Vec<String>,
    /// Ids of the members who have submitted theirs.
    #[serde(default)]
    pub submitted: Vec<String>,
}

impl Shares {
    /// Returns the ids of the members who have not submitted their share.
    pub fn missing(&self) -> impl Iterator<Item = &str> {
        self.holders
            .iter()
            .filter(|holder| !self.submitted.contains(holder))
            .map(String::as_str)
    }
}

/// Progress of reading the private tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Progress {
    /// Transactions that were read.
    pub done: u64,
    /// All transactions to read.
    pub total: u64,
}
