//! The private tables of a recovered ledger, which are restored after the public tables.

use kv::{State, TxId};
use ledger::{
    LedgerError,
    secrets::{HistoricalSecret, LedgerSecrets, Secret},
};

/// Information needed to restore the private tables that disaster recovery has not yet decrypted.
#[derive(Debug)]
pub(crate) struct MissingPrivate {
    /// The previous service's last transaction.
    pub(crate) last: TxId,
    /// The ledger secret chain records up to `last`, with their seqnos.
    pub(crate) records: Vec<(u64, HistoricalSecret)>,
}

/// The private tables of a recovered ledger, and all of its ledger secrets.
pub struct PrivateTables {
    /// The private maps as of the previous service's last transaction.
    pub(crate) state: State,
    pub(crate) secrets: LedgerSecrets,
}

impl PrivateTables {
    /// Returns all ledger secrets, including the secret created for the recovery.
    pub fn secrets(&self) -> &LedgerSecrets {
        &self.secrets
    }
}

/// Merges the previous service's ledger secrets with the secrets created since the recovery.
pub(crate) fn join(earlier: &LedgerSecrets, current: &LedgerSecrets) -> Result<LedgerSecrets, LedgerError> {
    let first = current.iter().next().map_or(u64::MAX, Secret::version);
    let earlier = earlier.iter().filter(|secret| secret.version() < first);
    LedgerSecrets::from_keys(earlier.chain(current.iter()).map(|secret| (secret.version(), secret.key().clone())))
}
