use serde_json::json;

use super::*;
use crate::{
    contracts::{get_contract, put_contract},
    testing::{commit, input, member, refused, text, world},
};

fn with_rules() -> Tx {
    let mut tx = world();
    for id in ["ada", "birch", "mallory"] {
        tx.put("public:ccf.gov.members.info", id, r#"{"status":"Active"}"#);
    }
    tx.put("public:ccf.gov.members.info", "host", r#"{"status":"Active","member_data":{"isOperator":true}}"#);
    tx.put(CONSTITUTION, UNIT_KEY.to_vec(), r#""export function features () {}""#);
    commit(tx)
}

fn put(tx: &mut Tx, by: &str, draft: &Value) -> Result {
    put_contract(tx, &member(by), (&input("contractId", "c", "", draft.to_string().as_bytes())).into()).map(drop)
}

#[test]
fn draft_stores_terms_alongside_text() {
    let mut tx = with_rules();
    let terms = json!({"validUntil": "2027-06-30T00:00:00Z", "parties": ["ada", "birch"]});
    put(&mut tx, "ada", &json!({"data": "text", "terms": terms})).unwrap();
    let mut tx = commit(tx);
    let read = get_contract(&mut tx, &member("mallory"), &input("contractId", "c", "", b"")).unwrap();
    assert_eq!(
        text(&read),
        r#"{"id":"c","state":"Draft","version":"2.3","data":"text","terms":{"validUntil":"2027-06-30T00:00:00Z","parties":["ada","birch"]},"proposalId":""}"#
    );
    for none in [json!(null), json!({})] {
        let mut tx = with_rules();
        put(&mut tx, "ada", &json!({"data": "text", "terms": none})).unwrap();
        assert_eq!(tx.get(CONTRACTS, b"c").unwrap(), r#"{"data":"text"}"#, "as without terms");
    }
}

#[test]
fn only_parties_can_change_draft_that_lists_parties() {
    let mut tx = with_rules();
    let by = |parties: Value| json!({"data": 1, "terms": {"parties": parties}, "version": "2.3"});
    put(&mut tx, "ada", &by(json!(["ada", "birch"]))).unwrap();
    let mut tx = commit(tx);
    for draft in [by(json!(["ada", "birch", "mallory"])), json!({"data": 1, "version": "2.3"})] {
        assert_eq!(refused(put(&mut tx, "mallory", &draft)), (403, "NotParty"));
    }
    put(&mut tx, "birch", &by(json!(["birch"]))).unwrap();
}

#[test]
fn parties_cannot_be_added_to_draft_without_parties() {
    let mut tx = with_rules();
    put(&mut tx, "ada", &json!({"data": 1})).unwrap();
    let mut tx = commit(tx);
    let gains = json!({"data": 1, "terms": {"parties": ["mallory"]}, "version": "2.3"});
    assert_eq!(refused(put(&mut tx, "mallory", &gains)), (400, "InvalidTerms"));
}

#[test]
fn d44_result_terms_require_reviewer_with_early_access() {
    let recipients = json!([{"id": "ada", "idType": "member"}, {"id": "birch", "idType": "member"}]);
    let mut draft = json!({"data": 1, "terms": {"parties": ["ada", "birch"], "results": {
        "reviewers": ["ada", "birch"], "needs": 2, "recipients": recipients,
    }}});
    assert_eq!(refused(put(&mut with_rules(), "ada", &draft)), (400, "InvalidTerms"));
    draft["terms"]["results"]["firstReviewers"] = json!(["ada"]);
    assert_eq!(refused(put(&mut with_rules(), "ada", &draft)), (400, "TermsNotSupported"), "by earlier rules");
    let mut tx = with_rules();
    tx.put(CONSTITUTION, UNIT_KEY.to_vec(), r#""features () {} firstReviewers""#);
    put(&mut tx, "ada", &draft).unwrap();
}

#[test]
fn parties_must_be_voting_members() {
    for party in ["nobody", "host"] {
        let draft = json!({"data": 1, "terms": {"parties": ["ada", party]}});
        let why = put(&mut with_rules(), "ada", &draft).unwrap_err();
        assert!(why.message.contains(&format!("terms.parties: {party} is not a voting member")), "{why}");
    }
}

#[test]
fn terms_are_rejected_if_constitution_lacks_features() {
    let mut tx = with_rules();
    tx.put(CONSTITUTION, UNIT_KEY.to_vec(), r#""export function apply () {}""#);
    let draft = json!({"data": 1, "terms": {"validUntil": "2027-06-30T00:00:00Z"}});
    assert_eq!(refused(put(&mut tx, "ada", &draft)), (400, "TermsNotSupported"));
    put(&mut tx, "ada", &json!({"data": 1})).unwrap();
}
