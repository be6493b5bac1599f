use crypto::{
    Curve, SigningKey,
    issue::{Validity, self_signed},
};
use serde_json::json;

use super::*;
use crate::policies::{change::SOFTWARE_PUBLISHER, lint::HOST_DATA};

const ALLOW_ALL: &str = "73973b78d70cc68353426de188db5dfc57e5b766e399935fb73a61127ea26d20";

fn record<T: serde::de::DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

fn policy(operation: &str, kind: &str, claims: Value) -> Action {
    let mut args = json!({"contractId": "trial", "type": operation, "policyType": kind});
    args["claims"] = claims;
    Action::new("set_clean_room_policy", args)
}

fn with_policy(claims: Value) -> ServiceState {
    ServiceState { policies: [("trial".to_owned(), record(claims))].into(), ..ServiceState::default() }
}

fn messages(state: &ServiceState, actions: &[Action], severity: Severity) -> String {
    let findings = state.check(actions).into_iter();
    let texts: Vec<String> =
        findings.filter(|finding| finding.severity == severity).map(|finding| finding.text).collect();
    texts.join("\n")
}

fn warnings(state: &ServiceState, actions: &[Action]) -> String {
    messages(state, actions, Severity::Warning)
}

#[test]
fn permissive_malformed_and_misspelt_policies_get_warnings() {
    let of = |claims| warnings(&ServiceState::default(), &[policy("add", "snp-caci", claims)]);
    assert!(of(json!({HOST_DATA: [ALLOW_ALL]})).contains("any program"));
    assert!(of(json!({HOST_DATA: ["ABC"]})).contains("64 hexadecimal digits"));
    assert!(
        of(json!({"x-ms-sevsnpvm-hostdta": ["ab"]})).contains("does not contain the claim \"x-ms-sevsnpvm-hostdta\"")
    );
    assert_eq!(of(json!({HOST_DATA: ["ab".repeat(32)]})), "");
}

#[test]
fn resulting_policy_is_checked() {
    let digest = json!({HOST_DATA: ["ab".repeat(32)]});
    let state = with_policy(json!({HOST_DATA: ["ab".repeat(32)], "x-ms-sevsnpvm-is-debuggable": [false]}));
    let removed = warnings(&state, &[policy("remove", "snp-caci", digest.clone())]);
    assert!(removed.contains("any program") && removed.contains("can withhold"));
    let replaced = messages(&state, &[policy("replace", "snp-caci", digest.clone())], Severity::Note);
    assert!(replaced.contains("drops or changes a requirement"));
    let open = with_policy(json!({HOST_DATA: [ALLOW_ALL]}));
    assert!(warnings(&open, &[policy("add", "snp-caci", digest.clone())]).contains("any program"));
    assert_eq!(warnings(&open, &[policy("replace", "snp-caci", digest.clone())]), "");

    // A later change to the current policy does not fix a permissive scheduled policy.
    let mut scheduled = policy("replace", "snp-caci", json!({"x-ms-sevsnpvm-is-debuggable": [false]}));
    scheduled.args.as_mut().unwrap()["from"] = "2099-01-01T00:00:00Z".into();
    assert!(warnings(&state, &[scheduled, policy("add", "snp-caci", digest)]).contains("any program"));
}

#[test]
fn d87_token_policy_without_firmware_is_refused() {
    for (workload, system) in [("tdx_rtmr1", "tdx_mrtd"), ("submods.container.image_digest", "swname")] {
        let state = with_policy(json!({workload: ["a", "b"]}));
        let change = |operation, claim: &str| [policy(operation, "verifier-token", json!({claim: ["a"]}))];
        let errors = |operation, claim| messages(&state, &change(operation, claim), Severity::Error);
        assert!(errors("add", workload).contains(&format!("Add {system}")));
        assert!(errors("replace", workload).contains(system));
        assert_eq!(errors("add", system), "");
        assert_eq!(errors("remove", workload), "");
    }
}

#[test]
fn d116_voters_are_warned_about_unrestricted_verifiers() {
    for (kind, claim) in [("verifier-token", "verifier"), ("dstack-app", "dstack-app-id")] {
        let found = warnings(&ServiceState::default(), &[policy("add", kind, json!({claim: ["a"]}))]);
        assert!(found.contains("Milan"), "{found}");
    }
}

#[test]
fn unsound_policy_is_error_only_when_claims_are_added() {
    let errors = |state: &ServiceState, action| messages(state, &[action], Severity::Error);
    let registers = json!({"pcr4": ["a", "b"]});
    let added = policy("add", "snp-cvm", registers.clone());
    assert!(errors(&ServiceState::default(), added).contains("paravisor"));
    let removed = policy("remove", "snp-cvm", json!({"pcr4": ["a"]}));
    assert_eq!(errors(&with_policy(registers), removed), "");
    let digest = policy("add", "snp-caci", json!({HOST_DATA: ["ab".repeat(32)]}));
    assert!(errors(&with_policy(json!({SOFTWARE_PUBLISHER: ["did:x"]})), digest).contains("would have to match both"));
}

#[test]
fn policy_replacement_warns_about_cancelled_schedule() {
    let state = ServiceState {
        next_policies: [("trial".to_owned(), record(json!({"from": "2099-06-30T00:00:00Z"})))].into(),
        ..ServiceState::default()
    };
    let of = |operation| warnings(&state, &[policy(operation, "snp-caci", json!({HOST_DATA: ["ab".repeat(32)]}))]);
    assert_eq!(of("replace"), "this cancels the policy replacement scheduled for trial on 2099-06-30 00:00 UTC");
    assert_eq!(of("add"), "");
}

#[test]
fn issuer_without_audiences_gets_warning() {
    let issuer = || Action::new("set_jwt_issuer", json!({"issuer": "i"}));
    let audiences = |list: &[&str]| Action::new("set_jwt_issuer_audiences", json!({"issuer": "i", "audiences": list}));
    let new = ServiceState::default();
    let restricted =
        ServiceState { audiences: [("i".to_owned(), vec!["a".to_owned()])].into(), ..ServiceState::default() };
    for (state, actions, is_open) in [
        (&new, vec![issuer()], true),
        (&new, vec![issuer(), audiences(&["a"])], false),
        (&new, vec![issuer(), audiences(&["a"]), audiences(&[])], true),
        (&restricted, vec![issuer()], false),
        (&restricted, vec![audiences(&[])], true),
    ] {
        assert_eq!(warnings(state, &actions).contains("any audience"), is_open, "{actions:?}");
    }
}

#[test]
fn server_certificate_that_is_also_ca_gets_warning() {
    let of = |bundle: &str| {
        let action = Action::new("set_ca_cert_bundle", json!({"name": "roots", "cert_bundle": bundle}));
        warnings(&ServiceState::default(), &[action])
    };
    let key = SigningKey::generate(Curve::P256).unwrap();
    let root = crypto::issue::service_certificate(&key, "root", Validity { from: 0, days: 2 });
    let root = root.unwrap().to_pem();
    assert_eq!(of(&root), "");
    let text = of(&(root + include_str!("../../../../../crates/crypto/src/certificate/server-and-authority.pem")));
    assert!(text.starts_with("CN=localhost is both a server certificate"), "{text}");
}

#[test]
fn only_lowering_recovery_threshold_gets_warning() {
    let state = ServiceState { recovery_threshold: 3, ..ServiceState::default() };
    for name in members::SET_THRESHOLD {
        let of = |threshold: u64| warnings(&state, &[Action::new(name, json!({"recovery_threshold": threshold}))]);
        assert!(of(2).contains("lowers the recovery threshold from 3 to 2"), "{name}");
        assert_eq!(of(3) + &of(4), "");
    }
}

#[test]
fn new_member_with_duplicate_name_or_key_gets_warning() {
    let [key, other_key] = [(); 2].map(|()| SigningKey::generate(Curve::P256).unwrap());
    let certificate = |key, from| self_signed(key, "uni", &[], Validity { from, days: 1 }).unwrap();
    let (known, renewed, other) = (certificate(&key, 0), certificate(&key, 86_400), certificate(&other_key, 0));
    let share_key = crypto::wrap::generate_rsa_pair().unwrap().0;
    let state = ServiceState {
        members: vec![record(json!({
            "memberId": known.id(), "certificate": known.to_pem(), "memberData": {"identifier": "uni"},
            "publicEncryptionKey": share_key, "recoveryRole": "Participant", "status": "Active",
        }))],
        ..ServiceState::default()
    };
    let of = |name: &str, certificate: &crypto::Certificate, share_key: Option<&str>| {
        let args =
            json!({"cert": certificate.to_pem(), "member_data": {"identifier": name}, "encryption_pub_key": share_key});
        warnings(&state, &[Action::new("set_member", args)])
    };
    assert!(of("university", &renewed, None).contains("remove the old entry"));
    assert!(of("uni", &other, None).contains("remove the old entry"));
    assert!(of("bank", &other, Some(&share_key)).contains("the same recovery key as uni"));
    assert!(!of("uni", &other, Some(&share_key)).contains("recovery key"));
    assert_eq!(of("bank", &other, None) + &of("uni", &known, Some(&share_key)), "");
}
