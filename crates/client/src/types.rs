use protocol::api::{ContractState, ProposalState, ServiceStatus};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The service status (`GET /node/network`).
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Network {
    /// The service's status.
    pub service_status: ServiceStatus,
    /// PEM-encoded service certificate.
    pub service_certificate: String,
    /// The current Raft view.
    #[serde(default)]
    pub current_view: Option<u64>,
    /// Number of disaster recoveries so far.
    #[serde(default)]
    pub recovery_count: Option<u64>,
}

impl Network {
    /// Returns whether the service is being recovered and the members have not opened it yet.
    pub fn is_recovering(&self) -> bool {
        self.service_status.is_recovering()
    }
}

/// A node's state (`GET /node/state`).
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct NodeState {
    /// Hex-encoded node ID.
    pub node_id: String,
    /// The node's lifecycle state, such as `PartOfNetwork`.
    pub state: String,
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

/// A node's attestation evidence (`GET /node/quotes/self`).
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Quote {
    /// Evidence format: `Insecure_Virtual`, `AMD_SEV_SNP_v1` or `OE_SGX_v1`.
    pub format: String,
    /// Hex-encoded launch measurement.
    #[serde(default)]
    pub measurement: Option<String>,
    /// ID of the node whose key the evidence binds.
    pub node_id: String,
    /// The base64-encoded attestation report.
    #[serde(default)]
    pub raw: String,
    /// The report's certificate chain, as base64-encoded PEM.
    #[serde(default)]
    pub endorsements: String,
    /// The base64-encoded endorsement of the utility VM that hosts the container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uvm_endorsements: Option<String>,
}

impl Quote {
    /// Returns whether the node runs on the `virtual` platform, whose evidence provides no security guarantees.
    pub fn is_virtual(&self) -> bool {
        self.format == "Insecure_Virtual"
    }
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

/// The service's certificate, status and settings (`GET /gov/service/info`).
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ServiceInfo {
    /// PEM-encoded service certificate.
    pub certificate: String,
    /// The service's settings.
    pub configuration: ServiceConfiguration,
    /// ID of the service's first transaction.
    #[serde(default)]
    pub creation_transaction_id: Option<String>,
    /// Number of disaster recoveries so far.
    #[serde(default)]
    pub recovery_count: u64,
    /// Data that the operator has assigned to the service.
    #[serde(default)]
    pub service_data: Value,
    /// The service's status.
    pub status: ServiceStatus,
}

/// A service's settings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ServiceConfiguration {
    /// Number of recovery shares needed to restore the ledger secret.
    pub recovery_threshold: u64,
    /// Maximum validity of node certificates, in days.
    #[serde(default)]
    pub maximum_node_certificate_validity_days: Option<u64>,
    /// Maximum validity of the service certificate, in days.
    #[serde(default)]
    pub maximum_service_certificate_validity_days: Option<u64>,
    /// Number of recent proposals that are stored to detect replays.
    #[serde(default)]
    pub recent_cose_proposals_window_size: Option<u64>,
}

/// A disaster recovery that a client has verified and followed.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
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

/// A member's vote on a contract.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Vote {
    /// ID of the member that voted.
    pub member_id: String,
    /// Whether the member voted in favour.
    pub vote: bool,
}
