//! Shows voters the same plain-language description of a proposal that its proposer saw.

use askama::{Template, filters::Safe};
use client::Action;
use workflows::{
    check::{ProposalFinding, check_actions},
    description::{ProposalDescription, SignedValue},
};

use crate::{
    context::PageContext, document_view::TimeLimit, error_page::Result, findings::finding_sentence,
    proposals::details::ProposalDetails,
};

#[derive(Template)]
#[template(path = "propose/meaning.html")]
struct DescriptionView<'a> {
    words: &'a ProposalDescription,
    limit: TimeLimit,
}

pub(crate) struct RenderedDescription {
    pub(crate) title: &'static str,
    pub(crate) html: Safe<String>,
    /// Whether the description covers every action, so that the reader need not inspect the changed records.
    pub(crate) is_complete: bool,
}

/// Describes a proposal in plain language. Returns `None` if its text or policies need no further explanation. For a
/// decided proposal, only the signed values are described.
pub(crate) async fn render_description(
    details: &ProposalDetails,
    visit: &PageContext,
) -> Result<Option<RenderedDescription>> {
    let is_open = details.proposal.is_open();
    let mut words = describe(visit, &details.actions).await?;
    if !is_open {
        words = words.into_signed_values();
    }
    // Personal values that are kept out of the ledger appear here only as digests. Omit them, because another section
    // shows the values.
    let is_digest = |text: &str| details.personal.iter().any(|value| value.digest == text);
    words.facts.retain(|(_, shown)| !matches!(shown, SignedValue::Text(text) if is_digest(text)));
    if words.is_empty() {
        return Ok(None);
    }
    let limit = TimeLimit::new();
    let html = DescriptionView { words: &words, limit }.render()?;
    let title = if is_open { "What this means" } else { "What was signed" };
    let is_shown = |name: &String| workflows::consequences(name).is_some_and(|known| known.is_shown_whole);
    Ok(Some(RenderedDescription { title, html: Safe(html), is_complete: words.untold.iter().all(is_shown) }))
}

/// Describes and checks the actions that the viewer is about to propose. Also returns the first error that prevents
/// proposing them, if any.
pub(super) async fn describe_and_check(
    visit: &PageContext,
    actions: &[Action],
) -> Result<(ProposalDescription, Option<String>)> {
    let mut words = describe(visit, actions).await?;
    let mut findings = check_actions(actions, visit.service()).await?;
    let replayable = operations::nonce::warnings(actions, visit.service()).await?;
    findings.extend(replayable.into_iter().map(ProposalFinding::warning));
    let (errors, others): (Vec<_>, Vec<_>) = findings.into_iter().partition(ProposalFinding::is_error);
    words.warnings.extend(others.iter().map(finding_sentence));
    Ok((words, errors.first().map(finding_sentence)))
}

async fn describe(visit: &PageContext, actions: &[Action]) -> client::Result<ProposalDescription> {
    let me = visit.session.member_id();
    ProposalDescription::fetch(actions, visit.service(), me, &visit.members, &visit.names).await
}
