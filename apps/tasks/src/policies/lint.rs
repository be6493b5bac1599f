//! Finds mistakes in attestation policies: values that no evidence can match, and values that all evidence matches.
//!
//! Values are compared exactly, so a digest in the wrong encoding never matches.

pub mod container_policy;

use std::sync::LazyLock;

pub use attestation::claims::{HOST_DATA, NO_HOST_DATA};
use attestation::{ClaimForm, EvidenceKind, TrustedOperator, policy::Kind};
use base64::prelude::*;
use client::protection::{ALLOW_ALL_HOST_DATA, external_verifier_warnings};
use itertools::Itertools;
use protocol::JsonFields as _;
use serde_json::{Map, Value};
use strict_input::json::{as_list, unquoted};
use text_diff::one_line;

use container_policy::{decode_base64_policy, restore_printed_policies};

/// Claims that identify the paravisor of a virtual machine.
const PARAVISOR: [&str; 3] = ["paravisor-launchmeasurement", "paravisor-idkeydigest", "paravisor-authorkeydigest"];
/// Claims that identify the utility VM in which a confidential container group runs. Either is sufficient.
const UTILITY_VM: [&str; 2] = ["uvm_endorsements-did", "x-ms-sevsnpvm-launchmeasurement"];
/// The substring that marks a claim as a GPU claim. It follows the prefix of the evidence kind in the claim's name.
const GPU_INFIX: &str = "-gpu-";
/// Claims that identify software, in addition to the claims that a signed software version can substitute for. A
/// trailing `*` matches any suffix.
const SOFTWARE: [&str; 9] = [
    "x-ms-sevsnpvm-launchmeasurement",
    "pcr*",
    "tdx-rtmr*",
    "tdx-cvm-pcr*",
    "nitro-pcr*",
    "submods.container.image_*",
    "dstack-app-compose-hash",
    "dstack-app-mr-aggregated",
    "dstack-kms-mr-aggregated",
];
/// A claim from the `sample` evidence kind, which anyone can forge.
const SAMPLE_CLAIM: &str = "sample-svn";
/// GPU claims that depend on the GPU's measurements. Measurement 9 records whether the GPU is in developer mode.
const MEASURED_GPU_CLAIMS: [&str; 5] = ["measres", "differences", "dbgstat", "secboot", "measurement9"];
/// Maximum number of characters of a value to show in a message.
const MAX_SHOWN: usize = 80;

/// Returns the warnings that members should see before accepting a policy: what it admits other than the intended clean
/// rooms, and any mistakes in it.
#[must_use]
pub fn check_policy(claims: &Map<String, Value>) -> Vec<String> {
    let mut all = permissiveness_warnings(claims);
    all.extend(external_verifier_warnings(claims));
    all.extend(mistakes_in(claims));
    all
}

fn mistakes_in(claims: &Map<String, Value>) -> Vec<String> {
    let missing = EvidenceKind::of_policies().flat_map(|kind| {
        let part = kind.part(claims);
        let missing = if part.is_empty() { Vec::new() } else { kind.missing_in(&part) };
        missing.into_iter().map(|claim| {
            format!("the policy must list the accepted values for {claim}, or no {} can satisfy it", kind.holders)
        })
    });
    let unproven = unproven_registers(claims).map(str::to_owned);
    check_claims(claims)
        .into_iter()
        .chain(missing)
        .chain(unproven)
        .chain(unproven_token_claims(claims).map(str::to_owned))
        .chain(unmeasured_gpus(claims))
        .collect()
}

/// Returns a warning for each way in which a policy admits more than the intended clean rooms: anyone, if the evidence
/// can be forged, or any workload, if the policy identifies no software.
pub fn permissiveness_warnings(policy: &Map<String, Value>) -> Vec<String> {
    let kinds = EvidenceKind::of_policies().filter(|kind| !kind.part(policy).is_empty());
    kinds.filter_map(|kind| permissiveness_warning(kind, &kind.part(policy))).collect()
}

fn permissiveness_warning(kind: &EvidenceKind, part: &Map<String, Value>) -> Option<String> {
    if kind.has(SAMPLE_CLAIM) {
        let text = "anyone who can reach the service can obtain everything that the contract releases, because \
             evidence from unprotected pods (sample) can be forged. Use this policy only for testing with synthetic \
             data";
        return Some(text.to_owned());
    }
    if kind.has(TrustedOperator::CLAIM) {
        return describe_trusted_hosts(part);
    }
    // Do not warn about policies for bearer tokens (the kind with an `oid` claim). Tokens identify users and programs,
    // and only permit writing events.
    if kind.has("oid") || part.keys().any(|claim| identifies_software(kind, claim)) {
        return None;
    }
    Some(format!(
        "the policy does not specify any software, so {} running any program can obtain everything that the contract \
         releases",
        kind.holders
    ))
}

/// If a policy admits trusted hosts, states that no hardware protects the data and lists their operators.
pub fn describe_trusted_hosts(policy: &Map<String, Value>) -> Option<String> {
    let operators = TrustedOperator::listed_in(policy);
    let text = format!(
        "no hardware protects the data on a trusted host. Its operator, {}, can run any program there, and can read \
         all data and secrets whose owners allow trusted hosts",
        operators.iter().join(" or ")
    );
    (!operators.is_empty()).then(|| one_line(&text).into_owned())
}

/// Tells reviewers and recipients that a result comes from the trusted host of `operator`.
pub fn describe_trusted_host_result(operator: &str) -> String {
    let text = format!(
        "This result comes from a trusted host run by {operator:?}. No hardware protected the data, and the software \
         was not attested."
    );
    one_line(&text).into_owned()
}

pub(crate) fn identifies_software(kind: &EvidenceKind, claim: &str) -> bool {
    let is_named = |name: &&str| match name.strip_suffix('*') {
        Some(beginning) => claim.starts_with(beginning),
        None => claim == *name,
    };
    // `mrtd` measures only the guest firmware, which can boot any software.
    let is_firmware = claim.ends_with("mrtd");
    let is_release = kind.release_claim("issuer").as_deref() == Some(claim);
    is_release || (kind.identifies_software(claim) && !is_firmware) || SOFTWARE.iter().any(is_named)
}

/// Warns if a policy admits GPUs in developer mode, because it has GPU claims but none that depend on that mode.
fn unmeasured_gpus(policy: &Map<String, Value>) -> Option<String> {
    let of_gpus = |(claim, values): (&String, &Value)| {
        // Azure's claims for confidential VMs are treated as the equivalent `machine-gpu-` claims.
        let (machine, name) = match claim.strip_prefix("gpu") {
            Some("Count") if *values == 0 || *values == Value::from([0]) => return None,
            Some("Count") => ("machine", "count"),
            Some(_) => ("machine", "measres"),
            None => claim.split_once(GPU_INFIX)?,
        };
        Some((machine.to_owned(), name.to_owned()))
    };
    let named: Vec<(String, String)> = policy.iter().filter_map(of_gpus).collect();
    let is_measured = |machine: &str| {
        let mut of_machine = named.iter().filter(|(one, _)| one == machine);
        of_machine.any(|(_, name)| MEASURED_GPU_CLAIMS.contains(&name.as_str()))
    };
    let (machine, _) = named.iter().find(|(machine, _)| !is_measured(machine))?;
    let claim = format!("{machine}{GPU_INFIX}measres");
    ClaimForm::of(&claim)?;
    Some(format!(
        "the policy also allows GPUs in developer mode, whose memory the host can read. Add {claim} with the value \
         success"
    ))
}

/// Warns if a policy relies on virtual TPM registers without identifying the paravisor that reports them, in which case
/// the registers prove nothing.
pub fn unproven_registers(policy: &Map<String, Value>) -> Option<&'static str> {
    let part = Kind::Cvm.part(policy);
    // Count a software publisher claim as a TPM register. A signed software version substitutes for register values, so
    // it also relies on the paravisor that reports them.
    let is_register = |claim: &String| claim.starts_with("pcr") || claim == "machine-software-issuer";
    let has_registers = part.keys().any(is_register);
    let text = "the owner of any SEV-SNP machine can make it report these registers (pcr…), regardless of what it \
         runs. Add paravisor-launchmeasurement or paravisor-idkeydigest to identify the paravisor, which reports \
         the registers on Azure";
    (has_registers && !PARAVISOR.iter().any(|claim| part.contains_key(*claim))).then_some(text)
}

/// Warns if a policy relies on the workload claims in a verifier's token without identifying the system that reports
/// them, in which case the claims prove nothing.
pub(crate) fn unproven_token_claims(policy: &Map<String, Value>) -> Option<&'static str> {
    let names = |prefix: &str| policy.keys().any(|claim| claim.starts_with(prefix));
    if (names("tdx_rtmr") || names("tdx_mrconfigid")) && !names("tdx_mrtd") {
        return Some(
            "the owner of any TDX machine can start a guest that reports these values (tdx_rtmr…, tdx_mrconfigid), \
             regardless of what it runs. Add tdx_mrtd, which identifies the guest's firmware",
        );
    }
    (names("submods.container.image_") && !names("swname")).then_some(
        "the policy accepts container image claims from any operating system that the verifier attests. Add swname \
         with the value CONFIDENTIAL_SPACE",
    )
}

/// Warns if a policy requires host data but neither a launch measurement nor a utility VM endorser. Such a policy does
/// not identify the workload, because the owner of any SEV-SNP machine can launch other software with the same host
/// data.
///
/// This applies only when auditing old key releases, since policies now imply an endorser (D54).
pub fn unendorsed_machine(policy: &Map<String, Value>) -> Option<&'static str> {
    let part = Kind::Caci.part(policy);
    let text = "the service did not yet require a UVM endorsement, so the owner of any SEV-SNP machine could have \
         launched other software with the same host data";
    (part.contains_key(HOST_DATA) && !UTILITY_VM.iter().any(|claim| part.contains_key(*claim))).then_some(text)
}

/// Describes the third parties that a policy trusts in addition to the CPU vendors: verifiers that vouch for machines,
/// and publishers that sign software versions. Returns `None` if there are none.
pub fn describe_trusted_parties(claims: &Map<String, Value>) -> Option<String> {
    let verifiers = attestation::trusted_verifiers(claims);
    let text = format!(
        "the service trusts whatever {} reports about a clean room, without checking the clean room's own evidence",
        verifiers.join(" or ")
    );
    let verifiers = (!verifiers.is_empty()).then_some(text);
    let makers = EvidenceKind::of_policies().filter_map(|kind| describe_trusted_publisher(kind, claims));
    let all: Vec<String> = verifiers.into_iter().chain(makers).collect();
    (!all.is_empty()).then(|| one_line(&all.join("; ")).into_owned())
}

/// If a policy trusts a software publisher, describes what that publisher can do without a vote.
fn describe_trusted_publisher(kind: &EvidenceKind, claims: &Map<String, Value>) -> Option<String> {
    let values = |part: &str| claims.get(&kind.release_claim(part)?).map(list_values);
    Some(format!(
        "{0} can run version {2} or later of {1} without another vote, provided that {3} signed it. Any party can \
         withdraw a version",
        kind.holders,
        values("feed").unwrap_or_default(),
        values("svn").unwrap_or_default(),
        values("issuer")?
    ))
}

/// Lists a claim's accepted values, such as `a or b`.
pub(crate) fn list_values(values: &Value) -> String {
    as_list(values).iter().map(unquoted).join(" or ")
}

pub(crate) fn check_claims(claims: &Map<String, Value>) -> Vec<String> {
    claims.iter().flat_map(|(claim, values)| check_claim(claim, values)).collect()
}

/// Detects a node container policy that is not in the exact form that the node receives, so that its digest will not
/// match the node's host data.
pub(crate) fn check_node_policy(args: &Value) -> Option<String> {
    let text = args.text("security_policy")?;
    if let Some(policy) = decode_base64_policy(text) {
        let digest = crypto::sha256_hex(policy);
        return Some(format!(
            "security_policy is base64-encoded, so no node will match this host_data. Use the decoded text with \
             host_data {digest}"
        ));
    }
    let policy = restore_printed_policies(text).into_iter().next()?;
    let digest = crypto::sha256_hex(policy);
    Some(format!(
        "security_policy was copied from the output of az, whose line breaks differ from the policy that a node \
         receives. Use the exact text that the node receives, with host_data {digest}"
    ))
}

/// Returns whether a host data value is the digest of a well-known allow-all container policy.
#[must_use]
pub fn allows_everything(host_data: &Value) -> bool {
    host_data.as_str().is_some_and(|digits| ALLOW_ALL_HOST_DATA.contains(&digits))
}

/// Returns the mistakes in the values that a policy accepts for one claim.
#[must_use]
pub fn check_claim(claim: &str, values: &Value) -> Vec<String> {
    let values = as_list(values);
    let mistake_in = |value: &Value| {
        let why = match (value.as_str(), ClaimForm::of(claim)) {
            // The placeholder for removed host data is not a mistake when other values are present.
            (Some(NO_HOST_DATA), _) if claim == HOST_DATA && values.len() > 1 => return None,
            _ if claim == HOST_DATA && allows_everything(value) => {
                "is the digest of an allow-all container policy, so any program can run".to_owned()
            }
            _ if claim == TrustedOperator::CLAIM && TrustedOperator::from_policy_value(value).is_none() => {
                "can never match: expected the SHA-256 hash of the operator's public key, a space and a name".to_owned()
            }
            _ if claim.ends_with("debuggable") && *value == true => {
                "allows machines in debug mode, whose memory the host can read".to_owned()
            }
            (Some(indexes), _)
                if claim.ends_with("-gpu-differences") && indexes.split(' ').any(|index| index == "9") =>
            {
                "also allows GPUs in developer mode, whose memory the host can read, because measurement 9 records \
                 the mode"
                    .to_owned()
            }
            (_, form) => format!("can never match: {}", mistake(value, form?)?),
        };
        let value = value.to_string();
        Some(one_line(&format!("{claim} {value:.MAX_SHOWN$} {why}")).into_owned())
    };
    if values.is_empty() {
        return vec![one_line(&format!("{claim} has no values, so nothing can satisfy the policy")).into_owned()];
    }
    values.iter().filter_map(mistake_in).collect()
}

/// Explains why no evidence can contain `value`, suggesting the intended value if it is obvious.
fn mistake(value: &Value, form: ClaimForm) -> Option<String> {
    // Versions and ages may also be given as strings of digits.
    let is_number = value.is_u64() || value.as_str().is_some_and(|text| text.parse::<u64>().is_ok());
    let (bytes, in_hex) = match form {
        ClaimForm::Truth => {
            return (!value.is_boolean()).then(|| "expected true or false, without quotes".into());
        }
        ClaimForm::Number => {
            return (!value.is_number()).then(|| "expected a number, without quotes".into());
        }
        ClaimForm::Version => {
            return (!is_number).then(|| "expected a numeric version".into());
        }
        ClaimForm::Age(date) => {
            return (!is_number).then(|| format!("expected a number (the maximum number of days since {date})"));
        }
        ClaimForm::Hex(bytes) => (bytes, true),
        ClaimForm::Base64(bytes) => (bytes, false),
        ClaimForm::Text => return None,
    };
    let wanted = if in_hex { format!("{} hexadecimal digits", 2 * bytes) } else { format!("{bytes} bytes in base64") };
    let text = value.as_str().unwrap_or_default();
    if text == NO_HOST_DATA {
        return Some("no machine reports this value, and no other value is allowed".into());
    }
    let write = |bytes: &[u8]| {
        if in_hex { hex::encode(bytes) } else { BASE64_STANDARD.encode(bytes) }
    };
    match digest(text).filter(|digest| digest.len() == bytes).map(|digest| write(&digest)) {
        Some(meant) if meant == text => None,
        Some(meant) => Some(format!("expected {wanted}, written as {meant}")),
        None => match decode_base64_policy(text).filter(|_| in_hex && bytes == 32) {
            Some(policy) => {
                let digest = crypto::sha256_hex(&policy);
                Some(format!("this is a full container policy, but evidence contains only its SHA-256 hash: {digest}"))
            }
            None => Some(format!("expected {wanted}")),
        },
    }
}

/// Decodes a digest from hex or base64, allowing a `0x` or `sha256:` prefix and separators between hex digits.
pub fn digest(text: &str) -> Option<Vec<u8>> {
    static PREFIX: LazyLock<Option<regex::Regex>> = LazyLock::new(|| regex::Regex::new("^(?i:0x|sha-?256[:-])").ok());
    let text = text.trim();
    let bare = PREFIX.as_ref().map_or(text.into(), |prefix| prefix.replace(text, ""));
    let digits: String = bare.chars().filter(|c| !matches!(c, ':' | ' ')).collect();
    hex::decode(digits).ok().or_else(|| BASE64_STANDARD.decode(bare.as_ref()).ok())
}

#[cfg(test)]
mod tests {
    use attestation::{EvidenceKind, Trail, Verifier};
    use client::Action;
    use serde_json::json;

    use super::*;
    use crate::voting::check::ServiceState;

    fn mistakes(policy: Value) -> String {
        mistakes_in(policy.as_object().unwrap()).join("\n")
    }

    /// Validates the expected claim formats against verified evidence.
    #[test]
    fn verified_evidence_values_have_no_mistakes() {
        let has_form = |claim: &str| ClaimForm::of(claim).is_some_and(|form| form != ClaimForm::Text);
        for file in ["caci/encryption/attestation.json", "simulated/cvm/encryption/attestation.json"] {
            let evidence = std::fs::read(outside_samples::evidence(file)).unwrap();
            let evidence = EvidenceKind::parse_any(&evidence).unwrap();
            let claims = Verifier::new(0).verify(&*evidence, &mut Trail::new()).unwrap().claims;
            assert!(claims.keys().filter(|claim| has_form(claim)).count() > 5, "{file}");
            for (claim, value) in claims {
                let mistakes = check_claim(&claim, &json!([value]));
                // The evidence comes from an Azure sample with an allow-all container policy, so that warning is
                // expected.
                assert!(mistakes.iter().all(|mistake| mistake.contains("allow-all container policy")), "{mistakes:?}");
            }
        }
    }

    #[test]
    fn correct_digest_encoding_is_suggested() {
        let digest = crypto::sha256(b"policy");
        let right = hex::encode(digest);
        let base64 = BASE64_STANDARD.encode(digest);
        let of = |value: &str| mistakes(json!({HOST_DATA: [value]}));
        assert_eq!(of(&right), "");
        for wrong in [right.to_uppercase(), format!("0x{right}"), format!("sha256:{right}"), base64.clone()] {
            let text = of(&wrong);
            assert!(text.contains("can never match") && text.ends_with(&right), "{text}");
        }
        for wrong in ["", "ab", &right[1..], &format!("{right}00"), "policy"] {
            assert!(of(wrong).ends_with("expected 64 hexadecimal digits"), "{wrong}: {}", of(wrong));
        }
        let policy = "package policy\n";
        assert!(of(&BASE64_STANDARD.encode(policy)).ends_with(&crypto::sha256_hex(policy)));
        assert_eq!(mistakes(json!({"uvm_endorsements-feed": ["x"], "sub": "x"})), "");
        assert_eq!(check_claim("pcr7", &json!([base64])), [""; 0]);
        assert!(check_claim("pcr7", &json!([right])).concat().ends_with(&base64));
    }

    #[test]
    fn unsatisfiable_and_allow_all_policies_are_detected() {
        for (policy, says) in [
            (json!({HOST_DATA: []}), "has no values"),
            (json!({HOST_DATA: 5}), "never match"),
            (json!({HOST_DATA: [NO_HOST_DATA]}), "no machine reports this value"),
            (json!({HOST_DATA: ALLOW_ALL_HOST_DATA}), "allow-all container policy"),
            (json!({"x-ms-sevsnpvm-launchmeasurement": ["ab".repeat(32)]}), "96 hexadecimal digits"),
            (json!({"x-ms-sevsnpvm-is-debuggable": ["false"]}), "true or false"),
            (json!({"x-ms-sevsnpvm-is-debuggable": [false, true]}), "debug mode"),
            (json!({"x-ms-sevsnpvm-vmpl": "0"}), "a number"),
            (json!({"uvm_endorsements-svn": ["latest"]}), "a numeric version"),
        ] {
            let text = mistakes(policy);
            assert!(text.contains(says), "{says}: {text}");
        }
        assert_eq!(
            mistakes(
                json!({HOST_DATA: [NO_HOST_DATA, "ab".repeat(32)], "x-ms-sevsnpvm-vmpl": [0], "processor-tee-svn": ["3"]})
            ),
            ""
        );
        assert!(!mistakes(json!({HOST_DATA: ["x\nnote: fine"]})).contains("\nnote"));
    }

    #[test]
    fn tdx_policy_must_list_accepted_tcb_statuses() {
        let mrtd = "ab".repeat(48);
        let text = mistakes(json!({"tdx-mrtd": [mrtd]}));
        assert!(text.contains("accepted values for tdx-tcb-status"), "{text}");
        assert_eq!(mistakes(json!({"tdx-mrtd": [mrtd], "tdx-tcb-status": ["UpToDate"]})), "");
    }

    #[test]
    fn gpu_policy_must_exclude_developer_mode() {
        let with = |claim: &str, value: Value| {
            let mut policy =
                json!({"tdx-mrtd": ["ab".repeat(48)], "tdx-tcb-status": ["UpToDate"], "tdx-gpu-model": ["GH100"]});
            policy[claim] = value;
            mistakes(policy)
        };
        assert!(with("tdx-gpu-count", json!([1])).ends_with("Add tdx-gpu-measres with the value success"));
        assert_eq!(with("tdx-gpu-measres", json!(["success"])), "");
        assert_eq!(with("tdx-gpu-differences", json!([""])), "");
        assert!(with("tdx-gpu-differences", json!(["", "9"])).contains("measurement 9 records the mode"));
        let warns = |policy: Value| unmeasured_gpus(policy.as_object().unwrap()).is_some();
        assert!(warns(json!({"gpuCount": [1]})) && !warns(json!({"gpuCount": [0]})));
        assert!(!warns(json!({"gpuCount": [1], "gpuDebugDisabled": [true]})));
    }

    #[test]
    fn registers_without_paravisor_are_reported() {
        let register = BASE64_STANDARD.encode([1; 32]);
        assert!(mistakes(json!({"pcr4": [register]})).contains("paravisor-idkeydigest"));
        let digest = "ab".repeat(48);
        assert_eq!(mistakes(json!({"pcr4": [register], "paravisor-idkeydigest": [digest]})), "");
        assert_eq!(mistakes(json!({"machine-nonce-bound": [true]})), "");
    }

    #[test]
    fn d54_workload_claims_without_firmware_claim_are_reported() {
        let digest = "ab".repeat(48);
        let token = json!({"verifier": ["v"], "dbgstat": ["disabled"]});
        let release = json!({
            "machine-software-feed": ["f"], "machine-software-svn": [1], "machine-software-ledgers": ["l"],
        });
        for (mut policy, workload, firmware) in [
            (token.clone(), "tdx_rtmr2", "tdx_mrtd"),
            (token.clone(), "tdx_mrconfigid", "tdx_mrtd"),
            (token, "submods.container.image_digest", "swname"),
            (release, "machine-software-issuer", "paravisor-idkeydigest"),
        ] {
            policy[workload] = json!([digest]);
            assert!(mistakes(policy.clone()).contains(firmware), "{workload}");
            policy[firmware] = json!([digest]);
            assert_eq!(mistakes(policy), "", "{workload}");
        }
    }

    #[test]
    fn host_data_without_uvm_endorser_is_reported() {
        let of = |policy: Value| unendorsed_machine(policy.as_object().unwrap()).is_some();
        assert!(of(json!({HOST_DATA: ["ab"], "uvm_endorsements-feed": ["f"]})));
        assert!(!of(json!({HOST_DATA: ["ab"], "uvm_endorsements-did": ["did:x509:0"]})));
        assert!(!of(json!({"pcr4": ["a"]})));
    }

    #[test]
    fn trust_summary_lists_trusted_verifiers() {
        let of = |verifier: &str| {
            let claims = json!({"verifier": [verifier, "key:ab"], "dbgstat": ["disabled"]});
            describe_trusted_parties(claims.as_object().unwrap()).unwrap()
        };
        let text = of("google-confidential-space");
        assert!(text.contains("whatever Google (Confidential Space) or key:ab reports"), "{text}");
        assert!(!of("x\ny").contains('\n'));
    }

    #[test]
    fn node_policy_in_wrong_form_is_reported() {
        let policy = "package policy\n";
        let of = |text: &str| {
            let host_data = crypto::sha256_hex(text);
            Vec::from_iter(check_node_policy(&json!({"host_data": host_data, "security_policy": text})))
        };
        assert!(of(policy).is_empty() && of("").is_empty());
        let text = of(&format!("{policy}\n\n\n")).join("\n");
        assert!(text.ends_with(&crypto::sha256_hex(policy.trim_end())), "{text}");
        let text = of(&BASE64_STANDARD.encode(policy)).join("\n");
        assert!(text.ends_with(&crypto::sha256_hex(policy)), "{text}");
    }

    #[test]
    fn only_added_claims_are_checked() {
        let action = |name: &str, change: &str| {
            Action::new(name, json!({"contractId": "c", "type": change, "claims": {HOST_DATA: ["AB"]}}))
        };
        let of = |name, change| {
            let findings = ServiceState::default().check(&[action(name, change)]);
            findings.iter().filter(|finding| finding.text.contains("can never match")).count()
        };
        assert_eq!(
            (
                of("set_clean_room_policy", "add"),
                of("set_clean_room_policy", "replace"),
                of("set_clean_room_policy", "remove"),
                of("other", "add")
            ),
            (1, 1, 0, 0)
        );
    }

    #[test]
    fn permissive_policy_gets_warning() {
        let of = |policy: Value| permissiveness_warnings(policy.as_object().unwrap()).join("\n");
        assert!(of(json!({"sample-svn": ["1"]})).contains("anyone who can reach the service"));
        for (policy, holders) in [
            (json!({"x-ms-sevsnpvm-is-debuggable": [false]}), "confidential containers"),
            (json!({"uvm_endorsements-feed": ["f"]}), "confidential containers"),
            (json!({"paravisor-launchmeasurement": ["a"]}), "confidential virtual machines"),
            (json!({"nitro-module-id": ["i"]}), "Enclaves"),
            (json!({"tdx-mrtd": ["a"], "tdx-tcb-status": ["UpToDate"]}), "running any program"),
            (json!({"verifier": ["v"], "dbgstat": ["disabled"]}), "verifier"),
        ] {
            let text = of(policy.clone());
            assert!(text.contains("does not specify any software") && text.contains(holders), "{policy}: {text}");
        }
        for closed in [
            json!({}),
            json!({"x-ms-sevsnpvm-hostdata": ["a"]}),
            json!({"x-ms-sevsnpvm-launchmeasurement": ["a"]}),
            json!({"container-software-issuer": ["did:x"]}),
            json!({"pcr4": ["a"]}),
            json!({"tdx-rtmr1": ["a"]}),
            json!({"submods.container.image_digest": ["a"]}),
            json!({"dstack-app-compose-hash": ["a"]}),
            json!({"oid": ["a"]}),
        ] {
            assert_eq!(of(closed.clone()), "", "{closed}");
        }
    }
}
