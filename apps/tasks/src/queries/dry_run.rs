//! Requests to the query engine on the author's machine, and the outcome of a run on synthetic data.

use std::{fmt, sync::Arc};

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Map, Value, json};
use tabular::Table;

use super::query::QueryDefinition;
use crate::queries::answers::Answer;

/// The outcome of running an analysis on synthetic data.
#[derive(Debug, Clone)]
pub enum DryRun {
    /// The answer computed from synthetic data.
    Answer(Arc<Answer>),
    /// The analysis text contains an error.
    Refused(QueryMistake),
    /// The query engine is missing or failed. The message says what to do.
    Missing(String),
}

/// An error in a query, as the query engine or the SQL translator reports it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct QueryMistake {
    /// One-based line number.
    pub line: usize,
    /// One-based position in the line, in characters, or `None` if the error concerns the whole line.
    pub column: Option<usize>,
    pub text: String,
    /// What to write instead.
    pub way_out: String,
    /// The further errors in the same SQL query.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub others: Vec<Self>,
}

impl QueryMistake {
    /// Returns this error and the further ones.
    pub fn all(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(&self.others)
    }
}

impl DryRun {
    /// Reads the response of the engine's command `try`.
    pub fn from_response(response: Result<&Value, &impl fmt::Display>) -> Self {
        match response.map(parse_response) {
            Ok(Some(Ok(answer))) => Self::Answer(Arc::new(answer)),
            Ok(Some(Err(mistake))) => Self::Refused(mistake),
            Ok(None) => Self::Missing("The preview returned a response that this version of cgs cannot read.".into()),
            Err(why) => Self::Missing(why.to_string()),
        }
    }
}

impl fmt::Display for QueryMistake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let column = self.column.map(|column| format!(", column {column}")).unwrap_or_default();
        write!(f, "Line {}{column}: {} {}", self.line, self.text, self.way_out)
    }
}

/// Builds the request for the engine's commands `try` and `accuracy`. `tables` are the descriptions that the analysis
/// pins. The title is left out, so that a cached response survives a change of title.
pub fn engine_request<'a>(
    tables: impl IntoIterator<Item = (&'a String, &'a Table)>,
    analysis: &QueryDefinition,
    values: &Map<String, Value>,
) -> Value {
    json!({"tables": descriptions(tables), "analysis": analysis.untitled(), "parameters": values})
}

pub(super) fn descriptions<'a>(tables: impl IntoIterator<Item = (&'a String, &'a Table)>) -> Value {
    tables.into_iter().map(|(name, table)| (name.clone(), json!(table))).collect()
}

/// Returns `None` if the response is neither a refusal nor a `T`.
pub(super) fn parse_response<T: DeserializeOwned>(response: &Value) -> Option<Result<T, QueryMistake>> {
    match response.get("refused") {
        Some(mistake) => QueryMistake::deserialize(mistake).ok().map(Err),
        None => T::deserialize(response).ok().map(Ok),
    }
}
