//! A contract's Overview tab, which fits one screen: the member's tasks and consent, the latest results, and how many
//! answers and runs are left.

use askama::{Template, filters::Safe};
use client::{TermsStatus, custody::Guarantee};
use tasks::CurrentText;

use super::{
    header,
    in_force::{self, RulesInForce},
    policy_notice,
};
use crate::{
    checklist,
    clean_rooms::consent,
    context::{ContractContext, PageContext},
    contract_tabs::Tab,
    error_page::Result,
    host_permission::HostPermission,
    jobs,
    page::{self, PageLayout, Section},
    queries, results, tables, terms,
};

/// Maximum number of analyses and jobs whose remaining uses are listed.
const MAX_ALLOWANCES: usize = 3;

#[derive(Template)]
#[template(path = "contracts/overview.html")]
struct OverviewPage<'a> {
    frame: PageLayout,
    header: Safe<String>,
    contract: &'a str,
    /// Why clean rooms receive nothing.
    obstacle: Option<Safe<String>>,
    /// Whether the terms, policy or deployment have changed since the viewer last looked.
    has_changed: bool,
    policy_notice: Safe<String>,
    /// The trusted hosts, if the policy admits any.
    host: Option<HostPermission>,
    /// `None` if the member has no data in the contract, or the check has failed.
    guarantee: Option<Guarantee>,
    tasks: Safe<String>,
    consent: consent::ConsentSection,
    /// `None` if the terms do not provide for results.
    results: Option<Safe<String>>,
    allowances: Vec<Allowance>,
}

/// How often an approved analysis or job can still be used.
struct Allowance {
    title: String,
    address: String,
    left: u64,
    /// `answer` or `run`.
    noun: &'static str,
}

impl OverviewPage<'_> {
    fn sentence(guarantee: &Guarantee) -> Safe<String> {
        crate::text::with_code(&text_diff::sentence(&guarantee.to_string()))
    }

    fn allowance_heading(&self) -> &'static str {
        let has = |noun| self.allowances.iter().any(|allowance| allowance.noun == noun);
        match (has("answer"), has("run")) {
            (true, true) => "Answers and runs left",
            (true, false) => "Answers left",
            (false, _) => "Runs left",
        }
    }
}

/// Shows the overview. It holds the consent switch, so it must load even if its other panels cannot.
pub(super) async fn page(visit: &PageContext, now: &CurrentText) -> Result {
    let service = visit.service();
    let contract = now.id.as_str();
    let view = ContractContext::new(visit, contract);
    let Ok((status, policy)) = tokio::try_join!(terms::status(service, contract), service.policy_status(contract))
    else {
        return consent_only(visit, now).await;
    };
    let status = status.map(|status| terms::with_names(status, &visit.names));
    let status = status.as_ref();
    let (guarantee, tasks, consent, results, allowances, rules) = tokio::join!(
        Box::pin(service.guarantee(contract)),
        async {
            checklist::panel(visit, contract, tables::undelivered_tables(visit, contract).await.ok().as_deref()).await
        },
        consent::on_overview(view),
        results::latest(view),
        allowances(visit, contract, status),
        RulesInForce::read(service, now, status, &policy)
    );
    let consent = consent?;
    let rules = rules.ok().flatten().map(|(rules, _)| rules);
    let outputs = rules.as_ref().map(|rules| rules.outputs.as_slice());
    let unavailable = || Some(Safe("<p>The results could not be loaded.</p>".to_owned()));
    Ok(page::page(&OverviewPage {
        frame: visit.frame(Section::Contracts),
        header: header::html(now, Tab::Overview)?,
        contract,
        obstacle: in_force::obstacle(status, &consent.withdrawn),
        has_changed: rules.as_ref().is_some_and(|rules| rules.have_changed(contract, visit)),
        policy_notice: policy_notice::html(visit, contract, &policy, outputs, 1)?,
        host: Some(HostPermission::for_page(service, contract, now.state, &policy).await?)
            .filter(HostPermission::is_offered),
        guarantee: guarantee.ok().flatten(),
        tasks: tasks?,
        consent,
        results: results.unwrap_or_else(|_| unavailable()),
        allowances: allowances.unwrap_or_default(),
    }))
}

async fn consent_only(visit: &PageContext, now: &CurrentText) -> Result {
    Ok(page::page(&OverviewPage {
        frame: visit.frame(Section::Contracts),
        header: header::html(now, Tab::Overview)?,
        contract: &now.id,
        obstacle: Some(Safe("The terms and the policy could not be loaded.".to_owned())),
        has_changed: false,
        policy_notice: Safe(String::new()),
        host: None,
        guarantee: None,
        tasks: Safe(String::new()),
        consent: consent::on_overview(ContractContext::new(visit, &now.id)).await?,
        results: None,
        allowances: Vec::new(),
    }))
}

async fn allowances(visit: &PageContext, contract: &str, status: Option<&TermsStatus>) -> Result<Vec<Allowance>> {
    let is_usable =
        |status: &TermsStatus| status.reason.is_none() && tasks::agreement::terms::in_force(status).results.is_some();
    if !status.is_some_and(is_usable) {
        return Ok(Vec::new());
    }
    let (answers, runs) = tokio::join!(queries::answers_left(visit, contract), jobs::runs_left(visit, contract));
    let allowance = |noun| move |(title, address, left)| Allowance { title, address, left, noun };
    let answers = answers?.into_iter().map(allowance("answer"));
    Ok(answers.chain(runs?.into_iter().map(allowance("run"))).collect())
}
