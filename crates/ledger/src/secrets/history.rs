use base64::prelude::*;
use crypto::AesKey;
use kv::{UNIT_KEY, WriteSet};
use serde::{Deserialize, Serialize};

use super::{LedgerSecrets, Secret};
use crate::{LedgerError, Result, tables};

/// A value in [`tables::HISTORICAL_ENCRYPTED_LEDGER_SECRET`]: a link from a ledger secret to the previous one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoricalSecret {
    /// First seqno that the new secret encrypts. Absent for a rekey, where the secret takes effect at the transaction
    /// after this record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_version: Option<u64>,
    /// The previous secret; absent in the first record of a service.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previous_ledger_secret: Option<PreviousSecret>,
}

/// A ledger secret, encrypted with the next one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreviousSecret {
    /// Base64-encoded GCM tag, IV and ciphertext.
    pub encrypted_data: String,
    /// Seqno at which the previous record of the secret chain was written.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previous_secret_stored_version: Option<u64>,
    /// First seqno that this secret encrypts.
    pub version: u64,
}

impl PreviousSecret {
    /// Encrypts `previous`, the secret that took effect at `version`, with the `next` secret. `iv` must be random.
    ///
    /// # Errors
    /// Fails only on an internal encryption error, never because of the input.
    pub fn seal(
        (version, previous): (u64, &AesKey),
        next: &AesKey,
        iv: [u8; 12],
        previous_secret_stored_version: Option<u64>,
    ) -> Result<Self> {
        Ok(Self {
            encrypted_data: BASE64_STANDARD.encode(next.seal_blob(iv, b"", previous.as_bytes())?),
            previous_secret_stored_version,
            version,
        })
    }

    /// Decrypts this secret with its successor, `next`.
    ///
    /// # Errors
    /// Fails if the value is malformed or `next` is the wrong key.
    pub fn open(&self, next: &AesKey) -> Result<AesKey> {
        let blob = BASE64_STANDARD.decode(&self.encrypted_data).map_err(|error| malformed(&error.to_string()))?;
        let plain = next.open_blob(b"", &blob)?;
        let key = plain.as_slice().try_into().map_err(|_| malformed("a ledger secret must be 32 bytes long"))?;
        Ok(AesKey::from_bytes(key)?)
    }
}

impl HistoricalSecret {
    /// Parses a record from its JSON table value.
    ///
    /// # Errors
    /// Fails if the JSON does not have the expected structure.
    pub fn from_json(json: &[u8]) -> Result<Self> {
        serde_json::from_slice(json).map_err(|error| malformed(&error.to_string()))
    }

    /// Returns the secret chain record in a transaction's writes, if there is one.
    ///
    /// # Errors
    /// See [`HistoricalSecret::from_json`].
    pub fn in_writes(writes: &WriteSet) -> Result<Option<Self>> {
        let written = writes.get(tables::HISTORICAL_ENCRYPTED_LEDGER_SECRET, &UNIT_KEY).flatten();
        written.map(|json| Self::from_json(json)).transpose()
    }

    /// Serialises the record as a table value in CCF's format.
    ///
    /// # Errors
    /// Fails only on an internal serialiser error, never because of the field values.
    pub fn to_json(&self) -> Result<Vec<u8>> {
        serde_json::to_vec(self).map_err(|error| malformed(&error.to_string()))
    }

    /// Returns whether this record is a rekey, whose new secret takes effect at the next transaction.
    pub fn is_rekey(&self) -> bool {
        self.next_version.is_none() && self.previous_ledger_secret.is_some()
    }

    /// Returns the first seqno that the previous secret encrypts.
    pub(crate) fn previous_version(&self) -> Option<u64> {
        self.previous_ledger_secret.as_ref().map(|previous| previous.version)
    }

    /// Returns whether decrypting this record with `next` yields the secret `previous`.
    pub fn links(&self, previous: &Secret, next: &AesKey) -> bool {
        let sealed = self.previous_ledger_secret.as_ref().filter(|sealed| sealed.version == previous.version());
        sealed.is_some_and(|sealed| sealed.open(next).is_ok_and(|key| key == *previous.key()))
    }

    /// Returns the seqno at which this record's new secret takes effect, given that the record was written at `seqno`.
    pub fn introduces(&self, seqno: u64) -> u64 {
        self.next_version.unwrap_or_else(|| seqno.saturating_add(1))
    }
}

fn malformed(reason: &str) -> LedgerError {
    LedgerError::malformed(tables::HISTORICAL_ENCRYPTED_LEDGER_SECRET, reason)
}

/// Recovers all of a service's ledger secrets by decrypting the secret chain backwards from `latest`.
///
/// `records` must contain every record of the chain with its seqno, oldest first.
///
/// # Errors
/// Fails if `records` is empty, a record does not follow from its predecessor, or a record cannot be decrypted.
pub fn decrypt_chain(latest: AesKey, records: &[(u64, HistoricalSecret)]) -> Result<LedgerSecrets> {
    check_chain(records)?;
    let (seqno, last) = records.last().ok_or_else(|| malformed("there is no record"))?;
    let mut known = last.introduces(*seqno);
    let mut keys = vec![(known, latest.clone())];
    let mut next = latest;
    for previous in records.iter().rev().map_while(|(_, record)| record.previous_ledger_secret.as_ref()) {
        // A reopened CCF service repeats its previous secret chain record. Skip such records, whose secret has already
        // been decrypted.
        if previous.version < known {
            next = previous.open(&next)?;
            known = previous.version;
            keys.push((known, next.clone()));
        }
    }
    LedgerSecrets::from_keys(keys)
}

/// Checks that the records form an unbroken secret chain, without decrypting them.
///
/// Each record must either refer to the secret that its predecessor introduced, or repeat its predecessor, as happens
/// when a CCF service is reopened.
///
/// # Errors
/// Fails at the first record that breaks the chain.
pub fn check_chain(records: &[(u64, HistoricalSecret)]) -> Result {
    for ((seqno, earlier), (later_seqno, later)) in records.iter().zip(records.iter().skip(1)) {
        let expected = earlier.introduces(*seqno);
        if later.introduces(*later_seqno) == expected && later.previous_version() == earlier.previous_version() {
            continue;
        }
        let previous = later.previous_version();
        let previous =
            previous.ok_or_else(|| malformed("a record other than the first is missing previous_ledger_secret"))?;
        if previous != expected {
            return Err(LedgerError::differs("version of the previous ledger secret", expected, previous));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(byte: u8) -> AesKey {
        AesKey::from_bytes([byte; 32]).unwrap()
    }

    fn link(version: u64, previous: u8, next: u8, next_version: Option<u64>) -> HistoricalSecret {
        let previous = PreviousSecret::seal((version, &key(previous)), &key(next), [next; 12], Some(1)).unwrap();
        HistoricalSecret { next_version, previous_ledger_secret: Some(previous) }
    }

    #[test]
    fn chain_decrypts_across_opening_recovery_and_rekey() {
        let opening = HistoricalSecret { next_version: Some(1), previous_ledger_secret: None };
        assert_eq!(opening.to_json().unwrap(), br#"{"next_version":1}"#);
        let records = [(20, opening), (58, link(1, 1, 2, Some(44))), (64, link(44, 2, 3, None))];
        let secrets = decrypt_chain(key(3), &records).unwrap();
        let found: Vec<_> = secrets.iter().map(|secret| (secret.version(), secret.key().as_bytes()[0])).collect();
        assert_eq!(found, [(1, 1), (44, 2), (65, 3)]);
        assert!(decrypt_chain(key(4), &records).is_err(), "another latest secret");
        assert!(decrypt_chain(key(3), &[records[0].clone(), records[2].clone()]).is_err(), "a link is missing");
        assert!(decrypt_chain(key(3), &[]).is_err());
        let mut repeated = records.to_vec();
        repeated.insert(1, (21, records[0].1.clone()));
        repeated.insert(3, (59, link(1, 1, 2, Some(44))));
        let found: Vec<_> = decrypt_chain(key(3), &repeated).unwrap().iter().map(Secret::version).collect();
        assert_eq!(found, [1, 44, 65], "a service that was opened again writes its record again");
        for (_, record) in records {
            assert_eq!(HistoricalSecret::from_json(&record.to_json().unwrap()).unwrap(), record);
        }
    }
}
