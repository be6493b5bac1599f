//! The checklist on a contract's page, and the reminders that the inbox takes from it.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use askama::{Template, filters::Safe};
use client::TxId;
use supervisor::Mutex;
use workflows::{
    decisions::CarriedKind,
    tasks::{Agenda, Checklist, JobTask, Task, TaskAction},
};

use crate::{context::PartContext, error_page::Result, page::render, text::segment};

/// A request that no clean room starts becomes a task without any transaction, so a cached agenda also expires.
const MAX_AGENDA_AGE: Duration = Duration::from_secs(60);

#[derive(Template)]
#[template(path = "contracts/checklist.html")]
struct ChecklistSection<'a> {
    checklist: Checklist,
    me: &'a str,
}

/// Renders a contract's checklist. The page also holds the consent switch, so it must load even if this section cannot.
pub(crate) async fn section(context: &PartContext, contract: &str) -> Result<Safe<String>> {
    let me = context.session.member_id().unwrap_or_default();
    match Checklist::read(context.service(), contract, &context.members, &context.names).await {
        Ok(checklist) => Ok(Safe(render(&ChecklistSection { checklist, me })?)),
        Err(why) => {
            tracing::warn!(%why, "failed to read a contract's checklist");
            Ok(Safe(String::new()))
        }
    }
}

/// Returns the URL of the page on which a task is done.
pub(crate) fn task_url(task: &Task, contract: &str) -> String {
    let page = format!("/ui/contracts/{}", segment(contract));
    match &task.action {
        TaskAction::Join { member } => format!("/ui/members/{}#invitation", segment(member)),
        TaskAction::Vote { proposal, .. } => format!("/ui/proposals/{}", segment(proposal)),
        TaskAction::Review { result } => format!("{page}/results/{}", segment(result)),
        TaskAction::ProposeText { .. } => page + "#text",
        TaskAction::CarryOver {
            kind: CarriedKind::Job, ..
        } => page + "#jobs",
        TaskAction::CarryOver { .. } => page + "#tables",
        TaskAction::Approve { .. } | TaskAction::Query { .. } => page + "#questions",
        TaskAction::ProposePolicy => page + "#policy",
        TaskAction::ProvideData { .. } | TaskAction::AllowTrustedHost { tables: false, .. } => page + "/data",
        TaskAction::PublishTable { .. } | TaskAction::AllowTrustedHost { tables: true, .. } => page + "#tables",
        TaskAction::RunCleanRoom { .. } if terminal_command(task).is_none() => page + "#jobs",
        TaskAction::RunCleanRoom { .. } => page + "#progress",
        TaskAction::Upgrade { .. } => "/ui/risks".into(),
        TaskAction::GiveConsent => page + "#consent",
    }
}

/// Returns the command for a task that cannot be done in the web UI.
fn terminal_command(task: &Task) -> Option<&'static str> {
    match task.action {
        TaskAction::RunCleanRoom { jobs: None, .. } => Some("cgs room run"),
        TaskAction::RunCleanRoom {
            jobs: Some(JobTask::StartRunner),
            ..
        } => Some("cgs room run --jobs"),
        TaskAction::CarryOver {
            kind: CarriedKind::Job, ..
        } => Some("cgs review"),
        _ => None,
    }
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
        let key = (
            connection.url().to_owned(),
            context.session.member_id().map(str::to_owned),
            connection.highest_seen(),
        );
        let cached = self.0.lock().clone();
        if let Some(cached) = cached.filter(|cached| cached.key == key && cached.read_at.elapsed() < MAX_AGENDA_AGE) {
            return cached.agenda;
        }
        match Agenda::read(context.service()).await {
            Ok(agenda) => {
                let cached = CachedAgenda {
                    key,
                    read_at: Instant::now(),
                    agenda: agenda.clone(),
                };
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
