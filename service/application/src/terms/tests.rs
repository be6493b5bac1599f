//! Tests for how an accepted contract's terms apply to clean room requests.

use std::collections::BTreeSet;

use handler::{Caller, Input, Output, Result};
use kv::Tx;
use serde_json::{Value, json};

use super::*;
use crate::{
    attested::release::inconsistency,
    contracts::get_terms,
    records::{ACCEPTED_CONTRACTS, CONTRACTS, RELEASES},
    runtime_options::{disable_contract, enable_contract, get_contract_option},
    secrets::{get_secret, list_secrets},
    testing::{
        CleanRoom, NOW, body, commit, container, input, machine, member, refused, run_attested_at, sign_at, user,
        with_policy, world,
    },
};

const HOUR: u64 = 3_600_000;

/// Six hours after [`NOW`].
const END: &str = "2026-11-30T06:53:20Z";

/// Sets up contract `c` with the given terms in force, and the secrets `active_s` and `other_s`, which were stored
/// before the contract was accepted.
fn with_terms(terms: &Value, unanimous: bool) -> Tx {
    let mut tx = with_policy();
    for id in ["active_s", "other_s"] {
        tx.put("secrets-c", id, r#"{"value":"v"}"#);
    }
    let mut tx = commit(tx);
    tx.put("public:ccf.gov.members.info", "other", r#"{"status":"Active"}"#);
    tx.put(ACCEPTED_CONTRACTS, "c", r#"{"data":1}"#);
    tx.put(CONTRACT_TERMS, "c", json!({"terms": terms, "unanimous": unanimous, "proposalId": "p"}).to_string());
    commit(tx)
}

fn request(contract: &str, secret: &str) -> Input {
    let params = vec![("contractId", contract.to_owned()), ("secretName", secret.to_owned())];
    Input { params, body: container().request().to_string().into(), ..input("", "", "", b"") }
}

/// Releases a secret to a clean room and commits the transaction.
fn release(tx: &mut Tx, now: u64, secret: &str) -> Result<Value> {
    release_to(tx, now, &request("c", secret))
}

fn release_to(tx: &mut Tx, now: u64, asked: &Input) -> Result<Value> {
    *tx = commit(tx.clone());
    run_attested_at(now, tx, |tx, context| get_secret(tx, &Caller::anonymous(), asked, context))?;
    let record: Value = serde_json::from_slice(&tx.get(RELEASES, b"c").unwrap()).unwrap();
    assert_eq!(inconsistency(&mut Tx::new(tx.base().clone()), "c", &record).unwrap(), None, "as an auditor sees it");
    *tx = commit(tx.clone());
    Ok(record)
}

fn code(released: Result<Value>) -> &'static str {
    released.map_or_else(|why| why.code, |_| "released")
}

fn consent(tx: &mut Tx, now: u64) -> Value {
    let params = vec![("contractId", "c".to_owned()), ("option", "execution".to_owned())];
    let asked = Input { params, body: container().request().to_string().into(), ..input("", "", "", b"") };
    let outcome =
        run_attested_at(now, tx, |tx, context| get_contract_option(tx, &Caller::anonymous(), &asked, context));
    body(outcome.unwrap().output())
}

#[test]
fn nothing_is_released_after_contract_expiry() {
    let mut tx = with_terms(&json!({ "validUntil": END }), true);
    let record = release(&mut tx, NOW + 6 * HOUR - 1000, "active_s").unwrap();
    assert_eq!(record["time"], "2026-11-30T06:53:19Z");
    let why = release(&mut tx, NOW + 6 * HOUR, "active_s").unwrap_err();
    assert_eq!((why.status, why.code), (403, "ContractEnded"));
    assert!(why.message.contains(END) && why.message.contains("terms.validUntil"), "{why}");
    assert_eq!(consent(&mut tx, NOW)["status"], "enabled");
    assert_eq!(consent(&mut tx, NOW + 6 * HOUR)["reason"]["code"], "ContractEnded");
}

/// A clean room's request can wait a long time to commit and may then be rerun, so the rerun must check the contract's
/// expiry against the new time.
#[test]
fn request_made_before_expiry_is_refused_when_rerun_after_it() {
    let mut tx = with_terms(&json!({ "validUntil": END }), true);
    let asked = request("c", "active_s");
    let mut attempts = 0;
    let late = run_attested_at(NOW, &mut tx, |tx, context| {
        let first = get_secret(tx, &Caller::anonymous(), &asked, context)?;
        assert!(first.record().is_some(), "it would be released now");
        attempts += 1;
        context.set_now(NOW + 6 * HOUR);
        get_secret(&mut Tx::new(tx.base().clone()), &Caller::anonymous(), &asked, context)
    });
    assert_eq!((attempts, refused(late)), (1, (403, "ContractEnded")));
}

#[test]
fn clock_rollback_cannot_reopen_contract_after_later_signature() {
    let mut tx = with_terms(&json!({ "validUntil": END }), true);
    sign_at(&mut tx, "active", NOW + 5 * HOUR);
    let record = release(&mut tx, NOW, "active_s").unwrap();
    assert_eq!(record["time"], "2026-11-30T05:53:20Z", "the signed time counts");
    sign_at(&mut tx, "active", NOW + 6 * HOUR);
    assert_eq!(code(release(&mut tx, NOW, "active_s")), "ContractEnded");
    let early = json!({"kind": "secret", "item": "active_s", "time": "2026-11-30T00:53:20Z"});
    assert!(inconsistency(&mut tx, "c", &early).unwrap().unwrap().contains("latest signed request"));
    sign_at(&mut tx, "active", NOW);
    assert_eq!(code(release(&mut tx, NOW, "active_s")), "released", "its clock was wrong");
}

#[test]
fn contract_is_paused_while_party_is_missing() {
    for info in
        [None, Some(r#"{"status":"Accepted"}"#), Some(r#"{"status":"Active","member_data":{"isOperator":true}}"#)]
    {
        let mut tx = with_terms(&json!({ "parties": ["active", "other"] }), true);
        assert_eq!(code(release(&mut tx, NOW, "active_s")), "released");
        match info {
            None => tx.remove("public:ccf.gov.members.info", "other"),
            Some(info) => tx.put("public:ccf.gov.members.info", "other", info),
        }
        let why = release(&mut tx, NOW, "active_s").unwrap_err();
        assert_eq!((why.status, why.code), (403, "PartyMissing"));
        assert!(why.message.contains("m[other]"), "{why}");
        tx.put("public:ccf.gov.members.info", "other", r#"{"status":"Active"}"#);
        assert_eq!(code(release(&mut tx, NOW, "active_s")), "released", "it is back");
    }
}

#[test]
fn only_parties_can_withdraw_consent() {
    let mut tx = with_terms(&json!({ "parties": ["active"] }), false);
    let withdraw = |tx: &mut Tx, id: &str| disable_contract(tx, &member(id), &input("contractId", "c", "", b""));
    assert_eq!(refused(withdraw(&mut tx, "other")), (403, "NotParty"));
    assert_eq!(consent(&mut tx, NOW)["status"], "enabled");
    assert_eq!(withdraw(&mut tx, "active").unwrap(), Output::empty());
    assert_eq!(consent(&mut tx, NOW)["reason"]["code"], "ContractDisabled");
}

#[test]
fn party_with_new_id_keeps_consent_and_secrets() {
    let mut tx = with_terms(&json!({ "parties": ["active", "new"] }), false);
    tx.put("public:ccf.gov.members.info", "new", r#"{"status":"Active"}"#);
    assert_eq!(code(release(&mut tx, NOW, "other_s")), "NotParty");
    let record =
        json!({"terms": {"parties": ["active", "new"]}, "unanimous": false, "formerParties": {"other": "new"}});
    tx.put(CONTRACT_TERMS, "c", record.to_string());
    assert_eq!(code(release(&mut tx, NOW, "other_s")), "released");
    let off = r#"{"serializedMemberToStatusMap":"[[\"other\",\"disabled\"]]"}"#;
    tx.put("public:contracts_execution_status", "c", off);
    let why = release(&mut tx, NOW, "other_s").unwrap_err();
    assert!(why.code == "ContractDisabled" && why.message.contains("m[new]"), "{why}");
    let asked = input("contractId", "c", "", b"");
    assert_eq!(refused(enable_contract(&mut tx, &member("other"), &asked)), (403, "NotParty"));
    enable_contract(&mut tx, &member("new"), &asked).unwrap();
    assert_eq!(code(release(&mut tx, NOW, "other_s")), "released");
}

#[test]
fn party_id_change_applies_to_budget_owners_and_first_reviewers() {
    let recipients = json!([{"id": "new", "idType": "member"}]);
    let results = json!({"reviewers": ["new"], "needs": 1, "recipients": recipients, "firstReviewers": ["other"]});
    let budgets = json!([{"name": "privacy", "most": 5, "owners": ["active", "other"]}]);
    let terms = json!({"parties": ["active", "new"], "budgets": budgets, "results": results});
    let mut tx = with_terms(&terms, true);
    let record = json!({"terms": terms, "unanimous": true, "formerParties": {"other": "new"}});
    tx.put(CONTRACT_TERMS, "c", record.to_string());
    let terms = EffectiveTerms::read(&mut tx, "c").unwrap().terms;
    let ids = |ids: &[&str]| Some(ids.iter().map(|id| (*id).to_owned()).collect::<Vec<_>>());
    assert_eq!(terms.budgets[0].owners, ids(&["active", "new"]));
    assert_eq!(terms.results.unwrap().first_reviewers, ids(&["new"]));
}

#[test]
fn non_party_secrets_stored_before_acceptance_are_withheld() {
    let mut tx = with_terms(&json!({ "parties": ["active"] }), false);
    assert_eq!(code(release(&mut tx, NOW, "active_s")), "released");
    assert_eq!(code(release(&mut tx, NOW, "other_s")), "NotParty");
    tx.put("secrets-c", "other_s", r#"{"value":"w"}"#);
    tx = commit(tx);
    assert_eq!(code(release(&mut tx, NOW, "other_s")), "released", "stored again, with the parties in view");
    let mut tx = with_terms(&json!({ "parties": ["active", "other"] }), true);
    assert_eq!(code(release(&mut tx, NOW, "other_s")), "released");
}

#[test]
fn releases_are_counted_by_kind_and_by_item() {
    let limits = json!([{"kind": "secret", "item": "active_s", "most": 2}, {"kind": "secret", "most": 3}]);
    let mut tx = with_terms(&json!({ "limits": limits }), true);
    for expected in ["released", "released", "LimitReached"] {
        assert_eq!(code(release(&mut tx, NOW, "active_s")), expected);
    }
    // Storing the secret again does not reset the number of releases counted against its limit.
    tx.put("secrets-c", "active_s", r#"{"value":"w"}"#);
    let why = release(&mut tx, NOW, "active_s").unwrap_err();
    assert!(why.message.contains("limit of 2 secret releases for 'active_s' (terms.limits[0])"), "{why}");
    assert_eq!(code(release(&mut tx, NOW, "other_s")), "released");
    let why = release(&mut tx, NOW, "other_s").unwrap_err();
    assert!(why.message.contains("limit of 3 secret releases (terms.limits[1])"), "{why}");
}

/// Builds a clean room request with the given request ID.
fn with_id(room: &CleanRoom, id: &str) -> Input {
    let mut body = room.request();
    body["requestId"] = id.into();
    Input { body: body.to_string().into(), ..request("c", "active_s") }
}

#[test]
fn retried_release_counts_once() {
    let mut tx = with_terms(&json!({ "limits": [{"kind": "secret", "most": 1}] }), true);
    let asked = with_id(&container(), &"a1".repeat(16));
    let first = release_to(&mut tx, NOW, &asked).unwrap();
    assert_eq!((first["request"].as_str().unwrap().len(), first.get("repeated")), (64, None));
    let again = release_to(&mut tx, NOW + 599_000, &asked).unwrap();
    assert_eq!((&again["request"], &again["repeated"]), (&first["request"], &json!(true)));
    let late = release_to(&mut tx, NOW + 600_000, &asked);
    let of_another_key = release_to(&mut tx, NOW, &with_id(&machine(), &"a1".repeat(16)));
    let without_id = release(&mut tx, NOW, "active_s");
    for counted in [late, of_another_key, without_id] {
        assert_eq!(code(counted), "LimitReached");
    }
    tx.put("secrets-c", "active_s", r#"{"value":"w"}"#);
    let mut tx = commit(tx);
    assert_eq!(code(release_to(&mut tx, NOW, &asked)), "LimitReached", "another value");
}

/// Docker and Kubernetes repeatedly restart a failing workload while its sidecar keeps running. The workload's repeated
/// requests for a secret must not use up the key release limit.
#[test]
fn repeated_requests_for_same_secret_count_once_within_window() {
    let mut tx = with_terms(&json!({ "limits": [{"kind": "secret", "most": 2}] }), true);
    for start in 0..20 {
        let asked = with_id(&container(), &format!("{start:032x}"));
        let record = release_to(&mut tx, NOW + start * 1000, &asked).unwrap();
        assert_eq!(record.get("repeated").is_some(), start > 0, "each release has its record");
    }
    let asked = with_id(&container(), &"f".repeat(32));
    let later = release_to(&mut tx, NOW + 600_000, &asked).unwrap();
    assert_eq!(later.get("repeated"), None, "after ten minutes it counts");
    assert_eq!(code(release_to(&mut tx, NOW + 1_200_000, &asked)), "LimitReached");
}

#[test]
fn audit_detects_incorrect_repeat_flag() {
    let mut tx = with_terms(&json!({ "limits": [{"kind": "secret", "most": 5}] }), true);
    let mut record = release_to(&mut tx, NOW, &with_id(&container(), &"a1".repeat(16))).unwrap();
    let found = |record: &Value| inconsistency(&mut Tx::new(tx.base().clone()), "c", record).unwrap().unwrap();
    assert!(found(&record).contains("was a repeat, but"));
    record["request"] = json!("ab".repeat(32));
    record["repeated"] = json!(true);
    assert!(found(&record).contains("does not repeat any earlier request"));
}

#[test]
fn short_or_malformed_request_ids_are_rejected() {
    let mut tx = with_terms(&json!({ "limits": [{"kind": "secret", "most": 5}] }), true);
    for id in ["1", &"x".repeat(32), &"a".repeat(65)] {
        let why = release_to(&mut tx, NOW, &with_id(&container(), id)).unwrap_err();
        assert_eq!((why.status, why.code), (400, "InvalidInput"));
        assert!(why.message.contains("requestId"), "{why}");
    }
}

#[test]
fn alternating_clock_cannot_exceed_total_rate_allowance() {
    let limits = json!([{"kind": "secret", "most": 1, "perSeconds": 3600}]);
    let mut tx = with_terms(&json!({ "validUntil": END, "limits": limits }), true);
    assert_eq!(code(release(&mut tx, NOW, "active_s")), "released");
    assert_eq!(code(release(&mut tx, NOW + HOUR - 1000, "active_s")), "LimitReached");
    let mut released = 1;
    for turn in 0..20 {
        released += u32::from(release(&mut tx, NOW + (turn % 2 + 1) * HOUR, "active_s").is_ok());
    }
    assert_eq!(released, 6, "one for each hour until the end");
}

#[test]
fn contract_inherits_secrets_from_replaced_contract() {
    let mut tx = with_terms(&json!({ "replaces": "old" }), true);
    tx.put(ACCEPTED_CONTRACTS, "old", r#"{"data":1}"#);
    tx.put(CONTRACT_TERMS, "old", r#"{"replacedBy":"c"}"#);
    tx.put("secrets-old", "active_k", r#"{"value":"k"}"#);
    tx.put("secrets-old", "active_s", r#"{"value":"old"}"#);
    let mut tx = commit(tx);
    assert_eq!(code(release(&mut tx, NOW, "active_k")), "released");
    let ids = body(&list_secrets(&mut tx, &user("u"), &request("c", "")).unwrap());
    assert_eq!(ids["value"], json!([{"secretId": "active_k"}, {"secretId": "active_s"}, {"secretId": "other_s"}]));
    let earlier = request("old", "active_k");
    let policy = json!(["73973b78d70cc68353426de188db5dfc57e5b766e399935fb73a61127ea26d20"]);
    tx.put("public:ccf.gov.policies.cleanroom-old", "x-ms-sevsnpvm-hostdata", policy.to_string());
    let ended = run_attested_at(NOW, &mut tx, |tx, context| get_secret(tx, &Caller::anonymous(), &earlier, context));
    assert!(ended.unwrap_err().message.contains("replaced by contract 'c'"));
}

#[test]
fn withdrawn_consent_carries_over_to_successor_contract() {
    let mut tx = with_terms(&json!({ "replaces": "old" }), true);
    tx.put(CONTRACT_TERMS, "old", r#"{"replacedBy":"c"}"#);
    let off = r#"{"serializedMemberToStatusMap":"[[\"active\",\"disabled\"]]"}"#;
    tx.put("public:contracts_execution_status", "old", off);
    assert_eq!(code(release(&mut tx, NOW, "active_s")), "ContractDisabled");
    tx.put("public:contracts_execution_status", "c", off.replace("disabled", "enabled"));
    assert_eq!(code(release(&mut tx, NOW, "active_s")), "released");
}

#[test]
fn limited_contract_waits_for_every_party_after_recovery() {
    let limits = json!([{"kind": "secret", "most": 5}]);
    let mut tx = with_terms(&json!({ "limits": limits }), true);
    let recovered =
        |transaction: &str| json!({"createTransactionId": transaction, "lastTransactionId": "2.9"}).to_string();
    tx.put(RECOVERIES, "2", recovered("4.100"));
    tx.put(RECOVERIES, "10", recovered("6.200"));
    tx.put(CONFIRMATIONS, "active", r#"{"createTransactionId":"6.200"}"#);
    tx.put(CONFIRMATIONS, "other", r#"{"createTransactionId":"4.100"}"#);
    let why = release(&mut tx, NOW, "active_s").unwrap_err();
    assert_eq!((why.status, why.code), (503, "RecoveryNotConfirmed"));
    assert!(why.message.contains("up to transaction 2.9") && why.message.ends_with("Missing: m[other]."), "{why}");
    assert_eq!(consent(&mut tx, NOW)["reason"]["code"], "RecoveryNotConfirmed");
    let mut parties_only = commit(tx.clone());
    let terms = json!({"terms": {"parties": ["active"], "limits": limits}, "unanimous": false});
    parties_only.put(CONTRACT_TERMS, "c", terms.to_string());
    assert_eq!(code(release(&mut parties_only, NOW, "active_s")), "released", "others are not asked");
    tx.put(CONFIRMATIONS, "other", r#"{"createTransactionId":"6.200"}"#);
    assert_eq!(code(release(&mut tx, NOW, "active_s")), "released");
}

#[test]
fn contract_with_no_lost_counters_does_not_wait_after_recovery() {
    let recovery = r#"{"createTransactionId":"4.1","lastTransactionId":"2.0"}"#;
    for (terms, accepted_later) in
        [(json!({ "validUntil": END }), false), (json!({"limits": [{"kind": "secret", "most": 5}]}), true)]
    {
        let mut tx = with_terms(&terms, true);
        let before = if accepted_later { recovery.to_owned() } else { recovery.replace("4.1", "4.100") };
        tx.put(RECOVERIES, "1", before);
        assert_eq!(code(release(&mut tx, NOW, "active_s")), "released", "{terms}");
    }
}

#[test]
fn terms_response_reports_remaining_limits() {
    let terms = json!({"validUntil": END, "limits": [{"kind": "secret", "most": 2}]});
    let mut tx = with_terms(&terms, true);
    release(&mut tx, NOW, "active_s").unwrap();
    let mut shown = |now: u64| {
        let asked = input("contractId", "c", "", b"");
        let outcome = run_attested_at(now, &mut tx, |tx, context| get_terms(tx, &user("u"), &asked, context));
        body(outcome.unwrap().output())
    };
    let expected =
        json!({"time": "2026-11-30T00:53:20Z", "live": true, "terms": terms, "unanimous": true, "left": [1]});
    assert_eq!(shown(NOW), expected);
    let ended = shown(NOW + 6 * HOUR);
    assert_eq!((&ended["live"], &ended["reason"]["code"]), (&json!(false), &json!("ContractEnded")));
}

#[test]
fn unknown_terms_in_force_block_releases() {
    let mut tx = with_terms(&json!({ "moon": "full" }), true);
    assert_eq!(code(release(&mut tx, NOW, "active_s")), "InternalError");
}

const DRAFT: &str = r#"{"data":{"a":1},"terms":{"parties":["ada"],"sealed":true}}"#;

fn checked(by: &str, contract: Value) -> Result<BTreeSet<String>> {
    let mut tx = world();
    tx.put(CONTRACTS, "c", DRAFT);
    tx.put(CONTRACTS, "plain", r#"{"data":1}"#);
    let id = if contract["data"] == json!(1) { "plain" } else { "c" };
    let action = json!({"name": "set_contract", "args": {"contractId": id, "contract": contract}});
    let proposal = json!({"actions": [{"name": "trigger_snapshot"}, action]});
    check_proposal(&mut tx, by, &proposal)
}

#[test]
fn contract_with_terms_must_be_proposed_as_drafted() {
    let draft: Value = serde_json::from_str(DRAFT).unwrap();
    let names = checked("ada", draft.clone()).unwrap();
    assert_eq!(names.iter().collect::<Vec<_>>(), ["parties", "sealed"]);
    assert_eq!(refused(checked("mallory", draft.clone())), (403, "NotParty"));
    for contract in [
        json!({"data": {"a": 1}}),
        json!({"data": {"a": 2}, "terms": draft["terms"]}),
        json!({"data": {"a": 1}, "terms": {"parties": ["ada"]}}),
        json!({"data": 1, "terms": draft["terms"]}),
    ] {
        assert_eq!(refused(checked("ada", contract.clone())), (400, "ProposalFailedToValidate"), "{contract}");
    }
    assert!(checked("mallory", json!({"data": 1})).unwrap().is_empty(), "contracts without terms are as ever");
}

#[test]
fn constitution_must_support_every_term() {
    let names = BTreeSet::from(["sealed".to_owned()]);
    assert!(check_features(&names, Some(&json!({"terms": ["parties", "sealed"]}))).is_ok());
    for features in [None, Some(json!({})), Some(json!({"terms": ["parties"]}))] {
        assert_eq!(refused(check_features(&names, features.as_ref())), (400, "TermsNotSupported"));
    }
    assert!(check_features(&BTreeSet::new(), None).is_ok());
}
