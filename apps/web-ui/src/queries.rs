//! Questions about the parties' joined data: the plain-language analyses that the parties approve, and the answers from
//! clean rooms.
//!
//! An analysis is a document that its approvers accept once (`new`, `editor`, `analysis_view`). A question is an
//! analysis with parameter values (`ask`), and is tracked (`progress`) until a clean room answers it. The answer is a
//! result, which `results` displays using `answer`.

mod accuracy;
mod agreement;
pub(crate) mod answer;
mod ask;
mod budgets;
pub(crate) mod catalog;
mod dry_run;
mod editor;
mod inbox_items;
mod new;
mod parameters;
mod progress;
mod propose;
mod query;
mod query_view;
mod reference;
mod sql_names;
mod sql_view;
mod stages;
mod templates;
mod title;

use askama::{Template, filters::Safe};
use axum::extract::{Path, Query};
use client::{Events, ListPage, Range, Service};
use futures_util::future::try_join_all;
use serde::Deserialize;
use tasks::jobs::is_run;

use crate::{
    FormPermission,
    context::{ContractContext, MAX_CONCURRENT_FETCHES, PageContext, PartContext},
    error_page::Result,
    page::{PageLayout, Section, page, render_part},
    polling::{self, PollQuery},
    routes::Routes,
    text::{parse, segment},
    text_pages::TextPages as _,
};
pub use ask::prefilled_run_url;
use budgets::Budgets;
use catalog::{ApprovedQuery, PendingQuery};
pub(crate) use inbox_items::{approval_news, sentences};
pub(crate) use progress::{AnsweredRun, result_titles, run_for_result};
use progress::{RunRow, is_late};
use query::QueryHtml as _;
pub(crate) use query_view::{QuerySections, document, size_problem};
pub(crate) use sql_view::SqlView;

pub(crate) fn routes() -> Routes {
    let new = "/ui/contracts/{id}/new-analysis";
    let analysis = "/ui/contracts/{id}/analyses/{document}";
    let question = "/ui/contracts/{id}/questions/{question}";
    Routes::new()
        .page(new, new::show)
        .page("/ui/reference/{name}", reference::show)
        .form(&format!("{new}/propose"), FormPermission::Proposals, propose::propose)
        .form(&format!("{new}/draft"), FormPermission::Draft, propose::save)
        .form("/ui/contracts/{id}/trial", FormPermission::Look, query_view::try_query)
        .page(analysis, ask::show)
        .page(&format!("{analysis}/agreement"), agreement::poll)
        .form(&format!("{analysis}/ask"), FormPermission::Ask, ask::ask)
        .form(&format!("{analysis}/consent"), FormPermission::Consent, ask::consent)
        .page("/ui/contracts/{id}/questions", show_all)
        .page("/ui/contracts/{id}/latest-questions", poll_runs)
        .page(question, progress::show)
        .page(&format!("{question}/live"), progress::poll)
}

fn new_query_url(contract: &str) -> String {
    format!("/ui/contracts/{}/new-analysis", segment(contract))
}

fn dry_run_url(contract: &str) -> String {
    format!("/ui/contracts/{}/trial", segment(contract))
}

pub(crate) fn ask_url(contract: &str, document: &str) -> String {
    format!("/ui/contracts/{}/analyses/{}", segment(contract), segment(document))
}

pub(crate) fn query_run_url(contract: &str, id: &str) -> String {
    format!("{}/{}", query_runs_url(contract), segment(id))
}

fn query_runs_url(contract: &str) -> String {
    format!("/ui/contracts/{}/questions", segment(contract))
}

/// Returns the default value if the service responds with 404, as it does for contracts that are not accepted.
fn default_if_missing<T: Default>(answer: client::Result<T>) -> client::Result<T> {
    tasks::if_found(answer).map(Option::unwrap_or_default)
}

// The questions section of the Analyses tab.

/// Maximum number of questions shown on the Analyses tab.
const MAX_ROWS: usize = 8;

/// Number of questions on each page of the full list.
const ROWS_PER_PAGE: usize = 50;

/// Maximum number of event pages searched for the most recent clean room start.
const MAX_EVENT_PAGES: usize = 20;

#[derive(Template)]
#[template(path = "queries/section.html")]
struct QueriesSection {
    /// The most recent questions, as a live fragment.
    rows: Safe<String>,
    analyses: Vec<QueryRow>,
    /// Analyses that have not been accepted yet.
    open: Vec<OpenRow>,
    /// URL of the form for drafting a new analysis.
    new: String,
    budgets: Safe<String>,
    /// When a clean room last reported that it was ready to answer questions.
    ready: Option<i64>,
    /// Whether a question is waiting for a clean room that is no longer running.
    is_late: bool,
}

/// An approved analysis that can be run.
struct QueryRow {
    address: String,
    title: String,
    sentence: Safe<String>,
    answers_left: Option<u64>,
    /// Whether the analysis is enabled, meaning that none of its approvers has paused it.
    is_allowed: bool,
}

struct OpenRow {
    address: String,
    title: String,
    sentence: Safe<String>,
    is_proposed: bool,
}

#[derive(Template)]
#[template(path = "queries/rows.html")]
struct RunRows {
    heading: Option<&'static str>,
    rows: Vec<RunRow>,
    /// The URL of the full list and the total count, if some questions are not shown.
    all: Option<(String, usize)>,
}

/// Renders a contract's questions section, or nothing if the contract has no tables.
pub(crate) async fn section(visit: &PageContext, contract: &str) -> Result<Safe<String>> {
    let service = visit.service();
    let tables = catalog::all_tables(service, contract).await?;
    if tables.is_empty() {
        return Ok(Safe(String::new()));
    }
    let view = ContractContext::new(visit, contract);
    let (loaded, unanswered, open, budgets, ready) = tokio::join!(
        RunListData::load(view, MAX_ROWS, None),
        service.open_runs(contract),
        catalog::open_queries(service, contract),
        Budgets::load(visit, contract, &tables),
        ready_since(service, contract)
    );
    let budgets = budgets?;
    let loaded = loaded?;
    let mut analyses = Vec::new();
    for some in loaded.approved.chunks(MAX_CONCURRENT_FETCHES) {
        let rows = some.iter().map(|analysis| QueryRow::new(service, contract, analysis, &budgets));
        analyses.extend(try_join_all(rows.collect::<Vec<_>>()).await?);
    }
    let section = QueriesSection {
        rows: polling::part(&view.part_url("latest-questions"), &loaded.recent_rows(view))?,
        is_late: default_if_missing(unanswered)?
            .iter()
            .any(|question| is_late(question) && !is_run(contract, question)),
        analyses,
        open: open?.iter().map(OpenRow::new).collect(),
        new: new_query_url(contract),
        budgets: budgets.html()?,
        ready,
    };
    render_part(&section)
}

/// Returns the title, URL and number of remaining answers of each approved analysis that charges a budget.
pub(crate) async fn answers_left(visit: &PageContext, contract: &str) -> Result<Vec<(String, String, u64)>> {
    let approved = catalog::queries(visit.service(), contract).await?;
    if approved.is_empty() {
        return Ok(Vec::new());
    }
    // The tables only determine how amounts are labelled.
    let budgets = Budgets::load(visit, contract, &[]).await?;
    let left = |approved: &ApprovedQuery| {
        let title = approved.analysis.title_or(&approved.document).to_owned();
        let left = budgets.answers_left(&approved.analysis)?;
        Some((title, ask_url(contract, &approved.document), left))
    };
    Ok(approved.iter().filter_map(left).collect())
}

impl QueryRow {
    async fn new(
        service: &Service,
        contract: &str,
        approved: &ApprovedQuery,
        budgets: &Budgets,
    ) -> client::Result<Self> {
        let consent = service.document_consent(contract, &approved.document).await?;
        Ok(Self {
            is_allowed: !tasks::data::tables::is_withdrawn(&consent),
            address: ask_url(contract, &approved.document),
            title: approved.analysis.title_or(&approved.document).to_owned(),
            sentence: approved.analysis.summary(&serde_json::Map::new()),
            answers_left: budgets.answers_left(&approved.analysis),
        })
    }
}

impl OpenRow {
    fn new(open: &PendingQuery) -> Self {
        Self {
            address: tasks::TextKind::UserDocument.address(&open.document),
            title: open.analysis.title_or(&open.document).to_owned(),
            sentence: open.analysis.summary(&serde_json::Map::new()),
            is_proposed: open.is_proposed,
        }
    }
}

/// Returns when a clean room last reported that it was ready to answer questions, or `None` if none has.
async fn ready_since(service: &Service, contract: &str) -> Option<i64> {
    let which = Events { id: Some("answers"), scope: None };
    let mut pages = service.events(contract, which, Range::default()).ok()?;
    let mut last = None;
    for _ in 0..MAX_EVENT_PAGES {
        // Ignore errors, so that the page still loads while the service is indexing its ledger.
        let Ok(Some(events)) = pages.next().await else {
            break;
        };
        last = events.last().and_then(|event| parse(&event.time)).or(last);
    }
    last
}

/// Responds to a poll with the most recent questions if they have changed.
async fn poll_runs(context: PartContext, Path(contract): Path<String>, Query(known): Query<PollQuery>) -> Result {
    let view = ContractContext::new(&context, &contract);
    let loaded = RunListData::load(view, MAX_ROWS, None).await?;
    polling::respond_to_poll(&view.part_url("latest-questions"), &known, &loaded.recent_rows(view))
}

#[derive(Template)]
#[template(path = "queries/all.html")]
struct AllRunsPage<'a> {
    frame: PageLayout,
    contract: &'a str,
    /// URL of the contract page.
    back: String,
    total: usize,
    rows: Safe<String>,
    /// URL of the page with older questions.
    older: Option<String>,
}

#[derive(Debug, Deserialize)]
struct RunsQuery {
    /// The cursor from the previous page.
    after: Option<String>,
}

/// Shows one page of a contract's questions.
async fn show_all(visit: PageContext, Path(contract): Path<String>, Query(query): Query<RunsQuery>) -> Result {
    let view = ContractContext::new(&visit, &contract);
    let loaded = RunListData::load(view, ROWS_PER_PAGE, query.after.as_deref()).await?;
    let older = |after: &String| format!("{}?after={}", query_runs_url(&contract), segment(after));
    Ok(page(&AllRunsPage {
        frame: visit.frame(Section::Contracts),
        contract: &contract,
        back: tasks::TextKind::Contract.address(&contract),
        total: loaded.questions.total,
        rows: render_part(&loaded.rows(view))?,
        older: loaded.questions.next.as_ref().map(older),
    }))
}

/// The data needed to render one page of a contract's question rows.
struct RunListData {
    questions: ListPage<client::RunStatus>,
    approved: Vec<ApprovedQuery>,
    /// The answers to the questions on the page.
    results: Vec<client::CleanRoomResult>,
    terms: client::ResultTerms,
    /// Whether a later version has replaced the contract.
    is_replaced: bool,
}

impl RunListData {
    async fn load(view: ContractContext<'_>, limit: usize, after: Option<&str>) -> Result<Self> {
        let service = view.service();
        let contract = view.contract;
        let (questions, approved, terms) = tokio::join!(
            service.newest_runs(contract, limit, after),
            catalog::queries(service, contract),
            service.contract_terms(contract)
        );
        let questions = default_if_missing(questions)?;
        let ids: Vec<&str> = questions.items.iter().map(|question| question.id.as_str()).collect();
        let results = service.results_with_ids(contract, &ids).await?;
        let terms = terms?;
        Ok(Self {
            is_replaced: terms.replaced_by.is_some(),
            questions,
            approved: approved?,
            results,
            terms: tasks::agreement::terms::in_force(&terms).results.unwrap_or_default(),
        })
    }

    fn rows(&self, view: ContractContext<'_>) -> RunRows {
        let row = |question| RunRow::new(view, question, &self.approved, &self.results, &self.terms, self.is_replaced);
        RunRows { heading: None, rows: self.questions.items.iter().map(row).collect(), all: None }
    }

    /// Returns the rows for the Analyses tab, with a heading and a link to the full list.
    fn recent_rows(&self, view: ContractContext<'_>) -> RunRows {
        let has_more = self.questions.next.is_some();
        RunRows {
            heading: Some("Recent queries"),
            all: has_more.then(|| (query_runs_url(view.contract), self.questions.total)),
            ..self.rows(view)
        }
    }
}
