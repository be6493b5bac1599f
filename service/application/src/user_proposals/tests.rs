mod signatures;

use serde_json::Value;

use super::*;
use crate::testing::{body, commit, input, member, refused, text, user, world};

/// Sets up two document drafts at version 2.2: `u`, which lists approvers, and `free`, which does not.
fn with_drafts() -> Tx {
    let mut tx = world();
    let approvers = approvers();
    tx.put(
        "public:user_documents",
        "u",
        json!({"contractId": "c", "data": {"n": 1}, "labels": {"a": "b"}, "approvers": approvers}).to_string(),
    );
    tx.put(
        "public:user_documents",
        "free",
        json!({"contractId": "c", "data": {"n": 1}, "labels": null, "approvers": []}).to_string(),
    );
    commit(tx)
}

fn approvers() -> Value {
    json!([{"approverId": "active", "approverIdType": "member"}, {"approverId": "active", "approverIdType": "user"}])
}

fn proposal(id: &str) -> Value {
    let mut document = json!({"id": id, "state": "Draft", "version": "2.2", "contractId": "c", "data": {"n": 1.0}});
    if id == "u" {
        document["labels"] = json!({"a": "b"});
    }
    let args = json!({"documentId": id, "document": document});
    json!({"name": "set_user_document", "approvers": approvers(), "args": args})
}

fn put(tx: &mut Tx, caller: &Caller, id: &str, proposal: &Value) -> Result<Value> {
    put_proposal(tx, caller, (&input("proposalId", id, "", proposal.to_string().as_bytes())).into())
        .map(|output| body(&output))
}

fn vote(tx: &mut Tx, caller: &Caller, ballot: &str) -> Result<Value> {
    submit_ballot(
        tx,
        caller,
        (&input("proposalId", "p", "", json!({ "ballot": ballot }).to_string().as_bytes())).into(),
    )
    .map(|output| body(&output))
}

fn status(tx: &mut Tx, id: &str) -> Result<Value> {
    get_status(tx, &member("accepted"), &input("proposalId", id, "", b"")).map(|output| body(&output))
}

fn document(tx: &mut Tx, id: &str) -> String {
    let output = crate::documents::get_user_document(tx, &member("active"), &input("documentId", id, "", b""));
    text(&output.unwrap()).to_owned()
}

/// Sets up the proposal `p` for document `u`, made by the member `active`.
fn with_proposal() -> Tx {
    let mut tx = with_drafts();
    assert_eq!(put(&mut tx, &member("active"), "p", &proposal("u")).unwrap(), json!({"proposalId": "p"}));
    commit(tx)
}

#[test]
fn document_is_accepted_once_all_approvers_accept() {
    let mut tx = with_proposal();
    assert_eq!(
        document(&mut tx, "u"),
        r#"{"id":"u","state":"Proposed","contractId":"c","data":{"n":1},"labels":{"a":"b"},"version":"2.2","approvers":[{"approverId":"active","approverIdType":"member"},{"approverId":"active","approverIdType":"user"}],"proposalId":"p","proposerId":"active"}"#
    );
    let ballot = json!({"approverId": "active", "ballot": "accepted"});
    let open = json!({"proposerId": "active", "state": "Open", "ballots": [ballot]});
    assert_eq!(vote(&mut tx, &member("active"), "accepted").unwrap(), open);
    assert_eq!(status(&mut tx, "p").unwrap(), open);
    let accepted = json!({"proposerId": "active", "state": "Accepted", "ballots": [ballot, ballot]});
    assert_eq!(vote(&mut tx, &user("active"), "accepted").unwrap(), accepted);
    let mut tx = commit(tx);
    assert_eq!(
        document(&mut tx, "u"),
        r#"{"id":"u","version":"2.4","state":"Accepted","contractId":"c","approvers":[{"approverId":"active","approverIdType":"member"},{"approverId":"active","approverIdType":"user"}],"data":{"n":1},"labels":{"a":"b"},"proposalId":"p","proposerId":"active","finalVotes":[{"approverId":"active","ballot":"accepted"},{"approverId":"active","ballot":"accepted"}]}"#
    );
    let error = vote(&mut tx, &user("active"), "accepted").unwrap_err();
    assert_eq!((error.status, error.code), (409, "ProposalNotOpen"));
    assert_eq!(error.message, "The proposal is not in an open state. State is: 'Accepted'.");
    let again = put(&mut tx, &member("active"), "p2", &proposal("u"));
    assert_eq!(refused(again), (405, "UserDocumentAlreadyAccepted"));
}

#[test]
fn single_rejection_rejects_proposal() {
    let mut tx = with_proposal();
    assert_eq!(vote(&mut tx, &user("active"), "rejected").unwrap()["state"], "Rejected");
    assert!(document(&mut tx, "u").contains(r#""state":"Draft""#));
    assert!(put(&mut tx, &member("active"), "p2", &proposal("u")).is_ok());
}

#[test]
fn proposal_is_returned_as_submitted() {
    let read =
        body(&get_proposal(&mut with_proposal(), &member("accepted"), &input("proposalId", "p", "", b"")).unwrap());
    let sent = proposal("u");
    assert_eq!(read["proposalId"], "p");
    assert_eq!((&read["name"], &read["approvers"]), (&sent["name"], &sent["approvers"]));
    assert_eq!(read["args"]["documentId"], "u");
}

#[test]
fn proposal_errors_follow_fixed_order() {
    let without = |names: &[&str]| {
        let mut proposal = json!({"name": "nope", "approvers": [], "args": {}});
        for name in names {
            proposal.as_object_mut().unwrap().remove(*name);
        }
        proposal
    };
    let named = |approvers: Value, name: &str, args: Value| json!({"name": name, "approvers": approvers, "args": args});
    let set = "set_user_document";
    for (proposal, status, code, message) in [
        (json!(null), 400, "InvalidInput", "The request body must be a JSON object, but is null."),
        (without(&["approvers"]), 400, "ApproversMissing", "The approvers field is required in the proposal."),
        (without(&[]), 400, "EmptyApprovers", "The approvers field cannot be empty."),
        (named(json!("all"), "nope", json!({})), 400, "InvalidInput", "approvers must be a list."),
        (
            named(approvers(), "nope", json!(null)),
            400,
            "InvalidProposalType",
            "A proposal of type 'nope' is not supported.",
        ),
        (
            named(approvers(), set, json!(null)),
            400,
            "InvalidInput",
            "args must be an object with documentId and document.",
        ),
        (
            named(approvers(), set, json!({"documentId": ""})),
            400,
            "InvalidUserDocumentId",
            "The UserDocumentId is required for set_user_document action.",
        ),
        (named(approvers(), set, json!({"documentId": 1})), 400, "InvalidInput", "args.documentId must be a string."),
    ] {
        let error = put(&mut with_drafts(), &member("active"), "p", &proposal).unwrap_err();
        assert_eq!((error.status, error.code, error.message.as_str()), (status, code, message), "{proposal}");
    }
    let error = put(&mut with_proposal(), &member("active"), "p", &json!(null)).unwrap_err();
    assert_eq!((error.status, error.code), (409, "ProposalAlreadyExists"));
    let error = put(&mut with_proposal(), &member("active"), "p2", &proposal("u")).unwrap_err();
    assert_eq!((error.status, error.code), (409, "UserDocumentAlreadyProposed"));
    assert_eq!(error.message, r#"Proposal ["p"] for the specified documentId already exists."#);
}

#[test]
fn d13_proposal_must_list_draft_approvers() {
    let mut other = proposal("u");
    for approvers in [
        json!([{"approverId": "active", "approverIdType": "member"}]),
        json!([{"approverId": "active", "approverIdType": "member"}, {"approverId": "x", "approverIdType": "user"}]),
    ] {
        other["approvers"] = approvers.clone();
        assert_eq!(refused(put(&mut with_drafts(), &member("active"), "p", &other)), (400, "ApproversMismatch"));
        let mut free = proposal("free");
        free["approvers"] = approvers;
        assert!(put(&mut with_drafts(), &member("active"), "p", &free).is_ok());
    }
    let mut turned = proposal("u");
    turned["approvers"].as_array_mut().unwrap().reverse();
    assert!(put(&mut with_drafts(), &member("active"), "p", &turned).is_ok());
}

#[test]
fn d13_proposal_must_match_stored_draft_and_version() {
    for (pointer, value, status, code) in [
        ("documentId", json!("unknown"), 404, "UserDocumentNotFound"),
        ("document", json!(null), 400, "VersionMissing"),
        ("document/version", json!(""), 400, "VersionMissing"),
        ("document/version", json!("2.1"), 412, "PreconditionFailed"),
        ("document/contractId", json!("other"), 400, "UserDocumentMismatch"),
        ("document/data", json!({"n": 2}), 400, "UserDocumentMismatch"),
        ("document/labels", json!(null), 400, "UserDocumentMismatch"),
    ] {
        let mut changed = proposal("u");
        *changed.pointer_mut(&format!("/args/{pointer}")).unwrap() = value;
        assert_eq!(refused(put(&mut with_drafts(), &member("active"), "p", &changed)), (status, code), "{pointer}");
    }
}

#[test]
fn d13_proposed_content_is_accepted_even_if_draft_changes() {
    let mut tx = with_proposal();
    tx.put("public:user_documents", "u", r#"{"contractId":"c","data":"changed"}"#);
    vote(&mut tx, &member("active"), "accepted").unwrap();
    vote(&mut tx, &user("active"), "accepted").unwrap();
    assert!(document(&mut tx, "u").contains(r#""data":{"n":1}"#));
}

#[test]
fn ballot_errors_follow_fixed_order() {
    let mut tx = with_proposal();
    let unknown = input("proposalId", "p9", "", b"");
    assert_eq!(refused(submit_ballot(&mut tx, &member("active"), (&unknown).into())), (404, "ProposalNotFound"));
    let error = vote(&mut tx, &user("other"), "yes").unwrap_err();
    assert_eq!((error.status, error.code), (403, "NotProposalApprover"));
    assert_eq!(error.message, "The caller is not an approver for this proposal.");
    let error = vote(&mut tx, &member("active"), "yes").unwrap_err();
    assert_eq!((error.status, error.code), (400, "InvalidBallotValue"));
    assert_eq!(error.message, "The ballot value must be either 'accepted' or 'rejected'.");
    assert_eq!(refused(submit_ballot(&mut tx, &member("active"), (&input("proposalId", "p", "", b"")).into())).0, 400);
    vote(&mut tx, &member("active"), "accepted").unwrap();
    let error = vote(&mut tx, &member("active"), "yes").unwrap_err();
    assert_eq!((error.status, error.code), (409, "BallotAlreadySubmitted"));
    assert_eq!(error.message, "The ballot has already been submitted.");
}

#[test]
fn only_proposer_can_withdraw_open_proposal() {
    let mut tx = with_proposal();
    let mut by = |caller: &Caller, id: &str| withdraw(&mut tx, caller, &input("proposalId", id, "", b""));
    assert_eq!(refused(by(&member("active"), "p9")), (404, "ProposalNotFound"));
    let error = by(&user("other"), "p").unwrap_err();
    assert_eq!((error.status, error.code), (403, "NotProposalOwner"));
    assert_eq!(error.message, "Only the proposal owner can withdraw the proposal.");
    let withdrawn = json!({"proposerId": "active", "state": "Withdrawn", "ballots": []});
    assert_eq!(body(&by(&member("active"), "p").unwrap()), withdrawn);
    assert_eq!(refused(by(&member("active"), "p")), (409, "ProposalNotOpen"));
    assert!(document(&mut tx, "u").contains(r#""state":"Draft""#));
}

#[test]
fn d15_user_and_member_with_same_id_are_distinct_principals() {
    let mut tx = with_drafts();
    let mut only_user = proposal("free");
    only_user["approvers"] = json!([{"approverId": "active", "approverIdType": "user"}]);
    put(&mut tx, &member("active"), "p", &only_user).unwrap();
    assert_eq!(refused(vote(&mut tx, &member("active"), "accepted")), (403, "NotProposalApprover"));
    let by_user = withdraw(&mut tx, &user("active"), &input("proposalId", "p", "", b""));
    assert_eq!(refused(by_user), (403, "NotProposalOwner"));
    assert_eq!(vote(&mut tx, &user("active"), "accepted").unwrap()["state"], "Accepted");
}

#[test]
fn d17_accepted_members_cannot_propose_vote_or_withdraw() {
    let mut tx = with_proposal();
    let caller = member("accepted");
    assert_eq!(refused(put(&mut tx, &caller, "p2", &proposal("free"))), (403, "CallerNotAuthorized"));
    assert_eq!(refused(vote(&mut tx, &caller, "accepted")), (403, "CallerNotAuthorized"));
    assert_eq!(refused(withdraw(&mut tx, &caller, &input("proposalId", "p", "", b""))), (403, "CallerNotAuthorized"));
    assert_eq!(refused(status(&mut tx, "p9")), (404, "ProposalNotFound"));
}

/// Sets up a proposal whose approvers are a member and a user, where the user is registered when the proposal is made.
fn with_proposal_to_registered_user() -> Tx {
    let mut tx = with_drafts();
    tx.put("public:ccf.gov.users.certs", "active", "PEM");
    put(&mut tx, &member("active"), "p", &proposal("u")).unwrap();
    commit(tx)
}

#[test]
fn decision_does_not_wait_for_removed_approvers() {
    let mut tx = with_proposal_to_registered_user();
    assert_eq!(vote(&mut tx, &member("active"), "accepted").unwrap()["state"], "Open");
    let mut tx = commit(tx);
    reconsider(&mut tx).unwrap();
    assert!(tx.is_read_only(), "the user is still there: {:?}", tx.writes());
    tx.remove("public:ccf.gov.users.certs", "active");
    let mut tx = commit(tx);
    reconsider(&mut tx).unwrap();
    assert_eq!(status(&mut tx, "p").unwrap()["state"], "Accepted");
    assert!(document(&mut tx, "u").contains(r#""finalVotes":[{"approverId":"active","ballot":"accepted"}]"#));
}

#[test]
fn proposal_is_accepted_by_all_remaining_approvers() {
    let mut tx = with_proposal_to_registered_user();
    tx.remove("public:ccf.gov.users.certs", "active");
    let mut tx = commit(tx);
    reconsider(&mut tx).unwrap();
    assert!(tx.is_read_only(), "no approver has agreed yet: {:?}", tx.writes());
    assert_eq!(vote(&mut tx, &member("active"), "accepted").unwrap()["state"], "Accepted");
}

/// Once the proposer and all approvers have been removed, nobody could decide or withdraw the proposal, so the service
/// withdraws it. In this test the proposer is also an approver.
#[test]
fn proposal_is_withdrawn_when_approvers_and_proposer_are_removed() {
    let mut tx = with_proposal_to_registered_user();
    vote(&mut tx, &user("active"), "accepted").unwrap();
    tx.remove("public:ccf.gov.users.certs", "active");
    tx.remove("public:ccf.gov.members.info", "active");
    let mut tx = commit(tx);
    reconsider(&mut tx).unwrap();
    assert_eq!(status(&mut tx, "p").unwrap()["state"], "Withdrawn");
    assert!(open_proposal_for(&mut tx, "u").unwrap().is_none());
}

#[test]
fn proposal_without_remaining_approvers_is_not_accepted() {
    let mut tx = with_proposal_to_registered_user();
    vote(&mut tx, &user("active"), "accepted").unwrap();
    tx.remove("public:ccf.gov.users.certs", "active");
    tx.remove("public:ccf.gov.members.info", "active");
    let mut proposal = require_proposal(&mut tx, "p").unwrap();
    proposal.info["proposerId"] = "accepted".into();
    proposal.set_state(&mut tx, OPEN);
    let mut tx = commit(tx);
    reconsider(&mut tx).unwrap();
    assert!(tx.is_read_only(), "who has proposed it can withdraw it: {:?}", tx.writes());
}

/// A document can be proposed to a user who has been invited but has not registered yet.
#[test]
fn decision_waits_for_approvers_not_yet_registered() {
    let mut tx = with_proposal();
    assert_eq!(vote(&mut tx, &member("active"), "accepted").unwrap()["state"], "Open");
    let mut tx = commit(tx);
    reconsider(&mut tx).unwrap();
    assert!(tx.is_read_only(), "{:?}", tx.writes());
}
