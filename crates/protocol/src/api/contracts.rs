//! Contracts: their states, budgets and dry runs.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use strict_input::amount::Amount;

use crate::{
    FailedCheck, Reason,
    consent::Deposit,
    terms::{Budget, BudgetUnit, as_rho},
};

/// The state of a contract or document.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "State"))]
pub enum ContractState {
    /// Can be edited by members.
    Draft,
    /// Has an open proposal.
    Proposed,
    /// Has been accepted and can no longer change.
    Accepted,
}

/// An accepted contract's budget, with its remaining amount.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct BudgetStatus {
    /// The budget's name.
    pub name: String,
    /// The budget's total size, in thousandths.
    pub most: u64,
    /// The amount that can still be charged, in thousandths.
    pub left: u64,
    /// The exact total as a decimal string, such as `0.000010`, if thousandths are not precise enough.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exact_most: Option<String>,
    /// The exact remaining amount as a decimal string, if thousandths are not precise enough.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exact_left: Option<String>,
    /// The unit of the amounts, which is `rho` for zero-concentrated differential privacy. A privacy budget without a
    /// unit is measured in epsilon.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// The percentage of the budget that must be spent before its owners are warned.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warn_at: Option<u64>,
}

impl BudgetStatus {
    /// Describes a budget from which `spent` has been charged.
    pub fn new(budget: &Budget, spent: Amount) -> Self {
        let most = budget.total();
        let left = most.minus(spent);
        let is_finer = most.finer().or(left.finer()).is_some();
        let exact = |amount: Amount| is_finer.then(|| amount.to_string());
        Self {
            name: budget.name.clone(),
            most: budget.most,
            left: left.thousandths(),
            exact_most: exact(most),
            exact_left: exact(left),
            unit: budget.unit.as_ref().map(|unit| unit.name().to_owned()),
            warn_at: budget.warn_at,
        }
    }

    /// Returns the amount that can still be charged.
    pub fn rest(&self) -> Amount {
        Amount::from_record(self.left, self.exact_left.as_deref())
    }

    /// Returns the budget's total size.
    pub fn agreed(&self) -> Amount {
        Amount::from_record(self.most, self.exact_most.as_deref())
    }

    /// Returns the amount that has been charged.
    pub fn spent(&self) -> Amount {
        self.agreed().minus(self.rest())
    }

    /// Returns whether spending has reached the threshold at which the budget's owners are warned.
    pub fn is_low(&self) -> bool {
        self.warn_at.is_some_and(|share| self.spent().is_at_least_percent_of(self.agreed(), share))
    }

    /// Compares the spending with that under a `later` contract, which may have moved the budget from epsilon to rho.
    pub fn has_spent_more_than(&self, later: &Self) -> bool {
        let has_moved = self.unit.is_none() && later.unit.as_deref() == Some(BudgetUnit::Rho.name());
        later.spent() < if has_moved { as_rho(self.spent()) } else { self.spent() }
    }
}

/// An owner's rejection of a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct JobRejection {
    /// The ID of the member who rejected the job.
    pub by: String,
    /// The member's explanation. Escape it before showing it in a terminal or web page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// ID of the rejected proposal.
    pub proposal_id: String,
    /// When the job was rejected, in Unix seconds.
    pub time: u64,
}

/// Attestation evidence as submitted by a clean room.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CleanRoomEvidence {
    /// Evidence kind, named as in attestation policies.
    pub kind: String,
    /// The `attestation` field from the clean room's requests.
    pub attestation: Value,
}

/// The result of a dry run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct DryRunResult {
    /// The error from the first step that would fail. Omitted if every step would succeed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refusal: Option<Reason>,
    /// The caller's deposits that the steps would newly withhold.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub withheld: Vec<Deposit>,
}

/// Whether the evidence is valid and satisfies the policy.
// `P` is the attestation crate's `Explanation`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "schema", schemars(rename = "Explanation"))]
pub struct Judgement<P> {
    pub verified: bool,
    /// The check that failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failed: Option<FailedCheck>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub platform: Option<String>,
    /// The hex-encoded digest that identifies the evidence.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub evidence_digest: Option<String>,
    /// The result for each claim in each policy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy: Option<P>,
}

/// Whether a runtime option is enabled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Switch {
    /// The option is on.
    Enabled,
    /// The option is off.
    Disabled,
}

impl std::fmt::Display for Switch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(if *self == Self::Enabled { "enabled" } else { "disabled" })
    }
}
