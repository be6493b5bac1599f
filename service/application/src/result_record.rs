//! The public records of results: each result's state, and the steps that led to it.

pub(crate) mod index;

use crypto::{Digest, sha256};
use handler::{ApiError, Result, Table, to_js_text};
use kv::Tx;
use protocol::{api::ResultState, codes};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{
    authorisation::Principal,
    records::{RESULT_STEPS, RESULTS},
    terms::Moment,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Verdict {
    Approve,
    Reject,
}

/// A reviewer's signed decision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Decision {
    pub(crate) member_id: String,
    pub(crate) decision: Verdict,
    /// The signed decision message, in base64.
    pub(crate) request: String,
}

/// A result's public record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ResultRecord {
    pub(crate) state: ResultState,
    /// Hex-encoded HMAC-SHA-256 of the result's description. The HMAC key is private, so the description cannot be
    /// found by guessing.
    pub(crate) commitment: String,
    /// The reviewers' decisions, in ledger order.
    pub(crate) decisions: Vec<Decision>,
    /// The reviewer that reads the result last because it requested it, under its member ID at the announcement.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) requester: Option<String>,
}

impl ResultRecord {
    pub(crate) fn new(commitment: String) -> Self {
        Self { state: ResultState::Pending, commitment, decisions: Vec::new(), requester: None }
    }

    /// Reads a result's record, or returns `None` if it does not exist.
    pub(crate) fn find(tx: &mut Tx, contract: &str, id: &str) -> Result<Option<Self>> {
        table(contract).get(tx, id)
    }

    /// Reads the record of a result that must exist.
    ///
    /// # Errors
    /// 404 `ResultNotFound`; 500 if the record is invalid.
    pub(crate) fn require(tx: &mut Tx, contract: &str, id: &str) -> Result<Self> {
        let missing = || {
            ApiError::not_found(codes::RESULT_NOT_FOUND, format!("Contract {contract} has no result with ID '{id}'."))
        };
        Self::find(tx, contract, id)?.ok_or_else(missing)
    }

    pub(crate) fn write(&self, tx: &mut Tx, contract: &str, id: &str) {
        table(contract).put(tx, id, self);
    }

    pub(crate) fn approvals(&self) -> impl Iterator<Item = &str> {
        let approvals = self.decisions.iter().filter(|entry| entry.decision == Verdict::Approve);
        approvals.map(|approval| approval.member_id.as_str())
    }
}

/// Returns the name of the public table for a contract's results.
pub(crate) fn table(contract: &str) -> Table<ResultRecord, String> {
    Table::new(format!("{RESULTS}{contract}"))
}

/// The kind of step in a result's lifecycle.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    Announced,
    /// A reviewer fetched its encrypted share of the secret that protects the result key.
    Reviewed,
    Approved,
    Rejected,
    /// A recipient or reviewer received the result key.
    Opened,
}

impl Action {
    const ALL: [Self; 5] = [Self::Announced, Self::Reviewed, Self::Approved, Self::Rejected, Self::Opened];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Announced => "announced",
            Self::Reviewed => "reviewed",
            Self::Approved => "approved",
            Self::Rejected => "rejected",
            Self::Opened => "opened",
        }
    }

    pub(crate) fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|action| action.name() == name)
    }
}

/// The public ledger record of one step in a result's lifecycle, such as an approval. It contains no private data. Its
/// digest becomes the claims digest in the transaction's receipt, except for an announcement, whose receipt covers the
/// key release record instead.
#[derive(Debug, Clone)]
pub(crate) struct RecordedStep {
    contract: String,
    text: String,
}

impl RecordedStep {
    /// Creates the record of a step. `record` is the result's record after the step, `by` is `None` for a clean room,
    /// and `time` is the time at which the contract's terms were evaluated.
    pub(crate) fn new(
        (contract, id): (&str, &str),
        action: Action,
        by: Option<&Principal>,
        record: &ResultRecord,
        time: Moment,
    ) -> Self {
        let mut step = json!({ "resultId": id, "step": action.name() });
        if let (Some(by), Some(step)) = (by, step.as_object_mut()) {
            step.insert("by".into(), json!(by));
        }
        if let Some(step) = step.as_object_mut() {
            step.insert("state".into(), record.state.to_string().into());
            step.insert("commitment".into(), record.commitment.as_str().into());
            step.insert("time".into(), time.to_string().into());
        }
        Self { contract: contract.to_owned(), text: to_js_text(&step) }
    }

    /// Stores the step record and returns its SHA-256.
    pub(crate) fn write(&self, tx: &mut Tx) -> Digest {
        tx.put(RESULT_STEPS, self.contract.clone(), self.text.clone());
        sha256(self.text.as_bytes())
    }
}
