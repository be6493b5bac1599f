//! Web UI paths for inbox items and news, used both in notifications and in the web UI itself.

use client::{InboxItem, InboxKind, News, NewsKind};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// Characters that are percent-encoded in a URL path segment. Dots are included, because `..` would escape the path.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');

/// Returns the path of the page on which the member can respond to an inbox item.
pub fn item_page(item: &InboxItem) -> String {
    let id = escape(&item.id);
    let contract = escape(item.contract.as_deref().unwrap_or_default());
    match item.kind {
        InboxKind::Membership | InboxKind::Invitation | InboxKind::Recovery | InboxKind::Date => "/ui/start".into(),
        InboxKind::Rollback => "/ui/rollback".into(),
        InboxKind::Resume => "/ui/restart".into(),
        InboxKind::Certificate | InboxKind::SpareKey | InboxKind::Rehearsal => "/ui/members".into(),
        InboxKind::ServiceCertificate
        | InboxKind::CaBundle
        | InboxKind::TokenIssuer
        | InboxKind::Rules
        | InboxKind::MissingKey => "/ui/service".into(),
        InboxKind::Budget | InboxKind::Limit => format!("/ui/contracts/{contract}#terms"),
        InboxKind::Software | InboxKind::Withdrawal => format!("/ui/contracts/{contract}#software"),
        InboxKind::ExposedDeposit
        | InboxKind::WithheldDeposit
        | InboxKind::StaleKey
        | InboxKind::TokenKeys
        | InboxKind::RecoveryKey
        | InboxKind::SpareKeyInProfile
        | InboxKind::Upgrade
        | InboxKind::Custody => "/ui/risks".into(),
        InboxKind::Pause => format!("/ui/contracts/{contract}/data"),
        InboxKind::Blocked if item.is_data_removal() => format!("/ui/contracts/{contract}/data"),
        InboxKind::Blocked => format!("/ui/contracts/{contract}"),
        InboxKind::UserDocument | InboxKind::JobRejection => format!("/ui/user-documents/{id}"),
        InboxKind::Review | InboxKind::Result | InboxKind::ResultRejection => {
            format!("/ui/contracts/{contract}/results/{id}")
        }
        _ => format!("/ui/proposals/{id}"),
    }
}

/// Returns the path of the page with details about a news item.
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
