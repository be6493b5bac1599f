use ledger::{
    secrets::{LedgerSecrets, Secret},
    shares::{RecoveryShares, Share, SharedSecret, combine},
};
use sandbox::Effect;
use serde_json::Value;

use super::*;
use crate::{
    effects::apply,
    recovery_shares, state_digests,
    testing::{Consortium, context, encryption_keys, ledger_secret, next_secret, service_certificate},
};

/// Returns an open service with two active members, of which only the first holds a recovery share.
fn open() -> Consortium {
    let mut consortium = Consortium::active(2);
    let mut tx = consortium.tx();
    let open = Effect::TransitionServiceToOpen { previous: None, next: service_certificate().into() };
    apply(&mut tx, open, &context()).unwrap();
    consortium.commit(tx);
    consortium
}

fn do_rekey(tx: &mut Tx, context: &ServiceContext<'_>) -> Vec<NodeEffect> {
    apply(tx, Effect::RekeyLedger, context).unwrap()
}

fn chain(tx: &mut Tx) -> HistoricalSecret {
    HistoricalSecret::from_json(&tx.get(HISTORICAL, &UNIT_KEY).unwrap()).unwrap()
}

fn shares_of(tx: &mut Tx) -> RecoveryShares {
    RecoveryShares::from_json(&tx.get(tables::RECOVERY_SHARES, &UNIT_KEY).unwrap()).unwrap()
}

fn wrapping(shares: &RecoveryShares) -> SharedSecret {
    let sealed = BASE64_STANDARD.decode(shares.encrypted_shares.values().next().unwrap()).unwrap();
    let share = crypto::wrap::rsa_oaep_decrypt(&encryption_keys().1, &sealed).unwrap();
    combine(&[Share::from_bytes(&share).unwrap()]).unwrap()
}

/// Returns the ledger secret that the share holders can recover.
fn recover_secret(tx: &mut Tx) -> AesKey {
    let shares = shares_of(tx);
    wrapping(&shares).unwrap(&BASE64_STANDARD.decode(&shares.wrapped_latest_ledger_secret).unwrap()).unwrap()
}

#[test]
fn rekey_extends_chain_and_issues_shares_for_new_secret() {
    let consortium = open();
    let mut tx = consortium.tx();
    let old = shares_of(&mut tx);
    assert_eq!(recover_secret(&mut tx), *ledger_secret().key());
    let fresh = ServiceContext { share_seed: &[4; 32], ..context() };
    assert_eq!(do_rekey(&mut tx, &fresh), [NodeEffect::Rekey(next_secret().clone())]);
    let record = chain(&mut tx);
    assert_eq!((record.next_version, record.is_rekey()), (None, true));
    let opened_at = consortium.state.get(HISTORICAL, &UNIT_KEY).unwrap().written.seqno;
    let previous = record.previous_ledger_secret.as_ref().unwrap();
    assert_eq!((previous.version, previous.previous_secret_stored_version), (1, Some(opened_at)));
    let mut secrets = LedgerSecrets::from_keys([(1, ledger_secret().key().clone())]).unwrap();
    secrets.apply_record(50, &record, &[next_secret().clone()]).unwrap();
    assert_eq!(secrets.latest().unwrap().version(), 51);

    assert_eq!(recover_secret(&mut tx), *next_secret());
    let new = shares_of(&mut tx);
    assert_eq!(new.previous_secret_stored_version, None, "its own record has no seqno yet");
    let wrapped = BASE64_STANDARD.decode(&new.wrapped_latest_ledger_secret).unwrap();
    assert!(wrapping(&old).unwrap(&wrapped).is_err(), "an old share opens nothing newer");
    assert!(!tx.has(tables::ENCRYPTED_LEDGER_SECRETS, &UNIT_KEY), "no node has a key for it");
}

#[test]
fn shares_refreshed_after_rekey_reference_rekey_record() {
    let mut consortium = open();
    let mut tx = consortium.tx();
    do_rekey(&mut tx, &context());
    consortium.commit(tx);
    let rekeyed_at = consortium.state.tx_id().seqno;
    let current = Secret::new(rekeyed_at + 1, next_secret().clone());
    let mut tx = consortium.tx();
    let later = ServiceContext { ledger_secret: &current, share_seed: &[6; 32], ..context() };
    apply(&mut tx, Effect::RefreshRecoveryShares, &later).unwrap();
    assert_eq!(shares_of(&mut tx).previous_secret_stored_version, Some(rekeyed_at));
    assert_eq!(recover_secret(&mut tx), *next_secret());
}

/// A proposal can combine a ledger rekey with other effects, such as another rekey or a refresh of the recovery shares,
/// in any order.
#[test]
fn repeated_rekeys_in_one_transaction_count_once() {
    let consortium = open();
    let mut tx = consortium.tx();
    assert_eq!(do_rekey(&mut tx, &context()).len(), 1);
    let record = chain(&mut tx);
    let shares = shares_of(&mut tx);
    assert_eq!(do_rekey(&mut tx, &context()), []);
    assert_eq!((chain(&mut tx), shares_of(&mut tx)), (record, shares));
    apply(&mut tx, Effect::RefreshRecoveryShares, &context()).unwrap();
    assert_eq!(recover_secret(&mut tx), *next_secret(), "shares that are refreshed behind it unwrap the new secret");
}

#[test]
fn rekey_requires_open_service() {
    let open = || Effect::TransitionServiceToOpen { previous: None, next: service_certificate().into() };
    let consortium = Consortium::active(1);
    let mut tx = consortium.tx();
    let error = apply(&mut tx, Effect::RekeyLedger, &context()).unwrap_err().to_string();
    assert_eq!(error, "the service is Opening: the ledger can be rekeyed only while the service is open");
    apply(&mut tx, open(), &context()).unwrap();
    let wrapped_at_first = wrapping(&shares_of(&mut tx));
    do_rekey(&mut tx, &context());
    let record = chain(&mut tx);
    let previous = record.previous_ledger_secret.as_ref().unwrap();
    assert_eq!((previous.version, previous.previous_secret_stored_version), (1, None));
    assert!(record.links(ledger_secret(), next_secret()));
    assert_eq!(recover_secret(&mut tx), *next_secret());
    assert_ne!(wrapping(&shares_of(&mut tx)), wrapped_at_first, "no wrapping key wraps two secrets");
}

/// Recovery shares issued concurrently with a ledger rekey would protect the old ledger secret instead of the new
/// secret.
#[test]
fn rekey_conflicts_with_concurrent_share_issuance() {
    let rekey: fn(&mut Tx) = |tx| drop(do_rekey(tx, &context()));
    let refresh: fn(&mut Tx) = |tx| drop(apply(tx, Effect::RefreshRecoveryShares, &context()).unwrap());
    let ack: fn(&mut Tx) = |tx| recovery_shares::issue(tx, &context()).unwrap();
    for late in [rekey, refresh, ack] {
        let mut consortium = open();
        let mut first = consortium.tx();
        let mut second = consortium.tx();
        rekey(&mut first);
        late(&mut second);
        consortium.commit(first);
        assert!(second.into_parts().0.check(&consortium.state).is_err());
    }
    // The transactions must also conflict if a member's activation commits before the rekey, because the rekey would
    // issue no recovery share to that member.
    let mut consortium = open();
    let mut first = consortium.tx();
    let mut second = consortium.tx();
    state_digests::activate(&mut first, &consortium.member(1).id.clone()).unwrap();
    first.put(tables::MEMBERS_INFO, consortium.member(1).id.clone(), r#"{"status":"Active"}"#);
    rekey(&mut second);
    consortium.commit(first);
    assert!(second.into_parts().0.check(&consortium.state).is_err());
}

/// After a conflict, the rekey is retried with the same key, which must never encrypt different contents under the same
/// IV.
#[test]
fn each_rekey_attempt_uses_new_iv() {
    let consortium = open();
    let iv_of = |seed: &[u8; 32]| {
        let mut tx = consortium.tx();
        do_rekey(&mut tx, &ServiceContext { share_seed: seed, ..context() });
        let sealed = chain(&mut tx).previous_ledger_secret.unwrap().encrypted_data;
        BASE64_STANDARD.decode(sealed).unwrap()[16..28].to_vec()
    };
    assert_ne!(iv_of(&[1; 32]), iv_of(&[2; 32]));
}

#[test]
fn trusted_nodes_with_encryption_key_receive_secret() {
    let mut consortium = open();
    let mut tx = consortium.tx();
    let node = |status: &str| json!({"status": status, "encryption_pub_key": encryption_keys().0}).to_string();
    tx.put(tables::NODES_INFO, "aa", node("Trusted"));
    tx.put(tables::NODES_INFO, "bb", node("Retired"));
    consortium.commit(tx);
    let mut tx = consortium.tx();
    do_rekey(&mut tx, &context());
    let sent: Value = serde_json::from_slice(&tx.get(tables::ENCRYPTED_LEDGER_SECRETS, &UNIT_KEY).unwrap()).unwrap();
    assert_eq!(sent.as_object().unwrap().keys().collect::<Vec<_>>(), ["aa"]);
    assert_eq!(sent["aa"][0]["version"], Value::Null);
    let encrypted = BASE64_STANDARD.decode(sent["aa"][0]["encrypted_secret"].as_str().unwrap()).unwrap();
    let secret = crypto::wrap::rsa_oaep_decrypt(&encryption_keys().1, &encrypted).unwrap();
    assert_eq!(secret.as_slice(), next_secret().as_bytes());
}

#[test]
fn rekey_requires_enough_share_holders() {
    let mut consortium = open();
    let mut tx = consortium.tx();
    tx.remove(tables::MEMBERS_ENCRYPTION_PUBLIC_KEYS, consortium.member(0).id.clone());
    consortium.commit(tx);
    let error = apply(&mut consortium.tx(), Effect::RekeyLedger, &context()).unwrap_err();
    assert!(matches!(error, GovernanceError::Shares(_)), "{error}");
}
