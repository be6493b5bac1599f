//! What was said about each item that awaits the member, in memory and on the disk: people hear of it once, and once more before its last
//! day, also after a restart.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use supervisor::Mutex;

use super::pending::Seen;
use crate::home::Home;

/// File with the records.
const FILE: &str = "reminders.json";

/// File of earlier releases: the items that the webhook has accepted.
const EARLIER_FILE: &str = "told.json";

/// Most items of a service that are remembered. The others follow when these are answered.
const MAX_RECORDS: usize = 1000;

/// Name of the webhook among the receivers. The others are addresses.
pub(super) const WEBHOOK: &str = "webhook";

/// What the agent knows of an item that awaits the member.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct ItemRecord {
    /// Time at which it was first seen, for items without a date.
    seen: i64,
    /// Number of messages about it, by receiver.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    told: BTreeMap<String, u8>,
}

/// The records of the present items, by their keys.
#[derive(Debug, Default)]
pub(super) struct ItemRecords(Mutex<Option<BTreeMap<String, ItemRecord>>>);

impl ItemRecords {
    /// Returns the time at which an item was first seen.
    pub(super) fn seen(&self, key: &str) -> Option<i64> {
        let records = self.0.lock();
        Some(records.as_ref()?.get(key)?.seen)
    }

    /// Returns the number of messages to a receiver about an item; `None` for one that does not wait any more.
    pub(super) fn times(&self, key: &str, receiver: &str) -> Option<u8> {
        let records = self.0.lock();
        let record = records.as_ref()?.get(key)?;
        Some(record.told.get(receiver).copied().unwrap_or_default())
    }

    /// Remembers new items, and forgets those that do not wait any more.
    pub(super) fn note(&self, home: &Home, seen: &Seen, now: i64) {
        let mut records = self.0.lock();
        let is_first = records.is_none();
        let mut known = records.take().unwrap_or_else(|| stored(home, now));
        let record = |item| {
            let key = seen.key(item);
            let new = ItemRecord {
                seen: now,
                ..ItemRecord::default()
            };
            let record = known.remove(&key).unwrap_or(new);
            (key, record)
        };
        let next: BTreeMap<String, ItemRecord> = seen.items.iter().take(MAX_RECORDS).map(record).collect();
        // What is left does not wait any more.
        if is_first || !known.is_empty() || next.values().any(|record| record.seen == now) {
            keep(home, &next);
        }
        *records = Some(next);
    }

    /// Remembers how many messages about items a receiver has accepted.
    pub(super) fn remember(&self, home: &Home, receiver: &str, told: impl Iterator<Item = (String, u8)>) {
        let mut records = self.0.lock();
        let Some(records) = records.as_mut() else { return };
        for (key, times) in told {
            // It can have been answered in the meantime.
            if let Some(record) = records.get_mut(&key) {
                record.told.insert(receiver.to_owned(), times);
            }
        }
        keep(home, records);
    }
}

/// Reads what was said before this agent began.
fn stored(home: &Home, now: i64) -> BTreeMap<String, ItemRecord> {
    match home.read(FILE) {
        Ok(Some(records)) => return records,
        Ok(None) => {}
        Err(why) => tracing::warn!(%why, "failed to read the reminder history; reminders may be sent again"),
    }
    let told: BTreeSet<String> = home.read(EARLIER_FILE).ok().flatten().unwrap_or_default();
    let record = ItemRecord {
        seen: now,
        told: BTreeMap::from([(WEBHOOK.to_owned(), 1)]),
    };
    told.into_iter().map(|key| (key, record.clone())).collect()
}

fn keep(home: &Home, records: &BTreeMap<String, ItemRecord>) {
    if let Err(why) = home.write(FILE, records) {
        tracing::warn!(%why, "failed to save the reminder history; reminders may be sent again after a restart");
    }
}
