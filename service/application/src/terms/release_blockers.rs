//! Conditions that block key releases under an accepted contract: the contract has ended, a party is missing, or the
//! parties have not confirmed a recovery or restart of the service.

use handler::{ApiError, Result, Table};
use kv::{Tx, TxId};
pub use protocol::tables::{RECOVERIES, RECOVERY_CONFIRMATIONS as CONFIRMATIONS};
use protocol::{codes, jobs::parse_document_id, tables::ACCEPTED_USER_DOCUMENTS};
use serde_json::Value;

use super::{EffectiveTerms, Lineage, Moment, Terms, effective_parties, last_signed, moment_from_clock};
use crate::{
    drafts::USER_DOCUMENT,
    format_level::has_level,
    principal::is_active_voting_member,
    records::{self, ACCEPTED_CONTRACTS, DocumentRecord, RECOVERY_RECORDS, RecoveryRecord},
    software, unconfirmed_members,
};

/// The reason why an accepted contract's terms block its key releases.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Lapse {
    /// The parties have accepted another contract in its place.
    Replaced { successor: String },
    /// The clock has reached the end date.
    Expired { end: Moment },
    /// The clock has not reached the end date, but the date on a party's last signed request has.
    SignedAfterEnd { end: Moment, member: String, date: Moment },
    /// A party is not an active voting member.
    PartyMissing { party: String },
}

impl Lapse {
    fn into_error(self, contract: &str) -> ApiError {
        let code = if matches!(self, Self::PartyMissing { .. }) { codes::PARTY_MISSING } else { codes::CONTRACT_ENDED };
        let message = match self {
            Self::Replaced { successor } => {
                format!("Contract '{contract}' has been replaced by contract '{successor}'.")
            }
            Self::Expired { end } => format!(
                "Contract '{contract}' expired at {end} (terms.validUntil), so nothing more is released. Extending \
                 it requires the approval of all parties."
            ),
            Self::SignedAfterEnd { end, member, date } => format!(
                "Contract '{contract}' is treated as expired because the last request signed by member m[{member}] is \
                 dated {date}, and the contract expires at {end} (terms.validUntil). If the member's clock was wrong, \
                 the member can resume the contract by verifying and acknowledging the service state."
            ),
            Self::PartyMissing { party } => format!(
                "Nothing is released under contract '{contract}' because its party m[{party}] (terms.parties) is \
                 not currently a voting member."
            ),
        };
        ApiError::forbidden(code, message)
    }
}

impl Lineage {
    /// Returns the error that blocks key releases under the contract, if any. The cause is either the contract's terms
    /// or a recovery or restart that a party has not confirmed. `clock` is the node's clock, in milliseconds since the
    /// Unix epoch.
    pub(crate) fn obstacle(&self, tx: &mut Tx, clock: u64) -> Result<Option<ApiError>> {
        if let Some(lapse) = self.in_force.lapse(tx, moment_from_clock(clock))? {
            return Ok(Some(lapse.into_error(&self.contract)));
        }
        if let Some(why) = self.recovery_obstacle(tx)? {
            return Ok(Some(why));
        }
        // If a contract lists no parties, every voting member is a party.
        let is_party = |member: &str| self.in_force.terms.has_party(member) != Some(false);
        unconfirmed_members::obstacle(tx, &format!("Contract '{}'", self.contract), is_party)
    }
}

impl EffectiveTerms {
    /// Returns why the terms block key releases at the time `now`, or `None` if the contract is live.
    pub(super) fn lapse(&self, tx: &mut Tx, now: Moment) -> Result<Option<Lapse>> {
        let Terms {
            parties,
            valid_until,
            // Limits and budgets are not checked here. The `budget` and `spending` modules enforce them for each key
            // release or charge.
            limits: _,
            budgets: _,
            // These two terms are not checked here. The `sealed_text` and `results` modules enforce them.
            sealed: _,
            results: _,
            // `replaces` needs no check here. It takes effect through `replaced_by`, which the constitution sets on the
            // replaced contract.
            replaces: _,
            private_outputs: _,
            spark: _,
        } = &self.terms;
        if let Some(successor) = &self.replaced_by {
            return Ok(Some(Lapse::Replaced { successor: successor.clone() }));
        }
        if let Some(end) = valid_until.filter(|end| now >= *end) {
            return Ok(Some(Lapse::Expired { end }));
        }
        if let Some(end) = *valid_until
            && let Some((member, date)) = last_signed(tx, &self.terms)?.filter(|(_, date)| *date >= end)
        {
            return Ok(Some(Lapse::SignedAfterEnd { end, member, date }));
        }
        for party in parties.iter().flatten() {
            if !is_active_voting_member(tx, party)? {
                return Ok(Some(Lapse::PartyMissing { party: party.clone() }));
            }
        }
        Ok(None)
    }
}

/// Fails if a party of an accepted contract has not confirmed the last restart. The contract's policy may then be out of
/// date, so not even a request that releases nothing is served.
///
/// # Errors
/// 503 `ServiceResuming`, or 500 if a record is invalid.
pub fn check_parties_present(tx: &mut Tx, contract: &str) -> Result {
    if !tx.has(ACCEPTED_CONTRACTS, contract) {
        return Ok(());
    }
    let terms = Lineage::read(tx, contract)?.in_force.terms;
    let is_party = |member: &str| terms.has_party(member) != Some(false);
    unconfirmed_members::restart_obstacle(tx, &format!("Contract '{contract}'"), is_party)?.map_or(Ok(()), Err)
}

// Contracts that wait for their parties after a disaster recovery.
//
// A recovery truncates the ledger where the recovered files end. Later key releases happened but are no longer counted.
// Software that a party withdrew later can run again, if the policy admits anything that its publisher signs. The
// service cannot detect such a loss, so the contract waits until each party has signed a state of the recovered
// service. A client signs only if the service still has every transaction that the client has seen.

/// Returns the contracts that are waiting for a member to confirm the last recovery.
pub(crate) fn awaiting(tx: &mut Tx, member: &str) -> Result<Vec<String>> {
    let mut awaiting = Vec::new();
    if last_recovery(tx)?.is_none() {
        return Ok(awaiting);
    }
    for contract in tx.text_keys(ACCEPTED_CONTRACTS) {
        // Skip a contract that cannot be read. It releases nothing, and must not hide the other contracts.
        if is_awaiting(tx, &contract, member).unwrap_or_default() {
            awaiting.push(contract);
        }
    }
    Ok(awaiting)
}

/// Returns whether a contract that has not been replaced is waiting for a member to confirm the last recovery.
fn is_awaiting(tx: &mut Tx, contract: &str, member: &str) -> Result<bool> {
    let lineage = Lineage::read(tx, contract)?;
    if lineage.in_force.replaced_by.is_some() {
        return Ok(false);
    }
    Ok(lineage.unconfirmed_parties(tx)?.iter().any(|missing| missing == member))
}

impl Lineage {
    /// Returns the error that blocks key releases until the parties confirm the last recovery, or `None` if no
    /// confirmation is outstanding.
    fn recovery_obstacle(&self, tx: &mut Tx) -> Result<Option<ApiError>> {
        let missing = self.unconfirmed_parties(tx)?;
        if missing.is_empty() {
            return Ok(None);
        }
        let missing: Vec<String> = missing.iter().map(|member| format!("m[{member}]")).collect();
        let last = last_recovery(tx)?.unwrap_or_default();
        let (kind, lost) = if has_counters(&self.in_force.terms) {
            ("has limits or budgets", "any later usage is no longer counted")
        } else if has_job_before(tx, &self.contract, u64::MAX)? {
            ("has approved jobs", "any later runs are no longer counted")
        } else {
            ("allows software signed by its publisher", "any later software withdrawals were lost")
        };
        let message = format!(
            "Contract '{}' {kind}, but the service was recovered up to transaction {}, so {lost}. Nothing is released \
             until every party has verified and acknowledged the recovered service. Missing: {}.",
            self.contract,
            RecoveryRecord::new(&last).last_transaction_id.unwrap_or_default(),
            missing.join(", ")
        );
        Ok(Some(ApiError::new(503, codes::RECOVERY_NOT_CONFIRMED, message)))
    }

    /// Returns whether the contract depends on state that the recovery may have lost: usage counters, the runs of a
    /// job, or withdrawals of publisher-signed software. Jobs do not carry over from replaced contracts, and limits
    /// do so only from format level 9.
    fn may_have_lost_state(&self, tx: &mut Tx, recovery: TxId) -> Result<bool> {
        let terms = &self.in_force.terms;
        let inherits_limits = has_level(tx, protocol::LEVEL_9);
        for (generation, (id, _)) in self.all().enumerate() {
            let accepted = tx.written(ACCEPTED_CONTRACTS, &id);
            if accepted.is_some_and(|accepted| accepted.seqno > recovery.seqno) {
                continue;
            }
            let is_counted = !terms.budgets.is_empty() || ((generation == 0 || inherits_limits) && has_counters(terms));
            if is_counted || software::admitted_by_publisher_before(tx, id, recovery.seqno)? {
                return Ok(true);
            }
        }
        has_job_before(tx, &self.contract, recovery.seqno)
    }

    /// Returns the parties that still have to confirm the last recovery for this contract.
    pub(super) fn unconfirmed_parties(&self, tx: &mut Tx) -> Result<Vec<String>> {
        match unconfirmed_recovery(tx, &self.in_force.terms)? {
            Some((since, missing)) if self.may_have_lost_state(tx, since)? => Ok(missing),
            _ => Ok(Vec::new()),
        }
    }
}

/// Returns whether any member has yet to confirm a restart, a recovery or a rollback. If none has, only a [`Lapse`] can
/// be a contract's obstacle.
pub(super) fn is_anybody_awaited(tx: &mut Tx) -> Result<bool> {
    // Under empty terms, every voting member is a party.
    Ok(unconfirmed_recovery(tx, &Terms::default())?.is_some()
        || unconfirmed_members::obstacle(tx, "", |_| true)?.is_some())
}

/// Returns the last recovery's first transaction and the parties that have not confirmed it, if there are any.
fn unconfirmed_recovery(tx: &mut Tx, terms: &Terms) -> Result<Option<(TxId, Vec<String>)>> {
    let Some(last) = last_recovery(tx)? else {
        return Ok(None);
    };
    let created = RecoveryRecord::new(&last).create_transaction_id.unwrap_or_default();
    let since = created.parse::<TxId>().map_err(|why| RECOVERY_RECORDS.invalid(why))?;
    let mut missing = Vec::new();
    for member in effective_parties(tx, terms)? {
        let confirmed = Table::<Value>::new(CONFIRMATIONS).get_or_default(tx, &member)?;
        // After a later handover, a confirmation specifies the handover's first transaction.
        let confirmed = RecoveryRecord::new(&confirmed).create_transaction_id;
        if confirmed.and_then(|id| id.parse::<TxId>().ok()) < Some(since) {
            missing.push(member);
        }
    }
    Ok((!missing.is_empty()).then_some((since, missing)))
}

/// Returns whether a job of the contract was accepted before the transaction `seqno`.
fn has_job_before(tx: &mut Tx, contract: &str, seqno: u64) -> Result<bool> {
    for id in records::keys_with_prefix(tx, ACCEPTED_USER_DOCUMENTS, &format!("{contract}.")) {
        let accepted = USER_DOCUMENT.accepted.written(tx, &id);
        if parse_document_id(contract, &id).is_none() || accepted.is_none_or(|accepted| accepted.seqno >= seqno) {
            continue;
        }
        let document = USER_DOCUMENT.accepted.get_or_default(tx, &id)?;
        if DocumentRecord::new(&document).belongs_to(contract) && document.pointer("/data/analysis/job").is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the last recovery that can have lost transactions, which a handover cannot.
fn last_recovery(tx: &mut Tx) -> Result<Option<Value>> {
    let mut recoveries = tx.entries(RECOVERIES);
    // The keys are decimal numbers.
    recoveries.sort_by_key(|(key, _)| (key.len(), key.clone()));
    for (_, record) in recoveries.iter().rev() {
        let record = RECOVERY_RECORDS.parse(record)?;
        if !RecoveryRecord::new(&record).is_handover {
            return Ok(Some(record));
        }
    }
    Ok(None)
}

/// Returns whether the terms contain any key release limits or budgets.
fn has_counters(terms: &Terms) -> bool {
    let Terms {
        limits,
        budgets,
        parties: _,
        sealed: _,
        valid_until: _,
        results: _,
        replaces: _,
        private_outputs: _,
        spark: _,
    } = terms;
    !(limits.is_empty() && budgets.is_empty())
}
