//! Builds an analysis from a query and its author's settings.

use serde_json::{Map, Value};
use strict_input::amount::Amount;

use super::{
    analysis::{Analysis, MAX_TITLE_CHARS},
    tables::{AvailableTables, DescribedTable, pins},
};
use crate::{
    answers::{AnalysisText, Language},
    jobs::join,
};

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
    /// What an answer charges to each table's privacy budget, or empty for [`default_amount`].
    pub amount: &'a str,
    /// The minimum group size, or empty for [`DEFAULT_SMALLEST_GROUP`].
    pub smallest_group: &'a str,
}

/// Returns the default charge per answer: epsilon for `people_1`, and rho for the later languages.
pub fn default_amount(language: Language) -> &'static str {
    if language == Language::People1 { "0.500" } else { "0.020" }
}

impl AvailableTables {
    /// Builds an analysis that reads the newest description of each table in the query, and charges its budget.
    ///
    /// # Errors
    /// Returns a user-facing message about what is missing or invalid. Only the query engine checks the query itself.
    pub fn compose(&self, draft: Draft<'_>) -> Result<Analysis, String> {
        let source = AnalysisText::new(self.rho_language, &draft.text, &draft.parameters);
        source.check_size()?;
        if self.lacks_show_lines && source.has_show_lines() {
            return Err(
                "The contract's query engine is too old to order, select or calculate with an answer's figures. \
                        Ask its operator to upgrade it, or remove HAVING, LIMIT, the order and the arithmetic between \
                        aggregates, which become `show` lines."
                    .into(),
            );
        }
        let names = source.possible_tables();
        let is_used = |table: &&DescribedTable| names.contains(table.name.as_str());
        let used: Vec<&DescribedTable> = self.all.iter().filter(is_used).collect();
        let language = common_language(self, &used)?;
        let amount = match draft.amount.trim() {
            "" => default_amount(language),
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
        Ok(Analysis {
            title: Some(title.trim_end().to_owned()),
            language,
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

/// Returns the language that the privacy budgets of all used tables require.
fn common_language(tables: &AvailableTables, used: &[&DescribedTable]) -> Result<Language, String> {
    let is_rho = |table: &&DescribedTable| tables.language(table) != Language::People1;
    let (rho, epsilon): (Vec<&DescribedTable>, Vec<&DescribedTable>) = used.iter().copied().partition(is_rho);
    match (rho.is_empty(), epsilon.is_empty()) {
        _ if tables.all.is_empty() => Err("The contract has no tables yet.".into()),
        (true, true) => {
            let all: Vec<&DescribedTable> = tables.all.iter().collect();
            Err(format!(
                "The query does not use any of the contract's tables, which are {}. Start with `people in` and the \
                 name of a table.",
                table_names(&all)
            ))
        }
        (false, false) => Err(format!(
            "The privacy budget is measured in rho for {}, but in epsilon for {}. An analysis can use only one unit, \
             so remove one of these tables.",
            table_names(&rho),
            table_names(&epsilon)
        )),
        _ => Ok(tables.language_for(used)),
    }
}

fn table_names(tables: &[&DescribedTable]) -> String {
    join(tables.iter().map(|table| table.name.clone()).collect())
}
