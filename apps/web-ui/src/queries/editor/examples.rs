//! Example queries about the contract's own tables.

use serde_json::json;
use tabular::{Column, Rows};
use tasks::queries::AvailableTables;

use crate::queries::{
    catalog::DescribedTable,
    parameters::ColumnRef,
    sql_names::{identifier, takes_sql},
    title::Title,
};

const PEOPLE: &str = "COUNT(DISTINCT person) AS people";

pub(super) struct Example {
    pub(super) title: String,
    pub(super) text: String,
    /// The query string that opens the example.
    pub(super) query: String,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Topic {
    Categories,
    Months,
    Bands,
    Parameter,
}

/// Returns an example for each topic that has a suitable column, in SQL if its table allows that.
pub(super) fn examples(tables: &AvailableTables) -> Vec<Example> {
    let mut usable: Vec<&DescribedTable> = tables.all.iter().filter(|table| table.state.has_consent()).collect();
    usable.sort_by_key(|table| table.table.rows != Rows::One);
    let columns = ColumnRef::all(&usable);
    let first = |topic| {
        let example = |column: &ColumnRef<'_>| Example::new(topic, *column, takes_sql(tables));
        columns.iter().find_map(example)
    };
    let topics = [Topic::Categories, Topic::Months, Topic::Bands, Topic::Parameter];
    topics.into_iter().filter_map(first).collect()
}

impl Example {
    fn new(topic: Topic, column: ColumnRef<'_>, in_sql: bool) -> Option<Self> {
        let table = &column.table.name;
        let words = column.name.replace('_', " ");
        let name = identifier(column.name);
        let from = identifier(table);
        let full_name = column.full_name();
        let has_one_row = column.table.table.rows == Rows::One;
        let pick = if has_one_row { "" } else { "least " };
        let grouped = |value: &str| format!("SELECT {value},\n       {PEOPLE}\nFROM {from}\nGROUP BY 1");
        // The query language groups a person with several rows by one of them, and the title has to say so.
        let lowest = if in_sql || has_one_row { "" } else { "lowest " };
        let (ending, sql, line) = match (topic, column.column) {
            (Topic::Categories, Column::Text { .. }) if in_sql || has_one_row => {
                (format!("by {words}"), grouped(&name), format!("by {full_name}"))
            }
            (Topic::Months, Column::Date { .. }) if !has_one_row => (
                if in_sql { "by month" } else { "by earliest month" }.to_owned(),
                grouped(&format!("date_trunc('month', {name}) AS month")),
                format!("by {pick}{full_name}"),
            ),
            (Topic::Bands, Column::Integer { least, most, .. }) if most.abs_diff(*least) > 1 => {
                let middle = least.midpoint(*most);
                (
                    format!("by {lowest}{words}"),
                    grouped(&format!(
                        "CASE WHEN {name} < {middle} THEN 'below {middle}'\n            \
                         WHEN {name} >= {middle} THEN '{middle} or more'\n       END AS band"
                    )),
                    format!("by {pick}{full_name} each {}", column.usual_width()),
                )
            }
            (Topic::Parameter, Column::Integer { most, .. }) => (
                format!("from a chosen {words}"),
                format!("SELECT {PEOPLE}\nFROM {from}\nWHERE {name} >= $minimum"),
                format!("with {full_name} $minimum to {most}"),
            ),
            _ => return None,
        };
        let title = format!("People in {table} {ending}");
        let text = if in_sql { sql } else { format!("people in {table}\n{line}") };
        let mut fields = Title::with_query(&title, &text);
        if topic == Topic::Parameter {
            fields.add("parameters", &json!({"minimum": column.range()}).to_string());
        }
        Some(Self { query: fields.to_query(), title, text })
    }
}
