use ledger::tables;
use protocol::nodes::KEEPS_KEY_FIELD;
use serde_json::json;

use super::*;
use crate::{
    envelope::MessageType,
    state_digests,
    testing::{Consortium, body},
};

/// Records a restart and starts waiting for the members to confirm it. Returns the number of members that must confirm.
fn restart(consortium: &mut Consortium, counter: u64) -> usize {
    let mut tx = consortium.tx();
    let record = json!({
        "counter": counter, "ledgerSecretVersion": 7, "nonce": format!("{counter:064}"), "previousRoot": "ab".repeat(32),
        "previousTransactionId": consortium.state.tx_id().to_string(), "quote": "cXVvdGU=", "quoteFormat": "Insecure_Virtual",
    });
    tx.put(RESUMES, counter.to_string(), record.to_string());
    let awaited = begin(&mut tx, counter).unwrap();
    consortium.commit(tx);
    awaited
}

/// Returns a member's signed confirmation of the last restart.
fn request(consortium: &Consortium, index: usize) -> SignedRequest {
    let counter = confirmation(&mut consortium.tx()).unwrap().unwrap().counter;
    let payload = statement(&mut consortium.tx(), counter).unwrap().to_string();
    let raw = consortium.message(index, "resume", 5, payload.as_bytes());
    SignedRequest { raw, ..consortium.signed(index, MessageType::Resume, None, payload) }
}

fn sign(consortium: &mut Consortium, index: usize) -> WitnessOutcome {
    let mut tx = consortium.tx();
    let signed = request(consortium, index);
    assert!(!is_known(&mut tx, &signed).unwrap());
    let witnessed = witness(&mut tx, &signed, &signed.member_id).unwrap();
    consortium.commit(tx);
    witnessed
}

fn set_info(consortium: &mut Consortium, index: usize, info: Option<Value>) {
    let mut tx = consortium.tx();
    let id = consortium.member(index).id.clone();
    match info {
        Some(info) => tx.put(ledger::tables::MEMBERS_INFO, id, info.to_string()),
        None => tx.remove(ledger::tables::MEMBERS_INFO, id),
    }
    consortium.commit(tx);
}

fn refusal(consortium: &Consortium, signed: &SignedRequest, member: &str) -> (u16, &'static str) {
    let mut tx = consortium.tx();
    let error = witness(&mut tx, signed, member).unwrap_err();
    assert!(tx.is_read_only());
    (error.status, error.code)
}

#[test]
fn d31_restart_waits_for_every_voting_member() {
    let mut consortium = Consortium::active(3);
    assert_eq!(check(&mut consortium.tx()), Ok(()), "before any restart");
    assert_eq!(confirmation(&mut consortium.tx()), Ok(None));
    assert_eq!(restart(&mut consortium, 1), 3);
    let error = check(&mut consortium.tx()).unwrap_err();
    assert_eq!((error.status, error.code), (503, "ServiceResuming"));
    assert!(error.message.contains("(0 of 3 confirmed)"), "{}", error.message);
    assert_eq!(error.headers, [("retry-after", "5".to_owned())]);

    assert!(!sign(&mut consortium, 2).completed);
    let first = sign(&mut consortium, 0);
    let one = &consortium.member(0).id;
    let two = &consortium.member(2).id;
    let left = &consortium.member(1).id;
    let mut signers = [one, two];
    signers.sort();
    assert_eq!((first.completed, body(&first.output)), (false, json!({ "awaited": [left], "signed": signers })));
    assert!(check(&mut consortium.tx()).unwrap_err().message.contains("(2 of 3 confirmed)"));
    assert!(sign(&mut consortium, 1).completed);
    assert_eq!(check(&mut consortium.tx()), Ok(()));
}

#[test]
fn statement_identifies_restart_and_its_transaction() {
    let mut consortium = Consortium::active(1);
    let before = consortium.state.tx_id().to_string();
    restart(&mut consortium, 4);
    let confirmation = confirmation(&mut consortium.tx()).unwrap().unwrap();
    let expected = json!({
        "counter": 4, "nonce": format!("{:064}", 4), "previousRoot": "ab".repeat(32), "previousTransactionId": before,
        "transactionId": consortium.state.tx_id().to_string(),
    });
    assert_eq!(confirmation.statement, expected);
    assert_eq!((confirmation.counter, confirmation.awaited.len(), confirmation.signed.len()), (4, 1, 0));
}

/// Anyone who can read the ledger can replay a confirmation.
#[test]
fn duplicate_confirmation_writes_nothing() {
    let mut consortium = Consortium::active(2);
    restart(&mut consortium, 1);
    let signed = request(&consortium, 0);
    sign(&mut consortium, 0);
    let mut tx = consortium.tx();
    assert!(is_known(&mut tx, &signed).unwrap());
    let again = witness(&mut tx, &signed, &signed.member_id).unwrap();
    assert_eq!((again.output.status, again.completed, tx.is_read_only()), (200, false, true));
}

#[test]
fn confirmation_of_previous_restart_is_rejected() {
    let mut consortium = Consortium::active(1);
    restart(&mut consortium, 1);
    let earlier = request(&consortium, 0);
    sign(&mut consortium, 0);
    // A new restart needs a new confirmation from every member.
    assert_eq!(restart(&mut consortium, 2), 1);
    assert!(is_known(&mut consortium.tx(), &earlier).unwrap());
    assert_eq!(refusal(&consortium, &earlier, &earlier.member_id), (400, "ResumeMismatch"));
    // A restart from a rolled-back disk has the same counter but a different nonce.
    let mut changed = request(&consortium, 0);
    let mut statement: Value = serde_json::from_slice(&changed.payload).unwrap();
    statement["nonce"] = json!("00");
    changed.payload = statement.to_string().into();
    assert_eq!(refusal(&consortium, &changed, &changed.member_id), (400, "ResumeMismatch"));
    let text = SignedRequest { payload: "no JSON".into(), ..changed };
    assert_eq!(refusal(&consortium, &text, &text.member_id), (400, "InvalidInput"));
}

#[test]
fn member_cannot_confirm_for_another_member() {
    let mut consortium = Consortium::active(2);
    restart(&mut consortium, 1);
    let signed = request(&consortium, 0);
    let other = consortium.member(1).id.clone();
    assert_eq!(refusal(&consortium, &signed, &other), (400, "InvalidAuthenticationInfo"));
}

#[test]
fn operators_need_not_confirm_restart() {
    let mut consortium = Consortium::active(2);
    set_info(&mut consortium, 1, Some(json!({ "status": "Active", "member_data": { "isOperator": true } })));
    assert_eq!(restart(&mut consortium, 1), 1);
    let signed = request(&consortium, 1);
    assert_eq!(refusal(&consortium, &signed, &signed.member_id), (403, "ServiceNotResuming"));
    assert!(is_known(&mut consortium.tx(), &signed).unwrap());
    assert!(sign(&mut consortium, 0).completed);
}

#[test]
fn removing_unconfirmed_member_ends_wait() {
    let mut consortium = Consortium::active(2);
    restart(&mut consortium, 1);
    sign(&mut consortium, 0);
    assert!(check(&mut consortium.tx()).is_err());
    set_info(&mut consortium, 1, None);
    assert_eq!(check(&mut consortium.tx()), Ok(()));
    // A member that is added again acknowledges the service state instead of confirming the restart.
    set_info(&mut consortium, 1, Some(json!({ "status": "Accepted" })));
    assert_eq!(check(&mut consortium.tx()), Ok(()));
    let mut tx = consortium.tx();
    let id = consortium.member(1).id.clone();
    assert!(state_digests::activate(&mut tx, &id).unwrap());
    consortium.commit(tx);
    assert_eq!(check(&mut consortium.tx()), Ok(()));
    assert!(!consortium.tx().has(RESUME_WITNESSES, id.as_bytes()));
}

#[test]
fn d43_restart_does_not_wait_for_member_pending_removal() {
    let mut consortium = Consortium::active(3);
    let [me, other, lost] = [0, 1, 2].map(|index| consortium.member(index).id.clone());
    restart(&mut consortium, 1);
    sign(&mut consortium, 0);
    let mut tx = consortium.tx();
    let wait = json!({ "members": [lost], "since": 1, "until": 2 }).to_string();
    // The service stops waiting for a member's restart confirmation only if a `remove_member` proposal for that member
    // is in its waiting period. Other proposals in a waiting period have no such effect.
    for (proposal, action) in [("of another", "set_member_data"), ("removal", "remove_member")] {
        let info = json!({ "ballots": {}, "proposer_id": me, "state": "Open" });
        let text = json!({ "actions": [{ "name": action, "args": { "member_id": lost } }] });
        tx.put(tables::PROPOSALS_INFO, proposal, info.to_string());
        tx.put(tables::PROPOSALS, proposal, text.to_string());
        tx.put(crate::OPEN_PROPOSALS, proposal, vec![0; 8]);
        tx.put(proposals::WAITS, proposal, wait.clone());
        let is_awaited = awaited(&mut tx).unwrap().contains(&lost);
        assert_eq!(is_awaited, proposal == "of another");
    }
    consortium.commit(tx);
    assert_eq!(awaited(&mut consortium.tx()).unwrap(), [other]);
    assert!(sign(&mut consortium, 1).completed);
    assert_eq!(check(&mut consortium.tx()), Ok(()));
    let confirmation = confirmation(&mut consortium.tx()).unwrap().unwrap();
    assert_eq!((&confirmation.awaited, &confirmation.leaving), (&vec![lost.clone()], &vec![lost.clone()]));

    // Any other request from the member cancels its removal, so the service waits for the member again.
    let mut tx = consortium.tx();
    note_request(&mut tx, &consortium.signed(2, MessageType::Ballot, None, "")).unwrap();
    assert_eq!(awaited(&mut tx).unwrap(), std::slice::from_ref(&lost));
    // The member's confirmation also cancels its removal, and completes the restart.
    sign(&mut consortium, 2);
    assert!(!proposals::members_pending_removal(&mut consortium.tx()).unwrap().contains(&lost));
    assert_eq!(check(&mut consortium.tx()), Ok(()));
}

#[test]
fn secret_is_carried_only_if_a_node_does_not_keep_its_key() {
    let consortium = Consortium::active(1);
    let mut tx = consortium.tx();
    let key = |byte| AesKey::from_bytes([byte; 32]).unwrap();
    let previous = Secret::new(7, key(1));
    for (id, _) in tx.entries(tables::NODES_INFO) {
        tx.put(tables::NODES_INFO, id, json!({ "status": "Trusted", KEEPS_KEY_FIELD: true }).to_string());
    }
    tx.put(tables::NODES_INFO, "gone", json!({ "status": "Retired" }).to_string());
    assert_eq!(encrypt_carried_secret(&mut tx, &previous, &key(2)).unwrap(), None);

    tx.put(tables::NODES_INFO, "earlier release", json!({ "status": "Trusted" }).to_string());
    let carried = encrypt_carried_secret(&mut tx, &previous, &key(2)).unwrap().unwrap();
    let mut writes = WriteSet::default();
    writes.put(RESUMES, "1", json!({ CARRIED_SECRET_FIELD: carried }).to_string());
    let known = |byte| LedgerSecrets::from_keys([(1, key(9)), (7, key(byte))]).unwrap();
    assert_eq!(decrypt_carried_secret(&writes, &known(1)).unwrap(), Some(key(2)));
    assert!(decrypt_carried_secret(&writes, &known(3)).is_err(), "a node without the previous secret learns nothing");
    assert_eq!(decrypt_carried_secret(&WriteSet::default(), &known(1)).unwrap(), None);
    writes.put(RESUMES, "1", "{");
    let corrupt = decrypt_carried_secret(&writes, &known(1));
    assert!(matches!(corrupt, Err(LedgerError::Malformed { .. })), "{corrupt:?}");
}

#[test]
fn d148_service_resumes_with_a_majority_that_is_a_recovery_quorum() {
    for (level, members, threshold, needed) in [(7, 3, 2, 2), (7, 3, 1, 2), (7, 4, 2, 3), (7, 3, 3, 3), (6, 3, 2, 3)] {
        let mut consortium = Consortium::active(members);
        let holder = |index| json!({"member": consortium.member(index).id, "key": "", "owner": false});
        let holders: Vec<_> = (0..members).map(holder).collect();
        let record = json!({"event": {"kind": "epoch", "threshold": threshold, "holders": holders}, "nonce": ""});
        let mut tx = consortium.tx();
        tx.put(protocol::tables::FORMAT, kv::UNIT_KEY.to_vec(), level.to_string());
        protocol::custody::append(&mut tx, &serde_json::from_value(record).unwrap()).unwrap();
        consortium.commit(tx);
        restart(&mut consortium, 1);
        for signed in 1..=members {
            assert_eq!(sign(&mut consortium, signed - 1).completed, signed == needed);
            let (first, last) = (&consortium.member(0).id, &consortium.member(members - 1).id);
            let (has_resumed, is_unanimous) = (signed >= needed, signed == members);
            let tx = &mut consortium.tx();
            let may_write = [first, last, "user"].map(|caller: &str| check_caller(tx, caller).is_ok());
            assert_eq!(may_write, [has_resumed, is_unanimous, has_resumed]);
            let is_withdrawal_final =
                [first, last, "user"].map(|caller: &str| unconfirmed_nonce(tx, caller) == Ok(None));
            assert_eq!(is_withdrawal_final, [has_resumed, is_unanimous, is_unanimous]);
        }
    }
}
