//! Contract terms: the conditions that the service enforces, in addition to the text that the members agree on.
//!
//! Terms are a field of the draft next to `data`, and are voted on together with it. [`Terms`] parses them strictly, so
//! that a misspelt `validUntil` cannot produce a contract that never expires. `drafts` decides who may write and
//! propose terms. [`EffectiveTerms`] holds an accepted contract's terms, which its parties can extend. `attested::release` and
//! the execution consent check call [`Lineage::obstacle`] and [`charge`] before anything is released.
//!
//! **Invariant:** a term is accepted only if both this version of cgs and the constitution enforce it (see
//! [`ENFORCED`], and the `terms` list returned by the constitution's `features()`).

mod blocked_contracts;
mod budget;
mod dates;
pub(crate) mod departures;
mod drafts;
mod owners;
mod release_blockers;
pub(crate) mod spending;
mod standing;

#[cfg(test)]
mod requests;

use std::{collections::BTreeMap, iter};

use handler::{ApiError, Result, Table};
use kv::{Tx, lossy};
use protocol::{
    SecretId, codes,
    terms::{FIRST_REVIEWERS_POINTER, key},
};
pub use protocol::{
    tables::{CONTRACT_TERMS, SIGNED_TIME},
    terms::{Budget, BudgetUnit, ENFORCED, Limit, LimitedKind, Moment, Terms},
};
use serde_json::Value;

pub use crate::records::BUDGETS;
use crate::{
    principal::is_voting_member,
    records::{ACCEPTED_CONTRACTS, JsonFields, MEMBERS, MemberRecord, TERMS, TermsRecord},
};
pub use blocked_contracts::BlockedContracts;
pub(crate) use budget::{
    CountedRelease, LowLimit, charge, check_allowance, evaluation_time, is_limited, low as low_limits,
    remaining_releases as limits_left,
};
pub(crate) use dates::{last_signed, last_signed_date, moment_from_clock, time, time_under};
pub use departures::VOTELESS_WITHDRAWALS;
pub(crate) use drafts::{check_author, non_empty_terms, not_party};
pub use drafts::{check_features, check_proposal};
pub(crate) use owners::Owners;
pub(crate) use release_blockers::awaiting as awaiting_confirmation;
pub use release_blockers::{CONFIRMATIONS, Lapse, RECOVERIES, check_parties_present};
pub(crate) use spending::low as low_budgets;
pub use standing::Standing;

/// How long the parties are warned about nearly exhausted limits and budgets after the last key release or charge, in
/// seconds (30 days). The only way to resolve a warning is to vote for an increase, so warnings expire automatically.
pub(crate) const WARNING_SECONDS: i64 = 30 * 86_400;

/// Maximum length of a chain of contract replacements to follow. A custom constitution could accept a cycle.
const MAX_RENEWALS: usize = 1000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EffectiveTerms {
    /// The terms, including any extensions.
    pub terms: Terms,
    /// Whether every voting member was a party when the contract was accepted.
    pub is_unanimous: bool,
    /// ID of the contract that replaced this contract, if any.
    pub replaced_by: Option<String>,
    /// Maps each party's former ID to its current ID.
    pub former_parties: BTreeMap<String, String>,
}

impl EffectiveTerms {
    /// Reads a contract's terms in force. A contract without terms gets empty terms, under which every voting member is
    /// a party.
    ///
    /// # Errors
    /// 500 if the record is invalid or contains terms that this version of cgs does not know. Nothing is released in
    /// that case.
    pub fn read(tx: &mut Tx, contract: &str) -> Result<Self> {
        let record = TERMS.get_or_default(tx, contract)?;
        let terms = terms_in(&record).as_ref().map(Terms::parse).transpose();
        let terms = terms.map_err(|why| TERMS.invalid(why.0))?;
        let record = TermsRecord::new(&record);
        let successor = |(id, now): (&String, &Value)| Some((id.clone(), now.as_str()?.to_owned()));
        Ok(Self {
            terms: terms.unwrap_or_default(),
            is_unanimous: record.unanimous.is_none_or(|unanimous| *unanimous == Value::Bool(true)),
            replaced_by: record.replaced_by.and_then(Value::as_str).map(str::to_owned),
            former_parties: record.former_parties.into_iter().flatten().filter_map(successor).collect(),
        })
    }

    /// Returns the member ID under which a party now acts, which is `id` unless the party has moved to a new ID.
    pub(crate) fn current_id<'a>(&'a self, id: &'a str) -> &'a str {
        self.former_parties.get(id).map_or(id, String::as_str)
    }

    /// Returns whether a member is entitled to grant or withdraw consent to execute the contract. It must be a voting
    /// member and, if the contract lists parties, one of them.
    pub(crate) fn requires_consent_from(&self, tx: &mut Tx, member: &str) -> Result<bool> {
        Ok(self.terms.has_party(member) != Some(false) && is_voting_member(tx, member)?)
    }
}

/// A contract and the chain of contracts that it replaced, each with its terms in force. A request reads the chain only
/// once.
#[derive(Debug)]
pub(crate) struct Lineage {
    pub(crate) contract: String,
    pub(crate) in_force: EffectiveTerms,
    /// The replaced contracts, most recent first.
    pub(crate) replaced: Vec<(String, EffectiveTerms)>,
}

impl Lineage {
    /// Reads the terms of a contract and of all the contracts that it replaced.
    pub(crate) fn read(tx: &mut Tx, contract: &str) -> Result<Self> {
        let in_force = EffectiveTerms::read(tx, contract)?;
        Ok(Self { contract: contract.to_owned(), replaced: replaced_contracts(tx, &in_force.terms)?, in_force })
    }

    /// Returns the contract and the contracts that it replaced, each with its terms, most recent first.
    pub(crate) fn all(&self) -> impl DoubleEndedIterator<Item = (&str, &EffectiveTerms)> {
        let replaced = self.replaced.iter().map(|(contract, terms)| (contract.as_str(), terms));
        iter::once((self.contract.as_str(), &self.in_force)).chain(replaced)
    }
}

/// Returns the chain of contracts that `terms` replace, most recent first.
fn replaced_contracts(tx: &mut Tx, terms: &Terms) -> Result<Vec<(String, EffectiveTerms)>> {
    let mut next = terms.replaces.clone();
    let mut replaced = Vec::new();
    while let Some(earlier) = next.filter(|_| replaced.len() + 1 < MAX_RENEWALS) {
        let terms = EffectiveTerms::read(tx, &earlier)?;
        next = terms.terms.replaces.clone();
        replaced.push((earlier, terms));
    }
    Ok(replaced)
}

/// Extracts the terms from a [`CONTRACT_TERMS`] record, replacing former party IDs in `firstReviewers` and in budget
/// owners. Constitutions from older versions of cgs do not know these fields, and leave them unchanged when a party
/// gets a new ID.
pub(crate) fn terms_in(record: &Value) -> Option<Value> {
    let record = TermsRecord::new(record);
    let mut terms = record.terms?.clone();
    let Some(former) = record.former_parties else {
        return Some(terms);
    };
    let follow = |ids: Option<&mut Value>| {
        for id in ids.and_then(Value::as_array_mut).into_iter().flatten() {
            if let Some(now) = id.as_str().and_then(|id| former.get(id)) {
                *id = now.clone();
            }
        }
    };
    follow(terms.pointer_mut(FIRST_REVIEWERS_POINTER));
    let budgets = terms.get_mut(key::BUDGETS).and_then(Value::as_array_mut);
    for budget in budgets.into_iter().flatten() {
        follow(budget.get_mut("owners"));
    }
    Some(terms)
}

/// Returns a record's `time`, and the same time as a node clock value in milliseconds. Returns `(None, 0)` if the
/// record has no valid time.
pub(crate) fn recorded_time(record: &Value) -> (Option<Moment>, u64) {
    let text = record.text("time");
    let time = text.and_then(|text| Moment::try_from(text.to_owned()).ok());
    let clock = time.and_then(|time| u64::try_from(time.0).ok()).unwrap_or_default() * 1000;
    (time, clock)
}

/// Returns a contract's terms in force, which are empty for a contract without terms.
pub(crate) fn read_terms(tx: &mut Tx, contract: &str) -> Result<Terms> {
    Ok(EffectiveTerms::read(tx, contract)?.terms)
}

/// Returns the contracts still in force whose terms contain a field called `name`. Most contracts do not, and are
/// skipped without being parsed. Unreadable contracts are skipped too, because they release nothing and must not hide
/// the others.
fn in_force_with(tx: &mut Tx, name: &str, now: Moment) -> Vec<(String, EffectiveTerms)> {
    let member = format!("\"{name}\"");
    let mut found = Vec::new();
    for (contract, record) in tx.entries(CONTRACT_TERMS) {
        if !std::str::from_utf8(&record).is_ok_and(|record| record.contains(&member)) {
            continue;
        }
        let contract = lossy(&contract);
        let Ok(in_force) = EffectiveTerms::read(tx, &contract) else {
            continue;
        };
        let is_over = in_force.terms.valid_until.is_some_and(|end| now >= end);
        if in_force.replaced_by.is_none() && !is_over {
            found.push((contract, in_force));
        }
    }
    found
}

/// Returns whether a contract's latest key release or charge record in `table` is less than [`WARNING_SECONDS`] old.
pub(crate) fn has_recent_record(tx: &mut Tx, table: &'static str, contract: &str, now: Moment) -> Result<bool> {
    let last = Table::<Value>::new(table).get_or_default(tx, contract)?;
    let (time, _) = recorded_time(&last);
    Ok(time.is_some_and(|time| now.0.saturating_sub(time.0) < WARNING_SECONDS))
}

/// Returns the IDs of a contract and of the contracts that it replaced, most recent first.
pub(crate) fn lineage(tx: &mut Tx, contract: &str) -> Result<Vec<String>> {
    let lineage = Lineage::read(tx, contract)?;
    Ok(lineage.all().map(|(contract, _)| contract.to_owned()).collect())
}

/// Returns the ID of the first contract in a chain of replacements.
pub(crate) fn first_version(tx: &mut Tx, contract: &str) -> Result<String> {
    Ok(lineage(tx, contract)?.pop().unwrap_or_else(|| contract.to_owned()))
}

/// Follows a contract's chain of replacements and returns the latest contract's ID, or the contract's own ID if it has
/// not been replaced.
pub(crate) fn latest(tx: &mut Tx, contract: &str) -> Result<String> {
    Ok(successors(tx, contract)?.pop().unwrap_or_else(|| contract.to_owned()))
}

/// Returns the IDs of the contracts that have replaced a contract, oldest first.
///
/// # Errors
/// 500 if the terms of one of the contracts are invalid.
pub fn successors(tx: &mut Tx, contract: &str) -> Result<Vec<String>> {
    let mut successors = Vec::new();
    let mut next = EffectiveTerms::read(tx, contract)?.replaced_by;
    while let Some(successor) = next.filter(|_| successors.len() < MAX_RENEWALS) {
        next = EffectiveTerms::read(tx, &successor)?.replaced_by;
        successors.push(successor);
    }
    Ok(successors)
}

/// Returns the parties listed in the terms, or all Active voting members if the terms list none.
pub(crate) fn effective_parties(tx: &mut Tx, terms: &Terms) -> Result<Vec<String>> {
    if let Some(parties) = &terms.parties {
        return Ok(parties.clone());
    }
    let mut members = Vec::new();
    for (id, info) in MEMBERS.iter(tx) {
        if MemberRecord::new(&info?).is_active() && is_voting_member(tx, &id)? {
            members.push(id);
        }
    }
    Ok(members)
}

/// Rejects the release of a secret that a non-party stored before the contract was accepted, unless every voting member
/// was a party. The secret's owner may have expected the whole consortium to vote on the contract. `table` is the
/// contract's secrets table. Also rejects the release of a secret whose owner has since [departed](departures).
///
/// # Errors
/// 403 `OwnerLeft` or `NotParty`
pub(crate) fn check_owner(tx: &mut Tx, contract: &str, table: &str, secret: &str) -> Result {
    departures::check_secret(tx, table, secret)?;
    let in_force = EffectiveTerms::read(tx, contract)?;
    let is_of = |party: &String| SecretId::belongs_to(secret, party);
    let parties = in_force.terms.parties.iter().flatten();
    if in_force.is_unanimous || parties.chain(in_force.former_parties.keys()).any(is_of) {
        return Ok(());
    }
    let accepted = tx.written(ACCEPTED_CONTRACTS, contract).map(|written| written.seqno);
    if tx.written(table, secret).map(|written| written.seqno) > accepted {
        return Ok(());
    }
    let message = format!(
        "Secret '{secret}' was stored before contract '{contract}' was accepted, and its owner is not a party \
         (terms.parties). To allow its release, the owner must store it again."
    );
    Err(ApiError::forbidden(codes::NOT_PARTY, message))
}

/// Rejects the use of a consortium-wide resource under a contract to which some voting members are not parties. `item`
/// describes the resource in the error message.
///
/// # Errors
/// 403 `NotParty`
pub(crate) fn require_unanimous(tx: &mut Tx, contract: &str, item: &str) -> Result {
    if EffectiveTerms::read(tx, contract)?.is_unanimous {
        return Ok(());
    }
    let message = format!(
        "{item} can only be used by contracts to which the whole consortium is a party, but some members are not \
         parties to contract '{contract}' (terms.parties)."
    );
    Err(ApiError::forbidden(codes::NOT_PARTY, message))
}

#[cfg(test)]
mod tests;
