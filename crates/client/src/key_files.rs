//! Reads a member's certificate and key from files, a hardware token or a vault.

use std::{fs::File, io::Read as _, path::Path};

use connection::files;
use crypto::{KeyFile, Zeroizing};
use signer::{KeyReference, SignerError};

use crate::{ClientError, Identity, Result, passphrase_for};

/// Maximum size of a certificate or key file, in bytes.
const MAX_KEY_FILE_BYTES: u64 = 1 << 20;

const PRIVATE_KEY: &str = "a member's private key";

/// Reads a certificate and key from files in any format that [`KeyFile`] supports. Both can be in the same file.
/// The passphrase for an encrypted key comes from [`passphrase_for`].
///
/// Either path can instead be a [`KeyReference`] to a hardware token or vault, in which case the key stays there.
/// The passphrase for the reference is used as the token's PIN, and the call blocks until the token or vault
/// responds.
///
/// # Errors
/// [`ClientError::File`] or [`ClientError::Content`], with the path of the offending file, or
/// [`ClientError::Signer`] for a key reference.
pub fn read_identity(certificate_file: &Path, key_file: &Path) -> Result<Identity> {
    if let Some(reference) = KeyReference::parse(key_file) {
        return open_external(certificate_file, key_file, &reference?);
    }
    let of_member = |why| ClientError::key_file(certificate_file, "a member certificate", why);
    let keys = || read_key_file(key_file, PRIVATE_KEY);
    if let Some(reference) = KeyReference::parse(certificate_file) {
        let key = keys()?.signing_key(&|| passphrase_for(key_file));
        let key = key.map_err(|why| ClientError::key_file(key_file, PRIVATE_KEY, why))?;
        return Identity::new(signer::certificate(&reference?)?, key);
    }
    let certificates = read_key_file(certificate_file, "a certificate")?;
    let keys = keys()?;
    let key = keys.signing_key(&|| passphrase_for(key_file)).map_err(|why| {
        // If the private key cannot be used and the certificate is for an unsupported key type too, report the
        // certificate's error, which is more helpful.
        match certificates.member_certificate() {
            Err(why) => of_member(why),
            Ok(_) => ClientError::key_file(key_file, PRIVATE_KEY, why),
        }
    })?;
    if let Some(certificate) = certificates.certificate_for(key.public()) {
        return Identity::new(certificate.clone(), key);
    }
    let certificate = certificates.member_certificate();
    certificate.map_err(of_member)?;
    Err(ClientError::Content {
        path: key_file.to_path_buf(),
        what: "the key for the member certificate",
        why: format!("the key does not match {}", certificate_file.display()),
    })
}

/// Opens a key in a hardware token or vault.
fn open_external(certificate_file: &Path, key_file: &Path, reference: &KeyReference) -> Result<Identity> {
    let opened = signer::open(reference, &|| passphrase_for(key_file))?;
    if certificate_file == key_file {
        let missing = || {
            SignerError::NotFound(format!(
                "no certificate is stored with the key {reference}. Specify a certificate file"
            ))
        };
        let certificate = opened.certificate.clone().ok_or_else(missing)?;
        return Identity::with_opened_key(certificate, opened);
    }
    if let Some(reference) = KeyReference::parse(certificate_file) {
        return Identity::with_opened_key(signer::certificate(&reference?)?, opened);
    }
    let certificates = read_key_file(certificate_file, "a certificate")?;
    if let Some(certificate) = certificates.certificate_for(opened.key.public()) {
        return Identity::with_opened_key(certificate.clone(), opened);
    }
    // No certificate matches the current key. The vault may have rotated the key since the certificate was issued,
    // so try the key's previous versions.
    let versions = if reference.follows_versions() { signer::versions(reference)? } else { Vec::new() };
    for version in &versions {
        let Ok(earlier) = signer::open(version, &|| passphrase_for(key_file)) else {
            continue;
        };
        if let Some(certificate) = certificates.certificate_for(earlier.key.public()) {
            return Identity::with_opened_key(certificate.clone(), earlier);
        }
    }
    Err(ClientError::Content {
        path: certificate_file.to_path_buf(),
        what: "the certificate for the member key",
        why: format!("the file contains no certificate for {reference}"),
    })
}

/// Reads a file that contains certificates or keys.
pub(crate) fn read_key_file(path: &Path, what: &'static str) -> Result<KeyFile> {
    let mut bytes = Zeroizing::new(Vec::new());
    let file = File::open(path).map_err(files::io_error(path))?;
    file.take(MAX_KEY_FILE_BYTES + 1).read_to_end(&mut bytes).map_err(files::io_error(path))?;
    if bytes.len() as u64 > MAX_KEY_FILE_BYTES {
        return Err(ClientError::Content {
            path: path.to_path_buf(),
            what,
            why: format!("the file is larger than {MAX_KEY_FILE_BYTES} bytes"),
        });
    }
    KeyFile::read(path, &bytes, &|| passphrase_for(path)).map_err(|why| ClientError::key_file(path, what, why))
}

#[cfg(test)]
mod tests {
    use crypto::{
        Curve, SigningKey,
        issue::{Validity, self_signed},
    };

    use super::*;

    #[test]
    fn certificate_and_key_can_share_one_file() {
        let directory = tempfile::tempdir().unwrap();
        let validity = Validity { from: 1_700_000_000, days: 1 };
        let key = SigningKey::generate(Curve::P256).unwrap();
        let certificate = self_signed(&key, "member", &[], validity).unwrap();
        let [both, other] = ["both.pem", "other.pem"].map(|name| directory.path().join(name));
        std::fs::write(&both, [key.to_pem().unwrap().as_str(), &certificate.to_pem()].concat()).unwrap();
        assert_eq!(read_identity(&both, &both).unwrap().id(), certificate.id());
        std::fs::write(&other, SigningKey::generate(Curve::P256).unwrap().to_pem().unwrap().as_str()).unwrap();
        let error = |certificate, key| read_identity(certificate, key).unwrap_err().to_string();
        assert!(error(&both, &other).contains("the key does not match"), "{}", error(&both, &other));
        assert!(error(&other, &both).contains("expected a certificate, but the file contains a private key"));
        std::fs::write(&other, certificate.to_pem()).unwrap();
        let without = error(&other, &other);
        assert!(without.contains("is not a member's private key: expected a private key"), "{without}");
    }
}
