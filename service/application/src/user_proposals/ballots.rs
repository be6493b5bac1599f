//! Approvers' ballots on user document proposals, and the resulting decision.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use handler::{ApiError, Caller, Output, Request, Result, UncheckedField};
use kv::{Tx, lossy};
use protocol::{
    DocumentBallot,
    api::{InboxEntry, InboxKind},
    codes,
    jobs::SPARK_LANGUAGE,
};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::{OPEN, OPEN_PROPOSALS, Proposal, UserProposalStatus, rejections};
use crate::{
    authorisation::{Principal, PrincipalKind, authorise_write},
    drafts::USER_DOCUMENT,
    format_level::{has_level_2, has_level_5, require_level_5},
    jobs,
    principal::{is_registered, stored_approvers},
    queries::digest_of,
    records::{self, DocumentRecord, UserProposalRecord, add_some, invalid},
    signed_ballot, signed_message, user_proposals,
};

pub(super) const ACCEPTED: &str = "accepted";
const REJECTED: &str = "rejected";

/// Maximum size of a signed ballot without a reason, in bytes. Most of a ballot is its three IDs.
const MAX_REQUEST_BYTES: usize = 16 << 10;

/// A ballot on a proposal for a user document.
#[derive(Deserialize, JsonSchema)]
pub struct UserBallot {
    #[schemars(extend("enum" = [ACCEPTED, REJECTED]))]
    ballot: UncheckedField<String>,
    /// A base64-encoded COSE_Sign1 message of type `document_ballot` over `{contractId, documentId, proposalId, digest,
    /// ballot, reason?}`, signed by the member who votes. It is ignored if the caller is a user, or while a node does
    /// not support signed ballots.
    request: Option<UncheckedField<String>>,
    /// Why the member rejects a job or a query, in at most 4,096 bytes. The reason must be signed, and is public in the ledger. It
    /// is ignored for other documents.
    reason: Option<UncheckedField<String>>,
    /// Confirms that the client has compared the key of each private output for this member with the member's own key.
    /// Required if the member approves a job with any private output.
    #[serde(rename = "checksOutputKey")]
    checks_output_key: Option<UncheckedField<bool>>,
    /// The job languages whose warnings the client shows to the member. Must include `job_3` to approve a job on Spark.
    #[serde(rename = "jobLanguages")]
    job_languages: Option<UncheckedField<Vec<String>>>,
}

/// `POST /app/users/proposals/{proposalId}/ballots/submit`: submits the caller's ballot to accept or reject a proposal.
/// Each approver can vote once.
///
/// # Errors
/// Any error from [`authorise_write`]; 404 `ProposalNotFound`, 403 `NotProposalApprover`, 409 `ProposalNotOpen` or
/// `BallotAlreadySubmitted`, 400 `InvalidInput` (D4), `InvalidBallotValue` or `BallotInvalid`. For a job, also 400
/// `BallotNotSigned`, `OutputKeyNotChecked`, `SparkWarningNotShown` or `UpgradeIncomplete`, or 403 `NotParty`.
pub fn submit_ballot(
    tx: &mut Tx,
    caller: &Caller,
    request: Request<'_, UserBallot>,
) -> Result<Output<UserProposalStatus>> {
    authorise_write(tx, caller)?;
    let mut proposal = user_proposals::require_proposal(tx, request.param("proposalId"))?;
    let approvers = stored_approvers(&proposal.action)?;
    let voter = caller.principal();
    if !approvers.contains(&voter) {
        let message = "The caller is not an approver for this proposal.";
        return Err(ApiError::forbidden(codes::NOT_PROPOSAL_APPROVER, message));
    }
    proposal.require_open()?;
    if proposal.ballots().any(|(other, _)| other == voter) {
        return Err(ApiError::new(409, codes::BALLOT_ALREADY_SUBMITTED, "The ballot has already been submitted."));
    }
    let body = request.read()?;
    let ballot = parse_ballot(&body)?;
    // An older node would accept the document without recording which of its approvals were signed.
    let signed = body.request.filter(|_| voter.kind == PrincipalKind::Member && has_level_2(tx));
    let is_job = proposal.is_job(tx);
    let is_rejection = ballot == REJECTED && proposal.is_query();
    let reason = body.reason.as_deref().filter(|_| is_job || (is_rejection && signed.is_some()));
    let reason = parse_reason(tx, &proposal, (ballot, reason), signed.is_some())?;
    let signed =
        signed.map(|signed| verify_signature(tx, &proposal, &voter.id, (ballot, reason), &signed)).transpose()?;
    if ballot == ACCEPTED && is_job {
        check_job_approval(tx, &proposal, &voter, signed.is_some())?;
        require_spark_warning(&proposal, body.job_languages.as_deref())?;
        if body.checks_output_key.as_deref() != Some(&Value::Bool(true)) {
            require_no_private_output(&proposal)?;
        }
    }
    add_ballot(&mut proposal.info, &voter, (ballot, reason), signed);
    if is_rejection && has_level_5(tx) {
        rejections::record(tx, &proposal, request.now);
    }
    let remaining = remaining_approvers(tx, &proposal.info, approvers);
    let state = decide(tx, &proposal, &remaining)?;
    conclude(tx, &mut proposal, state);
    Output::from_body(&proposal.status())
}

/// Requires a job's approval to be signed by a current party. An owner that has moved to a new member ID may still be a
/// member under its former ID, but that key no longer speaks for it.
fn check_job_approval(tx: &mut Tx, proposal: &Proposal, voter: &Principal, is_signed: bool) -> Result {
    if !is_signed {
        let message = "The approval of a job must be signed. Review the job with cgs, or include the signed ballot in \
             the request field.";
        return Err(ApiError::bad_request(codes::BALLOT_NOT_SIGNED, message));
    }
    let contract = DocumentRecord::new(proposal.document()).contract_id.unwrap_or_default();
    jobs::drafts::require_party(tx, contract, voter, "approve a job")
}

/// Stops a client from approving a job on Spark as an ordinary document, without stating what the hosts can see (D67).
fn require_spark_warning(proposal: &Proposal, shown: Option<&Value>) -> Result {
    let is_spark = |language: &Value| language == SPARK_LANGUAGE;
    let data = DocumentRecord::new(proposal.document()).data;
    let is_shown = shown.and_then(Value::as_array).into_iter().flatten().any(is_spark);
    if is_shown || !data.pointer("/analysis/language").is_some_and(is_spark) {
        return Ok(());
    }
    let message = "This job runs on Spark, whose reads and traffic can reveal rows to the hosts, so it cannot be \
         approved as an ordinary document. Review it as a job, and upgrade cgs if it cannot show the job.";
    Err(ApiError::bad_request(codes::SPARK_WARNING_NOT_SHOWN, message))
}

/// Stops an older client from approving a private output. It would sign the job as an ordinary document, without warning
/// an owner, and a recipient would bind a key that the job's author chose.
fn require_no_private_output(proposal: &Proposal) -> Result {
    let data = DocumentRecord::new(proposal.document()).data;
    let outputs = data.pointer("/analysis/job/privateOutputs").and_then(Value::as_object);
    if outputs.is_none_or(serde_json::Map::is_empty) {
        return Ok(());
    }
    let message = "This job has a private output, which your client cannot show or check. Upgrade cgs, and review the \
         job again.";
    Err(ApiError::bad_request(codes::OUTPUT_KEY_NOT_CHECKED, message))
}

/// Returns the text of a ballot's reason, which only the signed rejection of a job or a query can have.
///
/// # Errors
/// 400 `InvalidInput` or `UpgradeIncomplete`.
pub(super) fn parse_reason<'a>(
    tx: &mut Tx,
    proposal: &Proposal,
    (ballot, reason): (&str, Option<&'a Value>),
    is_signed: bool,
) -> Result<Option<&'a str>> {
    let Some(reason) = reason else { return Ok(None) };
    require_level_5(tx, "a reason for rejecting a job")?;
    if ballot != REJECTED || !is_signed || !proposal.is_query() {
        return Err(invalid("Only the signed rejection of a job can have a reason."));
    }
    let reason = records::text(reason, "reason")?;
    if reason.trim().is_empty() || reason.len() > DocumentBallot::MAX_REASON_BYTES {
        return Err(invalid(format!(
            "reason must not be blank, and must not exceed {} bytes.",
            DocumentBallot::MAX_REASON_BYTES
        )));
    }
    Ok(Some(reason))
}

/// Verifies a member's signed ballot, given in base64, and returns it in the form in which it is stored.
///
/// # Errors
/// 400 `InvalidInput` or `BallotInvalid`.
pub(super) fn verify_signature(
    tx: &mut Tx,
    proposal: &Proposal,
    member: &str,
    (ballot, reason): (&str, Option<&str>),
    signed: &Value,
) -> Result<String> {
    // JSON can take six bytes to escape one byte of the reason.
    let message = signed_message::decode(signed, MAX_REQUEST_BYTES + 6 * reason.map_or(0, str::len))?;
    let document = DocumentRecord::new(proposal.document());
    let expected = DocumentBallot {
        contract_id: document.contract_id.unwrap_or_default().to_owned(),
        document_id: proposal.document_id().to_owned(),
        proposal_id: proposal.id.clone(),
        digest: digest_of(document.data),
        ballot: ballot.to_owned(),
        reason: reason.map(str::to_owned),
    };
    let certificate = signed_message::member_certificate(tx, member);
    signed_ballot::verify(&message, &expected, member, &certificate)
        .map_err(|why| ApiError::bad_request(codes::BALLOT_INVALID, format!("The signed ballot {why}.")))?;
    Ok(STANDARD.encode(message))
}

/// Re-evaluates the Open proposals after a member or user is removed. A proposal is accepted if all remaining approvers
/// have accepted it. It is withdrawn if neither the proposer nor any approver remains, because its document could
/// otherwise never change again. A job is withdrawn if any approver has left without signing it.
pub fn reconsider(tx: &mut Tx) -> Result<Output> {
    for (_, id) in tx.entries(OPEN_PROPOSALS) {
        let proposal = user_proposals::find_proposal(tx, &lossy(&id))?.filter(|proposal| proposal.state() == OPEN);
        let Some(mut proposal) = proposal else { continue };
        let approvers = stored_approvers(&proposal.action)?;
        let remaining = remaining_approvers(tx, &proposal.info, approvers);
        let state = match decide(tx, &proposal, &remaining)? {
            OPEN if remaining.is_empty() && is_proposer_removed(tx, &proposal.info) => "Withdrawn",
            state => state,
        };
        if state != OPEN {
            conclude(tx, &mut proposal, state);
        }
    }
    Ok(Output::no_content())
}

/// Returns inbox items for the Open proposals on which an approver has not voted.
pub(crate) fn awaiting(tx: &mut Tx, approver: &Principal) -> Result<Vec<InboxEntry>> {
    let mut items = Vec::new();
    for (_, id) in tx.entries(OPEN_PROPOSALS) {
        let proposal = user_proposals::find_proposal(tx, &lossy(&id))?.filter(|proposal| proposal.state() == OPEN);
        let Some(proposal) = proposal else { continue };
        let is_approver = stored_approvers(&proposal.action)?.contains(approver);
        if is_approver && !proposal.ballots().any(|(other, _)| other == *approver) {
            items.push(InboxEntry {
                contract_id: proposal.document().get("contractId").and_then(Value::as_str).map(str::to_owned),
                by: proposal.record().proposer_id.and_then(Value::as_str).map(str::to_owned),
                ..InboxEntry::new(InboxKind::UserDocument, proposal.document_id())
            });
        }
    }
    Ok(items)
}

/// Returns the proposal's approvers that are currently registered members or users, in the format of the status
/// record's `present` field.
pub(super) fn registered_approvers(tx: &mut Tx, action: &Value) -> Result<Value> {
    let approvers = stored_approvers(action)?;
    let registered = approvers.iter().filter(|approver| is_registered(tx, approver));
    let entry = |approver: &Principal| json!({ "approverId": approver.id, "approverIdType": approver.kind.name() });
    Ok(registered.map(entry).collect())
}

/// Returns the approvers, excluding any that have been removed since the proposal was made. Approvers that have not
/// registered yet are kept.
fn remaining_approvers(tx: &mut Tx, info: &Value, mut approvers: Vec<Principal>) -> Vec<Principal> {
    let present = UserProposalRecord::new(info).present.iter();
    let present: Vec<Principal> =
        present.filter_map(|approver| Principal::from_record(approver, "approverId", "approverIdType")).collect();
    approvers.retain(|approver| !present.contains(approver) || is_registered(tx, approver));
    approvers
}

fn is_proposer_removed(tx: &mut Tx, info: &Value) -> bool {
    let proposer = Principal::from_record(info, "proposerId", "proposerIdType");
    proposer.is_some_and(|proposer| !is_registered(tx, &proposer))
}

fn conclude(tx: &mut Tx, proposal: &mut Proposal, state: &str) {
    proposal.set_state(tx, state);
    if state == "Accepted" {
        accept(tx, proposal);
    }
}

fn parse_ballot(body: &UserBallot) -> Result<&'static str> {
    let ballot = body.ballot.as_str();
    [ACCEPTED, REJECTED].into_iter().find(|known| ballot == Some(known)).ok_or_else(|| {
        let message = "The ballot value must be either 'accepted' or 'rejected'.";
        ApiError::bad_request(codes::INVALID_BALLOT_VALUE, message)
    })
}

fn add_ballot(info: &mut Value, voter: &Principal, (ballot, reason): (&str, Option<&str>), signed: Option<String>) {
    let mut ballot = json!({ "approverId": voter.id, "approverIdType": voter.kind.name(), "ballot": ballot });
    if let Some(fields) = ballot.as_object_mut() {
        add_some(fields, "request", signed);
        add_some(fields, "reason", reason);
    }
    if let Some(ballots) = info.get_mut("ballots").and_then(Value::as_array_mut) {
        ballots.push(ballot);
    }
}

/// Returns the proposal state that results from the ballots of the `approvers` that remain. A proposal with no
/// approvers is never accepted (D7).
fn decide(tx: &mut Tx, proposal: &Proposal, approvers: &[Principal]) -> Result<&'static str> {
    let has_accepted =
        |approver: &Principal| proposal.ballots().any(|(voter, ballot)| voter == *approver && ballot == ACCEPTED);
    Ok(if proposal.ballots().any(|(_, ballot)| ballot == REJECTED) {
        "Rejected"
    } else if proposal.is_job(tx) && !can_all_sign(proposal, approvers)? {
        "Withdrawn"
    } else if !approvers.is_empty() && approvers.iter().all(has_accepted) {
        "Accepted"
    } else {
        OPEN
    })
}

/// Returns whether each of the proposal's approvers has signed its ballot, or is among the `remaining` approvers and
/// has yet to vote.
fn can_all_sign(proposal: &Proposal, remaining: &[Principal]) -> Result<bool> {
    let signers = proposal.signed_by().unwrap_or_default();
    let can_sign = |approver: &Principal| {
        let can_vote = remaining.contains(approver) && !proposal.ballots().any(|(voter, _)| voter == *approver);
        can_vote || signers.iter().any(|signer| approver.is_member(signer))
    };
    Ok(stored_approvers(&proposal.action)?.iter().all(can_sign))
}

/// Stores the proposed document as accepted.
fn accept(tx: &mut Tx, proposal: &Proposal) {
    USER_DOCUMENT.accepted.put(tx, proposal.document_id(), &accepted_record(proposal));
}

pub(super) fn accepted_record(proposal: &Proposal) -> Value {
    let mut record = Map::new();
    let mut copy = |from: &Value, names: &[&str]| {
        record.extend(names.iter().filter_map(|name| Some(((*name).to_owned(), from.get(*name)?.clone()))));
    };
    copy(proposal.document(), &["contractId", "data", "labels"]);
    copy(&json!({ "proposalId": proposal.id }), &["proposalId"]);
    copy(&proposal.info, &["proposerId", jobs::PROJECT_MARK]);
    copy(&proposal.action, &["approvers"]);
    copy(&json!({ "finalVotes": proposal.ballots_summary() }), &["finalVotes"]);
    add_some(&mut record, "signedBy", proposal.signed_by());
    record.into()
}
