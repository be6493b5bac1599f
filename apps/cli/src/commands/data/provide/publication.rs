//! Shows what a table's description makes public, before its owner signs it.

use tabular::{Column, PUBLICATION_NOTICE, Rows, Table};
use toolkit::{
    error::{Result, bail},
    output::confirmation,
};

use crate::{
    commands::data::join_key,
    context::{Context, Session},
};

/// Shows what a description adds to the `published` one, and returns whether that includes listed values. A script must
/// have confirmed those already (D210).
pub(super) async fn announce(
    (table, published): (&Table, Option<&Table>),
    is_confirmed: bool,
    contract: &str,
    session: &Session,
    context: &Context,
) -> Result<bool> {
    context.note(describe(table, published));
    if published.is_none() {
        join_key::confirm(table, contract, session, context).await?;
    }
    context.note(PUBLICATION_NOTICE);
    let lists_values = table.lists_new_values(published);
    if lists_values && !is_confirmed && !confirmation::has_terminal() {
        bail!(
            "nothing was signed, because the description would publish the values listed above. If anyone may read \
             them, pass --publish-values. Otherwise, remove them from the output of `cgs table describe`, and sign \
             that description"
        );
    }
    Ok(lists_values)
}

/// Lists everything about the data that a description makes public, or only what it adds to the `published` one.
fn describe(table: &Table, published: Option<&Table>) -> String {
    let rows = match table.rows {
        Rows::One => "one row".to_owned(),
        Rows::Several(_) => format!("up to {} rows", table.row_limit()),
    };
    let heading = match published {
        Some(_) => "changes to the description:".to_owned(),
        None => format!("description: {rows} for each person, identified by {:?}", table.person.header()),
    };
    heading + &column_lines(table, published)
}

pub(super) fn column_lines(table: &Table, published: Option<&Table>) -> String {
    let is_changed =
        |(name, column): &(&String, &Column)| published.and_then(|old| old.columns.get(*name)) != Some(column);
    let line = |(name, column): (&String, &Column)| match column {
        Column::Text { choices, .. } => format!("\n  {name}: {choices:?}"),
        Column::Date { least, most, .. } => format!("\n  {name}: {least} to {most}"),
        Column::Integer { least, most, .. } => format!("\n  {name}: {least} to {most}"),
    };
    table.columns.iter().filter(is_changed).map(line).collect()
}
