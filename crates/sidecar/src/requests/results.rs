//! Announces a workload's results, which are released only after their reviewers approve them. An announcement may
//! count against a limit in the contract's terms, so one that got no response is retried as the same request.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::{Zeroizing, streaming_aead::Plaintext};
use http::Method;
use kv::TxId;
use protocol::api::ResultStatus;
use serde_json::{Value, json};

use crate::{CleanRoom, Committed, Result, SidecarError, path::segment, pending_retries::DEDUPLICATION_WINDOW};

/// Length of a result's encryption key, in bytes.
const KEY_BYTES: usize = 32;

/// Number of hex digits in a generated result ID, used when the workload supplies none.
const ID_DIGITS: usize = 16;

/// A result that is about to be announced to its reviewers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewResult {
    id: String,
    data: Value,
}

/// An announced result, with the key for encrypting its file.
#[derive(Debug)]
#[non_exhaustive]
pub struct Announced {
    /// The result's ID.
    pub id: String,
    /// The key to pass to [`crypto::streaming_aead::encrypt`].
    pub key: Zeroizing<[u8; KEY_BYTES]>,
    /// The hex-encoded cryptographic commitment to the result's description.
    ///
    /// If [`CleanRoom::result`] reports a different commitment after the result's file has been encrypted, the result
    /// has been announced again and the key from this announcement is no longer valid.
    pub commitment: String,
    /// The transaction that recorded the announcement.
    pub transaction: Option<TxId>,
}

impl NewResult {
    /// Describes a result file for its reviewers. They see its name, digest, length and summary, whereas the ledger
    /// holds only a commitment to these values.
    ///
    /// # Errors
    /// Returns [`SidecarError::Key`] if the operating system's random number generator fails.
    pub fn new(name: &str, file: &Plaintext, summary: &str) -> Result<Self> {
        let data = json!({ "name": name, "digest": hex::encode(file.digest), "size": file.size, "summary": summary });
        Self::from_data(data)
    }

    /// Sets the location at which reviewers and recipients will find the encrypted file.
    #[must_use]
    pub fn at(mut self, location: &str) -> Self {
        if let Some(data) = self.data.as_object_mut() {
            data.insert("location".into(), location.into());
        }
        self
    }

    /// Sets the result ID, which is random by default. A repeated announcement must use the same ID.
    #[must_use]
    pub fn with_id(self, id: &str) -> Self {
        Self { id: id.to_owned(), ..self }
    }

    /// Creates a result from a JSON description of the form `{name, digest, size, summary, location?}`.
    pub(crate) fn from_data(data: Value) -> Result<Self> {
        Ok(Self { id: hex::encode(crypto::random_bytes::<8>()?), data })
    }
}

impl CleanRoom {
    /// Announces a result to the reviewers listed in the contract's terms, and returns a new key for its file.
    ///
    /// The announcement can be repeated until a reviewer has decided, but only the latest key is valid.
    ///
    /// # Errors
    /// See [`Self::secret`].
    pub async fn announce_result(&self, result: &NewResult) -> Result<Announced> {
        let path = format!("results/{}", segment("result ID", &result.id)?);
        let answer = self.send_signed(Method::PUT, &path, &result.data).await?;
        let released = self.unwrap(&answer)?;
        let parts = released.value.as_bytes().split_first_chunk::<KEY_BYTES>();
        let (key, commitment) = parts.ok_or_else(|| SidecarError::invalid_response("the result key is too short"))?;
        let id = result.id.clone();
        let commitment = hex::encode(commitment);
        Ok(Announced { id, key: Zeroizing::new(*key), commitment, transaction: released.transaction })
    }

    /// Announces a result under a generated ID. If the response is lost, announcing the same result again reuses that
    /// ID.
    pub(crate) async fn announce_new_result(&self, data: Value) -> Result<Announced> {
        let path = self.path("results")?;
        let item = format!("{path} {data}");
        let pending = self.unanswered.next(&item, path, DEDUPLICATION_WINDOW)?;
        let id = pending.request.id.get(..ID_DIGITS).unwrap_or_default();
        let result = NewResult::from_data(data)?.with_id(id);
        pending.settle(self.announce_result(&result).await)
    }

    /// Fetches a result's state, without its description.
    ///
    /// # Errors
    /// See [`Self::secret`].
    pub async fn result(&self, id: &str) -> Result<Committed<ResultStatus>> {
        self.fetch(&format!("results/{}", segment("result ID", id)?)).await
    }
}

impl Announced {
    /// Returns the key in base64.
    pub fn key_in_base64(&self) -> Zeroizing<String> {
        Zeroizing::new(STANDARD.encode(*self.key))
    }
}
