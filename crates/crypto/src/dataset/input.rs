//! The exact file that a grant offers to jobs.

use std::sync::Arc;

use serde_json::{Value, json};

use super::{DataVersion, GrantedFiles};

/// Extensions that say only how a file is compressed, so that the extension before them is needed too.
const COMPRESSIONS: [&str; 5] = ["gz", "bz2", "xz", "zst", "lz4"];

/// Maximum length of one extension, in bytes.
const MAX_EXTENSION_BYTES: usize = 15;

/// The file that an owner granted last. It restricts only the readers that request it, since the grant may also cover
/// other files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InputVersion {
    /// The digests of the encrypted file.
    pub version: Arc<DataVersion>,
    /// The result of [`format_of`] for the unencrypted file.
    pub format: String,
}

impl InputVersion {
    /// Returns the hex-encoded root digest, by which jobs refer to the file.
    pub fn root(&self) -> String {
        hex::encode(self.version.root())
    }

    /// Describes the file for a grant that covers `files`. The service reads `root`, `length` and `format`, so that it
    /// need not know how versions are computed.
    pub fn to_json(&self, files: &GrantedFiles) -> Value {
        let mut value = match files {
            // Such a grant lists the chunk digests already, and a secret has no room for a second copy.
            GrantedFiles::Only(version) | GrantedFiles::Parts(version) => json!({ "length": version.length() }),
            _ => self.version.to_json(),
        };
        if let Some(fields) = value.as_object_mut() {
            fields.insert("root".into(), self.root().into());
            fields.insert("format".into(), self.format.as_str().into());
        }
        value
    }

    /// Parses the result of [`Self::to_json`]. Returns `None` if the stated root does not belong to the chunk digests,
    /// because the parties would then have approved another file than the one that is read.
    pub fn from_json(value: &Value, files: &GrantedFiles) -> Option<Self> {
        let version = match files {
            GrantedFiles::Only(version) | GrantedFiles::Parts(version) => version.clone(),
            _ => Arc::new(DataVersion::from_json(value)?),
        };
        let format = value.get("format")?.as_str()?.to_owned();
        let input = Self { version, format };
        (value.get("root")?.as_str()? == input.root()).then_some(input)
    }
}

/// Returns a file name's extension in lower case and without the leading dot, such as `csv` for `visits.2025.CSV` and
/// `csv.gz` for `visits.csv.gz`. It is empty if the name has none.
pub fn format_of(name: &str) -> String {
    let name = name.to_ascii_lowercase();
    let Some((stem, last)) = split_extension(&name) else {
        return String::new();
    };
    match split_extension(stem).filter(|_| COMPRESSIONS.contains(&last)) {
        Some((_, inner)) => format!("{inner}.{last}"),
        None => last.to_owned(),
    }
}

fn split_extension(name: &str) -> Option<(&str, &str)> {
    name.rsplit_once('.').filter(|(stem, extension)| {
        !stem.is_empty()
            && extension.len() <= MAX_EXTENSION_BYTES
            && extension.bytes().all(|byte| byte.is_ascii_alphanumeric())
            && extension.bytes().any(|byte| byte.is_ascii_alphabetic())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dataset::DataLabel;

    #[test]
    fn format_is_the_last_extension_with_its_compression() {
        for (name, format) in [
            ("visits.2025.CSV", "csv"),
            ("visits.csv.gz", "csv.gz"),
            ("visits.2025.gz", "gz"),
            ("visits.2025", ""),
            ("visits", ""),
            (".profile", ""),
            ("visits.c/sv", ""),
            ("visits.", ""),
        ] {
            assert_eq!(format_of(name), format, "{name}");
        }
        let mut label = DataLabel::new("visits", 1);
        label.extension = Some("csv.gz".into());
        assert_eq!(DataLabel::from_bytes(&label.to_bytes()).unwrap().format(), "csv.gz");
        label.description = Some("d1".into());
        assert_eq!(label.format(), "tsv");
    }

    #[test]
    fn stated_root_must_belong_to_the_digests() {
        let version = |content: &[u8]| Arc::new(DataVersion::of(content, 3).unwrap());
        let input = InputVersion { version: version(b"abc"), format: "csv".into() };
        for files in [GrantedFiles::Any, GrantedFiles::Only(version(b"abc"))] {
            let mut value = input.to_json(&files);
            assert_eq!(value.get("digests").is_some(), files == GrantedFiles::Any);
            assert_eq!(InputVersion::from_json(&value, &files).as_ref(), Some(&input));
            let other = GrantedFiles::Only(version(b"abd"));
            assert_eq!(InputVersion::from_json(&value, &other), None);
            value["root"] = "0".repeat(64).into();
            assert_eq!(InputVersion::from_json(&value, &files), None);
        }
    }
}
