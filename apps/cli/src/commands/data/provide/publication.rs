//! Shows what a table's description makes public, before its owner signs it.

use itertools::Itertools;
use serde_json::{Map, Value, json};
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
    let line = |(name, column): (&String, &Column)| {
        let values = match column {
            Column::Text { choices, .. } => format!("{choices:?}"),
            Column::Date { least, most, .. } => format!("{least} to {most}"),
            Column::Integer { least, most, .. } => format!("{least} to {most}"),
        };
        let settings = published.and_then(|old| old.columns.get(name)).map(|old| changed_settings(old, column));
        format!("\n  {name}: {values}{}", settings.unwrap_or_default())
    };
    let answers =
        table.answers.iter().filter(|(name, answer)| published.and_then(|old| old.answers.get(*name)) != Some(answer));
    let answers = answers.map(|(name, answer)| format!("\n  {name}: {answer}"));
    let removed = published.iter().flat_map(|old| old.columns.keys()).filter(|name| !table.columns.contains_key(*name));
    let removed = removed.map(|name| format!("\n  {name}: removed"));
    table.columns.iter().filter(is_changed).map(line).chain(removed).chain(answers).collect()
}

/// Lists the fields of a column, other than its values, that have changed.
fn changed_settings(old: &Column, new: &Column) -> String {
    let [old, new] = [old, new].map(|column| json!(column));
    let fields = [&old, &new].into_iter().filter_map(Value::as_object).flat_map(Map::keys).unique();
    let fields = fields.filter(|field| !["choices", "least", "most"].contains(&field.as_str()));
    let changed = fields.filter(|field| old.get(field) != new.get(field));
    changed.map(|field| format!(", {field} {} → {}", json!(old.get(field)), json!(new.get(field)))).join("")
}

#[cfg(test)]
mod tests {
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

    #[test]
    fn changed_settings_of_a_column_are_listed() {
        let [old, new] = [json!([]), json!(["0"])].map(|missing| {
            serde_json::from_value(json!({"type": "integer", "least": 0, "most": 9, "missing": missing})).unwrap()
        });
        assert_eq!(changed_settings(&old, &new), r#", missing null → ["0"]"#);
    }
}
