//! The checklist on a contract's page, and the reminders that the inbox takes from it.

use std::sync::Arc;

use askama::{Template, filters::Safe};
use client::TxId;
use supervisor::Mutex;
use workflows::checklist::{Checklist, JobTask, Reminder, Task, TaskAction, reminders};

use crate::{context::PartContext, error_page::Result, page::render, text::segment};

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
        TaskAction::Vote { proposal } => format!("/ui/proposals/{}", segment(proposal)),
        TaskAction::Review { result } => format!("{page}/results/{}", segment(result)),
        TaskAction::ProposeText => page + "#text",
        TaskAction::ProposePolicy => page + "#policy",
        TaskAction::ProvideData { .. } | TaskAction::AllowTrustedHost { tables: false, .. } => page + "/data",
        TaskAction::PublishTable { .. } | TaskAction::AllowTrustedHost { tables: true, .. } => page + "#tables",
        TaskAction::RunCleanRoom { .. } if terminal_command(task).is_none() => page + "#jobs",
        TaskAction::RunCleanRoom { .. } => page + "#progress",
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
        _ => None,
    }
}

/// Keeps the reminders until the service's next transaction, because an open inbox polls for them.
#[derive(Debug, Clone, Default)]
pub(crate) struct ReminderCache(Arc<Mutex<Option<CachedReminders>>>);

#[derive(Debug, Clone)]
struct CachedReminders {
    /// The service's URL, the member's ID and the latest transaction.
    key: (String, Option<String>, Option<TxId>),
    reminders: Vec<Reminder>,
}

impl ReminderCache {
    /// Returns the member's reminders. They are only advice, so a failure does not hide the rest of the inbox.
    pub(crate) async fn read(&self, context: &PartContext) -> Vec<Reminder> {
        let connection = context.service().connection();
        let key = (
            connection.url().to_owned(),
            context.session.member_id().map(str::to_owned),
            connection.highest_seen(),
        );
        let cached = self.0.lock().clone().filter(|cached| cached.key == key);
        if let Some(cached) = cached {
            return cached.reminders;
        }
        match reminders(context.service(), &context.members, &context.names).await {
            Ok(reminders) => {
                *self.0.lock() = Some(CachedReminders {
                    key,
                    reminders: reminders.clone(),
                });
                reminders
            }
            Err(why) => {
                tracing::warn!(%why, "failed to find the contracts' next steps");
                Vec::new()
            }
        }
    }
}
