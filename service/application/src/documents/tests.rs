use serde_json::{Value, json};

use super::*;
use crate::testing::{body, commit, input, member, propose, refused, stored_record, text, token, user, with_contract};

fn put(tx: &mut Tx, id: &str, payload: &str) -> Result<Output> {
    put_member_document(tx, &member("active"), (&input("documentId", id, "", payload.as_bytes())).into())
}

fn get(tx: &mut Tx, id: &str) -> Result<String> {
    get_member_document(tx, &member("accepted"), &input("documentId", id, "", b""))
        .map(|output| text(&output).to_owned())
}

fn set_document(id: &str) -> String {
    let document = json!({"id": id, "version": "2.3", "contractId": "c", "data": "x"});
    json!({"actions": [{"name": "set_member_document", "args": {"documentId": id, "document": document}}]}).to_string()
}

#[test]
fn member_document_moves_from_draft_to_proposed_to_accepted() {
    let mut tx = with_contract();
    assert_eq!(put(&mut tx, "d", r#"{"contractId":"c","data":"x"}"#).unwrap(), Output::empty());
    let mut tx = commit(tx);
    assert_eq!(
        get(&mut tx, "d").unwrap(),
        r#"{"id":"d","state":"Draft","version":"2.3","contractId":"c","data":"x","proposalId":""}"#
    );
    propose(&mut tx, "p", "Open", &set_document("d"));
    assert_eq!(
        get(&mut tx, "d").unwrap(),
        r#"{"id":"d","state":"Proposed","contractId":"c","data":"x","version":"2.3","proposalId":"p"}"#
    );
    let record = r#"{"data":"x","contractId":"c","proposalId":"p","finalVotes":{"m2":true,"m1":true}}"#;
    tx.put(MEMBER_DOCUMENT.accepted.name, "d", record);
    let mut tx = commit(tx);
    assert_eq!(
        get(&mut tx, "d").unwrap(),
        r#"{"id":"d","version":"2.4","state":"Accepted","contractId":"c","data":"x","proposalId":"p","finalVotes":[{"memberId":"m1","vote":true},{"memberId":"m2","vote":true}]}"#
    );
    let error = put(&mut tx, "d", "not even json").unwrap_err();
    assert_eq!((error.status, error.code), (405, "DocumentAlreadyAccepted"));
    assert_eq!(error.message, "An accepted document cannot be changed.");
}

#[test]
fn member_document_validation_errors_follow_fixed_order() {
    for (payload, status, code, message) in [
        ("null", 400, "InvalidInput", "The request body must be a JSON object, but is null."),
        (r#"{"data":""}"#, 400, "ContractIdMissing", "ContractId must be specified in document payload."),
        (r#"{"contractId":"zzz"}"#, 400, "DataMissing", "data key must be present in document payload."),
        (r#"{"contractId":5,"data":1}"#, 400, "InvalidInput", "contractId must be a string."),
        (
            r#"{"contractId":"zzz","data":1}"#,
            404,
            "ContractNotFound",
            "A contract with the specified id was not found.",
        ),
    ] {
        let error = put(&mut with_contract(), "d", payload).unwrap_err();
        assert_eq!((error.status, error.code, error.message.as_str()), (status, code, message), "{payload}");
    }
    let error = get(&mut with_contract(), "d").unwrap_err();
    assert_eq!((error.status, error.code), (404, "DocumentNotFound"));
    assert_eq!(error.message, "A document with the specified id was not found.");
}

#[test]
fn member_document_update_requires_current_version() {
    let mut tx = with_contract();
    put(&mut tx, "d", r#"{"contractId":"c","data":"x","version":"9.9"}"#).unwrap();
    let mut tx = commit(tx);
    let mut again = |version: &str| put(&mut tx, "d", &format!(r#"{{"contractId":"c","data":"y"{version}}}"#));
    let error = again("").unwrap_err();
    assert_eq!((error.status, error.code), (409, "DocumentAlreadyExists"));
    assert!(error.message.starts_with("The specified document already exists. If the intent was to update the"));
    assert_eq!(refused(again(r#","version":"1.1""#)), (412, "PreconditionFailed"));
    assert!(again(r#","version":"2.3""#).is_ok());
}

#[test]
fn all_documents_are_listed_by_id() {
    let mut tx = with_contract();
    let list = |tx: &mut Tx| {
        let output = list_member_documents(tx, &member("accepted"), &input("contractId", "whatever", "", b"")).unwrap();
        text(&output).to_owned()
    };
    assert_eq!(list(&mut tx), "[]");
    put(&mut tx, "d1", r#"{"contractId":"c","data":"x"}"#).unwrap();
    tx.put(MEMBER_DOCUMENT.accepted.name, "d1", "{}");
    tx.put(MEMBER_DOCUMENT.accepted.name, "never-drafted", "{}");
    assert_eq!(list(&mut tx), r#"[{"id":"d1"},{"id":"never-drafted"}]"#);
}

#[test]
fn d13_draft_author_is_recorded() {
    let mut tx = with_contract();
    put(&mut tx, "d", r#"{"contractId":"c","data":"x"}"#).unwrap();
    let author = stored_record(&mut tx, MEMBER_DOCUMENT.authors.name, &kv::UNIT_KEY).unwrap();
    assert_eq!(author, Some(json!({"draftId": "d", "id": "active", "idType": "member"})));
}

#[test]
fn d17_only_active_members_can_write_member_documents() {
    for caller in [member("accepted"), user("active")] {
        let input = input("documentId", "d", "", br#"{"contractId":"c","data":"x"}"#);
        assert_eq!(
            refused(put_member_document(&mut with_contract(), &caller, (&input).into())),
            (403, "CallerNotAuthorized")
        );
    }
}

#[test]
fn d37_proposed_document_without_content_is_readable() {
    let mut tx = with_contract();
    let action = r#"{"actions":[{"name":"set_member_document","args":{"documentId":"d","document":null}}]}"#;
    propose(&mut tx, "p", "Open", action);
    assert_eq!(get(&mut tx, "d").unwrap(), r#"{"id":"d","state":"Proposed","proposalId":"p"}"#);
}

const DRAFT: &str = r#"{"contractId":"c","data":"x","labels":{"type":"ds"},"approvers":[{"approverId":"active","approverIdType":"member"}]}"#;

fn put_user_draft(tx: &mut Tx, id: &str, payload: &str) -> Result<Output> {
    put_user_document(tx, &member("active"), (&input("documentId", id, "", payload.as_bytes())).into())
}

fn read_user_document(tx: &mut Tx, id: &str) -> Result<String> {
    get_user_document(tx, &member("accepted"), &input("documentId", id, "", b"")).map(|output| text(&output).to_owned())
}

fn list(tx: &mut Tx, query: &str) -> Result<Value> {
    Ok(body(&list_user_documents(tx, &member("accepted"), &input("", "", query, b""))?)["value"].take())
}

#[test]
fn user_document_draft_round_trips_unchanged() {
    let mut tx = with_contract();
    assert_eq!(put_user_draft(&mut tx, "u", DRAFT).unwrap(), Output::empty());
    put_user_draft(&mut tx, "plain", r#"{"contractId":"c","data":"x"}"#).unwrap();
    put_user_draft(&mut tx, "nulls", r#"{"contractId":"c","data":"x","labels":null,"approvers":null}"#).unwrap();
    let mut tx = commit(tx);
    assert_eq!(
        read_user_document(&mut tx, "u").unwrap(),
        r#"{"id":"u","state":"Draft","version":"2.3","contractId":"c","data":"x","labels":{"type":"ds"},"approvers":[{"approverId":"active","approverIdType":"member"}],"proposalId":"","proposerId":""}"#
    );
    assert_eq!(
        read_user_document(&mut tx, "plain").unwrap(),
        r#"{"id":"plain","state":"Draft","version":"2.3","contractId":"c","data":"x","proposalId":"","proposerId":""}"#
    );
    assert!(read_user_document(&mut tx, "nulls").unwrap().contains(r#""labels":null,"approvers":null"#));
}

#[test]
fn user_document_validation_errors_follow_fixed_order() {
    let approver = |entry: &str| format!(r#"{{"contractId":"c","data":1,"approvers":[{entry}]}}"#);
    let form = "approvers[0] must have an approverId and an approverIdType of 'member' or 'user'.";
    for (payload, status, code, message) in [
        ("null".to_owned(), 400, "InvalidInput", "The request body must be a JSON object, but is null."),
        (r#"{"data":0}"#.into(), 400, "ContractIdMissing", "ContractId must be specified in UserDocument payload."),
        (r#"{"contractId":"zz"}"#.into(), 400, "DataMissing", "data key must be present in UserDocument payload."),
        (
            r#"{"contractId":"zz","data":1,"labels":5}"#.into(),
            404,
            "ContractNotFound",
            "A contract with the specified id was not found.",
        ),
        (
            r#"{"contractId":"c","data":1,"labels":"notamap"}"#.into(),
            400,
            "InvalidInput",
            "labels must be an object that maps names to values.",
        ),
        (r#"{"contractId":"c","data":1,"approvers":"a"}"#.into(), 400, "InvalidInput", "approvers must be a list."),
        (approver("{}"), 400, "InvalidInput", form),
        (approver(r#"{"approverId":"","approverIdType":"user"}"#), 400, "InvalidInput", form),
    ] {
        let error = put_user_draft(&mut with_contract(), "u", &payload).unwrap_err();
        assert_eq!((error.status, error.code, error.message.as_str()), (status, code, message), "{payload}");
    }
    let error = read_user_document(&mut with_contract(), "u").unwrap_err();
    assert_eq!((error.status, error.code), (404, "UserDocumentNotFound"));
}

#[test]
fn accepted_user_document_is_immutable() {
    let mut tx = with_contract();
    let record = r#"{"contractId":"c","data":"x","labels":{"a":"b"},"proposalId":"p","proposerId":"m","approvers":[],"finalVotes":[{"approverId":"m","ballot":"accepted"}]}"#;
    tx.put(USER_DOCUMENT.accepted.name, "u", record);
    let mut tx = commit(tx);
    assert_eq!(
        read_user_document(&mut tx, "u").unwrap(),
        r#"{"id":"u","version":"2.3","state":"Accepted","contractId":"c","approvers":[],"data":"x","labels":{"a":"b"},"proposalId":"p","proposerId":"m","finalVotes":[{"approverId":"m","ballot":"accepted"}]}"#
    );
    let error = put_user_draft(&mut tx, "u", "").unwrap_err();
    assert_eq!((error.status, error.code), (405, "UserDocumentAlreadyAccepted"));
    assert_eq!(error.message, "The specified document has already been accepted.");
}

#[test]
fn user_document_update_requires_current_version() {
    let mut tx = with_contract();
    put_user_draft(&mut tx, "u", DRAFT).unwrap();
    let mut tx = commit(tx);
    let error = put_user_draft(&mut tx, "u", DRAFT).unwrap_err();
    assert_eq!((error.status, error.code), (409, "UserDocumentAlreadyExists"));
    assert!(error.message.contains("to update the existing document then"), "{error}");
    let with = |version: &str| DRAFT.replacen('{', &format!(r#"{{"version":"{version}","#), 1);
    assert_eq!(refused(put_user_draft(&mut tx, "u", &with("1.1"))), (412, "PreconditionFailed"));
    assert!(put_user_draft(&mut tx, "u", &with("2.3")).is_ok());
}

#[test]
fn documents_are_listed_with_their_labels() {
    let mut tx = with_contract();
    assert_eq!(list(&mut tx, "").unwrap(), json!([]));
    put_user_draft(&mut tx, "u1", DRAFT).unwrap();
    put_user_draft(&mut tx, "u2", r#"{"contractId":"c","data":"x"}"#).unwrap();
    put_user_draft(&mut tx, "u3", DRAFT).unwrap();
    tx.put(USER_DOCUMENT.accepted.name, "u3", r#"{"labels":{"type":"other"}}"#);
    let one = json!({"id": "u1", "labels": {"type": "ds"}});
    let three = json!({"id": "u3", "labels": {"type": "other"}});
    assert_eq!(list(&mut tx, "").unwrap(), json!([one, {"id": "u2"}, three]));
    assert_eq!(list(&mut tx, "labelSelector=type:ds").unwrap(), json!([one]));
    assert_eq!(list(&mut tx, "ids=u2,u9").unwrap(), json!([{"id": "u2"}]));
    let mut page = |query: &str| {
        let output = list_user_documents(&mut tx, &member("active"), &input("contractId", "c", query, b""));
        serde_json::from_str::<Value>(crate::testing::text(&output.unwrap())).unwrap()
    };
    let next = "limit=2&labelSelector=type%3Aother&after=7532";
    let first = json!({"value": [], "nextLink": format!("/app/contracts/c/userdocuments?{next}")});
    assert_eq!(page("limit=2&labelSelector=type:other"), first);
    assert_eq!(page(next), json!({"value": [three]}));
    assert_eq!(list(&mut tx, "labelSelector=type%3Aother").unwrap(), json!([three]));
    for query in ["labelSelector=", "labelSelector=type"] {
        assert_eq!(refused(list(&mut tx, query)), (400, "InvalidParameter"), "{query}");
    }
}

#[test]
fn d13_drafts_are_co_authored_and_every_write_is_attributed() {
    let mut tx = with_contract();
    put_user_draft(&mut tx, "u", DRAFT).unwrap();
    let mut tx = commit(tx);
    let by_user = DRAFT.replacen('{', r#"{"version":"2.3","#, 1);
    put_user_document(&mut tx, &user("u1"), (&input("documentId", "u", "", by_user.as_bytes())).into()).unwrap();
    let author = stored_record(&mut tx, USER_DOCUMENT.authors.name, &kv::UNIT_KEY).unwrap();
    assert_eq!(author, Some(json!({"draftId": "u", "id": "u1", "idType": "user"})));
}

#[test]
fn d15_approver_of_unknown_kind_is_rejected() {
    let payload = r#"{"contractId":"c","data":1,"approvers":[{"approverId":"a","approverIdType":"robot"}]}"#;
    assert_eq!(refused(put_user_draft(&mut with_contract(), "u", payload)), (400, "InvalidInput"));
}

#[test]
fn d17_users_and_active_members_can_write_user_documents() {
    let mut tx = with_contract();
    tx.put("public:ccf.gov.user_identities", "oid", r#"{"data":{"tenantId":"t"}}"#);
    let mut by = |caller| put_user_document(&mut tx, &caller, (&input("documentId", "u", "", DRAFT.as_bytes())).into());
    assert_eq!(refused(by(member("accepted"))), (403, "CallerNotAuthorized"));
    assert_eq!(refused(by(token(&json!({"oid": "stranger"})))), (403, "CallerNotAuthorized"));
    assert_eq!(refused(by(token(&json!({"oid": "oid", "tid": "other"})))), (403, "CallerTenantNotAuthorized"));
    for caller in [user("u1"), token(&json!({"oid": "oid", "tid": "t"})), member("active")] {
        assert!(by(caller).is_ok());
    }
}

#[test]
fn all_required_labels_must_match() {
    let labels = json!({"type": "ds", "env": "test", "n": 1.0, "yes": true});
    for (text, selected) in [
        ("type:ds", true),
        (" type : ds ,env:test", true),
        ("type:ds,env:prod", false),
        ("type:other", false),
        ("constructor:x", false),
        ("n:1,yes:true", true),
    ] {
        let selector = LabelSelector::parse(text).unwrap();
        assert_eq!(selector.matches(Some(&labels)), selected, "{text}");
        assert!(!selector.matches(None) && !selector.matches(Some(&Value::Null)), "{text}");
    }
}

#[test]
fn invalid_selectors_are_refused() {
    for text in ["", "type", "a:b:c", "a:", ":b", "a:b,", "a: ,c:d"] {
        let error = LabelSelector::parse(text).err().unwrap();
        assert_eq!((error.status, error.code), (400, "InvalidParameter"), "{text}");
    }
}

#[test]
fn label_values_must_be_scalars() {
    for labels in [json!(null), json!({}), json!({"a": "b", "c": 1, "d": false})] {
        assert_eq!(check_labels(&labels), Ok(()));
    }
    for (labels, named) in
        [(json!("notamap"), "labels"), (json!([]), "labels"), (json!({"a": {}}), "a"), (json!({"b": null}), "b")]
    {
        let error = check_labels(&labels).unwrap_err();
        assert_eq!((error.status, error.code), (400, "InvalidInput"));
        assert!(error.message.contains(named), "{error}");
    }
}
