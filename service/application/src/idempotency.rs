//! Deduplication of requests that clean rooms retry after a lost response or a workload restart. Within a bounded time
//! window, a retried request is counted or recorded only once.

use handler::{Result, Table};
use kv::{Tx, TxId};
use protocol::json_record;
use serde_json::Map;

use crate::{
    records::{self, BUDGETS},
    terms::Moment,
    uptime::Instant,
};

/// Table that remembers recent reports, so that a repeated report is not written to the ledger twice. It covers the
/// consent statuses reported to clean rooms and, although the table is called `last_consents`, the events that clean
/// rooms report.
pub(crate) const LAST_REPORTS: &str = "public:cgs.last_consents";

/// How long a request can be retried without counting again, in seconds. The window is limited because a retry can have
/// a new effect, such as issuing another certificate.
const RETRY_WINDOW_SECONDS: i64 = 600;

/// The side effect that a retried request must not repeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    /// Counting a key release towards the contract's limits.
    Release,
    /// Charging budgets.
    Charge,
    /// Recording an event.
    Event,
}

json_record! {
    /// The record in a slot.
    struct RememberedRequest<'a> {
        /// The digest that identifies the request.
        request: Option<&'a str> = "request",
        /// When the request took effect, in seconds since the Unix epoch.
        since: Option<i64> = "since",
    }
}

impl Effect {
    /// Returns the table and key of the slot that remembers a request.
    ///
    /// The number of slots is limited. If two requests collide, the first is forgotten and a retry of it would take
    /// effect again. Each contract has 256 slots for key releases. Charges and events have 4096, because many workloads
    /// share one budget, and a duplicate charge or event cannot be undone.
    fn slot(self, contract: &str, request: &str) -> (Table, Vec<u8>) {
        // The `BUDGETS` table also holds the counters for limits and budget totals. Their keys use JSON arrays, so they
        // cannot collide with these slot keys.
        let (table, name, digits) = match self {
            Self::Release => (BUDGETS, "request", 2),
            Self::Charge => (BUDGETS, "charge", 3),
            Self::Event => (LAST_REPORTS, "event", 3),
        };
        let slot = format!("{name} {}", request.get(..digits).unwrap_or_default());
        (Table::new(table), records::composite_key(contract, &slot))
    }
}

/// Returns the transaction in which the same request took effect, if that was within the retry window. `request` is the
/// digest that identifies the request.
pub(crate) fn find_earlier(
    tx: &mut Tx,
    effect: Effect,
    contract: &str,
    request: &str,
    now: &Instant,
) -> Result<Option<TxId>> {
    let (table, slot) = effect.slot(contract, request);
    let Some(record) = table.get(tx, &slot)? else {
        return Ok(None);
    };
    let stored = RememberedRequest::new(&record);
    if stored.request != Some(request) {
        return Ok(None);
    }
    // Without its time, the earlier attempt would look too old, and the request would take effect twice.
    let since = stored.since.ok_or_else(|| table.invalid("since is missing"))?;
    let passed = now.seconds_since(&Instant::from_record(Moment(since), &record));
    let is_recent = passed.is_some_and(|passed| passed < RETRY_WINDOW_SECONDS);
    if is_recent { Ok(table.written(tx, &slot)) } else { Ok(None) }
}

/// Records that a request takes effect in this transaction, so that a retry can be recognised.
pub(crate) fn remember(tx: &mut Tx, effect: Effect, contract: &str, request: &str, now: &Instant) {
    let (table, slot) = effect.slot(contract, request);
    let mut record = Map::from_iter([("request".to_owned(), request.into()), ("since".to_owned(), now.date.0.into())]);
    now.add_uptime_to(&mut record);
    table.put(tx, &slot, &record.into());
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{commit, refused, world};

    #[test]
    fn retry_fails_if_earlier_attempt_has_no_time() {
        let now = Instant { date: Moment(1_800_000_000), uptime: None };
        let find = |tx: &mut Tx, request: &str| find_earlier(tx, Effect::Charge, "c", request, &now);
        let mut tx = world();
        remember(&mut tx, Effect::Charge, "c", "abc1", &now);
        let mut tx = commit(tx);
        assert_eq!(find(&mut tx, "abc1").unwrap(), Some(TxId::new(2, 2)));
        let (table, slot) = Effect::Charge.slot("c", "abc1");
        tx.put(table.name, slot, r#"{"request":"abc1"}"#);
        assert_eq!(refused(find(&mut tx, "abc1")), (500, "InternalError"));
        assert_eq!(find(&mut tx, "abc2").unwrap(), None, "another request can reuse the slot");
    }
}
