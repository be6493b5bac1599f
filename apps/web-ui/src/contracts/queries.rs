//! A contract's Analyses tab: its jobs and queries.

use askama::{Template, filters::Safe};
use tasks::{CurrentText, agreement::purpose::is_for_queries};

use super::header;
use crate::{
    context::PageContext,
    contract_tabs::Tab,
    error_page::Result,
    jobs,
    page::{self, PageLayout, Section},
    queries, terms,
};

#[derive(Template)]
#[template(path = "contracts/queries.html")]
struct QueriesPage<'a> {
    frame: PageLayout,
    header: Safe<String>,
    contract: &'a str,
    jobs: Safe<String>,
    questions: Safe<String>,
    /// The contract that has replaced this contract.
    successor: Option<&'a str>,
    is_for_queries: bool,
}

pub(super) async fn page(visit: &PageContext, now: &CurrentText) -> Result {
    let status = terms::status(visit.service(), &now.id).await?;
    let successor = status.as_ref().and_then(|status| status.replaced_by.as_deref());
    let questions = async {
        match successor {
            Some(_) => Ok(Safe(String::new())),
            None => queries::section(visit, &now.id).await,
        }
    };
    let (jobs, questions) = tokio::join!(jobs::section(visit, now, status.as_ref()), questions);
    Ok(page::page(&QueriesPage {
        frame: visit.frame(Section::Contracts),
        header: header::html(now, Tab::Analyses)?,
        contract: &now.id,
        jobs: jobs?,
        questions: questions?,
        successor,
        is_for_queries: is_for_queries(now.purpose, &now.known_terms()),
    }))
}
