//! The owner's unencrypted data, and the checks that it is what the owner meant.

use std::{
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

use crate::{
    data::folder::Folder,
    error::{Result, TaskError, argument},
};

const MAX_NAME_BYTES: usize = 64;

/// The unencrypted data.
pub enum Source {
    File(File, PathBuf),
    /// A folder, whose files become the parts of the data set.
    Folder(Folder),
    /// The content of a file with this name.
    Stream(Box<dyn Read + Send + Sync>, String),
}

impl Source {
    /// Opens a file or scans a folder, and refuses what cannot have been meant as data.
    pub fn open(path: &Path, follows_links: bool) -> Result<Self> {
        if path.is_dir() {
            return Folder::new(path, follows_links).map(Self::Folder);
        }
        let file = File::open(path).map_err(TaskError::file(path))?;
        if path.is_file() {
            check_content(File::open(path).map_err(TaskError::file(path))?, &path.display().to_string())?;
        }
        Ok(Self::File(file, path.to_owned()))
    }

    pub fn file_name(&self) -> String {
        match self {
            Self::File(_, path) => path.file_name().unwrap_or_default().to_string_lossy().into_owned(),
            Self::Folder(folder) => folder.name(),
            Self::Stream(_, name) => name.clone(),
        }
    }
}

/// Returns the name of a data set, which by default is the file's name without its extensions. If that has other
/// characters than a name can have, a name is derived from its words.
pub fn data_name(file_name: &str, given: Option<&str>) -> Result<String> {
    let name = given.or(file_name.split('.').next()).unwrap_or_default();
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    if is_plain && (1..=MAX_NAME_BYTES).contains(&name.len()) {
        return Ok(name.to_owned());
    }
    if given.is_none() && name.chars().any(char::is_alphanumeric) {
        return Ok(tabular::name_for_file(file_name));
    }
    Err(argument!(
        "{name:?} cannot be a data set's name. Choose a name of 1 to {MAX_NAME_BYTES} ASCII letters, digits, hyphens or \
         underscores"
    ))
}

/// Refuses a file that is empty, already encrypted or a private key.
pub fn check_content(file: impl Read, name: &str) -> Result {
    let mut start = crypto::Zeroizing::new(Vec::new());
    file.take(8 << 10).read_to_end(&mut start).map_err(TaskError::file(name))?;
    let problem = if start.is_empty() {
        "is empty"
    } else if start.starts_with(b"age-encryption.org/") {
        "is already encrypted"
    } else if crypto::ExposedKey::find(&start).is_some() {
        "contains a private key"
    } else {
        return Ok(());
    };
    Err(argument!("{name} {problem}. Provide only files with your unencrypted data"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordinary_file_name_yields_a_data_name() {
        for (file, expected) in [
            ("My-claims.v2.csv", "My-claims"),
            ("Claims 2026 (final).xlsx", "claims_2026_final"),
            ("2026 Zürich.csv.gz", "table_2026_zurich"),
        ] {
            assert_eq!(data_name(file, None).unwrap(), expected);
        }
        assert!(data_name("claims.csv", Some("my claims")).is_err() && data_name(".env", None).is_err());
    }
}
