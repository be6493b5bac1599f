//! The full list of items awaiting the member, searchable by party and text, and sortable by response deadline or
//! contract expiry.

use askama::Template;
use axum::extract::Query;
use client::{InboxItem, InboxKind};
use futures_util::future::join_all;
use protocol::terms::Terms;
use serde::Deserialize;

use super::waiting_row;
use crate::{
    context::{PageContext, keep_actionable},
    error_page::Result,
    page::{PageLayout, Section, page as respond},
    queries,
    rich_text::RichText,
    search::{Search, SearchResults},
    text::phrase,
};

const PER_PAGE: usize = 100;

#[derive(Debug, Default, Deserialize)]
pub(super) struct SortQuery {
    /// `end` sorts by earliest contract expiry, and `answer` by earliest response deadline. Any other value puts the
    /// newest request first.
    #[serde(default)]
    by: String,
}

/// The sort options, as `(value, label)`.
const SORT_ORDERS: [(&str, &str); 3] =
    [("", "newest request"), ("answer", "earliest response deadline"), ("end", "earliest contract end date")];

/// An inbox row with the data used to search and sort it.
struct SearchableItem {
    row: super::InboxRow,
    /// When the contract that the item concerns expires.
    ends: Option<i64>,
    /// The text against which searches are matched.
    words: String,
}

#[derive(Template)]
#[template(path = "waiting.html")]
struct InboxWaitingPage {
    frame: PageLayout,
    search: Search,
    by: String,
    rows: Vec<SearchableItem>,
    found: usize,
    total: usize,
    pages: usize,
}

pub(super) async fn page(
    visit: PageContext,
    Query(mut search): Query<Search>,
    Query(SortQuery { by }): Query<SortQuery>,
) -> Result {
    let all = keep_actionable(visit.service().inbox().await?).items;
    let every: Vec<&InboxItem> = all.iter().collect();
    let sentences = queries::sentences(visit.service(), &every).await;
    let items = all.iter().zip(sentences);
    let items = items.map(|(item, sentence)| SearchableItem::load(item, sentence, &visit));
    let items = join_all(items.collect::<Vec<_>>()).await;
    let mut matching = search.matching(items.into_iter(), |item| &item.words);
    match by.as_str() {
        "answer" => matching.sort_by_key(|item| item.row.answer_by.unwrap_or(i64::MAX)),
        "end" => matching.sort_by_key(|item| item.ends.unwrap_or(i64::MAX)),
        _ => {}
    }
    let SearchResults { items, found, pages } = search.paginate_with_size(matching, PER_PAGE);
    Ok(respond(&InboxWaitingPage {
        frame: visit.frame(Section::Inbox),
        rows: items,
        found,
        total: all.len(),
        pages,
        search,
        by,
    }))
}

impl SearchableItem {
    /// Builds the row and search data for an inbox item. If the item concerns an analysis, `sentence` is that analysis
    /// in plain language.
    async fn load(item: &InboxItem, sentence: Option<RichText>, visit: &PageContext) -> Self {
        let service = visit.service();
        let names = &visit.names;
        let actions = match item.kind {
            InboxKind::Proposal => service.proposal_actions(&item.id).await.unwrap_or_default(),
            _ => Vec::new(),
        };
        let request = (!actions.is_empty()).then(|| tasks::request(&actions, names).capitalized());
        let terms = actions.iter().find_map(|action| action.args.as_ref()?.get("contract")?.get("terms"));
        let terms = terms.map(Terms::from_json_lossy).unwrap_or_default();
        let parties = terms.parties.iter().flatten().map(|id| names.of(id).to_owned());
        let ends = terms.valid_until.map(|end| end.0);
        let said = request.as_ref().map(ToString::to_string).unwrap_or_default();
        let by = item.by.as_deref().map(|by| names.of(by).to_owned());
        let contract = item.contract.clone().unwrap_or_default();
        let words: Vec<String> = parties
            .chain(by)
            .chain([said, contract, item.summary.clone()])
            .chain(sentence.as_ref().map(|sentence| sentence.plain().to_owned()))
            .collect();
        let row = waiting_row(
            item,
            request.as_ref().map(|request| phrase(request).0).or(sentence.map(|sentence| sentence.html().0)),
            names,
        );
        Self {
            row: super::InboxRow { answer_by: visit.site.agent.answer_by(item), ..row },
            ends,
            words: words.join(" "),
        }
    }
}
