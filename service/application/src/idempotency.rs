//! Requests that clean rooms repeat, because an answer was lost or a program has started again. What they ask for is counted or
//! recorded once, for a bounded time.

use handler::{Result, to_js_text};
use kv::{Tx, TxId};
use serde_json::{Map, Value};

use crate::{
    records::{self, BUDGETS, JsonFields},
    terms::Moment,
    uptime::Instant,
};

/// Last reports of each kind, so that none is recorded twice: consents that were reported to clean rooms, and events that these have
/// reported. The name is from the time when there were only consents.
pub(crate) const LAST_REPORTS: &str = "public:cgs.last_consents";

/// Seconds for which a request can be repeated. A certificate, for example, is issued anew each time.
const REPEATABLE_SECONDS: i64 = 600;

/// What a repeated request must not do again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    /// Counts a release under the limits of the contract.
    Release,
    /// Charges budgets.
    Charge,
    /// Records an event.
    Event,
}

impl Effect {
    /// Returns table and key of the slot of a request. Their number is limited, so of two requests in one slot the earlier one is
    /// forgotten, and would have its effect again. Releases have 256 for each contract. Charges and events have 4096, since many
    /// programs spend one budget, and what is charged or recorded twice stays so.
    fn slot(self, contract: &str, request: &str) -> (&'static str, Vec<u8>) {
        // The keys of limits and sums in the same table are JSON arrays, so they differ.
        let (table, name, digits) = match self {
            Self::Release => (BUDGETS, "request", 2),
            Self::Charge => (BUDGETS, "charge", 3),
            Self::Event => (LAST_REPORTS, "event", 3),
        };
        let slot = format!("{name} {}", request.get(..digits).unwrap_or_default());
        (table, records::composite_key(contract, &slot))
    }
}

/// Returns the transaction in which a request had its effect a short time ago. `request` is the digest that identifies it.
///
/// # Errors
/// 500 if the record is invalid.
pub(crate) fn find_earlier(
    tx: &mut Tx,
    effect: Effect,
    contract: &str,
    request: &str,
    now: &Instant,
) -> Result<Option<TxId>> {
    let (table, slot) = effect.slot(contract, request);
    let Some(record) = records::get(tx, table, &slot)? else {
        return Ok(None);
    };
    let since = record.get("since").and_then(Value::as_i64).unwrap_or_default();
    let is_same = record.text("request") == Some(request);
    let passed = now.seconds_since(&Instant::of_record(Moment(since), &record));
    let is_recent = passed.is_some_and(|passed| passed < REPEATABLE_SECONDS);
    if is_same && is_recent {
        Ok(tx.written(table, &slot))
    } else {
        Ok(None)
    }
}

/// Remembers a request that has its effect in this transaction.
pub(crate) fn remember(tx: &mut Tx, effect: Effect, contract: &str, request: &str, now: &Instant) {
    let (table, slot) = effect.slot(contract, request);
    let mut record = Map::from_iter([
        ("request".to_owned(), request.into()),
        ("since".to_owned(), now.date.0.into()),
    ]);
    now.note_in(&mut record);
    tx.put(table, slot, to_js_text(&record.into()));
}
