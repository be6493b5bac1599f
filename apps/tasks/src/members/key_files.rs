//! Reads certificates and keys from files in any common format, and from hardware tokens and vaults. Commands extract
//! only the public part that they need; private keys stay where they are.

use std::{
    cell::Cell,
    io::Write as _,
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    sync::Arc,
};

use client::ClientError;
use crypto::{
    Certificate, KeyFile, KeyFileError, SigningKey, Zeroizing, encrypt_private_key,
    issue::{Validity, member_certificate},
};
use process::input::key_files;
use signer::{ExternalKey, KeyReference, SignerError};

use crate::{
    error::{Result, TaskError, usage},
    new_file::{directory, sync_directory},
    reporter::Reporter,
};

/// See [`key_files::take`].
pub fn take<T>(file: &Path, expected: &str, of: impl FnOnce(&KeyFile) -> Result<T, KeyFileError>) -> Result<(T, bool)> {
    Ok(key_files::take(file, client::passphrase_for, expected, of)?)
}

/// Extracts a public item to send to the service, and prints a note if the file also contains a private key.
fn extract_public<T>(
    file: &Path,
    expected: &str,
    reporter: &Reporter,
    of: impl FnOnce(&KeyFile) -> Result<T, KeyFileError>,
) -> Result<T> {
    let (taken, has_private_key) = take(file, expected, of)?;
    if has_private_key {
        reporter.note(format!("{} also contains a private key, which will not be sent", file.display()));
    }
    Ok(taken)
}

pub fn read_service_certificate(file: &Path) -> Result<Certificate> {
    Ok(key_files::of_service(file, client::passphrase_for)?)
}

/// Reads a member certificate, whose key must be suitable for signing requests.
pub fn read_member_certificate(file: &Path, reporter: &Reporter) -> Result<Certificate> {
    extract_public(file, "a member certificate", reporter, |keys| keys.member_certificate().cloned())
}

pub fn read_user_certificate(file: &Path, reporter: &Reporter) -> Result<Certificate> {
    extract_public(file, "a certificate", reporter, |keys| keys.certificate().cloned())
}

/// Reads all certificates in a file and returns them as concatenated PEM.
pub fn read_bundle(file: &Path, reporter: &Reporter) -> Result<String> {
    extract_public(file, "a certificate bundle", reporter, |keys| {
        keys.certificate().or_else(|why| keys.certificates().first().ok_or(why))?;
        Ok(keys.certificates().iter().map(Certificate::to_pem).collect())
    })
}

/// Reads the public key used to encrypt a recovery share, and returns it as PEM.
pub fn read_share_encryption_key(file: &Path, reporter: &Reporter) -> Result<String> {
    extract_public(file, "a recovery key", reporter, KeyFile::encryption_key)
}

pub fn read_signing_key(file: &Path) -> Result<SigningKey> {
    let (key, _) = take(file, "a member's private key", |keys| keys.signing_key(&|| client::passphrase_for(file)))?;
    Ok(key)
}

/// Reads the private key used to decrypt a recovery share, and returns it as PEM.
pub fn read_share_decryption_key(file: &Path, passphrase: key_files::Passphrase) -> Result<Zeroizing<String>> {
    let expected = "a private key for decrypting recovery shares";
    let (key, _) = key_files::take(file, passphrase, expected, |keys| keys.decryption_key(&|| passphrase(file)))?;
    Ok(key)
}

/// Creates a file and syncs it to disk before returning, because a service may rely on the key from then on. Removes
/// the file on failure.
pub fn write_new(path: &Path, content: &[u8], mode: u32) -> Result {
    let mut options = std::fs::OpenOptions::new();
    let opened = options.write(true).create_new(true).mode(mode).open(path);
    let mut file = opened.map_err(TaskError::file(path))?;
    let written = file.write_all(content).and_then(|()| file.sync_all());
    let written = written.map_err(TaskError::file(path)).and_then(|()| sync_directory(directory(path)));
    if written.is_err() {
        // Remove the incomplete file. Ignore a failure to do so, because the write error is more informative.
        let _ = std::fs::remove_file(path);
    }
    written
}

/// Writes a private key to a new file that only its owner can read, encrypted if there is a passphrase.
pub fn write_private(path: &Path, pem: &str, passphrase: Option<&str>) -> Result {
    match passphrase {
        Some(passphrase) => write_new(path, encrypt_private_key(pem, passphrase)?.as_bytes(), 0o600),
        None => write_new(path, pem.as_bytes(), 0o600),
    }
}

/// Returns whether the private key in a file is encrypted with a passphrase, or `None` if the file cannot be read as
/// text.
pub fn has_passphrase(file: &Path) -> Option<bool> {
    let content = std::fs::read_to_string(file).map(Zeroizing::new).ok()?;
    Some(content.contains("ENCRYPTED"))
}

/// Pins a vault reference to the key's current version. File paths and other references are returned unchanged.
pub fn with_version(path: &Path) -> Result<PathBuf> {
    let Some(reference) = KeyReference::parse(path) else {
        return Ok(path.to_path_buf());
    };
    let resolved = reference.and_then(|reference| signer::resolve(&reference));
    Ok(resolved.map_err(ClientError::from)?.to_string().into())
}

/// A key that never leaves its hardware token or vault.
#[derive(Debug)]
pub struct PlacedKey {
    pub key: Arc<dyn ExternalKey>,
    /// The key's reference, as stored in profiles.
    pub place: PathBuf,
    pub is_new: bool,
}

impl PlacedKey {
    /// Opens the key that `place` refers to, or generates it if it does not exist.
    pub fn open_or_generate(place: &Path) -> Result<Self> {
        let reference = KeyReference::parse(place).ok_or_else(|| {
            let file = place.display();
            usage!(
                "{file} does not refer to a key in a token or vault. The reference must start with pkcs11: or \
                 https://"
            )
        })?;
        let reference = reference.map_err(ClientError::from)?;
        let pin = || client::passphrase_for(place);
        let mut opened = signer::open(&reference, &pin);
        let is_new = matches!(opened, Err(SignerError::NotFound(_)));
        if is_new {
            opened = signer::generate(&reference, &pin);
        }
        let opened = opened.map_err(ClientError::from)?;
        Ok(Self { key: opened.key, place: opened.reference.to_string().into(), is_new })
    }

    /// Creates a member certificate for this key. A replacement certificate includes `member_id`, the ID derived from
    /// the member's first certificate.
    pub fn certify(&self, name: &str, member_id: Option<&str>, validity: Validity) -> Result<Certificate> {
        let failure = Cell::new(None);
        let sign = |data: &[u8]| self.key.sign(data).map_err(|why| failure.set(Some(why))).ok();
        let certificate = member_certificate(self.key.public(), name, member_id, validity, sign);
        match failure.take() {
            Some(why) => Err(ClientError::from(why).into()),
            None => Ok(certificate?),
        }
    }
}

#[cfg(test)]
mod tests {
    use crypto::{
        Curve, SigningKey,
        issue::{Validity, self_signed},
        wrap,
    };

    use super::*;

    #[test]
    fn private_keys_stay_in_their_files() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("both.pem");
        let reporter = &Reporter::silent();
        let key = SigningKey::generate(Curve::P256).unwrap();
        let certificate = self_signed(&key, "x", &[], Validity { from: 0, days: 1 }).unwrap();
        let (public, private) = wrap::generate_rsa_pair().unwrap();
        let both = [key.to_pem().unwrap().as_str(), &certificate.to_pem(), &certificate.to_pem()].concat();
        std::fs::write(&file, both.replace('\n', "\r\n")).unwrap();
        assert_eq!(read_bundle(&file, reporter).unwrap(), certificate.to_pem().repeat(2));
        assert_eq!(read_member_certificate(&file, reporter).unwrap(), certificate);
        std::fs::write(&file, [private.as_str(), &public].concat()).unwrap();
        assert_eq!(read_share_encryption_key(&file, reporter).unwrap(), public);
        let why = read_bundle(&file, reporter).unwrap_err().to_string();
        assert!(why.contains("both.pem is not a certificate bundle: expected a certificate"), "{why}");
    }
}
