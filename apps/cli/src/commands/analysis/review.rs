//! Checks and explains a stored analysis for its approvers. This needs Python, but downloads nothing.

use std::collections::BTreeMap;

use client::UserDocument;
use serde_json::Value;
use toolkit::{
    dry_run::{AnalysisDryRun, AnalysisDryRunError},
    error::{Result, bail},
    output::{Table, one_line},
};
use workflows::{
    analyses::{Accuracy, Analysis, engine_request},
    answers::{AnalysisText, Language, tables_of_analysis},
    decisions::DocumentDecision,
};

use super::text;
use crate::context::{Context, Session};

type Descriptions = BTreeMap<String, tabular::Table>;

/// Adds everything that an approver must know about a document's data to `table`.
pub(crate) fn describe(data: &Value, decision: &DocumentDecision, table: &mut Table) {
    match Analysis::from_document(data) {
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

/// Refuses an analysis that no clean room can run. For the languages before `people_3`, only a strict profile refuses,
/// and other profiles warn, because existing scripts can propose an analysis before its tables are published.
pub(crate) async fn check_before_proposing(document: &UserDocument, session: &Session, context: &Context) -> Result {
    let UserDocument { id, contract_id, data, .. } = document;
    let fault = match Analysis::from_document(data) {
        None => AnalysisText::from_document(data).and_then(|source| source.check_size().err()),
        Some(analysis) => {
            let (facts, failure) = ask_engine(&analysis, &tables_of_analysis(session, contract_id, data).await?);
            if let Some(why) = failure {
                context.note(format!("warning: the query of {id} was not checked. {why}"));
            }
            facts.refusal.map(|mistake| text::mistake_in_analysis(id, &analysis, &mistake))
        }
    };
    let Some(fault) = fault else {
        return Ok(());
    };
    if data.pointer("/analysis/language") == Some(&serde_json::json!(Language::People3)) || session.is_strict()? {
        let edit = context.command(&format!("user-document edit {id}"));
        bail!("{fault}\nNothing was proposed. Correct the draft: {edit}");
    }
    context.note(format!("warning: the clean room cannot run this query on the current tables.\n{fault}"));
    Ok(())
}

/// Returns what is known about an analysis, and the error if the query engine could not be asked.
fn ask_engine(analysis: &Analysis, tables: &Descriptions) -> (Accuracy, Option<AnalysisDryRunError>) {
    let values = analysis.default_values();
    let response = AnalysisDryRun::default().accuracy(&engine_request(tables, analysis, &values));
    let facts = Accuracy::with_lookup(|name| tables.get(name), analysis, &values, response.as_ref());
    (facts, response.err())
}
