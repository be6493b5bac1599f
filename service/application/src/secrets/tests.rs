use proptest::prelude::*;

use super::*;
use crate::testing::{container, input, member, refused, run_attested, text, token, user, with_policy, world};

fn request(contract: &str, name: &str, body: &str) -> Input {
    let params = vec![("contractId", contract.into()), ("secretName", name.into())];
    Input { params, ..input("", "", "", body.as_bytes()) }
}

fn put(tx: &mut Tx, caller: &Caller, name: &str, body: &str) -> Result<String> {
    let input = request("c", name, body);
    run_attested(tx, |tx, context| put_secret(tx, caller, (&input).into(), context))
        .map(|outcome| text(outcome.output()).to_owned())
}

fn list(tx: &mut Tx, contract: &str) -> String {
    text(&list_secrets(tx, &member("accepted"), &request(contract, "", "")).unwrap()).to_owned()
}

#[test]
fn secrets_are_listed_by_id_and_stored_in_private_table() {
    let mut tx = world();
    assert_eq!(list(&mut tx, "c"), r#"{"value":[]}"#);
    let stored = put(&mut tx, &member("active"), "s1", r#"{"value":"very secret"}"#).unwrap();
    assert_eq!(stored, r#"{"secretId":"active_s1"}"#);
    put(&mut tx, &user("u1"), "s1", r#"{"value":"another"}"#).unwrap();
    put(&mut tx, &user("u1"), "s1", r#"{"value":"overwritten"}"#).unwrap();
    assert_eq!(list(&mut tx, "c"), r#"{"value":[{"secretId":"active_s1"},{"secretId":"u1_s1"}]}"#);
    assert_eq!(list(&mut tx, "other"), r#"{"value":[]}"#);
    assert_eq!(tx.get("secrets-c", b"u1_s1").unwrap(), r#"{"value":"overwritten"}"#);
    let maps: Vec<&str> = tx.writes().maps().map(|(map, _)| map).collect();
    assert_eq!(maps, ["secrets-c"]);
}

#[test]
fn unconditional_writes_to_one_secret_do_not_conflict() {
    let [mut first, mut second] = [world(), world()];
    put(&mut first, &member("active"), "s", r#"{"value":"first"}"#).unwrap();
    put(&mut second, &member("active"), "s", r#"{"value":"second"}"#).unwrap();
    let after_first = crate::testing::commit(first);
    second.into_parts().0.check(after_first.base()).unwrap();
}

#[test]
fn value_if_absent_never_replaces_existing_secret() {
    let mut tx = world();
    tx.put("secrets-old", "active_before", r#"{"value":"old"}"#);
    tx.put(terms::CONTRACT_TERMS, "c", r#"{"terms":{"replaces":"old"}}"#);
    let mut store =
        |name: &str, value: &str| put(&mut tx, &member("active"), name, &json!({ "valueIfAbsent": value }).to_string());
    for name in ["s", "before"] {
        store(name, "old").unwrap();
        store(name, "old").unwrap();
        assert_eq!(refused(store(name, "new")), (409, "SecretExists"));
    }
    assert_eq!(refused(store("s", "")), (400, "ValueMissing"));
    put(&mut tx, &member("active"), "s", r#"{"value":"new"}"#).unwrap();
    assert_eq!(tx.get("secrets-c", b"active_s").unwrap(), r#"{"value":"new"}"#);
    assert_eq!(tx.get("secrets-c", b"active_before"), None, "a value that is there is not stored again");
}

#[test]
fn deleted_secret_is_not_released_and_deletion_is_public() {
    let mut tx = with_policy();
    let clean_room = container();
    put(&mut tx, &member("active"), "s", r#"{"value":"very secret"}"#).unwrap();
    let mut tx = crate::testing::commit(tx);
    let mut delete = |caller: &Caller, name: &str| delete_secret(&mut tx, caller, &request("c", name, ""));
    assert_eq!(refused(delete(&user("u1"), "s")), (404, "SecretNotFound"), "of another owner");
    assert_eq!(refused(delete(&member("accepted"), "s")), (403, "CallerNotAuthorized"));
    assert_eq!(text(&delete(&member("active"), "s").unwrap()), r#"{"secretId":"active_s"}"#);
    let record = tx.get(DELETED_SECRETS, b"c").unwrap();
    assert_eq!(record, r#"{"secretId":"active_s","id":"active","idType":"member"}"#);
    let mut tx = crate::testing::commit(tx);
    assert_eq!(refused(get(&mut tx, "active_s", &clean_room.request())), (404, "SecretNotFound"));
    assert_eq!(list(&mut tx, "c"), r#"{"value":[]}"#);
}

/// A contract's clean rooms also receive the secrets of the contracts that it replaced, so deleting a secret must
/// remove it from those contracts too.
#[test]
fn deleted_secret_is_not_inherited_from_replaced_contract() {
    let mut tx = world();
    put(&mut tx, &member("active"), "s", r#"{"value":"new"}"#).unwrap();
    tx.put("secrets-old", "active_s", r#"{"value":"old"}"#);
    tx.put(terms::CONTRACT_TERMS, "c", r#"{"terms":{"replaces":"old"}}"#);
    delete_secret(&mut tx, &member("active"), &request("c", "s", "")).unwrap();
    assert_eq!(list(&mut tx, "c"), r#"{"value":[]}"#);
}

#[test]
fn d26_secret_value_must_be_non_empty_string_within_limit() {
    for (body, code, named) in [
        ("", "InvalidInput", "body"),
        ("{}", "ValueMissing", "Value must be supplied."),
        (r#"{"value":""}"#, "ValueMissing", "Value must be supplied."),
        (r#"{"value":{"a":1}}"#, "ValueMissing", "value"),
        (r#"{"value":5}"#, "ValueMissing", "value"),
    ] {
        let error = put(&mut world(), &member("active"), "s", body).unwrap_err();
        assert_eq!((error.status, error.code), (400, code), "{body}");
        assert!(error.message.contains(named), "{error}");
    }
    let long = |text: &str, times: usize| format!(r#"{{"value":"{}"}}"#, text.repeat(times));
    let error = put(&mut world(), &member("active"), "s", &long("x", MAX_UTF16_UNITS + 1)).unwrap_err();
    assert_eq!((error.status, error.code), (400, "ValueTooLarge"));
    assert_eq!(error.message, "Length of the value should not exceed 25600 characters. Input is 25601 characters.");
    assert!(put(&mut world(), &member("active"), "s", &long("é", MAX_UTF16_UNITS)).is_ok());
    assert_eq!(refused(put(&mut world(), &member("active"), "s", &long("😀", 12_801))).1, "ValueTooLarge");
}

#[test]
fn secret_encoding_is_stored() {
    let mut tx = world();
    let body = r#"{"value":"_w==","encoding":"base64"}"#;
    assert_eq!(refused(put(&mut tx, &member("active"), "s", body)), (400, "InvalidInput"));
    let body = r#"{"valueIfAbsent":"/w==","encoding":"base64"}"#;
    put(&mut tx, &member("active"), "s", body).unwrap();
    assert_eq!(tx.get("secrets-c", b"active_s").unwrap(), r#"{"value":"/w==","encoding":"base64"}"#);
    // Older versions of cgs stored only the value, without its encoding.
    tx.put("secrets-c", "active_s", r#"{"value":"/w=="}"#);
    put(&mut tx, &member("active"), "s", body).unwrap();
    let stored = tx.get("secrets-c", b"active_s").unwrap();
    assert_eq!(stored, r#"{"value":"/w==","encoding":"base64"}"#);
}

#[test]
fn d17_accepted_members_cannot_store_secrets() {
    let answer = put(&mut world(), &member("accepted"), "s", r#"{"value":"x"}"#);
    assert_eq!(refused(answer), (403, "CallerNotAuthorized"));
}

#[test]
fn d12_clean_room_must_present_evidence_to_store_secret() {
    assert_eq!(refused(put(&mut world(), &Caller::anonymous(), "s", "{}")), (400, "AttestationMissing"));
}

#[test]
fn d09_token_users_cannot_imitate_other_owners_of_secrets() {
    let mut tx = world();
    let fingerprint = "a".repeat(64);
    let ids = ["cleanroom", "cleanroom_x", "a_b", fingerprint.as_str()];
    for id in ids.into_iter().chain(["0d9b2f2e-1111-4c2c-8e0b-2a1f3c4d5e6f"]) {
        tx.put("public:ccf.gov.user_identities", id.to_owned(), r#"{"data":{"tenantId":"t"}}"#);
    }
    let mut by = |id: &str| put(&mut tx, &token(&json!({"oid": id, "tid": "t"})), "s", r#"{"value":"x"}"#);
    for id in ids {
        assert_eq!(refused(by(id)), (403, "SecretOwnerNotSupported"), "{id}");
    }
    let stored = by("0d9b2f2e-1111-4c2c-8e0b-2a1f3c4d5e6f").unwrap();
    assert_eq!(stored, r#"{"secretId":"0d9b2f2e-1111-4c2c-8e0b-2a1f3c4d5e6f_s"}"#);
}

fn get(tx: &mut Tx, id: &str, body: &Value) -> Result<crate::AttestedOutput> {
    let input = request("c", id, &body.to_string());
    run_attested(tx, |tx, context| get_secret(tx, &Caller::anonymous(), &input, context))
}

#[test]
fn d33_secret_is_released_to_clean_room_and_recorded() {
    let mut tx = with_policy();
    let clean_room = container();
    put(&mut tx, &member("active"), "s", r#"{"value":"very secret"}"#).unwrap();
    let outcome = get(&mut tx, "active_s", &clean_room.request()).unwrap();
    let record = tx.get("public:cgs.releases", b"c").unwrap();
    assert_eq!(outcome.output().claims_digest, crypto::sha256(&record));
    let record: Value = serde_json::from_slice(&record).unwrap();
    assert_eq!((&record["kind"], &record["item"]), (&json!("secret"), &json!("active_s")));
    assert_eq!(record["policy"], "contract");
    for name in ["evidenceDigest", "policyVersion"] {
        assert_eq!(record[name].as_str().unwrap().len(), 64, "{name}");
    }
    assert!(!record.to_string().contains("very secret"));
    assert!(!format!("{outcome:?}").contains("very secret"));
    assert_eq!(clean_room.unwrap_response(outcome), "very secret");
}

#[test]
fn d26_secret_release_requires_policy_and_consent() {
    let mut tx = with_policy();
    let clean_room = container();
    put(&mut tx, &member("active"), "s", r#"{"value":"very secret"}"#).unwrap();
    assert_eq!(refused(get(&mut tx, "active_x", &clean_room.request())), (404, "SecretNotFound"));
    let off = r#"{"serializedMemberToStatusMap":"[[\"active\",\"disabled\"]]"}"#;
    tx.put("public:contracts_execution_status", "c", off);
    let why = get(&mut tx, "active_s", &clean_room.request()).unwrap_err();
    assert_eq!((why.status, why.code), (403, "ContractDisabled"));
    assert!(why.message.contains("m[active]"), "{why}");
    assert_eq!(tx.get("public:cgs.releases", b"c"), None);
    let input = request("other", "active_s", &clean_room.request().to_string());
    let other = run_attested(&mut tx, |tx, context| get_secret(tx, &Caller::anonymous(), &input, context)).unwrap_err();
    assert_eq!(other.message, "The clean room policy is missing. Please propose a new clean room policy.");
}

#[test]
fn clean_room_must_sign_secrets_it_stores() {
    let mut tx = with_policy();
    let clean_room = container();
    let stored =
        put(&mut tx, &Caller::anonymous(), "s", &clean_room.signed_request(r#"{"value":"v"}"#).to_string()).unwrap();
    assert_eq!(stored, r#"{"secretId":"cleanroom_s"}"#);
    let mut other = clean_room.signed_request(r#"{"value":"v"}"#);
    other["data"] = clean_room.signed_request(r#"{"value":"w"}"#)["data"].clone();
    let answer = put(&mut tx, &Caller::anonymous(), "s", &other.to_string());
    assert_eq!(refused(answer), (400, "SignatureMismatch"));
    assert_eq!(
        refused(put(&mut tx, &Caller::anonymous(), "s", &clean_room.request().to_string())),
        (400, "InvalidInput")
    );
}

#[test]
fn unreadable_secret_is_an_error_and_not_an_empty_value() {
    let mut tx = world();
    tx.put(&table("c").name, "active_s", "{");
    let listed = list_secrets(&mut tx, &member("active"), &request("c", "", ""));
    assert_eq!(refused(listed), (500, "InternalError"));

    tx.put(&table("c").name, "active_s", r#"{"value":7}"#);
    let stored = put(&mut tx, &member("active"), "s", r#"{"valueIfAbsent":"v"}"#);
    assert_eq!(refused(stored), (500, "InternalError"));
    let granted = inputs::granted_input(&mut tx, "c", "active_s");
    assert_eq!(refused(granted), (500, "InternalError"));
}

proptest! {
    #[test]
    fn d09_secret_storage_keys_do_not_collide(
        one in ("[a-c_-]{0,4}", "[a-c]{1,2}", "[a-c_-]{0,4}"),
        two in ("[a-c_-]{0,4}", "[a-c]{1,2}", "[a-c_-]{0,4}"),
    ) {
        let place = |(contract, owner, name): &(String, String, String)| (table(contract).name, format!("{owner}_{name}"));
        prop_assert_eq!(place(&one) == place(&two), one == two);
    }
}
