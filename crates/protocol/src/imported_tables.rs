//! Tables that their owners have imported for jobs, as the service and the contract's parties see them (D120).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{jobs::GrantedInput, owner_access::grant_line};

/// The format of an imported table that is one Parquet file. No file name yields this format, so a job that signs it
/// never reads a raw file instead.
pub const FILE_FORMAT: &str = "table.parquet";

/// The format of an imported table whose parts are Parquet files with the same columns.
pub const PARTS_FORMAT: &str = "table.parquet.parts";

/// Prefix of the grant line with the columns that the owner shows to the parties. The line is a comment in an age key
/// file.
pub const COLUMNS_LINE: &str = "# cgs-columns: ";

/// Prefix of the grant line with the names of the shared columns that have no missing values. It is separate from
/// [`COLUMNS_LINE`], in which nodes of 0.3 accept only pairs.
pub const COMPLETE_LINE: &str = "# cgs-complete: ";

/// Prefix of the grant line with the shapes of a table's join keys, by column name. A table for queries has one.
pub const SHAPES_LINE: &str = "# cgs-shapes: ";

/// Prefix of the text with which an owner ends a grant, after a line break, to record what it has left out of a table.
/// From format level 9, the node stores both apart.
pub const EXCLUSIONS_LINE: &str = "# cgs-exclusions: ";

/// Splits a data grant from the exclusions that end it.
pub fn split_exclusions(value: &str) -> Option<(&str, &str)> {
    value.split_once(&format!("\n{EXCLUSIONS_LINE}")).filter(|(grant, _)| crate::owner_access::is_grant(grant))
}

/// What an owner has left out of a table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct StoredExclusions {
    /// The text that the owner last sent with a grant, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
}

/// A column of an imported table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct SharedColumn {
    /// The name by which jobs refer to the column.
    pub name: String,
    /// The column's type, such as `text`, `integer` or `decimal(18,2)`.
    #[serde(rename = "type")]
    pub kind: String,
    /// The shape of the column's IDs, such as `HH-099999`, if the owner shares one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shape: Option<String>,
}

/// A granted data set, with the columns that its owner shows to the parties.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct DescribedInput {
    #[serde(flatten)]
    pub input: GrantedInput,
    /// The columns of an imported table, as its owner states them. Absent unless the owner shares them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub columns: Option<Vec<SharedColumn>>,
    /// The names of the columns that have no missing values, as far as the owner shares this.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub complete: Vec<String>,
    /// The shape of the IDs of people in a table for queries, if the owner shares one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shape: Option<String>,
    /// The name of the encrypted file that the owner sends to the clean room's operator, if the grant states one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
}

impl DescribedInput {
    pub fn new(input: GrantedInput, columns: Option<Vec<SharedColumn>>) -> Self {
        Self { input, columns, complete: Vec::new(), shape: None, file: None }
    }
}

/// Returns whether data in this format is an imported table.
pub fn is_imported(format: &str) -> bool {
    matches!(format, FILE_FORMAT | PARTS_FORMAT)
}

/// Returns the [`COLUMNS_LINE`] for a grant. Each column is a pair, because a grant has little room.
pub fn columns_line(columns: &[SharedColumn]) -> String {
    let pairs: Vec<[&str; 2]> = columns.iter().map(|column| [&*column.name, &*column.kind]).collect();
    format!("{COLUMNS_LINE}{}\n", serde_json::json!(pairs))
}

/// Returns the columns in a grant's [`COLUMNS_LINE`], if it has a valid one.
pub fn shared_columns(grant: &str) -> Option<Vec<SharedColumn>> {
    let pairs: Vec<(String, String)> = serde_json::from_str(grant_line(grant, COLUMNS_LINE)?).ok()?;
    let mut shapes = shared_shapes(grant);
    let columns = pairs.into_iter().map(|(name, kind)| SharedColumn { shape: shapes.remove(&name), name, kind });
    Some(columns.collect())
}

/// Returns the shapes in a grant's [`SHAPES_LINE`].
pub fn shared_shapes(grant: &str) -> BTreeMap<String, String> {
    grant_line(grant, SHAPES_LINE).and_then(|line| serde_json::from_str(line).ok()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn column_name_cannot_add_a_line_to_a_grant() {
        let columns = vec![SharedColumn { name: "a\r\ncgs-key: {}".into(), kind: "text".into(), shape: None }];
        let line = columns_line(&columns);
        assert_eq!(line.lines().count(), 1);
        assert_eq!(shared_columns(&format!("KEY\n{line}")), Some(columns));
        assert_eq!(shared_columns("KEY\n# cgs-columns: [1]\n"), None);
    }
}
