//! The key with which the service signs payloads.

use serde::{Deserialize, Serialize};

use super::issuer::GeneratedKey;
use crate::{Body, Result, Service};

/// State of payload signing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Signing {
    /// Whether the members have accepted payload signing.
    pub enabled: bool,
    /// Public key for verifying signatures (RSASSA-PSS with SHA-256, PEM); empty until it is generated.
    #[serde(default)]
    pub public_key_pem: String,
}

impl Service {
    /// Returns the state and the public key of payload signing.
    ///
    /// # Errors
    /// As [`Self::application`].
    pub async fn signing(&self) -> Result<Signing> {
        self.read("/app/signing/info", "the signing key").await
    }

    /// Generates the signing key that the members have accepted, or returns it if it exists.
    ///
    /// # Errors
    /// As [`Self::application`]: 405 `SigningNotEnabled`.
    pub async fn generate_signing_key(&self) -> Result<GeneratedKey> {
        self.connection()
            .post_change("/app/signing/generateSigningKey", Body::Empty)
            .await?
            .json("the new key")
    }
}
