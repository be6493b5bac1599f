//! Storage for results that answer questions. An answer is small, so the clean room sends it to the service, which
//! stores it encrypted in the same way as any other result's file.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::sha256_hex;
use handler::{ApiError, Caller, Input, Output, Result};
use kv::Tx;
use protocol::{api::ResultState, codes};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;

use super::{
    access::{check_reader, not_approved, require_result_terms, reviewer_missing},
    announcement::{Description, NewResult, PrivateRecord},
    order,
    runner::RunDigests,
    store,
};
use crate::{
    attested::{AdmittedRequest, AttestedContext},
    authorisation::authorise,
    history::{HistoryError, LedgerHistory},
    records::MEMBERS_CERTS,
    result_record::ResultRecord,
    run_consent::require_data_consent,
    terms::EffectiveTerms,
};

/// The fixed summaries of answers. The details are already public in the question.
const SUMMARY: &str = "The answer to a question";
const JOB_SUMMARY: &str = "The output of a job";

/// Checks that the contract's terms allow an answer to reach its recipients, before anything is charged for the
/// question of `requester`.
///
/// # Errors
/// 403 `ResultTermsMissing`, `ReviewerMissing` or `NotAsker`.
pub(crate) fn check_answerable(tx: &mut Tx, contract: &str, requester: &str) -> Result {
    let terms = require_result_terms(tx, contract)?;
    if !terms.is_reviewable() {
        let message = format!(
            "The terms of contract {contract} do not allow any reviewer to see a result first, so no answer could be \
             approved. The parties can fix this by extending the contract (extend_contract with firstReviewers)."
        );
        return Err(ApiError::forbidden(codes::RESULT_TERMS_MISSING, message));
    }
    for reviewer in &terms.reviewers {
        if !tx.has(MEMBERS_CERTS, reviewer) {
            return Err(reviewer_missing(contract, reviewer));
        }
    }
    order::check_requester(tx, contract, &terms, requester)
}

pub(crate) fn is_announced(tx: &mut Tx, contract: &str, id: &str) -> bool {
    super::table(contract).has(tx, id)
}

/// Announces a question's answer as a result with the question's ID, and stores the encrypted content. `run` is set for
/// the answer to a job.
///
/// # Errors
/// 403 `ResultTermsMissing` or `ReviewerMissing`.
pub(crate) fn announce_answer(
    tx: &mut Tx,
    context: &AttestedContext,
    (request, id): (&AdmittedRequest, &str),
    content: &[u8],
    run: Option<RunDigests>,
) -> Result {
    let contract = request.contract();
    let terms = require_result_terms(tx, contract)?;
    let about = json!({
        "name": format!("{id}.json"),
        "digest": sha256_hex(content),
        "size": content.len(),
        "summary": if run.is_some() { JOB_SUMMARY } else { SUMMARY },
    });
    let description = Description::read(&about, request, id, run)?;
    let new = NewResult::record(tx, context, &terms, (contract, id), description)?;
    new.store_content(tx, context, (contract, id), content)
}

/// Returns whether `content` matches the digest of the stored result.
pub(crate) fn is_answer(
    tx: &mut Tx,
    context: &AttestedContext,
    (contract, id): (&str, &str),
    content: &[u8],
) -> Result<bool> {
    let digest = sha256_hex(content);
    Ok(match super::lock::ResultLock::read(tx, contract, id)? {
        Some(lock) => lock.content == context.fingerprint(&digest),
        None => Description::digest(&PrivateRecord::read(tx, contract, id)?.description)? == digest,
    })
}

/// A result's encrypted file.
#[derive(Debug, Serialize, JsonSchema)]
pub struct ResultContent {
    /// The file, encrypted with the result's key using Tink's AES-GCM-HKDF streaming AEAD.
    #[schemars(extend("format" = "byte"))]
    content: String,
}

/// `GET /app/contracts/{contractId}/results/{resultId}/content`: returns the encrypted file of a result that answers a
/// question or was submitted inline. Reviewers can fetch it at any time, and recipients after approval.
///
/// # Errors
/// Any error from [`authorise`]; 403 `ResultTermsMissing`, `NotResultRecipient`, `ResultNotApproved`,
/// `UserDocumentRuntimeOptionDisabled` or `TableKeyDeleted`; 404 `ResultNotFound`, or `ResultContentNotFound` if the
/// service does not store the file.
pub fn get_content(
    tx: &mut Tx,
    caller: &Caller,
    input: &Input,
    ledger: &dyn LedgerHistory,
) -> Result<Output<ResultContent>, HistoryError> {
    authorise(tx, caller)?;
    let contract = input.param("contractId");
    let id = input.param("resultId");
    let terms = require_result_terms(tx, contract)?;
    let reader = caller.principal();
    check_reader(contract, &terms, &reader)?;
    let record = ResultRecord::require(tx, contract, id)?;
    if record.state != ResultState::Approved && !terms.is_reviewer(&reader) {
        return Err(not_approved(contract, id, &record, &terms, &reader).into());
    }
    let is_replaced = EffectiveTerms::read(tx, contract)?.replaced_by.is_some();
    if !store::has(tx, contract, id) || (is_replaced && record.state != ResultState::Approved) {
        let message = if record.state == ResultState::Rejected {
            format!("Result {id} was rejected, and its content has been deleted.")
        } else if is_replaced {
            format!("Contract {contract} was replaced, and the service has not kept the content of result {id}.")
        } else {
            format!(
                "The service does not store the file for result {id} because it is not an answer to a query. The \
                 clean room stored the file elsewhere."
            )
        };
        return Err(ApiError::not_found(codes::RESULT_CONTENT_NOT_FOUND, message).into());
    }
    require_data_consent(tx, contract, id)?;
    let content = STANDARD.encode(store::get(tx, ledger, contract, id)?);
    Ok(Output::from_body(&ResultContent { content })?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{refused, world};

    #[test]
    fn unreadable_description_is_not_reported_as_another_answer() {
        let mut tx = world();
        PrivateRecord { description: "{".into(), ..PrivateRecord::default() }.write(&mut tx, "c", "q");
        let context = AttestedContext::new(0, [0; 32], Default::default());
        assert_eq!(refused(is_answer(&mut tx, &context, ("c", "q"), b"1")), (500, "InternalError"));
    }
}
