use super::*;
use crate::proposals::records::{MAX_OPEN, MAX_OPEN_BYTES};

/// Returns a consortium in which member 0 has `count` open proposals of `bytes` bytes each.
fn with_open(count: usize, bytes: usize) -> Consortium {
    let mut consortium = Consortium::active(2);
    let mut tx = consortium.tx();
    for number in 0..count {
        let id = hex::encode(crypto::sha256(&number.to_le_bytes()));
        tx.put(tables::PROPOSALS, id.clone(), vec![b' '; bytes]);
        ProposalInfo::open(&consortium.member(0).id).put(&mut tx, &id);
    }
    consortium.commit(tx);
    consortium
}

#[test]
fn open_proposal_count_is_limited_per_member() {
    let engine = ClosureEngine::unanimous();
    let mut consortium = with_open(MAX_OPEN, 10);
    let error = propose_as(&mut consortium, &engine, 0, 100).unwrap_err();
    assert_eq!((error.status, error.code), (400, "TooManyOpenProposals"));
    assert!(error.message.contains("Withdraw"), "{error}");
    propose_as(&mut consortium, &engine, 1, 100).unwrap();
    let mut tx = consortium.tx();
    let id = hex::encode(crypto::sha256(&0_usize.to_le_bytes()));
    let signed = consortium.signed(0, MessageType::Withdrawal, Some(&id), "");
    withdraw(&mut tx, &signed, &id).unwrap();
    consortium.commit(tx);
    propose_as(&mut consortium, &engine, 0, 101).unwrap();
}

#[test]
fn open_proposal_size_is_limited_per_member() {
    let engine = ClosureEngine::unanimous();
    propose_as(&mut with_open(2, MAX_OPEN_BYTES / 4), &engine, 0, 100).unwrap();
    let error = propose_as(&mut with_open(2, MAX_OPEN_BYTES / 2), &engine, 0, 100).unwrap_err();
    assert_eq!(error.code, "TooManyOpenProposals");
}

#[test]
fn ballots_are_limited_in_size() {
    let mut consortium = Consortium::active(2);
    let engine = ClosureEngine::unanimous();
    let id = propose(&mut consortium, &engine);
    let error = vote(&mut consortium, &engine, &id, 0, &"x".repeat(33 << 10)).unwrap_err();
    assert_eq!((error.status, error.code), (400, "InvalidInput"));
    assert_eq!(error.message, "The ballot is 33792 bytes long, but the limit is 32768 bytes");
}

#[test]
fn total_ballot_size_is_limited_per_member() {
    // Each of these control characters takes six bytes when escaped in JSON.
    let ballot: &str = "\u{1}".repeat(32 << 10).leak();
    let engine = ClosureEngine::unanimous().with(ballot, |_, _| value(json!(true)));
    let mut consortium = with_open(7, 10);
    let id = |number: usize| hex::encode(crypto::sha256(&number.to_le_bytes()));
    for number in 0..5 {
        vote(&mut consortium, &engine, &id(number), 1, ballot).unwrap();
    }
    let check = |number, member| {
        let payload = json!({ "ballot": ballot }).to_string();
        let signed = consortium.signed(member, MessageType::Ballot, Some(&id(number)), payload);
        let room = check_ballot_quota(&mut consortium.tx(), &signed, &id(number), &signed.member_id)
            .map_err(|error| (error.status, error.code));
        (is_known_ballot(&mut consortium.tx(), &signed).unwrap(), room.is_ok())
    };
    assert_eq!([check(5, 1), check(0, 1), check(5, 0)], [(false, false), (true, true), (false, true)]);
}
