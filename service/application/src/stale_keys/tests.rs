use kv::UNIT_KEY;
use protocol::{
    custody::{CustodyEvent, CustodyRecord, Epoch, Holder},
    stale_keys::POD_AUTHORITY_BUNDLE,
    tables::{CONTRACT_TERMS, FORMAT},
};
use serde_json::json;

use super::*;
use crate::{
    attested::AttestedResult,
    testing::{NOW, body, commit, container, input, member, refused, run_attested, stored_record, token, with_policy},
};

const ISSUER: &str = "public:ccf.gov.oidc_issuer";
const SIGNING: &str = "public:ccf.gov.signing";
const CA: &str = "public:ccf.gov.ca";

fn append(tx: &mut Tx, event: CustodyEvent) {
    let nonce = String::new();
    custody::append(tx, &CustodyRecord { event, nonce }).unwrap();
    save(tx);
}

pub(crate) fn save(tx: &mut Tx) {
    *tx = commit(tx.clone());
}

/// Commits an epoch in which the first `holders` members hold shares.
pub(crate) fn start_epoch(tx: &mut Tx, threshold: u64, holders: usize) {
    let holder = |number| Holder { member: format!("member {number}"), key: format!("key {number}"), owner: false };
    let holders = (0..holders).map(holder).collect();
    let epoch = Epoch { threshold, holders, ..Epoch::default() };
    append(tx, CustodyEvent::Epoch(epoch));
}

/// Raises the service to format level 3, with the founder as the only share holder.
pub(crate) fn start_chain(tx: &mut Tx, strict: bool) {
    tx.put(FORMAT, UNIT_KEY.to_vec(), "3");
    append(tx, CustodyEvent::Start { strict, upgraded: false });
    start_epoch(tx, 1, 1);
}

/// Does the primary's work, and returns the number of transactions that it committed.
pub(crate) fn replace_all(tx: &mut Tx) -> usize {
    let has_written = |_: &usize| {
        let replace = |tx: &mut Tx, context: &mut AttestedContext| -> AttestedResult {
            replace_next(tx, context).map(|()| Output::empty().into())
        };
        run_attested(tx, replace).unwrap();
        assert!(tx.writes().maps().all(|(table, _)| !table.starts_with("public:")));
        let has_written = !tx.is_read_only();
        save(tx);
        has_written
    };
    (0..10).take_while(has_written).count()
}

pub(crate) fn kinds(tx: &mut Tx) -> Vec<StaleKeyKind> {
    list(tx, NOW).unwrap().iter().map(|key| key.kind).collect()
}

type Handler<T> = fn(&mut Tx, &Caller, &Input, &mut AttestedContext) -> AttestedResult<T>;

/// Calls a handler for contract `c` as a member, and commits its writes.
fn call<T>(tx: &mut Tx, handler: Handler<T>) -> Result<Value> {
    let input = input("contractId", "c", "", b"");
    let outcome = run_attested(tx, |tx, context| handler(tx, &member("active"), &input, context))?;
    save(tx);
    Ok(body(outcome.output()))
}

fn vote_for_key(tx: &mut Tx, settings: &str, request: &'static str) {
    tx.put(settings, "enabled", "true");
    tx.put(settings, "generateSigningKeyRequestId", request);
    tx.put(settings, "generateSigningKeyKid", "k");
    save(tx);
}

fn published(tx: &mut Tx) -> Vec<Value> {
    call(tx, oidc::get_keys).unwrap()["keys"].as_array().unwrap().clone()
}

fn signing_key(tx: &mut Tx) -> Value {
    body(&signing::get_info(tx, &member("active"), &Input::default()).unwrap())["publicKeyPem"].take()
}

fn request_token(tx: &mut Tx) -> Result {
    let now = NOW / 1000;
    let query = format!("exp={}&iat={now}&jti=j&sub=s&tid=t&aud=a", now + 300);
    let input = input("contractId", "c", &query, container().request().to_string().as_bytes());
    run_attested(tx, |tx, context| oidc::issue_token(tx, &Caller::anonymous(), &input, context))?;
    save(tx);
    Ok(())
}

fn request_signature(tx: &mut Tx) -> Result {
    let mut request = container().request();
    request["payload"] = "aGk=".into();
    let input = input("contractId", "c", "", request.to_string().as_bytes());
    run_attested(tx, |tx, context| signing::sign(tx, &Caller::anonymous(), (&input).into(), context))?;
    save(tx);
    Ok(())
}

fn with_founder(strict: bool) -> Tx {
    let mut tx = with_policy();
    start_chain(&mut tx, strict);
    tx
}

fn generate_token_key(tx: &mut Tx, request: &'static str) -> Value {
    tx.put(ISSUER, "issuerUrl", "https://issuer.example");
    vote_for_key(tx, ISSUER, request);
    call(tx, oidc::generate_key).unwrap()
}

fn generate_ca(tx: &mut Tx, settings: &Value) {
    tx.put(CA, "c", settings.to_string());
    call(tx, ca::generate_key).unwrap();
}

fn generate_every_key(tx: &mut Tx) {
    generate_token_key(tx, "1");
    vote_for_key(tx, SIGNING, "1");
    call(tx, signing::generate_key).unwrap();
    call(tx, key_broker::create_authority).unwrap();
    tx.put("event-keys", "c", vec![7; 32]);
    for id in ["cleanroom_cache", "active_deposit"] {
        tx.put(&secrets::table("c").name, id, r#"{"value":"v"}"#);
    }
    generate_ca(tx, &json!({"enabled": "true", "requestId": "1"}));
}

const EVERY_KIND: [StaleKeyKind; 6] = [
    StaleKeyKind::TokenKey,
    StaleKeyKind::SigningKey,
    StaleKeyKind::PodCa,
    StaleKeyKind::EventKey,
    StaleKeyKind::ContractCa,
    StaleKeyKind::CleanRoomSecret,
];

#[test]
fn ordinary_service_reports_every_stale_key_and_keeps_using_it() {
    let mut tx = with_founder(false);
    generate_every_key(&mut tx);
    assert_eq!(kinds(&mut tx), []);
    let before = published(&mut tx);
    start_epoch(&mut tx, 2, 2);
    assert_eq!(replace_all(&mut tx), 0);
    assert_eq!(kinds(&mut tx), EVERY_KIND);
    assert_eq!(published(&mut tx), before);
    request_token(&mut tx).unwrap();
    let stale = list(&mut tx, NOW).unwrap();
    assert_eq!(stale[0].names, ["k-1"]);
    assert_eq!(stale[5].names, ["cleanroom_cache"]);
    let relevant = |contract| stale.iter().filter(|key| key.is_relevant_to(contract)).count();
    assert_eq!((relevant("c"), relevant("other")), (6, 3));
    let stranger = token(&json!({"oid": "stranger"}));
    assert!(list_stale_keys(&mut tx, &stranger, &Input::default()).is_err());
}

#[test]
fn keys_from_before_level_3_are_stale_from_the_first_epoch() {
    let mut tx = with_policy();
    generate_every_key(&mut tx);
    assert_eq!((kinds(&mut tx), replace_all(&mut tx)), (vec![], 0));
    start_chain(&mut tx, false);
    assert_eq!(kinds(&mut tx), EVERY_KIND);
}

#[test]
fn strict_service_stops_using_stale_keys_and_replaces_them() {
    let mut tx = with_founder(true);
    generate_every_key(&mut tx);
    let (token_keys, signing) = (published(&mut tx), signing_key(&mut tx));
    start_epoch(&mut tx, 2, 2);
    assert_eq!(refused(request_token(&mut tx)), (503, "KeyBeingReplaced"));
    assert_eq!(refused(request_signature(&mut tx)), (503, "KeyBeingReplaced"));
    assert_eq!(signing_key(&mut tx), "");
    assert_eq!(replace_all(&mut tx), 3);
    request_token(&mut tx).unwrap();
    request_signature(&mut tx).unwrap();
    let new_keys = published(&mut tx);
    assert_eq!(new_keys.len(), 1);
    assert!(new_keys[0]["n"] != token_keys[0]["n"] && new_keys[0]["kid"] != token_keys[0]["kid"]);
    let new_signing = signing_key(&mut tx);
    let token_key = stored_record(&mut tx, "oidc_issuer.signing_keys", b"signingKey").unwrap();
    assert!(new_signing != signing && new_signing != token_key.unwrap()["publicKey"]);
    assert_ne!(tx.get("event-keys", b"c").unwrap()[..32], [7; 32]);
    assert_eq!(call(&mut tx, oidc::generate_key).unwrap()["kid"], new_keys[0]["kid"]);
    let pinned = [StaleKeyKind::PodCa, StaleKeyKind::ContractCa, StaleKeyKind::CleanRoomSecret];
    assert_eq!(kinds(&mut tx), pinned);
}

#[test]
fn third_member_makes_no_key_stale() {
    let mut tx = with_founder(true);
    start_epoch(&mut tx, 2, 2);
    generate_every_key(&mut tx);
    let before = published(&mut tx);
    start_epoch(&mut tx, 2, 3);
    assert_eq!((kinds(&mut tx), replace_all(&mut tx)), (vec![], 0));
    assert_eq!(published(&mut tx), before);
    start_epoch(&mut tx, 3, 4);
    assert_eq!(replace_all(&mut tx), 3);
}

#[test]
fn strict_key_set_drops_stale_retired_and_waiting_keys_without_the_primary() {
    let mut tx = with_founder(true);
    generate_token_key(&mut tx, "1");
    request_token(&mut tx).unwrap();
    generate_token_key(&mut tx, "2");
    tx.put(ISSUER, "keyWaitingTime", "86400");
    generate_token_key(&mut tx, "3");
    let before = published(&mut tx);
    assert_eq!(before.len(), 3);
    start_epoch(&mut tx, 2, 2);
    let after = published(&mut tx);
    assert_eq!(after.len(), 1);
    assert!(before.iter().all(|old| old["n"] != after[0]["n"] && old["kid"] != after[0]["kid"]));
    let generated = call(&mut tx, oidc::generate_key).unwrap();
    assert_eq!(generated, json!({"reqId": "3", "kid": after[0]["kid"]}));
    assert_eq!(replace_all(&mut tx), 0);
}

#[test]
fn promoted_and_retired_token_keys_stay_stale() {
    let mut tx = with_founder(false);
    generate_token_key(&mut tx, "1");
    tx.put(ISSUER, "keyWaitingTime", "86400");
    generate_token_key(&mut tx, "2");
    start_epoch(&mut tx, 2, 2);
    tx.put(ISSUER, "keyWaitingTime", "0");
    request_token(&mut tx).unwrap();
    assert_eq!(list(&mut tx, NOW).unwrap()[0].names, ["k-2"]);
    generate_token_key(&mut tx, "3");
    assert_eq!(list(&mut tx, NOW).unwrap()[0].names, ["k-2"]);
    assert_eq!(list(&mut tx, NOW + 86_400_000).unwrap(), []);
    tx.put(ISSUER, "compromisedBefore", "3");
    assert_eq!(kinds(&mut tx), []);
}

#[test]
fn contract_ca_is_stale_while_its_certificate_is_in_the_bundle() {
    let mut tx = with_founder(true);
    generate_ca(&mut tx, &json!({"enabled": "true", "requestId": "1"}));
    start_epoch(&mut tx, 2, 2);
    let stale = list(&mut tx, NOW).unwrap();
    assert_eq!(stale.len(), 1);

    // A certificate with a long validity rewrites the CA's record.
    let before = tx.written("ca.signing_keys", b"c");
    let leaf = json!({"publicKey": container().public, "subjectName": "CN=Test", "validityPeriodDays": 1000});
    let request = container().signed_request(&leaf.to_string()).to_string();
    let input = input("contractId", "c", "", request.as_bytes());
    run_attested(&mut tx, |tx, context| ca::endorse(tx, &Caller::anonymous(), (&input).into(), context)).unwrap();
    save(&mut tx);
    assert_ne!(tx.written("ca.signing_keys", b"c"), before);
    assert_eq!(list(&mut tx, NOW).unwrap(), stale);

    generate_ca(&mut tx, &json!({"enabled": "true", "requestId": "2"}));
    assert_eq!(list(&mut tx, NOW).unwrap(), stale);
    generate_ca(&mut tx, &json!({"enabled": "true", "requestId": "3", "compromisedBefore": "3"}));
    assert_eq!(kinds(&mut tx), []);
}

#[test]
fn replacement_contract_inherits_stale_ca_and_secrets_but_not_the_event_key() {
    let mut tx = with_founder(false);
    generate_every_key(&mut tx);
    start_epoch(&mut tx, 2, 2);
    let draft = json!({"data": 1, "terms": {"replaces": "c"}}).to_string();
    tx.put(CONTRACTS, "d", draft.clone());
    let own_kinds = |tx: &mut Tx, contract: &str| -> Vec<StaleKeyKind> {
        let stale = list(tx, NOW).unwrap().into_iter();
        let own = stale.filter(|key| key.contract.is_some() && key.is_relevant_to(contract));
        own.map(|key| key.kind).collect()
    };
    let inherited = [StaleKeyKind::ContractCa, StaleKeyKind::CleanRoomSecret];
    assert_eq!(own_kinds(&mut tx, "d"), inherited);
    tx.put(ACCEPTED_CONTRACTS, "d", draft.clone());
    tx.put(CONTRACT_TERMS, "d", draft);
    tx.put(CONTRACT_TERMS, "c", r#"{"replacedBy":"d"}"#);
    save(&mut tx);
    assert_eq!(own_kinds(&mut tx, "d"), inherited);
    assert_eq!(own_kinds(&mut tx, "c"), inherited);
    tx.put(&secrets::table("d").name, "cleanroom_cache", r#"{"value":"new"}"#);
    save(&mut tx);
    assert_eq!(own_kinds(&mut tx, "d"), [StaleKeyKind::ContractCa]);
}

#[test]
fn clean_room_secret_stays_stale_until_its_value_changes() {
    let store = |tx: &mut Tx, data: Value| {
        let request = container().signed_request(&data.to_string()).to_string();
        let mut input = input("contractId", "c", "", request.as_bytes());
        input.params.push(("secretName", "cache".to_owned()));
        let caller = Caller::anonymous();
        run_attested(tx, |tx, context| secrets::put_secret(tx, &caller, (&input).into(), context)).unwrap();
        save(tx);
    };
    let mut tx = with_founder(false);
    store(&mut tx, json!({"value": "old"}));
    start_epoch(&mut tx, 2, 2);
    store(&mut tx, json!({"value": "old"}));
    store(&mut tx, json!({"valueIfAbsent": "old", "allowTrustedHost": true}));
    assert_eq!(kinds(&mut tx), [StaleKeyKind::CleanRoomSecret]);
    store(&mut tx, json!({"value": "new"}));
    assert_eq!(kinds(&mut tx), []);
}

fn vote_for_pod_authority(tx: &mut Tx, authority: &Value) {
    let bundle = authority["certificate"].to_string();
    tx.put(ledger::tables::TLS_CA_CERT_BUNDLES, POD_AUTHORITY_BUNDLE, bundle);
    save(tx);
}

#[test]
fn pod_authority_changes_only_by_a_vote_for_its_successor() {
    let mut tx = with_policy();
    let prepare = |tx: &mut Tx| call(tx, key_broker::prepare_authority);
    let current = |tx: &mut Tx| call(tx, key_broker::create_authority).unwrap();
    assert_eq!(refused(prepare(&mut tx)), (400, "UpgradeIncomplete"));
    start_chain(&mut tx, true);
    assert_eq!(refused(prepare(&mut tx)), (404, "PodAuthorityMissing"));
    let first = current(&mut tx);
    let early = prepare(&mut tx).unwrap();
    start_epoch(&mut tx, 2, 2);
    let second = prepare(&mut tx).unwrap();
    assert_ne!(second, early, "a stale successor is not proposed");
    assert_eq!(prepare(&mut tx).unwrap(), second);
    vote_for_pod_authority(&mut tx, &early);
    assert_eq!((replace_all(&mut tx), current(&mut tx)), (0, first.clone()));
    assert_eq!(kinds(&mut tx), [StaleKeyKind::PodCa]);

    vote_for_pod_authority(&mut tx, &second);
    assert_eq!((kinds(&mut tx), current(&mut tx)), (vec![], second.clone()));
    assert_eq!(replace_all(&mut tx), 1);
    vote_for_pod_authority(&mut tx, &first);
    assert_eq!((replace_all(&mut tx), current(&mut tx)), (0, second));
}

#[test]
fn pod_authority_prepared_before_a_join_stays_stale_when_adopted() {
    let mut tx = with_founder(true);
    call(&mut tx, key_broker::create_authority).unwrap();
    let early = call(&mut tx, key_broker::prepare_authority).unwrap();
    start_epoch(&mut tx, 2, 2);
    vote_for_pod_authority(&mut tx, &early);
    assert_eq!(replace_all(&mut tx), 1);
    assert_eq!(kinds(&mut tx), [StaleKeyKind::PodCa]);
}
