//! Obtains attestation tokens from Intel Trust Authority, which appraises a TDX guest's quote.

use attestation::{ParsedEvidence, VerifierToken, report_data_of};
use base64::prelude::*;
use crypto::Curve;
use reqwest::header::HeaderValue;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{
    EvidenceError, Obtaining, Result, Source,
    http::{Http, REQUEST_TIMEOUT},
    intel::Quotes,
};

/// The header that carries the customer's API key.
const API_KEY_HEADER: &str = "x-api-key";

/// An evidence source that submits a TDX guest's quote to Intel Trust Authority.
///
/// The URLs and the API key are configured in the same way as for Intel's own clients. **This source has not been
/// tested against Intel's service.**
#[derive(Debug)]
pub struct TrustAuthority {
    http: Http,
    quotes: Box<dyn Quotes>,
    /// Base URL of the API that appraises quotes.
    api: String,
    /// Base URL of the portal that publishes the token signing keys.
    portal: String,
    key: HeaderValue,
}

/// A nonce signed by Intel. All fields are base64-encoded.
#[derive(Debug, Serialize, Deserialize)]
struct Nonce {
    val: String,
    iat: String,
    signature: String,
}

#[derive(Deserialize)]
struct AppraisalResponse {
    token: String,
}

impl TrustAuthority {
    /// The default URL of Intel's appraisal API.
    pub const DEFAULT_API: &str = "https://api.trustauthority.intel.com";
    /// The default URL at which Intel publishes the token signing keys.
    pub const DEFAULT_PORTAL: &str = "https://portal.trustauthority.intel.com";

    /// Creates a source from the appraisal API's URL, the portal URL for token signing keys, and the customer's API
    /// key.
    ///
    /// # Errors
    /// Returns [`EvidenceError::Malformed`] if `key` is not a valid header value, or [`EvidenceError::Unreachable`] if
    /// the HTTP client cannot be created.
    pub fn at(quotes: Box<dyn Quotes>, api: &str, portal: &str, key: &str) -> Result<Self> {
        let mut key =
            HeaderValue::from_str(key).map_err(|why| EvidenceError::malformed("TRUSTAUTHORITY_API_KEY", why))?;
        key.set_sensitive(true);
        Ok(Self {
            http: Http::new(REQUEST_TIMEOUT)?.with_retries(),
            quotes,
            api: api.trim_end_matches('/').to_owned(),
            portal: portal.trim_end_matches('/').to_owned(),
            key,
        })
    }

    /// Creates a source if `TRUSTAUTHORITY_API_KEY` is set, and otherwise returns `None` without calling `quotes`. The
    /// URLs come from `TRUSTAUTHORITY_API_URL` and `TRUSTAUTHORITY_BASE_URL`, and default to Intel's public service.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::at`].
    pub fn of_environment<Q: Quotes + 'static>(quotes: impl FnOnce() -> Result<Q>) -> Result<Option<Self>> {
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        let Some(key) = variable("TRUSTAUTHORITY_API_KEY") else {
            return Ok(None);
        };
        let api = variable("TRUSTAUTHORITY_API_URL");
        let portal = variable("TRUSTAUTHORITY_BASE_URL");
        let api = api.as_deref().unwrap_or(Self::DEFAULT_API);
        let portal = portal.as_deref().unwrap_or(Self::DEFAULT_PORTAL);
        Self::at(Box::new(quotes()?), api, portal, &key).map(Some)
    }

    async fn token(&self, report_data: [u8; 64]) -> Result<VerifierToken> {
        let url = format!("{}/appraisal/v2/nonce", self.api);
        let nonce: Nonce = self.call_api(&url, None).await?;
        let decode = |text: &str| BASE64_STANDARD.decode(text).map_err(|why| EvidenceError::malformed(&url, why));
        // The quote's report data is a SHA-512 digest of Intel's nonce and the caller's `report_data`. Intel's token
        // then includes the caller's `report_data`.
        let bound = [decode(&nonce.val)?, decode(&nonce.iat)?, report_data.to_vec()].concat();
        let digest = Curve::P521.hash(&bound);
        let digest = <[u8; 64]>::try_from(digest)
            .map_err(|_| EvidenceError::malformed(&url, "failed to compute the SHA-512 digest"))?;
        let quote = self.quotes.quote(digest).await?;
        let evidence = json!({
            "quote": BASE64_STANDARD.encode(quote), "runtime_data": BASE64_STANDARD.encode(report_data), "verifier_nonce": nonce,
        });
        let url = format!("{}/appraisal/v2/attest", self.api);
        let appraised: AppraisalResponse = self.call_api(&url, Some(&json!({ "tdx": evidence }))).await?;
        let url = format!("{}/certs", self.portal);
        let keys = self.http.get(&url, &[("accept", "application/json")]).await?;
        let keys: Value = serde_json::from_slice(&keys).map_err(|why| EvidenceError::malformed(&url, why))?;
        Ok(VerifierToken::new(appraised.token, Some(keys)))
    }

    async fn call_api<T: for<'a> Deserialize<'a>>(&self, url: &str, body: Option<&Value>) -> Result<T> {
        let answer = self.http.send_with_api_key(url, (API_KEY_HEADER, &self.key), body).await?;
        serde_json::from_slice(&answer).map_err(|why| EvidenceError::malformed(url, why))
    }
}

impl Source for TrustAuthority {
    fn evidence<'a>(&'a self, public_key_pem: &'a [u8], nonce: Option<&'a [u8; 32]>) -> Obtaining<'a> {
        Box::pin(async move {
            let token = self.token(report_data_of(public_key_pem, nonce)).await?;
            Ok(Box::new(token) as Box<dyn ParsedEvidence>)
        })
    }
}
