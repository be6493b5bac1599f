//! Contract terms: the parts of a contract that the service enforces, as opposed to its free-form text.

use std::collections::BTreeMap;

use kv::TxId;
use protocol::{ResultTerms, add_some, terms::TermsDocument};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use time::format_description::well_known::Rfc3339;

use super::{Budget, BudgetStatus, NextPolicy, Reason, path};
use crate::{Action, ClientError, Deciders, Matter, Parties, Result, Service, concurrent::join_all};

/// Maximum number of predecessors to follow in a chain of replaced contracts.
const MAX_REPLACEMENT_DEPTH: usize = 100;

/// Terms of a contract.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Terms {
    /// IDs of the members that vote on the contract. `None` means all voting members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parties: Option<Vec<String>>,
    /// Expiry time, after which no keys are released, such as `2027-06-30T00:00:00Z`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub valid_until: Option<String>,
    /// Limits on the number of key releases to clean rooms.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub limits: Vec<Limit>,
    /// Budgets that workloads can spend.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub budgets: Vec<Budget>,
    /// ID of an accepted contract that this contract supersedes. The old contract ends when this one is accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<String>,
    /// Terms that this version of the library does not recognise.
    #[serde(flatten)]
    pub other: Map<String, Value>,
}

/// A limit on the number of key releases.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Limit {
    /// Kind of item limited: `secret`, `token`, `certificate` or `signature`.
    pub kind: String,
    /// ID of the secret that the limit applies to. If `None`, all items of the kind share the limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub item: Option<String>,
    /// Maximum number of key releases, either in total or per time window.
    pub most: u64,
    /// Length of the time window, in seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub per_seconds: Option<u64>,
}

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
    pub terms: Option<Terms>,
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

impl Terms {
    /// Returns the contract's expiry as Unix time in seconds, or `None` if it has no expiry.
    pub fn end(&self) -> Option<i64> {
        let end = time::OffsetDateTime::parse(self.valid_until.as_deref()?, &Rfc3339).ok()?;
        Some(end.unix_timestamp())
    }

    /// Returns whether the contract text is readable only by the parties and their clean rooms.
    pub fn is_sealed(&self) -> bool {
        self.other.get("sealed").and_then(Value::as_bool).unwrap_or_default()
    }

    /// Returns the reviewers and recipients of results. Returns `None` if the terms do not specify them, or use a
    /// format that this version does not recognise.
    pub fn results(&self) -> Option<ResultTerms> {
        ResultTerms::deserialize(self.other.get("results")?).ok()
    }
}

impl From<&Terms> for TermsDocument {
    fn from(terms: &Terms) -> Self {
        Self::from_json_lossy(json!(terms))
    }
}

impl Limit {
    /// Creates a limit of `most` key releases of the given kind.
    pub fn new(kind: impl Into<String>, most: u64) -> Self {
        Self { kind: kind.into(), item: None, most, per_seconds: None }
    }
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
            status => Ok(status?.terms.and_then(|terms| terms.parties)),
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
            replaced = status.terms.and_then(|terms| terms.replaces);
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conversion_to_a_document_preserves_the_json() {
        let terms = json!({
            "moon": 1, "sealed": false, "parties": ["ada"], "replaces": null, "validUntil": "2027-06-30T00:00:00Z",
            "limits": [{"kind": "moon", "most": 5, "item": null}],
            "budgets": [{"name": "delta", "most": 1, "exactMost": "0.000010", "onlyApproved": false}],
            "results": {"needs": 1, "reviewers": ["ada"], "recipients": [], "firstReviewers": null},
        });
        let public: Terms = serde_json::from_value(terms.clone()).unwrap();
        for document in [TermsDocument::from(&public), TermsDocument::read(&terms).unwrap()] {
            assert_eq!(json!(document.normalize()).to_string(), json!(public).to_string());
            assert_eq!(document.known.results, public.results());
        }
    }

    #[test]
    fn terms_expose_sealed_flag_and_result_terms() {
        let results = json!({"reviewers": ["ada"], "needs": 1, "recipients": [{"id": "ada", "idType": "member"}]});
        let terms = json!({"parties": ["ada"], "sealed": true, "results": results});
        let terms: Terms = serde_json::from_value(terms).unwrap();
        assert!(terms.is_sealed() && terms.results().unwrap().is_reviewable());
        let later: Terms = serde_json::from_value(json!({"results": {"moon": 1}})).unwrap();
        assert_eq!((later.is_sealed(), later.results()), (false, None));
    }
}
