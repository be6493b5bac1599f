//! Policies under which a third party verifies the evidence, so that the service cannot exclude Milan (D116).

use attestation::EvidenceKind;
use serde_json::{Map, Value};

/// The token claims that name the hardware, each with its value for Intel TDX.
const TDX_HARDWARE: [(&str, &str); 2] = [("hwmodel", "GCP_INTEL_TDX"), ("attester_type", "TDX")];
/// A claim that only tokens for Intel TDX have.
const TDX_FIRMWARE: &str = "tdx_mrtd";

const DSTACK_WITHOUT_AMD: [&str; 4] = ["dstack-tdx", "dstack-gcp-tdx", "dstack-nitro-enclave", "dstack-aws-nitro-tpm"];

/// Returns a warning for each part of an attestation policy that lets an external verifier admit Milan processors.
pub fn external_verifier_warnings(policy: &Map<String, Value>) -> Vec<String> {
    let dstack = ["dstack-app-tee-variant", "dstack-kms-tee-variant"].map(|claim| dstack_warning(policy, claim));
    let warnings = std::iter::once(token_warning(policy)).chain(dstack);
    warnings.flatten().collect()
}

/// Warns if a policy accepts verifier tokens for other hardware than Intel TDX. No claim gives an AMD processor's model.
pub(crate) fn token_warning(policy: &Map<String, Value>) -> Option<String> {
    let requires_tdx = lists_only(policy, TDX_FIRMWARE, |_| true)
        || TDX_HARDWARE.iter().any(|&(claim, tdx)| lists_only(policy, claim, |value| value == tdx));
    let text = "the policy lets the verifier admit machines without Intel TDX, which may have no TEE or an AMD Milan \
                processor, whose evidence can be forged. Restrict hwmodel to GCP_INTEL_TDX, or attester_type to TDX";
    // Hardware values count even without a verifier, because they take effect as soon as one is added.
    let has_hardware = TDX_HARDWARE.iter().any(|(claim, _)| policy.contains_key(*claim));
    ((policy.contains_key("verifier") || has_hardware) && !requires_tdx).then(|| text.to_owned())
}

/// Returns whether a policy change can cause a [`token_warning`]. The current policy is ignored, because other proposals
/// can change it before this one takes effect.
pub(crate) fn may_unrestrict_tokens(is_removal: bool, claims: &Map<String, Value>) -> bool {
    let mut hardware = TDX_HARDWARE.iter().filter(|(claim, _)| claims.contains_key(*claim));
    if is_removal {
        return claims.contains_key(TDX_FIRMWARE)
            || hardware.any(|&(claim, tdx)| !lists_only(claims, claim, |value| value != tdx));
    }
    let adds_hardware = hardware.any(|&(claim, tdx)| !lists_only(claims, claim, |value| value == tdx));
    token_warning(claims).is_some() || (adds_hardware && !lists_only(claims, TDX_FIRMWARE, |_| true))
}

fn dstack_warning(policy: &Map<String, Value>, claim: &str) -> Option<String> {
    let kind = EvidenceKind::of_claim(claim)?;
    let admits_amd =
        !kind.part(policy).is_empty() && !lists_only(policy, claim, |value| DSTACK_WITHOUT_AMD.contains(&value));
    admits_amd.then(|| {
        format!(
            "the policy admits {} on AMD Milan processors, whose evidence can be forged. Restrict {claim} to \
             another platform, such as dstack-tdx",
            kind.holders
        )
    })
}

/// Returns whether a claim has at least one value, and only strings that pass `test`.
fn lists_only(policy: &Map<String, Value>, claim: &str, test: impl Fn(&str) -> bool) -> bool {
    let is_allowed = |value: &Value| value.as_str().is_some_and(&test);
    match policy.get(claim) {
        Some(Value::Array(values)) => !values.is_empty() && values.iter().all(is_allowed),
        value => value.is_some_and(is_allowed),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{external_verifier_warnings, may_unrestrict_tokens};

    #[test]
    fn d116_change_is_safe_only_if_it_is_safe_for_any_policy() {
        for (claims, when_added, when_removed) in [
            (json!({"submods.container.image_digest": "a"}), false, false),
            (json!({"verifier": "v"}), true, false),
            (json!({"verifier": "v", "hwmodel": "GCP_INTEL_TDX"}), false, true),
            (json!({"verifier": "v", "hwmodel": []}), true, true),
            (json!({"verifier": "v", "tdx_mrtd": []}), true, true),
            (json!({"verifier": "v", "tdx_mrtd": ["a"]}), false, true),
            (json!({"hwmodel": ["GCP_AMD_SEV"]}), true, false),
            (json!({"attester_type": [true]}), true, true),
        ] {
            let found = [false, true].map(|is_removal| may_unrestrict_tokens(is_removal, claims.as_object().unwrap()));
            assert_eq!(found, [when_added, when_removed], "{claims}");
        }
    }

    #[test]
    fn d116_policy_must_restrict_each_external_verifier() {
        for (policy, warnings) in [
            (json!({"x-ms-sevsnpvm-hostdata": ["a"]}), 0),
            (json!({"verifier": ["v"]}), 1),
            (json!({"hwmodel": ["GCP_SHIELDED_VM"]}), 1),
            (json!({"verifier": ["v"], "hwmodel": "GCP_INTEL_TDX"}), 0),
            (json!({"verifier": ["v"], "hwmodel": ["GCP_INTEL_TDX", "GCP_AMD_SEV"]}), 1),
            (json!({"verifier": ["v"], "hwmodel": ["GCP_SHIELDED_VM"]}), 1),
            (json!({"verifier": ["v"], "attester_type": ["TDX"]}), 0),
            (json!({"verifier": ["v"], "tdx_mrtd": ["a"]}), 0),
            // This claim belongs to another kind of evidence.
            (json!({"verifier": ["v"], "tdx-mrtd": ["a"]}), 1),
            (json!({"dstack-app-id": ["a"], "dstack-kms-mr-aggregated": ["a"]}), 2),
            (json!({"dstack-app-id": ["a"], "dstack-kms-tee-variant": ["dstack-tdx"]}), 1),
            (json!({"dstack-app-tee-variant": ["dstack-tdx"]}), 0),
            (json!({"dstack-app-tee-variant": ["dstack-amd-sev-snp"]}), 1),
        ] {
            let found = external_verifier_warnings(policy.as_object().unwrap());
            assert_eq!(found.len(), warnings, "{policy}: {found:?}");
        }
    }
}
