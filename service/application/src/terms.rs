//! Terms of contracts: what the service enforces beside the text that the members agree on.
//!
//! Terms are a field of the draft, beside `data`, and voted with it. [`Terms`] is their form, which is strict: a misspelt
//! `validUntil` must not mean that a contract has no end. `drafts` says who may write and propose them.
//! [`InForce`] are the terms of an accepted contract, which its parties can extend; `attested::release` and the consent to the
//! execution ask [`Lineage::obstacle`] and [`charge`] before anything is released.
//!
//! **Invariant:** a term is accepted only if this program and the constitution both enforce it ([`ENFORCED`], and the list
//! `terms` in the result of `features()` of the constitution).

mod budget;
mod dates;
mod drafts;
mod owners;
mod release_blockers;
pub(crate) mod spending;

#[cfg(test)]
mod requests;

use std::{collections::BTreeMap, iter};

use handler::{ApiError, Result};
use kv::Tx;
use protocol::terms::{FIRST_REVIEWERS_POINTER, key};
pub use protocol::{
    tables::{CONTRACT_TERMS, SIGNED_TIME},
    terms::{Budget, ENFORCED, Limit, LimitedKind, Moment, Terms},
};
use serde_json::Value;

pub use crate::records::BUDGETS;
use crate::{
    principal::is_counted,
    records::{self, ACCEPTED_CONTRACTS, JsonFields, MEMBERS_INFO},
};
pub(crate) use budget::{CountedRelease, LowLimit, charge, judged_at, left as limits_left, low as low_limits};
pub(crate) use dates::{last_date_of, last_signed, of_clock, time, time_under};
pub(crate) use drafts::{check_author, not_party, of_draft};
pub use drafts::{check_features, check_proposal};
pub(crate) use owners::Owners;
pub(crate) use release_blockers::awaiting as awaiting_confirmation;
pub use release_blockers::{CONFIRMATIONS, RECOVERIES};
pub use spending::RemainingBudget;
pub(crate) use spending::low as low_budgets;

/// Seconds for which parties are warned of spent limits and budgets after the last release or charge: 30 days. Nobody can answer a
/// warning but by a vote for more, so it ends by itself.
const WARNING_SECONDS: i64 = 30 * 86_400;

/// Contracts that are followed back. A constitution other than the shipped one could accept a circle.
const MAX_RENEWALS: usize = 1000;

/// Terms in force of an accepted contract.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InForce {
    /// The terms, as extended.
    pub terms: Terms,
    /// Whether every member with a vote was a party when the contract was accepted.
    pub is_unanimous: bool,
    /// The contract that has replaced this one.
    pub replaced_by: Option<String>,
    /// Earlier ids of parties, each with the present one.
    pub former_parties: BTreeMap<String, String>,
}

impl InForce {
    /// Reads the terms in force of a contract. One without terms has empty ones, and is that of every member with a vote.
    ///
    /// # Errors
    /// 500 if the record is invalid or has terms that this program does not know: nothing is released then.
    pub fn read(tx: &mut Tx, contract: &str) -> Result<Self> {
        let record = records::get(tx, CONTRACT_TERMS, contract.as_bytes())?.unwrap_or_default();
        let terms = terms_in(&record).as_ref().map(Terms::parse).transpose();
        let terms = terms.map_err(|why| records::invalid_record(CONTRACT_TERMS, why.0))?;
        let former = record.get("formerParties").and_then(Value::as_object);
        let successor = |(id, now): (&String, &Value)| Some((id.clone(), now.as_str()?.to_owned()));
        Ok(Self {
            terms: terms.unwrap_or_default(),
            is_unanimous: record
                .get("unanimous")
                .is_none_or(|unanimous| *unanimous == Value::Bool(true)),
            replaced_by: record.text("replacedBy").map(str::to_owned),
            former_parties: former.into_iter().flatten().filter_map(successor).collect(),
        })
    }

    /// Returns whether a member consents to the execution of the contract or withdraws its consent: one with a vote, and one of the
    /// parties if the contract has some.
    ///
    /// # Errors
    /// 500 if a record is invalid.
    pub(crate) fn has_consent(&self, tx: &mut Tx, member: &str) -> Result<bool> {
        Ok(self.terms.has_party(member) != Some(false) && is_counted(tx, member)?)
    }
}

/// A contract with its terms in force, and those that it has replaced. A request reads them once.
#[derive(Debug)]
pub(crate) struct Lineage {
    pub(crate) contract: String,
    pub(crate) in_force: InForce,
    /// The contracts that it has replaced, the latest first.
    pub(crate) replaced: Vec<(String, InForce)>,
}

impl Lineage {
    /// Reads the terms of a contract and of those before it.
    ///
    /// # Errors
    /// 500 if a record is invalid.
    pub(crate) fn read(tx: &mut Tx, contract: &str) -> Result<Self> {
        let in_force = InForce::read(tx, contract)?;
        let mut next = in_force.terms.replaces.clone();
        let mut replaced = Vec::new();
        while let Some(earlier) = next.filter(|_| replaced.len() + 1 < MAX_RENEWALS) {
            let terms = InForce::read(tx, &earlier)?;
            next = terms.terms.replaces.clone();
            replaced.push((earlier, terms));
        }
        Ok(Self {
            contract: contract.to_owned(),
            in_force,
            replaced,
        })
    }

    /// Returns all contracts with their terms, the latest first.
    pub(crate) fn all(&self) -> impl DoubleEndedIterator<Item = (&str, &InForce)> {
        let replaced = self.replaced.iter().map(|(contract, terms)| (contract.as_str(), terms));
        iter::once((self.contract.as_str(), &self.in_force)).chain(replaced)
    }
}

/// Returns the terms in a record of [`CONTRACT_TERMS`]. When a party goes on under a new id, the rules of earlier releases leave the
/// parts as they were that they do not know.
pub(crate) fn terms_in(record: &Value) -> Option<Value> {
    let mut terms = record.get("terms")?.clone();
    let Some(former) = record.get("formerParties").and_then(Value::as_object) else {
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

/// Returns the time in a record, and the clock in milliseconds that it stands for; `None` and 0 if it has no valid one.
pub(crate) fn recorded_time(record: &Value) -> (Option<Moment>, u64) {
    let text = record.text("time");
    let time = text.and_then(|text| Moment::try_from(text.to_owned()).ok());
    let clock = time.and_then(|time| u64::try_from(time.0).ok()).unwrap_or_default() * 1000;
    (time, clock)
}

/// Returns the terms in force of a contract. One without terms has empty ones.
///
/// # Errors
/// 500 if the record is invalid.
pub(crate) fn of_contract(tx: &mut Tx, contract: &str) -> Result<Terms> {
    Ok(InForce::read(tx, contract)?.terms)
}

/// Returns the contracts in force whose terms have a member of this name. Most have none, and need not be parsed. Those that cannot be
/// read release nothing, and must not hide the others.
fn in_force_with(tx: &mut Tx, name: &str, now: Moment) -> Vec<(String, InForce)> {
    let member = format!("\"{name}\"");
    let mut found = Vec::new();
    for (contract, record) in tx.entries(CONTRACT_TERMS) {
        if !std::str::from_utf8(&record).is_ok_and(|record| record.contains(&member)) {
            continue;
        }
        let contract = records::lossy(&contract);
        let Ok(in_force) = InForce::read(tx, &contract) else {
            continue;
        };
        let is_over = in_force.terms.valid_until.is_some_and(|end| now >= end);
        if in_force.replaced_by.is_none() && !is_over {
            found.push((contract, in_force));
        }
    }
    found
}

/// Returns whether the last record of a contract, a release or a charge, is younger than [`WARNING_SECONDS`].
pub(crate) fn has_recent_record(tx: &mut Tx, table: &str, contract: &str, now: Moment) -> Result<bool> {
    let last = records::get(tx, table, contract.as_bytes())?.unwrap_or_default();
    let (time, _) = recorded_time(&last);
    Ok(time.is_some_and(|time| now.0.saturating_sub(time.0) < WARNING_SECONDS))
}

/// Returns a contract and those that it has replaced, the latest first.
///
/// # Errors
/// 500 if a record is invalid.
pub(crate) fn lineage(tx: &mut Tx, contract: &str) -> Result<Vec<String>> {
    let lineage = Lineage::read(tx, contract)?;
    Ok(lineage.all().map(|(contract, _)| contract.to_owned()).collect())
}

/// Returns the contract that has taken the place of this one, over all renewals; itself if none has.
///
/// # Errors
/// 500 if a record is invalid.
pub(crate) fn latest(tx: &mut Tx, contract: &str) -> Result<String> {
    let mut latest = contract.to_owned();
    for _ in 0..MAX_RENEWALS {
        let Some(successor) = InForce::read(tx, &latest)?.replaced_by else {
            break;
        };
        latest = successor;
    }
    Ok(latest)
}

/// Returns the parties of a contract, or all active members with a vote if it has none.
pub(crate) fn deciders(tx: &mut Tx, terms: &Terms) -> Result<Vec<String>> {
    if let Some(parties) = &terms.parties {
        return Ok(parties.clone());
    }
    let mut members = Vec::new();
    for (id, info) in tx.entries(MEMBERS_INFO) {
        let id = records::lossy(&id);
        let info = records::parse(MEMBERS_INFO, &info)?;
        if info.get("status").is_some_and(|status| status == "Active") && is_counted(tx, &id)? {
            members.push(id);
        }
    }
    Ok(members)
}

/// Refuses a secret that a member or user who is no party has stored before the contract was accepted: its owner may have relied
/// on a vote of the whole consortium. `table` is that of the secrets of the contract.
///
/// # Errors
/// 403 `NotParty`
pub(crate) fn check_owner(tx: &mut Tx, contract: &str, table: &str, secret: &str) -> Result {
    let in_force = InForce::read(tx, contract)?;
    let is_of = |party: &String| {
        secret
            .strip_prefix(party.as_str())
            .is_some_and(|name| name.starts_with('_'))
    };
    let parties = in_force.terms.parties.iter().flatten();
    if in_force.is_unanimous || parties.chain(in_force.former_parties.keys()).any(is_of) {
        return Ok(());
    }
    let accepted = tx
        .written(ACCEPTED_CONTRACTS, contract.as_bytes())
        .map(|written| written.seqno);
    if tx.written(table, secret.as_bytes()).map(|written| written.seqno) > accepted {
        return Ok(());
    }
    let message = format!(
        "Secret '{secret}' was stored before contract '{contract}' was accepted, and its owner is not a party \
         (terms.parties). To allow its release, the owner must store it again."
    );
    Err(ApiError::forbidden("NotParty", message))
}

/// Refuses what belongs to the whole consortium under a contract that some members with a vote are no parties of. `item` names
/// it in the error.
///
/// # Errors
/// 403 `NotParty`
pub(crate) fn require_unanimous(tx: &mut Tx, contract: &str, item: &str) -> Result {
    if InForce::read(tx, contract)?.is_unanimous {
        return Ok(());
    }
    let message = format!(
        "{item} can only be used by contracts to which the whole consortium is a party, but some members are not \
         parties to contract '{contract}' (terms.parties)."
    );
    Err(ApiError::forbidden("NotParty", message))
}

#[cfg(test)]
mod tests;
