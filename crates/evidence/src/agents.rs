//! Agents that run beside a clean room and ask the hardware for it.

mod guest_components;

use std::time::Duration;

use attestation::{Document, Platform, quote_nonce_of, report_data_of};
use base64::prelude::*;
use crypto::sha256;
use serde_json::{Value, json};
use strict_input::json::from_unique_json;

use crate::{
    EvidenceError, Obtaining, Result, Source,
    http::{self, Http},
};
pub use guest_components::KataAgent;

/// The text whose digest is the nonce of quotes that bind no nonce of the service, as the reference has it.
const NONCE: &[u8] = b"azure-cleanroom";

/// The agent of a container: `POST /attest/combined`.
#[derive(Debug, Clone)]
pub struct SkrAgent(Agent);

/// The agent of a virtual machine: `POST /snp/attest`.
#[derive(Debug, Clone)]
pub struct CvmAgent(Agent);

/// Where an agent listens, and how it is asked.
#[derive(Debug, Clone)]
struct Agent {
    http: Http,
    url: String,
}

impl SkrAgent {
    /// The default address of the agent.
    pub const DEFAULT_URL: &str = "http://localhost:8284";

    /// Creates a source for the agent at a URL without a path, with a timeout of 30 seconds.
    ///
    /// # Errors
    /// [`EvidenceError::Unreachable`] if the HTTP client cannot be created.
    pub fn at(url: &str) -> Result<Self> {
        Self::within(url, http::REQUEST_TIMEOUT)
    }

    /// As [`Self::at`], with another timeout.
    ///
    /// # Errors
    /// As [`Self::at`].
    pub fn within(url: &str, limit: Duration) -> Result<Self> {
        Agent::new(url, "/attest/combined", limit).map(Self)
    }
}

impl CvmAgent {
    /// The default address of the agent.
    pub const DEFAULT_URL: &str = "http://localhost:8900";

    /// Creates a source for the agent at a URL without a path, with a timeout of 30 seconds.
    ///
    /// # Errors
    /// [`EvidenceError::Unreachable`] if the HTTP client cannot be created.
    pub fn at(url: &str) -> Result<Self> {
        Self::within(url, http::REQUEST_TIMEOUT)
    }

    /// As [`Self::at`], with another timeout.
    ///
    /// # Errors
    /// As [`Self::at`].
    pub fn within(url: &str, limit: Duration) -> Result<Self> {
        Agent::new(url, "/snp/attest", limit).map(Self)
    }
}

impl Source for SkrAgent {
    /// The agent sets the report data to the digest of the key, padded with zeros, so a nonce cannot be bound.
    fn evidence<'a>(&'a self, public_key_pem: &'a [u8], nonce: Option<&'a [u8; 32]>) -> Obtaining<'a> {
        let request = json!({"runtime_data": BASE64_STANDARD.encode(public_key_pem)});
        Box::pin(async move {
            if nonce.is_some() {
                let why = "the attestation agent can only include the key's digest in the report";
                return Err(EvidenceError::NoNonce {
                    place: self.0.url.clone(),
                    why,
                });
            }
            self.0.ask(Platform::SnpCaci, &request).await
        })
    }
}

impl Source for CvmAgent {
    fn evidence<'a>(&'a self, public_key_pem: &'a [u8], nonce: Option<&'a [u8; 32]>) -> Obtaining<'a> {
        let report_data = report_data_of(public_key_pem, nonce);
        let quoted = nonce.map_or_else(|| sha256(NONCE), |_| quote_nonce_of(&report_data));
        let request =
            json!({"nonce": BASE64_STANDARD.encode(quoted), "reportData": BASE64_STANDARD.encode(report_data)});
        Box::pin(async move { self.0.ask(Platform::SnpCvm, &request).await })
    }
}

impl Agent {
    fn new(url: &str, path: &str, limit: Duration) -> Result<Self> {
        Ok(Self {
            http: Http::beside(limit)?,
            url: format!("{}{path}", url.trim_end_matches('/')),
        })
    }

    async fn ask(&self, platform: Platform, request: &Value) -> Result<Document> {
        let answer = self.http.post(&self.url, Some(request)).await?;
        let json = from_unique_json(&answer).map_err(|why| EvidenceError::malformed(&self.url, why))?;
        Document::of_platform(platform, json).map_err(|why| EvidenceError::malformed(&self.url, why))
    }
}
