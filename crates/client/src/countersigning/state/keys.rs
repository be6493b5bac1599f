//! The countersigning keys' files, which have the passphrase of the member's key.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use connection::files;
use crypto::{Curve, Digest, SigningKey, Zeroizing};
use parking_lot::Mutex;

use super::StateFile;
use crate::{ClientError, Result, key_files::read_key_file, passphrase_for};

/// The file in which version 0.3 kept one key for all lineages.
const SHARED_KEY_FILE: &str = "countersigning_privk.pem";

/// The keys by their file's digest, because decrypting one is slow.
static OPENED: Mutex<BTreeMap<Digest, Arc<SigningKey>>> = Mutex::new(BTreeMap::new());

impl StateFile {
    /// Stores a new key, and returns its ID.
    pub(super) fn generate_key(&self) -> Result<String> {
        let key = SigningKey::generate(Curve::P384)?;
        let pem = match self.encrypted_member_key() {
            Some(file) => {
                key.to_encrypted_pem(&passphrase_for(file).map_err(io::Error::other).map_err(files::io_error(file))?)?
            }
            None => key.to_pem()?,
        };
        let id = key.public().id();
        files::replace(&self.key_path(&id), pem.as_bytes())?;
        Ok(id)
    }

    pub(super) fn key(&self, id: &str) -> Result<Arc<SigningKey>> {
        const WHAT: &str = "a countersigning key";
        let own = self.key_path(id);
        let shared = self.path.with_file_name(SHARED_KEY_FILE);
        let path = if id.is_empty() || (!own.exists() && shared.exists()) { shared } else { own };
        let digest = crypto::sha256(Zeroizing::new(files::read_text(&path)?).as_bytes());
        if let Some(key) = OPENED.lock().get(&digest) {
            return Ok(Arc::clone(key));
        }
        let stored = read_key_file(&path, WHAT)?;
        let open = |file: &Path| stored.signing_key(&|| passphrase_for(file));
        // A renewed member key can have another passphrase.
        let key = self.encrypted_member_key().and_then(|file| open(file).ok()).map_or_else(|| open(&path), Ok);
        let key = Arc::new(key.map_err(|why| ClientError::key_file(&path, WHAT, why))?);
        OPENED.lock().insert(digest, Arc::clone(&key));
        Ok(key)
    }

    fn key_path(&self, id: &str) -> PathBuf {
        self.path.with_file_name(format!("countersigning-{id:.16}_privk.pem"))
    }

    fn encrypted_member_key(&self) -> Option<&Path> {
        let is_encrypted = |text| Zeroizing::<String>::new(text).contains("ENCRYPTED");
        self.member_key.as_deref().filter(|file| files::read_text(file).is_ok_and(is_encrypted))
    }
}
