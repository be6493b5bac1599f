//! Follows a service to its successor after a recovery or a handover, which gives the service a new key.

mod anchor;
mod approvals;
mod predecessor;
mod successor;

use std::collections::BTreeMap;

use protocol::custody::AttestedOrigin;
use serde::{Deserialize, Serialize};

pub use anchor::{AnchoredSuccessor, anchored_successor};
pub use approvals::{NOT_BOUND, verified_message, verify_evidence};
pub use predecessor::check_ended;
pub use protocol::anchor::Anchor;
pub use successor::{
    CandidateService, Successor, fetch_recoveries, link_recoveries, service_changed_error, successor, verify_openers,
};

/// A service's disaster recovery history and status.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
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
pub struct Progress {
    /// Number of transactions read so far.
    pub done: u64,
    /// Total number of transactions to read.
    pub total: u64,
}

/// A disaster recovery that a client has verified and followed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recovered {
    /// Number of the recovery, starting at 1.
    pub recovery: u64,
    /// ID of the last transaction recovered from the previous service. Any later transactions were lost.
    pub last_transaction_id: String,
    /// Names or IDs of the members whose signatures vouch for the new identity.
    pub opened_by: Vec<String>,
    /// Whether a successor took over the complete ledger.
    pub is_handover: bool,
    /// The program and processors to which the new key is bound, according to its verified origin.
    pub binding: Option<protocol::custody::Binding>,
    pub(crate) admission: Option<key_origin::Admission>,
}

impl Recovered {
    /// Describes the flaws that the new key tolerates, but the versions in the binding `previous` exclude. The origin's
    /// evidence can show a flaw that [`Self::binding`] does not.
    pub fn added_flaws(&self, previous: &protocol::custody::Binding) -> Option<String> {
        let checked = key_origin::Admission::from_binding(previous).check_next(self.admission.as_ref()?);
        checked.err().map(|added| added.to_string())
    }
}
