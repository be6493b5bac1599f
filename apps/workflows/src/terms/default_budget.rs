//! The privacy budget that a contract for queries gets unless its author chooses another.

use client::{ClientError, Service};
use protocol::terms::{Budget, BudgetUnit};
use strict_input::amount::Amount;

use crate::tables::{DEFAULT_BUDGET, read_terms, replaced_contracts};

/// The proposed total, as a user would type it.
pub const TOTAL: &str = "1";

/// Returns the budget that table descriptions name by default, or `None` unless `total` is a number above 0. Its unit
/// is rho unless [`is_in_epsilon`] says otherwise.
pub fn with_total(total: &str, is_epsilon: bool) -> Option<Budget> {
    let total = Amount::parse(total).filter(|total| !total.is_zero())?;
    Some(Budget { unit: (!is_epsilon).then_some(BudgetUnit::Rho), ..Budget::new(DEFAULT_BUDGET, total) })
}

/// Returns whether `replaced` or one of its predecessors measures this budget in epsilon, or `None` if none of them has
/// the budget. Charges carry over to a budget with the same name, so the budget must keep its unit.
pub async fn is_in_epsilon(service: &Service, replaced: &str) -> client::Result<Option<bool>> {
    let earlier = match replaced_contracts(service, replaced).await {
        // A contract that cannot be replaced is reported when the draft is proposed.
        Err(ClientError::Name { .. } | ClientError::Refused { .. }) => return Ok(None),
        earlier => earlier?,
    };
    for contract in std::iter::once(replaced).chain(earlier.iter().map(String::as_str)) {
        if let Some(budget) = read_terms(service, contract).await?.budget(DEFAULT_BUDGET) {
            return Ok(Some(budget.unit.is_none()));
        }
    }
    Ok(None)
}
