//! Addresses of the pages about what people are told of, for messages and for the pages themselves.

use client::{InboxItem, InboxKind, News, NewsKind};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// Characters that are escaped in a path; points too, which lead out of it.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');

/// Returns the path of the page on which an item of the inbox is answered.
#[must_use]
pub fn item_page(item: &InboxItem) -> String {
    let id = escape(&item.id);
    let contract = escape(item.contract.as_deref().unwrap_or_default());
    match item.kind {
        InboxKind::Membership | InboxKind::Invitation | InboxKind::Recovery | InboxKind::Date => "/ui/start".into(),
        InboxKind::Rollback => "/ui/rollback".into(),
        InboxKind::Resume => "/ui/restart".into(),
        InboxKind::Certificate | InboxKind::SpareKey | InboxKind::Rehearsal => "/ui/members".into(),
        InboxKind::ServiceCertificate | InboxKind::CaBundle | InboxKind::TokenIssuer | InboxKind::Rules => {
            "/ui/service".into()
        }
        InboxKind::Budget | InboxKind::Limit => format!("/ui/contracts/{contract}#terms"),
        InboxKind::Software | InboxKind::Withdrawal => format!("/ui/contracts/{contract}#software"),
        InboxKind::UserDocument => format!("/ui/user-documents/{id}"),
        InboxKind::Review | InboxKind::Result => format!("/ui/contracts/{contract}/results/{id}"),
        _ => format!("/ui/proposals/{id}"),
    }
}

/// Returns the path of the page that has more about news.
#[must_use]
pub fn news_page(news: &News) -> String {
    let contract = escape(news.contract.as_deref().unwrap_or_default());
    match (news.kind, &news.document, &news.proposal) {
        (NewsKind::Decision, _, Some(proposal)) => format!("/ui/proposals/{}", escape(proposal)),
        (NewsKind::Document, Some(document), _) => format!("/ui/documents/{}", escape(document)),
        (NewsKind::Comment, ..) => format!("/ui/contracts/{contract}#comments"),
        _ => format!("/ui/contracts/{contract}"),
    }
}

fn escape(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}
