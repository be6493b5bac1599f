//! The service page: the service's software and its attestation, the constitution, nodes, token issuers and settings.

mod confirmation;
mod machines;
pub(crate) mod rules;
mod settings;
mod verifiers;
mod warnings;

use std::collections::BTreeSet;

use askama::{Template, filters::Safe};
use axum::Extension;
use client::{
    ClientError, Service,
    assessment::{Assessment, Expectations, assess_state},
};
use crypto::Certificate;
use protocol::api::SnpPolicy;

use crate::{
    FormPermission,
    assessment::{self, PropertyCheck, UnilateralPowers, VerdictSummary},
    context::PageContext,
    document_view,
    error_page::Result,
    page::{self, PageLayout, Section},
    proposals::create::ProposalFields,
    read_marks::shown,
    routes::Routes,
    text::short,
    user::{ApprovalPage, FormAction, approval_page},
};
use confirmation::{Confirmation, sign};
use machines::{Issuers, Machine, MachineState};
use rules::Rules;
use settings::Settings;
use verifiers::VerifierCache;

const CONFIRMATION_URL: &str = "/ui/service/confirmation";

pub(crate) fn routes() -> Routes {
    Routes::new()
        .page("/ui/service", service)
        .page("/ui/service/rules", download_constitution)
        .form(CONFIRMATION_URL, FormPermission::Confirmations, sign)
        .with_extension(VerifierCache::default())
}

#[derive(Template)]
#[template(path = "service.html")]
struct ServicePage {
    frame: PageLayout,
    /// Address of the node that the web UI is connected to.
    address: String,
    /// Expiry time of the service certificate.
    ends: Option<i64>,
    judgement: VerdictSummary,
    /// Warnings that need a member's attention, rendered as HTML list items.
    warnings: Safe<String>,
    /// Changes since the user last viewed the service page.
    changes: Option<Safe<String>>,
    checks: Vec<PropertyCheck>,
    alone: Vec<UnilateralPowers>,
    /// Number of voting members.
    deciders: usize,
    /// Number of members who hold a recovery share.
    holders: usize,
    rules: Rules,
    machines: Vec<Machine>,
    admitted: SnpPolicy,
    issuers: Issuers,
    settings: Settings,
    may_propose: bool,
    /// Empty initial values for the page's form fields.
    fields: ProposalFields,
    confirmation: Confirmation,
}

impl ApprovalPage for ServicePage {
    fn plain_headline(&self) -> String {
        format!("{} {}", self.judgement.begin, self.judgement.end)
    }

    fn actions(&self) -> Vec<FormAction> {
        if !self.confirmation.is_possible {
            return Vec::new();
        }
        let confirm = FormAction::new(CONFIRMATION_URL, "confirm the state of the service");
        vec![confirm.with_digest(&self.confirmation.seen)]
    }
}

async fn service(visit: PageContext, Extension(verifiers): Extension<VerifierCache>) -> Result {
    let service = visit.service();
    let (assessment, verifiers, machines, admitted, issuers, settings) = tokio::join!(
        assess_current_state(service),
        verifiers.get_or_fetch(service),
        Machine::fetch_all(service),
        async { if_allowed(service.snp_join_policy().await).map(Option::unwrap_or_default) },
        Issuers::fetch(service),
        Settings::fetch(service),
    );
    let mut assessment = assessment?;
    assessment.findings.extend(verifiers?);
    let machines = machines?;
    let issuers = issuers?;
    let settings = settings?;
    let warnings = warnings::render(&visit, &assessment, &machines, &issuers, &settings)?;
    let present = describe_state(&assessment, &machines, &issuers, &settings);
    Ok(approval_page(&ServicePage {
        frame: visit.frame(Section::Service),
        address: service.connection().url().trim_start_matches("https://").to_owned(),
        ends: Certificate::from_pem(&settings.info.certificate).ok().map(|certificate| certificate.not_after()),
        judgement: assessment::summarize_for_member(&assessment),
        warnings,
        changes: render_changes(&present, &visit),
        checks: assessment::checks(&assessment),
        alone: assessment::unilateral_powers(&assessment.powers),
        deciders: assessment::count_voting_members(&visit.members),
        holders: visit.members.iter().filter(|member| member.holds_share() || member.holds_recovery_secret()).count(),
        rules: Rules::new(&assessment.constitution),
        may_propose: visit.has_joined(),
        fields: ProposalFields::default(),
        confirmation: Confirmation::new(&visit, &assessment),
        machines,
        admitted: admitted?,
        issuers,
        settings,
    }))
}

/// Describes the state that members or operators can change, one sentence per item. The result is a set because
/// different nodes list the cluster's nodes in different orders.
fn describe_state(
    assessment: &Assessment,
    machines: &[Machine],
    issuers: &Issuers,
    settings: &Settings,
) -> BTreeSet<String> {
    let rules = crypto::sha256_hex(&assessment.constitution);
    let shares = settings.info.configuration.recovery_threshold;
    let mut all = BTreeSet::from([
        format!("Rules with digest {}…", short(&rules)),
        format!("Recovery shares required: {shares}"),
    ]);
    all.extend(settings.delegations.iter().map(|delegation| delegation.text.to_owned()));
    let running = machines.iter().filter(|machine| machine.state != MachineState::Retired);
    all.extend(running.map(|machine| format!("Node {}", machine.name)));
    all.extend(issuers.trusted.iter().map(|issuer| format!("Users from {} can sign in", issuer.name)));
    all
}

/// Renders the changes since the user last viewed the service page, or returns `None` if nothing changed.
fn render_changes(now: &BTreeSet<String>, visit: &PageContext) -> Option<Safe<String>> {
    let before = shown::track_recent_change(visit, "service", now)?;
    let gone: Vec<String> = before.difference(now).cloned().collect();
    let new: Vec<String> = now.difference(&before).cloned().collect();
    (gone.len() + new.len() > 0).then(|| document_view::changed_list(&gone, &new))
}

/// Assesses the service from the viewpoint of an existing member, without an invitation or an expected build.
async fn assess_current_state(service: &Service) -> client::Result<Assessment> {
    let constitution = sandbox::DEFAULT_CONSTITUTION;
    assess_state(service, Expectations { constitution, invitation: None, build: None }).await
}

/// Serves the constitution as a plain-text download.
async fn download_constitution(visit: PageContext) -> Result {
    let text = visit.service().constitution().await?;
    let name = "attachment; filename=\"constitution.js\"".to_owned();
    Ok(page::download("text/plain; charset=utf-8", name, text))
}

/// Maps a refused request to `None`. The service may refuse this particular caller, or refuse everyone until it is
/// open.
pub(crate) fn if_allowed<T>(answer: client::Result<T>) -> client::Result<Option<T>> {
    match answer {
        Err(ClientError::Refused { .. }) => Ok(None),
        answer => answer.map(Some),
    }
}
