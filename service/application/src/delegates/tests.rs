mod inheritance;

use serde_json::json;

use super::*;
use crate::{
    records, secrets, software,
    testing::{CleanRoom, container, input, machine, member, refused, run_attested, text, with_policy},
};

fn request(of: &str, id: &str, body: &str) -> Input {
    let params = vec![("contractId", "c".into()), ("delegateType", of.into()), ("delegateId", id.into())];
    Input { params, ..input("", "", "", body.as_bytes()) }
}

fn put(tx: &mut Tx, of: &str, id: &str, data: &Value) -> Result<Output> {
    put_by(&container(), tx, of, id, data)
}

fn put_by(clean_room: &CleanRoom, tx: &mut Tx, of: &str, id: &str, data: &Value) -> Result<Output> {
    let input = request(of, id, &clean_room.signed_request(&data.to_string()).to_string());
    run_attested(tx, |tx, context| put_delegate(tx, &Caller::anonymous(), (&input).into(), context))
        .map(|outcome| outcome.into_parts().unwrap().0)
}

fn get(tx: &mut Tx, of: &str, id: &str) -> Value {
    let output = get_delegate(tx, &member("accepted"), &request(of, id, "")).unwrap();
    serde_json::from_str::<Value>(text(&output)).unwrap()["claims"].take()
}

fn list(tx: &mut Tx) -> String {
    text(&list_delegates(tx, &member("accepted"), &request("", "", "")).unwrap()).to_owned()
}

#[test]
fn clean_room_can_add_and_remove_delegation() {
    let mut tx = with_policy();
    let change = |word: &str, values: &[&str]| json!({"type": word, "claims": {"x-ms-sevsnpvm-hostdata": values}});
    assert_eq!(list(&mut tx), r#"{"value":[]}"#);
    assert_eq!(put(&mut tx, "secrets", "s", &change("add", &["aa", "aa", "bb"])).unwrap(), Output::empty());
    assert_eq!(get(&mut tx, "secrets", "s"), json!({"x-ms-sevsnpvm-hostdata": ["aa", "bb"]}));
    assert_eq!(list(&mut tx), r#"{"value":[{"delegateType":"secrets","delegateId":"s"}]}"#);
    put(&mut tx, "secrets", "s", &change("remove", &["aa", "bb"])).unwrap();
    assert_eq!(get(&mut tx, "secrets", "s"), json!({}));
    assert_eq!(list(&mut tx), r#"{"value":[]}"#);
    assert_eq!(get(&mut tx, "secrets", "unknown"), json!({}));
}

const POLICY: &str = "public:ccf.gov.policies.cleanroom-c";

const HOST_DATA: &str = "x-ms-sevsnpvm-hostdata";

fn add_host_data(value: &str) -> Value {
    json!({"type": "add", "claims": {HOST_DATA: value}})
}

#[test]
fn delegation_lapses_when_delegator_loses_access() {
    let mut tx = with_policy();
    let other = machine();
    let registers = tx.get(POLICY, b"pcr4").unwrap();
    tx.put(POLICY, "pcr4", r#"["another image"]"#);
    tx.put("secrets-c", "x_s", r#"{"value":"v"}"#);
    let change = json!({"type": "add", "policyType": "snp-cvm", "claims": {"pcr4": other.register(4)}});
    put(&mut tx, "secrets", "x_s", &change).unwrap();
    let ask = |tx: &mut Tx| {
        let params = vec![("contractId", "c".into()), ("secretName", "x_s".into())];
        let input = Input { params, ..input("", "", "", other.request().to_string().as_bytes()) };
        run_attested(tx, |tx, context| secrets::get_secret(tx, &Caller::anonymous(), &input, context))
    };
    assert!(ask(&mut tx).is_ok());
    // Allowing more values in the contract's policy keeps the delegation in force. Requiring a claim that was not
    // recorded for the delegating clean room makes the delegation lapse.
    let allowed = tx.get(POLICY, HOST_DATA.as_bytes()).unwrap();
    let more = String::from_utf8(allowed.to_vec()).unwrap().replace('[', r#"["aa","#);
    tx.put(POLICY, HOST_DATA, more.clone());
    assert!(ask(&mut tx).is_ok());
    tx.put(POLICY, "x-ms-ver", r#"["3"]"#);
    assert_eq!(refused(ask(&mut tx)), (400, "VerifySnpAttestationFailed"));
    tx.remove(POLICY, "x-ms-ver");
    assert!(ask(&mut tx).is_ok());
    // The members remove the delegator's image from the policy.
    tx.put(POLICY, HOST_DATA, r#"["aa"]"#);
    assert_eq!(refused(ask(&mut tx)), (400, "VerifySnpAttestationFailed"));
    assert_eq!((get(&mut tx, "secrets", "x_s"), list(&mut tx)), (json!({}), r#"{"value":[]}"#.to_owned()));
    // When another clean room sets the same delegate's policy, the claims of the lapsed delegation do not come back.
    tx.put(POLICY, "pcr4", registers);
    put_by(&other, &mut tx, "secrets", "x_s", &add_host_data("bb")).unwrap();
    assert_eq!(get(&mut tx, "secrets", "x_s"), json!({HOST_DATA: ["bb"]}));
}

#[test]
fn delegated_policy_requires_every_delegator_to_stay_admitted() {
    let mut tx = with_policy();
    put(&mut tx, "secrets", "s", &add_host_data("aa")).unwrap();
    put_by(&machine(), &mut tx, "secrets", "s", &add_host_data("bb")).unwrap();
    assert_eq!(get(&mut tx, "secrets", "s"), json!({HOST_DATA: ["aa", "bb"]}));
    for claim in [HOST_DATA, "pcr4"] {
        let voted = tx.get(POLICY, claim.as_bytes()).unwrap();
        tx.remove(POLICY, claim);
        assert_eq!(get(&mut tx, "secrets", "s"), json!({}), "without {claim}");
        tx.put(POLICY, claim, voted);
    }
    assert_eq!(get(&mut tx, "secrets", "s"), json!({HOST_DATA: ["aa", "bb"]}));
    let row = json!({"delegateType": "secrets", "delegateId": "s", "claims": {HOST_DATA: ["aa"]}});
    let key = records::composite_key("secrets", "s");
    tx.put("public:policies.cleanroom-delegates-c", key, row.to_string());
    assert_eq!(get(&mut tx, "secrets", "s"), json!({}), "a policy without delegators is not in force");
}

/// Withdrawing software must end its delegations even though the contract's policy lists only one of the three TPM
/// registers from which the software digest is computed.
#[test]
fn delegation_lapses_when_delegator_software_is_withdrawn() {
    let mut tx = with_policy();
    let room = machine();
    put_by(&room, &mut tx, "secrets", "s", &add_host_data("bb")).unwrap();
    let registers = [4, 9, 11].map(|number| (format!("pcr{number}"), room.register(number).clone()));
    let kind = EvidenceKind::named("snp-cvm").unwrap();
    let digest = hex::encode(kind.software_digest(&registers.into()).unwrap());
    let withdraw = |tx: &mut Tx, digest: &str| {
        let rules = json!({"withdrawn": [{"digest": digest, "proposalId": "p"}]});
        tx.put(software::RULES, "c", rules.to_string());
    };
    withdraw(&mut tx, &"ab".repeat(32));
    assert_eq!(get(&mut tx, "secrets", "s"), json!({HOST_DATA: ["bb"]}));
    withdraw(&mut tx, &digest);
    assert_eq!(get(&mut tx, "secrets", "s"), json!({}));

    // Older versions of cgs recorded only the claims listed in the policy, which do not identify the software that ran.
    let claims = json!({"pcr4": room.register(4)});
    let row =
        json!({"delegateType": "secrets", "delegateId": "s", "claims": {HOST_DATA: ["bb"]}, "vouchers": [claims]});
    let key = records::composite_key("secrets", "s");
    tx.put("public:policies.cleanroom-delegates-c", key, row.to_string());
    withdraw(&mut tx, &"ab".repeat(32));
    assert_eq!(get(&mut tx, "secrets", "s"), json!({}));
    tx.remove(software::RULES, "c");
    assert_eq!(get(&mut tx, "secrets", "s"), json!({HOST_DATA: ["bb"]}));
}

#[test]
fn delegation_requires_consent() {
    let mut tx = with_policy();
    let off = r#"{"serializedMemberToStatusMap":"[[\"active\",\"disabled\"]]"}"#;
    tx.put("public:contracts_execution_status", "c", off);
    assert_eq!(refused(put(&mut tx, "secrets", "s", &add_host_data("aa"))), (403, "ContractDisabled"));
}

#[test]
fn d36_contract_cannot_delegate_another_contracts_id_as_subject() {
    let mut tx = with_policy();
    let federation = oidc::FEDERATION;
    put(&mut tx, federation, "d", &add_host_data("aa")).unwrap();
    tx.put("public:ccf.gov.accepted_contracts", "d", "{}");
    assert_eq!(refused(put(&mut tx, federation, "d", &add_host_data("bb"))), (403, "SubjectNotAllowed"));
    put(&mut tx, federation, "d", &json!({"type": "remove", "claims": {HOST_DATA: "aa"}})).unwrap();
    put(&mut tx, federation, "c", &add_host_data("aa")).unwrap();
    put(&mut tx, "secrets", "d", &add_host_data("aa")).unwrap();
}

#[test]
fn d04_invalid_change_error_identifies_field() {
    for (data, named) in [
        (json!({"type": "x", "claims": {}}), "type"),
        (json!({"type": "add"}), "claims"),
        (json!({"type": "add", "policyType": "jwt", "claims": {"oid": "x"}}), "policyType"),
        (json!({"type": "add", "claims": {"constructor": "x"}}), "'constructor'"),
        (json!({"type": "add", "policyType": "snp-cvm", "claims": {"x-ms-ver": "x"}}), "'x-ms-ver'"),
        (json!({"type": "remove", "claims": {"x-ms-ver": "x"}}), "x-ms-ver"),
    ] {
        let why = put(&mut with_policy(), "secrets", "s", &data).unwrap_err();
        assert_eq!((why.status, why.code), (400, "InvalidInput"), "{data}");
        assert!(why.message.contains(named), "{why}");
    }
}

#[test]
fn delegate_receives_only_delegated_secret() {
    let mut tx = with_policy();
    let other = machine();
    tx.put(POLICY, "pcr4", r#"["another image"]"#);
    tx.put("secrets-c", "x_s", r#"{"value":"v"}"#);
    tx.put("secrets-c", "x_t", r#"{"value":"w"}"#);
    let ask = |tx: &mut Tx, id: &str| {
        let params = vec![("contractId", "c".into()), ("secretName", id.into())];
        let input = Input { params, ..input("", "", "", other.request().to_string().as_bytes()) };
        run_attested(tx, |tx, context| secrets::get_secret(tx, &Caller::anonymous(), &input, context))
    };
    let why = ask(&mut tx, "x_s").unwrap_err();
    assert_eq!(why.message, "Attestation claims do not match the contract policy, or the delegated policies.");
    let register = other.register(4);
    put(&mut tx, "secrets", "x_s", &json!({"type": "add", "policyType": "snp-cvm", "claims": {"pcr4": register}}))
        .unwrap();
    let outcome = ask(&mut tx, "x_s").unwrap();
    let record: Value = serde_json::from_slice(&tx.get("public:cgs.releases", b"c").unwrap()).unwrap();
    assert_eq!(record["policy"], "secrets/x_s");
    assert_eq!(other.unwrap_response(outcome), "v");
    assert_eq!(refused(ask(&mut tx, "x_t")), (400, "VerifySnpAttestationFailed"));
    // A clean room that meets only a delegate's policy cannot delegate further.
    let data = json!({"type": "add", "claims": {"x-ms-ver": "3"}}).to_string();
    let input = request("secrets", "x_s", &other.signed_request(&data).to_string());
    let answer = run_attested(&mut tx, |tx, context| put_delegate(tx, &Caller::anonymous(), (&input).into(), context));
    assert_eq!(refused(answer), (400, "VerifySnpAttestationFailed"));
}

fn apply_change(claims: &Value, change: PolicyChange, requested: &Value) -> Result<Value, String> {
    let mut claims = claims.as_object().unwrap().clone();
    let done = change.apply(&mut claims, requested.as_object().unwrap(), "clean room policy");
    done.map(|()| Value::Object(claims)).map_err(|why| why.message)
}

#[test]
fn adding_claim_values_deduplicates() {
    for (before, asked, after) in [
        (json!({}), json!({"a": "x"}), json!({"a": ["x"]})),
        (json!({}), json!({"a": ["x", "x", "y", 1]}), json!({"a": ["x", "y", 1]})),
        (json!({"a": ["x"]}), json!({"a": ["y", "x"], "b": 2}), json!({"a": ["x", "y"], "b": [2]})),
        (json!({"a": [true]}), json!({"a": [false]}), json!({"a": [false]})),
        (json!({"a": ["x"]}), json!({}), json!({"a": ["x"]})),
    ] {
        assert_eq!(apply_change(&before, PolicyChange::Add, &asked), Ok(after), "{asked}");
    }
}

#[test]
fn only_existing_claim_values_can_be_removed() {
    for (before, asked, after) in [
        (json!({"a": ["x", "y"]}), json!({"a": "x"}), Ok(json!({"a": ["y"]}))),
        (json!({"a": ["x", "y"], "b": [1]}), json!({"a": ["x", "y"]}), Ok(json!({"b": [1]}))),
        (json!({"a": [true]}), json!({"a": false}), Ok(json!({}))),
        (
            json!({}),
            json!({"a": "x"}),
            Err("Cannot remove values of a because the key does not exist in the clean room policy claims".to_owned()),
        ),
        (
            json!({"a": ["x", 1]}),
            json!({"a": "z"}),
            Err("Trying to remove value 'z' from x,1 and it does not exist".to_owned()),
        ),
    ] {
        assert_eq!(apply_change(&before, PolicyChange::Remove, &asked), after, "{asked}");
    }
}

#[test]
fn claim_values_must_be_non_empty_and_scalar() {
    for asked in [json!({"a": []}), json!({"a": null}), json!({"a": [{}]}), json!({"a": [["x"]]})] {
        assert!(apply_change(&json!({}), PolicyChange::Add, &asked).unwrap_err().contains("'a'"), "{asked}");
    }
    let many: Vec<u32> = (0..257).collect();
    assert!(apply_change(&json!({}), PolicyChange::Add, &json!({"a": many})).unwrap_err().contains("256"));
}
