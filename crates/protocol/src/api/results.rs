//! Results and their proofs.

use serde::{Deserialize, Serialize};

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
