//! Jobs: scripts that read raw rows, and that the owners of their inputs approve.
//!
//! A party proposes a version of a job (`propose`), and each owner reads and signs it on the document's page
//! (`approval`). An approved version is started (`start`), and the run is tracked (`runs`) until it has an output. The
//! output is a result, which `results` displays.

pub(crate) mod approval;
mod changes;
mod listing;
mod output_key;
mod propose;
pub(crate) mod runs;
mod start;
pub(crate) mod summary;
pub(crate) mod urls;

use askama::{Template, filters::Safe};
use client::TermsStatus;
use tasks::{
    CurrentText,
    jobs::{Catalogue, JobSummary, JobVersion, RunConditions, VersionState},
};

use crate::{
    FormPermission,
    context::{ContractContext, PageContext},
    error_page::Result,
    page::render_part,
    routes::Routes,
};
use summary::VersionRow;

pub(crate) fn routes() -> Routes {
    let new = "/ui/contracts/{id}/new-job";
    let job = "/ui/contracts/{id}/jobs/{document}";
    Routes::new()
        .page(new, propose::show)
        .upload(&format!("{new}/check-job"), FormPermission::Prepare, propose::MAX_UPLOAD_BYTES, propose::check)
        .form(&format!("{new}/look"), FormPermission::Look, propose::show_signed)
        .form(&format!("{new}/propose-job"), FormPermission::Proposals, propose::sign)
        .page(job, start::show)
        .page(&format!("{job}/status"), approval::poll)
        .form(&format!("{job}/ask"), FormPermission::Ask, start::run)
        .form(&format!("{job}/consent"), FormPermission::Consent, start::consent)
        .form("/ui/contracts/{id}/questions/{question}/cancel", FormPermission::Ask, runs::cancel)
        .form("/ui/contracts/{id}/output-key", FormPermission::Prepare, output_key::show)
        .page("/ui/contracts/{id}/runs", runs::show_all)
        .page("/ui/contracts/{id}/latest-runs", runs::poll_rows)
}

#[derive(Template)]
#[template(path = "jobs/section.html")]
struct JobsSection<'a> {
    /// For each job, its newest approved version and any newer version.
    versions: Vec<VersionRow>,
    /// The most recent runs, as a live fragment.
    runs: Safe<String>,
    /// URL of the form for proposing a job, if the viewer can propose one.
    new: Option<String>,
    /// URL of the form that shows the viewer's key, if the contract allows private outputs.
    output_key: Option<String>,
    form_token: &'a str,
}

/// Renders a contract's jobs section. It is empty if the contract has no jobs and the viewer cannot propose any.
pub(crate) async fn section(
    visit: &PageContext,
    now: &CurrentText,
    status: Option<&TermsStatus>,
) -> Result<Safe<String>> {
    let contract = now.id.as_str();
    // The service refuses jobs in a contract without result terms, so such a contract needs no further requests.
    let Some(status) = status.filter(|status| tasks::agreement::terms::in_force(status).results.is_some()) else {
        return Ok(Safe(String::new()));
    };
    let view = ContractContext::new(visit, contract);
    let jobs = Catalogue::read(visit.service(), contract).await?.jobs().await?;
    let can_propose = can_propose(visit, status);
    if jobs.is_empty() && !can_propose {
        return Ok(Safe(String::new()));
    }
    let (runs, conditions) = match jobs.is_empty() {
        true => (Safe(String::new()), RunConditions::default()),
        false => {
            let reading = Box::pin(RunConditions::read(visit.service(), contract));
            let (runs, conditions) = tokio::join!(runs::recent(view, None), reading);
            (runs?, conditions?)
        }
    };
    let versions = jobs.iter().flat_map(current_versions);
    render_part(&JobsSection {
        versions: versions.map(|version| VersionRow::new(visit, version, &conditions)).collect(),
        runs,
        new: can_propose.then(|| urls::new_job(contract)),
        output_key: (can_propose && tasks::agreement::terms::in_force(status).private_outputs)
            .then(|| view.part_url("output-key")),
        form_token: visit.site.form_token(),
    })
}

/// Returns the name, URL and number of remaining runs of each approved job, unless something blocks those runs.
pub(crate) async fn runs_left(visit: &PageContext, contract: &str) -> Result<Vec<(String, String, u64)>> {
    let service = visit.service();
    let jobs = async { Catalogue::read(service, contract).await?.jobs().await };
    let (jobs, conditions) = tokio::try_join!(jobs, Box::pin(RunConditions::read(service, contract)))?;
    let is_blocked =
        |version: &JobVersion| conditions.obstacle(version, &visit.names).is_some_and(|why| why.blocks_approved_runs());
    let approved = jobs.iter().filter_map(|job| job.approved.as_ref()).filter(|version| !is_blocked(version));
    let left = |version: &JobVersion| {
        let address = urls::start(contract, &version.document.id);
        (version.name.clone(), address, version.runs_left())
    };
    Ok(approved.map(left).collect())
}

fn current_versions(job: &JobSummary) -> impl Iterator<Item = &JobVersion> {
    let newer = Some(&job.newest).filter(|newest| newest.state != VersionState::Approved);
    newer.into_iter().chain(&job.approved)
}

/// Returns whether the viewer is a party to a current contract without a budget, in which every reviewer must approve
/// each result.
fn can_propose(visit: &PageContext, status: &TermsStatus) -> bool {
    let terms = tasks::agreement::terms::in_force(status);
    let me = visit.session.member_id();
    let results = terms.results.as_ref();
    status.replaced_by.is_none()
        && terms.budgets.is_empty()
        && me.is_some_and(|me| terms.has_party(me) != Some(false))
        && results.is_some_and(|results| results.needed() >= results.reviewers.len())
}
