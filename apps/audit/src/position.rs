//! Where each contract stands at the end of the ledger, and because of whom. The service's own checks decide this
//! ([`Standing`]), and this module adds the names and times (D167).

use application::{
    ACCEPTED_CONTRACTS,
    terms::{Lapse, Moment, Standing},
};
use itertools::Itertools;
use kv::{State, Tx};
use ledger::entry::Entry;
use serde::Serialize;

use crate::{
    approvals::{Approval, ApprovalKind, Occasion, Party},
    consent_changes::StatusChange,
    decision::ReplayBase,
    formatting::quoted,
    narrative::Members,
    records::EXECUTION,
    report::Signature,
    time_zone::TimeZone,
};

/// A contract's present position.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Position {
    pub contract: String,
    #[serde(flatten)]
    pub state: ContractState,
    /// The end date, including any extensions.
    pub valid_until: Option<String>,
    /// The acceptance of the contract or, if it has been replaced, of its replacement.
    pub decision: Option<Approval>,
    pub blockers: Vec<Blocker>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "state", rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum ContractState {
    /// The parties have not accepted the contract.
    Draft,
    InForce,
    /// The contract has not ended, but a [`Blocker`] stops its key releases.
    Suspended,
    Expired,
    Replaced {
        replaced_by: String,
    },
    /// The contract's records are invalid, so the service releases nothing under it.
    Unknown {
        reason: String,
    },
}

/// A member because of whom the service releases nothing under a contract.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Blocker {
    pub cause: BlockerCause,
    #[serde(flatten)]
    pub member: Party,
    /// The transaction of a withdrawal, unless the member made it under a former ID.
    #[serde(flatten)]
    pub occasion: Option<Occasion>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum BlockerCause {
    /// The party's last signed request is dated after the contract's end.
    SignedAfterEnd,
    /// The party is not an active voting member.
    Missing,
    /// The member has withdrawn its consent.
    Withdrawal,
    /// The party has not confirmed a restart, a recovery or a rollback.
    Unconfirmed,
}

impl Position {
    /// States the position in whole sentences, with times in `zone`.
    pub fn describe(&self, zone: &TimeZone) -> String {
        let contract = quoted(&self.contract);
        let end = zone.when(&self.valid_until);
        let accepted = self.decision.as_ref().map_or_else(String::new, |decision| {
            let approvers = decision.approved_by.iter().map(|party| &party.name).sorted().join(", ");
            format!(" on {}, with the approval of {approvers}", zone.when(&decision.occasion.time))
        });
        let state = match &self.state {
            // What blocks a replaced contract no longer matters, unless its replacement has inherited it.
            ContractState::Replaced { replaced_by } => {
                return format!("{contract} was replaced by {}{accepted}.", quoted(replaced_by));
            }
            ContractState::Draft => "is not in force, because the parties have not accepted it".to_owned(),
            ContractState::InForce if self.valid_until.is_some() => {
                format!("is in force until {end}. It was accepted{accepted}")
            }
            ContractState::InForce => format!("is in force, with no end date. It was accepted{accepted}"),
            ContractState::Suspended => "is suspended".to_owned(),
            ContractState::Expired => format!("expired on {end}"),
            ContractState::Unknown { reason } => {
                format!("has invalid records, so it is not in force: {}", quoted(reason))
            }
        };
        let blockers = self.blockers.iter().map(|blocker| format!(" {}.", blocker.describe(zone))).join("");
        format!("{contract} {state}.{blockers}")
    }
}

impl Blocker {
    fn describe(&self, zone: &TimeZone) -> String {
        let what = match self.cause {
            BlockerCause::SignedAfterEnd => "signed a request with a later date, so that date counts as passed",
            BlockerCause::Missing => "is a party, but is not an active voting member",
            BlockerCause::Withdrawal => "withdrew its consent",
            BlockerCause::Unconfirmed => "has not confirmed the service's state since a restart or recovery",
        };
        let when = self.occasion.as_ref().map_or_else(String::new, |occasion| {
            format!(" on {} (transaction {})", zone.when(&occasion.time), occasion.transaction)
        });
        format!("{} {what}{when}", self.member.name)
    }
}

/// Each member's last withdrawal of consent to each contract, in ledger order. The keys are the contract and member IDs.
#[derive(Debug, Default)]
pub(crate) struct WithdrawalLog(Vec<((String, String), Occasion)>);

impl WithdrawalLog {
    /// Records withdrawals whatever the audit's scope, because a contract inherits them from the contract it replaces.
    pub(crate) fn record_transaction(&mut self, base: ReplayBase<'_>, entry: &Entry<'_>) {
        for change in StatusChange::all(base, &entry.public).filter(|change| change.table == EXECUTION) {
            for member in change.withdrawn_members() {
                let key = (change.key.clone(), member.to_owned());
                self.0.retain(|(earlier, _)| *earlier != key);
                self.0.push((key, Occasion::new(entry.tx_id)));
            }
        }
    }

    pub(crate) fn record_signature(&mut self, signature: &Signature) {
        Occasion::date(self.0.iter_mut().map(|(_, occasion)| occasion), signature);
    }

    /// Returns the member's withdrawal under the most recent contract of `lineage` that has one.
    fn find(&self, lineage: &[String], member: &str) -> Option<Occasion> {
        let under = |contract: &String| self.0.iter().find(|(key, _)| key.0 == *contract && key.1 == member);
        lineage.iter().find_map(under).map(|(_, occasion)| occasion.clone())
    }
}

/// What an audit knows at the end of the ledger.
pub(crate) struct LedgerEnd<'a> {
    pub(crate) state: &'a State,
    /// The auditor's time. An idle service writes nothing when a contract expires, and its host controls its clock.
    pub(crate) now: Moment,
    pub(crate) members: &'a Members,
    pub(crate) approvals: &'a [Approval],
    pub(crate) withdrawals: &'a WithdrawalLog,
}

impl LedgerEnd<'_> {
    pub(crate) fn position(&self, contract: &str) -> Position {
        let mut tx = Tx::new(self.state.clone());
        let (standing, failure) = match Standing::read(&mut tx, contract, self.now) {
            Ok(standing) => (standing, None),
            Err(error) => (Standing::default(), Some(error.message)),
        };
        let blockers = self.blockers(&standing);
        let state = match (failure, standing.lapse) {
            (Some(reason), _) => ContractState::Unknown { reason },
            _ if !tx.has(ACCEPTED_CONTRACTS, contract) => ContractState::Draft,
            (_, Some(Lapse::Replaced { successor })) => ContractState::Replaced { replaced_by: successor },
            (_, Some(Lapse::Expired { .. } | Lapse::SignedAfterEnd { .. })) => ContractState::Expired,
            (_, None) if blockers.is_empty() => ContractState::InForce,
            (_, None | Some(Lapse::PartyMissing { .. })) => ContractState::Suspended,
        };
        let decided =
            if let ContractState::Replaced { replaced_by } = &state { replaced_by.as_str() } else { contract };
        let mut approvals = self.approvals.iter();
        let decision = approvals.find(|row| row.kind == ApprovalKind::Contract && row.contract == decided).cloned();
        let valid_until = standing.valid_until.map(|end| end.to_string());
        Position { contract: contract.to_owned(), state, valid_until, decision, blockers }
    }

    fn blockers(&self, standing: &Standing) -> Vec<Blocker> {
        let blocker = |cause, id: &str| Blocker { cause, member: Party::new(id, self.members), occasion: None };
        let lapsed = match &standing.lapse {
            Some(Lapse::SignedAfterEnd { member, .. }) => Some(blocker(BlockerCause::SignedAfterEnd, member)),
            Some(Lapse::PartyMissing { party }) => Some(blocker(BlockerCause::Missing, party)),
            _ => None,
        };
        let withdrawn = standing.withdrawn.iter().map(|id| Blocker {
            occasion: self.withdrawals.find(&standing.lineage, id),
            ..blocker(BlockerCause::Withdrawal, id)
        });
        let unconfirmed = standing.unconfirmed.iter().map(|id| blocker(BlockerCause::Unconfirmed, id));
        lapsed.into_iter().chain(withdrawn).chain(unconfirmed).collect()
    }
}

#[cfg(test)]
mod tests;
