//! Starts a run of an approved job, and follows it from the queue to the release of its output.

mod blocker;
mod group;

use std::collections::BTreeMap;

use client::{CleanRoomResult, Names, Reason, ResultState, RunState, RunStatus, Service};
use protocol::{Principal, ResultTerms, jobs::parse_document_id};
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::{
    facts::{list_members, name_members},
    outdated::missing_view_note,
    refusal::{invalid_job, refusal},
    runner_events::announcements,
    version::JobVersion,
};
pub use blocker::Blocker;
use blocker::Obstacles;
pub use group::{RUNNERS_STARTING, RUNNERS_UNAVAILABLE};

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
    /// No runner started or finished the run in time, the contract was replaced during the review, or an input was
    /// removed before the output was released.
    Expired,
    /// The member that requested the run, or an input's owner, has stopped it for good.
    Cancelled,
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
    pub question: RunStatus,
    /// The output's review, without its description.
    pub result: Option<CleanRoomResult>,
    /// The member IDs of the reviewers that must still approve the output.
    pub awaited: Vec<String>,
    /// The awaited reviewers that the reading order already allows to open the output.
    pub next_reviewers: Vec<String>,
    /// Why a waiting or running run makes no progress. This is not a stage, because programs stop waiting at any stage
    /// other than those two.
    pub blocked: Option<Blocker>,
    /// What the group of a Spark job is doing while the script is not running. The text can come from a clean room, so
    /// escape it.
    pub progress: Option<String>,
    pub(super) has_private_outputs: bool,
    /// The member IDs of the inputs' owners.
    owners: Vec<String>,
}

impl RunStage {
    pub fn label(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Running => "running",
            Self::InReview => "in review",
            Self::Released => "released",
            Self::Rejected => "rejected",
            Self::NotStarted => "not started",
            Self::Expired => "expired",
            Self::Cancelled => "cancelled",
        }
    }

    /// Returns whether the run is waiting for the runner to start or finish it.
    pub fn is_executing(self) -> bool {
        matches!(self, Self::Waiting | Self::Running)
    }
}

/// Returns whether a question refers to a document with the ID of a job. This needs no request, so it suits filtering a
/// list. [`Run::read`] also checks the document.
pub fn is_run(contract: &str, question: &RunStatus) -> bool {
    parse_document_id(contract, &question.analysis).is_some()
}

/// Explains why the runner could not start a run, and who can fix the problem. `code` is [`RunStatus::failure`].
pub fn explain_start_failure(code: &str) -> String {
    let why = match code {
        "DataMissing" => "The runner could not find the file of an input. Its owner must provide the file again.",
        "InputReplaced" => {
            "An input is no longer the version that the owners approved. The runner may have been given another file of \
             the same name. Otherwise, its owner must provide the approved file again, or the job must be proposed and \
             approved again. An approval can also cover an input's later versions. If it does, and the input was \
             removed while this run was waiting, request a new run."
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
        "AnalysisNotUnderstood" => {
            "The runner could not verify the job's document, or its SQL reads a raw file as a view, for which its \
             owner must provide it as a table. Propose and approve the job again."
        }
        _ => return format!("The runner could not start the run: {code}."),
    };
    why.to_owned()
}

/// Tells reviewers that a run's script was executed more than once. A host can cause this by stopping the runner.
pub fn repetition_note(question: &RunStatus) -> Option<String> {
    let count = question.executions.filter(|count| *count > 1)?;
    Some(format!("The script was started {count} times, because the run was interrupted. The run counts once."))
}

impl JobVersion {
    /// Asks for a run with these parameter values. Repeating a call with the same `run_id` starts no second run.
    /// Without a `run_id`, a random one is chosen.
    ///
    /// # Errors
    /// 400 `InvalidJob`, 403 `ParameterNotApproved`, 409 `InputReplaced` if the SQL no longer fits an input, or a
    /// failed request to the service, which refuses a version that
    /// is not approved or has no runs left.
    pub async fn run(
        &self,
        service: &Service,
        run_id: Option<&str>,
        values: &Map<String, Value>,
    ) -> client::Result<Run> {
        if let Some(why) = missing_view_note(&self.definition) {
            return Err(invalid_job(&why));
        }
        let values = self.definition.check_values(values);
        let values = values.map_err(|why| refusal(403, "ParameterNotApproved", &why))?;
        self.definition.check_fit(&self.contract, &values, service).await?;
        let id = match run_id {
            Some(id) => id.to_owned(),
            None => format!("{}-{}", self.name, hex::encode(crypto::random_bytes::<4>()?)),
        };
        let question = service.ask(&self.contract, &id, &self.document.id, &values).await?;
        if question.state != RunState::Asked {
            // The response to a repeated request lacks the run's executions and obstacles.
            return Run::find(service, &self.contract, &id).await;
        }
        // The caller must learn the ID of a new run, so the search for obstacles is left to later reads.
        Run::with_result(service, self, question).await
    }
}

impl Run {
    /// Reads the current state of a run. Returns `None` if there is no such question, or if it is not a job's.
    pub async fn read(service: &Service, contract: &str, id: &str) -> client::Result<Option<Self>> {
        let Some(question) = service.run_status(contract, id).await? else {
            return Ok(None);
        };
        let Some(version) = JobVersion::fetch(service, contract, &question.analysis).await? else {
            return Ok(None);
        };
        let obstacles = Box::pin(Obstacles::read(service, contract, std::slice::from_ref(&question))).await?;
        let run = Self::with_result(service, &version, question).await?;
        Ok(Some(run.with_obstacles(&obstacles, &version)))
    }

    /// Like [`Self::read`], for a run that must exist.
    ///
    /// # Errors
    /// 404 `RunNotFound`.
    pub async fn find(service: &Service, contract: &str, id: &str) -> client::Result<Self> {
        let run = Self::read(service, contract, id).await?;
        run.ok_or_else(|| refusal(404, "RunNotFound", &format!("the contract {contract} has no run {id:?}")))
    }

    /// Lists the runs of one job or of all the contract's jobs, newest first.
    pub async fn list(service: &Service, contract: &str, name: Option<&str>) -> client::Result<Vec<Self>> {
        let mut questions = service.runs(contract).await?;
        questions.retain(|question| {
            let job = parse_document_id(contract, &question.analysis);
            job.is_some_and(|(job, _)| name.is_none_or(|name| name == job))
        });
        Self::from_statuses(service, contract, questions).await
    }

    /// Lists a contract's blocked runs, newest first.
    pub async fn list_blocked(service: &Service, contract: &str) -> client::Result<Vec<Self>> {
        let mut questions = service.open_runs(contract).await?;
        questions.retain(|question| is_run(contract, question));
        let mut runs = Self::from_statuses(service, contract, questions).await?;
        runs.retain(|run| run.blocked.is_some());
        Ok(runs)
    }

    /// Returns whether a job runner has ever started under the contract. Runners do not announce their exit.
    pub(crate) async fn is_runner_announced(service: &Service, contract: &str) -> bool {
        !announcements(service, contract).await.is_empty()
    }

    /// Returns whether the run is open, and `member` has requested it or owns one of its inputs.
    pub fn can_cancel(&self, member: &str) -> bool {
        self.question.is_open() && (self.question.by == member || self.owners.iter().any(|owner| owner == member))
    }

    /// Signs the run's cancellation, and returns the cancelled run. Repeating the call changes nothing.
    ///
    /// # Errors
    /// See [`Service::cancel_run`].
    pub async fn cancel(&self, service: &Service) -> client::Result<Self> {
        let question = service.cancel_run(&self.contract, &self.question.id).await?;
        Ok(Self { stage: RunStage::Cancelled, question, blocked: None, progress: None, ..self.clone() })
    }

    async fn from_statuses(
        service: &Service,
        contract: &str,
        mut questions: Vec<RunStatus>,
    ) -> client::Result<Vec<Self>> {
        let obstacles = Box::pin(Obstacles::read(service, contract, &questions)).await?;
        questions.sort_by(|first, second| (&second.time, &second.id).cmp(&(&first.time, &first.id)));
        let answered = questions.iter().filter(|question| has_result(question));
        let ids: Vec<&str> = answered.map(|question| question.id.as_str()).collect();
        let results = service.results_with_ids(contract, &ids).await?;
        let terms = review_terms(service, contract, &results).await?;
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
                runs.push(Self::new(version, question, result, terms.as_ref()).with_obstacles(&obstacles, version));
            }
        }
        Ok(runs)
    }

    fn with_obstacles(self, obstacles: &Obstacles, version: &JobVersion) -> Self {
        let blocked = obstacles.find(&self.question, &version.definition.job);
        let progress = obstacles.progress(&self.question).filter(|_| blocked.is_none());
        Self { blocked, progress, ..self }
    }

    async fn with_result(service: &Service, version: &JobVersion, question: RunStatus) -> client::Result<Self> {
        let result = if has_result(&question) {
            let ids = [question.id.as_str()];
            service.results_with_ids(&version.contract, &ids).await?.pop()
        } else {
            None
        };
        let terms = review_terms(service, &version.contract, result.as_slice()).await?;
        Ok(Self::new(version, question, result, terms.as_ref()))
    }

    /// `terms` is `None` if no review is possible.
    pub(super) fn new(
        version: &JobVersion,
        question: RunStatus,
        result: Option<CleanRoomResult>,
        terms: Option<&ResultTerms>,
    ) -> Self {
        let stage = match (question.state, result.as_ref().map(|result| result.state)) {
            (_, Some(ResultState::Approved)) => RunStage::Released,
            (_, Some(ResultState::Rejected)) => RunStage::Rejected,
            (_, Some(_)) if terms.is_none() || question.closed.is_some() => RunStage::Expired,
            (_, Some(_)) => RunStage::InReview,
            // A backup node can lag behind the node that reported the answer.
            (RunState::Begun | RunState::Answered, None) => RunStage::Running,
            (RunState::Failed, None) => RunStage::NotStarted,
            (RunState::Expired, None) => RunStage::Expired,
            (RunState::Cancelled, None) => RunStage::Cancelled,
            (_, None) => RunStage::Waiting,
        };
        let pending = result.as_ref().filter(|_| stage == RunStage::InReview);
        let mut awaited = terms.map(|terms| terms.reviewers.clone()).unwrap_or_default();
        awaited.retain(|reviewer| pending.is_some_and(|result| !result.approvals.contains(reviewer)));
        Self {
            contract: version.contract.clone(),
            name: version.name.clone(),
            number: version.number,
            stage,
            progress: None,
            question,
            next_reviewers: terms.zip(pending).map(|(terms, result)| next_reviewers(terms, result)).unwrap_or_default(),
            result,
            awaited,
            blocked: None,
            has_private_outputs: !version.definition.job.private_outputs.is_empty(),
            owners: version.definition.job.owners().into_iter().map(str::to_owned).collect(),
        }
    }

    /// Returns why the run's output is closed for good, if an input's owner has removed its data.
    pub fn closed(&self) -> Option<&Reason> {
        self.question.closed.as_ref().filter(|_| self.stage != RunStage::Rejected)
    }

    /// Returns the run's state for a list.
    pub fn label(&self) -> &'static str {
        match (self.closed(), &self.blocked) {
            (Some(_), _) => "closed",
            (_, Some(_)) => "blocked",
            _ => self.stage.label(),
        }
    }

    /// See [`repetition_note`].
    pub fn repetition_note(&self) -> Option<String> {
        repetition_note(&self.question)
    }

    /// Says what the run is waiting for, or how it ended.
    pub fn describe(&self, names: &Names) -> String {
        if let Some(closed) = self.closed() {
            return name_members(&closed.message, names);
        }
        if let Some(blocker) = &self.blocked {
            return format!("The run is blocked. {}", blocker.describe(names));
        }
        if let Some(progress) = &self.progress {
            return progress.clone();
        }
        match self.stage {
            RunStage::Waiting => "The run is waiting for the contract's job runner.".to_owned(),
            RunStage::Running => "The runner has started the script.".to_owned(),
            RunStage::InReview => {
                format!("The script has ended. Its output awaits review by {}.", list_members(&self.awaited, names))
            }
            RunStage::Released => "All reviewers have approved the output, so its recipients can open it.".to_owned(),
            RunStage::Rejected => {
                let reviewer = self.result.as_ref().and_then(|result| result.rejected_by.as_deref());
                let reviewer = reviewer.map_or("a reviewer", |id| names.of(id));
                format!("The output was rejected by {reviewer}, and can no longer be opened.")
            }
            RunStage::NotStarted => {
                let why = explain_start_failure(self.question.failure.as_deref().unwrap_or_default());
                format!(
                    "{why} This run does not count towards the approved number, and will not resume. Once the cause is \
                     fixed, request the run again."
                )
            }
            RunStage::Cancelled => {
                let member = self.question.cancelled_by.as_deref().map_or("a member", |id| names.of(id));
                let effect = match self.question.begun {
                    Some(_) => "after it had started, so it counts",
                    None => "before it started, so it does not count",
                };
                format!("The run was cancelled by {member} {effect} towards the approved number.")
            }
            RunStage::Expired if self.result.is_some() => {
                "The contract was replaced before the output was approved, so nobody can open it.".to_owned()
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
    pub fn to_json(&self, names: &Names) -> Value {
        let blocked = self.blocked.as_ref();
        let blocked = blocked.map(|why| json!({ "code": why.code, "by": why.by, "message": why.describe(names) }));
        let question = &self.question;
        let result = self.result.as_ref();
        json!({
            "id": question.id, "contractId": self.contract, "name": self.name, "version": self.number,
            "documentId": question.analysis, "digest": question.digest, "stage": self.stage, "by": question.by,
            "parameters": question.parameters, "time": question.time, "begun": question.begun,
            "failure": question.failure, "awaited": self.awaited, "nextReviewers": self.next_reviewers,
            "blocked": blocked, "cancelledBy": question.cancelled_by, "executions": question.executions,
            "group": question.group, "closed": self.closed(),
            "approvals": result.map(|result| result.approvals.as_slice()).unwrap_or_default(),
            "rejectedBy": result.and_then(|result| result.rejected_by.as_deref()),
        })
    }
}

/// Returns the contract's result terms if any of `results` can still be reviewed. The job's own copy would be out of
/// date after a reviewer's member ID has changed.
async fn review_terms(
    service: &Service,
    contract: &str,
    results: &[CleanRoomResult],
) -> client::Result<Option<ResultTerms>> {
    if results.iter().all(|result| result.state != ResultState::Pending) {
        return Ok(None);
    }
    let status = service.contract_terms(contract).await?;
    let terms = crate::agreement::terms::in_force(&status).results.unwrap_or_default();
    Ok(status.replaced_by.is_none().then_some(terms))
}

fn has_result(question: &RunStatus) -> bool {
    question.state == RunState::Answered
}

/// Returns the IDs of the reviewers that must still approve a pending result, and can already open it. A reviewer that
/// has requested it, or is a recipient without early access, can open it only when no other approval is missing.
pub(crate) fn next_reviewers(terms: &ResultTerms, result: &CleanRoomResult) -> Vec<String> {
    let terms = terms.with_last_reader(result.requester.as_deref());
    let is_last = result.approvals.len() + 1 >= result.needs;
    let mut reviewers = terms.reviewers.clone();
    reviewers.retain(|id| !result.approvals.contains(id) && (is_last || terms.looks_early(&Principal::member(id))));
    reviewers
}
