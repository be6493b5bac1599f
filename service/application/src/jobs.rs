//! The rules for jobs: analyses whose script reads raw rows (see [`protocol::jobs`]).
//!
//! The rules in this file depend only on public tables, so audits replay them for every run. [`drafts`] refuses a job
//! before its owners are asked, and [`inputs`] holds the checks of private grants, which audits cannot replay.
//!
//! **Invariant:** a run never relies on the checks of its job's draft, because an older version of cgs may have stored
//! the proposal without them.

pub(crate) mod drafts;
pub(crate) mod inputs;

use std::collections::BTreeSet;

use handler::{ApiError, Result};
use kv::Tx;
use protocol::{
    LEVEL_9, Principal, PrincipalKind, ResultTerms, codes,
    jobs::{Job, LANGUAGE, LEVEL, PROJECT_LANGUAGE, PrivateOutput, SPARK_LANGUAGE, SPARK_LEVEL},
};
use serde_json::{Value, json};

use crate::{
    format_level::{has_level, has_level_2},
    terms::EffectiveTerms,
};

/// The field that marks a proposal's status record, and then its accepted document, as a job in [`PROJECT_LANGUAGE`] or
/// [`SPARK_LANGUAGE`]. A document that was proposed before its language's format level never becomes such a job, because
/// its approvers may have signed it as an ordinary document.
pub(crate) const PROJECT_MARK: &str = "isProject";

pub(crate) fn has_project_mark(record: &Value) -> bool {
    record.get(PROJECT_MARK) == Some(&Value::Bool(true))
}

/// Returns the format level that introduces `language`, if its jobs need the [`PROJECT_MARK`].
pub(crate) fn level_of_language(language: &str) -> Option<u64> {
    match language {
        PROJECT_LANGUAGE => Some(LEVEL),
        SPARK_LANGUAGE => Some(SPARK_LEVEL),
        _ => None,
    }
}

/// Returns [`level_of_language`] for a user document's data that contains a job.
pub(crate) fn project_level(data: &Value) -> Option<u64> {
    data.pointer("/analysis/job")?.as_object()?;
    level_of_language(data.pointer("/analysis/language")?.as_str()?)
}

/// Returns whether a user document's data is subject to the rules for jobs in [`LANGUAGE`]. Before format level 2, that
/// language had no special meaning.
pub(crate) fn is_script_job(tx: &mut Tx, data: &Value) -> bool {
    let language = data.pointer("/analysis/language");
    language.is_some_and(|language| language == LANGUAGE) && has_level_2(tx)
}

/// Returns whether `json` spells `job` in the documented way. Serde also accepts other spellings, such as an array in
/// place of an object, which the runner or an audit could interpret differently from the owner who signed them.
pub(crate) fn is_spelt_plainly(job: &Job, json: &Value) -> bool {
    is_same_apart_from_defaults(json, &json!(job))
}

fn is_same_apart_from_defaults(given: &Value, plain: &Value) -> bool {
    let (Value::Object(given), Value::Object(plain)) = (given, plain) else {
        return given == plain;
    };
    given.iter().all(|(name, value)| match plain.get(name) {
        Some(plain) => is_same_apart_from_defaults(value, plain),
        None => matches!(value, Value::Null | Value::Bool(false)),
    })
}

/// Rejects a run unless every input's owner has signed the job, and the contract still has the result terms that they
/// signed. `signers` holds the members with a signed accepting ballot, under the IDs with which they voted.
///
/// # Errors
/// 403 `OwnerNotAsked`, `JobTermsChanged`, `PrivateOutputsNotAllowed` or `SparkNotAllowed`.
pub(crate) fn check_approval(job: &Job, signers: &BTreeSet<String>, in_force: &EffectiveTerms) -> Result {
    let missing = job.owners().into_iter().filter(|owner| !signers.contains(*owner));
    let missing: Vec<String> = missing.map(|owner| format!("m[{owner}]")).collect();
    if !missing.is_empty() {
        let message = format!(
            "A job needs a signed approval from the owner of every input. Missing signatures: {}. Propose a new \
             version of the job.",
            missing.join(", ")
        );
        return Err(ApiError::forbidden(codes::OWNER_NOT_ASKED, message));
    }
    check_terms(job, in_force)?;
    check_result_terms(&with_current_ids(&job.results, in_force), in_force)
}

/// Rejects a job under a contract with a budget, which the job would bypass (D203). Every contract for queries has one,
/// whereas its stated purpose can be sealed from audits.
///
/// # Errors
/// 403 `JobsNotAllowed`
pub(crate) fn check_no_budget(tx: &mut Tx, in_force: &EffectiveTerms) -> Result {
    if in_force.terms.budgets.is_empty() || !has_level(tx, LEVEL_9) {
        return Ok(());
    }
    Err(ApiError::forbidden(codes::JOBS_NOT_ALLOWED, protocol::jobs::BUDGET_BYPASSED))
}

/// Rejects a job that uses Spark (D67) or private outputs (D66), unless the contract's terms allow that.
///
/// # Errors
/// 403 `SparkNotAllowed`, `PrivateOutputsNotAllowed` or `JobTermsChanged`.
pub(crate) fn check_terms(job: &Job, in_force: &EffectiveTerms) -> Result {
    if job.kind.is_spark() && !in_force.terms.spark {
        let message = "The contract does not allow jobs on Spark (terms.spark). Propose the job without Spark, or \
             agree on a contract that allows Spark.";
        return Err(ApiError::forbidden(codes::SPARK_NOT_ALLOWED, message));
    }
    check_private_outputs(job, in_force)
}

/// Rejects a job with private outputs unless the contract allows them (D66). The recipient must still have the member ID
/// under which it bound its key, because a party may give up an ID after its keys were stolen. It also must not
/// be able to read the output before the other reviewers approve.
///
/// # Errors
/// 403 `PrivateOutputsNotAllowed` or `JobTermsChanged`.
fn check_private_outputs(job: &Job, in_force: &EffectiveTerms) -> Result {
    if !job.private_outputs.is_empty() && !in_force.terms.private_outputs {
        let message = "The contract does not allow outputs that only one party can read (terms.privateOutputs). \
             Propose the job without private outputs, or agree on a contract that allows them.";
        return Err(ApiError::forbidden(codes::PRIVATE_OUTPUTS_NOT_ALLOWED, message));
    }
    for (name, PrivateOutput { recipient, .. }) in &job.private_outputs {
        let reads_first = |results: &ResultTerms| results.looks_early(&Principal::member(recipient));
        if in_force.current_id(recipient) != recipient || in_force.terms.results.as_ref().is_some_and(reads_first) {
            let message = format!(
                "The recipient of private output {name} has become a first reviewer, or has a new member ID. Cancel \
                 the job's runs, and propose a new version."
            );
            return Err(ApiError::forbidden(codes::JOB_TERMS_CHANGED, message));
        }
    }
    Ok(())
}

/// Rejects another run of the job `document`, of which `taken` runs have been started or are waiting.
///
/// # Errors
/// 403 `RunLimitReached`
pub(crate) fn check_runs(job: &Job, document: &str, taken: usize) -> Result {
    if (taken as u64) < job.runs {
        return Ok(());
    }
    let message = format!(
        "Job {document} has reached its approved number of runs ({}), counting any runs that are still waiting. To \
         run it again, propose a new version.",
        job.runs
    );
    Err(ApiError::forbidden(codes::RUN_LIMIT_REACHED, message))
}

/// Compares a job's copy of the result terms with the contract's, ignoring the order of the lists.
///
/// # Errors
/// 403 `JobTermsChanged`
fn check_result_terms(signed: &ResultTerms, in_force: &EffectiveTerms) -> Result {
    let normalise = |terms: &ResultTerms| {
        (
            BTreeSet::from_iter(terms.reviewers.clone()),
            BTreeSet::from_iter(terms.first_reviewers.clone().unwrap_or_default()),
            BTreeSet::from_iter(terms.recipients.clone()),
            terms.needs,
        )
    };
    if in_force.terms.results.as_ref().map(normalise) == Some(normalise(signed)) {
        return Ok(());
    }
    let message = "The reviewers, first reviewers or recipients in the job (job.results) differ from those in the \
         contract's terms. Propose a new version of the job with the current terms.";
    Err(ApiError::forbidden(codes::JOB_TERMS_CHANGED, message))
}

/// Returns result terms in which each party that has moved to a new member ID appears under that ID.
fn with_current_ids(terms: &ResultTerms, in_force: &EffectiveTerms) -> ResultTerms {
    let members = |ids: &[String]| ids.iter().map(|id| in_force.current_id(id).to_owned()).collect();
    let recipient = |recipient: &Principal| match recipient.kind {
        PrincipalKind::Member => Principal::member(in_force.current_id(&recipient.id)),
        PrincipalKind::User => recipient.clone(),
    };
    ResultTerms {
        reviewers: members(&terms.reviewers),
        needs: terms.needs,
        recipients: terms.recipients.iter().map(recipient).collect(),
        first_reviewers: terms.first_reviewers.as_deref().map(members),
    }
}
