//! Writes new files for a member's keys and certificate.

use std::path::PathBuf;

use crypto::{Zeroizing, wrap};
use tasks::{
    error::Result,
    members::key_files::{write_new, write_private},
};

/// A member's key files, which share a name prefix: `NAME_cert.pem` and `NAME_privk.pem`, plus `NAME_enc_privk.pem` and
/// `NAME_enc_pubk.pem` for a recovery share.
#[derive(Debug)]
pub(super) struct MemberKeyFiles {
    pub(super) directory: PathBuf,
    pub(super) name: String,
    /// Passphrase with which to encrypt the private keys.
    pub(super) passphrase: Option<Zeroizing<String>>,
    written: Vec<PathBuf>,
}

impl MemberKeyFiles {
    pub(super) fn new(directory: PathBuf, name: String) -> Self {
        Self { directory, name, passphrase: None, written: Vec::new() }
    }

    pub(super) fn file(&self, ending: &str) -> PathBuf {
        self.directory.join(format!("{}_{ending}.pem", self.name))
    }

    pub(super) fn write_public(&mut self, ending: &str, pem: &str) -> Result {
        write_new(&self.file(ending), pem.as_bytes(), 0o644)?;
        self.written.push(self.file(ending));
        Ok(())
    }

    pub(super) fn write_private(&mut self, ending: &str, pem: &str) -> Result {
        write_private(&self.file(ending), pem, self.passphrase.as_deref().map(String::as_str))?;
        self.written.push(self.file(ending));
        Ok(())
    }

    /// Writes a new key pair for a recovery share, and returns the public key.
    pub(super) fn write_share_key(&mut self) -> Result<String> {
        let (public, private) = wrap::generate_rsa_pair()?;
        self.write_private("enc_privk", &private)?;
        self.write_public("enc_pubk", &public)?;
        Ok(public)
    }

    /// Removes the files written so far, to clean up after a failure.
    pub(super) fn remove(&self) {
        for file in &self.written {
            // A leftover file is harmless, so ignore errors.
            let _ = std::fs::remove_file(file);
        }
    }
}
