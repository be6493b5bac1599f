//! The service, its restarts and its recoveries.

use serde::{Deserialize, Serialize};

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
