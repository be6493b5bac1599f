//! The trusted transparency ledgers as part of a tie. They belong to the whole consortium, but their keys decide which
//! software a policy admits by publication.

use attestation::EvidenceKind;
use handler::Result;
use kv::{Tx, TxId};
use serde_json::{Map, Value};

use super::TiedRelease;
use crate::{
    attested::{delegation, matching::DelegateName},
    records::{PROPOSAL_STATES, PROPOSALS_INFO, ProposalRecord},
    secrets::grants::owner_of,
    software::{self, LEDGERS},
};

/// Returns whether the release depends on the ledgers, and one of them was set after the transaction `tied` without the
/// vote of the secret's owner. Removing a ledger only restricts the software. `policy` is the contract's policy in force.
pub(super) fn changed_without_owner(
    tx: &mut Tx,
    release: TiedRelease<'_>,
    policy: &Map<String, Value>,
    tied: TxId,
) -> Result<bool> {
    let name = DelegateName { kind: "secrets", id: release.id };
    let is_relevant = depends_on_ledgers(policy)
        || (release.is_delegated
            && depends_on_ledgers(&delegation::find(tx, release.contract, name, release.clock)?.claims));
    if !is_relevant {
        return Ok(false);
    }
    for (ledger, _) in tx.entries(LEDGERS) {
        if let Some(set) = tx.written(LEDGERS, &ledger).filter(|set| set.seqno > tied.seqno)
            && !has_voted_in(tx, owner_of(release.id), set)?
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// A publisher's statement needs a receipt from some trusted ledger, even if the policy does not specify which.
fn depends_on_ledgers(policy: &Map<String, Value>) -> bool {
    policy.keys().any(|claim| claim.ends_with("-ledgers"))
        || EvidenceKind::of_policies().any(|kind| software::requires_signed_release(policy, kind))
}

/// Returns whether a transaction accepted proposals, and `member` voted for all of them. The record of a closed proposal
/// never changes, so the search does not have to be part of the read set.
fn has_voted_in(tx: &Tx, member: &str, transaction: TxId) -> Result<bool> {
    let mut votes = Vec::new();
    for (_, stored) in tx.base().iter(PROPOSALS_INFO) {
        if stored.written.seqno == transaction.seqno {
            let info = PROPOSAL_STATES.parse(&stored.value)?;
            let info = ProposalRecord::new(&info);
            if info.is_accepted() {
                votes.push(info.final_votes.and_then(|votes| votes.get(member)?.as_bool()));
            }
        }
    }
    Ok(!votes.is_empty() && votes.iter().all(|vote| *vote == Some(true)))
}
