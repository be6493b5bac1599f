//! Compares a member's registered recovery key with the private key that the member holds.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use connection::{
    finding::{Concern, Refusal, RiskFinding},
    identity::passphrase_without_prompt,
};
use crypto::{Certificate, KeyFile, KeyFileError, Zeroizing};
use protocol::custody::{MemberConfirmation, recovery_key_digest};
use serde::Serialize;
use signer::KeyReference;

use crate::{ClientError, Hint, Member, Profile, Profiles, Result, Service, key_files::read_key_file, passphrase_for};

const WHAT: &str = "a private key for decrypting recovery shares";

/// Lists the digests of the recovery keys that a profile's member has confirmed.
const CONFIRMED_FILE: &str = "recovery-keys.json";

type PassphraseSource = fn(&Path) -> Result<Zeroizing<String>, String>;

/// Identifies a recovery key whose private key the caller holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecoveryKey {
    pub(super) digest: String,
}

/// How a member's registered recovery key compares with the key that the member holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum RecoveryKeyStatus {
    /// The member holds the registered key.
    Confirmed,
    /// The member has not confirmed the registered key, and no private key was available.
    Unconfirmed,
    /// The member holds a different key.
    Mismatch,
    /// The caller receives no recovery share.
    NoShare,
}

/// Returns the digest of the key to which a member's recovery share is encrypted, or `None` if it gets no share. A key
/// that cannot be parsed has the empty digest, which nobody can confirm.
pub(super) fn registered_key(member: &Member) -> Option<String> {
    let digest = member.public_encryption_key.as_deref().and_then(protocol::custody::recovery_key_digest);
    (member.recovery_role != crate::RecoveryRole::NonParticipant).then(|| digest.unwrap_or_default())
}

impl RecoveryKey {
    /// Reads a private key file. The passphrase comes from [`passphrase_for`].
    ///
    /// # Errors
    /// [`ClientError::File`], [`ClientError::Content`] or [`ClientError::Passphrase`].
    pub fn read(file: &Path) -> Result<Self> {
        Self::read_with(file, passphrase_for)
    }

    /// Identifies a key by its PEM-encoded public key. The caller must have derived that from its own private key.
    ///
    /// # Errors
    /// [`ClientError::Malformed`] if `pem` is not a public key.
    pub fn from_public_pem(pem: &str) -> Result<Self> {
        let digest = recovery_key_digest(pem).map(|digest| Self { digest });
        digest.ok_or_else(|| ClientError::malformed("the recovery key", "it is not a PEM public key"))
    }

    fn read_with(file: &Path, passphrase: PassphraseSource) -> Result<Self> {
        let invalid = |why| ClientError::key_file(file, WHAT, why);
        let ask = || passphrase(file);
        let pem = read_key_file(file, WHAT)?.decryption_key(&ask).map_err(invalid)?;
        Self::from_private_pem(file, &pem)
    }

    /// Identifies a key by the decrypted contents of its `file`.
    ///
    /// # Errors
    /// [`ClientError::Content`]
    pub fn from_private_pem(file: &Path, pem: &str) -> Result<Self> {
        let invalid = |why| ClientError::key_file(file, WHAT, why);
        let decrypted =
            KeyFile::read(file, pem.as_bytes(), &|| Err("the key is encrypted".to_owned())).map_err(invalid)?;
        let public = decrypted.derived_public_keys().pop();
        let public = public.ok_or_else(|| invalid(KeyFileError::Content("it has no public key".into())))?;
        Ok(Self { digest: crypto::sha256_hex(&public) })
    }
}

impl Profile {
    /// Returns the file `NAME_enc_privk.pem` that `cgs member keygen` writes next to the signing key, if it exists. If
    /// the signing key is in a hardware token or vault, the file is next to the certificate.
    pub fn recovery_key_file(&self) -> Option<PathBuf> {
        let key = self.member_key_file.as_ref()?;
        let (near, suffix) = match &self.member_certificate_file {
            Some(certificate) if KeyReference::parse(key).is_some() => (certificate, "_cert.pem"),
            _ => (key, "_privk.pem"),
        };
        let name = near.file_name()?.to_str()?.strip_suffix(suffix)?;
        Some(near.with_file_name(format!("{name}_enc_privk.pem"))).filter(|file| file.exists())
    }
}

impl Profiles {
    /// Refuses a recovery key for the profile `name` if a profile uses it for another service. A share
    /// does not identify its service, so one service could have the member decrypt the other's share (D92).
    ///
    /// # Errors
    /// [`ClientError::Blocked`], or an error from reading a profile.
    pub fn check_recovery_key_is_unshared(&self, name: &str, key: &RecoveryKey) -> Result<()> {
        for other in self.names()? {
            // An unreadable profile must not prevent another service's recovery.
            if self.confirmed_keys(&other).is_ok_and(|keys| keys.contains(&key.digest))
                && self.service_keys(name)?.is_disjoint(&self.service_keys(&other)?)
            {
                let text = format!(
                    "the profile {other} uses the same recovery key for another service, whose recovery share this \
                     service could then obtain. Use new keys for each service"
                );
                let findings =
                    vec![RiskFinding::new(Concern::SharedRecoveryKey, text).then(Hint::RemoveProfile { name: other })];
                return Err(ClientError::Blocked { refusal: Refusal { findings } });
            }
        }
        Ok(())
    }

    fn confirmed_keys(&self, name: &str) -> Result<BTreeSet<String>> {
        Ok(self.recall(name, CONFIRMED_FILE)?.unwrap_or_default())
    }

    /// Returns the public keys of a profile's service, including those from before its recoveries.
    fn service_keys(&self, name: &str) -> Result<BTreeSet<Vec<u8>>> {
        let earlier = self.earlier_services(name)?.into_iter().map(|earlier| earlier.service_certificate);
        earlier
            .chain([self.load(name)?.service_certificate])
            .map(|pem| Ok(Certificate::from_pem(&pem)?.spki_der().to_vec()))
            .collect()
    }
}

impl Service {
    /// See [`Profiles::check_recovery_key_is_unshared`].
    pub(super) fn check_recovery_key_is_unshared(&self, member: Option<&Member>) -> Result<()> {
        let checked = self.gate_profile().zip(member.and_then(registered_key));
        checked.map_or(Ok(()), |((profiles, name), digest)| {
            profiles.check_recovery_key_is_unshared(name, &RecoveryKey { digest })
        })
    }

    /// Reserves a confirmed recovery key for this service.
    pub(super) fn reserve_recovery_key(&self, digest: Option<&String>) -> Result<()> {
        if let Some(((profiles, name), digest)) = self.gate_profile().zip(digest) {
            let mut keys = profiles.confirmed_keys(name)?;
            let key = RecoveryKey { digest: digest.clone() };
            // The digest comes from the service, which must not be able to block another service's key.
            if keys.insert(digest.clone())
                && (profiles.check_recovery_key_is_unshared(name, &key).is_ok()
                    || self.local_recovery_key(false)? == Some(key))
            {
                profiles.remember(name, CONFIRMED_FILE, &keys)?;
            }
        }
        Ok(())
    }

    /// Compares the member's registered key with `given`. Without `given`, an earlier confirmation is enough, and
    /// otherwise the profile's key file is read. Its passphrase is requested only if `can_prompt` is set.
    pub(super) fn recovery_key_status(
        &self,
        member: &Member,
        confirmation: Option<&MemberConfirmation>,
        given: Option<&RecoveryKey>,
        can_prompt: bool,
    ) -> Result<RecoveryKeyStatus> {
        let Some(registered) = registered_key(member) else {
            return Ok(RecoveryKeyStatus::NoShare);
        };
        let confirmed = confirmation.and_then(|confirmation| confirmation.recovery_key.as_ref());
        self.reserve_recovery_key(confirmed)?;
        let held = match given {
            Some(key) => Some(key.clone()),
            None if confirmed == Some(&registered) => return Ok(RecoveryKeyStatus::Confirmed),
            None => self.local_recovery_key(can_prompt)?,
        };
        Ok(match held {
            Some(key) if key.digest == registered => RecoveryKeyStatus::Confirmed,
            Some(_) => RecoveryKeyStatus::Mismatch,
            None => RecoveryKeyStatus::Unconfirmed,
        })
    }

    /// Reads the profile's recovery key. Unless `can_prompt` is set, a key that cannot be read counts as absent.
    pub(super) fn local_recovery_key(&self, can_prompt: bool) -> Result<Option<RecoveryKey>> {
        let profile = self.gate_profile().map(|(profiles, name)| profiles.load(name));
        let Some(file) = profile.transpose()?.and_then(|profile| profile.recovery_key_file()) else {
            return Ok(None);
        };
        if can_prompt {
            return RecoveryKey::read(&file).map(Some);
        }
        let key = RecoveryKey::read_with(&file, passphrase_without_prompt);
        Ok((key.inspect_err(|why| tracing::debug!(%why, "the recovery key stays unconfirmed"))).ok())
    }
}
