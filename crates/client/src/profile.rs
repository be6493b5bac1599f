//! Profiles: the services that a user knows, each with an identity, and the display names of their members.

mod display_names;
mod earlier;

pub use earlier::EarlierService;

use std::path::{Path, PathBuf};

use crypto::Certificate;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    ClientError, Connection, Identity, NodePolicy, Result, Token, endpoint::base_url, files,
    known_service::KnownService, pin::PinFile, rollback_file::RollbackFile, witnesses::key_id,
};
pub use display_names::Names;
pub(crate) use display_names::short;

const PROFILE: &str = "profile.json";

const PIN: &str = "pin.json";

const ROLLBACK: &str = "rollback.json";

const SERVICE: &str = "service.json";

const CURRENT: &str = "current";

const MAX_PROFILE_NAME_CHARS: usize = 128;

/// A service and the identity of the caller. Keys and tokens stay in their files; the profile has only the paths.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Profile {
    /// Address of the service, `https://HOST:PORT`.
    pub url: String,
    /// Service certificate, PEM.
    pub service_certificate: String,
    /// File with the member's certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub member_certificate_file: Option<PathBuf>,
    /// File with the member's private key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub member_key_file: Option<PathBuf>,
    /// Policy for the attestation evidence of the nodes; `None` on the platform `virtual`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nodes: Option<NodePolicy>,
    /// File with a user token. It is read for each connection, so the token can be replaced at any time.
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

    /// Returns whether both profiles are for the same service. A renewed certificate has the same key.
    ///
    /// # Errors
    /// [`ClientError::Crypto`]
    pub fn has_service_of(&self, other: &Self) -> Result<bool> {
        Ok(self.service_certificate == other.service_certificate
            || self.service()?.spki_der() == other.service()?.spki_der())
    }

    /// Reads the identity of the member; `None` if the profile has no key.
    ///
    /// # Errors
    /// As [`Identity::read`].
    pub fn identity(&self) -> Result<Option<Identity>> {
        match (&self.member_certificate_file, &self.member_key_file) {
            (Some(certificate), Some(key)) => Identity::read(certificate, key).map(Some),
            _ => Ok(None),
        }
    }

    /// Creates a connection to the service.
    ///
    /// # Errors
    /// As [`Connection::new`], [`Self::identity`] and [`Token::read`].
    pub fn connection(&self) -> Result<Connection> {
        let connection = Connection::new(&self.url, self.service()?, self.identity()?)?;
        let connection = connection.requiring_if_given(self.nodes.as_ref())?;
        match &self.token_file {
            Some(file) => Ok(connection.with_token(Token::read(file)?)),
            None => Ok(connection),
        }
    }
}

/// The profiles of a user: one directory for each, with mode 0700.
#[derive(Debug, Clone)]
pub struct Profiles {
    directory: PathBuf,
}

impl Profiles {
    /// Uses the profiles in a directory, which need not exist.
    #[must_use]
    pub fn in_directory(directory: PathBuf) -> Self {
        Self { directory }
    }

    /// Returns the directory.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the sorted names of all profiles.
    ///
    /// # Errors
    /// [`ClientError::File`]
    pub fn names(&self) -> Result<Vec<String>> {
        let entries = match std::fs::read_dir(&self.directory) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.map_err(files::failed(&self.directory))?,
        };
        let mut names = Vec::new();
        for entry in entries {
            let entry = entry.map_err(files::failed(&self.directory))?;
            if entry.path().join(PROFILE).is_file() {
                names.extend(entry.file_name().into_string());
            }
        }
        names.sort();
        Ok(names)
    }

    /// Returns the name of the default profile, the one saved last.
    ///
    /// # Errors
    /// [`ClientError::File`]
    pub fn current(&self) -> Result<Option<String>> {
        match files::text(&self.directory.join(CURRENT)) {
            Err(ClientError::File { source, .. }) if source.kind() == std::io::ErrorKind::NotFound => Ok(None),
            text => Ok(Some(text?.trim().to_owned())),
        }
    }

    /// Reads a profile.
    ///
    /// # Errors
    /// [`ClientError::NoProfile`], [`ClientError::File`] or [`ClientError::Content`].
    pub fn load(&self, name: &str) -> Result<Profile> {
        let profile: Option<Profile> = files::optional_json(&self.of(name)?.join(PROFILE), "a profile")?;
        let mut profile = profile.ok_or_else(|| ClientError::NoProfile {
            name: name.to_owned(),
            directory: self.directory.clone(),
        })?;
        let files = [
            &mut profile.member_certificate_file,
            &mut profile.member_key_file,
            &mut profile.token_file,
        ];
        for file in files.into_iter().flatten() {
            if let Some(copy) = self.copy_of(file) {
                *file = copy;
            }
        }
        Ok(profile)
    }

    /// Returns the file in this directory that takes the place of one that is missing, after the directory was copied from another machine
    /// or user with the keys in it.
    fn copy_of(&self, file: &Path) -> Option<PathBuf> {
        if !file.is_absolute() || file.exists() {
            return None;
        }
        // The name of the directory can be another one, so all ends of the path are looked for, the longest first.
        let mut rest = file.components();
        while rest.next().is_some() {
            let copy = self.directory.join(rest.as_path());
            if rest.as_path().components().count() > 1 && copy.is_file() {
                return Some(copy);
            }
        }
        None
    }

    /// Writes a profile and makes it the default. The pin is kept if the service is the same, and removed otherwise. With
    /// another URL, the addresses that the service has published are forgotten.
    ///
    /// # Errors
    /// [`ClientError::Name`] or [`ClientError::File`].
    pub fn save(&self, name: &str, profile: &Profile) -> Result<()> {
        let directory = self.of(name)?;
        files::private_directory(&directory)?;
        let before: Option<Profile> = files::optional_json(&directory.join(PROFILE), "a profile")?;
        match before {
            Some(before) if !before.has_service_of(profile).unwrap_or(false) => {
                // The other service can be a recovered copy that lacks the pinned transaction.
                self.rollback_file(name)?.note(false)?;
                self.pin_file(name)?.forget()?;
                self.forget(name, SERVICE)?;
            }
            Some(before) if before.url != profile.url => self.leave_address(name, &before)?,
            _ => {}
        }
        self.remember(name, PROFILE, profile)?;
        files::replace(&self.directory.join(CURRENT), name.as_bytes())
    }

    /// Removes a profile with its pin. Keys and tokens stay in their files. Afterwards there is no default profile if it was this
    /// one.
    ///
    /// # Errors
    /// [`ClientError::NoProfile`], [`ClientError::Name`] or [`ClientError::File`].
    pub fn remove(&self, name: &str) -> Result<()> {
        let directory = self.of(name)?;
        if !directory.join(PROFILE).is_file() {
            return Err(ClientError::NoProfile {
                name: name.to_owned(),
                directory: self.directory.clone(),
            });
        }
        if self.current()?.as_deref() == Some(name) {
            files::remove(&self.directory.join(CURRENT))?;
        }
        std::fs::remove_dir_all(&directory).map_err(files::failed(&directory))
    }

    /// Sends no more requests to the nodes of a profile, whose address changes.
    fn leave_address(&self, name: &str, before: &Profile) -> Result<()> {
        let known = self.known_service(name, before)?;
        self.keep_known_service(name, &known.leaving(&before.url))
    }

    /// Changes the address of a profile, and forgets those that the service has published. Everything else is kept, also
    /// which profile is the default.
    ///
    /// # Errors
    /// [`ClientError::Url`], and as [`Self::load`] and [`Self::save`].
    pub fn set_address(&self, name: &str, url: &str) -> Result<()> {
        let url = base_url(url)?;
        let before = self.load(name)?;
        self.leave_address(name, &before)?;
        self.remember(name, PROFILE, &Profile { url, ..before })
    }

    /// Replaces a profile for the same service, for example after a renewal of its certificate or key. Everything else is kept, also
    /// which profile is the default.
    ///
    /// # Errors
    /// As [`Self::save`].
    pub fn replace(&self, name: &str, profile: &Profile) -> Result<()> {
        self.remember(name, PROFILE, profile)
    }

    /// Stores a value in a file of the profile.
    ///
    /// # Errors
    /// As [`Self::save`].
    pub fn remember<T: Serialize>(&self, name: &str, file: &str, value: &T) -> Result<()> {
        let text =
            serde_json::to_string_pretty(value).map_err(|why| ClientError::malformed("the stored value", why))?;
        files::replace(&self.of(name)?.join(file), text.as_bytes())
    }

    /// Reads a value that [`Self::remember`] has stored; `None` if there is none.
    ///
    /// # Errors
    /// [`ClientError::File`] or [`ClientError::Content`].
    pub fn recall<T: DeserializeOwned>(&self, name: &str, file: &str) -> Result<Option<T>> {
        files::optional_json(&self.of(name)?.join(file), "a valid file for this cgs version")
    }

    /// Removes a value that [`Self::remember`] has stored.
    ///
    /// # Errors
    /// [`ClientError::File`]
    pub fn forget(&self, name: &str, file: &str) -> Result<()> {
        files::remove(&self.of(name)?.join(file))
    }

    /// Reads the data about the service of a profile; empty if there are none, or if they are about another service.
    pub(crate) fn known_service(&self, name: &str, profile: &Profile) -> Result<KnownService> {
        let key = key_id(&profile.service()?)?;
        let known: Option<KnownService> = self.recall(name, SERVICE)?;
        Ok(known
            .filter(|known| known.service_key == key)
            .unwrap_or_else(|| KnownService::new(key)))
    }

    /// Returns all addresses at which the profiles of this directory know, or have known, the service with this certificate.
    pub(crate) fn addresses_of(&self, service: &Certificate) -> Result<Vec<String>> {
        let mut addresses = Vec::new();
        for name in self.names()? {
            // Other profiles only add to what the present one knows, so a damaged one is no reason to stop.
            let Ok(profile) = self.load(&name) else { continue };
            if !profile
                .service()
                .is_ok_and(|known| known.spki_der() == service.spki_der())
            {
                continue;
            }
            let known = self.known_service(&name, &profile)?;
            addresses.extend([profile.url].into_iter().chain(known.addresses).chain(known.left));
        }
        addresses.sort();
        addresses.dedup();
        Ok(addresses)
    }

    /// Stores the data about the service of a profile.
    pub(crate) fn keep_known_service(&self, name: &str, known: &KnownService) -> Result<()> {
        self.remember(name, SERVICE, known)
    }

    pub(crate) fn pin_file(&self, name: &str) -> Result<PinFile> {
        Ok(PinFile::new(self.of(name)?.join(PIN)))
    }

    pub(crate) fn rollback_file(&self, name: &str) -> Result<RollbackFile> {
        Ok(RollbackFile::new(self.of(name)?.join(ROLLBACK)))
    }

    fn of(&self, name: &str) -> Result<PathBuf> {
        let allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        if name.is_empty() || name.len() > MAX_PROFILE_NAME_CHARS || name.starts_with('.') || !name.chars().all(allowed)
        {
            return Err(ClientError::Name {
                what: "profile",
                name: name.chars().take(MAX_PROFILE_NAME_CHARS).collect(),
            });
        }
        Ok(self.directory.join(name))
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
    fn copied_profiles_find_the_keys_that_were_copied_with_them() {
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
        assert_eq!(
            Profiles::in_directory(after).load("a").unwrap(),
            stored,
            "the error names the stored path"
        );
    }

    #[test]
    fn profile_files_are_readable_by_their_owner_only() {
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
    fn the_pin_is_kept_only_if_the_service_is_the_same() {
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
    fn a_removed_profile_is_no_longer_the_default() {
        let base = tempfile::tempdir().unwrap();
        let profiles = Profiles::in_directory(base.path().to_path_buf());
        profiles.save("a", &profile("one")).unwrap();
        profiles.save("b", &profile("two")).unwrap();
        profiles.remove("a").unwrap();
        assert_eq!(
            (profiles.names().unwrap(), profiles.current().unwrap().as_deref()),
            (vec!["b".into()], Some("b"))
        );
        profiles.remove("b").unwrap();
        assert_eq!((profiles.names().unwrap(), profiles.current().unwrap()), (vec![], None));
        assert!(matches!(profiles.remove("b"), Err(ClientError::NoProfile { .. })));
        assert!(matches!(profiles.remove(".."), Err(ClientError::Name { .. })));
    }

    #[test]
    fn names_cannot_leave_the_directory() {
        let profiles = Profiles::in_directory("nowhere".into());
        for bad in ["", ".", "..", "../a", "a/b", ".hidden", "ü", &"x".repeat(129)] {
            assert!(matches!(profiles.load(bad), Err(ClientError::Name { .. })), "{bad}");
        }
        assert!(matches!(profiles.load("a"), Err(ClientError::NoProfile { name, .. }) if name == "a"));
    }
}
