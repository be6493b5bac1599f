//! The token cache of the Microsoft Authentication Library (MSAL). The file has the same schema in every MSAL
//! implementation.
//!
//! Other programs access the file concurrently. MSAL takes a lock file in the same directory for each access
//! (`CrossPlatLock`). However, `az cleanroom` writes the cache in place without locking, so a reader can see a
//! partially written file.

use std::{
    collections::BTreeMap,
    fs::{self, File, OpenOptions},
    io::{self, Read as _, Write as _},
    os::unix::fs::{MetadataExt as _, chown},
    path::{Path, PathBuf},
    thread,
    time::Duration,
};

use base64::prelude::*;
use crypto::Zeroizing;
use serde::Deserialize;
use serde_json::Value;

use crate::private_files;

const FILE: &str = "token_cache.json";
const NEW_FILE: &str = "token_cache.json.new";
/// Maximum size of the cache file, in bytes.
const MAX_BYTES: u64 = 1 << 20;
/// Number of attempts to replace the cache while another program is writing it. `PAUSE` is the delay between attempts.
const ATTEMPTS: u32 = 5;
/// Number of attempts to read the cache. A writer on a busy machine can take a second to finish.
const READ_ATTEMPTS: u32 = 20;
const PAUSE: Duration = Duration::from_millis(50);
/// Number of attempts to acquire the lock. The delay between attempts, `LOCK_PAUSE`, matches MSAL.
const LOCK_ATTEMPTS: u32 = 30;
const LOCK_PAUSE: Duration = Duration::from_millis(100);

#[derive(Debug, Clone)]
pub(super) struct MsalCache {
    path: PathBuf,
}

/// The cached sign-in whose ID token expires last.
pub(super) struct SignIn {
    pub(super) id_token: Zeroizing<String>,
    /// Expiry time of the ID token, in seconds since the Unix epoch.
    pub(super) expires: i64,
    /// The refresh token for the same account and client, if the cache has one.
    pub(super) refresh: Option<CachedRefreshToken>,
    /// Key of the cache entry that holds the ID token.
    entry: String,
}

pub(super) struct CachedRefreshToken {
    pub(super) secret: Zeroizing<String>,
    pub(super) client: String,
    /// Host name of the server that issued the token.
    pub(super) environment: String,
    /// Key of the cache entry that holds the token.
    entry: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct CacheContent {
    id_token: BTreeMap<String, CacheEntry>,
    refresh_token: BTreeMap<String, CacheEntry>,
}

#[derive(Deserialize)]
struct CacheEntry {
    secret: String,
    home_account_id: Option<String>,
    environment: Option<String>,
    client_id: Option<String>,
}

#[derive(Deserialize)]
struct Expiry {
    exp: i64,
}

impl MsalCache {
    pub(super) fn in_directory(directory: &Path) -> Self {
        Self { path: directory.join(FILE) }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the sign-in whose ID token expires last, even if it has already expired. Returns `None` if the cache has
    /// no sign-in.
    ///
    /// # Errors
    /// Fails if the file is missing or invalid. The error never contains a token.
    pub(super) fn sign_in(&self) -> io::Result<Option<SignIn>> {
        let CacheContent { id_token, mut refresh_token } = read(&self.path)?;
        let tokens = id_token.into_iter().filter_map(|(name, entry)| Some((expiry(&entry.secret)?, name, entry)));
        let Some((expires, entry, id)) = tokens.max_by_key(|(expires, ..)| *expires) else {
            return Ok(None);
        };
        let is_of_same = |other: &CacheEntry| {
            id.home_account_id.is_some()
                && (&other.home_account_id, &other.environment, &other.client_id)
                    == (&id.home_account_id, &id.environment, &id.client_id)
        };
        let name = refresh_token.iter().find(|(_, other)| is_of_same(other)).map(|(name, _)| name.clone());
        let refresh = name.and_then(|name| {
            let CacheEntry { secret, environment, client_id, .. } = refresh_token.remove(&name)?;
            Some(CachedRefreshToken {
                secret: secret.into(),
                client: client_id?,
                environment: environment?,
                entry: name,
            })
        });
        Ok(Some(SignIn { id_token: id.secret.into(), expires, refresh, entry }))
    }

    /// Replaces the tokens of a sign-in. The rest of the file is preserved, including tokens that another program has
    /// renewed in the meantime. The file is replaced atomically and keeps its owner and permissions.
    ///
    /// # Errors
    /// Fails if the file cannot be written, or if another program does not release the lock.
    pub(super) fn store(&self, earlier: &SignIn, id_token: &str, refresh_token: Option<&str>) -> io::Result<()> {
        let _lock = Lock::take(&self.path)?;
        // Resolve symlinks, so that a symlinked cache file remains a symlink.
        let path = fs::canonicalize(&self.path)?;
        for _ in 0..ATTEMPTS {
            let version = FileVersion::from_path(&path)?;
            let mut content: Value = read(&path)?;
            let mut is_changed = replace_secret(&mut content, "IdToken", &earlier.entry, &earlier.id_token, id_token);
            if let (Some(refresh), Some(next)) = (&earlier.refresh, refresh_token) {
                is_changed |= replace_secret(&mut content, "RefreshToken", &refresh.entry, &refresh.secret, next);
            }
            if !is_changed {
                return Ok(());
            }
            let text = Zeroizing::new(serde_json::to_vec_pretty(&content)?);
            if replace(&path, &text, version)? {
                return Ok(());
            }
            thread::sleep(PAUSE);
        }
        Err(io::Error::other("another process keeps modifying the file"))
    }
}

/// Reads a cache file, retrying while another program is partway through writing it.
fn read<T: for<'de> Deserialize<'de>>(path: &Path) -> io::Result<T> {
    let mut attempt = 1;
    loop {
        let mut bytes = Zeroizing::new(Vec::new());
        File::open(path)?.take(MAX_BYTES).read_to_end(&mut bytes)?;
        match serde_json::from_slice(&bytes) {
            Ok(content) => return Ok(content),
            Err(_) if attempt < READ_ATTEMPTS => thread::sleep(PAUSE),
            // Do not include the JSON parser's error message, because it could quote a token from the cache.
            Err(_) => {
                return Err(io::Error::new(io::ErrorKind::InvalidData, "the file is not an MSAL token cache"));
            }
        }
        attempt += 1;
    }
}

/// Returns a token's expiry time, in seconds since the Unix epoch.
pub(super) fn expiry(token: &str) -> Option<i64> {
    let payload = BASE64_URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?;
    serde_json::from_slice::<Expiry>(&payload).ok().map(|payload| payload.exp)
}

/// Replaces an entry's secret if it still equals `earlier`. Returns whether the secret was replaced.
fn replace_secret(content: &mut Value, kind: &str, entry: &str, earlier: &str, secret: &str) -> bool {
    let value = content.get_mut(kind).and_then(|entries| entries.get_mut(entry)?.get_mut("secret"));
    let Some(value) = value.filter(|value| *value == earlier) else {
        return false;
    };
    *value = secret.into();
    true
}

/// Atomically replaces the cache file with `content`, unless another program has changed the file since `version` was
/// read. Returns whether the file was replaced.
fn replace(path: &Path, content: &[u8], version: FileVersion) -> io::Result<bool> {
    // The name is fixed, so that a token that an interrupted process left behind is removed.
    let directory = path.parent().unwrap_or(path);
    private_files::remove_file(&directory.join(NEW_FILE))?;
    let mut new = tempfile::Builder::new().prefix(NEW_FILE).rand_bytes(0).tempfile_in(directory)?;
    new.write_all(content)?;
    new.as_file().sync_all()?;
    copy_owner_and_permissions(new.path(), path)?;
    let is_same = FileVersion::from_path(path)? == version;
    if is_same {
        new.persist(path)?;
    }
    Ok(is_same)
}

fn copy_owner_and_permissions(new: &Path, earlier: &Path) -> io::Result<()> {
    let made = fs::metadata(new)?;
    let wanted = fs::metadata(earlier)?;
    if (made.uid(), made.gid()) != (wanted.uid(), wanted.gid()) {
        chown(new, Some(wanted.uid()), Some(wanted.gid()))?;
    }
    fs::set_permissions(new, wanted.permissions())
}

/// File metadata used to detect that a file has changed.
#[derive(PartialEq, Eq)]
struct FileVersion {
    inode: u64,
    length: u64,
    modified: (i64, i64),
}

impl FileVersion {
    fn from_path(path: &Path) -> io::Result<Self> {
        let found = fs::metadata(path)?;
        Ok(Self { inode: found.ino(), length: found.len(), modified: (found.mtime(), found.mtime_nsec()) })
    }
}

/// MSAL's lock: a file next to the cache that is locked with `flock` and deleted on release.
struct Lock {
    path: PathBuf,
    /// The lock is held until this file is closed.
    _file: File,
}

impl Lock {
    fn take(cache: &Path) -> io::Result<Self> {
        let path = cache.with_extension("json.lockfile");
        for _ in 0..LOCK_ATTEMPTS {
            let file = OpenOptions::new().write(true).create(true).truncate(false).open(&path)?;
            // The previous holder deletes its lock file, so the path may now refer to a different file.
            let is_there =
                || fs::metadata(&path).is_ok_and(|there| file.metadata().is_ok_and(|own| own.ino() == there.ino()));
            if file.try_lock().is_ok() && is_there() {
                return Ok(Self { path, _file: file });
            }
            thread::sleep(LOCK_PAUSE);
        }
        Err(io::Error::new(io::ErrorKind::TimedOut, "the file is locked by another process"))
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        // Delete the lock file before unlocking it, while no other process can hold the lock.
        let _ = fs::remove_file(&self.path);
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use serde_json::json;

    use super::*;

    fn token(exp: i64) -> String {
        format!("e30.{}.c2ln", BASE64_URL_SAFE_NO_PAD.encode(json!({ "exp": exp }).to_string()))
    }

    fn entry(secret: &str, account: &str) -> Value {
        json!({"secret": secret, "home_account_id": account, "environment": "login.example", "client_id": "c", "realm": "common"})
    }

    /// Creates a cache in MSAL's format with sign-ins for two users.
    fn cache() -> (tempfile::TempDir, MsalCache, Value) {
        let content = json!({
            "AccessToken": {"at": entry("access", "ana")},
            "Account": {"a": {"username": "ana@example.com"}},
            "IdToken": {"ana": entry(&token(200), "ana"), "ben": entry(&token(100), "ben")},
            "RefreshToken": {"ben-rt": entry("of ben", "ben"), "ana-rt": entry("of ana", "ana")},
        });
        let directory = tempfile::tempdir().unwrap();
        let cache = MsalCache::in_directory(directory.path());
        fs::write(cache.path(), content.to_string()).unwrap();
        (directory, cache, content)
    }

    fn content(cache: &MsalCache) -> Value {
        serde_json::from_slice(&fs::read(cache.path()).unwrap()).unwrap()
    }

    #[test]
    fn latest_sign_in_is_paired_with_own_refresh_token() {
        let (_directory, cache, _) = cache();
        let found = cache.sign_in().unwrap().unwrap();
        let refresh = found.refresh.unwrap();
        assert_eq!((found.id_token.as_str(), found.expires), (token(200).as_str(), 200));
        assert_eq!((refresh.secret.as_str(), refresh.client.as_str()), ("of ana", "c"));
        fs::write(
            cache.path(),
            json!({"IdToken": {"a": {"secret": token(5)}}, "RefreshToken": {"b": {"secret": "r"}}}).to_string(),
        )
        .unwrap();
        assert!(cache.sign_in().unwrap().unwrap().refresh.is_none(), "nothing says whose it is");
    }

    #[test]
    fn errors_do_not_contain_tokens() {
        let (_directory, cache, _) = cache();
        fs::write(cache.path(), format!("{{\"IdToken\": \"{}\"}}", token(9))).unwrap();
        let why = cache.sign_in().map(|_| ()).unwrap_err().to_string();
        assert_eq!(why, "the file is not an MSAL token cache");
        fs::remove_file(cache.path()).unwrap();
        assert_eq!(cache.sign_in().map(|_| ()).unwrap_err().kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn store_replaces_only_matching_entries() {
        let (directory, cache, mut wanted) = cache();
        fs::set_permissions(cache.path(), fs::Permissions::from_mode(0o640)).unwrap();
        fs::write(directory.path().join(NEW_FILE), "left by a killed process").unwrap();
        let found = cache.sign_in().unwrap().unwrap();
        cache.store(&found, &token(300), Some("next")).unwrap();
        wanted["IdToken"]["ana"]["secret"] = token(300).into();
        wanted["RefreshToken"]["ana-rt"]["secret"] = "next".into();
        assert_eq!(content(&cache), wanted);
        assert_eq!(fs::metadata(cache.path()).unwrap().mode() & 0o777, 0o640);
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1, "lock and copy are removed");

        // `found` is now stale, as if another program had renewed the sign-in.
        cache.store(&found, &token(250), Some("late")).unwrap();
        assert_eq!(content(&cache), wanted);
    }

    #[test]
    fn store_waits_for_msal_lock() {
        let (_directory, cache, before) = cache();
        let found = cache.sign_in().unwrap().unwrap();
        let other = Lock::take(cache.path()).unwrap();
        let storing = {
            let cache = cache.clone();
            thread::spawn(move || cache.store(&found, &token(300), None).map_err(|why| why.to_string()))
        };
        thread::sleep(LOCK_PAUSE * 2);
        assert_eq!(content(&cache), before);
        drop(other);
        storing.join().unwrap().unwrap();
        assert_eq!(content(&cache)["IdToken"]["ana"]["secret"], token(300));
    }

    #[test]
    fn partially_written_file_is_read_again() {
        let (_directory, cache, before) = cache();
        fs::write(cache.path(), &before.to_string()[..40]).unwrap();
        let reading = {
            let cache = cache.clone();
            thread::spawn(move || cache.sign_in().map(|found| found.unwrap().expires).map_err(|why| why.to_string()))
        };
        thread::sleep(PAUSE);
        fs::write(cache.path(), before.to_string()).unwrap();
        assert_eq!(reading.join().unwrap(), Ok(200));
    }
}
