//! The key with which the service signs payloads.

use protocol::api::Signing;

use crate::{Body, GeneratedKey, Result, Service};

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
