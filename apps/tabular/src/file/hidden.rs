//! The rows and columns that a workbook hides, and the data owner's decision about them (D209).

use std::{collections::BTreeSet, fmt, str::FromStr};

use itertools::Itertools as _;
use serde::{Deserialize, Serialize};

use crate::wording::{format_names, pluralise};

/// What happens to a workbook's hidden rows and columns. The greater choice discloses less.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum HiddenChoice {
    Include,
    Omit,
}

impl FromStr for HiddenChoice {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "include" => Ok(Self::Include),
            "omit" => Ok(Self::Omit),
            _ => Err("choose omit or include"),
        }
    }
}

/// The hidden rows and columns of a sheet that contain values, by their zero-based indices.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct HiddenCells {
    pub rows: BTreeSet<u32>,
    pub columns: BTreeSet<u32>,
}

impl fmt::Display for HiddenCells {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rows = pluralise(self.rows.len() as u64, "hidden or filtered row", "hidden or filtered rows");
        let letters: Vec<String> = self.columns.iter().copied().map(column_letters).collect();
        let columns = pluralise(letters.len() as u64, "hidden column", "hidden columns");
        let columns = format!("{columns} ({})", format_names(&letters));
        let parts = [(!self.rows.is_empty()).then_some(rows), (!letters.is_empty()).then_some(columns)];
        f.write_str(&parts.into_iter().flatten().join(" and "))
    }
}

/// Returns a column's label in a spreadsheet, such as `AB`.
fn column_letters(index: u32) -> String {
    let mut letters = (index / 26).checked_sub(1).map(column_letters).unwrap_or_default();
    letters.push(char::from(b'A' + (index % 26) as u8));
    letters
}
