//! Terms of contracts: what the service enforces beside the text.

use std::collections::BTreeMap;

use kv::TxId;
use protocol::{ResultTerms, terms::TermsDocument};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use strict_input::amount::Amount;
use time::format_description::well_known::Rfc3339;

use super::{Budget, BudgetStatus, NextPolicy, Reason, path};
use crate::{Action, ClientError, Deciders, Matter, Parties, Result, Service, concurrent::join_all};

/// Contracts that are followed back from one that replaces them.
const MAX_REPLACED: usize = 100;

/// Terms of a contract.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Terms {
    /// Ids of the members who decide on the contract; `None` for all members with a vote.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parties: Option<Vec<String>>,
    /// Time from which on nothing is released, such as `2027-06-30T00:00:00Z`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub valid_until: Option<String>,
    /// Budgets of releases to clean rooms.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub limits: Vec<Limit>,
    /// Amounts that programs may spend.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub budgets: Vec<Budget>,
    /// The accepted contract that ends when this one is accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<String>,
    /// Terms that this version of the library does not know.
    #[serde(flatten)]
    pub other: Map<String, Value>,
}

/// A budget of releases.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Limit {
    /// `secret`, `token`, `certificate` or `signature`.
    pub kind: String,
    /// Id of one secret; `None` for all items of the kind together.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub item: Option<String>,
    /// Number of releases: in all, or in each window.
    pub most: u64,
    /// Length of a window in seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub per_seconds: Option<u64>,
}

/// The terms in force of an accepted contract, and what is left of them.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct TermsStatus {
    /// Time by which the terms are judged: the later of the service's clock and the latest signed request.
    pub time: String,
    /// Whether the terms allow releases now.
    pub live: bool,
    /// Reason, if they do not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<Reason>,
    /// The terms, as extended by the parties; `None` for a contract without terms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub terms: Option<Terms>,
    /// The contract that has replaced this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaced_by: Option<String>,
    /// Releases that each limit still allows.
    #[serde(default)]
    pub left: Vec<u64>,
    /// The budgets, each with the amount that is left.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub budgets: Vec<BudgetStatus>,
    /// The policy of the clean rooms that was accepted for later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_policy: Option<NextPolicy>,
}

impl Terms {
    /// Returns the time from which on nothing is released, in seconds since 1970; `None` without one.
    #[must_use]
    pub fn end(&self) -> Option<i64> {
        let end = time::OffsetDateTime::parse(self.valid_until.as_deref()?, &Rfc3339).ok()?;
        Some(end.unix_timestamp())
    }

    /// Returns whether only the parties and their clean rooms read the text of the contract.
    #[must_use]
    pub fn is_sealed(&self) -> bool {
        self.other.get("sealed").and_then(Value::as_bool).unwrap_or_default()
    }

    /// Returns who approves and receives results; `None` if the terms do not say, or in a form that this version does not know.
    #[must_use]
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
    /// Creates a limit of `most` releases of a kind.
    #[must_use]
    pub fn new(kind: impl Into<String>, most: u64) -> Self {
        Self {
            kind: kind.into(),
            item: None,
            most,
            per_seconds: None,
        }
    }
}

impl Service {
    /// As [`Self::put_contract`], with terms; `None` removes them.
    ///
    /// # Errors
    /// As [`Self::put_contract`]; 400 `InvalidTerms` or `TermsNotSupported`, 403 `NotParty`.
    pub async fn put_contract_with_terms(
        &self,
        id: &str,
        data: &Value,
        terms: Option<&Value>,
        version: Option<&str>,
    ) -> Result<TxId> {
        let mut draft = Map::from_iter([("data".to_owned(), data.clone())]);
        draft.extend(terms.map(|terms| ("terms".to_owned(), terms.clone())));
        draft.extend(version.map(|version| ("version".to_owned(), version.into())));
        self.put_draft(&path::contract(id)?, draft).await
    }

    /// Returns the terms in force of an accepted contract.
    ///
    /// # Errors
    /// As [`Self::application`]: 404 `ContractNotAccepted`.
    pub async fn contract_terms(&self, contract: &str) -> Result<TermsStatus> {
        let path = path::contract(contract)? + "/terms";
        self.fetch(&path, "the contract terms").await
    }

    /// Returns the parties in force of a contract; `None` if it names none, or is not accepted.
    ///
    /// # Errors
    /// As [`Self::application`].
    pub async fn parties_in_force(&self, contract: &str) -> Result<Parties> {
        match self.contract_terms(contract).await {
            // A policy can be voted together with its contract, a draft can replace what never existed, and a service of an earlier
            // version has no terms.
            Err(ClientError::Refused { status: 404 | 405, .. } | ClientError::Name { .. }) => Ok(None),
            status => Ok(status?.terms.and_then(|terms| terms.parties)),
        }
    }

    /// Returns who must agree to a proposal under the shipped constitution. The terms of each contract are requested once.
    ///
    /// # Errors
    /// As [`Self::application`].
    pub async fn deciders(&self, actions: &[Action]) -> Result<Deciders> {
        let matter = Matter::new(actions);
        let contracts = matter.contracts();
        let requests = contracts.iter().map(|contract| self.parties_in_force(contract));
        let parties = join_all(requests.collect()).await;
        let in_force = contracts.iter().zip(parties);
        let in_force: Result<BTreeMap<String, Parties>> = in_force
            .map(|(contract, parties)| Ok(((*contract).to_owned(), parties?)))
            .collect();
        Ok(matter.deciders(&in_force?))
    }

    /// Returns what was spent of the budgets of all contracts that one with these terms replaces, in thousandths that are rounded up, by
    /// their names. [`Self::spending_before`] is exact.
    ///
    /// # Errors
    /// As [`Self::application`].
    pub async fn spent_before(&self, terms: &Terms) -> Result<Option<BTreeMap<String, u64>>> {
        let spent = self.sums_before(terms).await?;
        let rounded = |(name, sum): (String, Amount)| (name, sum.thousandths_up());
        Ok(spent.map(|spent| spent.into_iter().map(rounded).collect()))
    }

    /// Returns what was spent of the budgets of all contracts that one with these terms replaces, such as `6.000`, by their names. Its
    /// budgets of the same names go on with these sums, and others begin anew. `None` if it has no budgets, or replaces no accepted
    /// contract.
    ///
    /// # Errors
    /// As [`Self::application`].
    pub async fn spending_before(&self, terms: &Terms) -> Result<Option<BTreeMap<String, String>>> {
        let spent = self.sums_before(terms).await?;
        Ok(spent.map(|spent| spent.into_iter().map(|(name, sum)| (name, sum.to_string())).collect()))
    }

    async fn sums_before(&self, terms: &Terms) -> Result<Option<BTreeMap<String, Amount>>> {
        let mut replaced = terms.replaces.clone().filter(|_| !terms.budgets.is_empty());
        if replaced.is_none() {
            return Ok(None);
        }
        let mut spent = BTreeMap::new();
        for _ in 0..MAX_REPLACED {
            let Some(contract) = replaced else {
                return Ok(Some(spent));
            };
            let status = match self.contract_terms(&contract).await {
                Err(ClientError::Refused { .. }) => return Ok(None),
                status => status?,
            };
            for budget in status.budgets {
                // A later contract with a smaller budget shows only a part of the sum.
                let sum: &mut Amount = spent.entry(budget.name.clone()).or_default();
                *sum = budget.spent().max(*sum);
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
    fn the_terms_say_who_reads_text_and_results() {
        let results = json!({"reviewers": ["ada"], "needs": 1, "recipients": [{"id": "ada", "idType": "member"}]});
        let terms = json!({"parties": ["ada"], "sealed": true, "results": results});
        let terms: Terms = serde_json::from_value(terms).unwrap();
        assert!(terms.is_sealed() && terms.results().unwrap().is_reviewable());
        let later: Terms = serde_json::from_value(json!({"results": {"moon": 1}})).unwrap();
        assert_eq!((later.is_sealed(), later.results()), (false, None));
    }
}
