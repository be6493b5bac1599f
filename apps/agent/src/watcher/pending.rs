//! The subjects of notifications to a member's staff: inbox items, signatures awaiting dual approval, and news.

use std::{fmt::Debug, sync::Arc};

use client::{InboxItem, InboxKind, News, NewsKind, Service, TxId};
use serde::Serialize;
use serde_json::{Value, json};

use crate::json::with_field;

/// The `kind` value of a [`HeldSignature`] in notifications, alongside the inbox item kinds.
const SECOND_SIGNATURE: &str = "secondSignature";

/// A signature that is waiting for a second user's approval (dual approval).
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct HeldSignature {
    /// ID of the approval request, unique within the organisation.
    pub id: String,
    /// Short description of what is to be signed. It may contain text written by other members.
    pub summary: String,
    /// Name of the user who requested the signature.
    pub by_name: String,
    /// Time of the request, in seconds since the Unix epoch.
    pub since: i64,
    /// Time at which the request expires if unanswered, in seconds since the Unix epoch.
    pub until: i64,
    /// URL of the page on which the signature can be approved.
    pub page: String,
}

/// A dual approval request that was declined or expired.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct EndedSignature {
    /// ID of the approval request, unique within the organisation.
    pub id: String,
    /// Short description of what was to be signed. It may contain text written by other members.
    pub summary: String,
    /// Name of the user who requested the signature.
    pub asked_by_name: String,
    /// Name of the user who declined, or `None` if the request expired.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub declined_by_name: Option<String>,
    /// Time at which the request was declined or expired, in seconds since the Unix epoch.
    pub at: i64,
    /// URL of the page that shows the outcome.
    pub page: String,
}

/// Source of a member's dual approval requests. A program that serves the web UI to a team implements this trait.
pub trait HeldSignatures: Debug + Send + Sync {
    /// Returns the requests that can still be approved.
    fn all(&self) -> Vec<HeldSignature>;

    /// Returns the requests that were declined or expired, until the requester has seen the outcome.
    fn ended(&self) -> Vec<EndedSignature>;
}

/// Something that awaits a response, and that recipients are notified about.
#[derive(Debug, Clone)]
pub(super) enum PendingItem {
    Item(InboxItem),
    /// A signature that a second user must approve.
    Signature(HeldSignature),
}

impl PendingItem {
    /// Returns the key under which this item is stored in the notification history.
    pub(super) fn key(&self, url: &str, me: Option<&str>) -> String {
        match self {
            Self::Item(item) => key(url, me, item),
            Self::Signature(one) => json!([url, me, SECOND_SIGNATURE, null, one.id]).to_string(),
        }
    }

    /// Returns the time at which this item started waiting, if known.
    pub(super) fn since(&self) -> Option<i64> {
        match self {
            Self::Item(item) => item.since,
            Self::Signature(one) => Some(one.since),
        }
    }

    /// Returns the time after which a response is no longer possible, if known.
    pub(super) fn until(&self) -> Option<i64> {
        match self {
            Self::Item(_) => None,
            Self::Signature(one) => Some(one.until),
        }
    }

    /// Returns the proposal ID, if this item is an open proposal.
    pub(super) fn proposal(&self) -> Option<&str> {
        match self {
            Self::Item(item) if item.kind == InboxKind::Proposal => Some(&item.id),
            _ => None,
        }
    }

    /// Serialises this item for a webhook payload.
    pub(super) fn describe(&self) -> Value {
        match self {
            Self::Item(item) => with_field(json!(item), "command", format!("cgs {}", item.command())),
            Self::Signature(one) => with_field(json!(one), "kind", SECOND_SIGNATURE),
        }
    }
}

/// Returns the key under which an inbox item is stored in the notification history.
pub(super) fn key(url: &str, me: Option<&str>, item: &InboxItem) -> String {
    // Identify these items by their summary instead of their ID, so that each version in a product line, and each
    // deleted secret, counts as a separate inbox item.
    let id = if matches!(item.kind, InboxKind::Software | InboxKind::Withdrawal | InboxKind::Blocked) {
        &item.summary
    } else {
        &item.id
    };
    json!([url, me, item.kind, item.contract, id]).to_string()
}

/// A one-off notification that needs no response.
#[derive(Debug, Clone)]
pub(super) enum Report {
    /// News from the service.
    News(News),
    /// One of the organisation's dual approval requests was declined or expired.
    Ended(EndedSignature),
}

impl Report {
    /// Returns a key for the thing that this report is about, such as a draft or a dual approval request. Later reports
    /// about the same thing have the same key.
    pub(super) fn subject(&self) -> String {
        match self {
            Self::News(news) => news.subject(),
            Self::Ended(one) => json!(["endedSignature", one.id]).to_string(),
        }
    }

    /// Returns the event identifier, which ensures that no recipient is notified of an event twice.
    pub(super) fn event(&self) -> &str {
        match self {
            Self::News(news) => &news.event,
            Self::Ended(one) => &one.id,
        }
    }

    /// Returns a value that uniquely identifies this report.
    pub(super) fn id(&self) -> Value {
        json!([self.subject(), self.event()])
    }

    /// Returns the proposal ID, if this report is about a decided proposal.
    pub(super) fn proposal(&self) -> Option<&str> {
        match self {
            Self::News(news) => news.proposal.as_deref(),
            Self::Ended(_) => None,
        }
    }

    pub(super) fn transaction(&self) -> Option<TxId> {
        match self {
            Self::News(news) => news.transaction(),
            Self::Ended(_) => None,
        }
    }

    /// Returns `true` for news about a draft, document or comment, where similar news tends to follow soon.
    pub(super) fn is_draft_activity(&self) -> bool {
        let of_drafts = [NewsKind::Draft, NewsKind::Document, NewsKind::Comment];
        matches!(self, Self::News(news) if of_drafts.contains(&news.kind))
    }

    /// Serialises this report for a webhook payload.
    pub(super) fn describe(&self) -> Value {
        match self {
            Self::News(news) => json!(news),
            Self::Ended(one) => with_field(json!(one), "kind", "endedSignature"),
        }
    }
}

/// A member's inbox and the notifications that need no response, as read during one periodic check of the service.
#[derive(Debug)]
pub(super) struct InboxSnapshot {
    pub(super) url: String,
    pub(super) me: Option<String>,
    pub(super) service: Arc<Service>,
    pub(super) items: Vec<PendingItem>,
    /// Sequence number of the last transaction known before the reports were collected.
    pub(super) from: u64,
    pub(super) reports: Vec<Report>,
}

impl InboxSnapshot {
    /// Returns the key under which an item is stored in the notification history.
    pub(super) fn key(&self, item: &PendingItem) -> String {
        item.key(&self.url, self.me.as_deref())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_software_version_is_separate_item() {
        let release = |version: u32| {
            let summary = format!("version {version} of vantage");
            let item = json!({"kind": "software", "id": "vantage", "contract": "trial", "summary": summary});
            PendingItem::Item(serde_json::from_value(item).unwrap()).key("https://service.example", None)
        };
        assert_eq!(release(5), release(5));
        assert_ne!(release(5), release(6));
    }
}
