//! The document that holds an analysis.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use strict_input::{amount::Amount, json::unquoted, visible::collapse_whitespace};

use crate::{
    parameters::{Parameter, ParameterText},
    queries::answers::{Language, QueryText},
};

/// Maximum length of a title that the service accepts.
pub const MAX_TITLE_CHARS: usize = 100;

/// Maximum length of a list of parameter values.
const MAX_VALUES_BYTES: usize = 1000;

/// A query with everything else that its approvers sign.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct QueryDefinition {
    /// The name shown to people. Analyses from older versions of cgs have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    pub language: Language,
    /// The analysis text, with one statement per line.
    pub text: String,
    /// The digest of each table description that the analysis uses instead of the table's first description.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tables: BTreeMap<String, String>,
    /// The parameters that a question fills in, in document order.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    pub parameters: Map<String, Value>,
    /// The minimum size of a group that is shown in an answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub smallest_group: Option<u64>,
    /// The amount that each answer charges to each budget.
    #[serde(default)]
    pub amounts: BTreeMap<String, Amount>,
    /// IDs of the members that may ask questions, or `None` for all members that vote on the contract.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub askers: Option<Vec<String>>,
    /// When the analysis expires and can no longer be run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
}

impl QueryDefinition {
    /// Parses a document's data. Returns `None` if it is not an analysis for the query engine, or exceeds
    /// the size limits.
    pub fn from_document(data: &Value) -> Option<Self> {
        let members = data.as_object().filter(|members| members.len() == 1)?;
        let analysis = Self::deserialize(members.get("analysis")?).ok()?;
        analysis.source().check_size().is_ok().then_some(analysis)
    }

    pub fn to_document(&self) -> Value {
        json!({ "analysis": self })
    }

    pub(super) fn untitled(&self) -> Self {
        Self { title: None, ..self.clone() }
    }

    /// Returns the title, or the document's `name` if the analysis has no title.
    pub fn title_or<'a>(&'a self, name: &'a str) -> &'a str {
        self.title.as_deref().unwrap_or(name)
    }

    /// Lists parameter values in the order of the parameters, such as `youngest = 60 and group = patients.ward`.
    pub fn describe_values(&self, values: &Map<String, Value>) -> String {
        let mut parts = Vec::new();
        let mut length = 0;
        for (name, value) in self.parameters.keys().filter_map(|name| values.get_key_value(name)) {
            let part = format!("{name} = {}", unquoted(value));
            length += part.len();
            if length > MAX_VALUES_BYTES {
                parts.push("other values".to_owned());
                break;
            }
            parts.push(part);
        }
        crate::format_list(&parts)
    }

    /// Describes everything that is signed besides the text and the amounts, with a label each.
    pub fn settings(&self, names: &client::Names) -> Vec<(&'static str, String)> {
        let mut settings = Vec::from_iter(self.title.clone().map(|title| ("title", title)));
        settings.push(("language", unquoted(&json!(self.language))));
        settings.extend(
            self.choices().into_iter().map(|(name, range)| ("parameter", format!("{name}: {}", range.describe()))),
        );
        settings.extend(
            self.tables
                .iter()
                .map(|(name, digest)| ("table", format!("{name}, as described with the digest {digest}"))),
        );
        settings.extend(
            self.smallest_group
                .map(|least| ("small groups", format!("hidden if they may contain fewer than {least} people"))),
        );
        settings.extend(self.askers.as_ref().map(|ids| ("who can ask", crate::jobs::list_members(ids, names))));
        settings.extend(self.until.clone().map(|until| ("until", until)));
        settings
    }

    /// Returns the analysis text together with its parameters.
    pub fn source(&self) -> QueryText<'_> {
        QueryText::new(self.language, &self.text, &self.parameters)
    }

    /// Returns each parameter's name and allowed values.
    pub fn choices(&self) -> Vec<(&str, Parameter)> {
        let choices = self.parameters.iter();
        choices.filter_map(|(name, range)| Some((name.as_str(), Parameter::deserialize(range).ok()?))).collect()
    }

    /// Returns a default value for each parameter: the bounds that give the widest allowed range, or the first choice
    /// for a string.
    pub fn default_values(&self) -> Map<String, Value> {
        let words = self.text.split(|c: char| c.is_whitespace() || matches!(c, '(' | ')' | ','));
        let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
        let ends = words.windows(3).filter_map(|words| match words {
            [_, "to" | "below", end] | [end, "or", "less"] => end.strip_prefix('$'),
            _ => None,
        });
        let ends: BTreeSet<&str> = ends.collect();
        let usual = |(name, range): (&str, Parameter)| (name.to_owned(), range.default_value(ends.contains(name)));
        self.choices().into_iter().map(usual).collect()
    }
}

/// Collapses the whitespace in a title. Returns `None` if the service would refuse the title.
pub fn clean_title(typed: &str) -> Option<String> {
    let title = collapse_whitespace(typed);
    let has_valid_length = (1..=MAX_TITLE_CHARS).contains(&title.chars().count());
    (has_valid_length && !title.chars().any(char::is_control)).then_some(title)
}
