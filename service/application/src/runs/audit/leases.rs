//! Auditing of lease records. Grants are private, so an audit cannot tell whether a withdrawal ended an execution that
//! was not counted. It only checks the limit on such executions.

use handler::Result;
use kv::Tx;
use protocol::api::RunState;

use crate::{
    attested::policy_difference,
    option_status::require_consent,
    run_record::lease::{Lease, LeaseClock, LeaseStep},
    runs::{require_open, require_run, seating},
    runtime_options::require_document_consent,
    terms,
};

/// Replays the step that wrote a lease record ([`crate::LEASES`]) on the state before it, and returns a description of
/// the first inconsistency. `starts_run` tells whether the same transaction marks the run as started.
pub fn lease_inconsistency(
    tx: &mut Tx,
    (contract, id): (&str, &str),
    written: Option<&[u8]>,
    starts_run: bool,
) -> Option<String> {
    let Some(written) = written else {
        return Some("the lease was removed".into());
    };
    let found = Lease::parse(written).and_then(|after| replay(tx, (contract, id), &after, starts_run));
    found.unwrap_or_else(|why| Some(why.message))
}

fn replay(tx: &mut Tx, (contract, id): (&str, &str), after: &Lease, starts_run: bool) -> Result<Option<String>> {
    let run = require_run(tx, contract, id, "leases")?;
    let (time, clock) = terms::recorded_time(&after.room);
    if time != Some(terms::time(tx, contract, clock)?) {
        return Ok(Some("the record has no timestamp, or is dated before the latest signed request".into()));
    }
    let now = after.written_at();
    require_open(id, &run, &now)?;
    if starts_run != (after.step == LeaseStep::Begun && run.state == RunState::Asked) {
        return Ok(Some("the run did not start together with its first execution".into()));
    }
    let before = Lease::read(tx, contract, id)?;
    if after.step != LeaseStep::Claimed {
        before.require_current(&after.holder, after.attempt, &run)?;
    }
    if after.step != LeaseStep::Released {
        require_consent(tx, contract, clock)?;
        require_document_consent(tx, contract, &run.analysis)?;
    }
    if after.step == LeaseStep::Begun {
        seating::require_full_group(tx, (contract, id), &run, Some(after.attempt))?;
    }
    let is_excused = after.excused > before.excused;
    let mut expected = match after.step {
        LeaseStep::Claimed => before.claim(tx, &after.holder, &run, LeaseClock::at(&now))?,
        LeaseStep::Renewed => before.renew(),
        LeaseStep::Begun if before.has_begun => return Ok(Some("the attempt was started twice".into())),
        LeaseStep::Begun => before.begin()?,
        LeaseStep::Released => before.release(after.code.clone(), is_excused),
    };
    expected.room.clone_from(&after.room);
    if expected != *after {
        return Ok(Some("the record contains changes that this step does not explain".into()));
    }
    policy_difference(tx, contract, &after.room, clock)
}
