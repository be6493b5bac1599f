//! Governance API records for users, nodes, token issuers and recovery witnesses.

use std::collections::BTreeMap;

use protocol::api::{ExposedRecord, SnpPolicy, User};
use serde::{Deserialize, Serialize};

use crate::{Result, Service};
pub use protocol::api::Node as NodeRecord;

/// Token issuers and their keys (`GET /gov/service/jwk`).
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TokenIssuers {
    /// Issuers, by URL or name.
    #[serde(default)]
    pub issuers: BTreeMap<String, TokenIssuer>,
    /// Token verification keys, by key ID. Several issuers can use the same key ID.
    #[serde(default)]
    pub keys: BTreeMap<String, Vec<TokenKey>>,
    /// PEM-encoded CA certificates, by bundle name.
    #[serde(default)]
    pub ca_cert_bundles: BTreeMap<String, String>,
}

/// An issuer of user tokens.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TokenIssuer {
    /// Whether the service refreshes the issuer's keys periodically.
    #[serde(default)]
    pub auto_refresh: bool,
    /// Name of the CA bundle that authenticates the issuer's server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca_cert_bundle_name: Option<String>,
}

/// A key that verifies user tokens.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TokenKey {
    /// The issuer that the key belongs to.
    pub issuer: Option<String>,
    /// The `iss` claim that tokens signed with this key must have, if restricted.
    pub constraint: Option<String>,
    /// The PEM-encoded public key.
    pub public_key: Option<String>,
}

impl Service {
    /// Returns the certificate-authenticated users, sorted by ID (`GET /gov/service/users`).
    pub async fn users(&self) -> Result<Vec<User>> {
        let mut users: Vec<User> = self.get_governance("service/users").await?.list("/gov/service/users")?;
        users.sort_by(|a, b| a.id.cmp(&b.id));
        Ok(users)
    }

    /// Returns the public records that contain private keys (`GET /gov/service/private-keys`). The caller must be a
    /// member.
    pub async fn exposed_records(&self) -> Result<Vec<ExposedRecord>> {
        self.get_governance("service/private-keys").await?.list("/gov/service/private-keys")
    }

    /// Returns the nodes, sorted by ID (`GET /gov/service/nodes`).
    pub async fn nodes(&self) -> Result<Vec<NodeRecord>> {
        let mut nodes: Vec<NodeRecord> = self.get_governance("service/nodes").await?.list("/gov/service/nodes")?;
        nodes.sort_by(|a, b| a.id.cmp(&b.id));
        Ok(nodes)
    }

    /// Returns the SEV-SNP part of the join policy (`GET /gov/service/join-policy`).
    pub async fn snp_join_policy(&self) -> Result<SnpPolicy> {
        #[derive(Deserialize)]
        struct JoinPolicy {
            #[serde(default)]
            snp: SnpPolicy,
        }
        Ok(self.get_governance("service/join-policy").await?.json::<JoinPolicy>("the join policy")?.snp)
    }

    /// Returns the token issuers and their keys (`GET /gov/service/jwk`).
    pub async fn token_issuers(&self) -> Result<TokenIssuers> {
        self.get_governance("service/jwk").await?.json("/gov/service/jwk")
    }
}

#[derive(Deserialize)]
struct IssuerAudiencesResponse {
    #[serde(default)]
    issuers: BTreeMap<String, IssuerAudiences>,
}

#[derive(Deserialize)]
struct IssuerAudiences {
    #[serde(default)]
    audiences: Vec<String>,
}

impl Service {
    /// Returns the accepted audiences for each token issuer. A user token must be issued for one of them. An issuer
    /// with no audiences is unrestricted, so tokens that it issues for other services are accepted too.
    pub async fn token_audiences(&self) -> Result<BTreeMap<String, Vec<String>>> {
        let known: IssuerAudiencesResponse = self.get_governance("service/jwk").await?.json("/gov/service/jwk")?;
        Ok(known.issuers.into_iter().map(|(issuer, known)| (issuer, known.audiences)).collect())
    }
}

// Fetching the members that can vouch for a service's recovered successor.
