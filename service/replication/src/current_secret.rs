//! Selects a ledger secret by what the ledger has introduced (D89).
//!
//! A node can hold secrets for later seqnos, because it has just joined or its ledger is behind its key file. But the host
//! can also give an old copy of the service the key file of a later copy, so a seqno alone must never select a secret that
//! is then used to encrypt, or is passed on.

use kv::{State, UNIT_KEY};
use ledger::{
    LedgerError,
    secrets::{HistoricalSecret, LedgerSecrets, Secret},
    tables,
};

use crate::{
    ReplicationError,
    service::{check_signed_by, recovery_start_seqno},
};

/// Returns the secret that encrypts the transaction after `state`.
///
/// # Errors
/// [`LedgerError::UnknownSecret`] if `secrets` lacks the secret that `state` has introduced last.
pub fn current_secret<'a>(state: &State, secrets: &'a LedgerSecrets) -> Result<&'a Secret, LedgerError> {
    let stored = state.get(tables::HISTORICAL_ENCRYPTED_LEDGER_SECRET, &UNIT_KEY);
    let (mut version, mut previous) = (1, None);
    if let Some(stored) = stored {
        let record = HistoricalSecret::from_json(&stored.value)?;
        (version, previous) = (record.introduces(stored.written.seqno), record.previous_ledger_secret);
    }
    // A recovery records its secret only when it completes.
    if let Some(start) = recovery_start_seqno(state)? {
        (version, previous) = (start, None);
    }
    let fits = |secret: &&Secret| previous.is_none_or(|previous| previous.open(secret.key()).is_ok());
    secrets.of_version(version).filter(fits).ok_or(LedgerError::UnknownSecret { version })
}

/// Checks a state that was read from chunk files, which the host may have written with an earlier ledger secret.
pub(crate) fn check_genuine(state: &State, signer: &crypto::Certificate, secrets: &LedgerSecrets) -> crate::Result {
    check_signed_by(state, signer)?;
    check_last_secret(state, secrets).map_err(|why| ReplicationError::ledger("chunk files", state.tx_id().seqno, why))
}

/// Checks that the last transaction of `state` was encrypted with the current secret. That transaction is a signature,
/// which does not cover itself, so the host can encrypt it with any secret that it knows.
fn check_last_secret(state: &State, secrets: &LedgerSecrets) -> Result<(), LedgerError> {
    let Some(used) = secrets.for_seqno(state.tx_id().seqno) else {
        return Ok(());
    };
    match current_secret(state, secrets)?.version() {
        version if version == used.version() => Ok(()),
        version => Err(LedgerError::UnknownSecret { version }),
    }
}

#[cfg(test)]
mod tests {
    use crypto::AesKey;
    use kv::{TxId, WriteSet};
    use ledger::secrets::PreviousSecret;

    use super::*;

    #[test]
    fn d89_only_the_secret_that_the_ledger_introduced_is_current() {
        let key = |byte| AesKey::from_bytes([byte; 32]).unwrap();
        let list =
            |keys: &[(u64, u8)]| LedgerSecrets::from_keys(keys.iter().map(|(at, byte)| (*at, key(*byte)))).unwrap();
        let previous_ledger_secret = Some(PreviousSecret::seal((1, &key(1)), &key(2), [0; 12], None).unwrap());
        let record = HistoricalSecret { next_version: None, previous_ledger_secret };
        let mut rekey = WriteSet::default();
        rekey.put(tables::HISTORICAL_ENCRYPTED_LEDGER_SECRET, UNIT_KEY.as_slice(), record.to_json().unwrap());
        let mut state = State::default();
        state.apply(TxId::new(2, 4), &rekey);
        state.apply(TxId::new(2, 7), &WriteSet::default());

        let with_later = list(&[(1, 1), (5, 2), (8, 3)]);
        assert_eq!(current_secret(&state, &with_later).unwrap().version(), 5);
        check_last_secret(&state, &with_later).unwrap();
        for wrong in [&[(1, 1)][..], &[(1, 1), (5, 3)], &[(1, 1), (5, 2), (7, 3)]] {
            assert!(check_last_secret(&state, &list(wrong)).is_err(), "{wrong:?}");
        }
    }
}
