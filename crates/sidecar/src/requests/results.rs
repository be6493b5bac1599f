//! Results that are released only after approval. They may count against a limit, so a request that got no response is
//! retried as the same request.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use client::{CleanRoomResult, TxId};
use crypto::{Zeroizing, streaming_aead::Plaintext};
use http::Method;
use serde_json::{Value, json};

use crate::{CleanRoom, Committed, Result, SidecarError, link::Retry, path::segment, pending_retries::REPEATABLE};

/// Length of a key, in bytes.
const KEY_BYTES: usize = 32;

/// Digits of the id of a result that has none of its program.
const ID_DIGITS: usize = 16;

/// A result to announce.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewResult {
    id: String,
    data: Value,
}

/// An announced result, with the key to encrypt its file with.
#[derive(Debug)]
#[non_exhaustive]
pub struct Announced {
    /// Id of the result.
    pub id: String,
    /// Key for [`crypto::streaming_aead::encrypt`].
    pub key: Zeroizing<[u8; KEY_BYTES]>,
    /// Commitment of the result, hex. If [`CleanRoom::result`] shows another one after the encryption, the result was announced
    /// again, and this key is not valid.
    pub commitment: String,
    /// Transaction that recorded the announcement.
    pub transaction: Option<TxId>,
}

impl NewResult {
    /// Describes a file to its reviewers. They see name, digest, length and summary; the ledger has only a commitment to them.
    ///
    /// # Errors
    /// [`SidecarError::Key`] if the operating system has no randomness.
    pub fn new(name: &str, file: &Plaintext, summary: &str) -> Result<Self> {
        let data = json!({ "name": name, "digest": hex::encode(file.digest), "size": file.size, "summary": summary });
        Self::from_data(data)
    }

    /// Tells reviewers and recipients where the encrypted file will be.
    #[must_use]
    pub fn at(mut self, location: &str) -> Self {
        if let Some(data) = self.data.as_object_mut() {
            data.insert("location".into(), location.into());
        }
        self
    }

    /// Sets the id, which otherwise is random. A repeated announcement has to have the same.
    #[must_use]
    pub fn with_id(self, id: &str) -> Self {
        Self {
            id: id.to_owned(),
            ..self
        }
    }

    /// Takes a description as JSON: `{name, digest, size, summary, location?}`.
    pub(crate) fn from_data(data: Value) -> Result<Self> {
        Ok(Self {
            id: hex::encode(crypto::random_bytes::<8>()?),
            data,
        })
    }
}

impl CleanRoom {
    /// Announces a result to the reviewers named in the terms of the contract, and returns a fresh key for its file. Can be
    /// repeated until a reviewer has decided; only the last key is valid.
    ///
    /// # Errors
    /// As [`Self::secret`].
    pub async fn announce_result(&self, result: &NewResult) -> Result<Announced> {
        let path = format!("results/{}", segment("result ID", &result.id)?);
        let answer = self
            .send_signed(Method::PUT, &path, &result.data, Retry::Idempotent)
            .await?;
        let released = self.unwrap(&answer)?;
        let parts = released.value.as_bytes().split_first_chunk::<KEY_BYTES>();
        let (key, commitment) = parts.ok_or_else(|| SidecarError::answer("the result key is too short"))?;
        let id = result.id.clone();
        let commitment = hex::encode(commitment);
        Ok(Announced {
            id,
            key: Zeroizing::new(*key),
            commitment,
            transaction: released.transaction,
        })
    }

    /// Announces a result with a new id; after a lost answer the same result again under the id that it has.
    pub(crate) async fn announce_new_result(&self, data: Value) -> Result<Announced> {
        let path = self.path("results")?;
        let item = format!("{path} {data}");
        let pending = self.unanswered.next(&item, path, REPEATABLE)?;
        let id = pending.request.id.get(..ID_DIGITS).unwrap_or_default();
        let result = NewResult::from_data(data)?.with_id(id);
        pending.settle(self.announce_result(&result).await)
    }

    /// Returns the state of a result, without its description.
    ///
    /// # Errors
    /// As [`Self::secret`].
    pub async fn result(&self, id: &str) -> Result<Committed<CleanRoomResult>> {
        self.fetch(&format!("results/{}", segment("result ID", id)?)).await
    }
}

impl Announced {
    /// Returns the key in base64.
    #[must_use]
    pub fn key_in_base64(&self) -> Zeroizing<String> {
        Zeroizing::new(STANDARD.encode(*self.key))
    }
}
