//! What a contract is for. The purpose decides how an owner's tables are imported, and which defaults jobs get.
//!
//! The constitution of 0.2 refuses unknown terms, so the purpose is part of the contract's data, which the parties sign
//! and which never changes once it is accepted. [`crate::CurrentText`] holds the text and the purpose separately.

mod marker;

use client::{ClientError, Service, sealed_commitment};
use protocol::terms::{Budget, BudgetUnit, Terms};
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub use marker::{join, split};

/// A contract's purpose. A contract without one treats all data as raw files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[serde(rename_all = "lowercase")]
#[display("{}", self.name())]
pub enum Purpose {
    Jobs,
    Queries,
}

/// Why a contract's terms do not suit a purpose.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TermsMismatch {
    /// There are no reviewers and recipients of results.
    NoResults,
    /// There is no budget that queries can charge.
    NoBudget,
    /// There is a budget, which jobs would bypass.
    BypassedBudget,
    /// Queries charge rho, which must be the unit of at least one budget and of the one that tables use by default.
    Unit,
}

/// A contract's text and purpose, as far as the caller can read them.
pub type StatedText = Option<(Value, Option<Purpose>)>;

impl Purpose {
    pub const ALL: [Self; 2] = [Self::Jobs, Self::Queries];

    /// Returns the purpose that a contract or its draft states, or `None` if its text is sealed from the caller.
    pub async fn read(service: &Service, contract: &str) -> client::Result<Option<Self>> {
        let recorded = service.contract(contract).await?.data;
        Ok(open(service, contract, &recorded).await?.and_then(|(_, purpose)| purpose))
    }

    /// Returns the value of `--for` that selects this purpose.
    pub fn name(self) -> &'static str {
        match self {
            Self::Jobs => "jobs",
            Self::Queries => "queries",
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|purpose| purpose.name() == name)
    }

    /// Explains the purpose to a voter.
    pub fn meaning(self) -> &'static str {
        match self {
            Self::Jobs => "jobs, so tables are imported for scripts",
            Self::Queries => "queries, so tables are published for private queries, and its budget excludes jobs",
        }
    }

    /// Checks that a contract with these terms can serve this purpose.
    ///
    /// # Errors
    /// Returns the first mismatch.
    pub fn check_terms(self, terms: Option<&Value>) -> Result<(), TermsMismatch> {
        let terms = terms.map(Terms::from_json_lossy).unwrap_or_default();
        if terms.results.is_none() {
            return Err(TermsMismatch::NoResults);
        }
        if self == Self::Queries && terms.budgets.is_empty() {
            return Err(TermsMismatch::NoBudget);
        }
        if self == Self::Jobs && !terms.budgets.is_empty() {
            return Err(TermsMismatch::BypassedBudget);
        }
        let is_in_rho = |budget: &Budget| budget.unit == Some(BudgetUnit::Rho);
        let has_rho = terms.budgets.iter().any(is_in_rho)
            && terms.budget(crate::data::tables::DEFAULT_BUDGET).is_none_or(is_in_rho);
        if self == Self::Queries && !has_rho {
            return Err(TermsMismatch::Unit);
        }
        Ok(())
    }
}

/// Returns whether a contract's clean room is the query engine. A contract without a purpose shows this by reserving a
/// budget for approved analyses.
pub fn is_for_queries(purpose: Option<Purpose>, terms: &Terms) -> bool {
    match purpose {
        Some(purpose) => purpose == Purpose::Queries,
        None => terms.budgets.iter().any(|budget| budget.only_approved),
    }
}

/// Returns a purpose as a line of text, for showing it in a diff.
pub fn as_line(purpose: Option<Purpose>) -> String {
    format!("{}\n", purpose.map_or("none", Purpose::name))
}

/// Reads a contract's data as the ledger records it, for example in a proposal. Sends a request only if the text is sealed.
pub async fn read_recorded(service: &Service, contract: &str, recorded: &Value) -> client::Result<StatedText> {
    match open(service, contract, recorded).await {
        // The draft has changed since the proposal, and the service keeps only its latest text.
        Err(ClientError::Malformed { .. }) => Ok(None),
        text => text,
    }
}

async fn open(service: &Service, contract: &str, recorded: &Value) -> client::Result<StatedText> {
    if sealed_commitment(recorded).is_none() {
        return Ok(Some(split(recorded)));
    }
    match service.sealed_text(contract).await {
        Err(ClientError::Refused { status: 401 | 403 | 404, .. } | ClientError::Name { .. }) => Ok(None),
        text => Ok(Some(split(&text?.open(contract, recorded)?.data))),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn both_purposes_need_reviewers_and_only_queries_have_a_budget() {
        let results = json!({"reviewers": ["ada"], "needs": 1, "recipients": [{"id": "ada", "idType": "member"}]});
        let budgets = json!([{"name": "people", "most": 1000, "unit": "rho"}]);
        let in_epsilon = json!([{"name": "people", "most": 1000}]);
        let beside = |name: &str| json!([budgets[0], {"name": name, "most": 1000}]);
        let bypassed = Err(TermsMismatch::BypassedBudget);
        for (terms, jobs, queries) in [
            (Some(json!({ "results": results, "budgets": beside("money") })), bypassed, Ok(())),
            (
                Some(json!({ "results": results, "budgets": beside("privacy of people") })),
                bypassed,
                Err(TermsMismatch::Unit),
            ),
            (None, Err(TermsMismatch::NoResults), Err(TermsMismatch::NoResults)),
            (Some(json!({ "budgets": budgets })), Err(TermsMismatch::NoResults), Err(TermsMismatch::NoResults)),
            (Some(json!({ "results": results })), Ok(()), Err(TermsMismatch::NoBudget)),
            (Some(json!({ "results": results, "budgets": in_epsilon })), bypassed, Err(TermsMismatch::Unit)),
            (Some(json!({ "results": results, "budgets": budgets })), bypassed, Ok(())),
        ] {
            let found = Purpose::ALL.map(|purpose| purpose.check_terms(terms.as_ref()));
            assert_eq!(found, [jobs, queries], "{terms:?}");
        }
    }
}
