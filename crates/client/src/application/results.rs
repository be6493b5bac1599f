//! Reviewing and approving clean room results, and obtaining the keys that decrypt them.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use connection::path::{self, Range};
use crypto::{CryptoError, Zeroizing, hmac_sha256, wrap};
use protocol::{
    JsonFields, add_some,
    api::{ResultState, ResultStatus},
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::paging::{FULL_PAGE, ListPage, Pages};
use crate::{Body, ClientError, Result, Service};
pub use protocol::api::ResultStep;

/// Message type of a signed review decision.
const MESSAGE_TYPE: &str = "result_decision";
/// Length, in bytes, of the share of a result's key that each reviewer holds.
const KEY_SHARE_LEN: usize = 44;
const LIST: &str = "the list of results";

/// A result, limited to the fields that the caller may read. Only [`Service::result`] returns the description.
pub type CleanRoomResult = ResultStatus<ResultDescription>;

/// What a reviewer writes with a decision. Neither text is public in the ledger.
#[derive(Debug, Clone, Copy, Default)]
pub struct ReviewNotes<'a> {
    /// For the reviewers that can read the result first. After a release, its recipients can read it too.
    pub reason: Option<&'a str>,
    /// For the requester, who cannot read the reason for a rejection. An approval has no message.
    pub message: Option<&'a str>,
}

/// A clean room's description of a result.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ResultDescription {
    /// Name of the result file.
    pub name: String,
    /// Hex-encoded SHA-256 hash of the plaintext file.
    pub digest: String,
    /// Size of the plaintext file, in bytes.
    pub size: u64,
    /// Summary of the content.
    pub summary: String,
    /// Location of the encrypted file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub location: Option<String>,
    /// Name of the operator, if a trusted host without a TEE produced the result. The service sets this field.
    #[serde(default, rename = "trustedHost", skip_serializing_if = "Option::is_none")]
    pub trusted_host: Option<String>,
    /// Hex-encoded SHA-256 hash of the run's manifest, if the result is the output of a job. The service sets this
    /// field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manifest: Option<String>,
}

/// Local record that a result was reviewed. The commitment ties an approval to the exact announcement and content that
/// the reviewer saw.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct ResultReviewRecord {
    commitment: String,
}

/// The service's response to a request for a single result. It includes the description and the salt from which the
/// result's commitment (an HMAC) can be recomputed and verified.
#[derive(Deserialize)]
struct CommittedResult {
    #[serde(flatten)]
    result: CleanRoomResult,
    description: Option<String>,
    salt: Option<String>,
}

impl Service {
    /// Returns a contract's results.
    pub async fn results(&self, contract: &str) -> Result<Vec<CleanRoomResult>> {
        let first = format!("{}/results?limit={FULL_PAGE}", path::contract(contract)?);
        Pages::new(self, first, LIST).all().await
    }

    /// Returns the contract's results that have one of the given IDs.
    pub async fn results_with_ids(&self, contract: &str, ids: &[&str]) -> Result<Vec<CleanRoomResult>> {
        let list = format!("{}/results", path::contract(contract)?);
        self.select_ids(&list, ids, |result: &CleanRoomResult| &result.id, LIST).await
    }

    /// Returns the contract's results that await review.
    pub async fn pending_results(&self, contract: &str) -> Result<Vec<CleanRoomResult>> {
        let path = format!("{}/results?state=open", path::contract(contract)?);
        let mut results: Vec<CleanRoomResult> = self.connection().get(&path).await?.list(LIST)?;
        results.retain(|result| result.state == ResultState::Pending);
        Ok(results)
    }

    /// Returns up to `limit` (1 to 1,000) of a contract's results, most recently changed first. `after` is the cursor
    /// from the previous page.
    pub async fn newest_results(
        &self,
        contract: &str,
        limit: usize,
        after: Option<&str>,
    ) -> Result<ListPage<CleanRoomResult>> {
        let list = format!("{}/results?answers=true", path::contract(contract)?);
        self.newest_page(&list, (limit, after), LIST).await
    }

    /// Returns a result. If the caller may read the description, it is verified against the commitment.
    ///
    /// # Errors
    /// Returns [`ClientError::Malformed`] if the description does not match the commitment.
    pub async fn result(&self, contract: &str, id: &str) -> Result<CleanRoomResult> {
        let answer = self.connection().post(&result_path(contract, id, "")?, Body::Empty).await?;
        let CommittedResult { result, description, salt } = answer.json("the result")?;
        let malformed = |why: &str| ClientError::malformed("the result", why.to_owned());
        if result.id != id {
            return Err(malformed("the service returned a different result"));
        }
        let (Some(text), Some(salt)) = (description, salt) else {
            return Ok(result);
        };
        let salt = hex::decode(salt).map_err(|why| malformed(&why.to_string()))?;
        let told: Value = serde_json::from_str(&text).map_err(|why| malformed(&why.to_string()))?;
        let is_of = |name: &str, id: &str| told.text(name) == Some(id);
        let is_committed = hex::encode(hmac_sha256(&salt, text.as_bytes())) == result.commitment;
        if !is_committed || !is_of("contractId", contract) || !is_of("resultId", id) {
            return Err(malformed("the description does not match the one that the clean room announced"));
        }
        let description: ResultDescription = serde_json::from_value(told).map_err(|why| malformed(&why.to_string()))?;
        Ok(CleanRoomResult { name: Some(description.name.clone()), description: Some(description), ..result })
    }

    /// Records in the profile that the caller has opened the currently announced version of a result. Does nothing if
    /// there is no profile.
    pub fn remember_review(&self, contract: &str, result: &CleanRoomResult) -> Result<()> {
        let Some((profiles, name)) = self.profile() else {
            return Ok(());
        };
        let reviewed = ResultReviewRecord { commitment: result.commitment.clone() };
        profiles.remember(name, &review_file(contract, &result.id), &reviewed)
    }

    /// Returns whether [`Self::remember_review`] has recorded this announcement of the result.
    ///
    /// # Errors
    /// [`ClientError::File`] or [`ClientError::Content`]
    pub fn has_reviewed(&self, contract: &str, result: &CleanRoomResult) -> Result<bool> {
        let Some((profiles, name)) = self.profile() else {
            return Ok(false);
        };
        let reviewed: Option<ResultReviewRecord> = profiles.recall(name, &review_file(contract, &result.id))?;
        Ok(reviewed.is_some_and(|reviewed| reviewed.commitment == result.commitment))
    }

    /// Approves the version of a result that was shown to the reviewer. Requires a member key.
    ///
    /// # Errors
    /// [`ClientError::NoIdentity`], and [`ClientError::Refused`] if the clean room has since announced the result
    /// again.
    pub async fn approve_result(
        &self,
        contract: &str,
        result: &CleanRoomResult,
        reason: Option<&str>,
    ) -> Result<CleanRoomResult> {
        let (share, _) = self.fetch_reviewer_share(contract, &result.id).await?;
        let notes = ReviewNotes { reason, message: None };
        self.decide_result(contract, result, ("approve", notes), Some(STANDARD.encode(&*share))).await
    }

    /// Rejects the version of a result that was shown to the reviewer. Rejection is final and deletes the result's key.
    /// Requires a member key.
    ///
    /// # Errors
    /// See [`Self::approve_result`].
    pub async fn reject_result(
        &self,
        contract: &str,
        result: &CleanRoomResult,
        notes: ReviewNotes<'_>,
    ) -> Result<CleanRoomResult> {
        self.decide_result(contract, result, ("reject", notes), None).await
    }

    async fn decide_result(
        &self,
        contract: &str,
        result: &CleanRoomResult,
        (decision, notes): (&str, ReviewNotes<'_>),
        share: Option<String>,
    ) -> Result<CleanRoomResult> {
        let payload = json!({
            "contractId": contract, "resultId": result.id, "commitment": result.commitment, "decision": decision,
        });
        let mut body = self.signed_body(MESSAGE_TYPE, payload).await?;
        if let Some(body) = body.as_object_mut() {
            add_some(body, "share", share);
            add_some(body, "reason", notes.reason);
            add_some(body, "message", notes.message);
        }
        let path = result_path(contract, &result.id, &format!("/{decision}"))?;
        self.connection().post(&path, Body::Json(body)).await?.json("the result")
    }

    /// Returns the key that decrypts a result's file. Reviewers can obtain the key before approval, and recipients only
    /// afterwards. A reviewer that is also a recipient can obtain it once its own approval is the only one missing.
    ///
    /// # Errors
    /// 403 if the caller is not (yet) allowed to open the result.
    pub async fn result_key(&self, contract: &str, result: &CleanRoomResult) -> Result<Zeroizing<[u8; 32]>> {
        let share = if result.state == ResultState::Pending && self.connection().identity().is_ok() {
            match self.fetch_reviewer_share(contract, &result.id).await {
                Ok((_, Some(key))) => return Ok(key),
                Ok((share, None)) => Some(STANDARD.encode(&*share)),
                // The caller is not a reviewer, so continue without a key share. The `/open` request below gives a
                // recipient a more useful response.
                Err(why) if why.code() == Some("NotResultReviewer") => None,
                Err(why) => return Err(why),
            }
        } else {
            None
        };
        #[derive(Deserialize)]
        struct WrappedResultKey {
            value: String,
        }
        let (public, private) = wrap::generate_rsa_pair()?;
        let mut body = json!({ "publicKey": STANDARD.encode(public) });
        if let Some(body) = body.as_object_mut() {
            add_some(body, "share", share);
        }
        let path = result_path(contract, &result.id, "/open")?;
        let wrapped: WrappedResultKey =
            self.connection().post(&path, Body::Json(body)).await?.json("the result key")?;
        let wrapped = STANDARD.decode(wrapped.value).map_err(|why| ClientError::malformed("the result key", why))?;
        parse_result_key(&wrap::unwrap_with(&private, &wrapped)?)
    }

    /// Returns the encrypted answer to a question, which the key from [`Self::result_key`] decrypts. Reviewers can
    /// always fetch the file, and recipients can once the result is approved.
    ///
    /// # Errors
    /// 403 if the caller is not (yet) allowed to read the result, and 404 `ResultContentNotFound` if the result is not
    /// the answer to a question.
    pub async fn result_content(&self, contract: &str, id: &str) -> Result<Vec<u8>> {
        #[derive(Deserialize)]
        struct EncryptedContent {
            content: String,
        }
        let what = "the result content";
        let answer: EncryptedContent = self.fetch(&result_path(contract, id, "/content")?, what).await?;
        STANDARD.decode(answer.content).map_err(|why| ClientError::malformed(what, why))
    }

    /// Fetches the caller's share of a pending result's key, as one of its reviewers. Also returns the result key
    /// itself, unless the reviewer is also a recipient.
    async fn fetch_reviewer_share(
        &self,
        contract: &str,
        id: &str,
    ) -> Result<(Zeroizing<Vec<u8>>, Option<Zeroizing<[u8; 32]>>)> {
        #[derive(Deserialize)]
        struct SealedShare {
            sealed: String,
        }
        let malformed = |why: String| ClientError::malformed("the key share", why);
        let answer = self.connection().post(&result_path(contract, id, "/review")?, Body::Empty).await?;
        let sealed: SealedShare = answer.json("the key share")?;
        let sealed = STANDARD.decode(sealed.sealed).map_err(|why| malformed(why.to_string()))?;
        let opened = self.decrypt_as_caller(&share_context(contract, id), sealed).await;
        let opened = opened.map_err(|why| explain_lost_key(why, contract, id))?;
        let (share, key) =
            opened.split_at_checked(KEY_SHARE_LEN).ok_or_else(|| malformed("the share is too short".into()))?;
        let key = if key.is_empty() { None } else { Some(parse_result_key(key)?) };
        Ok((Zeroizing::new(share.to_vec()), key))
    }

    /// Returns the history of all of a contract's results, oldest step first.
    ///
    /// # Errors
    /// [`ClientError::Name`] if the contract ID is invalid.
    pub fn result_steps(&self, contract: &str, range: Range) -> Result<Pages<'_, ResultStep>> {
        // By default, a page covers 2,000 transactions, however few of them are steps.
        let query = path::range_query(&[("max_seqno_per_page", Some("1000000000"))], range.from, range.to)?;
        let path = steps_path(contract, &query, None, None)?;
        Ok(Pages::new(self, path, "the result history").with_open_end(range.to.is_none()))
    }
}

/// Returns the name of the profile file that records a review. The IDs are hashed because they can contain any
/// character.
fn review_file(contract: &str, id: &str) -> String {
    let digest = crypto::sha256_hex(format!("{contract} {id}"));
    format!("result-{}.json", digest.get(..32).unwrap_or_default())
}

fn parse_result_key(bytes: &[u8]) -> Result<Zeroizing<[u8; 32]>> {
    let key = bytes.try_into().map(Zeroizing::new);
    key.map_err(|_| ClientError::malformed("the result key", "the key is not 32 bytes long".to_owned()))
}

/// Returns the domain separation context for an encrypted key share: a label, the length of the contract ID as four
/// bytes, the contract ID and the result ID.
fn share_context(contract: &str, id: &str) -> Vec<u8> {
    let length = u32::try_from(contract.len()).unwrap_or(u32::MAX);
    [b"cgs result share", &length.to_be_bytes()[..], contract.as_bytes(), id.as_bytes()].concat()
}

/// Explains a key share that none of the reviewer's keys decrypts.
fn explain_lost_key(error: ClientError, contract: &str, id: &str) -> ClientError {
    if !matches!(error, ClientError::Crypto(CryptoError::Decryption)) {
        return error;
    }
    ClientError::ResultKeyLost { contract: contract.to_owned(), id: id.to_owned() }
}

fn result_path(contract: &str, id: &str, rest: &str) -> Result<String> {
    Ok(format!("{}/results/{}{rest}", path::contract(contract)?, path::segment("result", id)?))
}

pub(super) fn steps_path(contract: &str, rest: &str, from: Option<u64>, to: Option<u64>) -> Result<String> {
    Ok(format!("{}/resultsteps{rest}{}", path::contract(contract)?, path::range_query(&[], from, to)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn result_for_a_lost_key_must_be_rejected_and_run_again() {
        let lost = explain_lost_key(CryptoError::Decryption.into(), "study", "r");
        assert!(lost.to_string().contains("run again"), "{lost}");
        assert_eq!(lost.hints(), [crate::Hint::RejectResult { contract: "study".into(), id: "r".into() }]);
        let other = explain_lost_key(ClientError::NoIdentity, "study", "r");
        assert!(matches!(other, ClientError::NoIdentity));
    }

    #[test]
    fn results_parse_with_and_without_description() {
        let listed = json!({"id": "r", "state": "Pending", "commitment": "ab", "needs": 2, "approvals": ["m"]});
        let result: CleanRoomResult = serde_json::from_value(listed.clone()).unwrap();
        assert_eq!((result.state, result.needs, &result.description), (ResultState::Pending, 2, &None));
        assert_eq!(serde_json::to_value(&result).unwrap(), listed);
        let mut shown = listed;
        shown["description"] = "{}".into();
        shown["salt"] = "00".into();
        let committed: CommittedResult = serde_json::from_value(shown).unwrap();
        assert_eq!((committed.description.as_deref(), committed.result), (Some("{}"), result));
    }
}
