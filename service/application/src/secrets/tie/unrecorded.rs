//! Finds the policy changes from before format level 3, for which the service recorded no votes.

use handler::Result;
use kv::Tx;
use protocol::{
    actions_in,
    consent::{PolicyEdit, RecordedVote},
};

use crate::records::{PROPOSAL_STATES, PROPOSALS, PROPOSALS_INFO, ProposalRecord};

/// Returns the accepted changes of a contract's policy that precede all its `recorded` votes, oldest first, each with the
/// sequence number at which it passed.
pub(super) fn edits(tx: &mut Tx, contract: &str, recorded: &[RecordedVote]) -> Result<Vec<(u64, PolicyEdit)>> {
    // A contract has no policy before it is accepted.
    let is_acceptance = |first: &RecordedVote| first.vote.terms.as_ref().is_some_and(|terms| terms.from.is_none());
    let Some(first) = recorded.first().filter(|first| !is_acceptance(first)) else {
        return Ok(Vec::new());
    };
    let mut edits = Vec::new();
    // A closed proposal never changes, so the search does not have to be part of the read set.
    for (id, info) in tx.base().iter(PROPOSALS_INFO) {
        let passed = info.written.seqno;
        if passed < first.seqno
            && ProposalRecord::new(&PROPOSAL_STATES.parse(&info.value)?).is_accepted()
            && let Some(proposal) = tx.base().get(PROPOSALS, id)
        {
            // A constitution can accept a proposal of any form.
            let proposal = serde_json::from_slice(&proposal.value).unwrap_or_default();
            let edit = PolicyEdit::new(contract, actions_in(&proposal));
            edits.extend((!edit.is_empty()).then_some((passed, edit)));
        }
    }
    // A transaction decides at most one proposal.
    edits.sort_by_key(|(passed, _)| *passed);
    Ok(edits)
}
