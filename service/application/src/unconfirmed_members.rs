//! Withholds the data of members that have not confirmed that none of their requests were lost. This applies to members
//! that were absent when the service resumed after a restart (D43, D148) or was opened after a recovery (D46), and to
//! members that have accepted a rollback (D57).
//!
//! The host could have rolled back such a member's latest requests, such as a withdrawal of consent or the deletion of
//! a secret. Nothing that belongs to the member is released until it has confirmed the service's state or has left.

use handler::{ApiError, Result, Table};
use kv::{Tx, lossy};
use protocol::{absence, codes, continuity, tables::ACCEPTED_ROLLBACKS};
use serde_json::Value;

use crate::{
    principal::is_active_voting_member,
    records::{ACCEPTED_CONTRACTS, MEMBERS, RESUME_WITNESSES, UNCONFIRMED_RECOVERY, WitnessRecord},
};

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
    let members = entries.filter(|(id, _)| MEMBERS.has(tx, id));
    members.map(|(id, _)| lossy(&id)).collect()
}

/// Returns the error that blocks a key release after a restart or recovery, or `None` if the item belongs to no member
/// that still has to confirm. `what` describes the item in the message, and `belongs_to` returns whether the item
/// belongs to a given member.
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
             {what} is blocked until that member verifies and acknowledges the service state."
        );
        return Ok(Some(ApiError::new(503, codes::RECOVERY_NOT_CONFIRMED, message)));
    }
    restart_obstacle(tx, what, belongs_to)
}

/// The part of [`obstacle`] that concerns a restart.
pub(crate) fn restart_obstacle(tx: &mut Tx, what: &str, belongs_to: impl Fn(&str) -> bool) -> Result<Option<ApiError>> {
    let mut concerned = tx.entries(RESUME_WITNESSES);
    concerned.retain(|(member, _)| belongs_to(&lossy(member)));
    for (member, row) in concerned {
        let member = lossy(&member);
        let row = Table::<Value>::new(RESUME_WITNESSES).parse(&row)?;
        if !WitnessRecord::new(&row).has_confirmed() && is_active_voting_member(tx, &member)? {
            return Ok(Some(not_confirmed(&member, what)));
        }
    }
    Ok(None)
}

/// Refuses an ID token for a contract that was accepted after a restart or recovery which a member has not confirmed. On
/// an old ledger, the others could have reused the ID of a contract that the member's own services trust.
///
/// # Errors
/// Any error of [`obstacle`], or 500 if a record is invalid.
pub(crate) fn check_contract_identity(tx: &mut Tx, contract: &str) -> Result {
    if !continuity::has_level(tx) {
        return Ok(());
    }
    let accepted = tx.written(ACCEPTED_CONTRACTS, contract);
    let mut missed = absence::first_missed(tx).map_err(ApiError::internal)?;
    missed.retain(|_, first| accepted.is_some_and(|accepted| accepted.seqno > *first));
    let what = format!("Contract '{contract}' was accepted in its absence, so each ID token in that name");
    obstacle(tx, &what, |member| missed.contains_key(member))?.map_or(Ok(()), Err)
}

/// Refuses, while any member is absent, an ID token whose subject is not the contract's own. The subject could belong to
/// a contract that a restart or recovery has lost.
///
/// # Errors
/// Any error of [`obstacle`].
pub(crate) fn check_foreign_subject(tx: &mut Tx, subject: &str) -> Result {
    if !continuity::has_level(tx) {
        return Ok(());
    }
    obstacle(tx, &format!("The subject '{subject}'"), |_| true)?.map_or(Ok(()), Err)
}

fn not_confirmed(member: &str, what: &str) -> ApiError {
    let message = format!(
        "Member m[{member}] has not confirmed the last service restart. {what} is blocked until that member confirms \
         the restart."
    );
    ApiError::new(503, codes::SERVICE_RESUMING, message)
}

#[cfg(test)]
mod tests {
    use kv::{State, TxId, UNIT_KEY, WriteSet};
    use protocol::tables::{RECOVERIES, RESTARTS};

    use super::*;
    use crate::records::MEMBERS_INFO;

    #[test]
    fn d148_contract_from_after_the_first_missed_restart_gets_no_id_token() {
        let mut state = State::default();
        for (seqno, (table, key, value)) in (1..).zip([
            (protocol::tables::FORMAT, &UNIT_KEY[..], "7"),
            (MEMBERS_INFO, b"absent", r#"{"status":"Active"}"#),
            (ACCEPTED_CONTRACTS, b"before", "{}"),
            (RESTARTS, b"1", "{}"),
            (RECOVERIES, b"1", "{}"),
            (ACCEPTED_CONTRACTS, b"between", "{}"),
            (RESTARTS, b"2", "{}"),
        ]) {
            let mut writes = WriteSet::default();
            writes.put(table, key.to_vec(), value);
            state.apply(TxId::new(2, seqno), &writes);
        }
        let mut recovered = Tx::new(state.clone());
        recovered.put(UNCONFIRMED_RECOVERY, "absent", r#"{"recovery":1}"#);
        assert_eq!(["before", "between"].map(|id| check_contract_identity(&mut recovered, id).is_ok()), [true, false]);
        for (row, expected) in [
            (r#"{"counter":2}"#, [true, true]),
            (r#"{"counter":2,"since":1}"#, [true, false]),
            (r#"{"counter":2,"request":"AA==","since":1}"#, [true, true]),
        ] {
            let mut tx = Tx::new(state.clone());
            tx.put(RESUME_WITNESSES, "absent", row);
            assert_eq!(["before", "between"].map(|id| check_contract_identity(&mut tx, id).is_ok()), expected, "{row}");
        }
    }
}
