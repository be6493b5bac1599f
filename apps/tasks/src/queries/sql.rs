//! Recognises SQL, and exchanges messages with its translator (`packages/sql`).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::{
    dry_run::{QueryMistake, descriptions, parse_response},
    tables::{AvailableTables, DescribedTable},
};
use crate::queries::answers::MAX_TEXT_BYTES;

/// The first words of SQL statements. The translator explains why it accepts only queries.
const FIRST_WORDS: [&str; 22] = [
    "select", "with", "from", "values", "insert", "update", "delete", "merge", "create", "alter", "drop", "truncate",
    "copy", "attach", "pragma", "explain", "describe", "show", "set", "call", "install", "load",
];

/// A query in SQL, with the settings that SQL cannot express.
#[derive(Debug, Clone, Copy)]
pub struct SqlQuery<'a> {
    pub sql: &'a str,
    /// The typed value of each [`Bound`], by name.
    pub bounds: &'a BTreeMap<String, String>,
    /// The units of result columns, by column name.
    pub units: &'a BTreeMap<String, String>,
    pub parameters: &'a Map<String, Value>,
}

/// The translator's response to SQL that it accepts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Translation {
    /// The query in `people_3`, or `None` while a bound has no value.
    pub text: Option<String>,
    pub bounds: Vec<Bound>,
    /// The names of the result columns that are measures.
    pub columns: Vec<String>,
    /// How many of the `columns`, from the first, the SQL selects. The others are only used in calculations or
    /// conditions.
    #[serde(default, skip_serializing)]
    pub selected: usize,
    /// Sentences about how an answer differs from the result in a database.
    pub notes: Vec<String>,
    /// The whole SQL as the translator has read it. Code and comments alternate, starting with code.
    #[serde(default, skip_serializing)]
    pub pieces: Vec<String>,
}

/// A limit on one person's contribution, which the author must choose.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bound {
    pub name: String,
    pub kind: BoundKind,
    pub label: String,
    pub hint: String,
    pub value: Option<String>,
}

/// What a [`Bound`] limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum BoundKind {
    /// The number of groups in which a person counts.
    Groups,
    /// The number of a person's rows.
    Rows,
    /// A value, to a range such as `0..20000`.
    Range,
}

impl SqlQuery<'_> {
    /// Builds the translator's request.
    ///
    /// # Errors
    /// Returns a user-facing message if the contract has no tables, or if the query is too long.
    pub fn request(&self, tables: &AvailableTables) -> Result<Value, String> {
        if tables.all.is_empty() {
            return Err("The contract has no tables yet.".into());
        }
        self.request_for(descriptions(tables.all.iter().map(DescribedTable::entry)))
    }

    pub(super) fn request_for(&self, tables: Value) -> Result<Value, String> {
        let bytes = self.sql.len();
        if bytes > MAX_TEXT_BYTES {
            return Err(format!("The query is {bytes} bytes long, and the limit is {MAX_TEXT_BYTES}."));
        }
        Ok(json!({
            "tables": tables,
            "sql": self.sql, "bounds": self.bounds, "units": self.units, "parameters": self.parameters,
        }))
    }
}

impl Translation {
    /// Reads the translator's response, which is a translation or a refusal.
    ///
    /// # Errors
    /// Returns a user-facing message if the response is neither.
    pub fn from_response(response: &Value) -> Result<Result<Self, QueryMistake>, String> {
        parse_response(response).ok_or_else(|| "The SQL translator returned a response that cgs cannot read.".into())
    }
}

/// Returns whether a query is written in SQL, rather than in the query language.
pub fn is_sql(text: &str) -> bool {
    let text = text.trim_start_matches(|c: char| c.is_whitespace() || matches!(c, '(' | '\u{feff}'));
    // The query language has no comments.
    if text.starts_with("--") || text.starts_with("/*") {
        return true;
    }
    let (first, rest) = text.split_at(text.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(text.len()));
    // A subset can have any name, as in `update is visits with …`.
    let defines_subset = rest.split_whitespace().next() == Some("is");
    !defines_subset && FIRST_WORDS.iter().any(|word| first.eq_ignore_ascii_case(word))
}
