//! The service as an OpenID Connect issuer, and its key for ID tokens.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::TenantIssuer;
use crate::{Body, Result, Service};

// The service as an OpenID Connect issuer.

/// Configuration of the token issuer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Issuer {
    /// Whether the members have accepted the issuer.
    pub enabled: bool,
    /// Accepted issuer URL, used by tenants without a URL of their own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer_url: Option<String>,
    /// Issuer URL of the caller's tenant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant_data: Option<TenantIssuer>,
}

/// A signing key of the issuer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct IssuerKey {
    /// Number of the accepted key generation request.
    #[serde(rename = "reqId")]
    pub request_id: String,
    /// Key id.
    pub kid: String,
    /// Time from which the key signs tokens, in seconds since 1970. Until then it is only published. `None` if it
    /// signs already.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signs_from: Option<i64>,
}

/// Accepted settings of tokens and their keys. The service has a default for each setting that is `None`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct IssuerSettings {
    /// `PS256` or `RS256`, for requests that name no algorithm.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token_algorithm: Option<String>,
    /// Longest lifetime of a token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token_lifetime_seconds: Option<u64>,
    /// Time for which a new key is published before it signs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_waiting_seconds: Option<u64>,
    /// The key that is published and does not sign yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_key: Option<IssuerKey>,
}

impl Service {
    /// Returns the accepted settings of tokens and their keys, and the next signing key.
    ///
    /// # Errors
    /// As [`Self::application`].
    pub async fn issuer_settings(&self) -> Result<IssuerSettings> {
        self.read("/app/oidc/issuerInfo", "the issuer settings").await
    }

    /// As [`Self::generate_issuer_key`]; also returns the time from which the key signs.
    ///
    /// # Errors
    /// As [`Self::generate_issuer_key`].
    pub async fn make_issuer_key(&self) -> Result<IssuerKey> {
        self.connection()
            .post_change("/app/oidc/generateSigningKey", Body::Empty)
            .await?
            .json("the new key")
    }

    /// Returns the configuration of the issuer.
    ///
    /// # Errors
    /// As [`Self::application`].
    pub async fn issuer(&self) -> Result<Issuer> {
        self.read("/app/oidc/issuerInfo", "the issuer").await
    }

    /// Generates the signing key that the members have accepted, or returns it if it exists.
    ///
    /// # Errors
    /// As [`Self::application`]: 405 `OidcIssuerNotEnabled`.
    pub async fn generate_issuer_key(&self) -> Result<GeneratedKey> {
        self.connection()
            .post_change("/app/oidc/generateSigningKey", Body::Empty)
            .await?
            .json("the new key")
    }

    /// Sets the issuer URL of the caller's tenant.
    ///
    /// # Errors
    /// As [`Self::application`]: 400 `InvalidUrl` or `NoTenantId`.
    pub async fn set_tenant_issuer(&self, url: &str) -> Result<()> {
        self.connection()
            .post_change("/app/oidc/setIssuerUrl", Body::Json(json!({ "url": url })))
            .await
            .map(drop)
    }

    /// Returns the discovery document (OpenID Connect Discovery 1.0, section 3).
    ///
    /// # Errors
    /// As [`Self::application`].
    pub async fn issuer_discovery(&self) -> Result<Value> {
        self.fetch("/app/oidc/.well-known/openid-configuration", "the discovery document")
            .await
    }

    /// Returns the public keys of the issuer as a JSON Web Key Set (RFC 7517).
    ///
    /// # Errors
    /// As [`Self::application`]: 405 `SigningKeyNotAvailable`.
    pub async fn issuer_keys(&self) -> Result<Value> {
        self.fetch("/app/oidc/keys", "the issuer's keys").await
    }
}

/// A key that the service has generated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GeneratedKey {
    /// Number of the accepted key generation request.
    #[serde(rename = "reqId")]
    pub request_id: String,
    /// Key id.
    pub kid: String,
}
