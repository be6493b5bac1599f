//! Access to results: the terms that apply, and the errors for callers who cannot read a result.

use handler::{ApiError, Caller, Result};
use kv::Tx;
use protocol::{ResultTerms, api::ResultState, codes};

use super::retention::require_consent_to_open;
use crate::{
    attested::hold::require_signed_result,
    authorisation::{Principal, authorise_write},
    result_record::ResultRecord,
    run_consent::{Removals, require_data_consent},
    terms,
};

/// Requires that the service would give the caller the result's key now, as a reviewer or as a recipient.
pub(crate) fn require_reader(tx: &mut Tx, caller: &Caller, contract: &str, id: &str, clock: u64) -> Result {
    authorise_write(tx, caller)?;
    let terms = require_result_terms(tx, contract)?;
    let reader = caller.principal();
    check_reader(contract, &terms, &reader)?;
    let record = ResultRecord::require(tx, contract, id)?;
    if record.state == ResultState::Rejected || !record.is_readable_by(tx, contract, &terms, &reader)? {
        return Err(not_approved(contract, id, &record, &record.reading_terms(tx, contract, &terms)?, &reader));
    }
    require_data_consent(tx, contract, id)?;
    require_signed_result(tx, contract, id)?;
    require_consent_to_open(tx, contract, &record, clock)
}

/// Returns `false` if a result has been rejected or closed, or has ended with its contract. A pause does not count.
pub(crate) fn can_be_opened(tx: &mut Tx, contract: &str, id: &str, clock: u64) -> Result<bool> {
    let record = ResultRecord::require(tx, contract, id)?;
    let consent = require_consent_to_open(tx, contract, &record, clock);
    let has_ended =
        record.state == ResultState::Rejected || consent.is_err_and(|why| why.code == codes::CONTRACT_ENDED);
    Ok(!has_ended && Removals::new(contract).closure(tx, id)?.is_none())
}

pub(super) fn reviewer_missing(contract: &str, member: &str) -> ApiError {
    let message = format!("Reviewer {member} of contract {contract} is no longer a member.");
    ApiError::forbidden(codes::REVIEWER_MISSING, message)
}

/// Rejects a caller that is neither a reviewer nor a recipient.
///
/// # Errors
/// 403 `NotResultRecipient`
pub(super) fn check_reader(contract: &str, terms: &ResultTerms, reader: &Principal) -> Result {
    if terms.recipients.contains(reader) || terms.is_reviewer(reader) {
        return Ok(());
    }
    let message = format!("The caller is neither a recipient nor a reviewer of results under contract {contract}.");
    Err(ApiError::forbidden(codes::NOT_RESULT_RECIPIENT, message))
}

/// Builds the 403 `ResultNotApproved` error. If the terms make approval impossible, the message explains how to fix
/// them.
pub(super) fn not_approved(
    contract: &str,
    id: &str,
    record: &ResultRecord,
    terms: &ResultTerms,
    reader: &Principal,
) -> ApiError {
    let message = if record.state == ResultState::Rejected {
        format!("Result {id} was rejected, and its key has been deleted.")
    } else {
        let approvals = record.approvals().count();
        let way_out = if !terms.is_reviewable() {
            format!(
                " The terms of contract {contract} do not allow any reviewer to see the result first, so it cannot \
                 be approved. The parties can fix this by extending the contract (extend_contract with \
                 firstReviewers)."
            )
        } else if terms.recipients.contains(reader) && terms.looks_early(reader) {
            " The result was announced before the terms allowed the caller to see it first. Have the clean room \
             announce it again."
                .to_owned()
        } else if terms.is_reviewer(reader) && !terms.looks_early(reader) && !record.awaits_only(terms, reader) {
            " The caller can review it once its own approval is the only one missing.".to_owned()
        } else {
            String::new()
        };
        format!("Result {id} has {approvals} of {} required approvals.{way_out}", terms.needs)
    };
    ApiError::forbidden(codes::RESULT_NOT_APPROVED, message)
}

/// Returns the part of a contract's terms that governs results.
///
/// # Errors
/// 403 `ResultTermsMissing` if the terms do not list reviewers and recipients; 500 if the terms are invalid.
pub(super) fn require_result_terms(tx: &mut Tx, contract: &str) -> Result<ResultTerms> {
    terms::read_terms(tx, contract)?.results.ok_or_else(|| {
        let message = format!(
            "The terms of contract {contract} do not cover results. To submit results, the members must accept a \
             contract that lists reviewers and recipients."
        );
        ApiError::forbidden(codes::RESULT_TERMS_MISSING, message)
    })
}
