//! Shows what a table's description makes public, before its owner signs it.

use tabular::{Column, PUBLICATION_NOTICE, Rows, Table};
use tasks::error::{Result, bail};

use crate::{
    commands::data::join_key,
    context::{Context, Session},
    output::confirmation,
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
        Some(published) => format!("changes to the description:{}", setting_lines(table, published)),
        None => format!("description: {rows} for each person, identified by {:?}", table.person.header()),
    };
    heading + &column_lines(table, published)
}

/// Lists the settings of the whole table that differ from the `published` ones.
fn setting_lines(table: &Table, published: &Table) -> String {
    let settings = |table: &Table| {
        [
            ("encoding", table.encoding.clone()),
            ("sheet", table.sheet.as_ref().map(|sheet| format!("{sheet:?}"))),
            ("row limit", Some(table.row_limit().to_string())),
        ]
        .map(|(name, value)| (name, value.unwrap_or_else(|| "unspecified".to_owned())))
    };
    let changed = settings(published).into_iter().zip(settings(table)).filter(|(old, new)| old != new);
    changed.map(|((name, old), (_, new))| format!("\n  {name}: {old} → {new}")).collect::<Vec<_>>().concat()
}

pub(super) fn column_lines(table: &Table, published: Option<&Table>) -> String {
    let is_changed =
        |(name, column): &(&String, &Column)| published.and_then(|old| old.columns.get(*name)) != Some(column);
    let line = |(name, column): (&String, &Column)| match column {
        Column::Text { choices, .. } => format!("\n  {name}: {choices:?}"),
        Column::Date { least, most, .. } => format!("\n  {name}: {least} to {most}"),
        Column::Integer { least, most, .. } => format!("\n  {name}: {least} to {most}"),
    };
    let answers =
        table.answers.iter().filter(|(name, answer)| published.and_then(|old| old.answers.get(*name)) != Some(answer));
    let answers = answers.map(|(name, answer)| format!("\n  {name}: {answer}"));
    let removed = published.iter().flat_map(|old| old.columns.keys()).filter(|name| !table.columns.contains_key(*name));
    let removed = removed.map(|name| format!("\n  {name}: removed"));
    table.columns.iter().filter(is_changed).map(line).chain(removed).chain(answers).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn changed_encoding_is_listed() {
        let document = json!({"table": {
            "data": "ada/t", "budget": "privacy", "person": {"column": "email", "kind": "email"}, "rows": "one",
            "encoding": "windows-1252", "columns": {"city": {"type": "text", "choices": ["Bonn"]}},
        }});
        let published = Table::from_document(&document).unwrap();
        let table = Table { encoding: Some("utf-16le".into()), ..published.clone() };
        let expected = "changes to the description:\n  encoding: windows-1252 → utf-16le";
        assert_eq!(describe(&table, Some(&published)), expected);
    }
}
