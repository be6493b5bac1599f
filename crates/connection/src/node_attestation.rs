//! Remote attestation of nodes before the first request.
//!
//! The evidence is fetched over a connection without a client certificate, and binds the node's public key. From then
//! on, only TLS connections that terminate at that key are accepted.

use std::collections::{BTreeMap, BTreeSet};

use attestation::{
    Caci, Proven, Trail, Verifier,
    claims::{HOST_DATA, LAUNCH_MEASUREMENT, UVM_FEED, UVM_ISSUER},
    policy::{Explanation, Policy, explain},
    snp::Tcb,
    uvm,
};
use base64::prelude::*;
use crypto::{Certificate, PublicKey};
use key_origin::baseline::is_milan;
use parking_lot::Mutex;
use protocol::api::Quote;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::{ClientError, Result};

/// IDs of the node keys that verified attestation evidence has bound.
#[derive(Debug, Default)]
pub struct AttestedKeys(Mutex<BTreeSet<String>>);

impl AttestedKeys {
    /// Returns whether a DER-encoded certificate is for an attested key.
    pub fn contains(&self, certificate: &[u8]) -> bool {
        let key = Certificate::from_der(certificate).and_then(|certificate| certificate.public_key());
        let keys = self.0.lock();
        key.is_ok_and(|key| keys.contains(&key.id()))
    }

    pub fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    /// Replaces the attested keys with `key`, since a client uses one node of each URL at a time.
    pub fn replace(&self, key: &PublicKey) {
        *self.0.lock() = BTreeSet::from([key.id()]);
    }
}

/// Verifies SEV-SNP evidence. The evidence must bind the node's public key through the SHA-256 hash of its
/// SubjectPublicKeyInfo, encoded as DER (CCF) or PEM (attestation agents that run alongside containers).
///
/// # Errors
/// A description of the check that failed.
pub fn verify(quote: &Quote, key: &PublicKey) -> Result<Proven, String> {
    let proven = verify_report(quote)?;
    let pem = key.to_pem();
    let forms = [key.spki_der(), pem.as_bytes(), pem.trim_end().as_bytes()];
    // A node that joined the service has the service's nonce after the hash, and the first node has zeros.
    let report_data = proven.snp.as_ref().map(|snp| snp.report.report_data());
    let nonce = report_data.as_ref().and_then(|data| data.last_chunk::<32>());
    let binds = |form: &[u8]| proven.bound.check_key_and_nonce(form, nonce).is_ok();
    if forms.into_iter().any(binds) {
        return Ok(proven);
    }
    Err(format!("the evidence is valid, but does not bind the TLS connection's key {}", key.id()))
}

/// Like [`verify`], but leaves it to the caller to check which key the evidence binds.
///
/// # Errors
/// A description of the check that failed.
pub fn verify_report(quote: &Quote) -> Result<Proven, String> {
    if quote.format != "AMD_SEV_SNP_v1" {
        return Err(format!("the evidence is in the {} format, which provides no hardware attestation", quote.format));
    }
    let decode = |name: &str, text: &str| {
        BASE64_STANDARD.decode(text).map_err(|why| format!("{name} is not valid base64: {why}"))
    };
    let chain = String::from_utf8(decode("endorsements", &quote.endorsements)?).map_err(|why| why.to_string())?;
    let uvm_endorsements =
        quote.uvm_endorsements.as_deref().map(|text| decode("uvm_endorsements", text)).transpose()?;
    let report = decode("raw", &quote.raw)?;
    let document = Caci { report, chain, uvm_endorsements, endorsed_tcb: None };
    Verifier::new(0).verify(&document, &mut Trail::new()).map_err(|why| why.to_string())
}

/// Describes the attested software and CPU.
pub fn describe(proven: &Proven) -> String {
    let Some(snp) = &proven.snp else {
        return "nothing".into();
    };
    let measurement = hex::encode(snp.report.measurement());
    let host_data = hex::encode(snp.report.host_data());
    format!("AMD SEV-SNP, measurement {measurement}, host data {host_data}, TCB version {}", snp.tcb().to_hex())
}

// Attestation policy for nodes.

/// The attestation policy that a node must satisfy before any request is sent to it.
///
/// The format is the same as for a clean room policy: a set of claims, each with its accepted values.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodePolicy {
    /// Alternative sets of claims. The evidence must satisfy at least one set.
    pub any_of: Vec<Map<String, Value>>,
    /// Minimum TCB version for each CPU model, as a map from CPUID to `TCB_VERSION` (both hex). If the map is not
    /// empty, unlisted models are rejected.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub minimum_tcb: BTreeMap<String, String>,
    /// Whether the policy was received out of band, for example in an invitation. If not, it is the policy that the
    /// service published on first use.
    #[serde(default)]
    pub promised: bool,
}

/// The SEV-SNP section of the response to `GET /gov/service/join-policy`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct JoinPolicy {
    host_data: Map<String, Value>,
    /// The members' join program, which admits additional host data based on signed statements.
    pub join_program: Option<String>,
    measurements: BTreeSet<String>,
    /// Host data of the trusted nodes that the join program admitted.
    #[serde(default)]
    signed_host_data: BTreeSet<String>,
    tcb_versions: BTreeMap<String, MinimumTcb>,
    uvm_endorsements: BTreeMap<String, BTreeMap<String, UvmFeedRequirement>>,
}

#[derive(Debug, Deserialize)]
struct MinimumTcb {
    hexstring: String,
}

#[derive(Debug, Deserialize)]
struct UvmFeedRequirement {
    svn: Value,
}

impl NodePolicy {
    /// Creates a policy from a hex-encoded launch measurement, host data, or both. Returns `None` if neither is given.
    ///
    /// Host data alone proves nothing, because the host chooses it at launch. It is meaningful only if the launched
    /// software enforces it. Without a measurement, the policy therefore requires the Microsoft-endorsed utility VM for
    /// Azure confidential containers.
    pub fn promised(measurement: Option<&str>, host_data: Option<&str>) -> Option<Self> {
        Self::promised_any(measurement, host_data)
    }

    /// Like [`Self::promised`], but accepts any of several values for each claim.
    pub fn promised_any<'a>(
        measurements: impl IntoIterator<Item = &'a str>,
        host_data: impl IntoIterator<Item = &'a str>,
    ) -> Option<Self> {
        let measurements: Vec<String> = measurements.into_iter().map(str::to_ascii_lowercase).collect();
        let host_data: Vec<String> = host_data.into_iter().map(str::to_ascii_lowercase).collect();
        let mut claims = Map::new();
        for (claim, values) in [(LAUNCH_MEASUREMENT, &measurements), (HOST_DATA, &host_data)] {
            if !values.is_empty() {
                claims.insert(claim.to_owned(), json!(values));
            }
        }
        if claims.is_empty() {
            return None;
        }
        if measurements.is_empty() {
            claims.insert(UVM_ISSUER.into(), json!([uvm::AZURE_ISSUER]));
            claims.insert(UVM_FEED.into(), json!([uvm::AZURE_FEED]));
        }
        Some(Self { any_of: vec![claims], minimum_tcb: BTreeMap::new(), promised: true })
    }

    /// Returns this policy with the minimum firmware versions of `earlier`. A service can move to other machines, so
    /// processor models that `earlier` does not list get the minimum of this cgs version. Milan is not added, unless
    /// `earlier` lists a Milan model.
    #[must_use]
    pub fn with_firmware_of(self, earlier: &Self) -> Self {
        let had_milan = earlier.minimum_tcb.keys().any(|cpuid| is_milan(cpuid));
        let mut minimum_tcb = key_origin::BASELINE.minimums(|model| had_milan || !is_milan(&model.cpuid));
        minimum_tcb.extend(earlier.minimum_tcb.clone());
        Self { minimum_tcb, ..self }
    }

    /// Creates a node policy from a service's accepted join policy.
    pub fn from_join_policy(policy: JoinPolicy) -> Self {
        let listed = policy.host_data.into_iter().map(|(host_data, _)| host_data);
        let host_data: BTreeSet<String> = listed.chain(policy.signed_host_data).collect();
        let alternative = |more: Value| {
            let mut claims = Map::from_iter([(HOST_DATA.to_owned(), json!(host_data))]);
            claims.extend(more.as_object().cloned().unwrap_or_default());
            claims
        };
        let measured =
            (!policy.measurements.is_empty()).then(|| alternative(json!({ LAUNCH_MEASUREMENT: policy.measurements })));
        let feeds = policy.uvm_endorsements.iter().flat_map(|(did, feeds)| feeds.iter().map(move |feed| (did, feed)));
        let endorsed = feeds.map(|(did, (feed, UvmFeedRequirement { svn }))| {
            alternative(json!({ UVM_ISSUER: [did], UVM_FEED: [feed], "uvm_endorsements-svn": [svn] }))
        });
        let minimum_tcb = policy.tcb_versions.into_iter().map(|(cpuid, tcb)| (cpuid, tcb.hexstring));
        Self {
            any_of: measured.into_iter().chain(endorsed).collect(),
            minimum_tcb: minimum_tcb.collect(),
            promised: false,
        }
    }

    /// Checks verified evidence against the policy. The inner error describes the mismatch.
    ///
    /// # Errors
    /// [`ClientError::Malformed`] if the policy is malformed.
    pub fn check(&self, proven: &Proven) -> Result<Result<(), String>> {
        let policies = self.any_of.iter().map(Policy::from_json).collect::<Result<Vec<_>, _>>();
        let policies = policies.map_err(|why| ClientError::malformed("the node policy", why))?;
        let named: Vec<_> = policies.iter().map(|policy| ("", policy)).collect();
        let explanation = explain(&named, &proven.claims);
        Ok(if explanation.met { self.check_tcb(proven) } else { Err(describe_mismatch(&explanation)) })
    }

    fn check_tcb(&self, proven: &Proven) -> Result<(), String> {
        let Some(snp) = proven.snp.as_ref().filter(|_| !self.minimum_tcb.is_empty()) else {
            return Ok(());
        };
        let cpuid = snp.report.cpuid_eax().map(|cpuid| format!("{cpuid:08x}")).unwrap_or_default();
        let minimum = self.minimum_tcb.get(&cpuid).ok_or_else(|| {
            format!(
                "the policy does not accept processors with CPUID {cpuid}. If the members have admitted this model, \
                 log in with a current invitation"
            )
        })?;
        let found = snp.tcb();
        let least = Tcb::from_hex(snp.chain.family(), minimum);
        if least.is_some_and(|least| found.is_at_least(least)) {
            return Ok(());
        }
        Err(format!("the processor's TCB version is {}, but the minimum is {minimum}", found.to_hex()))
    }
}

/// Describes the unmet claims of the policy alternative that came closest to matching.
fn describe_mismatch(explanation: &Explanation) -> String {
    let misses = |claims: &[attestation::policy::Explained]| claims.iter().filter(|claim| !claim.met).count();
    let closest = explanation.alternatives.iter().min_by_key(|alternative| misses(&alternative.claims));
    let unmet = closest.into_iter().flat_map(|alternative| &alternative.claims).filter(|claim| !claim.met);
    let tell = |claim: &attestation::policy::Explained| {
        let found = claim.found.as_ref().map_or_else(|| "missing".into(), Value::to_string);
        format!("{} is {found}, expected one of {}", claim.claim, json!(claim.wanted))
    };
    let unmet: Vec<String> = unmet.map(tell).collect();
    if unmet.is_empty() { "the policy does not accept SEV-SNP nodes".into() } else { unmet.join("; ") }
}
