//! The chain of ledger secrets, as a transaction reads or extends it.

use crypto::AesKey;
use kv::{Tx, UNIT_KEY};
use ledger::{secrets::HistoricalSecret, tables};

use crate::ServiceContext;

/// The table whose successive records form the chain of ledger secrets. Each record contains the previous secret,
/// encrypted with its successor.
pub(crate) const HISTORICAL: &str = tables::HISTORICAL_ENCRYPTED_LEDGER_SECRET;

/// Returns the ledger secret that is in use after this transaction, which is the secret that recovery shares must
/// protect.
///
/// This adds the table of previous ledger secrets to the transaction's read set, so that the transaction conflicts with
/// any concurrent rekey.
pub(crate) fn latest<'a>(tx: &mut Tx, context: &ServiceContext<'a>) -> &'a AesKey {
    last_rekey(tx);
    if is_rekeyed(tx) { context.next_secret } else { context.ledger_secret.key() }
}

/// Returns the seqno of the last record in the chain of ledger secrets before this transaction.
pub(crate) fn last_rekey(tx: &mut Tx) -> Option<u64> {
    tx.written(HISTORICAL, &UNIT_KEY).map(|written| written.seqno)
}

/// Returns whether this transaction contains a rekey.
pub(crate) fn is_rekeyed(tx: &Tx) -> bool {
    matches!(HistoricalSecret::in_writes(tx.writes()), Ok(Some(record)) if record.is_rekey())
}
