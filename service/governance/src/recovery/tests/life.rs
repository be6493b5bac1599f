use ledger::secrets::{HistoricalSecret, decrypt_chain};
use protocol::api::ServiceStatus;

use super::*;
use crate::{
    recovery_shares,
    state_digests::{self, acknowledge},
};

/// Submits the first two members' recovery shares and returns the recovered ledger secret.
fn submit_two(consortium: &mut Consortium, created: TxId) -> AesKey {
    let ids: Vec<String> = consortium.by_id().iter().map(|member| member.id.clone()).collect();
    let mut secret = None;
    for id in &ids[..2] {
        let share = share_of(&mut consortium.tx(), id);
        let (tx, submitted) = submit(consortium, created, id, &share);
        secret = submitted.unwrap().ledger_secret;
        commit(consortium, tx, created.view);
    }
    secret.unwrap()
}

#[test]
fn service_can_be_recovered_twice() {
    let (mut consortium, created) = service_waiting_for_shares();
    let secret = submit_two(&mut consortium, created);
    assert_eq!(secret, *ledger_secret().key());
    finish(&mut consortium, created, new_identity(), &[(1, secret.clone())]);
    let mut tx = consortium.tx();
    assert_eq!(service::status(&mut tx), Ok(ServiceStatus::Open));
    assert!(tx.entries(tables::ENCRYPTED_SUBMITTED_SHARES).is_empty());
    let endorsement = record(&mut tx, tables::PREVIOUS_SERVICE_IDENTITY_ENDORSEMENT);
    let last = TxId::new(2, created.seqno - 1).to_string();
    assert_eq!(endorsement["endorsement_epoch_begin"], "2.1");
    assert_eq!(endorsement["endorsement_epoch_end"], last.as_str());
    let first_record = consortium.state.get(HISTORICAL, &UNIT_KEY).unwrap().clone();

    // Recover the service a second time. This uses the recovery shares and the ledger secret that the first recovery
    // issued.
    sign(&mut consortium, created.view);
    let third = identity("CN=Third");
    let again = recover(&mut consortium, &third);
    let mut tx = consortium.tx();
    transition(&mut tx, Some(&new_identity().1), &third.1).unwrap();
    commit(&mut consortium, tx, again.view);
    let latest = submit_two(&mut consortium, again);
    assert_eq!(latest, *new_secret(created.seqno).key());
    finish(&mut consortium, again, &third, &[(1, secret.clone()), (created.seqno, latest)]);
    let mut tx = consortium.tx();
    assert_eq!(service::record(&mut tx).unwrap().recovery_count, 2);
    let endorsement = record(&mut tx, tables::PREVIOUS_SERVICE_IDENTITY_ENDORSEMENT);
    assert_eq!(endorsement["endorsement_epoch_begin"], created.to_string());
    assert_eq!(endorsement["previous_version"], first_record.written.seqno);
    let chain = |record: &kv::Versioned| (record.written.seqno, HistoricalSecret::from_json(&record.value).unwrap());
    let records = [chain(&first_record), chain(consortium.state.get(HISTORICAL, &UNIT_KEY).unwrap())];
    let secrets = decrypt_chain(new_secret(again.seqno).key().clone(), &records).unwrap();
    let versions: Vec<u64> = secrets.iter().map(Secret::version).collect();
    assert_eq!(versions, [1, created.seqno, again.seqno]);

    let recoveries = status(&mut consortium.tx()).unwrap()["recoveries"].clone();
    let one = &recoveries[0];
    let two = &recoveries[1];
    assert_eq!((&one["recovery"], &two["recovery"]), (&json!(1), &json!(2)));
    assert_eq!(one["previousServiceIdentity"], service_certificate());
    assert_eq!(one["lastTransactionId"], last.as_str());
    assert_eq!(
        (&two["firstTransactionId"], &two["createTransactionId"]),
        (&json!(created.to_string()), &json!(again.to_string()))
    );
    assert_eq!(two["previousServiceIdentity"], one["serviceIdentity"]);
    assert_eq!(two.get("shares"), None, "it does not wait for any");
}

#[test]
fn confirmation_requires_state_digest_requested_after_recovery() {
    let mut consortium = open();
    let id = consortium.by_id()[0].id.clone();
    let update = |consortium: &mut Consortium, view: u64| {
        let mut tx = consortium.tx();
        state_digests::update(&mut tx, &testing::signed(&id), &id).unwrap();
        commit(consortium, tx, view);
    };
    let sign_state = |consortium: &mut Consortium, view: u64| {
        let mut tx = consortium.tx();
        let payload = json!({ "stateDigest": ROOT }).to_string().into();
        acknowledge(&mut tx, &SignedRequest { payload, ..testing::signed(&id) }, &id, &testing::context()).unwrap();
        let confirmed = tx.get(CONFIRMATIONS, id.as_bytes());
        commit(consortium, tx, view);
        confirmed.map(|record| String::from_utf8(record.to_vec()).unwrap())
    };
    let mut tx = consortium.tx();
    tx.put("public:ccf.gov.contract_terms", "c", "{}");
    commit(&mut consortium, tx, 2);
    update(&mut consortium, 2);
    assert_eq!(sign_state(&mut consortium, 2), None, "nothing was recovered");
    update(&mut consortium, 2);
    sign(&mut consortium, 2);
    let created = recover(&mut consortium, new_identity());
    assert_eq!(sign_state(&mut consortium, created.view), None, "the digest is from before the recovery");
    update(&mut consortium, created.view);
    assert_eq!(sign_state(&mut consortium, created.view), Some(format!(r#"{{"createTransactionId":"{created}"}}"#)));
    let mut tx = consortium.tx();
    tx.remove("public:ccf.gov.contract_terms", "c");
    tx.remove(CONFIRMATIONS, id.clone());
    commit(&mut consortium, tx, created.view);
    update(&mut consortium, created.view);
    assert_eq!(sign_state(&mut consortium, created.view), None, "ledgers without terms stay as they are");
    let mut tx = consortium.tx();
    tx.put("public:ccf.gov.transparency_ledgers", "ledger.example", "{}");
    commit(&mut consortium, tx, created.view);
    update(&mut consortium, created.view);
    assert!(sign_state(&mut consortium, created.view).is_some(), "releases of software wait, too");
}

const HISTORICAL: &str = tables::HISTORICAL_ENCRYPTED_LEDGER_SECRET;

#[test]
fn first_transaction_replaces_nodes_and_keeps_other_records() {
    let mut consortium = open();
    let before = consortium.state.clone();
    recover(&mut consortium, new_identity());
    let nodes: Vec<_> = consortium.state.iter(tables::NODES_INFO).map(|(id, _)| id.clone()).collect();
    assert_eq!(nodes, [format!("{:064x}", before.tx_id().seqno)]);
    assert_eq!(consortium.state.iter(tables::NODES_ENDORSED_CERTIFICATES).count(), 1);
    for (table, map) in before.maps() {
        let replaced = [tables::NODES_INFO, tables::NODES_ENDORSED_CERTIFICATES, tables::SERVICE_INFO].contains(&table);
        let kept =
            map.iter().all(|(key, one)| consortium.state.get(table, key).is_some_and(|now| now.value == one.value));
        assert!(replaced || kept, "{table}");
    }
}

#[test]
fn recovery_does_not_weaken_join_policy() {
    const MINIMUM: &str = tables::NODES_SNP_TCB_VERSIONS;
    let mut consortium = open();
    let mut tx = consortium.tx();
    tx.put(MINIMUM, "00a00f11", "voted");
    consortium.commit(tx);
    sign(&mut consortium, 2);
    let mut input = begin_input(&consortium, new_identity());
    for cpuid in ["00a00f11", "00a10f11"] {
        input.node.join_policy.push((MINIMUM, cpuid.into(), b"of this machine".to_vec()));
    }
    let mut tx = consortium.tx();
    begin(&mut tx, &input).unwrap();
    let minimum = |tx: &mut Tx, cpuid: &str| tx.get(MINIMUM, cpuid.as_bytes()).unwrap();
    assert_eq!(
        (&*minimum(&mut tx, "00a00f11"), &*minimum(&mut tx, "00a10f11")),
        (&b"voted"[..], &b"of this machine"[..])
    );
}

#[test]
fn unrecoverable_ledger_is_rejected_with_reason() {
    let refusal = |consortium: &Consortium, identity: &Identity| {
        begin(&mut consortium.tx(), &begin_input(consortium, identity)).unwrap_err().to_string()
    };
    let new = new_identity();
    let founded = Consortium::active(1);
    assert!(refusal(&founded, new).contains("it was never opened"), "{}", refusal(&founded, new));
    let mut unsigned = open();
    assert!(refusal(&unsigned, &Identity(identity("x").0, service_certificate().into())).contains("needs a new key"));
    let mut tx = unsigned.tx();
    tx.put("public:t", "k", "v");
    unsigned.commit(tx);
    assert!(refusal(&unsigned, new).contains("the last transaction in the ledger, 2."));
    let (mut unfinished, created) = service_waiting_for_shares();
    sign(&mut unfinished, created.view);
    let text = refusal(&unfinished, &identity("CN=Third"));
    assert!(text.contains(&format!("an unfinished recovery that began at transaction {created}.")));
}

#[test]
fn opening_requires_previous_and_next_identity() {
    let mut consortium = open();
    recover(&mut consortium, new_identity());
    let old = service_certificate();
    let new = new_identity().1.as_str();
    let refusal = |previous, next| transition(&mut consortium.tx(), previous, next).unwrap_err().to_string();
    assert!(refusal(None, new).starts_with("Recovery with service certificates requires both, a previous service"));
    assert!(refusal(Some(new), new).starts_with("Previous service identity does not match.\nActual:\n-----BEGIN"));
    assert!(refusal(Some(old), old).starts_with("Service identity mismatch: the next service identity"));
    let mut tx = consortium.tx();
    transition(&mut tx, Some(&old.replace('\n', "\r\n")), new).unwrap();
    assert_eq!(record(&mut tx, tables::LAST_RECOVERY_TYPE), "RECOVERY_SHARES");
    assert_eq!(service::status(&mut tx), Ok(ServiceStatus::WaitingForRecoveryShares));
}

#[test]
fn recovery_cannot_complete_early_or_with_wrong_secrets() {
    let (waiting, created) = service_waiting_for_shares();
    let mut recovering = open();
    let early = recover(&mut recovering, new_identity());
    let attempt = |consortium: &Consortium, versions: &[u64]| {
        let keys = versions.iter().map(|version| (*version, new_secret(*version).key().clone()));
        let secrets = LedgerSecrets::from_keys(keys).unwrap();
        let input = CompleteInput { secrets: &secrets, service_key: &new_identity().0, share_seed: &[1; 32], now: 1 };
        let mut tx = consortium.tx();
        complete(&mut tx, &input).map_err(|error| error.to_string())
    };
    assert!(attempt(&recovering, &[1, early.seqno]).unwrap_err().starts_with("the service is Recovering: "));
    for versions in [&[1][..], &[created.seqno], &[1, created.seqno + 1]] {
        assert!(attempt(&waiting, versions).unwrap_err().contains("secrets from before and after transaction"));
    }
    assert_eq!(attempt(&waiting, &[1, created.seqno]), Ok(()));
}

#[test]
fn shares_holders_and_threshold_are_frozen_during_recovery() {
    let (waiting, _) = service_waiting_for_shares();
    let mut recovering = open();
    recover(&mut recovering, new_identity());
    for consortium in [&waiting, &recovering] {
        for effect in [Effect::RefreshRecoveryShares, Effect::RekeyLedger] {
            let error = effects::apply(&mut consortium.tx(), effect, &testing::context()).unwrap_err();
            assert!(matches!(error, GovernanceError::Status { .. }), "{error}");
        }
        let mut tx = consortium.tx();
        tx.put(tables::SERVICE_CONFIG, UNIT_KEY.to_vec(), r#"{"recovery_threshold":1}"#);
        let error = check_threshold(&mut tx).unwrap_err().to_string();
        assert!(error.ends_with("the recovery threshold cannot be changed before the recovery is complete"));
        tx.put(
            tables::SERVICE_CONFIG,
            UNIT_KEY.to_vec(),
            r#"{"recent_cose_proposals_window_size":9,"recovery_threshold":2}"#,
        );
        assert_eq!(check_threshold(&mut tx), Ok(()));
        // With fewer than two share holders, completing the recovery could not issue new shares.
        for member in &consortium.by_id()[..2] {
            tx.remove(tables::MEMBERS_ENCRYPTION_PUBLIC_KEYS, member.id.clone());
        }
        assert!(matches!(recovery_shares::check(&mut tx), Err(GovernanceError::Shares(_))));
    }
    let mut tx = waiting.tx();
    let id = waiting.member(0).id.clone();
    tx.put(tables::MEMBERS_INFO, id.clone(), r#"{"status":"Accepted"}"#);
    let digest = json!({ "stateDigest": ROOT }).to_string();
    let signed = waiting.signed(0, MessageType::Ack, None, digest);
    state_digests::update(&mut tx, &signed, &id).unwrap();
    let error = acknowledge(&mut tx, &signed, &id, &testing::context()).unwrap_err();
    assert_eq!(error.message, "Recovery members cannot be activated during recovery.");
}
