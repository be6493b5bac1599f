//! The ledger secrets of a running node.

use std::sync::Arc;

use crypto::AesKey;
use governance::resume;
use kv::{TxId, WriteSet};
use ledger::{
    LedgerError,
    secrets::{HistoricalSecret, LedgerSecrets, Secret, encrypted_for_node},
    tables,
};
use replication::{Replica, SecretOpener};
use supervisor::Mutex;

use super::{
    encryption_key::EncryptionKey,
    keystore::{Keystore, KeystoreError},
};

/// Holds the ledger secrets, and one prepared for the next rekey.
///
/// A new secret is used immediately after the rekey is committed. It must therefore be stored before the rekey is
/// decided, when it is not known yet whether the transaction will be committed, or at which seqno. Exactly one secret
/// is prepared at any time, and every decision on a rekey uses it, so abandoned attempts do not accumulate secrets.
/// Once it is in use, it is replaced before the next decision.
///
/// Whether the prepared secret is in use is not stored: at the next start, the ledger tells
/// ([`ledger::secrets::LedgerSecrets::apply_record`]). A process never encrypts with a secret that an earlier process has
/// stored.
pub(crate) struct LedgerSecretStore {
    replica: Replica,
    stored: Arc<StoredSecrets>,
}

/// The secrets for a decision.
pub(crate) struct DecisionSecrets {
    /// The secret in use after the state that is decided on.
    pub(crate) current: Secret,
    /// The secret that a rekey introduces.
    pub(crate) next: AesKey,
}

/// The ledger secrets in the keystore.
pub(crate) struct StoredSecrets {
    pub(super) keystore: Arc<Keystore>,
    content: Mutex<Content>,
}

/// The content of the file.
struct Content {
    known: LedgerSecrets,
    prepared: AesKey,
    /// Whether this process has drawn the prepared secret. Another one may be in the raft log already.
    is_fresh: bool,
}

impl StoredSecrets {
    /// Stores the ledger secrets of a start with one prepared for the next rekey, and the key to which other nodes encrypt.
    ///
    /// # Errors
    /// The keystore cannot be written.
    pub(crate) fn store(
        keystore: Keystore,
        encryption_key: &EncryptionKey,
        known: &LedgerSecrets,
    ) -> Result<Arc<Self>, KeystoreError> {
        let keystore = Arc::new(keystore);
        encryption_key.keep_in(keystore.clone())?;
        let prepared = AesKey::generate()?;
        keystore.store_ledger_secrets(known, &prepared)?;
        Ok(Self::new(keystore, known.clone(), prepared))
    }

    /// `known` and `prepared` must be in the keystore already.
    pub(crate) fn new(keystore: Arc<Keystore>, known: LedgerSecrets, prepared: AesKey) -> Arc<Self> {
        Self::with(keystore, known, prepared, true)
    }

    /// Continues with the secrets of an earlier process. `prepared` is replaced before the next decision.
    pub(crate) fn of_earlier_process(keystore: Arc<Keystore>, known: LedgerSecrets, prepared: AesKey) -> Arc<Self> {
        Self::with(keystore, known, prepared, false)
    }

    fn with(keystore: Arc<Keystore>, known: LedgerSecrets, prepared: AesKey, is_fresh: bool) -> Arc<Self> {
        Arc::new(Self {
            keystore,
            content: Mutex::new(Content {
                known,
                prepared,
                is_fresh,
            }),
        })
    }

    /// Returns the secret for the next rekey. `known` are those in use, including those of transactions that are still being
    /// written: if these are never committed, nothing is encrypted with them.
    ///
    /// # Errors
    /// It cannot be stored.
    pub(crate) fn next(&self, known: &LedgerSecrets) -> Result<AesKey, KeystoreError> {
        let mut content = self.content.lock();
        if !content.is_fresh || known.contains(&content.prepared) {
            let next = AesKey::generate()?;
            self.keystore.store_ledger_secrets(known, &next)?;
            *content = Content {
                known: known.clone(),
                prepared: next,
                is_fresh: true,
            };
        }
        Ok(content.prepared.clone())
    }
}

impl LedgerSecretStore {
    /// Creates the store of a started node.
    pub(crate) fn new(replica: Replica, stored: Arc<StoredSecrets>) -> Self {
        Self { replica, stored }
    }

    /// Returns the secrets for a decision on the state at `base`. Writes a file after each rekey.
    ///
    /// # Errors
    /// The next secret cannot be stored, or there is no current one.
    pub(crate) fn for_decision(&self, base: TxId) -> Result<DecisionSecrets, KeystoreError> {
        let known = self.replica.secrets();
        let next = self.stored.next(&known)?;
        let current = known
            .for_seqno(base.seqno + 1)
            .ok_or_else(|| self.stored.keystore.no_secret())?;
        Ok(DecisionSecrets {
            current: current.clone(),
            next,
        })
    }

    /// Stores the ledger secrets that a recovery has found, with the one that it introduced.
    ///
    /// # Errors
    /// They cannot be stored.
    pub(crate) fn store_recovered(&self, all: &LedgerSecrets) -> Result<(), KeystoreError> {
        let mut content = self.stored.content.lock();
        self.stored.keystore.store_ledger_secrets(all, &content.prepared)?;
        content.known = all.clone();
        Ok(())
    }
}

/// Decrypts the secrets that other nodes introduce by a rekey or a restart, and stores them: a node restarts from its disk.
pub(crate) struct ReceivedSecrets {
    node_id: String,
    encryption_key: Arc<EncryptionKey>,
    stored: Arc<StoredSecrets>,
}

impl ReceivedSecrets {
    pub(crate) fn new(node_id: &str, encryption_key: &Arc<EncryptionKey>, stored: &Arc<StoredSecrets>) -> Arc<Self> {
        Arc::new(Self {
            node_id: node_id.to_owned(),
            encryption_key: encryption_key.clone(),
            stored: stored.clone(),
        })
    }

    fn decrypt(&self, encrypted: &[u8]) -> Result<AesKey, LedgerError> {
        let pair = self.encryption_key.pair().map_err(failed)?;
        let plain = pair.decrypt(encrypted)?;
        let bytes = plain
            .as_slice()
            .try_into()
            .map_err(|_| failed("a ledger secret must be 32 bytes long"))?;
        Ok(AesKey::from_bytes(bytes)?)
    }
}

impl SecretOpener for ReceivedSecrets {
    fn open(&self, version: u64, writes: &WriteSet) -> Result<Option<AesKey>, LedgerError> {
        let encrypted = encrypted_for_node(writes, &self.node_id)?;
        let mut content = self.stored.content.lock();
        let secret = match encrypted.map(|encrypted| self.decrypt(&encrypted)) {
            Some(Ok(secret)) => secret,
            // The key in the ledger is that of a process which did not keep it.
            other => match resume::carried_secret(writes, &content.known)? {
                Some(secret) => secret,
                None => return other.transpose(),
            },
        };
        // This node may have introduced the previous secret itself, before another one became the leader.
        let previous = HistoricalSecret::in_writes(writes)?.and_then(|record| record.previous_ledger_secret);
        let mut known = content.known.up_to(version.saturating_sub(1));
        if let Some(previous) = previous {
            known = known.up_to(previous.version.saturating_sub(1));
            known.push(previous.version, previous.open(&secret)?)?;
        }
        known.push(version, secret.clone())?;
        self.stored
            .keystore
            .store_ledger_secrets(&known, &content.prepared)
            .map_err(failed)?;
        content.known = known;
        Ok(Some(secret))
    }
}

#[expect(clippy::needless_pass_by_value, reason = "signature required by map_err")]
fn failed(why: impl ToString) -> LedgerError {
    LedgerError::Malformed {
        field: tables::ENCRYPTED_LEDGER_SECRETS,
        reason: why.to_string(),
    }
}

#[cfg(test)]
mod tests;
