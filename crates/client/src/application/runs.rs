//! Questions, which ask a clean room to run an approved analysis with specific parameter values. The answer is a result
//! with the same ID as the question.

use connection::path;
use http::Method;
use protocol::api::{ChargedRuns, RunState, RunStatus};
use serde::Deserialize;
use serde_json::{Map, Value, json, value::RawValue};

use super::paging::{FULL_PAGE, ListPage, Pages};
use crate::{Body, ClientError, ContractState, Result, Service};

/// Message type of a signed question.
const MESSAGE_TYPE: &str = "result_question";

const LIST: &str = "the list of queries";

#[derive(Deserialize)]
struct Charges {
    charged: Vec<ChargedRuns>,
}

/// An accepted analysis document, with its data exactly as the service serialised it.
#[derive(Deserialize)]
struct AcceptedQuery {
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
    /// [`ClientError::NoIdentity`]; 403 with a reason if the caller may not ask the question, a value is not approved
    /// or a budget is insufficient; and 409 `QuestionAlreadyAsked` if the ID is taken.
    pub async fn ask(
        &self,
        contract: &str,
        id: &str,
        document: &str,
        parameters: &Map<String, Value>,
    ) -> Result<RunStatus> {
        let digest = self.query_digest(document).await?;
        let payload = json!({
            "contractId": contract, "questionId": id, "analysis": document, "digest": digest, "parameters": parameters,
        });
        let body = Body::Json(self.signed_body(MESSAGE_TYPE, payload).await?);
        let path = format!("{}/questions/{}", path::contract(contract)?, path::segment("question", id)?);
        self.connection().send_repeatable(Method::PUT, &path, body).await?.success()?.json("the query")
    }

    /// Returns the digest by which a question refers to an accepted analysis document.
    async fn query_digest(&self, document: &str) -> Result<String> {
        let path = format!("/app/userdocuments/{}", path::segment("document", document)?);
        let malformed = |why: String| ClientError::malformed("the document", why);
        let found: AcceptedQuery = self.fetch(&path, "the document").await?;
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
        Ok(crypto::sha256_hex(found.data.get()))
    }

    /// Returns a contract's questions, sorted by ID.
    pub async fn runs(&self, contract: &str) -> Result<Vec<RunStatus>> {
        let first = format!("{}?limit={FULL_PAGE}", list_path(contract)?);
        Pages::new(self, first, LIST).all().await
    }

    /// Returns a question, or `None` if the contract has no question with this ID.
    pub async fn run_status(&self, contract: &str, id: &str) -> Result<Option<RunStatus>> {
        Ok(self.runs_with_ids(contract, &[id]).await?.pop())
    }

    /// Returns the contract's questions that have one of the given IDs.
    pub async fn runs_with_ids(&self, contract: &str, ids: &[&str]) -> Result<Vec<RunStatus>> {
        self.select_ids(&list_path(contract)?, ids, |question: &RunStatus| &question.id, LIST).await
    }

    /// Returns up to `limit` (1 to 1,000) of a contract's questions, newest first. `after` is the cursor from the
    /// previous page.
    pub async fn newest_runs(&self, contract: &str, limit: usize, after: Option<&str>) -> Result<ListPage<RunStatus>> {
        self.newest_page(&list_path(contract)?, (limit, after), LIST).await
    }

    /// Returns the contract's questions that may still be answered, sorted by ID.
    pub async fn open_runs(&self, contract: &str) -> Result<Vec<RunStatus>> {
        let path = format!("{}?state=open", list_path(contract)?);
        let mut questions: Vec<RunStatus> = self.connection().get(&path).await?.list(LIST)?;
        questions.retain(RunStatus::is_open);
        Ok(questions)
    }

    /// Returns the most recent question with this analysis and these parameter values that is answered or still open,
    /// unless it is closed. Questions are matched by content, because the asker chooses the ID and it proves nothing.
    pub async fn last_identical_run(
        &self,
        contract: &str,
        analysis: &str,
        parameters: &Map<String, Value>,
    ) -> Result<Option<RunStatus>> {
        // Read the open questions first, so that a question that is answered between the requests is not missed.
        let mut questions = self.open_runs(contract).await?;
        let text = protocol::canonical_run(analysis, parameters);
        let fingerprint = crypto::sha256_hex(&text);
        let path = format!("{}?limit=1&order=newest&fingerprint={fingerprint}", list_path(contract)?);
        let answered: Vec<RunStatus> = self.connection().get(&path).await?.list(LIST)?;
        questions.retain(|open| answered.iter().all(|other| other.id != open.id));
        questions.extend(answered);
        Ok(keep_identical(questions, analysis, parameters).pop().filter(|question| question.closed.is_none()))
    }

    /// Returns how many questions each member has charged to the contract's budgets with each analysis.
    pub async fn charged_runs(&self, contract: &str) -> Result<Vec<ChargedRuns>> {
        let path = format!("{}?limit=1&charged=true", list_path(contract)?);
        Ok(self.fetch::<Charges>(&path, LIST).await?.charged)
    }
}

fn list_path(contract: &str) -> Result<String> {
    Ok(format!("{}/questions", path::contract(contract)?))
}

/// Keeps the answered or open questions with this analysis and these parameter values, and sorts them oldest first.
fn keep_identical(mut questions: Vec<RunStatus>, analysis: &str, parameters: &Map<String, Value>) -> Vec<RunStatus> {
    questions.retain(|question| {
        let has_answer = question.is_open() || question.state == RunState::Answered;
        has_answer && question.analysis == analysis && question.parameters == *parameters
    });
    questions.sort_by(|first, other| (&first.time, &first.id).cmp(&(&other.time, &other.id)));
    questions
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run_status(id: &str, state: &str, analysis: &str, low: u8) -> RunStatus {
        serde_json::from_value(json!({
            "id": id, "state": state, "by": "birch", "analysis": analysis, "digest": "ab", "parameters": {"low": low},
            "time": "2027-06-30T00:00:00Z", "begun": (state == "Answered").then_some("2027-06-30T00:00:01Z"),
        }))
        .unwrap()
    }

    #[test]
    fn identical_questions_are_matched_by_content() {
        let all = vec![
            run_status("wards-60", "Answered", "wards", 0),
            run_status("b", "Answered", "costs", 60),
            run_status("d", "Asked", "wards", 60),
            run_status("a", "Failed", "wards", 60),
            run_status("c", "Answered", "wards", 60),
        ];
        let identical = keep_identical(all, "wards", json!({"low": 60}).as_object().unwrap());
        assert_eq!(Vec::from_iter(identical.iter().map(|question| &question.id)), ["c", "d"]);
    }

    #[test]
    fn question_parsing_tolerates_unknown_states_and_fields() {
        let listed = json!({
            "id": "q", "state": "Asked", "by": "m", "analysis": "d", "digest": "ab", "parameters": {"b": 1, "a": "x"},
            "time": "2027-06-30T00:00:00Z",
        });
        let question: RunStatus = serde_json::from_value(listed.clone()).unwrap();
        assert!(question.is_open());
        assert_eq!(serde_json::to_value(&question).unwrap(), listed);
        let mut later = listed;
        later["state"] = "Postponed".into();
        later["until"] = 5.into();
        let question: RunStatus = serde_json::from_value(later).unwrap();
        assert_eq!((question.state, question.is_open()), (RunState::Unknown, false));
    }
}
