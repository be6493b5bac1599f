//! Shows a question's status, on its own page until it is answered and as a row in lists.

use std::collections::BTreeMap;

use askama::{Template, filters::Safe};
use axum::{
    extract::{Path, Query},
    response::IntoResponse as _,
};
use client::{CleanRoomResult, ResultState, ResultTerms, RunState, RunStatus, Service};
use http::StatusCode;
use itertools::Itertools;
use strict_input::json::unquoted;
use tasks::{TextKind, jobs::Run, queries::answers::explain_start_failure};

use super::{
    ask_url,
    catalog::ApprovedQuery,
    query::{QueryDefinition, QueryHtml as _},
    query_run_url,
    stages::Stage,
};
use crate::{
    context::{ContractContext, PageContext, PartContext},
    error_page::{Refusal, Result},
    jobs::runs,
    page::{PageLayout, Section, page, redirect_to},
    polling::{self, PollQuery},
    results::result_url,
    rich_text::RichText,
    terms,
    text::{list, name, parse, segment},
    text_pages::TextPages as _,
};

/// Seconds within which a running clean room normally picks up a question.
const EXPECTED_PICKUP_SECONDS: i64 = 60;

/// A question as shown in a list, with its heading and status.
pub(super) struct RunRow {
    pub(super) heading: Safe<String>,
    /// URL of the question's page, or of its answer if it has one.
    pub(super) address: String,
    /// The question's status, as HTML.
    pub(super) state: Safe<String>,
    pub(super) time: Option<i64>,
}

fn query_of<'a>(question: &RunStatus, approved: &'a [ApprovedQuery]) -> Option<&'a QueryDefinition> {
    approved.iter().find(|entry| entry.document == question.analysis).map(|entry| &entry.analysis)
}

/// Returns the analysis's title, followed by the question's parameter values.
fn heading(question: &RunStatus, analysis: Option<&QueryDefinition>) -> RichText {
    match analysis {
        Some(analysis) => analysis.heading(&question.analysis, &question.parameters),
        None => RichText::from_name(&query_with_values(question)),
    }
}

/// Renders the analysis as a sentence with the question's parameter values filled in.
fn sentence(question: &RunStatus, analysis: Option<&QueryDefinition>) -> RichText {
    match analysis {
        Some(analysis) => analysis.rich_sentence(&question.parameters),
        None => RichText::from_name(&query_with_values(question)),
    }
}

/// Returns a question's analysis ID with all its parameter values, such as `wards with low = 60`.
fn query_with_values(question: &RunStatus) -> String {
    let values = question.parameters.iter();
    let values: Vec<String> = values.map(|(name, value)| format!("{name} = {value}")).collect();
    if values.is_empty() {
        return question.analysis.clone();
    }
    format!("{} with {}", question.analysis, list(&values))
}

impl RunRow {
    pub(super) fn new(
        view: ContractContext<'_>,
        question: &RunStatus,
        approved: &[ApprovedQuery],
        results: &[CleanRoomResult],
        terms: &ResultTerms,
        is_replaced: bool,
    ) -> Self {
        let analysis = query_of(question, approved);
        let result = results.iter().find(|result| result.id == question.id);
        let run = runs::headline_of(view.contract, question);
        let state = match (question.state, result) {
            _ if result.map_or(&question.closed, |result| &result.closed).is_some() => {
                r#"<b class="no">Closed</b>"#.into()
            }
            (RunState::Answered, Some(result)) if is_replaced && result.state == client::ResultState::Pending => {
                "Ended with the contract".into()
            }
            // The jobs section has the status of runs, to which neither budgets nor the query engine's deadlines apply.
            _ if run.is_some() => "Job run".into(),
            (RunState::Answered, Some(result)) => review_status(view, result, terms),
            (RunState::Answered, None) => "Answered".into(),
            (RunState::Asked | RunState::Begun, _) if is_replaced => "Ended with the contract".into(),
            (RunState::Asked, _) if is_late(question) => "<b>Waiting for a clean room</b>".into(),
            (RunState::Asked, _) => "Submitted".into(),
            (RunState::Begun, _) => "In progress".into(),
            (RunState::Failed, _) => r#"<b class="no">Failed to start</b>, no budget used"#.into(),
            _ => r#"<b class="no">Timed out</b>"#.into(),
        };
        Self {
            heading: run.unwrap_or_else(|| heading(question, analysis)).html(),
            address: query_run_url(view.contract, &question.id),
            state: Safe(state),
            time: parse(&question.time),
        }
    }
}

/// Returns the title of each result in `ids` that comes from a query or a run.
pub(crate) async fn result_titles(view: ContractContext<'_>, ids: &[&str]) -> Result<BTreeMap<String, RichText>> {
    if ids.is_empty() {
        return Ok(BTreeMap::new());
    }
    let service = view.service();
    let (questions, approved) =
        tokio::join!(service.runs_with_ids(view.contract, ids), super::catalog::queries(service, view.contract));
    let questions = super::default_if_missing(questions)?;
    let approved = approved?;
    let title = |question: &RunStatus| {
        let analysis = query_of(question, &approved);
        let title = runs::headline_of(view.contract, question).unwrap_or_else(|| heading(question, analysis));
        (question.id.clone(), title)
    };
    Ok(questions.iter().map(title).collect())
}

/// Describes an answer's review status, as HTML.
fn review_status(view: ContractContext<'_>, result: &CleanRoomResult, terms: &ResultTerms) -> String {
    match result.state {
        ResultState::Approved => "Answered".into(),
        ResultState::Rejected => r#"<b class="no">Rejected</b>"#.into(),
        _ => {
            let undecided = terms.reviewers.iter().filter(|id| !result.approvals.contains(id));
            let (mine, others): (Vec<&String>, Vec<&String>) = undecided.partition(|id| view.is_me(id));
            // The service withholds the name until it is this reviewer's turn.
            if !mine.is_empty() && (result.name.is_some() || others.is_empty()) {
                return "<b>Awaiting your review</b>".into();
            }
            let others: Vec<String> = others.iter().map(|id| name(view.names.of(id))).collect();
            format!("Awaiting review by {}", list(&others))
        }
    }
}

#[derive(Template)]
#[template(path = "queries/run.html")]
struct RunPage<'a> {
    frame: PageLayout,
    contract: &'a str,
    /// URL of the contract page.
    back: String,
    heading: RichText,
    sentence: Safe<String>,
    asker: &'a str,
    time: Option<i64>,
    progress: Safe<String>,
}

#[derive(Template)]
#[template(path = "queries/progress.html")]
struct RunProgress {
    state: RunState,
    /// Whether the question has waited longer than a running clean room would take to pick it up.
    is_late: bool,
    /// Whether withdrawn consent prevents the clean room from answering.
    is_blocked: bool,
    /// Whether the contract was replaced while the question was open, so that it will not be answered.
    has_ended: bool,
    begun: Option<i64>,
    failure: Option<String>,
    /// Why a removal of data has ended the query.
    closed: Option<String>,
    again: String,
}

impl RunProgress {
    async fn read(context: &PartContext, contract: &str, question: &RunStatus) -> Result<Self> {
        let is_begun = question.state == RunState::Begun;
        let is_open = is_begun || question.state == RunState::Asked;
        let terms = terms::status(context.service(), contract).await?;
        Ok(Self {
            state: question.state,
            has_ended: is_open && terms.is_some_and(|terms| terms.replaced_by.is_some()),
            is_late: is_late(question),
            is_blocked: is_begun && is_consent_withdrawn(context.service(), contract, question).await?,
            begun: question.begun.as_deref().and_then(parse),
            failure: question.failure.as_deref().map(explain_start_failure),
            closed: question.closed.as_ref().map(|closed| closed.message.clone()),
            again: ask_again_url(contract, question),
        })
    }
}

fn ask_again_url(contract: &str, question: &RunStatus) -> String {
    let values = question.parameters.iter();
    let values = values.map(|(name, value)| format!("{}={}", segment(name), segment(&unquoted(value)))).join("&");
    format!("{}?{values}", ask_url(contract, &question.analysis))
}

/// Returns whether consent has been withdrawn for the question's contract, its analysis or any table that it uses.
async fn is_consent_withdrawn(service: &Service, contract: &str, question: &RunStatus) -> client::Result<bool> {
    let (to_contract, to_analysis, approved, tables) = tokio::try_join!(
        service.contract_consent(contract),
        service.document_consent(contract, &question.analysis),
        super::catalog::queries(service, contract),
        super::catalog::tables(service, contract)
    )?;
    let analysis = query_of(question, &approved);
    let names = analysis.map(|analysis| analysis.source().tables_of_run(&question.parameters));
    let names = names.unwrap_or_default();
    let is_taken_back = tables.iter().any(|table| !table.state.has_consent() && names.contains(table.name.as_str()));
    Ok(is_taken_back || !to_contract.disabled_by.is_empty() || !to_analysis.disabled_by.is_empty())
}

/// Returns whether a question has waited so long that no clean room can be running.
pub(super) fn is_late(question: &RunStatus) -> bool {
    let since = parse(&question.time).unwrap_or_default();
    question.state == RunState::Asked && client::now().saturating_sub(since) > EXPECTED_PICKUP_SECONDS
}

/// Shows a question's page, or redirects to its result if it has been answered.
pub(super) async fn show(visit: PageContext, Path((contract, id)): Path<(String, String)>) -> Result {
    if let Some(run) = Run::read(visit.service(), &contract, &id).await? {
        return runs::show(&visit, &run);
    }
    let question = find(&visit, &contract, &id).await?;
    if question.state == RunState::Answered {
        return Ok(redirect_to(&result_url(&contract, &id)));
    }
    let approved = super::catalog::queries(visit.service(), &contract).await?;
    let analysis = query_of(&question, &approved);
    Ok(page(&RunPage {
        frame: visit.frame(Section::Contracts),
        contract: &contract,
        back: TextKind::Contract.address(&contract),
        heading: heading(&question, analysis),
        sentence: sentence(&question, analysis).html(),
        asker: visit.names.of(&question.by),
        time: parse(&question.time),
        progress: polling::part(&poll_url(&contract, &id), &RunProgress::read(&visit, &contract, &question).await?)?,
    }))
}

/// Responds to a poll with the question's progress if it has changed. Once the question is answered, redirects the page
/// to the answer.
pub(super) async fn poll(
    context: PartContext,
    Path((contract, id)): Path<(String, String)>,
    Query(known): Query<PollQuery>,
) -> Result {
    if let Some(run) = Run::read(context.service(), &contract, &id).await? {
        return runs::poll(&context, &run, &known);
    }
    let question = find(&context, &contract, &id).await?;
    if question.state == RunState::Answered {
        return Ok((StatusCode::OK, [("hx-redirect", result_url(&contract, &id))]).into_response());
    }
    polling::respond_to_poll(
        &poll_url(&contract, &id),
        &known,
        &RunProgress::read(&context, &contract, &question).await?,
    )
}

fn poll_url(contract: &str, id: &str) -> String {
    format!("{}/live", query_run_url(contract, id))
}

async fn find(context: &PartContext, contract: &str, id: &str) -> Result<RunStatus> {
    let found = context.service().run_status(contract, id).await?;
    found.ok_or_else(|| {
        let why = "The link may be incomplete, or the query may belong to a different contract.";
        Refusal::not_found("Query not found.", why)
    })
}

/// The question that a result answers, as shown on the result's page.
pub(crate) struct AnsweredRun {
    /// The analysis sentence with the question's parameter values filled in.
    pub(crate) sentence: RichText,
    /// The analysis's title, or its ID if it has none.
    pub(crate) title: String,
    /// The title, followed by the question's parameter values.
    pub(crate) headline: RichText,
    /// The analysis ID with the parameter values.
    pub(crate) asked: String,
    pub(crate) asker: String,
    pub(crate) time: Option<i64>,
    pub(crate) again: String,
}

/// Returns the question that a result answers, or `None` if the result is not an answer.
pub(crate) async fn run_for_result(context: &PartContext, contract: &str, id: &str) -> Result<Option<AnsweredRun>> {
    let service = context.service();
    let (question, approved) =
        tokio::join!(service.run_status(contract, id), super::catalog::queries(service, contract));
    let Some(question) = question? else {
        return Ok(None);
    };
    let approved = approved?;
    let analysis = query_of(&question, &approved);
    let title = analysis.map_or(question.analysis.as_str(), |analysis| analysis.title_or(&question.analysis));
    Ok(Some(AnsweredRun {
        sentence: sentence(&question, analysis),
        title: title.to_owned(),
        headline: heading(&question, analysis),
        asked: query_with_values(&question),
        asker: context.names.of(&question.by).to_owned(),
        time: parse(&question.time),
        again: ask_again_url(contract, &question),
    }))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn blocked_or_ended_question_is_not_shown_as_running() {
        for (is_blocked, has_ended) in [(true, false), (false, false), (false, true)] {
            let progress = RunProgress {
                state: RunState::Begun,
                is_late: false,
                is_blocked,
                has_ended,
                begun: None,
                failure: None,
                closed: None,
                again: String::new(),
            };
            let html = progress.render().unwrap();
            assert_eq!(
                ["is blocked", "ended with the contract", "is calculating"].map(|words| html.contains(words)),
                [is_blocked, has_ended, !is_blocked && !has_ended]
            );
        }
    }

    #[test]
    fn question_shows_values_without_analysis_sentence() {
        let question = json!({
            "id": "wards-low-60", "state": "Answered", "by": "birch", "analysis": "wards", "digest": "ab",
            "parameters": {"group": "<b>", "low": 0}, "time": "2027-06-30T00:00:00Z",
        });
        let question: RunStatus = serde_json::from_value(question).unwrap();
        assert_eq!(query_with_values(&question), r#"wards with group = "<b>" and low = 0"#);
        let html = sentence(&question, None).html().0;
        assert!(html.contains("low = 0") && !html.contains("<b>"), "{html}");
    }
}
