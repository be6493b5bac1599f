//! Input files of commands.

use std::{fs::File, io::Read, path::Path};

use rustix::fs::statfs;

use crate::{
    error::{CommandError, Result},
    usage,
};

/// Maximum size of an input file, in bytes. The service accepts request bodies of up to 1 MB.
const MAX: u64 = 1 << 20;

/// Reads a text file in any common encoding, or standard input if `path` is `-`.
pub fn text(path: &Path) -> Result<String> {
    open(path, |file| strict_input::text::read(file, MAX)).map_err(CommandError::file(path))
}

/// Reads the bytes of a file, or of standard input if `path` is `-`.
pub fn bytes(path: &Path) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    open(path, |file| file.take(MAX + 1).read_to_end(&mut bytes)).map_err(CommandError::file(path))?;
    if bytes.len() as u64 > MAX {
        return Err(usage!("{} is larger than {MAX} bytes", input_name(path)));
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

fn open<T>(path: &Path, read: impl FnOnce(&mut dyn Read) -> std::io::Result<T>) -> std::io::Result<T> {
    if path == Path::new("-") { read(&mut std::io::stdin().lock()) } else { read(&mut File::open(path)?) }
}
