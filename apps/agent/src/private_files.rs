//! Helpers for files that only their owner can read.

use std::{
    fs::{self, DirBuilder, File, OpenOptions},
    io::{self, Read as _, Write as _},
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _},
    path::Path,
};

use crypto::Zeroizing;

/// Maximum number of bytes read from a file.
const MAX_BYTES: u64 = 1 << 20;

/// Creates a directory and its parents with mode 0700.
pub(crate) fn create_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Creates a file with mode 0600. Fails if the file already exists.
pub(crate) fn create_file(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(content)?;
    file.sync_all()
}

/// Reads a file, or returns `None` if it does not exist.
pub(crate) fn read_file(path: &Path) -> io::Result<Option<Zeroizing<Vec<u8>>>> {
    let file = match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        file => file?,
    };
    let mut bytes = Zeroizing::new(Vec::new());
    file.take(MAX_BYTES).read_to_end(&mut bytes)?;
    Ok(Some(bytes))
}

/// Removes a file if it exists.
pub(crate) fn remove_file(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Returns `true` if `path` is a regular file that belongs to the owner of `directory` and is inaccessible to other
/// users.
pub(crate) fn is_private(path: &Path, directory: &Path) -> io::Result<bool> {
    let file = fs::symlink_metadata(path)?;
    let owner = fs::metadata(directory)?.uid();
    Ok(file.is_file() && file.uid() == owner && file.mode() & 0o077 == 0)
}
