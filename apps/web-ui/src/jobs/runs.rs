//! Shows a run's status, on its own page until it has an output and as a row in lists, and cancels a run.

use askama::{Template, filters::Safe};
use axum::{
    extract::{Path, Query},
    response::IntoResponse as _,
};
use client::{Names, RunStatus};
use http::StatusCode;
use serde::Deserialize;
use strict_input::json::unquoted;
use tasks::jobs::{Run, RunStage, explain_start_failure};

use super::{
    summary::{JobStep, label},
    urls,
};
use crate::{
    FormPermission,
    context::{ContractContext, PageContext, PartContext},
    error_page::{Refusal, Result},
    form::{EmptyForm, Form},
    page::{PageLayout, Section, page, redirect_to},
    polling::{self, PollQuery},
    rich_text::RichText,
    text::{list, parse, segment},
    user::{describe_signature, has_permission},
};

/// Maximum number of runs shown on the Analyses tab and on a job's page.
const MAX_ROWS: usize = 8;

/// Number of runs on each page of the full list.
const ROWS_PER_PAGE: usize = 50;

/// What was run, by whom and when.
#[derive(Debug)]
pub(crate) struct RunHeading {
    pub(crate) id: String,
    /// The job's name and version, followed by the run's parameter values.
    pub(crate) headline: RichText,
    pub(crate) asker: String,
    pub(crate) time: Option<i64>,
    /// URL of the page with the script.
    pub(crate) script: String,
    /// URL of the form that starts another run with the same values.
    pub(crate) again: String,
}

impl RunHeading {
    pub(crate) fn new(context: &PartContext, run: &Run) -> Self {
        let question = &run.question;
        let start = urls::start(&run.contract, &question.analysis);
        Self {
            id: question.id.clone(),
            headline: headline(&run.name, run.number, question),
            asker: context.names.of(&question.by).to_owned(),
            time: parse(&question.time),
            script: urls::approval(&question.analysis),
            again: match serde_urlencoded::to_string(values(question)).unwrap_or_default().as_str() {
                "" => start,
                query => format!("{start}?{query}"),
            },
        }
    }
}

/// Returns the headline of the run that a question stands for, or `None` if the question is not a run.
pub(crate) fn headline_of(contract: &str, question: &RunStatus) -> Option<RichText> {
    let (name, number) = protocol::jobs::parse_document_id(contract, &question.analysis)?;
    Some(headline(name, number, question))
}

fn headline(name: &str, number: u32, question: &RunStatus) -> RichText {
    let values = values(question).into_iter();
    let values: Vec<String> = values.map(|(name, value)| format!("{name} = {value}")).collect();
    match values.is_empty() {
        true => label(name, number),
        false => label(name, number).add_text(" ").add_name(&format!("({})", list(&values))),
    }
}

fn values(question: &RunStatus) -> Vec<(&str, String)> {
    let parameters = question.parameters.iter();
    parameters.map(|(name, value)| (name.as_str(), unquoted(value))).collect()
}

// The progress page.

#[derive(Template)]
#[template(path = "jobs/run.html")]
struct RunPage<'a> {
    frame: PageLayout,
    run: &'a Run,
    heading: RunHeading,
    progress: Safe<String>,
}

#[derive(Template)]
#[template(path = "jobs/progress.html")]
struct RunProgress<'a> {
    run: &'a Run,
    names: &'a Names,
    begun: Option<i64>,
    again: String,
    can_cancel: bool,
    cancel_permission: FormPermission,
    form_token: &'a str,
}

impl<'a> RunProgress<'a> {
    fn new(context: &'a PartContext, run: &'a Run) -> Self {
        let me = context.session.member_id();
        Self {
            run,
            names: &context.names,
            begun: run.question.begun.as_deref().and_then(parse),
            again: RunHeading::new(context, run).again,
            can_cancel: me.is_some_and(|me| run.can_cancel(me)),
            cancel_permission: cancel_permission(me, &run.question.by),
            form_token: context.site.form_token(),
        }
    }

    fn failure(&self) -> String {
        let code = self.run.question.failure.as_deref().unwrap_or_default();
        explain_start_failure(code)
    }
}

fn has_output(run: &Run) -> bool {
    matches!(run.stage, RunStage::InReview | RunStage::Released | RunStage::Rejected)
}

fn poll_url(run: &Run) -> String {
    format!("{}/live", urls::progress(run))
}

/// Shows a run's progress, or redirects to its output.
///
/// # Errors
/// Fails if the page cannot be rendered.
pub(crate) fn show(visit: &PageContext, run: &Run) -> Result {
    if has_output(run) {
        return Ok(redirect_to(&urls::output(run)));
    }
    Ok(page(&RunPage {
        frame: visit.frame(Section::Contracts),
        run,
        heading: RunHeading::new(visit, run),
        progress: polling::part(&poll_url(run), &RunProgress::new(visit, run))?,
    }))
}

/// Responds to a poll with the run's progress if it has changed. Once the run has an output, redirects the page to it.
///
/// # Errors
/// Fails if the page cannot be rendered.
pub(crate) fn poll(context: &PartContext, run: &Run, known: &PollQuery) -> Result {
    if has_output(run) {
        return Ok((StatusCode::OK, [("hx-redirect", urls::output(run))]).into_response());
    }
    polling::respond_to_poll(&poll_url(run), known, &RunProgress::new(context, run))
}

/// Signs a run's cancellation.
pub(super) async fn cancel(
    context: PartContext,
    Path((contract, id)): Path<(String, String)>,
    _: Form<EmptyForm>,
) -> Result {
    const REFUSED: &str = "The run was not cancelled.";
    let run = &Run::find(context.service(), &contract, &id).await?;
    if !has_permission(cancel_permission(context.session.member_id(), &run.question.by)) {
        let why = "You need signing permission to cancel a run that another party started.";
        return Err(Refusal::new(StatusCode::FORBIDDEN, REFUSED, why));
    }
    describe_signature(&format!("cancel the run {id} in {contract}"));
    let cancelling = context.session.signed(|service| async move { run.cancel(&service).await });
    let refusal = |why| Refusal::from_failure(&why, REFUSED).with_next_step(urls::progress(run), "Back to the run");
    cancelling.await.map_err(refusal)?;
    Ok(redirect_to(&urls::progress(run)))
}

/// Anyone who can start the member's runs can cancel them. Stopping another party's run is an owner's decision, like
/// withdrawing consent.
fn cancel_permission(member: Option<&str>, asker: &str) -> FormPermission {
    if member == Some(asker) { FormPermission::Ask } else { FormPermission::Consent }
}

// Lists of runs.

#[derive(Template)]
#[template(path = "jobs/runs.html")]
struct RunRows {
    heading: Option<&'static str>,
    rows: Vec<RunRow>,
    /// The URL and text of a link to further runs.
    more: Option<(String, String)>,
}

struct RunRow {
    address: String,
    heading: RunHeading,
    state: Safe<String>,
    /// Why the run is blocked, or what its group is waiting for.
    obstacle: Option<String>,
}

#[derive(Template)]
#[template(path = "jobs/all_runs.html")]
struct AllRunsPage<'a> {
    frame: PageLayout,
    contract: &'a str,
    total: usize,
    rows: RunRows,
}

#[derive(Debug, Deserialize)]
pub(super) struct RunsQuery {
    /// The job whose runs are listed, or `None` for all jobs.
    job: Option<String>,
    /// Number of newer runs to skip.
    #[serde(default)]
    skip: usize,
}

impl RunRow {
    /// `countersigners` are the members whose countersignature the contract waits for.
    fn new(context: &PartContext, run: &Run, countersigners: &[String]) -> Self {
        let state = match run.stage {
            _ if run.closed().is_some() => r#"<b class="no">Closed</b>"#.into(),
            _ if run.blocked.is_some() => r#"<b class="no">Blocked</b>"#.into(),
            RunStage::Cancelled => {
                format!("Cancelled by {}", context.list_members(run.question.cancelled_by.as_slice()).0)
            }
            RunStage::Waiting => "Waiting for the runner".into(),
            RunStage::Running if !countersigners.is_empty() => {
                format!("Waiting for {} to countersign", context.list_members(countersigners).0)
            }
            RunStage::Running => "Running".into(),
            RunStage::InReview if run.next_reviewers.iter().any(|id| context.is_me(id)) => {
                "<b>Awaiting your review</b>".into()
            }
            RunStage::InReview => format!("Awaiting review by {}", context.list_members(&run.awaited).0),
            RunStage::Released => "Released".into(),
            RunStage::Rejected => r#"<b class="no">Rejected</b>"#.into(),
            RunStage::NotStarted => r#"<b class="no">Failed to start</b>"#.into(),
            RunStage::Expired => r#"<b class="no">Expired</b>"#.into(),
        };
        Self {
            address: if has_output(run) { urls::output(run) } else { urls::progress(run) },
            heading: RunHeading::new(context, run),
            state: Safe(state),
            obstacle: run
                .blocked
                .as_ref()
                .map(|blocker| blocker.describe(&context.names))
                .or_else(|| run.progress.clone()),
        }
    }
}

/// Renders the most recent runs of one job, or of all jobs, as a live fragment.
pub(super) async fn recent(view: ContractContext<'_>, job: Option<&str>) -> Result<Safe<String>> {
    polling::part(&list_url(view, "latest-runs", job, 0), &recent_rows(view, job).await?)
}

/// Responds to a poll with the most recent runs if they have changed.
pub(super) async fn poll_rows(
    context: PartContext,
    Path(contract): Path<String>,
    Query(query): Query<RunsQuery>,
    Query(known): Query<PollQuery>,
) -> Result {
    let view = ContractContext::new(&context, &contract);
    let job = query.job.as_deref();
    polling::respond_to_poll(&list_url(view, "latest-runs", job, 0), &known, &recent_rows(view, job).await?)
}

/// Shows one page of runs, newest first.
pub(super) async fn show_all(
    visit: PageContext,
    Path(contract): Path<String>,
    Query(query): Query<RunsQuery>,
) -> Result {
    let view = ContractContext::new(&visit, &contract);
    let job = query.job.as_deref();
    let runs = Run::list(visit.service(), &contract, job).await?;
    let countersigners = awaited_countersigners(view, &runs).await?;
    let shown = runs.iter().skip(query.skip).take(ROWS_PER_PAGE);
    let next = query.skip.saturating_add(ROWS_PER_PAGE);
    Ok(page(&AllRunsPage {
        frame: visit.frame(Section::Contracts),
        contract: &contract,
        total: runs.len(),
        rows: RunRows {
            heading: None,
            rows: shown.map(|run| RunRow::new(&visit, run, &countersigners)).collect(),
            more: (next < runs.len()).then(|| (list_url(view, "runs", job, next), "Older runs".into())),
        },
    }))
}

async fn recent_rows(view: ContractContext<'_>, job: Option<&str>) -> Result<RunRows> {
    let runs = Run::list(view.service(), view.contract, job).await?;
    let countersigners = awaited_countersigners(view, &runs).await?;
    let all = || (list_url(view, "runs", job, 0), format!("View all {} runs", runs.len()));
    Ok(RunRows {
        heading: Some("Recent runs"),
        rows: runs.iter().take(MAX_ROWS).map(|run| RunRow::new(&view, run, &countersigners)).collect(),
        more: (runs.len() > MAX_ROWS).then(all),
    })
}

/// Returns the members whose countersignature holds up the runs that have begun.
async fn awaited_countersigners(view: ContractContext<'_>, runs: &[Run]) -> Result<Vec<String>> {
    if !runs.iter().any(|run| run.stage == RunStage::Running) {
        return Ok(Vec::new());
    }
    let chains = view.service().countersigners().await?;
    let own = chains.iter().filter(|chain| chain.contracts().any(|id| id == view.contract));
    Ok(own.flat_map(|chain| chain.awaited().cloned()).collect())
}

fn list_url(view: ContractContext<'_>, list: &str, job: Option<&str>, skip: usize) -> String {
    let job = job.map(|job| format!("&job={}", segment(job))).unwrap_or_default();
    view.part_url(&format!("{list}?skip={skip}{job}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cancelling_the_run_of_another_party_needs_the_consent_permission() {
        assert_eq!(cancel_permission(Some("ada"), "ada"), FormPermission::Ask);
        assert_eq!(cancel_permission(Some("ada"), "birch"), FormPermission::Consent);
    }
}
