//! The page of a result that a removal of data or a replacement of its contract has closed.

use askama::Template;
use client::ResultState;
use http::StatusCode;

use super::ResultView;
use crate::{
    context::PageContext,
    error_page::Result,
    page::{PageLayout, Section, page_with},
    queries::run_for_result,
    rich_text::RichText,
};

#[derive(Template)]
#[template(path = "results/closed.html")]
struct ClosedResultPage<'a> {
    frame: PageLayout,
    contract: &'a str,
    title: RichText,
    why: String,
}

/// Returns why nobody can open the result any more, apart from a rejection.
pub(super) async fn explain(visit: &PageContext, contract: &str, shown: &ResultView) -> Result<Option<String>> {
    if let Some(closed) = &shown.result.closed {
        return Ok(Some(closed.message.clone()));
    }
    if !shown.result.has_content || shown.result.state == ResultState::Approved {
        return Ok(None);
    }
    let advice = if shown.run.is_some() { "Propose the job" } else { "Run the query" };
    let next = visit.service().contract_terms(contract).await?.replaced_by;
    Ok(next.map(|next| format!("It had not been approved when {next} replaced the contract. {advice} again there.")))
}

pub(super) async fn show(visit: &PageContext, contract: &str, shown: &ResultView, why: String) -> Result {
    let title = match &shown.run {
        Some(run) => run.heading.headline.clone(),
        None => match run_for_result(visit, contract, &shown.result.id).await? {
            Some(question) => question.headline,
            None => RichText::from_name(&shown.name),
        },
    };
    Ok(page_with(StatusCode::GONE, &ClosedResultPage { frame: visit.frame(Section::Contracts), contract, title, why }))
}
