//! The private key that decrypts a member's recovery share.

use std::path::{Path, PathBuf};

use client::{ClientError, Profiles, custody::RecoveryKey};
use crypto::Zeroizing;
use process::input::key_files::Passphrase;
use signer::KeyReference;

use crate::{
    error::{Result, usage},
    members::key_files,
};

/// Where a member's recovery key is.
#[derive(Debug, Clone, Copy)]
pub struct ShareKeySource<'a> {
    pub profiles: &'a Profiles,
    pub profile: &'a str,
    /// The key's file, unless it is next to the profile's signing key.
    pub file: Option<&'a Path>,
    pub passphrase: Passphrase,
}

pub struct ShareKey {
    file: PathBuf,
    pem: Zeroizing<String>,
}

impl ShareKey {
    /// Reads the key from the given file or, by default, from the file next to the member's signing key.
    pub fn find(source: ShareKeySource<'_>) -> Result<Self> {
        let file = match source.file {
            Some(file) => file.to_owned(),
            None => default_share_key_path(source)?,
        };

        let pem = key_files::read_share_decryption_key(&file, source.passphrase)?;
        source.profiles.check_recovery_key_is_unshared(source.profile, &RecoveryKey::from_private_pem(&file, &pem)?)?;
        Ok(Self { file, pem })
    }

    /// Decrypts the member's recovery share.
    pub fn open(&self, encrypted: &[u8]) -> Result<Zeroizing<Vec<u8>>> {
        crypto::wrap::rsa_oaep_decrypt(&self.pem, encrypted).map_err(|_| {
            usage!(
                "{} cannot decrypt your recovery share, which was encrypted with a different key. Pass the matching \
                 private key with --encryption-key",
                self.file.display()
            )
        })
    }
}

/// Returns the path of the recovery share's key, which is stored next to the member's signing key.
fn default_share_key_path(source: ShareKeySource<'_>) -> Result<PathBuf> {
    let profile = source.profiles.load(source.profile)?;
    let near = profile.member_key_file.as_deref().ok_or(ClientError::NoIdentity)?;
    profile.recovery_key_file().ok_or_else(|| {
        let near = match &profile.member_certificate_file {
            Some(certificate) if KeyReference::parse(near).is_some() => certificate,
            _ => near,
        };
        let beside = near.parent().unwrap_or(Path::new(".")).display();
        usage!(
            "could not find the private key for your recovery share in {beside}. Pass its path with --encryption-key"
        )
    })
}
