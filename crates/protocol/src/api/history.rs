//! What the ledger records about past transactions.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use crate::PrincipalKind;

/// The most recent change to a record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "camelCase")]
pub struct Change {
    /// ID of the changed record.
    pub id: String,
    /// ID of the transaction that made the change, which can be used to fetch a receipt.
    #[cfg_attr(feature = "schema", schemars(extend("pattern" = "^[0-9]+\\.[0-9]+$")))]
    pub transaction_id: String,
    /// Unix time of the transaction in seconds, according to the node's clock. `None` if unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<i64>,
    /// ID of the member or user that sent the request, or `None` if the ledger does not record a sender.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
}

/// An activity log entry, describing an event recorded in the ledger.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "camelCase")]
pub struct LogEntry {
    /// ID of the transaction, which can be used to fetch a receipt. One transaction can produce several entries.
    #[cfg_attr(feature = "schema", schemars(extend("pattern" = "^[0-9]+\\.[0-9]+$")))]
    pub transaction_id: String,
    /// Unix time of the transaction in seconds, according to the node's clock. `None` if unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<i64>,
    /// The kind of event:
    ///
    /// - Proposals: `proposal`, `ballot`, `withdrawal`, `decision`
    /// - User documents: `documentProposal`, `documentBallot`, `documentWithdrawal`
    /// - Members and users: `activation`, `keys`, `invitation`, `draft`, `secret`, `consent`
    /// - Clean rooms: `release`, `result`, `event`, `delegation`
    /// - The service: `service`, `restart`
    /// - The transparency ledger: `statement`, with `proposal` set if the statement records a decision by the members
    ///
    /// Newer versions may add more kinds.
    pub kind: Cow<'static, str>,
    /// ID of the member or user that caused the event. `None` for clean rooms and for the service itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
    /// Whether `by` identifies a `member` or a `user`. A user can have the same ID as a member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub by_type: Option<PrincipalKind>,
    /// ID of the contract that the event belongs to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub contract: Option<String>,
    /// ID of the proposal that the event belongs to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proposal: Option<String>,
    /// For a proposal, a comma-separated list of its actions and their subjects. Otherwise, the ID of the document,
    /// released item, result, event or invitation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    /// How the subject changed (such as a decided proposal's state), or an audit event's content. This can be text
    /// written by members or clean rooms, so escape it before showing it in a terminal or web page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// The reason that a member gave for a vote, the failure code of a question, or `NotDelivered` for a key release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The ID of the job's document, if the entry is a step in one of the job's runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub job: Option<String>,
}

/// A registered statement.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct StatementEntry {
    /// The transaction that registered the statement. Use this ID to fetch the receipt.
    pub transaction_id: String,
    /// The hex-encoded SHA-256 hash of the statement with an empty unprotected header. This is the claims digest in its
    /// receipt.
    pub digest: String,
    /// The statement issuer's did:x509 identifier.
    pub issuer: String,
    /// The artifact or its product line. For a governance decision, this is `contracts/ID` or `proposals/ID`.
    pub subject: String,
    /// The security version number.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub svn: Option<u64>,
    /// The accepted proposal, if the statement records a governance decision.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proposal_id: Option<String>,
}
