//! Requests ID tokens for relying parties.

use std::time::Duration;

use super::{TokenRequest, unix_time};
use crate::{CleanRoom, Committed, Result, Secret, path::query};

const DEFAULT_TOKEN_LIFETIME: Duration = Duration::from_secs(5 * 60);

/// The signature algorithm of an ID token (RFC 7518).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum TokenAlgorithm {
    /// RSASSA-PSS with SHA-256.
    Ps256,
    /// RSASSA-PKCS1-v1_5 with SHA-256. This is the only one of these algorithms that AWS and Google accept, and it is
    /// the Kubernetes default.
    Rs256,
}

impl TokenAlgorithm {
    /// Returns `PS256` or `RS256`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ps256 => "PS256",
            Self::Rs256 => "RS256",
        }
    }
}

/// Options for an ID token, other than its claims.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct TokenOptions {
    algorithm: Option<TokenAlgorithm>,
    lifetime: Option<Duration>,
}

impl TokenOptions {
    /// Selects the signature algorithm. Defaults to the algorithm that the members have accepted.
    #[must_use]
    pub fn signed_with(self, algorithm: TokenAlgorithm) -> Self {
        Self { algorithm: Some(algorithm), ..self }
    }

    /// Sets the token's lifetime. The default is five minutes, and the maximum is one hour unless the members have
    /// changed it.
    #[must_use]
    pub fn valid_for(self, lifetime: Duration) -> Self {
        Self { lifetime: Some(lifetime), ..self }
    }
}

impl CleanRoom {
    /// Returns the default token request for `audience`, with the contract as the subject and the issuer that the
    /// members have accepted.
    ///
    /// # Errors
    /// Returns [`SidecarError::Input`](crate::SidecarError::Input) if this client is not bound to a contract.
    pub fn token_for(&self, audience: &str) -> Result<TokenRequest> {
        let contract = self.contract_id()?;
        Ok(TokenRequest { subject: contract.clone(), tenant_id: contract, audience: audience.to_owned(), issuer: None })
    }

    /// Requests an ID token with the given options.
    ///
    /// # Errors
    /// See [`Self::secret`].
    pub async fn token_with(&self, wanted: &TokenRequest, options: &TokenOptions) -> Result<Committed<Secret>> {
        let now = unix_time().as_secs();
        let lifetime = options.lifetime.unwrap_or(DEFAULT_TOKEN_LIFETIME);
        let until = now.saturating_add(lifetime.as_secs());
        let now = now.to_string();
        let until = until.to_string();
        let id = hex::encode(crypto::random_bytes::<16>()?);
        let mut asked = vec![("nbf", now.as_str()), ("exp", &until), ("iat", &now), ("jti", &id)];
        asked.extend([("sub", wanted.subject.as_str()), ("tid", &wanted.tenant_id), ("aud", &wanted.audience)]);
        asked.extend(wanted.issuer.as_deref().map(|issuer| ("iss", issuer)));
        asked.extend(options.algorithm.map(|algorithm| ("alg", algorithm.name())));
        // Retrying a token request that got no response resends its original timestamps, so the token has less time
        // left. Reuse such a request only during the first quarter of the token's lifetime.
        let path = self.path(&format!("oauth/token{}", query(&asked)?))?;
        let body = self.credentials.body_with_key().await?;
        let item = format!("{} {wanted:?} {options:?}", self.path("oauth/token")?);
        self.unwrap(&self.send_counted(&item, path, body, lifetime / 4).await?)
    }
}
