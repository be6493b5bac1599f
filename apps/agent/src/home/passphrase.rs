//! The passphrase of an uploaded key, which is never written to disk. It either comes from the command line's settings
//! or is generated at random and stored on an in-memory file system, where it survives an agent restart but not a
//! reboot.

use std::{
    env, io,
    path::{Path, PathBuf},
};

use client::{PASSPHRASE, PASSPHRASE_FILE, passphrase_for};
use crypto::{Zeroizing, random_bytes, sha256};

use crate::{
    error::Result,
    private_files::{create_file, is_private, read_file},
};

/// In-memory directory to use if the user has no runtime directory.
const SHARED_MEMORY_DIR: &str = "/dev/shm";

/// Returns the passphrase with which to encrypt a new key file in the agent's directory.
///
/// # Errors
/// Returns a message that explains how to fix the problem.
pub(crate) fn passphrase_for_new_key(key: &Path, directory: &Path) -> Result<Zeroizing<String>, String> {
    if is_passphrase_configured() {
        return passphrase_for(key);
    }
    let file = passphrase_file(directory)?;
    if let Some(passphrase) = read_passphrase(&file, directory)? {
        return Ok(passphrase);
    }
    let random: [u8; 32] = random_bytes().map_err(|why| why.to_string())?;
    let passphrase = Zeroizing::new(hex::encode(random));
    create_file(&file, passphrase.as_bytes()).map_err(|why| unusable(&file, &why))?;
    Ok(passphrase)
}

/// Returns the passphrase of a stored key file, or `None` if a reboot has erased it.
///
/// # Errors
/// See [`passphrase_for_new_key`].
pub(crate) fn passphrase_for_stored_key(key: &Path, directory: &Path) -> Result<Option<Zeroizing<String>>, String> {
    if is_passphrase_configured() {
        passphrase_for(key).map(Some)
    } else {
        read_passphrase(&passphrase_file(directory)?, directory)
    }
}

/// Returns the passphrase for an encrypted uploaded key. This never prompts, because the agent may have no terminal.
///
/// # Errors
/// See [`passphrase_for_new_key`].
pub(crate) fn passphrase_of_upload() -> Result<Zeroizing<String>, String> {
    if is_passphrase_configured() {
        return passphrase_for(Path::new("the uploaded key"));
    }
    Err(format!(
        "the key is encrypted: save its passphrase in a file, and start the agent with {PASSPHRASE_FILE} set to that \
         file"
    ))
}

fn is_passphrase_configured() -> bool {
    [PASSPHRASE_FILE, PASSPHRASE].iter().any(|name| env::var_os(name).is_some_and(|value| !value.is_empty()))
}

fn read_passphrase(file: &Path, directory: &Path) -> Result<Option<Zeroizing<String>>, String> {
    // Check ownership first, because other users can create files in a shared directory.
    match is_private(file, directory) {
        Ok(true) => {}
        Ok(false) => {
            return Err(format!("{} is owned by or accessible to another user: delete it", file.display()));
        }
        Err(why) if why.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(why) => return Err(unusable(file, &why)),
    }
    let bytes = read_file(file).map_err(|why| unusable(file, &why))?;
    Ok(bytes.and_then(|bytes| std::str::from_utf8(&bytes).ok().map(|text| Zeroizing::new(text.to_owned()))))
}

/// Returns the path of the in-memory passphrase file for an agent's directory.
fn passphrase_file(directory: &Path) -> Result<PathBuf, String> {
    let runtime = env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from).filter(|path| path.is_dir());
    let memory =
        runtime.or_else(|| Some(PathBuf::from(SHARED_MEMORY_DIR)).filter(|path| path.is_dir())).ok_or_else(|| {
            format!(
                "this machine has no in-memory file system to hold the key's passphrase: save a passphrase in a file \
             that only you can read, and set {PASSPHRASE_FILE} to that file"
            )
        })?;
    let directory = directory.canonicalize().map_err(|why| unusable(directory, &why))?;
    let digest = sha256(directory.as_os_str().as_encoded_bytes());
    Ok(memory.join(format!("cgs-agent-{}", hex::encode(digest.get(..8).unwrap_or_default()))))
}

fn unusable(path: &Path, why: &io::Error) -> String {
    format!("{}: {why}", path.display())
}
