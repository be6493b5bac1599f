//! Attestation evidence in the form in which it is received, cached and stored.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Evidence, exactly as a clean room sent it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "CleanRoomEvidence")]
pub struct Evidence {
    /// The kind of evidence, as used in policies.
    pub kind: String,
    /// The `attestation` field from the clean room's requests.
    pub attestation: Value,
}
