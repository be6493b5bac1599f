use handler::Input;
use kv::UNIT_KEY;
use protocol::tables::{DEPARTURES, FORMAT};
use serde_json::Value;

use super::*;
use crate::{
    attested::release::inconsistency,
    oidc::access_grant,
    option_status::{EXECUTION, consent_status},
    records::{self, MEMBERS_INFO},
    runtime_options::{disable_contract, disable_document, enable_contract, require_document_consent},
    secrets::{get_secret, put_secret},
    terms::CONTRACT_TERMS,
    testing::{NOW, commit, container, input, member, run_attested, stored_record, with_policy},
};

const VOTER: &str = r#"{"status":"Active"}"#;
const OPERATOR: &str = r#"{"status":"Active","member_data":{"isOperator":true}}"#;

/// A service with the accepted contract `c`, the voting members `active` and `birch`, and the operator `ops`. Every
/// method commits a transaction of its own.
struct Consortium(Tx);

impl Consortium {
    fn below_level_3() -> Self {
        let mut service = Self(with_policy());
        service.put(MEMBERS_INFO, "birch", VOTER);
        service.put(MEMBERS_INFO, "ops", OPERATOR);
        let accepted = json!({"data": 1, "finalVotes": {"active": true, "birch": true}});
        service.put(ACCEPTED_CONTRACTS, "c", &accepted.to_string());
        service
    }

    fn new() -> Self {
        let mut service = Self::below_level_3();
        service.upgrade();
        service
    }

    fn write<T>(&mut self, change: impl FnOnce(&mut Tx) -> T) -> T {
        let outcome = change(&mut self.0);
        self.0 = commit(self.0.clone());
        outcome
    }

    fn put(&mut self, table: &str, key: &str, value: &str) {
        self.write(|tx| tx.put(table, key.to_owned(), value.to_owned()));
    }

    fn upgrade(&mut self) {
        self.write(|tx| {
            tx.put(FORMAT, UNIT_KEY.to_vec(), "3");
            let event = protocol::custody::CustodyEvent::Start { strict: false, upgraded: true };
            let nonce = String::new();
            protocol::custody::append(tx, &protocol::custody::CustodyRecord { event, nonce }).unwrap();
        });
    }

    /// Replaces or removes a member's record, and records a departure as governance does.
    fn set_member(&mut self, id: &str, info: Option<&str>) {
        self.write(|tx| {
            let had_vote = is_voting_member(tx, id).unwrap();
            match info {
                Some(info) => tx.put(MEMBERS_INFO, id.to_owned(), info.to_owned()),
                None => tx.remove(MEMBERS_INFO, id.to_owned()),
            }
            if has_level(tx) && had_vote && !is_voting_member(tx, id).unwrap() {
                tx.put(DEPARTURES, id.to_owned(), "{}");
            }
        });
    }

    /// Replaces the contract `c` with `d`, on which `voters` vote.
    fn replace(&mut self, voters: &Value) {
        self.write(|tx| {
            tx.put(ACCEPTED_CONTRACTS, "d", json!({"finalVotes": voters}).to_string());
            tx.put(CONTRACT_TERMS, "c", r#"{"terms":{},"replacedBy":"d"}"#);
            tx.put(CONTRACT_TERMS, "d", r#"{"terms":{"replaces":"c"}}"#);
            for (claim, values) in tx.entries("public:ccf.gov.policies.cleanroom-c") {
                tx.put("public:ccf.gov.policies.cleanroom-d", claim, values);
            }
        });
    }

    fn store(&mut self, owner: &str, body: &Value) {
        let request = secret_request("c", "key", body);
        let stored =
            self.write(|tx| run_attested(tx, |tx, context| put_secret(tx, &member(owner), (&request).into(), context)));
        stored.unwrap();
    }

    fn consent(&mut self, who: &str, contract: &str, is_given: bool) {
        let handler = if is_given { enable_contract } else { disable_contract };
        let request = input("contractId", contract, "", b"");
        self.write(|tx| handler(tx, &member(who), &request)).unwrap();
    }

    /// Returns the error code with which the secret is withheld from a clean room, or `released`.
    fn release(&self, contract: &str, secret: &str) -> &'static str {
        let request = secret_request(contract, secret, &container().request());
        let outcome = run_attested(&mut self.0.clone(), |tx, context| {
            get_secret(tx, &handler::Caller::anonymous(), &request, context)
        });
        outcome.map_or_else(|why| why.code, |_| "released")
    }

    fn status(&self, contract: &str) -> Value {
        json!(consent_status(&mut self.0.clone(), contract, EXECUTION, NOW).unwrap())
    }

    fn is_enabled(&self, contract: &str) -> bool {
        self.status(contract)["status"] == "enabled"
    }

    fn accept_document(&mut self, id: &str, approver: &str) {
        let approvers = json!([{"approverId": approver, "approverIdType": "member"}]);
        let document = json!({"contractId": "c", "approvers": approvers});
        self.put(ACCEPTED_USER_DOCUMENTS, id, &document.to_string());
    }

    fn withdraw_from_document(&mut self, id: &str, approver: &str) {
        let mut request = input("documentId", id, "", b"");
        request.params.push(("option", EXECUTION.into()));
        self.write(|tx| disable_document(tx, &member(approver), &request)).unwrap();
    }

    fn can_use(&self, document: &str) -> bool {
        let outcome = require_document_consent(&mut self.0.clone(), "c", document);
        outcome.inspect_err(|why| assert_eq!(why.code, "UserDocumentRuntimeOptionDisabled")).is_ok()
    }
}

fn secret_request(contract: &str, secret: &str, body: &Value) -> Input {
    let mut request = input("contractId", contract, "", body.to_string().as_bytes());
    request.params.push(("secretName", secret.to_owned()));
    request
}

#[test]
fn d65_secrets_are_withheld_under_every_contract_after_departure() {
    for info in [None, Some(OPERATOR)] {
        let mut service = Consortium::new();
        for owner in ["active", "birch"] {
            service.store(owner, &json!({"value": "v"}));
        }
        assert_eq!(service.release("c", "birch_key"), "released");
        service.set_member("birch", info);
        assert_eq!(service.release("c", "birch_key"), "OwnerLeft");
        assert_eq!(service.release("c", "active_key"), "released");
        service.replace(&json!({"active": true}));
        assert_eq!(service.release("d", "birch_key"), "OwnerLeft");
        assert_eq!(service.release("d", "active_key"), "released");
    }
}

#[test]
fn d70_only_owner_can_bring_secret_back_after_departure() {
    for body in [json!({"value": "v"}), json!({"valueIfAbsent": "v"})] {
        let mut service = Consortium::new();
        service.store("birch", &body);
        service.set_member("birch", None);
        service.set_member("birch", Some(VOTER));
        assert_eq!(service.release("c", "birch_key"), "OwnerLeft");
        service.store("birch", &body);
        assert_eq!(service.release("c", "birch_key"), "released", "{body}");
    }
}

#[test]
fn grant_of_departed_owner_yields_no_token() {
    let mut service = Consortium::new();
    service.store("birch", &json!({"value": "cgs-key: {\"audience\":\"vault\"}\n"}));
    let access = |service: &Consortium| {
        let mut request = secret_request("c", "birch_key", &container().request());
        request.query = handler::Query::parse("purpose=key");
        let outcome = run_attested(&mut service.0.clone(), |tx, context| {
            access_grant(tx, &handler::Caller::anonymous(), &request, context)
        });
        outcome.unwrap_err().code
    };
    assert_eq!(access(&service), "SigningKeyNotAvailable");
    service.set_member("birch", Some(OPERATOR));
    assert_eq!(access(&service), "OwnerLeft");
}

#[test]
fn reset_to_accepted_is_not_departure() {
    let mut service = Consortium::new();
    service.store("birch", &json!({"value": "v"}));
    service.set_member("birch", Some(r#"{"status":"Accepted"}"#));
    assert_eq!(service.release("c", "birch_key"), "released");

    service.set_member("birch", Some(VOTER));
    service.consent("birch", "c", false);
    service.set_member("birch", Some(r#"{"status":"Accepted"}"#));
    assert_eq!(service.release("c", "birch_key"), "ContractDisabled");
    // Removing another member without its vote lists the active members as the contract's parties.
    service.put(CONTRACT_TERMS, "c", r#"{"terms":{"parties":["active"]}}"#);
    assert_eq!(service.release("c", "birch_key"), "ContractDisabled");
}

#[test]
fn owner_that_never_had_vote_is_unaffected() {
    let mut service = Consortium::new();
    service.store("ops", &json!({"value": "v"}));
    service.consent("ops", "c", false);
    service.accept_document("doc", "ops");
    service.withdraw_from_document("doc", "ops");
    assert_eq!(service.release("c", "ops_key"), "released");
    service.set_member("ops", None);
    assert_eq!(service.release("c", "ops_key"), "released");
    assert!(service.can_use("doc"));
}

#[test]
fn withdrawal_outlasts_departure_until_contract_is_replaced() {
    for info in [None, Some(OPERATOR)] {
        let mut service = Consortium::new();
        service.consent("birch", "c", false);
        service.set_member("birch", info);
        let status = service.status("c");
        assert_eq!(status["disabledBy"], json!(["birch"]));
        assert_eq!(status["reason"]["code"], "ContractDisabled");
        let message = status["reason"]["message"].as_str().unwrap();
        assert!(message.contains("replacement contract"), "{message}");
        service.replace(&json!({"active": true}));
        assert!(service.is_enabled("d"));
    }
}

#[test]
fn withdrawal_inherited_before_departure_keeps_counting() {
    let mut service = Consortium::new();
    service.consent("birch", "c", false);
    service.replace(&json!({"active": true, "birch": true}));
    service.set_member("birch", Some(OPERATOR));
    assert!(!service.is_enabled("d"));
    service.consent("birch", "d", false);
    assert!(!service.is_enabled("d"), "repeating a withdrawal must not cancel it");
    service.consent("birch", "d", true);
    assert!(service.is_enabled("d"));
}

#[test]
fn withdrawal_without_vote_counts_only_from_next_vote() {
    let mut service = Consortium::new();
    service.set_member("birch", Some(OPERATOR));
    service.consent("birch", "c", false);
    assert!(service.is_enabled("c"));
    service.set_member("birch", Some(VOTER));
    assert!(!service.is_enabled("c"));
    service.set_member("birch", None);
    assert!(!service.is_enabled("c"));
}

#[test]
fn departure_ends_consent_to_earlier_documents() {
    let mut service = Consortium::new();
    service.accept_document("before", "birch");
    service.accept_document("other", "active");
    assert!(service.can_use("before"));
    service.set_member("birch", None);
    assert!(!service.can_use("before") && service.can_use("other"));
    service.set_member("birch", Some(VOTER));
    service.accept_document("after", "birch");
    assert!(!service.can_use("before") && service.can_use("after"));
}

#[test]
fn departure_before_upgrade_stops_only_what_was_withdrawn() {
    for info in [None, Some(OPERATOR)] {
        let mut silent = Consortium::below_level_3();
        silent.store("birch", &json!({"value": "v"}));
        silent.accept_document("doc", "birch");
        let mut withdrawn = Consortium(silent.0.clone());
        silent.consent("ops", "c", false);
        silent.set_member("birch", info);
        silent.upgrade();
        assert_eq!(silent.release("c", "birch_key"), "released");
        assert!(silent.can_use("doc"));

        withdrawn.consent("birch", "c", false);
        withdrawn.withdraw_from_document("doc", "birch");
        withdrawn.set_member("birch", info);
        assert_eq!(withdrawn.release("c", "birch_key"), "released");
        assert_eq!(withdrawn.can_use("doc"), info.is_none());
        withdrawn.upgrade();
        assert_eq!(withdrawn.release("c", "birch_key"), "ContractDisabled");
        assert!(!withdrawn.can_use("doc"));
        withdrawn.replace(&json!({"active": true}));
        assert!(withdrawn.is_enabled("d"));
    }
}

#[test]
fn nothing_new_is_written_below_level_3() {
    let mut service = Consortium::below_level_3();
    service.consent("ops", "c", false);
    assert!(service.0.is_empty(VOTELESS_WITHDRAWALS));
}

#[test]
fn audit_reports_release_of_removed_owners_secret() {
    let mut service = Consortium::new();
    service.store("birch", &json!({"value": "v"}));
    let request = secret_request("c", "birch_key", &container().request());
    let mut releasing = service.0.clone();
    run_attested(&mut releasing, |tx, context| get_secret(tx, &handler::Caller::anonymous(), &request, context))
        .unwrap();
    let record = stored_record(&mut releasing, records::RELEASES, b"c").unwrap().unwrap();
    assert_eq!(inconsistency(&mut service.0.clone(), "c", &record).unwrap(), None);
    service.set_member("birch", None);
    let found = inconsistency(&mut service.0, "c", &record).unwrap().unwrap();
    assert!(found.contains("left or lost its vote"), "{found}");
}
