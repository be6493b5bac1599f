//! A contract's tasks and steps, and the reminders that the inbox takes from it.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use askama::{Template, filters::Safe};
use client::TxId;
use parking_lot::Mutex;
use tasks::{
    TextKind,
    status::{Agenda, Checklist, JobTask, Task, TaskAction},
    voting::decisions::CarriedKind,
};

use crate::{
    context::PartContext,
    contract_tabs::Tab,
    error_page::Result,
    page::render_part,
    queries::catalog::{self, PendingQuery},
    rich_text::RichText,
    tables::table_url,
    text::{segment, short},
    text_pages::TextPages as _,
};

/// A request that no clean room starts becomes a task without any transaction, so a cached agenda also expires.
const MAX_AGENDA_AGE: Duration = Duration::from_secs(60);

/// Maximum number of tasks listed for a contract. The inbox has the others.
const MAX_TASKS: usize = 3;

#[derive(Template)]
#[template(path = "contracts/checklist.html")]
struct ChecklistSection<'a> {
    /// `None` if it could not be read.
    checklist: Option<&'a Checklist>,
    /// The member's own tasks, with those that others wait for first.
    own: Vec<TaskRow>,
    /// The first task of another member.
    awaited: Option<&'a Task>,
    is_panel: bool,
}

struct TaskRow {
    text: RichText,
    address: String,
    /// Whether the task is done on the clean room's host.
    is_for_host: bool,
}

fn done_steps(checklist: &Checklist) -> usize {
    checklist.steps.iter().filter(|step| step.is_done).count()
}

/// Renders a contract's tasks as a panel of the Overview tab. `undelivered` are the member's tables whose latest file
/// no clean room has read, or `None` if that could not be checked.
pub(crate) async fn panel(
    context: &PartContext,
    contract: &str,
    undelivered: Option<&[String]>,
) -> Result<Safe<String>> {
    html(context, contract, undelivered, true).await
}

/// Renders the tasks of a contract that is not accepted yet, as a section below its text.
pub(crate) async fn section(context: &PartContext, contract: &str) -> Result<Safe<String>> {
    html(context, contract, Some(&[]), false).await
}

/// The page can also hold the consent switch, so it must load even if the tasks cannot.
async fn html(
    context: &PartContext,
    contract: &str,
    undelivered: Option<&[String]>,
    is_panel: bool,
) -> Result<Safe<String>> {
    let me = context.session.member_id().unwrap_or_default();
    let checklist = Checklist::read(context.service(), contract, &context.members, &context.names).await;
    let checklist = checklist.inspect_err(|why| tracing::warn!(%why, "failed to read a contract's checklist"));
    let tasks = checklist.iter().flat_map(|checklist| &checklist.tasks);
    let (mut own, others): (Vec<&Task>, Vec<&Task>) = tasks.partition(|task| task.is_for(me));
    own.sort_by_key(|task| !task.awaits(me));
    let has_approvals = own.iter().any(|task| matches!(task.action, TaskAction::Approve { .. }));
    let analyses = match has_approvals {
        true => catalog::open_queries(context.service(), contract).await.unwrap_or_default(),
        false => Vec::new(),
    };
    // The inbox does not list these, so they must not be cut off.
    let deliveries = undelivered.unwrap_or_default().iter().map(|table| TaskRow {
        text: RichText::from_text("Check that the clean room has your latest file for ").add_name(table),
        address: table_url(contract, table),
        is_for_host: false,
    });
    let unchecked = undelivered.is_none().then(|| TaskRow {
        text: RichText::from_text("Check your tables, which could not be loaded"),
        address: Tab::Data.url(contract),
        is_for_host: false,
    });
    let own = deliveries.chain(unchecked).chain(task_rows(&own, &analyses, contract)).collect();
    render_part(&ChecklistSection {
        checklist: checklist.as_ref().ok(),
        own,
        awaited: others.first().copied(),
        is_panel,
    })
}

/// Describes the tasks. All reviews share one row, and an analysis is called by its title.
fn task_rows(tasks: &[&Task], analyses: &[PendingQuery], contract: &str) -> Vec<TaskRow> {
    let is_review = |task: &Task| matches!(task.action, TaskAction::Review { .. });
    let (reviews, others): (Vec<&Task>, Vec<&Task>) = tasks.iter().partition(|task| is_review(task));
    let is_vote = |task: &&&Task| matches!(task.action, TaskAction::Vote { .. });
    let votes = tasks.iter().filter(is_vote).count();
    let row = |task: &&Task| {
        let title = match &task.action {
            TaskAction::Approve { document } => analyses.iter().find(|open| open.document == *document),
            _ => None,
        };
        let text = match (&task.action, title) {
            (TaskAction::Review { .. }, _) if reviews.len() > 1 => {
                RichText::from_text(&format!("Review {} results", reviews.len()))
            }
            (TaskAction::Vote { proposal, .. }, _) if votes > 1 => {
                RichText::from_text(&format!("Read proposal {} and vote", short(proposal)))
            }
            (_, Some(open)) => RichText::from_text("Decide on “")
                .append(&RichText::from_name(open.analysis.title_or(&open.document)).enclose("<i>", "</i>"))
                .add_text("”"),
            (action, None) => RichText::from_text(text_diff::sentence(&action.instruction()).trim_end_matches('.')),
        };
        TaskRow { text, address: task_url(task, contract), is_for_host: is_for_host(task) }
    };
    reviews.first().into_iter().chain(&others).map(row).collect()
}

/// Returns the URL of the page on which a task is done.
pub(crate) fn task_url(task: &Task, contract: &str) -> String {
    let section = |tab: Tab, id: &str| format!("{}#{id}", tab.url(contract));
    match &task.action {
        TaskAction::Join { member } => format!("/ui/members/{}#invitation", segment(member)),
        TaskAction::Vote { proposal, .. } => format!("/ui/proposals/{}", segment(proposal)),
        TaskAction::Review { result } => format!("{}/{}", Tab::Results.url(contract), segment(result)),
        TaskAction::ProposeText { .. } => section(Tab::Overview, "text"),
        TaskAction::Approve { document }
        | TaskAction::RunCleanRoom { jobs: Some(JobTask::Approve { document, .. }), .. } => {
            TextKind::UserDocument.address(document)
        }
        TaskAction::CarryOver { kind: CarriedKind::Job, name } => crate::jobs::urls::carry_over(contract, name),
        TaskAction::Query { .. } => Tab::Analyses.url(contract),
        TaskAction::ProposePolicy { .. } => section(Tab::Agreement, "policy"),
        TaskAction::CarryOver { .. }
        | TaskAction::ProvideData { .. }
        | TaskAction::ProvideAgain
        | TaskAction::RemoveOrKeep { .. }
        | TaskAction::DeliverFile { .. }
        | TaskAction::PublishTable { .. }
        | TaskAction::AllowTrustedHost { .. } => Tab::Data.url(contract),
        TaskAction::RunCleanRoom { is_generated: true, jobs: None | Some(JobTask::StartRunner), .. } => {
            section(Tab::Agreement, "policy")
        }
        TaskAction::RunCleanRoom { .. } if !is_for_host(task) => Tab::Analyses.url(contract),
        TaskAction::RunCleanRoom { .. } => section(Tab::Overview, "progress"),
        TaskAction::Upgrade { .. } => "/ui/risks".into(),
        TaskAction::GiveConsent => section(Tab::Agreement, "consent"),
    }
}

/// Returns whether a task starts a clean room by hand. Only its host knows which command does that.
fn is_for_host(task: &Task) -> bool {
    matches!(task.action, TaskAction::RunCleanRoom { is_generated: false, jobs: None | Some(JobTask::StartRunner), .. })
}

/// Keeps the agenda until the service's next transaction, because an open inbox polls for it.
#[derive(Debug, Clone, Default)]
pub(crate) struct AgendaCache(Arc<Mutex<Option<CachedAgenda>>>);

#[derive(Debug, Clone)]
struct CachedAgenda {
    /// The service's URL, the member's ID and the latest transaction.
    key: (String, Option<String>, Option<TxId>),
    read_at: Instant,
    agenda: Agenda,
}

impl AgendaCache {
    /// Returns the member's agenda. It is only advice, so a failure does not hide the rest of the inbox.
    pub(crate) async fn read(&self, context: &PartContext) -> Agenda {
        let connection = context.service().connection();
        let key =
            (connection.url().to_owned(), context.session.member_id().map(str::to_owned), connection.highest_seen());
        let cached = self.0.lock().clone();
        if let Some(cached) = cached.filter(|cached| cached.key == key && cached.read_at.elapsed() < MAX_AGENDA_AGE) {
            return cached.agenda;
        }
        match Agenda::read(context.service()).await {
            Ok(agenda) => {
                let cached = CachedAgenda { key, read_at: Instant::now(), agenda: agenda.clone() };
                *self.0.lock() = Some(cached);
                agenda
            }
            Err(why) => {
                tracing::warn!(%why, "failed to find the contracts' next steps");
                Agenda::default()
            }
        }
    }
}
