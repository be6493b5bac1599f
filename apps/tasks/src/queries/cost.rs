//! Describes what an analysis charges in each budget's unit. The document itself stores only thousandths.

use std::collections::BTreeMap;

use client::BudgetStatus;
use itertools::Itertools;
use protocol::terms::BudgetUnit;
use serde::Deserialize as _;
use serde_json::Value;
use strict_input::amount::Amount;

use crate::queries::privacy::{self, format_amount};

/// A budget's total, and the unit in which its amounts are shown.
#[derive(Debug, Clone)]
pub struct BudgetTotal {
    pub name: String,
    /// Whether this budget protects a table, in which case its amounts are rho or else epsilon.
    pub is_privacy: bool,
    pub unit: Option<BudgetUnit>,
    pub most: Amount,
    names_rho: bool,
}

impl BudgetTotal {
    /// `privacy_budgets` are the names of the budgets that protect a table.
    pub fn new(status: &BudgetStatus, privacy_budgets: &[&str]) -> Self {
        let unit = privacy::unit_of(status);
        Self {
            name: status.name.clone(),
            is_privacy: unit == Some(BudgetUnit::Rho) || privacy_budgets.contains(&status.name.as_str()),
            unit,
            most: Amount::from_record(status.most, status.exact_most.as_deref()),
            names_rho: true,
        }
    }

    /// Writes amounts of rho as plain numbers, for readers who do not know that unit. The total keeps its epsilon.
    #[must_use]
    pub fn without_rho(self) -> Self {
        Self { names_rho: false, ..self }
    }

    pub fn with_unit(&self, amount: Amount) -> String {
        match &self.unit {
            None if self.is_privacy => format!("epsilon {}", format_amount(amount)),
            Some(BudgetUnit::Rho) if !self.names_rho => format_amount(amount),
            unit => privacy::describe(amount, unit.as_ref()).amount,
        }
    }

    /// Like [`Self::with_unit`], but an amount of rho is followed by its epsilon.
    pub fn describe(&self, amount: Amount) -> String {
        match privacy::describe(amount, self.unit.as_ref()).epsilon {
            Some(epsilon) => format!("{} ({epsilon})", self.with_unit(amount)),
            None => self.with_unit(amount),
        }
    }
}

/// Returns what a document's analysis charges to each budget, whichever workload runs it.
pub fn amounts_of(data: &Value) -> Option<BTreeMap<String, Amount>> {
    BTreeMap::deserialize(data.pointer("/analysis/amounts")?).ok()
}

/// Describes what one answer charges, such as `epsilon 0.5 of the privacy budget “people”, whose total is epsilon
/// 8`.
pub fn describe_charge(amounts: &BTreeMap<String, Amount>, budgets: &[BudgetTotal]) -> String {
    let mut amounts = amounts.iter().map(|(name, amount)| {
        let Some(budget) = budgets.iter().find(|budget| budget.name == *name) else {
            return format!("{} of the budget “{name}”", format_amount(*amount));
        };
        let noun = if budget.is_privacy { "privacy budget" } else { "budget" };
        let total = budget.describe(budget.most);
        format!("{} of the {noun} “{name}”, whose total is {total}", budget.with_unit(*amount))
    });
    amounts.join(", and ")
}
