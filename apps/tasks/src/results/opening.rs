//! Opens a result: obtains its key, decrypts its content, and verifies that against what the clean room announced.

use std::io::{self, Read, Write};

use client::{CleanRoomResult, ClientError, ResultDescription, ResultState, Service};
use crypto::{
    Zeroizing,
    streaming_aead::{self, Decryption, Plaintext},
};

#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error(transparent)]
    Service(#[from] ClientError),
    /// The service released the key, but not the description that the content must match.
    #[error("cannot verify {0}, because the service did not return its description")]
    NoDescription(String),
    /// The content is damaged or incomplete, or was encrypted with another key.
    #[error("the result's key does not decrypt its content")]
    Undecryptable,
    /// The content has another digest or size than the clean room announced.
    #[error(
        "the file does not match what the clean room submitted as {id}: found {} bytes with SHA-256 {}, but expected {} bytes with SHA-256 {}",
        found.0, found.1, announced.0, announced.1
    )]
    NotAsAnnounced { id: String, found: (u64, String), announced: (u64, String) },
    /// The encrypted file cannot be read, or the content cannot be written.
    #[error(transparent)]
    Io(io::Error),
}

/// A result whose key the service has released to the caller. The service has recorded that.
#[derive(Clone, derive_more::Debug)]
#[debug("UnlockedResult {{ result: {:?}, .. }}", self.result.id)]
pub struct UnlockedResult {
    contract: String,
    result: CleanRoomResult,
    description: ResultDescription,
    key: Zeroizing<[u8; 32]>,
}

/// Shows that a result's whole content was as announced.
#[derive(Debug, Clone)]
pub struct VerifiedResult {
    contract: String,
    /// The result, with its description.
    pub result: CleanRoomResult,
    pub description: ResultDescription,
}

impl UnlockedResult {
    /// Obtains the key of an approved result, or of a pending result that the caller can review.
    ///
    /// # Errors
    /// [`OpenError::Service`] or [`OpenError::NoDescription`]
    pub async fn fetch(service: &Service, contract: &str, result: &CleanRoomResult) -> Result<Self, OpenError> {
        let key = service.result_key(contract, result).await?;
        // A reviewer that is also a recipient may be able to read the description only after it has obtained the key.
        let result = match result.description {
            Some(_) => result.clone(),
            None => service.result(contract, &result.id).await?,
        };
        Self::new(contract, result, key)
    }

    /// # Errors
    /// [`OpenError::NoDescription`]
    pub fn new(contract: &str, result: CleanRoomResult, key: Zeroizing<[u8; 32]>) -> Result<Self, OpenError> {
        let description = result.description.clone();
        Ok(Self {
            contract: contract.to_owned(),
            description: description.ok_or_else(|| OpenError::NoDescription(result.id.clone()))?,
            result,
            key,
        })
    }

    pub fn result(&self) -> &CleanRoomResult {
        &self.result
    }

    pub fn description(&self) -> &ResultDescription {
        &self.description
    }

    /// Decrypts the whole content into `output`, which the caller must discard after an error.
    ///
    /// # Errors
    /// [`OpenError::Undecryptable`], [`OpenError::NotAsAnnounced`] or [`OpenError::Io`]
    pub fn decrypt(&self, encrypted: impl Read, output: impl Write) -> Result<VerifiedResult, OpenError> {
        let read = streaming_aead::decrypt(&self.key, encrypted, output).map_err(|why| match why.kind() {
            io::ErrorKind::InvalidData => OpenError::Undecryptable,
            _ => OpenError::Io(why),
        })?;
        self.verify(&read)
    }

    /// Starts decrypting content that arrives in chunks. Pass the decryption to [`Self::finish`] after the last chunk.
    pub fn start(&self) -> Decryption {
        Decryption::new(&self.key)
    }

    /// # Errors
    /// [`OpenError::NotAsAnnounced`]
    pub fn finish(&self, decryption: Decryption) -> Result<VerifiedResult, OpenError> {
        self.verify(&decryption.finish())
    }

    fn verify(&self, read: &Plaintext) -> Result<VerifiedResult, OpenError> {
        let found = (read.size, hex::encode(read.digest));
        let announced = (self.description.size, self.description.digest.clone());
        if found != announced {
            let id = self.result.id.clone();
            return Err(OpenError::NotAsAnnounced { id, found, announced });
        }
        Ok(VerifiedResult {
            contract: self.contract.clone(),
            result: self.result.clone(),
            description: self.description.clone(),
        })
    }
}

impl VerifiedResult {
    /// Opens an answer, a run's answer or an inline result, whose content the service stores.
    pub async fn fetch(
        service: &Service,
        contract: &str,
        result: &CleanRoomResult,
    ) -> Result<(Self, Zeroizing<Vec<u8>>), OpenError> {
        // The content comes first, so that the ledger records no opening if the content is unavailable.
        let encrypted = service.result_content(contract, &result.id).await?;
        let unlocked = UnlockedResult::fetch(service, contract, result).await?;
        let mut content = Zeroizing::new(Vec::with_capacity(encrypted.len()));
        let verified = unlocked.decrypt(encrypted.as_slice(), &mut *content)?;
        Ok((verified, content))
    }

    /// Records that the member has been given the content, without which it cannot approve a pending result. The content
    /// of a run only wraps its output, so this does not count for a run. See [`crate::jobs::output::RunAnswer`].
    pub fn record_review(&self, service: &Service) -> client::Result<()> {
        match self.description.manifest {
            Some(_) => Ok(()),
            None => record_review(service, &self.contract, &self.result),
        }
    }
}

pub(crate) fn record_review(service: &Service, contract: &str, result: &CleanRoomResult) -> client::Result<()> {
    match result.state {
        ResultState::Pending => service.remember_review(contract, result),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn content_must_have_the_announced_digest_and_size() {
        let key = Zeroizing::new([7; 32]);
        let mut encrypted = Vec::new();
        streaming_aead::encrypt_once(&key, &[1; 32], &b"rows"[..], &mut encrypted).unwrap();
        let open = |content: &[u8], size: u64, encrypted: &[u8]| {
            let result = json!({"id": "r", "state": "Pending", "commitment": "", "needs": 1, "approvals": []});
            let mut result: CleanRoomResult = serde_json::from_value(result).unwrap();
            let description = json!({"name": "n", "digest": crypto::sha256_hex(content), "size": size, "summary": ""});
            result.description = serde_json::from_value(description).unwrap();
            UnlockedResult::new("c", result, key.clone()).unwrap().decrypt(encrypted, io::sink())
        };
        assert!(open(b"rows", 4, &encrypted).is_ok());
        assert!(matches!(open(b"cows", 4, &encrypted), Err(OpenError::NotAsAnnounced { .. })));
        assert!(matches!(open(b"rows", 5, &encrypted), Err(OpenError::NotAsAnnounced { .. })));
        assert!(matches!(open(b"rows", 4, &encrypted[..encrypted.len() - 1]), Err(OpenError::Undecryptable)));
    }
}
