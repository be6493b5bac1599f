//! The rules for taking a seat in a group, and for acting as its leader (D106). Audits replay those that need no evidence.
//!
//! **Invariant:** at most one group of a contract has a free seat for any runner, so two jobs cannot each hold half of the
//! runners. Groups with different software or operators share no runners, and so do not wait for each other.

use handler::{ApiError, Result};
use kv::Tx;
use protocol::{codes, jobs::Job};

use crate::{
    attested::AdmittedRequest,
    groups::{self, Group, RunId, Seat, SeatLookup},
    queries::job_of,
    records::invalid,
    results::assurance_of,
    run_record::{RunRecord, lease::Lease},
    uptime::Instant,
};

/// Maximum number of ended runs whose records a new group removes, which bounds the transaction's size.
const MAX_REMOVED_RUNS: usize = 2;

/// Returns the job of a run on Spark.
///
/// # Errors
/// 400 `InvalidInput`
pub(super) fn require_spark_job(tx: &mut Tx, question: &RunRecord) -> Result<Job> {
    let job = job_of(tx, &question.analysis)?.filter(|job| job.kind.is_spark());
    job.ok_or_else(|| invalid(format!("Job {} does not run on Spark, so it has no group.", question.analysis)))
}

/// Returns the group in which a runner takes its seat. For the lease holder, this is a new group.
///
/// # Errors
/// 409 `LeaseLost`, `AttemptLimitReached` or `GroupForming`.
pub(super) fn group_to_join(
    tx: &mut Tx,
    run: RunId<'_>,
    (question, job): (&RunRecord, &Job),
    attempt: u64,
    seat: &Seat,
) -> Result<Group> {
    let (contract, id) = run;
    let now = seat.joined_at();
    if let Some(group) = Group::of_attempt(tx, run, attempt)? {
        require_live(tx, run, &group, &now)?;
        return Ok(group);
    }
    let lease = Lease::read(tx, contract, id)?;
    lease.require_current(&seat.holder, attempt, question)?;
    lease.require_execution_left()?;
    if let Some((other, _)) = Group::forming(tx, contract, &seat.assurance, &now)? {
        let message = format!("The group for run {other} is still forming. Release this run, and join that group.");
        return Err(ApiError::new(409, codes::GROUP_FORMING, message));
    }
    remove_ended_runs(tx, contract, &now)?;
    groups::remove_seats(tx, run);
    Ok(Group::new(attempt, job, &seat.assurance, &now))
}

/// Rejects a request about a group that is no longer [live](Group::is_live).
///
/// # Errors
/// 409 `LeaseLost`
pub(super) fn require_live(tx: &mut Tx, run: RunId<'_>, group: &Group, now: &Instant) -> Result {
    if group.is_live(tx, run, now)? {
        return Ok(());
    }
    let message = format!(
        "The group for attempt {} has dissolved, after {} of {} runners had joined.",
        group.attempt, group.joined, group.size
    );
    Err(ApiError::new(409, codes::LEASE_LOST, message))
}

/// Returns the full group that executes a Spark job's attempt, or `None` for any other question. `attempt` is `None` for
/// a runner without a lease.
///
/// # Errors
/// 409 `GroupIncomplete`
pub(super) fn require_full_group(
    tx: &mut Tx,
    run: RunId<'_>,
    question: &RunRecord,
    attempt: Option<u64>,
) -> Result<Option<Group>> {
    if !question.is_job {
        return Ok(None);
    }
    let Some(size) = job_of(tx, &question.analysis)?.and_then(|job| job.group_size()) else {
        return Ok(None);
    };
    match Group::latest(tx, run)?.filter(|group| Some(group.attempt) == attempt) {
        Some(group) if group.is_full() => Ok(Some(group)),
        group => {
            let joined = group.map_or(0, |group| group.joined);
            let message = format!("This run needs a group of {size} runners, but {joined} have joined.");
            Err(ApiError::new(409, codes::GROUP_INCOMPLETE, message))
        }
    }
}

/// Rejects a worker, or other software, that has learnt the leader's runner ID. The leader's own key is not required,
/// because it changes when a sidecar restarts.
///
/// # Errors
/// 403 `GroupMismatch`; 409 `LeaseLost`.
pub(super) fn require_leader(tx: &mut Tx, request: &AdmittedRequest, id: &str, attempt: u64) -> Result {
    let run = (request.contract(), id);
    let Some(group) = Group::of_attempt(tx, run, attempt)? else {
        return Ok(());
    };
    group.require_match(&assurance_of(request))?;
    match SeatLookup::Key(&request.key_digest()).find(tx, run)? {
        None | Some(0) => Ok(()),
        Some(member) => {
            let message = format!("Member {member} of the group is a worker. Only the leader holds the run.");
            Err(ApiError::new(409, codes::LEASE_LOST, message))
        }
    }
}

fn remove_ended_runs(tx: &mut Tx, contract: &str, now: &Instant) -> Result {
    let mut ended = Vec::new();
    for (id, _) in Group::all(tx, contract)? {
        if !RunRecord::require(tx, contract, &id)?.state_at(now).is_open() {
            ended.push(id);
        }
    }
    for id in ended.iter().take(MAX_REMOVED_RUNS) {
        groups::remove_run(tx, (contract, id));
    }
    Ok(())
}
