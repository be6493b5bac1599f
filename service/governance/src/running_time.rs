//! Tracks how long the service has been running since each waiting period started.
//!
//! A waiting period that protects a member must not depend on dates, because the members who would benefit from
//! shortening it also set the clocks and sign the requests. Instead, while any wait is pending, the primary adds up its
//! running time using a monotonic clock that cannot be set. Time during which the nodes have no quorum does not count.

use kv::Tx;

pub use crate::wait_counters::RUNNING_TIME;
use crate::{
    Result, member_keys, proposals,
    wait_counters::{COUNTERS, since},
};

/// Adds `seconds` of running time to every pending wait, and removes the records of waits that are no longer pending.
/// Writes nothing if nothing changes.
pub fn add(tx: &mut Tx, seconds: i64) -> Result {
    if tx.is_empty(RUNNING_TIME) {
        return Ok(());
    }
    let decisions = proposals::running_waits(tx)?;
    for id in tx.text_keys(RUNNING_TIME) {
        let decision = decisions.iter().find(|(proposal, _)| *proposal == id);
        let needed = match decision {
            Some((_, wait)) => Some(wait.seconds()),
            None => member_keys::successor_wait_seconds(tx, &id)?,
        };
        let ran = since(tx, &id)?.unwrap_or_default();
        match needed {
            None => tx.remove(RUNNING_TIME, id),
            Some(needed) if ran < needed => {
                let ran = ran.saturating_add(seconds.max(0));
                COUNTERS.put(tx, &id, &ran);
                if decision.is_none() && ran >= needed {
                    member_keys::retire_key(tx)?;
                }
            }
            Some(_) => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use kv::State;
    use serde_json::json;

    use super::*;
    use crate::{OPEN_PROPOSALS, proposals::WAITS, wait_counters::begin};

    #[test]
    fn running_time_counts_only_for_pending_waits() {
        let mut tx = Tx::new(State::default());
        let wait =
            |ended_by: Option<&str>| json!({"members": ["m"], "since": 5, "until": 5 + 7300, "endedBy": ended_by});
        for (id, ended_by) in [("runs", None), ("ended", Some("m"))] {
            tx.put(WAITS, id, wait(ended_by).to_string());
            tx.put(OPEN_PROPOSALS, id, vec![0; 8]);
            tx.put(ledger::tables::PROPOSALS_INFO, id, r#"{"state":"Open","proposer_id":"m","ballots":{}}"#);
            begin(&mut tx, id);
        }
        let mut ran = |seconds: i64| {
            add(&mut tx, seconds).unwrap();
            (since(&mut tx, "runs").unwrap(), since(&mut tx, "ended").unwrap())
        };
        assert_eq!(ran(100), (Some(100), None));
        assert_eq!(ran(-7), (Some(100), None), "a clock that goes backwards");
        assert_eq!(ran(7200), (Some(7300), None));
        assert_eq!(ran(100), (Some(7300), None), "it is over");
    }
}
