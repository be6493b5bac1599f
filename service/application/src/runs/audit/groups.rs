//! Auditing of group records. Evidence is private, so an audit compares the recorded digests of the members' software.

use handler::{Result, Table};
use kv::{Tx, WriteSet};
use protocol::api::RunState;
use serde_json::Value;

use crate::{
    attested::{policy_difference, release},
    groups::{Group, RunId, Seat, groups_table, seats_table},
    option_status::require_consent,
    records::{RELEASES, RecordedRelease},
    runs::{check_allowed, check_job_terms, require_open, require_run, seating},
    runtime_options::require_document_consent,
    terms,
};

/// Replays the join or key release in `writes` on the state before it, and compares the contract's group records
/// ([`crate::GROUPS`] and [`crate::SEATS`]). Returns a description of the first inconsistency.
pub fn group_inconsistency(tx: &mut Tx, contract: &str, writes: &WriteSet) -> Option<String> {
    let found = replay(tx, contract, writes).unwrap_or_else(|why| Some(why.message));
    let tables = [groups_table(contract), seats_table(contract)];
    let differs = tables.iter().any(|table| tx.writes().map(table) != writes.map(table));
    found.or_else(|| differs.then(|| "the records contain changes that this step does not explain".into()))
}

fn replay(tx: &mut Tx, contract: &str, writes: &WriteSet) -> Result<Option<String>> {
    if let Some(record) = writes.get(RELEASES, contract.as_bytes()).flatten() {
        return release::inconsistency(tx, contract, &Table::<Value>::new(RELEASES).parse(record)?);
    }
    let mut groups = writes.map(&groups_table(contract)).into_iter().flatten();
    let Some((id, _)) = groups.find(|(_, group)| group.is_some()) else {
        return Ok(None);
    };
    let id = String::from_utf8_lossy(id);
    let run = (contract, id.as_ref());
    let mut after = tx.clone();
    after.restore_writes(writes.clone());
    let Some(group) = Group::latest(&mut after, run)? else {
        return Ok(None);
    };
    let seat = Seat::read(&mut after, run, group.joined.saturating_sub(1))?;
    replay_join(tx, run, group.attempt, &seat)
}

fn replay_join(tx: &mut Tx, run: RunId<'_>, attempt: u64, seat: &Seat) -> Result<Option<String>> {
    let (contract, id) = run;
    let question = require_run(tx, contract, id, "groups")?;
    let (time, clock) = terms::recorded_time(&seat.room);
    if time != Some(terms::time(tx, contract, clock)?) {
        return Ok(Some("the record has no timestamp, or is dated before the latest signed request".into()));
    }
    let now = seat.joined_at();
    require_open(id, &question, &now)?;
    let lineage = require_consent(tx, contract, clock)?;
    require_document_consent(tx, contract, &question.analysis)?;
    match question.state {
        RunState::Asked => check_allowed(tx, &lineage, &question, &now)?,
        _ => check_job_terms(tx, &lineage, &question)?,
    }
    let job = seating::require_spark_job(tx, &question)?;
    seating::group_to_join(tx, run, (&question, &job), attempt, seat)?.add(tx, run, seat)?;
    let leader = Seat::read(tx, run, 0)?;
    let is_trusted_host = |seat: &Seat| RecordedRelease::new(&seat.room).trusted_host.is_some();
    if is_trusted_host(seat) != is_trusted_host(&leader) {
        return Ok(Some("the group mixes trusted hosts with attested runners".into()));
    }
    policy_difference(tx, contract, &seat.room, clock)
}
