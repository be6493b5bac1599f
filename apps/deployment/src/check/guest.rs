//! Checks that an attestation policy admits the caller's guest images, bound to its service and contract, and no others.

use attestation::policy::Kind;
use itertools::Itertools;
use serde_json::{Map, Value};

use super::admission::{
    HOST_DATA, IS_DEBUGGABLE, LAUNCH_MEASUREMENT, NO_HOST_DATA, PLACE, accepted_values, check_freshness,
    check_machine_claims, check_other_evidence_kinds, list, requires,
};
use crate::{
    finding::{DeploymentFinding, Findings, Level, quote_all},
    request::NONCE_BOUND,
};

/// A clean room image whose launch measurement the caller computed itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MeasuredGuest {
    /// The launch measurement, in lower-case hex.
    pub measurement: String,
    /// The workload, its version and the number of vCPUs, as a noun phrase.
    pub description: String,
}

/// Host data that binds a guest image to the caller's service and to the contract.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GuestBinding {
    /// The host data, in lower-case hex.
    pub host_data: String,
    /// The certificate or anchor that the clean room trusts, as a noun phrase.
    pub description: &'static str,
}

/// The values that the caller has computed for a policy.
#[derive(Debug, Clone, Copy)]
pub struct GuestExpectation<'a> {
    /// Without an image, nothing is reported as wrong, because the policy can be meant for another kind of guest.
    pub images: &'a [MeasuredGuest],
    pub bindings: &'a [GuestBinding],
    /// The bindings to the contracts that this one replaces.
    pub replaced: &'a [GuestBinding],
}

/// A claim's accepted values that the caller did not compute.
struct UnexpectedValues<'a> {
    /// The values that the policy in force already accepts.
    earlier: Vec<&'a Value>,
    new: Vec<&'a Value>,
}

impl<'a> UnexpectedValues<'a> {
    fn new(claim: &str, policy: &'a Map<String, Value>, before: &Map<String, Value>, expected: &[&str]) -> Self {
        let in_force = accepted_values(before, claim);
        let is_expected = |text: &str| text == NO_HOST_DATA || expected.contains(&text);
        let (earlier, new) = accepted_values(policy, claim)
            .into_iter()
            .filter(|value| !value.as_str().is_some_and(is_expected))
            .partition(|value| in_force.contains(value));
        Self { earlier, new }
    }
}

/// Checks `policy`, which would replace the policy `before`, and returns the findings, most urgent first.
pub(crate) fn check_guests(
    policy: &Map<String, Value>,
    before: &Map<String, Value>,
    expected: &GuestExpectation<'_>,
) -> Vec<DeploymentFinding> {
    let mut findings = Findings::default();
    if policy.is_empty() {
        findings.unknown(PLACE, "no attestation policy has been set yet, so nothing is released to any clean room");
        return findings.finish();
    }
    check_other_evidence_kinds(policy, Some(before), &mut findings);
    check_measurements(policy, before, expected.images, &mut findings);
    if policy.contains_key(LAUNCH_MEASUREMENT) {
        check_host_data(policy, before, expected, &mut findings);
        check_machine_claims(policy, &mut findings);
        // The requirement would also apply to the clean rooms that are already admitted, which may be unable to meet it.
        let can_require = Kind::Caci.part(before).is_empty() || requires(before, NONCE_BOUND, true);
        let level = if can_require { Level::Wrong } else { Level::Open };
        check_freshness(policy, level, &mut findings);
        report_other_claims(policy, &mut findings);
    }
    let mut findings = findings.finish();
    if expected.images.is_empty() {
        for finding in &mut findings {
            finding.level = finding.level.max(Level::Unknown);
        }
    }
    findings
}

fn accepts(policy: &Map<String, Value>, claim: &str, value: &str) -> bool {
    accepted_values(policy, claim).iter().any(|other| other.as_str() == Some(value))
}

fn check_measurements(
    policy: &Map<String, Value>,
    before: &Map<String, Value>,
    images: &[MeasuredGuest],
    findings: &mut Findings,
) {
    if images.is_empty() {
        return findings.unknown(
            PLACE,
            "the launch measurement was not compared with an image, so the workload is unknown. For a cgs guest \
             image, check it against the manifest of your own copy with --image",
        );
    }
    let is_admitted = |image: &&MeasuredGuest| accepts(policy, LAUNCH_MEASUREMENT, &image.measurement);
    let admitted: Vec<&MeasuredGuest> = images.iter().filter(is_admitted).collect();
    if admitted.is_empty() {
        let given = images.iter().map(|image| image.description.as_str()).join(", or ");
        return findings.wrong(
            PLACE,
            format!(
                "the policy does not require the launch measurement of {given}. If the clean room has another number of \
                 vCPUs, pass --processors"),
        );
    }
    for image in admitted {
        findings.fits(PLACE, format!("the policy admits {}", image.description));
    }
    let expected: Vec<&str> = images.iter().map(|image| image.measurement.as_str()).collect();
    let UnexpectedValues { earlier, new } = UnexpectedValues::new(LAUNCH_MEASUREMENT, policy, before, &expected);
    for (level, others, what) in [
        (Level::Wrong, new, "would also admit images that you did not pass"),
        (Level::Open, earlier, "still admits previously accepted images"),
    ] {
        if !others.is_empty() {
            findings.add(level, PLACE, format!("the policy {what} (launch measurement {})", list(&others)));
        }
    }
}

fn check_host_data(
    policy: &Map<String, Value>,
    before: &Map<String, Value>,
    &GuestExpectation { bindings, replaced, .. }: &GuestExpectation<'_>,
    findings: &mut Findings,
) {
    if !policy.contains_key(HOST_DATA) {
        return findings
            .wrong(PLACE, "the policy does not require host data, so it admits clean rooms that obey any service");
    }
    let mut is_bound = false;
    for binding in bindings.iter().filter(|binding| accepts(policy, HOST_DATA, &binding.host_data)) {
        is_bound = true;
        findings
            .fits(PLACE, format!("the host data binds the clean room to this contract and to {}", binding.description));
    }
    let level = if is_bound { Level::Open } else { Level::Unknown };
    let is_inherited = replaced.iter().any(|binding| accepts(policy, HOST_DATA, &binding.host_data));
    if is_inherited {
        findings.add(
            level,
            PLACE,
            "the policy admits a clean room that is bound to the ID of a replaced contract. The new ID needs a newly \
             generated clean room",
        );
    }
    let expected: Vec<&str> = bindings.iter().chain(replaced).map(|binding| binding.host_data.as_str()).collect();
    let UnexpectedValues { earlier, new } = UnexpectedValues::new(HOST_DATA, policy, before, &expected);
    if !new.is_empty() {
        findings.wrong(
            PLACE,
            format!(
                "the host data {} does not bind a cgs guest image to this contract and to this service's current \
                 certificate or anchor. If the members or their keys have changed since the proposal, it must be \
                 generated again",
                list(&new)
            ),
        );
    }
    if !earlier.is_empty() {
        findings.add(
            level,
            PLACE,
            format!(
                "the previously accepted host data {} does not match this contract and this service's current \
                 certificate or anchor. Unless it is for an earlier anchor that is not retired, generate the clean room \
                 again",
                list(&earlier)
            ),
        );
    }
    if !is_bound && !is_inherited && new.is_empty() && earlier.is_empty() {
        findings.unknown(PLACE, "the policy accepts no host data, so no clean room can meet it");
    }
}

/// Reports the claims that cgs does not generate, because some of them replace a safe default.
fn report_other_claims(policy: &Map<String, Value>, findings: &mut Findings) {
    let generated = [LAUNCH_MEASUREMENT, HOST_DATA, IS_DEBUGGABLE, NONCE_BOUND];
    let names = policy.keys().map(String::as_str);
    let others: Vec<&str> = names.filter(|name| Kind::Caci.has(name) && !generated.contains(name)).collect();
    if !others.is_empty() {
        findings.unknown(PLACE, format!("these claims were not checked: {}", quote_all(others)));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns a generated policy with `changes`, in which `null` removes a claim.
    fn policy(changes: &Value) -> Map<String, Value> {
        let generated =
            json!({LAUNCH_MEASUREMENT: ["aa"], HOST_DATA: ["bb"], IS_DEBUGGABLE: [false], NONCE_BOUND: [true]});
        let mut policy = generated.as_object().unwrap().clone();
        policy.extend(changes.as_object().unwrap().clone());
        policy.retain(|_, accepted| !accepted.is_null());
        policy
    }

    fn worst(policy: &Map<String, Value>, before: &Map<String, Value>, has_image: bool) -> Level {
        let image = MeasuredGuest { measurement: "aa".into(), description: "the image".into() };
        let expected = GuestExpectation {
            images: &Vec::from_iter(has_image.then_some(image)),
            bindings: &[GuestBinding { host_data: "bb".into(), description: "the certificate" }],
            replaced: &[GuestBinding { host_data: "old".into(), description: "the certificate" }],
        };
        check_guests(policy, before, &expected)[0].level
    }

    #[test]
    fn d157_proposed_policy_must_admit_exactly_the_voters_image_and_service() {
        for (changes, expected) in [
            (json!({}), Level::Fits),
            (json!({HOST_DATA: ["bb", NO_HOST_DATA]}), Level::Fits),
            (json!({LAUNCH_MEASUREMENT: ["cc"]}), Level::Wrong),
            (json!({LAUNCH_MEASUREMENT: ["aa", "cc"]}), Level::Wrong),
            (json!({LAUNCH_MEASUREMENT: null}), Level::Wrong),
            (json!({HOST_DATA: ["cc"]}), Level::Wrong),
            (json!({HOST_DATA: ["bb", "cc"]}), Level::Wrong),
            (json!({HOST_DATA: ["old"]}), Level::Unknown),
            (json!({HOST_DATA: ["old", "bb"]}), Level::Open),
            (json!({HOST_DATA: ["old", "cc"]}), Level::Wrong),
            (json!({HOST_DATA: null}), Level::Wrong),
            (json!({HOST_DATA: [NO_HOST_DATA]}), Level::Unknown),
            (json!({IS_DEBUGGABLE: [false, true]}), Level::Wrong),
            (json!({NONCE_BOUND: null}), Level::Wrong),
            (json!({NONCE_BOUND: [true, false]}), Level::Wrong),
            (json!({(attestation::TrustedOperator::CLAIM): ["key"]}), Level::Wrong),
            (json!({"x-ms-sevsnpvm-vmpl": [0, 1]}), Level::Unknown),
        ] {
            let proposed = policy(&changes);
            assert_eq!(worst(&proposed, &Map::new(), true), expected, "{changes}");
            assert_eq!(worst(&proposed, &Map::new(), false), Level::Unknown, "{changes}");
        }
    }

    #[test]
    fn d157_values_in_force_are_reported_but_never_pass_for_the_voters_own() {
        for (changes, expected) in [
            (json!({LAUNCH_MEASUREMENT: ["aa", "cc"], HOST_DATA: ["bb", "cc"]}), Level::Open),
            (json!({NONCE_BOUND: null}), Level::Open),
            (json!({HOST_DATA: ["cc"]}), Level::Unknown),
            (json!({LAUNCH_MEASUREMENT: ["cc"]}), Level::Wrong),
        ] {
            let accepted = policy(&changes);
            assert_eq!(worst(&accepted, &accepted, true), expected, "{changes}");
        }
    }
}
