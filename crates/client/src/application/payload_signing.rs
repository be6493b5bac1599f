//! The key with which the service signs payloads.

use serde::{Deserialize, Serialize};

use super::issuer::GeneratedKey;
use crate::{Body, Result, Service};

/// Status of the service's payload signing feature.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Signing {
    /// Whether the members have voted to enable payload signing.
    pub enabled: bool,
    /// PEM-encoded public key for verifying signatures (RSASSA-PSS with SHA-256). Empty until the key is generated.
    #[serde(default)]
    pub public_key_pem: String,
}

impl Service {
    /// Returns whether payload signing is enabled, and its public key.
    pub async fn signing(&self) -> Result<Signing> {
        self.read("/app/signing/info", "the signing key").await
    }

    /// Generates the payload signing key that the members approved, or returns the key if it already exists.
    ///
    /// # Errors
    /// 405 `SigningNotEnabled`.
    pub async fn generate_signing_key(&self) -> Result<GeneratedKey> {
        self.connection().post_change("/app/signing/generateSigningKey", Body::Empty).await?.json("the new key")
    }
}
