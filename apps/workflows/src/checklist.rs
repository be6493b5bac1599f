//! A contract's steps from its members to a reviewed result, and who acts next. `cgs status`, the contract page and
//! both inboxes show this checklist. It is only advice: the service decides what is released.

mod jobs;
mod progress;
mod steps;
mod task;

use client::{ClientError, Member, Names, Service};
use futures_util::future::join_all;
use serde::Serialize;

use crate::recent_contracts::recent_contracts;
pub use jobs::JobTask;
use progress::Progress;
pub use steps::{Step, StepKind};
pub use task::{Task, TaskAction};

/// Number of contracts that an inbox examines, so that its cost does not grow with the number of contracts.
pub(crate) const MAX_INBOX_CONTRACTS: usize = 10;

/// The state of a contract's six steps.
#[derive(Debug, Clone, Serialize)]
pub struct Checklist {
    pub contract: String,
    /// Why the clean rooms of an accepted contract receive nothing, whatever the state of the steps.
    pub obstacle: Option<String>,
    pub steps: Vec<Step>,
    /// `None` if every step is done, or if the contract is over.
    pub next: Option<Task>,
}

impl Checklist {
    /// Fetches a contract's progress and evaluates it.
    ///
    /// # Errors
    /// Fails if a request to the service fails, with status 404 for an unknown contract.
    pub async fn read(service: &Service, contract: &str, members: &[Member], names: &Names) -> client::Result<Self> {
        let progress = Box::pin(Progress::read(service, contract, members)).await?;
        let steps = steps::evaluate(&progress, names);
        let (obstacle, next) = match steps::obstacle(&progress, names) {
            Some((why, task)) => (Some(why), task),
            None => (None, next_task(&steps, &progress, service)),
        };
        Ok(Self {
            contract: contract.to_owned(),
            obstacle,
            steps,
            next,
        })
    }

    /// Returns whether the next task belongs to this step.
    #[must_use]
    pub fn is_current(&self, step: &Step) -> bool {
        step.task.is_some() && step.task == self.next
    }
}

/// Returns the first open task. A member that has joined need not wait for the others before it votes.
fn next_task(steps: &[Step], progress: &Progress, service: &Service) -> Option<Task> {
    let tasks = || steps.iter().filter_map(|step| step.task.as_ref());
    let me = service
        .connection()
        .identity()
        .ok()
        .map(client::Identity::id)
        .filter(|me| !progress.invited.iter().any(|id| id == me));
    let own_vote =
        tasks().find(|task| matches!(task.action, TaskAction::Vote { .. }) && me.is_some_and(|me| task.is_for(me)));
    own_vote.or(tasks().next()).cloned()
}

/// A task for an inbox.
#[derive(Debug, Clone)]
pub struct Reminder {
    /// `None` for a member that has not joined.
    pub contract: Option<String>,
    pub task: Task,
}

/// Returns the caller's next tasks in the most recent contracts, followed by the members that have not joined. Votes
/// and reviews are omitted, because the service's inbox lists them for all contracts.
///
/// # Errors
/// Fails if a request to the service fails. A contract that cannot be read is skipped, so that it hides no others.
pub async fn reminders(service: &Service, members: &[Member], names: &Names) -> Result<Vec<Reminder>, ClientError> {
    let me = service
        .connection()
        .identity()
        .map(client::Identity::id)
        .unwrap_or_default();
    if !members.iter().any(|member| member.id == me && member.decides()) {
        return Ok(Vec::new());
    }
    let contracts = recent_contracts(service, MAX_INBOX_CONTRACTS).await?;
    let reading: Vec<_> = contracts
        .iter()
        .map(|id| Checklist::read(service, id, members, names))
        .collect();
    let checklists = join_all(reading).await;
    let mine = checklists.into_iter().flatten().filter_map(|checklist| {
        let task = checklist
            .next
            .filter(|task| task.is_for(me) && task.action.needs_reminder())?;
        Some(Reminder {
            contract: Some(checklist.contract),
            task,
        })
    });
    let invited = members
        .iter()
        .filter(|member| !member.is_active())
        .map(|member| Reminder {
            contract: None,
            task: Task::for_each(
                TaskAction::Join {
                    member: member.id.clone(),
                },
                std::slice::from_ref(&member.id),
                names,
            ),
        });
    Ok(mine.chain(invited).collect())
}
