//! The templates from which a new analysis starts. A template is a set of choices for the builder's form, from
//! which its query for the editor is derived.

mod query;

use tabular::{Column, Rows};
use workflows::{analyses::AvailableTables, answers::Language};

use super::{
    catalog::DescribedTable,
    parameters::{Choices, ColumnRef, date_columns, row_date},
};
pub(super) use query::in_editor;

/// The rho charged for a histogram of totals, which only has to show their order of magnitude.
const HISTOGRAM_AMOUNT: &str = "0.010";

/// Words that mark a date column as the end of a stay.
const END_WORDS: [&str; 5] = ["end", "ended", "stop", "discharge", "discharged"];

const NEEDS_RHO: &str = "It needs a table with the newer kind of privacy budget. The next version of the contract can \
                         add such a budget.";

pub(super) struct AnalysisTemplate {
    pub(super) name: &'static str,
    pub(super) purpose: &'static str,
    /// The form's choices, or the reason why the contract's tables do not allow this template.
    pub(super) choices: Result<Choices, &'static str>,
}

/// Returns all templates, starting with those that the tables allow. `me` is the viewer's member ID.
pub(super) fn templates(tables: &AvailableTables, me: Option<&str>) -> Vec<AnalysisTemplate> {
    let mut usable: Vec<&DescribedTable> = tables.all.iter().filter(|table| table.is_allowed).collect();
    usable.sort_by_key(|table| Some(table.owner.as_str()) != me);
    let mut all = vec![
        AnalysisTemplate {
            name: "Overlap",
            purpose: "How many people in one table are also in another? Ask this first, because it shows whether the \
                      tables match.",
            choices: overlap(tables, &usable),
        },
        AnalysisTemplate {
            name: "Conversion",
            purpose: "How many people take a second step within 30 days, such as a purchase after an ad?",
            choices: conversion(tables, &usable),
        },
        AnalysisTemplate {
            name: "Spend by segment",
            purpose: "What are the total and the mean amount in each group of people?",
            choices: spend_by_segment(tables, &usable),
        },
        AnalysisTemplate {
            name: "Readmission",
            purpose: "How many people return within 30 days, for example to a hospital?",
            choices: readmission(tables, &usable),
        },
        AnalysisTemplate {
            name: "Distribution of totals",
            purpose: "How large is a person's total? This cheap histogram helps you choose the bound of a sum.",
            choices: distribution(tables, &usable),
        },
    ];
    all.sort_by_key(|template| template.choices.is_err());
    all
}

/// Returns the choices for a histogram of a column's totals per person, in powers of two.
pub(super) fn histogram(column: ColumnRef<'_>) -> Choices {
    Choices::new(&[
        ("table", &column.table.name),
        ("by1", &column.full_name()),
        ("powers1", "on"),
        ("amount", HISTOGRAM_AMOUNT),
    ])
}

/// Returns the first two tables that can be joined, preferring tables of different owners.
fn pair<'a>(
    tables: &AvailableTables,
    among: &[&'a DescribedTable],
) -> Option<(&'a DescribedTable, &'a DescribedTable)> {
    let pairs = among.iter().flat_map(|&first| among.iter().map(move |&other| (first, other)));
    let joinable = pairs.filter(|(first, other)| first.name != other.name && tables.can_join(first, other));
    joinable.min_by_key(|(first, other)| first.owner == other.owner)
}

fn overlap(tables: &AvailableTables, usable: &[&DescribedTable]) -> Result<Choices, &'static str> {
    if usable.len() < 2 {
        return Err("It needs two tables.");
    }
    let why = "No two tables can be joined. They must identify people in the same way, and their privacy budgets must \
               have the same unit.";
    // A table with one row per person is likely to list all of its owner's people.
    let mut lists = usable.to_vec();
    lists.sort_by_key(|table| table.table.rows != Rows::One);
    let (first, other) = pair(tables, &lists).ok_or(why)?;
    Ok(Choices::new(&[("table", &first.name), ("by1", &other.name)]))
}

fn conversion(tables: &AvailableTables, usable: &[&DescribedTable]) -> Result<Choices, &'static str> {
    let mut dated: Vec<&DescribedTable> = usable.iter().copied().filter(|table| row_date(table).is_some()).collect();
    // An event table is the likelier first step, and a table with amounts the likelier second step.
    let has_amount = |table: &DescribedTable| ColumnRef::all(&[table]).iter().any(|column| column.is_number());
    dated.sort_by_key(|table| (table.table.rows == Rows::One, has_amount(table)));
    let why = "It needs two tables that can be joined, each with one date column or with rows ordered by date.";
    let (first, other) = pair(tables, &dated).ok_or(why)?;
    Ok(Choices::new(&[("table", &first.name), ("then1", &other.name)]))
}

fn spend_by_segment(tables: &AvailableTables, usable: &[&DescribedTable]) -> Result<Choices, &'static str> {
    let columns = ColumnRef::all(usable);
    let mut amounts: Vec<ColumnRef<'_>> = columns.iter().copied().filter(|column| column.is_number()).collect();
    amounts.sort_by_key(|column| (!column.is_total(), !column.has_decimals()));
    if amounts.is_empty() {
        return Err("It needs a numeric column to add up.");
    }
    let mut segments = columns;
    segments.retain(|column| matches!(column.column, Column::Text { .. }));
    segments.sort_by_key(|column| column.table.table.rows != Rows::One);
    let with_segment = |amount: &ColumnRef<'_>| {
        let segment = segments.iter().find(|segment| tables.can_join(segment.table, amount.table))?;
        Some(Choices::new(&[
            ("table", &amount.table.name),
            ("table", &segment.table.name),
            ("by1", &segment.full_name()),
            ("sum", &amount.full_name()),
        ]))
    };
    let why = "It needs a column of categories, either beside the numeric column or in a table that can be joined.";
    amounts.iter().find_map(with_segment).ok_or(why)
}

fn readmission(tables: &AvailableTables, usable: &[&DescribedTable]) -> Result<Choices, &'static str> {
    let is_ordered = |table: &&DescribedTable| matches!(table.table.rows, Rows::Several(Some(_)));
    let mut ordered: Vec<&DescribedTable> = usable.iter().copied().filter(is_ordered).collect();
    if ordered.is_empty() {
        return Err("It needs a table with several rows per person that are ordered by a date.");
    }
    ordered.retain(|table| tables.language(table) != Language::People1);
    let stays = ordered.into_iter().min_by_key(|table| end_date(table).is_none());
    let stays = stays.ok_or(NEEDS_RHO)?;
    Ok(Choices::new(&[("table", &stays.name), ("then1", &stays.name), ("since1", end_date(stays).unwrap_or_default())]))
}

/// Returns the date column whose name suggests the end of a stay.
fn end_date(table: &DescribedTable) -> Option<&str> {
    let is_end = |name: &&str| name.to_lowercase().split('_').any(|word| END_WORDS.contains(&word));
    date_columns(table).into_iter().find(is_end)
}

fn distribution(tables: &AvailableTables, usable: &[&DescribedTable]) -> Result<Choices, &'static str> {
    let mut totals = ColumnRef::all(usable);
    totals.retain(|column| column.is_total());
    if totals.is_empty() {
        return Err("It needs a numeric column in a table with several rows per person.");
    }
    totals.retain(|column| tables.language(column.table) != Language::People1);
    let column = totals.into_iter().min_by_key(|column| !column.has_decimals());
    column.map(histogram).ok_or(NEEDS_RHO)
}

#[cfg(test)]
mod tests {
    use super::{
        super::{compose::compose, parameters::sample_tables},
        *,
    };

    /// Returns each template's name with its title and text, or with the reason why it has none.
    fn outcomes(tables: &AvailableTables) -> Vec<String> {
        let outcome = |template: AnalysisTemplate| {
            let composed = template.choices.map_err(str::to_owned).and_then(|choices| compose(&choices, tables));
            let said = composed.map(|analysis| format!("{}\n{}", analysis.title.unwrap(), analysis.text));
            format!("{}: {}", template.name, said.unwrap_or_else(|why| why))
        };
        templates(tables, None).into_iter().map(outcome).collect()
    }

    #[test]
    fn templates_follow_from_descriptions_and_propose_no_bound() {
        assert_eq!(
            outcomes(&sample_tables(Language::People2, &["calls", "claims", "patients", "stays"])),
            [
                "Overlap: Overlap of patients with claims\npeople in patients\nby claims",
                "Conversion: Conversion from stays to claims\npeople in stays\n\
                 then claims 0 to 30 days after any stays",
                "Spend by segment: Enter a lower and an upper bound for each person's total of claims.amount across \
                 all their rows.",
                "Readmission: Readmission to calls within 30 days\npeople in calls\n\
                 then calls 1 to 30 days after any calls.discharged",
                "Distribution of totals: Distribution of claims.amount per person\npeople in claims\n\
                 by total claims.amount in powers of two",
            ]
        );
    }

    #[test]
    fn unavailable_templates_come_last_and_say_why() {
        let epsilon = outcomes(&sample_tables(Language::People1, &["claims", "stays"]));
        assert!(epsilon[1].ends_with("then claims within 30 days"), "{epsilon:?}");
        assert_eq!(epsilon[3], format!("Readmission: {NEEDS_RHO}"));
        assert_eq!(epsilon[4], format!("Distribution of totals: {NEEDS_RHO}"));

        let mut tables = sample_tables(Language::People2, &["calls", "patients"]);
        assert!(outcomes(&tables)[2].starts_with("Overlap: No two tables can be joined."));
        tables.all[0].is_allowed = false;
        let alone = outcomes(&tables);
        assert!(alone[0].ends_with("by patients.ward\nsum patients.hba1c 0 to 20"), "{alone:?}");
        assert_eq!(alone[1], "Overlap: It needs two tables.");
    }
}
