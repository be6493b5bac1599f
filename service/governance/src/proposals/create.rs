//! Validates new proposals with the constitution, records them and runs their first resolution.

use std::fmt::Display;

use bytes::Bytes;
use crypto::{
    Certificate,
    cose::{SERVICE_KEY, Sign1},
};
use handler::{ApiError, Result, StorableJsonError, changed_number, from_storable_json, from_unique_json};
use kv::Tx;
use ledger::tables;
use protocol::{codes, consent::service_key_digest, json_record};
use serde_json::Value;

use super::{
    DecidedRequest, ProposalInfo, note_request, record_history, records::check_quota, replay,
    resolve::UndecidedProposal,
};
use crate::{
    ServiceContext,
    envelope::SignedRequest,
    recovery,
    scripts::{ScriptFault, ScriptRequest, Scripts},
    service,
};

/// Maximum size of the constitution's rejection reason, in bytes. The reason may quote the whole proposal.
const MAX_DESCRIPTION_BYTES: usize = 16 << 10;

/// Proof that the constitution has validated a proposal payload.
#[derive(Debug, Clone)]
pub struct ValidatedProposal {
    payload: Bytes,
}

/// Validates a new proposal with the constitution, without writing anything.
///
/// The result holds for another state only if this transaction's read set is still valid in that state. Otherwise,
/// validate again.
///
/// # Errors
/// - 400 `ProposalFailedToValidate` with the constitution's reason, or if the proposal was signed for another service.
/// - 400 `InvalidInput` if the payload is not UTF-8.
/// - 500 if the constitution is defective.
/// - 503 if no script host is available.
pub fn validate(tx: &mut Tx, signed: &SignedRequest, scripts: &mut Scripts<'_>) -> Result<ValidatedProposal> {
    check_service(tx, signed)?;
    let text = std::str::from_utf8(&signed.payload).map_err(|why| {
        ApiError::bad_request(codes::INVALID_INPUT, format!("The proposal is not valid UTF-8: {why}."))
    })?;
    let request = ScriptRequest {
        member_id: &signed.member_id,
        created_at: signed.created_at,
        seed: crypto::sha256(&signed.signature),
    };
    let outcome = scripts.constitution(tx, request, "validate", vec![text.into()]).map_err(validation_error)?;
    check_verdict(&outcome.value)?;
    check_interoperable(text)?;
    Ok(ValidatedProposal { payload: signed.payload.clone() })
}

/// Rejects a proposal that its member signed for another service (D86).
fn check_service(tx: &mut Tx, signed: &SignedRequest) -> Result {
    let message = Sign1::from_bytes(&signed.raw).ok();
    let Some(intended) = message.as_ref().and_then(|message| message.header(SERVICE_KEY)) else {
        return Ok(());
    };
    let certificate = Certificate::from_pem(&service::record(tx)?.cert)
        .map_err(|why| ApiError::internal(format!("invalid service certificate: {why}")))?;
    let own = service_key_digest(&certificate);
    if intended.as_text() == Some(own.as_str()) {
        return Ok(());
    }
    let message = format!(
        "Proposal failed to validate: it was signed for another service. The header {SERVICE_KEY} must be {own}."
    );
    Err(ApiError::bad_request(codes::PROPOSAL_FAILED_TO_VALIDATE, message))
}

/// Checks that all JSON parsers interpret a proposal in the same way (as in I-JSON, RFC 7493).
///
/// JavaScript accepts deep nesting and lone surrogates that other parsers reject, which would make proposals and
/// records unreadable to those parsers. It also keeps the last of any duplicate fields and rounds large integers, so
/// members could vote on something other than what is applied.
fn check_interoperable(text: &str) -> Result {
    match from_storable_json(text.as_bytes()) {
        Ok(_) => Ok(()),
        Err(StorableJsonError::Number(_))
            if from_unique_json(text.as_bytes()).is_ok_and(|read| !has_rounded_integer(&read)) =>
        {
            Ok(())
        }
        Err(why) => Err(not_interoperable(&why)),
    }
}

fn not_interoperable(why: &impl Display) -> ApiError {
    let message = format!("Proposal failed to validate: the JSON is not interoperable: {why}");
    ApiError::bad_request(codes::PROPOSAL_FAILED_TO_VALIDATE, message)
}

/// Returns whether a value contains an integer that JavaScript would round when converting it to a double.
fn has_rounded_integer(value: &Value) -> bool {
    match value {
        Value::Number(number) if !number.is_f64() => changed_number(number.to_string().as_bytes()).is_some(),
        Value::Array(items) => items.iter().any(has_rounded_integer),
        Value::Object(members) => members.values().any(has_rounded_integer),
        _ => false,
    }
}

/// Rejects a proposal that contains any number that JavaScript would round, including fractions. Existing ledgers
/// contain such fractions, so this check runs only on submission and not in [`validate`], which audits replay.
///
/// # Errors
/// Returns 400 `ProposalFailedToValidate` with the offending number.
pub fn check_numbers(signed: &SignedRequest) -> Result {
    changed_number(&signed.payload).map_or(Ok(()), |number| Err(not_interoperable(&number)))
}

/// Handles `POST /gov/members/proposals:create`, which records a validated proposal and resolves it. The proposal may
/// be decided immediately.
///
/// The proposal ID is derived from `root`, the Merkle root of the transaction's base state, so the transaction must
/// commit directly after that state.
///
/// # Errors
/// - 400 `InvalidCreatedAt`, `ProposalReplay`, `ProposalCreatedTooLongAgo` or `TooManyOpenProposals`.
/// - 500 if the constitution cannot resolve the proposal.
/// - 503 if no script host is available.
pub fn create(
    tx: &mut Tx,
    signed: &SignedRequest,
    validated: &ValidatedProposal,
    root: &[u8; 32],
    scripts: &mut Scripts<'_>,
    context: &ServiceContext<'_>,
) -> Result<DecidedRequest> {
    if validated.payload != signed.payload {
        return Err(ApiError::internal("The proposal being created differs from the proposal that was validated."));
    }
    tx.require_exact_base();
    let id = proposal_id(signed, root);
    replay::remember(tx, signed, &replay::fingerprint(signed), &id)?;
    check_quota(tx, &signed.member_id, signed.payload.len())?;
    if tx.has(tables::PROPOSALS, &id) {
        return Err(ApiError::internal("Proposal ID collision."));
    }
    tx.put(tables::PROPOSALS, id.clone().into_bytes(), signed.payload.clone());
    let info = ProposalInfo::open(&signed.member_id);
    info.put(tx, &id);
    record_history(tx, signed);
    let request = (signed.member_id.as_str(), signed.created_at);
    let proposal = UndecidedProposal::read(tx, &id, info, request, scripts, context)?;
    recovery::keep_request(tx, signed, &id, &proposal.text, Some(root))?;
    let decided = proposal.decide(tx, None)?;
    note_request(tx, signed)?;
    Ok(decided)
}

/// Returns the ID that [`create`] gives to a proposal.
pub fn proposal_id(signed: &SignedRequest, root: &[u8; 32]) -> String {
    let digest = crypto::sha256(&signed.signature);
    hex::encode(crypto::sha256_parts(&[root, &digest]))
}

/// Converts a failure of the constitution's `validate` to an API error. An exception is blamed on the proposal and
/// returns 400 (D4). Other failures are blamed on the constitution.
fn validation_error(fault: ScriptFault) -> ApiError {
    match fault {
        ScriptFault::Script(failure) | ScriptFault::Limit(failure) => {
            let trace = failure.trace.unwrap_or_default();
            let message = format!("Failed to execute validation: {} {trace}", failure.reason);
            ApiError::bad_request(codes::PROPOSAL_FAILED_TO_VALIDATE, message.trim_end())
        }
        ScriptFault::Unusable(why) => {
            ApiError::internal(format!("Failed to execute validation: the constitution {why}"))
        }
        ScriptFault::Service(error) => error,
    }
}

json_record! {
    /// The result of the constitution's `validate` function.
    struct Validation<'a> {
        is_valid: bool = "valid",
        description: Option<&'a str> = "description",
    }
}

fn check_verdict(verdict: &Value) -> Result {
    if !verdict.is_object() {
        return Err(ApiError::internal("Validation failed to return an object"));
    }
    let verdict = Validation::new(verdict);
    if verdict.is_valid {
        return Ok(());
    }
    let description = verdict.description.unwrap_or_default();
    let description = description.get(..description.floor_char_boundary(MAX_DESCRIPTION_BYTES)).unwrap_or_default();
    let message = format!("Proposal failed to validate: {description}");
    Err(ApiError::bad_request(codes::PROPOSAL_FAILED_TO_VALIDATE, message))
}
