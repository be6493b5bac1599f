//! Shows a proposer the same plain-language description of its actions that the voters will see.

use client::Action;
use tasks::voting::{
    check::{ProposalFinding, check_actions},
    description::ProposalDescription,
};

use crate::{context::PageContext, error_page::Result, findings::finding_sentence};

/// Describes and checks the actions that the viewer is about to propose. Also returns the first error that prevents
/// proposing them, if any.
pub(super) async fn describe_and_check(
    visit: &PageContext,
    actions: &[Action],
) -> Result<(ProposalDescription, Option<String>)> {
    let me = visit.session.member_id();
    let mut words = ProposalDescription::fetch(actions, visit.service(), me, &visit.members, &visit.names).await?;
    let mut findings = check_actions(actions, visit.service()).await?;
    let replayable = tasks::policies::nonce::warnings(actions, visit.service()).await?;
    findings.extend(replayable.into_iter().map(ProposalFinding::warning));
    let (errors, others): (Vec<_>, Vec<_>) = findings.into_iter().partition(ProposalFinding::is_error);
    words.warnings.extend(others.iter().filter(|finding| !finding.is_implied).map(finding_sentence));
    Ok((words, errors.first().map(finding_sentence)))
}
