//! Questions, which ask a clean room to run an approved analysis with specific parameter values. The answer is a result
//! with the same ID as the question.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json, value::RawValue};

use super::path;
use crate::{Body, ClientError, ContractState, Result, Service};

/// Message type of a signed question.
const MESSAGE_TYPE: &str = "result_question";

/// State of a question.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum QuestionState {
    /// Waiting for a clean room to start on the question.
    Asked,
    /// A clean room has charged the budgets and is computing the answer.
    Begun,
    /// The answer is available as the result with the question's ID.
    Answered,
    /// A clean room could not start on the question. No budget was charged.
    Failed,
    /// No clean room started or answered the question in time.
    Expired,
    /// A state introduced by a newer service version.
    #[serde(other)]
    Unknown,
}

/// A member's request to run an approved analysis with specific parameter values.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Question {
    /// Question ID, unique among the contract's questions and results.
    pub id: String,
    /// Current state of the question.
    pub state: QuestionState,
    /// ID of the member that asked the question.
    pub by: String,
    /// ID of the document that contains the analysis.
    pub analysis: String,
    /// Hex-encoded SHA-256 hash of the analysis document's data.
    pub digest: String,
    /// Parameter values for the analysis.
    pub parameters: Map<String, Value>,
    /// Time at which the question was asked, such as `2027-06-30T00:00:00Z`.
    pub time: String,
    /// Time at which a clean room started on the question.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub begun: Option<String>,
    /// Error code explaining why no clean room could start on the question, such as `DataMissing`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

impl Question {
    /// Returns whether the question may still be answered.
    #[must_use]
    pub fn is_open(&self) -> bool {
        matches!(self.state, QuestionState::Asked | QuestionState::Begun)
    }
}

/// An accepted analysis document, with its data exactly as the service serialised it.
#[derive(Deserialize)]
struct AcceptedAnalysis {
    id: String,
    state: ContractState,
    data: Box<RawValue>,
}

impl Service {
    /// Runs an approved analysis with the given parameters. `document` is the ID of the accepted analysis document, and
    /// `id` is a caller-chosen ID for both the question and its answer. The call is idempotent and requires a member
    /// key.
    ///
    /// # Errors
    /// See [`Self::application`]. Includes [`ClientError::NoIdentity`]; 403 with a reason if the caller may not ask the
    /// question, a value is not approved or a budget is insufficient; and 409 `QuestionAlreadyAsked` if the ID is
    /// taken.
    pub async fn ask(
        &self,
        contract: &str,
        id: &str,
        document: &str,
        parameters: &Map<String, Value>,
    ) -> Result<Question> {
        let digest = self.analysis_digest(document).await?;
        let payload = json!({
            "contractId": contract, "questionId": id, "analysis": document, "digest": digest, "parameters": parameters,
        });
        let identity = self.connection().identity()?;
        let signed = identity
            .sign_request(MESSAGE_TYPE, None, payload.to_string().as_bytes())
            .await?;
        let path = format!(
            "{}/questions/{}",
            path::contract(contract)?,
            path::segment("question", id)?
        );
        let body = Body::Json(json!({ "request": STANDARD.encode(signed) }));
        self.connection()
            .send_repeatable(Method::PUT, &path, body)
            .await?
            .success()?
            .json("the question")
    }

    /// Returns the digest by which a question refers to an accepted analysis document.
    async fn analysis_digest(&self, document: &str) -> Result<String> {
        let path = format!("/app/userdocuments/{}", path::segment("document", document)?);
        let malformed = |why: String| ClientError::malformed("the document", why);
        let found: AcceptedAnalysis = self.fetch(&path, "the document").await?;
        if found.id != document {
            return Err(malformed(format!("expected {document:?}, but received {:?}", found.id)));
        }
        if found.state != ContractState::Accepted {
            return Err(ClientError::Refused {
                status: 403,
                code: "UserDocumentNotAccepted".into(),
                message: format!("The analysis {document} must be accepted by its approvers before it can run."),
            });
        }
        Ok(hex::encode(crypto::sha256(found.data.get().as_bytes())))
    }

    /// Returns a contract's questions, sorted by ID.
    ///
    /// # Errors
    /// See [`Self::application`].
    pub async fn questions(&self, contract: &str) -> Result<Vec<Question>> {
        let path = format!("{}/questions", path::contract(contract)?);
        self.connection().get(&path).await?.list("the list of questions")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn question_parsing_tolerates_unknown_states_and_fields() {
        let listed = json!({
            "id": "q", "state": "Asked", "by": "m", "analysis": "d", "digest": "ab", "parameters": {"b": 1, "a": "x"},
            "time": "2027-06-30T00:00:00Z",
        });
        let question: Question = serde_json::from_value(listed.clone()).unwrap();
        assert!(question.is_open());
        assert_eq!(serde_json::to_value(&question).unwrap(), listed);
        let mut later = listed;
        later["state"] = "Postponed".into();
        later["until"] = 5.into();
        let question: Question = serde_json::from_value(later).unwrap();
        assert_eq!((question.state, question.is_open()), (QuestionState::Unknown, false));
    }
}
