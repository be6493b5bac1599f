//! The keystore, which holds a node's keys and ledger secrets in sealed form between restarts.

mod sealed_key;

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use crypto::{AesKey, Certificate, SigningKey, Zeroizing};
use disk::Disk;
use evidence::KeyInputs;
use ledger::{LedgerError, secrets::LedgerSecrets};
use protocol::custody::{AttestedOrigin, Binding};
use replication::ReplicationError;
use serde::{Deserialize, Serialize};

use sealed_key::SEALED_KEY;
pub(crate) use sealed_key::WrappingKey;

/// File that holds the sealing key. It is the only secret stored in plaintext, and exists only on the virtual platform,
/// which has no hardware to seal with.
const SEALING_KEY: &str = "sealing.key";
const IDENTITY: &str = "identity.sealed";
const SECRETS: &str = "ledger_secrets.sealed";
const ENCRYPTION_KEY: &str = "encryption_key.sealed";
/// The files that the sealing key encrypts.
const SEALED_FILES: [&str; 3] = [IDENTITY, SECRETS, ENCRYPTION_KEY];
/// Suffix of a file that is encrypted with a new sealing key, and is waiting to replace the file without the suffix.
const STAGED: &str = ".new";
/// File that caches the processor's certificate chain. It is neither secret nor trusted.
pub(crate) const PROCESSOR_CHAIN: &str = "processor_chain.pem";
/// The entries of a state directory that a node creates only after it has stored its keys in the identity file.
const AFTER_IDENTITY: [&str; 5] = [SECRETS, ENCRYPTION_KEY, "covered", "index", "log"];

type Result<T = (), E = KeystoreError> = std::result::Result<T, E>;

/// A keystore error. No error message contains key material.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum KeystoreError {
    /// A file system operation failed.
    #[error(transparent)]
    Disk(#[from] disk::DiskError),
    /// A key could not be generated, sealed or read.
    #[error(transparent)]
    Crypto(#[from] crypto::CryptoError),
    /// A file was sealed with a different key or has been modified.
    #[error(
        "{file}: cannot decrypt the file with this node's sealing key. The file was modified or comes from a \
         different directory. Restore the complete state directory from the same backup as the ledger directory. If \
         you have no such backup, set `command.type` to Recover to recover the service with the members' recovery \
         shares"
    )]
    Sealed { file: PathBuf },
    /// The sealing key is missing.
    #[error(
        "{file}: the sealing key (sealing.key) is missing. Restore the complete state directory from the same backup \
         as the ledger directory. If an SEV-SNP node wrote the file, the key was never stored unencrypted and a \
         backup will not help. In that case, set `command.type` to Recover to recover the service with the members' \
         recovery shares"
    )]
    NoKey {
        /// The sealed file that cannot be opened.
        file: PathBuf,
    },
    /// An SEV-SNP node's sealing key cannot be decrypted.
    #[error(
        "{file}: this guest cannot unseal its keys: {why}. Unsealing requires the same guest on the same processor. \
         Since the node last started, either the processor firmware was downgraded or one of the following changed: \
         the launch measurement (firmware, kernel or program), the guest policy, the host data, the processor or the \
         file. Nothing was changed. Start the guest on the same machine with its previous configuration. To recover \
         the service with the members' recovery shares instead, keep both directories, set `command.type` to Recover \
         and restart the node"
    )]
    OtherGuest { file: PathBuf, why: String },
    /// The CPU unsealed the keys, but then provided no wrapping key for its attested firmware and VMPL.
    #[error(
        "{file}: the node cannot confirm that its keys are sealed for the attested firmware, because {why}. Nothing \
         was changed. Check the warnings above, and restart the guest"
    )]
    NotResealed { file: PathBuf, why: &'static str },
    /// The CPU cannot derive a key for this guest.
    #[error(transparent)]
    Processor(#[from] evidence::EvidenceError),
    /// The stored ledger secrets do not match the ledger, because the two are from different points in time.
    #[error(
        "{file}: the file does not match the ledger: {why}. Restore the complete state and ledger directories from \
         the same backup. If you have no such backup, set `command.type` to Recover to recover the service with the \
         members' recovery shares"
    )]
    OtherDay {
        file: PathBuf,
        /// A description of the first mismatch.
        why: String,
    },
    /// A file was decrypted successfully, but its content is invalid.
    #[error("{file}: {why}. The file was written by a different cgs version")]
    Content { file: PathBuf, why: String },
}

/// The service's and this node's keys and certificates.
pub(crate) struct Identity {
    pub(crate) service_key: SigningKey,
    pub(crate) service_certificate: Certificate,
    pub(crate) node_key: SigningKey,
    pub(crate) node_certificate: Certificate,
    pub(crate) self_signed: Certificate,
    /// Key for the MACs that protect the Raft log and its metadata.
    pub(crate) mac_key: [u8; 32],
    /// The service key's origin. It is sealed in one record with the key, so the host cannot remove it.
    pub(crate) origin: Option<AttestedOrigin>,
}

impl Identity {
    /// Returns the nodes that may receive the service key, if it is bound.
    pub(crate) fn binding(&self) -> Option<&Binding> {
        self.origin.as_ref()?.origin.binding.as_ref()
    }

    /// Returns whether `key` is the service key, or the key from which this node took over. A successor's configuration
    /// can still contain the previous certificate.
    pub(crate) fn belongs_to(&self, key: &crypto::PublicKey) -> bool {
        let origin = self.origin.as_ref().map(|attested| &attested.origin);
        let own = origin.filter(|origin| origin.is_handover() && origin.node == self.node_key.public().id());
        self.service_key.public() == key || own.is_some_and(|origin| origin.previous_key == Some(key.id()))
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredIdentity {
    service_key: String,
    service_certificate: String,
    node_key: String,
    node_certificate: String,
    self_signed: String,
    mac_key: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    origin: Option<AttestedOrigin>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredSecret {
    version: u64,
    key: String,
}

/// The on-disk format of the ledger secrets.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredSecrets {
    secrets: Vec<StoredSecret>,
    next: String,
}

/// The PEM-encoded RSA key pair to which other nodes encrypt ledger secrets.
pub(crate) struct EncryptionKeyPair {
    pub(crate) public: String,
    pub(crate) private: Zeroizing<String>,
}

impl EncryptionKeyPair {
    /// Decrypts data that was encrypted to the public key.
    ///
    /// # Errors
    /// Returns [`crypto::CryptoError::Decryption`] if the data cannot be decrypted.
    pub(crate) fn decrypt(&self, data: &[u8]) -> crypto::Result<Zeroizing<Vec<u8>>> {
        crypto::wrap::rsa_oaep_decrypt(&self.private, data)
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredPair {
    public: String,
    private: String,
}

/// The ledger secrets as loaded from the keystore.
#[derive(Debug, Default)]
pub(crate) struct StoredLedgerSecrets {
    /// Each secret with the first seqno that it encrypts. The last secret may be unused if the startup that stored it
    /// was interrupted.
    pub(crate) secrets: LedgerSecrets,
    /// The secret prepared for the next rekey. The ledger determines whether it is already in use, and from which
    /// seqno.
    pub(crate) next: Option<AesKey>,
}

/// Reads and writes the sealed files in one state directory.
pub(crate) struct Keystore {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    key: AesKey,
    /// On SEV-SNP, the inputs from which the CPU derives the key that encrypts the sealing key on disk.
    derived_from: Option<KeyInputs>,
}

impl Keystore {
    pub(crate) fn exists(disk: &dyn Disk, directory: &Path) -> Result<bool> {
        Ok(disk.exists(&directory.join(IDENTITY))?)
    }

    /// Returns whether `name` is a file name that nodes use in a state directory.
    pub(crate) fn is_node_file(name: &str) -> bool {
        name.ends_with(".tmp")
            || [SEALING_KEY, SEALED_KEY, IDENTITY, PROCESSOR_CHAIN, "lock"].contains(&name)
            || name.strip_suffix(STAGED).is_some_and(|name| SEALED_FILES.contains(&name))
            || AFTER_IDENTITY.contains(&name)
    }

    /// Returns whether a file in a state directory shows that the node's identity file must once have existed. Such a
    /// file is either created only after the identity file, or is a copy of a sealed key file.
    pub(crate) fn comes_after_identity(name: &str) -> bool {
        let is_copy = [IDENTITY, SECRETS].iter().any(|sealed| name.contains(sealed)) && name != IDENTITY;
        !name.ends_with(".tmp") && (AFTER_IDENTITY.contains(&name) || is_copy)
    }

    /// Returns whether `directory` holds keys that only an SEV-SNP processor can unseal. Changes nothing.
    pub(crate) fn needs_processor(disk: &Arc<dyn Disk>, directory: &Path) -> Result<bool> {
        if !disk.exists(&directory.join(SEALED_KEY))? || !Self::exists(&**disk, directory)? {
            return Ok(false);
        }
        // Earlier versions left both kinds of sealing key behind when a recovery changed the platform.
        let plaintext = Self::open(disk.clone(), directory.to_owned());
        Ok(plaintext.and_then(|keystore| keystore.decrypt(IDENTITY)).is_err())
    }

    /// Opens the keystore in `directory`. On the virtual platform, the sealing key is a file in that directory, and is
    /// created if it is missing.
    pub(crate) fn open(disk: Arc<dyn Disk>, directory: PathBuf) -> Result<Self> {
        let path = directory.join(SEALING_KEY);
        if !disk.exists(&path)? {
            if Self::exists(&*disk, &directory)? {
                return Err(KeystoreError::NoKey { file: directory.join(IDENTITY) });
            }
            let key = AesKey::generate()?;
            disk::write_atomically(&*disk, &path, key.as_bytes())?;
        }
        let bytes = Zeroizing::new(disk.read(&path)?);
        let bytes: [u8; 32] = bytes.as_slice().try_into().map_err(|_| KeystoreError::Content {
            file: path,
            why: format!("expected 32 bytes, but found {}", bytes.len()),
        })?;
        Ok(Self { disk, directory, key: AesKey::from_bytes(bytes)?, derived_from: None })
    }

    /// Creates a keystore with a new sealing key on the virtual platform. Any files sealed with the previous key become
    /// unreadable.
    pub(crate) fn replace(disk: Arc<dyn Disk>, directory: PathBuf) -> Result<Self> {
        let key = AesKey::generate()?;
        disk::remove_if_present(&*disk, &directory.join(SEALED_KEY))?;
        disk::write_atomically(&*disk, &directory.join(SEALING_KEY), key.as_bytes())?;
        Self::with_new_key(disk, directory, key, None)
    }

    /// Creates the keystore for a TEE node whose CPU cannot derive keys for it. The sealing key never leaves this
    /// process's memory, so the sealed files are useless both to the owner of the disk and to the node itself after a
    /// restart.
    pub(crate) fn in_memory(disk: Arc<dyn Disk>, directory: PathBuf) -> Result<Self> {
        // Remove the encrypted sealing key that a previous start left on disk, because it would be mistaken for the key
        // to the new files.
        disk::remove_if_present(&*disk, &directory.join(SEALED_KEY))?;
        Self::with_new_key(disk, directory, AesKey::generate()?, None)
    }

    /// Starts a keystore with a new sealing key, replacing any previous keystore. The old encryption key file is
    /// removed, because startup rewrites only the identity and the ledger secrets, and assumes that every other file
    /// belongs to this keystore.
    fn with_new_key(
        disk: Arc<dyn Disk>,
        directory: PathBuf,
        key: AesKey,
        derived_from: Option<KeyInputs>,
    ) -> Result<Self> {
        disk::remove_if_present(&*disk, &directory.join(ENCRYPTION_KEY))?;
        Ok(Self { disk, directory, key, derived_from })
    }

    /// Reads and unseals the service and node identity.
    pub(crate) fn identity(&self) -> Result<Identity> {
        let stored: StoredIdentity = self.read(IDENTITY)?;
        let mac_key = hex::decode(&stored.mac_key).ok().and_then(|bytes| bytes.try_into().ok());
        Ok(Identity {
            service_key: SigningKey::from_pem(&stored.service_key)?,
            service_certificate: Certificate::from_pem(&stored.service_certificate)?,
            node_key: SigningKey::from_pem(&stored.node_key)?,
            node_certificate: Certificate::from_pem(&stored.node_certificate)?,
            self_signed: Certificate::from_pem(&stored.self_signed)?,
            origin: stored.origin,
            mac_key: mac_key
                .ok_or_else(|| self.content_error(IDENTITY, "mac_key is not a hex-encoded 32-byte value"))?,
        })
    }

    /// Seals `identity` and writes it durably.
    pub(crate) fn store_identity(&self, identity: &Identity) -> Result {
        self.write(
            IDENTITY,
            &StoredIdentity {
                service_key: identity.service_key.to_pem()?.to_string(),
                service_certificate: identity.service_certificate.to_pem(),
                node_key: identity.node_key.to_pem()?.to_string(),
                node_certificate: identity.node_certificate.to_pem(),
                self_signed: identity.self_signed.to_pem(),
                mac_key: hex::encode(identity.mac_key),
                origin: identity.origin.clone(),
            },
        )
    }

    /// Reads the ledger secrets. Returns an empty set for a new directory.
    pub(crate) fn ledger_secrets(&self) -> Result<StoredLedgerSecrets> {
        if !self.disk.exists(&self.directory.join(SECRETS))? {
            return Ok(StoredLedgerSecrets::default());
        }
        let stored: StoredSecrets = self.read(SECRETS)?;
        let mut secrets = LedgerSecrets::new();
        for StoredSecret { version, key } in stored.secrets {
            let pushed = secrets.push(version, self.parse_secret(key)?);
            pushed.map_err(|why| self.content_error(SECRETS, why))?;
        }
        Ok(StoredLedgerSecrets { secrets, next: Some(self.parse_secret(stored.next)?) })
    }

    /// Durably stores the ledger secrets, together with the secret prepared for the next rekey.
    pub(crate) fn store_ledger_secrets(&self, secrets: &LedgerSecrets, next: &AesKey) -> Result {
        let stored = |secret: &ledger::secrets::Secret| StoredSecret {
            version: secret.version(),
            key: hex::encode(secret.key().as_bytes()),
        };
        let secrets = secrets.iter().map(stored).collect();
        self.write(SECRETS, &StoredSecrets { secrets, next: hex::encode(next.as_bytes()) })
    }

    /// Reads the key pair to which other nodes encrypt ledger secrets, or returns `None` if none is stored.
    pub(crate) fn encryption_key(&self) -> Result<Option<EncryptionKeyPair>> {
        if !self.disk.exists(&self.directory.join(ENCRYPTION_KEY))? {
            return Ok(None);
        }
        let StoredPair { public, private } = self.read(ENCRYPTION_KEY)?;
        Ok(Some(EncryptionKeyPair { public, private: private.into() }))
    }

    /// Durably stores the key pair to which other nodes encrypt ledger secrets.
    pub(crate) fn store_encryption_key(&self, pair: &EncryptionKeyPair) -> Result {
        self.write(ENCRYPTION_KEY, &StoredPair { public: pair.public.clone(), private: pair.private.to_string() })
    }

    fn parse_secret(&self, key: String) -> Result<AesKey> {
        let bytes = hex::decode(Zeroizing::new(key)).ok().and_then(|bytes| bytes.try_into().ok());
        Ok(AesKey::from_bytes(
            bytes.ok_or_else(|| self.content_error(SECRETS, "a key is not a hex-encoded 32-byte value"))?,
        )?)
    }

    /// If the ledger error `why` means that the ledger uses a secret that the keystore does not contain, returns an
    /// error that identifies the ledger secrets file. Otherwise returns `None`.
    pub(crate) fn mismatch(&self, why: &ReplicationError) -> Option<KeystoreError> {
        let ReplicationError::Ledger { file, seqno, source: source @ LedgerError::UnknownSecret { .. } } = why else {
            return None;
        };
        Some(KeystoreError::OtherDay {
            file: self.directory.join(SECRETS),
            why: format!("{file}: seqno {seqno}: {source}"),
        })
    }

    /// Returns the error for a ledger secrets file that contains no secret.
    pub(crate) fn no_secret(&self) -> KeystoreError {
        self.content_error(SECRETS, "the file contains no ledger secret")
    }

    /// Decrypts the file `name`, or its staged replacement if a change of the sealing key was interrupted.
    fn decrypt(&self, name: &str) -> Result<Zeroizing<Vec<u8>>> {
        let file = self.directory.join(name);
        match self.key.open_blob(name.as_bytes(), &self.disk.read(&file)?) {
            Ok(plain) => Ok(plain),
            Err(_) => self.decrypt_staged(name)?.ok_or(KeystoreError::Sealed { file }),
        }
    }

    /// Decrypts the staged replacement for `name`. Returns `None` if there is none for the current sealing key.
    fn decrypt_staged(&self, name: &str) -> Result<Option<Zeroizing<Vec<u8>>>> {
        let staged = self.staged_path(name);
        if !self.disk.exists(&staged)? {
            return Ok(None);
        }
        Ok(self.key.open_blob(name.as_bytes(), &self.disk.read(&staged)?).ok())
    }

    fn staged_path(&self, name: &str) -> PathBuf {
        self.directory.join(format!("{name}{STAGED}"))
    }

    fn read<T: for<'a> Deserialize<'a>>(&self, name: &str) -> Result<T> {
        let plain = self.decrypt(name)?;
        // Discard the JSON error, because its message could quote a secret value.
        serde_json::from_slice(&plain).map_err(|_| self.content_error(name, "invalid JSON"))
    }

    fn write<T: Serialize>(&self, name: &str, content: &T) -> Result {
        let failed = |_| self.content_error(name, "the contents cannot be serialised as JSON");
        let plain = Zeroizing::new(serde_json::to_vec(content).map_err(failed)?);
        let blob = self.key.seal_blob(crypto::random_bytes()?, name.as_bytes(), &plain)?;
        Ok(disk::write_atomically(&*self.disk, &self.directory.join(name), &blob)?)
    }

    fn content_error(&self, name: &str, why: impl ToString) -> KeystoreError {
        KeystoreError::Content { file: self.directory.join(name), why: why.to_string() }
    }
}

#[cfg(test)]
mod tests {
    use crypto::{
        Curve,
        issue::{self, Validity},
    };
    use disk::RealDisk;

    use super::*;

    fn identity() -> Identity {
        let validity = Validity { from: 1_700_000_000, days: 1 };
        let service_key = SigningKey::generate(Curve::P384).unwrap();
        let node_key = SigningKey::generate(Curve::P384).unwrap();
        let service_certificate = issue::service_certificate(&service_key, "CCF Service", validity).unwrap();
        let self_signed = issue::self_signed(&node_key, "CCF Node", &[], validity).unwrap();
        Identity {
            origin: None,
            node_certificate: self_signed.clone(),
            service_key,
            service_certificate,
            node_key,
            self_signed,
            mac_key: [7; 32],
        }
    }

    #[test]
    fn stored_keys_are_sealed_and_read_back() {
        let directory = tempfile::tempdir().unwrap();
        let open = || Keystore::open(Arc::new(RealDisk), directory.path().to_owned()).unwrap();
        let identity = identity();
        let mut secrets = LedgerSecrets::new();
        secrets.push(1, AesKey::from_bytes([5; 32]).unwrap()).unwrap();
        open().store_identity(&identity).unwrap();
        open().store_ledger_secrets(&secrets, &AesKey::from_bytes([6; 32]).unwrap()).unwrap();
        let again = open().identity().unwrap();
        assert_eq!(again.service_key.public(), identity.service_key.public());
        assert_eq!(again.node_key.public(), identity.node_key.public());
        assert_eq!(again.mac_key, identity.mac_key);
        let kept = open().ledger_secrets().unwrap();
        assert_eq!(kept.secrets.latest().map(|secret| *secret.key().as_bytes()), Some([5; 32]));
        assert_eq!(kept.next.map(|next| *next.as_bytes()), Some([6; 32]));
        let scalar = identity.service_key.scalar().unwrap();
        for name in [IDENTITY, SECRETS] {
            let bytes = std::fs::read(directory.path().join(name)).unwrap();
            let leaks = |needle: &[u8]| bytes.windows(needle.len()).any(|window| window == needle);
            assert!(!leaks(&scalar) && !leaks(&[5; 32]) && !leaks(&[6; 32]) && !leaks(b"PRIVATE KEY"), "{name}");
        }
    }

    #[test]
    fn modified_or_foreign_sealed_file_is_rejected_by_name() {
        let directory = tempfile::tempdir().unwrap();
        let keystore = Keystore::open(Arc::new(RealDisk), directory.path().to_owned()).unwrap();
        keystore.store_identity(&identity()).unwrap();
        keystore.store_ledger_secrets(&LedgerSecrets::new(), &AesKey::generate().unwrap()).unwrap();
        let path = directory.path().join(IDENTITY);
        let good = std::fs::read(&path).unwrap();
        for at in (0..good.len()).step_by(37) {
            let mut changed = good.clone();
            changed[at] ^= 1;
            std::fs::write(&path, changed).unwrap();
            assert!(matches!(keystore.identity(), Err(KeystoreError::Sealed { .. })));
        }
        // Swapping one sealed file for another must also be detected.
        std::fs::write(&path, std::fs::read(directory.path().join(SECRETS)).unwrap()).unwrap();
        assert!(keystore.identity().is_err_and(|error| error.to_string().contains(IDENTITY)));
    }
}
