//! How long runs and queries have waited for a clean room.
//!
//! **Invariant:** the host reads this figure, so it depends only on public tables and the clock.

use handler::Result;
use kv::Tx;
use protocol::api::RunState;

use crate::{
    option_status::require_consent,
    records::QUESTIONS,
    run_record::{
        RunRecord,
        lease::{Lease, LeaseClock},
    },
    terms,
    uptime::Instant,
};

/// Returns the age in seconds of the oldest unanswered query, or run that no runner is executing, or 0 if there is none.
/// `clock` is the node's clock in milliseconds since the Unix epoch.
///
/// Only open questions are read, whose number is limited for each contract. A contract is skipped if a clean room could
/// not list its questions either, for example because it has ended.
pub fn longest_wait(tx: &mut Tx, clock: u64) -> i64 {
    let state = tx.base().clone();
    let contracts = state.map_names().filter_map(|table| table.strip_prefix(QUESTIONS));
    let waits = contracts.filter_map(|contract| longest_wait_under(tx, contract, clock).ok());
    waits.max().unwrap_or(0)
}

fn longest_wait_under(tx: &mut Tx, contract: &str, clock: u64) -> Result<i64> {
    let now = Instant::from_date_and_uptime(terms::time(tx, contract, clock)?, None);
    let mut open = RunRecord::open(tx, contract, &now)?;
    open.sort_by_key(|(_, question)| question.time.0);
    for (id, question) in open {
        if question.is_job && question.state == RunState::Begun {
            let lease = Lease::read(tx, contract, &id)?;
            if lease.is_bypassed(&question) || lease.is_held(LeaseClock::at(&now)) {
                continue;
            }
        }
        if question.listed_status(tx, &id, &now)?.state.is_open() {
            require_consent(tx, contract, clock)?;
            return Ok(now.seconds_since(&question.asked_at()).unwrap_or(0));
        }
    }
    Ok(0)
}
