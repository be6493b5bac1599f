//! Requests ID tokens for relying parties.

use std::time::Duration;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use serde::Deserialize;

use super::{TokenRequest, unix_time};
use crate::{CleanRoom, Committed, Result, Secret, SidecarError, path::query};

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
    /// Returns [`SidecarError::Input`] if this client is not bound to a contract.
    pub fn token_for(&self, audience: &str) -> Result<TokenRequest> {
        let contract = self.contract_id()?;
        Ok(TokenRequest { subject: contract.clone(), tenant_id: contract, audience: audience.to_owned(), issuer: None })
    }

    /// Requests an ID token with the given options.
    ///
    /// # Errors
    /// See [`Self::secret`]. Returns [`SidecarError::Answer`] if the service's software version does not support the
    /// requested algorithm.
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
        let token = self.unwrap(&self.send_counted(&item, path, body, lifetime / 4).await?)?;
        match options.algorithm {
            Some(algorithm) => check_algorithm(algorithm, token.value.as_text()?).map(|()| token),
            None => Ok(token),
        }
    }
}

/// Checks that a token uses the requested algorithm. An older service ignores the `alg` parameter, and the relying
/// party would then reject the token without explanation.
fn check_algorithm(wanted: TokenAlgorithm, token: &str) -> Result<()> {
    #[derive(Deserialize)]
    struct TokenHeader {
        alg: String,
    }
    let header = token.split('.').next().and_then(|part| URL_SAFE_NO_PAD.decode(part).ok());
    let header = header.and_then(|header| serde_json::from_slice::<TokenHeader>(&header).ok());
    let header = header.ok_or_else(|| SidecarError::invalid_response("the decrypted value is not a token"))?;
    if header.alg == wanted.name() {
        return Ok(());
    }
    let found = header.alg;
    let wanted = wanted.name();
    Err(SidecarError::invalid_response(format!(
        "the token is signed with {found}, because the service's cgs version does not support {wanted}"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_with_wrong_algorithm_is_rejected() {
        let token = |header: &str| format!("{}.e30.AA", URL_SAFE_NO_PAD.encode(header));
        let check = |header: &str| check_algorithm(TokenAlgorithm::Rs256, &token(header));
        check(r#"{"alg":"RS256","kid":"k"}"#).unwrap();
        assert!(
            check(r#"{"alg":"PS256"}"#)
                .unwrap_err()
                .to_string()
                .contains("PS256, because the service's cgs version does not support RS256")
        );
        for invalid in ["", "{}", "alg"] {
            assert!(check(invalid).unwrap_err().to_string().contains("not a token"), "{invalid}");
        }
    }
}
