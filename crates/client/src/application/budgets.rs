//! Contract budgets, which workloads charge before they compute, and the approved analyses that charge them.

use std::collections::BTreeMap;

use connection::path;
use protocol::api::BudgetStatus;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::Pages;
use crate::{Body, Result, Service};

/// The ledger record of amounts that a clean room charged to budgets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Charge {
    /// ID of the transaction that recorded the charge, for which a receipt is available.
    pub transaction_id: String,
    /// ID of the contract under which the charge was made. Set only if that is not the contract whose charges were
    /// requested but an earlier contract that it replaced, whose spending carries over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub contract_id: Option<String>,
    /// The time at which the contract's terms were evaluated, such as `2027-06-30T00:00:00Z`.
    pub time: String,
    /// The charged amounts in thousandths, keyed by budget name.
    pub amounts: BTreeMap<String, u64>,
    /// The amounts that remained in the charged budgets afterwards, in thousandths.
    pub left: BTreeMap<String, u64>,
    /// The exact charged amounts, for the budgets where thousandths are not precise enough.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub exact_amounts: BTreeMap<String, String>,
    /// The exact remaining amounts, for the budgets where thousandths are not precise enough.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub exact_left: BTreeMap<String, String>,
    /// The free-form purpose that the workload gave for the charge.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub purpose: Option<String>,
    /// ID of the approved analysis that the clean room ran.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub analysis: Option<String>,
    /// Hex-encoded SHA-256 of the analysis document's data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    /// The parameter values of the analysis run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parameters: Option<Map<String, Value>>,
    /// ID of the question that the analysis run answers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub question: Option<String>,
    /// The hex-encoded digest that identifies the clean room's attestation evidence.
    pub evidence_digest: String,
    /// Name of the policy that the clean room's evidence met.
    pub policy: String,
    /// Hex-encoded SHA-256 of the matched policy's claims.
    pub policy_version: String,
}

const CHARGES: &str = "the list of charges";

#[derive(Deserialize)]
struct Budgets {
    budgets: Vec<BudgetStatus>,
}

impl Service {
    /// Returns an accepted contract's budgets with their remaining amounts.
    ///
    /// # Errors
    /// 404 `ContractNotAccepted`.
    pub async fn budgets(&self, contract: &str) -> Result<Vec<BudgetStatus>> {
        let path = path::contract(contract)? + "/budgets";
        let answer = self.connection().post_idempotent(&path, Body::Empty).await?;
        Ok(answer.json::<Budgets>("the budgets")?.budgets)
    }

    /// Returns the budget charges under a contract and the contracts that it replaced, newest first.
    ///
    /// # Errors
    /// The same as [`Self::events`].
    pub fn charges(&self, contract: &str) -> Result<Pages<'_, Charge>> {
        let path = path::contract(contract)? + "/charges";
        Ok(Pages::new(self, path, CHARGES))
    }

    /// Returns up to `count` of the most recent entries of [`Self::charges`].
    ///
    /// # Errors
    /// [`ClientError::NotYet`](crate::ClientError::NotYet) while the service rebuilds its index.
    pub async fn last_charges(&self, contract: &str, count: usize) -> Result<Vec<Charge>> {
        let path = format!("{}/charges?limit={count}", path::contract(contract)?);
        let page = Pages::new(self, path, CHARGES).next().await?;
        Ok(page.unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spending_in_epsilon_is_compared_as_rho() {
        let status = |spent: u64, unit: Option<&str>| -> BudgetStatus {
            let status = serde_json::json!({"name": "privacy", "most": 8000, "left": 8000 - spent, "unit": unit});
            serde_json::from_value(status).unwrap()
        };
        assert!(status(1000, None).has_spent_more_than(&status(600, None)));
        assert!(!status(1000, None).has_spent_more_than(&status(600, Some("rho"))));
        assert!(status(1000, None).has_spent_more_than(&status(400, Some("rho"))));
    }
}
