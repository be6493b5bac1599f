//! The consent under which an approved result can be opened, also after its contract has been replaced (D139).

use handler::{ApiError, Result};
use kv::Tx;
use protocol::{api::ResultState, codes};

use super::store;
use crate::{
    attested::hold,
    option_status::require_consent,
    result_record::ResultRecord,
    run_record::RunRecord,
    terms::{self, Lineage},
};

/// Returns whether a result of a replaced contract can be opened. Version 0.2.0 deleted the answers of such a contract.
pub(super) fn is_retained(tx: &mut Tx, contract: &str, id: &str, result: &ResultRecord, clock: u64) -> bool {
    let is_deleted = RunRecord::written(tx, contract, id).is_some() && !store::has(tx, contract, id);
    !is_deleted && require_consent_to_open(tx, contract, result, clock).is_ok()
}

/// Returns whether a withdrawal withholds a result's description. The checkpoint for a countersigner's withdrawal also
/// covers the results that were stored before it, which that owner has not let anybody see.
pub(super) fn is_description_withheld(tx: &mut Tx, contract: &str, result: &ResultRecord, clock: u64) -> Result<bool> {
    Ok(hold::is_countersigned(tx, contract)? && require_consent_to_open(tx, contract, result, clock).is_err())
}

/// Requires the consent that opening a result needs.
///
/// Consent to a replaced contract is given and withdrawn under its latest replacement. An approved result therefore
/// stays available only while each of its parties is a party there, and only until its own contract would have expired.
///
/// # Errors
/// The errors of [`require_consent`].
pub(super) fn require_consent_to_open(tx: &mut Tx, contract: &str, result: &ResultRecord, clock: u64) -> Result {
    let mut original = Lineage::read(tx, contract)?;
    if result.state != ResultState::Approved || original.in_force.replaced_by.is_none() {
        return require_consent(tx, contract, clock).map(drop);
    }
    let mut latest = contract.to_owned();
    for successor in terms::successors(tx, contract)? {
        if !terms::read_terms(tx, &successor)?.keeps_parties_of(&original.in_force.terms) {
            let message = format!(
                "Contract '{contract}' has been replaced by contract '{successor}', which lacks one of its parties, \
                 so its results are no longer released."
            );
            return Err(ApiError::forbidden(codes::CONTRACT_ENDED, message));
        }
        latest = successor;
    }
    original.in_force.replaced_by = None;
    if let Some(why) = original.obstacle(tx, clock)? {
        return Err(why);
    }
    require_consent(tx, &latest, clock).map(drop)
}
