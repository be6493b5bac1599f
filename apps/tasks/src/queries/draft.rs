//! Builds an analysis from a query and its author's settings.

use serde_json::{Map, Value};
use strict_input::amount::Amount;

use super::{
    query::{MAX_TITLE_CHARS, QueryDefinition},
    tables::{AvailableTables, DescribedTable, pins},
};
use crate::{
    jobs::join,
    queries::answers::{Language, QueryText},
};

/// The default charge per answer, in rho.
pub const DEFAULT_AMOUNT: &str = "0.020";

/// The default minimum size of a group that an answer shows.
pub const DEFAULT_SMALLEST_GROUP: u64 = 10;

/// A query and its settings, as the author typed them.
#[derive(Debug, Clone, Default)]
pub struct Draft<'a> {
    /// The query, in the query language.
    pub text: String,
    pub parameters: Map<String, Value>,
    /// A suggested title, which is shortened if necessary. The default lists the tables.
    pub title: Option<String>,
    /// What an answer charges to each table's privacy budget, or empty for [`DEFAULT_AMOUNT`].
    pub amount: &'a str,
    /// The minimum group size, or empty for [`DEFAULT_SMALLEST_GROUP`].
    pub smallest_group: &'a str,
}

impl AvailableTables {
    /// Builds an analysis that reads the newest description of each table in the query, and charges its budget.
    ///
    /// # Errors
    /// Returns a user-facing message about what is missing or invalid. Only the query engine checks the query itself.
    pub fn compose(&self, draft: Draft<'_>) -> Result<QueryDefinition, String> {
        let source = QueryText::new(Language::People3, &draft.text, &draft.parameters);
        source.check_size()?;
        let names = source.possible_tables();
        let is_used = |table: &&DescribedTable| names.contains(table.name.as_str());
        let used: Vec<&DescribedTable> = self.all.iter().filter(is_used).collect();
        check_used(self, &used)?;
        let amount = match draft.amount.trim() {
            "" => DEFAULT_AMOUNT,
            typed => typed,
        };
        let amount = Amount::parse(amount).filter(|amount| !amount.is_zero());
        let amount = amount.ok_or("The privacy budget for each answer must be a positive number, such as 0.02.")?;
        let smallest = match draft.smallest_group.trim() {
            "" => Some(DEFAULT_SMALLEST_GROUP),
            typed => typed.parse().ok().filter(|smallest| *smallest > 0),
        };
        let smallest = smallest.ok_or("The minimum group size must be a whole number of at least 1.")?;
        let title = draft.title.unwrap_or_else(|| format!("Analysis of {}", table_names(&used)));
        let title: String = title.chars().take(MAX_TITLE_CHARS).collect();
        Ok(QueryDefinition {
            title: Some(title.trim_end().to_owned()),
            language: Language::People3,
            tables: pins(&self.all, names),
            text: draft.text,
            parameters: draft.parameters,
            smallest_group: Some(smallest),
            amounts: used.iter().map(|table| (table.table.budget.clone(), amount)).collect(),
            askers: None,
            until: None,
        })
    }
}

/// Checks that a query uses a table, and that it can charge the privacy budget of each one.
fn check_used(tables: &AvailableTables, used: &[&DescribedTable]) -> Result<(), String> {
    if tables.all.is_empty() {
        return Err("The contract has no tables yet.".into());
    }
    if used.is_empty() {
        let all: Vec<&DescribedTable> = tables.all.iter().collect();
        return Err(format!(
            "The query does not use any of the contract's tables, which are {}. Start with `people in` and the name \
             of a table.",
            table_names(&all)
        ));
    }
    if let Some(conflict) = tables.shapes.conflict(used.iter().copied()) {
        return Err(format!("The tables cannot be joined, because {conflict}."));
    }
    match used.iter().find(|table| !tables.rho_budgets.contains(&table.table.budget)) {
        None => Ok(()),
        Some(table) => Err(format!(
            "Queries charge rho, but the privacy budget “{}” of {} has no unit. Replace the contract with one that \
             measures this budget in rho. What has been spent still counts.",
            table.table.budget, table.name
        )),
    }
}

fn table_names(tables: &[&DescribedTable]) -> String {
    join(tables.iter().map(|table| table.name.clone()).collect())
}
