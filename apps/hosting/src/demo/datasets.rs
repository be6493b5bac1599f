//! Encrypted data sets that only a clean room can decrypt.

use std::path::{Path, PathBuf};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::{AesKey, Zeroizing, random_bytes};
use tasks::error::{Result, TaskError};

use crate::local_service::write;

#[derive(Debug)]
pub(super) struct DataSet {
    /// The data set's name in the contract.
    pub(super) name: &'static str,
    /// The encrypted file, which the host may read.
    pub(super) file: PathBuf,
}

impl DataSet {
    /// Encrypts `data` to a file with AES-256-GCM, using `name` as additional authenticated data. Also returns the
    /// base64-encoded key, which the owner gives only to the service.
    pub(super) fn protect(name: &'static str, data: &str, directory: &Path) -> Result<(Self, Zeroizing<String>)> {
        let file = directory.join(format!("{name}.csv.enc"));
        let key = AesKey::generate()?;
        let sealed = key.seal_blob(random_bytes()?, name.as_bytes(), data.as_bytes())?;
        write(&file, sealed)?;
        Ok((Self { name, file }, Zeroizing::new(STANDARD.encode(key.as_bytes()))))
    }

    /// Decrypts the file with the released key.
    pub(super) fn open(&self, key: &str) -> Result<String> {
        let malformed = || TaskError::Demo(format!("the released key for {} does not match the stored key", self.name));
        let bytes = STANDARD.decode(key).map(Zeroizing::new).map_err(|_| malformed())?;
        let key = AesKey::from_bytes(bytes.as_slice().try_into().map_err(|_| malformed())?)?;
        let sealed = std::fs::read(&self.file).map_err(TaskError::file(&self.file))?;
        let data = key.open_blob(self.name.as_bytes(), &sealed)?;
        String::from_utf8(data.to_vec()).map_err(|_| malformed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_set_decrypts_only_with_its_own_key() {
        let directory = tempfile::tempdir().unwrap();
        let (one, key) = DataSet::protect("one", "a,b\n1,2\n", directory.path()).unwrap();
        let (_, other) = DataSet::protect("two", "c", directory.path()).unwrap();
        assert_eq!(one.open(&key).unwrap(), "a,b\n1,2\n");
        assert!(one.open(&other).is_err() && one.open("?").is_err());
        assert!(!String::from_utf8_lossy(&std::fs::read(&one.file).unwrap()).contains("1,2"));
    }
}
