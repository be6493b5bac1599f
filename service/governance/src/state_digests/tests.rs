use super::*;
use crate::{
    envelope::MessageType,
    testing::{Consortium, ROOT, body, context},
};

fn request_digest(consortium: &mut Consortium, index: usize) -> String {
    let mut tx = consortium.tx();
    let id = consortium.member(index).id.clone();
    let signed = consortium.signed(index, MessageType::StateDigest, None, "");
    let digest = body(&update(&mut tx, &signed, &id).unwrap());
    assert_eq!(digest["memberId"], id.as_str());
    consortium.commit(tx);
    digest["stateDigest"].as_str().unwrap().to_owned()
}

fn send_ack(consortium: &mut Consortium, index: usize, payload: &Value) -> Result<AckOutcome, ApiError> {
    let mut tx = consortium.tx();
    let id = consortium.member(index).id.clone();
    let signed = consortium.signed(index, MessageType::Ack, None, payload.to_string());
    let acknowledged = acknowledge(&mut tx, &signed, &id, &context())?;
    consortium.commit(tx);
    Ok(acknowledged)
}

#[test]
fn acknowledging_digest_activates_member() {
    let mut consortium = Consortium::accepted(1);
    let id = consortium.member(0).id.clone();
    assert_eq!(body(&read(&mut consortium.tx(), &id).unwrap())["stateDigest"], "");
    assert_eq!(request_digest(&mut consortium, 0), ROOT);
    let digest = body(&read(&mut consortium.tx(), &id).unwrap());
    let acknowledged = send_ack(&mut consortium, 0, &digest).unwrap();
    assert_eq!((acknowledged.output.status, acknowledged.activated), (204, true));
    assert_eq!(members::info(&mut consortium.tx(), &id).unwrap().unwrap().status, MemberStatus::Active);
    let stored = consortium.tx().text(tables::MEMBERS_ACKS, &id).unwrap();
    assert_eq!(stored, format!(r#"{{"cose_sign1_req":"cmF3","state_digest":"{ROOT}"}}"#));
    let again = send_ack(&mut consortium, 0, &digest).unwrap();
    assert!(!again.activated);
}

/// Anyone who can read the ledger can replay an acknowledgement.
#[test]
fn duplicate_acknowledgement_writes_nothing() {
    let mut consortium = Consortium::accepted(1);
    let id = consortium.member(0).id.clone();
    let payload = json!({ "stateDigest": request_digest(&mut consortium, 0) }).to_string();
    let request = |consortium: &Consortium| {
        let raw = consortium.message(0, "ack", 5, payload.as_bytes());
        SignedRequest { raw, ..consortium.signed(0, MessageType::Ack, None, payload.clone()) }
    };
    let mut tx = consortium.tx();
    acknowledge(&mut tx, &request(&consortium), &id, &context()).unwrap();
    consortium.commit(tx);
    let mut tx = consortium.tx();
    let again = acknowledge(&mut tx, &request(&consortium), &id, &context()).unwrap();
    assert_eq!((again.output.status, again.activated, tx.is_read_only()), (204, false, true));
    // Reset the member's status to Accepted, as a repeated `set_member` action does. Acknowledging the same digest must
    // then activate the member again.
    let mut tx = consortium.tx();
    tx.put(tables::MEMBERS_INFO, id.clone(), r#"{"status":"Accepted"}"#);
    assert!(acknowledge(&mut tx, &request(&consortium), &id, &context()).unwrap().activated);
}

#[test]
fn threshold_tracks_holder_count_until_set_by_vote() {
    for (follows, needed) in [(true, 2), (false, 1)] {
        let mut consortium = Consortium::accepted(2);
        let mut tx = consortium.tx();
        activate(&mut tx, &consortium.member(0).id.clone()).unwrap();
        let key = tx.text(tables::MEMBERS_ENCRYPTION_PUBLIC_KEYS, &consortium.member(0).id);
        tx.put(tables::MEMBERS_ENCRYPTION_PUBLIC_KEYS, consortium.member(1).id.clone(), key.unwrap());
        let mut info = service::record(&mut tx).unwrap();
        info.status = ServiceStatus::Open;
        tx.put(tables::SERVICE_INFO, kv::UNIT_KEY.to_vec(), json!(info).to_string());
        if follows {
            tx.put(service::THRESHOLD_FOLLOWS, kv::UNIT_KEY.to_vec(), "true");
        }
        consortium.commit(tx);
        let digest = json!({ "stateDigest": request_digest(&mut consortium, 1) });
        send_ack(&mut consortium, 1, &digest).unwrap();
        assert_eq!(service::recovery_threshold(&mut consortium.tx()).unwrap(), needed);
    }
}

#[test]
fn digest_mismatch_error_includes_both_digests() {
    let mut consortium = Consortium::accepted(1);
    request_digest(&mut consortium, 0);
    let zero = "0".repeat(64);
    let error = send_ack(&mut consortium, 0, &json!({ "stateDigest": zero })).unwrap_err();
    assert_eq!(error.code, "StateDigestMismatch");
    assert_eq!(error.message, format!("Submitted state digest is not valid.\nExpected\n {ROOT}\nReceived\n {zero}"));
}

#[test]
fn acknowledgement_requires_requested_digest() {
    let mut consortium = Consortium::accepted(1);
    let error = send_ack(&mut consortium, 0, &json!({ "stateDigest": "" })).unwrap_err();
    assert_eq!(error.code, "StateDigestMismatch");
}

#[test]
fn payload_without_digest_is_rejected() {
    let mut consortium = Consortium::accepted(1);
    for payload in [json!({}), json!([]), json!({ "stateDigest": 5 })] {
        let error = send_ack(&mut consortium, 0, &payload).unwrap_err();
        assert_eq!(error.code, "InvalidInput");
        assert!(error.message.contains("\"stateDigest\""));
    }
}

#[test]
fn member_in_path_must_match_signer() {
    let consortium = Consortium::accepted(2);
    let signed = consortium.signed(0, MessageType::Ack, None, "{}");
    let other = &consortium.member(1).id;
    let error = acknowledge(&mut consortium.tx(), &signed, other, &context()).unwrap_err();
    assert_eq!((error.status, error.code), (400, "InvalidAuthenticationInfo"));
    assert_eq!(
        error.message,
        format!(
            "Member ID from path parameter (m[{other}]) does not match member ID from body signature (m[{}]).",
            consortium.member(0).id
        )
    );
    assert_eq!(update(&mut consortium.tx(), &signed, other).unwrap_err().code, "InvalidAuthenticationInfo");
}

#[test]
fn missing_member_records_are_reported() {
    let consortium = Consortium::accepted(1);
    let id = consortium.member(0).id.clone();
    let mut tx = consortium.tx();
    tx.remove(tables::MEMBERS_ACKS, id.clone().into_bytes());
    let error = read(&mut tx, &id).unwrap_err();
    assert_eq!((error.status, error.message), (404, format!("No ACK record exists for member m[{id}].")));
    let signed = consortium.signed(0, MessageType::Ack, None, "{}");
    let error = acknowledge(&mut tx, &signed, &id, &context()).unwrap_err();
    assert_eq!((error.status, error.code), (403, "AuthorizationFailed"));
}

#[test]
fn state_digest_requires_ledger_signature() {
    let mut tx = Tx::new(kv::State::default());
    let consortium = Consortium::accepted(1);
    let signed = consortium.signed(0, MessageType::StateDigest, None, "");
    assert_eq!(update(&mut tx, &signed, &consortium.member(0).id).unwrap_err().status, 503);
}

#[test]
fn digest_request_does_not_conflict_with_signatures() {
    let mut consortium = Consortium::accepted(1);
    let mut tx = consortium.tx();
    let signed = consortium.signed(0, MessageType::StateDigest, None, "");
    update(&mut tx, &signed, &consortium.member(0).id).unwrap();
    let mut signature = consortium.tx();
    signature.put(tables::SIGNATURES, UNIT_KEY.to_vec(), r#"{"root":"00"}"#);
    consortium.commit(signature);
    consortium.commit(tx);
}

fn set_status(consortium: &mut Consortium, status: ServiceStatus) {
    let mut tx = consortium.tx();
    let info = service::ServiceInfo { status, ..service::record(&mut tx).unwrap() };
    tx.put(tables::SERVICE_INFO, UNIT_KEY.to_vec(), json!(info).to_string());
    consortium.commit(tx);
}

#[test]
fn activating_share_holder_reissues_shares() {
    let mut consortium = Consortium::accepted(2);
    set_status(&mut consortium, ServiceStatus::Open);
    let digest = json!({ "stateDigest": request_digest(&mut consortium, 1) });
    send_ack(&mut consortium, 1, &digest).unwrap();
    assert!(!consortium.tx().has(tables::RECOVERY_SHARES, &UNIT_KEY), "member 1 holds none");
    let digest = json!({ "stateDigest": request_digest(&mut consortium, 0) });
    send_ack(&mut consortium, 0, &digest).unwrap();
    assert!(consortium.tx().has(tables::RECOVERY_SHARES, &UNIT_KEY));
}

#[test]
fn share_holders_cannot_activate_during_recovery() {
    let mut consortium = Consortium::accepted(1);
    let digest = json!({ "stateDigest": request_digest(&mut consortium, 0) });
    set_status(&mut consortium, ServiceStatus::Recovering);
    let error = send_ack(&mut consortium, 0, &digest).unwrap_err();
    assert_eq!(error.message, "Recovery members cannot be activated during recovery.");
}

#[test]
fn activation_preserves_other_member_fields() {
    let consortium = Consortium::accepted(1);
    let mut tx = consortium.tx();
    let id = consortium.member(0).id.clone();
    assert!(activate(&mut tx, &id).unwrap());
    assert!(!activate(&mut tx, &id).unwrap());
    let raw = tx.text(tables::MEMBERS_INFO, &id).unwrap();
    assert_eq!(raw, r#"{"member_data":{"identifier":"member0"},"status":"Active"}"#);
}
