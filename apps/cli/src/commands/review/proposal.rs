//! The review of a proposal, such as a new member, a contract or a policy.

use toolkit::error::Result;

use crate::{
    commands::proposal::show,
    context::{Context, Session},
    support::{gate, review, voting::LoadedProposal},
};

/// Prints the proposal, and returns whether it can be approved.
pub(super) async fn show(proposal: &LoadedProposal, session: &Session, context: &Context) -> Result<bool> {
    let decision = &proposal.decision;
    if context.verbose || !decision.is_complete {
        show::describe(proposal, false, session, context).await?;
    } else {
        context.show(&(), || proposal.text(|section| !section.is_detail, session, context))?;
        proposal.warn(context);
        gate::record_shown(&decision.findings, context)?;
        review::record_proposal(&decision.details.actions, session, context)?;
    }
    let Some(why) = decision.obstacle() else { return Ok(true) };
    let advice = if decision.needs_copy { ". Pass it with --copy FILE" } else { "" };
    context
        .note(format!("error: you cannot approve this proposal, because {}{advice}", toolkit::output::one_line(&why)));
    Ok(false)
}
