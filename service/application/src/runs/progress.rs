//! What members see of a run's progress: why it is blocked, and how often it was executed.

use std::collections::BTreeMap;

use handler::Result;
use kv::Tx;
use protocol::{
    Reason,
    api::{RunState, RunStatus},
    codes,
    jobs::GroupProgress,
};

use super::{check_allowed, check_job_terms, require_run_consent};
use crate::{
    groups::Group,
    run_consent::Removals,
    run_record::{
        RunRecord,
        lease::{Lease, LeaseClock},
    },
    uptime::Instant,
};

/// Reads the status of a contract's questions for one response.
pub(super) struct StatusReader<'a> {
    contract: &'a str,
    now: &'a Instant,
    /// The node's clock, in milliseconds since the Unix epoch.
    clock: u64,
    /// The refusal for each job and, for waiting runs, each asker. Jobs are large, and many runs can share one.
    refusals: BTreeMap<(String, Option<String>), Option<Reason>>,
    removals: Removals<'a>,
}

impl<'a> StatusReader<'a> {
    pub(super) fn new(contract: &'a str, now: &'a Instant, clock: u64) -> Self {
        Self { contract, now, clock, refusals: BTreeMap::new(), removals: Removals::new(contract) }
    }

    /// Returns the status of the question `id`.
    ///
    /// # Errors
    /// 404 `QuestionNotFound`; 500 if a record is invalid.
    pub(super) fn read(&mut self, tx: &mut Tx, id: &str) -> Result<RunStatus> {
        let question = RunRecord::require(tx, self.contract, id)?;
        let mut status = question.listed_status(tx, id, self.now)?;
        status.closed = self.removals.closure(tx, id)?;
        if status.closed.is_some() && status.state.is_open() {
            status.state = RunState::Expired;
        }
        if !question.is_job {
            return Ok(status);
        }
        let lease = Some(Lease::read(tx, self.contract, id)?);
        let lease = lease.filter(|lease| lease.attempt > 0 && !lease.is_bypassed(&question));
        status.executions = lease.as_ref().map(|lease| lease.executions);
        if status.state.is_open() {
            status.blocked = self.refusal(tx, id, &question).or_else(|| self.abandonment(lease.as_ref()?));
            status.release_code = lease.and_then(|lease| lease.code);
            let group = Group::latest(tx, (self.contract, id))?;
            status.group = group.map(|Group { joined, size, .. }| GroupProgress { joined, size });
        }
        Ok(status)
    }

    /// Returns the error that any runner would receive for an open run.
    fn refusal(&mut self, tx: &mut Tx, id: &str, run: &RunRecord) -> Option<Reason> {
        let is_waiting = run.state == RunState::Asked;
        let key = (run.analysis.clone(), is_waiting.then(|| run.by.clone()));
        let check = || {
            let why = match require_run_consent(tx, self.contract, id, self.clock) {
                Ok(lineage) if is_waiting => check_allowed(tx, &lineage, run, self.now).err()?,
                Ok(lineage) => check_job_terms(tx, &lineage, run).err()?,
                Err(why) => why,
            };
            Some(Reason { code: why.code.into(), message: why.message })
        };
        self.refusals.entry(key).or_insert_with(check).clone()
    }

    /// Reports a started run that its runner has left without giving a code.
    fn abandonment(&self, lease: &Lease) -> Option<Reason> {
        let is_abandoned = lease.executions > 0 && lease.code.is_none() && !lease.is_held(LeaseClock::at(self.now));
        is_abandoned.then(|| Reason {
            code: codes::LEASE_EXPIRED.into(),
            message: "The runner has stopped working on this run. The next available runner will take it over.".into(),
        })
    }
}
