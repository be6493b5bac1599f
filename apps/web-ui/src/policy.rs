//! Describes clean room attestation policies in plain language.

use askama::{Template, filters::Safe};
use attestation::{EvidenceKind, TrustedOperator, trusted_verifiers, uvm::AZURE_ISSUER};
use itertools::Itertools;
use serde_json::{Map, Value};
use strict_input::json::unquoted;
use workflows::policy_lint::{HOST_DATA, NO_HOST_DATA, allows_everything, check_claim, describe_trusted_hosts};

use crate::text::{escape, hash};

/// The UVM endorsement claims, which identify who signed the VM that runs the containers. They are described together
/// in one sentence.
const ENDORSEMENT_CLAIMS: [&str; 3] = ["uvm_endorsements-did", "uvm_endorsements-feed", "uvm_endorsements-svn"];
/// Name suffixes of the claims about a signed software version. They are described together in one sentence.
const SOFTWARE_CLAIM_SUFFIXES: [&str; 4] = ["software-issuer", "software-feed", "software-svn", "software-ledgers"];
/// Minimum length at which a hexadecimal string is treated as a digest.
const MIN_DIGEST_DIGITS: usize = 32;

/// A plain-language requirement on clean rooms, and the policy claims behind it.
pub(crate) struct PolicyRequirement {
    /// Name of the first policy claim behind this requirement. It identifies the requirement across versions of a
    /// policy.
    pub(crate) name: String,
    pub(crate) sentence: String,
    /// Whether the requirement allows something unsafe.
    pub(crate) is_bad: bool,
    /// The underlying claims and their values, as HTML.
    pub(crate) proof: Safe<String>,
}

/// A policy's requirements for one kind of attestation evidence. If the policy covers several kinds, a clean room must
/// satisfy the requirements of just one kind.
pub(crate) struct EvidenceRequirements {
    /// A heading that identifies the kind of clean room to which the requirements apply.
    pub(crate) title: String,
    pub(crate) claims: Vec<PolicyRequirement>,
}

#[derive(Template)]
#[template(path = "policy.html")]
struct PolicyView {
    alternatives: Vec<EvidenceRequirements>,
}

/// Renders an attestation policy. The result is empty if the policy has no claims.
pub(crate) fn html(policy: &Map<String, Value>) -> askama::Result<Safe<String>> {
    let alternatives = alternatives(policy);
    PolicyView { alternatives }.render().map(Safe)
}

#[derive(Template)]
#[template(path = "contracts/policy.html")]
struct PolicySummary {
    alternatives: Vec<EvidenceRequirements>,
}

/// Like [`html`], but with the claims folded away behind their sentences. It is for a policy that is already agreed.
pub(crate) fn summary_html(policy: &Map<String, Value>) -> askama::Result<Safe<String>> {
    let alternatives = alternatives(policy);
    PolicySummary { alternatives }.render().map(Safe)
}

/// Groups a policy's requirements by kind of evidence. Claims that no kind of evidence can satisfy are listed last, so
/// that nothing is hidden.
pub(crate) fn alternatives(policy: &Map<String, Value>) -> Vec<EvidenceRequirements> {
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
    if let Some(values) = policy.get(HOST_DATA) {
        claims.push(describe_containers(values));
    }
    if let Some(values) = policy.get("x-ms-sevsnpvm-is-debuggable") {
        let is_open = accepted_values(values).contains(&&Value::Bool(true));
        let sentence = if is_open {
            "Debugging is allowed, so the host can see inside the clean room."
        } else {
            "Debugging is disabled, so the host cannot see inside the clean room."
        };
        claims.push(PolicyRequirement {
            name: "x-ms-sevsnpvm-is-debuggable".into(),
            sentence: sentence.into(),
            is_bad: is_open,
            proof: proof("x-ms-sevsnpvm-is-debuggable", values),
        });
    }
    let operators = describe_operators(policy);
    let has_operators = operators.is_some();
    claims.extend(operators);
    let endorsement = describe_endorsement(policy);
    let has_endorsement = endorsement.is_some();
    let release = describe_software(policy);
    let has_release = release.is_some();
    claims.extend(endorsement);
    claims.extend(release);
    let told = [HOST_DATA, "x-ms-sevsnpvm-is-debuggable"];
    let is_told = |name: &str| {
        told.contains(&name)
            || (has_operators && name == TrustedOperator::CLAIM)
            || (has_endorsement && ENDORSEMENT_CLAIMS.contains(&name))
            || (has_release && SOFTWARE_CLAIM_SUFFIXES.iter().any(|suffix| name.ends_with(suffix)))
    };
    let others = policy.iter().filter(|(name, _)| !is_told(name));
    claims.extend(others.map(|(name, values)| PolicyRequirement {
        name: name.clone(),
        sentence: describe_claim(name, values),
        is_bad: false,
        proof: proof(name, values),
    }));
    claims
}

/// Describes who may run a clean room on a trusted host.
fn describe_operators(policy: &Map<String, Value>) -> Option<PolicyRequirement> {
    let warning = describe_trusted_hosts(policy)?;
    let mut letters = warning.chars();
    Some(PolicyRequirement {
        name: TrustedOperator::CLAIM.into(),
        sentence: format!("{}{}.", letters.next()?.to_uppercase(), letters.as_str()),
        is_bad: true,
        proof: proof(TrustedOperator::CLAIM, policy.get(TrustedOperator::CLAIM)?),
    })
}

/// Describes which containers may run. Some container policies allow any container.
fn describe_containers(values: &Value) -> PolicyRequirement {
    if !allow_all_host_data(values).is_empty() {
        return PolicyRequirement {
            name: HOST_DATA.into(),
            sentence: "Any program can run in the clean room, because its container policy allows everything."
                .to_owned(),
            is_bad: true,
            proof: proof(HOST_DATA, values),
        };
    }
    let digests = accepted_values(values).into_iter().filter(|value| *value != NO_HOST_DATA).count();
    let sentence = match digests {
        0 => "No containers are currently allowed.".to_owned(),
        1 => "The clean room runs only the agreed containers.".to_owned(),
        more => format!("The clean room runs only one of the {more} agreed sets of containers."),
    };
    PolicyRequirement { name: HOST_DATA.into(), sentence, is_bad: false, proof: proof(HOST_DATA, values) }
}

/// Returns the host data values that correspond to container policies which allow any workload.
fn allow_all_host_data(host_data: &Value) -> Vec<&Value> {
    let mut open = accepted_values(host_data);
    open.retain(|value| allows_everything(value));
    open
}

/// Returns whether an attestation policy accepts a container policy that allows any workload.
pub(crate) fn allows_any_program(policy: &Map<String, Value>) -> bool {
    policy.get(HOST_DATA).is_some_and(|values| !allow_all_host_data(values).is_empty())
}

/// Returns the lint warnings for a policy that its plain-language description does not already cover.
pub(crate) fn warnings(policy: &Map<String, Value>) -> Vec<String> {
    let open = policy.get(HOST_DATA).map(allow_all_host_data).unwrap_or_default();
    let told: Vec<String> = open
        .into_iter()
        .flat_map(|value| check_claim(HOST_DATA, value))
        .chain(describe_trusted_hosts(policy))
        .collect();
    let mut warnings = workflows::policy_lint::check_policy(policy);
    warnings.retain(|warning| !told.contains(warning));
    warnings
}

/// Describes the UVM endorsement: who must have signed the VM that runs the containers.
fn describe_endorsement(policy: &Map<String, Value>) -> Option<PolicyRequirement> {
    let [did, feed, release] = ENDORSEMENT_CLAIMS.map(|name| policy.get(name));
    let release = release.and_then(|values| accepted_values(values).into_iter().map(unquoted).next());
    let release = release.map(|release| format!(" (version {release} or later)")).unwrap_or_default();
    let is_foreign = did.is_some_and(|values| accepted_values(values).into_iter().any(|value| value != AZURE_ISSUER));
    let sentence = match (did, feed) {
        (None, None) if release.is_empty() => return None,
        _ if is_foreign => format!(
            "The underlying virtual machine{release} is signed by an issuer other than Microsoft. Whoever holds that \
             issuer's key controls what runs in it."
        ),
        (Some(_), _) => format!("The underlying virtual machine{release} is signed by its publisher."),
        _ => format!("The underlying virtual machine{release} comes from the agreed product line."),
    };
    let mut proofs = ENDORSEMENT_CLAIMS.iter().filter_map(|name| Some(proof(name, policy.get(*name)?).0));
    Some(PolicyRequirement {
        name: ENDORSEMENT_CLAIMS.into_iter().find(|name| policy.contains_key(*name)).unwrap_or_default().into(),
        sentence,
        is_bad: is_foreign,
        proof: Safe(proofs.join("<br>")),
    })
}

/// Describes which signed software versions may run.
fn describe_software(policy: &Map<String, Value>) -> Option<PolicyRequirement> {
    let named = SOFTWARE_CLAIM_SUFFIXES.map(|end| policy.iter().find(|(name, _)| name.ends_with(end)));
    let said = |claim: Option<(&String, &Value)>| {
        let values = claim.map(|(_, values)| accepted_values(values)).unwrap_or_default();
        values.into_iter().map(unquoted).join(" or ")
    };
    let [issuer, feed, version, ledgers] = named;
    let (name, _) = issuer?;
    let mut proofs = named.iter().flatten().map(|(name, values)| proof(name, values).0);
    Some(PolicyRequirement {
        name: name.clone(),
        sentence: format!(
            "The clean room runs version {} or later of {}, signed by its publisher and registered with {}. New \
             versions do not require a vote.",
            said(version),
            said(feed),
            said(ledgers)
        ),
        is_bad: false,
        proof: Safe(proofs.join("<br>")),
    })
}

/// Describes a single claim that is not covered by a dedicated function.
fn describe_claim(name: &str, values: &Value) -> String {
    let value = accepted_values(values).into_iter().map(unquoted).join(" or ");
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

fn proof(name: &str, values: &Value) -> Safe<String> {
    let is_digest = |value: &&Value| {
        value
            .as_str()
            .is_some_and(|text| text.len() >= MIN_DIGEST_DIGITS && text.bytes().all(|digit| digit.is_ascii_hexdigit()))
    };
    let values = accepted_values(values);
    if values.iter().any(is_digest) {
        let digests = values.iter().map(|value| hash(&unquoted(value)).0).join(" or ");
        return Safe(format!("<code>{}</code> {digests}", escape(name)));
    }
    let values = values.into_iter().map(unquoted).join(" or ");
    Safe(format!("<code>{}: {}</code>", escape(name), escape(&values)))
}

/// Returns a claim's accepted values, which a policy may give as a list or a single value.
fn accepted_values(values: &Value) -> Vec<&Value> {
    values.as_array().map_or_else(|| vec![values], |values| values.iter().collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn describe(policy: &Value) -> Vec<PolicyRequirement> {
        describe_claims(policy.as_object().unwrap())
    }

    #[test]
    fn trusted_host_is_flagged_and_its_operator_is_escaped() {
        let policy = json!({ TrustedOperator::CLAIM: [format!("{} <b>Uni</b>\u{202e}", "ab".repeat(32))] });
        let requirements = describe(&policy);
        assert_eq!((requirements.len(), requirements[0].is_bad), (1, true));
        let page = html(policy.as_object().unwrap()).unwrap().0;
        assert!(page.contains("No hardware protects the data") && page.contains("Uni"), "{page}");
        assert!(!page.contains("<b>Uni") && !page.contains('\u{202e}'), "{page}");
        assert_eq!(warnings(policy.as_object().unwrap()), [""; 0], "the requirement already says it");
    }

    #[test]
    fn policy_is_summarised_in_sentences() {
        let policy = json!({
            "uvm_endorsements-did": [AZURE_ISSUER],
            "uvm_endorsements-svn": ["101"],
            "x-ms-sevsnpvm-hostdata": ["ab".repeat(32)],
            "x-ms-sevsnpvm-is-debuggable": [false],
            "pcr4": ["<b>"],
        });
        let claims = describe(&policy);
        let sentences: Vec<&str> = claims.iter().map(|claim| claim.sentence.as_str()).collect();
        assert_eq!(
            sentences,
            [
                "The clean room runs only the agreed containers.",
                "Debugging is disabled, so the host cannot see inside the clean room.",
                "The underlying virtual machine (version 101 or later) is signed by its publisher.",
                "The machine has booted exactly the agreed software."
            ]
        );
        assert!(claims[0].proof.0.contains("<span>abababab</span>"), "{}", claims[0].proof.0);
        assert_eq!(claims[3].proof.0, "<code>pcr4: &#60;b&#62;</code>");
        assert!(claims.iter().all(|claim| !claim.is_bad));
    }

    #[test]
    fn non_microsoft_uvm_issuer_is_flagged() {
        let claims = describe(&json!({"uvm_endorsements-did": [AZURE_ISSUER, "did:x509:0"]}));
        assert!(claims[0].is_bad && claims[0].sentence.contains("an issuer other than Microsoft"));
    }

    #[test]
    fn policy_allowing_debugging_is_flagged() {
        for values in [json!([true]), json!([false, true]), json!(true)] {
            let claims = describe(&json!({ "x-ms-sevsnpvm-is-debuggable": values.clone() }));
            assert!(claims[0].is_bad && claims[0].sentence.contains("can see inside"), "{values}");
        }
        assert!(describe(&json!({"x-ms-sevsnpvm-hostdata": ["none"]}))[0].sentence.starts_with("No containers"));
        assert!(describe(&json!({})).is_empty());
        // This is the digest of the allow-all container policy generated by Azure's tools.
        let open = describe(
            &json!({"x-ms-sevsnpvm-hostdata": ["73973b78d70cc68353426de188db5dfc57e5b766e399935fb73a61127ea26d20"]}),
        );
        assert!(open[0].is_bad && open[0].sentence.starts_with("Any program"), "{}", open[0].sentence);
    }

    #[test]
    fn summary_folds_claims_but_not_warnings() {
        let open = "73973b78d70cc68353426de188db5dfc57e5b766e399935fb73a61127ea26d20";
        let policy = json!({"x-ms-sevsnpvm-hostdata": [open], "uvm_endorsements-did": [AZURE_ISSUER]});
        let html = summary_html(policy.as_object().unwrap()).unwrap().0;
        let (visible, folded) = html.split_once("<details").unwrap();
        assert!(visible.contains(r#"<li class="no">Any program can run"#), "{visible}");
        assert!(!visible.contains("did:x509") && folded.contains("did:x509"), "{html}");
    }

    #[test]
    fn every_policy_claim_is_shown() {
        let policy = json!({"container-software-feed": ["trainer"], "uvm_endorsements-svn": [], "no-such-claim": [1]});
        let html = html(policy.as_object().unwrap()).unwrap().0;
        for name in policy.as_object().unwrap().keys() {
            assert!(html.contains(name), "{name}: {html}");
        }
        assert!(html.contains("No clean room can meet these requirements"), "{html}");
    }

    #[test]
    fn evidence_kinds_are_shown_as_alternatives() {
        let one = html(json!({"x-ms-sevsnpvm-hostdata": ["ab"]}).as_object().unwrap()).unwrap().0;
        let two = html(json!({"x-ms-sevsnpvm-hostdata": ["ab"], "oid": ["u"]}).as_object().unwrap()).unwrap().0;
        assert!(!one.contains("<h3>") && two.matches("<h3>").count() == 2, "{two}");
    }
}
