//! Describes an analysis or another user document to its approvers.

use std::collections::BTreeMap;

use client::Service;
use serde_json::Value;
use tabular::Table;

use crate::{
    queries::{
        answers::{QueryText, tables_of_query, warnings_for_approvers},
        cost::{BudgetTotal, amounts_of, describe_charge},
    },
    voting::check::unless_refused,
};

/// Returns whether the service records a reason for rejecting a document, as it does for jobs and queries.
pub fn takes_reason(data: &Value) -> bool {
    data.get("analysis").is_some()
}

/// What an approver must know about a document, besides its data.
#[derive(Debug, Default)]
pub struct DocumentDecision {
    /// The descriptions of the tables that an analysis can read, by name.
    pub tables: BTreeMap<String, Table>,
    /// What one answer charges. `None` for a document that charges nothing.
    pub cost: Option<String>,
    /// Each warning with its label.
    pub warnings: Vec<(&'static str, String)>,
    /// The bounds and row limits that the text suggests, for an approver who is not shown the query engine's list.
    pub presumed_limits: Vec<String>,
}

impl DocumentDecision {
    /// An approver that cannot read the contract's budgets sees the amounts without a unit.
    pub async fn read(service: &Service, contract: &str, data: &Value) -> client::Result<Self> {
        let amounts = amounts_of(data).filter(|amounts| !amounts.is_empty());
        let budgets = async {
            match amounts {
                Some(_) => unless_refused(service.budgets(contract).await),
                None => Ok(None),
            }
        };
        let (tables, budgets) = tokio::try_join!(tables_of_query(service, contract, data), budgets)?;
        let privacy_budgets: Vec<&str> = tables.values().map(|table| table.budget.as_str()).collect();
        let totals = budgets.iter().flatten().map(|budget| BudgetTotal::new(budget, &privacy_budgets));
        let totals: Vec<BudgetTotal> = totals.collect();
        Ok(Self {
            cost: amounts.map(|amounts| format!("each answer uses {}", describe_charge(&amounts, &totals))),
            warnings: warnings_for_approvers(data),
            presumed_limits: QueryText::from_document(data)
                .map_or_else(Vec::new, |text| text.presumed_limits(|name| tables.get(name))),
            tables,
        })
    }
}
