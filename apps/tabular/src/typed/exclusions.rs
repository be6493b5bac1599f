//! What a data owner has left out of a table (D208).

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{
    choice::{ColumnChoice, Flag},
    schema::Schema,
};
use crate::HiddenChoice;

/// The choices that keep columns or rows from clean rooms. Unlike a schema, they apply to any later file of the table.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Exclusions {
    /// The columns that are removed or that leave out rows, by lower-case name.
    pub(super) columns: BTreeMap<String, ColumnChoice>,
    pub hidden: Option<HiddenChoice>,
    /// The columns that the owner provides although the table's description for queries left them out, by lower-case
    /// name.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub added: BTreeSet<String>,
    /// The columns whose shape the parties do not see, by lower-case name.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub shapeless: BTreeSet<String>,
}

impl Exclusions {
    /// Adds whatever `other` leaves out. Its added columns are ignored, because `other` can predate the description.
    pub fn extend(&mut self, other: Self) {
        for (name, choice) in other.columns {
            let known = self.columns.entry(name).or_default();
            *known = std::mem::take(known).merged(&choice);
        }
        self.hidden = self.hidden.max(other.hidden);
        self.shapeless.extend(other.shapeless);
    }

    /// Returns whether the column with this header is left out.
    pub fn removes(&self, header: &str) -> bool {
        self.columns.get(&header.to_lowercase()).is_some_and(|choice| choice.has(Flag::Removed))
    }

    /// Returns a removed column that is not among the `headers`, and may therefore have another name.
    pub fn missing_from(&self, headers: &[String]) -> Option<&str> {
        self.columns.keys().map(String::as_str).find(|name| headers.iter().all(|header| header.to_lowercase() != *name))
    }

    /// Returns a column by which rows are left out.
    pub fn row_filter(&self) -> Option<&str> {
        self.columns.iter().find(|(_, choice)| choice.drops_rows()).map(|(name, _)| name.as_str())
    }

    pub fn has_columns(&self) -> bool {
        !self.columns.is_empty()
    }

    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl Schema {
    /// Returns what an import with this schema leaves out.
    pub fn exclusions(&self) -> Exclusions {
        let filters = self.columns.iter().filter(|column| column.reading.drops_rows());
        let mut columns = self.removed.clone();
        columns.extend(filters.map(|column| (column.name.to_lowercase(), column.reading.row_filter())));
        let shapeless = self.columns.iter().filter(|column| column.reading.has(Flag::NoShape));
        let shapeless = shapeless.map(|column| column.name.to_lowercase()).collect();
        Exclusions { columns, hidden: self.hidden, added: BTreeSet::new(), shapeless }
    }
}
