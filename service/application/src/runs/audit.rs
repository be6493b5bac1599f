//! Auditing of question records: checks that the service was allowed to write a record, given the state before the
//! record's transaction.

mod groups;
mod leases;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use handler::{Result, Table};
use kv::Tx;
use protocol::{api::RunState, results::REMOVAL_LEVEL};
use serde_json::Value;

use super::{cancel::cancelled_record, check_allowed, check_job_terms, check_new, seating};
use crate::{
    attested::policy_difference,
    format_level::has_level,
    option_status::require_consent,
    records::RecordedCharge,
    results,
    run_record::{
        RunRecord,
        lease::{Lease, LeaseClock},
    },
    signed_message,
    signed_run::SignedRun,
    terms::{self, Lineage},
    uptime::Instant,
};
pub use groups::group_inconsistency;
pub use leases::lease_inconsistency;

/// The writes that one transaction made for a question.
#[derive(Debug, Clone, Copy)]
pub struct RunStep<'a> {
    pub contract: &'a str,
    pub id: &'a str,
    /// The new record in the questions table ([`crate::QUESTIONS`]), or `None` if the record was removed.
    pub written: Option<&'a [u8]>,
    /// The record that the transaction wrote to the charges table ([`crate::CHARGES`]), if any.
    pub charge: Option<&'a Value>,
    /// Whether the transaction wrote a result record with the question's ID ([`crate::RESULTS`]).
    pub has_result: bool,
    /// Whether the transaction wrote the question's lease ([`crate::LEASES`]).
    pub has_lease: bool,
}

/// Checks a step of a question against the state before it. The asker must have signed the question and been allowed to
/// ask it, the question must have been started together with its charge, and it must have only one answer. Returns a
/// description of the first inconsistency. The charge itself is checked by [`crate::charges::inconsistency`], and the
/// result by [`crate::results::audit::inconsistency`].
pub fn inconsistency(tx: &mut Tx, step: RunStep<'_>) -> Result<Option<String>> {
    let Some(written) = step.written else {
        return Ok(Some("the query was removed".into()));
    };
    let after = match Table::<RunRecord>::new("questions").parse(written) {
        Ok(after) => after,
        Err(why) => return Ok(Some(why.message)),
    };
    let charge = step.charge.filter(|&charge| RecordedCharge::new(charge).question == Some(step.id));
    let Some(before) = RunRecord::find(tx, step.contract, step.id)? else {
        if after.state != RunState::Asked {
            return Ok(Some(format!("the query is in state {:?}, but was never asked", after.state)));
        }
        return audit_ask(tx, step, &after);
    };
    match (before.state, after.state) {
        (RunState::Asked, RunState::Begun) => audit_begin(tx, step, &before, &after, charge),
        (RunState::Asked, RunState::Failed) if charge.is_none() => audit_settlement(tx, step, before, &after),
        (RunState::Begun, RunState::Answered) if !step.has_result => {
            Ok(Some("the query was answered without a result".into()))
        }
        (RunState::Begun, RunState::Answered) => audit_settlement(tx, step, before, &after),
        (from, RunState::Cancelled) if from.is_open() => audit_cancellation(tx, step, &after),
        (from, to) => Ok(Some(format!("the query's state changed from {from:?} to {to:?}"))),
    }
}

fn audit_ask(tx: &mut Tx, step: RunStep<'_>, question: &RunRecord) -> Result<Option<String>> {
    let contract = step.contract;
    let asked_at = question.asked_at();
    let clock = to_clock_millis(&asked_at);
    if asked_at.date != terms::time(tx, contract, clock)? {
        return Ok(Some("the query is dated before the latest signed request".into()));
    }
    let message = STANDARD.decode(&question.request).unwrap_or_default();
    let certificate = signed_message::member_certificate(tx, &question.by);
    let signed = match SignedRun::read(&message, (contract, step.id), &question.by, &certificate) {
        Ok(signed) => signed,
        Err(why) => {
            return Ok(Some(format!("the query attributed to member {} is forged: it {why}", question.by)));
        }
    };
    if RunRecord::new(tx, signed, &question.by, &message, &asked_at)? != *question {
        return Ok(Some("the record differs from the signed query".into()));
    }
    if results::is_announced(tx, contract, step.id) {
        return Ok(Some("the query reuses the ID of an earlier result".into()));
    }
    let mut could_ask = || {
        let lineage = require_consent(tx, contract, clock)?;
        check_new(tx, &lineage, question, &asked_at)?;
        // Closed results do not count towards the limit, and only a private table shows which results are closed.
        if has_level(tx, REMOVAL_LEVEL) { Ok(()) } else { results::check_pending(tx, contract) }
    };
    Ok(could_ask().err().map(|why| why.message))
}

fn audit_begin(
    tx: &mut Tx,
    step: RunStep<'_>,
    before: &RunRecord,
    after: &RunRecord,
    charge: Option<&Value>,
) -> Result<Option<String>> {
    let Some(charge) = charge else {
        return Ok(Some("the query was started without charging its budgets".into()));
    };
    let (time, _) = terms::recorded_time(charge);
    let now = Instant::from_record(time.unwrap_or_default(), charge);
    if before.to_begun(now.date) != *after {
        return Ok(Some("the record contains changes that this step does not explain".into()));
    }
    if before.state_at(&now) != RunState::Asked {
        return Ok(Some("the query had expired".into()));
    }
    if before.is_job && !step.has_lease && Lease::read(tx, step.contract, step.id)?.is_held(LeaseClock::at(&now)) {
        return Ok(Some("the run was started without the lease that a runner held".into()));
    }
    if !step.has_lease
        && let Err(why) = seating::require_full_group(tx, (step.contract, step.id), before, None)
    {
        return Ok(Some(why.message));
    }
    let charged = RecordedCharge::new(charge);
    let is_same = charged.analysis == Some(&before.analysis)
        && charged.digest == Some(&before.digest)
        && charged.parameters == Some(&before.parameters);
    if !is_same {
        return Ok(Some("the charge does not match the query".into()));
    }
    let lineage = Lineage::read(tx, step.contract)?;
    Ok(check_allowed(tx, &lineage, before, &now).err().map(|why| why.message))
}

fn audit_cancellation(tx: &mut Tx, step: RunStep<'_>, after: &RunRecord) -> Result<Option<String>> {
    let Some(cancellation) = &after.cancelled else {
        return Ok(Some("the run was cancelled without a signed request".into()));
    };
    let now = Instant::from_date_and_uptime(cancellation.time, cancellation.uptime.as_deref());
    if now.date != terms::time(tx, step.contract, to_clock_millis(&now))? {
        return Ok(Some("the cancellation is dated before the latest signed request".into()));
    }
    let message = STANDARD.decode(&cancellation.request).unwrap_or_default();
    let expected = cancelled_record(tx, (step.contract, step.id), &cancellation.by, &message, &now);
    Ok(match expected {
        Ok(expected) if expected == *after => None,
        Ok(_) => Some("the record contains changes that this step does not explain".into()),
        Err(why) => Some(why.message),
    })
}

/// Audits the step that closes a question with a failure or an answer.
fn audit_settlement(tx: &mut Tx, step: RunStep<'_>, before: RunRecord, after: &RunRecord) -> Result<Option<String>> {
    let room = Value::from(after.room.clone().unwrap_or_default());
    let (time, clock) = terms::recorded_time(&room);
    if time != Some(terms::time(tx, step.contract, clock)?) {
        return Ok(Some("the record has no timestamp, or is dated before the latest signed request".into()));
    }
    let now = Instant::from_record(time.unwrap_or_default(), &room);
    if before.state_at(&now) == RunState::Expired {
        return Ok(Some("the query had expired".into()));
    }
    let has_failed = after.state == RunState::Failed;
    let expected = RunRecord { state: after.state, failure: after.failure, room: after.room.clone(), ..before };
    if expected != *after || has_failed != after.failure.is_some() {
        return Ok(Some("the record contains changes that this step does not explain".into()));
    }
    let mut could_answer = || {
        let lineage = require_consent(tx, step.contract, clock)?;
        check_job_terms(tx, &lineage, after)
    };
    if !has_failed && let Err(why) = could_answer() {
        return Ok(Some(why.message));
    }
    policy_difference(tx, step.contract, &room, clock)
}

/// Converts a recorded time to a node clock value, in milliseconds since the Unix epoch.
fn to_clock_millis(time: &Instant) -> u64 {
    u64::try_from(time.date.0).unwrap_or_default() * 1000
}
