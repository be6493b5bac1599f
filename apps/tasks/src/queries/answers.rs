//! A clean room's answer to a question: either figures for groups of people, or the reason why the query failed.

mod audience;
mod export;
mod figure;
mod layout;
mod listing;
mod losses;
mod measures;
mod notes;
mod people_1;
mod report;
mod rounding;
mod text;
mod titles;

use std::collections::BTreeMap;

use client::{ContractState, Service};
use serde::Deserialize;
use serde_json::Value;
use tabular::Table;

use crate::data::tables::{PublishedTable, find_document};
pub use export::{ExportError, ExportFormat, Provenance, csv_field};
pub use figure::Figure;
pub use layout::CrossTable;
pub use losses::{Caveat, LOSSES_NOTE};
pub(crate) use losses::{Loss, WITHOUT_PERSON_NOTE, footnotes};
pub use measures::Measures;
pub use notes::{EngineNote, NOISE_NOTE, RowLimits, SumBounds, clamping_warning, describe_margins};
pub use people_1::{Counts, FUNNEL_NOTE, Group};
pub use report::{
    COUNT_TOO_HIGH, Cell, Column, Estimate, Grouping, GroupingKind, PROBABLY_TOO_HIGH, Quantile, QuantileBand, Report,
    Row, TOO_FEW, TOO_UNCERTAIN, Uncertainty,
};
pub use rounding::{CellText, Detail, ROUNDING_NOTE};
pub(crate) use text::after_quoted_text;
pub use text::{Language, MAX_TEXT_BYTES, QueryText};

/// The content of a clean room's answer to a question.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(untagged)]
pub enum Answer {
    /// The query failed after the budget had been charged.
    Failure {
        /// The clean room's error message.
        failure: String,
    },
    /// The result of a `people_2` or `people_3` analysis.
    Measures(Measures),
    /// The stored result of a `people_1` analysis.
    Counts(Box<Counts>),
}

impl Answer {
    /// Parses a result's content as an answer. Returns `None` if it is not a well-formed answer.
    pub fn parse(content: &[u8]) -> Option<Self> {
        let answer = serde_json::from_slice(content).ok()?;
        match &answer {
            Self::Counts(counts) if !counts.is_consistent() => None,
            _ => Some(answer),
        }
    }

    /// Arranges the figures and their caveats for display.
    ///
    /// # Errors
    /// Returns the clean room's message if the query failed.
    pub fn report(&self) -> Result<Report, &str> {
        match self {
            Self::Failure { failure } => Err(failure),
            Self::Measures(measures) => Ok(measures.report()),
            Self::Counts(counts) => Ok(counts.report()),
        }
    }
}

/// Fetches the accepted descriptions of the tables that an analysis can read, keyed by table name, in the versions
/// that it pins. `data` is the content of the analysis document.
pub async fn tables_of_query(
    service: &Service,
    contract: &str,
    data: &Value,
) -> client::Result<BTreeMap<String, Table>> {
    let mut tables = BTreeMap::new();
    let Some(text) = QueryText::from_document(data) else {
        return Ok(tables);
    };
    let names = text.possible_tables().into_iter().filter(|name| tabular::is_name(name));
    let candidates: Vec<_> = names.map(|name| (name, crate::data::tables::document(contract, name))).collect();
    // Listing the user documents only avoids requests for tables that do not exist, so tolerate a failure. Any member
    // can make the list too large to read by adding large labels to its own drafts.
    let ids: Vec<&str> = candidates.iter().map(|(_, id)| id.as_str()).collect();
    let listed = service.existing_user_documents(&ids).await.ok();
    for (name, id) in candidates {
        if listed.as_ref().is_some_and(|listed| !listed.contains(&id)) {
            continue;
        }
        if let Some(pin) = data.pointer(&format!("/analysis/tables/{name}")) {
            let published = PublishedTable::read(service, contract, name).await?;
            let mut versions = published.iter().flat_map(PublishedTable::versions);
            let pinned = versions.find(|version| pin.as_str() == Some(version.digest.as_str()));
            tables.extend(pinned.map(|version| (name.to_owned(), version.table.clone())));
            continue;
        }
        let Some(document) = find_document(service, &id).await? else {
            continue;
        };
        if document.state == ContractState::Accepted && document.contract_id == contract {
            let table = document.data.get("table").and_then(|table| Table::deserialize(table).ok());
            tables.extend(table.map(|table| (name.to_owned(), table)));
        }
    }
    Ok(tables)
}

/// Returns the labelled warnings that must be shown to the approvers of an analysis document.
pub fn warnings_for_approvers(data: &Value) -> Vec<(&'static str, String)> {
    let Some(text) = QueryText::from_document(data) else {
        return Vec::new();
    };
    let size = text.check_size().err().map(|why| ("size", why));
    size.into_iter().chain(text.funnel_note().map(|note| ("funnel", note.to_owned()))).collect()
}

/// Explains why no clean room could start a question, and who can fix the problem. `code` comes from
/// [`client::RunStatus::failure`].
pub fn explain_start_failure(code: &str) -> String {
    let why = match code {
        "DataMissing" => {
            "The clean room could not find the data for a table. The table's owner must provide the data again."
        }
        "KeyDoesNotOpen" => {
            "The clean room could not decrypt a table. Either the file in storage is not the one that its owner \
             granted access to, or the stored key is wrong. The owner must put the granted file where the clean room \
             reads it, or grant access to the file that is there."
        }
        "ConsentMissing" => {
            "A party has withdrawn its consent to the contract, a table or the analysis. If the clean room runs on a \
             trusted host, a table's owner may instead not have allowed trusted hosts."
        }
        "TableNotAccepted" => "The analysis uses a table whose owner has not published a table description.",
        "AnalysisNotUnderstood" => {
            "The clean room could not parse the analysis, or no longer supports its language or one of its \
             comparisons. Propose the query again."
        }
        protocol::codes::INPUT_REPLACED => {
            "An owner has changed a table's description in a way that affects the query. Propose the query again."
        }
        "BudgetNotCharged" => {
            "The analysis does not charge the privacy budget of every table that it reads. Create and approve an \
             analysis that does."
        }
        _ => return format!("The clean room could not start on the query: {code}."),
    };
    why.to_owned()
}

#[cfg(test)]
mod tests;
