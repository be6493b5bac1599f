//! Client profiles, each of which pairs a service with an identity, and display names for members.

mod earlier;
mod source;
mod watch;

use std::path::{Path, PathBuf};

use connection::{endpoint::base_url, files, path::plain_name, witnesses::key_id};
use crypto::Certificate;
use ledger::receipt;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    ClientError, Connection, Identity, NodePolicy, Result, Token,
    known_service::KnownService,
    pin::{PIN_FILE, Pin, PinFile},
    rollback_file::RollbackFile,
};
pub use earlier::EarlierService;
pub use source::ProfileSource;
pub use watch::ProfileWatch;

const PROFILE_FILE: &str = "profile.json";

const ROLLBACK_FILE: &str = "rollback.json";

const SERVICE_FILE: &str = "service.json";

const LOCK_FILE: &str = "profile.lock";

const CURRENT_PROFILE_FILE: &str = "current";

const MAX_PROFILE_NAME_CHARS: usize = 128;

/// A service together with the caller's identity. The profile stores only the paths to keys and tokens, never their
/// contents.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Profile {
    /// The service URL, as `https://HOST:PORT`.
    pub url: String,
    /// PEM-encoded service certificate.
    pub service_certificate: String,
    /// Path of the member's certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub member_certificate_file: Option<PathBuf>,
    /// Path of the member's private key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub member_key_file: Option<PathBuf>,
    /// The attestation policy that nodes must satisfy. `None` on the `virtual` platform.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nodes: Option<NodePolicy>,
    /// Path of a file containing a user token. The file is read for each connection, so the token can be replaced at
    /// any time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token_file: Option<PathBuf>,
}

impl Profile {
    /// Parses the service certificate.
    ///
    /// # Errors
    /// [`ClientError::Crypto`]
    pub fn service(&self) -> Result<Certificate> {
        Ok(Certificate::from_pem(&self.service_certificate)?)
    }

    /// Returns whether both profiles are for the same service. Certificates are compared by key, which a renewal does
    /// not change.
    ///
    /// # Errors
    /// [`ClientError::Crypto`]
    pub fn has_service_of(&self, other: &Self) -> Result<bool> {
        Ok(self.service_certificate == other.service_certificate
            || self.service()?.spki_der() == other.service()?.spki_der())
    }

    /// Reads the member's identity, or returns `None` if the profile has no key.
    ///
    /// # Errors
    /// See [`crate::read_identity`].
    pub fn identity(&self) -> Result<Option<Identity>> {
        match (&self.member_certificate_file, &self.member_key_file) {
            (Some(certificate), Some(key)) => crate::read_identity(certificate, key).map(Some),
            _ => Ok(None),
        }
    }

    /// Creates a connection to the profile's service.
    ///
    /// # Errors
    /// See [`Connection::new`], [`Self::identity`] and [`Token::read`].
    pub fn connection(&self) -> Result<Connection> {
        let connection = Connection::new(&self.url, self.service()?, self.identity()?)?;
        let connection = connection.requiring_if_given(self.nodes.as_ref())?;
        match &self.token_file {
            Some(file) => Ok(connection.with_token(Token::read(file)?)),
            None => Ok(connection),
        }
    }
}

/// A user's profile store. Each profile has its own directory, with mode 0700.
#[derive(Debug, Clone)]
pub struct Profiles {
    directory: PathBuf,
}

impl Profiles {
    /// Uses `directory` as the profile store. The directory does not have to exist yet.
    pub fn in_directory(directory: PathBuf) -> Self {
        Self { directory }
    }

    /// Returns the directory that contains the profiles.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the sorted names of all profiles.
    pub fn names(&self) -> Result<Vec<String>> {
        let entries = match std::fs::read_dir(&self.directory) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.map_err(files::io_error(&self.directory))?,
        };
        let mut names = Vec::new();
        for entry in entries {
            let entry = entry.map_err(files::io_error(&self.directory))?;
            if entry.path().join(PROFILE_FILE).is_file() {
                names.extend(entry.file_name().into_string());
            }
        }
        names.sort();
        Ok(names)
    }

    /// Returns the name of the default profile, which is the most recently saved profile.
    pub fn current(&self) -> Result<Option<String>> {
        match files::read_text(&self.directory.join(CURRENT_PROFILE_FILE)) {
            Err(ClientError::File { source, .. }) if source.kind() == std::io::ErrorKind::NotFound => Ok(None),
            text => Ok(Some(text?.trim().to_owned())),
        }
    }

    /// Reads a profile.
    ///
    /// # Errors
    /// [`ClientError::NoProfile`], [`ClientError::File`] or [`ClientError::Content`].
    pub fn load(&self, name: &str) -> Result<Profile> {
        let profile: Option<Profile> =
            files::read_optional_json(&self.profile_dir(name)?.join(PROFILE_FILE), "a profile")?;
        let mut profile = profile
            .ok_or_else(|| ClientError::NoProfile { name: name.to_owned(), directory: self.directory.clone() })?;
        let files = [&mut profile.member_certificate_file, &mut profile.member_key_file, &mut profile.token_file];
        for file in files.into_iter().flatten() {
            if let Some(copy) = self.find_relocated_file(file) {
                *file = copy;
            }
        }
        Ok(profile)
    }

    /// Looks for a missing key or token file inside the profile directory. This lets profiles keep working after the
    /// directory, with the keys in it, was copied from another machine or user.
    fn find_relocated_file(&self, file: &Path) -> Option<PathBuf> {
        if !file.is_absolute() || file.exists() {
            return None;
        }
        // The directory may have been renamed, so try every suffix of the path, starting with the full path.
        let mut rest = file.components();
        while rest.next().is_some() {
            let copy = self.directory.join(rest.as_path());
            if rest.as_path().components().count() > 1 && copy.is_file() {
                return Some(copy);
            }
        }
        None
    }

    /// Writes a profile and makes it the default. The pinned receipt is retained if the service is unchanged, and
    /// removed otherwise. If the URL has changed, the cached node URLs are discarded.
    ///
    /// # Errors
    /// [`ClientError::Name`] or [`ClientError::File`].
    pub fn save(&self, name: &str, profile: &Profile) -> Result<()> {
        let directory = self.create_directory(name)?;
        let before: Option<Profile> = files::read_optional_json(&directory.join(PROFILE_FILE), "a profile")?;
        match before {
            Some(before) if !before.has_service_of(profile).unwrap_or(false) => {
                self.retain_binding(name, &before)?;
                // The profile now refers to a different service, which may be a recovered copy that lacks the pinned
                // transaction. Record a possible rollback before discarding the pinned receipt.
                self.rollback_file(name)?.record()?;
                self.pin_file(name)?.forget()?;
                self.forget(name, SERVICE_FILE)?;
                self.forget_gate_state(name)?;
            }
            Some(before) if before.url != profile.url => self.retire_node_urls(name, &before)?,
            _ => {}
        }
        self.remember(name, PROFILE_FILE, profile)?;
        files::replace(&self.directory.join(CURRENT_PROFILE_FILE), name.as_bytes())
    }

    /// Removes a profile and its pinned receipt, but not its key or token files. If it was the default profile, there
    /// is no default afterwards. A countersigner's keys, state and receipt stay, so that a new profile of that name
    /// continues in the same history.
    ///
    /// # Errors
    /// [`ClientError::NoProfile`], [`ClientError::Name`] or [`ClientError::File`].
    pub fn remove(&self, name: &str) -> Result<()> {
        let directory = self.profile_dir(name)?;
        if !directory.join(PROFILE_FILE).is_file() {
            return Err(ClientError::NoProfile { name: name.to_owned(), directory: self.directory.clone() });
        }
        if self.current()?.as_deref() == Some(name) {
            files::remove(&self.directory.join(CURRENT_PROFILE_FILE))?;
        }
        if self.countersigned_contracts(name).is_ok_and(|contracts| contracts.is_empty()) {
            return std::fs::remove_dir_all(&directory).map_err(files::io_error(&directory));
        }
        let pins = self.pin_file(name)?;
        // An unreadable receipt must not prevent the removal.
        pins.inherit(&pins.all().unwrap_or_default())?;
        for entry in std::fs::read_dir(&directory).map_err(files::io_error(&directory))?.flatten() {
            let file = entry.file_name();
            if !file.as_encoded_bytes().starts_with(b"countersigning") && file != PIN_FILE && file != ROLLBACK_FILE {
                std::fs::remove_dir_all(entry.path()).or_else(|_| files::remove(&entry.path()))?;
            }
        }
        Ok(())
    }

    /// Stops using a profile's cached node URLs when the profile's URL changes.
    fn retire_node_urls(&self, name: &str, before: &Profile) -> Result<()> {
        let known = self.known_service(name, before)?;
        self.save_known_service(name, &known.after_move(&before.url))
    }

    /// Changes a profile's URL and discards the cached node URLs. Nothing else changes, including which profile is the
    /// default.
    ///
    /// # Errors
    /// [`ClientError::Url`], or any error from [`Self::load`] or [`Self::save`].
    pub fn set_address(&self, name: &str, url: &str) -> Result<()> {
        let url = base_url(url)?;
        let before = self.load(name)?;
        self.retire_node_urls(name, &before)?;
        self.remember(name, PROFILE_FILE, &Profile { url, ..before })
    }

    /// Overwrites a profile for the same service, for example after a certificate or key renewal. Nothing else changes,
    /// including which profile is the default.
    ///
    /// # Errors
    /// See [`Self::save`].
    pub fn replace(&self, name: &str, profile: &Profile) -> Result<()> {
        self.remember(name, PROFILE_FILE, profile)
    }

    /// Stores a value as a JSON file in the profile's directory.
    ///
    /// # Errors
    /// See [`Self::save`].
    pub fn remember<T: Serialize>(&self, name: &str, file: &str, value: &T) -> Result<()> {
        let text =
            serde_json::to_string_pretty(value).map_err(|why| ClientError::malformed("the stored value", why))?;
        files::replace(&self.profile_dir(name)?.join(file), text.as_bytes())
    }

    /// Reads a value stored by [`Self::remember`], or returns `None` if there is none.
    ///
    /// # Errors
    /// [`ClientError::File`] or [`ClientError::Content`].
    pub fn recall<T: DeserializeOwned>(&self, name: &str, file: &str) -> Result<Option<T>> {
        files::read_optional_json(&self.profile_dir(name)?.join(file), "a valid file for this cgs version")
    }

    /// Removes a value stored by [`Self::remember`].
    pub fn forget(&self, name: &str, file: &str) -> Result<()> {
        files::remove(&self.profile_dir(name)?.join(file))
    }

    /// Reads the cached information about a profile's service. Returns an empty value if nothing is cached or the cache
    /// is for a different service.
    pub(crate) fn known_service(&self, name: &str, profile: &Profile) -> Result<KnownService> {
        let key = key_id(&profile.service()?)?;
        let known: Option<KnownService> = self.recall(name, SERVICE_FILE)?;
        Ok(known.filter(|known| known.service_key == key).unwrap_or_else(|| KnownService::new(key)))
    }

    /// Returns every current or former URL that any profile in this directory has for the service with this
    /// certificate.
    pub(crate) fn urls_for_service(&self, service: &Certificate) -> Result<Vec<String>> {
        let mut addresses = Vec::new();
        for name in self.names()? {
            // Skip a profile that cannot be loaded, since it could only have supplied additional URLs.
            let Ok(profile) = self.load(&name) else { continue };
            if !profile.service().is_ok_and(|known| known.spki_der() == service.spki_der()) {
                continue;
            }
            let known = self.known_service(&name, &profile)?;
            addresses.extend([profile.url].into_iter().chain(known.addresses).chain(known.left));
        }
        addresses.sort();
        addresses.dedup();
        Ok(addresses)
    }

    /// Stores the cached information about a profile's service.
    pub(crate) fn save_known_service(&self, name: &str, known: &KnownService) -> Result<()> {
        self.remember(name, SERVICE_FILE, known)
    }

    /// Returns a profile's pinned receipt, if it has one.
    ///
    /// # Errors
    /// [`ClientError::Name`], [`ClientError::File`] or [`ClientError::Content`].
    pub fn pin(&self, name: &str) -> Result<Option<Pin>> {
        self.pin_file(name)?.read()
    }

    /// Stores a receipt that another connection to the profile's service has pinned, unless the profile has a later
    /// one.
    ///
    /// # Errors
    /// [`ClientError::Receipt`] if the profile's service did not issue the receipt, or any error from [`Self::load`].
    pub fn advance_pin(&self, name: &str, pin: &Pin) -> Result<()> {
        let tx_id = pin.tx_id().unwrap_or_default();
        receipt::verify(&pin.receipt, &self.load(name)?.service()?)
            .map_err(|source| ClientError::Receipt { tx_id, source })?;
        self.pin_file(name)?.advance(pin)
    }

    pub(crate) fn pin_file(&self, name: &str) -> Result<PinFile> {
        Ok(PinFile::new(self.profile_dir(name)?.join(PIN_FILE)))
    }

    pub(crate) fn rollback_file(&self, name: &str) -> Result<RollbackFile> {
        Ok(RollbackFile::new(self.profile_dir(name)?.join(ROLLBACK_FILE)))
    }

    /// Creates a profile's directory if necessary, and returns its path.
    pub(crate) fn create_directory(&self, name: &str) -> Result<PathBuf> {
        let directory = self.profile_dir(name)?;
        files::create_private_directory(&directory)?;
        Ok(directory)
    }

    /// Excludes other processes from updating a profile's stored values until the returned file is dropped.
    pub(crate) fn lock(&self, name: &str) -> Result<std::fs::File> {
        files::lock(&self.profile_dir(name)?.join(LOCK_FILE))
    }

    fn profile_dir(&self, name: &str) -> Result<PathBuf> {
        Ok(self.directory.join(plain_name("profile", name, MAX_PROFILE_NAME_CHARS)?))
    }
}

#[cfg(test)]
mod tests {

    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn profile(certificate: &str) -> Profile {
        Profile {
            url: "https://127.0.0.1:1".into(),
            service_certificate: certificate.into(),
            member_certificate_file: Some("m_cert.pem".into()),
            member_key_file: Some("m_privk.pem".into()),
            nodes: None,
            token_file: None,
        }
    }

    fn mode(path: &Path) -> u32 {
        std::fs::metadata(path).unwrap().permissions().mode() & 0o777
    }

    #[test]
    fn copied_profiles_find_keys_copied_with_them() {
        let base = tempfile::tempdir().unwrap();
        let [before, after] = ["before/cgs", "after/profiles"].map(|name| base.path().join(name));
        let key = |directory: &Path| Some(directory.join(".keys/m_privk.pem"));
        std::fs::create_dir_all(before.join(".keys")).unwrap();
        std::fs::write(key(&before).unwrap(), "key").unwrap();
        let stored = Profile {
            member_certificate_file: Some("pkcs11:object=m".into()),
            member_key_file: key(&before),
            ..profile("one")
        };
        Profiles::in_directory(before.clone()).save("a", &stored).unwrap();
        std::fs::create_dir_all(base.path().join("after")).unwrap();
        std::fs::rename(&before, &after).unwrap();
        let copied = Profiles::in_directory(after.clone()).load("a").unwrap();
        assert_eq!(copied.member_key_file, key(&after));
        assert_eq!(copied.member_certificate_file, stored.member_certificate_file);
        std::fs::remove_file(key(&after).unwrap()).unwrap();
        assert_eq!(Profiles::in_directory(after).load("a").unwrap(), stored, "the error names the stored path");
    }

    #[test]
    fn profile_files_are_readable_only_by_owner() {
        let base = tempfile::tempdir().unwrap();
        let profiles = Profiles::in_directory(base.path().join("deep/cgs"));
        assert_eq!((profiles.names().unwrap(), profiles.current().unwrap()), (vec![], None));
        profiles.save("a", &profile("one")).unwrap();
        profiles.save("b", &profile("two")).unwrap();
        assert_eq!(profiles.names().unwrap(), ["a", "b"]);
        assert_eq!(profiles.current().unwrap().as_deref(), Some("b"));
        assert_eq!(profiles.load("a").unwrap(), profile("one"));
        for directory in [profiles.directory().to_path_buf(), profiles.directory().join("a")] {
            assert_eq!(mode(&directory), 0o700, "{}", directory.display());
        }
        profiles.remember("a", "judged.json", &1).unwrap();
        assert_eq!(profiles.recall("a", "judged.json").unwrap(), Some(1));
        assert_eq!(profiles.recall::<u8>("b", "judged.json").unwrap(), None);
        for file in ["a/profile.json", "a/judged.json", "current"] {
            assert_eq!(mode(&profiles.directory().join(file)), 0o600, "{file}");
        }
        let left: Vec<_> = std::fs::read_dir(profiles.directory().join("a")).unwrap().collect();
        assert_eq!(left.len(), 2, "no temporary file stays: {left:?}");
    }

    #[test]
    fn pin_is_kept_only_if_service_is_unchanged() {
        let base = tempfile::tempdir().unwrap();
        let profiles = Profiles::in_directory(base.path().to_path_buf());
        profiles.save("a", &profile("one")).unwrap();
        let pin = base.path().join("a/pin.json");
        std::fs::write(&pin, "{}").unwrap();
        profiles.save("a", &profile("one")).unwrap();
        assert!(pin.exists());
        profiles.save("a", &profile("two")).unwrap();
        assert!(!pin.exists());
    }

    #[test]
    fn removed_profile_is_no_longer_default() {
        let base = tempfile::tempdir().unwrap();
        let profiles = Profiles::in_directory(base.path().to_path_buf());
        profiles.save("a", &profile("one")).unwrap();
        profiles.save("b", &profile("two")).unwrap();
        profiles.remove("a").unwrap();
        assert_eq!((profiles.names().unwrap(), profiles.current().unwrap().as_deref()), (vec!["b".into()], Some("b")));
        profiles.remove("b").unwrap();
        assert_eq!((profiles.names().unwrap(), profiles.current().unwrap()), (vec![], None));
        assert!(matches!(profiles.remove("b"), Err(ClientError::NoProfile { .. })));
        assert!(matches!(profiles.remove(".."), Err(ClientError::Name { .. })));
    }

    #[test]
    fn profile_names_cannot_escape_directory() {
        let profiles = Profiles::in_directory("nowhere".into());
        for bad in ["", ".", "..", "../a", "a/b", ".hidden", "ü", &"x".repeat(129)] {
            assert!(matches!(profiles.load(bad), Err(ClientError::Name { .. })), "{bad}");
        }
        assert!(matches!(profiles.load("a"), Err(ClientError::NoProfile { name, .. }) if name == "a"));
    }
}
