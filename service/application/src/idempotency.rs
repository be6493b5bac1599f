//! Deduplication of requests that clean rooms retry after a lost response or a workload restart. Within a bounded time
//! window, a retried request is counted or recorded only once.

use handler::{Result, Table};
use kv::{Tx, TxId};
use protocol::json_record;
use serde_json::{Map, Value};

use crate::{
    format_level::has_level,
    records::{self, BUDGETS},
    terms::Moment,
    uptime::{self, Instant},
};

/// Table that remembers recent reports, so that a repeated report is not written to the ledger twice. It covers the
/// consent statuses reported to clean rooms and, although the table is called `last_consents`, the events that clean
/// rooms report.
pub(crate) const LAST_REPORTS: &str = "public:cgs.last_consents";

/// How long a request can be retried without counting again, in seconds. The window is limited because a retry can have
/// a new effect, such as issuing another certificate.
const RETRY_WINDOW_SECONDS: i64 = 600;

/// The number of slots that can hold a given request. It must be a power of two.
const GROUP_SIZE: u16 = 16;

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

/// The slot that remembers a request, or else the slot in which to remember it.
pub(crate) struct Slot {
    table: Table,
    key: Vec<u8>,
    /// What to store if the request takes effect now.
    record: Map<String, Value>,
    /// The transaction in which the same request took effect, if that was within the retry window.
    pub(crate) earlier: Option<TxId>,
}

impl Slot {
    /// Searches the group of slots that the digest `request` selects. A new request takes an unused slot, or else the
    /// group's oldest, so it displaces a recent request only if the whole group is recent (D200).
    ///
    /// Each contract has 256 slots for key releases. Charges and events have 4096, because many workloads share one
    /// budget, and a duplicate charge or event cannot be undone.
    pub(crate) fn find(tx: &mut Tx, effect: Effect, contract: &str, request: &str, now: &Instant) -> Result<Self> {
        // The `BUDGETS` table also holds the counters for limits and budget totals. Their keys use JSON arrays, so they
        // cannot collide with these slot keys.
        let (table, name, digits) = match effect {
            Effect::Release => (BUDGETS, "request", 2),
            Effect::Charge => (BUDGETS, "charge", 3),
            Effect::Event => (LAST_REPORTS, "event", 3),
        };
        let table = Table::new(table);
        let mut record = Map::from_iter([("request".into(), request.into()), ("since".into(), now.date.0.into())]);
        now.add_uptime_to(&mut record);
        // Older nodes use only the first slot, and an audit must replay their records exactly.
        let size = if has_level(tx, uptime::LEVEL) { GROUP_SIZE } else { 1 };
        let first = u16::from_str_radix(request.get(..digits).unwrap_or_default(), 16).unwrap_or_default();
        let mut taken = Vec::new();
        for step in 0..size {
            let key = records::composite_key(contract, &format!("{name} {:0digits$x}", first ^ step));
            // Slots are never deleted, so the request cannot be in a later one.
            let Some(value) = table.get(tx, &key)? else {
                return Ok(Self { table, key, record, earlier: None });
            };
            let written = table.written(tx, &key);
            let stored = RememberedRequest::new(&value);
            if stored.request == Some(request) {
                // Without its time, the earlier attempt would look too old, and the request would take effect twice.
                let since = stored.since.ok_or_else(|| table.invalid("since is missing"))?;
                let passed = now.seconds_since(&Instant::from_record(Moment(since), &value));
                let is_recent = passed.is_some_and(|passed| passed < RETRY_WINDOW_SECONDS);
                return Ok(Self { table, key, record, earlier: written.filter(|_| is_recent) });
            }
            taken.push((written, key));
        }
        // Use the ledger's order, because the clocks of successive primaries can differ.
        let (_, key) = taken.into_iter().min().unwrap_or_default();
        Ok(Self { table, key, record, earlier: None })
    }

    /// Records that the request takes effect in this transaction, so that a retry can be recognised.
    pub(crate) fn remember(self, tx: &mut Tx) {
        self.table.put(tx, &self.key, &self.record.into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{commit, refused, world};

    const EFFECTS: [Effect; 3] = [Effect::Release, Effect::Charge, Effect::Event];

    fn at_level(level: &'static str) -> Tx {
        let mut tx = world();
        tx.put(protocol::tables::FORMAT, kv::UNIT_KEY.to_vec(), level);
        tx
    }

    /// Finds the slot for one of many requests whose digests start alike, some seconds after the start.
    fn slot(tx: &mut Tx, effect: Effect, number: i64, seconds: i64) -> Result<Slot> {
        let now = Instant { date: Moment(1_800_000_000 + seconds), uptime: None };
        Slot::find(tx, effect, "c", &format!("0bc{number}"), &now)
    }

    /// Commits the colliding requests with these numbers, each as many seconds after the start as its number.
    fn remember_all(tx: Tx, effect: Effect, numbers: impl IntoIterator<Item = i64>) -> Tx {
        numbers.into_iter().fold(tx, |mut tx, number| {
            slot(&mut tx, effect, number, number).unwrap().remember(&mut tx);
            commit(tx)
        })
    }

    fn find(tx: &mut Tx, effect: Effect, number: i64, seconds: i64) -> Option<TxId> {
        slot(tx, effect, number, seconds).unwrap().earlier
    }

    #[test]
    fn d200_colliding_requests_are_all_recognised() {
        for effect in EFFECTS {
            let mut tx = remember_all(at_level("8"), effect, 0..16);
            for (number, seqno) in (0..16).zip(2..) {
                assert_eq!(find(&mut tx, effect, number, 599), Some(TxId::new(2, seqno)), "{effect:?} {number}");
            }
            assert_eq!(find(&mut tx, effect, 16, 599), None);
            assert_eq!(find(&mut tx, effect, 1, 601), None, "the window has ended");
        }
    }

    #[test]
    fn full_group_forgets_its_oldest_requests() {
        for effect in EFFECTS {
            let mut tx = remember_all(at_level("8"), effect, 0..40);
            let known: Vec<_> = (0..40).filter(|number| find(&mut tx, effect, *number, 40).is_some()).collect();
            assert_eq!(known, Vec::from_iter(24..40), "{effect:?}");
        }
    }

    #[test]
    fn slow_clock_does_not_displace_the_newest_request() {
        let mut tx = remember_all(at_level("8"), Effect::Release, (0..15).chain([900, 897]));
        assert!(find(&mut tx, Effect::Release, 900, 901).is_some());
        assert!(find(&mut tx, Effect::Release, 897, 901).is_some());
    }

    #[test]
    fn request_that_takes_effect_again_keeps_its_slot() {
        let mut tx = remember_all(at_level("8"), Effect::Charge, 0..3);
        slot(&mut tx, Effect::Charge, 1, 700).unwrap().remember(&mut tx);
        let mut tx = commit(tx);
        assert_eq!(find(&mut tx, Effect::Charge, 1, 701), Some(TxId::new(2, 5)));
        assert_eq!(find(&mut tx, Effect::Charge, 1, 2), None, "an earlier clock does not revive the first charge");
    }

    #[test]
    fn colliding_request_replaces_the_earlier_one_below_level_8() {
        for effect in EFFECTS {
            let mut tx = remember_all(at_level("7"), effect, 0..2);
            assert_eq!([0, 1].map(|number| find(&mut tx, effect, number, 2)), [None, Some(TxId::new(2, 3))]);
        }
    }

    #[test]
    fn slots_of_older_nodes_are_read() {
        let slots = [(BUDGETS, "request 0b"), (BUDGETS, "charge 0bc"), (LAST_REPORTS, "event 0bc")];
        for (effect, (table, slot)) in EFFECTS.into_iter().zip(slots) {
            let mut tx = at_level("8");
            tx.put(table, records::composite_key("c", slot), r#"{"request":"0bc1","since":1800000000}"#);
            assert_eq!(find(&mut commit(tx), effect, 1, 5), Some(TxId::new(2, 2)), "{effect:?}");
        }
    }

    #[test]
    fn retry_fails_if_earlier_attempt_has_no_time() {
        let mut tx = world();
        tx.put(BUDGETS, records::composite_key("c", "charge 0bc"), r#"{"request":"0bc1"}"#);
        assert_eq!(refused(slot(&mut tx, Effect::Charge, 1, 0).map(drop)), (500, "InternalError"));
        assert_eq!(find(&mut tx, Effect::Charge, 2, 0), None, "other requests are unaffected");
    }
}
