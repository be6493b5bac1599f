//! Tests for analyses approved by budget owners.

use super::*;
use crate::{
    documents::put_user_document,
    runtime_options::{disable_document, enable_document},
};

#[test]
fn analysis_requires_approval_from_every_budget_owner() {
    let owners = |owners: Value| json!([{"name": "privacy", "most": 8000, "onlyApproved": true, "owners": owners}]);
    let mut tx = with_budgets(&owners(json!(["active", OTHER])));
    approve(&mut tx, "a", &["active"], &["active"]);
    let parameters = json!({"parameters": {"top": 5}});
    let run = |tx: &mut Tx| send(tx, NOW, Some("a"), &parameters, None);
    let why = run(&mut tx).unwrap_err();
    assert_eq!((why.status, why.code), (403, "OwnerNotAsked"));
    assert!(why.message.contains("m[other]"), "{why}");
    // The analysis was accepted without the vote of an approver who had left and has since rejoined.
    approve(&mut tx, "a", &["active", OTHER], &["active"]);
    assert_eq!(refused(run(&mut tx)), (403, "OwnerNotAsked"));
    set_budgets(&mut tx, &owners(Value::Null));
    assert_eq!(refused(run(&mut tx)), (403, "OwnerNotAsked"), "all parties own it");
    approve(&mut tx, "a", &["active", OTHER], &["active", OTHER]);
    let answer = run(&mut tx).unwrap();
    assert_eq!(answer["analysis"], json!({"language": "sql", "text": "select 1", "smallestGroup": 10}));
    assert_eq!((&answer["parameters"], &answer["left"]), (&parameters["parameters"], &json!({"privacy": 7500})));

    let asked = Input {
        params: vec![("documentId", "a".to_owned()), ("option", "execution".to_owned())],
        ..input("", "", "", b"")
    };
    disable_document(&mut tx, &member("active"), &asked).unwrap();
    assert_eq!(refused(run(&mut tx)), (403, "UserDocumentRuntimeOptionDisabled"));
}

#[test]
fn approval_carries_over_when_party_changes_id() {
    let mut tx = with_budgets(&json!([]));
    tx.put("public:ccf.gov.members.info", "new", r#"{"status":"Active"}"#);
    approve(&mut tx, "a", &["active", OTHER], &["active", OTHER]);
    let terms = json!({"parties": ["active", "new"], "budgets": [{"name": "privacy", "most": 500}]});
    let record = json!({"terms": terms, "unanimous": true, "formerParties": {OTHER: "new"}});
    tx.put(CONTRACT_TERMS, "c", record.to_string());
    let run = send(&mut tx, NOW, Some("a"), &json!({"parameters": {"top": 5}}), None);
    assert_eq!(run.unwrap()["left"], json!({"privacy": 0}));
}

#[test]
fn disabled_analysis_stays_disabled_when_party_changes_id() {
    let mut tx = with_budgets(&json!([{"name": "privacy", "most": 1000}]));
    approve(&mut tx, "a", &["active", OTHER], &["active", OTHER]);
    let asked = Input {
        params: vec![("documentId", "a".to_owned()), ("option", "execution".to_owned())],
        ..input("", "", "", b"")
    };
    disable_document(&mut tx, &member(OTHER), &asked).unwrap();
    tx.put("public:ccf.gov.members.info", "new", r#"{"status":"Active"}"#);
    let terms = json!({"parties": ["active", "new"], "budgets": [{"name": "privacy", "most": 1000}]});
    let record = json!({"terms": terms, "unanimous": true, "formerParties": {OTHER: "new"}});
    tx.put(CONTRACT_TERMS, "c", record.to_string());
    let run = |tx: &mut Tx| {
        let ran = send(tx, NOW, Some("a"), &json!({"parameters": {"top": 5}}), None);
        ran.map_or_else(|why| why.code, |_| "ran")
    };
    assert_eq!(run(&mut tx), "UserDocumentRuntimeOptionDisabled");
    let by_earlier_id = enable_document(&mut tx, &member(OTHER), &asked);
    assert_eq!(refused(by_earlier_id), (403, "NotUserDocumentApprover"));
    tx.remove("public:ccf.gov.members.info", OTHER);
    assert_eq!(run(&mut tx), "UserDocumentRuntimeOptionDisabled");
    enable_document(&mut tx, &member("new"), &asked).unwrap();
    assert_eq!(run(&mut tx), "ran");
    disable_document(&mut tx, &member("new"), &asked).unwrap();
    assert_eq!(run(&mut tx), "UserDocumentRuntimeOptionDisabled");
}

#[test]
fn run_requires_all_parameters_within_range() {
    let mut tx = with_budgets(&json!([{"name": "privacy", "most": 8000}]));
    approve(&mut tx, "a", &["active", OTHER], &["active", OTHER]);
    for (parameters, says) in [
        (json!({}), "'top' must be a whole number from 1 to 50, but it is missing"),
        (json!({"top": 51}), "but it is 51"),
        (json!({"top": "5"}), "but it is \"5\""),
        (json!({"top": 5.5}), "but it is 5.5"),
        (json!({"top": 5, "ward": "a"}), "has no parameter named \"ward\""),
    ] {
        let why = send(&mut tx, NOW, Some("a"), &json!({ "parameters": parameters }), None).unwrap_err();
        assert_eq!((why.status, why.code), (403, "ParameterNotApproved"));
        assert!(why.message.contains(says), "{why}");
    }
    let free = r#"{"contractId":"c","data":{"analysis":{"language":"sql","text":"select 1"}},
        "approvers":[{"approverId":"stranger","approverIdType":"user"}],
        "finalVotes":[{"approverId":"stranger","ballot":"accepted"}]}"#;
    tx.put(USER_DOCUMENT.accepted.name, "free", free);
    let free = send(&mut tx, NOW, Some("free"), &json!({}), None).unwrap_err();
    assert!(free.code == "OwnerNotAsked" && free.message.contains("m[active], m[other]"), "{free}");
    let unknown = send(&mut tx, NOW, Some("b"), &json!({}), None);
    assert_eq!(refused(unknown), (403, "UserDocumentNotAccepted"));
    tx.put(USER_DOCUMENT.accepted.name, "b", r#"{"contractId":"c","data":1}"#);
    assert_eq!(refused(send(&mut tx, NOW, Some("b"), &json!({}), None)), (403, "NotAnAnalysis"));
}

#[test]
fn analysis_is_validated_when_drafted() {
    let tx = with_budgets(&json!([{"name": "privacy", "most": 8000, "owners": [OTHER]}]));
    let put = |amounts: Value, approver: &str| {
        let approvers = json!([{"approverId": approver, "approverIdType": "member"}]);
        let analysis = json!({"language": "sql", "text": "select 1", "amounts": amounts});
        let draft = json!({"contractId": "c", "data": {"analysis": analysis}, "approvers": approvers}).to_string();
        put_user_document(&mut tx.clone(), &member("active"), (&input("documentId", "a", "", draft.as_bytes())).into())
    };
    for (amounts, approver, says) in [
        (json!({"privcy": 1}), OTHER, "no budget 'privcy'"),
        (json!({"privacy": 8001}), OTHER, "would exceed the total of budget"),
        (json!({"privacy": 1}), "active", "m[other]"),
    ] {
        let why = put(amounts, approver).unwrap_err();
        assert_eq!((why.status, why.code), (400, "InvalidAnalysis"));
        assert!(why.message.contains(says), "{why}");
    }
    put(json!({"privacy": 1}), OTHER).unwrap();
}
