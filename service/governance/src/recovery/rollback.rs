//! Tracks members that have accepted a rollback (D57).
//!
//! Such a member knows that its latest requests, such as a withdrawal of consent, may have been lost. It must be able
//! to help open the service or confirm a restart without its data being released. Its votes, recovery share and
//! ordinary acknowledgements therefore do not count as confirmation until it signs [`AckStatement::ConsentsConfirmed`].

use handler::ApiError;
use kv::Tx;
use ledger::tables;
use protocol::{
    AckStatement,
    api::ServiceStatus,
    codes,
    tables::{ACCEPTED_ROLLBACKS, UNCONFIRMED_RECOVERY},
};
use serde_json::json;

use crate::{members, service, stored::Table};

/// Records the rollback statement in a member's acknowledgement.
///
/// # Errors
/// Returns 403 `AuthorizationFailed` if a non-voting member accepts a rollback. Returns 400 `InvalidInput` if a member
/// confirms its consents before the service is open, because the member cannot read its secrets and consents until
/// then.
pub(crate) fn record_statement(tx: &mut Tx, member_id: &str, statement: AckStatement) -> Result<(), ApiError> {
    let is_recorded = statement != AckStatement::State && tx.has(ACCEPTED_ROLLBACKS, member_id);
    match statement {
        AckStatement::State => {}
        AckStatement::RollbackAccepted => {
            if !members::info(tx, member_id)?.is_some_and(|info| info.is_voting_member()) {
                let message =
                    format!("Member m[{member_id}] cannot accept a rollback because it is not a voting member.");
                return Err(ApiError::forbidden(codes::AUTHORIZATION_FAILED, message));
            }
            if !is_recorded {
                tx.put(ACCEPTED_ROLLBACKS, member_id.to_owned(), "{}");
            }
        }
        AckStatement::ConsentsConfirmed => {
            if service::status(tx)? != ServiceStatus::Open {
                let message =
                    "Consent cannot be confirmed until the service is open. Try again after the recovery is complete.";
                return Err(ApiError::bad_request(codes::INVALID_INPUT, message));
            }
            if is_recorded {
                tx.remove(ACCEPTED_ROLLBACKS, member_id.to_owned());
            }
        }
    }
    Ok(())
}

/// Puts the members that have accepted a rollback back into the table of members that have yet to confirm the disaster
/// recovery. This runs when the vote to open a recovered service passes, because the constitution has just counted
/// their votes as confirmations of the recovery.
pub(super) fn keep_unconfirmed(tx: &mut Tx, recovery: u64) {
    for (member_id, _) in tx.entries(ACCEPTED_ROLLBACKS) {
        if tx.has(tables::MEMBERS_INFO, &member_id) {
            Table::sorted(UNCONFIRMED_RECOVERY).put(tx, &member_id, &json!({ "recovery": recovery }));
        }
    }
}

/// Returns whether a member's activity must not count as confirming the disaster recovery, because the member has
/// accepted a rollback. Until the vote to open the recovered service passes, the member's ballot must count, so this
/// returns `false`. Once the vote passes, [`keep_unconfirmed`] marks the member as unconfirmed again.
pub(super) fn stays_unconfirmed(tx: &mut Tx, member_id: &str) -> bool {
    tx.has(ACCEPTED_ROLLBACKS, member_id)
        && !service::status(tx).is_ok_and(|status| status == ServiceStatus::Recovering)
}
