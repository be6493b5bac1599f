use handler::Caller;
use serde_json::{Value, json};

use super::*;
use crate::{
    records::RELEASES,
    testing::{body, commit, input, refused, run_attested, with_policy},
};

const APP: &str = "0123456789abcdef0123456789abcdef01234567";

fn info() -> Value {
    json!({
        "teeVariant": "dstack-tdx", "mrAggregated": "aa".repeat(32), "osImageHash": "bb".repeat(32), "mrSystem": "cc".repeat(32),
        "appId": APP, "composeHash": "dd".repeat(32), "instanceId": "", "deviceId": "ee".repeat(32), "keyProviderInfo": "7b7d",
        "tcbStatus": "UpToDate", "advisoryIds": [],
    })
}

/// Sets up contract `c` with a policy that admits the application in [`info`] and a key management service.
fn with_dstack_policy() -> Tx {
    let mut tx = with_policy();
    for (name, values) in [
        ("dstack-app-id", json!([format!("0x{}", APP.to_uppercase())])),
        ("dstack-app-compose-hash", json!(["dd".repeat(32)])),
        ("dstack-app-os-image-hash", json!(["bb".repeat(32)])),
        ("dstack-app-gateway-id", json!(["ab12"])),
        ("dstack-kms-mr-aggregated", json!(["aa".repeat(32)])),
    ] {
        tx.put("public:ccf.gov.policies.cleanroom-c", name, values.to_string());
    }
    commit(tx)
}

type Handler = fn(&mut Tx, &Caller, &Input, &mut AttestedContext) -> AttestedResult;

fn ask(tx: &mut Tx, handler: Handler, contract: &str, info: &Value) -> Value {
    let input = input("contractId", contract, "", info.to_string().as_bytes());
    let outcome = run_attested(tx, |tx, context| handler(tx, &Caller::anonymous(), &input, context)).unwrap();
    body(outcome.output())
}

#[test]
fn admitted_application_may_boot_and_is_recorded_once() {
    for contract in ["c", ""] {
        let mut tx = with_dstack_policy();
        let answer = ask(&mut tx, authorise_application, contract, &info());
        assert_eq!(answer, json!({ "isAllowed": true, "gatewayAppId": "ab12", "reason": "" }), "{contract:?}");
        let record: Value = serde_json::from_slice(&tx.get(RELEASES, b"c").unwrap()).unwrap();
        assert_eq!((&record["kind"], &record["item"]), (&json!("boot"), &json!(APP)));
        let mut tx = commit(tx);
        ask(&mut tx, authorise_application, contract, &info());
        assert!(tx.is_read_only(), "an equal answer is not recorded again");
        let answer = ask(&mut tx, authorise_key_service, contract, &info());
        assert_eq!(answer["isAllowed"], true);
    }
}

#[test]
fn metadata_reports_contract_gateway() {
    let ask = |contract: &str| {
        let input = input("contractId", contract, "", b"");
        body(&get_metadata(&mut with_dstack_policy(), &Caller::anonymous(), &input).unwrap())["gatewayAppId"].clone()
    };
    assert_eq!(ask("c"), "ab12");
    assert_eq!(ask(""), "");
}

#[test]
fn refusal_includes_reason() {
    for (field, value, expected) in [
        ("appId", json!("00".repeat(20)), "do not match the contract policy"),
        ("composeHash", json!("00".repeat(32)), "do not match the contract policy"),
        ("tcbStatus", json!("OutOfDate"), "dstack-app-tcb-status"),
        ("tcbStatus", json!(""), "dstack-app-tcb-status"),
        ("advisoryIds", json!(["INTEL-SA-00615"]), "INTEL-SA-00615"),
    ] {
        let mut changed = info();
        changed[field] = value;
        let answer = ask(&mut with_dstack_policy(), authorise_application, "c", &changed);
        assert_eq!(answer["isAllowed"], false);
        assert!(answer["reason"].as_str().unwrap().contains(expected), "{field}: {answer}");
        assert_eq!(ask(&mut with_dstack_policy(), authorise_application, "", &changed)["isAllowed"], false);
    }
    // An empty TCB status is accepted for SEV-SNP.
    let mut other = info();
    other["teeVariant"] = "dstack-amd-sev-snp".into();
    other["tcbStatus"] = "".into();
    assert_eq!(ask(&mut with_dstack_policy(), authorise_application, "c", &other)["isAllowed"], true);
}

#[test]
fn refusal_identifies_missing_policy_or_mismatched_claim() {
    let mut tx = with_policy();
    let reason = |tx: &mut Tx, handler: Handler, contract: &str, info: &Value| {
        ask(tx, handler, contract, info)["reason"].as_str().unwrap().to_owned()
    };
    for contract in ["c", ""] {
        let of_service = reason(&mut tx, authorise_key_service, contract, &info());
        assert!(of_service.contains(&format!("dstack-kms-mr-aggregated {}", "aa".repeat(32))), "{of_service}");
        assert!(of_service.contains("of kind dstack-kms"), "{of_service}");
        let of_application = reason(&mut tx, authorise_application, contract, &info());
        assert!(of_application.contains("of kind dstack-app"), "{of_application}");
    }
    let mut changed = info();
    changed["mrAggregated"] = "0f".repeat(32).into();
    let text = reason(&mut with_dstack_policy(), authorise_key_service, "c", &changed);
    let expected = format!(
        "Claims from the key management service that do not match: dstack-kms-mr-aggregated is \"{}\".",
        "0f".repeat(32)
    );
    assert!(text.ends_with(&expected), "{text}");
}

/// A contract that not all members voted on is used only if the webhook URL specifies it. Otherwise a member could use
/// a contract of its own to give any program the keys of other members' applications.
#[test]
fn non_unanimous_contract_applies_only_when_specified_in_url() {
    let mut tx = with_dstack_policy();
    let terms = json!({ "terms": { "parties": ["active"] }, "unanimous": false });
    tx.put("public:ccf.gov.contract_terms", "c", terms.to_string());
    let mut tx = commit(tx);
    assert_eq!(ask(&mut tx, authorise_application, "c", &info())["isAllowed"], true);
    let answer = ask(&mut tx, authorise_application, "", &info());
    assert_eq!(answer["isAllowed"], false);
    assert!(answer["reason"].as_str().unwrap().contains("/app/contracts/c/dstack"), "{answer}");
}

#[test]
fn policy_with_only_gateway_and_advisories_admits_nothing() {
    let mut tx = with_policy();
    for (name, value) in [("dstack-app-gateway-id", "ab12"), ("dstack-app-advisory-ids", "INTEL-SA-00615")] {
        tx.put("public:ccf.gov.policies.cleanroom-c", name, json!([value]).to_string());
    }
    let mut tx = commit(tx);
    for contract in ["c", ""] {
        let answer = ask(&mut tx, authorise_application, contract, &info());
        assert_eq!(answer["isAllowed"], false, "{contract:?}");
    }
}

#[test]
fn policy_that_does_not_pin_software_admits_nothing() {
    for claims in [
        &["dstack-app-id"][..],
        &["dstack-app-id", "dstack-app-compose-hash"],
        &["dstack-app-id", "dstack-app-os-image-hash"],
    ] {
        let mut tx = with_policy();
        for claim in claims {
            let value = match *claim {
                "dstack-app-id" => APP.to_owned(),
                "dstack-app-compose-hash" => "dd".repeat(32),
                _ => "bb".repeat(32),
            };
            tx.put("public:ccf.gov.policies.cleanroom-c", *claim, json!([value]).to_string());
        }
        let mut tx = commit(tx);
        for contract in ["c", ""] {
            let answer = ask(&mut tx, authorise_application, contract, &info());
            assert_eq!(answer["isAllowed"], false, "{claims:?}");
            let reason = answer["reason"].as_str().unwrap();
            assert!(reason.contains("dstack-app-compose-hash, and"), "{contract:?}: {reason}");
        }
    }
}

#[test]
fn varying_unconstrained_app_id_writes_no_new_records() {
    let mut tx = with_policy();
    for (name, digit) in [("dstack-app-compose-hash", "dd"), ("dstack-app-os-image-hash", "bb")] {
        let hash = json!([digit.repeat(32)]).to_string();
        tx.put("public:ccf.gov.policies.cleanroom-c", name, hash);
    }
    let mut tx = commit(tx);
    let mut changed = info();
    for id in ["01", "02"] {
        changed["appId"] = id.into();
        assert_eq!(ask(&mut tx, authorise_application, "c", &changed)["isAllowed"], true);
        assert_eq!(tx.is_read_only(), id == "02");
        tx = commit(tx);
    }
}

#[test]
fn withdrawn_consent_blocks_boot() {
    let mut tx = with_dstack_policy();
    let off = r#"{"serializedMemberToStatusMap":"[[\"active\",\"disabled\"]]"}"#;
    tx.put("public:contracts_execution_status", "c", off);
    for handler in [authorise_application as Handler, authorise_key_service] {
        let answer = ask(&mut tx, handler, "c", &info());
        assert_eq!(answer["isAllowed"], false);
        assert!(answer["reason"].as_str().unwrap().contains("m[active]"), "{answer}");
    }
    assert_eq!(tx.get(RELEASES, b"c"), None);
}

#[test]
fn malformed_request_error_identifies_field() {
    let input = input("contractId", "c", "", b"{}");
    let answer = run_attested(&mut with_dstack_policy(), |tx, context| {
        authorise_application(tx, &Caller::anonymous(), &input, context)
    });
    assert!(answer.as_ref().unwrap_err().message.contains("mrAggregated"), "{answer:?}");
    assert_eq!(refused(answer), (400, "InvalidInput"));
}
