//! The certificate authority of a contract.

use serde::{Deserialize, Serialize};

use super::path;
use crate::{Body, Result, Service};

/// State of the certificate authority of a contract.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Authority {
    /// Whether the members have accepted the certificate authority.
    pub enabled: bool,
    /// CA certificate (PEM); `None` until its key is generated.
    #[serde(rename = "caCert", default, skip_serializing_if = "Option::is_none")]
    pub certificate: Option<String>,
    /// Public key of the CA (PEM).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub public_key: Option<String>,
    /// Open proposals to enable the certificate authority.
    #[serde(default)]
    pub proposal_ids: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Made {
    request_id: String,
}

impl Service {
    /// Returns the state of the certificate authority of a contract.
    ///
    /// # Errors
    /// As [`Self::application`].
    pub async fn authority(&self, contract: &str) -> Result<Authority> {
        let path = path::contract(contract)? + "/ca/status";
        self.read(&path, "the certificate authority").await
    }

    /// Generates the CA key and certificate that the members have accepted, unless they exist. Returns the id of the
    /// key generation request.
    ///
    /// # Errors
    /// As [`Self::application`]: 405 `CANotEnabled`.
    pub async fn generate_authority_key(&self, contract: &str) -> Result<String> {
        let path = path::contract(contract)? + "/ca/generateSigningKey";
        Ok(self
            .connection()
            .post_change(&path, Body::Empty)
            .await?
            .json::<Made>("the new key")?
            .request_id)
    }
}
