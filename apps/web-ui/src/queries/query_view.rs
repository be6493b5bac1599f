//! Shows approvers what an analysis says and allows: what it counts, its margins of error, its budget charge and a
//! sample answer from synthetic data.

use askama::{Template, filters::Safe};
use axum::extract::Path;
use client::{ContractState, TermsStatus};
use serde::Deserialize;
use tasks::{CurrentText, TextKind, parameters::ParameterText, queries::answers::QueryText};

use super::{
    accuracy::AccuracyFacts,
    agreement,
    answer::html as html_of,
    budgets::Budgets,
    catalog::{self, ApprovedQuery, DescribedTable},
    dry_run::{DryRun, QueryMistake, dry_run},
    dry_run_url, new_query_url,
    propose::SignForm,
    query::{QueryDefinition, QueryHtml as _},
    stages::Stage,
};
use crate::{
    context::PageContext,
    error_page::{Refusal, Result},
    form::Form,
    page::{PageLayout, Section, page, render, render_part},
    rich_text::RichText,
    terms,
    text_pages::TextPages as _,
};

/// An analysis and its implications, as shown to its author and its approvers.
#[derive(Template)]
#[template(path = "queries/shown.html")]
pub(super) struct QueryView<'a> {
    analysis: &'a QueryDefinition,
    pub(super) listing: Listing<'a>,
    /// Each parameter's name and allowed values.
    places: Vec<(&'a str, String)>,
    pub(super) facts: AccuracyFacts,
    /// A description of what each answer charges.
    charge: String,
    answers_left: Option<u64>,
    /// Names of the members that may ask, or `None` for all members that vote on the contract.
    askers: Option<Safe<String>>,
    /// Names of the members that review each answer.
    reviewers: Safe<String>,
    /// The form that loads the sample answer, if the analysis can run.
    pub(super) preview: Option<Safe<String>>,
}

#[derive(Template)]
#[template(path = "queries/preview.html")]
struct PreviewForm<'a> {
    analysis: &'a QueryDefinition,
    /// URL for running the analysis on synthetic data.
    trial: String,
    /// URL of the page that shows this view, to which the preview links back.
    back: String,
    form_token: &'a str,
}

/// An analysis's text, with the query engine's refusal below the line that causes it.
#[derive(Template)]
#[template(path = "queries/listing.html")]
pub(super) struct Listing<'a> {
    /// The text before the refused line, or the whole text.
    before: &'a str,
    refused: Option<(&'a str, QueryMistake)>,
    after: &'a str,
}

impl<'a> Listing<'a> {
    fn new(analysis: &'a QueryDefinition, refusal: Option<&QueryMistake>) -> Self {
        let Some(mistake) = refusal else {
            return Self { before: &analysis.text, refused: None, after: "" };
        };
        let [before, line, after] = analysis.source().around_line(mistake.line);
        Self { before, refused: Some((line, mistake.clone())), after }
    }
}

impl<'a> QueryView<'a> {
    pub(super) async fn load(
        visit: &'a PageContext,
        contract: &str,
        analysis: &'a QueryDefinition,
        tables: Vec<DescribedTable>,
        budgets: &Budgets,
        back: String,
    ) -> Result<Self> {
        let tables = catalog::as_pinned(tables, &analysis.tables);
        let facts = AccuracyFacts::load(&visit.site, &tables, analysis, &analysis.default_values()).await;
        let names = |ids: &[String]| visit.list_members(ids);
        let places = analysis.choices().into_iter().map(|(name, range)| (name, range.describe()));
        let has_preview = facts.accuracy.refusal.is_none();
        let preview = PreviewForm { analysis, trial: dry_run_url(contract), back, form_token: visit.site.form_token() };
        Ok(Self {
            listing: Listing::new(analysis, facts.accuracy.refusal.as_ref()),
            places: places.collect(),
            facts,
            charge: budgets.describe_charge(analysis),
            answers_left: budgets.answers_left(analysis),
            askers: analysis.askers.as_deref().map(names),
            reviewers: names(&reviewers(terms::status(visit.service(), contract).await?.as_ref())),
            preview: has_preview.then(|| render(&preview)).transpose()?.map(Safe),
            analysis,
        })
    }
}

/// Returns the members that review a contract's answers.
pub(super) fn reviewers(terms: Option<&TermsStatus>) -> Vec<String> {
    let results = terms.and_then(|terms| tasks::agreement::terms::in_force(terms).results);
    results.map(|results| results.reviewers).unwrap_or_default()
}

/// The sections that a document's page shows for an analysis.
pub(crate) struct QuerySections {
    pub(crate) title: RichText,
    pub(crate) stages: Safe<String>,
    /// The section with the SQL, if there is any.
    pub(crate) sql: Safe<String>,
    /// The analysis's implications, such as its accuracy and budget charge.
    pub(crate) shown: Safe<String>,
    /// The approval status, with a link to run the analysis once it is accepted.
    pub(crate) agreement: Safe<String>,
}

/// Renders the analysis sections for a document's page. Returns `None` if the document is not an analysis for the query
/// engine.
pub(crate) async fn document(visit: &PageContext, now: &CurrentText) -> Result<Option<QuerySections>> {
    // Treat only user documents as analyses. The service runs no other kind of document, and checks parameters only for
    // user documents.
    let Some((analysis, document)) = QueryDefinition::from_document(&now.data).zip(now.user_document.as_ref()) else {
        return Ok(None);
    };
    let contract = &document.contract_id;
    let tables = catalog::all_tables(visit.service(), contract).await?;
    let budgets = Budgets::load(visit, contract, &tables).await?;
    let view = QueryView::load(visit, contract, &analysis, tables, &budgets, now.kind.address(&now.id)).await?;
    let stage = match now.state {
        ContractState::Accepted => Stage::Question,
        ContractState::Draft | ContractState::Proposed => Stage::Approval,
    };
    Ok(Some(QuerySections {
        title: RichText::from_name(analysis.title_or(&now.id)),
        stages: stage.html(),
        sql: super::sql_view::html(visit, document).await?,
        shown: render_part(&view)?,
        agreement: agreement::html(visit, contract, &now.id).await?,
    }))
}

/// Returns the reason why an analysis is too large to be shown as one, or `None` for any other document.
pub(crate) fn size_problem(now: &CurrentText) -> Option<String> {
    QueryText::from_document(&now.data)?.check_size().err()
}

// Dry runs on synthetic data.

#[derive(Debug, Deserialize)]
pub(super) struct DryRunForm {
    /// The analysis document's data, as JSON.
    analysis: String,
    /// URL of the page on which the form was submitted.
    #[serde(default)]
    back: String,
}

/// The preview as a page of its own, for browsers without JavaScript. Other browsers insert its result into the editor
/// or the analysis's page.
#[derive(Template)]
#[template(path = "queries/tried.html")]
struct DryRunPage<'a> {
    frame: PageLayout,
    contract: &'a str,
    /// URL of the contract page.
    contract_page: String,
    /// URL of the editor or the analysis's page.
    back: Option<&'a str>,
    title: &'a str,
    listing: Listing<'a>,
    tried: &'a DryRun,
    /// The parameter values used for the dry run, such as `width = 0`. Empty if there are no parameters.
    values: String,
    answer: Option<Safe<String>>,
    /// The form that proposes the analysis, if it is new.
    sign: Option<Safe<String>>,
}

/// Runs an analysis on synthetic data and shows the answer.
pub(super) async fn try_query(
    visit: PageContext,
    Path(contract): Path<String>,
    Form(fields): Form<DryRunForm>,
) -> Result {
    let analysis = QueryDefinition::from_field(&fields.analysis)?;
    let tables = catalog::as_pinned(catalog::all_tables(visit.service(), &contract).await?, &analysis.tables);
    let values = analysis.default_values();
    let tried = dry_run(&visit.site, &tables, &analysis, &values).await;
    let answer = match &tried {
        DryRun::Answer(answer) => Some(html_of(answer)?),
        _ => None,
    };
    let is_new = fields.back.starts_with(&new_query_url(&contract));
    let sign = if is_new && !matches!(tried, DryRun::Refused(_)) {
        Some(SignForm::html(&visit, &contract, &analysis, None).await?)
    } else {
        None
    };
    Ok(page(&DryRunPage {
        frame: visit.frame(Section::Contracts),
        contract: &contract,
        contract_page: TextKind::Contract.address(&contract),
        back: Some(fields.back.as_str()).filter(|back| back.starts_with("/ui/")),
        title: analysis.title_or("Preview with synthetic data"),
        listing: Listing::new(&analysis, None),
        values: analysis.describe_values(&values),
        tried: &tried,
        answer,
        sign,
    }))
}

/// Looks up one of a contract's approved analyses.
///
/// # Errors
/// Returns a 404 refusal if the document is not an approved analysis of this contract.
pub(super) async fn find_approved(visit: &PageContext, contract: &str, document: &str) -> Result<ApprovedQuery> {
    let all = catalog::queries(visit.service(), contract).await?;
    all.into_iter().find(|entry| entry.document == document).ok_or_else(|| {
        let why = "The analysis has not been approved yet, or it belongs to a different contract.";
        Refusal::not_found("Analysis not found.", why)
    })
}
