//! The owner's answers to the questions about a table, as the forms submit them.

use itertools::Itertools;
use tabular::Table;
use tasks::data::{import::parse_choice, table::apply_choice};

/// Returns the choices so far and the newly selected answers, with one `NAME=CHOICE` on each line.
pub(crate) fn lines(form: &[(String, String)]) -> String {
    let named = |field: &'static str| form.iter().filter(move |(name, _)| name == field);
    named("columns")
        .chain(named("answer"))
        .flat_map(|(_, text)| text.lines())
        .filter(|line| !line.is_empty())
        .join("\n")
}

/// Applies such lines to a description, or returns a sentence about the first that does not suit it.
pub(super) fn apply(lines: &str, table: &mut Table) -> Result<(), String> {
    for line in lines.lines() {
        let (column, choice) = parse_choice(line).map_err(|why| text_diff::sentence(&why))?;
        if !apply_choice(table, &column, &choice).map_err(|why| text_diff::sentence(&why.to_string()))? {
            return Err(format!("The description has no column {column:?}. Remove its line under “Your answers”."));
        }
    }
    Ok(())
}
