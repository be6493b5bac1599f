//! The review of a proposal, such as a new member, a contract or a policy.

use tasks::{error::Result, voting::decisions::Subject};

use super::Item;
use crate::{
    commands::proposal::show,
    context::{Context, Session},
    output::short,
    support::{review, voting::LoadedProposal},
};

/// Returns the open proposal with this ID, unless the caller has voted on it. The inbox lists only the votes that the
/// built-in rules need, but a custom constitution can count others.
pub(super) async fn without_ballot(id: &str, session: &Session) -> Result<Vec<Item>> {
    let Some(me) = session.me() else { return Ok(Vec::new()) };
    let mut items = Vec::new();
    for proposal in session.open_proposals().await? {
        let subject = Subject::Proposal(proposal.id.clone());
        if subject.is_named(id, None) && session.ballot(&proposal.id, me).await?.is_none() {
            items.push((None, subject));
        }
    }
    Ok(items)
}

/// Prints the proposal, and returns whether it can be approved.
pub(super) async fn show(proposal: &LoadedProposal, session: &Session, context: &Context) -> Result<bool> {
    let decision = &proposal.decision;
    if context.verbose || !decision.is_complete {
        show::describe(proposal, false, session, context).await?;
    } else {
        context.show(&(), || proposal.text(|section| !section.is_detail, session, context))?;
        proposal.warn(context);
        review::record_proposal(&decision.details.actions, session, context)?;
    }
    let Some(why) = decision.obstacle() else { return Ok(true) };
    let command = context.command(&format!("review {} --copy FILE", short(&decision.details.proposal.id)));
    let advice = if decision.needs_copy { format!(". To compare it, run: {command}") } else { String::new() };
    context.note(format!("error: you cannot approve this proposal, because {}{advice}", crate::output::one_line(&why)));
    Ok(false)
}
