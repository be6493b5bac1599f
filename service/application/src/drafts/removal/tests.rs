use kv::UNIT_KEY;
use serde_json::json;

use super::*;
use crate::{
    contracts::put_contract,
    records::{ACCEPTED_CONTRACTS, CONTRACTS},
    testing::{commit, input, member, propose, refused, user, with_contract, world},
};

fn delete(tx: &mut Tx, by: &str, query: &str) -> Result<Output> {
    delete_contract(tx, &member(by), &input("contractId", "c", query, b""))
}

#[test]
fn deleting_draft_frees_its_id() {
    let mut tx = with_contract();
    delete(&mut tx, "active", "version=2.2").unwrap();
    let author = tx.get(CONTRACT.authors.name, &UNIT_KEY).unwrap();
    assert_eq!(author, r#"{"draftId":"c","id":"active","idType":"member"}"#);
    let mut tx = commit(tx);
    assert_eq!(refused(delete(&mut tx, "active", "")), (404, "ContractNotFound"));
    put_contract(&mut tx, &member("active"), (&input("contractId", "c", "", br#"{"data":2}"#)).into()).unwrap();
}

#[test]
fn delete_rejects_stale_version_and_unauthorised_callers() {
    for (by, query, error) in [
        ("active", "version=2.1", (412, "PreconditionFailed")),
        ("accepted", "", (403, "CallerNotAuthorized")),
        ("nobody", "", (403, "CallerNotAuthorized")),
    ] {
        let mut tx = with_contract();
        assert_eq!(refused(delete(&mut tx, by, query)), error, "{by} {query}");
        assert!(tx.writes().is_empty());
    }
}

#[test]
fn proposed_and_accepted_contracts_cannot_be_deleted() {
    let mut tx = with_contract();
    let actions = json!({"actions": [{"name": "set_contract", "args": {"contractId": "c", "contract": {"data": 1}}}]});
    propose(&mut tx, "p", "Open", &actions.to_string());
    let why = delete(&mut tx, "active", "").unwrap_err();
    assert_eq!((why.status, why.code, why.message.contains("proposal p ")), (409, "ContractProposed", true), "{why}");
    let mut tx = with_contract();
    tx.put(ACCEPTED_CONTRACTS, "c", r#"{"data":1}"#);
    assert_eq!(refused(delete(&mut tx, "active", "")), (405, "ContractAlreadyAccepted"));
}

#[test]
fn only_parties_can_delete_draft_that_lists_parties() {
    let mut tx = world();
    tx.put("public:ccf.gov.members.info", "other", r#"{"status":"Active"}"#);
    tx.put(CONTRACTS, "c", r#"{"data":1,"terms":{"parties":["active"]}}"#);
    let mut tx = commit(tx);
    assert_eq!(refused(delete(&mut tx, "other", "")), (403, "NotParty"));
    delete(&mut tx, "active", "").unwrap();
}

/// If such a draft could be deleted, a later contract with the same ID and different parties would inherit its secrets
/// and documents.
#[test]
fn contract_with_secrets_or_documents_cannot_be_deleted() {
    for (table, named) in
        [("secrets-c", "secret 'x'"), ("public:documents", "document 'x'"), ("public:accepted_user_documents", "'x'")]
    {
        let mut tx = with_contract();
        tx.put(table, "x", r#"{"contractId":"c","data":1}"#);
        let why = delete(&mut tx, "active", "").unwrap_err();
        assert_eq!((why.status, why.code, why.message.contains(named)), (409, "ContractInUse", true), "{why}");
    }
    let mut tx = with_contract();
    tx.put("public:documents", "x", r#"{"contractId":"other","data":"c"}"#);
    delete(&mut tx, "active", "").unwrap();
}

#[test]
fn selected_document_drafts_are_deleted_atomically_with_contract() {
    let documents = |tx: &mut Tx| {
        for (id, contract) in [("note-1", "c"), ("note-2", "c"), ("note-3", "other")] {
            tx.put("public:documents", id, format!(r#"{{"contractId":"{contract}","data":1}}"#));
        }
    };
    let mut tx = with_contract();
    documents(&mut tx);
    delete(&mut tx, "active", "documents=note-").unwrap();
    let mut tx = commit(tx);
    let rest: Vec<_> = tx.entries("public:documents").into_iter().map(|(id, _)| id).collect();
    assert_eq!(rest, [b"note-3".as_slice()]);
    // Another document blocks the contract's deletion, so nothing is deleted.
    for (table, id) in [("public:documents", "annex"), (MEMBER_DOCUMENT.accepted.name, "note-1")] {
        let mut tx = with_contract();
        documents(&mut tx);
        tx.put(table, id, r#"{"contractId":"c","data":1}"#);
        let mut tx = commit(tx);
        assert_eq!(refused(delete(&mut tx, "active", "documents=note-")), (409, "ContractInUse"));
        assert!(tx.writes().is_empty());
    }
}

#[test]
fn deleting_document_draft_requires_write_access() {
    let request = || input("documentId", "d", "", b"");
    let mut tx = with_contract();
    for table in [MEMBER_DOCUMENT.drafts.name, USER_DOCUMENT.drafts.name] {
        tx.put(table, "d", r#"{"contractId":"c","data":1}"#);
    }
    let mut tx = commit(tx);
    assert_eq!(refused(delete_member_document(&mut tx, &user("u"), &request())), (403, "CallerNotAuthorized"));
    delete_member_document(&mut tx, &member("active"), &request()).unwrap();
    delete_user_document(&mut tx, &user("u"), &request()).unwrap();
    let mut tx = commit(tx);
    assert!(!tx.has(MEMBER_DOCUMENT.drafts.name, b"d") && !tx.has(USER_DOCUMENT.drafts.name, b"d"));
    assert_eq!(refused(delete_user_document(&mut tx, &user("u"), &request())), (404, "UserDocumentNotFound"));
    tx.put(MEMBER_DOCUMENT.accepted.name, "d", r#"{"contractId":"c","data":1}"#);
    assert_eq!(
        refused(delete_member_document(&mut tx, &member("active"), &request())),
        (405, "DocumentAlreadyAccepted")
    );
}
