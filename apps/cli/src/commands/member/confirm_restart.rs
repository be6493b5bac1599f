//! Confirms a restart of the service.

use client::resume::Checked;
use hosting::recovery::rollback_notice;
use serde_json::json;
use tasks::error::{Result, bail};

use crate::{
    context::{Context, Session},
    output::confirmation,
    support::restart,
};

pub(crate) async fn run_command(is_only_profile: bool, context: &Context) -> Result {
    let confirming = async |session: &Session| {
        run(session, context).await?;
        if is_only_profile {
            session.register_profile(context.profiles()?, &session.profile, true).await?;
        }
        Ok(())
    };
    context.without_automatic_confirmation()?.online(confirming).await
}

pub(crate) async fn run(session: &Session, context: &Context) -> Result {
    let me = session.require_me()?;
    let checked = session.check_resume(context.pin).await?;
    if let Some(checked) = &checked {
        context.note(describe(checked));
        ask_about_doubts(session, checked).await?;
        session.witness_resume(checked).await?;
        rollback_notice::remind(session, context.reporter()).await;
    }
    let (status, people) = tokio::join!(session.resume_status(), session.people());
    let status = status?;
    let people = people?;
    let value = json!({
        "counter": status.as_ref().map(|status| status.counter),
        "transactionId": status.as_ref().map(|status| &status.statement.transaction_id),
        "previousTransactionId": status.as_ref().map(|status| &status.statement.previous_transaction_id),
        "lastSeenTransactionId": checked.as_ref().and_then(|checked| checked.last_seen).map(|last| last.to_string()),
        "hasSigned": checked.is_some(),
        "awaited": status.as_ref().map_or(&[][..], |status| &status.awaited),
        "signed": status.as_ref().map_or(&[][..], |status| &status.signed),
    });
    let is_known = status.as_ref().is_some_and(|status| status.signed.iter().any(|id| id == me));
    let mine = match (&checked, is_known) {
        (Some(_), _) => "confirmed",
        (None, true) => "you have already confirmed the last restart",
        (None, false) => "there is no restart for you to confirm",
    };
    let others = status.as_ref().and_then(|status| restart::describe_pending_confirmations(status, &people));
    let others = match others {
        Some(awaited) => format!("the service is still {awaited}"),
        None if status.is_some() => {
            "no more confirmations are needed, and the service is serving clean rooms".to_owned()
        }
        None => return context.show(&value, || mine.to_owned()),
    };
    context.show(&value, || format!("{mine}\n{others}"))
}

/// Lets a member at a terminal repeat or correct a withdrawal before key releases resume.
async fn ask_about_doubts(session: &Session, checked: &Checked) -> Result {
    for doubt in tasks::members::restart::doubts(session, checked).await? {
        if confirmation::ask(&format!("{doubt}. Confirm anyway?"))? == Some(false) {
            bail!("nothing was confirmed");
        }
    }
    Ok(())
}

/// Describes the restart that the member is about to confirm.
fn describe(checked: &Checked) -> String {
    let last = &checked.status.statement.previous_transaction_id;
    match checked.last_seen {
        Some(seen) => {
            format!(
                "the service restarted after transaction {last}. Its ledger contains {seen}, the last transaction \
                 that you saw"
            )
        }
        None => format!(
            "the service restarted after transaction {last}. Its ledger was not checked against the last transaction \
             that you saw"
        ),
    }
}
