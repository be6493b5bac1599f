//! Tracks which news each recipient has been sent. A recipient is notified of each event once, even across restarts,
//! and never of events from before the recipient was added.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::json;
use supervisor::Mutex;

use super::pending::{Report, Seen};
use crate::home::Home;

/// File that stores the news history of each recipient.
const RECORDS: &str = "news.json";

/// Quiet period after a notification about a draft, in seconds. Authors save often, so further news about the same
/// draft is held back during this time.
const QUIET: i64 = 3600;

/// How long sent notifications are remembered, in seconds. This exceeds the lifetime of a news item.
const KEPT: i64 = 60 * 86_400;

/// The news history of all recipients, keyed by service, member and recipient.
type Records = BTreeMap<String, Heard>;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Heard {
    /// Sequence number of the last transaction before this recipient was added. Only later news is sent.
    from: u64,
    /// The last event sent to this recipient, keyed by subject.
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
pub(super) struct Hearings(Mutex<Option<Records>>);

impl Hearings {
    /// Starts a history for each new recipient, and drops the history of removed recipients.
    pub(super) fn note<'a>(&self, home: &Home, seen: &Seen, receivers: impl Iterator<Item = &'a str>) {
        let mut records = self.0.lock();
        let mut known = records.clone().unwrap_or_else(|| stored(home));
        let next: Records = receivers
            .map(|receiver| {
                let key = key(seen, receiver);
                let heard = known.remove(&key).unwrap_or_else(|| Heard {
                    from: seen.from,
                    ..Heard::default()
                });
                (key, heard)
            })
            .collect();
        if records.as_ref() != Some(&next) {
            keep(home, &next);
        }
        *records = Some(next);
    }

    /// Returns the reports that are due to be sent to a recipient.
    pub(super) fn due<'a>(&self, seen: &'a Seen, receiver: &str, now: i64) -> Vec<&'a Report> {
        let records = self.0.lock();
        let Some(heard) = records.as_ref().and_then(|records| records.get(&key(seen, receiver))) else {
            return Vec::new();
        };
        let is_due = |report: &&Report| {
            let transaction = report.transaction();
            let is_new = transaction.is_none_or(|transaction| transaction.seqno > heard.from);
            is_new
                && heard.events.get(&report.subject()).is_none_or(|last| {
                    let is_quiet = report.is_of_draft() && (0..QUIET).contains(&(now - last.at));
                    last.event != report.event() && !is_quiet
                })
        };
        seen.reports.iter().filter(is_due).collect()
    }

    /// Records that a recipient accepted a message containing these reports.
    pub(super) fn remember<'a>(
        &self,
        home: &Home,
        seen: &Seen,
        receiver: &str,
        reports: impl Iterator<Item = &'a Report>,
        now: i64,
    ) {
        let events = reports.map(|report| {
            let event = Event {
                event: report.event().to_owned(),
                at: now,
            };
            (report.subject(), event)
        });
        let events: Vec<(String, Event)> = events.collect();
        let mut records = self.0.lock();
        let Some(records) = records.as_mut().filter(|_| !events.is_empty()) else {
            return;
        };
        let heard = records.entry(key(seen, receiver)).or_default();
        heard.events.retain(|_, event| now - event.at < KEPT);
        heard.events.extend(events);
        keep(home, records);
    }
}

fn key(seen: &Seen, receiver: &str) -> String {
    json!([seen.url, seen.me, receiver]).to_string()
}

fn stored(home: &Home) -> Records {
    match home.read(RECORDS) {
        Ok(records) => records.unwrap_or_default(),
        Err(why) => {
            tracing::warn!(%why, "failed to read the notification history; some updates may be missed");
            Records::new()
        }
    }
}

fn keep(home: &Home, records: &Records) {
    if let Err(why) = home.write(RECORDS, records) {
        tracing::warn!(%why, "failed to save the notification history; updates may be sent again after a restart");
    }
}
