//! Offers the confirmations after a restart or recovery. They are not items, so a script that approves every item gives none.

use client::{ClientError, InboxKind};
use tasks::error::{Result, TaskError};

use super::Review;
use crate::{
    commands::member::{confirm_restart, recover, rollback},
    context::Context,
    output::confirmation::ask,
};

/// Each confirmation with its own command, in the order in which one leads to the next.
const CONFIRMATIONS: [(InboxKind, &str, &str); 3] = [
    (InboxKind::Resume, "the restart", "member confirm-restart"),
    (InboxKind::Rollback, "your consents after the rollback", "member review"),
    (InboxKind::Recovery, "the recovery", "member recover"),
];

/// Returns whether any confirmation was waiting.
pub(super) async fn offer(review: &Review<'_>) -> Result<bool> {
    let session = review.session;
    let context = &review.display;
    let mut inbox = session.recent_inbox().await?;
    let mut was_waiting = false;
    for (kind, what, command) in CONFIRMATIONS {
        if !inbox.items.iter().any(|item| item.kind == kind) {
            continue;
        }
        was_waiting = true;
        if !review.is_interactive {
            context.note(format!("to confirm {what}: {}", context.command(command)));
            continue;
        }
        if kind == InboxKind::Rollback {
            rollback::review(session, context).await?;
        }
        if ask(&format!("check and confirm {what}?"))? == Some(true) {
            match kind {
                InboxKind::Resume => Box::pin(confirm_restart::run(session, context)).await?,
                InboxKind::Rollback => Box::pin(rollback::confirm(session, context)).await?,
                _ => Box::pin(recover::run(&recover::MemberRecoverArgs::default(), context)).await?,
            }
            inbox = session.recent_inbox().await?;
        }
    }
    Ok(was_waiting)
}

/// Offers the member's part in a recovery, if that is why the review failed.
pub(super) async fn offer_share(outcome: Result, context: &Context) -> Result {
    if matches!(outcome, Err(TaskError::Client(ClientError::Recovering { .. })))
        && context.is_interactive()
        && ask("the service is being recovered. Check its ledger, vote to open it and submit your share?")?
            == Some(true)
    {
        return Box::pin(recover::run(&recover::MemberRecoverArgs::default(), context)).await;
    }
    outcome
}
