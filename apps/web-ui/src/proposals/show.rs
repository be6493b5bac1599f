//! The page for a single proposal, and the handlers for voting and withdrawing.

use std::collections::BTreeMap;

use askama::{Template, filters::Safe};
use axum::{extract::Path, response::Response};
use client::{Ballot, ProposalState};
use http::StatusCode;
use protocol::JsonFields as _;
use serde_json::json;
use tasks::voting::decisions::{CarryOffer, ProposalDecision, ProposalDetails};

use super::{
    carry_over,
    change::{self, ChangeSection, proposal_url},
    lead, load_decision,
    vote_form::{Vote, VoteDraft, VoteForm, VoteSubmission, validation_error},
};
use crate::{
    context::PageContext,
    document_view,
    error_page::{Refusal, Result},
    form::{self, EmptyForm, Form, MultipartForm},
    page::{PageLayout, Section, redirect_to},
    proposals,
    read_marks::shown,
    rich_text::RichText,
    risks::VoteRisks,
    user::{ApprovalPage, FormAction, approval_page_with},
};

/// Maximum size of a signed request shown inline. Larger requests get a separate page.
const MAX_SIGNED_BYTES: usize = 12_000;

const WITHDRAWAL_CONSEQUENCE: &str = "This ends the vote for everyone.";

#[derive(Template)]
#[template(path = "proposal.html")]
struct ProposalsShowPage<'a> {
    frame: PageLayout,
    details: &'a ProposalDetails,
    address: String,
    title: String,
    headline: RichText,
    lead: Safe<String>,
    parts: Vec<ChangeSection>,
    votes: Safe<String>,
    /// The signed actions verbatim, if they are short enough to show inline.
    signed: Option<Safe<String>>,
    answer: Option<VoteForm>,
    offer: Option<CarryOffer>,
    risks: VoteRisks,
    needs_copy: bool,
    can_withdraw: bool,
    /// The contract that the proposal concerns, linked once the viewer has nothing left to sign.
    contract: Option<&'a str>,
    error: Option<&'a str>,
}

impl ApprovalPage for ProposalsShowPage<'_> {
    fn plain_headline(&self) -> String {
        self.headline.plain().to_owned()
    }

    fn actions(&self) -> Vec<FormAction> {
        let mut actions = Vec::new();
        if let Some(answer) = &self.answer {
            let vote = |verb: &str, value, consequence: &str| {
                FormAction::from_label(format!("{}/vote", self.address), &format!("{verb} {}", answer.subject))
                    .with_button("vote", value)
                    .with_digest(&answer.seen)
                    .with_consequence(consequence)
            };
            if let Ok(consequence) = &answer.approve {
                actions.push(vote("approve", "yes", consequence));
            }
            actions.push(vote("reject", "no", answer.reject));
        }
        if self.can_withdraw {
            let withdraw = FormAction::new(format!("{}/withdraw", self.address), "withdraw the proposal");
            actions.push(withdraw.with_consequence(WITHDRAWAL_CONSEQUENCE));
        }
        actions
    }
}

pub(super) async fn page(visit: PageContext, Path(id): Path<String>) -> Result {
    render(&visit, &load_decision(&id, &visit).await?, &VoteDraft::default()).await
}

/// Remembers the digest of the viewer's copy of a file. The file itself is not kept.
pub(super) async fn supply_copy(visit: PageContext, Path(id): Path<String>, form: MultipartForm) -> Result {
    let file = form.file("file").ok_or_else(|| Refusal::invalid("Nothing was compared.", "Choose a file first."))?;
    shown::mark_shown(&visit, &super::copy_note(&id), crypto::sha256_hex(&file.content));
    Ok(redirect_to(&proposal_url(&id)))
}

/// Serves the proposal's signed actions as plain text.
pub(super) async fn show_signed_actions(visit: PageContext, Path(id): Path<String>) -> Result {
    let actions = visit.service().proposal_actions(&id).await?;
    Ok(proposals::raw_actions_response(&actions))
}

/// Renders a proposal's page. `draft` refills the voting form after a failed submission.
async fn render(visit: &PageContext, decision: &ProposalDecision, draft: &VoteDraft) -> Result {
    let details = &decision.details;
    let parts = change::parts(decision, visit).await?;
    change::mark_shown(decision, &parts, visit);
    let signed = document_view::document(&json!(details.actions));
    let answer = visit.my_record().and_then(|member| VoteForm::new(decision, visit, member, draft));
    let (risks, mut offer) = match answer {
        Some(_) => (
            VoteRisks::read(visit.service(), &details.actions).await?,
            carry_over::offer(&details.proposal.id, &details.actions, visit).await?,
        ),
        None => (VoteRisks::default(), None),
    };
    for item in offer.iter_mut().flat_map(|offer| &mut offer.items) {
        item.is_approved = draft.chosen.get(&item.digest) != Some(&false);
    }
    let page = ProposalsShowPage {
        frame: visit.frame(Section::Inbox),
        address: proposal_url(&details.proposal.id),
        title: decision.request.clone().capitalized().to_string(),
        headline: headline(decision, visit),
        lead: Safe(lead(details, visit.viewer())),
        parts,
        votes: proposals::render_votes(details, visit)?,
        signed: Some(signed).filter(|signed| signed.0.len() <= MAX_SIGNED_BYTES),
        answer,
        offer,
        risks,
        needs_copy: decision.needs_copy,
        contract: contract_of(details),
        can_withdraw: details.proposal.is_open() && visit.is_me(&details.proposal.proposer_id),
        details,
        error: draft.error.as_deref(),
    };
    let status = if draft.error.is_some() { StatusCode::CONFLICT } else { StatusCode::OK };
    Ok(approval_page_with(status, &page))
}

/// Signs and submits the viewer's vote.
pub(super) async fn vote(Path(id): Path<String>, visit: PageContext, Form(given): Form<VoteSubmission>) -> Result {
    let is_yes = given.vote == Vote::Yes;
    let decision = load_decision(&id, &visit).await?;
    let details = &decision.details;
    let has_signed =
        |details: &ProposalDetails| visit.session.member_id().and_then(|me| details.vote_of(me)) == Some(is_yes);
    if has_signed(details) {
        // The form was submitted twice, or the inbox's form asks for what the vote has left to sign.
        carry_over::sign(&id, BTreeMap::new(), &visit).await?;
        return Ok(redirect_to(&proposal_url(&id)));
    }
    if !details.proposal.is_open() {
        return Err(decided_meanwhile(details));
    }
    form::check_seen("The proposal", &given.seen, &details.signed_content())?;
    let reason = strict_input::visible::collapse_whitespace(&given.reason);
    let (ballot, risks) = if is_yes {
        (Ballot::Accept, VoteRisks::read(visit.service(), &details.actions).await?)
    } else {
        (Ballot::Reject, VoteRisks::default())
    };
    let checked = validation_error(details, &given, &reason).map_or(Ok(()), Err).and_then(|()| {
        let ballot = decision.ballot(ballot, Some(reason.as_str()).filter(|reason| !reason.is_empty()));
        Ok((ballot.map_err(|why| text_diff::sentence(&why.to_string()))?, risks.acceptance(&given.accept)?))
    });
    let chosen = carry_over::chosen(&given.others);
    let again = |error| VoteDraft { reason: given.reason.clone(), error: Some(error), chosen: chosen.clone() };
    let (ballot, acceptance) = match checked {
        Ok(checked) => checked,
        Err(error) => return render(&visit, &decision, &again(error)).await,
    };
    if let Err(why) = proposals::sign(&visit, &ballot, acceptance).await {
        // If the form was submitted twice concurrently, one submission fails although the vote was recorded.
        if ProposalDetails::load(&id, visit.viewer()).await.is_ok_and(|now| has_signed(&now)) {
            return Ok(redirect_to(&proposal_url(&id)));
        }
        return render(&visit, &decision, &again(crate::error_page::user_message(&why))).await;
    }
    visit.site.forget_rules();
    if is_yes && let Err(why) = carry_over::sign(&id, chosen, &visit).await {
        tracing::warn!(why = why.message(), "failed to carry over the chosen items");
        // The vote is recorded, and the inbox offers the items again.
        return Ok(redirect_to("/ui"));
    }
    Ok(redirect_to(&proposal_url(&id)))
}

pub(super) async fn withdraw(Path(id): Path<String>, visit: PageContext, _: Form<EmptyForm>) -> Result {
    let details = ProposalDetails::load(&id, visit.viewer()).await?;
    let is_mine = visit.is_me(&details.proposal.proposer_id);
    if is_mine && details.proposal.state == ProposalState::Withdrawn {
        return Ok(redirect_to(&proposal_url(&id)));
    }
    if !details.proposal.is_open() {
        return Err(decided_meanwhile(&details));
    }
    let proposal = id.clone();
    visit.session.signed(|service| async move { service.withdraw(&proposal).await }).await?;
    Ok(redirect_to(&proposal_url(&id)))
}

/// Redirects to the proposal's page when the user reloads a form's URL after an error.
pub(super) async fn redirect_to_proposal(Path(id): Path<String>) -> Response {
    redirect_to(&proposal_url(&id))
}

fn decided_meanwhile(details: &ProposalDetails) -> Refusal {
    let state = details.proposal.state.lowercase_name();
    Refusal::changed(format!(
        "The proposal's status changed to “{state}” while you were reading it, so nothing was sent."
    ))
}

/// Returns the contract that a proposal concerns, for linking to its page.
fn contract_of(details: &ProposalDetails) -> Option<&str> {
    details.actions.iter().find_map(|action| action.args.as_ref()?.text("contractId"))
}

/// Returns a headline that says who proposes what.
pub(crate) fn headline(decision: &ProposalDecision, visit: &PageContext) -> RichText {
    let proposal = &decision.details.proposal;
    let is_mine = visit.is_me(&proposal.proposer_id);
    let who =
        if is_mine { RichText::from_text("You") } else { RichText::from_name(visit.names.of(&proposal.proposer_id)) };
    let verb = match (proposal.is_open(), is_mine) {
        (true, true) => " are proposing to ",
        (true, false) => " proposes to ",
        (false, _) => " proposed to ",
    };
    who.add_text(verb).add_phrase(&decision.request).add_text(".")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{proposals::tests::open_proposal, user::request_view};

    #[test]
    fn approval_view_lists_actions_and_omits_their_forms_and_headings() {
        let details = open_proposal();
        let page = ProposalsShowPage {
            frame: PageLayout::bare(""),
            details: &details,
            address: "/ui/proposals/1".into(),
            title: String::new(),
            headline: RichText::from_name("Ada").add_text(" proposes to accept R&D."),
            lead: Safe(String::new()),
            parts: Vec::new(),
            votes: Safe(String::new()),
            signed: None,
            answer: Some(VoteForm {
                seen: "ab12".into(),
                basis: "cd34".into(),
                subject: "R&D".into(),
                approve: Err("A name is unknown.".into()),
                reject: "It ends.",
                reason: None,
            }),
            offer: None,
            risks: VoteRisks::default(),
            contract: None,
            needs_copy: false,
            can_withdraw: true,
            error: None,
        };
        let view = request_view(|| approval_page_with(StatusCode::OK, &page)).unwrap();
        assert_eq!(view.headline, "Ada proposes to accept R&#38;D.");
        assert!(view.has_digest("ab12") && !view.has_digest("cd34"));
        let wants = |step: &str, vote: &str| {
            let intent = view.intent(&format!("/ui/proposals/1/{step}"), &[("vote".into(), vote.into())]);
            intent.map(|intent| intent.wants.as_str())
        };
        assert_eq!((wants("vote", "yes"), wants("vote", "no")), (None, Some("reject R&D")));
        assert_eq!(wants("withdraw", ""), Some("withdraw the proposal"));
        assert!(view.content.contains(r#"id="votes""#), "{}", view.content);
        for omitted in ["<form", "<h1", r#"class="acts""#, r#"id="sign""#, r#"id="back""#] {
            assert!(!view.content.contains(omitted), "{omitted}: {}", view.content);
        }
    }

    #[test]
    fn vote_error_is_shown_first() {
        let details = open_proposal();
        let page = ProposalsShowPage {
            frame: PageLayout::bare(""),
            details: &details,
            address: String::new(),
            title: "Remove Birch".into(),
            headline: RichText::from_text("Ada asks to remove Birch."),
            lead: Safe(String::new()),
            parts: Vec::new(),
            votes: Safe(String::new()),
            signed: None,
            answer: None,
            offer: None,
            risks: VoteRisks::default(),
            contract: None,
            needs_copy: false,
            can_withdraw: false,
            error: Some("The reason is too long."),
        };
        let html = page.render().unwrap();
        assert!(html.contains("<title>Nothing was signed: Remove Birch"), "{html}");
        assert!(html.contains(r#"<h1><span class="no">Nothing was signed.</span> Ada asks"#), "{html}");
    }
}
