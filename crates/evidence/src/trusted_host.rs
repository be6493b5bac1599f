//! Evidence from a machine without a TEE, signed by an operator whom the parties trust.

use std::{
    path::{Path, PathBuf},
    time::SystemTime,
};

use attestation::{ParsedEvidence, TrustedHost, report_data_of};
use crypto::{PublicKey, SigningKey, Zeroizing};

use crate::{EvidenceError, Obtaining, Result, Source};

/// Maximum size of a key file, in bytes.
const MAX_FILE_BYTES: u64 = 16 << 10;

/// The private key of a trusted host's operator, which signs evidence in place of hardware.
#[derive(Debug)]
pub struct OperatorKey {
    path: PathBuf,
    key: SigningKey,
}

impl OperatorKey {
    /// Reads an unencrypted elliptic curve private key from a PEM file.
    ///
    /// # Errors
    /// Returns [`EvidenceError::File`] if the file cannot be read, or [`EvidenceError::Malformed`] if it contains no
    /// such key.
    pub fn read(path: &Path) -> Result<Self> {
        let text = std::fs::File::open(path).and_then(|file| strict_input::text::read(file, MAX_FILE_BYTES));
        let text = Zeroizing::new(text.map_err(EvidenceError::file(path))?);
        let key = SigningKey::from_pem(&text).map_err(|why| {
            let why = format!("{why}. Use the operator's private key file, not the one that ends in .pub");
            EvidenceError::malformed(path.display().to_string(), why)
        })?;
        Ok(Self { path: path.to_path_buf(), key })
    }

    /// Returns the public key, which the contract's policy must list.
    pub fn public(&self) -> &PublicKey {
        self.key.public()
    }

    fn sign(&self, public_key_pem: &[u8], nonce: Option<&[u8; 32]>) -> Result<Box<dyn ParsedEvidence>> {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        match TrustedHost::sign(&self.key, &report_data_of(public_key_pem, nonce), now) {
            Ok(evidence) => Ok(Box::new(evidence)),
            Err(why) => Err(EvidenceError::malformed(self.path.display().to_string(), why)),
        }
    }
}

impl Source for OperatorKey {
    fn evidence<'a>(&'a self, public_key_pem: &'a [u8], nonce: Option<&'a [u8; 32]>) -> Obtaining<'a> {
        Box::pin(std::future::ready(self.sign(public_key_pem, nonce)))
    }
}
