//! The templates from which a new analysis starts. Each fills the editor with a query about the contract's own tables,
//! in SQL if those tables allow it, and otherwise in the query language.

#[cfg(test)]
pub(super) mod tests;

use tabular::{Column, Rows};
use tasks::{parameters::ParameterText, queries::AvailableTables};

use super::{
    catalog::DescribedTable,
    parameters::{Choices, ColumnRef},
    sql_names::{identifier, qualified, takes_sql},
    title::Title,
};

/// The rho charged for a histogram of totals, which only has to show their order of magnitude.
const HISTOGRAM_AMOUNT: &str = "0.010";

const WINDOW_DAYS: u8 = 30;

/// Words that mark a date column as the end of a stay.
const END_WORDS: [&str; 5] = ["end", "ended", "stop", "discharge", "discharged"];

/// A table, and one of its date columns.
type DatedTable<'a> = (&'a DescribedTable, &'a str);

pub(super) struct QueryTemplate {
    pub(super) name: &'static str,
    pub(super) purpose: &'static str,
    /// The editor's fields, or the reason why the contract's tables do not allow this template.
    pub(super) choices: Result<Choices, &'static str>,
}

/// Returns all templates, starting with those that the tables allow. `me` is the viewer's member ID.
pub(super) fn templates(tables: &AvailableTables, me: Option<&str>) -> Vec<QueryTemplate> {
    let mut usable: Vec<&DescribedTable> = tables.all.iter().filter(|table| table.state.has_consent()).collect();
    usable.sort_by_key(|table| Some(table.owner.as_str()) != me);
    let mut all = vec![
        QueryTemplate {
            name: "Overlap",
            purpose: "How many people in one table are also in another? Ask this first, because it shows whether the \
                      tables match.",
            choices: overlap(tables, &usable),
        },
        QueryTemplate {
            name: "Conversion",
            purpose: "How many people take a second step within 30 days, such as a purchase after an ad?",
            choices: conversion(tables, &usable),
        },
        QueryTemplate {
            name: "Spend by segment",
            purpose: "What is the total amount in each group of people?",
            choices: spend_by_segment(tables, &usable),
        },
        QueryTemplate {
            name: "Readmission",
            purpose: "How many people return within 30 days, for example to a hospital?",
            choices: readmission(tables, &usable),
        },
        QueryTemplate {
            name: "Distribution of totals",
            purpose: "How large is a person's total? This cheap histogram helps you choose the bound of a sum.",
            choices: distribution(&usable),
        },
    ];
    all.sort_by_key(|template| template.choices.is_err());
    all
}

/// Returns the editor's fields for a count of a table's people.
pub(super) fn count(tables: &AvailableTables, table: &DescribedTable) -> Choices {
    let name = &table.name;
    let text = if takes_sql(tables) {
        format!("SELECT COUNT(DISTINCT person) AS people\nFROM {}", identifier(name))
    } else {
        format!("people in {name}")
    };
    Title::with_query(&format!("People in {name}"), &text)
}

/// Returns the first two tables that can be joined, preferring tables of different owners.
fn pair<'a>(among: &[&'a DescribedTable]) -> Option<(&'a DescribedTable, &'a DescribedTable)> {
    let pairs = among.iter().flat_map(|&first| among.iter().map(move |&other| (first, other)));
    let joinable = pairs.filter(|(first, other)| first.name != other.name && first.can_join(other));
    joinable.min_by_key(|(first, other)| first.owner == other.owner)
}

fn overlap(tables: &AvailableTables, usable: &[&DescribedTable]) -> Result<Choices, &'static str> {
    if usable.len() < 2 {
        return Err("It needs two tables.");
    }
    let why = "No two tables can be joined. They must identify people in the same way.";
    // A table with one row per person is likely to list all of its owner's people.
    let mut lists = usable.to_vec();
    lists.sort_by_key(|table| table.table.rows != Rows::One);
    let (table, other) = pair(&lists).ok_or(why)?;
    let (first, other) = (&table.name, &other.name);
    let text = if takes_sql(tables) {
        format!(
            "SELECT CASE WHEN person IN (SELECT person FROM {})
            THEN 'in {other}' ELSE 'not in {other}'
       END AS overlap,
       COUNT(DISTINCT person) AS people
FROM {}
GROUP BY 1",
            identifier(other),
            identifier(first)
        )
    } else {
        format!("people in {first}\nby {other}")
    };
    Ok(Title::with_query(&format!("Overlap of {first} with {other}"), &text))
}

fn conversion(tables: &AvailableTables, usable: &[&DescribedTable]) -> Result<Choices, &'static str> {
    let mut dated: Vec<&DescribedTable> = usable.iter().copied().filter(|table| row_date(table).is_some()).collect();
    // Events with amounts are the likeliest second step. Among the other tables, events are the likelier first step.
    let has_amount = |table: &DescribedTable| ColumnRef::all(&[table]).iter().any(|column| column.is_total());
    dated.sort_by_key(|table| (has_amount(table), table.table.rows == Rows::One));
    let why = "It needs two tables that can be joined, each with one date column or with rows ordered by date.";
    let (first, next) = pair(&dated).ok_or(why)?;
    let text = next_step(tables, (first, row_date(first).ok_or(why)?), (next, row_date(next).ok_or(why)?));
    Ok(Title::with_query(&format!("Conversion from {} to {}", first.name, next.name), &text))
}

fn readmission(tables: &AvailableTables, usable: &[&DescribedTable]) -> Result<Choices, &'static str> {
    let repeated = usable.iter().filter(|table| table.table.rows != Rows::One);
    let ordered = repeated.filter_map(|&table| Some((table, row_date(table)?)));
    let why = "It needs a table with several rows per person that are ordered by a date.";
    let (stays, start) = ordered.min_by_key(|(table, _)| end_date(table).is_none()).ok_or(why)?;
    let text = next_step(tables, (stays, end_date(stays).unwrap_or(start)), (stays, start));
    Ok(Title::with_query(&format!("Readmission to {} within {WINDOW_DAYS} days", stays.name), &text))
}

/// Writes a query that counts the people of `first` by whether a row of `next` follows within the window.
fn next_step(tables: &AvailableTables, (first, since): DatedTable<'_>, (next, date): DatedTable<'_>) -> String {
    // On day 0, a row of the same table would match itself.
    let (least, outcome) = if first.name == next.name { (1, "returned") } else { (0, "converted") };
    if !takes_sql(tables) {
        let name = &first.name;
        let window = format!("{least} to {WINDOW_DAYS} days after any {name}.{since}");
        return format!("people in {name}\nthen {} {window}", next.name);
    }
    let has_time = |table: &DescribedTable, name: &str| {
        matches!(table.table.columns.get(name), Some(Column::Date { time: true, .. }))
    };
    let start = format!("a.{}", identifier(since));
    let end = format!("b.{}", identifier(date));
    let needs_order = least == 0 && has_time(first, since) && has_time(next, date);
    let order = if needs_order { format!("\n        AND {end} >= {start}") } else { String::new() };
    let (first, next) = (identifier(&first.name), identifier(&next.name));
    format!(
        "SELECT CASE WHEN person IN (
    SELECT a.person FROM {first} a
    WHERE EXISTS (
      SELECT 1 FROM {next} b
      WHERE b.person = a.person{order}
        AND date_diff('day', {start}, {end})
            BETWEEN {least} AND {WINDOW_DAYS}))
  THEN 'yes' ELSE 'no' END AS {outcome},
  COUNT(DISTINCT person) AS people
FROM {first}
GROUP BY 1"
    )
}

/// Returns the date column that says when a row of the table happened.
fn row_date(table: &DescribedTable) -> Option<&str> {
    match (&table.table.rows, date_columns(table).as_slice()) {
        (Rows::Several(order), _) => order.as_deref(),
        (Rows::One, [only]) => Some(only),
        (Rows::One, _) => None,
    }
}

/// Returns the date column whose name suggests the end of a stay.
fn end_date(table: &DescribedTable) -> Option<&str> {
    let is_end = |name: &&str| name.to_lowercase().split('_').any(|word| END_WORDS.contains(&word));
    date_columns(table).into_iter().find(is_end)
}

fn date_columns(table: &DescribedTable) -> Vec<&str> {
    let columns = table.table.columns.iter();
    let dates = columns.filter(|(_, column)| matches!(column, Column::Date { .. }));
    dates.map(|(name, _)| name.as_str()).collect()
}

fn spend_by_segment(tables: &AvailableTables, usable: &[&DescribedTable]) -> Result<Choices, &'static str> {
    let columns = ColumnRef::all(usable);
    let mut amounts: Vec<ColumnRef<'_>> = columns.iter().copied().filter(|column| column.is_number()).collect();
    if amounts.is_empty() {
        return Err("It needs a numeric column to add up.");
    }
    // The editor asks for the bound of a person's total only if the query is in SQL.
    amounts.retain(|amount| !amount.is_total() || takes_sql(tables));
    if amounts.is_empty() {
        return Err("It needs SQL, or a numeric column in a table with one row per person.");
    }
    amounts.sort_by_key(|column| (!column.is_total(), !column.has_decimals()));
    let mut segments = columns;
    segments.retain(|column| matches!(column.column, Column::Text { .. }));
    segments.sort_by_key(|column| column.table.table.rows != Rows::One);
    let with_segment = |&amount: &ColumnRef<'_>| {
        // A join with any other table would repeat each amount for every row of that table.
        let fits = |table: &DescribedTable| {
            table.name == amount.table.name || (table.table.rows == Rows::One && table.can_join(amount.table))
        };
        Some(spend(tables, amount, *segments.iter().find(|segment| fits(segment.table))?))
    };
    let why = "It needs a column of categories, either beside the numeric column or in a table that can be joined and \
               has one row per person.";
    amounts.iter().find_map(with_segment).ok_or(why)
}

fn spend(tables: &AvailableTables, amount: ColumnRef<'_>, segment: ColumnRef<'_>) -> Choices {
    let mut names = vec![segment.table.name.as_str(), amount.table.name.as_str()];
    names.dedup();
    let text = if takes_sql(tables) {
        let from = names.iter().map(|name| identifier(name)).reduce(|a, b| format!("{a}\nJOIN {b} USING (person)"));
        let (group, sum, from) = (qualified(segment), qualified(amount), from.unwrap_or_default());
        format!("SELECT {group},\n       SUM({sum}) AS total_{}\nFROM {from}\nGROUP BY {group}", amount.name)
    } else {
        let (group, sum, bounds) = (segment.full_name(), amount.full_name(), amount.range().describe());
        format!("people in {}\nby {group}\nsum {sum} {bounds}", names.join(" and "))
    };
    let [total, group] = [amount, segment].map(|column| column.name.replace('_', " "));
    Title::with_query(&format!("Total {total} in {} by {group}", amount.table.name), &text)
}

fn distribution(usable: &[&DescribedTable]) -> Result<Choices, &'static str> {
    let mut totals = ColumnRef::all(usable);
    totals.retain(|column| column.is_total());
    let why = "It needs a numeric column in a table with several rows per person.";
    let column = totals.into_iter().min_by_key(|column| !column.has_decimals()).ok_or(why)?;
    let name = column.full_name();
    // The subset of SQL has no bands in powers of two.
    let text = format!("people in {}\nby total {name} in powers of two", column.table.name);
    let mut fields = Title::with_query(&format!("Distribution of {name} per person"), &text);
    fields.add("amount", HISTOGRAM_AMOUNT);
    Ok(fields)
}
