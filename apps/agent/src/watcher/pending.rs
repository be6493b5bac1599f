//! What the people of a member are told of: the items of its inbox, signatures that wait for a second person of its company, and news.

use std::{fmt::Debug, sync::Arc};

use client::{InboxItem, InboxKind, News, NewsKind, Service, TxId};
use serde::Serialize;
use serde_json::{Value, json};

/// Kind of a [`HeldSignature`], beside the kinds of items.
const SECOND_SIGNATURE: &str = "secondSignature";

/// A signature that waits for a second person.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct HeldSignature {
    /// Identifies it among those of the company.
    pub id: String,
    /// What is to be signed, in a few words. It can contain text of other members.
    pub summary: String,
    /// Name of the person who has asked.
    pub by_name: String,
    /// Time at which that was, in seconds since 1970.
    pub since: i64,
    /// Time at which it ends without an answer, in seconds since 1970.
    pub until: i64,
    /// Address of the page on which it is confirmed.
    pub page: String,
}

/// A signature that no second person has confirmed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct EndedSignature {
    /// Identifies it among those of the company.
    pub id: String,
    /// What was to be signed, in a few words. It can contain text of other members.
    pub summary: String,
    /// Name of the person who has asked.
    pub asked_by_name: String,
    /// Name of the colleague who has declined; `None` if it has ended without an answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub declined_by_name: Option<String>,
    /// Time at which it has ended, in seconds since 1970.
    pub at: i64,
    /// Address of the page that says what has become of it.
    pub page: String,
}

/// The signatures of a member that wait for a second person. A program that serves the pages to a company knows them.
pub trait HeldSignatures: Debug + Send + Sync {
    /// Returns those that can still be confirmed.
    fn all(&self) -> Vec<HeldSignature>;

    /// Returns those that were declined or have ended without an answer, until the person who has asked has read that.
    fn ended(&self) -> Vec<EndedSignature>;
}

/// Something that people are told of.
#[derive(Debug, Clone)]
pub(super) enum Awaited {
    /// An item of the inbox.
    Item(InboxItem),
    /// A signature that a second person has to confirm.
    Signature(HeldSignature),
}

impl Awaited {
    /// Returns the name under which it is remembered.
    pub(super) fn key(&self, url: &str, me: Option<&str>) -> String {
        match self {
            Self::Item(item) => key(url, me, item),
            Self::Signature(one) => json!([url, me, SECOND_SIGNATURE, null, one.id]).to_string(),
        }
    }

    /// Returns the time since which it waits, if that is known.
    pub(super) fn since(&self) -> Option<i64> {
        match self {
            Self::Item(item) => item.since,
            Self::Signature(one) => Some(one.since),
        }
    }

    /// Returns the time after which nobody can answer, if that is known.
    pub(super) fn until(&self) -> Option<i64> {
        match self {
            Self::Item(_) => None,
            Self::Signature(one) => Some(one.until),
        }
    }

    /// Returns the id of an open proposal.
    pub(super) fn proposal(&self) -> Option<&str> {
        match self {
            Self::Item(item) if item.kind == InboxKind::Proposal => Some(&item.id),
            _ => None,
        }
    }

    /// Returns its description for a webhook.
    pub(super) fn describe(&self) -> Value {
        let (mut described, name, value) = match self {
            Self::Item(item) => (json!(item), "command", format!("cgs {}", item.command())),
            Self::Signature(one) => (json!(one), "kind", SECOND_SIGNATURE.to_owned()),
        };
        if let Some(members) = described.as_object_mut() {
            members.insert(name.into(), value.into());
        }
        described
    }
}

/// Returns the name under which an item is remembered.
pub(super) fn key(url: &str, me: Option<&str>, item: &InboxItem) -> String {
    // Each release of a product line is another item.
    let id = if item.kind == InboxKind::Software {
        &item.summary
    } else {
        &item.id
    };
    json!([url, me, item.kind, item.contract, id]).to_string()
}

/// Something that people hear of once, and that awaits no answer.
#[derive(Debug, Clone)]
pub(super) enum Report {
    /// News of the service.
    News(News),
    /// A signature of the company that no second person has confirmed.
    Ended(EndedSignature),
}

impl Report {
    /// Returns the subject, which later reports can have too.
    pub(super) fn subject(&self) -> String {
        match self {
            Self::News(news) => news.subject(),
            Self::Ended(one) => json!(["endedSignature", one.id]).to_string(),
        }
    }

    /// Returns the event, of which nobody hears twice.
    pub(super) fn event(&self) -> &str {
        match self {
            Self::News(news) => &news.event,
            Self::Ended(one) => &one.id,
        }
    }

    /// Returns what identifies it among all reports.
    pub(super) fn id(&self) -> Value {
        json!([self.subject(), self.event()])
    }

    /// Returns the id of a decided proposal.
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

    /// Returns whether more of the same follows soon.
    pub(super) fn is_of_draft(&self) -> bool {
        let of_drafts = [NewsKind::Draft, NewsKind::Document, NewsKind::Comment];
        matches!(self, Self::News(news) if of_drafts.contains(&news.kind))
    }

    /// Returns its description for a webhook.
    pub(super) fn describe(&self) -> Value {
        match self {
            Self::News(news) => json!(news),
            Self::Ended(one) => {
                let mut described = json!(one);
                if let Some(members) = described.as_object_mut() {
                    members.insert("kind".into(), "endedSignature".into());
                }
                described
            }
        }
    }
}

/// The inbox of a member at one time, and what else people hear of.
#[derive(Debug)]
pub(super) struct Seen {
    pub(super) url: String,
    pub(super) me: Option<String>,
    pub(super) service: Arc<Service>,
    pub(super) items: Vec<Awaited>,
    /// Number of the last transaction that was known before the reports were made.
    pub(super) from: u64,
    pub(super) reports: Vec<Report>,
}

impl Seen {
    /// Returns the name under which an item is remembered.
    pub(super) fn key(&self, item: &Awaited) -> String {
        item.key(&self.url, self.me.as_deref())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_release_of_software_is_an_item_of_its_own() {
        let release = |version: u32| {
            let summary = format!("version {version} of vantage");
            let item = json!({"kind": "software", "id": "vantage", "contract": "trial", "summary": summary});
            Awaited::Item(serde_json::from_value(item).unwrap()).key("https://service.example", None)
        };
        assert_eq!(release(5), release(5));
        assert_ne!(release(5), release(6));
    }
}
