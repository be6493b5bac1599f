use ledger::shares::{Share, combine};

use super::*;
use crate::testing::{refused, stored_record, user};

#[test]
fn decisions_must_be_signed_for_this_result() {
    let mut world = World::new();
    world.announce();
    let commitment = world.commitment();
    let payload = |result: &str, commitment: &str, decision: &str| json!({"contractId": "c", "resultId": result, "commitment": commitment, "decision": decision});
    let right = payload("r1", &commitment, "approve");
    let share = world.share(|world| &world.hospital).0;
    let hospital = &world.hospital;
    let bank = &world.bank;
    let impostor = TestMember { id: hospital.id.clone(), key: SigningKey::generate(Curve::P384).unwrap() };
    let requests = [
        (signed(bank, "result_decision", &right), "does not identify member"),
        (signed(&impostor, "result_decision", &right), "does not have a valid signature"),
        (signed(hospital, "ballot", &right), "does not have the type"),
        (
            signed(hospital, "result_decision", &payload("r2", &commitment, "approve")),
            "does not match the current version of this result",
        ),
        (
            signed(hospital, "result_decision", &payload("r1", "00", "approve")),
            "does not match the current version of this result",
        ),
        (
            signed(hospital, "result_decision", &payload("r1", &commitment, "reject")),
            "does not match the current version of this result",
        ),
        (json!({"request": "AAAA"}), "is not a COSE_Sign1 message"),
    ];
    let caller = member(&hospital.id.clone());
    for (mut request, expected) in requests {
        request["share"] = share.clone().into();
        let error = world.call(approve, &caller, &request).unwrap_err();
        assert_eq!((error.status, error.code), (400, "DecisionInvalid"));
        assert!(error.message.contains(expected), "{expected}: {error}");
    }
    assert_eq!(world.show(&caller)["approvals"], json!([]));
}

#[test]
fn repeated_approval_by_one_reviewer_counts_once() {
    let mut world = World::new();
    world.announce();
    for _ in 0..3 {
        assert_eq!(world.approve(|world| &world.hospital).unwrap(), "Pending");
    }
    assert_eq!(world.show(&member("active"))["approvals"], json!([world.hospital.id]));
    assert_eq!(refused(world.open(&user("u1"), None)), (403, "ResultNotApproved"));
}

#[test]
fn only_reviewers_can_decide() {
    let mut world = World::new();
    world.announce();
    let request = world.decision(|world| &world.bank, "reject");
    let bank = member(&world.bank.id.clone());
    assert_eq!(refused(world.call(reject, &bank, &request)), (403, "NotResultReviewer"));
    assert_eq!(refused(world.call(review, &bank, &json!({}))), (403, "NotResultReviewer"));
    assert_eq!(refused(world.call(review, &user("u1"), &json!({}))), (403, "CallerNotAuthorized"));
    assert_eq!(refused(world.call(review, &member("accepted"), &json!({}))), (403, "CallerNotAuthorized"));
}

#[test]
fn terms_with_invalid_approval_threshold_release_nothing() {
    let mut world = World::new();
    let reviewer = world.hospital.id.clone();
    let recipients = json!([{"id": "u1", "idType": "user"}]);
    for (reviewers, needs) in
        [(json!([reviewer]), 0), (json!([]), 0), (json!([reviewer, reviewer]), 2), (json!([reviewer]), 2)]
    {
        world.agree(&json!({"reviewers": reviewers, "needs": needs, "recipients": recipients}));
        assert_eq!(refused(world.announce_as("weights")), (500, "InternalError"), "{reviewers} {needs}");
    }
    world.tx.remove("public:ccf.gov.contract_terms", "c");
    world.commit();
    assert_eq!(refused(world.announce_as("weights")), (403, "ResultTermsMissing"));
}

/// Models a recipient whose result still lacks one approval, but who can read the service's entire state, as it could
/// with a copy of the ledger and all recovery shares.
#[test]
fn stored_state_cannot_recover_key_before_last_approval() {
    let mut world = World::new();
    let key = world.announce();
    world.approve(|world| &world.hospital).unwrap();
    let stored = stored_record(&mut world.tx, "results-c", b"r1").unwrap().unwrap();
    let wrapped = STANDARD.decode(stored["key"]["wrapped"].as_str().unwrap()).unwrap();
    let submitted = stored["key"]["submitted"].as_object().unwrap();
    let share = |share: &Value| Share::from_bytes(&STANDARD.decode(share.as_str().unwrap()).unwrap()).unwrap();
    let shares: Vec<Share> = submitted.values().map(share).collect();
    assert_eq!(shares.len(), 1);
    assert!(combine(&shares).unwrap().unwrap(&wrapped).is_err());
    let text = stored.to_string();
    assert!(!text.contains(&STANDARD.encode(&key)) && !text.contains(&hex::encode(&key)));
    world.approve(|world| &world.owner).unwrap();
    let stored = stored_record(&mut world.tx, "results-c", b"r1").unwrap().unwrap();
    let shares: Vec<Share> = stored["key"]["submitted"].as_object().unwrap().values().map(share).collect();
    assert_eq!(combine(&shares).unwrap().unwrap(&wrapped).unwrap().as_bytes()[..], key);
}

#[test]
fn malformed_announcement_error_identifies_field() {
    let digest = "ab".repeat(32);
    for (name, value) in [
        ("name", json!("")),
        ("name", json!(5)),
        ("name", json!("x".repeat(256))),
        ("digest", json!("AB")),
        ("digest", json!("AB".repeat(32))),
        ("size", json!(-1)),
        ("size", json!("5")),
        ("summary", json!(null)),
        ("location", json!("x".repeat(2049))),
        ("sumary", json!("misspelt")),
    ] {
        let mut data = json!({"name": "a", "digest": digest, "size": 5, "summary": ""});
        data[name] = value;
        let request = container().signed_request(&data.to_string());
        let error = World::new().call(announce, &Caller::anonymous(), &request).unwrap_err();
        assert_eq!((error.status, error.code), (400, "InvalidInput"));
        assert!(error.message.contains(name), "{name}: {error}");
    }
}
