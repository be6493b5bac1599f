//! Saves a new analysis as a draft, or signs and proposes it.

use askama::{Template, filters::Safe};
use axum::extract::Path;
use client::{ContractState, Service};
use serde::Deserialize;
use tasks::{
    TextKind,
    queries::{Accuracy, MAX_TITLE_CHARS, NewQuery, SqlSource, clean_title},
};

use super::{
    catalog,
    dry_run::{accuracy, dry_run},
    new_query_url,
    query::{QueryDefinition, QueryHtml as _},
};
use crate::{
    context::PageContext,
    drafts::free_name,
    error_page::{Refusal, Result},
    form::Form,
    page::{redirect_to, render_part},
    text_pages::TextPages as _,
};

/// The form that gives a new analysis its title and submits it.
#[derive(Template)]
#[template(path = "queries/sign.html")]
pub(super) struct SignForm<'a> {
    /// URL of the editor.
    address: String,
    form_token: &'a str,
    /// The analysis document as JSON.
    json: String,
    /// The [`SqlSource`] as JSON.
    sql: Option<String>,
    title: &'a str,
    /// The other approvers, as HTML. Empty if the viewer is the only approver.
    others: Safe<String>,
    /// Whether the viewer is one of the approvers.
    decides: bool,
    /// Whether the page is served by a team portal, where a second approver may need to review the analysis.
    is_for_several: bool,
}

impl SignForm<'_> {
    pub(super) async fn html(
        visit: &PageContext,
        contract: &str,
        analysis: &QueryDefinition,
        sql: Option<&SqlSource>,
    ) -> Result<Safe<String>> {
        let data = analysis.to_document();
        let approvers = visit.service().usual_approvers(contract, &data).await?;
        let ids = approvers.iter().map(|approver| &approver.id);
        let (mine, others): (Vec<_>, Vec<_>) = ids.partition(|id| visit.is_me(id));
        render_part(&SignForm {
            address: new_query_url(contract),
            form_token: visit.site.form_token(),
            json: data.to_string(),
            sql: sql.map(|sql| serde_json::json!(sql).to_string()),
            title: analysis.title.as_deref().unwrap_or_default(),
            decides: !mine.is_empty(),
            others: visit.list_members(others),
            is_for_several: crate::user::current_user().is_some(),
        })
    }
}

#[derive(Debug, Deserialize)]
pub(super) struct QueryForm {
    /// The title, or empty to keep the suggested title.
    #[serde(default)]
    title: String,
    /// The analysis document as the page showed it.
    analysis: String,
    #[serde(default)]
    sql: String,
}

/// Proposes an analysis to its approvers, and approves it on the member's behalf if the member is one of them.
pub(super) async fn propose(visit: PageContext, Path(contract): Path<String>, Form(new): Form<QueryForm>) -> Result {
    if crate::user::current_user().is_some() {
        let why = "Save the analysis as a draft first, so that a colleague can review it before it is signed.";
        return Err(Refusal::conflict("Nothing was signed.", why));
    }
    let checked = check(&visit, &contract, &new).await?;
    let address = TextKind::UserDocument.address(&checked.id);
    if checked.was_proposed() {
        return Ok(redirect_to(&address));
    }
    let me = visit.session.member_id().map(str::to_owned);
    let signing = visit.session.signed(|service| async move {
        if checked.propose(&service).await?.is_none() {
            return Ok(false);
        }
        // The proposal exists even if this approval fails. Its page then prompts for the approval.
        let approved = checked.approve(me.as_deref(), &service).await;
        approved.map_or_else(|why| tracing::warn!(%why, "failed to record the proposer's approval"), drop);
        Ok(true)
    });
    if !signing.await? {
        let why = "Another member has just changed the draft of this analysis. Go back and sign it again.";
        return Err(Refusal::conflict("Nothing was signed.", why));
    }
    Ok(redirect_to(&address))
}

/// Saves an analysis as a draft, which can then be proposed from its own page.
pub(super) async fn save(visit: PageContext, Path(contract): Path<String>, Form(new): Form<QueryForm>) -> Result {
    let checked = check(&visit, &contract, &new).await?;
    let address = TextKind::UserDocument.address(&checked.id);
    let saving = visit.session.signed(|service| async move { checked.write(&service).await });
    saving.await?;
    Ok(redirect_to(&address))
}

async fn check(visit: &PageContext, contract: &str, form: &QueryForm) -> Result<NewQuery> {
    let service = visit.service();
    let mut analysis = QueryDefinition::from_field(&form.analysis)?;
    let typed = Some(form.title.as_str()).filter(|title| !title.trim().is_empty());
    let Some(title) = typed.or(analysis.title.as_deref()).and_then(clean_title) else {
        let why = format!("Go back and enter a title of 1 to {MAX_TITLE_CHARS} characters.");
        return Err(Refusal::invalid("Nothing was signed.", why));
    };
    analysis.title = Some(title.clone());
    let (id, state) = if let Some((id, state)) = find_duplicate(&analysis, service, contract).await? {
        (id, Some(state))
    } else {
        try_out(visit, contract, &analysis).await?;
        (free_name(TextKind::UserDocument, &format!("{contract}."), &title, &title, service).await?, None)
    };
    Ok(NewQuery {
        contract: contract.to_owned(),
        id,
        analysis,
        sql: serde_json::from_str(&form.sql).ok(),
        state,
        corrects: None,
    })
}

/// Fails if the query engine refuses the analysis, whose text cannot be changed once it is accepted.
async fn try_out(visit: &PageContext, contract: &str, analysis: &QueryDefinition) -> Result<()> {
    let tables = catalog::as_pinned(catalog::all_tables(visit.service(), contract).await?, &analysis.tables);
    let values = analysis.default_values();
    let response = accuracy(&visit.site, &tables, analysis, &values).await;
    let facts = Accuracy::new(&tables, analysis, &values, response.as_ref());
    match facts.mistake(&dry_run(&visit.site, &tables, analysis, &values).await) {
        Some(mistake) => Err(Refusal::invalid("Nothing was signed.", mistake.to_string())),
        None => Ok(()),
    }
}

/// Returns the ID and state of a document with the same analysis, such as one from submitting the form twice.
async fn find_duplicate(
    analysis: &QueryDefinition,
    service: &Service,
    contract: &str,
) -> Result<Option<(String, ContractState)>> {
    let open = catalog::open_queries(service, contract).await?;
    if let Some(same) = open.into_iter().find(|open| open.analysis == *analysis) {
        let state = if same.is_proposed { ContractState::Proposed } else { ContractState::Draft };
        return Ok(Some((same.document, state)));
    }
    let mut approved = catalog::queries(service, contract).await?.into_iter();
    let same = approved.find(|approved| approved.analysis == *analysis);
    Ok(same.map(|same| (same.document, ContractState::Accepted)))
}
