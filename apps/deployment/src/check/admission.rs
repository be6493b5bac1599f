//! Checks that the attestation policy admits the template's clean room and no other.

use std::collections::BTreeSet;

pub(crate) use attestation::claims::{HOST_DATA, LAUNCH_MEASUREMENT, NO_HOST_DATA};
use attestation::{
    EvidenceKind,
    claims::{UVM_FEED, UVM_ISSUER},
    policy::Kind,
    uvm,
};
use crypto::sha256_hex;
use itertools::Itertools;
use serde_json::{Map, Value};

use crate::{
    finding::{Findings, Level, quote_all, show},
    request::NONCE_BOUND,
    text::to_base64,
};

pub(crate) const PLACE: &str = "attestation policy";
pub(super) const IS_DEBUGGABLE: &str = "x-ms-sevsnpvm-is-debuggable";

/// Compares the host data of the template's container policies with the values that the attestation policy accepts.
/// When checking a proposal, `before` is the attestation policy currently in force.
pub(super) fn check_attestation_policy(
    policies: &[String],
    claims: &Map<String, Value>,
    before: Option<&Map<String, Value>>,
    findings: &mut Findings,
) {
    if claims.is_empty() {
        findings.unknown(PLACE, "no attestation policy has been set yet, so nothing is released to any clean room");
        return;
    }
    if policies.is_empty() {
        findings.unknown(PLACE, "the template has no container policy, so the admitted workloads cannot be determined");
    }
    check_other_evidence_kinds(claims, before, findings);
    let Some(accepted) = claims.get(HOST_DATA).map(values) else {
        if claims.keys().any(|name| Kind::Caci.has(name)) {
            findings
                .wrong(PLACE, "the policy does not require host data, so it admits machines running any containers");
        } else {
            findings
                .unknown(PLACE, "the policy does not cover confidential containers, so nothing is released to them");
        }
        return;
    };
    let deployed: BTreeSet<String> = policies.iter().map(sha256_hex).collect();
    let mistaken: BTreeSet<String> = policies.iter().flat_map(|text| mistaken_host_data(text)).collect();
    let mistaken: Vec<&Value> = accepted
        .iter()
        .copied()
        .filter(|value| value.as_str().is_some_and(|text| mistaken.contains(text) && !deployed.contains(text)))
        .collect();
    for digest in &deployed {
        if accepted.iter().any(|value| *value == digest) {
            findings.fits(PLACE, format!("the policy admits the template's container policy (host data {digest})"));
        } else if let Some(other) = mistaken.first() {
            findings.wrong(
                PLACE,
                format!(
                    "the policy admits {}, which no machine will report as host data. That value is the digest of the \
                 container policy in base64, or with the trailing line breaks that `az confcom` prints. The correct \
                 host data for the template is {digest}",
                    show(Some(other))
                ),
            );
        } else {
            findings.wrong(
                PLACE,
                format!(
                    "the policy does not admit the template's container policy (host data {digest}), so the data would \
                 go to workloads other than those in the template"
                ),
            );
        }
    }
    let is_other = |value: &&Value| {
        !mistaken.contains(value) && value.as_str().is_none_or(|text| text != NO_HOST_DATA && !deployed.contains(text))
    };
    let known = before.map_or_else(|| accepted.clone(), |before| accepted_values(before, HOST_DATA));
    let (earlier, new): (Vec<&Value>, Vec<&Value>) =
        accepted.iter().copied().filter(is_other).partition(|value| known.contains(value));
    if !new.is_empty() && !deployed.is_empty() {
        findings.wrong(
            PLACE,
            format!("the policy would also admit workloads that are not in the template (host data {})", list(&new)),
        );
    }
    if !earlier.is_empty() && !deployed.is_empty() {
        findings.open(
            PLACE,
            format!("the policy still admits previously accepted workloads (host data {})", list(&earlier)),
        );
    }
    check_endorser(claims, findings);
    check_machine_claims(claims, findings);
}

/// Checks that the policy requires Microsoft's utility VM. Any other guest can have the same host data without enforcing
/// the container policy.
fn check_endorser(claims: &Map<String, Value>, findings: &mut Findings) {
    let effective = attestation::policy::with_defaults(claims.clone());
    if !effective.contains_key(UVM_ISSUER) {
        return findings.wrong(
            PLACE,
            "the policy trusts a launch measurement instead of Microsoft's endorsement, so it may admit a guest that \
                 ignores the container policy. Remove the measurement",
        );
    }
    if claims.contains_key(LAUNCH_MEASUREMENT) {
        findings.unknown(
            PLACE,
            "the policy pins a launch measurement, which cgs cannot identify. If another proposal removes the endorser, \
             that guest is admitted whether or not it enforces the container policy",
        );
    }
    for (claim, expected) in [(UVM_ISSUER, uvm::AZURE_ISSUER), (UVM_FEED, uvm::AZURE_FEED)] {
        let mut others = accepted_values(&effective, claim);
        others.retain(|value| *value != expected);
        if !others.is_empty() {
            findings.wrong(
                PLACE,
                format!(
                    "the policy admits utility VMs other than Microsoft's for confidential containers ({claim} {})",
                    list(&others)
                ),
            );
        }
    }
}

pub(super) fn list(values: &[&Value]) -> String {
    values.iter().map(|value| show(Some(value))).join(", ")
}

/// Returns digests that are commonly mistaken for a container policy's host data: the hash of its base64 encoding, and
/// hashes of the policy with different line breaks.
fn mistaken_host_data(policy: &str) -> Vec<String> {
    const MAX_LINE_BREAKS: usize = 3;
    let text = policy.replace("\r\n", "\n");
    let text = text.trim_end_matches('\n');
    let mut forms = vec![to_base64(policy), to_base64(policy) + "\n"];
    for count in 0..=MAX_LINE_BREAKS {
        let printed = text.to_owned() + &"\n".repeat(count);
        forms.push(printed.replace('\n', "\r\n"));
        forms.push(printed);
    }
    forms.iter().map(sha256_hex).collect()
}

/// Reports any kinds of attestation evidence, other than Azure confidential containers, that the attestation policy
/// admits. A machine can present such evidence instead, and no container policy then constrains what it runs.
pub(super) fn check_other_evidence_kinds(
    claims: &Map<String, Value>,
    before: Option<&Map<String, Value>>,
    findings: &mut Findings,
) {
    let containers: &EvidenceKind = Kind::Caci.into();
    for kind in EvidenceKind::of_policies().filter(|kind| *kind != containers) {
        let part = kind.part(claims);
        if part.is_empty() {
            continue;
        }
        let is_new = before.is_some_and(|before| kind.part(before) != part);
        let names = part.keys().join(", ");
        findings.add(
            if is_new { Level::Wrong } else { Level::Open },
            PLACE,
            format!("the policy also admits {}, regardless of the template ({names})", kind.holders),
        );
    }
}

/// Checks the attestation policy's requirements for the machine that runs the containers.
pub(super) fn check_machine_claims(claims: &Map<String, Value>, findings: &mut Findings) {
    if !requires(claims, IS_DEBUGGABLE, false) {
        findings
            .wrong(PLACE, format!("the policy does not exclude machines in debug mode. Set {IS_DEBUGGABLE} to false"));
    }
}

/// Reports the requirements of the policy `before` that `claims` drop or give another value, such as a minimum version.
/// The other checks cover the claims that identify the workload and the utility VM.
pub(crate) fn report_changed_requirements(
    claims: &Map<String, Value>,
    before: &Map<String, Value>,
    findings: &mut Findings,
) {
    if Kind::Caci.part(claims).is_empty() {
        return;
    }
    let covered = [HOST_DATA, IS_DEBUGGABLE, LAUNCH_MEASUREMENT, UVM_ISSUER, UVM_FEED];
    let is_changed = |(name, required): &(&String, &Value)| {
        let required = values(required);
        let now = claims.get(*name).map(values);
        now.is_none_or(|now| now.iter().any(|value| !required.contains(value)))
    };
    let names: Vec<&str> = before
        .iter()
        .filter(|(name, _)| Kind::Caci.has(name) && !covered.contains(&name.as_str()))
        .filter(is_changed)
        .map(|(name, _)| name.as_str())
        .collect();
    if !names.is_empty() {
        findings.unknown(
            PLACE,
            format!("the policy drops or changes requirements that are in force: {}", quote_all(names)),
        );
    }
}

/// Checks that the policy requires the fresh evidence that a sidecar can supply, and reports it at `level` otherwise.
pub(super) fn check_freshness(claims: &Map<String, Value>, level: Level, findings: &mut Findings) {
    if requires(claims, NONCE_BOUND, true) {
        findings.fits(PLACE, "the policy requires fresh evidence");
    } else {
        findings.add(
            level,
            PLACE,
            format!(
                "the policy does not require fresh evidence ({NONCE_BOUND}), so a recorded request can be replayed"
            ),
        );
    }
}

/// Returns whether `expected` is the only value that the policy accepts for a Boolean claim.
pub(super) fn requires(claims: &Map<String, Value>, claim: &str, expected: bool) -> bool {
    let accepted = accepted_values(claims, claim);
    !accepted.is_empty() && accepted.iter().all(|value| **value == Value::Bool(expected))
}

/// Returns the values that a policy accepts for a claim, which are none if the policy lacks the claim.
pub(super) fn accepted_values<'a>(claims: &'a Map<String, Value>, claim: &str) -> Vec<&'a Value> {
    claims.get(claim).map(values).unwrap_or_default()
}

/// Returns a claim's accepted values. The claim can be an array or a single value.
fn values(claim: &Value) -> Vec<&Value> {
    claim.as_array().map_or_else(|| vec![claim], |values| values.iter().collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn d157_template_needs_microsofts_utility_vm() {
        for (more, expected) in [
            (json!({}), Level::Fits),
            (json!({"uvm_endorsements-svn": ["104"]}), Level::Fits),
            (json!({LAUNCH_MEASUREMENT: ["aa"], UVM_ISSUER: [uvm::AZURE_ISSUER]}), Level::Unknown),
            (json!({LAUNCH_MEASUREMENT: ["aa"]}), Level::Wrong),
            (json!({UVM_ISSUER: [uvm::AZURE_ISSUER, "did:x509:0"]}), Level::Wrong),
            (json!({UVM_FEED: ["other"]}), Level::Wrong),
        ] {
            let mut claims = more.as_object().unwrap().clone();
            claims.insert(HOST_DATA.into(), json!([sha256_hex("policy")]));
            claims.insert(IS_DEBUGGABLE.into(), json!([false]));
            let mut findings = Findings::default();
            check_attestation_policy(&["policy".into()], &claims, None, &mut findings);
            assert_eq!(findings.finish()[0].level, expected, "{more}");
        }
    }
}
