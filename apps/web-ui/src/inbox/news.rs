//! News items in the inbox. They are informational, need no signature, and disappear once the viewer has seen them.

use askama::{Template, filters::Safe};
use client::{DraftId, Names, News, NewsKind, Service, TxId};
use futures_util::future::join_all;
use serde_json::Value;

use crate::{
    context::PartContext,
    queries,
    read_marks::shown,
    text::{escape, last_day_plain, name, phrase},
};

const MAX_ROWS: usize = 10;

/// How long a decision remains in the news list.
const DECISION_SECONDS: i64 = 7 * 24 * 3600;

#[derive(Template)]
#[template(path = "news.html")]
struct NewsSection {
    rows: Vec<NewsRow>,
    /// Number of news items omitted from the list.
    more: usize,
}

/// A news item with a link to its page.
struct NewsRow {
    address: String,
    text: Safe<String>,
    time: Option<i64>,
}

/// Renders the news list, or an empty string if there is no news.
pub(super) async fn section(context: &PartContext) -> Safe<String> {
    let mut news = context.site.agent.news().await;
    news.retain(|item| !is_read(context, item));
    let mut rows = approval_rows(context).await;
    let more = (rows.len() + news.len()).saturating_sub(MAX_ROWS);
    rows.truncate(MAX_ROWS);
    news.truncate(MAX_ROWS - rows.len());
    let others = news.iter().map(|item| row(item, context.service(), &context.names));
    rows.extend(join_all(others.collect::<Vec<_>>()).await);
    let section = NewsSection { rows, more };
    // Rendering this template cannot fail.
    Safe(section.render().unwrap_or_default())
}

/// Returns a row for each analysis of the viewer that the other approvers have recently accepted.
async fn approval_rows(context: &PartContext) -> Vec<NewsRow> {
    let Some(me) = context.session.member_id() else {
        return Vec::new();
    };
    let approvals = queries::approval_news(context, me, client::now() - DECISION_SECONDS).await;
    let rows = approvals.into_iter().map(|approval| NewsRow {
        address: approval.address,
        text: Safe(format!("Approved: your analysis {}. Run a query", approval.title.html().0)),
        time: approval.time,
    });
    rows.collect()
}

/// Returns whether the viewer has seen the page that a news item is about. A contract's upcoming expiry remains news
/// until the contract expires.
fn is_read(context: &PartContext, news: &News) -> bool {
    let contract = news.contract.as_deref().unwrap_or_default();
    let has_shown = |draft: DraftId<'_>| context.read_state(draft).has_shown(&news.event);
    match (news.kind, &news.document) {
        (NewsKind::Draft, _) => has_shown(DraftId::Contract(contract)),
        (NewsKind::Document, Some(id)) => has_shown(DraftId::MemberDocument { contract, id }),
        (NewsKind::Comment, _) => {
            let last = shown::last::<String>(context, &format!("comments/{contract}"));
            last.and_then(|last| last.parse::<TxId>().ok()) >= news.transaction()
        }
        (NewsKind::Accepted, _) => shown::last::<Value>(context, &format!("in-force/{contract}")).is_some(),
        (NewsKind::Decision, _) => news.time.is_some_and(|time| time < client::now() - DECISION_SECONDS),
        _ => false,
    }
}

async fn row(news: &News, service: &Service, names: &Names) -> NewsRow {
    let contract = name(news.contract.as_deref().unwrap_or_default());
    let by = news.by.as_deref().map_or("Someone".into(), |by| name(names.of(by)));
    let text = match news.kind {
        NewsKind::Draft => format!("{by} saved a new version of the draft {contract}"),
        NewsKind::Document => {
            let document = name(news.document.as_deref().unwrap_or_default());
            format!("{by} added the document {document} to {contract}")
        }
        NewsKind::Comment => format!("{by} commented on {contract}"),
        NewsKind::Ending => {
            let day = news.ends.map(last_day_plain).unwrap_or_default();
            format!("{contract} expires on {day}")
        }
        NewsKind::Accepted => format!("{contract} has been agreed. View the signed copy"),
        _ => describe_decision(news, service, names).await,
    };
    NewsRow { address: agent::news_page(news), text: Safe(text), time: news.time }
}

/// Describes the outcome of one of the member's proposals.
async fn describe_decision(news: &News, service: &Service, names: &Names) -> String {
    let state = news.state.map_or_else(|| "Decided".to_owned(), |state| state.to_string());
    let actions = match &news.proposal {
        Some(proposal) => service.proposal_actions(proposal).await.ok(),
        None => None,
    };
    let request = match actions {
        Some(actions) => phrase(&tasks::request(&actions, names)).0,
        None => escape(news.summary.as_deref().unwrap_or_default()),
    };
    format!("{state}: your proposal to {request}")
}
