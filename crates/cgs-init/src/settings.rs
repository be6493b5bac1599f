//! Reads settings files, which the host may have written.

use std::{
    fs::{self, File},
    io::ErrorKind,
    path::Path,
};

use serde::de::DeserializeOwned;

use crate::error::{InitError, Result};

/// Maximum size of a settings file. Values are passed as arguments, and Linux limits each argument to 128 KiB.
const MAX_FILE_BYTES: u64 = 64 << 10;

/// Reads a text file, and converts it with `parse`. Returns `None` if the file does not exist.
pub(crate) fn optional<T>(
    file: &Path,
    parse: impl FnOnce(&str) -> std::result::Result<T, String>,
) -> Result<Option<T>> {
    let text = match fs::symlink_metadata(file) {
        Err(why) if why.kind() == ErrorKind::NotFound => return Ok(None),
        // Opening a pipe would block forever.
        Ok(found) if !found.is_file() => Err("expected a regular file".to_owned()),
        _ => File::open(file)
            .and_then(|opened| strict_input::text::read(opened, MAX_FILE_BYTES))
            .map_err(|why| why.to_string()),
    };
    text.and_then(|text| parse(&text)).map(Some).map_err(|why| InitError::File { file: file.to_owned(), why })
}

/// Like [`optional`], but fails if the file does not exist.
pub(crate) fn required<T>(file: &Path, parse: impl FnOnce(&str) -> std::result::Result<T, String>) -> Result<T> {
    optional(file, parse)?.ok_or_else(|| InitError::File {
        file: file.to_owned(),
        why: "the file is required, but does not exist".into(),
    })
}

/// Parses a JSON object without duplicate keys. An error about a value starts with the name of its setting.
pub(crate) fn json<T: DeserializeOwned>(text: &str) -> std::result::Result<T, String> {
    let value = strict_input::json::from_unique_json(text.as_bytes()).map_err(|why| format!("invalid JSON: {why}"))?;
    if !value.is_object() {
        return Err("expected a JSON object".into());
    }
    serde_path_to_error::deserialize(value).map_err(|why| why.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_small_regular_files_are_read() {
        let directory = tempfile::tempdir().unwrap();
        let [small, large, link, absent] = ["small", "large", "link", "absent"].map(|name| directory.path().join(name));
        fs::write(&small, "{}").unwrap();
        fs::write(&large, " ".repeat((64 << 10) + 1)).unwrap();
        std::os::unix::fs::symlink(&small, &link).unwrap();
        let length = |file: &Path| optional(file, |text| Ok(text.len())).map_err(|why| why.to_string());
        assert_eq!(length(&small), Ok(Some(2)));
        assert_eq!(length(&absent), Ok(None));
        assert!(length(&large).unwrap_err().contains("larger than 65536 bytes"));
        assert!(length(&link).unwrap_err().ends_with("link: expected a regular file"));
    }
}
