//! Input and output types shared by the generators for Azure Clean Room deployments and small clean rooms.

use serde_json::{Value, json};

use crate::text::to_indented_json;

/// The claim with which an attestation policy requires fresh evidence from containers and guest images.
pub(crate) const NONCE_BOUND: &str = "container-nonce-bound";

/// The contract to generate a deployment for, and the service that holds it.
#[derive(Debug, Clone, Copy)]
pub struct GenerateInput<'a> {
    pub contract: &'a str,
    /// The contract's `data` field.
    pub data: &'a Value,
    /// The service URL for clean rooms. Even an extra trailing slash results in a different container policy.
    pub endpoint: &'a str,
    /// The service certificate as PEM. Even an extra trailing newline results in a different container policy.
    pub certificate: &'a str,
}

/// The generated files for deploying a clean room.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct GeneratedDeployment {
    /// The Azure Resource Manager template, as JSON.
    pub template: String,
    pub container_policy: String,
    /// The JSON input from which `az confcom` generates a container policy.
    pub policy_input: String,
    /// The attestation policy update, in the JSON format that Azure's tools write.
    pub attestation_policy: String,
    /// The container policy's SHA-256 hash, which clean rooms present in their attestation evidence.
    pub host_data: String,
    /// Whether the sidecar can supply fresh evidence, which [`Self::attestation_policy`] then requires.
    pub has_fresh_evidence: bool,
}

impl GeneratedDeployment {
    /// Creates the deployment, deriving an attestation policy that admits the template's clean room. The `az confcom`
    /// input is left empty.
    pub(crate) fn new(template: &Value, container_policy: String) -> Self {
        Self::with_freshness(template, container_policy, false)
    }

    /// Like [`Self::new`], for a sidecar that may be able to supply fresh evidence.
    pub(crate) fn with_freshness(template: &Value, container_policy: String, has_fresh_evidence: bool) -> Self {
        let host_data = crypto::sha256_hex(&container_policy);
        let mut claims = json!({"x-ms-sevsnpvm-is-debuggable": false, "x-ms-sevsnpvm-hostdata": host_data});
        if let Some(claims) = claims.as_object_mut().filter(|_| has_fresh_evidence) {
            claims.insert(NONCE_BOUND.into(), true.into());
        }
        Self {
            template: to_indented_json(template),
            policy_input: String::new(),
            attestation_policy: to_indented_json(&json!({"type": "add", "policyType": "snp-caci", "claims": claims})),
            container_policy,
            host_data,
            has_fresh_evidence,
        }
    }
}
