//! Collaborative drafting of contracts and documents: editing, versions and proposals.

mod amendment;
mod comments;
mod compare;
mod conflict;
mod discussion;
mod edit;
mod effect;
mod fields;
mod files;
mod form_page;
mod lines;
mod marked;
mod merge;
mod naming;
mod new;
mod queries;
mod readers;
mod removed;
mod terms;

use std::collections::HashMap;

use askama::Template;
use axum::extract::{Path, Query};
use client::{ContractState, EarlierDraft, LogEntry, Service};
use http::StatusCode;
use itertools::Itertools;
use serde::Deserialize;
use tasks::{
    CurrentText, Seal, TextKind,
    voting::{
        check::check_actions,
        decisions::{CarryOffer, SignedFile, required_approvers},
    },
};

use crate::{
    FormPermission,
    context::PageContext,
    error_page::{Refusal, Result},
    form::{Form, MultipartForm, seen},
    page::redirect_to,
    proposals::{carry_over, change::ChangeSection},
    rich_text::RichText,
    routes::Routes,
    text_pages::{TextPage as _, TextPages as _},
    user::{FormAction, FormSection},
};
pub(crate) use amendment::changes as amendment_changes;
pub(crate) use comments::is_comment;
pub(crate) use discussion::Discussions;
use edit::approvers;
pub(crate) use files::MAX_UPLOAD_BYTES;
pub(crate) use marked::{DraftChanges, UnsuccessfulProposal};
pub(crate) use naming::suggest_name as free_name;
use readers::Disclosure;
pub(crate) use removed::show as show_removed;

const NOT_PARTY: &str = "Only a party to the contract can edit or propose it, and you are not a party.";

pub(crate) fn routes() -> Routes {
    let new = Routes::new()
        .page("/ui/drafts/new", new::form)
        .page("/ui/drafts/budget", queries::explain)
        .form("/ui/drafts/new", FormPermission::Draft, async |visit: PageContext, Form(form)| {
            new::save(visit, form, Disclosure::Asked).await
        })
        .form("/ui/drafts/disclose", FormPermission::Disclosures, async |visit: PageContext, Form(form)| {
            new::save(visit, form, Disclosure::Allowed).await
        })
        .upload("/ui/drafts/file", FormPermission::Prepare, MAX_UPLOAD_BYTES, files::upload_new)
        .page("/ui/contracts/{id}/terms", terms::form)
        .form(
            "/ui/contracts/{id}/terms",
            FormPermission::Draft,
            async |visit: PageContext, Path(id): Path<String>, Form(fields)| {
                terms::save(visit, id, fields, Disclosure::Asked).await
            },
        )
        .form(
            "/ui/contracts/{id}/disclose",
            FormPermission::Disclosures,
            async |visit: PageContext, Path(id): Path<String>, Form(fields)| {
                terms::save(visit, id, fields, Disclosure::Allowed).await
            },
        )
        .form("/ui/contracts/{id}/comments", FormPermission::Draft, comments::write)
        .form("/ui/contracts/{id}/comments/remove", FormPermission::Draft, comments::remove);
    TextKind::ALL.into_iter().fold(new, |routes, kind| routes.merge(routes_for_kind(kind)))
}

fn routes_for_kind(kind: TextKind) -> Routes {
    let at = |step: &str| format!("{}/{{id}}/{step}", kind.collection());
    type Id = Path<String>;
    type Fields = Form<HashMap<String, String>>;
    Routes::new()
        .page(&at("edit"), move |visit: PageContext, Path(id): Id| edit::form(kind, visit, id))
        .form(&at("edit"), FormPermission::Draft, move |visit: PageContext, Path(id): Id, Form(edit)| {
            edit::save(kind, visit, id, edit)
        })
        .upload(
            &at("edit/file"),
            FormPermission::Prepare,
            MAX_UPLOAD_BYTES,
            move |visit: PageContext, Path(id): Id, form: MultipartForm| files::upload(kind, visit, id, form),
        )
        .page(&at("text/txt"), move |visit: PageContext, Path(id): Id| files::download(kind, visit, id))
        .form(&at("merge"), FormPermission::Draft, move |visit: PageContext, Path(id): Id, Form(fields): Fields| {
            edit::save_resolved(kind, visit, id, fields)
        })
        .page(&at("versions"), move |visit: PageContext, Path(id): Id, Query(wanted)| {
            compare::show(kind, visit, id, wanted)
        })
        .form(&at("propose"), FormPermission::Proposals, move |visit: PageContext, Path(id): Id, Form(signed)| {
            edit::propose(kind, visit, id, signed)
        })
        .form(&at("remove"), FormPermission::Draft, move |visit: PageContext, Path(id): Id, Form(read)| {
            remove(kind, visit, id, read)
        })
}

/// Returns the id of a contract or document, followed by its title if it has one.
pub(crate) fn headline(text: &CurrentText) -> RichText {
    RichText::from_name(&text.id).add_title(text.title())
}

/// The actions offered for a draft: edit, propose and remove.
#[derive(Template)]
#[template(path = "drafts/next.html")]
struct NextSteps<'a> {
    now: &'a CurrentText,
    form_token: &'a str,
    me: &'a str,
    seen: String,
    /// A sentence that lists who will vote on the draft.
    deciders: RichText,
    may_have_reason: bool,
    /// A problem that would prevent the contract's clean room from being deployed.
    mistake: Option<String>,
    /// The findings about a replacement, and who could read results from a copy of the service.
    warnings: Vec<String>,
    /// The attestation policy that a replacement copies.
    policy: Option<ChangeSection>,
    /// What the proposer's vote would carry over to a replacement.
    offer: Option<CarryOffer>,
    obstacle: Option<&'a ProposalObstacle>,
    /// A job is revised in the job form, which checks its code.
    is_job: bool,
}

impl NextSteps<'_> {
    /// Returns whether the viewer could propose the draft, possibly after changing its terms.
    fn may_propose(&self) -> bool {
        !self.is_job && self.may_edit()
    }

    fn may_edit(&self) -> bool {
        may_edit(self.obstacle)
    }

    fn consequence(&self) -> RichText {
        self.deciders.clone().add_text(" The text is locked during the vote.")
    }

    fn action(&self) -> Option<FormAction> {
        self.may_propose().then(|| {
            FormAction::new(format!("{}/propose", self.now.address()), &format!("propose {}", self.now.id))
                .with_digest(&self.seen)
                .with_consequence(self.consequence().plain())
        })
    }
}

/// The reason why a contract draft cannot be proposed in its current form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ProposalObstacle {
    pub(crate) why: String,
    /// Whether the draft's terms are what prevents proposing it, rather than who the viewer is.
    is_in_terms: bool,
}

impl ProposalObstacle {
    fn in_terms(why: impl Into<String>) -> Self {
        Self { why: why.into(), is_in_terms: true }
    }
}

/// Returns whether the viewer can change a draft that has this obstacle.
pub(crate) fn may_edit(obstacle: Option<&ProposalObstacle>) -> bool {
    obstacle.is_none_or(|obstacle| obstacle.is_in_terms)
}

/// Refuses to open an editor for a viewer whose changes the service would reject.
fn require_party(now: &CurrentText, visit: &PageContext) -> Result<()> {
    if now.kind != TextKind::Contract || is_party(now, visit) {
        return Ok(());
    }
    Err(Refusal::new(StatusCode::FORBIDDEN, "You cannot edit this draft.", NOT_PARTY))
}

fn is_party(now: &CurrentText, visit: &PageContext) -> bool {
    visit.session.member_id().is_some_and(|me| now.known_terms().has_party(me) != Some(false))
}

/// Returns the IDs of the parties whose signatures an accepted contract or document needed, or `None` if all members at
/// the time decided.
pub(crate) async fn signers(now: &CurrentText, visit: &PageContext) -> client::Result<Option<Vec<String>>> {
    match (now.state, now.kind, &now.contract) {
        _ if !visit.has_shipped_rules => Ok(None),
        (ContractState::Accepted, TextKind::Contract, _) if terms::has_parties(now) => {
            required_approvers(now.action().as_slice(), visit.viewer()).await.map(Some)
        }
        (ContractState::Accepted, TextKind::Document, Some(contract)) => {
            visit.service().parties_in_force(contract).await
        }
        _ => Ok(None),
    }
}

/// Returns the author and timestamp of a contract or document that is not yet accepted, or `None` if the service does
/// not know them yet.
pub(crate) async fn draft_authorship(now: &CurrentText, service: &Service) -> Option<EarlierDraft> {
    match now.state {
        ContractState::Accepted => None,
        _ => now.current_draft_record(service).await,
    }
}

/// Returns the proposal log of an accepted contract or document.
pub(crate) async fn proposal_log(now: &CurrentText, service: &Service) -> Vec<LogEntry> {
    if now.state != ContractState::Accepted || now.proposal.is_empty() {
        return Vec::new();
    }
    // If the proposal's log is unavailable, the page shows the signatures without timestamps.
    service.proposal_log(&now.proposal).await.unwrap_or_default()
}

/// Says who decides on a draft once it is proposed.
async fn voters_sentence(now: &CurrentText, visit: &PageContext) -> client::Result<RichText> {
    let ids: Vec<String> = match now.action() {
        Some(_) if !visit.has_shipped_rules => {
            return Ok(RichText::from_text("This service's custom rules determine who must vote."));
        }
        Some(action) => required_approvers(&[action], visit.viewer()).await?,
        None => approvers(now, visit).await?.into_iter().map(|approver| approver.id).collect(),
    };
    let mut names = visit.names_of(&ids);
    names.sort_unstable();
    Ok(RichText::from_names(&names, "/ui/members").add_text(" will vote on this draft."))
}

/// Renders the actions available for a draft. The result is empty in other states, and for a user who cannot propose.
pub(crate) async fn render_next_steps(
    now: &CurrentText,
    visit: &PageContext,
    obstacle: Option<&ProposalObstacle>,
) -> Result<FormSection> {
    if now.state != ContractState::Draft || (visit.session.member_id().is_none() && now.kind != TextKind::UserDocument)
    {
        return Ok(FormSection::default());
    }
    let actions = tasks::agreement::amendment::actions(now, visit.service()).await?;
    let warnings = match now.known_terms().replaces {
        Some(_) => Box::pin(check_actions(&actions, visit.service())).await?,
        None => Vec::new(),
    };
    let votes = SignedFile::in_data(&now.data).is_none();
    let offer = match votes && now.known_terms().replaces.is_some() {
        true => Box::pin(carry_over::offer("", &actions, visit)).await?,
        false => None,
    };
    let next = NextSteps {
        offer,
        is_job: now.kind == TextKind::UserDocument && tasks::jobs::is_job(&now.data),
        warnings: warnings.iter().map(|warning| text_diff::sentence(&warning.text)).unique().collect(),
        policy: amendment::policy(now, &actions),
        now,
        form_token: visit.site.form_token(),
        me: visit.me(),
        seen: seen(&(now.signed(), &actions)),
        deciders: voters_sentence(now, visit).await?,
        may_have_reason: now.seal == Seal::None && now.kind != TextKind::UserDocument && votes,
        mistake: deployment::mistake(&now.data).filter(|_| now.kind == TextKind::Contract),
        obstacle,
    };
    Ok(FormSection::new(next.render()?, next.action()))
}

/// Returns the reason, if any, why a contract draft cannot be proposed now, so that the page can show it before the
/// user signs a proposal that the service would reject.
pub(crate) async fn obstacle(now: &CurrentText, visit: &PageContext) -> client::Result<Option<ProposalObstacle>> {
    if now.kind != TextKind::Contract || now.state != ContractState::Draft {
        return Ok(None);
    }
    let known = now.known_terms();
    if !is_party(now, visit) {
        return Ok(Some(ProposalObstacle { why: NOT_PARTY.into(), is_in_terms: false }));
    }
    let is_voter = |id: &str| visit.members.iter().any(|member| member.id == id && member.is_counted());
    let ids = known.parties.iter().flatten();
    let gone: Vec<&str> = ids.filter(|id| !is_voter(id)).map(|id| visit.names.of(id)).collect();
    if let Some(name) = gone.first() {
        let why = format!("{name} is listed as a party but is no longer a voting member.");
        return Ok(Some(ProposalObstacle::in_terms(why)));
    }
    if known.valid_until.is_some_and(|end| end.0 <= client::now()) {
        return Ok(Some(ProposalObstacle::in_terms("The contract's last day has already passed.")));
    }
    let of_terms = terms::obstacle(now.terms.as_ref(), &now.id, visit.service()).await?;
    Ok(of_terms.map(ProposalObstacle::in_terms))
}

/// The draft version that the user saw when requesting its removal.
#[derive(Debug, Deserialize)]
struct RemovalForm {
    version: String,
}

/// Removes a draft that was never accepted.
async fn remove(kind: TextKind, visit: PageContext, id: String, read: RemovalForm) -> Result {
    // If the draft is already gone, the form was submitted twice.
    let Some(now) = tasks::if_found(kind.read(visit.service(), &id).await)? else {
        return Ok(redirect_to(kind.collection()));
    };
    if now.state != ContractState::Draft || now.version != read.version {
        let why = "The draft has changed since you opened it. Go back and review the latest version.";
        return Err(Refusal::conflict("Nothing was removed.", why));
    }
    visit.session.signed(|service| async move { now.delete(&service).await }).await?;
    Ok(redirect_to(kind.collection()))
}
