use bytes::Bytes;
use crypto::{
    Curve, SigningKey,
    cose::sign_governance,
    issue::{self, Validity},
};
use serde_json::{Value, json};

use super::*;
use crate::{
    envelope::{self, MessageType, Policy, VerifiedEnvelope},
    testing::{Consortium, body, context, encryption_keys, service_key},
};

const VALIDITY: Validity = Validity { from: 1_730_000_000, days: 365 };

struct NewKey {
    key: SigningKey,
    certificate: Certificate,
}

fn new_key() -> NewKey {
    certified(SigningKey::generate(Curve::P384).unwrap())
}

fn certified(key: SigningKey) -> NewKey {
    let certificate = issue::self_signed(&key, "renewed", &[], VALIDITY).unwrap();
    NewKey { key, certificate }
}

/// Builds the statement for a member's next key change, with `fields` added.
fn statement(consortium: &Consortium, member: &str, fields: Value) -> Value {
    let change = body(&get(&mut consortium.tx(), member).unwrap())["change"].as_u64().unwrap() + 1;
    let mut statement = json!({ "memberId": member, "service": service_key().public().id(), "change": change });
    statement.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    statement
}

/// Builds a key change request whose inner statement is signed by `new` and whose outer message is signed by `signer`
/// under `kid`.
fn message(kind: MessageType, statement: &Value, new: &SigningKey, (signer, kid): (&SigningKey, &str)) -> Bytes {
    let inner = sign_governance(new, "new", kind.as_str(), 7, None, statement.to_string().as_bytes()).unwrap();
    sign_governance(signer, kid, kind.as_str(), 7, None, &inner).unwrap().into()
}

/// Authenticates and applies a key change request.
fn send(consortium: &mut Consortium, kind: MessageType, message: &Bytes) -> Result<Value, (u16, String)> {
    let mut tx = consortium.tx();
    let text = |error: ApiError| (error.status, format!("{} {}", error.code, error.body()));
    let content_type = Some(envelope::CONTENT_TYPE);
    let signed = envelope::authenticate(&mut tx, message, content_type, Policy::ANY, kind).map_err(text)?;
    let member = signed.member_id.clone();
    let done = match kind {
        MessageType::Certificate => renew(&mut tx, &signed, &member, &context()).map(|decided| decided.output),
        _ => set_spare_key(&mut tx, &signed, &member),
    };
    let answer = body(&done.map_err(text)?);
    consortium.commit(tx);
    Ok(answer)
}

fn renew_certificate(consortium: &mut Consortium, member: &str, by: (&SigningKey, &str), fields: Value) -> NewKey {
    let new = new_key();
    let mut all = json!({ "certificate": new.certificate.to_pem() });
    all.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    let change = message(MessageType::Certificate, &statement(consortium, member, all), &new.key, by);
    send(consortium, MessageType::Certificate, &change).unwrap();
    new
}

fn register_spare_key(
    consortium: &mut Consortium,
    member: &str,
    by: (&SigningKey, &str),
) -> Result<SigningKey, (u16, String)> {
    let spare = SigningKey::generate(Curve::P384).unwrap();
    let statement = statement(consortium, member, json!({ "spareKey": spare.public().to_pem() }));
    let change = message(MessageType::SpareKey, &statement, &spare, by);
    send(consortium, MessageType::SpareKey, &change).map(|_| spare)
}

fn member_of_tls(consortium: &Consortium, certificate: &str) -> Option<String> {
    let mut tx = consortium.tx();
    member_for_fingerprint(&Certificate::from_pem(certificate).unwrap().id(), |table, key| tx.get(table, key))
}

fn signs_as(consortium: &Consortium, key: &SigningKey, kid: &str) -> Option<String> {
    let ballot = sign_governance(key, kid, "ballot", 7, None, b"{}").unwrap().into();
    let content_type = Some(envelope::CONTENT_TYPE);
    let verified =
        VerifiedEnvelope::verify(&mut consortium.tx(), &ballot, content_type, Policy::ACTIVE, MessageType::Ballot);
    verified.ok().map(|envelope| envelope.signed().member_id.clone())
}

#[test]
fn d43_renewal_keeps_member_id_and_revokes_old_certificate() {
    let mut consortium = Consortium::active(2);
    let id = consortium.member(1).id.clone();
    let first = SigningKey::from_pem(&consortium.member(1).key.to_pem().unwrap()).unwrap();
    let new = renew_certificate(&mut consortium, &id, (&first, &id), json!({}));
    let fingerprint = new.certificate.id();
    assert_eq!(member_of_tls(&consortium, &new.certificate.to_pem()), Some(id.clone()));
    assert_eq!(member_of_tls(&consortium, &consortium.member(1).certificate), None);
    // Both the member ID and the new fingerprint identify the member, but only the new key can sign.
    assert_eq!(signs_as(&consortium, &new.key, &id), Some(id.clone()));
    assert_eq!(signs_as(&consortium, &new.key, &fingerprint), Some(id.clone()));
    assert_eq!(signs_as(&consortium, &first, &id), None);
    let shown = body(&get(&mut consortium.tx(), &fingerprint).unwrap());
    assert_eq!(
        (&shown["memberId"], &shown["change"], &shown["signedBy"]),
        (&json!(id), &json!(1), &json!("certificate"))
    );

    // A second renewal also invalidates the certificate from the first renewal.
    let third = renew_certificate(&mut consortium, &id, (&new.key, &fingerprint), json!({}));
    assert_eq!(member_of_tls(&consortium, &new.certificate.to_pem()), None);
    assert_eq!(signs_as(&consortium, &new.key, &fingerprint), None);
    assert_eq!(member_of_tls(&consortium, &third.certificate.to_pem()), Some(id));
}

#[test]
fn d43_stolen_signing_key_cannot_replace_spare_key() {
    let mut consortium = Consortium::active(2);
    let id = consortium.member(0).id.clone();
    let everyday = SigningKey::from_pem(&consortium.member(0).key.to_pem().unwrap()).unwrap();
    let spare = register_spare_key(&mut consortium, &id, (&everyday, &id)).unwrap();
    let (status, refusal) = register_spare_key(&mut consortium, &id, (&everyday, &id)).unwrap_err();
    assert!(status == 403 && refusal.contains("SpareKeyRequired"), "{refusal}");
    // An attacker with the stolen signing key renews the member's certificate. That leaves the spare key in place, so
    // the owner can regain control.
    let thief = renew_certificate(&mut consortium, &id, (&everyday, &id), json!({}));
    assert!(register_spare_key(&mut consortium, &id, (&thief.key, &id)).is_err());
    let owner = renew_certificate(&mut consortium, &id, (&spare, &id), json!({ "encryptionKey": encryption_keys().0 }));
    assert_eq!(signs_as(&consortium, &thief.key, &id), None);
    assert_eq!(signs_as(&consortium, &owner.key, &id), Some(id.clone()));
    assert_eq!(signs_as(&consortium, &spare, &id), None, "it votes on nothing");
    assert_eq!(body(&get(&mut consortium.tx(), &id).unwrap())["signedBy"], "spare");
    register_spare_key(&mut consortium, &id, (&spare, &id)).unwrap();
}

#[test]
fn d43_signing_key_replaces_lost_spare_key_after_30_days() {
    const SINCE: i64 = 1_800_000_000;
    let mut consortium = Consortium::active(2);
    let id = consortium.member(0).id.clone();
    let everyday = SigningKey::from_pem(&consortium.member(0).key.to_pem().unwrap()).unwrap();
    let lost = register_spare_key(&mut consortium, &id, (&everyday, &id)).unwrap();
    let replace = |consortium: &mut Consortium, by: &SigningKey| {
        let new = SigningKey::generate(Curve::P384).unwrap();
        let fields = json!({ "spareKey": new.public().to_pem(), "isLost": true });
        let statement = statement(consortium, &id, fields).to_string();
        let kind = MessageType::SpareKey;
        let proven = sign_governance(&new, "new", kind.as_str(), SINCE, None, statement.as_bytes()).unwrap();
        let message: Bytes = sign_governance(by, &id, kind.as_str(), SINCE, None, &proven).unwrap().into();
        send(consortium, kind, &message).unwrap();
        new
    };
    // Advances the service's running time, while another member signs a request dated far in the future. That date must
    // not shorten the waiting period.
    let pass = |consortium: &mut Consortium, seconds: i64| {
        let mut tx = consortium.tx();
        crate::running_time::add(&mut tx, seconds).unwrap();
        note_request(
            &mut tx,
            &SignedRequest { created_at: SINCE + 900 * DAY, ..consortium.signed(1, MessageType::Ballot, None, "") },
        )
        .unwrap();
        consortium.commit(tx);
    };
    let present = |consortium: &Consortium| spare_key(&mut consortium.tx(), &id).unwrap().unwrap();

    let next = replace(&mut consortium, &everyday);
    let shown = body(&get(&mut consortium.tx(), &id).unwrap());
    assert_eq!(shown["nextSpareKey"], json!({ "from": SINCE + 30 * DAY, "spareKey": next.public().to_pem() }));
    pass(&mut consortium, 30 * DAY - 1);
    assert_eq!(present(&consortium), lost.public().to_pem(), "one second is missing");
    assert!(!is_rekey_due_after(&consortium, 0) && is_rekey_due_after(&consortium, 1));
    // An attacker with the signing key declared the spare key lost, but the owner still has it and cancels the
    // replacement by using it.
    let renewed_key = renew_certificate(&mut consortium, &id, (&lost, &id), json!({}));
    pass(&mut consortium, 30 * DAY);
    assert_eq!(present(&consortium), lost.public().to_pem());

    // This time the spare key really is lost. A renewal with the signing key does not cancel the pending replacement.
    let next = replace(&mut consortium, &renewed_key.key);
    let latest = renew_certificate(&mut consortium, &id, (&renewed_key.key, &id), json!({}));
    pass(&mut consortium, 30 * DAY);
    assert_eq!(present(&consortium), next.public().to_pem());
    assert!(register_spare_key(&mut consortium, &id, (&lost, &id)).is_err(), "the lost key can no longer act");
    assert!(
        register_spare_key(&mut consortium, &id, (&latest.key, &id)).is_err(),
        "the new one is a spare key like any other"
    );
    renew_certificate(&mut consortium, &id, (&next, &id), json!({}));
    assert!(!has_pending_spare_key(&mut consortium.tx()).unwrap());
}

/// Returns whether a bound service would have to rekey after `seconds` of running time.
fn is_rekey_due_after(consortium: &Consortium, seconds: i64) -> bool {
    use protocol::custody::{CustodyTip, append, tip};
    let mut tx = consortium.tx();
    let program = json!({ "kind": "image", "measurement": "", "hostData": "" });
    let binding = json!({ "program": program, "minimumTcb": {} });
    let origin = json!({ "serviceKey": service_id(&mut tx).unwrap(), "node": "", "binding": binding });
    let record = json!({ "event": { "kind": "origin", "origin": origin }, "nonce": "" });
    CustodyTip { epoch: Some(0), ..CustodyTip::default() }.put(&mut tx);
    append(&mut tx, &serde_json::from_value(record).unwrap()).unwrap();
    crate::running_time::add(&mut tx, seconds).unwrap();
    tip(&mut tx).unwrap().rekey_due
}

#[test]
fn spare_key_wait_cannot_be_backdated() {
    let consortium = Consortium::active(1);
    let id = consortium.member(0).id.clone();
    let new = SigningKey::generate(Curve::P384).unwrap();
    let request = |is_lost: bool| {
        let fields = json!({ "spareKey": new.public().to_pem(), "isLost": is_lost });
        let statement = statement(&consortium, &id, fields).to_string();
        let inner = sign_governance(&new, "new", "spare_key", 7, None, statement.as_bytes()).unwrap();
        SignedRequest { created_at: 5_000, ..consortium.signed(0, MessageType::SpareKey, None, inner) }
    };
    for (is_lost, now, is_refused) in [(true, 5_900, false), (true, 5_901, true), (false, 9_000_000, false)] {
        let refusal = check_date(&request(is_lost), now).err().map(|error| error.code);
        assert_eq!(refusal, is_refused.then_some("InvalidCreatedAt"), "{is_lost}, {now}");
    }
}

#[test]
fn key_change_applies_once_to_one_service_and_member() {
    let mut consortium = Consortium::active(2);
    let [id, other] = [0, 1].map(|index| consortium.member(index).id.clone());
    let key = SigningKey::from_pem(&consortium.member(0).key.to_pem().unwrap()).unwrap();
    let new = new_key();
    let pem = json!({ "certificate": new.certificate.to_pem() });
    let right = statement(&consortium, &id, pem.clone());
    let kind = MessageType::Certificate;
    for (field, value) in [("service", json!("00")), ("memberId", json!(other)), ("change", json!(2))] {
        let mut wrong = right.clone();
        wrong[field] = value;
        let (status, refusal) = send(&mut consortium, kind, &message(kind, &wrong, &new.key, (&key, &id))).unwrap_err();
        assert!(status == 409 && refusal.contains("KeyChangeMismatch"), "{field}: {refusal}");
    }
    // The new certificate's key must sign the statement too.
    let unproven = message(kind, &right, &key, (&key, &id));
    assert_eq!(send(&mut consortium, kind, &unproven).unwrap_err().0, 400);
    // Renew the certificate with the same key, so that the renewal request's signature still verifies afterwards. A
    // replay of the request must be rejected anyway.
    let same = certified(SigningKey::from_pem(&key.to_pem().unwrap()).unwrap());
    let right = statement(&consortium, &id, json!({ "certificate": same.certificate.to_pem() }));
    let change = message(kind, &right, &same.key, (&key, &id));
    send(&mut consortium, kind, &change).unwrap();
    assert!(send(&mut consortium, kind, &change).unwrap_err().1.contains("KeyChangeMismatch"));
    assert_eq!(member_of_tls(&consortium, &consortium.member(0).certificate), None, "the earlier certificate");
}

#[test]
fn current_or_former_certificate_cannot_be_reused() {
    let mut consortium = Consortium::active(2);
    let id = consortium.member(0).id.clone();
    let key = SigningKey::from_pem(&consortium.member(0).key.to_pem().unwrap()).unwrap();
    let other = SigningKey::from_pem(&consortium.member(1).key.to_pem().unwrap()).unwrap();
    let kind = MessageType::Certificate;
    let taken = statement(&consortium, &id, json!({ "certificate": consortium.member(1).certificate }));
    let refusal = send(&mut consortium, kind, &message(kind, &taken, &other, (&key, &id))).unwrap_err().1;
    assert!(refusal.contains("CertificateInUse"), "{refusal}");
    let new = renew_certificate(&mut consortium, &id, (&key, &id), json!({}));
    let earlier = statement(&consortium, &id, json!({ "certificate": consortium.member(0).certificate }));
    let refusal = send(&mut consortium, kind, &message(kind, &earlier, &key, (&new.key, &id))).unwrap_err().1;
    assert!(refusal.contains("CertificateInUse"), "{refusal}");
    let mut tx = consortium.tx();
    assert_eq!(replaced_by(&mut tx, &id).unwrap(), Some(id.clone()));
    assert_eq!(replaced_by(&mut tx, &new.certificate.id()).unwrap(), None);
    let mut sets = |pem: &str| {
        let proposal = json!({ "actions": [{ "name": "set_member", "args": { "cert": pem } }] });
        sets_renewed_member(&mut tx, &proposal)
    };
    assert!(sets(&new.certificate.to_pem()) && !sets(&consortium.member(1).certificate));
}

#[test]
fn recovery_key_can_be_replaced_but_not_added() {
    let mut consortium = Consortium::active(2);
    let [holder, other] = [0, 1].map(|index| consortium.member(index).id.clone());
    let [first, second] =
        [0, 1].map(|index| SigningKey::from_pem(&consortium.member(index).key.to_pem().unwrap()).unwrap());
    let mut tx = consortium.tx();
    let mut info = service::record(&mut tx).unwrap();
    info.status = ServiceStatus::Open;
    tx.put(tables::SERVICE_INFO, kv::UNIT_KEY.to_vec(), json!(info).to_string());
    consortium.commit(tx);
    let kind = MessageType::Certificate;
    let new = new_key();
    let fields = json!({ "certificate": new.certificate.to_pem(), "encryptionKey": encryption_keys().0 });
    let wanted = statement(&consortium, &other, fields);
    let refusal = send(&mut consortium, kind, &message(kind, &wanted, &new.key, (&second, &other))).unwrap_err().1;
    assert!(refusal.contains("NoRecoveryShare"), "{refusal}");
    let before = consortium.tx().written(tables::RECOVERY_SHARES, &kv::UNIT_KEY);
    renew_certificate(&mut consortium, &holder, (&first, &holder), json!({ "encryptionKey": encryption_keys().0 }));
    assert!(consortium.tx().written(tables::RECOVERY_SHARES, &kv::UNIT_KEY) > before, "shares are issued anew");
}

#[test]
fn set_member_vote_invalidates_spare_key() {
    let mut consortium = Consortium::active(1);
    let id = consortium.member(0).id.clone();
    let key = SigningKey::from_pem(&consortium.member(0).key.to_pem().unwrap()).unwrap();
    let spare = register_spare_key(&mut consortium, &id, (&key, &id)).unwrap();
    assert!(spare_key(&mut consortium.tx(), &id).unwrap().is_some());
    let mut tx = consortium.tx();
    tx.put(tables::MEMBERS_CERTS, id.clone(), consortium.member(0).certificate.clone());
    consortium.commit(tx);
    assert_eq!(spare_key(&mut consortium.tx(), &id).unwrap(), None);
    assert!(register_spare_key(&mut consortium, &id, (&spare, &id)).is_err());
    register_spare_key(&mut consortium, &id, (&key, &id)).unwrap();
}
