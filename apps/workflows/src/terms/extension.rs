//! Changes that the parties can make to the terms of an accepted contract.

use protocol::terms::Moment;
use serde::Serialize;
use serde_json::Value;

/// Arguments of the action `extend_contract`.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ContractExtension<'a> {
    /// The accepted contract to extend.
    pub contract_id: &'a str,
    /// A later expiry time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub valid_until: Option<Moment>,
    /// Limits with more releases, as written by [`Limit::to_json`](protocol::terms::Limit::to_json).
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub limits: Vec<Value>,
    /// Budgets with a larger total.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub budgets: Vec<LargerBudget>,
    /// Parties that continue under a new member ID.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub parties: Vec<NewPartyId>,
    /// Additional reviewers who can see results first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub first_reviewers: Vec<String>,
}

/// An extension raises the amount of a budget, and nothing else.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct LargerBudget {
    /// The name of an existing budget.
    pub name: String,
    /// The new total, in thousandths.
    pub most: u64,
    /// The exact new total, if thousandths are too coarse.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exact_most: Option<String>,
}

/// A party that goes on as another member.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct NewPartyId {
    /// The party's current member ID.
    pub id: String,
    /// The member ID that replaces it.
    pub new_id: String,
}
