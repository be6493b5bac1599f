//! The analysis languages for which the service has rules. The service never parses an analysis, and accepts any other
//! language without these rules.

use handler::{ApiError, Result};
use protocol::codes;

use crate::terms::{Budget, BudgetUnit};

/// A retired language, whose cost was epsilon. Ledgers contain its analyses and charges.
pub(crate) const PEOPLE_1: &str = "people_1";

/// A retired language, whose cost was rho. Ledgers contain its analyses and charges.
pub(crate) const PEOPLE_2: &str = "people_2";

/// The query engine's language, whose cost is rho. It requires format level 5.
pub(crate) const PEOPLE_3: &str = "people_3";

/// The languages whose questions go only to clean rooms that ask for them. A clean room that predates a language would
/// fail every such question, even if another clean room could answer it.
const OPT_IN: [&str; 5] =
    [PEOPLE_2, PEOPLE_3, protocol::jobs::LANGUAGE, protocol::jobs::PROJECT_LANGUAGE, protocol::jobs::SPARK_LANGUAGE];

/// Returns why an analysis in `language` cannot run, if the query engine no longer has that language.
pub(crate) fn retirement(language: &str) -> Option<String> {
    let cure = match language {
        PEOPLE_1 => "Replace the contract with one whose budget is in rho, and propose",
        PEOPLE_2 => "Propose",
        _ => return None,
    };
    Some(format!("The language {language} is no longer supported. {cure} the query again in SQL or in {PEOPLE_3}"))
}

pub(crate) fn is_opt_in(language: &str) -> bool {
    OPT_IN.contains(&language)
}

/// Returns whether a clean room that specifies the languages `understood` receives questions in `language`.
pub(crate) fn is_offered(language: &str, understood: &[&str]) -> bool {
    if understood.is_empty() { !is_opt_in(language) } else { understood.contains(&language) }
}

/// Rejects a charge whose unit differs from the budget's. A budget without a unit may be measured in epsilon, so
/// rho cannot be charged to it even if it counts something else, such as money.
///
/// # Errors
/// 403 `BudgetUnitMismatch`
pub(crate) fn check_unit(language: &str, budget: &Budget) -> Result {
    let name = &budget.name;
    let message = match (language, &budget.unit) {
        (PEOPLE_1, Some(unit)) => format!(
            "Budget '{name}' is measured in {}, but {PEOPLE_1} charges epsilon. Write the analysis in {PEOPLE_3}.",
            unit.name()
        ),
        (PEOPLE_2 | PEOPLE_3, unit) if *unit != Some(BudgetUnit::Rho) => format!(
            "Budget '{name}' is not measured in rho, which {language} charges. Replace the contract with one that \
             measures it in rho."
        ),
        _ => return Ok(()),
    };
    Err(ApiError::forbidden(codes::BUDGET_UNIT_MISMATCH, message))
}
