//! The signed message with which a member asks a question.

use handler::Result;
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::signed_message;

/// The message type in the header of a signed question.
pub(crate) const MESSAGE_TYPE: &str = "result_question";

#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct SignedRun {
    pub(crate) contract_id: String,
    question_id: String,
    pub(crate) analysis: String,
    pub(crate) digest: String,
    pub(crate) parameters: Map<String, Value>,
}

impl SignedRun {
    /// Verifies a signed question against the member's PEM certificate, and parses it.
    ///
    /// # Errors
    /// A phrase that completes the sentence "The signed question …".
    pub(crate) fn read(
        message: &[u8],
        (contract, id): (&str, &str),
        member: &str,
        certificate: &str,
    ) -> Result<Self, String> {
        let payload = signed_message::verify(message, MESSAGE_TYPE, member, certificate)?;
        let payload = payload.ok_or("is not JSON")?;
        let question = Self::deserialize(payload).map_err(|why| format!("is malformed: {why}"))?;
        if question.contract_id != contract || question.question_id != id {
            return Err(format!(
                "refers to query {:?} in contract {:?} instead of {id:?} in {contract:?}",
                question.question_id, question.contract_id
            ));
        }
        Ok(question)
    }
}
