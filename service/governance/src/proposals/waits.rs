//! Decisions that wait: the constitution accepts a proposal only after a time in which certain members can end the
//! decision by any signed request.
//!
//! `resolve` asks for it by returning `{"state": "Open", "wait": {"days", "members"}}`, and is told in later calls how far
//! the wait is. A wait is recorded with the decision that begins it, and again with the one that follows it, each with the
//! node's clock: an audit takes it from there.
//!
//! No date shortens a wait, since those who gain by it set clocks and sign dates: it is over once the service has run for that time
//! ([`crate::running_time`]). Waits that began under an earlier release end by the earlier of the node's clock and the latest time that
//! members have signed.

use std::collections::BTreeSet;

use kv::{State, Tx};
use ledger::tables;
pub use protocol::tables::WAITING_DECISIONS as WAITS;
use protocol::{
    actions_in,
    tables::{CONTRACT_TERMS, NEXT_POLICIES},
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::records::{self, ProposalState};
use crate::{
    GovernanceError, Result,
    envelope::{MAX_CREATED_AT, Signed},
    member_keys, signed_times, stored, wait_counters,
};

const DAY: i64 = 86_400;

/// Longest wait in days. A constitution can ask for any.
const MAX_DAYS: i64 = 3650;

/// A record of [`WAITS`]. Times are in seconds since 1970.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Wait {
    /// The member whose request ended the decision.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ended_by: Option<String>,
    /// The members who can end it.
    pub members: Vec<String>,
    /// The node's clock when the proposal was accepted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub over: Option<i64>,
    /// Begin.
    pub since: i64,
    /// End.
    pub until: i64,
}

/// The wait that the constitution asks for.
#[derive(Deserialize)]
struct Asked {
    days: i64,
    members: Vec<String>,
}

impl Wait {
    /// Reads the wait of a proposal.
    ///
    /// # Errors
    /// [`GovernanceError::Stored`]
    pub fn read(tx: &mut Tx, proposal_id: &str) -> Result<Option<Self>> {
        stored::json(tx, WAITS, proposal_id.as_bytes())
    }

    fn put(&self, tx: &mut Tx, proposal_id: &str) {
        tx.put(WAITS, proposal_id.to_owned(), json!(self).to_string());
    }

    /// Returns how long the decision waits, in seconds.
    pub(crate) fn seconds(&self) -> i64 {
        self.until.saturating_sub(self.since)
    }

    fn is_running(&self) -> bool {
        self.ended_by.is_none() && self.over.is_none()
    }

    /// Returns whether the time has passed. `now` is the node's clock, by which waits of earlier releases end.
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

/// Returns how far the wait of a proposal is, in the words of the constitution.
pub(super) fn progress(tx: &mut Tx, proposal_id: &str, now: i64) -> Result<&'static str> {
    let Some(wait) = Wait::read(tx, proposal_id)? else {
        return Ok("before");
    };
    if wait.ended_by.is_some() {
        return Ok("ended");
    }
    Ok(if wait.is_due(tx, proposal_id, now)? {
        "over"
    } else {
        "running"
    })
}

/// Records what a decision, signed at `created_at`, means for the wait of its proposal. `asked` is that of the
/// constitution, if it asks for one.
///
/// # Errors
/// The reason why the constitution cannot ask for this.
pub(super) fn follow(
    tx: &mut Tx,
    proposal_id: &str,
    (state, asked): (ProposalState, Option<Value>),
    created_at: i64,
    now: i64,
) -> Result {
    let earlier = Wait::read(tx, proposal_id)?;
    match (earlier, asked) {
        (None, Some(asked)) => {
            let asked: Asked = serde_json::from_value(asked)
                .map_err(|why| GovernanceError::stored(tables::CONSTITUTION, format!("resolve(): wait: {why}")))?;
            let mut since = now.max(created_at);
            for member in &asked.members {
                since = since.max(signed_times::last_of_member(tx, member)?);
            }
            let until = since.saturating_add(asked.days.clamp(0, MAX_DAYS) * DAY);
            Wait {
                ended_by: None,
                members: asked.members,
                over: None,
                since,
                until,
            }
            .put(tx, proposal_id);
            wait_counters::begin(tx, proposal_id);
        }
        (Some(wait), None) if state == ProposalState::Accepted && wait.is_due(tx, proposal_id, now)? => {
            Wait {
                over: Some(now),
                ..wait
            }
            .put(tx, proposal_id);
        }
        _ => {}
    }
    Ok(())
}

/// Notes a request that the ledger records: ends the decisions that its signer can end, and raises the latest time to that of the
/// request, once something is judged by it. Call it after everything else that the request changes.
///
/// # Errors
/// [`GovernanceError::Stored`]
pub(crate) fn note_request(tx: &mut Tx, signed: &Signed) -> Result {
    end(tx, signed)?;
    let is_used = [CONTRACT_TERMS, NEXT_POLICIES, WAITS]
        .into_iter()
        .any(|table| !tx.is_empty(table));
    if signed.created_at > MAX_CREATED_AT || !(is_used || member_keys::awaits_date(tx)?) {
        return Ok(());
    }
    signed_times::raise(tx, signed.created_at)
}

/// Ends the decisions that a member can end.
fn end(tx: &mut Tx, signed: &Signed) -> Result {
    for (id, wait) in running(tx)? {
        if wait.members.contains(&signed.member_id) {
            Wait {
                ended_by: Some(signed.member_id.clone()),
                ..wait
            }
            .put(tx, &id);
        }
    }
    Ok(())
}

/// Returns whether a repeated ballot ends the decision on its proposal: the ledger does not record others. Everybody who reads the
/// ledger can send an earlier ballot again, so it must be signed after the wait has begun.
pub(super) fn is_ended_by_repeat(tx: &mut Tx, signed: &Signed, proposal_id: &str) -> Result<bool> {
    let wait = Wait::read(tx, proposal_id)?.filter(Wait::is_running);
    Ok(wait.is_some_and(|wait| wait.members.contains(&signed.member_id) && signed.created_at > wait.since))
}

/// Returns the open proposals whose decision waits, with their waits.
///
/// # Errors
/// [`GovernanceError::Stored`]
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

/// Returns the members whom running decisions remove without their own vote.
///
/// # Errors
/// [`GovernanceError::Stored`]
pub(crate) fn leaving(tx: &mut Tx) -> Result<BTreeSet<String>> {
    let mut leaving = BTreeSet::new();
    for (id, wait) in running(tx)? {
        let proposal: Value = stored::json(tx, tables::PROPOSALS, id.as_bytes())?.unwrap_or_default();
        let removals = actions_in(&proposal).filter(|action| action.name == "remove_member");
        let removed: Vec<&str> = removals.filter_map(|action| action.text("member_id")).collect();
        leaving.extend(
            wait.members
                .into_iter()
                .filter(|member| removed.contains(&member.as_str())),
        );
    }
    Ok(leaving)
}

/// Returns the proposals whose time has passed, by the node's clock `now`: they can be accepted.
///
/// # Errors
/// [`GovernanceError::Stored`]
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
    fn the_latest_time_only_rises() {
        let mut tx = Tx::new(State::default());
        let note = |tx: &mut Tx, created_at: i64| {
            let request = Signed {
                created_at,
                ..signed("m")
            };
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
