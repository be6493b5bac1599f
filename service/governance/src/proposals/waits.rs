//! Decisions with a waiting period. The constitution accepts such a proposal only after a period during which certain
//! members can cancel the decision by signing any request.
//!
//! `resolve` requests a wait by returning `{"state": "Open", "wait": {"days", "members"}}`, and later calls receive the
//! wait's progress. The wait is recorded with the decision that starts it and again with the decision that follows it.
//! Both records include the node's clock, which is where an audit takes the time from.
//!
//! No date can shorten a wait, because the members who would benefit also set the clocks and sign the dates. Instead, a
//! wait is over once the service has run for that long ([`crate::running_time`]). Waits that started under an older
//! version of cgs expire based on the earlier of the node's clock and the latest time that members have signed.

use std::collections::BTreeSet;

use kv::{State, Tx};
use ledger::tables;
pub use protocol::tables::WAITING_DECISIONS as WAITS;
use protocol::{
    action_names, actions_in,
    api::ProposalState,
    tables::{CONTRACT_TERMS, NEXT_POLICIES},
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::records;
use crate::{
    GovernanceError, Result,
    envelope::{MAX_CREATED_AT, SignedRequest},
    member_keys, signed_times,
    stored::Table,
    wait_counters,
};

const WAIT_RECORDS: Table<Wait> = Table::plain(WAITS);

const DAY: i64 = 86_400;

/// Maximum waiting period, in days. Longer waits requested by the constitution are clamped to this value.
const MAX_DAYS: i64 = 3650;

/// A proposal's waiting period, as stored in [`WAITS`]. Times are in Unix seconds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Wait {
    /// The member whose request cancelled the decision, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ended_by: Option<String>,
    /// The members that can cancel the decision.
    pub members: Vec<String>,
    /// The node's time when the proposal was accepted after the wait.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub over: Option<i64>,
    pub since: i64,
    pub until: i64,
}

#[derive(Deserialize)]
#[serde(rename = "Asked")]
struct RequestedWait {
    days: i64,
    members: Vec<String>,
}

impl Wait {
    /// Reads a proposal's waiting period, if it has one.
    pub fn read(tx: &mut Tx, proposal_id: &str) -> Result<Option<Self>> {
        WAIT_RECORDS.get(tx, proposal_id)
    }

    fn put(&self, tx: &mut Tx, proposal_id: &str) {
        WAIT_RECORDS.put(tx, proposal_id, self);
    }

    /// Returns the length of the waiting period, in seconds.
    pub(crate) fn seconds(&self) -> i64 {
        self.until.saturating_sub(self.since)
    }

    fn is_running(&self) -> bool {
        self.ended_by.is_none() && self.over.is_none()
    }

    /// Returns whether the waiting period has elapsed. `now` is the node's clock, which only matters for waits started
    /// by older versions of cgs.
    fn is_due(&self, tx: &mut Tx, proposal_id: &str, now: i64) -> Result<bool> {
        if !self.is_running() {
            return Ok(false);
        }
        Ok(match wait_counters::since(tx, proposal_id)? {
            Some(ran) => ran >= self.seconds(),
            None => now.min(signed_times::latest(tx)?) >= self.until,
        })
    }
}

/// Returns the progress of a proposal's waiting period as passed to the constitution: `before` (not started),
/// `running`, `ended` (cancelled by a member) or `over` (elapsed).
pub(super) fn progress(tx: &mut Tx, proposal_id: &str, now: i64) -> Result<&'static str> {
    let Some(wait) = Wait::read(tx, proposal_id)? else {
        return Ok("before");
    };
    if wait.ended_by.is_some() {
        return Ok("ended");
    }
    Ok(if wait.is_due(tx, proposal_id, now)? { "over" } else { "running" })
}

/// Updates a proposal's waiting period after a decision whose request was signed at `created_at`. `asked` is the wait
/// that the constitution requested, if any.
///
/// # Errors
/// Fails if the constitution requested an invalid wait.
pub(super) fn update_wait(
    tx: &mut Tx,
    proposal_id: &str,
    (state, asked): (ProposalState, Option<Value>),
    created_at: i64,
    now: i64,
) -> Result {
    let earlier = Wait::read(tx, proposal_id)?;
    match (earlier, asked) {
        (None, Some(asked)) => {
            let asked: RequestedWait = serde_json::from_value(asked)
                .map_err(|why| GovernanceError::stored(tables::CONSTITUTION, format!("resolve(): wait: {why}")))?;
            let mut since = now.max(created_at);
            for member in &asked.members {
                since = since.max(signed_times::last_of_member(tx, member)?);
            }
            let until = since.saturating_add(asked.days.clamp(0, MAX_DAYS) * DAY);
            Wait { ended_by: None, members: asked.members, over: None, since, until }.put(tx, proposal_id);
            wait_counters::begin(tx, proposal_id);
        }
        (Some(wait), None) if state == ProposalState::Accepted && wait.is_due(tx, proposal_id, now)? => {
            Wait { over: Some(now), ..wait }.put(tx, proposal_id);
        }
        _ => {}
    }
    Ok(())
}

/// Processes a signed request that the ledger records. Cancels the waiting decisions that the signer can cancel and, if
/// anything depends on the latest signed time, raises that time to the request's signing time. Call this after all of
/// the request's other changes.
pub(crate) fn note_request(tx: &mut Tx, signed: &SignedRequest) -> Result {
    cancel_waits(tx, signed)?;
    let is_used = [CONTRACT_TERMS, NEXT_POLICIES, WAITS].into_iter().any(|table| !tx.is_empty(table));
    if signed.created_at > MAX_CREATED_AT || !(is_used || member_keys::has_pending_spare_key(tx)?) {
        return Ok(());
    }
    signed_times::raise(tx, signed.created_at)
}

/// Cancels every waiting decision that the request's signer is entitled to cancel.
fn cancel_waits(tx: &mut Tx, signed: &SignedRequest) -> Result {
    for (id, wait) in running(tx)? {
        if wait.members.contains(&signed.member_id) {
            Wait { ended_by: Some(signed.member_id.clone()), ..wait }.put(tx, &id);
        }
    }
    Ok(())
}

/// Returns whether a duplicate ballot cancels its proposal's waiting period, which is possible if the signer is
/// entitled to cancel it. Anyone who can read the ledger can replay an old ballot, so the ballot must have been signed
/// after the wait started. Duplicates that have no effect are not recorded in the ledger.
pub(super) fn is_ended_by_repeat(tx: &mut Tx, signed: &SignedRequest, proposal_id: &str) -> Result<bool> {
    let wait = Wait::read(tx, proposal_id)?.filter(Wait::is_running);
    Ok(wait.is_some_and(|wait| wait.members.contains(&signed.member_id) && signed.created_at > wait.since))
}

/// Returns the open proposals that are in a waiting period, each with its wait.
pub fn running(tx: &mut Tx) -> Result<Vec<(String, Wait)>> {
    if tx.is_empty(WAITS) {
        return Ok(Vec::new());
    }
    let mut found = Vec::new();
    for id in records::ids(tx)? {
        found.extend(Wait::read(tx, &id)?.filter(Wait::is_running).map(|wait| (id, wait)));
    }
    Ok(found)
}

/// Returns the members that waiting decisions will remove without those members' own votes.
pub(crate) fn members_pending_removal(tx: &mut Tx) -> Result<BTreeSet<String>> {
    let mut leaving = BTreeSet::new();
    for (id, wait) in running(tx)? {
        let proposal: Value = Table::new(tables::PROPOSALS).get_or_default(tx, &id)?;
        let removals = actions_in(&proposal).filter(|action| action.name == action_names::REMOVE_MEMBER);
        let removed: Vec<&str> = removals.filter_map(|action| action.text("member_id")).collect();
        leaving.extend(wait.members.into_iter().filter(|member| removed.contains(&member.as_str())));
    }
    Ok(leaving)
}

/// Returns the proposals whose waiting period has elapsed and that can therefore be accepted. `now` is the node's
/// clock.
pub fn due(state: State, now: i64) -> Result<Vec<String>> {
    let mut tx = Tx::new(state);
    let mut due = Vec::new();
    for (id, wait) in running(&mut tx)? {
        if wait.is_due(&mut tx, &id, now)? {
            due.push(id);
        }
    }
    Ok(due)
}

#[cfg(test)]
mod tests {
    use kv::UNIT_KEY;

    use super::*;
    use crate::testing::signed;

    #[test]
    fn latest_signed_time_never_decreases() {
        let mut tx = Tx::new(State::default());
        let note = |tx: &mut Tx, created_at: i64| {
            let request = SignedRequest { created_at, ..signed("m") };
            note_request(tx, &request).unwrap();
            tx.get(signed_times::SIGNED_TIME, &UNIT_KEY)
        };
        assert_eq!(note(&mut tx, 5), None, "ledgers without terms stay as they are");
        tx.put(CONTRACT_TERMS, "c", "{}");
        for (created_at, latest) in [(7, 7), (6, 7), (MAX_CREATED_AT + 1, 7), (9, 9)] {
            let record = format!(r#"{{"createdAt":{latest}}}"#);
            assert_eq!(note(&mut tx, created_at).unwrap(), record);
        }
    }
}
