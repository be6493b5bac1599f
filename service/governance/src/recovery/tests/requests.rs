use super::*;
use crate::{
    proposals,
    testing::{ClosureEngine, with_scripts},
};

const MERKLE_ROOT: [u8; 32] = [8; 32];

fn proposal(previous: &str, next: &str) -> String {
    let args = json!({ "previous_service_identity": previous, "next_service_identity": next });
    json!({ "actions": [{ "name": "transition_service_to_open", "args": args }] }).to_string()
}

/// Submits a proposal as member 0 and a ballot as member 1. Returns the proposal ID.
fn propose_and_vote(consortium: &mut Consortium, text: &str, created_at: i64) -> String {
    let engine = ClosureEngine::unanimous();
    let view = consortium.state.tx_id().view;
    let payload = text.to_owned();
    let signature = created_at.to_be_bytes().to_vec();
    let signed = consortium.signed(0, MessageType::Proposal, None, payload);
    let signed = SignedRequest { created_at, signature, raw: b"signed proposal"[..].into(), ..signed };
    let mut tx = consortium.tx();
    let decided = with_scripts(&engine, |scripts| {
        let validated = proposals::validate(&mut consortium.tx(), &signed, scripts).unwrap();
        proposals::create(&mut tx, &signed, &validated, &MERKLE_ROOT, scripts, &testing::context()).unwrap()
    });
    let id = testing::body(&decided.output)["proposalId"].as_str().unwrap().to_owned();
    commit(consortium, tx, view);
    let ballot = consortium.signed(1, MessageType::Ballot, Some(&id), r#"{"ballot":"yes"}"#);
    let mut tx = consortium.tx();
    with_scripts(&engine, |scripts| {
        let member = consortium.member(1).id.clone();
        proposals::submit_ballot(&mut tx, &ballot, &id, &member, scripts, &testing::context()).unwrap();
    });
    commit(consortium, tx, view);
    id
}

#[test]
fn opening_requests_are_stored_with_proposal_root() {
    let mut consortium = open();
    let text = proposal(service_certificate(), &new_identity().1);
    propose_and_vote(&mut consortium, &text, 1_700_000_001);
    assert!(consortium.tx().entries(REQUESTS).is_empty(), "the service is open");
    sign(&mut consortium, 2);
    recover(&mut consortium, new_identity());
    for (other, at) in [
        (r#"{"actions":[{"name":"trigger_snapshot"}]}"#.to_owned(), 1_700_000_002),
        (proposal(&new_identity().1, service_certificate()), 1_700_000_003),
    ] {
        propose_and_vote(&mut consortium, &other, at);
    }
    assert!(consortium.tx().entries(REQUESTS).is_empty(), "these do not open it");
    let id = propose_and_vote(&mut consortium, &text, 1_700_000_004);
    let ada = consortium.member(0).id.clone();
    let bob = consortium.member(1).id.clone();
    let shown = status(&mut consortium.tx()).unwrap()["recoveries"][0]["requests"].clone();
    let mut expected = vec![
        json!({"memberId": ada, "proposalId": id, "request": BASE64_STANDARD.encode("signed proposal"),
               "root": hex::encode(MERKLE_ROOT), "type": "proposal"}),
        json!({"memberId": bob, "proposalId": id, "request": BASE64_STANDARD.encode("raw"), "type": "ballot"}),
    ];
    expected.sort_by_key(|request| request["memberId"].to_string());
    assert_eq!(shown, json!(expected));

    let withdrawal = consortium.signed(0, MessageType::Withdrawal, Some(&id), "");
    let mut tx = consortium.tx();
    proposals::withdraw(&mut tx, &withdrawal, &id).unwrap();
    assert_eq!(status(&mut tx).unwrap()["recoveries"][0]["requests"], json!([]), "it opens nothing any more");
}
