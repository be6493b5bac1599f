//! The directory of an agent: its identity, the services that it knows, and their pins.

use std::{
    env,
    fs::{self, DirBuilder, File, OpenOptions, TryLockError},
    io::{self, Read as _, Write as _},
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
};

use client::{PASSPHRASE, PASSPHRASE_FILE, Profiles, passphrase_for};
use crypto::{Zeroizing, random_bytes, sha256, sha256_parts};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use strict_input::text::Access;

use crate::{AgentError, caller::AuthMode, discovery::Discovery, reply::Result};

const WORKSPACE: &str = "workspace.json";

const IDENTITIES: &str = "identities";

const SERVICES: &str = "services";

const LOCK: &str = "lock";

/// Directory in memory, for users without a runtime directory.
const MEMORY: &str = "/dev/shm";

/// Longest file that is read, in bytes.
const MAX_BYTES: u64 = 1 << 20;

/// The settings of the last `POST /configure`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Stored {
    pub(crate) caller: StoredCaller,
    /// Name of the profile of the configured service.
    pub(crate) service: Option<String>,
    pub(crate) discovery: Option<Discovery>,
}

/// The configured identity.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub(crate) enum StoredCaller {
    /// A member.
    Member {
        /// File or reference of the certificate.
        certificate: PathBuf,
        /// File or reference of the key.
        key: PathBuf,
        /// Certificate in a vault, as it was given.
        signing_cert_id: Option<String>,
    },
    /// A user.
    User { auth_mode: AuthMode },
    /// A member whose key is outside of this directory.
    Own { certificate: PathBuf, key: PathBuf },
    /// The caller and the service of a profile.
    Profile { name: String },
}

/// The directory of an agent. No other agent can use it at the same time.
#[derive(Debug)]
pub(crate) struct Home {
    directory: PathBuf,
    _lock: File,
}

/// Files of a new identity.
#[derive(Debug)]
pub(crate) struct IdentityFiles {
    pub(crate) certificate: PathBuf,
    pub(crate) key: PathBuf,
}

/// Returns the profile for which another agent speaks that uses this directory now; `None` if there is none.
pub fn busy_profile(directory: &Path) -> Option<String> {
    let lock = File::open(directory.join(LOCK)).ok()?;
    if !matches!(lock.try_lock(), Err(TryLockError::WouldBlock)) {
        return None;
    }
    let stored: Stored = serde_json::from_slice(&fs::read(directory.join(WORKSPACE)).ok()?).ok()?;
    match stored.caller {
        StoredCaller::Profile { name } => Some(name),
        _ => None,
    }
}

impl Home {
    /// Creates the directory if it does not exist, and locks it.
    pub(crate) fn open(directory: PathBuf) -> Result<Self> {
        create_directory(&directory).map_err(failed(&directory))?;
        let path = directory.join(LOCK);
        let lock = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(&path);
        let lock = lock.map_err(failed(&path))?;
        match lock.try_lock() {
            Ok(()) => Ok(Self { directory, _lock: lock }),
            Err(TryLockError::WouldBlock) => Err(AgentError::InUse { directory }),
            Err(TryLockError::Error(why)) => Err(failed(&path)(why)),
        }
    }

    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the profiles of the services.
    pub(crate) fn services(&self) -> Profiles {
        Profiles::in_directory(self.directory.join(SERVICES))
    }

    /// Reads the configured workspace.
    pub(crate) fn workspace(&self) -> Result<Option<Stored>> {
        self.read(WORKSPACE)
    }

    /// Stores the workspace, and removes the identities that it does not use.
    pub(crate) fn keep_workspace(&self, stored: &Stored) -> Result<()> {
        self.write(WORKSPACE, stored)?;
        let used = match &stored.caller {
            StoredCaller::Member { key, .. } => key.parent(),
            _ => None,
        };
        for entry in fs::read_dir(self.directory.join(IDENTITIES))
            .into_iter()
            .flatten()
            .flatten()
        {
            if Some(entry.path().as_path()) != used {
                let removed = fs::remove_dir_all(entry.path());
                removed.map_err(failed(&entry.path()))?;
            }
        }
        Ok(())
    }

    /// Reads a JSON file of the agent.
    pub(crate) fn read<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>> {
        let path = self.directory.join(name);
        let Some(bytes) = read_file(&path).map_err(failed(&path))? else {
            return Ok(None);
        };
        serde_json::from_slice(&bytes)
            .map(Some)
            .map_err(|why| failed(&path)(why.into()))
    }

    /// Replaces a JSON file of the agent.
    pub(crate) fn write<T: Serialize>(&self, name: &str, value: &T) -> Result<()> {
        let path = self.directory.join(name);
        let text = serde_json::to_vec_pretty(value).map_err(|why| failed(&path)(why.into()))?;
        strict_input::text::replace(&path, &text, Access::Owner).map_err(failed(&path))
    }

    /// Returns the files for a new identity, in a new directory. They do not exist yet.
    pub(crate) fn new_identity(&self) -> Result<IdentityFiles> {
        let random: [u8; 8] = random_bytes().map_err(|why| AgentError::Client(why.into()))?;
        let directory = self.directory.join(IDENTITIES).join(hex::encode(random));
        create_directory(&directory).map_err(failed(&directory))?;
        Ok(IdentityFiles {
            certificate: directory.join("certificate.pem"),
            key: directory.join("key.pem"),
        })
    }
}

/// Returns the name of the profile for a service: an address, with the certificate or discovery that was given for it.
pub(crate) fn service_name(url: &str, anchor: &[u8]) -> String {
    let digest = sha256_parts(&[url.as_bytes(), b"\n", anchor]);
    hex::encode(digest.get(..16).unwrap_or_default())
}

pub(crate) fn failed(path: &Path) -> impl Fn(std::io::Error) -> AgentError {
    move |source| AgentError::File {
        path: path.to_path_buf(),
        source,
    }
}

// Files that only their owner can read.

/// Creates a directory with mode 0700, and its parents.
pub(crate) fn create_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Creates a file, which must not exist.
pub(crate) fn create_file(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(content)?;
    file.sync_all()
}

/// Reads a file; `None` if it does not exist.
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

/// Returns whether a path is a regular file that belongs to the owner of `directory`, and that nobody else can read.
pub(crate) fn is_private(path: &Path, directory: &Path) -> io::Result<bool> {
    let file = fs::symlink_metadata(path)?;
    let owner = fs::metadata(directory)?.uid();
    Ok(file.is_file() && file.uid() == owner && file.mode() & 0o077 == 0)
}

// The passphrase of an uploaded key. It is never on a disk: it comes from the settings of the command line, or is a
// random one in a file system in memory, which survives a restart of the agent and not one of the machine.

/// Returns the passphrase for a new key file in a directory of the agent.
///
/// # Errors
/// A text with the remedy.
pub(crate) fn passphrase_for_new_key(key: &Path, directory: &Path) -> Result<Zeroizing<String>, String> {
    if is_given() {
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

/// Returns the passphrase of a stored key file; `None` if the machine has been restarted since.
///
/// # Errors
/// As [`passphrase_for_new_key`].
pub(crate) fn passphrase_for_stored_key(key: &Path, directory: &Path) -> Result<Option<Zeroizing<String>>, String> {
    if is_given() {
        passphrase_for(key).map(Some)
    } else {
        read_passphrase(&passphrase_file(directory)?, directory)
    }
}

/// Returns the passphrase of an uploaded key that is encrypted. Nobody is asked: the agent may have no terminal.
///
/// # Errors
/// As [`passphrase_for_new_key`].
pub(crate) fn passphrase_of_upload() -> Result<Zeroizing<String>, String> {
    if is_given() {
        return passphrase_for(Path::new("the uploaded key"));
    }
    Err(format!(
        "the key is encrypted: save its passphrase in a file, and start the agent with {PASSPHRASE_FILE} set to that \
         file"
    ))
}

fn is_given() -> bool {
    [PASSPHRASE_FILE, PASSPHRASE]
        .iter()
        .any(|name| env::var_os(name).is_some_and(|value| !value.is_empty()))
}

fn read_passphrase(file: &Path, directory: &Path) -> Result<Option<Zeroizing<String>>, String> {
    // Others can create files in a shared directory too.
    match is_private(file, directory) {
        Ok(true) => {}
        Ok(false) => {
            return Err(format!(
                "{} is owned by or accessible to another user: delete it",
                file.display()
            ));
        }
        Err(why) if why.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(why) => return Err(unusable(file, &why)),
    }
    let bytes = read_file(file).map_err(|why| unusable(file, &why))?;
    Ok(bytes.and_then(|bytes| {
        std::str::from_utf8(&bytes)
            .ok()
            .map(|text| Zeroizing::new(text.to_owned()))
    }))
}

/// Returns the file in memory for a directory of an agent.
fn passphrase_file(directory: &Path) -> Result<PathBuf, String> {
    let runtime = env::var_os("XDG_RUNTIME_DIR")
        .map(PathBuf::from)
        .filter(|path| path.is_dir());
    let memory = runtime
        .or_else(|| Some(PathBuf::from(MEMORY)).filter(|path| path.is_dir()))
        .ok_or_else(|| {
            format!(
                "this machine has no in-memory file system to hold the key's passphrase: save a passphrase in a file \
             that only you can read, and set {PASSPHRASE_FILE} to that file"
            )
        })?;
    let directory = directory.canonicalize().map_err(|why| unusable(directory, &why))?;
    let digest = sha256(directory.as_os_str().as_encoded_bytes());
    Ok(memory.join(format!(
        "cgs-agent-{}",
        hex::encode(digest.get(..8).unwrap_or_default())
    )))
}

fn unusable(path: &Path, why: &io::Error) -> String {
    format!("{}: {why}", path.display())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::home;

    #[test]
    fn two_agents_cannot_use_one_directory() {
        let base = tempfile::tempdir().unwrap();
        let home = Home::open(base.path().join("a")).unwrap();
        let other = Home::open(base.path().join("a")).unwrap_err();
        assert!(matches!(other, AgentError::InUse { .. }), "{other}");
        drop(home);
        assert!(Home::open(base.path().join("a")).is_ok());
    }

    #[test]
    fn a_new_workspace_removes_the_earlier_identity() {
        let base = tempfile::tempdir().unwrap();
        let home = Home::open(base.path().to_path_buf()).unwrap();
        assert_eq!(home.workspace().unwrap(), None);
        let [earlier, later] = [home.new_identity().unwrap(), home.new_identity().unwrap()];
        home::create_file(&earlier.key, b"1").unwrap();
        home::create_file(&later.key, b"2").unwrap();
        let caller = StoredCaller::Member {
            certificate: later.certificate.clone(),
            key: later.key.clone(),
            signing_cert_id: None,
        };
        let stored = Stored {
            caller,
            service: None,
            discovery: None,
        };
        home.keep_workspace(&stored).unwrap();
        assert_eq!(home.workspace().unwrap(), Some(stored));
        assert!(!earlier.key.exists() && later.key.exists());
    }
}
