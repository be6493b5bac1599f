//! The words with which a proposer has seen its proposal, for those who vote on it.

use askama::{Template, filters::Safe};

use super::description::{SignedValue, Words};
use crate::{context::PageContext, document_view::TimeLimit, error_page::Result, proposals::details::ProposalDetails};

#[derive(Template)]
#[template(path = "propose/meaning.html")]
struct Meaning<'a> {
    words: &'a Words,
    limit: TimeLimit,
}

/// What a proposal means, in words.
pub(crate) struct Meant {
    pub(crate) title: &'static str,
    pub(crate) html: Safe<String>,
    /// Whether the page explains each action, so that the records need no look.
    pub(crate) is_complete: bool,
}

/// Returns what a proposal means; `None` for one whose texts or policies speak for themselves. Of a decided one, it is what was
/// signed.
pub(crate) async fn meaning(details: &ProposalDetails, visit: &PageContext) -> Result<Option<Meant>> {
    let is_open = details.proposal.is_open();
    let mut words = Words::of(visit, &details.actions).await?;
    if !is_open {
        words = words.of_past();
    }
    // Names that stay out of the ledger are digests here. Their part of the page has the values.
    let is_digest = |text: &str| details.personal.iter().any(|value| value.digest == text);
    words
        .facts
        .retain(|(_, shown)| !matches!(shown, SignedValue::Text(text) if is_digest(text)));
    if words.is_silent() {
        return Ok(None);
    }
    let limit = TimeLimit::new();
    let html = Meaning { words: &words, limit }.render()?;
    let title = if is_open { "What this means" } else { "What was signed" };
    let is_shown = |name: &String| workflows::consequences(name).is_some_and(|known| known.is_shown_whole);
    Ok(Some(Meant {
        title,
        html: Safe(html),
        is_complete: words.untold.iter().all(is_shown),
    }))
}
