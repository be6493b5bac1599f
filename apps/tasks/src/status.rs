//! The open tasks of a collaboration, and who can do each.
//!
//! A [`Checklist`] holds one contract's tasks, and an [`Agenda`] joins them with the caller's inbox. `cgs status`,
//! `cgs review`, both inboxes and the contract page only filter and render them. The tasks are advice: the service
//! decides what is released.

mod agenda;
mod carry_overs;
mod progress;
mod steps;
mod task;
mod votes;
mod workload;

use client::{Member, Names, Service};
use serde::Serialize;

use crate::jobs::Run;
pub use agenda::{Agenda, ListedTask, is_notice};
use progress::Progress;
pub use steps::{Step, StepKind};
pub use task::{JobTask, QueryTask, Task, TaskAction};

/// The state of a contract's six steps, and the tasks that are open.
#[derive(Debug, Clone, Serialize)]
pub struct Checklist {
    pub contract: String,
    /// Why the clean rooms of an accepted contract receive nothing, whatever the state of the steps.
    pub obstacle: Option<String>,
    pub steps: Vec<Step>,
    /// The caller's first task, or else anybody's. `None` if no task is open.
    pub next: Option<Task>,
    /// The tasks that can be done now, in the order of the steps.
    pub tasks: Vec<Task>,
    /// The runs that wait for something other than a runner.
    #[serde(skip)]
    pub blocked_runs: Vec<Run>,
    /// Whether the obstacle could be removed, although no task says by whom.
    #[serde(skip)]
    pub is_stalled: bool,
    /// Whether `tasks` can lack approvals of documents. The service's inbox still lists the caller's own.
    #[serde(skip)]
    pub is_partial: bool,
}

impl Checklist {
    /// Fetches a contract's progress and evaluates it.
    ///
    /// # Errors
    /// Fails if a request to the service fails, with status 404 for an unknown contract.
    pub async fn read(service: &Service, contract: &str, members: &[Member], names: &Names) -> client::Result<Self> {
        let progress = Box::pin(Progress::read(&service.sharing_reads(), contract, members)).await?;
        let steps = steps::evaluate(&progress, names);
        let obstacle = steps::obstacle(&progress, names);
        let mut tasks = match &obstacle {
            Some((_, task)) => task.iter().cloned().collect(),
            None => steps::open_tasks(&steps, &progress),
        };
        tasks.extend(progress.other_votes.iter().map(|vote| vote.task(names)));
        let me = caller(service).filter(|me| !progress.invited.iter().any(|id| id == me));
        let own = tasks.iter().find(|task| me.is_some_and(|me| task.awaits(me)));
        Ok(Self {
            contract: contract.to_owned(),
            is_stalled: !progress.has_ended && matches!(obstacle, Some((_, None))),
            obstacle: obstacle.map(|(why, _)| why),
            is_partial: progress.workload.approvals.is_partial,
            steps,
            next: own.or(tasks.first()).cloned(),
            tasks,
            blocked_runs: progress.workload.blocked_runs,
        })
    }

    /// Returns whether the next task belongs to this step.
    pub fn is_current(&self, step: &Step) -> bool {
        self.next.as_ref().is_some_and(|next| step.tasks.contains(next))
    }
}

pub(crate) fn caller(service: &Service) -> Option<&str> {
    service.connection().identity().ok().map(client::Identity::id)
}
