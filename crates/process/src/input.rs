//! Input files of commands.

pub mod key_files;

use std::{
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
};

use rustix::fs::statfs;

/// The reason why an input file cannot be used.
#[derive(Debug)]
pub enum InputError {
    /// The file could not be read.
    File { path: PathBuf, source: io::Error },
    /// The file has the wrong content, as the message explains.
    Invalid(String),
}

type Result<T> = std::result::Result<T, InputError>;

/// Maximum size of an input file, in bytes. The service accepts request bodies of up to 1 MB.
const MAX: u64 = 1 << 20;

/// Reads a text file in any common encoding, or standard input if `path` is `-`.
pub fn text(path: &Path) -> Result<String> {
    open(path, |file| strict_input::text::read(file, MAX))
        .map_err(|source| InputError::File { path: path.into(), source })
}

/// Reads the bytes of a file, or of standard input if `path` is `-`.
pub fn bytes(path: &Path) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    open(path, |file| file.take(MAX + 1).read_to_end(&mut bytes))
        .map_err(|source| InputError::File { path: path.into(), source })?;
    if bytes.len() as u64 > MAX {
        return Err(InputError::Invalid(format!("{} is larger than {MAX} bytes", input_name(path))));
    }
    Ok(bytes)
}

pub fn input_name(path: &Path) -> String {
    if path == Path::new("-") { "standard input".to_owned() } else { path.display().to_string() }
}

/// Whether `directory` is on tmpfs or ramfs, identified by their magic numbers in statfs(2).
pub fn is_in_memory(directory: &Path) -> bool {
    statfs(directory).is_ok_and(|found| matches!(found.f_type, 0x0102_1994 | 0x8584_58f6))
}

fn open<T>(path: &Path, read: impl FnOnce(&mut dyn Read) -> io::Result<T>) -> io::Result<T> {
    if path == Path::new("-") { read(&mut io::stdin().lock()) } else { read(&mut File::open(path)?) }
}
