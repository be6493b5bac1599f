//! Shows a proposer the same plain-language description of its actions that the voters will see.

use client::Action;
use tasks::voting::{check::ProposalFinding, description::ProposalDescription, proposing::ProposalPlan};

use crate::{context::PageContext, error_page::Result, findings::finding_sentence};

/// Describes and checks the actions that the viewer is about to propose.
pub(super) async fn describe_and_check<'a>(
    visit: &PageContext,
    actions: &'a [Action],
) -> Result<(ProposalDescription, ProposalPlan<'a>)> {
    let me = visit.session.member_id();
    let mut words = ProposalDescription::fetch(actions, visit.service(), me, &visit.members, &visit.names).await?;
    let plan = ProposalPlan::read(actions, visit.service()).await?;
    let replayable = tasks::policies::nonce::warnings(actions, visit.service()).await?;
    let findings = plan.findings.iter().cloned().chain(replayable.into_iter().map(ProposalFinding::warning));
    let shown = findings.filter(|finding| !finding.is_error());
    words.warnings.extend(shown.map(|finding| finding_sentence(&finding)));
    Ok((words, plan))
}
