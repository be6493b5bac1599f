//! File helpers that include the path in every error and replace files atomically.

use std::{
    fs::{self, File, OpenOptions},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::Path,
};

use serde::de::DeserializeOwned;
use strict_input::text::Access;

use crate::{ClientError, Result};

/// Maximum size of a file to read, in bytes. Far larger than any expected file.
const MAX_FILE_BYTES: u64 = 8 << 20;

/// Returns a closure that wraps an I/O error together with the file's path.
pub fn io_error(path: &Path) -> impl Fn(std::io::Error) -> ClientError {
    move |source| ClientError::File { path: path.to_path_buf(), source }
}

/// Reads a file as text, in any encoding that [`strict_input::text`] supports.
pub fn read_text(path: &Path) -> Result<String> {
    File::open(path).and_then(|file| strict_input::text::read(file, MAX_FILE_BYTES)).map_err(io_error(path))
}

/// Reads and deserialises a JSON file. `what` describes the expected content in errors.
pub fn read_json<T: DeserializeOwned>(path: &Path, what: &'static str) -> Result<T> {
    parse_json(path, File::open(path).map_err(io_error(path))?, what)
}

/// Like [`read_json`], for a file that is already open.
pub fn parse_json<T: DeserializeOwned>(path: &Path, file: File, what: &'static str) -> Result<T> {
    let content =
        |why: serde_json::Error| ClientError::Content { path: path.to_path_buf(), what, why: why.to_string() };
    serde_json::from_str(&strict_input::text::read(file, MAX_FILE_BYTES).map_err(io_error(path))?).map_err(content)
}

/// Reads a JSON file, returning `None` if it does not exist.
pub fn read_optional_json<T: DeserializeOwned>(path: &Path, what: &'static str) -> Result<Option<T>> {
    match read_json(path, what) {
        Err(ClientError::File { source, .. }) if source.kind() == std::io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Removes a file if it exists.
pub fn remove(path: &Path) -> Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(io_error(path)(error)),
        _ => Ok(()),
    }
}

/// Creates a directory and any missing parents with mode 0700.
pub fn create_private_directory(path: &Path) -> Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(io_error(path))
}

/// Replaces a file atomically and durably, so that it has either the old or the new content after a power failure. The
/// file is readable only by its owner.
pub fn replace(path: &Path, content: &[u8]) -> Result<()> {
    strict_input::text::replace(path, content, Access::Owner).map_err(io_error(path))
}

/// Blocks until it acquires an exclusive lock on a file, creating the file if necessary. Dropping the returned file
/// releases the lock.
pub fn lock(path: &Path) -> Result<File> {
    let file = open_lock(path)?;
    file.lock().map_err(io_error(path))?;
    Ok(file)
}

/// Opens or creates a lock file, without locking it.
pub fn open_lock(path: &Path) -> Result<File> {
    OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(path).map_err(io_error(path))
}
