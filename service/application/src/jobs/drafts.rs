//! The checks of a job's draft and proposal, which spare its owners from reading a job that could never run.

use std::collections::BTreeSet;

use handler::{ApiError, Caller, Result};
use kv::Tx;
use protocol::{
    Principal, ResultTerms, codes,
    jobs::{Job, MAX_VERSIONS, contract_of},
};

use super::{check_no_budget, check_result_terms, check_terms, inputs};
use crate::{
    option_status::NOT_ACCEPTED,
    records::ACCEPTED_CONTRACTS,
    table_documents::{NewDocument, current_terms},
    terms::{self, EffectiveTerms},
};

/// Checks a user document that contains `job`, or that is not a job if `job` is `None`.
///
/// # Errors
/// 403 `DocumentIdReserved`. For a job: 400 `InvalidAnalysis`, `ContractNotAccepted`, `ApproversMismatch` or
/// `InputNotGranted`; 403 `ContractEnded`, `NotParty`, `JobsNotAllowed`, `ResultTermsMissing`, `JobTermsChanged`,
/// `PrivateOutputsNotAllowed`, `SparkNotAllowed` or `InputReplaced`.
pub(crate) fn check(tx: &mut Tx, caller: &Caller, document: &NewDocument<'_>, job: Option<&Job>) -> Result {
    let Some(job) = job else {
        return check_not_reserved(tx, document.id);
    };
    let contract = document.contract;
    if contract_of(document.id) != Some(contract) {
        return Err(invalid(format!(
            "A job's document ID must have the form {contract}.NAME.job-N, where NAME consists of up to 40 letters, \
             digits, '_' and '-', and N is a number from 1 to {MAX_VERSIONS}."
        )));
    }
    let in_force = read_live_terms(tx, contract)?;
    // Only parties may learn from the later checks what the owners have granted.
    require_party(tx, contract, &caller.principal(), "propose a job")?;
    check_no_budget(tx, &in_force)?;
    let parties = terms::effective_parties(tx, &in_force.terms)?;
    if let Some((name, _)) = job.inputs.iter().find(|(_, input)| !parties.contains(&input.owner)) {
        return Err(invalid(format!(
            "The owner of input {name} is not a party to contract '{contract}'. A party with a new member ID must \
             grant the data again under that ID."
        )));
    }
    if !in_force.terms.results.as_ref().is_some_and(ResultTerms::is_reviewable) {
        let message = format!(
            "Nobody could review a job's output under the terms of contract '{contract}'. Jobs need terms that list \
             reviewers and recipients, and that allow the reviewers to see a result (terms.results)."
        );
        return Err(ApiError::forbidden(codes::RESULT_TERMS_MISSING, message));
    }
    check_result_terms(&job.results, &in_force)?;
    check_terms(job, &in_force)?;
    check_approvers(job, document.approvers)?;
    inputs::require_current_versions(tx, contract, job)
}

/// Rejects a caller that is not a party to the contract. `action` describes the request in the error message.
///
/// # Errors
/// 403 `NotParty`
pub(crate) fn require_party(tx: &mut Tx, contract: &str, caller: &Principal, action: &str) -> Result {
    let terms = terms::read_terms(tx, contract)?;
    let parties = terms::effective_parties(tx, &terms)?;
    if parties.iter().any(|party| caller.is_member(party)) {
        return Ok(());
    }
    Err(terms::not_party(&caller.id, contract, action))
}

/// Reserves the IDs of jobs, because an accepted document can never be removed. Only contracts with result terms can
/// have jobs, so the documents of Azure CGS clients are not affected.
fn check_not_reserved(tx: &mut Tx, id: &str) -> Result {
    let Some(contract) = contract_of(id) else {
        return Ok(());
    };
    if current_terms(tx, contract)?.results.is_none() {
        return Ok(());
    }
    let message =
        format!("The ID '{id}' is reserved for a job of contract '{contract}'. Use a different ID for this document.");
    Err(ApiError::forbidden(codes::DOCUMENT_ID_RESERVED, message))
}

fn read_live_terms(tx: &mut Tx, contract: &str) -> Result<EffectiveTerms> {
    if !tx.has(ACCEPTED_CONTRACTS, contract) {
        let message =
            format!("Contract '{contract}' has not been accepted. Propose the job once the parties accept it.");
        return Err(ApiError::bad_request(NOT_ACCEPTED.0, message));
    }
    let in_force = EffectiveTerms::read(tx, contract)?;
    if let Some(successor) = &in_force.replaced_by {
        let message = format!("Contract '{contract}' was replaced by '{successor}'. Propose the job there instead.");
        return Err(ApiError::forbidden(codes::CONTRACT_ENDED, message));
    }
    Ok(in_force)
}

/// A draft can leave `approvers` empty, because its proposal must then supply them.
fn check_approvers(job: &Job, approvers: &[Principal]) -> Result {
    let owners: BTreeSet<Principal> = job.owners().into_iter().map(Principal::member).collect();
    if approvers.is_empty() || (approvers.len() == owners.len() && owners.iter().all(|owner| approvers.contains(owner)))
    {
        return Ok(());
    }
    let owners: Vec<String> = owners.iter().map(|owner| format!("m[{}]", owner.id)).collect();
    let message = format!("A job's approvers must be exactly the owners of its inputs: {}.", owners.join(", "));
    Err(ApiError::bad_request(codes::APPROVERS_MISMATCH, message))
}

fn invalid(message: String) -> ApiError {
    ApiError::bad_request(codes::INVALID_ANALYSIS, message)
}
