//! The service as an OpenID Connect issuer, and its key for ID tokens.

use connection::path;
use protocol::api::GeneratedKey;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{OwnerIdentity, TenantIssuer};
use crate::{Body, Result, Service};

// The service as an OpenID Connect issuer.

/// Configuration of the token issuer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Issuer {
    /// Whether the members have voted to enable the token issuer.
    pub enabled: bool,
    /// Default issuer URL approved by the members. Applies to tenants that have not set their own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer_url: Option<String>,
    /// Issuer URL of the caller's tenant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant_data: Option<TenantIssuer>,
}

/// Token and key settings approved by the members. The service uses its default for any setting that is `None`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct IssuerSettings {
    /// Signature algorithm (`PS256` or `RS256`) for token requests that do not specify one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token_algorithm: Option<String>,
    /// Maximum token lifetime, in seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token_lifetime_seconds: Option<u64>,
    /// Seconds for which a new key is published before it starts signing tokens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_waiting_seconds: Option<u64>,
    /// The upcoming signing key, which is published but not yet in use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_key: Option<GeneratedKey>,
}

impl Service {
    /// Returns the approved token and key settings, along with the upcoming signing key.
    pub async fn issuer_settings(&self) -> Result<IssuerSettings> {
        self.read("/app/oidc/issuerInfo", "the issuer settings").await
    }

    /// Returns the token issuer's configuration.
    pub async fn issuer(&self) -> Result<Issuer> {
        self.read("/app/oidc/issuerInfo", "the issuer").await
    }

    /// Returns the issuer and subjects of the tokens with which a contract's clean rooms sign in to the caller's own
    /// key service and storage.
    ///
    /// # Errors
    /// 404 `ContractNotFound` if the contract has not been accepted.
    pub async fn owner_identity(&self, contract: &str) -> Result<OwnerIdentity> {
        let path = format!("{}/ownerIdentity", path::contract(contract)?);
        self.fetch(&path, "the owner's identity").await
    }

    /// Generates the token signing key that the members approved, or returns the key if it already exists.
    ///
    /// # Errors
    /// 405 `OidcIssuerNotEnabled`.
    pub async fn generate_issuer_key(&self) -> Result<GeneratedKey> {
        self.connection().post_change("/app/oidc/generateSigningKey", Body::Empty).await?.json("the new key")
    }

    /// Sets the issuer URL for the caller's tenant.
    ///
    /// # Errors
    /// 400 `InvalidUrl` and `NoTenantId`.
    pub async fn set_tenant_issuer(&self, url: &str) -> Result<()> {
        self.connection().post_change("/app/oidc/setIssuerUrl", Body::Json(json!({ "url": url }))).await.map(drop)
    }

    /// Returns the discovery document (OpenID Connect Discovery 1.0, section 3).
    pub async fn issuer_discovery(&self) -> Result<Value> {
        self.fetch("/app/oidc/.well-known/openid-configuration", "the discovery document").await
    }

    /// Returns the issuer's public keys as a JSON Web Key Set (RFC 7517).
    ///
    /// # Errors
    /// 405 `SigningKeyNotAvailable`.
    pub async fn issuer_keys(&self) -> Result<Value> {
        self.fetch("/app/oidc/keys", "the issuer's keys").await
    }
}
