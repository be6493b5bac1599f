use kv::{State, UNIT_KEY};
use ledger::tables::{PROPOSALS_INFO, SERVICE_CONFIG};
use serde_json::json;

use super::*;
use crate::testing::signed;

const NOW: i64 = 1_750_000_000;
const HOUR: i64 = 3600;

/// Returns a member's request whose payload and signature are derived from `number`.
fn request(created_at: i64, number: u8) -> SignedRequest {
    SignedRequest { created_at, signature: vec![number; 96], payload: vec![number].into(), ..signed("m0") }
}

/// Submits a proposal as a node does: checks for a replay, records the request and stores the proposal.
fn propose(tx: &mut Tx, request: &SignedRequest, now: i64) -> Result<(), ApiError> {
    check(tx, request, now)?;
    let id = format!("p{}", hex::encode(fingerprint(request)));
    remember(tx, request, &fingerprint(request), &id)?;
    tx.put(PROPOSALS, id.clone(), request.payload.clone());
    tx.put(PROPOSALS_INFO, id, json!({"proposer_id": request.member_id, "state": "Accepted"}).to_string());
    Ok(())
}

/// Returns a transaction in which one request has been signed and submitted at each of `dates`.
fn tx_with_requests(dates: &[i64], window: u64) -> Tx {
    let mut tx = Tx::new(State::default());
    set_window(&mut tx, window);
    for (number, created_at) in (1..).zip(dates) {
        propose(&mut tx, &request(*created_at, number), *created_at).unwrap();
    }
    tx
}

fn set_window(tx: &mut Tx, window: u64) {
    let config = json!({"recovery_threshold": 1, "recent_cose_proposals_window_size": window});
    tx.put(SERVICE_CONFIG, UNIT_KEY.to_vec(), config.to_string());
}

fn code(result: Result<(), ApiError>) -> &'static str {
    result.err().map_or("taken", |error| error.code)
}

#[test]
fn replayed_proposal_is_rejected() {
    let mut tx = Tx::new(State::default());
    let first = request(5, 1);
    remember(&mut tx, &first, &[1; 32], "p1").unwrap();
    let error = remember(&mut tx, &first, &[1; 32], "p2").unwrap_err();
    assert_eq!(error.code, "ProposalReplay");
    assert_eq!(error.message, "Proposal submission replay, already exists as proposal p1");
    let key = format!("0000000005:{}", "01".repeat(32));
    assert_eq!(tx.get(COSE_RECENT_PROPOSALS, key.as_bytes()).unwrap(), r#""p1""#);
}

#[test]
fn request_older_than_median_is_rejected() {
    let mut tx = tx_with_requests(&[NOW - 3 * HOUR, NOW - 2 * HOUR, NOW - HOUR], 100);
    let error = propose(&mut tx, &request(NOW - 2 * HOUR - 1, 9), NOW).unwrap_err();
    assert_eq!(error.code, "ProposalCreatedTooLongAgo");
    let median = NOW - 2 * HOUR;
    assert_eq!(error.message, format!("Proposal created too long ago, created_at must be greater than {median}"));
    propose(&mut tx, &request(median, 9), NOW).unwrap();
}

#[test]
fn created_at_has_at_most_ten_digits() {
    let mut tx = Tx::new(State::default());
    let error = check(&mut tx, &request(10_000_000_000, 1), NOW).unwrap_err();
    assert_eq!(
        (error.code, error.message.as_str()),
        ("InvalidCreatedAt", "Header parameter created_at value is too large")
    );
    remember(&mut tx, &request(9_999_999_999, 1), &[1; 32], "p1").unwrap();
}

#[test]
fn only_recent_proposals_are_remembered() {
    let mut tx = tx_with_requests(&[1, 2, 3, 4], 2);
    let dates = |tx: &mut Tx, table| -> Vec<String> {
        tx.entries(table).iter().map(|(key, _)| kv::lossy(key)[..10].into()).collect()
    };
    assert_eq!(dates(&mut tx, COSE_RECENT_PROPOSALS), ["0000000003", "0000000004"]);
    assert_eq!(dates(&mut tx, RECENT_PROPOSERS), ["0000000003", "0000000004"]);
}

#[test]
fn replay_protection_is_separate_for_each_member() {
    let mut tx = tx_with_requests(&[MAX_CREATED_AT; 9], 1);
    let other = SignedRequest { created_at: 5, ..signed("m1") };
    remember(&mut tx, &other, &[10; 32], "p10").unwrap();
    propose(&mut tx, &request(MAX_CREATED_AT, 11), MAX_CREATED_AT).unwrap();
    let error = remember(&mut tx, &other, &[10; 32], "p12").unwrap_err();
    assert_eq!(error.code, "ProposalReplay", "the others' are not forgotten by it either");
}

/// A member that has signed requests with future dates must still be able to propose. Covers different numbers of such
/// requests, with and without requests that have dropped out of the replay window, and the smallest window size.
#[test]
fn future_timestamps_do_not_block_later_proposals() {
    for (ahead, window) in [(1, 100), (3, 100), (120, 100), (1, 1), (2, 1), (5, 3)] {
        let mut dates = vec![NOW - HOUR];
        dates.extend((0..ahead).map(|index| NOW + 8 * HOUR + index));
        let mut tx = tx_with_requests(&dates, window);
        for number in 200..210 {
            let again = request(NOW + i64::from(number), number);
            propose(&mut tx, &again, NOW + i64::from(number)).unwrap();
            assert_eq!(code(propose(&mut tx, &again, NOW + HOUR)), "ProposalReplay", "{ahead} ahead, window {window}");
        }
    }
}

/// Future-dated requests are public in the ledger, so anyone can resend them once their timestamp becomes current.
#[test]
fn future_dated_requests_cannot_be_replayed_later() {
    for window in [1, 2, 100] {
        let ahead = request(NOW + 8 * HOUR, 1);
        let mut tx = tx_with_requests(&[ahead.created_at], window);
        for number in 2..9 {
            propose(&mut tx, &request(NOW + i64::from(number), number), NOW + HOUR / 60).unwrap();
        }
        assert_eq!(code(propose(&mut tx, &ahead, ahead.created_at)), "ProposalReplay", "window {window}");
    }
}

#[test]
fn requests_older_than_window_are_rejected() {
    let seconds: Vec<i64> = (0..10).map(|index| NOW + index).collect();
    for window in [1, 2, 5] {
        let mut tx = tx_with_requests(&seconds, window);
        for (number, created_at) in (1..).zip(&seconds) {
            let refused = code(propose(&mut tx, &request(*created_at, number), NOW + 10));
            assert!(["ProposalReplay", "ProposalCreatedTooLongAgo"].contains(&refused), "{number}: {refused}");
        }
        // `remember`, which does not use the clock, must reject the replay too, in case a node's operator bypasses the
        // earlier `check`.
        let first = request(NOW, 1);
        assert_eq!(code(remember(&mut tx, &first, &fingerprint(&first), "p")), "ProposalCreatedTooLongAgo");
        // A new request with the same signing time as the rejected replay is accepted.
        assert_eq!(code(propose(&mut tx, &request(NOW, 99), NOW + 10)), "taken");
        // Enlarging the replay window does not bring back the requests that have dropped out of it, so replaying one
        // must still fail.
        set_window(&mut tx, 100);
        assert_eq!(code(propose(&mut tx, &first, NOW + 10)), "ProposalCreatedTooLongAgo");
    }
}

#[test]
fn signature_malleability_does_not_bypass_replay_protection() {
    let first = SignedRequest { signature: [[1; 48], [2; 48]].concat(), ..signed("m0") };
    let turned = SignedRequest { signature: [[1; 48], [3; 48]].concat(), ..first.clone() };
    assert_eq!(fingerprint(&first), fingerprint(&turned));
    for other in [
        SignedRequest { signature: [[4; 48], [2; 48]].concat(), ..first.clone() },
        SignedRequest { payload: "x".into(), ..first.clone() },
        SignedRequest { member_id: "m1".into(), ..first.clone() },
    ] {
        assert_ne!(fingerprint(&first), fingerprint(&other));
    }
}
