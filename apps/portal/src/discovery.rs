//! Fetches the identity provider's endpoints and signing keys (OpenID Connect Discovery 1.0). Both are cached for an
//! hour, and refreshed early when a token uses an unknown key.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use jsonwebtoken::jwk::Jwk;
use parking_lot::Mutex;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;

use crate::{
    config::ProviderSettings,
    http_client::{HttpClient, ProviderError, ProviderResult, verification_error},
};

/// How long the provider's endpoints and keys are cached.
const MAX_AGE: Duration = Duration::from_secs(3600);
/// Minimum delay before retrying a failed discovery request.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// The fields that the portal uses from the discovery document (OpenID Connect Discovery 1.0, section 3).
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct ProviderMetadata {
    pub(crate) issuer: String,
    pub(crate) authorization_endpoint: String,
    pub(crate) token_endpoint: String,
    pub(crate) userinfo_endpoint: Option<String>,
    jwks_uri: String,
    pub(crate) end_session_endpoint: Option<String>,
    /// The token revocation endpoint (RFC 8414, section 2).
    pub(crate) revocation_endpoint: Option<String>,
    #[serde(default)]
    token_endpoint_auth_methods_supported: Vec<String>,
    #[serde(default)]
    pub(crate) authorization_response_iss_parameter_supported: bool,
}

impl ProviderMetadata {
    /// Returns whether the client secret must be sent in the request body rather than the `Authorization` header.
    pub(crate) fn takes_secret_in_form(&self) -> bool {
        let methods = &self.token_endpoint_auth_methods_supported;
        let supports = |name: &str| methods.iter().any(|method| method == name);
        supports("client_secret_post") && !supports("client_secret_basic")
    }
}

/// The identity provider's metadata and signing keys, with the time they were fetched.
#[derive(Debug)]
pub(crate) struct ProviderDescription {
    at: Instant,
    pub(crate) metadata: ProviderMetadata,
    pub(crate) keys: Vec<Jwk>,
}

#[derive(Debug)]
pub(crate) struct DiscoveryCache {
    issuer: String,
    url: String,
    http: HttpClient,
    known: Mutex<Option<Arc<ProviderDescription>>>,
    /// The time and error of the last fetch, if it failed. The lock is held while fetching, so only one caller fetches
    /// at a time.
    failed: tokio::sync::Mutex<Option<(Instant, ProviderError)>>,
}

impl DiscoveryCache {
    pub(crate) fn new(settings: &ProviderSettings, http: HttpClient) -> Self {
        let issuer = settings.issuer.clone();
        let usual = || format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        Self {
            url: settings.discovery_url.clone().unwrap_or_else(usual),
            issuer,
            http,
            known: Mutex::default(),
            failed: tokio::sync::Mutex::default(),
        }
    }

    /// Returns the cached metadata and keys without contacting the provider.
    pub(crate) fn cached(&self) -> Option<Arc<ProviderDescription>> {
        self.known.lock().clone()
    }

    /// Returns the provider's metadata and keys, refreshing them if they are stale. Falls back to the cached copy if
    /// the provider is unavailable.
    pub(crate) async fn get_or_fetch(&self) -> ProviderResult<Arc<ProviderDescription>> {
        let kept = self.cached();
        if let Some(known) = kept.as_ref().filter(|known| known.at.elapsed() < MAX_AGE) {
            return Ok(known.clone());
        }
        match (self.refresh_if_older_than(MAX_AGE).await, kept) {
            (Err(ProviderError::Unanswered(_)), Some(kept)) => Ok(kept),
            (known, _) => known,
        }
    }

    /// Fetches the provider's metadata and keys unless the cached copy is newer than `age`. Concurrent callers share
    /// one fetch, and callers shortly after a failure receive its error.
    pub(crate) async fn refresh_if_older_than(&self, age: Duration) -> ProviderResult<Arc<ProviderDescription>> {
        let mut failed = self.failed.lock().await;
        if let Some(known) = self.cached().filter(|known| known.at.elapsed() < age) {
            return Ok(known);
        }
        if let Some((_, why)) = failed.as_ref().filter(|(at, _)| at.elapsed() < RETRY_DELAY) {
            return Err(why.clone());
        }
        let read = self.fetch().await;
        *failed = read.as_ref().err().map(|why| {
            tracing::warn!(%why, "failed to fetch the identity provider's discovery document");
            (Instant::now(), why.clone())
        });
        let known = Arc::new(read?);
        *self.known.lock() = Some(known.clone());
        Ok(known)
    }

    async fn fetch(&self) -> ProviderResult<ProviderDescription> {
        let url = &self.url;
        let metadata: ProviderMetadata = self.fetch_json(url).await?;
        if metadata.issuer != self.issuer {
            return Err(verification_error(format!(
                "{url} reports a different issuer: if that issuer is correct, set provider.issuer to {:?}",
                metadata.issuer
            )));
        }
        let set: Value = self.fetch_json(&metadata.jwks_uri).await?;
        let keys = set.get("keys").and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
        if signs_only_with_es512(keys) {
            return Err(ProviderError::Settings(
                "the identity provider signs with ES512, which the portal cannot verify. Select RS256 or ES256 there"
                    .into(),
            ));
        }
        // Skip keys of unsupported types, which are meant for other clients.
        let keys = keys.iter().filter_map(|key| serde_json::from_value(key.clone()).ok());
        Ok(ProviderDescription { at: Instant::now(), keys: keys.collect(), metadata })
    }

    async fn fetch_json<T: DeserializeOwned>(&self, url: &str) -> ProviderResult<T> {
        let (status, body) = self.http.get(url, None).await?;
        if status != 200 {
            return Err(ProviderError::Unanswered(format!("{url}: status {status}")));
        }
        serde_json::from_slice(&body).map_err(|why| ProviderError::Unanswered(format!("{url}: {why}")))
    }
}

/// Returns whether every signing key is on the curve of ES512, which `jsonwebtoken` does not implement.
fn signs_only_with_es512(keys: &[Value]) -> bool {
    let has = |key: &Value, field: &str, value: &str| key.get(field).is_some_and(|found| found == value);
    let mut signing = keys.iter().filter(|key| !has(key, "use", "enc")).peekable();
    signing.peek().is_some() && signing.all(|key| has(key, "crv", "P-521"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::signs_only_with_es512;

    #[test]
    fn d197_provider_is_refused_if_it_can_sign_only_with_es512() {
        let p521 = json!({"kty": "EC", "crv": "P-521"});
        let rsa = |purpose: &str| json!({"kty": "RSA", "use": purpose});
        assert!(signs_only_with_es512(&[p521.clone(), rsa("enc")]));
        assert!(!signs_only_with_es512(&[p521, rsa("sig")]));
        assert!(!signs_only_with_es512(&[]));
    }
}
