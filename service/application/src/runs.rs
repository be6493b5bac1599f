//! Questions: requests from members to run an approved analysis with specific parameter values, which clean rooms
//! answer.
//!
//! 1. A member signs the analysis and the parameter values ([`ask`]). The service checks the asker, the parameter
//!    ranges, and the remaining budgets minus the amounts reserved for other questions.
//! 2. A clean room picks up the question ([`list_open`]). If it cannot start, it reports a failure code ([`fail`]) and
//!    nothing is charged.
//! 3. The clean room starts the question ([`begin`]), which charges the budgets. Only then does it read any data.
//! 4. The clean room submits the answer ([`answer()`]). The answer is stored as a result with the question's ID, which
//!    reviewers must approve ([`crate::results`]).
//!
//! **Invariant:** a question is charged exactly once, in the transaction that starts it, and has at most one answer. A
//! restarted clean room may therefore repeat the computation, but neither a failure nor a lost response can yield a
//! second answer for the same charge.
//!
//! The run of a job is also a question. It charges no budget, and counts towards the job's approved number of runs in
//! the transaction that starts it (see `jobs`). A runner can [`claim`] a run first, and members can [`cancel()`] it.
//! Several runners [`join()`] a group to execute a run on Spark.
//!
//! Questions expire automatically (see `run_record`), using the same notion of time as the contract's terms.
//! Consent and terms are checked when a question is asked, started and answered, so any withdrawal or expiry in between
//! takes effect. The asker must remain allowed to ask until the question is started. Consent to the analysis and its
//! tables is checked again whenever the answer is reviewed, approved or opened (see `run_consent`). Questions do
//! not carry over to a replacement contract, and a recovered service lacks any that were not in its ledger files. Such
//! questions must be asked again.

mod answer;
pub mod audit;
mod backlog;
mod cancel;
mod join;
mod leases;
mod list;
mod offers;
mod progress;
mod seating;

use std::collections::{BTreeMap, btree_map::Entry};

use handler::{ApiError, Caller, Output, Request, Result};
use kv::Tx;
use protocol::{
    api::{FailureCode, RunState, RunStatus},
    codes,
    jobs::SPARK_LANGUAGE,
};
use schemars::JsonSchema;
use serde::{Deserialize as _, Serialize};

use crate::{
    attested::{
        AdmittedRequest, AttestedContext, AttestedRequest, AttestedResult, KeyBinding,
        bodies::{WithEvidence, WithSignedData},
        hold::{Hold, Validity},
        record_attestation,
    },
    authorisation::require_active_member,
    charges,
    evidence::EvidenceQueue,
    format_level::{require_level_2, require_level_5},
    history::invalid_query_value,
    jobs, languages,
    option_status::require_consent,
    queries::{self, ApprovedQuery},
    records::{self, invalid},
    result_record, results,
    run_consent::{Removals, is_open_to, require_data_consent},
    run_record::{
        self, RunRecord,
        index::RunIndex,
        is_asked,
        lease::{Lease, LeaseClock},
    },
    signed_message,
    signed_run::SignedRun,
    terms::{
        self, Lineage,
        spending::{self, Amounts},
    },
    trusted_host,
    uptime::Instant,
    user_proposals,
};
pub use answer::answer;
pub use backlog::longest_wait;
pub use cancel::{SignedCancellation, cancel};
pub use join::{GroupMembership, join};
pub use leases::{RunAttempt, claim, release, renew};
pub use list::{RunList, get_run, list_runs};

/// Maximum number of unanswered questions per contract. Runs of jobs are counted separately, because they wait for days
/// and would otherwise block other questions.
const MAX_OPEN: usize = 100;

/// Maximum size of a signed question, in bytes. An analysis has at most 32 parameters.
const MAX_REQUEST_BYTES: usize = 48 << 10;

/// A contract's unanswered questions.
#[derive(Debug, Default, Serialize, JsonSchema)]
#[schemars(rename = "Questions")]
pub struct Runs {
    value: Vec<RunStatus>,
}

/// A new question.
#[derive(JsonSchema)]
#[schemars(rename = "NewQuestion")]
pub struct NewRun {
    /// A COSE_Sign1 message of type `result_question` over `{contractId, questionId, analysis, digest, parameters}`,
    /// signed by the member who asks.
    #[schemars(extend("format" = "byte"))]
    pub request: String,
}

/// Registers the indexes of questions, results and the inbox. A process that runs or audits these handlers calls
/// this before it loads a state, because each request would otherwise read all earlier records.
pub fn register_indexes() {
    run_record::index::INDEX.register();
    result_record::index::INDEX.register();
    user_proposals::rejections::INDEX.register();
    crate::inbox::stops::INDEX.register();
}

// Endpoints for the asker.

/// `PUT /app/contracts/{contractId}/questions/{questionId}`: asks a question, that is, requests a run of an approved
/// analysis with parameter values. The body is `{request}`, where `request` is the signed question in base64. The same
/// question can safely be sent again, for example if the response was lost.
///
/// # Errors
/// 403 `CallerNotAuthorized`; 400 `InvalidInput` or `QuestionInvalid`; 409 `QuestionAlreadyAsked`; errors from checking
/// the contract's consent and terms and the document's consent; 403 `NotAsker`, `AnalysisEnded`,
/// `ParameterNotApproved`, `OwnerNotAsked`, `BudgetUnitMismatch`, `BudgetExhausted`, `QuestionLimitReached`,
/// `ResultLimitReached`, `ResultTermsMissing` or `ReviewerMissing`; 404 `BudgetNotFound`. For a job, also 403
/// `JobsNotAllowed`, `RunLimitReached`, `JobTermsChanged`, `InputReplaced` or `TableKeyDeleted`.
pub fn ask(
    tx: &mut Tx,
    caller: &Caller,
    input: Request<'_, NewRun>,
    context: &mut AttestedContext,
) -> AttestedResult<RunStatus> {
    require_active_member(tx, caller)?;
    let contract = input.param("contractId");
    let id = input.param("questionId");
    results::check_id(id)?;
    let request = signed_message::decode_from_body(&records::read_body(&input)?, "question", MAX_REQUEST_BYTES)?;
    let certificate = signed_message::member_certificate(tx, &caller.id);
    let signed = SignedRun::read(&request, (contract, id), &caller.id, &certificate).map_err(run_invalid)?;
    let time = terms::time(tx, contract, context.now())?;
    let now = context.instant(time);
    let asked = RunRecord::new(tx, signed, &caller.id, &request, &now)?;
    if let Some(known) = RunRecord::find(tx, contract, id)?.filter(|known| known.is_same_run(&asked)) {
        return Ok(Output::from_body(&known.status(id, &now))?.into());
    }
    if is_asked(tx, contract, id) || results::is_announced(tx, contract, id) {
        let message =
            format!("Contract {contract} already has a query or result with ID '{id}'. Choose a different ID.");
        return Err(ApiError::new(409, codes::QUESTION_ALREADY_ASKED, message).into());
    }
    let lineage = require_consent(tx, contract, context.now())?;
    check_new(tx, &lineage, &asked, &now)?;
    results::check_pending(tx, contract)?;
    if let Some(job) = queries::job_of(tx, &asked.analysis)? {
        jobs::inputs::require_consent(tx, contract, &job)?;
        jobs::inputs::require_approved_versions(tx, contract, &job)?;
    }
    let mut output = Output::from_body(&asked.status(id, &now))?;
    output.claims_digest = asked.write(tx, contract, id);
    Ok(output.into())
}

fn run_invalid(why: String) -> ApiError {
    ApiError::bad_request(codes::QUESTION_INVALID, format!("The signed query {why}."))
}

/// Rejects a new question if it is not currently allowed, or if the limits and budgets leave no room for its answer.
///
/// # Errors
/// See [`ask`].
fn check_new(tx: &mut Tx, lineage: &Lineage, question: &RunRecord, now: &Instant) -> Result {
    let contract = lineage.contract.as_str();
    check_allowed(tx, lineage, question, now)?;
    let waiting = count_waiting(tx, contract, question.is_job, now)?;
    if let Some(job) = queries::job_of(tx, &question.analysis)? {
        let started = RunIndex::read(tx, contract).started_runs(&question.analysis);
        let waiting = waiting.get(&question.analysis).copied().unwrap_or_default();
        return jobs::check_runs(&job, &question.analysis, started + waiting);
    }
    let reserved = reserved_amounts(tx, waiting)?;
    let amounts = queries::amounts_of(tx, &question.analysis)?;
    spending::check_left(tx, lineage, &amounts, &reserved)
}

/// Checks that a question may currently be asked or started: its analysis is approved, its asker and parameter values
/// are allowed, and an answer could reach the recipients.
///
/// # Errors
/// See [`ask`].
fn check_allowed(tx: &mut Tx, lineage: &Lineage, question: &RunRecord, now: &Instant) -> Result {
    let contract = lineage.contract.as_str();
    let approved = ApprovedQuery::read(tx, contract, &question.analysis)?;
    if approved.digest != question.digest {
        return Err(run_invalid(format!(
            "refers to a different version of analysis {}, whose digest is {}",
            question.analysis, approved.digest
        )));
    }
    approved.check_asker(tx, &lineage.in_force, &question.by)?;
    approved.analysis.check_run(now.date, true)?;
    approved.analysis.check_parameters(&question.parameters)?;
    approved.check_owners(tx, &lineage.in_force)?;
    approved.analysis.check_language(tx, &lineage.in_force.terms)?;
    if let Some(job) = approved.analysis.job() {
        jobs::check_no_budget(tx, &lineage.in_force)?;
        let started = RunIndex::read(tx, contract).started_runs(&question.analysis);
        jobs::check_runs(job, &question.analysis, started)?;
    }
    results::check_answerable(tx, contract, &question.by)
}

/// Returns how many questions are waiting for a clean room, by analysis. `of_jobs` selects either the runs of jobs or
/// all other questions.
///
/// # Errors
/// 403 `QuestionLimitReached` if there are too many unanswered questions; 500 if a record is invalid.
fn count_waiting(tx: &mut Tx, contract: &str, of_jobs: bool, now: &Instant) -> Result<BTreeMap<String, usize>> {
    let mut open = RunRecord::open(tx, contract, now)?;
    open.retain(|(_, question)| question.is_job == of_jobs);
    if open.len() >= MAX_OPEN {
        let what = if of_jobs { "unfinished runs" } else { "unanswered queries" };
        let message = format!("Contract {contract} already has {MAX_OPEN} {what}, which is the limit.");
        return Err(ApiError::forbidden(codes::QUESTION_LIMIT_REACHED, message));
    }
    let mut asked: BTreeMap<String, usize> = BTreeMap::new();
    for (_, question) in open.into_iter().filter(|(_, question)| question.state == RunState::Asked) {
        *asked.entry(question.analysis).or_default() += 1;
    }
    Ok(asked)
}

/// Returns the total budget amounts that the `waiting` questions of each analysis reserve.
fn reserved_amounts(tx: &mut Tx, waiting: BTreeMap<String, usize>) -> Result<Amounts> {
    let mut reserved = Amounts::new();
    for (analysis, times) in waiting {
        for (name, amount) in queries::amounts_of(tx, &analysis)? {
            let sum = reserved.entry(name).or_default();
            for _ in 0..times {
                *sum = sum.plus(amount);
            }
        }
    }
    Ok(reserved)
}

// Endpoints for the clean room.

/// `POST /app/contracts/{contractId}/questions?languages=&runner=`: lists the unanswered questions for a clean room
/// that meets the contract's policy, in the languages that it understands (`languages::is_offered`), except for the runs
/// that other runners hold. While a group forms, matching runners get its run first, and no other Spark run.
/// Nothing is written to the ledger, so clean rooms can poll frequently.
///
/// # Errors
/// Evidence errors; 400 `InvalidQueryParameterValue`.
pub fn list_open(
    tx: &mut Tx,
    caller: &Caller,
    input: Request<'_, WithEvidence>,
    context: &mut AttestedContext,
) -> AttestedResult<Runs> {
    let contract = input.param("contractId");
    let request = AttestedRequest::read(caller, &input)?;
    let request = request.verify_binding(tx, context, contract, None, KeyBinding::None)?;
    let now = context.instant(terms::time(tx, contract, context.now())?);
    let understood = input.query.get("languages").unwrap_or_default();
    let understood: Vec<&str> = understood.split_terminator(',').collect();
    if !understood.iter().all(|language| queries::is_identifier(language)) {
        let expected = "languages must be a comma-separated list of language names, such as people_3,job_2";
        return Err(invalid_query_value(expected).into());
    }
    let parse_runner =
        |runner: &str| leases::holder_of(runner).ok_or_else(|| invalid_query_value(leases::RUNNER_FORMAT));
    let holder = input.query.get("runner").map(parse_runner).transpose()?;
    let clock = LeaseClock::new(&now, context.time_as_primary());
    let runs_jobs = understood.iter().copied().any(protocol::jobs::is_job_language);
    let runs_spark = understood.contains(&SPARK_LANGUAGE);
    let forming = if runs_spark { offers::FormingRun::find(tx, &request, holder.as_deref(), &now)? } else { None };
    let mut availability = BTreeMap::new();
    let mut removals = Removals::new(contract);
    let mut offered = Vec::new();
    for (id, question) in RunRecord::open(tx, contract, &now)? {
        // Scripts are large, so do not read them for every poll of a clean room that runs no jobs.
        if (question.is_job && !runs_jobs) || removals.closure(tx, &id)?.is_some() {
            continue;
        }
        let invitation = forming.as_ref().filter(|run| run.id == id).and_then(|run| run.invitation);
        if question.is_job
            && invitation.is_none()
            && !Lease::read(tx, contract, &id)?.is_available_to(holder.as_deref(), &question, clock)
        {
            continue;
        }
        let analysis = match availability.entry(question.analysis.clone()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(queries::QueryAvailability::read(tx, &question.analysis)?),
        };
        let is_spark = question.is_job && analysis.language == SPARK_LANGUAGE;
        if is_spark && forming.as_ref().is_some_and(|run| run.id != id) {
            continue;
        }
        let is_too_late = question.state == RunState::Asked && analysis.has_expired(now.date);
        let is_offered = languages::is_offered(&analysis.language, &understood) && !is_too_late;
        if is_offered && !is_left_to_hardware(tx, &request, &question, context)? {
            let mut status = question.status(&id, &now);
            status.forming = invitation;
            let turn = if is_spark { offers::last_turn(tx, (contract, &id))? } else { None };
            // Spark runners take the runs in the listed order. Other clean rooms get them in the order of their IDs.
            offered.push(((turn, runs_spark.then_some(question.time)), status));
        }
    }
    offered.sort_by_key(|(turn, status)| (status.forming.is_none(), *turn));
    let value = offered.into_iter().map(|(_, status)| status).collect();
    Ok(Output::from_body(&Runs { value })?.into())
}

/// Returns whether a trusted host must leave a question to the contract's attested clean rooms. If the contract admits
/// none, the trusted host can fail a question that is not open to it, so that the asker does not wait in vain.
fn is_left_to_hardware(
    tx: &mut Tx,
    request: &AdmittedRequest,
    question: &RunRecord,
    context: &AttestedContext,
) -> Result<bool> {
    let clock = context.now();
    Ok(trusted_host::is_beside_hardware(tx, request, clock)? && !is_open_to(tx, request, question, clock)?)
}

/// Prevents a trusted host from starting or answering a question that is not open to it.
///
/// # Errors
/// 403 `TrustedHostNotAllowed`
fn require_open_to(tx: &mut Tx, request: &AdmittedRequest, question: &RunRecord, context: &AttestedContext) -> Result {
    if is_open_to(tx, request, question, context.now())? {
        return Ok(());
    }
    Err(trusted_host::not_allowed(format!(
        "A trusted host can answer queries for analysis {} only if it may receive the keys of all its tables or \
         inputs. Each owner must allow the trusted host when it grants the key.",
        question.analysis
    )))
}

/// `POST /app/contracts/{contractId}/questions/{questionId}/begin`: starts a question by charging its budgets, and
/// returns the same response as [`charges::run_query`]. A repeated request charges nothing and is marked as a
/// repeat. The clean room signs `{}`, or `{runner, attempt}` if it has claimed the run.
///
/// # Errors
/// Evidence and signature errors; 404 `QuestionNotFound`; 409 `QuestionAnswered`, `QuestionFailed` or
/// `QuestionExpired`; the errors of [`ask`], whose checks are repeated against the current state; 403
/// `TableKeyDeleted` or `TrustedHostNotAllowed`. For a job's run, also 409 `QuestionCancelled`, `QuestionClaimed`,
/// `LeaseLost`, `AttemptLimitReached` or `GroupIncomplete`.
pub fn begin(
    tx: &mut Tx,
    caller: &Caller,
    input: Request<'_, WithSignedData>,
    context: &mut AttestedContext,
) -> AttestedResult {
    let (request, data) = charges::verify_signed_request(tx, caller, &input, context)?;
    let id = input.param("questionId");
    // Starting a question twice charges it once, so every attempt can run all the checks.
    let begun = start(tx, &request, id, &data, context)?;
    Ok(match Hold::take(tx, context, &request, &serde_json::json!(["begin", id, data]), Validity::Fixed)? {
        Hold::Free | Hold::Signed { .. } => begun,
        Hold::New(hold) => begun.withheld(hold.withhold(tx, context, id)?),
        Hold::Renewed(why) => begun.withheld(why),
    })
}

fn start(
    tx: &mut Tx,
    request: &AdmittedRequest,
    id: &str,
    data: &serde_json::Value,
    context: &AttestedContext,
) -> AttestedResult {
    let contract = request.contract();
    let lineage = require_consent(tx, contract, context.now())?;
    let now = context.instant(terms::time(tx, contract, context.now())?);
    let question = RunRecord::require(tx, contract, id)?;
    require_open(id, &question, &now)?;
    let clock = LeaseClock::new(&now, context.time_as_primary());
    let lease = leases::fence(tx, (request, id), &question, data, clock)?;
    let is_first = question.state == RunState::Asked;
    if is_first {
        check_allowed(tx, &lineage, &question, &now)?;
    }
    require_data_consent(tx, contract, id)?;
    require_open_to(tx, request, &question, context)?;
    let attempt = lease.as_ref().map(|lease| lease.attempt);
    if let Some(lease) = lease {
        leases::count_execution(tx, request, id, context, lease)?;
    }
    seating::require_full_group(tx, (contract, id), &question, attempt)?;
    if !is_first {
        check_job_terms(tx, &lineage, &question)?;
        let charged = RunRecord::written(tx, contract, id);
        return charges::repeat_run(tx, &lineage, question.run(id), charged);
    }
    if let Some(job) = queries::job_of(tx, &question.analysis)? {
        jobs::inputs::require_approved_versions(tx, contract, &job)?;
        if let Some(why) = Removals::new(contract).since(tx, id, &question)? {
            return Err(ApiError::forbidden(codes::INPUT_REPLACED, why).into());
        }
    }
    question.to_begun(now.date).write(tx, contract, id);
    charges::begin_run(tx, request, context, question.run(id))
}

/// `POST /app/contracts/{contractId}/questions/{questionId}/fail`: records why a clean room cannot start a question, as
/// a failure code that all members can read. Nothing is charged. The clean room signs `{code}`.
///
/// # Errors
/// Any error from [`begin`]; 400 `InvalidInput` for an unknown failure code; 409 `QuestionBegun`.
pub fn fail(
    tx: &mut Tx,
    caller: &Caller,
    input: Request<'_, WithSignedData>,
    context: &mut AttestedContext,
) -> AttestedResult<RunStatus> {
    let (request, data) = charges::verify_signed_request(tx, caller, &input, context)?;
    let code = data.get("code").cloned().unwrap_or_default();
    let failure =
        FailureCode::deserialize(code).map_err(|why| invalid(format!("code is not a known failure code: {why}.")))?;
    if failure == FailureCode::InputReplaced {
        require_level_2(tx, "the failure code InputReplaced")?;
    }
    let contract = request.contract();
    let id = input.param("questionId");
    let now = context.instant(terms::time(tx, contract, context.now())?);
    let question = RunRecord::require(tx, contract, id)?;
    match question.state_at(&now) {
        RunState::Asked if is_left_to_hardware(tx, &request, &question, context)? => {
            require_open_to(tx, &request, &question, context)?;
        }
        RunState::Asked => {}
        RunState::Failed if question.failure == Some(failure) => {
            return Ok(Output::from_body(&question.status(id, &now))?.into());
        }
        RunState::Begun => {
            let message = format!(
                "Query {id} has already been started and its budgets charged. Submit an answer that describes \
                     the failure instead."
            );
            return Err(ApiError::new(409, codes::QUESTION_BEGUN, message).into());
        }
        over => return Err(run_closed_error(id, over).into()),
    }
    let clock = LeaseClock::new(&now, context.time_as_primary());
    leases::fence(tx, (&request, id), &question, &data, clock)?;
    let failed = RunRecord { state: RunState::Failed, failure: Some(failure), ..question };
    settle(tx, context, &request, id, failed, &now)
}

/// Records that a clean room answered or failed a question, together with the clean room's attestation details.
fn settle(
    tx: &mut Tx,
    context: &AttestedContext,
    request: &AdmittedRequest,
    id: &str,
    question: RunRecord,
    now: &Instant,
) -> AttestedResult<RunStatus> {
    let question = RunRecord {
        room: Some(record_attestation(tx, context, request, now.date, Some(EvidenceQueue::Releases))?),
        ..question
    };
    let mut output = Output::from_body(&question.status(id, now))?;
    output.claims_digest = question.write(tx, request.contract(), id);
    Ok(output.into())
}

/// Reads a job's run for a request that needs `feature`, which format level 5 introduces.
///
/// # Errors
/// 400 `UpgradeIncomplete` or `InvalidInput`; 404 `QuestionNotFound`.
fn require_run(tx: &mut Tx, contract: &str, id: &str, feature: &str) -> Result<RunRecord> {
    require_level_5(tx, feature)?;
    let question = RunRecord::require(tx, contract, id)?;
    if !question.is_job {
        return Err(invalid(format!("Query {id} is not a job's run, so it does not support {feature}.")));
    }
    Ok(question)
}

/// Repeats the check of the terms for a run after its start, because the terms at the time of the answer decide who
/// can read the output first.
fn check_job_terms(tx: &mut Tx, lineage: &Lineage, question: &RunRecord) -> Result {
    if question.is_job
        && let Some(job) = queries::job_of(tx, &question.analysis)?
    {
        jobs::check_terms(&job, &lineage.in_force)?;
    }
    Ok(())
}

/// Checks the consent to a run's contract, job and inputs.
fn require_run_consent(tx: &mut Tx, contract: &str, id: &str, clock: u64) -> Result<Lineage> {
    let lineage = require_consent(tx, contract, clock)?;
    require_data_consent(tx, contract, id)?;
    Ok(lineage)
}

fn require_open(id: &str, question: &RunRecord, now: &Instant) -> Result {
    match question.state_at(now) {
        RunState::Asked | RunState::Begun => Ok(()),
        over => Err(run_closed_error(id, over)),
    }
}

/// Builds the 409 error for a question that is no longer open.
fn run_closed_error(id: &str, state: RunState) -> ApiError {
    let (code, what) = match state {
        RunState::Answered => (codes::QUESTION_ANSWERED, "has already been answered"),
        RunState::Failed => (codes::QUESTION_FAILED, "has already failed"),
        RunState::Cancelled => (codes::QUESTION_CANCELLED, "was cancelled"),
        _ => (codes::QUESTION_EXPIRED, "has expired. The member who asked it can ask again with a new ID"),
    };
    ApiError::new(409, code, format!("Query {id} {what}."))
}

#[cfg(test)]
mod tests;
