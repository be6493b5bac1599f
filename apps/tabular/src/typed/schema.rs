//! The names and types of an imported table's columns.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{choice::ColumnChoice, value_type::ValueType};
use crate::HiddenChoice;

/// The columns of an imported table, and how its source is read. It contains no values from the rows, apart from the
/// words that the data owner has declared as missing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Schema {
    pub(super) columns: Vec<SchemaColumn>,
    /// The choices for the source's columns that are left out, by lower-case name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) removed: BTreeMap<String, ColumnChoice>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) header: Option<Vec<String>>,
    /// The number of rows above the header row that the owner has confirmed as titles by listing the names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) title_rows: Option<usize>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) sheet: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) encoding: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_backslash_escapes: bool,
    /// Whether quotation marks enclose values, if the owner has said so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) has_quotes: Option<bool>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) hidden: Option<HiddenChoice>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SchemaColumn {
    pub(super) name: String,
    #[serde(rename = "type")]
    pub(super) kind: ValueType,
    /// The owner's choices, and the formats that the values have settled.
    #[serde(default, skip_serializing_if = "ColumnChoice::is_empty")]
    pub(super) reading: ColumnChoice,
    /// `None` until the column has had a number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) unit: Option<Unit>,
    /// Whether the column is text only because it has never had a value.
    #[serde(default, rename = "untyped", skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_untyped: bool,
}

/// The symbol that accompanies a column's numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Unit {
    Plain,
    Percent,
    Currency(char),
}

impl Schema {
    /// Creates a schema for a table of which only the names and types are known.
    pub fn from_columns(columns: impl IntoIterator<Item = (String, ValueType)>) -> Self {
        let columns = columns.into_iter().map(|(name, kind)| SchemaColumn {
            name,
            kind,
            reading: ColumnChoice::default(),
            unit: None,
            is_untyped: false,
        });
        Self { columns: columns.collect(), ..Self::default() }
    }

    /// Returns the encoding that the owner has chosen for the table's text files.
    pub fn encoding(&self) -> Option<&str> {
        self.encoding.as_deref()
    }

    /// Returns the name and type of each column, in order.
    pub fn columns(&self) -> impl ExactSizeIterator<Item = (&str, ValueType)> + Clone {
        self.columns.iter().map(|column| (column.name.as_str(), column.kind))
    }
}
