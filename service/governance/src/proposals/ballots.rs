//! Members' ballots on open proposals.

use handler::{ApiError, Result};
use kv::Tx;
use protocol::{api::ProposalState, codes};

use super::{
    DecidedRequest, ProposalInfo, check_signed_id, note_request, record_history, records, resolve::UndecidedProposal,
    waits::is_ended_by_repeat,
};
use crate::{ServiceContext, envelope::SignedRequest, proposals, recovery, scripts::Scripts, stored};

/// Maximum size of a ballot, in bytes. Ballots are stored in the proposal's record, which is read frequently while the
/// proposal is open.
const MAX_BYTES: usize = 32 << 10;

/// Handles `POST /gov/members/proposals/{proposalId}/ballots/{memberId}:submit`, which records a ballot and resolves
/// the proposal. A duplicate ballot is not recorded again, but still causes the proposal to be resolved again (D6).
///
/// # Errors
/// - 400 `InvalidResourceName`, `ProposalNotOpen`, `InvalidInput` or `VoteAlreadyExists`.
/// - 404 `ProposalNotFound`.
/// - 500 if the constitution cannot resolve the proposal.
/// - 503 if no script host is available.
pub fn submit(
    tx: &mut Tx,
    signed: &SignedRequest,
    proposal_id: &str,
    member_id: &str,
    scripts: &mut Scripts<'_>,
    context: &ServiceContext<'_>,
) -> Result<DecidedRequest> {
    check_signed_id(signed, proposal_id)?;
    check_member(signed, member_id)?;
    let mut info = ProposalInfo::existing(tx, proposal_id)?;
    info.check_open(proposal_id, "can receive votes")?;
    let ballot = parse(&signed.payload)?;
    let is_new = add(&mut info, member_id, ballot, proposal_id)?;
    let request = (member_id, signed.created_at);
    let proposal = UndecidedProposal::read(tx, proposal_id, info, request, scripts, context)?;
    if is_new {
        recovery::note_ballot(tx, member_id, proposal_id)?;
        record_history(tx, signed);
        recovery::keep_request(tx, signed, proposal_id, &proposal.text, None)?;
    }
    let decided = proposal.decide(tx, is_new.then_some(member_id))?;
    if !is_new && is_ended_by_repeat(tx, signed, proposal_id)? {
        proposals::rewrite(tx, proposal_id);
    }
    // Anyone who can read the ledger can replay a ballot, so a duplicate ballot must not grow the ledger. Record its
    // signed request only if it led to a decision, in the same transaction as that decision (D39).
    if !is_new && !tx.is_read_only() {
        record_history(tx, signed);
    }
    if !tx.is_read_only() {
        note_request(tx, signed)?;
    }
    Ok(decided)
}

/// Checks that a new ballot fits within the member's size quota for ballots on open proposals. [`submit`] skips this
/// check, because it reads other open proposals and would make concurrent ballots on different proposals conflict. Call
/// this function before submitting, once the member's previous ballot has been committed.
///
/// # Errors
/// Returns 400 `TooManyOpenProposals` if the quota is exceeded. An unknown proposal causes the same errors as in
/// [`submit`], because the proposal could be created a moment later.
pub fn check_quota(tx: &mut Tx, signed: &SignedRequest, proposal_id: &str, member_id: &str) -> Result {
    check_signed_id(signed, proposal_id)?;
    check_member(signed, member_id)?;
    let info = ProposalInfo::existing(tx, proposal_id)?;
    if info.state != ProposalState::Open || info.ballots.contains_key(member_id) {
        return Ok(());
    }
    records::check_ballot_quota(tx, member_id, signed.payload.len())
}

/// Returns whether a ballot would have no effect, because the member has already voted or the proposal is not open.
pub fn is_known(tx: &mut Tx, signed: &SignedRequest) -> Result<bool> {
    let info = ProposalInfo::read(tx, signed.proposal_id.as_deref().unwrap_or_default())?;
    Ok(info.is_none_or(|info| info.state != ProposalState::Open || info.ballots.contains_key(&signed.member_id)))
}

fn check_member(signed: &SignedRequest, member_id: &str) -> Result {
    stored::check("member", member_id)?;
    if signed.member_id == member_id {
        return Ok(());
    }
    Err(ApiError::bad_request(codes::INVALID_RESOURCE_NAME, "Authenticated member id does not match URL"))
}

fn parse(payload: &[u8]) -> Result<String> {
    let ballot = stored::signed_text(payload, "ballot")?;
    if ballot.len() > MAX_BYTES {
        let message = format!("The ballot is {} bytes long, but the limit is {MAX_BYTES} bytes", ballot.len());
        return Err(ApiError::bad_request(codes::INVALID_INPUT, message));
    }
    Ok(ballot)
}

/// Adds a ballot to a proposal's record. Returns `false` if the member has already submitted the same ballot.
fn add(info: &mut ProposalInfo, member_id: &str, ballot: String, proposal_id: &str) -> Result<bool> {
    match info.ballots.get(member_id) {
        None => {
            info.ballots.insert(member_id.into(), ballot);
            Ok(true)
        }
        Some(earlier) if *earlier == ballot => Ok(false),
        Some(_) => {
            let message = format!("Different ballot already submitted by m[{member_id}] for {proposal_id}.");
            Err(ApiError::bad_request(codes::VOTE_ALREADY_EXISTS, message))
        }
    }
}
