//! Questions of the parties, which the program of a clean room answers.
//!
//! The service recognises each of these requests when it is repeated: a question is charged once, and has one answer.

use base64::prelude::*;
use client::{Answer, Question};
use http::Method;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{AnalysisRun, parse, without_value};
use crate::{CleanRoom, Committed, Result, SidecarError, link::Retry, path::segment};

/// Lengths of answers, in bytes. An answer is filled up with spaces to the next one, so that its length tells little.
const ANSWER_BYTES: [usize; 4] = [1 << 10, 4 << 10, 16 << 10, 64 << 10];

impl CleanRoom {
    /// Returns the questions of the contract that have no answer yet. If the service wants fresh evidence, it is asked every ten
    /// seconds at most, and after each change by this clean room.
    ///
    /// # Errors
    /// As [`Self::secret`].
    pub async fn questions(&self) -> Result<Committed<Vec<Question>>> {
        #[derive(Deserialize)]
        struct Questions {
            value: Vec<Question>,
        }
        let path = self.path("questions")?;
        if let Some(kept) = self.kept_questions.get(&path) {
            return Ok(kept);
        }
        let proof = self.credentials.proof().await?;
        let mut sent = proof.clone();
        let answer = self
            .send_with(Method::POST, &path, &mut sent, Retry::Idempotent)
            .await?;
        let questions = parse::<Questions>(&answer)?.map(|questions| questions.value);
        // The first proof was not enough.
        if sent != proof {
            self.kept_questions.keep(path, questions.clone());
        }
        Ok(questions)
    }

    /// Begins with a question: charges its budgets, once, and returns what to run. Read no data before.
    ///
    /// # Errors
    /// As [`Self::charge`]; 404 `QuestionNotFound`, and 409 if it is no longer open: `QuestionAnswered`, `QuestionFailed` or
    /// `QuestionExpired`.
    pub async fn begin_question(&self, id: &str) -> Result<Committed<AnalysisRun>> {
        let answer = self.change_question(id, "begin", &json!({})).await?;
        let mut run: Committed<AnalysisRun> = parse(&answer)?;
        let charged = run.value.charged.transaction_id.as_ref();
        run.transaction = charged.and_then(|id| id.parse().ok()).or(run.transaction);
        run.value.charged.transaction_id = run.transaction.map(|id| id.to_string());
        Ok(run)
    }

    /// Says why a question cannot begin, with a code that all members read, such as `DataMissing`. Nothing is charged.
    ///
    /// # Errors
    /// As [`Self::begin_question`]; 409 `QuestionBegun` after [`Self::begin_question`]: then the answer says what went wrong.
    pub async fn fail_question(&self, id: &str, code: &str) -> Result<Committed<()>> {
        let answer = self.change_question(id, "fail", &json!({ "code": code })).await?;
        Ok(without_value(&answer))
    }

    /// Answers a question that has begun, with any JSON of at most 64 KiB. The answer becomes a result, which its reviewers approve.
    ///
    /// # Errors
    /// As [`Self::begin_question`]: 409 `QuestionAnswered` if it has another answer; `AnswerTooLong`.
    pub async fn answer_question(&self, id: &str, answer: &Value) -> Result<Committed<()>> {
        let content = BASE64_STANDARD.encode(filled_up(answer)?);
        let answer = self
            .change_question(id, "answer", &json!({ "content": content }))
            .await?;
        Ok(without_value(&answer))
    }

    async fn change_question(&self, id: &str, change: &str, data: &Value) -> Result<Answer> {
        let path = format!("questions/{}/{change}", segment("question ID", id)?);
        let answer = self.send_signed(Method::POST, &path, data, Retry::Idempotent).await;
        // Also after an error: the service may have changed the question.
        self.kept_questions.forget(&self.path("questions")?);
        answer
    }
}

/// Returns an answer as the service takes it.
fn filled_up(answer: &Value) -> Result<Vec<u8>> {
    let mut text = answer.to_string().into_bytes();
    let size = ANSWER_BYTES.into_iter().find(|size| text.len() <= *size);
    let size = size.ok_or_else(|| {
        let most = ANSWER_BYTES.last().copied().unwrap_or_default();
        let message = format!(
            "The answer is {} bytes long, but the limit is {most}. Return fewer groups.",
            text.len()
        );
        SidecarError::input("AnswerTooLong", message)
    })?;
    text.resize(size, b' ');
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_have_one_of_four_lengths() {
        // With its quotation marks, the text has two bytes more.
        for (length, size) in [(0, 1024), (1022, 1024), (1023, 4096), (65_534, 65_536)] {
            let answer = Value::from("x".repeat(length));
            let content = filled_up(&answer).unwrap();
            assert_eq!(content.len(), size, "{length}");
            assert_eq!(serde_json::from_slice::<Value>(&content).unwrap(), answer);
        }
        let refused = filled_up(&Value::from("x".repeat(65_535))).unwrap_err().to_string();
        assert!(
            refused.contains("65537 bytes") && refused.contains("65536"),
            "{refused}"
        );
    }
}
