//! Requests with which a workload answers the parties' questions.
//!
//! All these requests are idempotent: a question is charged once and has only one answer.

use base64::prelude::*;
use connection::{Answer, ClientError};
use http::Method;
use protocol::api::RunStatus;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::{QueryRun, parse, without_value};
use crate::{
    CleanRoom, Committed, Result, SidecarError,
    path::{query, segment},
    run_cache::{CACHE_TTL, RUNNER_CACHE_TTL},
};

/// The permitted answer sizes, in bytes. An answer is padded with spaces to the next size, so that its length reveals
/// little.
const ANSWER_BYTES: [usize; 6] = [1 << 10, 4 << 10, 16 << 10, 64 << 10, 256 << 10, 512 << 10];
/// The field with which a job runner has already brought its answer to a length that depends only on the job.
const RUNNER_PADDING: &str = "space";

/// The fields that identify a runner and its attempt, which the service validates. Empty without a lease.
#[derive(Debug, Default)]
pub(crate) struct LeaseHolder(Map<String, Value>);

impl LeaseHolder {
    pub(crate) fn from_body(body: &Value) -> Self {
        let field = |name: &str| Some((name.to_owned(), body.get(name)?.clone()));
        Self(["runner", "attempt"].into_iter().map_while(field).collect())
    }

    fn has_lease(&self) -> bool {
        !self.0.is_empty()
    }

    /// Returns the data to sign for a request with this further field.
    fn data(&self, field: Option<(&str, &str)>) -> Value {
        let mut data = self.0.clone();
        data.extend(field.map(|(name, value)| (name.to_owned(), Value::from(value))));
        data.into()
    }
}

impl CleanRoom {
    /// Fetches the contract's unanswered questions, except for those in `people_3`, which only
    /// [`Self::runs_in`] returns.
    ///
    /// If the service requires fresh evidence, the list is cached for ten seconds, or until this clean room starts,
    /// fails or answers a question.
    ///
    /// # Errors
    /// See [`Self::secret`].
    pub async fn runs(&self) -> Result<Committed<Vec<RunStatus>>> {
        self.runs_in(&[]).await
    }

    /// Like [`Self::runs`], but returns only the questions whose analysis is written in one of `languages`. An
    /// empty list is the same as [`Self::runs`].
    ///
    /// # Errors
    /// See [`Self::secret`]. Returns 400 `InvalidQueryParameterValue` if a language is not an identifier.
    pub async fn runs_in(&self, languages: &[&str]) -> Result<Committed<Vec<RunStatus>>> {
        self.runs_for(languages, None).await
    }

    /// Like [`Self::runs_in`], but also returns the runs on which `runner` holds the lease.
    pub(crate) async fn runs_for(&self, languages: &[&str], runner: Option<&str>) -> Result<Committed<Vec<RunStatus>>> {
        #[derive(Deserialize)]
        struct RunsResponse {
            value: Vec<RunStatus>,
        }
        let listed = languages.join(",");
        let mut filter = Vec::from_iter((!languages.is_empty()).then_some(("languages", listed.as_str())));
        filter.extend(runner.map(|runner| ("runner", runner)));
        let path = self.path("questions")? + &query(&filter)?;
        if let Some(kept) = self.kept_questions.get(&path) {
            return Ok(kept);
        }
        let proof = self.credentials.body_with_key().await?;
        let mut sent = proof.clone();
        let answer = self.send_with(Method::POST, &path, &mut sent).await?;
        let questions = parse::<RunsResponse>(&answer)?.map(|questions| questions.value);
        // The service required fresh evidence for this request. Cache the question list, so that the clean room does
        // not have to attest again on every poll.
        if sent != proof {
            let ttl = if runner.is_some() { RUNNER_CACHE_TTL } else { CACHE_TTL };
            self.kept_questions.insert(path, questions.clone(), ttl);
        }
        Ok(questions)
    }

    /// Starts a question: charges its budgets exactly once, and returns the analysis to run. Do not read any data
    /// before calling this.
    ///
    /// # Errors
    /// See [`Self::charge`]. Also returns 404 `QuestionNotFound`, or 409 if the question is no longer open, with code
    /// `QuestionAnswered`, `QuestionFailed` or `QuestionExpired`.
    pub async fn begin_run(&self, id: &str) -> Result<Committed<QueryRun>> {
        self.begin_attempt(id, &LeaseHolder::default()).await
    }

    pub(crate) async fn begin_attempt(&self, id: &str, holder: &LeaseHolder) -> Result<Committed<QueryRun>> {
        let answer = self.change_run(id, "begin", &holder.data(None)).await?;
        let mut run: Committed<QueryRun> = parse(&answer)?;
        let charged = run.value.charged.transaction_id.as_ref();
        run.transaction = charged.and_then(|id| id.parse().ok()).or(run.transaction);
        run.value.charged.transaction_id = run.transaction.map(|id| id.to_string());
        Ok(run)
    }

    /// Reports that a question cannot be started. `code`, such as `DataMissing`, is visible to all members. Nothing is
    /// charged.
    ///
    /// # Errors
    /// See [`Self::begin_run`]. Returns 409 `QuestionBegun` if [`Self::begin_run`] has already succeeded, in
    /// which case the failure must be reported in the answer.
    pub async fn fail_run(&self, id: &str, code: &str) -> Result<Committed<()>> {
        self.fail_attempt(id, &LeaseHolder::default(), code).await
    }

    pub(crate) async fn fail_attempt(&self, id: &str, holder: &LeaseHolder, code: &str) -> Result<Committed<()>> {
        let answer = self.change_run(id, "fail", &holder.data(Some(("code", code)))).await?;
        Ok(without_value(&answer))
    }

    /// Answers a started question with any JSON value of up to 512 KiB. The answer becomes a result, which its
    /// reviewers must approve.
    ///
    /// # Errors
    /// See [`Self::begin_run`]. Returns 409 `QuestionAnswered` if the question already has a different answer, or
    /// `AnswerTooLong` if the answer exceeds the limit.
    pub async fn answer_run(&self, id: &str, answer: &Value) -> Result<Committed<()>> {
        self.answer_attempt(id, &LeaseHolder::default(), answer).await
    }

    pub(crate) async fn answer_attempt(&self, id: &str, holder: &LeaseHolder, answer: &Value) -> Result<Committed<()>> {
        let padded = pad_answer(answer)?;
        if holder.has_lease() && answer.get(RUNNER_PADDING).is_some() {
            match self.send_answer(id, holder, padded.trim_ascii_end()).await {
                // Below format level 7, the service requires one of the permitted sizes.
                Err(SidecarError::Service(ClientError::Refused { status: 400, .. })) => {}
                sent => return sent,
            }
        }
        self.send_answer(id, holder, &padded).await
    }

    async fn send_answer(&self, id: &str, holder: &LeaseHolder, content: &[u8]) -> Result<Committed<()>> {
        let data = holder.data(Some(("content", &BASE64_STANDARD.encode(content))));
        Ok(without_value(&self.change_run(id, "answer", &data).await?))
    }

    /// Takes the lease on a run, and returns the service's description of the new attempt.
    pub(crate) async fn claim_run(&self, id: &str, holder: &LeaseHolder) -> Result<Committed<Value>> {
        parse(&self.change_run(id, "claim", &holder.data(None)).await?)
    }

    /// Extends a lease. Every call reaches the service, because a refusal is what stops a withdrawn script.
    pub(crate) async fn renew_lease(&self, id: &str, holder: &LeaseHolder) -> Result<Committed<()>> {
        let answer = self.change_run(id, "renew", &holder.data(None)).await?;
        Ok(without_value(&answer))
    }

    /// Takes a seat in an attempt's group, and returns the service's description of the group. Every call reaches the
    /// service, because a repeat is how a worker notices a withdrawal.
    pub(crate) async fn join_group(&self, id: &str, body: &Value) -> Result<Committed<Value>> {
        let field = |name: &str| Some((name.to_owned(), body.get(name)?.clone()));
        let mut data = LeaseHolder::from_body(body).0;
        data.extend(["address", "certificate"].into_iter().filter_map(field));
        parse(&self.change_run(id, "join", &data.into()).await?)
    }

    /// Ends a lease. The public `code` says why the runner cannot execute the run.
    pub(crate) async fn release_lease(
        &self,
        id: &str,
        holder: &LeaseHolder,
        code: Option<&str>,
    ) -> Result<Committed<()>> {
        let data = holder.data(code.map(|code| ("code", code)));
        Ok(without_value(&self.change_run(id, "release", &data).await?))
    }

    async fn change_run(&self, id: &str, change: &str, data: &Value) -> Result<Answer> {
        let path = format!("questions/{}/{change}", segment("query ID", id)?);
        let answer = self.send_signed(Method::POST, &path, data).await;
        // Invalidate the cached question list even if the request failed, since the service may still have changed the
        // question's state.
        self.kept_questions.forget(&self.path("questions")?);
        answer
    }
}

/// Serialises an answer and pads it with spaces to the next permitted size.
fn pad_answer(answer: &Value) -> Result<Vec<u8>> {
    let mut text = answer.to_string().into_bytes();
    let size = ANSWER_BYTES.into_iter().find(|size| text.len() <= *size);
    let size = size.ok_or_else(|| {
        let most = ANSWER_BYTES.last().copied().unwrap_or_default();
        let message = format!("The answer is {} bytes long, but the limit is {most}. Return fewer groups.", text.len());
        SidecarError::input("AnswerTooLong", message)
    })?;
    text.resize(size, b' ');
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_are_padded_to_one_of_six_sizes() {
        // JSON encoding adds two quotation marks to the string's length.
        for (length, size) in
            [(0, 1024), (1022, 1024), (1023, 4096), (65_534, 65_536), (65_535, 262_144), (524_286, 524_288)]
        {
            let answer = Value::from("x".repeat(length));
            let content = pad_answer(&answer).unwrap();
            assert_eq!(content.len(), size, "{length}");
            assert_eq!(serde_json::from_slice::<Value>(&content).unwrap(), answer);
        }
        let refused = pad_answer(&Value::from("x".repeat(524_287))).unwrap_err().to_string();
        assert!(refused.contains("524289 bytes") && refused.contains("524288"), "{refused}");
    }
}
