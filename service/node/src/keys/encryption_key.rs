//! The key to which other nodes encrypt ledger secrets.

use std::{fmt, sync::Arc};

use supervisor::Mutex;

use super::keystore::{Keystore, KeystoreError, Pair};

/// The RSA key of this node, for the secrets that other nodes introduce by a rekey or a restart. It is kept with the other keys:
/// a node that starts again reads what it has missed.
///
/// It is generated on first use, which takes long: a service of one node needs none.
#[derive(Default)]
pub struct EncryptionKey(Mutex<EncryptionKeyContent>);

#[derive(Default)]
struct EncryptionKeyContent {
    pair: Option<Arc<Pair>>,
    /// Where the key is kept. A node that asks to join has no keystore yet.
    keystore: Option<Arc<Keystore>>,
}

impl EncryptionKey {
    /// Keeps the key in a keystore from now on. Without a key, takes the one that is kept there, if any.
    ///
    /// # Errors
    /// The keystore cannot be read or written.
    pub(crate) fn keep_in(&self, keystore: Arc<Keystore>) -> Result<(), KeystoreError> {
        let mut content = self.0.lock();
        match &content.pair {
            Some(pair) => keystore.store_encryption_key(pair)?,
            None => content.pair = keystore.encryption_key()?.map(Arc::new),
        }
        content.keystore = Some(keystore);
        Ok(())
    }

    /// Returns the key pair. Blocks while it is generated.
    ///
    /// # Errors
    /// The provider fails, or the keystore.
    pub(crate) fn pair(&self) -> Result<Arc<Pair>, KeystoreError> {
        let mut content = self.0.lock();
        if let Some(pair) = &content.pair {
            return Ok(pair.clone());
        }
        let (public, private) = crypto::wrap::generate_rsa_pair()?;
        let pair = Arc::new(Pair { public, private });
        if let Some(keystore) = &content.keystore {
            keystore.store_encryption_key(&pair)?;
        }
        content.pair = Some(pair.clone());
        Ok(pair)
    }

    /// Returns the key pair, if it was generated before.
    pub(crate) fn known(&self) -> Option<Arc<Pair>> {
        self.0.lock().pair.clone()
    }
}

impl fmt::Debug for EncryptionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("EncryptionKey(…)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_has_one_key() {
        let key = EncryptionKey::default();
        let one = key.pair().unwrap();
        let two = key.pair().unwrap();
        assert_eq!(one.public, two.public);
        let encrypted = crypto::wrap::rsa_oaep_encrypt(&one.public, b"secret").unwrap();
        assert_eq!(&**two.decrypt(&encrypted).unwrap(), b"secret");
        assert!(!format!("{key:?}").contains("KEY"));
    }
}
