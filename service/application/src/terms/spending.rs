//! Budget accounting (`budgets`): what workloads have charged, and what remains.
//!
//! A new contract does not reset a budget. When a contract replaces another, spending carries over for budgets with the
//! same name, which must therefore keep their unit, unless they move from epsilon to rho (D226).

use std::collections::BTreeMap;

use handler::{ApiError, Result};
use kv::Tx;
use protocol::{LEVEL_9, api::BudgetStatus, codes, terms::as_rho};
use serde_json::json;
use strict_input::amount::Amount;

use super::{
    Budget, BudgetUnit, EffectiveTerms, Lineage, Moment, Terms, effective_parties, has_recent_record, in_force_with,
};
use crate::{
    format_level::has_level,
    records::{self, CHARGES, USAGE},
};

/// Amounts keyed by budget name.
pub(crate) type Amounts = BTreeMap<String, Amount>;

/// Returns a contract's budgets with their remaining amounts, in the order of its terms.
pub(crate) fn status(tx: &mut Tx, lineage: &Lineage) -> Result<Vec<BudgetStatus>> {
    let status = |budget: &Budget| Ok(BudgetStatus::new(budget, spent(tx, lineage, &budget.name)?));
    lineage.in_force.terms.budgets.iter().map(status).collect()
}

/// Adds the amounts to their budgets' totals and returns the updated budgets. If any budget is insufficient, none of
/// the writes may be committed.
///
/// # Errors
/// 404 `BudgetNotFound`; 403 `BudgetUnitMismatch`, or `BudgetExhausted`, reporting the budget and its remaining amount;
/// 500 if a record is invalid.
pub(crate) fn spend(tx: &mut Tx, lineage: &Lineage, amounts: &Amounts) -> Result<Vec<BudgetStatus>> {
    let contract = lineage.contract.as_str();
    let mut charged = Vec::new();
    let may_move = has_level(tx, LEVEL_9);
    for (name, amount) in amounts {
        let budget = find(contract, &lineage.in_force.terms, name)?;
        // A constitution that does not know units could have accepted a version in which the unit is missing.
        if let Some(why) = unit_change(budget, &lineage.replaced, may_move) {
            return Err(ApiError::forbidden(codes::BUDGET_UNIT_MISMATCH, why));
        }
        let spent = spent(tx, lineage, name)?;
        let left = budget.total().minus(spent);
        if *amount > left {
            return Err(exhausted(contract, budget, left, *amount));
        }
        let total = spent.plus(*amount);
        USAGE.put(tx, &key(contract, name), &json!({ "spent": total }));
        charged.push(BudgetStatus::new(budget, total));
    }
    Ok(charged)
}

/// Checks that each budget can cover its amount in addition to the amounts already `reserved`.
///
/// # Errors
/// The same as [`spend`].
pub(crate) fn check_left(tx: &mut Tx, lineage: &Lineage, amounts: &Amounts, reserved: &Amounts) -> Result {
    let contract = lineage.contract.as_str();
    for (name, amount) in amounts {
        let budget = find(contract, &lineage.in_force.terms, name)?;
        let left = budget.total().minus(spent(tx, lineage, name)?);
        let reserved = reserved.get(name).copied().unwrap_or_default();
        if *amount > left {
            return Err(exhausted(contract, budget, left, *amount));
        }
        if *amount > left.minus(reserved) {
            let message = format!(
                "Budget '{name}' in contract '{contract}' has {left} left, of which {reserved} is reserved for \
                 pending queries, but this request needs {amount}. Try again after those queries are answered, \
                 or ask all parties to approve a larger budget."
            );
            return Err(ApiError::forbidden(codes::BUDGET_EXHAUSTED, message));
        }
    }
    Ok(())
}

/// Describes the conflict if any of the `replaced` contracts has a budget with the same name but another unit. With
/// `may_move`, a move from epsilon to rho is no conflict.
pub(super) fn unit_change(budget: &Budget, replaced: &[(String, EffectiveTerms)], may_move: bool) -> Option<String> {
    let name = &budget.name;
    replaced.iter().find_map(|(contract, in_force)| {
        let previous = in_force.terms.budget(name)?;
        if moves_to_rho(previous, budget) {
            return (!may_move).then(|| {
                format!(
                    "Budget '{name}' has no unit (epsilon) in contract '{contract}'. To move it to rho, first upgrade \
                     all nodes and update the constitution."
                )
            });
        }
        let unit = previous.unit.as_ref().map_or("no unit".to_owned(), |unit| format!("the unit {}", unit.name()));
        (previous.unit != budget.unit).then(|| {
            format!(
                "Budget '{name}' has {unit} in contract '{contract}', and a budget's unit cannot change, except from \
                 epsilon to rho. Keep the unit."
            )
        })
    })
}

fn moves_to_rho(previous: &Budget, budget: &Budget) -> bool {
    previous.unit.is_none() && budget.unit == Some(BudgetUnit::Rho)
}

/// Looks up a budget by name.
///
/// # Errors
/// 404 `BudgetNotFound`, listing the contract's budgets.
pub(crate) fn find<'a>(contract: &str, terms: &'a Terms, name: &str) -> Result<&'a Budget> {
    terms.budget(name).ok_or_else(|| {
        let known: Vec<String> = terms.budgets.iter().map(|budget| format!("'{}'", budget.name)).collect();
        let known = if known.is_empty() {
            "The contract has no budgets (terms.budgets).".to_owned()
        } else {
            format!("Available budgets: {}.", known.join(", "))
        };
        let name: String = name.chars().take(MAX_SHOWN_CHARS).collect();
        ApiError::not_found(codes::BUDGET_NOT_FOUND, format!("Contract '{contract}' has no budget '{name}'. {known}"))
    })
}

/// Returns the members whose data a budget protects: its listed owners, or all of the contract's parties if it lists
/// none.
pub(crate) fn owners(tx: &mut Tx, terms: &Terms, budget: &Budget) -> Result<Vec<String>> {
    match &budget.owners {
        Some(owners) => Ok(owners.clone()),
        None => effective_parties(tx, terms),
    }
}

/// Returns the budgets that a member owns and that have reached their warning threshold, each with its contract ID.
/// Contracts that have ended or have had no recent charges are omitted. `clock` is the node's clock, in milliseconds
/// since the Unix epoch.
pub(crate) fn low(tx: &mut Tx, member: &str, clock: u64) -> Result<Vec<(String, BudgetStatus)>> {
    let now = super::moment_from_clock(clock);
    let mut low = Vec::new();
    for (contract, _) in in_force_with(tx, "warnAt", now) {
        let budgets = low_budgets_for_contract(tx, &contract, member, now).unwrap_or_default();
        low.extend(budgets.into_iter().map(|budget| (contract.clone(), budget)));
    }
    Ok(low)
}

/// Returns one contract's nearly exhausted budgets. See [`low`].
fn low_budgets_for_contract(tx: &mut Tx, contract: &str, member: &str, now: Moment) -> Result<Vec<BudgetStatus>> {
    let mut low = Vec::new();
    if !has_recent_record(tx, CHARGES, contract, now)? {
        return Ok(low);
    }
    let lineage = Lineage::read(tx, contract)?;
    let terms = &lineage.in_force.terms;
    for budget in &terms.budgets {
        let status = BudgetStatus::new(budget, spent(tx, &lineage, &budget.name)?);
        if status.is_low() && owners(tx, terms, budget)?.iter().any(|owner| owner == member) {
            low.push(status);
        }
    }
    Ok(low)
}

/// Maximum number of characters of an unknown budget name to quote in an error message.
const MAX_SHOWN_CHARS: usize = 100;

/// Returns the total spent from a budget. This is the total of the most recent contract in the lineage that has one,
/// because it includes all previous spending. A total in epsilon is converted if the budget has moved to rho.
pub(crate) fn spent(tx: &mut Tx, lineage: &Lineage, name: &str) -> Result<Amount> {
    for (contract, in_force) in lineage.all() {
        if let Some(record) = USAGE.get(tx, &key(contract, name))? {
            let spent = record.get("spent").cloned().unwrap_or_default();
            let spent: Amount = serde_json::from_value(spent).map_err(|why| USAGE.invalid(why))?;
            let budgets = in_force.terms.budget(name).zip(lineage.in_force.terms.budget(name));
            let has_moved = budgets.is_some_and(|(previous, budget)| moves_to_rho(previous, budget));
            return Ok(if has_moved { as_rho(spent) } else { spent });
        }
    }
    Ok(Amount::default())
}

/// Returns the table key for a budget's total spending. It contains a JSON array of two items, whereas the keys of key
/// release limits in the same table contain three, so they cannot collide.
fn key(contract: &str, name: &str) -> Vec<u8> {
    records::composite_key(contract, &json!(["budget", name]).to_string())
}

fn exhausted(contract: &str, budget: &Budget, left: Amount, amount: Amount) -> ApiError {
    let message = format!(
        "Budget '{}' in contract '{contract}' has {left} left out of {}, but this request needs {amount}. Increasing \
         the budget requires the approval of all parties.",
        budget.name,
        budget.total(),
    );
    ApiError::forbidden(codes::BUDGET_EXHAUSTED, message)
}
