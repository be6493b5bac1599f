//! The rules that decide whether each step is done, and who must act if it is not.

use attestation::TrustedOperator;
use client::Names;
use serde::Serialize;

use super::{
    jobs::JobTask,
    progress::{OpenVote, Progress},
    task::{Task, TaskAction},
};
use crate::jobs::list_members;

#[derive(Debug, Clone, Serialize)]
pub struct Step {
    #[serde(rename = "step")]
    pub kind: StepKind,
    #[serde(rename = "done")]
    pub is_done: bool,
    /// The step's state in words. It can contain names that members chose.
    pub summary: String,
    #[serde(skip)]
    pub(super) task: Option<Task>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum StepKind {
    Members,
    Text,
    Policy,
    Data,
    CleanRoom,
    Review,
}

impl StepKind {
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Self::Members => "Members",
            Self::Text => "Text",
            Self::Policy => "Policy",
            Self::Data => "Data",
            Self::CleanRoom => "Clean room",
            Self::Review => "Review",
        }
    }

    fn done(self, summary: impl Into<String>) -> Step {
        Step {
            is_done: true,
            ..self.open(summary, None)
        }
    }

    fn open(self, summary: impl Into<String>, task: Option<Task>) -> Step {
        Step {
            kind: self,
            is_done: false,
            summary: summary.into(),
            task,
        }
    }
}

pub(super) fn evaluate(progress: &Progress, names: &Names) -> Vec<Step> {
    [members, text, policy, data, clean_room, review]
        .iter()
        .map(|step| step(progress, names))
        .collect()
}

/// Returns the reason why the clean rooms receive nothing, and the task that would change this, if there is one.
pub(super) fn obstacle(progress: &Progress, names: &Names) -> Option<(String, Option<Task>)> {
    if let Some(refusal) = &progress.refusal {
        let task = members(progress, names).task.filter(|_| refusal.code == "PartyMissing");
        return Some((refusal.message.clone(), task));
    }
    if progress.withdrawn_by.is_empty() {
        return None;
    }
    let task = Task::for_each(TaskAction::GiveConsent, &progress.withdrawn_by, names);
    Some((
        format!("Suspended by {}. Clean rooms receive nothing.", task.who),
        Some(task),
    ))
}

fn members(progress: &Progress, names: &Names) -> Step {
    let Some(member) = progress.invited.first().cloned() else {
        return StepKind::Members.done("Every party has joined");
    };
    let task = Task::for_each(TaskAction::Join { member }, &progress.invited, names);
    StepKind::Members.open(format!("Waiting for {} to join", task.who), Some(task))
}

fn text(progress: &Progress, names: &Names) -> Step {
    match &progress.vote {
        _ if progress.is_accepted => StepKind::Text.done("Accepted"),
        Some(open) => vote(StepKind::Text, open, progress, names),
        None => StepKind::Text.open(
            "Still a draft",
            Some(Task::for_any_party(TaskAction::ProposeText, &progress.parties)),
        ),
    }
}

fn vote(kind: StepKind, vote: &OpenVote, progress: &Progress, names: &Names) -> Step {
    let action = TaskAction::Vote {
        proposal: vote.proposal.clone(),
    };
    if vote.missing.is_empty() {
        return kind.open(
            "Every party has voted, but the proposal is still open",
            Some(Task::for_any_party(action, &progress.parties)),
        );
    }
    let task = Task::for_each(action, &vote.missing, names);
    kind.open(format!("Waiting for {} to vote", task.who), Some(task))
}

fn policy(progress: &Progress, names: &Names) -> Step {
    let kind = StepKind::Policy;
    if progress.policy.is_empty() {
        return match progress.vote.as_ref().filter(|_| progress.is_accepted) {
            Some(open) => vote(kind, open, progress, names),
            None => kind.open(
                "Not agreed yet",
                Some(Task::for_any_party(TaskAction::ProposePolicy, &progress.parties)),
            ),
        };
    }
    match operators(progress).as_slice() {
        [] => kind.done("Agreed"),
        operators => kind.done(format!(
            "Admits a trusted host, where {} can read the data",
            operators.join(" and ")
        )),
    }
}

/// The terms do not list data owners. Owners normally review the results, so every reviewer is expected to provide
/// data until a clean room has run.
fn data(progress: &Progress, names: &Names) -> Step {
    let kind = StepKind::Data;
    let owners = &progress.owners;
    let tables = progress.is_for_questions();
    let has_purpose = progress.purpose.is_some();
    let provided = if owners.is_empty() && tables {
        "No table published".to_owned()
    } else if owners.is_empty() {
        "None provided".to_owned()
    } else {
        format!("Provided by {}", list_members(owners, names))
    };
    // The query engine also runs without tables, but can then answer nothing.
    if progress.has_run && !(tables && owners.is_empty()) {
        return if owners.is_empty() {
            kind.open(provided, None)
        } else {
            kind.done(provided)
        };
    }
    let trusted_host = progress.needs_trusted_host();
    let withholding = without(owners, &progress.trusting_owners);
    if trusted_host && progress.is_accepted && !withholding.is_empty() {
        let task = Task::for_each(
            TaskAction::AllowTrustedHost { tables, has_purpose },
            &withholding,
            names,
        );
        return kind.open(
            format!("The trusted host cannot receive the data of {}", task.who),
            Some(task),
        );
    }
    let action = if tables {
        TaskAction::PublishTable {
            trusted_host,
            has_purpose,
        }
    } else {
        TaskAction::ProvideData { trusted_host }
    };
    let missing = progress
        .terms
        .results
        .as_ref()
        .map(|terms| without(&terms.reviewers, owners))
        .unwrap_or_default();
    match (missing.is_empty(), owners.is_empty()) {
        (true, false) => kind.done(provided),
        (true, true) => kind.open(provided, Some(Task::for_any_party(action, &progress.parties))),
        (false, _) => kind.open(provided, Some(Task::for_each(action, &missing, names))),
    }
}

fn clean_room(progress: &Progress, names: &Names) -> Step {
    if progress.has_run {
        return StepKind::CleanRoom.done("Has run");
    }
    let trusted_host = progress.needs_trusted_host();
    let action = TaskAction::RunCleanRoom {
        trusted_host,
        answers: progress.is_for_questions(),
        jobs: progress.jobs.clone(),
    };
    let mut task = match &progress.jobs {
        Some(JobTask::Approve { awaited, .. }) => Task::for_each(action, awaited, names),
        _ => Task::for_any_party(action, &progress.parties),
    };
    if !matches!(progress.jobs, None | Some(JobTask::StartRunner)) {
        return StepKind::CleanRoom.open("A job runner has started, but there is no output yet", Some(task));
    }
    if trusted_host {
        // The policy identifies an operator only by a name, and the operator does not have to be a member.
        let operators = operators(progress);
        task.members
            .retain(|id| operators.iter().any(|name| name.eq_ignore_ascii_case(names.of(id))));
        task.who = operators.join(" or ");
    }
    let summary = if progress.has_released_keys {
        "Has received keys, but submitted no result"
    } else {
        "No run yet"
    };
    StepKind::CleanRoom.open(summary, Some(task))
}

fn review(progress: &Progress, names: &Names) -> Step {
    let kind = StepKind::Review;
    let Some(terms) = &progress.terms.results else {
        return kind.done("Not required by the terms");
    };
    let Some(result) = progress.pending.first() else {
        return if progress.results == 0 {
            kind.open("No result yet", None)
        } else {
            kind.done("Every result has been reviewed")
        };
    };
    let reviewers = crate::jobs::next_reviewers(terms, result);
    let task = Task::for_each(
        TaskAction::Review {
            result: result.id.clone(),
        },
        &reviewers,
        names,
    );
    let summary = match progress.pending.len() {
        1 => "1 result is pending".to_owned(),
        count => format!("{count} results are pending"),
    };
    kind.open(summary, Some(task))
}

fn operators(progress: &Progress) -> Vec<String> {
    let mut names: Vec<String> = TrustedOperator::listed_in(&progress.policy)
        .into_iter()
        .map(|operator| operator.name)
        .collect();
    names.sort();
    names.dedup();
    names
}

fn without(ids: &[String], excluded: &[String]) -> Vec<String> {
    ids.iter().filter(|id| !excluded.contains(id)).cloned().collect()
}
