//! Checks and explains a stored analysis for its approvers. This needs Python, and only SQL needs a download.

use std::collections::BTreeMap;

use client::UserDocument;
use serde_json::Value;
use tasks::{
    error::{Result, TaskError, bail},
    queries::{
        Accuracy, CheckedSql, QueryDefinition, SqlSource,
        answers::{QueryText, tables_of_query},
        engine_request,
        test_run::{QueryDryRun, QueryDryRunError},
    },
    voting::decisions::DocumentDecision,
};

use super::text;
use crate::{
    context::{Context, Session},
    output::{PAGE_WIDTH, Table, one_line, wrap},
};

type Descriptions = BTreeMap<String, tabular::Table>;

/// Adds everything that an approver must know about a document's data to `table`.
pub(crate) fn describe(data: &Value, decision: &DocumentDecision, table: &mut Table) {
    match QueryDefinition::from_document(data) {
        Some(analysis) => text::add_facts(table, &ask_engine(&analysis, &decision.tables).0),
        None => text::add_sentences(table, "limits", &decision.presumed_limits),
    }
    if let Some(cost) = &decision.cost {
        table.pair("cost", one_line(cost));
    }
    for (label, warning) in &decision.warnings {
        table.pair(label, warning);
    }
}

/// Formats the SQL of a query if this machine translates it to the signed text, and otherwise says why it does not.
pub(crate) async fn format_sql(
    source: Option<&SqlSource>,
    author: &str,
    (data, decision): (&Value, &DocumentDecision),
    context: &Context,
) -> Result<String> {
    let Some((source, analysis)) = source.zip(QueryDefinition::from_document(data)) else {
        return Ok(String::new());
    };
    let checked = match check_sql(source.request(&analysis, &decision.tables), &analysis, context).await? {
        Ok(checked) => checked,
        Err(why) => return Ok(format!("{}\n", one_line(&why))),
    };
    let mut table = Table::pairs();
    text::add_sentences(&mut table, "bounds", &checked.bounds);
    text::add_sentences(&mut table, "differences", &checked.notes);
    Ok(format!(
        "SQL from {}:\n{}{table}This machine has translated it to exactly the query that you sign:\n",
        one_line(author),
        quote_sql(&checked)
    ))
}

/// Sends a [`SqlSource::request`] to the translator. The inner error says why the SQL must not be shown.
pub(crate) async fn check_sql(
    request: std::result::Result<Value, String>,
    analysis: &QueryDefinition,
    context: &Context,
) -> Result<std::result::Result<CheckedSql, String>> {
    let response = match request {
        Ok(request) => match QueryDryRun::default().install_and_translate(&request, context.reporter()).await {
            Ok(response) => response.map_err(|why| why.to_string()),
            Err(TaskError::Interrupted) => return Err(TaskError::Interrupted),
            Err(why) => Err(text_diff::sentence(&why.to_string())),
        },
        Err(why) => Err(why),
    };
    Ok(CheckedSql::new(response, analysis))
}

/// Only the margin tells comments from code, because the SQL can imitate anything within a line.
pub(crate) fn quote_sql(sql: &CheckedSql) -> String {
    let mut text = String::new();
    for (piece, is_comment) in &sql.pieces {
        let margin = if *is_comment { "  unchecked comment: " } else { "  | " };
        for line in wrap(piece.trim_end().trim_start_matches('\n'), PAGE_WIDTH - margin.len()).lines() {
            text += &format!("{margin}{line}\n");
        }
    }
    text
}

/// Refuses an analysis that no clean room can run.
pub(crate) async fn check_before_proposing(document: &UserDocument, session: &Session, context: &Context) -> Result {
    let UserDocument { id, contract_id, data, .. } = document;
    let fault = match QueryDefinition::from_document(data) {
        None => QueryText::from_document(data).and_then(|source| source.check_size().err()),
        Some(analysis) => {
            let (facts, failure) = ask_engine(&analysis, &tables_of_query(session, contract_id, data).await?);
            if let Some(why) = failure {
                context.note(format!("warning: the query of {id} was not checked. {why}"));
            }
            facts.refusal.map(|mistake| text::mistake_in_query(id, &analysis, &mistake))
        }
    };
    let Some(fault) = fault else {
        return Ok(());
    };
    let edit = context.command(&format!("user-document edit {id}"));
    bail!("{fault}\nNothing was proposed. Correct the draft: {edit}")
}

/// Returns what is known about an analysis, and the error if the query engine could not be asked.
fn ask_engine(analysis: &QueryDefinition, tables: &Descriptions) -> (Accuracy, Option<QueryDryRunError>) {
    let values = analysis.default_values();
    let response = QueryDryRun::default().accuracy(&engine_request(tables, analysis, &values));
    let facts = Accuracy::with_lookup(|name| tables.get(name), analysis, &values, response.as_ref());
    (facts, response.err())
}
