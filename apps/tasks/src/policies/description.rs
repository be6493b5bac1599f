//! Describes clean room attestation policies in plain language.

use attestation::{EvidenceKind, TrustedOperator, trusted_verifiers, uvm::AZURE_ISSUER};
use serde_json::{Map, Value};
use strict_input::json::{as_list, unquoted};

use crate::{
    agreement::terms::comparison::pair_up,
    policies::{
        change::IS_DEBUGGABLE,
        lint::{
            HOST_DATA, NO_HOST_DATA, allows_everything, check_claim, check_policy, describe_trusted_hosts, list_values,
        },
    },
};

/// The UVM endorsement claims, which identify who signed the VM that runs the containers. They are described together
/// in one sentence.
const ENDORSEMENT_CLAIMS: [&str; 3] = ["uvm_endorsements-did", "uvm_endorsements-feed", "uvm_endorsements-svn"];
/// Name suffixes of the claims about a signed software version. They are described together in one sentence.
const SOFTWARE_CLAIM_SUFFIXES: [&str; 4] = ["software-issuer", "software-feed", "software-svn", "software-ledgers"];

/// A plain-language requirement on clean rooms, and the policy claims behind it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PolicyRequirement {
    pub sentence: String,
    /// Whether the requirement allows something unsafe.
    pub is_bad: bool,
    /// The underlying claims and their values. The first name identifies the requirement across versions of a policy.
    pub claims: Vec<(String, Value)>,
}

/// A policy's requirements for one kind of attestation evidence. If the policy covers several kinds, a clean room must
/// satisfy the requirements of just one kind.
pub struct EvidenceRequirements {
    /// A heading that identifies the kind of clean room to which the requirements apply.
    pub title: String,
    pub claims: Vec<PolicyRequirement>,
}

/// Groups a policy's requirements by kind of evidence. Claims that no kind of evidence can satisfy are listed last, so
/// that nothing is hidden.
pub fn alternatives(policy: &Map<String, Value>) -> Vec<EvidenceRequirements> {
    let alternative = |kind: &EvidenceKind| EvidenceRequirements {
        title: format!("{} must meet these requirements", kind.holder),
        claims: describe_claims(&kind.part(policy)),
    };
    let mut alternatives: Vec<EvidenceRequirements> = EvidenceKind::of_policies().map(alternative).collect();
    let unknown = policy.iter().filter(|(name, _)| EvidenceKind::of_claim(name).is_none());
    alternatives.push(EvidenceRequirements {
        title: "No clean room can meet these requirements".to_owned(),
        claims: describe_claims(&unknown.map(|(name, values)| (name.clone(), values.clone())).collect()),
    });
    alternatives.retain(|alternative| !alternative.claims.is_empty());
    alternatives
}

/// Describes a policy's claims in plain language.
fn describe_claims(policy: &Map<String, Value>) -> Vec<PolicyRequirement> {
    let mut claims = Vec::new();
    claims.extend(policy.get(HOST_DATA).map(describe_containers));
    claims.extend(policy.get(IS_DEBUGGABLE).map(describe_debugging));
    claims.extend(describe_operators(policy));
    claims.extend(describe_endorsement(policy));
    claims.extend(describe_software(policy));
    let told: Vec<String> = claims.iter().flat_map(|told| &told.claims).map(|(name, _)| name.clone()).collect();
    let others = policy.iter().filter(|(name, _)| !told.contains(name));
    claims.extend(
        others.map(|(name, values)| PolicyRequirement::new(describe_claim(name, values), false, [(name, values)])),
    );
    claims
}

impl PolicyRequirement {
    fn new<'a>(
        sentence: impl Into<String>,
        is_bad: bool,
        claims: impl IntoIterator<Item = (impl ToString, &'a Value)>,
    ) -> Self {
        let claims = claims.into_iter().map(|(name, values)| (name.to_string(), values.clone()));
        Self { sentence: sentence.into(), is_bad, claims: claims.collect() }
    }
}

/// The old and new requirements for one kind of evidence.
#[derive(Debug)]
pub struct ComparedRequirements {
    pub title: String,
    pub lines: Vec<(Option<PolicyRequirement>, Option<PolicyRequirement>)>,
}

/// Pairs the requirements of two policies.
pub fn compare(before: &Map<String, Value>, after: &Map<String, Value>) -> Vec<ComparedRequirements> {
    let name = |requirement: &PolicyRequirement| requirement.claims.first().map(|(name, _)| name.clone());
    let kinds = pair_up(alternatives(before), alternatives(after), |old, new| old.title == new.title);
    let compare = |(old, new): (Option<EvidenceRequirements>, Option<EvidenceRequirements>)| {
        let title = new.as_ref().or(old.as_ref()).map(|kind| kind.title.clone()).unwrap_or_default();
        let [old, new] = [old, new].map(|kind| kind.map(|kind| kind.claims).unwrap_or_default());
        ComparedRequirements { title, lines: pair_up(old, new, |old, new| name(old) == name(new)) }
    };
    kinds.into_iter().map(compare).collect()
}

fn describe_debugging(values: &Value) -> PolicyRequirement {
    let is_open = as_list(values).contains(&Value::Bool(true));
    let sentence = if is_open {
        "Debugging is allowed, so the host can see inside the clean room."
    } else {
        "Debugging is disabled, so the host cannot see inside the clean room."
    };
    PolicyRequirement::new(sentence, is_open, [(IS_DEBUGGABLE, values)])
}

/// Describes who may run a clean room on a trusted host.
fn describe_operators(policy: &Map<String, Value>) -> Option<PolicyRequirement> {
    let sentence = text_diff::sentence(&describe_trusted_hosts(policy)?);
    Some(PolicyRequirement::new(sentence, true, policy.get_key_value(TrustedOperator::CLAIM)))
}

/// Describes which containers may run. Some container policies allow any container.
fn describe_containers(values: &Value) -> PolicyRequirement {
    if as_list(values).iter().any(allows_everything) {
        let sentence = "Any program can run in the clean room, because its container policy allows everything.";
        return PolicyRequirement::new(sentence, true, [(HOST_DATA, values)]);
    }
    let digests = as_list(values).iter().filter(|value| *value != NO_HOST_DATA).count();
    let sentence = match digests {
        0 => "No containers are currently allowed.".to_owned(),
        1 => "The clean room runs only the agreed containers.".to_owned(),
        more => format!("The clean room runs only one of the {more} agreed sets of containers."),
    };
    PolicyRequirement::new(sentence, false, [(HOST_DATA, values)])
}

/// Returns whether an attestation policy accepts a container policy that allows any workload.
pub fn allows_any_program(policy: &Map<String, Value>) -> bool {
    policy.get(HOST_DATA).is_some_and(|values| as_list(values).iter().any(allows_everything))
}

/// Returns the lint warnings for a policy that its plain-language description does not already cover.
pub fn warnings(policy: &Map<String, Value>) -> Vec<String> {
    let open = policy.get(HOST_DATA).into_iter().flat_map(as_list).filter(|value| allows_everything(value));
    let told: Vec<String> =
        open.flat_map(|value| check_claim(HOST_DATA, value)).chain(describe_trusted_hosts(policy)).collect();
    let mut warnings = check_policy(policy);
    warnings.retain(|warning| !told.contains(warning));
    warnings
}

/// Describes the UVM endorsement: who must have signed the VM that runs the containers.
fn describe_endorsement(policy: &Map<String, Value>) -> Option<PolicyRequirement> {
    let [did, feed, release] = ENDORSEMENT_CLAIMS.map(|name| policy.get(name));
    let release = release.and_then(|values| as_list(values).first().map(unquoted));
    let release = release.map(|release| format!(" (version {release} or later)")).unwrap_or_default();
    let is_foreign = did.is_some_and(|values| as_list(values).iter().any(|value| value != AZURE_ISSUER));
    let sentence = match (did, feed) {
        (None, None) if release.is_empty() => return None,
        _ if is_foreign => format!(
            "The underlying virtual machine{release} is signed by an issuer other than Microsoft. Whoever holds that \
             issuer's key controls what runs in it."
        ),
        (Some(_), _) => format!("The underlying virtual machine{release} is signed by its publisher."),
        _ => format!("The underlying virtual machine{release} comes from the agreed product line."),
    };
    let claims = ENDORSEMENT_CLAIMS.into_iter().filter_map(|name| policy.get_key_value(name));
    Some(PolicyRequirement::new(sentence, is_foreign, claims))
}

/// Describes which signed software versions may run.
fn describe_software(policy: &Map<String, Value>) -> Option<PolicyRequirement> {
    let named = SOFTWARE_CLAIM_SUFFIXES.map(|end| policy.iter().find(|(name, _)| name.ends_with(end)));
    let [issuer, feed, version, ledgers] = named.map(|claim| claim.map(|(_, values)| list_values(values)));
    let sentence = format!(
        "The clean room runs version {} or later of {}, signed by its publisher and registered with {}. New versions do \
         not require a vote.",
        version.unwrap_or_default(),
        feed.unwrap_or_default(),
        ledgers.unwrap_or_default()
    );
    issuer.map(|_| PolicyRequirement::new(sentence, false, named.into_iter().flatten()))
}

/// Describes a single claim that is not covered by a dedicated function.
fn describe_claim(name: &str, values: &Value) -> String {
    let value = list_values(values);
    match name {
        "x-ms-sevsnpvm-launchmeasurement" => "The underlying virtual machine starts exactly as agreed.".into(),
        "x-ms-sevsnpvm-migration-allowed" if value == "false" => {
            "The clean room cannot be moved to another machine.".into()
        }
        "x-ms-sevsnpvm-smt-allowed" if value == "false" => {
            "The clean room does not share processor cores with other workloads.".into()
        }
        "vm-configuration-secure-boot" if value == "true" => "The machine boots only signed software.".into(),
        "container-nonce-bound" | "machine-nonce-bound" | "trusted-host-nonce-bound" => {
            "The evidence is freshly generated for each request.".into()
        }
        "uvm_endorsements-ledgers" => {
            format!("The underlying virtual machine's signature is registered with {value}.")
        }
        "iss" => "The workload's token comes from this issuer.".into(),
        "sub" | "oid" | "appid" => "The token identifies this workload.".into(),
        "tid" => "The token identifies this organisation.".into(),
        "verifier" => {
            let policy = Map::from_iter([(name.to_owned(), values.clone())]);
            let owners = trusted_verifiers(&policy).join(" or ");
            format!("{owners} is trusted to verify the clean room. No one else sees its evidence.")
        }
        _ if name.ends_with("-age") => {
            format!("Third-party information about the machine is no more than {value} days old.")
        }
        _ if name.ends_with("-gpu-measres") && value == "success" => {
            "The GPUs run the driver and firmware published by NVIDIA.".into()
        }
        _ if SOFTWARE_CLAIM_SUFFIXES.iter().any(|end| name.ends_with(end)) => {
            "The signed software version matches this value.".into()
        }
        _ if name.ends_with("-svn") => format!("The firmware is version {value} or later."),
        _ if name.starts_with("pcr") => "The machine has booted exactly the agreed software.".into(),
        _ => "The evidence contains exactly this value.".into(),
    }
}

/// Returns a claim's accepted values, which a policy may give as a list or a single value.
pub fn accepted_values(values: &Value) -> Vec<&Value> {
    as_list(values).iter().collect()
}
