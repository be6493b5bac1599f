//! The requester of a run or query reads its result last (D201). It could have chosen its own input so that the result
//! singles out another owner's row, and a rejection cannot undo what it has read.

use handler::{ApiError, Result};
use kv::Tx;
use protocol::{LEVEL_9, Principal, ResultTerms, codes};

use crate::{
    format_level::{has_level, precedes_level_9},
    records::ACCEPTED_CONTRACTS,
    result_record::ResultRecord,
    run_record::RunRecord,
    terms::EffectiveTerms,
};

/// Rejects a request whose result could never be approved if `requester` reads it last. Terms from before format level 9
/// apply as their parties signed them instead.
///
/// # Errors
/// 403 `NotAsker`
pub(super) fn check_requester(tx: &mut Tx, contract: &str, terms: &ResultTerms, requester: &str) -> Result {
    if terms.with_last_reader(Some(requester)).is_reviewable() {
        return Ok(());
    }
    let accepted = tx.written(ACCEPTED_CONTRACTS, contract);
    if precedes_level_9(tx, accepted) {
        return Ok(());
    }
    let message = format!(
        "A requester reads its result last, but the terms of contract {contract} reserve that place for another \
         reviewer. That reviewer must make the request, or become a first reviewer through an amendment."
    );
    Err(ApiError::forbidden(codes::NOT_ASKER, message))
}

/// Returns the reviewer that must read a new result last, because it has requested the result.
pub(super) fn requester_of(tx: &mut Tx, contract: &str, id: &str, terms: &ResultTerms) -> Result<Option<String>> {
    let Some(question) = RunRecord::find(tx, contract, id)?.filter(|_| has_level(tx, LEVEL_9)) else {
        return Ok(None);
    };
    let requester = EffectiveTerms::read(tx, contract)?.current_id(&question.by).to_owned();
    let is_last =
        terms.is_reviewer(&Principal::member(&requester)) && terms.with_last_reader(Some(&requester)).is_reviewable();
    Ok(is_last.then_some(requester))
}

impl ResultRecord {
    /// Returns the requester under its current member ID, so that a new ID gains it no earlier access.
    pub(super) fn last_reader(&self, tx: &mut Tx, contract: &str) -> Result<Option<String>> {
        let Some(requester) = &self.requester else { return Ok(None) };
        Ok(Some(EffectiveTerms::read(tx, contract)?.current_id(requester).to_owned()))
    }

    /// Returns the contract's `terms` with this result's reading order.
    pub(super) fn reading_terms(&self, tx: &mut Tx, contract: &str, terms: &ResultTerms) -> Result<ResultTerms> {
        Ok(terms.with_last_reader(self.last_reader(tx, contract)?.as_deref()))
    }
}
