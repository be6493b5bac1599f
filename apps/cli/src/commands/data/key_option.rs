//! The option that selects a data owner's key file.

use std::{fmt, io::Read, os::unix::fs::PermissionsExt as _, path::PathBuf};

use crypto::{
    Zeroizing,
    age::{Identity, read_key_file},
    shell_path,
};
use tasks::{
    error::{Result, TaskError, argument, usage},
    files,
};

use crate::context::Context;

const DEFAULT_KEY_FILE: &str = "data.key";

/// Magic bytes at the start of an age-encrypted file.
const AGE_START: &[u8; 19] = b"age-encryption.org/";

/// The option for a key file.
#[derive(Debug, clap::Args)]
pub(super) struct KeyOption {
    /// Key file created by `age-keygen`
    #[arg(long, value_name = "FILE", default_value = DEFAULT_KEY_FILE)]
    pub(super) key: PathBuf,
}

impl KeyOption {
    /// Reads the key file, and returns its keys and its raw contents.
    pub(super) fn read(&self, context: &Context) -> Result<(Vec<Identity>, Zeroizing<String>)> {
        let file = self.key.display();
        let text = files::text(&self.key).map(Zeroizing::new).map_err(|why| {
            if self.key.exists() {
                let is_readable = self.key.is_file() && std::fs::File::open(&self.key).is_ok();
                return if is_readable { self.not_a_key("it is binary or too large") } else { why };
            }
            usage!("the key file {file} does not exist. Specify your key with --key")
        })?;
        let keys = read_key_file(&text).map_err(|why| self.not_a_key(why))?;
        let mode = self.key.metadata().map_or(0, |found| found.permissions().mode());
        if mode & 0o077 != 0 && self.key.is_file() {
            context.note(format!(
                "warning: {file} is readable by other users on this machine. To fix this, run: chmod 600 {}",
                shell_path(&self.key)
            ));
        }
        Ok((keys, text))
    }

    /// Explains why the file is not a key file. The usual mistake is to pass the encrypted data instead.
    fn not_a_key(&self, why: impl fmt::Display) -> TaskError {
        let file = self.key.display();
        let mut start = [0; AGE_START.len()];
        // Reopen the key file only if it is a regular file, because opening a pipe a second time would block.
        let is_encrypted = self.key.is_file()
            && std::fs::File::open(&self.key).and_then(|mut file| file.read_exact(&mut start)).is_ok()
            && start == *AGE_START;
        if is_encrypted {
            return argument!("--key: expected an age key file, but {file} is an encrypted file");
        }
        argument!("--key: expected an age key file, but could not read a key from {file}: {why}")
    }
}
