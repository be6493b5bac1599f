//! Results and their proofs.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize};

use crate::{Principal, Reason};

/// The state of a result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub enum ResultState {
    /// The reviewers have not decided yet.
    Pending,
    /// Enough reviewers have approved the result, so its recipients can open it.
    Approved,
    /// A reviewer has rejected the result, so it can never be opened.
    Rejected,
}

/// A message that a member signed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MemberMessage {
    /// The member's current PEM certificate. It is empty if the member has left, and does not match the signature if
    /// the member has since replaced its key.
    pub certificate: String,
    /// The base64-encoded COSE_Sign1 message.
    #[cfg_attr(feature = "schema", schemars(extend("format" = "byte")))]
    pub message: String,
}

/// The records that link an approved run to its job, its review and the ledger.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "RunRecords"))]
#[serde(rename_all = "camelCase")]
pub struct RunProof {
    /// The data of the job's document, as the exact text that the ballots' digest covers.
    pub document: String,
    /// The signed ballots on the job's document.
    pub ballots: Vec<MemberMessage>,
    /// The exact text of the question's record. Its SHA-256 is the claims digest of `questionTransactionId`.
    pub question: String,
    /// The transaction that answered the question.
    pub question_transaction_id: String,
    /// The transaction of the last approval. `resultsteps` lists its step, whose SHA-256 is the claims digest.
    pub approval_transaction_id: String,
    /// The reviewers' signed decisions.
    pub decisions: Vec<MemberMessage>,
    /// The result's description, as the exact text that the commitment covers.
    pub description: String,
    /// The commitment's hex-encoded key.
    pub salt: String,
}

/// A result submitted by a clean room.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", bound(deserialize = ""))]
#[cfg_attr(feature = "schema", schemars(rename = "Result"))]
pub struct ResultStatus<D = String> {
    pub id: String,
    pub state: ResultState,
    /// The hex-encoded HMAC-SHA-256 of `description`, keyed with `salt`.
    pub commitment: String,
    /// The number of approvals required.
    pub needs: usize,
    /// The IDs of the members who have approved the result.
    pub approvals: Vec<String>,
    /// The ID of the reviewer that reads the result last, because it requested the run or query.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requester: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rejected_by: Option<String>,
    /// Why the result can never be approved or opened again: an owner has removed data from which it was computed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub closed: Option<Reason>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// A JSON string of the form `{contractId, resultId, name, summary, location?, digest, size}`.
    // Clients fill in this field only after they have checked the text against the commitment.
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(!skip_deserializing))]
    pub description: Option<D>,
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(!skip_deserializing))]
    pub salt: Option<String>,
    /// The reasons that reviewers gave, keyed by member ID.
    #[serde(default, deserialize_with = "unless_empty", skip_serializing_if = "Option::is_none")]
    pub reasons: Option<BTreeMap<String, String>>,
    /// The rejecting reviewer's message for the requester. Recipients and reviewers also receive it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// Whether the service stores the encrypted file, which it does for answers to questions.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_content: bool,
}

impl<D> ResultStatus<D> {
    /// Returns the reviewers' member IDs, each with its reason.
    pub fn reasons(&self) -> impl Iterator<Item = (&String, &String)> {
        self.reasons.iter().flatten()
    }
}

fn unless_empty<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<BTreeMap<String, String>>, D::Error> {
    Ok(Some(BTreeMap::deserialize(deserializer)?).filter(|reasons| !reasons.is_empty()))
}

/// A step in a result's history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ResultStep {
    /// The sequence number of the transaction.
    pub seqno: u64,
    /// The transaction ID.
    #[cfg_attr(feature = "schema", schemars(extend("pattern" = "^[0-9]+\\.[0-9]+$")))]
    pub transaction_id: String,
    /// The result ID.
    pub result_id: String,
    /// The kind of step.
    #[cfg_attr(feature = "schema", schemars(extend("enum" = ["announced", "reviewed", "approved", "rejected", "opened"])))]
    pub step: String,
    /// The reviewer or recipient who took the step. Absent if a clean room took it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub by: Option<Principal>,
    /// The result's state after this step.
    pub state: ResultState,
    /// The HMAC-SHA-256 of the result's description.
    #[cfg_attr(feature = "schema", schemars(extend("pattern" = "^[0-9a-f]*$")))]
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(!skip_deserializing, required))]
    pub commitment: Option<String>,
    /// The time at which the contract terms were evaluated.
    #[cfg_attr(feature = "schema", schemars(extend("format" = "date-time")))]
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(!skip_deserializing))]
    pub time: Option<String>,
}
