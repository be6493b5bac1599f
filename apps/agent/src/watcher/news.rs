//! Tracks which news each recipient has been sent. A recipient is notified of each event once, even across restarts,
//! and never of events from before the recipient was added.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::pending::{InboxSnapshot, Report};
use crate::home::Home;

const HISTORY_FILE: &str = "news.json";

/// Seconds after a notification about a draft during which further news about the same draft is held back, because
/// authors save often.
const QUIET_PERIOD_SECS: i64 = 3600;

/// How long sent notifications are remembered, in seconds. This exceeds the lifetime of a news item.
const RETENTION_SECS: i64 = 60 * 86_400;

/// The news history of all recipients, keyed by service, member and recipient.
type Records = BTreeMap<String, RecipientHistory>;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct RecipientHistory {
    /// Sequence number of the last transaction before this recipient was added. Only later news is sent.
    from: u64,
    /// For each subject, such as a draft or proposal, the last event that this recipient was notified of.
    #[serde(default)]
    events: BTreeMap<String, Event>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Event {
    event: String,
    /// Time at which the notification was sent, in seconds since the Unix epoch.
    at: i64,
}

/// The news history of all recipients, cached in memory and persisted to disk.
#[derive(Debug, Default)]
pub(super) struct NewsHistory(Mutex<Option<Records>>);

impl NewsHistory {
    /// Starts a history for each new recipient, and drops the history of removed recipients.
    pub(super) fn sync_recipients<'a>(
        &self,
        home: &Home,
        seen: &InboxSnapshot,
        receivers: impl Iterator<Item = &'a str>,
    ) {
        let mut records = self.0.lock();
        let mut known = records.clone().unwrap_or_else(|| load_history(home));
        let next: Records = receivers
            .map(|receiver| {
                let key = key(seen, receiver);
                let heard = known
                    .remove(&key)
                    .unwrap_or_else(|| RecipientHistory { from: seen.from, ..RecipientHistory::default() });
                (key, heard)
            })
            .collect();
        if records.as_ref() != Some(&next) {
            save_history(home, &next);
        }
        *records = Some(next);
    }

    /// Returns the reports that are due to be sent to a recipient.
    pub(super) fn due<'a>(&self, seen: &'a InboxSnapshot, receiver: &str, now: i64) -> Vec<&'a Report> {
        let records = self.0.lock();
        let Some(heard) = records.as_ref().and_then(|records| records.get(&key(seen, receiver))) else {
            return Vec::new();
        };
        let is_due = |report: &&Report| {
            let transaction = report.transaction();
            let is_new = transaction.is_none_or(|transaction| transaction.seqno > heard.from);
            is_new
                && heard.events.get(&report.subject()).is_none_or(|last| {
                    let is_quiet = report.is_draft_activity() && (0..QUIET_PERIOD_SECS).contains(&(now - last.at));
                    last.event != report.event() && !is_quiet
                })
        };
        seen.reports.iter().filter(is_due).collect()
    }

    /// Records that a recipient accepted a message containing these reports.
    pub(super) fn remember<'a>(
        &self,
        home: &Home,
        seen: &InboxSnapshot,
        receiver: &str,
        reports: impl Iterator<Item = &'a Report>,
        now: i64,
    ) {
        let events = reports.map(|report| {
            let event = Event { event: report.event().to_owned(), at: now };
            (report.subject(), event)
        });
        let events: Vec<(String, Event)> = events.collect();
        let mut records = self.0.lock();
        let Some(records) = records.as_mut().filter(|_| !events.is_empty()) else {
            return;
        };
        let heard = records.entry(key(seen, receiver)).or_default();
        heard.events.retain(|_, event| now - event.at < RETENTION_SECS);
        heard.events.extend(events);
        save_history(home, records);
    }
}

fn key(seen: &InboxSnapshot, receiver: &str) -> String {
    json!([seen.url, seen.me, receiver]).to_string()
}

fn load_history(home: &Home) -> Records {
    match home.read(HISTORY_FILE) {
        Ok(records) => records.unwrap_or_default(),
        Err(why) => {
            tracing::warn!(%why, "failed to read the notification history; some updates may be missed");
            Records::new()
        }
    }
}

fn save_history(home: &Home, records: &Records) {
    if let Err(why) = home.write(HISTORY_FILE, records) {
        tracing::warn!(%why, "failed to save the notification history; updates may be sent again after a restart");
    }
}
