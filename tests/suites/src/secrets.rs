//! Recovers ledger secrets the way disaster recovery does, from the ledger and the share holders' private keys.

mod shares;

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use crypto::AesKey;
use serde_json::Value;

pub use shares::{RecoveryShareSet, Share};

use crate::Result;
use crate::chunks::Entry;

const SECRET_HISTORY_TABLE: &str = "public:ccf.internal.historical_encrypted_ledger_secret";
/// The label that CCF uses to derive commit secrets. The label in CCF's source is longer, but only its first eight
/// bytes are used.
const COMMIT_LABEL: &[u8] = b"Commit S";

/// The ledger secrets, keyed by the first sequence number that each one encrypts.
pub struct LedgerSecrets {
    by_first_seqno: BTreeMap<u64, [u8; 32]>,
}

impl LedgerSecrets {
    /// Recovers all ledger secrets. Unwraps the latest secret from the ledger's most recent share set, then decrypts
    /// the chain of older secrets. `share_key` must decrypt a share that is sufficient on its own.
    ///
    /// # Errors
    /// If a share or a link in the chain is missing or cannot be decrypted.
    pub fn recover(entries: &[Entry], share_key: &str) -> Result<Self> {
        let issued = RecoveryShareSet::last(entries)?;
        let holder = issued.holders().next().ok_or("nobody holds a share")?;
        let share = issued.share(holder, share_key)?;
        Self::from_latest(entries, issued.unwrap(&[share])?)
    }

    /// Starting from the latest ledger secret, decrypts each older secret in turn.
    ///
    /// # Errors
    /// If a link in the chain is missing or cannot be decrypted.
    pub fn from_latest(entries: &[Entry], latest: [u8; 32]) -> Result<Self> {
        let mut by_first_seqno = BTreeMap::new();
        let mut current = latest;
        for (newer_from, version, blob) in read_secret_chain(entries)?.iter().rev() {
            by_first_seqno.insert(*newer_from, current);
            let opened = AesKey::from_bytes(current)?.open_blob(b"", blob)?;
            current = opened.as_slice().try_into().map_err(|_| format!("secret {version} is not 32 bytes long"))?;
        }
        by_first_seqno.insert(1, current);
        Ok(Self { by_first_seqno })
    }

    #[must_use]
    pub fn count(&self) -> usize {
        self.by_first_seqno.len()
    }

    pub fn all(&self) -> impl Iterator<Item = &[u8; 32]> {
        self.by_first_seqno.values()
    }

    /// Returns the first sequence number that each secret encrypts.
    pub fn starts(&self) -> impl Iterator<Item = u64> {
        self.by_first_seqno.keys().copied()
    }

    /// Returns the ledger secret that encrypts the transaction at `seqno`.
    ///
    /// # Errors
    /// If `seqno` is 0.
    pub fn for_seqno(&self, seqno: u64) -> Result<[u8; 32]> {
        let (_, secret) = self.by_first_seqno.range(..=seqno).next_back().ok_or("sequence numbers start at 1")?;
        Ok(*secret)
    }

    /// Decrypts a ledger entry. Success proves that the recovered secret is correct.
    ///
    /// # Errors
    /// If decryption fails.
    pub fn open(&self, entry: &Entry) -> Result<Vec<u8>> {
        open_with(self.for_seqno(entry.seqno)?, entry)
    }

    /// Derives a transaction's commit evidence. The receipt discloses this value, and the ledger entry contains its
    /// digest.
    ///
    /// # Errors
    /// If the entry's sequence number is 0.
    pub fn commit_evidence(&self, entry: &Entry) -> Result<String> {
        let commit_secret = crypto::hmac_sha256(&self.for_seqno(entry.seqno)?, COMMIT_LABEL);
        let nonce = crypto::hmac_sha256(&commit_secret, entry.id().as_bytes());
        Ok(format!("ce:{}:{}", entry.id(), hex::encode(nonce)))
    }
}

/// Decrypts a ledger entry with the given secret.
///
/// # Errors
/// If the entry was encrypted with a different secret.
pub fn open_with(secret: [u8; 32], entry: &Entry) -> Result<Vec<u8>> {
    let mut data = entry.private.clone();
    AesKey::from_bytes(secret)?
        .open_in_place(&entry.iv, &entry.public, &mut data, &entry.tag)
        .map_err(|why| format!("entry {} does not open with this secret: {why}", entry.id()))?;
    Ok(data)
}

fn single_value(entry: &Entry, table: &str) -> Result<Option<Value>> {
    let tables = entry.public_tables()?;
    let value = tables.get(table).and_then(|writes| writes.values().flatten().next());
    Ok(value.map(|value| serde_json::from_slice(value)).transpose()?)
}

/// A link in the chain of ledger secrets: the newer secret's first sequence number, the older secret's version, and the
/// older secret encrypted with the newer secret.
type SecretLink = (u64, u64, Vec<u8>);

fn read_secret_chain(entries: &[Entry]) -> Result<Vec<SecretLink>> {
    let mut links = Vec::new();
    for entry in entries {
        let Some(record) = single_value(entry, SECRET_HISTORY_TABLE)? else {
            continue;
        };
        let Some(previous) = record.get("previous_ledger_secret").filter(|value| !value.is_null()) else {
            continue;
        };
        let version = previous["version"].as_u64().ok_or("a ledger secret without version")?;
        let blob = previous["encrypted_data"].as_str().ok_or("a ledger secret without data")?;
        let newer = record["next_version"].as_u64().unwrap_or(entry.seqno + 1);
        links.push((newer, version, STANDARD.decode(blob)?));
    }
    Ok(links)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "needs $CGS_SAMPLES/ccf-ledgers/cose_flipflop_service"]
    fn recovers_ledger_secret_of_real_ccf_service() {
        let folder = outside_samples::path("ccf-ledgers/cose_flipflop_service");
        let entries = crate::chunks::read(&folder.join("ledger")).unwrap();
        let share_key = std::fs::read_to_string(folder.join("keys/member0_enc_privk.pem")).unwrap();
        let secrets = LedgerSecrets::recover(&entries, &share_key).unwrap();
        assert_eq!(secrets.count(), 1);
        for entry in &entries {
            secrets.open(entry).unwrap();
            let evidence = crypto::sha256(secrets.commit_evidence(entry).unwrap().as_bytes());
            assert_eq!(entry.commit_evidence_digest(), Some(evidence));
        }
        let mut changed = entries[16].clone();
        changed.public[1] ^= 1;
        assert!(secrets.open(&changed).is_err());
    }
}
