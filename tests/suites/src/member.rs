//! Test members and their key files.

use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use crypto::issue::{Validity, self_signed};
use crypto::{Certificate, Curve, SigningKey};

use crate::Result;

const MEMBER_NAMES: [&str; 3] = ["member0", "member1", "member2"];

/// A directory with `NAME_cert.pem` and `NAME_privk.pem` for each identity, in the layout that the conformance kit
/// uses.
pub struct KeyFolder {
    path: PathBuf,
}

impl KeyFolder {
    /// Generates three members with the member data that the conformance kit expects. Only `member0` has an encryption
    /// key.
    ///
    /// # Errors
    /// If a file system operation or key generation fails.
    pub fn generate(path: &Path) -> Result<Self> {
        Self::with_share_holders(path, 1)
    }

    /// Generates three members. The first `holders` members have encryption keys, and therefore hold recovery shares.
    ///
    /// # Errors
    /// See [`Self::generate`].
    pub fn with_share_holders(path: &Path, holders: usize) -> Result<Self> {
        std::fs::create_dir_all(path)?;
        for name in MEMBER_NAMES {
            Member::create(path, name)?;
            let data = serde_json::json!({"tenantId": "11111111-1111-1111-1111-111111111111", "identifier": name});
            std::fs::write(path.join(format!("{name}_data.json")), data.to_string())?;
        }
        for name in MEMBER_NAMES.iter().take(holders) {
            let (public, private) = cached_share_key(name)?;
            for (file, pem) in [("pubk", public), ("privk", private)] {
                std::fs::write(path.join(format!("{name}_enc_{file}.pem")), pem)?;
            }
        }
        Ok(Self { path: path.to_path_buf() })
    }

    /// Uses an existing key folder without generating any keys.
    #[must_use]
    pub fn existing(path: &Path) -> Self {
        Self { path: path.to_path_buf() }
    }

    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Loads the three members.
    ///
    /// # Errors
    /// If a file is missing or cannot be parsed.
    pub fn members(&self) -> Result<Vec<Member>> {
        MEMBER_NAMES.iter().map(|name| Member::read(&self.path, name)).collect()
    }

    /// Loads the identity called `name` from the folder.
    ///
    /// # Errors
    /// See [`Self::members`].
    pub fn member(&self, name: &str) -> Result<Member> {
        Member::read(&self.path, name)
    }

    /// Returns the private key that decrypts the first member's recovery share.
    ///
    /// # Errors
    /// If the folder does not contain that key.
    pub fn share_key(&self) -> Result<String> {
        Ok(std::fs::read_to_string(self.share_key_file(0))?)
    }

    /// Returns the path of the private key that decrypts a member's recovery share.
    #[must_use]
    pub fn share_key_file(&self, member: usize) -> PathBuf {
        self.path.join(format!("{}_enc_privk.pem", MEMBER_NAMES[member]))
    }
}

pub struct Member {
    /// The member ID, which is the hex-encoded SHA-256 hash of the certificate.
    pub id: String,
    /// The common prefix of the member's file names, as in `NAME_cert.pem`.
    pub name: String,
    pub certificate_file: PathBuf,
    pub key_file: PathBuf,
    key: SigningKey,
}

impl Member {
    fn read(folder: &Path, name: &str) -> Result<Self> {
        let certificate_file = folder.join(format!("{name}_cert.pem"));
        let key_file = folder.join(format!("{name}_privk.pem"));
        let certificate = Certificate::from_pem(&std::fs::read_to_string(&certificate_file)?)?;
        let key = SigningKey::from_pem(&std::fs::read_to_string(&key_file)?)?;
        Ok(Self { id: certificate.id(), name: name.to_owned(), certificate_file, key_file, key })
    }

    /// Generates a key and a self-signed certificate, and writes them to `folder`.
    ///
    /// # Errors
    /// If a file system operation or key generation fails.
    pub fn create(folder: &Path, name: &str) -> Result<Self> {
        let key = SigningKey::generate(Curve::P384)?;
        let certificate = self_signed(&key, name, &[], Validity { from: now() - 60, days: 365 })?;
        std::fs::write(folder.join(format!("{name}_cert.pem")), certificate.to_pem())?;
        std::fs::write(folder.join(format!("{name}_privk.pem")), key.to_pem()?.as_bytes())?;
        Self::read(folder, name)
    }

    /// Signs a governance message with the timestamp `created_at`, in seconds since the Unix epoch.
    ///
    /// # Errors
    /// If signing fails.
    pub fn sign_at(&self, created_at: i64, kind: &str, proposal: Option<&str>, payload: &[u8]) -> Result<Vec<u8>> {
        Ok(crypto::cose::sign_governance(&self.key, &self.id, kind, created_at, proposal, payload)?)
    }

    /// Signs a governance message, using the current time as its timestamp.
    ///
    /// # Errors
    /// If signing fails.
    pub fn sign(&self, kind: &str, proposal: Option<&str>, payload: &[u8]) -> Result<Vec<u8>> {
        self.sign_at(now(), kind, proposal, payload)
    }

    /// Returns the private key and certificate as one PEM bundle, for TLS client authentication.
    ///
    /// # Errors
    /// If either file cannot be read.
    pub fn tls_identity(&self) -> Result<Vec<u8>> {
        let mut pem = std::fs::read(&self.key_file)?;
        pem.push(b'\n');
        pem.extend(std::fs::read(&self.certificate_file)?);
        Ok(pem)
    }
}

/// Returns a member's (public, private) key pair for encrypting recovery shares. Generating a pair takes about 100 ms,
/// so all test processes share one file for each member, next to the test executable.
fn cached_share_key(name: &str) -> Result<(String, String)> {
    let path = std::env::current_exe()?.with_file_name(format!("{name}-share-key.json"));
    let file = std::fs::File::options().create(true).append(true).open(&path)?;
    file.lock()?;
    // The file is empty at first, and incomplete if its writer was killed.
    if let Ok(pair) = serde_json::from_slice(&std::fs::read(&path)?) {
        return Ok(pair);
    }
    let (public, private) = crypto::wrap::generate_rsa_pair()?;
    let pair = (public, private.to_string());
    std::fs::write(&path, serde_json::to_vec(&pair)?)?;
    Ok(pair)
}

fn now() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs().cast_signed())
}
