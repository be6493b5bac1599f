//! Budgets of contracts: amounts that programs spend before they compute, and the approved analyses that spend them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use strict_input::amount::Amount;

use super::{Pages, path};
use crate::{Body, Result, Service};

/// A budget in the terms of a contract. Amounts are thousandths of a unit that its name says.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Budget {
    /// Name in the words of the parties.
    pub name: String,
    /// The whole amount.
    pub most: u64,
    /// The whole amount as a text such as `0.000010`, where thousandths are too coarse. Then `most` is rounded up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exact_most: Option<String>,
    /// Spent share in percent from which on its owners are warned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warn_at: Option<u64>,
    /// Ids of the parties whose data it protects; `None` for all who decide on the contract.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owners: Option<Vec<String>>,
    /// Whether only approved analyses charge it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub only_approved: bool,
}

/// A budget of an accepted contract, and what is left of it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct BudgetStatus {
    /// Name.
    pub name: String,
    /// The whole amount, in thousandths.
    pub most: u64,
    /// The amount that can still be charged, in thousandths.
    pub left: u64,
    /// The whole amount where thousandths are too coarse, such as `0.000010`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exact_most: Option<String>,
    /// The amount that can still be charged, where thousandths are too coarse.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exact_left: Option<String>,
    /// Spent share in percent from which on its owners are warned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warn_at: Option<u64>,
}

/// Record of amounts that a clean room has charged to budgets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Charge {
    /// Transaction id, for which a receipt exists.
    pub transaction_id: String,
    /// The contract that it was made under, if that is another one: the contract has replaced it, and goes on with its sums.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub contract_id: Option<String>,
    /// Time by which the terms of the contract were judged, such as `2027-06-30T00:00:00Z`.
    pub time: String,
    /// The charged amounts in thousandths, by the names of budgets.
    pub amounts: BTreeMap<String, u64>,
    /// Amounts that were left of these budgets after it.
    pub left: BTreeMap<String, u64>,
    /// Those of the charged amounts for which thousandths are too coarse, exactly.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub exact_amounts: BTreeMap<String, String>,
    /// Those of the amounts that were left for which thousandths are too coarse, exactly.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub exact_left: BTreeMap<String, String>,
    /// Purpose in the words of the program.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub purpose: Option<String>,
    /// Id of the approved analysis that it ran.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub analysis: Option<String>,
    /// SHA-256 of the data of that document, hex.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    /// Parameters of the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parameters: Option<Map<String, Value>>,
    /// Id of the question that the run answers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub question: Option<String>,
    /// Digest that identifies the attestation evidence of the clean room, hex.
    pub evidence_digest: String,
    /// The policy that the evidence met.
    pub policy: String,
    /// SHA-256 of the claims of this policy, hex.
    pub policy_version: String,
}

const CHARGES: &str = "the list of charges";

#[derive(Deserialize)]
struct Budgets {
    budgets: Vec<BudgetStatus>,
}

impl Budget {
    /// Creates a budget of `most` thousandths, which all who decide on the contract own.
    #[must_use]
    pub fn new(name: impl Into<String>, most: u64) -> Self {
        Self {
            name: name.into(),
            most,
            exact_most: None,
            warn_at: None,
            owners: None,
            only_approved: false,
        }
    }
}

impl BudgetStatus {
    /// Returns whether the share is spent from which on the owners are warned.
    #[must_use]
    pub fn is_low(&self) -> bool {
        let most = Amount::of_record(self.most, self.exact_most.as_deref());
        let spent = self.spent();
        self.warn_at.is_some_and(|share| spent.is_share_of(most, share))
    }
}

impl BudgetStatus {
    pub(super) fn spent(&self) -> Amount {
        let most = Amount::of_record(self.most, self.exact_most.as_deref());
        most.minus(Amount::of_record(self.left, self.exact_left.as_deref()))
    }
}

impl Service {
    /// Returns the budgets of an accepted contract, and what is left of them.
    ///
    /// # Errors
    /// As [`Self::application`]: 404 `ContractNotAccepted`.
    pub async fn budgets(&self, contract: &str) -> Result<Vec<BudgetStatus>> {
        let path = path::contract(contract)? + "/budgets";
        let answer = self.connection().post_idempotent(&path, Body::Empty).await?;
        Ok(answer.json::<Budgets>("the budgets")?.budgets)
    }

    /// Returns what clean rooms have charged to the budgets of a contract and of those that it has replaced, newest first.
    ///
    /// # Errors
    /// As [`Self::events`].
    pub fn charges(&self, contract: &str) -> Result<Pages<'_, Charge>> {
        let path = path::contract(contract)? + "/charges";
        Ok(Pages::new(self, path, CHARGES))
    }

    /// Returns the last `count` of [`Self::charges`].
    ///
    /// # Errors
    /// As [`Self::application`]; [`ClientError::NotYet`](crate::ClientError::NotYet) while the service rebuilds its index.
    pub async fn last_charges(&self, contract: &str, count: usize) -> Result<Vec<Charge>> {
        let path = format!("{}/charges?limit={count}", path::contract(contract)?);
        let page = Pages::new(self, path, CHARGES).next().await?;
        Ok(page.unwrap_or_default())
    }
}
