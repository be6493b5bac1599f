//! Policies under which a third party verifies the evidence, so that the service cannot exclude Milan (D116).

use attestation::EvidenceKind;
use serde_json::{Map, Value};

const DSTACK_WITHOUT_AMD: [&str; 4] = [
    "dstack-tdx",
    "dstack-gcp-tdx",
    "dstack-nitro-enclave",
    "dstack-aws-nitro-tpm",
];

/// Returns a warning for each part of an attestation policy that lets an external verifier admit Milan processors.
#[must_use]
pub fn external_verifier_warnings(policy: &Map<String, Value>) -> Vec<String> {
    let dstack = ["dstack-app-tee-variant", "dstack-kms-tee-variant"].map(|claim| dstack_warning(policy, claim));
    let warnings = std::iter::once(token_warning(policy)).chain(dstack);
    warnings.flatten().collect()
}

/// Warns if a policy accepts verifier tokens for other hardware than Intel TDX. No claim gives an AMD processor's model.
pub(crate) fn token_warning(policy: &Map<String, Value>) -> Option<String> {
    let requires_tdx = policy.contains_key("tdx_mrtd")
        || accepts_only(policy, "hwmodel", &["GCP_INTEL_TDX"])
        || accepts_only(policy, "attester_type", &["TDX"]);
    let text = "the policy lets the verifier admit machines without Intel TDX, which may have no TEE or an AMD Milan \
                processor, whose evidence can be forged. Restrict hwmodel to GCP_INTEL_TDX, or attester_type to TDX";
    (policy.contains_key("verifier") && !requires_tdx).then(|| text.to_owned())
}

fn dstack_warning(policy: &Map<String, Value>, claim: &str) -> Option<String> {
    let kind = EvidenceKind::of_claim(claim)?;
    let admits_amd = !kind.part(policy).is_empty() && !accepts_only(policy, claim, &DSTACK_WITHOUT_AMD);
    admits_amd.then(|| {
        format!(
            "the policy admits {} on AMD Milan processors, whose evidence can be forged. Restrict {claim} to \
             another platform, such as dstack-tdx",
            kind.holders
        )
    })
}

fn accepts_only(policy: &Map<String, Value>, claim: &str, allowed: &[&str]) -> bool {
    let is_allowed = |value: &Value| value.as_str().is_some_and(|text| allowed.contains(&text));
    match policy.get(claim) {
        Some(Value::Array(values)) => values.iter().all(is_allowed),
        value => value.is_some_and(is_allowed),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::external_verifier_warnings;

    #[test]
    fn d116_policy_must_restrict_each_external_verifier() {
        for (policy, warnings) in [
            (json!({"x-ms-sevsnpvm-hostdata": ["a"]}), 0),
            (json!({"verifier": ["v"]}), 1),
            (json!({"verifier": ["v"], "hwmodel": "GCP_INTEL_TDX"}), 0),
            (
                json!({"verifier": ["v"], "hwmodel": ["GCP_INTEL_TDX", "GCP_AMD_SEV"]}),
                1,
            ),
            (json!({"verifier": ["v"], "hwmodel": ["GCP_SHIELDED_VM"]}), 1),
            (json!({"verifier": ["v"], "attester_type": ["TDX"]}), 0),
            (json!({"verifier": ["v"], "tdx_mrtd": ["a"]}), 0),
            // This claim belongs to another kind of evidence.
            (json!({"verifier": ["v"], "tdx-mrtd": ["a"]}), 1),
            (json!({"dstack-app-id": ["a"], "dstack-kms-mr-aggregated": ["a"]}), 2),
            (
                json!({"dstack-app-id": ["a"], "dstack-kms-tee-variant": ["dstack-tdx"]}),
                1,
            ),
            (json!({"dstack-app-tee-variant": ["dstack-tdx"]}), 0),
            (json!({"dstack-app-tee-variant": ["dstack-amd-sev-snp"]}), 1),
        ] {
            let found = external_verifier_warnings(policy.as_object().unwrap());
            assert_eq!(found.len(), warnings, "{policy}: {found:?}");
        }
    }
}
