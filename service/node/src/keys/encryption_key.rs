//! The key to which other nodes encrypt ledger secrets.

use std::sync::Arc;

use parking_lot::Mutex;

use super::keystore::{EncryptionKeyPair, Keystore, KeystoreError};

/// This node's RSA key, to which other nodes encrypt the ledger secrets that they introduce through a rekey or restart.
/// The key is stored in the keystore, so that a restarted node can decrypt the secrets that it missed.
///
/// The key is generated on first use, because generation is slow and a single-node service never needs it.
#[derive(Default, derive_more::Debug)]
#[debug("EncryptionKey(…)")]
pub struct EncryptionKey(Mutex<EncryptionKeyContent>);

#[derive(Default)]
struct EncryptionKeyContent {
    pair: Option<Arc<EncryptionKeyPair>>,
    /// The keystore that persists the key. `None` for a node that is still asking to join and has no keystore yet.
    keystore: Option<Arc<Keystore>>,
}

impl EncryptionKey {
    /// Persists the key in `keystore` from now on. If no key has been generated yet, loads the key stored there, if
    /// any.
    pub(crate) fn persist_in(&self, keystore: Arc<Keystore>) -> Result<(), KeystoreError> {
        let mut content = self.0.lock();
        match &content.pair {
            Some(pair) => keystore.store_encryption_key(pair)?,
            None => content.pair = keystore.encryption_key()?.map(Arc::new),
        }
        content.keystore = Some(keystore);
        Ok(())
    }

    /// Returns the key pair, blocking to generate it on first use.
    ///
    /// # Errors
    /// Fails if the key cannot be generated or stored.
    pub(crate) fn pair(&self) -> Result<Arc<EncryptionKeyPair>, KeystoreError> {
        let mut content = self.0.lock();
        if let Some(pair) = &content.pair {
            return Ok(pair.clone());
        }
        let (public, private) = crypto::wrap::generate_rsa_pair()?;
        let pair = Arc::new(EncryptionKeyPair { public, private });
        if let Some(keystore) = &content.keystore {
            keystore.store_encryption_key(&pair)?;
        }
        content.pair = Some(pair.clone());
        Ok(pair)
    }

    /// Returns the key pair if it already exists, without generating one.
    pub(crate) fn existing_pair(&self) -> Option<Arc<EncryptionKeyPair>> {
        self.0.lock().pair.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encryption_key_is_generated_once_per_process() {
        let key = EncryptionKey::default();
        let one = key.pair().unwrap();
        let two = key.pair().unwrap();
        assert_eq!(one.public, two.public);
        let encrypted = crypto::wrap::rsa_oaep_encrypt(&one.public, b"secret").unwrap();
        assert_eq!(&**two.decrypt(&encrypted).unwrap(), b"secret");
        assert!(!format!("{key:?}").contains("KEY"));
    }
}
