//! Members who have not confirmed that nothing of theirs is lost: those whom all others are removing, since their keys are lost (D43),
//! those without whom a recovered service was opened (D46), and those that have accepted a rollback (D57).
//!
//! After a restart the service waits until every member with a vote has confirmed that nothing is missing, and not for these. Its
//! host could have undone the last requests of such a member alone, such as a withdrawn consent or a deleted secret. So nothing
//! that belongs to the member is released before it has confirmed the restart itself, or has left.

use handler::{ApiError, Result};
use kv::Tx;
use protocol::tables::ACCEPTED_ROLLBACKS;
use serde_json::Value;

use crate::{
    proposals,
    records::{self, JsonFields, MEMBERS_INFO, RESUME_WITNESSES, UNCONFIRMED_RECOVERY, WAITING_DECISIONS},
};

/// Returns the decisions of all others that can still be ended: id of the proposal, and the record of its waiting time.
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

/// Returns the members whom a record of [`pending_removals`] concerns.
pub(crate) fn removed_members(wait: &Value) -> impl Iterator<Item = &str> {
    wait.list("members").iter().filter_map(Value::as_str)
}

/// Returns the members without whom a recovered service was opened, and who have not confirmed its state since.
pub(crate) fn absent_since_recovery(tx: &mut Tx) -> Vec<String> {
    members_in(tx, UNCONFIRMED_RECOVERY)
}

/// Returns the members that have accepted a rollback and have not confirmed their consents since.
pub(crate) fn accepted_rollback(tx: &mut Tx) -> Vec<String> {
    members_in(tx, ACCEPTED_ROLLBACKS)
}

/// Returns the current members among the keys of a table. A constitution that does not know the table leaves the record of a removed
/// member behind, and that member could never confirm anything.
fn members_in(tx: &mut Tx, table: &'static str) -> Vec<String> {
    let entries = tx.entries(table).into_iter();
    let members = entries.filter(|(id, _)| tx.has(MEMBERS_INFO, id));
    members.map(|(id, _)| records::lossy(&id)).collect()
}

/// Returns why something is not released after a restart or recovery; `None` if it belongs to no member that has to confirm that
/// first. `what` names it, and `belongs_to` says whether it belongs to a member.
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
        return Ok(Some(ApiError::new(503, "RecoveryNotConfirmed", message)));
    }
    if let Some(member) = absent_since_recovery(tx).into_iter().find(|member| belongs_to(member)) {
        let message = format!(
            "The service was recovered without member m[{member}], whose most recent requests may have been lost. \
             {what} is blocked until that member confirms the service state by running `cgs service verify` and `cgs \
             service acknowledge`."
        );
        return Ok(Some(ApiError::new(503, "RecoveryNotConfirmed", message)));
    }
    for (_, wait) in pending_removals(tx)? {
        for member in removed_members(&wait).filter(|member| belongs_to(member)) {
            let row = records::get(tx, RESUME_WITNESSES, member.as_bytes())?;
            if row.is_some_and(|row| row.get("request").is_none()) {
                let message = format!(
                    "Member m[{member}] has not confirmed the last service restart and is being removed by all other \
                     members. {what} is blocked until that member confirms the restart by running `cgs member \
                     confirm-restart`."
                );
                return Ok(Some(ApiError::new(503, "ServiceResuming", message)));
            }
        }
    }
    Ok(None)
}
