//! A contract's Agreement tab: its text, terms, signatures, policy, deployment and proofs.

use askama::{Template, filters::Safe};
use client::{
    ContractState, EarlierDraft, InboxItem, InboxKind, LogEntry, Names, PolicyStatus, TermsStatus, TxId, Vote,
};
use itertools::Itertools;
use protocol::JsonFields as _;
use serde::Deserialize;
use serde_json::Value;
use tasks::{CurrentText, agreement::annexes::InheritedAnnex, data::trusted_hosts::TrustedHosts};
use tokio::join;

use super::{
    annexes::{Annex, AnnexCache},
    deployment::{AgreedImages, MAX_PROPOSALS},
    header,
    in_force::RulesInForce,
    software, spending,
};
use crate::{
    assessment::warning,
    authors::TransactionAuthors,
    checklist,
    clean_rooms::{consent, proof},
    context::{ContractContext, PageContext},
    contract_tabs::Tab,
    document_view::DocumentView,
    drafts::{self, Discussions, DraftChanges, UnsuccessfulProposal},
    error_page::Result,
    page::{PageLayout, Section},
    policy,
    proposals::change::ChangeSection,
    queries::catalog,
    signatures::Signature,
    terms,
    text::{list, name},
    text_pages::{TextPage as _, TextPages as _},
    user::{ApprovalPage, FormAction, FormSection, approval_page},
};

/// Maximum length of a purpose that is quoted at the top of the page.
const MAX_PURPOSE_CHARS: usize = 200;

#[derive(Template)]
#[template(path = "contracts/agreement.html")]
struct AgreementPage<'a> {
    frame: PageLayout,
    header: Safe<String>,
    now: &'a CurrentText,
    status: Option<&'a TermsStatus>,
    /// When the contract came into force.
    since: Option<i64>,
    /// The draft's author and timestamp.
    draft: Option<&'a EarlierDraft>,
    author: Option<String>,
    purpose: Option<String>,
    /// The version, saved concurrently by another author, with which the viewer's edit of the draft was just merged.
    merged: Option<&'a String>,
    /// The members that have signed the contract, as HTML.
    signed: Safe<String>,
    /// Proposals about the contract that await the member's vote.
    awaiting: Vec<&'a InboxItem>,
    /// The steps that remain, if the contract is not accepted yet and so has no overview.
    checklist: Safe<String>,
    consent: consent::ConsentSection,
    terms: Safe<String>,
    /// A legend for the change highlights in the contract's terms.
    marks: Option<String>,
    risks: Safe<String>,
    /// The most recent budget charges.
    spending: Safe<String>,
    /// The software versions that the contract's clean rooms run.
    software: Safe<String>,
    whole: DocumentView,
    annexes: Vec<Annex>,
    /// The annexes of the contracts that this one replaces.
    inherited: Vec<InheritedAnnex>,
    /// What a draft would change in the contract that it replaces.
    amendment: Vec<ChangeSection>,
    /// The draft's most recent proposal, if it was not accepted.
    ended: Option<UnsuccessfulProposal>,
    policy: Option<AgreedPolicy>,
    /// Labels for the outputs that may leave the clean rooms in addition to results.
    outputs: Vec<String>,
    /// Changes since the viewer last looked at the contract.
    changes: Vec<ChangeSection>,
    deployment: Option<AgreedImages>,
    /// Whether the viewer is a member, and so can propose a policy or deployment.
    is_member: bool,
    proof: Safe<String>,
    discussions: Discussions,
    next: FormSection,
    /// Why the draft cannot be proposed in its current form.
    obstacle: Option<&'a str>,
    /// Whether the contract is a draft that the viewer can change.
    is_editable: bool,
    /// Whether `cgs dev` serves this page.
    is_simulation: bool,
}

/// The attestation policy for the contract's clean rooms.
struct AgreedPolicy {
    html: Safe<String>,
    /// An accepted policy that takes effect later, with its start time.
    next: Option<(Option<i64>, Safe<String>)>,
    warnings: Vec<String>,
    /// Whether this is the kind of policy that `cgs dev` sets: any workload may run, and the service has no TEE.
    is_for_simulation: bool,
    /// Whether only trusted hosts are admitted, which need no deployment.
    has_only_trusted_hosts: bool,
    proposals: Vec<String>,
}

/// Query parameters that add a notice to the contract page, for example after saving a draft.
#[derive(Debug, Default, Deserialize)]
pub(super) struct PageNote {
    /// The version, saved concurrently by another author, with which the viewer's edit of the draft was merged.
    merged: Option<String>,
    /// Index of the clause on which the viewer is starting a comment.
    on: Option<String>,
}

pub(super) async fn page(visit: &PageContext, annexes: &AnnexCache, now: &CurrentText, note: &PageNote) -> Result {
    let service = visit.service();
    let id = &now.id;
    let view = ContractContext::new(visit, id);
    let (status, policy) = tokio::try_join!(terms::status(service, id), service.policy_status(id))?;
    let status = status.map(|status| terms::with_names(status, &visit.names));
    let is_agreed = now.state == ContractState::Accepted;
    let on = note.on.as_ref().and_then(|on| on.parse().ok());
    let (rules, log, signers, draft, read, obstacle, discussions, spending, software, consent, annexes, risks) = join!(
        RulesInForce::read(service, now, status.as_ref(), &policy),
        drafts::proposal_log(now, service),
        drafts::signers(now, visit),
        drafts::draft_authorship(now, service),
        DraftChanges::load(now, visit),
        drafts::obstacle(now, visit),
        Discussions::load(now, on, visit),
        spending::html(service, id, status.as_ref()),
        software::html(service, id, is_agreed),
        consent::beside_agreement(view),
        annexes.for_contract(id, service),
        Box::pin(risks_html(now, status.as_ref(), visit))
    );
    let (inherited, amendment) =
        join!(Box::pin(inherited_annexes(now, visit)), Box::pin(drafts::amendment_changes(now, visit)));
    let read = read?;
    let signers = signers?;
    let obstacle = obstacle?;
    let discussions = discussions?;
    let (changes, outputs, deployment) = match rules? {
        Some((rules, deployment)) => (rules.changes(id, visit)?, rules.outputs, Some(deployment)),
        None => (Vec::new(), Vec::new(), None),
    };
    let (checklist, proof) = match is_agreed {
        true => (Safe(String::new()), proof::section(view, now)?),
        false => (checklist::section(visit, id).await?, Safe(String::new())),
    };
    crate::risks::record_shown(visit, now, &policy);
    let signatures = signatures(now, &log, signers.as_deref(), visit);
    let page = AgreementPage {
        frame: visit.frame(Section::Contracts),
        header: header::html(now, Tab::Agreement)?,
        now,
        status: status.as_ref(),
        since: log.iter().find(|entry| entry.kind == "decision").and_then(|entry| entry.time),
        author: TransactionAuthors::draft_author(visit, draft.as_ref()).await,
        draft: draft.as_ref(),
        purpose: purpose(&now.data),
        merged: note.merged.as_ref().filter(|version| version.parse::<TxId>().is_ok()),
        signed: signers_phrase(now, signers.as_deref(), &visit.names),
        awaiting: proposals_awaiting_vote(visit, id),
        checklist,
        consent: consent?,
        terms: match &read.terms {
            Some(terms) => Safe(terms.0.clone()),
            None => terms_html(now, status.as_ref(), visit).await?,
        },
        marks: read.marks.clone(),
        risks: risks?,
        spending: spending?,
        software: software?,
        whole: read.render_text(now, &discussions.beside, &signatures),
        annexes: annexes?,
        inherited: inherited?,
        amendment: amendment?,
        ended: read.ended,
        policy: AgreedPolicy::from_status(policy, is_agreed, visit.site.runs_without_tee(service).await?)?,
        outputs,
        changes,
        deployment,
        is_member: visit.has_joined(),
        proof,
        discussions,
        next: drafts::render_next_steps(now, visit, obstacle.as_ref()).await?,
        obstacle: obstacle.as_ref().map(|obstacle| obstacle.why.as_str()),
        is_editable: now.state == ContractState::Draft && drafts::may_edit(obstacle.as_ref()),
        is_simulation: visit.site.tools.simulation.is_some(),
    };
    Ok(approval_page(&page))
}

impl ApprovalPage for AgreementPage<'_> {
    fn plain_headline(&self) -> String {
        drafts::headline(self.now).plain().to_owned()
    }

    fn actions(&self) -> Vec<FormAction> {
        let sections = [&self.consent.form, &self.next];
        sections.into_iter().flat_map(|section| section.actions.clone()).collect()
    }
}

impl AgreementPage<'_> {
    fn is_replaced(&self) -> bool {
        self.status.is_some_and(|status| status.replaced_by.is_some())
    }

    fn is_in_force(&self) -> bool {
        self.status.is_none_or(|status| status.live) && self.consent.withdrawn.is_empty()
    }

    fn has_only_trusted_hosts(&self) -> bool {
        self.policy.as_ref().is_some_and(|policy| policy.has_only_trusted_hosts)
    }

    fn has_policy(&self) -> bool {
        self.policy.as_ref().is_some_and(|policy| !policy.html.0.is_empty())
    }

    fn may_be_simulation(&self) -> bool {
        self.policy.as_ref().is_some_and(|policy| policy.is_for_simulation)
    }

    /// Returns whether the page belongs to `cgs dev` and has its policy. Only then is the policy folded away, since
    /// the same policy on any other service is a real danger.
    fn has_simulated_room(&self) -> bool {
        self.is_simulation && self.may_be_simulation()
    }
}

async fn inherited_annexes(now: &CurrentText, visit: &PageContext) -> client::Result<Vec<InheritedAnnex>> {
    let proposal = Some(now.proposal.as_str()).filter(|id| !id.is_empty());
    let Some(replaced) = now.known_terms().replaces else { return Ok(Vec::new()) };
    let mut annexes = tasks::agreement::annexes::inherited(visit.service(), proposal, &replaced).await?;
    annexes.retain(|annex| !annex.is_late);
    Ok(annexes)
}

/// Renders the contract's risks, including whose countersignature it waits for.
async fn risks_html(
    now: &CurrentText,
    status: Option<&TermsStatus>,
    visit: &PageContext,
) -> client::Result<Safe<String>> {
    let known = status.map_or_else(|| now.known_terms(), tasks::agreement::terms::in_force);
    let signers = tasks::agreement::terms::fetch_countersigners(visit.service(), &now.id, &known, &visit.names);
    let (risks, signers) = tokio::try_join!(terms::risks(&visit.site, visit.service()), signers)?;
    Ok(Safe(std::iter::once(risks.0).chain(signers.into_iter().map(terms::sentence)).join("<br>")))
}

/// Renders the contract's terms. Budgets that protect a table are shown as privacy budgets.
async fn terms_html(now: &CurrentText, status: Option<&TermsStatus>, visit: &PageContext) -> Result<Safe<String>> {
    let tables = if status.is_some_and(|status| !status.budgets.is_empty()) {
        // The tables are needed only to label budgets as privacy budgets. If they cannot be listed, the terms show a
        // general note about budget units instead.
        catalog::tables(visit.service(), &now.id).await.unwrap_or_default()
    } else {
        Vec::new()
    };
    let privacy_budgets: Vec<&str> = tables.iter().map(|description| description.table.budget.as_str()).collect();
    Ok(terms::html(now.purpose, now.terms.as_ref(), status, &privacy_budgets, &visit.names)?)
}

impl AgreedPolicy {
    /// Renders an attestation policy. Returns `None` for a draft that has no policy.
    fn from_status(policy: PolicyStatus, is_agreed: bool, is_virtual: bool) -> askama::Result<Option<Self>> {
        let html = policy::summary_html(&policy.present.claims)?;
        let next = match &policy.next {
            Some(next) => Some((crate::text::parse(&next.from), policy::html(&next.claims)?)),
            None => None,
        };
        let has_policy = is_agreed || !html.0.is_empty();
        let warnings = policy::warnings(&policy.present.claims);
        Ok(has_policy.then(|| Self {
            html,
            next,
            warnings: warnings.iter().map(|message| warning(message)).collect(),
            is_for_simulation: is_virtual && policy::allows_any_program(&policy.present.claims),
            has_only_trusted_hosts: TrustedHosts::from_policy(&policy).is_permission_needed(),
            proposals: policy.present.proposal_ids,
        }))
    }
}

/// Returns the proposals about a contract that await the member's vote.
fn proposals_awaiting_vote<'a>(visit: &'a PageContext, contract: &str) -> Vec<&'a InboxItem> {
    let is_about_it =
        |item: &&InboxItem| item.kind == InboxKind::Proposal && item.contract.as_deref() == Some(contract);
    visit.inbox.items.iter().filter(is_about_it).collect()
}

/// Returns the signatures shown below an accepted contract or document. `signers` lists the parties, or is `None` if
/// all members voted.
pub(crate) fn signatures(
    now: &CurrentText,
    log: &[LogEntry],
    signers: Option<&[String]>,
    visit: &PageContext,
) -> Vec<Signature> {
    let signature = |vote: &Vote| {
        let ballot = log.iter().find(|entry| entry.kind == "ballot" && entry.by.as_deref() == Some(&vote.member_id));
        Signature {
            name: visit.names.of(&vote.member_id).to_owned(),
            is_me: visit.is_me(&vote.member_id),
            vote: Some(vote.vote),
            time: ballot.and_then(|ballot| ballot.time),
            reason: ballot.and_then(|ballot| ballot.reason.clone()),
            is_needed: signers.is_none_or(|signers| signers.contains(&vote.member_id)),
        }
    };
    now.votes
        .iter()
        .flatten()
        .map(signature)
        .sorted_by(|first, other| (!first.is_needed, &first.name).cmp(&(!other.is_needed, &other.name)))
        .collect()
}

/// Extracts the purpose that the parties wrote in a JSON contract, if it is short enough to quote.
fn purpose(data: &Value) -> Option<String> {
    let text = ["purpose", "title", "description"].into_iter().find_map(|name| data.text(name))?;
    let is_short = text.chars().count() <= MAX_PURPOSE_CHARS && !text.trim().is_empty();
    is_short.then(|| text.trim().trim_end_matches('.').to_owned())
}

/// Returns the start of a sentence about who signed an accepted contract, such as "ada and birch have", as HTML.
fn signers_phrase(now: &CurrentText, signers: Option<&[String]>, names: &Names) -> Safe<String> {
    let has_signed = |vote: &&Vote| vote.vote && signers.is_none_or(|signers| signers.contains(&vote.member_id));
    let votes = now.votes.iter().flatten().filter(has_signed);
    let signers: Vec<String> = votes.map(|vote| name(names.of(&vote.member_id))).sorted().collect();
    let have = if signers.len() == 1 { "has" } else { "have" };
    Safe(format!("{} {have}", list(&signers)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn purpose_is_quoted_only_if_short() {
        assert_eq!(purpose(&json!({"purpose": " Train a model. "})).as_deref(), Some("Train a model"));
        assert_eq!(purpose(&json!({"purpose": "x".repeat(201)})), None);
        assert_eq!(purpose(&json!("purpose")), None);
    }

    #[test]
    fn only_open_policy_on_virtual_service_is_simulation() {
        let open = "4f4448c67f3c8dfc8de8a5e37125d807dadcc41f06cf23f615dbd52eec777d10";
        let is_for_simulation = |host_data: &str, is_virtual: bool| {
            let status = json!({"policy": {"x-ms-sevsnpvm-hostdata": [host_data]}, "proposalIds": []});
            let policy = AgreedPolicy::from_status(serde_json::from_value(status).unwrap(), true, is_virtual);
            policy.unwrap().unwrap().is_for_simulation
        };
        assert!(is_for_simulation(open, true));
        assert!(!is_for_simulation(open, false));
        assert!(!is_for_simulation(&"ab".repeat(32), true));
    }
}
