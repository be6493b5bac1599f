//! A contract's Results tab: its results, and the activity of the clean rooms that produced them.

use askama::{Template, filters::Safe};
use serde::Deserialize;
use tasks::CurrentText;

use super::header;
use crate::{
    clean_rooms::log,
    context::{ContractContext, PageContext},
    contract_tabs::Tab,
    error_page::Result,
    page::{self, PageLayout, Section},
    results,
};

#[derive(Template)]
#[template(path = "contracts/results.html")]
struct ResultsPage<'a> {
    frame: PageLayout,
    header: Safe<String>,
    contract: &'a str,
    rows: Safe<String>,
    log: Safe<String>,
}

#[derive(Debug, Deserialize)]
pub(super) struct ResultsQuery {
    /// The cursor from the previous page.
    after: Option<String>,
}

pub(super) async fn page(visit: &PageContext, now: &CurrentText, query: &ResultsQuery) -> Result {
    let view = ContractContext::new(visit, &now.id);
    let (rows, log) = tokio::join!(results::list(view, query.after.as_deref()), log::section(view));
    Ok(page::page(&ResultsPage {
        frame: visit.frame(Section::Contracts),
        header: header::html(now, Tab::Results)?,
        contract: &now.id,
        rows: rows?,
        log: log?,
    }))
}
