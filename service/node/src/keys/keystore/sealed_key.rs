//! The sealing key of a protected node on its disk: encrypted under a key that the processor derives for the same guest alone.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use base64::prelude::*;
use crypto::{AesKey, Zeroizing};
use disk::Disk;
use evidence::{DerivedKeys, KeyInputs};
use serde::{Deserialize, Serialize};

use super::{IDENTITY, Keystore, KeystoreError};

/// The file with the encrypted sealing key, and the inputs of the derived key in the clear.
pub(super) const SEALED_KEY: &str = "sealing_key.sealed";
/// The format of the file.
const FORMAT: u32 = 1;

/// A key of the processor, which encrypts the sealing key.
pub(crate) struct WrappingKey {
    inputs: KeyInputs,
    key: AesKey,
}

/// The format of any version of the file.
#[derive(Deserialize)]
struct FormatOnly {
    format: u32,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    format: u32,
    /// In base64.
    sealing_key: String,
    /// As 16 hexadecimal digits.
    tcb: String,
    vmpl: u32,
}

impl WrappingKey {
    /// Derives the key for these inputs.
    pub(crate) fn derive(processor: &dyn DerivedKeys, inputs: KeyInputs) -> Result<Self, KeystoreError> {
        let key = processor.derive(inputs)?;
        Ok(Self {
            inputs,
            key: AesKey::from_bytes(*key)?,
        })
    }

    /// Stores a sealing key durably, in place of another one.
    fn store(&self, disk: &dyn Disk, directory: &Path, sealing_key: &AesKey) -> Result<(), KeystoreError> {
        let sealed = self
            .key
            .seal_blob(crypto::random_bytes()?, SEALED_KEY.as_bytes(), sealing_key.as_bytes())?;
        let KeyInputs { tcb, vmpl } = self.inputs;
        let stored = Stored {
            format: FORMAT,
            sealing_key: BASE64_STANDARD.encode(sealed),
            tcb: format!("{tcb:016x}"),
            vmpl,
        };
        let file = directory.join(SEALED_KEY);
        let failed = |why: serde_json::Error| KeystoreError::Content {
            file: file.clone(),
            why: why.to_string(),
        };
        let text = serde_json::to_vec(&stored).map_err(failed)?;
        Ok(disk::write_atomically(disk, &file, &text)?)
    }
}

impl Stored {
    fn inputs(&self) -> Option<KeyInputs> {
        Some(KeyInputs {
            tcb: u64::from_str_radix(&self.tcb, 16).ok()?,
            vmpl: self.vmpl,
        })
    }

    /// Decrypts the sealing key.
    fn open(&self, wrapping: &WrappingKey) -> Option<AesKey> {
        let sealed = BASE64_STANDARD.decode(&self.sealing_key).ok()?;
        let bytes = wrapping.key.open_blob(SEALED_KEY.as_bytes(), &sealed).ok()?;
        AesKey::from_bytes(*Zeroizing::new(<[u8; 32]>::try_from(bytes.as_slice()).ok()?)).ok()
    }
}

impl Keystore {
    /// Creates the keystore of a node on SEV-SNP, which the same guest can open after a restart. Files that were sealed before are
    /// unreadable from then on.
    pub(crate) fn sealed(
        disk: Arc<dyn Disk>,
        directory: PathBuf,
        wrapping: &WrappingKey,
    ) -> Result<Self, KeystoreError> {
        let key = AesKey::generate()?;
        wrapping.store(&*disk, &directory, &key)?;
        Self::begin(disk, directory, key, Some(wrapping.inputs))
    }

    /// Opens the keystore of a node on SEV-SNP. The key is derived for the firmware of the start that has stored it.
    ///
    /// # Errors
    /// [`KeystoreError::NoKey`] if the sealing key was only in the memory of that start; [`KeystoreError::OtherGuest`].
    pub(crate) fn unseal(
        disk: Arc<dyn Disk>,
        directory: PathBuf,
        processor: &dyn DerivedKeys,
    ) -> Result<Self, KeystoreError> {
        let file = directory.join(SEALED_KEY);
        if !disk.exists(&file)? {
            return Err(KeystoreError::NoKey {
                file: directory.join(IDENTITY),
            });
        }
        let text = disk.read(&file)?;
        let refused = |why: &str| KeystoreError::OtherGuest {
            file: file.clone(),
            why: why.to_owned(),
        };
        let damaged = || refused("the file is damaged");
        let FormatOnly { format } = serde_json::from_slice(&text).map_err(|_| damaged())?;
        if format != FORMAT {
            let why = format!("the file uses format {format}, but this cgs version supports format {FORMAT}");
            return Err(KeystoreError::Content { file, why });
        }
        let stored: Stored = serde_json::from_slice(&text).map_err(|_| damaged())?;
        let inputs = stored.inputs().ok_or_else(damaged)?;
        let wrapping = WrappingKey::derive(processor, inputs).map_err(|why| refused(&why.to_string()))?;
        let key = stored
            .open(&wrapping)
            .ok_or_else(|| refused("the processor derived a different key"))?;
        Ok(Self {
            disk,
            directory,
            key,
            derived_from: Some(inputs),
        })
    }

    /// Encrypts the sealing key for the present firmware, if that has changed: a processor with older firmware cannot derive this
    /// key.
    pub(crate) fn renew(&mut self, wrapping: &WrappingKey) -> Result<(), KeystoreError> {
        if self.derived_from.is_some_and(|inputs| inputs != wrapping.inputs) {
            wrapping.store(&*self.disk, &self.directory, &self.key)?;
            self.derived_from = Some(wrapping.inputs);
            tracing::info!(
                tcb = format!("{:016x}", wrapping.inputs.tcb),
                "resealed the node's keys for the new firmware"
            );
        }
        Ok(())
    }
}
