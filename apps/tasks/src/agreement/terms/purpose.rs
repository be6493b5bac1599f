//! The option `--for`, and the terms that each purpose needs.

use client::Names;
use protocol::terms::{Terms, key};
use serde_json::{Value, json};

use crate::{
    agreement::{
        purpose::{Purpose, TermsMismatch},
        terms::{budget_option, default_budget},
    },
    error::{Result, argument},
};

/// The purpose of a draft.
#[derive(Debug, clap::Args)]
pub struct PurposeArgs {
    /// What the contract is for, which decides how `cgs data provide` imports tables. Jobs and queries both need
    /// --reviewer and --recipient
    #[arg(long = "for", value_enum, value_name = "PURPOSE")]
    pub purpose: Option<PurposeChoice>,
}

/// Values of `--for`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum PurposeChoice {
    /// SQL, Python and Spark scripts that the data owners approve
    Jobs,
    /// Private queries on tables. Adds a privacy budget unless you pass --budget
    Queries,
    /// Any other workload. Data is stored as it is
    None,
}

impl PurposeChoice {
    pub fn new(purpose: Option<Purpose>) -> Self {
        match purpose {
            Some(Purpose::Jobs) => Self::Jobs,
            Some(Purpose::Queries) => Self::Queries,
            None => Self::None,
        }
    }

    pub fn purpose(self) -> Option<Purpose> {
        match self {
            Self::Jobs => Some(Purpose::Jobs),
            Self::Queries => Some(Purpose::Queries),
            Self::None => None,
        }
    }
}

/// Makes `terms` suit the purpose. If that adds the default budget, returns a note that says so.
///
/// # Errors
/// Fails if the terms lack reviewers and recipients, which only their author can choose, or if the budget for queries
/// is not in rho.
pub fn complete_terms(purpose: Purpose, terms: &mut Option<Value>) -> Result<Option<String>> {
    match purpose.check_terms(terms.as_ref()) {
        Err(TermsMismatch::BypassedBudget) => Err(argument!(
            "a contract for jobs cannot have a budget, which its jobs would bypass. To drop the budget of a replaced \
             contract, give the other terms with --terms FILE"
        )),
        Ok(()) => Ok(None),
        Err(TermsMismatch::NoResults) => Err(argument!(
            "a contract for {purpose} must say who approves results and who receives them. Add --party, --reviewer \
             and --recipient, or pass --for none if the contract is not for {purpose}"
        )),
        Err(TermsMismatch::Unit) => {
            let is_replacement = terms.iter().any(|terms| Terms::from_json_lossy(terms).replaces.is_some());
            let advice =
                if is_replacement { ". To move a replaced contract's budget to rho, keep its name" } else { "" };
            Err(argument!(
                "queries charge rho, so a contract for queries needs a budget in that unit, and \"privacy of people\" \
                 must have it, as in --budget \"privacy of people: rho 1\"{advice}"
            ))
        }
        Err(TermsMismatch::NoBudget) => {
            let budget = default_budget::with_total(default_budget::TOTAL);
            let (Some(Value::Object(terms)), Some(budget)) = (terms, budget) else {
                return Err(argument!("a contract for queries needs a privacy budget. Add --budget"));
            };
            if terms.get(key::BUDGETS).is_some_and(|budgets| !budgets.is_null() && *budgets != json!([])) {
                return Err(argument!("the budgets in the terms are not valid"));
            }
            terms.insert(key::BUDGETS.into(), json!([budget.to_json()]));
            Ok(Some(format!(
                "queries need a privacy budget, so the terms include \"{}\". To choose another, pass --budget",
                budget_option(&budget, &Names::default())
            )))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_replacement_is_told_to_keep_the_name_of_its_budget() {
        let refusal =
            |terms: &Value| complete_terms(Purpose::Queries, &mut Some(terms.clone())).unwrap_err().to_string();
        let mut terms = json!({
            "results": {"reviewers": ["ada"], "needs": 1, "recipients": [{"id": "ada", "idType": "member"}]},
            "budgets": [{"name": "people", "most": 1000}],
        });
        assert!(refusal(&terms).contains("rho 1") && !refusal(&terms).contains("keep its name"));
        terms["replaces"] = json!("study");
        assert!(refusal(&terms).contains("keep its name"));
    }
}
