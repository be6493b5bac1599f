//! Parts of answers that the service writes and its clients read.

use serde::{Deserialize, Serialize};

/// Why something is not possible: code and text of the error that a request would get.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Reason {
    /// Machine-readable code.
    pub code: String,
    /// Human-readable message.
    pub message: String,
}

/// A check that evidence did not pass.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub struct FailedCheck {
    /// Name of the check.
    pub check: String,
    /// Expected value.
    pub expected: String,
    /// Actual value.
    pub found: String,
}

/// The issuer of a tenant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct TenantIssuer {
    /// Tenant id.
    pub tenant_id: String,
    /// URL of the issuer.
    pub issuer_url: String,
}
