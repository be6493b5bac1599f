//! The lease on a job's run, and the rules for changing it. Handlers and audits apply the same rules.

use std::time::Duration;

use handler::{ApiError, Result, Table};
use kv::Tx;
use protocol::codes;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::RunRecord;
use crate::{queries::job_of, records::LEASES, terms, uptime::Instant};

/// How long a lease lasts after its latest record, in seconds.
const PERIOD: i64 = 90;

/// Maximum number of counted executions of one run. Each execution reveals its duration, which the script controls.
const MAX_EXECUTIONS: u32 = 5;

/// Maximum number of executions that do not count because a withdrawal ended them. Without a limit, an author that owns
/// an input could repeat its script for ever.
const MAX_EXCUSED: u32 = 5;

/// How long a runner without a lease keeps a run beyond the job's time limit, to read inputs and store the output.
const UNCLAIMED_MARGIN: i64 = 600;

/// The request that wrote a lease record.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum LeaseStep {
    Claimed,
    Renewed,
    Begun,
    #[default]
    Released,
}

/// The latest attempt at a run. The default value describes a run that has never been claimed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Lease {
    pub(crate) step: LeaseStep,
    /// The number of claims so far.
    pub(crate) attempt: u64,
    /// The hex-encoded SHA-256 of the runner's ID. The attested key is not part of it, because that key changes when a
    /// sidecar restarts.
    pub(crate) holder: String,
    /// Whether this attempt has started the script.
    pub(crate) has_begun: bool,
    /// The number of attempts that have started the script.
    pub(crate) executions: u32,
    /// The number of executions that do not count towards the limit.
    pub(crate) excused: u32,
    /// Why a runner last released the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) code: Option<String>,
    /// The time of this step, and the runner's attestation details.
    pub(crate) room: Value,
}

/// The time against which leases expire.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LeaseClock<'a> {
    now: &'a Instant,
    is_new_primary: bool,
}

impl<'a> LeaseClock<'a> {
    /// Creates the primary's clock. Runners could not renew during an election, so a new primary waits for one period.
    pub(crate) fn new(now: &'a Instant, time_as_primary: Duration) -> Self {
        Self { now, is_new_primary: time_as_primary.as_secs() < PERIOD.unsigned_abs() }
    }

    /// Creates the clock of a reader that knows only the records.
    pub(crate) fn at(now: &'a Instant) -> Self {
        Self::new(now, Duration::MAX)
    }
}

impl Lease {
    /// Reads the lease on the run `id`.
    pub(crate) fn read(tx: &mut Tx, contract: &str, id: &str) -> Result<Self> {
        let stored = tx.get(&table(contract).name, id);
        stored.map_or_else(|| Ok(Self::default()), |stored| Self::parse(&stored))
    }

    pub(crate) fn parse(bytes: &[u8]) -> Result<Self> {
        Table::<Self>::new(LEASES).parse(bytes)
    }

    pub(crate) fn write(&self, tx: &mut Tx, contract: &str, id: &str) {
        table(contract).put(tx, id, self);
    }

    pub(crate) fn written_at(&self) -> Instant {
        let (time, _) = terms::recorded_time(&self.room);
        Instant::from_record(time.unwrap_or_default(), &self.room)
    }

    pub(crate) fn is_held(&self, clock: LeaseClock<'_>) -> bool {
        self.step != LeaseStep::Released && (clock.is_new_primary || clock.now.is_within(PERIOD, &self.written_at()))
    }

    /// Returns whether a renewal must be recorded. Runners renew more often, to notice a withdrawal quickly.
    pub(crate) fn is_renewal_due(&self, now: &Instant) -> bool {
        now.seconds_since(&self.written_at()).is_none_or(|passed| passed >= PERIOD / 3)
    }

    /// Returns whether a runner started the run without claiming it, and no other runner has claimed it since.
    pub(crate) fn is_bypassed(&self, run: &RunRecord) -> bool {
        run.begun.is_some() && self.executions == 0
    }

    /// Returns whether the lease leaves the run to `holder`, which is `None` for a runner without leases. Such a runner
    /// never gets a run that was started under a lease, because its executions could not be counted.
    pub(crate) fn is_available_to(&self, holder: Option<&str>, run: &RunRecord, clock: LeaseClock<'_>) -> bool {
        let is_free = self.is_bypassed(run) || !self.is_held(clock);
        match holder {
            Some(holder) => is_free || self.holder == holder,
            None => is_free && self.executions == 0,
        }
    }

    /// Rejects a runner to which the run is not [available](Self::is_available_to).
    ///
    /// # Errors
    /// 409 `QuestionClaimed`
    pub(crate) fn require_available(&self, holder: Option<&str>, run: &RunRecord, clock: LeaseClock<'_>) -> Result {
        if self.is_available_to(holder, run, clock) {
            return Ok(());
        }
        Err(ApiError::new(409, codes::QUESTION_CLAIMED, "Another runner has claimed this run."))
    }

    /// Rejects an attempt that was released or superseded. An expired attempt continues until the run is taken over.
    ///
    /// # Errors
    /// 409 `LeaseLost`
    pub(crate) fn require_current(&self, holder: &str, attempt: u64, run: &RunRecord) -> Result {
        if self.holder == holder
            && self.attempt == attempt
            && self.step != LeaseStep::Released
            && !self.is_bypassed(run)
        {
            return Ok(());
        }
        let message = format!("Attempt {attempt} does not hold this run. Stop the script and discard its inputs.");
        Err(ApiError::new(409, codes::LEASE_LOST, message))
    }

    /// Starts the next attempt.
    ///
    /// # Errors
    /// 409 `QuestionClaimed`
    pub(crate) fn claim(self, tx: &mut Tx, holder: &str, run: &RunRecord, clock: LeaseClock<'_>) -> Result<Self> {
        self.require_available(Some(holder), run, clock)?;
        let is_bypassed = self.is_bypassed(run);
        if let Some(begun) = run.begun.filter(|_| is_bypassed) {
            let limit = job_of(tx, &run.analysis)?.map_or(0, |job| job.limits.seconds);
            let seconds = UNCLAIMED_MARGIN.saturating_add_unsigned(limit);
            if clock.now.is_within(seconds, &Instant::from_date_and_uptime(begun, None)) {
                let message =
                    format!("A runner without leases started this run at {begun}, and keeps it for {seconds} seconds.");
                return Err(ApiError::new(409, codes::QUESTION_CLAIMED, message));
            }
        }
        Ok(Self {
            step: LeaseStep::Claimed,
            attempt: self.attempt.saturating_add(1),
            holder: holder.to_owned(),
            has_begun: false,
            executions: self.executions + u32::from(is_bypassed),
            ..self
        })
    }

    pub(crate) fn renew(self) -> Self {
        Self { step: LeaseStep::Renewed, ..self }
    }

    /// Rejects another execution once the run has reached the limit.
    ///
    /// # Errors
    /// 409 `AttemptLimitReached`
    pub(crate) fn require_execution_left(&self) -> Result {
        if self.executions.saturating_sub(self.excused) >= MAX_EXECUTIONS {
            let message = format!(
                "This run was started {} times without an output. Submit an answer without executing the script.",
                self.executions
            );
            return Err(ApiError::new(409, codes::ATTEMPT_LIMIT_REACHED, message));
        }
        Ok(())
    }

    /// Counts this attempt's execution.
    ///
    /// # Errors
    /// 409 `AttemptLimitReached`
    pub(crate) fn begin(self) -> Result<Self> {
        self.require_execution_left()?;
        Ok(Self {
            step: LeaseStep::Begun,
            has_begun: true,
            executions: self.executions.saturating_add(1),
            code: None,
            ..self
        })
    }

    /// Ends this attempt. `is_withdrawn` tells whether consent to the run is missing.
    pub(crate) fn release(self, code: Option<String>, is_withdrawn: bool) -> Self {
        let is_excused = is_withdrawn && self.has_begun && self.excused < MAX_EXCUSED;
        Self { step: LeaseStep::Released, excused: self.excused + u32::from(is_excused), code, ..self }
    }
}

fn table(contract: &str) -> Table<Lease, String> {
    Table::new(format!("{LEASES}{contract}"))
}
