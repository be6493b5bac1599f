//! Access to results: the terms that apply, and the errors for callers who cannot read a result.

use handler::{ApiError, Result};
use kv::Tx;
use protocol::{ResultTerms, codes};

use crate::{
    authorisation::Principal,
    result_record::{ResultRecord, ResultState},
    terms,
};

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
