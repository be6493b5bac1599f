//! Withholds the data of members that have not confirmed that none of their requests were lost. This applies to members
//! that all others are removing because their keys are lost (D43), members that were absent when a recovered service
//! was opened (D46), and members that have accepted a rollback (D57).
//!
//! After a restart, the service waits for every voting member except these to confirm that nothing is missing. The host
//! could therefore have rolled back such a member's latest requests, such as a withdrawal of consent or the deletion of
//! a secret. Nothing that belongs to the member is released until it has confirmed the restart itself or has left.

use handler::{ApiError, Result};
use kv::Tx;
use protocol::{codes, tables::ACCEPTED_ROLLBACKS};
use serde_json::Value;

use crate::{
    proposals,
    records::{
        self, MEMBERS_INFO, RESUME_WITNESSES, UNCONFIRMED_RECOVERY, WAITING_DECISIONS, WaitRecord, WitnessRecord,
    },
};

/// Returns the member removals that all other members have approved and that can still be cancelled, as pairs of
/// proposal ID and waiting period record.
///
/// # Errors
/// 500 if a record is invalid.
pub(crate) fn pending_removals(tx: &mut Tx) -> Result<Vec<(String, Value)>> {
    let mut running = Vec::new();
    for (proposal, wait) in tx.entries(WAITING_DECISIONS) {
        let wait = records::parse(WAITING_DECISIONS, &wait)?;
        let is_over = ["endedBy", "over"].into_iter().any(|end| wait.get(end).is_some());
        if !is_over && proposals::is_open(tx, &proposal)? {
            running.push((records::lossy(&proposal), wait));
        }
    }
    Ok(running)
}

/// Returns the members to be removed according to a waiting period record from [`pending_removals`].
pub(crate) fn removed_members(wait: &Value) -> impl Iterator<Item = &str> {
    WaitRecord::new(wait).members.iter().filter_map(Value::as_str)
}

/// Returns the members that were absent when the recovered service was opened and have not confirmed its state since.
pub(crate) fn absent_since_recovery(tx: &mut Tx) -> Vec<String> {
    members_in(tx, UNCONFIRMED_RECOVERY)
}

/// Returns the members that have accepted a rollback and have not confirmed their consents since.
pub(crate) fn accepted_rollback(tx: &mut Tx) -> Vec<String> {
    members_in(tx, ACCEPTED_ROLLBACKS)
}

/// Returns the keys of `table` that are current members. A constitution that is unaware of the table leaves a removed
/// member's record behind, and that member could never confirm anything.
fn members_in(tx: &mut Tx, table: &'static str) -> Vec<String> {
    let entries = tx.entries(table).into_iter();
    let members = entries.filter(|(id, _)| tx.has(MEMBERS_INFO, id));
    members.map(|(id, _)| records::lossy(&id)).collect()
}

/// Returns the error that blocks a key release after a restart or recovery, or `None` if the item belongs to no member
/// that still has to confirm. `what` describes the item in the message, and `belongs_to` returns whether the item
/// belongs to a given member.
///
/// # Errors
/// 500 if a record is invalid.
pub(crate) fn obstacle(tx: &mut Tx, what: &str, belongs_to: impl Fn(&str) -> bool) -> Result<Option<ApiError>> {
    if let Some(member) = accepted_rollback(tx).into_iter().find(|member| belongs_to(member)) {
        let message = format!(
            "Member m[{member}] accepted a rollback of the service, so its most recent requests may have been lost. \
             {what} is blocked until the member has reviewed and confirmed its consents. The member's inbox shows \
             the next step."
        );
        return Ok(Some(ApiError::new(503, codes::RECOVERY_NOT_CONFIRMED, message)));
    }
    if let Some(member) = absent_since_recovery(tx).into_iter().find(|member| belongs_to(member)) {
        let message = format!(
            "The service was recovered without member m[{member}], whose most recent requests may have been lost. \
             {what} is blocked until that member confirms the service state by running `cgs service verify` and `cgs \
             service acknowledge`."
        );
        return Ok(Some(ApiError::new(503, codes::RECOVERY_NOT_CONFIRMED, message)));
    }
    for (_, wait) in pending_removals(tx)? {
        for member in removed_members(&wait).filter(|member| belongs_to(member)) {
            let row = records::get(tx, RESUME_WITNESSES, member.as_bytes())?;
            if row.is_some_and(|row| !WitnessRecord::new(&row).has_confirmed()) {
                let message = format!(
                    "Member m[{member}] has not confirmed the last service restart and is being removed by all other \
                     members. {what} is blocked until that member confirms the restart by running `cgs member \
                     confirm-restart`."
                );
                return Ok(Some(ApiError::new(503, codes::SERVICE_RESUMING, message)));
            }
        }
    }
    Ok(None)
}
