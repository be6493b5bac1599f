//! The runs of queries and jobs.

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};

use crate::{Reason, jobs::GroupProgress};

/// The state of a question.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub enum RunState {
    /// Waiting for a clean room to start work.
    Asked,
    /// A clean room has charged the budgets and is computing the answer.
    Begun,
    /// Answered. The answer is the result with the same ID.
    Answered,
    /// No clean room could start work on the question.
    Failed,
    /// No clean room started or answered the question in time. This state is derived from the current time and is not
    /// recorded.
    Expired,
    /// A member cancelled the job's run.
    Cancelled,
    /// A state that a newer service has reported. No record has this state.
    #[serde(skip_deserializing)]
    Unknown,
}

impl RunState {
    /// Returns whether an answer can still arrive.
    pub fn is_open(self) -> bool {
        matches!(self, Self::Asked | Self::Begun)
    }

    fn or_unknown<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self::deserialize(Value::deserialize(deserializer)?).unwrap_or(Self::Unknown))
    }
}

/// The reason why a clean room cannot start work on a question. No data has been read at this point, and all members
/// can see the code.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline, rename = "Failure"))]
pub enum FailureCode {
    /// The clean room cannot find a table's file.
    DataMissing,
    /// The key stored by the data owner does not decrypt the file.
    KeyDoesNotOpen,
    /// A data owner has withdrawn consent.
    ConsentMissing,
    /// The data owner has not accepted the table description.
    TableNotAccepted,
    /// The workload cannot interpret the analysis.
    AnalysisNotUnderstood,
    /// The analysis does not charge the budget of every table that it uses.
    BudgetNotCharged,
    /// The owner of a job's input no longer grants the version that the job was approved for.
    InputReplaced,
}

/// A member's request to run an approved analysis with specific parameter values.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "schema", schemars(rename = "Question"))]
pub struct RunStatus {
    /// Question ID, unique among the contract's questions and results.
    pub id: String,
    /// Current state of the question.
    #[serde(deserialize_with = "RunState::or_unknown")]
    pub state: RunState,
    /// The ID of the member who asked the question.
    pub by: String,
    /// The ID of the document that contains the analysis.
    pub analysis: String,
    /// Hex-encoded SHA-256 hash of the analysis document's data.
    #[cfg_attr(feature = "schema", schemars(extend("pattern" = "^[0-9a-f]*$")))]
    pub digest: String,
    /// Parameter values for the analysis.
    pub parameters: Map<String, Value>,
    /// Time at which the question was asked, such as `2027-06-30T00:00:00Z`.
    #[cfg_attr(feature = "schema", schemars(extend("format" = "date-time")))]
    pub time: String,
    /// Time at which a clean room started on the question.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(extend("format" = "date-time")))]
    pub begun: Option<String>,
    /// Error code explaining why no clean room could start on the question, such as `DataMissing`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<FailureCode>"))]
    pub failure: Option<String>,
    /// The ID of the member who cancelled the run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cancelled_by: Option<String>,
    /// Why the question's answer can never be submitted or opened: an owner has removed its data since the question
    /// was asked. Such a question is `Expired` unless it has been answered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub closed: Option<Reason>,
    /// Why a job's open run cannot continue: the error that a runner would receive, or `LeaseExpired` if the run has
    /// started and no runner holds it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocked: Option<Reason>,
    /// The code with which a runner released a job's open run, until a runner next starts the script.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub release_code: Option<String>,
    /// How often runners have started the job's script for this run. Runners without leases do not report this.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub executions: Option<u32>,
    /// How many runners have joined the latest group for a Spark job's open run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<GroupProgress>,
    /// The attempt whose group has a free seat. Only a runner's list of open questions has this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub forming: Option<u64>,
}

impl RunStatus {
    /// Returns whether the question may still be answered.
    pub fn is_open(&self) -> bool {
        self.state.is_open()
    }
}

/// The number of questions that one member has charged to a contract's budgets with one analysis.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub struct ChargedRuns {
    /// The ID of the member who asked the questions.
    pub by: String,
    /// The ID of the document that contains the analysis.
    pub analysis: String,
    /// Number of questions that a clean room has started.
    pub count: usize,
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn unknown_state_is_tolerated_in_a_response_but_not_in_a_record() {
        let response = json!({"id": "q", "state": "Paused", "by": "m", "analysis": "a", "digest": "", "parameters": {}, "time": ""});
        assert_eq!(RunStatus::deserialize(response).unwrap().state, RunState::Unknown);
        for state in ["Paused", "Unknown"] {
            assert!(RunState::deserialize(json!(state)).is_err(), "{state}");
        }
    }
}
