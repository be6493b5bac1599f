//! Shows approvers the SQL of an analysis, once this machine has translated it to the signed text.

use askama::{Template, filters::Safe};
use client::UserDocument;
use workflows::{
    TextKind,
    analyses::{Analysis, CheckedSql, SqlSource},
    answers::tables_of_analysis,
};

use super::dry_run::{NoResponse, ask_translator};
use crate::{context::PageContext, error_page::Result, page::render, text_pages::TextPages as _};

#[derive(Template)]
#[template(path = "questions/sql.html")]
struct SqlView<'a> {
    author: Option<&'a str>,
    checked: std::result::Result<CheckedSql, String>,
    /// The page to load again while the translator is being installed.
    reload: Option<String>,
}

/// Returns a page section, or nothing if the analysis was not written in SQL.
pub(super) async fn html(visit: &PageContext, document: &UserDocument, analysis: &Analysis) -> Result<Safe<String>> {
    let Some(source) = SqlSource::from_labels(document.labels.as_ref()) else {
        return Ok(Safe(String::new()));
    };
    let tables = tables_of_analysis(visit.service(), &document.contract_id, &document.data).await?;
    let response = match source.request(analysis, &tables) {
        Ok(request) => ask_translator(&visit.site, request).await,
        Err(why) => Err(NoResponse::Failed(why)),
    };
    let view = SqlView {
        author: Some(&document.proposer_id).filter(|id| !id.is_empty()).map(|id| visit.names.of(id)),
        reload: matches!(response, Err(NoResponse::Installing(_)))
            .then(|| TextKind::UserDocument.address(&document.id)),
        checked: CheckedSql::new(response.map_err(|why| why.to_string()), analysis),
    };
    Ok(Safe(render(&view)?))
}
