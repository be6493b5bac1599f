//! The notification history of each pending item, cached in memory and persisted to disk. It ensures that recipients
//! get one notification and one reminder before the deadline, even across restarts.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::pending::InboxSnapshot;
use crate::home::Home;

const FILE: &str = "reminders.json";

/// File written by previous cgs versions, which lists the items that the webhook accepted.
const LEGACY_FILE: &str = "told.json";

/// Maximum number of pending items per service whose notifications are tracked. Further items are picked up as the
/// tracked items are resolved.
const MAX_RECORDS: usize = 1000;

/// Recipient name of the webhook. All other recipients are identified by email address.
pub(super) const WEBHOOK: &str = "webhook";

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct ItemRecord {
    /// Time at which the agent first saw the item. Used for items that have no date of their own.
    seen: i64,
    /// Number of messages sent about the item, keyed by recipient.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    told: BTreeMap<String, u8>,
}

/// The notification history of all pending items, keyed by item key.
#[derive(Debug, Default)]
pub(super) struct ItemRecords(Mutex<Option<BTreeMap<String, ItemRecord>>>);

impl ItemRecords {
    /// Returns the time at which the agent first saw an item.
    pub(super) fn seen(&self, key: &str) -> Option<i64> {
        let records = self.0.lock();
        Some(records.as_ref()?.get(key)?.seen)
    }

    /// Returns how many messages about an item a recipient has been sent, or `None` if the item is no longer pending.
    pub(super) fn message_count(&self, key: &str, receiver: &str) -> Option<u8> {
        let records = self.0.lock();
        let record = records.as_ref()?.get(key)?;
        Some(record.told.get(receiver).copied().unwrap_or_default())
    }

    /// Records new items, and drops those that are no longer pending.
    pub(super) fn sync_items(&self, home: &Home, seen: &InboxSnapshot, now: i64) {
        let mut records = self.0.lock();
        let is_first = records.is_none();
        let mut known = records.take().unwrap_or_else(|| load_records(home, now));
        let record = |item| {
            let key = seen.key(item);
            let new = ItemRecord { seen: now, ..ItemRecord::default() };
            let record = known.remove(&key).unwrap_or(new);
            (key, record)
        };
        let next: BTreeMap<String, ItemRecord> = seen.items.iter().take(MAX_RECORDS).map(record).collect();
        // Any records left in `known` belong to items that are no longer pending.
        if is_first || !known.is_empty() || next.values().any(|record| record.seen == now) {
            save_records(home, &next);
        }
        *records = Some(next);
    }

    /// Records how many messages about each item a recipient has accepted.
    pub(super) fn remember(&self, home: &Home, receiver: &str, told: impl Iterator<Item = (String, u8)>) {
        let mut records = self.0.lock();
        let Some(records) = records.as_mut() else { return };
        for (key, times) in told {
            // The item may have been resolved while the message was being sent.
            if let Some(record) = records.get_mut(&key) {
                record.told.insert(receiver.to_owned(), times);
            }
        }
        save_records(home, records);
    }
}

/// Loads the notification history from disk, falling back to the legacy file.
fn load_records(home: &Home, now: i64) -> BTreeMap<String, ItemRecord> {
    match home.read(FILE) {
        Ok(Some(records)) => return records,
        Ok(None) => {}
        Err(why) => tracing::warn!(%why, "failed to read the reminder history; reminders may be sent again"),
    }
    let told: BTreeSet<String> = home.read(LEGACY_FILE).ok().flatten().unwrap_or_default();
    let record = ItemRecord { seen: now, told: BTreeMap::from([(WEBHOOK.to_owned(), 1)]) };
    told.into_iter().map(|key| (key, record.clone())).collect()
}

fn save_records(home: &Home, records: &BTreeMap<String, ItemRecord>) {
    if let Err(why) = home.write(FILE, records) {
        tracing::warn!(%why, "failed to save the reminder history; reminders may be sent again after a restart");
    }
}
