//! Clients for attestation agents, which run alongside a clean room and obtain evidence from the hardware on its
//! behalf.

mod guest_components;

use std::time::Duration;

use attestation::{ParsedEvidence, Platform, quote_nonce_of, report_data_of};
use base64::prelude::*;
use crypto::sha256;
use serde_json::{Value, json};
use strict_input::json::from_unique_json;

use crate::{
    EvidenceError, Obtaining, Result, Source,
    http::{self, Http},
};
pub use guest_components::KataAgent;

/// The string whose digest is sent to a confidential VM's agent as the quote nonce when the service has not supplied a
/// nonce. Azure CGS uses the same string.
const DEFAULT_NONCE_INPUT: &[u8] = b"azure-cleanroom";

/// A client for the attestation agent in a confidential container group (`POST /attest/combined`).
#[derive(Debug, Clone)]
pub struct SkrAgent(Agent);

/// A client for the attestation agent in a confidential VM (`POST /snp/attest`).
#[derive(Debug, Clone)]
pub struct CvmAgent(Agent);

/// An attestation agent's URL and the HTTP client used to call it.
#[derive(Debug, Clone)]
struct Agent {
    http: Http,
    url: String,
}

impl SkrAgent {
    /// The agent's default URL.
    pub const DEFAULT_URL: &str = "http://localhost:8284";

    /// Creates an evidence source for the agent at `url`, which must not include a path. Requests time out after 30
    /// seconds.
    ///
    /// # Errors
    /// Returns [`EvidenceError::Unreachable`] if the HTTP client cannot be created.
    pub fn at(url: &str) -> Result<Self> {
        Self::within(url, http::REQUEST_TIMEOUT)
    }

    /// Like [`Self::at`], but with a custom timeout.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::at`].
    pub fn within(url: &str, limit: Duration) -> Result<Self> {
        Agent::new(url, "/attest/combined", limit).map(Self)
    }
}

impl CvmAgent {
    /// The agent's default URL.
    pub const DEFAULT_URL: &str = "http://localhost:8900";

    /// Creates an evidence source for the agent at `url`, which must not include a path. Requests time out after 30
    /// seconds.
    ///
    /// # Errors
    /// Returns [`EvidenceError::Unreachable`] if the HTTP client cannot be created.
    pub fn at(url: &str) -> Result<Self> {
        Self::within(url, http::REQUEST_TIMEOUT)
    }

    /// Like [`Self::at`], but with a custom timeout.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::at`].
    pub fn within(url: &str, limit: Duration) -> Result<Self> {
        Agent::new(url, "/snp/attest", limit).map(Self)
    }
}

impl Source for SkrAgent {
    /// Obtains evidence that binds the public key. Fails if a nonce is given, because the container's attestation agent
    /// always sets the report data to the key's digest padded with zeros.
    fn evidence<'a>(&'a self, public_key_pem: &'a [u8], nonce: Option<&'a [u8; 32]>) -> Obtaining<'a> {
        let request = json!({"runtime_data": BASE64_STANDARD.encode(public_key_pem)});
        Box::pin(async move {
            if nonce.is_some() {
                let why = "the attestation agent can only include the key's digest in the report";
                return Err(EvidenceError::NoNonce { place: self.0.url.clone(), why });
            }
            self.0.request_evidence(Platform::SnpCaci, &request).await
        })
    }
}

impl Source for CvmAgent {
    fn evidence<'a>(&'a self, public_key_pem: &'a [u8], nonce: Option<&'a [u8; 32]>) -> Obtaining<'a> {
        let report_data = report_data_of(public_key_pem, nonce);
        let quoted = nonce.map_or_else(|| sha256(DEFAULT_NONCE_INPUT), |_| quote_nonce_of(&report_data));
        let request =
            json!({"nonce": BASE64_STANDARD.encode(quoted), "reportData": BASE64_STANDARD.encode(report_data)});
        Box::pin(async move { self.0.request_evidence(Platform::SnpCvm, &request).await })
    }
}

impl Agent {
    fn new(url: &str, path: &str, limit: Duration) -> Result<Self> {
        Ok(Self { http: Http::beside(limit)?, url: format!("{}{path}", url.trim_end_matches('/')) })
    }

    async fn request_evidence(&self, platform: Platform, request: &Value) -> Result<Box<dyn ParsedEvidence>> {
        let answer = self.http.post(&self.url, Some(request)).await?;
        let json = from_unique_json(&answer).map_err(|why| EvidenceError::malformed(&self.url, why))?;
        platform.kind().parse(json).map_err(|why| EvidenceError::malformed(&self.url, why))
    }
}
