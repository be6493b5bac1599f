use super::*;
use crate::{recovery_shares, testing::body};

#[test]
fn only_share_holders_can_fetch_share() {
    let consortium = Consortium::active(2);
    let mut tx = consortium.tx();
    let holder = consortium.member(0).id.as_str();
    let other = consortium.member(1).id.as_str();
    let early = encrypted_share(&mut tx, holder).unwrap_err();
    assert_eq!((early.status, early.message.as_str()), (500, "Failed to retrieve current recovery shares info"));
    let open = Effect::TransitionServiceToOpen { previous: None, next: service_certificate().into() };
    effects::apply(&mut tx, open, &testing::context()).unwrap();
    let share = body(&encrypted_share(&mut tx, holder).unwrap());
    assert_eq!(share["memberId"], holder);
    assert_eq!(share["encryptedShare"].as_str().unwrap().len(), 344, "base64 of 256 bytes");
    let error = encrypted_share(&mut tx, other).unwrap_err();
    assert_eq!(error.message, format!("Recovery share not found for member m[{other}]."));
    assert_eq!((error.status, error.code), (404, "ResourceNotFound"));
}

fn ids(consortium: &Consortium) -> [String; 3] {
    let ids: Vec<String> = consortium.by_id().iter().map(|member| member.id.clone()).collect();
    ids.try_into().unwrap()
}

/// Submits a share that must be rejected, and returns the error's status, code and message.
fn refusal(consortium: &Consortium, created: TxId, member: &str, share: &[u8]) -> (u16, &'static str, String) {
    let (tx, submitted) = submit(consortium, created, member, share);
    assert!(tx.is_read_only());
    let error = submitted.unwrap_err();
    (error.status, error.code, error.message)
}

/// Removes the share digests, as if an older version of cgs had issued the shares.
fn without_digests(consortium: &mut Consortium, created: TxId) {
    let mut tx = consortium.tx();
    tx.remove(SHARE_DIGESTS, UNIT_KEY.to_vec());
    commit(consortium, tx, created.view);
}

#[test]
fn response_counts_shares_and_ignores_duplicates() {
    let (mut consortium, created) = service_waiting_for_shares();
    let [ada, bob, eve] = ids(&consortium);
    let shares = [&ada, &bob, &eve].map(|id| share_of(&mut consortium.tx(), id));
    let (tx, first) = submit(&consortium, created, &ada, &shares[0]);
    assert_eq!(
        body(&first.unwrap().output),
        json!({
            "fullKeySubmitted": false, "message": "1/2 recovery shares successfully submitted",
            "recoveryThreshold": 2, "submittedCount": 1
        })
    );
    let stored = tx.writes().get(tables::ENCRYPTED_SUBMITTED_SHARES, ada.as_bytes()).flatten().unwrap();
    let blob: String = serde_json::from_slice(stored).unwrap();
    assert_eq!(BASE64_STANDARD.decode(&blob).unwrap().len(), 16 + 12 + 44, "tag, IV and share");
    assert!(tx.writes().maps().count() == 1, "the request, which contains the share, is not stored");
    commit(&mut consortium, tx, created.view);
    let waits = status(&mut consortium.tx()).unwrap()["recoveries"][0]["shares"].clone();
    assert_eq!(waits, json!({"holders": [ada, bob, eve], "needed": 2, "owners": [], "submitted": [ada]}));

    let (tx, again) = submit(&consortium, created, &ada, &shares[0]);
    assert!(tx.is_read_only());
    assert_eq!(body(&again.unwrap().output)["submittedCount"], 1);

    let (tx, second) = submit(&consortium, created, &bob, &shares[1]);
    let second = second.unwrap();
    assert_eq!(
        body(&second.output)["message"],
        "2/2 recovery shares successfully submitted\nEnd of recovery procedure initiated"
    );
    assert_eq!(second.ledger_secret.as_ref(), Some(ledger_secret().key()));
    commit(&mut consortium, tx, created.view);
    let late = refusal(&consortium, created, &eve, &shares[2]);
    assert_eq!(late, (403, "NodeAlreadyRecovering", "Node is already recovering private ledger.".into()));
}

#[test]
fn wrong_share_is_rejected_immediately_with_member_id() {
    let (consortium, created) = service_waiting_for_shares();
    let [ada, bob, _] = ids(&consortium);
    let mut share = share_of(&mut consortium.tx(), &bob);
    let (status, code, text) = refusal(&consortium, created, &ada, &share);
    assert_eq!((status, code), (400, "InvalidRecoveryShare"), "that of another member");
    assert!(text.starts_with(&format!("This is not the current recovery share for member m[{ada}],")), "{text}");
    assert!(text.contains(&format!("/gov/recovery/encrypted-shares/{ada}")));
    share[9] ^= 1;
    assert_eq!(refusal(&consortium, created, &bob, &share).1, "InvalidRecoveryShare", "a changed bit");
    let (_, code, text) = refusal(&consortium, created, &ada, &[7; 43]);
    assert_eq!(code, "InvalidRecoveryShare");
    assert!(text.contains("a share is 43 bytes long, expected 44"), "{text}");
}

#[test]
fn submission_by_member_without_share_is_rejected() {
    let (mut consortium, created) = service_waiting_for_shares();
    without_digests(&mut consortium, created);
    let [ada, ..] = ids(&consortium);
    let share = share_of(&mut consortium.tx(), &ada);
    let stranger = "ab".repeat(32);
    let (status, code, text) = refusal(&consortium, created, &stranger, &share);
    assert_eq!((status, code), (400, "InvalidRecoveryShare"));
    assert!(text.starts_with(&format!("Member m[{stranger}] does not hold a recovery share")), "{text}");
}

#[test]
fn wrong_share_without_digest_discards_all_shares_at_threshold() {
    let (mut consortium, created) = service_waiting_for_shares();
    without_digests(&mut consortium, created);
    let [ada, bob, _] = ids(&consortium);
    let right = [&ada, &bob].map(|id| share_of(&mut consortium.tx(), id));
    let mut wrong = right[0].clone();
    wrong[9] ^= 1;
    let (tx, first) = submit(&consortium, created, &ada, &wrong);
    assert_eq!(first.unwrap().output.status, 200);
    commit(&mut consortium, tx, created.view);
    let (tx, second) = submit(&consortium, created, &bob, &right[1]);
    let second = second.unwrap();
    assert_eq!((second.output.status, second.ledger_secret), (500, None));
    let handler::Body::Json(text) = &second.output.body else { panic!() };
    assert!(text.contains(r#""message":"Failed to initiate private recovery. At least one"#), "{text}");
    commit(&mut consortium, tx, created.view);
    assert!(consortium.tx().entries(tables::ENCRYPTED_SUBMITTED_SHARES).is_empty());
    for (id, share) in [(&ada, &right[0]), (&bob, &right[1])] {
        let (tx, submitted) = submit(&consortium, created, id, share);
        assert_eq!(submitted.unwrap().ledger_secret.is_some(), *id == bob);
        commit(&mut consortium, tx, created.view);
    }
}

#[test]
fn stale_share_digests_are_ignored() {
    // Simulate an older version of cgs reissuing the shares without updating the digests.
    let (mut consortium, created) = service_waiting_for_shares();
    let mut tx = consortium.tx();
    let stored = tx.get(tables::RECOVERY_SHARES, &UNIT_KEY).unwrap();
    tx.put(tables::RECOVERY_SHARES, UNIT_KEY.to_vec(), stored);
    commit(&mut consortium, tx, created.view);
    let mut tx = consortium.tx();
    assert!(tx.has(SHARE_DIGESTS, &UNIT_KEY));
    assert_eq!(recovery_shares::digests(&mut tx), Ok(None));
}

#[test]
fn owner_share_alone_is_sufficient() {
    let mut consortium = Consortium::active(2);
    let mut tx = consortium.tx();
    let owner = consortium.member(1).id.clone();
    let participant = consortium.member(0).id.clone();
    tx.put(tables::MEMBERS_ENCRYPTION_PUBLIC_KEYS, owner.clone(), encryption_keys().0.clone());
    tx.put(tables::MEMBERS_INFO, owner.clone(), r#"{"recovery_role":"Owner","status":"Active"}"#);
    let effect = Effect::TransitionServiceToOpen { previous: None, next: service_certificate().into() };
    effects::apply(&mut tx, effect, &testing::context()).unwrap();
    consortium.commit(tx);
    sign(&mut consortium, 2);
    let created = recover(&mut consortium, new_identity());
    let mut tx = consortium.tx();
    transition(&mut tx, Some(service_certificate()), &new_identity().1).unwrap();
    commit(&mut consortium, tx, created.view);
    let waits = status(&mut consortium.tx()).unwrap()["recoveries"][0]["shares"].clone();
    assert_eq!(waits["owners"], json!([owner]));
    let share = share_of(&mut consortium.tx(), &owner);
    assert_eq!(refusal(&consortium, created, &participant, &share).1, "InvalidRecoveryShare");
    let submitted = submit(&consortium, created, &owner, &share).1.unwrap();
    let answer = body(&submitted.output);
    assert_eq!(answer["message"], "Full recovery key successfully submitted\nEnd of recovery procedure initiated");
    assert_eq!(
        (&answer["fullKeySubmitted"], submitted.ledger_secret.as_ref()),
        (&json!(true), Some(ledger_secret().key()))
    );
    // A recovery owner's share holds the whole secret and is not combined with other shares, so corruption is detected
    // immediately even if no share digests are recorded.
    let mut wrong = share;
    wrong[9] ^= 1;
    without_digests(&mut consortium, created);
    assert_eq!(refusal(&consortium, created, &owner, &wrong).1, "InvalidRecoveryShare");
}

#[test]
fn request_is_validated_before_share() {
    let mut consortium = open();
    let [ada, bob, _] = ids(&consortium);
    let created = recover(&mut consortium, new_identity());
    let (_, code, text) = refusal(&consortium, created, &ada, &[0; 44]);
    assert_eq!((code, &*text), ("ServiceNotWaitingForRecoveryShares", "Service is not waiting for recovery shares."));
    let (consortium, created) = service_waiting_for_shares();
    let secret = new_secret(created.seqno);
    let context = ServiceContext { ledger_secret: &secret, ..testing::context() };
    let attempt = |payload: &str, path: &str| {
        let payload = payload.to_owned().into();
        let signed = SignedRequest { msg_type: MessageType::RecoveryShare, payload, ..testing::signed(&ada) };
        submit_share(&mut consortium.tx(), &signed, path, &context).unwrap_err()
    };
    let other = attempt("{}", &bob);
    assert_eq!((other.status, other.code), (400, "InvalidAuthenticationInfo"));
    assert_eq!(
        other.message,
        format!("Member ID from path parameter (m[{bob}]) does not match member ID from body signature (m[{ada}]).")
    );
    assert_eq!(attempt("{}", "x").code, "InvalidResourceName");
    for payload in ["", "{}", r#"{"share":1}"#, r#"{"share":"no base64!"}"#, r#"{"share":"QQ==","share":"QQ=="}"#] {
        assert_eq!(attempt(payload, &ada).code, "InvalidInput", "{payload}");
    }
}
