//! Manages a running node's ledger secrets.

use std::sync::Arc;

use crypto::AesKey;
use governance::resume;
use kv::{State, WriteSet};
use ledger::{
    LedgerError,
    secrets::{HistoricalSecret, LedgerSecrets, Secret, encrypted_for_node},
    tables,
};
use parking_lot::Mutex;
use replication::{PreparedSecret, Replica, SecretOpener};

use super::{
    encryption_key::EncryptionKey,
    keystore::{Keystore, KeystoreError},
};

/// Holds the ledger secrets, plus one secret prepared for the next rekey.
///
/// A new secret is used as soon as its rekey commits. It must therefore be stored before the rekey is decided, when it
/// is not yet known whether or at which seqno the transaction will commit. Exactly one secret is prepared at any time
/// and every rekey attempt uses it, so attempts that conflict do not accumulate secrets. Once a transaction with the
/// prepared secret has been ordered, the secret is replaced before the next decision, even if that transaction is
/// discarded.
///
/// The keystore does not record whether the prepared secret is in use. The next startup determines that from the ledger
/// ([`ledger::secrets::LedgerSecrets::apply_record`]). A process never encrypts with a secret that a previous process
/// stored.
pub(crate) struct LedgerSecretStore {
    replica: Replica,
    stored: Arc<StoredSecrets>,
}

/// The ledger secrets that a governance decision may need.
pub(crate) struct DecisionSecrets {
    /// The ledger secret that encrypts the next transaction after the state against which the governance request is
    /// evaluated.
    pub(crate) current: Secret,
    /// The secret that takes over if the decision triggers a rekey.
    pub(crate) next: PreparedSecret,
}

/// The ledger secrets that are persisted in the keystore.
pub(crate) struct StoredSecrets {
    pub(super) keystore: Arc<Keystore>,
    content: Mutex<Content>,
}

/// An in-memory copy of the ledger secrets file.
struct Content {
    known: LedgerSecrets,
    prepared: PreparedSecret,
}

impl StoredSecrets {
    /// Writes the initial keystore contents at startup: the known ledger secrets, a new secret prepared for the next
    /// rekey, and the node's encryption key.
    pub(crate) fn store(
        keystore: Keystore,
        encryption_key: &EncryptionKey,
        known: &LedgerSecrets,
    ) -> Result<Arc<Self>, KeystoreError> {
        let keystore = Arc::new(keystore);
        encryption_key.persist_in(keystore.clone())?;
        let prepared = AesKey::generate()?;
        keystore.store_ledger_secrets(known, &prepared)?;
        Ok(Self::new(keystore, known.clone(), prepared))
    }

    /// Wraps ledger secrets that this process has already written to the keystore. The keystore must contain both
    /// `known`, the secrets in use, and `prepared`, the secret for the next rekey.
    pub(crate) fn new(keystore: Arc<Keystore>, known: LedgerSecrets, prepared: AesKey) -> Arc<Self> {
        Self::with(keystore, known, prepared.into())
    }

    /// Wraps ledger secrets that a previous process wrote to the keystore. `prepared`, the secret for the next rekey,
    /// is replaced before the next governance request is evaluated.
    pub(crate) fn from_previous_process(keystore: Arc<Keystore>, known: LedgerSecrets, prepared: AesKey) -> Arc<Self> {
        // The secret may already appear in the Raft log.
        let prepared = PreparedSecret::from(prepared);
        prepared.spend();
        Self::with(keystore, known, prepared)
    }

    fn with(keystore: Arc<Keystore>, known: LedgerSecrets, prepared: PreparedSecret) -> Arc<Self> {
        Arc::new(Self { keystore, content: Mutex::new(Content { known, prepared }) })
    }

    /// Stores the secrets of a new term, which the replica does not know yet.
    pub(crate) fn store_for_term(&self, known: &LedgerSecrets) -> Result<(), KeystoreError> {
        let mut content = self.content.lock();
        // With a spent secret, a concurrent call of `next` would overwrite the file with the replica's secrets.
        let prepared = if content.prepared.is_spent() { AesKey::generate()?.into() } else { content.prepared.clone() };
        self.keystore.store_ledger_secrets(known, prepared.key())?;
        *content = Content { known: known.clone(), prepared };
        Ok(())
    }

    /// Returns the secret for the next rekey, generating and storing a new secret if necessary.
    ///
    /// `known` returns the secrets in use, including secrets from transactions that are still being written. If such a
    /// transaction never commits, nothing is encrypted with its secret. It is called after the prepared secret was seen
    /// to be spent, so that the keystore never loses a secret that a concurrent rekey has just introduced.
    pub(crate) fn next(&self, known: impl FnOnce() -> LedgerSecrets) -> Result<PreparedSecret, KeystoreError> {
        let mut content = self.content.lock();
        if content.prepared.is_spent() {
            let known = known();
            let next = AesKey::generate()?;
            self.keystore.store_ledger_secrets(&known, &next)?;
            *content = Content { known, prepared: next.into() };
        }
        Ok(content.prepared.clone())
    }
}

impl LedgerSecretStore {
    pub(crate) fn new(replica: Replica, stored: Arc<StoredSecrets>) -> Self {
        Self { replica, stored }
    }

    /// Returns the secrets for a decision on the state `base`. The first call after each rekey writes to the
    /// keystore.
    ///
    /// # Errors
    /// Fails if the next secret cannot be stored, or if there is no current secret.
    pub(crate) fn for_decision(&self, base: &State) -> Result<DecisionSecrets, KeystoreError> {
        let next = self.stored.next(|| (*self.replica.secrets()).clone())?;
        let known = self.replica.secrets();
        let current = replication::current_secret(base, &known).map_err(|_| self.stored.keystore.no_secret())?;
        Ok(DecisionSecrets { current: current.clone(), next })
    }

    /// Stores the ledger secrets that a disaster recovery has restored, together with the new secret that it
    /// introduced.
    pub(crate) fn store_recovered(&self, all: &LedgerSecrets) -> Result<(), KeystoreError> {
        let mut content = self.stored.content.lock();
        self.stored.keystore.store_ledger_secrets(all, content.prepared.key())?;
        content.known = all.clone();
        Ok(())
    }
}

/// Decrypts the ledger secrets that other nodes introduce through a rekey or restart, and stores them so that this node
/// can restart from its own disk.
pub(crate) struct ReceivedSecrets {
    node_id: String,
    encryption_key: Arc<EncryptionKey>,
    stored: Arc<StoredSecrets>,
}

impl ReceivedSecrets {
    pub(crate) fn new(node_id: &str, encryption_key: &Arc<EncryptionKey>, stored: &Arc<StoredSecrets>) -> Arc<Self> {
        Arc::new(Self { node_id: node_id.to_owned(), encryption_key: encryption_key.clone(), stored: stored.clone() })
    }

    fn decrypt(&self, encrypted: &[u8]) -> Result<AesKey, LedgerError> {
        let pair = self.encryption_key.pair().map_err(failed)?;
        let plain = pair.decrypt(encrypted)?;
        let bytes = plain.as_slice().try_into().map_err(|_| failed("a ledger secret must be 32 bytes long"))?;
        Ok(AesKey::from_bytes(bytes)?)
    }
}

impl SecretOpener for ReceivedSecrets {
    fn open(&self, version: u64, writes: &WriteSet) -> Result<Option<AesKey>, LedgerError> {
        let encrypted = encrypted_for_node(writes, &self.node_id)?;
        let mut content = self.stored.content.lock();
        let secret = match encrypted.map(|encrypted| self.decrypt(&encrypted)) {
            Some(Ok(secret)) => secret,
            // This node may be unable to decrypt its copy of the secret, for example if a previous process did not
            // store its encryption key. Fall back to the copy in the restart record, which is encrypted with the
            // previous ledger secret.
            other => match resume::decrypt_carried_secret(writes, &content.known)? {
                Some(secret) => secret,
                None => return other.transpose(),
            },
        };
        // Also take the previous ledger secret from the transaction's writes. This node may have introduced that secret
        // itself, before another node became the leader.
        let previous = HistoricalSecret::in_writes(writes)?.and_then(|record| record.previous_ledger_secret);
        let mut known = content.known.up_to(version.saturating_sub(1));
        if let Some(previous) = previous {
            known = known.up_to(previous.version.saturating_sub(1));
            known.push(previous.version, previous.open(&secret)?)?;
        }
        known.push(version, secret.clone())?;
        self.stored.keystore.store_ledger_secrets(&known, content.prepared.key()).map_err(failed)?;
        content.known = known;
        Ok(Some(secret))
    }
}

#[expect(clippy::needless_pass_by_value, reason = "signature required by map_err")]
fn failed(why: impl ToString) -> LedgerError {
    LedgerError::Malformed { field: tables::ENCRYPTED_LEDGER_SECRETS, reason: why.to_string() }
}

#[cfg(test)]
mod tests;
