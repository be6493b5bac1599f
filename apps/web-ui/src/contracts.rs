//! The contract list, and each contract's workspace, which has a module for each tab.

mod agreement;
mod annexes;
mod contents;
mod data;
mod data_sets;
mod deployment;
mod header;
mod in_force;
mod index;
mod keys;
mod overview;
mod policy_notice;
mod print;
mod queries;
mod results;
mod secrets;
mod software;
mod spending;
mod tabs;

use std::borrow::Borrow;

use askama::{Template, filters::Safe};
use axum::{Extension, extract::Query};
use client::{Consent, ContractState, Service};
use futures_util::future::join_all;
use itertools::Itertools;
use protocol::terms::TermsDocument;
use serde::Deserialize;
use tasks::TextKind;

use crate::{
    FormPermission,
    context::{MAX_CONCURRENT_FETCHES, PageContext},
    contract_tabs::Tab,
    error_page::Result,
    page::{PageLayout, Section, page},
    proposals::list_with_viewer,
    routes::Routes,
    search::{Search, SearchResults},
    text::{first_names, segment},
    text_pages::TextPages as _,
};
pub(crate) use agreement::signatures;
use annexes::AnnexCache;
use contents::ContractTextCache;
use index::{ContractListCache, ListedContracts, list_contracts};
pub(crate) use print::stylesheet_url as print_style;

pub(crate) fn routes() -> Routes {
    Routes::new()
        .page("/ui/contracts", show)
        .page("/ui/static/print.css", print::style)
        .page("/ui/contracts/{id}", tabs::first)
        .page("/ui/contracts/{id}/data", tabs::data)
        .page("/ui/contracts/{id}/analyses", tabs::queries)
        .page("/ui/contracts/{id}/results", tabs::results)
        .page("/ui/contracts/{id}/agreement", tabs::agreement)
        .page("/ui/contracts/{id}/secrets", secrets::show)
        .form("/ui/contracts/{id}/secrets", FormPermission::Keys, keys::store)
        .page("/ui/contracts/{id}/deployment", deployment::show)
        .page("/ui/contracts/{id}/deployment/findings", deployment::fragment)
        .with_extension(AnnexCache::default())
        .with_extension(ContractListCache::default())
        .with_extension(ContractTextCache::default())
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct ContractQuery {
    /// Search words, matched in any order against the contract's name, parties and text.
    find: String,
    /// State filter: `draft`, `vote`, `force` or `over`. Empty matches all states.
    state: String,
    /// Show only contracts that expire within this many days. Empty disables the filter.
    ends: String,
    /// One-based page number.
    page: usize,
}

/// Options for the state filter, as `(value, label)`.
const STATE_FILTERS: [(&str, &str); 5] = [
    ("", "all"),
    ("draft", "drafts"),
    ("vote", "awaiting votes"),
    ("force", "in force"),
    ("over", "ended or suspended"),
];

/// Options for the expiry filter, as `(days, label)`.
const EXPIRY_FILTERS: [(&str, &str); 4] =
    [("", "at any time"), ("30", "within 30 days"), ("90", "within 90 days"), ("365", "within a year")];

impl ContractQuery {
    /// Returns whether the query filters by state or expiry, which requires each contract's details.
    fn has_filters(&self) -> bool {
        !self.state.is_empty() || !self.ends.is_empty()
    }

    /// Returns the query string for another page of the same list.
    fn at_page(&self, page: impl Borrow<usize>) -> String {
        let page = page.borrow();
        let Self { find, state, ends, .. } = self;
        let [find, state, ends] = [find, state, ends].map(|text| segment(text));
        format!("find={find}&state={state}&ends={ends}&page={page}")
    }

    /// Returns whether a contract passes the state and expiry filters.
    fn matches_filters(&self, row: &ContractRow) -> bool {
        let days = self.ends.parse::<i64>().ok();
        let is_near = |days: i64| {
            let left = row.details.ends.map(|ends| ends - client::now());
            left.is_some_and(|left| (0..=days * 86_400).contains(&left))
        };
        let is_over = row.details.over.is_some();
        let has_state = match self.state.as_str() {
            "draft" => row.state == ContractState::Draft,
            "vote" => row.state == ContractState::Proposed,
            "force" => row.state == ContractState::Accepted && !is_over,
            "over" => is_over,
            _ => true,
        };
        has_state && days.is_none_or(is_near)
    }
}

#[derive(Template)]
#[template(path = "contracts/list.html")]
struct ContractsPage<'a> {
    frame: PageLayout,
    wanted: &'a ContractQuery,
    rows: Vec<ContractRow>,
    /// Number of contracts that match the query.
    found: usize,
    total: usize,
    /// Number of contracts that are still drafts.
    drafts: usize,
    in_vote: usize,
    pages: usize,
    /// Whether the list is stale and is being refreshed in the background.
    is_old: bool,
    /// Whether the search covers only names, because there are too many contracts for full-text search.
    has_names_only: bool,
}

struct ContractRow {
    id: String,
    state: ContractState,
    details: ContractDetails,
}

/// The details shown in a contract's row in addition to its name and state.
#[derive(Default)]
struct ContractDetails {
    /// The contract's title, or `None` if it has none or the viewer cannot read it.
    title: Option<String>,
    /// The parties' names as HTML, or `None` if all members are parties.
    parties: Option<Safe<String>>,
    ends: Option<i64>,
    /// Why an accepted contract is not in force.
    over: Option<String>,
    /// Whether the viewer has yet to see the draft's current version. If the viewer saw a previous version,
    /// `is_changed` is also set.
    is_unread: bool,
    is_changed: bool,
}

async fn show(
    visit: PageContext,
    Extension(index): Extension<ContractListCache>,
    Extension(texts): Extension<ContractTextCache>,
    Query(mut wanted): Query<ContractQuery>,
) -> Result {
    let service = visit.service();
    let ListedContracts { contracts: all, is_old } = list_contracts(&index, &visit.site, service).await?;
    let contents = if wanted.find.trim().is_empty() { None } else { contents::read(&texts, service, &all).await? };
    let has_names_only = contents.is_none() && !wanted.find.trim().is_empty();
    let words = |id: &String| {
        let Some(content) = contents.as_ref().and_then(|contents| contents.get(id)) else {
            return id.clone();
        };
        let mut parties = content.parties.iter().map(|party| visit.names.of(party));
        let parties = parties.join(" ");
        format!("{id} {parties} {}", content.text)
    };
    let searched = all.iter().map(|(id, state)| (id, *state, words(id)));
    let mut search = Search { find: wanted.find.clone(), page: wanted.page };
    let total = all.len();
    let count = |state: ContractState| all.values().filter(|listed| **listed == state).count();
    let drafts = count(ContractState::Draft);
    let in_vote = count(ContractState::Proposed);
    let view = |(id, state, _): (&String, ContractState, String)| row(&visit, id.clone(), state);
    let (rows, found, pages) = if wanted.has_filters() {
        // Filtering by state needs each contract's details, so load them for every search match.
        let matching = search.matching(searched, |(_, _, words)| words);
        let mut rows = Vec::new();
        for some in matching.chunks(MAX_CONCURRENT_FETCHES) {
            rows.extend(join_all(some.iter().cloned().map(view).collect::<Vec<_>>()).await);
        }
        rows.retain(|row| wanted.matches_filters(row));
        let SearchResults { items, found, pages } = search.paginate(rows);
        (items, found, pages)
    } else {
        let SearchResults { items, found, pages } = search.select(searched, |(_, _, words)| words);
        (join_all(items.into_iter().map(view).collect::<Vec<_>>()).await, found, pages)
    };
    wanted.page = search.page;
    let rows = join_all(rows.into_iter().map(|row| row.with_title(service)).collect::<Vec<_>>()).await;
    Ok(page(&ContractsPage {
        frame: visit.frame(Section::Contracts),
        wanted: &wanted,
        rows,
        found,
        total,
        drafts,
        in_vote,
        pages,
        is_old,
        has_names_only,
    }))
}

async fn row(visit: &PageContext, id: String, state: ContractState) -> ContractRow {
    // If the details fail to load, show the row without them instead of failing the whole list.
    let details = details(visit, &id, state).await.unwrap_or_default();
    ContractRow { id, state, details }
}

impl ContractRow {
    /// Fetches and sets the row's title if the contract is accepted. The row details of an accepted contract are loaded
    /// without the contract text, which contains the title.
    async fn with_title(mut self, service: &Service) -> Self {
        if self.state == ContractState::Accepted {
            let now = TextKind::Contract.read(service, &self.id).await;
            self.details.title = now.ok().and_then(|now| now.title().map(str::to_owned));
        }
        self
    }
}

async fn details(visit: &PageContext, id: &str, state: ContractState) -> client::Result<ContractDetails> {
    let service = visit.service();
    let mut details = ContractDetails::default();
    let terms = if state == ContractState::Accepted {
        let (status, consent) = tokio::join!(service.contract_terms(id), service.contract_consent(id));
        let status = status?;
        details.over = match status.reason.as_ref().map(|reason| reason.code.as_str()) {
            None => stopped_by(&consent?, visit),
            Some(_) if status.replaced_by.is_some() => Some("Replaced".to_owned()),
            Some("ContractEnded") => Some("Ended".to_owned()),
            Some(_) => Some("Suspended".to_owned()),
        };
        status.terms.clone()
    } else {
        let now = TextKind::Contract.read(service, id).await?;
        let readings = visit.read_state(now.draft());
        details.is_unread = !readings.has_shown(&now.version);
        details.is_changed = details.is_unread && readings.has_any();
        details.title = now.title().map(str::to_owned);
        now.terms.as_ref().and_then(TermsDocument::read)
    };
    let Some(terms) = terms else { return Ok(details) };
    details.ends = terms.expiry_text().and_then(crate::text::parse);
    details.parties = terms.known.parties.map(|parties| {
        let mut names = visit.names_of(&parties);
        names.sort();
        first_names(&names, &format!("{}#terms", Tab::Agreement.url(id)))
    });
    Ok(details)
}

/// Returns "Suspended by …" with the members that have withdrawn consent, if any.
fn stopped_by(consent: &Consent, visit: &PageContext) -> Option<String> {
    let members = visit.members.iter().map(|member| member.id.clone());
    let who: Vec<String> = members.filter(|id| consent.disabled_by.contains(id)).collect();
    list_with_viewer(&who, visit).map(|names| format!("Suspended by {names}"))
}
