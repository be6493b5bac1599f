//! Presents a table description as other parties see it: as readable text, with a synthetic example of each column.

use askama::filters::Safe;
use itertools::Itertools;
use jiff::{ToSpan as _, civil::Date};
use tabular::{Column, FixedPoint, PersonKind, Rows, Table, decimal_scale};

use crate::text::{count, escape, list};

/// Maximum number of allowed values listed for a column. The signed description contains all of them.
const MAX_LISTED_CHOICES: usize = 6;

/// Position of a synthetic example within its column's range, in percent.
const EXAMPLE_PLACE: usize = 37;

/// A column as the other parties see it.
pub(super) struct ColumnPreview {
    pub(super) name: String,
    /// A description of the allowed values.
    pub(super) values: Safe<String>,
    /// A value that is derived from the description alone, and so contains no real data.
    pub(super) example: String,
}

/// Summarises a table as HTML, for example `people identified by email address; ward: “heart”; age: 0 to 110`.
pub(super) fn describe_table(table: &Table) -> Safe<String> {
    let rows = match &table.rows {
        Rows::One => "",
        Rows::Several(_) => ", several rows each",
    };
    let people = format!("people identified by {}{rows}", table.person.key());
    let columns = table.columns.iter().map(|(name, column)| format!("{}: {}", escape(name), values(column)));
    Safe(std::iter::once(people).chain(columns).join("; "))
}

/// Describes how a table identifies people, for example `people identified by email address, with one row each`.
pub(super) fn people(table: &Table) -> String {
    let rows = match &table.rows {
        Rows::One => "one row each".to_owned(),
        Rows::Several(None) => "several rows each".to_owned(),
        Rows::Several(Some(day)) => format!("several rows each, ordered by {day}"),
    };
    format!("people identified by {}, with {rows}", table.person.key())
}

/// Describes a column's allowed values, as HTML.
fn values(column: &Column) -> String {
    match column {
        Column::Date { least, most, clamp, time_zone, .. } => {
            let zone = time_zone.as_ref().map(|zone| format!(" in {}", escape(zone)));
            let outside = if *clamp { " (other dates are treated as missing)" } else { "" };
            let time = if column.has_time() { " with the time of day" } else { "" };
            let open = if column.is_open_ended() { ", or empty if still open" } else { "" };
            format!("{} to {}{time}{}{open}{outside}", escape(least), escape(most), zone.unwrap_or_default())
        }
        Column::Integer { least, most, decimals, clamp, .. } => {
            let bound = |bound: i64| FixedPoint {
                scaled: i128::from(bound) * i128::from(decimal_scale(*decimals)),
                decimals: *decimals,
            };
            let outside = if *clamp { " (other values are capped)" } else { "" };
            format!("{} to {}{outside}", bound(*least), bound(*most))
        }
        Column::Text { choices, .. } => {
            let mut named: Vec<String> = choices
                .iter()
                .take(MAX_LISTED_CHOICES)
                .map(|choice| format!("“<bdi>{}</bdi>”", escape(choice)))
                .collect();
            let more = choices.len() - named.len();
            if more > 0 {
                named.push(format!("{} more", count(more)));
                return list(&named);
            }
            let last = named.pop().unwrap_or_default();
            if named.is_empty() { last } else { format!("{} or {last}", named.join(", ")) }
        }
    }
}

/// Returns a preview of each column, starting with the person column.
pub(super) fn columns(table: &Table) -> Vec<ColumnPreview> {
    let person = ColumnPreview {
        name: table.person.column.clone(),
        values: Safe("identifies the person".to_owned()),
        example: synthetic_person(table.person.kind),
    };
    let others = table.columns.iter().map(|(name, column)| ColumnPreview {
        name: name.clone(),
        values: Safe(values(column)),
        example: value(column, EXAMPLE_PLACE),
    });
    std::iter::once(person).chain(others).collect()
}

fn synthetic_person(kind: PersonKind) -> String {
    let address = match kind.family() {
        PersonKind::Phone => "+12025550100",
        _ => "ann@mail.example",
    };
    match kind {
        PersonKind::Id => "1001".to_owned(),
        PersonKind::Email | PersonKind::Phone => address.to_owned(),
        PersonKind::EmailSha256 | PersonKind::PhoneSha256 => {
            let digest = crypto::sha256_hex(address);
            format!("{}…", digest.get(..8).unwrap_or_default())
        }
    }
}

/// Returns the value that lies `place` percent of the way through the column's range.
fn value(column: &Column, place: usize) -> String {
    match column {
        Column::Integer { least, most, decimals, .. } => {
            let scale = i128::from(decimal_scale(*decimals));
            let width = (i128::from(*most) - i128::from(*least)) * scale;
            let scaled = i128::from(*least) * scale + width * i128::try_from(place).unwrap_or_default() / 100;
            FixedPoint { scaled, decimals: *decimals }.to_string()
        }
        Column::Text { choices, .. } => {
            let number = choices.len() * place / 100;
            choices.get(number).cloned().unwrap_or_default()
        }
        Column::Date { least, most, time, .. } => {
            let day = day(least, most, place).unwrap_or_else(|| least.clone());
            if *time { format!("{day} 09:30") } else { day }
        }
    }
}

fn day(least: &str, most: &str, place: usize) -> Option<String> {
    let first: Date = least.parse().ok()?;
    let last: Date = most.parse().ok()?;
    let days = i64::from(first.until(last).ok()?.get_days());
    let after = days * i64::try_from(place).ok()? / 100;
    Some(first.checked_add(after.days()).ok()?.to_string())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn table() -> Table {
        let choices: Vec<String> = (1..=8).map(|number| format!("w{number}")).collect();
        let document = json!({"table": {
            "data": "ada/patients", "budget": "privacy", "person": {"column": "email", "kind": "email"},
            "rows": {"several": "day"},
            "columns": {
                "ward": {"type": "text", "choices": ["<b>heart</b>", "lungs"]},
                "room": {"type": "text", "choices": choices},
                "age": {"type": "integer", "least": -5, "most": 110, "decimals": 1},
                "day": {"type": "date", "least": "2025-01-01", "most": "2025-12-31", "time": true, "openEnded": true},
            },
        }});
        Table::from_document(&document).unwrap()
    }

    #[test]
    fn table_is_summarised_in_one_sentence() {
        assert_eq!(
            describe_table(&table()).0,
            "people identified by email address, several rows each; \
             ward: “<bdi>&#60;b&#62;heart&#60;/b&#62;</bdi>” or “<bdi>lungs</bdi>”; room: “<bdi>w1</bdi>”, \
             “<bdi>w2</bdi>”, “<bdi>w3</bdi>”, “<bdi>w4</bdi>”, “<bdi>w5</bdi>”, “<bdi>w6</bdi>” and 2 more; \
             age: -5.0 to 110.0; day: 2025-01-01 to 2025-12-31 with the time of day, or empty if still open"
        );
    }

    #[test]
    fn full_i64_range_does_not_overflow() {
        let column = json!({"type": "integer", "least": i64::MIN, "most": i64::MAX});
        assert_eq!(value(&serde_json::from_value(column).unwrap(), 50), "-1");
    }

    #[test]
    fn synthetic_examples_match_description() {
        let examples: Vec<String> = columns(&table()).into_iter().map(|column| column.example).collect();
        assert_eq!(examples, ["ann@mail.example", "<b>heart</b>", "w3", "37.5", "2025-05-15 09:30"]);
        let text = format!("email\tward\troom\tage\tday\n{}\n", examples.join("\t"));
        let converted = tabular::convert(&table(), text.as_bytes(), Vec::new()).unwrap();
        assert_eq!(converted.rows, 1);
    }
}
