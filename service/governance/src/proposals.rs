//! Proposal creation, voting, withdrawal and resolution. Resolved proposals remain readable (D5).
//!
//! The constitution makes the decisions: `validate` checks a new proposal, `resolve` evaluates the votes, and `apply`
//! executes an accepted proposal. Ballots are scripts too.
//!
//! A script failure leaves the request undecided, with two exceptions. A ballot that fails does not count as a vote,
//! and a failure in `apply` marks the proposal as Failed (D19).

mod abandoned;
mod ballots;
mod create;
mod list;
mod preview;
mod records;
mod replay;
mod resolve;
mod waits;

use handler::{ApiError, Body, Output, Result};
use kv::Tx;
use ledger::tables;
use protocol::{
    api::{Proposal, ProposalState},
    codes,
};
use serde_json::{Map, Value};

use crate::{
    NodeEffect,
    envelope::SignedRequest,
    member_keys, signed_times,
    stored::{self, Table, json_response},
};
pub use ballots::{check_quota as check_ballot_quota, is_known as is_known_ballot, submit as submit_ballot};
pub use create::{ValidatedProposal, check_numbers, create, proposal_id, validate};
pub use list::{INDEX, Proposals, list, list_part};
pub use preview::{Viewer, assume_accepted, preview};
use records::not_found;
pub(crate) use records::open_ids_for_subject;
pub use records::{ProposalInfo, open_ids};
pub use replay::check as check_new;
pub use resolve::resolve_again;
pub use waits::{WAITS, Wait, due, running as running_waits};
pub(crate) use waits::{members_pending_removal, note_request};

#[derive(Debug, Clone, PartialEq)]
pub struct DecidedRequest {
    pub output: Output,
    /// Actions that the node must perform after the commit.
    pub effects: Vec<NodeEffect>,
}

/// Records a member's latest signed request in `cose_history`, as CCF does.
fn record_history(tx: &mut Tx, signed: &SignedRequest) {
    use base64::prelude::*;
    signed_times::put_history(tx, &signed.member_id, BASE64_STANDARD.encode(&signed.raw));
}

/// Checks that the proposal ID in the request path matches the ID in the signed header.
fn check_signed_id(signed: &SignedRequest, proposal_id: &str) -> Result {
    stored::check("proposal", proposal_id)?;
    if signed.proposal_id.as_deref() == Some(proposal_id) {
        return Ok(());
    }
    Err(ApiError::bad_request(codes::INVALID_RESOURCE_NAME, "Authenticated proposal id does not match URL"))
}

/// Returns whether the proposal that a signed request refers to is open.
pub fn is_open(tx: &mut Tx, signed: &SignedRequest) -> Result<bool> {
    let info = ProposalInfo::read(tx, signed.proposal_id.as_deref().unwrap_or_default())?;
    Ok(info.is_some_and(|info| info.state == ProposalState::Open))
}

/// Handles `POST /gov/members/proposals/{proposalId}:withdraw`, which withdraws an open proposal. The request is
/// idempotent.
///
/// # Errors
/// 400 `InvalidResourceName`, 404 `ProposalNotFound` (D6), 403 `AuthorizationFailed` if the signer is not the proposer,
/// 400 `ProposalNotOpen`.
pub fn withdraw(tx: &mut Tx, signed: &SignedRequest, proposal_id: &str) -> Result<Output> {
    check_signed_id(signed, proposal_id)?;
    let mut info = ProposalInfo::existing(tx, proposal_id)?;
    if info.proposer_id != signed.member_id {
        let message = format!(
            "Proposal {proposal_id} can only be withdrawn by proposer m[{}], not caller m[{}].",
            info.proposer_id, signed.member_id
        );
        return Err(ApiError::forbidden(codes::AUTHORIZATION_FAILED, message));
    }
    match info.state {
        ProposalState::Withdrawn => {}
        ProposalState::Open => {
            info.state = ProposalState::Withdrawn;
            info.put(tx, proposal_id);
            abandoned::require_rekey(tx)?;
            record_history(tx, signed);
            note_request(tx, signed)?;
        }
        state => {
            let message = format!(
                "Proposal {proposal_id} is currently in state {} and cannot be withdrawn.",
                state.lowercase_name()
            );
            return Err(ApiError::bad_request(codes::PROPOSAL_NOT_OPEN, message));
        }
    }
    Ok(info.to_response(proposal_id).untyped())
}

impl ProposalInfo {
    fn describe(&self, proposal_id: &str) -> Proposal {
        Proposal {
            ballot_count: self.ballots.len(),
            ballot_submitters: Some(self.ballots.keys().cloned().collect()),
            failure: self.failure.clone(),
            final_votes: self.final_votes.clone(),
            id: proposal_id.to_owned(),
            state: self.state,
            proposer_id: self.proposer_id.clone(),
            vote_failures: self.vote_failures.clone(),
        }
    }

    fn to_response(&self, proposal_id: &str) -> Output<Proposal> {
        json_response(&self.describe(proposal_id))
    }
}

/// Rewrites a proposal's record unchanged, so that the transaction counts as a decision about that proposal.
fn rewrite(tx: &mut Tx, proposal_id: &str) {
    if let Some(record) = tx.get(tables::PROPOSALS_INFO, proposal_id) {
        tx.put(tables::PROPOSALS_INFO, proposal_id.as_bytes().to_vec(), record);
    }
}

fn proposal_text(tx: &mut Tx, proposal_id: &str) -> Result<String> {
    tx.text(tables::PROPOSALS, proposal_id).ok_or_else(|| not_found(proposal_id))
}

/// Handles `GET /gov/members/proposals/{proposalId}`.
///
/// # Errors
/// 400 `InvalidResourceName`, 404 `ProposalNotFound`.
pub fn get(tx: &mut Tx, proposal_id: &str) -> Result<Output<Proposal>> {
    stored::check("proposal", proposal_id)?;
    let info = ProposalInfo::existing(tx, proposal_id)?;
    Ok(info.to_response(proposal_id))
}

/// Handles `GET /gov/members/proposals/{proposalId}/actions`, which returns the proposal exactly as it was signed.
///
/// # Errors
/// 400 `InvalidResourceName`, 404 `ProposalNotFound`.
pub fn actions(tx: &mut Tx, proposal_id: &str) -> Result<Output> {
    stored::check("proposal", proposal_id)?;
    let text = tx.get(tables::PROPOSALS, proposal_id).ok_or_else(|| not_found(proposal_id))?;
    Ok(Output::new(200, Body::Raw(text)))
}

/// Handles `GET /gov/members/proposals/{proposalId}/ballots/{memberId}`, which returns the script of a member's ballot.
///
/// # Errors
/// 400 `InvalidResourceName`, 404 `ProposalNotFound` or `VoteNotFound`.
pub fn ballot(tx: &mut Tx, proposal_id: &str, member_id: &str) -> Result<Output> {
    stored::check("proposal", proposal_id)?;
    stored::check("member", member_id)?;
    let Some(info) = ProposalInfo::read(tx, proposal_id)? else {
        return Err(ApiError::not_found(codes::PROPOSAL_NOT_FOUND, format!("Proposal {proposal_id} does not exist.")));
    };
    let Some(ballot) = info.ballots.get(&member_keys::resolve_member_id(tx, member_id)) else {
        let message = format!("Member m[{member_id}] has not voted for proposal {proposal_id}.");
        return Err(ApiError::not_found(codes::VOTE_NOT_FOUND, message));
    };
    Ok(Output::new(200, Body::JavaScript(ballot.clone())))
}

/// Handles `GET /gov/proposals/{proposalId}` from CCF's classic API (D1), which returns the proposal record with all
/// its ballots.
///
/// # Errors
/// 404 `ProposalNotFound`.
pub fn classic(tx: &mut Tx, proposal_id: &str) -> Result<Output<Map<String, Value>>> {
    let record: Option<Map<String, Value>> = Table::new(tables::PROPOSALS_INFO).get(tx, proposal_id)?;
    Ok(json_response(&record.ok_or_else(|| not_found(proposal_id))?))
}

#[cfg(test)]
mod tests;
