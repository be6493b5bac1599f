//! Discovers the service certificate from a node, authenticating it by the node's attestation evidence.

use std::time::Duration;

use attestation::{Caci, Claims, Platform, Trail, Verifier, policy::Policy, uvm};
use base64::prelude::*;
use connection::ClientError;
use crypto::Certificate;
use evidence::{EvidenceError, Http};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::{Result, SidecarError};

const TIMEOUT: Duration = Duration::from_secs(30);
/// Host data (policy digests) of the container policies that allow any workload. A node without attestation evidence is
/// accepted only if the expected host data is one of these values.
const ALLOW_ALL: [&str; 2] = [
    "73973b78d70cc68353426de188db5dfc57e5b766e399935fb73a61127ea26d20",
    "7ec5120f0f497e22b18e59ed702ed82e2732562245c9a944f54cd41db4f491af",
];

/// Settings for discovering the service certificate: the endpoint that returns it, and what the node's evidence must
/// show.
///
/// The evidence identifies software rather than a consortium, so the endpoint's host can substitute its own service.
/// Prefer [`Trust::Certificate`](crate::Trust::Certificate).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Discovery {
    /// URL of the discovery endpoint. Any query string is removed before the request is sent.
    pub url: String,
    /// The expected host data of the node's container, as 64 hex digits. It identifies the node's software.
    pub host_data: String,
    /// The expected constitution and application digests, or `None` to accept any.
    pub digests: Option<Digests>,
}

/// The digests that identify a service's code, each written as `sha256:` followed by hex digits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Digests {
    /// Digest of the constitution.
    pub constitution: String,
    /// Digest of the application.
    pub application: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct DiscoveryResponse {
    report: Option<Value>,
    report_data_payload: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Payload {
    service_cert: String,
    #[serde(default)]
    constitution_digest: String,
    #[serde(default, rename = "jsappBundleDigest")]
    application_digest: String,
}

impl Discovery {
    /// Returns the settings in the format of the `ccr-governance` sidecar.
    pub(crate) fn to_json(&self) -> Value {
        json!({
            "certificateDiscoveryEndpoint": self.url,
            "hostData": [self.host_data],
            "skipDigestCheck": self.digests.is_none(),
            "constitutionDigest": self.digests.as_ref().map(|digests| &digests.constitution),
            "jsAppBundleDigest": self.digests.as_ref().map(|digests| &digests.application),
        })
    }

    /// Fetches the service certificate and verifies the node's evidence for it.
    ///
    /// # Errors
    /// Returns [`SidecarError::Discovery`] if the evidence is rejected, or a connection error.
    pub async fn certificate(&self) -> Result<Certificate> {
        self.certificate_among(std::slice::from_ref(&self.host_data)).await
    }

    /// Like [`Self::certificate`], but accepts any of the given host data values instead of [`Self::host_data`]. This
    /// can be used to allow several versions of the node software.
    ///
    /// # Errors
    /// See [`Self::certificate`].
    pub async fn certificate_among(&self, host_data: &[String]) -> Result<Certificate> {
        let url = self.url.split('?').next().unwrap_or_default();
        let failed = |why: String| SidecarError::Discovery { url: url.to_owned(), why };
        let answer = Http::trusting_anybody(TIMEOUT)?.get(url, &[]).await.map_err(|why| match why {
            EvidenceError::Unreachable { url, why } => ClientError::Unreachable { url, why }.into(),
            why @ EvidenceError::Slow { .. } => {
                ClientError::Unreachable { url: url.to_owned(), why: why.to_string() }.into()
            }
            why => failed(why.to_string()),
        })?;
        let certificate = self.check(&answer, host_data).map_err(failed)?;
        tracing::warn!(
            "certificate discovery cannot tell your service from another one that runs the same software, and accepts \
             AMD Milan evidence, which can be forged. Configure the service certificate instead"
        );
        Ok(certificate)
    }

    fn check(&self, answer: &[u8], host_data: &[String]) -> Result<Certificate, String> {
        let answer: DiscoveryResponse =
            serde_json::from_slice(answer).map_err(|why| format!("invalid response: {why}"))?;
        let payload =
            BASE64_STANDARD.decode(&answer.report_data_payload).map_err(|why| format!("invalid payload: {why}"))?;
        match answer.report {
            Some(report) => check_report(report, &payload, host_data)?,
            None if matches!(host_data, [one] if ALLOW_ALL.contains(&one.as_str())) => {
                tracing::warn!(
                    "accepting a node without evidence, because the expected host data identifies an allow-all policy"
                );
            }
            None => return Err("the node did not present any evidence".into()),
        }
        let payload: Payload = serde_json::from_slice(&payload).map_err(|why| format!("invalid payload: {why}"))?;
        if let Some(digests) = &self.digests {
            compare("constitution", &digests.constitution, &payload.constitution_digest)?;
            compare("application", &digests.application, &payload.application_digest)?;
        }
        Certificate::from_pem(&payload.service_cert).map_err(|why| why.to_string())
    }
}

/// Checks that the attestation report comes from the expected software and binds `payload`.
fn check_report(report: Value, payload: &[u8], host_data: &[String]) -> Result<(), String> {
    let document = Platform::SnpCaci.kind().parse(report).map_err(|why| why.to_string())?;
    let document: Caci = document.downcast().ok_or("the report is not the evidence of a container alone")?;
    let proven = Verifier::new(1).verify(&document, &mut Trail::new()).map_err(|why| why.to_string())?;
    check_claims(&proven.claims, host_data)?;
    // The attestation report binds the payload in the same way as a public key: its report data holds the payload's
    // SHA-256 digest.
    proven.bound.check_key(payload).map_err(|why| why.to_string())
}

/// Checks the node's claims. Host data is meaningful only in a utility VM with a known endorsement, because on any
/// other machine the host can choose it freely.
fn check_claims(claims: &Claims, host_data: &[String]) -> Result<(), String> {
    let wanted = json!({
        "x-ms-sevsnpvm-hostdata": host_data,
        "x-ms-sevsnpvm-is-debuggable": [false],
        "uvm_endorsements-did": [uvm::AZURE_ISSUER],
        "uvm_endorsements-feed": [uvm::AZURE_FEED],
    });
    for (name, value) in wanted.as_object().into_iter().flatten() {
        let one = serde_json::Map::from_iter([(name.clone(), value.clone())]);
        if !Policy::from_json(&one).is_ok_and(|policy| policy.is_met(claims)) {
            let found = claims.get(name).map_or_else(|| "missing".to_owned(), Value::to_string);
            return Err(format!("{name} is {found}, expected {value}"));
        }
    }
    Ok(())
}

fn compare(what: &str, wanted: &str, found: &str) -> Result<(), String> {
    if wanted == found { Ok(()) } else { Err(format!("the {what} digest is {found:?}, expected {wanted:?}")) }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use crypto::{
        Curve, SigningKey,
        issue::{Validity, self_signed},
    };

    use super::*;

    fn discovery(host_data: &str) -> Discovery {
        Discovery { url: "https://node".into(), host_data: host_data.into(), digests: None }
    }

    /// Returns genuine evidence and the payload that it binds. The payload is a public key rather than a certificate,
    /// so discovery verifies the report but then fails to parse the payload.
    fn genuine_evidence() -> (Value, String) {
        let data = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../tests/data/attestation/caci/encryption");
        let canned: Value = serde_json::from_slice(&std::fs::read(data.join("attestation.json")).unwrap()).unwrap();
        (canned["report"]["snpCACI"].clone(), canned["publicKey"].as_str().unwrap().to_owned())
    }

    fn response_body(report: &Value, payload: &str) -> Vec<u8> {
        json!({"platform": "snp", "report": report, "reportDataPayload": BASE64_STANDARD.encode(payload)})
            .to_string()
            .into()
    }

    #[test]
    fn discovery_requires_expected_host_data_and_bound_payload() {
        let (report, bound) = genuine_evidence();
        let refused = |host_data: &str, report: &Value, payload: &str| {
            discovery(host_data).check(&response_body(report, payload), &[host_data.into()]).unwrap_err()
        };
        assert!(refused(ALLOW_ALL[0], &report, &bound).starts_with("invalid payload: "), "the report verifies");
        assert!(refused(ALLOW_ALL[0], &report, "{}").contains("report_data value did not match"));
        assert!(refused(ALLOW_ALL[1], &report, &bound).contains("x-ms-sevsnpvm-hostdata is"));
        assert!(refused(&"0".repeat(64), &Value::Null, "{}").contains("did not present any evidence"));
        let several = ALLOW_ALL.map(String::from);
        let of_several = |report| discovery("").check(&response_body(report, &bound), &several).unwrap_err();
        assert!(of_several(&report).starts_with("invalid payload: "), "one of the host data is enough");
        assert!(
            of_several(&Value::Null).contains("did not present any evidence"),
            "evidence is optional for a single one only"
        );
        let mut unendorsed = report.clone();
        unendorsed.as_object_mut().unwrap().remove("uvmEndorsements");
        assert!(refused(ALLOW_ALL[0], &unendorsed, &bound).contains("uvm_endorsements-did is missing"));
    }

    #[test]
    fn discovery_checks_constitution_and_application_digests() {
        let key = SigningKey::generate(Curve::P384).unwrap();
        let certificate = self_signed(&key, "service", &[], Validity { from: 1_700_000_000, days: 1 }).unwrap();
        let payload = json!({
            "serviceCert": certificate.to_pem(), "constitutionDigest": "sha256:1", "jsappBundleDigest": "sha256:2",
        });
        let answer = response_body(&Value::Null, &payload.to_string());
        let mut discovery = discovery(ALLOW_ALL[1]);
        assert_eq!(discovery.check(&answer, &[ALLOW_ALL[1].into()]).unwrap(), certificate);
        let digests = |constitution: &str, two: &str| {
            Some(Digests { constitution: constitution.into(), application: two.into() })
        };
        discovery.digests = digests("sha256:1", "sha256:2");
        assert_eq!(discovery.check(&answer, &[ALLOW_ALL[1].into()]).unwrap(), certificate);
        for (one, two, named) in [("sha256:2", "sha256:2", "constitution"), ("sha256:1", "", "application")] {
            discovery.digests = digests(one, two);
            assert!(discovery.check(&answer, &[ALLOW_ALL[1].into()]).unwrap_err().contains(named));
        }
    }
}
