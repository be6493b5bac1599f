//! The private tables of a recovered ledger, which are restored later than the public ones.

use kv::{State, TxId};
use ledger::{
    LedgerError,
    secrets::{HistoricalSecret, LedgerSecrets, Secret},
};

/// The private tables that a recovery has not restored yet.
#[derive(Debug)]
pub(crate) struct MissingPrivate {
    /// Last transaction of the earlier service.
    pub(crate) last: TxId,
    /// Records of the secret chain up to it, with their seqnos.
    pub(crate) records: Vec<(u64, HistoricalSecret)>,
}

/// The private tables of a recovered ledger, and all of its ledger secrets.
pub struct PrivateTables {
    /// The state after the last transaction of the earlier service, with private maps only.
    pub(crate) state: State,
    pub(crate) secrets: LedgerSecrets,
}

impl PrivateTables {
    /// Returns all ledger secrets, including the new one.
    #[must_use]
    pub fn secrets(&self) -> &LedgerSecrets {
        &self.secrets
    }
}

/// Returns the earlier secrets and those since the recovery.
pub(crate) fn join(earlier: &LedgerSecrets, current: &LedgerSecrets) -> Result<LedgerSecrets, LedgerError> {
    let first = current.iter().next().map_or(u64::MAX, Secret::version);
    let earlier = earlier.iter().filter(|secret| secret.version() < first);
    LedgerSecrets::from_keys(
        earlier
            .chain(current.iter())
            .map(|secret| (secret.version(), secret.key().clone())),
    )
}
