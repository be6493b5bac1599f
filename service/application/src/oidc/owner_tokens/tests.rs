use handler::{Caller, Input, Query};
use kv::{Tx, UNIT_KEY};
use protocol::tables::{CONTRACT_TERMS, FORMAT};
use serde_json::{Value, json};

use super::*;
use crate::{
    oidc::tests::{decode_token, generate, request_token, token_query, with_issuer_enabled},
    records::RELEASES,
    secrets::grants::require_plain_secret,
    testing::{CleanRoom, NOW, body, commit, container, machine, member, refused, run_attested_at, stored_record},
};

const KEY_FILE: &str = "AGE-SECRET-KEY-1TEST\n";
const VAULT: &str = "cgs-key: {\"kind\":\"vault\",\"audience\":\"https://vault.example\"}\n";
const BUCKET: &str = "# cgs-store: {\"store\":{},\"audience\":\"sts.amazonaws.com\"}\n";
const HOUR: u64 = 3_600_000;

fn service() -> Tx {
    let mut tx = with_issuer_enabled();
    generate(&mut tx).unwrap();
    tx.put(FORMAT, UNIT_KEY.to_vec(), "2");
    store(&mut tx, "ada_both", &format!("{VAULT}{BUCKET}"));
    store(&mut tx, "birch_both", &format!("{VAULT}{BUCKET}"));
    commit(tx)
}

fn store(tx: &mut Tx, id: &str, value: &str) {
    tx.put(&secrets::table("c").name, id.to_owned(), json!({ "value": value }).to_string());
}

fn input(room: &CleanRoom, contract: &str, id: &str, query: &str) -> Input {
    let mut request = room.request();
    request["requestId"] = "ab".repeat(16).into();
    let mut input = crate::testing::input("contractId", contract, "", request.to_string().as_bytes());
    input.params.push(("secretName", id.to_owned()));
    input.query = Query::parse(query);
    input
}

fn access_at(now: u64, tx: &mut Tx, room: &CleanRoom, (contract, id): (&str, &str), query: &str) -> Result<Value> {
    let input = input(room, contract, id, query);
    let outcome = run_attested_at(now, tx, |tx, context| access_grant(tx, &Caller::anonymous(), &input, context))?;
    Ok(serde_json::from_str(&room.unwrap_response(outcome)).unwrap())
}

fn access(tx: &mut Tx, id: &str, query: &str) -> Result<Value> {
    access_at(NOW, tx, &container(), ("c", id), query)
}

fn claims(token: &Value) -> Value {
    serde_json::from_str(&decode_token(token.as_str().unwrap()).1).unwrap()
}

fn last_record(tx: &mut Tx) -> Option<Value> {
    stored_record(tx, RELEASES, b"c").unwrap()
}

fn received(grant: &Value) -> String {
    format!("received={}", sha256_hex(grant.as_str().unwrap()))
}

#[test]
fn access_for_outputs_needs_permission_and_releases_no_key() {
    let mut tx = service();
    let line = BUCKET.replace("{},", r#"{},"jobOutputs":"https://store.example/job-outputs","#);
    store(&mut tx, "ada_open", &format!("{KEY_FILE}{VAULT}{line}"));
    assert_eq!(refused(access(&mut tx, "ada_both", "purpose=output")), (403, "OutputsNotAllowed"));
    assert_eq!(last_record(&mut tx), None);
    let response = access(&mut tx, "ada_open", "purpose=output").unwrap();
    assert_eq!(response["grant"], line.trim_end());
    assert_eq!(claims(&response["storeToken"])["sub"], "urn:cgs:owner:ada:c");
    assert!(response.get("keyToken").is_none());
    let record = last_record(&mut tx).unwrap();
    assert_eq!([&record["kind"], &record["access"]], ["owner-token", "outputs"]);
}

#[test]
fn the_service_sets_every_claim() {
    let mut tx = service();
    let response = access(&mut tx, "ada_both", "sub=other&aud=other&iss=other&exp=9999999999").unwrap();
    let key = claims(&response["keyToken"]);
    let now = NOW / 1000;
    assert_eq!(key["iss"], "https://issuer.example.com");
    assert_eq!(key["sub"], "urn:cgs:owner:ada:c");
    assert_eq!(key["aud"], "https://vault.example");
    assert_eq!((&key["iat"], &key["exp"]), (&json!(now - 60), &json!(now + 300)));
    assert_eq!(key["nbf"], key["iat"]);
    assert_eq!((&key["cgs_contract"], &key["cgs_platform"]), (&json!("c"), &json!("snp-caci")));
    assert_eq!(key["cgs_host_data"], "73973b78d70cc68353426de188db5dfc57e5b766e399935fb73a61127ea26d20");
    assert_eq!(key["cgs_measurement"].as_str().unwrap().len(), 96);
    assert_eq!(key["cgs_transaction"], crate::testing::RELEASED_IN.to_string());
    assert!(key.get(AWS_TAGS).is_none() && key.get("cgs_operator").is_none());

    let store = claims(&response["storeToken"]);
    assert_ne!(store["jti"], key["jti"]);
    let tags = &store[AWS_TAGS]["principal_tags"];
    assert_eq!(tags["cgs_measurement"], json!([key["cgs_measurement"]]));
    assert_eq!(tags.as_object().unwrap().len(), 5);
}

#[test]
fn the_same_addresses_in_another_owners_grant_get_another_subject() {
    let response = access(&mut service(), "birch_both", "").unwrap();
    for token in ["keyToken", "storeToken"] {
        assert_eq!(claims(&response[token])["sub"], "urn:cgs:owner:birch:c");
    }
}

#[test]
fn a_virtual_machine_is_measured_by_its_boot_registers() {
    let response = access_at(NOW, &mut service(), &machine(), ("c", "ada_both"), "").unwrap();
    let token = claims(&response["keyToken"]);
    assert_eq!(token["cgs_platform"], "snp-cvm");
    assert_eq!(token["cgs_measurement"].as_str().unwrap().len(), 64);
    assert!(token.get("cgs_host_data").is_none());
}

#[test]
fn the_public_record_names_the_access_but_no_address() {
    let mut tx = service();
    for (query, accessed) in [("", "wrapped-key kek data"), ("purpose=key", "wrapped-key kek")] {
        let response = access(&mut tx, "ada_both", query).unwrap();
        assert_eq!(response.get("storeToken").is_some(), query.is_empty());
        let record = last_record(&mut tx).unwrap();
        assert_eq!((&record["kind"], &record["access"]), (&json!("secret"), &json!(accessed)));
        assert_eq!(record["subject"], "urn:cgs:owner:ada:c");
        assert!(!record.to_string().contains(".example") && !record.to_string().contains("amazonaws"));
    }
}

#[test]
fn the_subject_survives_a_new_contract_version() {
    let mut tx = service();
    tx.put(ACCEPTED_CONTRACTS, "d", r#"{"data":1}"#);
    tx.put(CONTRACT_TERMS, "d", r#"{"terms":{"replaces":"c"}}"#);
    let policy = json!([machine().register(4)]).to_string();
    tx.put("public:ccf.gov.policies.cleanroom-d", "pcr4", policy);
    let token = claims(&access_at(NOW, &mut tx, &machine(), ("d", "ada_both"), "").unwrap()["keyToken"]);
    assert_eq!((&token["sub"], &token["cgs_contract"]), (&json!("urn:cgs:owner:ada:c"), &json!("d")));
    let input = crate::testing::input("contractId", "d", "", b"");
    let identity = body(&get_owner_identity(&mut tx, &member("active"), &input).unwrap());
    assert_eq!(identity["subject"], "urn:cgs:owner:active:c");
    assert_eq!(identity["trustedHostSubject"], "urn:cgs:trusted-host:owner:active:c");
}

#[test]
fn d78_unreadable_grant_is_not_hidden_from_its_owner() {
    let mut tx = service();
    tx.put(&secrets::table("c").name, "ada_both", "{");
    assert_eq!(own_grants(&mut tx, "c", "ada").unwrap_err().status, 500);
}

#[test]
fn an_owner_sees_only_its_own_grants_and_no_address() {
    let mut tx = service();
    tx.put(ACCEPTED_CONTRACTS, "c", r#"{"data":1}"#);
    let stored = r#"# cgs-store: {"store":{"url":"https://store.example/?sig=1"},"file":"a.age"}"#;
    store(&mut tx, "active_plain", KEY_FILE);
    store(&mut tx, "active_stored", &format!("{KEY_FILE}{stored}"));
    store(&mut tx, "active_wrapped", VAULT);
    store(&mut tx, "actives_wrapped", VAULT);
    let input = crate::testing::input("contractId", "c", "", b"");
    let identity = body(&get_owner_identity(&mut commit(tx), &member("active"), &input).unwrap());
    let expected = json!([
        {"name": "stored", "hasKeyService": false, "file": "a.age"},
        {"name": "wrapped", "hasKeyService": true},
    ]);
    assert_eq!(identity["grants"], expected);
}

#[test]
fn the_ordinary_route_never_issues_an_owner_subject() {
    let mut tx = service();
    for subject in ["urn:cgs:owner:ada:c", "URN:CGS:owner:ada:c", "${jwt:jti}"] {
        let refusal = refused(request_token(&mut tx, &token_query(&[("sub", subject)])));
        assert_eq!(refusal, (403, "SubjectNotAllowed"));
    }
    // A contract can otherwise always use its own ID.
    let id = "urn:cgs:owner:ada:c";
    tx.put(ACCEPTED_CONTRACTS, id, r#"{"data":1}"#);
    assert_eq!(refused(crate::oidc::claim_subject(&mut tx, id, id)), (403, "SubjectNotAllowed"));
}

#[test]
fn no_token_is_issued_while_an_older_node_could_issue_the_same_subject() {
    let mut tx = service();
    tx.remove(FORMAT, UNIT_KEY.to_vec());
    assert_eq!(refused(access(&mut tx, "ada_both", "")), (405, "OwnerTokensNotAvailable"));
    assert_eq!(last_record(&mut tx), None);
}

#[test]
fn secrets_without_owner_services_are_neither_released_nor_recorded() {
    let mut tx = service();
    store(&mut tx, "ada_plain", KEY_FILE);
    store(&mut tx, "ada_wrapped", VAULT);
    store(&mut tx, "ada_password", "cgs-key: hunter2");
    store(&mut tx, "cleanroom_both", &format!("{KEY_FILE}{BUCKET}"));
    for (id, query, expected) in [
        ("ada_plain", "", "GrantHasNoService"),
        ("ada_plain", "purpose=key", "GrantHasNoService"),
        ("ada_wrapped", "", "GrantHasNoService"),
        ("ada_password", "", "NotDataGrant"),
        ("cleanroom_both", "", "GrantHasNoService"),
        ("ada_missing", "", "SecretNotFound"),
    ] {
        assert_eq!(refused(access(&mut tx, id, query)), (404, expected), "{id}");
    }
    assert_eq!(last_record(&mut tx), None);
    assert_eq!(refused(require_plain_secret("ada_wrapped", VAULT)), (400, "GrantNeedsKeyService"));
    assert!(require_plain_secret("ada_password", "cgs-key: hunter2").is_ok());
    assert!(require_plain_secret("ada_stored", &format!("{KEY_FILE}{BUCKET}")).is_ok());
}

#[test]
fn tokens_count_only_with_the_first_release_of_their_grant() {
    let mut tx = service();
    let limits = json!([{ "kind": "secret", "most": 1 }, { "kind": "token", "most": 1 }]);
    tx.put(CONTRACT_TERMS, "c", json!({ "terms": { "limits": limits } }).to_string());
    let proof = received(&access(&mut tx, "ada_both", "").unwrap()["grant"]);
    let mut later = |query: &str| access_at(NOW + HOUR, &mut tx, &container(), ("c", "ada_both"), query);
    assert_eq!(refused(later("")), (403, "LimitReached"));
    assert_eq!(refused(later("received=00")), (403, "LimitReached"));
    assert_eq!(refused(later("purpose=renew")), (409, "GrantChanged"));
    assert!(later(&proof).unwrap()["keyToken"].is_string());
    let renewed = later(&format!("purpose=renew&{proof}")).unwrap();
    assert_eq!(renewed.as_object().unwrap().keys().collect::<Vec<_>>(), ["storeToken"]);
    let record = last_record(&mut tx).unwrap();
    assert_eq!((&record["kind"], &record["access"]), (&json!("owner-token"), &json!("data")));
}

#[test]
fn no_token_is_renewed_after_the_contract_ends_or_the_grant_is_deleted() {
    let mut tx = service();
    let renew = format!("purpose=renew&{}", received(&access(&mut tx, "ada_both", "").unwrap()["grant"]));
    let mut ended = tx.clone();
    ended.put(CONTRACT_TERMS, "c", r#"{"terms":{"validUntil":"2001-01-01T00:00:00Z"}}"#);
    assert_eq!(refused(access(&mut ended, "ada_both", &renew)), (403, "ContractEnded"));
    tx.remove(&secrets::table("c").name, "ada_both");
    assert_eq!(refused(access(&mut tx, "ada_both", &renew)), (404, "SecretNotFound"));
}
