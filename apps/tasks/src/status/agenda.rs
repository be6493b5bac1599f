//! Everything that is open for the caller's collaborations.

use client::{Inbox, InboxItem, InboxKind, Member, Names, Service};
use futures_util::future::join_all;
use itertools::Itertools;

use super::{
    Checklist, caller,
    task::{Task, TaskAction},
    votes::{MAX_OPEN_PROPOSALS, OpenVote},
};
use crate::{
    agreement::recent_contracts::recent_contracts,
    jobs::{Run, name_members},
    voting::{
        check::unless_refused,
        decisions::{CarriedKind, Subject},
    },
};

/// Number of contracts that an agenda examines, so that its cost does not grow with the number of contracts.
const MAX_CONTRACTS: usize = 10;
/// Number of contracts that are examined at the same time, so that a node does not refuse their requests as too many.
const CONCURRENT_CONTRACTS: usize = 4;

/// Everybody's open tasks in the most recent contracts, and in the consortium itself.
///
/// The service's inbox lists the caller's votes, approvals and reviews in all contracts. The methods that take an
/// [`Inbox`] combine it with these tasks, so that each task appears once.
#[derive(Debug, Clone, Default)]
pub struct Agenda {
    me: String,
    pub tasks: Vec<ListedTask>,
    /// The runs that wait for something other than a runner.
    pub blocked_runs: Vec<Run>,
    /// The contracts and upgrades that wait for something that is no task, each with the service's explanation.
    pub stalled: Vec<(String, String)>,
    /// Whether every contract and every open proposal has been examined.
    pub is_complete: bool,
}

/// A task with the contract that it belongs to.
#[derive(Debug, Clone)]
pub struct ListedTask {
    /// `None` for a task of the consortium, such as joining it or admitting a member.
    pub contract: Option<String>,
    pub task: Task,
}

impl Agenda {
    /// Examines the most recent contracts. The agenda is empty for a caller without a vote.
    ///
    /// # Errors
    /// Fails if a request to the service fails. A contract that cannot be read is skipped, so that it hides no others.
    pub async fn read(service: &Service) -> client::Result<Self> {
        let Some(me) = caller(service) else {
            return Ok(Self::default());
        };
        Box::pin(Self::read_for(me, &service.sharing_reads())).await
    }

    async fn read_for(me: &str, service: &Service) -> client::Result<Self> {
        let (members, contracts, open, upgrades) = tokio::join!(
            service.members(),
            recent_contracts(service, MAX_CONTRACTS + 1),
            service.open_proposals(),
            service.upgrades(|_| true)
        );
        let members = members?;
        let mut agenda = Self { me: me.to_owned(), ..Self::default() };
        if !members.iter().any(|member| member.id == me && member.decides()) {
            return Ok(agenda);
        }
        let mut contracts = contracts?;
        let open = unless_refused(open)?.unwrap_or_default();
        agenda.is_complete = contracts.len() <= MAX_CONTRACTS && open.len() <= MAX_OPEN_PROPOSALS;
        contracts.truncate(MAX_CONTRACTS);
        let names = Names::new(&members);
        let checklists = async {
            let mut checklists = Vec::new();
            for some in contracts.chunks(CONCURRENT_CONTRACTS) {
                let reads = some.iter().map(|id| Checklist::read(service, id, &members, &names));
                checklists.extend(join_all(reads.collect::<Vec<_>>()).await);
            }
            checklists
        };
        let (checklists, votes) = tokio::join!(checklists, OpenVote::read_all(service, &members));
        for checklist in checklists {
            match checklist {
                Ok(checklist) => agenda.add(checklist),
                Err(_) => agenda.is_complete = false,
            }
        }
        agenda.add_consortium_tasks(votes?, &contracts, &members, &names);
        // The inbox lists the upgrades that wait for the caller.
        for upgrade in upgrades.iter().flatten().filter(|upgrade| !upgrade.awaits(me)) {
            match (&upgrade.successor.obstacle, upgrade.successor.awaited.as_slice()) {
                (Some(why), _) => agenda.stalled.push(("the upgrade".into(), name_members(why, &names))),
                (None, []) => {}
                (None, awaited) => {
                    let task = Task::for_each(TaskAction::Upgrade { node: upgrade.id().to_owned() }, awaited, &names);
                    agenda.tasks.push(ListedTask { contract: None, task });
                }
            }
        }
        Ok(agenda)
    }

    /// Returns the agenda of one contract, however old it is.
    pub fn from_checklist(checklist: Checklist, service: &Service) -> Self {
        let mut agenda = Self { me: caller(service).unwrap_or_default().to_owned(), ..Self::default() };
        agenda.add(checklist);
        agenda
    }

    fn add(&mut self, checklist: Checklist) {
        self.is_complete &= !checklist.is_partial;
        // Each member that has not joined is listed once, and not for each of its contracts.
        let tasks = checklist.tasks.into_iter();
        let tasks = tasks.filter(|task| !matches!(task.action, TaskAction::Join { .. }));
        self.tasks.extend(tasks.map(|task| ListedTask { contract: Some(checklist.contract.clone()), task }));
        self.blocked_runs.extend(checklist.blocked_runs);
        let obstacle = checklist.obstacle.filter(|_| checklist.is_stalled);
        self.stalled.extend(obstacle.map(|why| (checklist.contract, why)));
    }

    fn add_consortium_tasks(&mut self, votes: Vec<OpenVote>, examined: &[String], members: &[Member], names: &Names) {
        for vote in votes {
            if vote.contract.as_ref().is_none_or(|contract| !examined.contains(contract)) {
                let task = vote.task(names);
                self.tasks.push(ListedTask { contract: vote.contract, task });
            }
        }
        for member in members.iter().filter(|member| !member.is_active()) {
            let action = TaskAction::Join { member: member.id.clone() };
            let task = Task::for_each(action, std::slice::from_ref(&member.id), names);
            self.tasks.push(ListedTask { contract: None, task });
        }
    }

    /// Returns what the caller can approve or reject now, each with its contract. Results come first, because a
    /// replacement would end their review, and then tables, on which queries depend. Otherwise, the oldest comes first.
    pub fn decisions(&self, inbox: &Inbox) -> Vec<(Option<String>, Subject)> {
        let listed = inbox.items.iter().rev();
        let listed = listed.filter_map(|item| Some((item.contract.clone(), Subject::of_item(item)?)));
        let further = self.reminders(inbox);
        let further = further.filter_map(|listed| Some((listed.contract.clone(), listed.task.action.subject()?)));
        listed
            .chain(further)
            .sorted_by_key(|(_, subject)| match subject {
                Subject::Result(_) => 0,
                Subject::CarryOver(CarriedKind::Table, _) => 1,
                // A handover ends the connection.
                Subject::Upgrade(_) => 3,
                _ => 2,
            })
            .collect()
    }

    /// Returns the caller's tasks that the inbox does not list, the contracts that it has suspended, and the members
    /// that have not joined.
    pub fn reminders<'a>(&'a self, inbox: &'a Inbox) -> impl Iterator<Item = &'a ListedTask> {
        let is_reminder = |listed: &&ListedTask| {
            self.is_standing_reminder(&listed.task)
                || (listed.task.awaits(&self.me) && !inbox.items.iter().any(|item| listed.is(item)))
        };
        self.tasks.iter().filter(is_reminder)
    }

    /// Returns the tasks for which the caller waits.
    pub fn awaited(&self) -> impl Iterator<Item = &ListedTask> {
        self.tasks.iter().filter(|listed| !listed.task.awaits(&self.me) && !self.is_standing_reminder(&listed.task))
    }

    /// Returns whether the caller is reminded of a task although nobody waits for the caller to do it.
    fn is_standing_reminder(&self, task: &Task) -> bool {
        match task.action {
            TaskAction::Join { .. } => true,
            TaskAction::GiveConsent => task.is_for(&self.me),
            _ => false,
        }
    }

    /// Returns the blocked runs that the caller has requested.
    pub fn own_blocked_runs(&self) -> impl Iterator<Item = &Run> {
        self.blocked_runs.iter().filter(|run| run.question.by == self.me)
    }

    /// Returns whether it is certain that nobody needs to act.
    pub fn is_settled(&self, inbox: &Inbox) -> bool {
        let is_idle = self.tasks.is_empty() && self.blocked_runs.is_empty() && self.stalled.is_empty();
        self.is_complete && is_idle && inbox.items.iter().all(is_notice)
    }
}

/// Returns whether an inbox item only informs the caller, and so is no task.
pub fn is_notice(item: &InboxItem) -> bool {
    matches!(item.kind, InboxKind::Result | InboxKind::JobRejection | InboxKind::ResultRejection | InboxKind::Software)
        || item.is_data_removal()
}

impl ListedTask {
    /// Returns whether an inbox item stands for this task.
    fn is(&self, item: &InboxItem) -> bool {
        let subject = self.task.action.subject();
        let is_same_contract = item.kind != InboxKind::Review || item.contract == self.contract;
        subject.is_some() && subject == Subject::of_item(item) && is_same_contract
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suspension_reminds_its_author_and_keeps_the_others_waiting() {
        for (me, expected) in [("ada", (1, 0)), ("birch", (0, 1))] {
            let task = Task::for_each(TaskAction::GiveConsent, &["ada".to_owned()], &Names::default());
            let tasks = vec![ListedTask { contract: Some("study".into()), task }];
            let agenda = Agenda { me: me.into(), tasks, ..Agenda::default() };
            assert_eq!((agenda.reminders(&Inbox::default()).count(), agenda.awaited().count()), expected);
        }
    }
}
