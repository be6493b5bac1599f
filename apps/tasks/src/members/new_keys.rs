//! Writes new files for a member's keys and certificate.

use std::path::{Path, PathBuf};

use crypto::{
    Certificate, Curve, SigningKey, Zeroizing,
    issue::{Validity, self_signed},
    shell_path, wrap,
};

use super::key_files::{self, PlacedKey, write_new, write_private};
use crate::{
    error::{Result, bail, usage},
    new_file::make_directory,
    reporter::Reporter,
};

/// A member's ID and the paths of its generated files.
#[derive(Debug, Clone)]
pub struct MemberFiles {
    pub id: String,
    pub certificate: PathBuf,
    pub key: PathBuf,
    pub encryption_certificate: Option<PathBuf>,
}

/// A member's key files, which share a name prefix: `NAME_cert.pem` and `NAME_privk.pem`, plus `NAME_enc_privk.pem` and
/// `NAME_enc_pubk.pem` for a recovery share.
#[derive(Debug)]
pub struct MemberKeyFiles {
    pub directory: PathBuf,
    pub name: String,
    /// Passphrase with which to encrypt the private keys.
    pub passphrase: Option<Zeroizing<String>>,
    written: Vec<PathBuf>,
}

impl MemberKeyFiles {
    pub fn new(directory: PathBuf, name: String) -> Self {
        Self { directory, name, passphrase: None, written: Vec::new() }
    }

    pub fn file(&self, ending: &str) -> PathBuf {
        self.directory.join(format!("{}_{ending}.pem", self.name))
    }

    pub fn write_public(&mut self, ending: &str, pem: &str) -> Result {
        write_new(&self.file(ending), pem.as_bytes(), 0o644)?;
        self.written.push(self.file(ending));
        Ok(())
    }

    pub fn write_private(&mut self, ending: &str, pem: &str) -> Result {
        write_private(&self.file(ending), pem, self.passphrase.as_deref().map(String::as_str))?;
        self.written.push(self.file(ending));
        Ok(())
    }

    /// Writes a new key pair for a recovery share, and returns the public key.
    pub fn write_share_key(&mut self) -> Result<String> {
        let (public, private) = wrap::generate_rsa_pair()?;
        self.write_private("enc_privk", &private)?;
        self.write_public("enc_pubk", &public)?;
        Ok(public)
    }

    /// Removes the files written so far, to clean up after a failure.
    pub fn remove(&self) {
        for file in &self.written {
            // A leftover file is harmless, so ignore errors.
            let _ = std::fs::remove_file(file);
        }
    }
}

/// Generates the keys of a member of a local test service, in a directory that has none with this name.
pub fn for_simulation(name: &str, directory: &Path, encryption_key: bool) -> Result<MemberFiles> {
    const DAYS: u32 = 30;
    KeyRequest::new(name, directory, encryption_key, DAYS)?.generate()
}

/// The keys to generate for a member. Existing files are never overwritten.
#[derive(Debug)]
pub struct KeyRequest {
    pub files: MemberKeyFiles,
    /// Whether the member gets a key pair for a recovery share.
    pub encryption_key: bool,
    days: u32,
}

impl KeyRequest {
    pub fn new(name: &str, directory: &Path, encryption_key: bool, days: u32) -> Result<Self> {
        check_name(name)?;
        Ok(Self { files: MemberKeyFiles::new(directory.to_owned(), name.to_owned()), encryption_key, days })
    }

    /// Returns whether the recovery share's key pair exists. Fails if only one of its two files exists.
    pub fn has_share_key(&self) -> Result<bool> {
        let [private, public] = ["enc_privk", "enc_pubk"].map(|suffix| self.files.file(suffix));
        let way_out = match (private.exists(), public.exists()) {
            (has_private, has_public) if has_private == has_public => return Ok(has_private),
            (true, _) => format!(
                "{} is missing. To recreate it, run `openssl pkey -in {} -pubout -out {}`",
                public.display(),
                shell_path(&private),
                shell_path(&public)
            ),
            (false, _) => format!(
                "{} is missing. Restore it, or move {} elsewhere to generate a new key pair",
                private.display(),
                shell_path(&public)
            ),
        };
        let found = if private.exists() { private } else { public };
        Err(usage!("nothing was written: {} exists, but {way_out}", found.display()))
    }

    /// Returns the path of the member's signing key file, if it exists.
    pub fn existing_key(&self) -> Option<PathBuf> {
        Some(self.files.file("privk")).filter(|file| file.exists())
    }

    pub fn generate(mut self) -> Result<MemberFiles> {
        let kept = self.existing_key();
        let key = match &kept {
            Some(file) => key_files::read_signing_key(file)?,
            None => SigningKey::generate(Curve::P384)?,
        };
        let certificate = self_signed(&key, &self.files.name, &[], self.validity())?;
        make_directory(&self.files.directory)?;
        if kept.is_none() {
            self.files.write_private("privk", &key.to_pem()?)?;
        }
        let file = self.files.file("privk");
        self.finish(&certificate, file)
    }

    /// Creates a certificate for a key in a hardware token or vault, generating the key if it does not exist.
    pub fn certify(self, place: &Path, reporter: &Reporter) -> Result<MemberFiles> {
        let key = PlacedKey::open_or_generate(place)?;
        if !key.is_new {
            reporter.note("the key already exists, so the new certificate will use it");
        }
        let certificate = key.certify(&self.files.name, None, self.validity())?;
        make_directory(&self.files.directory)?;
        self.finish(&certificate, key.place)
    }

    /// Returns a validity period that starts an hour ago, so that machines whose clocks are behind accept the
    /// certificate.
    fn validity(&self) -> Validity {
        Validity { from: client::now() - 3600, days: self.days }
    }

    /// Writes the certificate and, if requested, the recovery share's key pair.
    fn finish(mut self, certificate: &Certificate, key: PathBuf) -> Result<MemberFiles> {
        self.files.write_public("cert", &certificate.to_pem())?;
        if self.encryption_key && !self.has_share_key()? {
            self.files.write_share_key()?;
        }
        Ok(MemberFiles {
            id: certificate.id(),
            certificate: self.files.file("cert"),
            key,
            encryption_certificate: self.encryption_key.then(|| self.files.file("enc_pubk")),
        })
    }
}

pub fn check_name(name: &str) -> Result {
    let allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    if name.is_empty() || name.len() > 64 || name.starts_with('.') || !name.chars().all(allowed) {
        bail!("{name:?} is not a valid file name. Use at most 64 characters from A-Z a-z 0-9 . _ -");
    }
    Ok(())
}
