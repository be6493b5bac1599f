//! Starts a run of an approved job, and follows it from the queue to the release of its output.

use std::collections::BTreeMap;

use client::{CleanRoomResult, Names, Question, QuestionState, ResultState, Service};
use protocol::jobs::parse_document_id;
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::{facts::list_members, refusal::refusal, version::JobVersion};
use crate::tables::read_terms;

/// How far a run has progressed. Only reviewers can tell whether the script succeeded, so no stage says so.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum RunStage {
    /// No runner has started the run yet.
    Waiting,
    Running,
    /// The script has ended, and the reviewers are deciding on its output.
    InReview,
    /// The recipients can open the output.
    Released,
    Rejected,
    /// The runner could not start the script. The run does not count.
    NotStarted,
    /// No runner started or finished the run in time.
    Expired,
}

/// A run of a job. Its question and its result have the same ID.
#[derive(Debug, Clone, PartialEq)]
pub struct Run {
    pub contract: String,
    /// The job's name.
    pub name: String,
    /// The number of the job's version.
    pub number: u32,
    pub stage: RunStage,
    pub question: Question,
    /// The output's review, without its description.
    pub result: Option<CleanRoomResult>,
    /// The member IDs of the reviewers that must still approve the output.
    pub awaited: Vec<String>,
}

impl RunStage {
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Running => "running",
            Self::InReview => "in review",
            Self::Released => "released",
            Self::Rejected => "rejected",
            Self::NotStarted => "not started",
            Self::Expired => "expired",
        }
    }

    /// Returns whether the run is waiting for the runner to start or finish it.
    #[must_use]
    pub fn is_executing(self) -> bool {
        matches!(self, Self::Waiting | Self::Running)
    }

    /// Returns whether the stage can no longer change.
    #[must_use]
    pub fn is_final(self) -> bool {
        !self.is_executing() && self != Self::InReview
    }
}

/// Returns whether a question refers to a document with the ID of a job. This needs no request, so it suits filtering a
/// list. [`Run::read`] also checks the document.
#[must_use]
pub fn is_run(contract: &str, question: &Question) -> bool {
    parse_document_id(contract, &question.analysis).is_some()
}

/// Explains why the runner could not start a run, and who can fix the problem. `code` is [`Question::failure`].
#[must_use]
pub fn explain_start_failure(code: &str) -> String {
    let why = match code {
        "DataMissing" => "The runner could not find the file of an input. Its owner must provide the file again.",
        "InputReplaced" => {
            "An input is no longer the version that the owners approved. Its owner must provide the approved file \
             again, or the job must be proposed and approved again."
        }
        "KeyDoesNotOpen" => {
            "The runner could not decrypt an input. Its owner must put the granted file where the runner reads it, or \
             grant access to the file that is there."
        }
        "ConsentMissing" => {
            "The owners' approval does not currently cover the run. A party has withdrawn its consent to the contract, \
             the job or an input, the contract's reviewers have changed, no runs are left, or the runner is on a \
             trusted host that an input's owner has not allowed."
        }
        "AnalysisNotUnderstood" => "The runner could not verify the job's document. Propose and approve the job again.",
        _ => return format!("The runner could not start the run: {code}."),
    };
    why.to_owned()
}

impl JobVersion {
    /// Asks for a run with these parameter values. Repeating a call with the same `run_id` starts no second run.
    /// Without a `run_id`, a random one is chosen.
    ///
    /// # Errors
    /// 403 `ParameterNotApproved`, or a failed request to the service, which refuses a version that is not approved or
    /// has no runs left.
    pub async fn run(
        &self,
        service: &Service,
        run_id: Option<&str>,
        values: &Map<String, Value>,
    ) -> client::Result<Run> {
        let values = self.definition.check_values(values);
        let values = values.map_err(|why| refusal(403, "ParameterNotApproved", &why))?;
        let id = match run_id {
            Some(id) => id.to_owned(),
            None => format!("{}-{}", self.name, hex::encode(crypto::random_bytes::<4>()?)),
        };
        let question = service.ask(&self.contract, &id, &self.document.id, &values).await?;
        Run::with_result(service, self, question).await
    }
}

impl Run {
    /// Reads the current state of a run. Returns `None` if there is no such question, or if it is not a job's.
    ///
    /// # Errors
    /// Fails if a request to the service fails.
    pub async fn read(service: &Service, contract: &str, id: &str) -> client::Result<Option<Self>> {
        let Some(question) = service.question(contract, id).await? else {
            return Ok(None);
        };
        match JobVersion::fetch(service, contract, &question.analysis).await? {
            Some(version) => Self::with_result(service, &version, question).await.map(Some),
            None => Ok(None),
        }
    }

    /// Lists the runs of one job or of all the contract's jobs, newest first.
    ///
    /// # Errors
    /// Fails if a request to the service fails.
    pub async fn list(service: &Service, contract: &str, name: Option<&str>) -> client::Result<Vec<Self>> {
        let mut questions = service.questions(contract).await?;
        questions.retain(|question| {
            let job = parse_document_id(contract, &question.analysis);
            job.is_some_and(|(job, _)| name.is_none_or(|name| name == job))
        });
        questions.sort_by(|first, second| (&second.time, &second.id).cmp(&(&first.time, &first.id)));
        let answered = questions.iter().filter(|question| has_result(question));
        let ids: Vec<&str> = answered.map(|question| question.id.as_str()).collect();
        let results = service.results_with_ids(contract, &ids).await?;
        let reviewers = current_reviewers(service, contract, &results).await?;
        let mut results: BTreeMap<_, _> = results.into_iter().map(|result| (result.id.clone(), result)).collect();
        let mut versions = BTreeMap::new();
        let mut runs = Vec::new();
        for question in questions {
            if !versions.contains_key(&question.analysis) {
                let version = JobVersion::fetch(service, contract, &question.analysis).await?;
                versions.insert(question.analysis.clone(), version);
            }
            if let Some(Some(version)) = versions.get(&question.analysis) {
                let result = results.remove(&question.id);
                runs.push(Self::new(version, question, result, &reviewers));
            }
        }
        Ok(runs)
    }

    async fn with_result(service: &Service, version: &JobVersion, question: Question) -> client::Result<Self> {
        let result = if has_result(&question) {
            let ids = [question.id.as_str()];
            service.results_with_ids(&version.contract, &ids).await?.pop()
        } else {
            None
        };
        let reviewers = current_reviewers(service, &version.contract, result.as_slice()).await?;
        Ok(Self::new(version, question, result, &reviewers))
    }

    pub(super) fn new(
        version: &JobVersion,
        question: Question,
        result: Option<CleanRoomResult>,
        reviewers: &[String],
    ) -> Self {
        let stage = match (question.state, result.as_ref().map(|result| result.state)) {
            (_, Some(ResultState::Approved)) => RunStage::Released,
            (_, Some(ResultState::Rejected)) => RunStage::Rejected,
            (_, Some(_)) => RunStage::InReview,
            // A backup node can lag behind the node that reported the answer.
            (QuestionState::Begun | QuestionState::Answered, None) => RunStage::Running,
            (QuestionState::Failed, None) => RunStage::NotStarted,
            (QuestionState::Expired, None) => RunStage::Expired,
            (_, None) => RunStage::Waiting,
        };
        let pending = result.as_ref().filter(|_| stage == RunStage::InReview);
        let mut awaited = reviewers.to_vec();
        awaited.retain(|reviewer| pending.is_some_and(|result| !result.approvals.contains(reviewer)));
        Self {
            contract: version.contract.clone(),
            name: version.name.clone(),
            number: version.number,
            stage,
            question,
            result,
            awaited,
        }
    }

    /// Says what the run is waiting for, or how it ended.
    #[must_use]
    pub fn describe(&self, names: &Names) -> String {
        match self.stage {
            RunStage::Waiting => "The run is waiting for the contract's job runner.".to_owned(),
            RunStage::Running => "The runner has started the script.".to_owned(),
            RunStage::InReview => format!(
                "The script has ended. Its output awaits review by {}.",
                list_members(&self.awaited, names)
            ),
            RunStage::Released => "All reviewers have approved the output, so its recipients can open it.".to_owned(),
            RunStage::Rejected => {
                let reviewer = self.result.as_ref().and_then(|result| result.rejected_by.as_deref());
                let reviewer = reviewer.map_or("a reviewer", |id| names.of(id));
                format!("The output was rejected by {reviewer}, and can no longer be opened.")
            }
            RunStage::NotStarted => {
                let why = explain_start_failure(self.question.failure.as_deref().unwrap_or_default());
                format!("{why} This run does not count towards the approved number.")
            }
            RunStage::Expired if self.question.begun.is_some() => {
                "The run expired, because the runner started it but never delivered an output.".to_owned()
            }
            RunStage::Expired => {
                "The run expired before a runner started it, and does not count towards the approved number.".to_owned()
            }
        }
    }

    /// Returns the run as the command line and the agent report it.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let question = &self.question;
        let result = self.result.as_ref();
        json!({
            "id": question.id, "contractId": self.contract, "name": self.name, "version": self.number,
            "documentId": question.analysis, "digest": question.digest, "stage": self.stage, "by": question.by,
            "parameters": question.parameters, "time": question.time, "begun": question.begun,
            "failure": question.failure, "awaited": self.awaited,
            "approvals": result.map(|result| result.approvals.as_slice()).unwrap_or_default(),
            "rejectedBy": result.and_then(|result| result.rejected_by.as_deref()),
        })
    }
}

/// Returns the contract's reviewers if any of `results` awaits them. The job's own list would be out of date after a
/// reviewer's member ID has changed.
async fn current_reviewers(
    service: &Service,
    contract: &str,
    results: &[CleanRoomResult],
) -> client::Result<Vec<String>> {
    if results.iter().all(|result| result.state != ResultState::Pending) {
        return Ok(Vec::new());
    }
    let terms = read_terms(service, contract).await?.results;
    Ok(terms.map(|terms| terms.reviewers).unwrap_or_default())
}

fn has_result(question: &Question) -> bool {
    question.state == QuestionState::Answered
}
