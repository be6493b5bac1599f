//! Deduplication of requests that clean rooms retry after a lost response or a workload restart. Within a bounded time
//! window, a retried request is counted or recorded only once.

use handler::{Result, Table};
use kv::{Tx, TxId};
use protocol::json_record;
use serde_json::Map;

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
struct Slot {
    table: Table,
    key: Vec<u8>,
    /// Whether the request has taken effect within the retry window.
    is_repeat: bool,
}

impl Slot {
    /// Searches the group of slots that the request's first digits select. A new request takes an unused slot, or else
    /// the group's oldest, so it displaces a recent request only if the whole group is recent (D200).
    ///
    /// Each contract has 256 slots for key releases. Charges and events have 4096, because many workloads share one
    /// budget, and a duplicate charge or event cannot be undone.
    fn find(tx: &mut Tx, effect: Effect, contract: &str, request: &str, now: &Instant) -> Result<Self> {
        // The `BUDGETS` table also holds the counters for limits and budget totals. Their keys use JSON arrays, so they
        // cannot collide with these slot keys.
        let (table, name, digits) = match effect {
            Effect::Release => (BUDGETS, "request", 2),
            Effect::Charge => (BUDGETS, "charge", 3),
            Effect::Event => (LAST_REPORTS, "event", 3),
        };
        let table = Table::new(table);
        // Older nodes use only the first slot, and an audit must replay their records exactly.
        let size = if has_level(tx, uptime::LEVEL) { GROUP_SIZE } else { 1 };
        let first = u16::from_str_radix(request.get(..digits).unwrap_or_default(), 16).unwrap_or_default();
        let (mut oldest, mut oldest_age) = (Vec::new(), -1);
        for step in 0..size {
            let key = records::composite_key(contract, &format!("{name} {:0digits$x}", first ^ step));
            // Slots are never deleted, so the request cannot be in a later one.
            let Some(record) = table.get(tx, &key)? else {
                return Ok(Self { table, key, is_repeat: false });
            };
            let stored = RememberedRequest::new(&record);
            let age = stored.since.and_then(|since| now.seconds_since(&Instant::from_record(Moment(since), &record)));
            let age = age.unwrap_or(i64::MAX);
            if stored.request == Some(request) {
                // Without its time, the earlier attempt would look too old, and the request would take effect twice.
                stored.since.ok_or_else(|| table.invalid("since is missing"))?;
                return Ok(Self { table, key, is_repeat: age < RETRY_WINDOW_SECONDS });
            }
            if age > oldest_age {
                (oldest, oldest_age) = (key, age);
            }
        }
        Ok(Self { table, key: oldest, is_repeat: false })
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
    let slot = Slot::find(tx, effect, contract, request, now)?;
    Ok(slot.table.written(tx, &slot.key).filter(|_| slot.is_repeat))
}

/// Records that a request takes effect in this transaction, so that a retry can be recognised.
pub(crate) fn remember(tx: &mut Tx, effect: Effect, contract: &str, request: &str, now: &Instant) -> Result {
    let slot = Slot::find(tx, effect, contract, request, now)?;
    let mut record = Map::from_iter([("request".to_owned(), request.into()), ("since".to_owned(), now.date.0.into())]);
    now.add_uptime_to(&mut record);
    slot.table.put(tx, &slot.key, &record.into());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{commit, refused, world};

    const EFFECTS: [Effect; 3] = [Effect::Release, Effect::Charge, Effect::Event];

    fn at(seconds: i64) -> Instant {
        Instant { date: Moment(1_800_000_000 + seconds), uptime: None }
    }

    fn at_level(level: &'static str) -> Tx {
        let mut tx = world();
        tx.put(protocol::tables::FORMAT, kv::UNIT_KEY.to_vec(), level);
        tx
    }

    /// Returns one of many requests that start at the same slot.
    fn colliding(number: i64) -> String {
        format!("0bc{number}")
    }

    /// Commits the colliding requests with these numbers, each as many seconds after the start as its number.
    fn remember_all(tx: Tx, effect: Effect, numbers: impl IntoIterator<Item = i64>) -> Tx {
        numbers.into_iter().fold(tx, |mut tx, number| {
            remember(&mut tx, effect, "c", &colliding(number), &at(number)).unwrap();
            commit(tx)
        })
    }

    fn find(tx: &mut Tx, effect: Effect, number: i64, seconds: i64) -> Option<TxId> {
        find_earlier(tx, effect, "c", &colliding(number), &at(seconds)).unwrap()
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
    fn request_that_takes_effect_again_keeps_its_slot() {
        let mut tx = remember_all(at_level("8"), Effect::Charge, 0..3);
        remember(&mut tx, Effect::Charge, "c", &colliding(1), &at(700)).unwrap();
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
        assert_eq!(refused(find_earlier(&mut tx, Effect::Charge, "c", "0bc1", &at(0))), (500, "InternalError"));
        assert_eq!(find(&mut tx, Effect::Charge, 2, 0), None, "other requests are unaffected");
    }
}
