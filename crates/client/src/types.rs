use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Status of the service (`GET /node/network`).
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Network {
    /// `Opening`, `Open`, `Recovering` or `WaitingForRecoveryShares`.
    pub service_status: String,
    /// Service certificate, PEM.
    pub service_certificate: String,
    /// Current view.
    #[serde(default)]
    pub current_view: Option<u64>,
    /// Number of disaster recoveries.
    #[serde(default)]
    pub recovery_count: Option<u64>,
}

impl Network {
    /// Returns whether the members have not opened the recovered service yet.
    #[must_use]
    pub fn is_recovering(&self) -> bool {
        matches!(self.service_status.as_str(), "Recovering" | "WaitingForRecoveryShares")
    }
}

/// State of a node (`GET /node/state`).
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct NodeState {
    /// Node id, hex.
    pub node_id: String,
    /// State, for example `PartOfNetwork`.
    pub state: String,
    /// Restart mode (D31).
    #[serde(default)]
    pub resume: Option<Resume>,
}

/// Restart mode of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resume {
    /// `auto`, `witnessed` or `recovery`.
    pub mode: String,
    /// Limits of the mode, as the node describes them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// Attestation evidence of a node (`GET /node/quotes/self`).
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Quote {
    /// `Insecure_Virtual`, `AMD_SEV_SNP_v1` or `OE_SGX_v1`.
    pub format: String,
    /// Launch measurement, hex.
    #[serde(default)]
    pub measurement: Option<String>,
    /// Id of the node whose key the evidence binds.
    pub node_id: String,
    /// Evidence, base64.
    #[serde(default)]
    pub raw: String,
    /// Certificate chain of the evidence: PEM in base64.
    #[serde(default)]
    pub endorsements: String,
    /// Endorsement of the utility VM of a container, base64.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uvm_endorsements: Option<String>,
}

impl Quote {
    /// Returns whether the node runs on the platform `virtual`, whose evidence proves nothing.
    #[must_use]
    pub fn is_virtual(&self) -> bool {
        self.format == "Insecure_Virtual"
    }
}

/// Version of the application (`GET /app/version`, D2).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppVersion {
    /// Name.
    pub name: String,
    /// Version.
    pub version: String,
    /// SHA-256 of the executable, hex, as the node reports it. Only attestation evidence proves it.
    #[serde(alias = "buildDigest", alias = "build_digest")]
    pub build: String,
}

/// Certificate, status and settings of the service (`GET /gov/service/info`).
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ServiceInfo {
    /// Service certificate, PEM.
    pub certificate: String,
    /// Settings.
    pub configuration: ServiceConfiguration,
    /// First transaction of the service.
    #[serde(default)]
    pub creation_transaction_id: Option<String>,
    /// Number of disaster recoveries.
    #[serde(default)]
    pub recovery_count: u64,
    /// Data that the operator has assigned to the service.
    #[serde(default)]
    pub service_data: Value,
    /// `Opening`, `Open`, …
    pub status: String,
}

/// Settings of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ServiceConfiguration {
    /// Number of recovery shares that restore the ledger secret.
    pub recovery_threshold: u64,
    /// Longest validity of node certificates, in days.
    #[serde(default)]
    pub maximum_node_certificate_validity_days: Option<u64>,
    /// Longest validity of the service certificate, in days.
    #[serde(default)]
    pub maximum_service_certificate_validity_days: Option<u64>,
    /// Number of recent proposals that are stored to detect replays.
    #[serde(default)]
    pub recent_cose_proposals_window_size: Option<u64>,
}

/// A member.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Member {
    /// SHA-256 of the certificate, hex; or, at services with later releases of CCF, the key as `did:key:z…`.
    #[serde(rename = "memberId")]
    pub id: String,
    /// Certificate, PEM; empty for a member who was admitted with a key alone.
    #[serde(default)]
    pub certificate: String,
    /// Data that the members have assigned to the member.
    #[serde(default)]
    pub member_data: Value,
    /// Public key (PEM) that recovery shares are encrypted with.
    #[serde(default)]
    pub public_encryption_key: Option<String>,
    /// `NonParticipant`, `Participant` or `Owner`.
    pub recovery_role: String,
    /// `Accepted` or `Active`.
    pub status: String,
}

impl Member {
    /// Returns the name in the member data: `identifier` or `name`.
    #[must_use]
    pub fn name(&self) -> Option<&str> {
        protocol::given_name(&self.member_data)
    }

    /// Returns whether a member of the member data is truthy in JavaScript.
    #[must_use]
    pub fn flag(&self, name: &str) -> bool {
        self.member_data.get(name).is_some_and(protocol::is_truthy)
    }

    /// Returns whether the member has a role of the application, for example `cgsOperator`.
    #[must_use]
    pub fn has_role(&self, role: &str) -> bool {
        self.member_data
            .get("cgsRoles")
            .and_then(|roles| roles.get(role))
            .and_then(Value::as_str)
            == Some("true")
    }

    /// Returns whether proposals need the member's vote under the shipped constitution.
    #[must_use]
    pub fn is_counted(&self) -> bool {
        protocol::is_counted(&self.member_data)
    }

    /// Returns whether the member has activated its membership.
    #[must_use]
    pub fn is_active(&self) -> bool {
        self.status == "Active"
    }

    /// Returns whether the member takes part in decisions: it is active, and its vote counts.
    #[must_use]
    pub fn decides(&self) -> bool {
        self.is_active() && self.is_counted()
    }

    /// Returns whether the member holds one of the recovery shares. Members get theirs when they are active.
    #[must_use]
    pub fn holds_share(&self) -> bool {
        self.is_active() && self.recovery_role == "Participant"
    }

    /// Returns whether the member holds the whole recovery secret.
    #[must_use]
    pub fn holds_recovery_secret(&self) -> bool {
        self.is_active() && self.recovery_role == "Owner"
    }
}

/// A recovery that a client has followed.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Recovered {
    /// Number of the recovery, from 1.
    pub recovery: u64,
    /// The last transaction of the earlier service. Later ones are lost.
    pub last_transaction_id: String,
    /// Names or ids of the members whose signatures prove the new identity.
    pub opened_by: Vec<String>,
}

/// Creates a member for tests.
#[cfg(test)]
pub(crate) fn member(id: &str, status: &str, data: Value) -> Member {
    let member = serde_json::json!({
        "memberId": id, "certificate": "", "memberData": data, "recoveryRole": "NonParticipant", "status": status,
    });
    serde_json::from_value(member).unwrap()
}

/// A proposal.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Proposal {
    /// Id, hex.
    #[serde(rename = "proposalId")]
    pub id: String,
    /// `Open`, `Accepted`, `Rejected`, `Withdrawn`, `Failed` or `Dropped`.
    #[serde(rename = "proposalState")]
    pub state: String,
    /// Member id of the proposer.
    pub proposer_id: String,
    /// Number of ballots.
    #[serde(default)]
    pub ballot_count: u64,
    /// Votes by member, once the proposal is closed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub final_votes: Option<BTreeMap<String, bool>>,
    /// Errors of ballots that could not be evaluated, by member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vote_failures: Option<BTreeMap<String, Value>>,
    /// Error that kept the proposal from being applied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<Value>,
}

impl Proposal {
    /// Returns whether members can vote on the proposal.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.state == "Open"
    }
}

/// A state that a proposal has had.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HistoricalState {
    /// Seqno of the transaction that set the state.
    pub seqno: u64,
    /// State; see [`Proposal::state`].
    pub proposal_state: String,
}

/// State of a contract.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ContractState {
    /// Not yet proposed.
    Draft,
    /// Open for votes.
    Proposed,
    /// Accepted by the members, and immutable.
    Accepted,
}

impl fmt::Display for ContractState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Draft => "Draft",
            Self::Proposed => "Proposed",
            Self::Accepted => "Accepted",
        })
    }
}

/// A contract.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Contract {
    /// Id.
    pub id: String,
    /// State.
    pub state: ContractState,
    /// Transaction id of the last write.
    #[serde(default)]
    pub version: String,
    /// Content.
    pub data: Value,
    /// Proposal to accept the contract; empty if there is none.
    #[serde(default)]
    pub proposal_id: String,
    /// Votes of the members, once the contract is accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub final_votes: Option<Vec<Vote>>,
}

/// Accepted deployment specification or deployment information of a contract.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Deployment {
    /// Content; an empty object if none is accepted.
    #[serde(default)]
    pub data: Value,
    /// Open proposals that would change it.
    #[serde(default)]
    pub proposal_ids: Vec<String>,
}

/// Vote of a member on a contract.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Vote {
    /// Member id.
    pub member_id: String,
    /// Whether the member agrees.
    pub vote: bool,
}
