//! Contract terms: the parts of a contract that the service enforces, as opposed to its free-form text.

use std::collections::BTreeMap;

use connection::{concurrent::join_all, path};
use kv::TxId;
use protocol::{
    add_some,
    terms::{Terms, TermsDocument},
};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::{NextPolicy, Reason};
use crate::{Action, BudgetStatus, ClientError, Deciders, Matter, Parties, Result, Service};

/// Maximum number of predecessors to follow in a chain of replaced contracts.
const MAX_REPLACEMENT_DEPTH: usize = 100;

/// The terms in force for an accepted contract, with the remaining limits and budgets.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct TermsStatus {
    /// The time at which the terms are evaluated: the service clock or the time of the latest signed request, whichever
    /// is later.
    pub time: String,
    /// Whether the terms currently allow key releases.
    pub live: bool,
    /// Why the terms do not allow key releases, if `live` is false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<Reason>,
    /// The terms, including any extensions by the parties. `None` if the contract has no terms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub terms: Option<TermsDocument>,
    /// ID of the contract that replaced this contract.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaced_by: Option<String>,
    /// Number of key releases remaining under each limit.
    #[serde(default)]
    pub left: Vec<u64>,
    /// The budgets with their remaining amounts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub budgets: Vec<BudgetStatus>,
    /// An accepted attestation policy that takes effect at a later date.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_policy: Option<NextPolicy>,
}

impl Service {
    /// Like [`Self::put_contract`], but also sets the terms. Passing `None` removes them.
    ///
    /// # Errors
    /// See [`Self::put_contract`]. Includes 400 `InvalidTerms` or `TermsNotSupported`, and 403 `NotParty`.
    pub async fn put_contract_with_terms(
        &self,
        id: &str,
        data: &Value,
        terms: Option<&Value>,
        version: Option<&str>,
    ) -> Result<TxId> {
        let mut draft = Map::from_iter([("data".to_owned(), data.clone())]);
        add_some(&mut draft, "terms", terms.cloned());
        add_some(&mut draft, "version", version);
        self.put_draft(&path::contract(id)?, draft).await
    }

    /// Returns the terms in force for an accepted contract.
    ///
    /// # Errors
    /// 404 `ContractNotAccepted`.
    pub async fn contract_terms(&self, contract: &str) -> Result<TermsStatus> {
        let path = path::contract(contract)? + "/terms";
        self.fetch(&path, "the contract terms").await
    }

    /// Returns a contract's current parties, or `None` if the contract lists no parties or has not been accepted.
    pub async fn parties_in_force(&self, contract: &str) -> Result<Parties> {
        match self.contract_terms(contract).await {
            // Missing terms are not an error: a policy can be proposed together with its contract, and a draft can
            // replace a contract that never existed.
            Err(ClientError::Refused { status: 404, .. } | ClientError::Name { .. }) => Ok(None),
            status => Ok(status?.terms.and_then(|terms| terms.known.parties)),
        }
    }

    /// Returns the members that must approve a proposal under the built-in constitution. Each contract's terms are
    /// fetched only once.
    pub async fn deciders(&self, actions: &[Action]) -> Result<Deciders> {
        let matter = Matter::new(actions);
        let contracts = matter.contracts();
        let requests = contracts.iter().map(|contract| self.parties_in_force(contract));
        let parties = join_all(requests.collect()).await;
        let in_force = contracts.iter().zip(parties);
        let in_force: Result<BTreeMap<String, Parties>> =
            in_force.map(|(contract, parties)| Ok(((*contract).to_owned(), parties?))).collect();
        Ok(matter.deciders(&in_force?))
    }

    /// Returns the budgets of all contracts that a contract with these terms replaces, sorted by name. A budget that
    /// several of them have is returned once, with its highest spending. Returns `None` if the terms have no
    /// budgets or do not replace an accepted contract.
    pub async fn budgets_before(&self, terms: &Terms) -> Result<Option<Vec<BudgetStatus>>> {
        let mut replaced = terms.replaces.clone().filter(|_| !terms.budgets.is_empty());
        if replaced.is_none() {
            return Ok(None);
        }
        let mut budgets: BTreeMap<String, BudgetStatus> = BTreeMap::new();
        for _ in 0..MAX_REPLACEMENT_DEPTH {
            let Some(contract) = replaced else {
                return Ok(Some(budgets.into_values().collect()));
            };
            let status = match self.contract_terms(&contract).await {
                Err(ClientError::Refused { .. }) => return Ok(None),
                status => status?,
            };
            for budget in status.budgets {
                // Use the highest amount that any contract in the chain of replacements reports, because a later
                // contract with a smaller budget reports only part of the total spent.
                if budgets.get(&budget.name).is_none_or(|later| budget.has_spent_more_than(later)) {
                    budgets.insert(budget.name.clone(), budget);
                }
            }
            replaced = status.terms.and_then(|terms| terms.known.replaces);
        }
        Ok(None)
    }
}
