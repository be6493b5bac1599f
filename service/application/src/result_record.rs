//! Records of results: the state of each one, and the steps that led to it.

use crypto::{Digest, sha256};
use handler::{ApiError, Result, to_js_text};
use kv::Tx;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{
    authorisation::Principal,
    records::{self, RESULT_STEPS, RESULTS},
    terms::Moment,
};

/// The state of a result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub(crate) enum ResultState {
    /// The reviewers have not decided yet.
    Pending,
    /// Enough reviewers have approved the result, so its recipients can open it.
    Approved,
    /// A reviewer has rejected the result, so it can never be opened.
    Rejected,
}

impl ResultState {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Pending => "Pending",
            Self::Approved => "Approved",
            Self::Rejected => "Rejected",
        }
    }
}

/// Content of a decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Verdict {
    Approve,
    Reject,
}

/// Signed decision of a reviewer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Decision {
    pub(crate) member_id: String,
    pub(crate) decision: Verdict,
    /// The signed message, in base64.
    pub(crate) request: String,
}

/// Public record of a result.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ResultRecord {
    pub(crate) state: ResultState,
    /// HMAC-SHA-256 of the description, in hexadecimal digits. The key is private, so that nobody can guess the text.
    pub(crate) commitment: String,
    /// In the order of the ledger.
    pub(crate) decisions: Vec<Decision>,
}

impl ResultRecord {
    /// Returns the record of a result without decisions.
    pub(crate) fn new(commitment: String) -> Self {
        Self {
            state: ResultState::Pending,
            commitment,
            decisions: Vec::new(),
        }
    }

    /// Reads the record of a result.
    ///
    /// # Errors
    /// 500 if it is invalid.
    pub(crate) fn find(tx: &mut Tx, contract: &str, id: &str) -> Result<Option<Self>> {
        let table = table(contract);
        tx.get(&table, id.as_bytes())
            .map(|bytes| Self::parse(&table, &bytes))
            .transpose()
    }

    /// Reads the record of a result that must exist.
    ///
    /// # Errors
    /// 404 `ResultNotFound`; 500 if the record is invalid.
    pub(crate) fn require(tx: &mut Tx, contract: &str, id: &str) -> Result<Self> {
        let missing = || {
            ApiError::not_found(
                "ResultNotFound",
                format!("Contract {contract} has no result with ID '{id}'."),
            )
        };
        Self::find(tx, contract, id)?.ok_or_else(missing)
    }

    pub(crate) fn parse(table: &str, bytes: &[u8]) -> Result<Self> {
        serde_json::from_slice(bytes).map_err(|why| records::invalid_record(table, why))
    }

    /// Writes the record.
    pub(crate) fn write(&self, tx: &mut Tx, contract: &str, id: &str) {
        tx.put(&table(contract), id.to_owned(), to_js_text(&json!(self)));
    }

    /// Returns the ids of the reviewers who have approved.
    pub(crate) fn approvals(&self) -> impl Iterator<Item = &str> {
        let approvals = self.decisions.iter().filter(|one| one.decision == Verdict::Approve);
        approvals.map(|one| one.member_id.as_str())
    }
}

/// Returns the table of the results of a contract.
pub(crate) fn table(contract: &str) -> String {
    format!("{RESULTS}{contract}")
}

/// Kind of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    Announced,
    /// A reviewer has fetched its share.
    Reviewed,
    Approved,
    Rejected,
    /// A recipient or reviewer has received the key.
    Opened,
}

impl Action {
    const ALL: [Self; 5] = [
        Self::Announced,
        Self::Reviewed,
        Self::Approved,
        Self::Rejected,
        Self::Opened,
    ];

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

/// Record of a step, without private data. Its digest is the claims digest of its transaction, except for an announcement,
/// which has a release record.
#[derive(Debug, Clone)]
pub(crate) struct RecordedStep {
    contract: String,
    text: String,
}

impl RecordedStep {
    /// Creates the record of a step. `record` is that of the result after it; `by` is `None` for a clean room. `time` is the one by
    /// which the terms of the contract were judged.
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
            step.insert("state".into(), record.state.name().into());
            step.insert("commitment".into(), record.commitment.as_str().into());
            step.insert("time".into(), time.to_string().into());
        }
        Self {
            contract: contract.to_owned(),
            text: to_js_text(&step),
        }
    }

    pub(crate) fn contract(&self) -> &str {
        &self.contract
    }

    /// Writes the record and returns its digest.
    pub(crate) fn write(&self, tx: &mut Tx) -> Digest {
        tx.put(RESULT_STEPS, self.contract.clone(), self.text.clone());
        sha256(self.text.as_bytes())
    }
}
