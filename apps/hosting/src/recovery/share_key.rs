//! The private key that decrypts a member's recovery share.

use std::path::{Path, PathBuf};

use client::{ClientError, custody::RecoveryKey};
use crypto::Zeroizing;
use signer::KeyReference;
use tasks::{
    error::{Result, usage},
    members::key_files,
};

use crate::ActiveProfile;

pub struct ShareKey {
    file: PathBuf,
    pem: Zeroizing<String>,
}

impl ShareKey {
    /// Reads the key from the given file or, by default, from the file next to the member's signing key.
    pub fn find(given: Option<&Path>, active: &ActiveProfile<'_>) -> Result<Self> {
        let file = match given {
            Some(file) => file.to_owned(),
            None => default_share_key_path(active)?,
        };

        let pem = key_files::read_share_decryption_key(&file)?;
        active.profiles.check_recovery_key_is_unshared(&active.name, &RecoveryKey::from_private_pem(&file, &pem)?)?;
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
fn default_share_key_path(active: &ActiveProfile<'_>) -> Result<PathBuf> {
    let profile = active.profiles.load(&active.name)?;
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
