//! Replays recoveries recorded by CCF and compares this implementation's records with CCF's.

use std::{fs, path::PathBuf};

use crypto::Certificate;
use kv::{State, WriteSet};
use ledger::{
    chunk::Selection,
    entry::decode,
    files,
    secrets::{HistoricalSecret, decrypt_chain},
    shares::{Share, combine},
};

use super::*;

/// Returns the directory of a CCF ledger whose service was recovered at seqno 29, voted open at 52 and opened with
/// shares at 60.
fn folder() -> PathBuf {
    outside_samples::path("ccf-ledgers/expired_service")
}

/// Returns the public writes of all transactions.
fn ledger() -> Vec<(TxId, WriteSet)> {
    let directory = folder().join("ledger");
    let mut all = Vec::new();
    for chunk in files::chunks(&directory, Selection::default()).unwrap() {
        let mut reader = files::open(&directory, chunk).unwrap();
        while let Some(entry) = reader.next_entry().unwrap() {
            let entry = decode(&entry.bytes).unwrap();
            all.push((entry.tx_id, entry.public.clone()));
        }
    }
    all
}

/// Returns a transaction on the state just before `seqno`, and the writes that CCF recorded at `seqno`.
fn before(ledger: &[(TxId, WriteSet)], seqno: usize) -> (Tx, &WriteSet) {
    let mut state = State::default();
    ledger[..seqno - 1].iter().for_each(|(tx_id, writes)| state.apply(*tx_id, writes));
    (Tx::new(state), &ledger[seqno - 1].1)
}

/// Asserts that `tx` writes the same value to a single-value table as CCF recorded.
fn assert_same(tx: &Tx, recorded: &WriteSet, table: &str) {
    let text = |writes: &WriteSet| {
        writes.get(table, &UNIT_KEY).flatten().map(|value| String::from_utf8_lossy(value).into_owned())
    };
    let recorded = text(recorded);
    assert!(recorded.is_some(), "{table}");
    assert_eq!(text(tx.writes()), recorded, "{table}");
}

/// Decrypts a member's recovery share with the private key stored next to the test ledger.
fn decrypt_share(id: &str, sealed: &str) -> Zeroizing<Vec<u8>> {
    let read = |name: String| fs::read_to_string(folder().join("keys").join(name)).unwrap();
    let mut members = 0..3;
    let index = members
        .find(|index| Certificate::from_pem(&read(format!("member{index}_cert.pem"))).unwrap().id() == id)
        .unwrap();
    let sealed = BASE64_STANDARD.decode(sealed).unwrap();
    rsa_oaep_decrypt(&read(format!("member{index}_enc_privk.pem")), &sealed).unwrap()
}

/// Recovers the ledger secrets from the shares that were current at `seqno`.
fn secrets(ledger: &[(TxId, WriteSet)], seqno: usize) -> LedgerSecrets {
    let (mut tx, _) = before(ledger, seqno + 1);
    let issued = RecoveryShares::from_json(&tx.get(tables::RECOVERY_SHARES, &UNIT_KEY).unwrap()).unwrap();
    let shares: Vec<Share> = issued
        .encrypted_shares
        .iter()
        .map(|(id, sealed)| Share::from_bytes(&decrypt_share(id, sealed)).unwrap())
        .collect();
    let wrapped = BASE64_STANDARD.decode(&issued.wrapped_latest_ledger_secret).unwrap();
    let records: Vec<_> = ledger[..seqno]
        .iter()
        .filter_map(|(tx_id, writes)| Some((tx_id.seqno, HistoricalSecret::in_writes(writes).unwrap()?)))
        .collect();
    decrypt_chain(combine(&shares).unwrap().unwrap(&wrapped).unwrap(), &records).unwrap()
}

#[test]
#[ignore = "needs $CGS_SAMPLES/ccf-ledgers/expired_service"]
fn first_recovery_transaction_matches_ccf() {
    let ledger = ledger();
    let (mut tx, recorded) = before(&ledger, 29);
    let certificate = record(&mut Tx::new(before(&ledger, 30).0.base().clone()), tables::SERVICE_INFO)["cert"].clone();
    let input = BeginInput {
        origin: None,
        node: genesis_input(1).0.node,
        service_certificate: certificate.as_str().unwrap().to_owned(),
        service_data: None,
        tx_id: TxId::new(4, 29),
    };
    begin(&mut tx, &input).unwrap();
    for table in
        [tables::SERVICE_INFO, tables::SERVICE_PREVIOUS_SERVICE_IDENTITY, tables::PREVIOUS_SERVICE_LAST_SIGNED_ROOT]
    {
        assert_same(&tx, recorded, table);
    }
}

#[test]
#[ignore = "needs $CGS_SAMPLES/ccf-ledgers/expired_service"]
fn vote_to_open_matches_ccf() {
    let ledger = ledger();
    let (mut tx, recorded) = before(&ledger, 52);
    let previous = record(&mut tx, tables::SERVICE_PREVIOUS_SERVICE_IDENTITY);
    let next = record(&mut tx, tables::SERVICE_INFO)["cert"].clone();
    transition(&mut tx, previous.as_str(), next.as_str().unwrap()).unwrap();
    assert_same(&tx, recorded, tables::SERVICE_INFO);
}

/// The recovery shares in the test ledger come from CCF 2, which used a different share format, so this test checks
/// only how a submitted share is encrypted.
#[test]
#[ignore = "needs $CGS_SAMPLES/ccf-ledgers/expired_service"]
fn submitted_shares_are_encrypted_as_in_ccf() {
    let ledger = ledger();
    let secrets = secrets(&ledger, 60);
    let (mut tx, recorded) = before(&ledger, 54);
    let (id, stored) = recorded.map(tables::ENCRYPTED_SUBMITTED_SHARES).unwrap().iter().next().unwrap();
    let id = String::from_utf8_lossy(id).into_owned();
    let stored: String = serde_json::from_slice(stored.as_ref().unwrap()).unwrap();
    let opened = secrets.latest().unwrap().key().open_blob(b"", &BASE64_STANDARD.decode(stored).unwrap()).unwrap();
    let issued = record(&mut tx, tables::RECOVERY_SHARES)["encrypted_shares"][&id].clone();
    assert_eq!(opened, decrypt_share(&id, issued.as_str().unwrap()));
}

#[test]
#[ignore = "needs $CGS_SAMPLES/ccf-ledgers/expired_service"]
fn recovery_completion_matches_ccf() {
    let ledger = ledger();
    let (mut tx, recorded) = before(&ledger, 60);
    let secrets = secrets(&ledger, 60);
    let Identity(service_key, _) = new_identity();
    complete(&mut tx, &CompleteInput { secrets: &secrets, service_key, share_seed: &[1; 32], now: 1 }).unwrap();
    assert_same(&tx, recorded, tables::SERVICE_INFO);
    assert_eq!(tx.writes().map(tables::ENCRYPTED_SUBMITTED_SHARES), recorded.map(tables::ENCRYPTED_SUBMITTED_SHARES));
    let chain = |writes: &WriteSet| HistoricalSecret::in_writes(writes).unwrap().unwrap();
    let ours = chain(tx.writes());
    let theirs = chain(recorded);
    assert_eq!(ours.next_version, theirs.next_version);
    let link = |record: &HistoricalSecret| {
        let previous = record.previous_ledger_secret.as_ref().unwrap();
        let key = previous.open(secrets.latest().unwrap().key()).unwrap();
        (previous.version, previous.previous_secret_stored_version, key)
    };
    assert_eq!(link(&ours), link(&theirs));
    let shape = |writes: &WriteSet, table: &str| {
        let value: Value = serde_json::from_slice(writes.get(table, &UNIT_KEY).flatten().unwrap()).unwrap();
        value.as_object().unwrap().keys().cloned().collect::<Vec<_>>()
    };
    for table in [tables::PREVIOUS_SERVICE_IDENTITY_ENDORSEMENT, tables::RECOVERY_SHARES] {
        assert_eq!(shape(tx.writes(), table), shape(recorded, table), "{table}");
    }
}
