//! Stores a TEE node's sealing key on disk, encrypted with a key that the CPU derives only for the same guest.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use base64::prelude::*;
use crypto::{AesKey, Zeroizing};
use disk::Disk;
use evidence::{DerivedKeys, KeyInputs};
use serde::{Deserialize, Serialize};

use super::{IDENTITY, Keystore, KeystoreError, SEALED_FILES, SEALING_KEY};

/// File that holds the encrypted sealing key and, in plaintext, the inputs for deriving the wrapping key.
pub(super) const SEALED_KEY: &str = "sealing_key.sealed";
const FORMAT: u32 = 1;

/// A CPU-derived key that encrypts the sealing key.
pub(crate) struct WrappingKey {
    inputs: KeyInputs,
    key: AesKey,
}

/// The `format` field alone, which can be read from any version of the sealed key file.
#[derive(Deserialize)]
struct FormatOnly {
    format: u32,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct SealedKeyFile {
    format: u32,
    /// The encrypted sealing key, in base64.
    sealing_key: String,
    /// The TCB version used for key derivation, as 16 hexadecimal digits.
    tcb: String,
    vmpl: u32,
}

impl WrappingKey {
    /// Asks the CPU to derive the wrapping key for `inputs`.
    pub(crate) fn derive(processor: &dyn DerivedKeys, inputs: KeyInputs) -> Result<Self, KeystoreError> {
        let key = processor.derive(inputs)?;
        Ok(Self { inputs, key: AesKey::from_bytes(*key)? })
    }

    /// Encrypts `sealing_key` and stores it durably, replacing any previous sealing key.
    fn store(&self, disk: &dyn Disk, directory: &Path, sealing_key: &AesKey) -> Result<(), KeystoreError> {
        let sealed = self.key.seal_blob(crypto::random_bytes()?, SEALED_KEY.as_bytes(), sealing_key.as_bytes())?;
        let KeyInputs { tcb, vmpl } = self.inputs;
        let stored = SealedKeyFile {
            format: FORMAT,
            sealing_key: BASE64_STANDARD.encode(sealed),
            tcb: format!("{tcb:016x}"),
            vmpl,
        };
        let file = directory.join(SEALED_KEY);
        let failed = |why: serde_json::Error| KeystoreError::Content { file: file.clone(), why: why.to_string() };
        let text = serde_json::to_vec(&stored).map_err(failed)?;
        Ok(disk::write_atomically(disk, &file, &text)?)
    }
}

impl SealedKeyFile {
    fn inputs(&self) -> Option<KeyInputs> {
        Some(KeyInputs { tcb: u64::from_str_radix(&self.tcb, 16).ok()?, vmpl: self.vmpl })
    }

    /// Decrypts the sealing key.
    fn open(&self, wrapping: &WrappingKey) -> Option<AesKey> {
        let sealed = BASE64_STANDARD.decode(&self.sealing_key).ok()?;
        let bytes = wrapping.key.open_blob(SEALED_KEY.as_bytes(), &sealed).ok()?;
        AesKey::from_bytes(*Zeroizing::new(<[u8; 32]>::try_from(bytes.as_slice()).ok()?)).ok()
    }
}

impl Keystore {
    /// Creates the keystore for an SEV-SNP node, which the same guest can open again after a restart. Any previously
    /// sealed files become unreadable.
    pub(crate) fn sealed(
        disk: Arc<dyn Disk>,
        directory: PathBuf,
        wrapping: &WrappingKey,
    ) -> Result<Self, KeystoreError> {
        let key = AesKey::generate()?;
        wrapping.store(&*disk, &directory, &key)?;
        disk::remove_if_present(&*disk, &directory.join(SEALING_KEY))?;
        Self::with_new_key(disk, directory, key, Some(wrapping.inputs))
    }

    /// Opens an SEV-SNP node's keystore. The wrapping key is derived for the firmware version under which the sealing
    /// key was stored.
    ///
    /// # Errors
    /// Returns [`KeystoreError::NoKey`] if the sealing key existed only in the previous process's memory, or
    /// [`KeystoreError::OtherGuest`] if this guest cannot decrypt it.
    pub(crate) fn unseal(
        disk: Arc<dyn Disk>,
        directory: PathBuf,
        processor: &dyn DerivedKeys,
    ) -> Result<Self, KeystoreError> {
        let file = directory.join(SEALED_KEY);
        if !disk.exists(&file)? {
            return Err(KeystoreError::NoKey { file: directory.join(IDENTITY) });
        }
        let text = disk.read(&file)?;
        let refused = |why: &str| KeystoreError::OtherGuest { file: file.clone(), why: why.to_owned() };
        let damaged = || refused("the file is damaged");
        let FormatOnly { format } = serde_json::from_slice(&text).map_err(|_| damaged())?;
        if format != FORMAT {
            let why = format!("the file uses format {format}, but this cgs version supports format {FORMAT}");
            return Err(KeystoreError::Content { file, why });
        }
        let stored: SealedKeyFile = serde_json::from_slice(&text).map_err(|_| damaged())?;
        let inputs = stored.inputs().ok_or_else(damaged)?;
        // Less privileged code in this guest can derive the key for its own VMPL, and could have written the file.
        let vmpl = processor.vmpl()?;
        if inputs.vmpl != vmpl {
            let found = inputs.vmpl;
            return Err(refused(&format!("the file is sealed for VMPL {found}, but this guest runs at VMPL {vmpl}")));
        }
        let wrapping = WrappingKey::derive(processor, inputs).map_err(|why| refused(&why.to_string()))?;
        let key = stored.open(&wrapping).ok_or_else(|| refused("the processor derived a different key"))?;
        Ok(Self { disk, directory, key, derived_from: Some(inputs) })
    }

    /// Replaces the sealing key if the firmware version has changed, because an attacker may have obtained the wrapping
    /// key under the previous firmware. `wrapping` is the key for the attested firmware and VMPL, if the processor
    /// derived one. Does nothing unless the processor protects this keystore.
    ///
    /// # Errors
    /// Returns [`KeystoreError::NotResealed`] without a suitable wrapping key. Otherwise, the host could keep the old
    /// sealing key in use by making the derivation fail.
    pub(crate) fn renew(&mut self, wrapping: Option<&WrappingKey>) -> Result<(), KeystoreError> {
        let Some(inputs) = self.derived_from else {
            return Ok(());
        };
        let refused = |why| KeystoreError::NotResealed { file: self.directory.join(SEALED_KEY), why };
        let wrapping = wrapping.ok_or_else(|| refused("the processor derived no suitable key"))?;
        if wrapping.inputs.vmpl != inputs.vmpl {
            return Err(refused("the attestation report has another VMPL than the file"));
        }
        self.settle_staged_files()?;
        if wrapping.inputs != inputs {
            self.replace_sealing_key(wrapping)?;
            tracing::info!(
                tcb = format!("{:016x}", wrapping.inputs.tcb),
                "resealed the node's keys with a new sealing key for the new firmware"
            );
        }
        Ok(())
    }

    /// Encrypts every sealed file with a new sealing key. The files are staged first, so that replacing the sealing key
    /// file switches all of them at once: after a crash, either the old files or the staged files match the stored key.
    fn replace_sealing_key(&mut self, wrapping: &WrappingKey) -> Result<(), KeystoreError> {
        let key = AesKey::generate()?;
        let mut resealed = Vec::new();
        for name in SEALED_FILES {
            if self.disk.exists(&self.directory.join(name))? {
                let plain = self.decrypt(name)?;
                resealed.push((name, key.seal_blob(crypto::random_bytes()?, name.as_bytes(), &plain)?));
            }
        }
        for (name, blob) in resealed {
            disk::write_atomically(&*self.disk, &self.staged_path(name), &blob)?;
        }
        wrapping.store(&*self.disk, &self.directory, &key)?;
        self.key = key;
        self.derived_from = Some(wrapping.inputs);
        self.settle_staged_files()
    }

    /// Moves the staged files that match the sealing key into place, and removes the others.
    fn settle_staged_files(&self) -> Result<(), KeystoreError> {
        for name in SEALED_FILES {
            let staged = self.staged_path(name);
            if self.decrypt_staged(name)?.is_some() {
                // A previous process may have stopped before the new sealing key was durable.
                self.disk.sync_dir(&self.directory, "name of a new sealing key")?;
                self.disk.rename(&staged, &self.directory.join(name))?;
            } else {
                disk::remove_if_present(&*self.disk, &staged)?;
            }
        }
        Ok(())
    }
}
