//! Admission of clean rooms under a contract's policies: the contract's own policy, and the policies that clean rooms
//! have set for delegates. Evidence is admitted if it meets one of these policies, unless a party has blocked the
//! software.

use attestation::{
    Claims, EvidenceKind, TrustedOperator,
    policy::{explain, with_defaults},
};
use handler::{Result, to_js_text};
use kv::Tx;
use serde_json::{Map, Value};

use super::{
    delegation,
    matching::{DelegateName, EvidenceAgeCheck, MatchingRules, PolicyMismatch, for_kind, meets, policy_in_force},
};
use crate::software::{self, ProvenSoftware};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MatchedPolicy {
    /// Either `contract`, or a delegate's kind and ID.
    pub(crate) name: String,
    /// Hex-encoded SHA-256 of the policy's stored claims for this kind of evidence, excluding implied and inherited
    /// claims.
    pub(crate) version: String,
    /// The evidence date and the time of the age check, if the policy limits the age of evidence.
    pub(crate) dated: Option<EvidenceAgeCheck>,
    /// The attested software version, if auditors need it to verify the key release.
    pub(crate) software: Option<ProvenSoftware>,
    /// The operator's voted name, if the clean room runs on a trusted host.
    pub(crate) operator: Option<String>,
}

/// A policy paired with its name, in the format of [`MatchedPolicy::name`].
type NamedPolicy = (String, Map<String, Value>);

/// The name of a contract's own policy, as opposed to a delegate's policy.
pub(super) const CONTRACT_POLICY: &str = "contract";

/// Compares claims with the contract's policy and then with the delegate's policy, and checks whether a party has
/// blocked the software. Throughout this module, `clock` is the node's clock in milliseconds since the Unix epoch.
pub(crate) fn find_match(
    tx: &mut Tx,
    contract: &str,
    delegate: Option<DelegateName<'_>>,
    (kind, claims): (&EvidenceKind, &Claims),
    clock: u64,
) -> Result<Result<MatchedPolicy, PolicyMismatch>> {
    let main = policy_in_force(tx, contract, clock)?;
    if main.is_empty() {
        return Ok(Err(PolicyMismatch::NoPolicy));
    }
    let (name, version, policy) = if meets(tx, (contract, &main), (kind, claims), clock)? {
        (CONTRACT_POLICY.to_owned(), version_id(&main, kind), main)
    } else {
        let Some(delegate) = delegate else {
            return Ok(Err(PolicyMismatch::ClaimsDiffer));
        };
        let delegated = delegation::find(tx, contract, delegate, clock)?;
        let required = delegated.required(&main, MatchingRules::Current);
        if !meets(tx, (contract, &required), (kind, claims), clock)? {
            return Ok(Err(PolicyMismatch::ClaimsDiffer));
        }
        (delegate.name(), version_id(&delegated.claims, kind), required)
    };
    let software = match software::check_admissible(tx, contract, &policy, (kind, claims))? {
        Ok(software) => software,
        Err(why) => return Ok(Err(why)),
    };
    Ok(Ok(MatchedPolicy {
        dated: EvidenceAgeCheck::new(tx, (contract, &policy), (kind, claims), clock)?,
        operator: TrustedOperator::signer_of(&policy, claims)
            .filter(|_| kind.has(TrustedOperator::CLAIM))
            .map(|operator| operator.name),
        version,
        name,
        software,
    }))
}

/// Returns every policy in force for a contract: the contract's own policy first, then the delegate policies with their
/// inherited claims.
pub(crate) fn all_policies(tx: &mut Tx, contract: &str, clock: u64) -> Result<Vec<NamedPolicy>> {
    let voted = policy_in_force(tx, contract, clock)?;
    let mut policies = vec![(CONTRACT_POLICY.to_owned(), voted.clone())];
    for delegation in delegation::list(tx, contract, clock)? {
        let required = delegation.policy.required(&voted, MatchingRules::Current);
        if !required.is_empty() {
            policies.push((delegation.name(), required));
        }
    }
    Ok(policies)
}

/// The version of a policy that applies to one kind of evidence.
pub(crate) struct PolicyVersion {
    /// The version digest, in the format of [`MatchedPolicy::version`].
    pub(crate) id: String,
    kind: &'static EvidenceKind,
    claims: Map<String, Value>,
}

/// Returns the current versions of the policy called `name`, one for each kind of evidence that the policy admits under
/// `rules`.
pub(crate) fn versions(
    tx: &mut Tx,
    contract: &str,
    name: &str,
    rules: MatchingRules,
    clock: u64,
) -> Result<Vec<PolicyVersion>> {
    let voted = policy_in_force(tx, contract, clock)?;
    let mut policies = Vec::new();
    if name == CONTRACT_POLICY {
        let required = match rules {
            MatchingRules::AsWritten => voted.clone(),
            MatchingRules::Current => with_defaults(voted.clone()),
        };
        policies.push((voted, required));
    } else {
        // A delegate's name is `kind/id`, and both parts can contain slashes, so several delegates can share a name.
        for delegation in delegation::list(tx, contract, clock)? {
            if delegation.name() == name {
                let required = delegation.policy.required(&voted, rules);
                policies.push((delegation.policy.claims, required));
            }
        }
    }
    let versions = policies.iter().flat_map(|(stored, required)| {
        EvidenceKind::of_policies().map(move |kind| PolicyVersion {
            id: version_id(stored, kind),
            kind,
            claims: kind.part(required),
        })
    });
    Ok(versions.filter(|version| !version.claims.is_empty()).collect())
}

impl PolicyVersion {
    /// Returns the kind of evidence and its required claims, including implied and inherited claims.
    pub(crate) fn parts(&self) -> (&'static EvidenceKind, &Map<String, Value>) {
        (self.kind, &self.claims)
    }

    pub(crate) fn limits_age(&self) -> bool {
        self.kind.age().is_some_and(|(age, _)| self.claims.contains_key(age))
    }

    /// Returns whether the evidence date in `dated` was within this policy's age limit at the recorded time of the age
    /// check. The policy's other claims are not checked, because `dated` does not contain them.
    pub(crate) fn admits_age(&self, dated: EvidenceAgeCheck) -> Result<bool> {
        let Some((age, date)) = self.kind.age() else {
            return Ok(true);
        };
        let claims = Claims::from([(date.to_owned(), dated.date.into())]);
        let claims = self.kind.claims_at(&claims, dated.judged_at.0);
        let explained = explain(&[("", &for_kind(&self.claims, self.kind)?)], &claims);
        let mut judged = explained.alternatives.iter().flat_map(|alternative| &alternative.claims);
        Ok(judged.any(|claim| claim.claim == age && claim.met))
    }
}

/// Returns the hex-encoded SHA-256 of the policy claims for one kind of evidence.
fn version_id(claims: &Map<String, Value>, kind: &EvidenceKind) -> String {
    let mut sorted: Vec<(String, Value)> = kind.part(claims).into_iter().collect();
    sorted.sort_by(|(one, _), (other, _)| one.cmp(other));
    let text = to_js_text(&Value::Object(sorted.into_iter().collect()));
    crypto::sha256_hex(text)
}

#[cfg(test)]
mod tests;
