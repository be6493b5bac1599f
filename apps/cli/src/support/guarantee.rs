//! Prints whether the guarantee holds for the caller's data.

use client::{
    AccessWithdrawal, ClientError,
    custody::{Condition, Guarantee},
};
use tasks::data::data_sets::other_contracts_note;

use crate::{
    context::{Context, Session},
    hints,
    output::one_line,
};

/// What can undo a withdrawal that no countersigning profile has.
const HIDDEN_COPY: &str =
    "note: a host that controls most nodes can keep a hidden copy of the service, which ignores this withdrawal";

/// Returns `None` if the caller has no data in the contract. A failure does not change the command's exit code.
pub(crate) async fn read(contract: &str, session: &Session, context: &Context) -> Option<Guarantee> {
    match Box::pin(session.guarantee(contract)).await {
        Ok(guarantee) => guarantee,
        // The caller is not a member, or the service is not open.
        Err(ClientError::Refused { .. }) => None,
        Err(why) => {
            context.note(format!("warning: could not check the guarantee: {}", one_line(&why.to_string())));
            None
        }
    }
}

pub(crate) fn line(guarantee: &Guarantee, context: &Context) -> String {
    context.complete(&one_line(&hints::finding(guarantee, guarantee.hints())))
}

/// Prints the line after a deposit, unless the owner has just been told that the service has no TEE.
pub(crate) async fn note_deposit(contract: &str, session: &Session, context: &Context) {
    if let Some(guarantee) = read(contract, session, context).await.filter(|found| !found.lacks(Condition::Tee)) {
        context.note(format!("note: {}", line(&guarantee, context)));
    }
}

/// Says whether withdrawals that have just succeeded also hold in copies of the service, and which contracts
/// they do not reach.
pub(crate) async fn note_withdrawals(
    contract: &str,
    withdrawals: &[AccessWithdrawal],
    session: &Session,
    context: &Context,
) {
    let is_countersigned = withdrawals.iter().all(|withdrawal| session.holds_everywhere(withdrawal));
    let (guarantee, others) = tokio::join!(read(contract, session, context), other_contracts_note(session, contract));
    // Without a TEE, the host needs no copy to read the data.
    if !is_countersigned && guarantee.as_ref().is_none_or(|found| !found.lacks(Condition::Tee)) {
        context.note(HIDDEN_COPY);
    }
    if let Some(others) = others {
        context.note(format!("note: {}", one_line(&others)));
    }
    match guarantee {
        Some(found) if !found.holds() && (is_countersigned || !found.lacks(Condition::Tee)) => {
            context.note(format!("note: {}", line(&found, context)));
        }
        Some(_) if is_countersigned => context.note("note: this withdrawal holds in every copy of the service"),
        _ => {}
    }
}
