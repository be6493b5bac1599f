//! Records who has held an owner's own key, and the options of its grants (D93).
//!
//! The record is a small file next to the key and contains no secrets.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    path::{Path, PathBuf},
};

use crypto::age::Identity;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

use crate::{
    error::{Result, TaskError},
    new_file,
};

/// Where the grants of a key have put it.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct KeyRecord {
    /// The grants that cgs 0.4 and earlier recorded. Without fingerprints, they show that the service has held the key.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    granted: BTreeMap<String, Value>,
    /// The fingerprints of the keys that were stored in the service. A key file can be replaced while its record stays.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    in_service: BTreeSet<String>,
    /// The fingerprints of the keys that were granted through a key service.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    in_key_service: BTreeSet<String>,
    /// The key service and storage of the most recent grant for each contract and data name. The values stay unparsed
    /// here, so that a kind of service from a later cgs version does not make the whole record unreadable.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    services: BTreeMap<String, Value>,
}

impl KeyRecord {
    /// Loads the record for a key file, or returns an empty record if there is none.
    pub fn load(key: &Path) -> Self {
        let text = std::fs::read_to_string(record_path(key)).unwrap_or_default();
        serde_json::from_str(&text).unwrap_or_default()
    }

    /// Applies `change` to a key's record and saves it. Does nothing if the key is not a regular file (for example, a
    /// pipe).
    pub fn update(key: &Path, change: impl FnOnce(&mut Self)) -> Result {
        if !key.is_file() {
            return Ok(());
        }
        // Lock the key file to serialise concurrent commands. Errors are ignored because some network file systems do
        // not support locks.
        let opened = File::open(key).map_err(TaskError::file(key))?;
        let _ = opened.lock();
        let mut record = Self::load(key);
        change(&mut record);
        let text = serde_json::to_string_pretty(&record).map_err(std::io::Error::from)?;
        new_file::replace(&record_path(key), text.as_bytes())
    }

    /// Returns whether one of `keys` has been stored in the service.
    pub fn was_in_service(&self, keys: &[Identity]) -> bool {
        // Older cgs versions record no fingerprints, and always store the key in the service.
        let is_legacy = self.in_service.is_empty() && self.in_key_service.is_empty();
        (is_legacy && !self.granted.is_empty()) || !self.in_service.is_disjoint(&fingerprints(keys))
    }

    /// Returns whether one of `keys` has been granted through a key service.
    pub fn was_in_key_service(&self, keys: &[Identity]) -> bool {
        !self.in_key_service.is_disjoint(&fingerprints(keys))
    }

    /// Records that `keys` were granted, either wrapped by a key service or stored in the service.
    pub fn set_custody(&mut self, keys: &[Identity], is_wrapped: bool) {
        let holders = if is_wrapped { &mut self.in_key_service } else { &mut self.in_service };
        holders.extend(fingerprints(keys));
    }

    /// Returns the key service and storage of the most recent grant to `contract` under `name`.
    pub fn services(&self, contract: &str, name: &str) -> Option<&Value> {
        self.services.get(&grant_id(contract, name))
    }

    pub fn set_services(&mut self, contract: &str, name: &str, services: Value) {
        self.services.insert(grant_id(contract, name), services);
    }
}

/// Returns the version number for a file that is encrypted now.
pub fn version_now() -> u64 {
    u64::try_from(OffsetDateTime::now_utc().unix_timestamp_nanos() / 1_000_000).unwrap_or_default()
}

/// Formats a file label's version number, which is its encryption time, as a UTC timestamp.
pub fn file_time(number: u64) -> String {
    let time = OffsetDateTime::from_unix_timestamp_nanos(i128::from(number) * 1_000_000).ok();
    time.and_then(|time| time.format(&Rfc3339).ok()).unwrap_or_else(|| number.to_string())
}

/// Identifies keys by the digests of their public keys.
pub fn fingerprints(keys: &[Identity]) -> BTreeSet<String> {
    let fingerprint = |key: &Identity| crypto::sha256_hex(key.recipient().to_string());
    keys.iter().map(fingerprint).collect()
}

pub fn grant_id(contract: &str, name: &str) -> String {
    format!("{contract}/{name}")
}

/// Returns the path of a key's record, for example `data.key.versions` for `data.key`.
fn record_path(key: &Path) -> PathBuf {
    let mut name = key.as_os_str().to_owned();
    name.push(".versions");
    name.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_time_is_utc_with_milliseconds() {
        assert_eq!(file_time(1_760_000_000_123), "2025-10-09T08:53:20.123Z");
    }

    #[test]
    fn grant_without_fingerprints_shows_that_the_service_has_held_the_key() {
        let text = r#"{"encrypted": {"patients": 7}, "granted": {"study/patients": {"name": "patients", "since": 7, "is_asked": false}}}"#;
        let record: KeyRecord = serde_json::from_str(text).unwrap();
        assert!(record.was_in_service(&[Identity::generate().unwrap()]));
    }

    #[test]
    fn concurrent_updates_are_all_kept() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("data.key");
        std::fs::write(&file, "").unwrap();
        let keys = [true, false, true, false].map(|is_wrapped| ([Identity::generate().unwrap()], is_wrapped));
        std::thread::scope(|threads| {
            for (key, is_wrapped) in &keys {
                let file = &file;
                threads.spawn(move || KeyRecord::update(file, |record| record.set_custody(key, *is_wrapped)).unwrap());
            }
        });
        let record = KeyRecord::load(&file);
        for (key, is_wrapped) in &keys {
            assert_eq!((record.was_in_key_service(key), record.was_in_service(key)), (*is_wrapped, !is_wrapped));
        }
    }
}
