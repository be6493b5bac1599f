//! Fetches evidence in Kata guests from the REST API of the Confidential Containers guest components (`GET
//! /aa/evidence`).

use std::{sync::Arc, time::Duration};

use attestation::{any_from_guest_components, report_data_of};
use base64::prelude::*;
use serde_json::Value;
use strict_input::json::from_unique_json;

use crate::{EvidenceError, IntelService, Obtaining, Result, Source, http::Http};

/// Timeout for the Kata evidence endpoint, which itself waits up to 50 seconds for slow hardware.
const GUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// A client for the attestation agent in a Kata guest on SEV-SNP. The certificates in its evidence may be incomplete or
/// missing.
///
/// The same agent runs on Intel TDX, in Azure's TDX VMs and in AWS Nitro Enclaves.
#[derive(Debug, Clone)]
pub struct KataAgent {
    pub(super) http: Http,
    pub(super) url: String,
    /// Provides the collateral for TDX quotes.
    intel: Arc<IntelService>,
}

impl KataAgent {
    /// The agent's default URL.
    pub const DEFAULT_URL: &str = "http://127.0.0.1:8006";

    /// Creates an evidence source for the agent at `url`, which must not include a path. Requests time out after one
    /// minute.
    ///
    /// # Errors
    /// Returns [`EvidenceError::Unreachable`] if the HTTP client cannot be created.
    pub fn at(url: &str) -> Result<Self> {
        Self::within(url, GUEST_TIMEOUT)
    }

    /// Like [`Self::at`], but with a custom timeout.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::at`].
    pub fn within(url: &str, limit: Duration) -> Result<Self> {
        Ok(Self {
            http: Http::beside(limit)?,
            url: format!("{}/aa/evidence", url.trim_end_matches('/')),
            intel: Arc::new(IntelService::of_environment()?),
        })
    }

    /// Fetches TDX quote collateral from `service` instead of [`IntelService::of_environment`].
    #[must_use]
    pub fn with_intel(self, service: IntelService) -> Self {
        let intel = Arc::new(service);
        Self { intel, ..self }
    }

    pub(super) async fn request_evidence(&self, report_data: [u8; 64]) -> Result<Value> {
        let data = BASE64_URL_SAFE_NO_PAD.encode(report_data);
        let answer = self.http.get(&format!("{}?runtime_data={data}&encoding=base64", self.url), &[]).await;
        let answer = answer.map_err(|why| self.explain(why))?;
        from_unique_json(&answer)
            .map_err(|why| EvidenceError::malformed(&self.url, format!("invalid evidence from the guest: {why}")))
    }

    /// Replaces known error responses from the evidence endpoint with advice on how to fix them.
    ///
    /// A 404 means that the guest was started without the evidence API. Older guest versions accept only text as
    /// runtime data, so they cannot bind a key digest. They either respond with 405, or treat the 86 base64 characters
    /// as the 64-byte data and respond with 500.
    fn explain(&self, why: EvidenceError) -> EvidenceError {
        match why {
            EvidenceError::Refused { status: 404, said, .. } => {
                let why = format!(
                    "the server responded with 404 ({said}). The guest only provides evidence if its kernel command \
                     line includes agent.guest_components_rest_api=all. Add this to the pod's \
                     io.katacontainers.config.hypervisor.kernel_params annotation and to the measured command line"
                );
                EvidenceError::malformed(&self.url, why)
            }
            EvidenceError::Refused { status, said, .. }
                if status == 405 || (status == 500 && said.contains("64 bytes")) =>
            {
                let why = format!(
                    "the server responded with {status} ({said}) because it does not accept binary data. Use a guest \
                     image that supports encoding=base64 (Kata 4.0.0 or guest components 0.21.0, or later)"
                );
                EvidenceError::malformed(&self.url, why)
            }
            other => other,
        }
    }
}

impl Source for KataAgent {
    fn evidence<'a>(&'a self, public_key_pem: &'a [u8], nonce: Option<&'a [u8; 32]>) -> Obtaining<'a> {
        let report_data = report_data_of(public_key_pem, nonce);
        Box::pin(async move {
            let answer = self.request_evidence(report_data).await?;
            let odd = |why: attestation::Rejection| {
                EvidenceError::malformed(&self.url, format!("invalid evidence from the guest: {}", why.found))
            };
            let mut evidence = any_from_guest_components(answer, Some(&report_data)).map_err(odd)?;
            if let Some(quote) = evidence.quote_without_collateral() {
                let collateral = self.intel.collateral(quote).await?;
                evidence.add_collateral(collateral);
            }
            Ok(evidence)
        })
    }
}
