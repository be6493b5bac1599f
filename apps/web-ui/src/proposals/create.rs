//! Creates proposals from the web UI. A confirmation page describes the proposal in plain language, and the member
//! either signs it or leaves.
//!
//! `/ui/propose/{what}` takes form fields or query parameters and shows the resulting proposal. Only `POST /ui/propose`
//! signs, and it signs only what was shown.

mod deployments;
mod extension;
mod fields;
mod meaning;
mod members;
mod service;

use std::collections::BTreeMap;

use agent::Failure;
use askama::{Template, filters::Safe};
use axum::extract::{Path, Query, State};
use client::{Action, ClientError, PrivateActions, Proposal, custody::Acceptance};
use futures_util::future::join_all;
use http::StatusCode;
use protocol::action_names::TRANSITION_SERVICE_TO_OPEN;
use serde::Deserialize;
use serde_json::json;
use strict_input::visible::collapse_whitespace;
use tasks::{
    Phrase,
    policies::change::as_whole_policy,
    voting::{
        decisions::required_approvers,
        description::{ProposalDescription, SignedValue},
        proposing::{OwnVote, ProposalPlan},
    },
};

use crate::{
    FormPermission,
    context::PageContext,
    document_view::TimeLimit,
    error_page::{Refusal, Result},
    findings::finding_sentence,
    form::{Form, check_seen, reason_length_error, seen},
    members::drill,
    page::{PageLayout, Section, page_with, redirect_to},
    proposals,
    rich_text::RichText,
    risks::VoteRisks,
    routes::Routes,
    state::Site,
    text::first_names,
    user::{ApprovalPage, FormAction, approval_page_with},
};
pub(crate) use deployments::has_query_engine_images;
pub(crate) use fields::ProposalFields;
pub(crate) use members::data_fields;

pub(crate) fn routes() -> Routes {
    Routes::new()
        .upload("/ui/propose", FormPermission::Proposals, MAX_FILES_BYTES, sign)
        .upload("/ui/propose/shown", FormPermission::Look, MAX_FILES_BYTES, show_for_approver)
        .page("/ui/propose/{what}", from_query)
        .upload("/ui/propose/{what}", FormPermission::Prepare, MAX_FILES_BYTES, from_form)
        .page("/ui/extend", extension::form)
        .page("/ui/propose/kept/{digest}", show_stored_actions)
}

const MAX_FILES_BYTES: usize = 8 << 20;

/// The reason why a form's fields could not be turned into a proposal.
#[derive(derive_more::From)]
enum ProposeError {
    /// The input is invalid. The form is shown again with the user's values.
    Input(String),
    /// Any other failure.
    #[from(ClientError, Refusal)]
    Refused(Refusal),
}

impl ProposeError {
    fn input(why: impl Into<String>) -> Self {
        Self::Input(why.into())
    }
}

async fn from_query(
    visit: PageContext,
    Path(what): Path<String>,
    Query(texts): Query<Vec<(String, String)>>,
) -> Result {
    preview_proposal(&visit, &what, ProposalFields::from(texts)).await
}

async fn from_form(visit: PageContext, Path(what): Path<String>, fields: ProposalFields) -> Result {
    preview_proposal(&visit, &what, fields).await
}

/// Shows the proposal built from the form's fields, or the form again if they are invalid.
async fn preview_proposal(visit: &PageContext, what: &str, mut fields: ProposalFields) -> Result {
    require_membership(visit)?;
    let actions = match members::actions(what, &mut fields, visit).await {
        Ok(None) if what == "deployment" => deployments::actions(&fields, visit).await.map(Some),
        Ok(None) if what == "trusted-host" => deployments::trusted_host_actions(&fields, visit).await.map(Some),
        Ok(None) if what == "extension" => extension::actions(&fields, visit).await.map(Some),
        Ok(None) => service::actions(what, &mut fields, visit).await,
        made => made,
    };
    match actions {
        Ok(Some(actions)) => {
            let actions = Box::pin(as_whole_policy(&actions, visit.service())).await?;
            show(visit, &actions, "", None).await
        }
        Ok(None) => Err(crate::error_page::no_such_page().await),
        Err(ProposeError::Refused(refusal)) => Err(refusal),
        Err(ProposeError::Input(problem)) if what == "extension" => {
            extension::page(visit, &fields, Some(problem)).await
        }
        Err(ProposeError::Input(problem)) => RetryFormPage::response(visit, what, fields, problem).await,
    }
}

/// Rejects callers whose proposals the service would not accept.
///
/// # Errors
/// Returns a 403 refusal for users, and for members that have not joined yet.
pub(crate) fn require_membership(visit: &PageContext) -> Result<()> {
    let me = visit.my_record();
    let (headline, detail) = match me {
        Some(me) if me.is_active() => return Ok(()),
        Some(_) => ("You cannot make proposals yet.", "Join the service first by signing its current state."),
        None => {
            ("You cannot make proposals.", "Only members can make proposals. Ask a member to propose this for you.")
        }
    };
    Err(Refusal::new(StatusCode::FORBIDDEN, headline, detail))
}

/// A proposal form shown again with a validation error.
#[derive(Template)]
#[template(path = "propose/again.html")]
struct RetryFormPage<'a> {
    frame: PageLayout,
    what: &'a str,
    fields: ProposalFields,
    problem: String,
    /// The trusted token issuers.
    issuers: Vec<String>,
}

/// The proposal forms that can be shown again after a validation error.
const RETRYABLE_FORMS: [&str; 8] =
    ["member", "member-data", "user", "identity", "invitation", "issuer", "deployment", "trusted-host"];

impl<'a> RetryFormPage<'a> {
    async fn response(visit: &PageContext, what: &'a str, fields: ProposalFields, problem: String) -> Result {
        if !RETRYABLE_FORMS.contains(&what) {
            return Err(Refusal::invalid("This cannot be proposed.", problem));
        }
        let issuers = match what {
            "identity" => visit.session.service().token_issuers().await?.issuers.into_keys().collect(),
            _ => Vec::new(),
        };
        let again = Self { frame: visit.frame(section(what)), what, fields, problem, issuers };
        Ok(page_with(StatusCode::BAD_REQUEST, &again))
    }
}

fn section(what: &str) -> Section {
    match what {
        "issuer" => Section::Service,
        "deployment" | "trusted-host" => Section::Contracts,
        _ => Section::Members,
    }
}

/// The confirmation page for a proposal that has not been signed yet.
#[derive(Template)]
#[template(path = "propose/ask.html")]
struct ConfirmProposalPage<'a> {
    frame: PageLayout,
    request: Phrase,
    words: &'a ProposalDescription,
    /// The value of the form's `actions` field: the proposal's actions as JSON, or their digest if they are too long.
    actions: String,
    /// The actions verbatim, if they are short.
    document: Option<serde_json::Value>,
    /// The findings on whether a proposed deployment matches its contract.
    judged: Option<Safe<String>>,
    seen: String,
    reason: &'a str,
    problem: Option<String>,
    risks: VoteRisks,
    /// Open proposals that request the same thing.
    similar: Vec<SimilarProposal>,
    /// Whether the proposal has personal values, such as names, that are kept out of the ledger.
    has_private_values: bool,
    /// Whether the viewer is a voting member.
    decides: bool,
    /// HTML that explains which other members must sign.
    others: Safe<String>,
    /// A unique form ID, which ensures that submitting the form twice creates only one proposal.
    form: String,
    limit: TimeLimit,
}

impl ConfirmProposalPage<'_> {
    fn headline(&self) -> RichText {
        RichText::from_text("You are proposing to ").add_phrase(&self.request).add_text(".")
    }

    fn button_label(&self) -> RichText {
        RichText::from_text("propose to ").add_phrase(&self.request)
    }
}

impl ApprovalPage for ConfirmProposalPage<'_> {
    fn plain_headline(&self) -> String {
        self.headline().plain().to_owned()
    }

    fn actions(&self) -> Vec<FormAction> {
        vec![FormAction::from_label("/ui/propose", self.button_label().plain()).with_digest(&self.seen)]
    }
}

async fn show(visit: &PageContext, actions: &[Action], reason: &str, problem: Option<String>) -> Result {
    let request = tasks::request(&headline_actions(actions), &visit.names);
    let (others, words, similar, judged) = tokio::join!(
        describe_other_signers(visit, actions),
        meaning::describe_and_check(visit, actions),
        SimilarProposal::find(&request, visit),
        deployments::render_deployment_check(actions, visit)
    );
    let (words, plan) = words?;
    let problem = problem.or(plan.error().map(finding_sentence));
    let is_of_members = actions.iter().any(|action| action.name.contains("member") || action.name.contains("user"));
    let section = if is_of_members { Section::Members } else { Section::Service };
    let status = if problem.is_some() { StatusCode::BAD_REQUEST } else { StatusCode::OK };
    let document = json!(actions);
    // Replace invisible characters with JSON escapes. Otherwise the page's HTML escaper would spell them out, and the
    // form would submit altered actions.
    let text = text_diff::visible_in_json(&document.to_string()).into_owned();
    let is_long = text.len() > MAX_ACTIONS_BYTES;
    let ask = ConfirmProposalPage {
        frame: visit.frame(section),
        request,
        actions: if is_long { visit.site.cache_actions(text) } else { text },
        document: Some(document).filter(|_| !is_long),
        judged: judged?,
        seen: seen(&words),
        words: &words,
        risks: VoteRisks::read(visit.service(), actions).await?,
        similar: similar?,
        reason,
        problem,
        has_private_values: PrivateActions::new(actions)?.actions() != actions,
        decides: visit.my_record().is_some_and(client::Member::is_counted),
        others: others?,
        form: agent::random_id::<8>()?,
        limit: TimeLimit::start(),
    };
    Ok(approval_page_with(status, &ask))
}

/// Returns HTML that explains which members other than the viewer must sign a proposal.
async fn describe_other_signers(visit: &PageContext, actions: &[Action]) -> client::Result<Safe<String>> {
    let at_once = || Safe("This takes effect immediately, because no other votes are needed.".to_owned());
    if !visit.has_shipped_rules {
        let why = "This service's custom rules determine whose signatures are required. You can withdraw the proposal \
             until it is decided.";
        return Ok(Safe(why.to_owned()));
    }
    if needs_one_party(actions) {
        return Ok(at_once());
    }
    let mut others = required_approvers(actions, visit.viewer()).await?;
    others.retain(|id| !visit.is_me(id));
    if others.is_empty() {
        return Ok(at_once());
    }
    let mut names = visit.names_of(&others);
    names.sort_unstable();
    let names = first_names(&names, "/ui/members").0;
    // Operators can perform some actions without a vote.
    let is_operator = visit.my_record().is_some_and(|me| !me.is_counted());
    let unless = if is_operator { "Unless operators can make this change without a vote, " } else { "" };
    Ok(Safe(format!("{unless}{names} will be asked to vote. You can withdraw the proposal until it is decided.")))
}

/// Returns whether a single party can pass these actions alone, as is the case for actions that stop processing.
pub(crate) fn needs_one_party(actions: &[Action]) -> bool {
    !actions.is_empty() && actions.iter().all(tasks::needs_one_party)
}

/// Returns the actions to mention in the headline, omitting those that only prepare or restrict another action.
fn headline_actions(actions: &[Action]) -> Vec<Action> {
    let issuer: Vec<Action> = actions.iter().filter(|action| action.name == "set_jwt_issuer").cloned().collect();
    if issuer.is_empty() { actions.to_vec() } else { issuer }
}

/// Maximum size of the actions that a form submits back. Larger actions stay in the member agent, and the form carries
/// their digest.
const MAX_ACTIONS_BYTES: usize = 20_000;

/// Serves a long proposal's actions verbatim, looked up by digest.
async fn show_stored_actions(State(site): State<Site>, Path(digest): Path<String>) -> Result {
    let text = site.cached_actions(&digest).ok_or_else(expired_actions_error)?;
    Ok(proposals::raw_actions_response(&serde_json::from_str::<Vec<Action>>(&text).unwrap_or_default()))
}

fn expired_actions_error() -> Refusal {
    let why = "This page has expired, because your member agent restarted or you have since prepared other proposals. \
         Choose the files again.";
    Refusal::new(StatusCode::GONE, "Nothing was sent.", why)
}

#[derive(Debug, Deserialize)]
struct ProposalForm {
    actions: String,
    seen: String,
    #[serde(default)]
    reason: String,
    /// The unique form ID, used to detect double submission.
    #[serde(default)]
    form: String,
    /// Digest of the risks that the proposer accepts, if any.
    #[serde(default)]
    accept: String,
}

/// Parses a form's `actions` field, which contains either the actions as JSON or their digest.
pub(crate) fn parse_actions_field(field: &str, site: &Site) -> Result<Vec<Action>> {
    let broken = |why: serde_json::Error| Refusal::invalid("Not sent.", format!("The form is incomplete: {why}."));
    if crypto::is_sha256(field) {
        let kept = site.cached_actions(field).ok_or_else(expired_actions_error)?;
        return serde_json::from_str(&kept).map_err(broken);
    }
    serde_json::from_str(field).map_err(broken)
}

/// Shows a proposal's confirmation page again, for the second approver in a dual approval.
async fn show_for_approver(visit: PageContext, Form(form): Form<ProposalForm>) -> Result {
    let actions = parse_actions_field(&form.actions, &visit.site)?;
    show(&visit, &actions, &form.reason, None).await
}

/// Signs the proposal that was shown, and the member's vote for it.
async fn sign(visit: PageContext, Form(form): Form<ProposalForm>) -> Result {
    require_membership(&visit)?;
    let actions = parse_actions_field(&form.actions, &visit.site)?;
    let (words, plan) = meaning::describe_and_check(&visit, &actions).await?;
    check_seen("The subject of this proposal", &form.seen, &words)?;
    if plan.error().is_some() {
        return show(&visit, &actions, &form.reason, None).await;
    }
    // Collapse whitespace, because a reason must be a single line.
    let reason = collapse_whitespace(&form.reason);
    if let Some(problem) = reason_length_error(&reason) {
        return show(&visit, &actions, &form.reason, Some(problem)).await;
    }
    let sent = visit.site.submitted_proposal(&form.form);
    let mut made = sent.lock().await;
    if let Some(id) = made.as_ref().filter(|_| !form.form.is_empty()) {
        return Ok(redirect_to(&format!("/ui/proposals/{id}")));
    }
    let acceptance = match VoteRisks::read(visit.service(), &actions).await?.acceptance(&form.accept) {
        Ok(acceptance) => acceptance,
        Err(problem) => return show(&visit, &actions, &form.reason, Some(problem)).await,
    };
    match submit(&visit, &plan, Some(&reason), acceptance, BTreeMap::new()).await {
        Ok(id) => {
            *made = Some(id.clone());
            if actions.iter().any(|action| action.name == TRANSITION_SERVICE_TO_OPEN) {
                drill::run_if_due(&visit.site, &visit.session).await;
            }
            Ok(redirect_to(&format!("/ui/proposals/{id}")))
        }
        Err(why) if (400..500).contains(&why.status()) => {
            show(&visit, &actions, &form.reason, Some(crate::error_page::user_message(&why))).await
        }
        Err(why) => Err(why.into()),
    }
}

/// Makes a proposal and returns its ID. With a `reason`, which can be empty, also votes for it, which carries the
/// `chosen` items over.
pub(crate) async fn submit(
    visit: &PageContext,
    plan: &ProposalPlan<'_>,
    reason: Option<&str>,
    acceptance: Acceptance,
    chosen: BTreeMap<String, bool>,
) -> Result<String, Failure> {
    let approval = |reason| OwnVote::IfPossible { reason: Some(reason).filter(|reason: &&str| !reason.is_empty()) };
    let vote = reason.map_or(OwnVote::None, approval);
    let proposing = visit.session.signed(|service| async move {
        Box::pin(plan.apply(vote, &service.accepting(acceptance))).await.map_err(crate::owner::failed)
    });
    let proposed = proposing.await?;
    if let Some(why) = &proposed.vote_failure {
        // The proposal's page asks for the vote.
        tracing::warn!(%why, "the proposer's vote on a new proposal was refused");
    }
    if reason.is_some() && !chosen.is_empty() {
        let reporter = visit.site.notices.reporter();
        if proposed.vote_failure.is_some() {
            reporter.note("warning: your vote was not cast, so choose again what it carries over");
        } else if let Err(why) = Box::pin(super::carry_over::sign(&proposed.outcome.proposal.id, chosen, visit)).await {
            reporter.note(format!(
                "warning: could not carry over what you chose: {}",
                crate::error_page::user_message(&why)
            ));
        }
    }
    Ok(proposed.outcome.proposal.id)
}

// Detection of open proposals that request the same thing. If two are accepted, the later replaces the earlier.

/// Maximum number of open proposals that are compared with a new proposal to detect duplicates.
const MAX_COMPARED: usize = 50;

#[derive(Debug)]
struct SimilarProposal {
    id: String,
    /// The proposer's name, or `None` if the caller proposed it.
    by: Option<String>,
}

impl SimilarProposal {
    /// Finds the open proposals whose description matches `request`.
    async fn find(request: &Phrase, visit: &PageContext) -> client::Result<Vec<Self>> {
        let service = visit.service();
        let open: Vec<Proposal> =
            service.proposals().await?.into_iter().filter(Proposal::is_open).take(MAX_COMPARED).collect();
        let mut requests = Vec::new();
        for proposal in &open {
            requests.push(service.proposal_actions(&proposal.id));
        }
        let mut similar = Vec::new();
        for (proposal, actions) in open.iter().zip(join_all(requests).await) {
            let actions: Vec<Action> = headline_actions(&actions?);
            if tasks::request(&actions, &visit.names) == *request {
                let is_mine = visit.is_me(&proposal.proposer_id);
                let by = (!is_mine).then(|| visit.names.of(&proposal.proposer_id).to_owned());
                similar.push(Self { id: proposal.id.clone(), by });
            }
        }
        Ok(similar)
    }
}
