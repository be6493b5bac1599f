//! Changes an accepted contract, starting from the terms and the policy in force, so that nothing is lost by omission.

use attestation::TrustedOperator;
use client::{Action, ClientError, ContractState, Service};
use protocol::terms::{Terms, TermsDocument};
use serde_json::{Map, Value};
use text_diff::one_line;

use super::terms::{changes::changed, document_in_force};
use crate::{CurrentText, Seal, TextKind, error::TaskError, policies::change::PolicyChange};

/// Why a contract cannot be amended, or not by a copy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unamendable {
    #[error("only an accepted contract can be amended, and {id} is {state}")]
    NotAccepted { id: String, state: ContractState },
    #[error("{id} has been replaced. Amend {} instead", one_line(successor))]
    Replaced { id: String, successor: String },
    #[error("{id} has terms that this version of cgs cannot copy. Upgrade cgs")]
    UnknownTerms { id: String },
    #[error("you cannot read the sealed text of {id}, so you cannot copy it")]
    Sealed { id: String },
}

impl From<Unamendable> for TaskError {
    fn from(why: Unamendable) -> Self {
        Self::usage(why.to_string())
    }
}

/// A contract in force, from which an extension or a replacement starts.
#[derive(Debug)]
pub struct Amendable {
    /// As it was accepted. Only the parties in these terms can read a sealed text, whatever an extension has changed.
    pub contract: CurrentText,
    in_force: TermsDocument,
}

impl Amendable {
    pub async fn read(id: &str, service: &Service) -> client::Result<Result<Self, Unamendable>> {
        let (contract, status) = tokio::join!(TextKind::Contract.read(service, id), service.contract_terms(id));
        let contract = contract?;
        let id = id.to_owned();
        if contract.state != ContractState::Accepted {
            return Ok(Err(Unamendable::NotAccepted { id, state: contract.state }));
        }
        let status = status?;
        if let Some(successor) = status.replaced_by.clone() {
            return Ok(Err(Unamendable::Replaced { id, successor }));
        }
        Ok(Ok(Self { contract, in_force: document_in_force(&status) }))
    }

    pub fn in_force(&self) -> &Terms {
        &self.in_force.known
    }

    /// Returns whether `changes` need a replacement, because an extension cannot make them.
    pub fn needs_replacement(&self, changes: &Terms) -> bool {
        adds_restriction(self.in_force(), changes)
    }

    /// Returns the terms of a replacement, in which `changes` take the place of their counterparts.
    pub fn next_terms(&self, changes: Terms) -> Result<Terms, Unamendable> {
        replacing_document(&self.contract.id, self.in_force.clone(), changes)
    }

    /// Returns the text, without which the purpose is unknown too.
    pub fn text(&self) -> Result<&Value, Unamendable> {
        match self.contract.seal {
            Seal::Closed => Err(Unamendable::Sealed { id: self.contract.id.clone() }),
            Seal::None | Seal::Open => Ok(&self.contract.data),
        }
    }

    pub fn next_id(&self) -> String {
        next_id(&self.contract.id)
    }

    /// Returns whether the parties have agreed to do without a review, so that a replacement can too.
    pub fn is_unreviewed(&self) -> bool {
        self.in_force().results.is_none()
    }
}

/// Like [`replacing`], but fails rather than drop a term that this version of cgs does not know.
pub(crate) fn replacing_document(id: &str, in_force: TermsDocument, changes: Terms) -> Result<Terms, Unamendable> {
    if in_force.unknown().next().is_some() {
        return Err(Unamendable::UnknownTerms { id: id.to_owned() });
    }
    Ok(replacing(id, in_force.known, changes))
}

/// Returns the actions that propose a draft. A replacement also gets the attestation policy that is in force for the
/// contract that it replaces.
pub async fn actions(draft: &CurrentText, service: &Service) -> client::Result<Vec<Action>> {
    let policy = match draft.known_terms().replaces {
        Some(replaced) => match service.policy(&replaced).await {
            // The service reports an unknown contract when the draft is proposed.
            Err(ClientError::Name { .. } | ClientError::Refused { status: 404, .. }) => Map::new(),
            policy => policy?.claims,
        },
        None => Map::new(),
    };
    let policy = copy_policy(&policy).into_iter().map(|change| change.action(&draft.id));
    Ok(draft.action().into_iter().chain(policy).collect())
}

fn replacing(contract: &str, in_force: Terms, changes: Terms) -> Terms {
    Terms { replaces: Some(contract.to_owned()), ..changed(in_force, changes) }
}

/// Returns whether `changes` introduce an expiry date or a kind of limit, which an extension cannot do. Another limit of a
/// known kind is more likely a mistyped increase.
fn adds_restriction(in_force: &Terms, changes: &Terms) -> bool {
    let mut limits = changes.limits.iter();
    (changes.valid_until.is_some() && in_force.valid_until.is_none())
        || limits.any(|limit| {
            in_force
                .limits
                .iter()
                .all(|known| (&known.kind, known.countersigner()) != (&limit.kind, limit.countersigner()))
        })
}

/// Returns the ID that follows a contract's: `study-2` after `study`, and `study-3` after that.
fn next_id(contract: &str) -> String {
    // A longer number is more likely a year than a version.
    let version = |(stem, digits): (&str, &str)| {
        let number = digits.parse::<u8>().ok().filter(|number| *number < 99 && number.to_string() == digits)?;
        Some(format!("{stem}-{}", number + 1))
    };
    contract.rsplit_once('-').and_then(version).unwrap_or_else(|| format!("{contract}-2"))
}

#[must_use]
pub fn admits_only_trusted_hosts(policy: &Map<String, Value>) -> bool {
    policy.keys().all(|claim| claim == TrustedOperator::CLAIM)
}

/// Returns the changes that give a new contract this policy.
pub(crate) fn copy_policy(policy: &Map<String, Value>) -> Vec<PolicyChange> {
    let hosts = TrustedOperator::listed_in(policy);
    let mut changes: Vec<PolicyChange> = hosts.iter().map(PolicyChange::for_trusted_host).collect();
    let mut others = policy.clone();
    others.retain(|claim, _| claim != TrustedOperator::CLAIM);
    if !others.is_empty() {
        changes.extend(PolicyChange { claims: others, ..PolicyChange::for_host_data("") }.by_kind());
    }
    changes
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn replacement_keeps_every_term_that_is_not_changed() {
        let terms = |most: u64, replaces: &str| {
            Terms::from_json_lossy(&json!({
                "parties": ["ada", "birch"], "validUntil": "2099-01-01T00:00:00Z", "sealed": true, "spark": true,
                "limits": [{"kind": "token", "most": 5}], "replaces": replaces,
                "budgets": [{"name": "privacy", "most": most, "unit": "rho", "onlyApproved": true, "owners": ["ada"]}],
            }))
        };
        let changes = Terms::from_json_lossy(&json!({"budgets": [{"name": "privacy", "most": 2000}]}));
        assert_eq!(replacing("b", terms(1000, "a"), Terms::default()), terms(1000, "b"));
        assert_eq!(replacing("b", terms(1000, "a"), changes), terms(2000, "b"));
        let alone = Terms { parties: Some(vec!["ada".into()]), ..Terms::default() };
        assert_eq!(
            replacing("b", terms(1000, "a"), alone.clone()),
            Terms { parties: alone.parties, ..terms(1000, "b") }
        );
    }

    #[test]
    fn only_a_first_expiry_date_or_limit_is_a_new_restriction() {
        let end = Terms::from_json_lossy(&json!({"validUntil": "2099-01-01T00:00:00Z"}));
        let limit = |kind, most| Terms::from_json_lossy(&json!({"limits": [{"kind": kind, "most": most}]}));
        assert!(adds_restriction(&limit("token", 5), &end));
        assert!(adds_restriction(&limit("token", 5), &limit("secret", 5)));
        assert!(!adds_restriction(&limit("token", 5), &limit("token", 9)));
        assert!(!adds_restriction(&end, &end));
        let listed = Terms { limits: vec![protocol::terms::Limit::for_countersigner("ada")], ..Terms::default() };
        assert!(adds_restriction(&listed, &limit("secret", 5)) && adds_restriction(&limit("secret", 5), &listed));
    }

    #[test]
    fn next_id_counts_versions_but_not_years() {
        for (id, next) in
            [("study", "study-2"), ("study-2", "study-3"), ("study-2027", "study-2027-2"), ("q-01", "q-01-2")]
        {
            assert_eq!(next_id(id), next);
        }
    }

    #[test]
    fn copied_policy_equals_the_original() {
        let key = crypto::SigningKey::generate(crypto::Curve::P256).unwrap();
        let apply =
            |changes: &[PolicyChange]| changes.iter().fold(Map::new(), |policy, change| change.apply_to(policy));
        let policy = apply(&[
            PolicyChange::for_trusted_host(&TrustedOperator::new(key.public(), "helio")),
            PolicyChange::for_host_data(&"ab".repeat(32)),
        ]);
        assert_eq!(apply(&copy_policy(&policy)), policy);
    }
}
