//! Proposals that close without taking effect.
//!
//! A copy of the disk still has such a proposal open, with its ballots, so its host can have it accepted there. If the
//! proposal could change who decrypts the ledger, later transactions therefore need a secret that the copy lacks.

use kv::Tx;
use ledger::tables;
use protocol::{action_names, actions_in, api::ProposalState};
use serde_json::Value;

use super::{ProposalInfo, records::STATES};
use crate::{Result, custody, secret_chain::is_rekeyed};

/// The actions that can change the share holders, the threshold or who decides them.
const CUSTODY_ACTIONS: [&str; 7] = [
    action_names::REMOVE_MEMBER,
    action_names::SET_CGS_RUNTIME_OPTIONS,
    action_names::SET_CONSTITUTION,
    action_names::SET_MEMBER,
    action_names::SET_MEMBER_DATA,
    action_names::SET_RECOVERY_THRESHOLD,
    action_names::SET_SERVICE_CONFIGURATION,
];

/// Makes a rekey due if `tx` closes such a proposal after somebody has voted on it, and does not rekey itself.
pub(super) fn require_rekey(tx: &mut Tx) -> Result {
    if !protocol::custody::has_level(tx) || is_rekeyed(tx) {
        return Ok(());
    }
    let written = tx.writes().map(tables::PROPOSALS_INFO).into_iter();
    for id in written.flat_map(|writes| writes.keys()).cloned().collect::<Vec<_>>() {
        let info = STATES.get(tx, &id)?;
        let is_abandoned = |info: ProposalInfo| {
            !info.ballots.is_empty() && !matches!(info.state, ProposalState::Open | ProposalState::Accepted)
        };
        if !info.is_some_and(is_abandoned) {
            continue;
        }
        // A custom constitution can accept proposals that are not JSON, and those contain none of these actions.
        let text = tx.get(tables::PROPOSALS, &id);
        let proposal = text.and_then(|text| serde_json::from_slice::<Value>(&text).ok());
        if proposal.iter().flat_map(actions_in).any(|action| CUSTODY_ACTIONS.contains(&action.name)) {
            return custody::require_rekey(tx);
        }
    }
    Ok(())
}
