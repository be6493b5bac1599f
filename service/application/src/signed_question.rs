//! The signed message with which a member asks a question.

use handler::Result;
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::signed_message;

/// Type of the signed message.
pub(crate) const MESSAGE_TYPE: &str = "result_question";

/// The document that an asker signs.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct SignedQuestion {
    contract_id: String,
    question_id: String,
    pub(crate) analysis: String,
    pub(crate) digest: String,
    pub(crate) parameters: Map<String, Value>,
}

impl SignedQuestion {
    /// Reads a question that the holder of a certificate (PEM) has signed.
    ///
    /// # Errors
    /// A text that completes "the signed question …".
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
                "refers to question {:?} in contract {:?} instead of {id:?} in {contract:?}",
                question.question_id, question.contract_id
            ));
        }
        Ok(question)
    }
}
