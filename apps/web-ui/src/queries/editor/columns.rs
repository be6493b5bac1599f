//! Lists the tables and columns that a query can use.

use askama::Template;
use client::Names;
use tabular::{Column, Rows};

use crate::queries::catalog::DescribedTable;

/// A longer list of choices is folded.
const MAX_UNFOLDED_CHOICES: usize = 8;

/// Maximum number of choices listed for a column. A code list can have thousands.
const MAX_LISTED_CHOICES: usize = 300;

/// The tables after this many are folded.
const MAX_UNFOLDED_TABLES: usize = 3;

#[derive(Template)]
#[template(path = "queries/columns.html")]
pub(super) struct TableList<'a> {
    /// Each table with its owner's name.
    tables: Vec<(&'a DescribedTable, String)>,
}

impl<'a> TableList<'a> {
    /// Lists the tables that `query` mentions before the others.
    pub(super) fn new(tables: &'a [DescribedTable], names: &Names, query: &str) -> Self {
        let mut tables: Vec<&DescribedTable> = tables.iter().collect();
        tables.sort_by_cached_key(|table| query.find(&table.name).unwrap_or(usize::MAX));
        let with_owner = |table: &'a DescribedTable| (table, names.of(&table.owner).to_owned());
        Self { tables: tables.into_iter().map(with_owner).collect() }
    }
}

fn kind(column: &Column) -> &'static str {
    match column {
        Column::Date { time: true, .. } => "date and time",
        Column::Date { .. } => "date",
        Column::Integer { decimals: 0, .. } => "integer",
        Column::Integer { .. } => "decimal",
        Column::Text { .. } => "text",
    }
}

/// Describes a column's range, or the number of its choices.
fn extent(column: &Column) -> String {
    match column {
        Column::Date { least, most, .. } => format!("{least} to {most}"),
        Column::Integer { least, most, decimals, .. } => {
            let point = if *decimals == 0 { "" } else { "." };
            let zeros = "0".repeat(usize::from(*decimals));
            let [least, most] = [least, most].map(|end| tasks::format_number(end).replace('-', "−"));
            format!("{least}{point}{zeros} to {most}{point}{zeros}")
        }
        Column::Text { choices, .. } if choices.len() > MAX_LISTED_CHOICES => {
            format!("The first {MAX_LISTED_CHOICES} of {} values", crate::text::count(choices.len()))
        }
        Column::Text { choices, .. } => format!("{} values", choices.len()),
    }
}
