//! The service, its restarts and its recoveries.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The service's status (`service.info`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub enum ServiceStatus {
    /// Newly created. Application requests are rejected.
    Opening,
    /// Application requests are served.
    Open,
    /// Restored from the public ledger. Private state is not available yet.
    Recovering,
    /// Waiting for members' recovery shares.
    WaitingForRecoveryShares,
}

impl ServiceStatus {
    /// Returns whether the service is being recovered, in which case its private tables are not available yet.
    pub fn is_recovering(self) -> bool {
        matches!(self, Self::Recovering | Self::WaitingForRecoveryShares)
    }
}

/// The state of a restart confirmation after the caller has signed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Confirmations"))]
pub struct Signatures {
    /// The IDs of the members who have not confirmed yet.
    pub awaited: Vec<String>,
    /// IDs of the members that have signed.
    pub signed: Vec<String>,
}

/// What the service knows about the caller's profiles.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ProfileStanding {
    /// Whether the caller has registered no other profile.
    pub is_only: bool,
    /// The nonce of the last restart that needed the caller's confirmation, which identifies this copy of the service.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restart_nonce: Option<String>,
}

/// The service's response to a submitted recovery share.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "SubmittedShare"))]
#[serde(rename_all = "camelCase")]
pub struct ShareReceipt {
    /// Whether the submitted share was the full recovery key.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(!default))]
    pub full_key_submitted: bool,
    /// The service's status message.
    pub message: String,
    /// Number of shares required.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(!default))]
    pub recovery_threshold: u64,
    /// Number of shares submitted so far.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(!default))]
    pub submitted_count: usize,
}

/// The service's status and identity.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Network {
    /// The transaction that created the service or began its most recent recovery.
    #[cfg_attr(feature = "schema", schemars(required, extend("nullable" = true, "pattern" = "^[0-9]+\\.[0-9]+$")))]
    pub current_service_create_txid: Option<String>,
    #[cfg_attr(feature = "schema", schemars(required))]
    pub current_view: Option<u64>,
    #[cfg_attr(feature = "schema", schemars(required, extend("nullable" = true, "pattern" = "^[0-9a-f]*$")))]
    pub primary_id: Option<String>,
    #[cfg_attr(feature = "schema", schemars(required))]
    pub recovery_count: Option<u64>,
    /// The PEM-encoded service certificate.
    pub service_certificate: String,
    /// Data attached by the operator.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(!default))]
    pub service_data: Value,
    pub service_status: ServiceStatus,
}

impl Network {
    /// Returns whether the service is being recovered and the members have not opened it yet.
    pub fn is_recovering(&self) -> bool {
        self.service_status.is_recovering()
    }
}

/// The service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "schema", schemars(rename = "Service"))]
pub struct ServiceInfo {
    /// The PEM-encoded service certificate.
    pub certificate: String,
    pub configuration: ServiceLimits,
    /// The transaction that created the service or began its most recent recovery.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(required, extend("pattern" = "^[0-9]+\\.[0-9]+$")))]
    pub creation_transaction_id: Option<String>,
    /// The creation transaction of the service before its most recent recovery.
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(!skip_deserializing))]
    #[cfg_attr(feature = "schema", schemars(extend("pattern" = "^[0-9]+\\.[0-9]+$")))]
    pub previous_service_creation_transaction_id: Option<String>,
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(!default))]
    pub recovery_count: u64,
    /// Data attached by the operator.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(!default))]
    pub service_data: Value,
    pub status: ServiceStatus,
}

/// The service configuration, including default values.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "schema", schemars(inline))]
pub struct ServiceLimits {
    #[cfg_attr(feature = "schema", schemars(required))]
    pub maximum_node_certificate_validity_days: Option<u64>,
    #[cfg_attr(feature = "schema", schemars(required))]
    pub maximum_service_certificate_validity_days: Option<u64>,
    /// The number of recent proposals that are remembered to prevent replays.
    #[cfg_attr(feature = "schema", schemars(required))]
    pub recent_cose_proposals_window_size: Option<u64>,
    /// The number of recovery shares needed to recover the service.
    pub recovery_threshold: u64,
}
