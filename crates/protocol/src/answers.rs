//! Types shared between the service's HTTP responses and the clients that parse them.

use serde::{Deserialize, Serialize};

/// Explains why an operation is not possible, using the error code and message that the request would return.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Reason {
    /// Machine-readable code.
    pub code: String,
    /// Human-readable message.
    pub message: String,
}

/// A verification check that attestation evidence failed.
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

/// The token issuer for a tenant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct TenantIssuer {
    /// Tenant id.
    pub tenant_id: String,
    /// URL of the issuer.
    pub issuer_url: String,
}
