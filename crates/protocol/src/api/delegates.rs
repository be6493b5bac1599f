//! The workloads to which a contract's clean rooms have delegated access.

use serde::{Deserialize, Serialize};

/// A workload that a contract's clean rooms have authorised to use one of the contract's resources, under a separate
/// attestation policy that they set.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "DelegateId"))]
pub struct Delegate {
    /// Resource type: `secrets`, `oauth-federation-subjects`, `events`, `ca` or `podpolicies`.
    #[serde(rename = "delegateType")]
    pub kind: String,
    /// Resource ID.
    #[serde(rename = "delegateId")]
    pub id: String,
}

/// A stored delegate that grants no access under the policy in force.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct InactiveDelegate {
    /// The delegate's type and ID.
    #[serde(flatten)]
    pub delegate: Delegate,
    /// The affected kind of evidence, such as `snp-cvm`. Omitted if all kinds are affected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy_type: Option<String>,
    /// Why the delegate grants no access.
    pub reason: String,
}
