//! Binds a granted data key to specific versions of the encrypted data.
//!
//! A storage provider could swap two files encrypted with the same key, or roll a file back to an older version. To
//! prevent this, each file carries a [`DataLabel`] that only authorised data providers can write. The secret in which
//! an owner grants a key ([`DataGrant`]) can then pin the version, either to one exact file ([`DataVersion`]) or to all
//! files with a given name from a minimum version onwards.
//!
//! A grant is an age key file with one extra line. If the owner explicitly requests a version, the line is written so
//! that older cgs versions reject the grant. If the version is inferred from what the owner encrypted previously, the
//! line is written as a comment, which older cgs versions ignore.
//!
//! A table grant is also bound to a contract and a table description ([`GrantedFiles::Table`]), because an owner can
//! reuse a key and a table name across contracts.

mod input;
mod parts;
mod version;

use std::sync::Arc;

use serde_json::{Map, Value, json};

use crate::{
    CryptoError, Result, Zeroizing,
    age::{Identity, read_key_file},
};
pub use input::{InputVersion, format_of};
pub use parts::{FOLDER_MARKER, MAX_PARTS, Part, format_of_parts, read_index, write_index};
pub use version::{ChunkCache, DataVersion, ExchangedData, VersionHasher, VersionedFile};

/// The format of a table's file. A table is converted to tab-separated values before it is encrypted.
pub const TABLE_FORMAT: &str = "tsv";

/// Prefix of the key file line that specifies the granted version.
const GRANT_LINE_PREFIX: &str = "cgs-data: ";

/// Metadata stored in an encrypted file. It is readable only with the decryption key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataLabel {
    /// The encrypted file's name, without the `.age` extension.
    pub name: String,
    /// The file's version number. It is the encryption time in milliseconds since the Unix epoch, so it increases with
    /// each version.
    pub number: u64,
    /// For a table, the digest of the table description that was used to convert the rows.
    pub description: Option<String>,
    /// For a table, the contract it was encrypted for, if the owner specified one.
    pub contract: Option<String>,
    /// The extension of the unencrypted file, if `name` does not end with it.
    pub extension: Option<String>,
    /// For a table whose description was still unsigned, the digest by which queries pin that description.
    pub awaits: Option<String>,
}

impl DataLabel {
    /// Creates a label from a file name and a version number.
    pub fn new(name: impl Into<String>, number: u64) -> Self {
        Self { name: name.into(), number, description: None, contract: None, extension: None, awaits: None }
    }

    /// Serialises the label for storage in an encrypted file.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut label = Map::from_iter([("name".into(), json!(self.name)), ("number".into(), json!(self.number))]);
        for (member, text) in [
            ("description", &self.description),
            ("contract", &self.contract),
            ("extension", &self.extension),
            ("awaits", &self.awaits),
        ] {
            label.extend(text.as_ref().map(|text| (member.to_owned(), json!(text))));
        }
        Value::Object(label).to_string().into_bytes()
    }

    /// Parses a file's label, returning `None` if it is not a data label.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let value: Value = serde_json::from_slice(bytes).ok()?;
        Some(Self {
            name: value.get("name")?.as_str()?.to_owned(),
            number: value.get("number")?.as_u64()?,
            description: string_field(&value, "description"),
            contract: string_field(&value, "contract"),
            extension: string_field(&value, "extension"),
            awaits: string_field(&value, "awaits"),
        })
    }

    /// Returns the extension that describes the decrypted content, such as `csv.gz`. It is empty if it is unknown.
    pub fn format(&self) -> String {
        match (&self.description, &self.extension) {
            (Some(_), _) => TABLE_FORMAT.to_owned(),
            (None, Some(extension)) => format_of(&format!("file.{extension}")),
            (None, None) => format_of(&self.name),
        }
    }

    /// Returns whether the labelled file belongs to the dataset `name` (see [`is_file_of`]).
    pub fn is_of(&self, name: &str) -> bool {
        is_file_of(&self.name, name)
    }
}

/// Returns whether the file name `file`, given without its `.age` extension, belongs to the dataset `name`. For
/// example, `patients.tar` belongs to `patients`.
pub fn is_file_of(file: &str, name: &str) -> bool {
    let rest = file.strip_prefix(name);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// The files that a clean room can open with a granted key.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum GrantedFiles {
    /// Every file encrypted to the key.
    #[default]
    Any,
    /// Files with a given name and at least a given version number.
    Since {
        /// The file name and the minimum version number.
        first: DataLabel,
        /// Whether the data owner explicitly restricted the grant to this name and minimum version. If the restriction
        /// was only inferred, it applies only to files with this name, and older cgs versions ignore it.
        is_asked: bool,
    },
    /// Exactly one file, identified by its digests.
    Only(Arc<DataVersion>),
    /// Exactly one index, and the [parts](Part) that it lists.
    Parts(Arc<DataVersion>),
    /// The files of one table in one contract.
    Table(TableGrant),
}

/// Specifies which of a table's files a contract's clean rooms can open: the file that the owner granted, and any later
/// file encrypted for the same contract and table description.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableGrant {
    /// The table name that file labels must match.
    pub name: String,
    /// The granted file's version number, or [`Self::NO_FILE`] if the table was signed before any file was encrypted.
    pub since: u64,
    /// The contract for which the table was granted. Later versions of the contract inherit the grant unchanged.
    pub contract: String,
    /// Digest of the signed table description.
    pub description: String,
}

/// The reason why a [`TableGrant`] does not cover a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TableMismatch {
    /// The file belongs to a dataset with a different name.
    Name,
    /// The file was encrypted with a different table description.
    Description,
    /// The file was encrypted for another contract.
    Contract,
    /// The file is older than the granted file.
    Outdated,
    /// The file is not the granted file and does not specify a contract, so it may have been intended for another
    /// contract.
    NotGranted,
}

impl TableGrant {
    /// The value of `since` in a grant that specifies no file.
    pub const NO_FILE: u64 = 0;

    /// Checks that this grant covers the file with the given label.
    ///
    /// # Errors
    /// Returns the first mismatch found.
    pub fn check(&self, label: &DataLabel) -> std::result::Result<(), TableMismatch> {
        let differs = |found: &Option<String>, granted: &str| found.as_deref().is_some_and(|found| found != granted);
        let is_granted_file = label.number == self.since && self.since != Self::NO_FILE;
        if !label.is_of(&self.name) {
            Err(TableMismatch::Name)
        } else if differs(&label.description, &self.description) {
            Err(TableMismatch::Description)
        } else if differs(&label.contract, &self.contract) {
            Err(TableMismatch::Contract)
        } else if label.number < self.since {
            Err(TableMismatch::Outdated)
        } else if is_granted_file || (label.contract.is_some() && label.description.is_some()) {
            Ok(())
        } else {
            Err(TableMismatch::NotGranted)
        }
    }
}

/// The secret that a data owner stores for clean rooms: decryption keys, and the files they may be used for.
#[derive(Debug)]
pub struct DataGrant {
    /// The age private keys.
    pub keys: Vec<Identity>,
    /// The files that the grant covers.
    pub files: GrantedFiles,
}

impl DataGrant {
    /// Returns the contents of `key_file` with a line added that specifies the granted files.
    pub fn write(key_file: &str, files: &GrantedFiles) -> Zeroizing<String> {
        let line = match files {
            GrantedFiles::Any => return Zeroizing::new(key_file.to_owned()),
            GrantedFiles::Since { first, is_asked } => {
                let mark = if *is_asked { "" } else { "# " };
                let DataLabel { name, number, .. } = first;
                format!("{mark}{GRANT_LINE_PREFIX}{}", json!({ "name": name, "since": number }))
            }
            GrantedFiles::Only(version) => format!("{GRANT_LINE_PREFIX}{}", version.to_json()),
            // Older sidecars reject this line, and so never serve the index as if it were the data.
            GrantedFiles::Parts(index) => format!("{GRANT_LINE_PREFIX}{}", json!({ "parts": index.to_json() })),
            // Older sidecars ignore the `contract` and `description` fields of a table grant, but still check its name
            // and version number.
            GrantedFiles::Table(table) => {
                let value = json!({
                    "name": table.name, "since": table.since, "contract": table.contract, "description": table.description,
                });
                format!("{GRANT_LINE_PREFIX}{value}")
            }
        };
        let end = if key_file.ends_with('\n') { "" } else { "\n" };
        Zeroizing::new(format!("{key_file}{end}{line}\n"))
    }

    /// Parses a granted key file, which may or may not restrict the files it covers.
    ///
    /// # Errors
    /// Returns [`CryptoError::Key`] if [`read_key_file`] fails or the version line has an unsupported format.
    pub fn read(text: &str) -> Result<Self> {
        let mut files = GrantedFiles::Any;
        let mut keys = Zeroizing::new(String::with_capacity(text.len()));
        for line in text.lines() {
            let asked = line.strip_prefix(GRANT_LINE_PREFIX);
            let noted = line.strip_prefix("# ").and_then(|line| line.strip_prefix(GRANT_LINE_PREFIX));
            match (asked, noted) {
                (Some(value), _) => files = parse_granted_files(value, true).ok_or_else(unsupported_grant_error)?,
                (_, Some(value)) => files = parse_granted_files(value, false).unwrap_or_default(),
                _ => {
                    keys.push_str(line);
                    keys.push('\n');
                }
            }
        }
        Ok(Self { keys: read_key_file(&keys)?, files })
    }
}

fn unsupported_grant_error() -> CryptoError {
    CryptoError::key(
        "granted key",
        "the grant identifies its data version in a format that this cgs version does not support",
    )
}

fn parse_granted_files(value: &str, is_asked: bool) -> Option<GrantedFiles> {
    let value: Value = serde_json::from_str(value).ok()?;
    if let Some(version) = DataVersion::from_json(&value) {
        return Some(GrantedFiles::Only(Arc::new(version)));
    }
    if let Some(index) = value.get("parts") {
        return Some(GrantedFiles::Parts(Arc::new(DataVersion::from_json(index)?)));
    }
    let first = DataLabel::new(value.get("name")?.as_str()?, value.get("since")?.as_u64()?);
    if value.get("contract").is_none() {
        return Some(GrantedFiles::Since { first, is_asked });
    }
    Some(GrantedFiles::Table(TableGrant {
        name: first.name,
        since: first.number,
        contract: string_field(&value, "contract")?,
        description: string_field(&value, "description")?,
    }))
}

fn string_field(value: &Value, member: &str) -> Option<String> {
    value.get(member)?.as_str().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grant_round_trips_key_and_granted_files() {
        let key = Identity::generate().unwrap();
        let file = key.to_key_file().unwrap();
        let since = |is_asked| GrantedFiles::Since { first: DataLabel::new("patients.tar", 17), is_asked };
        let only = GrantedFiles::Only(Arc::new(DataVersion::of(&b"abc"[..], 3).unwrap()));
        for (files, is_read_by_earlier_releases) in [
            (GrantedFiles::Any, true),
            (since(false), true),
            (since(true), false),
            (only, false),
            (GrantedFiles::Table(table_grant(17)), false),
        ] {
            let text = DataGrant::write(&file, &files);
            let grant = DataGrant::read(&text).unwrap();
            assert_eq!(grant.keys[0].recipient(), key.recipient());
            assert_eq!(grant.files, files);
            assert_eq!(read_key_file(&text).is_ok(), is_read_by_earlier_releases, "{files:?}");
        }
        assert!(DataGrant::read(&format!("{}cgs-data: {{\"room\": 1}}\n", *file)).is_err());
        assert!(DataGrant::read(&format!("{}# cgs-data: {{\"room\": 1}}\n", *file)).is_ok());
    }

    fn table_grant(since: u64) -> TableGrant {
        TableGrant { name: "patients".into(), since, contract: "study".into(), description: "d1".into() }
    }

    #[test]
    fn table_grant_covers_granted_and_later_files_for_its_contract() {
        use TableMismatch::{Contract, Description, Name, NotGranted, Outdated};
        for (since, name, number, description, contract, expected) in [
            (10, "patients", 10, Some("d1"), None, Ok(())),
            (10, "patients.tsv", 10, None, None, Ok(())),
            (10, "patients", 11, Some("d1"), Some("study"), Ok(())),
            (10, "patients", 11, Some("d1"), None, Err(NotGranted)),
            (10, "patients", 11, None, None, Err(NotGranted)),
            (10, "patients", 11, Some("d1"), Some("other"), Err(Contract)),
            (10, "patients", 11, Some("d2"), Some("study"), Err(Description)),
            (10, "controls", 11, Some("d1"), Some("study"), Err(Name)),
            (10, "patients", 9, Some("d1"), Some("study"), Err(Outdated)),
            (0, "patients", 9, Some("d1"), Some("study"), Ok(())),
            (0, "patients", 0, Some("d1"), None, Err(NotGranted)),
        ] {
            let label = DataLabel {
                description: description.map(str::to_owned),
                contract: contract.map(str::to_owned),
                ..DataLabel::new(name, number)
            };
            let stored = DataLabel::from_bytes(&label.to_bytes()).unwrap();
            assert_eq!(table_grant(since).check(&stored), expected, "{label:?}");
        }
    }

    #[test]
    fn label_matches_dataset_by_file_name() {
        let found = DataLabel::from_bytes(&DataLabel::new("patients.tar", 5).to_bytes()).unwrap();
        assert_eq!(found, DataLabel::new("patients.tar", 5));
        assert!(found.is_of("patients") && found.is_of("patients.tar"));
        assert!(!found.is_of("patient") && !found.is_of("tar") && !found.is_of("patients.tar.gz"));
        assert_eq!(DataLabel::from_bytes(b"{}"), None);
    }
}
