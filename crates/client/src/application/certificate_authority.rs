//! Per-contract certificate authority.

use serde::{Deserialize, Serialize};

use super::path;
use crate::{Body, Result, Service};

/// Status of a contract's certificate authority.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Authority {
    /// Whether the members have voted to enable the certificate authority.
    pub enabled: bool,
    /// PEM-encoded CA certificate, or `None` until the CA key is generated.
    #[serde(rename = "caCert", default, skip_serializing_if = "Option::is_none")]
    pub certificate: Option<String>,
    /// PEM-encoded CA public key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub public_key: Option<String>,
    /// IDs of open proposals to enable the certificate authority.
    #[serde(default)]
    pub proposal_ids: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct GeneratedCaKey {
    request_id: String,
}

impl Service {
    /// Returns the status of a contract's certificate authority.
    pub async fn authority(&self, contract: &str) -> Result<Authority> {
        let path = path::contract(contract)? + "/ca/status";
        self.read(&path, "the certificate authority").await
    }

    /// Generates the CA key and certificate that the members approved, unless they already exist. Returns the ID of the
    /// key generation request.
    ///
    /// # Errors
    /// 405 `CANotEnabled`.
    pub async fn generate_authority_key(&self, contract: &str) -> Result<String> {
        let path = path::contract(contract)? + "/ca/generateSigningKey";
        Ok(self.connection().post_change(&path, Body::Empty).await?.json::<GeneratedCaKey>("the new key")?.request_id)
    }
}
