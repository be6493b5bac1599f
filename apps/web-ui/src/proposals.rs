//! The proposal list, and the page for each proposal with its effect and votes.

pub(crate) mod carry_over;
pub(crate) mod change;
pub(crate) mod create;
pub(crate) mod show;
pub(crate) mod vote_form;

use std::collections::HashMap;

use askama::{Template, filters::Safe};
use axum::{
    extract::{Path, Query},
    response::{IntoResponse, Response},
};
use client::{Action, ChangeKind, Names, Proposal, ProposalState, Service, custody::Acceptance};
use futures_util::future::join_all;
use serde::Deserialize;
use tasks::voting::decisions::{
    OwnCopy, OwnFiles, ProposalBallot, ProposalDecision, ProposalDetails, Viewer, VoteOutcome, Voter,
};

use crate::{
    FormPermission,
    context::{PageContext, PartContext},
    error_page::Result,
    page::{PageLayout, Section, page as respond},
    polling::{self, PollQuery},
    read_marks::shown,
    routes::Routes,
    signatures::{self, Signature},
    text::{self, list, name, phrase},
};
use change::proposal_url;

pub(crate) fn routes() -> Routes {
    Routes::new()
        .page("/ui/proposals", page)
        .page("/ui/proposals/{id}", show::page)
        .page("/ui/proposals/{id}/signed", show::show_signed_actions)
        .page("/ui/proposals/{id}/votes", poll_votes)
        .page("/ui/proposals/{id}/vote", show::redirect_to_proposal)
        .form("/ui/proposals/{id}/vote", FormPermission::Votes, show::vote)
        .page("/ui/proposals/{id}/copy", show::redirect_to_proposal)
        .upload("/ui/proposals/{id}/copy", FormPermission::Prepare, crate::drafts::MAX_UPLOAD_BYTES, show::supply_copy)
        .page("/ui/proposals/{id}/withdraw", show::redirect_to_proposal)
        .form("/ui/proposals/{id}/withdraw", FormPermission::Proposals, show::withdraw)
}

// The proposal list, newest first.

const PER_PAGE: usize = 20;

#[derive(Debug, Deserialize)]
struct PageQuery {
    #[serde(default)]
    page: usize,
}

struct ProposalRow {
    address: String,
    /// What the proposal asks for, as HTML. `by` and `state` are also HTML.
    request: String,
    by: String,
    state: String,
}

#[derive(Template)]
#[template(path = "proposals.html")]
struct ProposalsPage {
    frame: PageLayout,
    rows: Vec<ProposalRow>,
    first: usize,
    count: usize,
    open: usize,
    newer: Option<usize>,
    older: Option<usize>,
}

async fn page(visit: PageContext, Query(wanted): Query<PageQuery>) -> Result {
    let service = visit.service();
    let mut proposals = latest_first(service).await?;
    proposals.sort_by_key(|proposal| !proposal.is_open());
    let count = proposals.len();
    let open = proposals.iter().filter(|proposal| proposal.is_open()).count();
    let number = wanted.page.min(count.saturating_sub(1) / PER_PAGE);
    let first = number * PER_PAGE;
    let shown: Vec<Proposal> = proposals.into_iter().skip(first).take(PER_PAGE).collect();
    let rows: Vec<ProposalRow> =
        load_details(shown, visit.viewer()).await?.iter().map(|details| row(details, &visit)).collect();
    Ok(respond(&ProposalsPage {
        frame: visit.frame(Section::Inbox),
        first: first + 1,
        newer: number.checked_sub(1),
        older: Some(number + 1).filter(|_| first + rows.len() < count),
        rows,
        count,
        open,
    }))
}

fn row(details: &ProposalDetails, visit: &PageContext) -> ProposalRow {
    ProposalRow {
        address: proposal_url(&details.proposal.id),
        request: phrase(&tasks::request(&details.actions, &visit.names).capitalized()).0,
        by: name(visit.names.of(&details.proposal.proposer_id)),
        state: summary(details, &visit.names),
    }
}

/// Returns a proposal's actions as plain text, for readers who want to check the signed request verbatim.
pub(crate) fn raw_actions_response(actions: &[Action]) -> Response {
    let text: Vec<String> = actions
        .iter()
        .map(|action| {
            let arguments = action.args.as_ref().map(text_diff::lines).unwrap_or_default();
            format!("{} {arguments}\n", action.name)
        })
        .collect();
    text_diff::visible(&text.join("\n")).into_owned().into_response()
}

/// Loads the details of listed proposals, and fetches each contract's parties only once.
pub(crate) async fn load_details(proposals: Vec<Proposal>, viewer: Viewer<'_>) -> client::Result<Vec<ProposalDetails>> {
    let viewer = Viewer { service: &viewer.service.sharing_reads(), ..viewer };
    let loading: Vec<_> =
        proposals.into_iter().map(|proposal| ProposalDetails::from_listed(proposal, viewer)).collect();
    join_all(loading).await.into_iter().collect()
}

/// Loads a proposal's description, and compares its file with the copy that the viewer has last supplied for it.
pub(crate) async fn load_decision(id: &str, visit: &PageContext) -> client::Result<ProposalDecision> {
    let copy = shown::last(visit, &copy_note(id)).map(|sha256| OwnCopy { sha256, text: None });
    Box::pin(ProposalDecision::load(id, OwnFiles { images: &[], copy: copy.as_ref() }, visit.viewer())).await
}

fn copy_note(proposal: &str) -> String {
    format!("copy/{proposal}")
}

/// Signs a ballot with the risks that the page has shown and the viewer has accepted.
pub(crate) async fn sign(
    context: &PartContext,
    ballot: &ProposalBallot,
    acceptance: Acceptance,
) -> std::result::Result<VoteOutcome, agent::Failure> {
    context.session.signed(|service| async move { ballot.sign(&service.accepting(acceptance)).await }).await
}

/// Returns HTML that explains what a proposal still needs or how it ended, and why members have rejected it.
pub(crate) fn lead(details: &ProposalDetails, viewer: Viewer<'_>) -> String {
    let outlook = details.outlook(viewer);
    let outlook = outlook.map_or_else(|| summary(details, viewer.names) + ".", |outlook| phrase(&outlook).0);
    let against = details.voters().into_iter().filter(|voter| voter.vote == Some(false));
    let reasons = against.filter_map(|voter| {
        Some(format!(" {} gave this reason: “{}”", name(viewer.names.of(&voter.id)), name(&voter.reason?)))
    });
    std::iter::once(outlook).chain(reasons).collect()
}

/// Returns all proposals, most recently changed first.
pub(crate) async fn latest_first(service: &Service) -> client::Result<Vec<Proposal>> {
    let (proposals, changes) = tokio::join!(service.proposals(), service.changes(ChangeKind::Decisions));
    let mut proposals = proposals?;
    let changes = changes?;
    let ranks: HashMap<&str, usize> =
        changes.iter().enumerate().map(|(rank, change)| (change.id.as_str(), rank)).collect();
    proposals.sort_by_key(|proposal| ranks.get(proposal.id.as_str()).copied().unwrap_or(usize::MAX));
    Ok(proposals)
}

// The live-updating votes on a proposal.

#[derive(Template)]
#[template(path = "votes.html")]
struct VotesFragment {
    summary: Safe<String>,
    signatures: Safe<String>,
}

/// Serves the votes fragment to a page that is polling for updates.
async fn poll_votes(context: PartContext, Path(id): Path<String>, Query(known): Query<PollQuery>) -> Result {
    let reader = context.fetch_viewer().await?;
    let details = ProposalDetails::load(&id, reader).await?;
    // The sentence that explains the proposal's status lies outside the votes fragment, so update it with an htmx
    // out-of-band swap.
    let lead = lead(&details, reader);
    let beside = format!("<p id=\"outlook\" hx-swap-oob=\"innerHTML\">{lead}</p>");
    let part = polling::LiveFragment::new(&votes_url(&id), &votes(&details, &context))?;
    Ok(part.with_out_of_band(beside).respond(&known))
}

/// Renders a proposal's votes as a live fragment.
pub(crate) fn render_votes(details: &ProposalDetails, context: &PartContext) -> Result<Safe<String>> {
    polling::part(&votes_url(&details.proposal.id), &votes(details, context))
}

fn votes_url(id: &str) -> String {
    format!("{}/votes", proposal_url(id))
}

fn votes(details: &ProposalDetails, context: &PartContext) -> VotesFragment {
    let signature = |voter: Voter| Signature {
        name: context.names.of(&voter.id).to_owned(),
        is_me: context.is_me(&voter.id),
        vote: voter.vote,
        time: voter.time,
        // The page leads with the reasons for a rejection.
        reason: voter.reason.filter(|_| voter.vote != Some(false)),
        is_needed: voter.is_needed,
    };
    let mut signatures: Vec<Signature> = details.voters().into_iter().map(signature).collect();
    // Show cast votes in the order they were cast, then missing votes by name, with the viewer's last.
    signatures.sort_by_cached_key(|entry| {
        let is_missing = entry.vote.is_none();
        (is_missing, is_missing && entry.is_me, if is_missing { entry.name.clone() } else { String::new() })
    });
    VotesFragment { summary: Safe(summary(details, &context.names)), signatures: signatures::html(&signatures) }
}

/// Lists members as HTML, with the viewer last as "you". Returns `None` if there are none.
pub(crate) fn list_with_viewer(ids: &[String], context: &PartContext) -> Option<String> {
    (!ids.is_empty()).then(|| list(&member_names(ids, &context.names, context.session.member_id())))
}

/// Returns the members' names as sorted HTML, with the viewer last as "you".
fn member_names(ids: &[String], names: &Names, me: Option<&str>) -> Vec<String> {
    let is_me = |id: &&String| me == Some(id.as_str());
    let mut people: Vec<String> = ids.iter().filter(|id| !is_me(id)).map(|id| name(names.of(id))).collect();
    people.sort_unstable();
    people.extend(ids.iter().find(is_me).map(|_| "you".to_owned()));
    people
}

/// Summarises a proposal's current status as HTML.
pub(crate) fn summary(details: &ProposalDetails, names: &Names) -> String {
    let proposal = &details.proposal;
    let voters = details.voters();
    let by = |vote: bool| {
        let names = voters.iter().filter(|voter| voter.vote == Some(vote)).map(|voter| name(names.of(&voter.id)));
        list(&names.collect::<Vec<_>>())
    };
    let on = text::moment_suffix(details.decided_at()).0;
    match proposal.state {
        ProposalState::Open => {
            let needed = voters.iter().filter(|voter| voter.is_needed);
            let signed = needed.clone().filter(|voter| voter.vote == Some(true)).count();
            match (signed, needed.count()) {
                _ if !details.has_known_deciders() => {
                    let have = if signed == 1 { "member has" } else { "members have" };
                    format!(
                        "{signed} {have} signed. This service's custom rules determine whose signatures are required."
                    )
                }
                (0, _) => "No one has signed yet.".to_owned(),
                (signed, all) => format!("Signed by {signed} of {all}."),
            }
        }
        ProposalState::Accepted => format!("<b>Accepted</b>{on}"),
        ProposalState::Rejected if by(false).is_empty() => format!("<b class=\"no\">Rejected</b>{on}"),
        ProposalState::Rejected => format!("<b class=\"no\">Rejected</b> by {}{on}", by(false)),
        ProposalState::Withdrawn => format!("<b>Withdrawn</b> by {}{on}", name(names.of(&proposal.proposer_id))),
        ProposalState::Failed => format!("<b class=\"no\">Failed</b> without making any changes{on}"),
        ProposalState::Dropped => format!("<b>Dropped</b> as a result of another decision{on}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) fn open_proposal() -> ProposalDetails {
        let proposal = serde_json::json!({"proposalId": "p", "proposalState": "Open", "proposerId": "a"});
        let proposal = serde_json::from_value(proposal).unwrap();
        ProposalDetails {
            proposal,
            actions: Vec::new(),
            effect: None,
            deciders: None,
            log: Vec::new(),
            personal: Vec::new(),
            hides_personal_data: false,
            can_remove_after_wait: true,
        }
    }

    #[test]
    fn viewer_is_listed_last() {
        let ids = ["c", "a", "b"].map(str::to_owned);
        assert_eq!(member_names(&ids, &Names::default(), Some("a")), ["<bdi>b</bdi>", "<bdi>c</bdi>", "you"]);
        assert_eq!(member_names(&ids, &Names::default(), None).len(), 3);
    }
}
