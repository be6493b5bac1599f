//! The draft editor: saves an edit, merging it with concurrent edits, and proposes the draft.

use std::collections::BTreeMap;

use askama::Template;
use axum::response::Response;
use client::{Approver, ClientError, ContractState, custody::Acceptance, sealed_commitment};
use http::StatusCode;
use serde::Deserialize;
use strict_input::visible::collapse_whitespace;
use tasks::{
    CurrentText, Seal, TextKind,
    agreement::amendment,
    voting::{decisions::SignedFile, proposing::ProposalPlan},
};

use super::{
    conflict::{self, MergeOutcome},
    form_page::form_page,
    merge::{EditedText, SaveOutcome, TextChange, locked_reason, parse, save_draft},
    removed, require_party,
};
use crate::{
    context::PageContext,
    error_page::{Refusal, Result},
    form::{check_seen, reason_length_error},
    page::{PageLayout, Section, redirect_to},
    proposals::{carry_over, change, create::submit},
    text::segment,
    text_pages::{TextPage as _, TextPages as _},
};

#[derive(Template)]
#[template(path = "drafts/edit.html")]
struct DraftsEditPage<'a> {
    frame: PageLayout,
    kind: TextKind,
    id: &'a str,
    edit: &'a EditedText,
    /// Why the text could not be saved.
    problem: Option<&'a str>,
}

pub(super) async fn form(kind: TextKind, visit: PageContext, id: String) -> Result {
    let now = match kind.read(visit.service(), &id).await {
        Err(why) => return removed::show(kind, &visit, &id, why).await,
        Ok(now) => now,
    };
    if let Some(why) = locked_reason(&now) {
        return Err(Refusal::conflict("This text cannot be edited.", why));
    }
    if now.seal == Seal::Closed && sealed_commitment(&now.data).is_some() {
        let why = "The text is sealed so that only the parties can read it, and you are not a party.";
        return Err(Refusal::new(StatusCode::FORBIDDEN, "You cannot edit this draft.", why));
    }
    require_party(&now, &visit)?;
    Ok(render_editor(&visit, kind, &id, &EditedText::from_current(&now), None))
}

/// Saves a draft using the user's choices from the conflict resolution form.
pub(super) async fn save_resolved(
    kind: TextKind,
    visit: PageContext,
    id: String,
    fields: conflict::MergeFields,
) -> Result {
    match conflict::resolve_conflicts(kind, &visit, &id, &fields).await? {
        MergeOutcome::Saves { edit, change } => save_and_respond(kind, &visit, &id, &edit, change).await,
        MergeOutcome::Asks(page) => Ok(page),
    }
}

pub(super) async fn save(kind: TextKind, visit: PageContext, id: String, edit: EditedText) -> Result {
    let mut data = match parse(&edit.text, edit.json) {
        Ok(data) => data,
        Err(why) => return Ok(render_editor(&visit, kind, &id, &edit, Some(&why))),
    };
    // The download of a signed text includes its purpose, but a draft keeps its own.
    kind.take_purpose(&mut data);
    let before = edit.before.as_deref();
    let change = TextChange {
        data,
        version: edit.version.clone(),
        before: before.and_then(|before| parse(before, edit.json).ok()),
    };
    save_and_respond(kind, &visit, &id, &edit, change).await
}

/// Saves an edit, then shows the draft page, the conflict page or the editor again, depending on the outcome.
async fn save_and_respond(
    kind: TextKind,
    visit: &PageContext,
    id: &str,
    edit: &EditedText,
    change: TextChange,
) -> Result {
    let outcome = visit.session.signed(|service| async move { save_draft(&service, kind, id, change).await }).await;
    Ok(match outcome {
        Ok(SaveOutcome::Saved { merged, version }) => {
            // Highlight what was merged in, and what the user changed outside the web UI before a file upload.
            if let Some(version) = version.filter(|_| merged.is_some() || edit.is_from_file) {
                visit.read_state(kind.draft(None, id)).mark_merged(&edit.version, version);
            }
            let query = merged.map(|theirs| format!("?merged={}", segment(&theirs))).unwrap_or_default();
            redirect_to(&format!("{}{query}", kind.address(id)))
        }
        Ok(SaveOutcome::Conflict(disagreement)) => conflict::show_conflicts(visit, &disagreement).await,
        Ok(SaveOutcome::Refused(why)) => render_editor(visit, kind, id, edit, Some(&why)),
        Err(why) if why.status() == 404 => {
            let why =
                "The draft was removed while you were editing it. Copy your text from below and create a new draft.";
            render_editor(visit, kind, id, edit, Some(why))
        }
        Err(why) => {
            crate::error_page::stop_if_blocked(&why, id)?;
            render_editor(visit, kind, id, edit, Some(&crate::error_page::user_message(&why)))
        }
    })
}

/// Renders the editor, preserving the user's text if there is an error.
pub(super) fn render_editor(
    visit: &PageContext,
    kind: TextKind,
    id: &str,
    edit: &EditedText,
    problem: Option<&str>,
) -> Response {
    let editing = DraftsEditPage { frame: visit.frame(Section::Contracts), kind, id, edit, problem };
    form_page(&editing, problem)
}

#[derive(Debug, Deserialize)]
pub(super) struct ProposeDraftForm {
    /// Digest of the text, the terms and the policy that the page showed.
    seen: String,
    #[serde(default)]
    reason: String,
    /// The remaining fields, which include one for each item that can be carried over.
    #[serde(flatten)]
    others: BTreeMap<String, String>,
}

/// Proposes the draft exactly as the page showed it, and votes for it with the given reason.
pub(super) async fn propose(kind: TextKind, visit: PageContext, id: String, signed: ProposeDraftForm) -> Result {
    let now = kind.read(visit.service(), &id).await?;
    if let Some(address) = own_proposal(&now, &visit).await? {
        return Ok(redirect_to(&address));
    }
    let actions = amendment::actions(&now, visit.service()).await?;
    check_seen("The draft", &signed.seen, &(now.signed(), &actions))?;
    if now.state != ContractState::Draft {
        let why = format!("This {} is no longer a draft.", kind.noun());
        return Err(Refusal::conflict("Nothing was signed.", why));
    }
    let reason = validate_reason(&signed.reason, now.seal)?;
    if kind == TextKind::UserDocument {
        return propose_to_approvers(&visit, &now).await;
    }
    let plan = ProposalPlan::read(&actions, visit.service()).await?;
    if let Some(error) = plan.error() {
        return Err(Refusal::invalid("Nothing was signed.", text_diff::sentence(&error.text)));
    }
    // The proposal's page asks for the copy of a file.
    let votes = SignedFile::in_data(&now.data).is_none();
    let chosen = carry_over::chosen(&signed.others);
    let proposal = submit(&visit, &plan, votes.then_some(&reason), Acceptance::default(), chosen).await?;
    Ok(redirect_to(&change::proposal_url(&proposal)))
}

/// Returns the URL of the member's own existing proposal of this draft, so that submitting the form twice proposes it
/// only once.
async fn own_proposal(now: &CurrentText, visit: &PageContext) -> client::Result<Option<String>> {
    if now.state == ContractState::Draft || now.proposal.is_empty() {
        return Ok(None);
    }
    if now.kind == TextKind::UserDocument {
        return Ok(Some(now.address()));
    }
    let proposal = visit.service().proposal(&now.proposal).await?;
    let is_mine = visit.is_me(&proposal.proposer_id);
    Ok(is_mine.then(|| change::proposal_url(&now.proposal)))
}

/// Validates a vote's reason before anything is sent, replacing line breaks with spaces.
fn validate_reason(typed: &str, seal: Seal) -> Result<String> {
    let reason = collapse_whitespace(typed);
    let problem = if seal != Seal::None && !reason.is_empty() {
        Some("The text is sealed, but a reason would be visible to everyone. Leave the reason blank.".to_owned())
    } else {
        reason_length_error(&reason)
    };
    problem.map_or(Ok(reason), |why| Err(Refusal::invalid("Nothing was signed.", why)))
}

/// Proposes a user document to its approvers.
async fn propose_to_approvers(visit: &PageContext, now: &CurrentText) -> Result {
    let Some(document) = now.user_document.clone() else {
        return Err(ClientError::Malformed { what: "the document", why: "it has no approvers".into() }.into());
    };
    let approvers = approvers(now, visit).await?;
    visit.session.signed(|service| async move { service.propose_user_document(&document, &approvers).await }).await?;
    Ok(redirect_to(&now.address()))
}

/// Returns a user document's approvers, as listed in its draft or else the default approvers.
pub(super) async fn approvers(now: &CurrentText, visit: &PageContext) -> client::Result<Vec<Approver>> {
    let Some(document) = &now.user_document else {
        return Ok(Vec::new());
    };
    match &document.approvers {
        Some(named) if !named.is_empty() => Ok(named.clone()),
        _ => {
            let service = visit.service();
            service.usual_approvers(&document.contract_id, &document.data).await
        }
    }
}

#[cfg(test)]
mod tests {
    use client::MAX_REASON_CHARS;

    use super::*;

    #[test]
    fn reason_is_single_line_and_rejected_for_sealed_text() {
        assert_eq!(validate_reason(" one\n two ", Seal::None).unwrap(), "one two");
        assert!(validate_reason(&"x".repeat(MAX_REASON_CHARS + 1), Seal::None).is_err());
        assert!(validate_reason("x", Seal::Open).is_err() && validate_reason(" \n", Seal::Open).is_ok());
    }
}
