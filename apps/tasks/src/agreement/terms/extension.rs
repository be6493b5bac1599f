//! Changes that the parties can make to the terms of an accepted contract.

use client::Action;
use protocol::terms::{Budget, Limit, Moment, Terms};
use serde::{Serialize, Serializer};
use serde_json::json;

/// Arguments of the action `extend_contract`.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ContractExtension<'a> {
    pub contract_id: &'a str,
    /// A later expiry time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub valid_until: Option<Moment>,
    /// Key release limits whose maximum is raised.
    #[serde(skip_serializing_if = "Vec::is_empty", serialize_with = "serialize_limits")]
    pub limits: Vec<Limit>,
    /// Budgets whose total is raised.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub budgets: Vec<LargerBudget>,
    /// Parties that continue under a new member ID.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub parties: Vec<NewPartyId>,
    /// Additional reviewers who can see a result before the other reviewers have approved it, even though they are also
    /// its recipients.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub first_reviewers: Vec<String>,
}

impl<'a> ContractExtension<'a> {
    /// Extends the terms `in_force` to the end, limits and budgets in `more`. Each budget states its unit, so that voters
    /// see what the new total means.
    pub fn new(contract_id: &'a str, more: Terms, in_force: &Terms) -> Self {
        let with_unit = |budget: Budget| {
            let unit = budget.unit.clone().or_else(|| in_force.budget(&budget.name)?.unit.clone());
            LargerBudget::from(&Budget { unit, ..budget })
        };
        let budgets = more.budgets.into_iter().map(with_unit).collect();
        Self { contract_id, valid_until: more.valid_until, limits: more.limits, budgets, ..Self::default() }
    }

    /// Returns whether it changes nothing.
    pub fn is_empty(&self) -> bool {
        json!(self) == json!({ "contractId": self.contract_id })
    }

    pub fn to_action(&self) -> Action {
        Action::new("extend_contract", json!(self))
    }
}

/// A budget increase in a contract extension. Only the amount can change.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct LargerBudget {
    pub name: String,
    /// The new total, in thousandths.
    pub most: u64,
    /// The budget's exact new total, set if `most`, which counts thousandths, cannot express it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exact_most: Option<String>,
    /// The budget's existing unit, which tells voters what the new total means.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
}

impl From<&Budget> for LargerBudget {
    fn from(budget: &Budget) -> Self {
        Self {
            name: budget.name.clone(),
            most: budget.most,
            exact_most: budget.exact_most.as_ref().map(|exact| exact.as_str().to_owned()),
            unit: budget.unit.as_ref().map(|unit| unit.name().to_owned()),
        }
    }
}

/// Replaces a party's member ID with the ID of its successor.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct NewPartyId {
    pub id: String,
    /// The member ID that replaces it.
    pub new_id: String,
}

fn serialize_limits<S: Serializer>(limits: &[Limit], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(limits.iter().map(Limit::to_json))
}
