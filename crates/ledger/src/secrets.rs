//! Ledger secrets, the keys that encrypt the private part of each transaction and from which commit evidence is
//! derived.

mod history;

use std::collections::BTreeMap;

use base64::prelude::*;
use crypto::{AesKey, Digest, hmac_sha256, sha256};
use kv::{TxId, UNIT_KEY, WriteSet};
use serde::Deserialize;

use crate::{LedgerError, Result, error::parse_record, tables};

pub use history::{HistoricalSecret, PreviousSecret, check_chain, decrypt_chain};

/// HMAC label for deriving the commit nonce key. CCF's source declares a longer label but uses only its first eight
/// bytes.
const COMMIT_LABEL: &[u8] = b"Commit S";

/// A ledger secret: the key that encrypts private domains from seqno `version` until the next secret takes effect.
#[derive(Debug, Clone)]
pub struct Secret {
    version: u64,
    key: AesKey,
    commit_nonce_key: CommitKey,
}

/// Wraps the commit nonce key so that the `Debug` output of [`Secret`] does not reveal it.
#[derive(Clone, derive_more::Debug)]
#[debug("CommitKey(..)")]
struct CommitKey(Digest);

impl Drop for CommitKey {
    fn drop(&mut self) {
        zeroize::Zeroize::zeroize(&mut self.0);
    }
}

impl Secret {
    /// Creates a secret that takes effect at seqno `version`.
    pub fn new(version: u64, key: AesKey) -> Self {
        let commit_nonce_key = CommitKey(hmac_sha256(key.as_bytes(), COMMIT_LABEL));
        Self { version, key, commit_nonce_key }
    }

    /// Returns the first seqno to which this secret applies.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Returns the AES key that encrypts private domains.
    pub fn key(&self) -> &AesKey {
        &self.key
    }

    /// Returns the derived key that generates the nonces in commit evidence.
    pub fn commit_nonce_key(&self) -> &Digest {
        &self.commit_nonce_key.0
    }

    /// Returns a transaction's commit evidence, `ce:<view>.<seqno>:<hex nonce>`.
    ///
    /// The ledger entry contains only the digest of the evidence. Disclosing the evidence itself in a receipt proves
    /// that the transaction is committed.
    pub fn commit_evidence(&self, tx_id: TxId) -> String {
        let id = tx_id.to_string();
        let nonce = hmac_sha256(self.commit_nonce_key(), id.as_bytes());
        let mut hex = [0; 64];
        // A 32-byte nonce fills the 64-byte buffer exactly, so hex encoding cannot fail.
        let _ = hex::encode_to_slice(nonce, &mut hex);
        let mut evidence = String::with_capacity(id.len() + 68);
        for part in ["ce:", &id, ":", std::str::from_utf8(&hex).unwrap_or_default()] {
            evidence.push_str(part);
        }
        evidence
    }

    /// Returns the SHA-256 digest of [`Secret::commit_evidence`].
    pub fn commit_evidence_digest(&self, tx_id: TxId) -> Digest {
        sha256(self.commit_evidence(tx_id).as_bytes())
    }
}

/// The ledger secrets of a service, oldest first.
#[derive(Debug, Clone, Default)]
pub struct LedgerSecrets {
    secrets: Vec<Secret>,
}

impl LedgerSecrets {
    /// Creates an empty list.
    pub fn new() -> Self {
        Self::default()
    }

    /// Builds the list from `(version, key)` pairs in any order.
    ///
    /// # Errors
    /// Fails if two keys have the same version.
    pub fn from_keys(keys: impl IntoIterator<Item = (u64, AesKey)>) -> Result<Self> {
        let mut keys: Vec<_> = keys.into_iter().collect();
        keys.sort_by_key(|(version, _)| *version);
        let mut secrets = Self::default();
        for (version, key) in keys {
            secrets.push(version, key)?;
        }
        Ok(secrets)
    }

    /// Appends a secret that takes effect at seqno `version`.
    ///
    /// # Errors
    /// Fails unless `version` is greater than the latest secret's version.
    pub fn push(&mut self, version: u64, key: AesKey) -> Result {
        if let Some(latest) = self.latest().filter(|latest| latest.version >= version) {
            let expected = format!("more than {}", latest.version);
            return Err(LedgerError::differs("ledger secret version", expected, version));
        }
        self.secrets.push(Secret::new(version, key));
        Ok(())
    }

    /// Returns the secret that encrypts transaction `seqno`, which is the secret with the highest version not above
    /// `seqno`.
    pub fn for_seqno(&self, seqno: u64) -> Option<&Secret> {
        let behind = self.secrets.partition_point(|secret| secret.version <= seqno);
        self.secrets.get(behind.checked_sub(1)?)
    }

    /// Returns the secret that takes effect exactly at seqno `version`, if there is one.
    pub fn of_version(&self, version: u64) -> Option<&Secret> {
        self.for_seqno(version).filter(|secret| secret.version == version)
    }

    /// Returns whether `key` is one of these secrets.
    pub fn contains(&self, key: &AesKey) -> bool {
        self.secrets.iter().any(|secret| secret.key == *key)
    }

    /// Returns a copy of the list without the secrets that take effect after `seqno`.
    #[must_use]
    pub fn up_to(&self, seqno: u64) -> Self {
        Self { secrets: self.secrets.iter().filter(|secret| secret.version <= seqno).cloned().collect() }
    }

    /// Verifies a secret chain record written at `seqno`, and adds the secret that it introduces.
    ///
    /// The new secret must decrypt the record, and the plaintext must be the previous secret. If the new secret is not
    /// in the list yet and the record is a rekey (the secret takes effect at the next transaction), the secret is
    /// selected from `candidates`.
    ///
    /// This check runs before a record is written and whenever the ledger is read. It ensures that every secret in use
    /// can be recovered from the ledger.
    ///
    /// # Errors
    /// Returns [`LedgerError::UnknownSecret`] if no known secret or candidate links the record to the previous secret.
    pub fn apply_record(&mut self, seqno: u64, record: &HistoricalSecret, candidates: &[AesKey]) -> Result {
        if record.previous_ledger_secret.is_none() {
            return Ok(());
        }
        let version = record.introduces(seqno);
        let unknown = || LedgerError::UnknownSecret { version };
        let previous = self.for_seqno(version.saturating_sub(1)).ok_or_else(unknown)?;
        if let Some(known) = self.of_version(version) {
            return if record.links(previous, known.key()) { Ok(()) } else { Err(unknown()) };
        }
        let fits = |key: &&AesKey| record.is_rekey() && !self.contains(key) && record.links(previous, key);
        let next = candidates.iter().find(fits).ok_or_else(unknown)?;
        self.push(version, next.clone())
    }

    /// Like [`LedgerSecrets::for_seqno`], but treats a missing secret as an error.
    ///
    /// # Errors
    /// Returns [`LedgerError::NoSecret`] if no secret covers `seqno`.
    pub fn require(&self, seqno: u64) -> Result<&Secret> {
        self.for_seqno(seqno).ok_or(LedgerError::NoSecret { seqno })
    }

    /// Returns the secret with the greatest version.
    pub fn latest(&self) -> Option<&Secret> {
        self.secrets.last()
    }

    /// Returns all secrets, oldest first.
    pub fn iter(&self) -> impl Iterator<Item = &Secret> {
        self.secrets.iter()
    }
}

/// An element of the per-node lists in [`tables::ENCRYPTED_LEDGER_SECRETS`].
#[derive(Deserialize)]
struct EncryptedSecret {
    /// Base64-encoded ciphertext.
    encrypted_secret: String,
}

/// Extracts the new ledger secret, encrypted for node `node_id`, from the writes of a rekey transaction. Returns `None`
/// if the writes contain no secret for that node.
///
/// # Errors
/// Fails if the table value is malformed.
pub fn encrypted_for_node(writes: &WriteSet, node_id: &str) -> Result<Option<Vec<u8>>> {
    let Some(json) = writes.get(tables::ENCRYPTED_LEDGER_SECRETS, &UNIT_KEY).flatten() else {
        return Ok(None);
    };
    let nodes: BTreeMap<String, Vec<EncryptedSecret>> = parse_record(tables::ENCRYPTED_LEDGER_SECRETS, json)?;
    let found = nodes.get(node_id).and_then(|secrets| secrets.last());
    found
        .map(|found| {
            BASE64_STANDARD
                .decode(&found.encrypted_secret)
                .map_err(|why| LedgerError::malformed(tables::ENCRYPTED_LEDGER_SECRETS, why))
        })
        .transpose()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tables;

    /// The ledger secret for transaction 2.17 of CCF's test ledger `cose_flipflop_service`.
    const KEY: &str = "d917951c0773a06148d2ff5bf0c984d075fdceb601255157ac004bb53b351079";

    fn key() -> AesKey {
        AesKey::from_bytes(hex::decode(KEY).unwrap().try_into().unwrap()).unwrap()
    }

    #[test]
    fn commit_evidence_matches_ccf() {
        let secret = Secret::new(1, key());
        let commit = "c7001b5933cecf49103c001e22641f7141f8b207acd21878b6f435b3291917cd";
        assert_eq!(hex::encode(secret.commit_nonce_key()), commit);
        let evidence = "ce:2.17:c6b549e9831683c505c6b39792b47f6f3a8897384090dbab705c349182ece503";
        assert_eq!(secret.commit_evidence(TxId::new(2, 17)), evidence);
        let digest = "266ee6ffc4bd003458c67798796e06e07ee60c105c3fddeabdf831dca3572b78";
        assert_eq!(hex::encode(secret.commit_evidence_digest(TxId::new(2, 17))), digest);
    }

    #[test]
    fn secret_applies_from_its_version_until_next() {
        let secrets = LedgerSecrets::from_keys([(30, key()), (1, key()), (7, key())]).unwrap();
        let version = |seqno| secrets.for_seqno(seqno).map(Secret::version);
        assert_eq!(
            [0, 1, 6, 7, 29, 30, u64::MAX].map(version),
            [None, Some(1), Some(1), Some(7), Some(7), Some(30), Some(30)]
        );
    }

    #[test]
    fn secret_versions_must_increase() {
        let mut secrets = LedgerSecrets::new();
        secrets.push(5, key()).unwrap();
        assert!(secrets.push(5, key()).is_err());
        assert!(secrets.push(4, key()).is_err());
        assert!(LedgerSecrets::from_keys([(1, key()), (1, key())]).is_err());
    }

    fn filled_key(byte: u8) -> AesKey {
        AesKey::from_bytes([byte; 32]).unwrap()
    }

    fn record(previous: (u64, u8), next: u8, next_version: Option<u64>) -> HistoricalSecret {
        let (version, previous) = previous;
        let sealed =
            PreviousSecret::seal((version, &filled_key(previous)), &filled_key(next), [next; 12], None).unwrap();
        HistoricalSecret { next_version, previous_ledger_secret: Some(sealed) }
    }

    fn is_unknown_secret(result: Result<(), LedgerError>) -> bool {
        matches!(result, Err(LedgerError::UnknownSecret { .. }))
    }

    #[test]
    fn rekey_selects_candidate_that_decrypts_record() {
        let start = LedgerSecrets::from_keys([(1, filled_key(1)), (7, filled_key(2))]).unwrap();
        let rekey = record((7, 2), 3, None);
        let mut secrets = start.clone();
        secrets.apply_record(20, &rekey, &[filled_key(9), filled_key(3), filled_key(8)]).unwrap();
        assert_eq!(secrets.latest().map(|latest| (latest.version(), latest.key().clone())), Some((21, filled_key(3))));
        // Applying the same rekey record again needs no candidate keys, because its secret is already known.
        secrets.apply_record(20, &rekey, &[]).unwrap();
        assert_eq!(secrets.iter().count(), 3);
        assert_eq!(secrets.up_to(20).iter().count(), 2);
        for candidates in [vec![], vec![filled_key(9)]] {
            assert!(is_unknown_secret(start.clone().apply_record(20, &rekey, &candidates)), "no candidate opens it");
        }
        assert!(
            is_unknown_secret(start.clone().apply_record(5, &rekey, &[filled_key(3)])),
            "the secret before is another one there"
        );
    }

    #[test]
    fn records_that_do_not_continue_the_chain_are_rejected() {
        let mut secrets = LedgerSecrets::from_keys([(1, filled_key(1)), (7, filled_key(2))]).unwrap();
        assert!(is_unknown_secret(secrets.apply_record(20, &record((7, 1), 3, None), &[filled_key(3)])), "another key");
        assert!(
            is_unknown_secret(secrets.apply_record(20, &record((1, 2), 3, None), &[filled_key(3)])),
            "another version"
        );
        assert!(
            is_unknown_secret(secrets.apply_record(20, &record((7, 2), 1, None), &[filled_key(1)])),
            "a secret that was used before"
        );
        assert!(
            is_unknown_secret(secrets.apply_record(20, &record((7, 2), 3, Some(21)), &[filled_key(3)])),
            "only a rekey takes candidates"
        );
        assert_eq!(secrets.iter().count(), 2);
    }

    #[test]
    fn restart_record_must_refer_to_known_secret() {
        let mut secrets = LedgerSecrets::from_keys([(1, filled_key(1)), (7, filled_key(2))]).unwrap();
        secrets.apply_record(7, &record((1, 1), 2, Some(7)), &[]).unwrap();
        assert!(
            is_unknown_secret(secrets.apply_record(7, &record((1, 1), 3, Some(7)), &[filled_key(3)])),
            "another secret is kept for it"
        );
        assert!(
            is_unknown_secret(secrets.apply_record(9, &record((7, 2), 3, Some(9)), &[filled_key(3)])),
            "none is kept for it"
        );
        let opening = HistoricalSecret { next_version: Some(1), previous_ledger_secret: None };
        secrets.apply_record(5, &opening, &[]).unwrap();
    }

    #[test]
    fn debug_output_hides_keys() {
        let secret = Secret::new(1, key());
        let shown = format!("{secret:?}");
        assert!(!shown.contains("d917") && !shown.contains("217, 23"), "{shown}");
        assert!(!shown.contains("199, 0, 27"), "{shown}");
    }

    #[test]
    fn encrypted_for_node_selects_secret_by_node_id() {
        let mut writes = WriteSet::default();
        assert_eq!(encrypted_for_node(&writes, "aa").unwrap(), None);
        let json = r#"{"aa":[{"encrypted_secret":"AQI=","version":null}],"bb":[]}"#;
        writes.put(tables::ENCRYPTED_LEDGER_SECRETS, UNIT_KEY.as_slice(), json);
        assert_eq!(encrypted_for_node(&writes, "aa").unwrap(), Some(vec![1, 2]));
        assert_eq!(encrypted_for_node(&writes, "bb").unwrap(), None);
        writes.put(tables::ENCRYPTED_LEDGER_SECRETS, UNIT_KEY.as_slice(), r#"{"aa":[{"encrypted_secret":"*"}]}"#);
        assert!(encrypted_for_node(&writes, "aa").is_err());
    }
}
