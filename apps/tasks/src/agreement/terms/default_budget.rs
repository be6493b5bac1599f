//! The privacy budget that a contract for queries gets unless its author chooses another.

use protocol::terms::{Budget, BudgetUnit};
use strict_input::amount::Amount;

use crate::data::tables::DEFAULT_BUDGET;

/// The proposed total, as a user would type it.
pub const TOTAL: &str = "1";

/// Returns the budget that table descriptions name by default, or `None` unless `total` is a number above 0.
pub fn with_total(total: &str) -> Option<Budget> {
    let total = Amount::parse(total).filter(|total| !total.is_zero())?;
    Some(Budget { unit: Some(BudgetUnit::Rho), ..Budget::new(DEFAULT_BUDGET, total) })
}
