//! The consent under which an approved result can be opened, also after its contract has been replaced (D139).

use handler::{ApiError, Result};
use kv::Tx;
use protocol::codes;

use crate::{
    option_status::require_consent,
    result_record::{ResultRecord, ResultState},
    terms::{self, Lineage},
};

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
