//! Questions about the parties' joined data: the plain-language analyses that the parties approve, and the answers from
//! clean rooms.
//!
//! An analysis is a document that its approvers accept once (`new`, `shown`). A question is an analysis with parameter
//! values (`ask`), and is tracked (`progress`) until a clean room answers it. The answer is a result, which `results`
//! displays using `answer`.

mod accuracy;
mod agreement;
mod analysis;
mod analysis_view;
mod answer;
mod ask;
mod budgets;
pub(crate) mod catalog;
mod compose;
mod dry_run;
mod inbox_items;
mod new;
mod parameters;
mod progress;

use askama::{Template, filters::Safe};
use axum::extract::{Path, Query};
use client::{ClientError, Events, Range, Service, Switch};
use futures_util::future::try_join_all;

use crate::{
    Act,
    context::{AT_ONCE, ContractContext, PageContext, PartContext},
    drafts::TextPages as _,
    error_page::Result,
    page::{Frame, Section, page, render},
    polling::{self, Known},
    routes::Routes,
    text::{parse, segment},
};
pub(crate) use analysis_view::{DocumentPart, document, size_problem};
pub(crate) use answer::{csv, html};
pub use ask::ask_page;
use budgets::Budgets;
use catalog::{Approved, Open};
pub(crate) use inbox_items::sentences;
pub(crate) use progress::{Answered, answered};
use progress::{ShownQuestion, is_late, latest_first};

pub(crate) fn routes() -> Routes {
    let new = "/ui/contracts/{id}/new-analysis";
    let analysis = "/ui/contracts/{id}/analyses/{document}";
    let question = "/ui/contracts/{id}/questions/{question}";
    Routes::new()
        .page(new, new::show)
        .form(&format!("{new}/propose"), Act::Proposals, new::propose)
        .form(&format!("{new}/draft"), Act::Draft, new::save)
        .form("/ui/contracts/{id}/trial", Act::Look, analysis_view::try_analysis)
        .page(analysis, ask::show)
        .page(&format!("{analysis}/agreement"), agreement::follow)
        .form(&format!("{analysis}/ask"), Act::Ask, ask::ask)
        .form(&format!("{analysis}/consent"), Act::Consent, ask::consent)
        .page("/ui/contracts/{id}/questions", all)
        .page("/ui/contracts/{id}/latest-questions", follow)
        .page(question, progress::show)
        .page(&format!("{question}/live"), progress::follow)
}

fn new_address(contract: &str) -> String {
    format!("/ui/contracts/{}/new-analysis", segment(contract))
}

fn trial_address(contract: &str) -> String {
    format!("/ui/contracts/{}/trial", segment(contract))
}

fn ask_address(contract: &str, document: &str) -> String {
    format!("/ui/contracts/{}/analyses/{}", segment(contract), segment(document))
}

fn question_address(contract: &str, id: &str) -> String {
    format!("{}/{}", questions_address(contract), segment(id))
}

fn questions_address(contract: &str) -> String {
    format!("/ui/contracts/{}/questions", segment(contract))
}

/// Returns the default value if the service responds with 404 or 405, as it does for contracts that are not accepted
/// and on older service versions.
fn or_nothing<T: Default>(answer: client::Result<T>) -> client::Result<T> {
    match answer {
        Err(ClientError::Refused { status: 404 | 405, .. }) => Ok(T::default()),
        answer => answer,
    }
}

// The questions section of the contract page.

/// Maximum number of questions shown on the contract page.
const MAX_ROWS: usize = 8;

/// Maximum number of event pages searched for the most recent clean room start.
const MAX_EVENT_PAGES: usize = 20;

#[derive(Template)]
#[template(path = "questions/section.html")]
struct QuestionsSection {
    /// The most recent questions, as a live fragment.
    rows: Safe<String>,
    analyses: Vec<AnalysisRow>,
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
struct AnalysisRow {
    address: String,
    sentence: Safe<String>,
    answers_left: Option<u64>,
    /// Whether the analysis is enabled, meaning that none of its approvers has paused it.
    is_allowed: bool,
}

struct OpenRow {
    address: String,
    sentence: Safe<String>,
    is_proposed: bool,
}

#[derive(Template)]
#[template(path = "questions/rows.html")]
struct QuestionRows {
    heading: Option<&'static str>,
    rows: Vec<ShownQuestion>,
    /// The URL of the full list and the total count, if some questions are not shown.
    all: Option<(String, usize)>,
}

/// Renders a contract's questions section, or nothing if the contract has no tables.
///
/// # Errors
/// Fails if a request to the service fails.
pub(crate) async fn section(visit: &PageContext, contract: &str) -> Result<Safe<String>> {
    let service = visit.service();
    if !catalog::has_tables(service, contract).await? {
        return Ok(Safe(String::new()));
    }
    let view = ContractContext::new(visit, contract);
    let (loaded, approved, open, budgets, ready) = tokio::join!(
        Loaded::of(view),
        catalog::analyses(service, contract),
        catalog::open_analyses(service, contract),
        analysis_view::budgets(visit, contract),
        ready_since(service, contract)
    );
    let budgets = budgets?;
    let loaded = loaded?;
    let mut analyses = Vec::new();
    for some in approved?.chunks(AT_ONCE) {
        let rows = some
            .iter()
            .map(|analysis| AnalysisRow::new(service, contract, analysis, &budgets));
        analyses.extend(try_join_all(rows.collect::<Vec<_>>()).await?);
    }
    let section = QuestionsSection {
        rows: polling::part(&view.address("latest-questions"), &loaded.rows(view, MAX_ROWS))?,
        is_late: loaded.questions.iter().any(is_late),
        analyses,
        open: open?.iter().map(OpenRow::new).collect(),
        new: new_address(contract),
        budgets: budgets.html()?,
        ready,
    };
    Ok(Safe(render(&section)?))
}

impl AnalysisRow {
    async fn new(service: &Service, contract: &str, approved: &Approved, budgets: &Budgets) -> client::Result<Self> {
        let consent = service.document_consent(contract, &approved.document).await?;
        Ok(Self {
            is_allowed: consent.status.status == Switch::Enabled,
            address: ask_address(contract, &approved.document),
            sentence: approved.analysis.summary(&serde_json::Map::new()),
            answers_left: budgets.answers_left(&approved.analysis),
        })
    }
}

impl OpenRow {
    fn new(open: &Open) -> Self {
        Self {
            address: workflows::TextKind::UserDocument.address(&open.document),
            sentence: open.analysis.summary(&serde_json::Map::new()),
            is_proposed: open.is_proposed,
        }
    }
}

/// Returns when a clean room last reported that it was ready to answer questions, or `None` if none has.
async fn ready_since(service: &Service, contract: &str) -> Option<i64> {
    let which = Events {
        id: Some("answers"),
        scope: None,
    };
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
async fn follow(context: PartContext, Path(contract): Path<String>, Query(known): Query<Known>) -> Result {
    let view = ContractContext::new(&context, &contract);
    let loaded = Loaded::of(view).await?;
    polling::answer(&view.address("latest-questions"), &known, &loaded.rows(view, MAX_ROWS))
}

#[derive(Template)]
#[template(path = "questions/all.html")]
struct AllQuestionsPage<'a> {
    frame: Frame,
    contract: &'a str,
    /// URL of the contract page.
    back: String,
    total: usize,
    rows: Safe<String>,
}

/// Shows all of a contract's questions.
async fn all(visit: PageContext, Path(contract): Path<String>) -> Result {
    let view = ContractContext::new(&visit, &contract);
    let loaded = Loaded::of(view).await?;
    Ok(page(&AllQuestionsPage {
        frame: visit.frame(Section::Contracts),
        contract: &contract,
        back: workflows::TextKind::Contract.address(&contract),
        total: loaded.questions.len(),
        rows: Safe(render(&loaded.rows(view, usize::MAX))?),
    }))
}

/// The data needed to render a contract's question rows.
struct Loaded {
    /// The questions, newest first.
    questions: Vec<client::Question>,
    approved: Vec<Approved>,
    results: Vec<client::CleanRoomResult>,
    terms: client::ResultTerms,
}

impl Loaded {
    async fn of(view: ContractContext<'_>) -> Result<Self> {
        let service = view.service();
        let contract = view.contract;
        let (questions, approved, results, terms) = tokio::join!(
            service.questions(contract),
            catalog::analyses(service, contract),
            service.results(contract),
            service.contract_terms(contract)
        );
        let mut questions = or_nothing(questions)?;
        latest_first(&mut questions);
        Ok(Self {
            questions,
            approved: approved?,
            results: results?,
            terms: workflows::terms::in_force(&terms?).results.unwrap_or_default(),
        })
    }

    fn rows(&self, view: ContractContext<'_>, most: usize) -> QuestionRows {
        let total = self.questions.len();
        let shown = self.questions.iter().take(most);
        let row = |question| ShownQuestion::new(view, question, &self.approved, &self.results, &self.terms);
        QuestionRows {
            // The page that lists all questions has its own heading.
            heading: (most == MAX_ROWS).then_some("Recent questions"),
            rows: shown.map(row).collect(),
            all: (total > most).then(|| (questions_address(view.contract), total)),
        }
    }
}
