//! What an analysis says and allows, for those who sign it: its text, how exact answers are, what they charge, and one from made-up rows.

use askama::{Template, filters::Safe};
use axum::extract::Path;
use client::ClientError;
use serde::Deserialize;
use serde_json::{Value, json};
use workflows::{CurrentText, TextKind, answers::AnalysisText};

use super::{
    accuracy, agreement,
    analysis::Analysis,
    answer::html as html_of,
    budgets::Budgets,
    catalog::{self, Approved},
    dry_run::{Tried, try_out},
    or_nothing, trial_address,
};
use crate::{
    context::PageContext,
    drafts::TextPages as _,
    error_page::{Refusal, Result},
    form::Form,
    page::{Frame, Section, page, render},
    rich_text::RichText,
    text::{first_names, list},
};

/// An analysis with what follows from it.
#[derive(Template)]
#[template(path = "questions/shown.html")]
struct ShownAnalysis<'a> {
    analysis: &'a Analysis,
    /// What an asker chooses, with the allowed values.
    places: Vec<(&'a str, String)>,
    /// Margins of error, the clamping of a sum, and the threshold for small groups.
    accuracy: Safe<String>,
    /// What an answer charges, in words.
    charge: String,
    answers_left: Option<u64>,
    /// Names of those who may ask; `None` for all who decide on the contract.
    askers: Option<Safe<String>>,
    /// Names of those who review each answer.
    reviewers: Safe<String>,
    /// The document, as it is signed.
    json: String,
    /// Address at which it is tried.
    trial: String,
    form_token: &'a str,
}

/// Renders an analysis for its signers.
pub(super) async fn html(visit: &PageContext, contract: &str, analysis: &Analysis) -> Result<Safe<String>> {
    let budgets = budgets(visit, contract).await?;
    let tables = catalog::all_tables(visit.service(), contract).await?;
    let names = |ids: &[String]| {
        let names: Vec<String> = ids.iter().map(|id| visit.names.of(id).to_owned()).collect();
        first_names(&names, "/ui/members")
    };
    let shown = ShownAnalysis {
        places: analysis
            .choices()
            .into_iter()
            .map(|(name, range)| (name, range.words()))
            .collect(),
        accuracy: accuracy::html(&visit.site, &tables, analysis).await?,
        charge: budgets.charge(analysis),
        answers_left: budgets.answers_left(analysis),
        askers: analysis.askers.as_deref().map(names),
        reviewers: names(&reviewers(visit, contract).await?),
        json: json!({ "analysis": analysis }).to_string(),
        trial: trial_address(contract),
        form_token: visit.site.form_token(),
        analysis,
    };
    Ok(Safe(render(&shown)?))
}

/// Returns the members who review answers.
pub(super) async fn reviewers(visit: &PageContext, contract: &str) -> Result<Vec<String>> {
    let status = match visit.service().contract_terms(contract).await {
        Err(ClientError::Refused { status: 404 | 405, .. }) => return Ok(Vec::new()),
        status => status?,
    };
    let results = workflows::terms::in_force(&status).results;
    Ok(results.map(|results| results.reviewers).unwrap_or_default())
}

/// Sums up the budgets of a contract.
pub(super) async fn budgets(visit: &PageContext, contract: &str) -> Result<Budgets> {
    let service = visit.service();
    let (budgets, questions, approved, tables) = tokio::join!(
        service.budgets(contract),
        service.questions(contract),
        catalog::analyses(service, contract),
        catalog::all_tables(service, contract)
    );
    let tables = tables?;
    let privacy_budgets: Vec<&str> = tables.iter().map(|one| one.table.budget.as_str()).collect();
    Ok(Budgets::new(
        or_nothing(budgets)?,
        &privacy_budgets,
        &or_nothing(questions)?,
        &approved?,
        &visit.names,
    ))
}

/// What the page of a document says about an analysis in words.
pub(crate) struct DocumentPart {
    pub(crate) sentence: RichText,
    /// What follows from it.
    pub(crate) shown: Safe<String>,
    /// How far the agreement is, and the way to ask it.
    pub(crate) agreement: Safe<String>,
}

/// Returns what the page of a document says about an analysis; `None` for one that is no analysis in words.
///
/// # Errors
/// Those of the service.
pub(crate) async fn document(visit: &PageContext, now: &CurrentText) -> Result<Option<DocumentPart>> {
    // Only a user document can be asked, and the service checks the parameters of no other kind.
    let analysis = Analysis::of(&now.data).filter(|_| now.kind == TextKind::UserDocument);
    let Some((analysis, contract)) = analysis.zip(now.contract.as_deref()) else {
        return Ok(None);
    };
    Ok(Some(DocumentPart {
        sentence: analysis.rich_sentence(&serde_json::Map::new()),
        shown: html(visit, contract, &analysis).await?,
        agreement: agreement::html(visit, contract, &now.id).await?,
    }))
}

/// Returns why an analysis is too large to be shown as one; `None` for all other documents.
pub(crate) fn size_problem(now: &CurrentText) -> Option<String> {
    AnalysisText::from_document(&now.data)?.check_size().err()
}

// Trials.

/// A request to try an analysis.
#[derive(Debug, Deserialize)]
pub(super) struct TrialFields {
    /// The data of its document.
    analysis: String,
}

#[derive(Template)]
#[template(path = "questions/tried.html")]
struct TriedPage<'a> {
    frame: Frame,
    contract: &'a str,
    /// Address of the contract.
    back: String,
    sentence: Safe<String>,
    tried: Tried,
    /// The parameter values of the trial, such as `width = 0`; empty without parameters.
    values: String,
    answer: Option<Safe<String>>,
}

/// Shows the answer from made-up rows.
pub(super) async fn try_analysis(
    visit: PageContext,
    Path(contract): Path<String>,
    Form(fields): Form<TrialFields>,
) -> Result {
    let analysis = parse(&fields.analysis)?;
    let tables = catalog::tables(visit.service(), &contract).await?;
    let values = analysis.usual_values();
    let tried = try_out(&visit.site, &tables, &analysis, &values).await;
    let answer = match &tried {
        Tried::Answer(answer) => Some(html_of(answer)?),
        _ => None,
    };
    let assignments = values.iter().map(|(name, value)| format!("{name} = {value}"));
    Ok(page(&TriedPage {
        frame: visit.frame(Section::Contracts),
        contract: &contract,
        back: TextKind::Contract.address(&contract),
        sentence: analysis.sentence(&values),
        values: list(&assignments.collect::<Vec<_>>()),
        tried,
        answer,
    }))
}

/// Parses the analysis in a hidden field.
pub(super) fn parse(field: &str) -> Result<Analysis> {
    let data = serde_json::from_str::<Value>(field).ok();
    let analysis = data.as_ref().and_then(Analysis::of);
    analysis.ok_or_else(|| {
        Refusal::invalid(
            "No changes were made.",
            "The form does not contain a valid analysis. Reload the page and try again.",
        )
    })
}

/// Returns an accepted analysis of a contract.
///
/// # Errors
/// 404 for another document.
pub(super) async fn approved(visit: &PageContext, contract: &str, document: &str) -> Result<Approved> {
    let all = catalog::analyses(visit.service(), contract).await?;
    all.into_iter().find(|one| one.document == document).ok_or_else(|| {
        let why = "The analysis has not been approved yet, or it belongs to a different contract.";
        Refusal::new(http::StatusCode::NOT_FOUND, "Analysis not found.", why)
    })
}
