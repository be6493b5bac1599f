//! The list of documents attached to contracts, and the page for each document.

use askama::{Template, filters::Safe};
use axum::extract::{Path, Query};
use client::{Approver, ApproverKind, ContractState, EarlierDraft, Names, Service, UserBallot, UserProposal};
use futures_util::future::join_all;
use serde::Deserialize;
use tasks::{
    CurrentText, TextKind,
    jobs::is_job,
    voting::decisions::{DocumentBallot, SignError},
};

use crate::{
    FormPermission,
    authors::TransactionAuthors,
    context::PageContext,
    contracts::signatures,
    document_view::{ClauseAnnotations, DocumentView},
    drafts::{self, DraftChanges, UnsuccessfulProposal},
    error_page::{Refusal, Result},
    form::{Form, check_seen, seen},
    jobs,
    page::{PageLayout, Section, page, redirect_to},
    queries::{self, QuerySections},
    rich_text::RichText,
    routes::Routes,
    search::{Search, SearchResults},
    signatures::Signature,
    text::{first_names, short},
    text_pages::{TextPage as _, TextPages as _},
    user::{ApprovalPage, FormAction, FormSection, approval_page},
};

pub(crate) fn routes() -> Routes {
    let one = |kind: TextKind| move |visit: PageContext, Path(id): Path<String>| show_document(kind, visit, id);
    Routes::new()
        .page("/ui/documents", show)
        .page("/ui/documents/{id}", one(TextKind::Document))
        .page("/ui/user-documents/{id}", one(TextKind::UserDocument))
        .form("/ui/user-documents/{id}/vote", FormPermission::Votes, decide)
}

#[derive(Template)]
#[template(path = "documents/list.html")]
struct DocumentsPage<'a> {
    frame: PageLayout,
    search: &'a Search,
    rows: Vec<DocumentRow>,
    found: usize,
    total: usize,
    pages: usize,
}

struct DocumentRow {
    kind: TextKind,
    id: String,
    /// The document's title, contract and state, or `None` if it was removed after being listed.
    read: Option<(Option<String>, String, ContractState)>,
}

async fn show(visit: PageContext, Query(mut search): Query<Search>) -> Result {
    let service = visit.service();
    let (of_members, of_users) = tokio::join!(service.member_documents(), service.user_documents(None));
    let of_members = of_members?.into_iter().filter(|id| !drafts::is_comment(id)).map(|id| (id, TextKind::Document));
    let of_users = of_users?.into_keys().map(|id| (id, TextKind::UserDocument));
    let mut all: Vec<(String, TextKind)> = of_members.chain(of_users).collect();
    all.sort_by(|first, other| first.0.cmp(&other.0));
    let total = all.len();
    let SearchResults { items, found, pages } = search.select(all.into_iter(), |(id, _)| id);
    let rows: Vec<_> = items.into_iter().map(|(id, kind)| row(service, kind, id)).collect();
    let rows = join_all(rows).await;
    Ok(page(&DocumentsPage { frame: visit.frame(Section::Contracts), search: &search, rows, found, total, pages }))
}

async fn row(service: &Service, kind: TextKind, id: String) -> DocumentRow {
    let now = kind.read(service, &id).await.ok();
    DocumentRow {
        kind,
        id,
        read: now.map(|now| {
            let title = now.title().map(str::to_owned);
            (title, now.contract.unwrap_or_default(), now.state)
        }),
    }
}

#[derive(Template)]
#[template(path = "documents/page.html")]
struct DocumentPage<'a> {
    frame: PageLayout,
    now: &'a CurrentText,
    draft: Option<&'a EarlierDraft>,
    author: Option<String>,
    /// A readable description of the query, if the document is an analysis.
    analysis: Option<QuerySections>,
    whole: DocumentView,
    /// Names of the approvers whose ballots have no signature, as HTML. Empty if there are none.
    unsigned: Safe<String>,
    /// The document's most recent proposal, if it was not accepted.
    ended: Option<UnsuccessfulProposal>,
    /// Who has rejected this version of a query, and why.
    rejection: Option<(&'a str, Option<&'a str>)>,
    /// The document's digest, present if the viewer can vote on it from this page.
    decides: Option<String>,
    next: FormSection,
}

impl DocumentPage<'_> {
    /// Returns the noun used for this document in sentences: "analysis" or "document".
    fn noun(&self) -> &'static str {
        if self.analysis.is_some() { "analysis" } else { "document" }
    }

    fn headline(&self) -> RichText {
        match &self.analysis {
            Some(analysis) => analysis.title.clone(),
            None => drafts::headline(self.now),
        }
    }

    /// Returns whether the document claims to be a job, although the job's own page cannot display it. It cannot be
    /// approved here, because this page lacks the warnings.
    fn is_unreadable_job(&self) -> bool {
        self.now.kind == TextKind::UserDocument && is_job(&self.now.data)
    }

    fn approval_consequence(&self) -> String {
        let noun = self.noun();
        format!("The {noun} is approved once all its approvers have signed. You cannot undo your signature.")
    }

    fn rejection_consequence(&self) -> String {
        format!("This ends the vote and returns the {} to draft.", self.noun())
    }
}

impl ApprovalPage for DocumentPage<'_> {
    fn plain_headline(&self) -> String {
        self.headline().plain().to_owned()
    }

    fn actions(&self) -> Vec<FormAction> {
        let mut actions = self.next.actions.clone();
        if let Some(digest) = &self.decides {
            let vote = |verb: &str, value, consequence: &str| {
                FormAction::new(format!("{}/vote", self.now.address()), &format!("{verb} {}", self.now.id))
                    .with_button("vote", value)
                    .with_digest(digest)
                    .with_consequence(consequence)
            };
            if !self.is_unreadable_job() {
                actions.push(vote("approve", "yes", &self.approval_consequence()));
            }
            actions.push(vote("reject", "no", &self.rejection_consequence()));
        }
        actions
    }
}

async fn show_document(kind: TextKind, visit: PageContext, id: String) -> Result {
    let service = visit.service();
    let now = match kind.read(service, &id).await {
        Err(why) => return drafts::show_removed(kind, &visit, &id, why).await,
        Ok(now) => now,
    };
    if let Some(version) = jobs::approval::version_in(service, &now).await? {
        return jobs::approval::show(&visit, &now, &version).await;
    }
    let (signers, draft, log, proposal) = tokio::join!(
        drafts::signers(&now, &visit),
        drafts::draft_authorship(&now, service),
        drafts::proposal_log(&now, service),
        async {
            let is_decided_here = kind == TextKind::UserDocument && !now.proposal.is_empty();
            if is_decided_here { service.user_proposal(&now.proposal).await.ok() } else { None }
        }
    );
    let signatures = match &proposal {
        Some(proposal) => approver_signatures(&now, proposal, &visit),
        None => signatures(&now, &log, signers?.as_deref(), &visit),
    };
    let unsigned = match &proposal {
        Some(proposal) if !proposal.ballots.is_empty() => {
            let signers = service.user_proposal_signers(&now.proposal).await?;
            unsigned_voters(approvers(&now), proposal, &signers, &visit.names)
        }
        _ => Vec::new(),
    };
    let read = DraftChanges::load(&now, &visit).await?;
    let awaits_me = signatures.iter().any(|signature| signature.is_me && signature.vote.is_none());
    let author = TransactionAuthors::draft_author(&visit, draft.as_ref()).await;
    let next = drafts::render_next_steps(&now, &visit, None).await?;
    let is_draft = kind == TextKind::UserDocument && now.state == ContractState::Draft;
    let rejection = if is_draft { service.job_rejection(&id).await? } else { None };
    Ok(approval_page(&DocumentPage {
        frame: visit.frame(Section::Contracts),
        draft: draft.as_ref(),
        author,
        analysis: queries::document(&visit, &now).await?,
        whole: read.render_text(&now, &ClauseAnnotations::default(), &signatures),
        unsigned: first_names(&unsigned, "/ui/members"),
        ended: read.ended,
        rejection: rejection.as_ref().map(|rejection| (visit.names.of(&rejection.by), rejection.reason.as_deref())),
        decides: (now.state == ContractState::Proposed && awaits_me).then(|| seen(&now.signed())),
        next,
        now: &now,
    }))
}

fn approvers(now: &CurrentText) -> &[Approver] {
    let document = now.user_document.as_ref();
    document.and_then(|document| document.approvers.as_deref()).unwrap_or_default()
}

/// Returns the names of the approvers that have voted without a signature.
fn unsigned_voters(approvers: &[Approver], proposal: &UserProposal, signers: &[String], names: &Names) -> Vec<String> {
    let has_voted = |approver: &&Approver| proposal.ballots.iter().any(|ballot| ballot.approver_id == approver.id);
    let has_signed = |approver: &&Approver| approver.kind == ApproverKind::Member && signers.contains(&approver.id);
    let unsigned = approvers.iter().filter(has_voted).filter(|approver| !has_signed(approver));
    unsigned.map(|approver| approver_name(approver, names)).collect()
}

fn approver_signatures(now: &CurrentText, proposal: &UserProposal, visit: &PageContext) -> Vec<Signature> {
    let signature = |approver: &Approver| {
        let ballot = proposal.ballots.iter().find(|ballot| ballot.approver_id == approver.id);
        Signature {
            name: approver_name(approver, &visit.names),
            is_me: approver.kind == ApproverKind::Member && visit.is_me(&approver.id),
            vote: ballot.map(|ballot| ballot.ballot == UserBallot::Accepted),
            ..Signature::default()
        }
    };
    approvers(now).iter().map(signature).collect()
}

fn approver_name(approver: &Approver, names: &Names) -> String {
    match approver.kind {
        ApproverKind::Member => names.of(&approver.id).to_owned(),
        ApproverKind::User => format!("User {}", short(&approver.id)),
    }
}

/// The form with which an approver votes on a user document.
#[derive(Debug, Deserialize)]
struct SignedDecision {
    /// Digest of the document as the page showed it.
    seen: String,
    vote: String,
    /// Why a job or a query is rejected.
    #[serde(default)]
    reason: String,
}

/// Submits an approver's vote on a user document.
async fn decide(visit: PageContext, Path(id): Path<String>, Form(signed): Form<SignedDecision>) -> Result {
    let service = visit.service();
    let now = TextKind::UserDocument.read(service, &id).await?;
    let ballots = match now.proposal.as_str() {
        "" => Vec::new(),
        proposal => service.user_proposal(proposal).await.map(|proposal| proposal.ballots)?,
    };
    if ballots.iter().any(|ballot| visit.is_me(&ballot.approver_id)) {
        // The form was submitted twice. Redirect to the page, which shows the recorded vote.
        return Ok(redirect_to(&now.address()));
    }
    check_seen("The document", &signed.seen, &now.signed())?;
    let ballot = match signed.vote.as_str() {
        "yes" => UserBallot::Accepted,
        "no" => UserBallot::Rejected,
        _ => {
            return Err(Refusal::invalid("Nothing was signed.", "Choose whether to approve or reject the document."));
        }
    };
    let reason = Some(signed.reason.trim()).filter(|reason| !reason.is_empty());
    if let Some(document) = &now.user_document {
        let ballot = match DocumentBallot::check(document, (ballot, reason), service).await {
            Err(SignError::Client(why)) => return Err(why.into()),
            checked => {
                checked.map_err(|why| Refusal::invalid("Nothing was signed.", text_diff::sentence(&why.to_string())))?
            }
        };
        visit.session.signed(|service| async move { ballot.sign(&service).await }).await?;
    }
    Ok(redirect_to(&now.address()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_ballots_without_a_signature_are_listed_as_unsigned() {
        let approver = |(id, kind)| json!({"approverId": id, "approverIdType": kind});
        let approvers = [("ada", "member"), ("birch", "member"), ("cedar", "member"), ("dana", "user")].map(approver);
        let approvers: Vec<Approver> = serde_json::from_value(json!(approvers)).unwrap();
        let ballots = ["ada", "birch", "dana"].map(|id| json!({"approverId": id, "ballot": "accepted"}));
        let proposal = json!({"proposerId": "ada", "state": "Open", "ballots": ballots});
        let proposal = serde_json::from_value(proposal).unwrap();
        let unsigned = unsigned_voters(&approvers, &proposal, &["ada".to_owned()], &Names::default());
        assert_eq!(unsigned, ["birch", "User dana"]);
    }
}
