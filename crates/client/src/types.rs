use protocol::api::{ContractState, Extensible, NodeStage, ProposalState};
pub use protocol::api::{Network, Quote, ServiceInfo, ServiceLimits as ServiceConfiguration, Vote};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// A node's state (`GET /node/state`).
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct NodeState {
    /// Hex-encoded node ID.
    pub node_id: String,
    /// The node's lifecycle stage.
    pub state: Extensible<NodeStage>,
    /// The node's resume mode (D31).
    #[serde(default)]
    pub resume: Option<Resume>,
}

/// A node's resume mode, which determines who must confirm a restart.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resume {
    /// The mode: `auto`, `witnessed` or `recovery`.
    pub mode: String,
    /// The node's description of the mode's limitations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// The application version (`GET /app/version`, D2).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppVersion {
    /// The application name.
    pub name: String,
    /// The version number.
    pub version: String,
    /// Hex-encoded SHA-256 hash of the executable, as self-reported by the node. Only attestation evidence can prove
    /// this value.
    #[serde(alias = "buildDigest", alias = "build_digest")]
    pub build: String,
}

#[cfg(test)]
pub(crate) fn member(id: &str, status: &str, data: Value) -> crate::Member {
    let member = serde_json::json!({
        "memberId": id, "certificate": "", "memberData": data, "recoveryRole": "NonParticipant", "status": status,
    });
    serde_json::from_value(member).unwrap()
}

/// An entry in a proposal's state history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HistoricalState {
    /// Sequence number of the transaction that set the state.
    pub seqno: u64,
    /// The state that was set.
    pub proposal_state: ProposalState,
}

/// A contract, in any state from draft to accepted.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Contract {
    /// The contract ID.
    pub id: String,
    /// The contract's lifecycle state.
    pub state: ContractState,
    /// ID of the transaction that last wrote the contract.
    #[serde(default)]
    pub version: String,
    /// The contract's content.
    pub data: Value,
    /// ID of the proposal to accept the contract, or empty if there is none.
    #[serde(default)]
    pub proposal_id: String,
    /// The members' votes, available once the contract is accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub final_votes: Option<Vec<Vote>>,
}

/// A contract's accepted deployment specification or deployment information.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Deployment {
    /// The accepted content, or an empty object if nothing has been accepted.
    #[serde(default)]
    pub data: Value,
    /// IDs of open proposals that would change the content.
    #[serde(default)]
    pub proposal_ids: Vec<String>,
}
