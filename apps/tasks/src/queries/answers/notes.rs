//! The caveats that approvers and readers of an answer are shown: noise, bounds and row limits.

use std::{collections::BTreeMap, fmt::Display};

use serde::{Deserialize, Serialize};
use tabular::{Column, Rows, Table};

use super::figure::Figure;

/// Explains the protection that noise provides, carefully worded not to overstate it.
pub const NOISE_NOTE: &str =
    "Random noise limits what an answer can reveal about any one person (differential privacy).";

pub(super) const INTERVAL_NOTE: &str =
    "A range in brackets is a 95% interval. Like the margin of error (±), it covers only the noise.";

/// A caveat that follows from the analysis alone, such as a rule of an older language that affects it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EngineNote {
    pub code: String,
    pub text: String,
}

/// The range to which values are clamped before being summed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SumBounds {
    pub least: Figure,
    pub most: Figure,
}

/// Limits from the table descriptions that are applied to individual rows, before each person's value is computed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RowLimits {
    /// The range to which each value was clamped when the table was encrypted, by `TABLE.COLUMN`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub row_bounds: BTreeMap<String, SumBounds>,
    /// The maximum number of rows per person that the clean room uses, by table.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub row_limits: BTreeMap<String, u32>,
}

impl RowLimits {
    /// Records the range of a column that is summed or grouped by, if the column is clamped.
    pub fn add_bounds(&mut self, full_name: &str, column: &Column) {
        if let Column::Integer { least, most, clamp: true, .. } = *column {
            let bounds = SumBounds { least: least.into(), most: most.into() };
            self.row_bounds.insert(full_name.to_owned(), bounds);
        }
    }

    /// Records the row limit of a table that the query reads, if a person can have several rows in that table.
    pub fn add_limit(&mut self, name: &str, table: &Table) {
        if table.rows != Rows::One {
            self.row_limits.insert(name.to_owned(), table.row_limit());
        }
    }

    /// Returns a warning that lists the row limits and says that the margin of error excludes their bias. Returns
    /// `None` if there are no limits.
    pub fn warning(&self) -> Option<String> {
        let bounds = self.row_bounds.iter().map(|(column, SumBounds { least, most })| {
            format!("In each row, {column} is capped to the range {least} to {most}. ")
        });
        let limits = self.row_limits.iter().map(|(table, limit)| {
            let rows = crate::pluralise((*limit).into(), "row");
            format!("The clean room uses at most {rows} per person in {table}. ")
        });
        let sentences: String = bounds.chain(limits).collect();
        (!sentences.is_empty())
            .then(|| format!("{sentences}The margin of error does not account for the effect of these limits."))
    }
}

/// Formats the margins of error computed by a clean room as a sentence.
pub fn describe_margins(people_within: impl Display, sum_within: Option<Figure>) -> String {
    let people = if people_within.to_string() == "1" { "person" } else { "people" };
    let sums = sum_within.map_or_else(String::new, |within| format!(" and ±{within} for sums"));
    format!("Margin of error: ±{people_within} {people}{sums}, at 95% confidence.")
}

/// Returns a warning that each person's value in a sum is clamped, and that the margin of error excludes the resulting
/// bias.
pub fn clamping_warning(bounds: Option<SumBounds>) -> String {
    let (least, most) = bounds.map_or_else(
        || ("the lower bound".to_owned(), "the upper bound".to_owned()),
        |bounds| (bounds.least.to_string(), bounds.most.to_string()),
    );
    format!(
        "Values are capped, so a person above {most} counts as {most} and a person below {least} counts as {least}. \
         The margin of error covers only the noise, so the true sum and mean may fall well outside it."
    )
}
