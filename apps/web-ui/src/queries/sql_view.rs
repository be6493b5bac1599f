//! Shows approvers and readers of an answer the SQL of an analysis, once this machine has translated it to the signed
//! text.

use askama::{Template, filters::Safe};
use client::UserDocument;
use tasks::{
    TextKind,
    queries::{CheckedSql, QueryDefinition, SqlSource, answers::tables_of_query},
};

use super::dry_run::{NoResponse, ask_translator};
use crate::{
    context::{PageContext, PartContext},
    error_page::Result,
    page::render_part,
    text_pages::TextPages as _,
};

#[derive(Template)]
#[template(path = "queries/sql.html")]
struct SqlSection<'a> {
    author: Option<&'a str>,
    view: SqlView,
}

#[derive(Template)]
#[template(path = "queries/sql_checked.html")]
pub(crate) struct SqlView {
    checked: std::result::Result<CheckedSql, String>,
    /// The page to load again while the translator is being installed.
    pub(crate) reload: Option<String>,
}

impl SqlView {
    /// Checks the SQL behind the answer at `address`. Returns `None` if the analysis was not written in SQL.
    pub(crate) async fn for_answer(
        context: &PartContext,
        contract: &str,
        id: &str,
        address: String,
    ) -> Result<Option<Self>> {
        let Some(question) = context.service().run_status(contract, id).await? else {
            return Ok(None);
        };
        let document = context.service().user_document(&question.analysis).await?;
        Ok(Self::check(context, &document, address).await)
    }

    pub(crate) fn sql(&self) -> Option<&CheckedSql> {
        self.checked.as_ref().ok()
    }

    async fn check(context: &PartContext, document: &UserDocument, address: String) -> Option<Self> {
        let source = SqlSource::from_labels(document.labels.as_ref())?;
        let analysis = QueryDefinition::from_document(&document.data)?;
        let tables = tables_of_query(context.service(), &document.contract_id, &document.data).await;
        let request = tables.map_err(|why| why.to_string()).and_then(|tables| source.request(&analysis, &tables));
        let response = match request {
            Ok(request) => ask_translator(&context.site, request).await,
            Err(why) => Err(NoResponse::Failed(why)),
        };
        Some(Self {
            reload: matches!(response, Err(NoResponse::Installing(_))).then_some(address),
            checked: CheckedSql::new(response.map_err(|why| why.to_string()), &analysis),
        })
    }
}

/// Returns a page section, or nothing if the analysis was not written in SQL.
pub(super) async fn html(visit: &PageContext, document: &UserDocument) -> Result<Safe<String>> {
    let Some(view) = SqlView::check(visit, document, TextKind::UserDocument.address(&document.id)).await else {
        return Ok(Safe(String::new()));
    };
    let author = Some(&document.proposer_id).filter(|id| !id.is_empty()).map(|id| visit.names.of(id));
    render_part(&SqlSection { author, view })
}
