//! Checks that audits apply to the recorded ballots on user documents. Each function takes the state before a
//! transaction, and returns a description of the first inconsistency.
//!
//! An unsigned ballot is only the service's word, so these checks cover what the records claim about signatures.

use handler::Result;
use kv::Tx;
use serde_json::Value;

use super::{
    Proposal,
    ballots::{accepted_record, parse_reason, verify_signature},
    find_proposal,
};
use crate::{
    authorisation::Principal,
    jobs,
    principal::stored_approvers,
    records::{BallotRecord, DocumentRecord, UserProposalRecord},
};

/// The table of proposals, which these checks read.
pub const PROPOSALS: &str = super::PROPOSALS;

/// The table of status records, which these checks read.
pub const PROPOSALS_INFO: &str = super::PROPOSALS_INFO;

/// Checks a new status record of the proposal `id`: previous ballots must be unchanged, and each new signed ballot must
/// carry its member's signature over the proposed document and the recorded choice.
pub fn ballot_inconsistency(tx: &mut Tx, id: &str, info: &Value) -> Result<Option<String>> {
    let ballots = UserProposalRecord::new(info).ballots;
    let Some(proposal) = find_proposal(tx, id)? else {
        return Ok((!ballots.is_empty()).then(|| "ballots on a proposal that did not exist".to_owned()));
    };
    if jobs::has_project_mark(info) != jobs::has_project_mark(&proposal.info) {
        return Ok(Some("the proposal became a job, or stopped being a job".to_owned()));
    }
    let Some(added) = ballots.strip_prefix(proposal.record().ballots) else {
        return Ok(Some("a previous ballot was changed or removed".to_owned()));
    };
    for ballot in added.iter().map(BallotRecord::new) {
        let choice = ballot.choice.unwrap_or_default();
        let reason = match parse_reason(tx, &proposal, (choice, ballot.reason), ballot.request.is_some()) {
            Ok(reason) => reason,
            Err(why) => return Ok(Some(why.message)),
        };
        let Some(signed) = ballot.request else {
            if ballot.accepts() && proposal.is_job(tx) {
                return Ok(Some("an unsigned approval of a job".to_owned()));
            }
            continue;
        };
        if ballot.approver_kind != Some("member") {
            return Ok(Some("a signed ballot whose approver is not a member".to_owned()));
        }
        let member = ballot.approver_id.unwrap_or_default();
        if let Err(why) = verify_signature(tx, &proposal, member, (choice, reason), signed) {
            return Ok(Some(why.message));
        }
    }
    Ok(None)
}

/// Checks that the accepted document `id` is the document that its approvers voted on, and that it lists exactly the
/// members whose ballots were signed. Every approver must have signed a job. `info` is the proposal's status record, as
/// written by the same transaction.
pub fn acceptance_inconsistency(tx: &mut Tx, id: &str, record: &Value, info: Option<&Value>) -> Result<Option<String>> {
    let document = DocumentRecord::new(record);
    if jobs::has_project_mark(record) || jobs::is_script_job(tx, document.data) {
        let approvers = stored_approvers(record)?;
        let has_signed = |approver: &Principal| document.signers().any(|signer| approver.is_member(signer));
        if approvers.is_empty() || !approvers.iter().all(has_signed) {
            return Ok(Some("a job that not all of its approvers have signed".to_owned()));
        }
    }
    let proposal = find_proposal(tx, document.proposal_id.unwrap_or_default())?;
    let (Some(proposal), Some(info)) = (proposal, info) else {
        let is_signed = document.signed_by.is_some();
        return Ok(is_signed.then(|| "signed approvals without a decision on the proposal".to_owned()));
    };
    let proposal = Proposal { info: info.clone(), ..proposal };
    if proposal.signed_by().is_none() && document.signed_by.is_none() {
        return Ok(None);
    }
    if proposal.document_id() != id || proposal.ballots().any(|(_, ballot)| ballot != "accepted") {
        return Ok(Some("the ballots do not accept this document".to_owned()));
    }
    let expected = accepted_record(&proposal);
    let fields = ["contractId", "data", "approvers", "finalVotes", "signedBy", jobs::PROJECT_MARK];
    let different = fields.into_iter().find(|name| record.get(name) != expected.get(name));
    Ok(different.map(|name| format!("{name} does not match the proposal and its ballots")))
}
