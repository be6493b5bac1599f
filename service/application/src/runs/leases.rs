//! The requests with which several runners share a contract's runs. A claim counts no run and precedes any key release.
//!
//! **Invariant:** once a run has been started under a lease, only its latest attempt can start or answer it.

use handler::{Caller, Output, Request, Result};
use kv::Tx;
use protocol::api::RunState;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;

use super::{
    check_job_terms, is_left_to_hardware, require_open, require_open_to, require_run, require_run_consent, seating,
};
use crate::{
    attested::{AdmittedRequest, AttestedContext, AttestedResult, bodies::WithSignedData, record_attestation},
    charges::verify_signed_request,
    evidence::EvidenceQueue,
    groups::RunId,
    queries::is_identifier,
    records::invalid,
    run_record::{
        RunRecord,
        lease::{Lease, LeaseClock, LeaseStep},
    },
    terms,
    uptime::Instant,
};

/// Describes a valid runner ID in error messages.
pub(super) const RUNNER_FORMAT: &str = "runner must be 32 lower-case hexadecimal digits";

/// A runner's attempt at a run.
#[derive(Debug, Serialize, JsonSchema)]
pub struct RunAttempt {
    /// The attempt's number, counted from 1. The runner signs it in all later requests about the run.
    attempt: u64,
    /// The number of earlier attempts that started the script.
    started: u32,
}

/// `POST /app/contracts/{contractId}/questions/{questionId}/claim`: leases a run to a runner, which signs `{runner}`. A
/// claim by the current holder supersedes its previous attempt.
///
/// # Errors
/// Evidence, signature and consent errors; 400 `InvalidInput` or `UpgradeIncomplete`; 403 `TrustedHostNotAllowed`; 404
/// `QuestionNotFound`; 409 `QuestionClaimed`, or the code of the state in which the run has ended.
pub fn claim(
    tx: &mut Tx,
    caller: &Caller,
    input: Request<'_, WithSignedData>,
    context: &mut AttestedContext,
) -> AttestedResult<RunAttempt> {
    let (request, data) = verify_signed_request(tx, caller, &input, context)?;
    let run = RunRequest::read(tx, &request, input.param("questionId"), context)?;
    let holder = parse_holder(&data)?;
    run.require_permitted(tx)?;
    let lease = run.lease(tx)?.claim(tx, &holder, &run.question, run.clock())?;
    respond(&run.record(tx, lease, Some(EvidenceQueue::Routine))?)
}

/// `POST /app/contracts/{contractId}/questions/{questionId}/renew`: extends a lease if the run may still continue. The
/// runner signs `{runner, attempt}`.
///
/// # Errors
/// As for [`claim`], but with 409 `LeaseLost` instead of `QuestionClaimed`.
pub fn renew(
    tx: &mut Tx,
    caller: &Caller,
    input: Request<'_, WithSignedData>,
    context: &mut AttestedContext,
) -> AttestedResult<RunAttempt> {
    let (request, data) = verify_signed_request(tx, caller, &input, context)?;
    let run = RunRequest::read(tx, &request, input.param("questionId"), context)?;
    let (holder, attempt) = parse_attempt(&data)?;
    run.require_permitted(tx)?;
    let mut lease = run.lease(tx)?;
    lease.require_current(&holder, attempt, &run.question)?;
    seating::require_leader(tx, &request, run.id, attempt)?;
    if lease.is_renewal_due(&run.now) {
        // No audit reads a renewal's evidence, and a long run would fill any queue with it.
        lease = run.record(tx, lease.renew(), None)?;
    }
    respond(&lease)
}

/// `POST /app/contracts/{contractId}/questions/{questionId}/release`: gives a run back, even without consent. The runner
/// signs `{runner, attempt, code?}`, and all members can read the code. The request has no effect if it is repeated, or
/// if the run has ended.
///
/// # Errors
/// Evidence and signature errors; 400 `InvalidInput` or `UpgradeIncomplete`; 404 `QuestionNotFound`; 409 `LeaseLost`.
pub fn release(
    tx: &mut Tx,
    caller: &Caller,
    input: Request<'_, WithSignedData>,
    context: &mut AttestedContext,
) -> AttestedResult<RunAttempt> {
    let (request, data) = verify_signed_request(tx, caller, &input, context)?;
    let run = RunRequest::read(tx, &request, input.param("questionId"), context)?;
    let (holder, attempt) = parse_attempt(&data)?;
    let code = match field(&data, "code") {
        None => None,
        Some(Value::String(code)) if is_identifier(code) => Some(code.clone()),
        Some(_) => return Err(invalid("code must be an identifier of up to 64 bytes, such as SpaceMissing.").into()),
    };
    let lease = run.lease(tx)?;
    let is_repeat = lease.step == LeaseStep::Released && lease.holder == holder && lease.attempt == attempt;
    if is_repeat || !run.question.state_at(&run.now).is_open() {
        return respond(&lease);
    }
    lease.require_current(&holder, attempt, &run.question)?;
    seating::require_leader(tx, &request, run.id, attempt)?;
    let is_withdrawn = require_run_consent(tx, request.contract(), run.id, context.now()).is_err();
    respond(&run.record(tx, lease.release(code, is_withdrawn), Some(EvidenceQueue::Routine))?)
}

/// Checks that the sender of the signed `data` may start, fail or answer a question, and returns its lease if it has one.
///
/// # Errors
/// 400 `InvalidInput`; 403 `GroupMismatch`; 409 `LeaseLost` or `QuestionClaimed`.
pub(super) fn fence(
    tx: &mut Tx,
    (request, id): (&AdmittedRequest, &str),
    question: &RunRecord,
    data: &Value,
    clock: LeaseClock<'_>,
) -> Result<Option<Lease>> {
    if !question.is_job {
        return Ok(None);
    }
    let lease = Lease::read(tx, request.contract(), id)?;
    if field(data, "runner").or(field(data, "attempt")).is_none() {
        return lease.require_available(None, question, clock).map(|()| None);
    }
    let (holder, attempt) = parse_attempt(data)?;
    lease.require_current(&holder, attempt, question)?;
    seating::require_leader(tx, request, id, attempt)?;
    Ok(Some(lease))
}

/// Counts the execution of an attempt, once.
///
/// # Errors
/// 409 `AttemptLimitReached`
pub(super) fn count_execution(
    tx: &mut Tx,
    request: &AdmittedRequest,
    id: &str,
    context: &AttestedContext,
    lease: Lease,
) -> Result {
    if !lease.has_begun {
        RunRequest::read(tx, request, id, context)?.record(tx, lease.begin()?, Some(EvidenceQueue::Releases))?;
    }
    Ok(())
}

/// Returns the digest under which the ledger records a runner, or `None` if the ID is malformed.
pub(super) fn holder_of(runner: &str) -> Option<String> {
    crypto::is_lower_hex(runner, 32).then(|| crypto::sha256_hex(runner))
}

/// An admitted runner's request about one run.
pub(super) struct RunRequest<'a> {
    pub(super) request: &'a AdmittedRequest,
    pub(super) context: &'a AttestedContext,
    id: &'a str,
    pub(super) question: RunRecord,
    pub(super) now: Instant,
}

impl<'a> RunRequest<'a> {
    pub(super) fn read(
        tx: &mut Tx,
        request: &'a AdmittedRequest,
        id: &'a str,
        context: &'a AttestedContext,
    ) -> Result<Self> {
        let contract = request.contract();
        Ok(Self {
            request,
            context,
            id,
            question: require_run(tx, contract, id, "leases")?,
            now: context.instant(terms::time(tx, contract, context.now())?),
        })
    }

    pub(super) fn full_id(&self) -> RunId<'a> {
        (self.request.contract(), self.id)
    }

    pub(super) fn clock(&self) -> LeaseClock<'_> {
        LeaseClock::new(&self.now, self.context.time_as_primary())
    }

    pub(super) fn lease(&self, tx: &mut Tx) -> Result<Lease> {
        Lease::read(tx, self.request.contract(), self.id)
    }

    pub(super) fn require_permitted(&self, tx: &mut Tx) -> Result {
        let Self { request, context, id, question, now } = self;
        require_open(id, question, now)?;
        let lineage = require_run_consent(tx, request.contract(), id, context.now())?;
        if question.state == RunState::Begun {
            check_job_terms(tx, &lineage, question)?;
        }
        // A trusted host may hold a waiting run that it cannot start, if it is allowed to fail that run.
        if question.state == RunState::Begun || is_left_to_hardware(tx, request, question, context)? {
            require_open_to(tx, request, question, context)?;
        }
        Ok(())
    }

    fn record(&self, tx: &mut Tx, mut lease: Lease, queue: Option<EvidenceQueue>) -> Result<Lease> {
        lease.room = record_attestation(tx, self.context, self.request, self.now.date, queue)?.into();
        lease.write(tx, self.request.contract(), self.id);
        Ok(lease)
    }
}

fn respond(lease: &Lease) -> AttestedResult<RunAttempt> {
    let attempt =
        RunAttempt { attempt: lease.attempt, started: lease.executions.saturating_sub(u32::from(lease.has_begun)) };
    Ok(Output::from_body(&attempt)?.into())
}

fn field<'a>(data: &'a Value, name: &str) -> Option<&'a Value> {
    data.get(name).filter(|value| !value.is_null())
}

fn parse_holder(data: &Value) -> Result<String> {
    let holder = field(data, "runner").and_then(Value::as_str).and_then(holder_of);
    holder.ok_or_else(|| invalid(format!("{RUNNER_FORMAT}.")))
}

pub(super) fn parse_attempt(data: &Value) -> Result<(String, u64)> {
    let attempt = field(data, "attempt").and_then(Value::as_u64);
    let attempt = attempt.ok_or_else(|| invalid("attempt must be the number that the claim returned."))?;
    Ok((parse_holder(data)?, attempt))
}
