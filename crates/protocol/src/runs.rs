//! What the service and its clients must agree on about questions.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::{Map, Value, json};

/// The payload that a member signs to cancel a job's run.
#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct RunCancellation<'a> {
    pub contract_id: &'a str,
    pub question_id: &'a str,
}

impl RunCancellation<'_> {
    /// The message type in the header of a signed cancellation.
    pub const MESSAGE_TYPE: &'static str = "run_cancellation";
}

/// Returns a text that is equal for two questions exactly if they run the same analysis with the same parameter values.
/// The SHA-256 of this text is the question's fingerprint, by which a client looks up earlier answers.
pub fn canonical_run(analysis: &str, parameters: &Map<String, Value>) -> String {
    let sorted: BTreeMap<&String, &Value> = parameters.iter().collect();
    json!([analysis, sorted]).to_string()
}
