//! Tracks which files were encrypted with a key and which were granted, so that `cgs data grant` can select the version
//! automatically.
//!
//! The record is a small file next to the key and contains no secrets. Without it, the owner must specify a table's
//! file, and a grant for other data is not restricted to a version.

mod inputs;
mod recorded_input;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    path::{Path, PathBuf},
};

use crypto::{
    age::Identity,
    dataset::{DataLabel, GrantedFiles, InputVersion, TableGrant},
};
use itertools::Itertools;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use time::{OffsetDateTime, format_description::well_known::Rfc3339};
use toolkit::{
    error::{CliError, Result},
    new_file,
};

use recorded_input::RecordedInput;

/// Maximum number of file names in a record. Beyond this, the least recently encrypted name is dropped.
const MAX_NAMES: usize = 10_000;

/// The file versions that were encrypted with a key and granted to contracts.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct KeyRecord {
    /// The newest version number for each file name, excluding the `.age` suffix.
    #[serde(default)]
    encrypted: BTreeMap<String, u64>,
    /// The most recent grant for each contract and data name.
    #[serde(default)]
    granted: BTreeMap<String, RecordedGrant>,
    /// The newest file for each combination of table name, description and contract, ordered oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    tables: Vec<TableFile>,
    /// The exact versions of recently encrypted or granted files, ordered oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    inputs: Vec<RecordedInput>,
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
    /// The grants that [`Self::inherit`] has set aside.
    #[serde(skip)]
    inherited: Vec<(GrantedFiles, Option<InputVersion>)>,
}

#[derive(Debug, Serialize, Deserialize)]
struct TableFile {
    name: String,
    number: u64,
    description: String,
    contract: Option<String>,
}

/// The file that a table grant applies to if the owner does not specify a file.
#[derive(Debug, PartialEq, Eq)]
pub enum DefaultFile {
    /// The file with this version number.
    Number(u64),
    /// There is no default, because the table's newest file was granted to the contract with this ID and may not be
    /// intended for the current contract.
    GrantedTo(String),
    /// There is no default, because the table's newest file specifies no contract. It could equally be meant for the
    /// contract with this ID, which also has the table.
    SharedWith(String),
    /// The key record has no file that matches the table.
    Unknown,
}

/// The details needed to reconstruct a previous grant.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct RecordedGrant {
    name: String,
    since: u64,
    is_asked: bool,
    /// The digest of the table description, if the grant is for a table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    description: Option<String>,
    /// The root digest of the file that the grant offers to jobs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    input: Option<String>,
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
        let opened = File::open(key).map_err(CliError::file(key))?;
        let _ = opened.lock();
        let mut record = Self::load(key);
        change(&mut record);
        let text = serde_json::to_string_pretty(&record).map_err(std::io::Error::from)?;
        new_file::replace(&record_path(key), text.as_bytes())
    }

    /// Records a newly encrypted file version.
    pub fn add(&mut self, label: &DataLabel) {
        let newest = self.encrypted.entry(label.name.clone()).or_default();
        *newest = label.number.max(*newest);
        if self.encrypted.len() > MAX_NAMES {
            let oldest = self.encrypted.iter().min_by_key(|(_, number)| **number);
            let oldest = oldest.map(|(name, _)| name.clone());
            oldest.and_then(|oldest| self.encrypted.remove(&oldest));
        }
        let Some(description) = label.description.clone() else {
            return;
        };
        self.tables.retain(|file| {
            (&file.name, &file.description, &file.contract) != (&label.name, &description, &label.contract)
        });
        self.tables.push(TableFile {
            name: label.name.clone(),
            number: label.number,
            description,
            contract: label.contract.clone(),
        });
        if self.tables.len() > MAX_NAMES {
            self.tables.remove(0);
        }
    }

    /// Sets aside the grants of `name` to replaced contracts, which have ended and so do not compete for its files.
    pub fn inherit(&mut self, replaced: &[String], name: &str) {
        for contract in replaced {
            let input = self.granted_input(contract, name);
            self.inherited.extend(self.granted(contract, name).map(|files| (files, input)));
            self.granted.remove(&grant_id(contract, name));
        }
    }

    /// Returns the grants that the contract may have inherited from the contracts that it replaced.
    pub fn inherited(&self) -> &[(GrantedFiles, Option<InputVersion>)] {
        &self.inherited
    }

    /// Returns the names of the encrypted files, newest first.
    pub fn names(&self) -> Vec<&str> {
        self.encrypted
            .iter()
            .sorted_by_key(|(_, number)| std::cmp::Reverse(**number))
            .map(|(name, _)| name.as_str())
            .collect()
    }

    /// Returns the label of the newest file encrypted for the data called `name`.
    pub fn newest(&self, name: &str) -> Option<DataLabel> {
        let labels = self.encrypted.iter().map(|(name, number)| DataLabel::new(name, *number));
        labels.filter(|label| label.is_of(name)).max_by_key(|label| label.number)
    }

    /// Returns `label` with a version number above all previous versions, even if the clock was set back.
    pub fn next_label(&self, label: DataLabel) -> DataLabel {
        let after = self.newest(&label.name).map_or(0, |newest| newest.number.saturating_add(1));
        DataLabel { number: label.number.max(after), ..label }
    }

    /// Returns the default file for granting a table to a contract, which is never older than the previously granted
    /// file.
    ///
    /// If another contract also has the table, a new file that specifies no contract is the default only when the table
    /// is first signed.
    pub fn default_file(&self, contract: &str, name: &str, description: &str, is_signing: bool) -> DefaultFile {
        let named = || self.tables.iter().filter(|file| file.name == name);
        // A file encrypted without `--table`, or by an older version of cgs, has no entry in `tables`.
        let plain = self.newest(name).map(|label| label.number);
        let plain = plain.filter(|number| named().all(|file| file.number < *number));
        let described = || named().filter(|file| file.description == description);
        let newest = described().max_by_key(|file| file.number);
        let unbound = plain.or(newest.filter(|file| file.contract.is_none()).map(|file| file.number));
        let bound = described().find(|file| file.contract.as_deref() == Some(contract));
        let granted = self.granted.get(&grant_id(contract, name));
        let number = unbound.or(bound.map(|file| file.number));
        let number = number.filter(|number| granted.is_none_or(|granted| granted.since <= *number));
        let is_described = |granted: &&RecordedGrant| granted.description.as_deref() == Some(description);
        let present = granted.filter(is_described).map(|granted| granted.since);
        let present = present.filter(|since| *since != TableGrant::NO_FILE);
        let Some(number) = number.or(present) else {
            return DefaultFile::Unknown;
        };
        if present == Some(number) {
            return DefaultFile::Number(number);
        }
        let others = || self.grants_of(name).filter(|(other, _)| *other != contract);
        if let Some((other, _)) = others().find(|(_, granted)| granted.since == number) {
            return DefaultFile::GrantedTo(other.to_owned());
        }
        let is_refresh = granted.map_or(!is_signing, |granted| granted.since != number);
        match others().next() {
            Some((other, _)) if is_refresh && unbound == Some(number) => DefaultFile::SharedWith(other.to_owned()),
            _ => DefaultFile::Number(number),
        }
    }

    /// Returns the contracts for which the table was signed without a file, and for which no file has been encrypted
    /// since.
    pub fn awaiting_file(&self, name: &str, description: &str) -> Vec<&str> {
        let has_file = |contract: &str| {
            let mut files = self.tables.iter();
            files.any(|file| {
                file.name == name && file.description == description && file.contract.as_deref() == Some(contract)
            })
        };
        let awaiting = self.grants_of(name).filter(|(contract, granted)| {
            granted.since == TableGrant::NO_FILE
                && granted.description.as_deref() == Some(description)
                && !has_file(contract)
        });
        awaiting.map(|(contract, _)| contract).collect()
    }

    /// Returns the contracts to which the data called `name` was granted.
    pub fn contracts(&self, name: &str) -> Vec<&str> {
        self.grants_of(name).map(|(contract, _)| contract).collect()
    }

    fn grants_of(&self, name: &str) -> impl Iterator<Item = (&str, &RecordedGrant)> {
        let end = grant_id("", name);
        let grants = self.granted.iter();
        grants.filter_map(move |(id, granted)| Some((id.strip_suffix(end.as_str())?, granted)))
    }

    /// Returns the files most recently granted to `contract` under `name`.
    pub fn granted(&self, contract: &str, name: &str) -> Option<GrantedFiles> {
        let granted = self.granted.get(&grant_id(contract, name))?;
        Some(match &granted.description {
            Some(description) => GrantedFiles::Table(TableGrant {
                name: granted.name.clone(),
                since: granted.since,
                contract: contract.to_owned(),
                description: description.clone(),
            }),
            None => {
                GrantedFiles::Since { first: DataLabel::new(&granted.name, granted.since), is_asked: granted.is_asked }
            }
        })
    }

    /// Returns whether one of `keys` has been stored in the service.
    pub fn was_in_service(&self, keys: &[Identity]) -> bool {
        // Older cgs versions record no fingerprints, and always store the key in the service.
        let is_legacy = self.in_service.is_empty() && self.in_key_service.is_empty();
        (is_legacy && !(self.granted.is_empty() && self.inherited.is_empty()))
            || !self.in_service.is_disjoint(&fingerprints(keys))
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

    /// Records a grant, replacing any previous grant for the same contract and name.
    pub fn set_granted(&mut self, contract: &str, name: &str, files: &GrantedFiles) {
        let id = grant_id(contract, name);
        let (name, since, is_asked, description) = match files {
            GrantedFiles::Since { first, is_asked } => (&first.name, first.number, *is_asked, None),
            GrantedFiles::Table(table) => (&table.name, table.since, true, Some(table.description.clone())),
            _ => {
                self.granted.remove(&id);
                return;
            }
        };
        self.granted.insert(id, RecordedGrant { name: name.clone(), since, is_asked, description, input: None });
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

    fn encrypt(record: &mut KeyRecord, number: u64, description: &str, contract: Option<&str>) {
        record.add(&DataLabel {
            description: Some(description.to_owned()),
            contract: contract.map(str::to_owned),
            ..DataLabel::new("patients", number)
        });
    }

    fn grant(record: &mut KeyRecord, contract: &str, since: u64) {
        let files = GrantedFiles::Table(TableGrant {
            name: "patients".into(),
            since,
            contract: contract.into(),
            description: "d1".into(),
        });
        record.set_granted(contract, "patients", &files);
        assert_eq!(record.granted(contract, "patients"), Some(files));
    }

    #[test]
    fn default_file_excludes_other_contracts_and_descriptions() {
        use DefaultFile::{GrantedTo, Number, Unknown};
        let default = |record: &KeyRecord, contract| record.default_file(contract, "patients", "d1", true);
        let mut record = KeyRecord::default();
        encrypt(&mut record, 1, "d2", None);
        assert_eq!(default(&record, "study"), Unknown);
        encrypt(&mut record, 2, "d1", None);
        assert_eq!(default(&record, "study"), Number(2));
        grant(&mut record, "study", 2);
        assert_eq!(default(&record, "other"), GrantedTo("study".into()));
        encrypt(&mut record, 3, "d1", Some("study"));
        assert_eq!((default(&record, "study"), default(&record, "other")), (Number(3), Unknown));
        // Simulate granting a newer file that was encrypted on another machine.
        grant(&mut record, "study", 9);
        assert_eq!(default(&record, "study"), Number(9));
    }

    #[test]
    fn refresh_has_no_default_file_if_two_contracts_share_table() {
        use DefaultFile::{Number, SharedWith};
        let signing = |record: &KeyRecord, contract| record.default_file(contract, "patients", "d1", true);
        let granting = |record: &KeyRecord, contract| record.default_file(contract, "patients", "d1", false);
        let mut record = KeyRecord::default();
        grant(&mut record, "study", 1);
        encrypt(&mut record, 2, "d1", None);
        assert_eq!((granting(&record, "study"), signing(&record, "other")), (Number(2), Number(2)));
        // The table for contract `other` was signed on another machine.
        assert_eq!(granting(&record, "other"), SharedWith("study".into()));
        grant(&mut record, "other", 2);
        assert_eq!(granting(&record, "other"), Number(2));
        encrypt(&mut record, 3, "d1", None);
        assert_eq!(granting(&record, "study"), SharedWith("other".into()));
        assert_eq!(signing(&record, "study"), SharedWith("other".into()));
        assert_eq!(granting(&record, "other"), SharedWith("study".into()));
        encrypt(&mut record, 4, "d1", Some("study"));
        encrypt(&mut record, 5, "d1", Some("other"));
        assert_eq!((granting(&record, "study"), granting(&record, "other")), (Number(4), Number(5)));
        record.add(&DataLabel::new("patients", 6));
        assert_eq!(granting(&record, "study"), SharedWith("other".into()));
    }

    #[test]
    fn file_time_is_utc_with_milliseconds() {
        assert_eq!(file_time(1_760_000_000_123), "2025-10-09T08:53:20.123Z");
    }

    #[test]
    fn legacy_record_provides_default_file() {
        let text = r#"{"encrypted": {"patients": 7}, "granted": {"study/patients": {"name": "patients", "since": 7, "is_asked": false}}}"#;
        let record: KeyRecord = serde_json::from_str(text).unwrap();
        assert!(record.was_in_service(&[Identity::generate().unwrap()]));
        assert_eq!(record.default_file("study", "patients", "d1", false), DefaultFile::Number(7));
    }

    #[test]
    fn table_signed_without_file_awaits_first_file() {
        let mut record = KeyRecord::default();
        grant(&mut record, "study", TableGrant::NO_FILE);
        assert_eq!(record.awaiting_file("patients", "d1"), ["study"]);
        assert!(record.awaiting_file("patients", "d2").is_empty());
        encrypt(&mut record, 1, "d1", Some("study"));
        assert!(record.awaiting_file("patients", "d1").is_empty());
    }

    #[test]
    fn record_returns_newest_version_of_name() {
        let folder = tempfile::tempdir().unwrap();
        let key = folder.path().join("data.key");
        std::fs::write(&key, "").unwrap();
        assert!(KeyRecord::load(&key).newest("adults").is_none());
        let versions = [("adults.csv", 5), ("adults.csv", 7), ("adults.parquet", 6), ("children", 9)];
        std::thread::scope(|threads| {
            for (name, number) in versions {
                let key = &key;
                threads
                    .spawn(move || KeyRecord::update(key, |record| record.add(&DataLabel::new(name, number))).unwrap());
            }
        });
        let files = GrantedFiles::Since { first: DataLabel::new("adults", 7), is_asked: true };
        KeyRecord::update(&key, |record| record.set_granted("trial", "adults", &files)).unwrap();
        let mut record = KeyRecord::load(&key);
        assert_eq!(record.newest("adults"), Some(DataLabel::new("adults.csv", 7)));
        assert_eq!(record.granted("trial", "adults"), Some(files));
        let next = |number: u64| record.next_label(DataLabel::new("adults.csv", number)).number;
        assert_eq!((next(4), next(99)), (8, 99));
        record.set_granted("trial", "adults", &GrantedFiles::Any);
        assert_eq!(record.granted("trial", "adults"), None);
    }
}
