//! The review of a result that a clean room has submitted.

use client::{CleanRoomResult, ResultState, ReviewNotes, UserBallot};
use crypto::shell_word;
use tasks::{
    error::{Result, TaskError},
    jobs::list_members,
    results::{ResultVerdict, is_opened_by_approval},
};

use super::ReviewArgs;
use crate::{
    commands::result::{
        decrypt::{self, OpenArgs},
        readers,
    },
    context::{Context, Session},
    hints,
    output::one_line,
};

pub(super) struct PendingResult {
    pub(super) headline: String,
    open: OpenArgs,
    result: CleanRoomResult,
}

/// Returns whether the caller can select a result by name although it is no task: a pending result that is closed, or
/// for which it is not the reviewer's turn. The reviewer can still reject it.
pub(super) async fn can_be_selected(
    contract: &str,
    result: &CleanRoomResult,
    args: &ReviewArgs,
    session: &Session,
) -> Result<bool> {
    let is_done = result.closed.is_none() && !args.reject && ResultVerdict::Approve.is_signed(result, session.me());
    if result.state != ResultState::Pending || is_done || args.is_continuation {
        return Ok(false);
    }
    let (terms, _) = readers::terms_and_names(contract, session).await?;
    Ok(terms.reviewers.iter().any(|reviewer| Some(reviewer.as_str()) == session.me()))
}

impl PendingResult {
    pub(super) async fn load(contract: &str, id: &str, args: &ReviewArgs, session: &Session) -> Result<Self> {
        let result = session.result(contract, id).await?;
        let state = if result.closed.is_some() { "is closed, and needs no review" } else { "needs your review" };
        Ok(Self {
            headline: format!("The result {id} in {contract} {state}."),
            open: OpenArgs::new(contract, id, args.file.clone(), args.to.clone()),
            result,
        })
    }

    /// The commitment covers the digest of the content, and everything else that the clean room has announced.
    pub(super) fn digest(&self) -> &str {
        &self.result.commitment
    }

    pub(super) fn is_reviewed(&self, session: &Session) -> Result<bool> {
        Ok(session.has_reviewed(&self.open.contract, &self.result)?)
    }

    /// Returns whether the whole result has been shown. One that cannot be opened can still be rejected.
    pub(super) async fn show(&self, session: &Session, context: &Context) -> Result<bool> {
        let shown = Box::pin(decrypt::run_open(&self.open, self.result.clone(), true, session, context)).await;
        match shown {
            Err(why @ TaskError::Argument(_)) if self.open.to.is_none() => context.remark(&why.to_string()),
            Err(why) if why.status() == Some(403) => {
                context.remark(&format!("the result cannot be opened: {}", hints::message(&why)))
            }
            shown => {
                shown?;
                if self.is_reviewed(session)? {
                    readers::explain_approval(&self.open.contract, &self.result, session, context).await?;
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    pub(super) async fn reason_note(&self, session: &Session) -> Result<String> {
        readers::reason_note(&self.open.contract, &self.result, session).await
    }

    /// Signs the decision, and returns what follows.
    pub(super) async fn sign(
        &self,
        ballot: UserBallot,
        notes: ReviewNotes<'_>,
        session: &Session,
        context: &Context,
    ) -> Result<String> {
        let contract = &self.open.contract;
        let verdict = match ballot {
            UserBallot::Accepted => ResultVerdict::Approve,
            _ => ResultVerdict::Reject,
        };
        let after = verdict.sign(session, contract, &self.result, notes).await?;
        Ok(match after.state {
            ResultState::Pending => {
                let (terms, names) = readers::terms_and_names(contract, session).await?;
                let mut others = terms.reviewers;
                others.retain(|reviewer| !after.approvals.contains(reviewer));
                let others = list_members(&others, &names);
                format!(
                    "It has {} of {} approvals, and waits for {}",
                    after.approvals.len(),
                    after.needs,
                    one_line(&others)
                )
            }
            ResultState::Approved => {
                let open = format!("result open {} {}", shell_word(contract), shell_word(&after.id));
                let next = match is_opened_by_approval(&after, session.me()) {
                    true => "It is released. To save it",
                    false => "Recipients can open it",
                };
                format!("{next}: {}", context.command(&open))
            }
            _ => "Its key has been deleted".to_owned(),
        })
    }
}
