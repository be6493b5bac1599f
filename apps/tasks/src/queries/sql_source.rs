//! The SQL from which a query was translated.
//!
//! Approvers sign only the translation. The SQL is stored in a label, which older clients ignore and no ballot covers, so
//! it is shown only after the approver's own machine has translated it to exactly the signed text (D168).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tabular::Table;

use super::{QueryDefinition, SqlQuery, Translation, dry_run::descriptions};
use crate::{jobs::visible_script, queries::answers::Language};

/// The label of a query's document that holds its [`SqlSource`], as JSON text.
pub const SQL_LABEL: &str = "cgs-sql";

/// Everything that the author has passed to the translator, apart from the signed parameters.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SqlSource {
    sql: String,
    bounds: BTreeMap<String, String>,
    units: BTreeMap<String, String>,
}

/// SQL whose translation is the signed text.
#[derive(Debug)]
pub struct CheckedSql {
    /// The SQL in order, with hidden characters made visible. Each piece says whether it is a comment.
    pub pieces: Vec<(String, bool)>,
    /// The bounds that the author has chosen, which the SQL does not state.
    pub bounds: Vec<String>,
    /// How an answer differs from the result in a database.
    pub notes: Vec<String>,
    /// See [`Translation::selected`].
    pub selected: usize,
}

impl From<&SqlQuery<'_>> for SqlSource {
    fn from(query: &SqlQuery<'_>) -> Self {
        Self { sql: query.sql.to_owned(), bounds: query.bounds.clone(), units: query.units.clone() }
    }
}

impl SqlSource {
    pub fn from_labels(labels: Option<&BTreeMap<String, Value>>) -> Option<Self> {
        serde_json::from_str(labels?.get(SQL_LABEL)?.as_str()?).ok()
    }

    pub(crate) fn to_labels(source: Option<&Self>) -> BTreeMap<String, Value> {
        source.map(|source| (SQL_LABEL.to_owned(), json!(source).to_string().into())).into_iter().collect()
    }

    /// Builds the translator's request, for the tables that `analysis` reads.
    ///
    /// # Errors
    /// Returns a user-facing message if the SQL is too long.
    pub fn request(&self, analysis: &QueryDefinition, tables: &BTreeMap<String, Table>) -> Result<Value, String> {
        let query =
            SqlQuery { sql: &self.sql, bounds: &self.bounds, units: &self.units, parameters: &analysis.parameters };
        query.request_for(descriptions(tables))
    }
}

impl CheckedSql {
    /// Compares the response to [`SqlSource::request`] with the signed analysis.
    ///
    /// # Errors
    /// Says in whole sentences why the SQL is not shown.
    pub fn new(response: Result<Value, String>, analysis: &QueryDefinition) -> Result<Self, String> {
        let checked = response.and_then(|response| Self::from_response(&response, analysis));
        checked.map_err(|why| format!("The author's SQL is not shown, so read the signed query instead. {why}"))
    }

    fn from_response(response: &Value, analysis: &QueryDefinition) -> Result<Self, String> {
        // A refusal quotes the SQL, which has not been checked.
        let translation =
            Translation::from_response(response)?.map_err(|_| "The translator on this machine refuses it.")?;
        if translation.text.as_ref() != Some(&analysis.text) || analysis.language != Language::People3 {
            return Err("This machine translates it to another query. The author may have changed the query or used another version of cgs.".into());
        }
        let pieces = translation.pieces.iter().enumerate().map(|(at, piece)| (visible_script(piece), at % 2 == 1));
        let bounds =
            translation.bounds.into_iter().map(|bound| format!("{}: {}", bound.label, bound.value.unwrap_or_default()));
        Ok(Self {
            pieces: pieces.collect(),
            bounds: bounds.collect(),
            notes: translation.notes,
            selected: translation.selected,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, language: &str) -> Result<CheckedSql, String> {
        let analysis =
            QueryDefinition::from_document(&json!({"analysis": {"language": language, "text": "people in t"}}));
        let pieces = ["SELECT count(*) ", "-- \u{202e}only totals", "\nFROM t"];
        let response = json!({"text": text, "bounds": [], "columns": [], "notes": [], "pieces": pieces});
        CheckedSql::from_response(&response, &analysis.unwrap())
    }

    #[test]
    fn sql_is_shown_only_if_it_translates_to_the_signed_text() {
        let pieces = check("people in t", "people_3").unwrap().pieces;
        assert_eq!(pieces.iter().map(|(_, is_comment)| *is_comment).collect::<Vec<_>>(), [false, true, false]);
        assert!(!pieces[1].0.contains('\u{202e}'));
        assert!(check("people in t ", "people_3").is_err() && check("people in t", "people_2").is_err());
    }

    #[test]
    fn source_survives_its_label() {
        let source = SqlSource { sql: "SELECT 1".into(), ..SqlSource::default() };
        assert_eq!(SqlSource::from_labels(Some(&SqlSource::to_labels(Some(&source)))), Some(source));
        assert_eq!(SqlSource::from_labels(Some(&BTreeMap::from([(SQL_LABEL.into(), json!("{"))]))), None);
    }
}
