//! The form with which a party carries its tables and its approvals of analyses over to the next version of a contract.

use askama::Template;
use axum::extract::Path;
use client::UserDocument;
use protocol::JsonFields as _;
use tasks::{TextKind, data::tables::CarryOver};

use crate::{
    context::PageContext,
    contract_tabs::Tab,
    error_page::{Refusal, Result},
    form::{Form, check_seen, seen, value_of},
    page::{redirect_to, render},
    queries::catalog,
    text_pages::TextPages as _,
    user::{FormAction, FormSection},
};

#[derive(Template)]
#[template(path = "tables/carry_over.html")]
struct CarryOverForm<'a> {
    form_token: &'a str,
    contract: &'a str,
    address: &'a str,
    plan: &'a CarryOver,
    seen: &'a str,
}

async fn read(visit: &PageContext, contract: &str) -> client::Result<CarryOver> {
    let accepted = catalog::all_accepted(visit.service()).await?;
    let documents: Vec<&UserDocument> = accepted.iter().map(|accepted| &*accepted.document).collect();
    let member = visit.session.member_id().unwrap_or_default();
    CarryOver::read(visit.service(), contract, member, &documents).await
}

/// Returns everything that the plan would sign.
fn content(plan: &CarryOver) -> impl serde::Serialize {
    let versions = plan.tables.iter().flat_map(|table| &table.versions);
    let tables: Vec<_> = versions.map(|version| (&version.document, &version.digest)).collect();
    let analyses = plan.analyses.iter();
    let analyses: Vec<_> = analyses.map(|copy| (&copy.document, &copy.data, &copy.approvers)).collect();
    (tables, analyses)
}

/// Renders the form, or nothing if the member has nothing to carry over.
pub(super) async fn form(visit: &PageContext, contract: &str) -> Result<FormSection> {
    let plan = read(visit, contract).await?;
    if plan.is_empty() && plan.left_behind.is_empty() {
        return Ok(FormSection::default());
    }
    let address = format!("{}/carry-over", TextKind::Contract.address(contract));
    let seen = seen(&content(&plan));
    let form =
        CarryOverForm { form_token: visit.site.form_token(), contract, address: &address, plan: &plan, seen: &seen };
    let wants = format!("carry tables and analyses over to {contract}");
    let action = (!plan.is_empty()).then(|| FormAction::new(&address, &wants).with_digest(&seen));
    Ok(FormSection::new(render(&form)?, action))
}

/// Returns an analysis's title, or otherwise its name.
fn title(analysis: &tasks::data::tables::CarriedQuery) -> &str {
    let title = analysis.data.get("analysis").and_then(|fields| fields.text("title"));
    title.unwrap_or(&analysis.name)
}

pub(super) async fn sign(
    visit: PageContext,
    Path(contract): Path<String>,
    Form(form): Form<Vec<(String, String)>>,
) -> Result {
    crate::proposals::create::require_membership(&visit)?;
    let back = Tab::Data.url(&contract);
    let mut plan = read(&visit, &contract).await?;
    // The form was submitted twice.
    if plan.is_empty() {
        return Ok(redirect_to(&back));
    }
    let shown = value_of(&form, "seen").unwrap_or_default();
    check_seen("The list of tables and analyses", shown, &content(&plan))?;
    let selected = form.iter().filter(|(field, _)| field == "name");
    plan.keep_only(&selected.map(|(_, name)| name.clone()).collect::<Vec<_>>());
    if plan.is_empty() {
        let refusal = Refusal::invalid("Nothing was signed.", "Select at least one table or analysis.");
        return Err(refusal.with_next_step(back, "Back to the contract"));
    }
    let plan = &plan;
    visit.session.signed(|service| async move { plan.sign(&service).await }).await?;
    Ok(redirect_to(&back))
}
