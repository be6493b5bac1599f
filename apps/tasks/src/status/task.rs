//! An action under a contract, and who can take it.

use client::Names;
use serde::Serialize;

use crate::{
    jobs::list_members,
    voting::decisions::{CarriedKind, Subject},
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Task {
    #[serde(flatten)]
    pub action: TaskAction,
    /// IDs of the members that can act. Empty if the actor is not known to be a member.
    pub members: Vec<String>,
    /// The actor in words, such as `ada and birch` or `any party`.
    pub who: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "action", rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum TaskAction {
    /// `member` is the ID of the first member that has not joined.
    Join {
        member: String,
    },
    ProposeText {
        /// The members that have rejected this version, with their reasons.
        #[serde(skip)]
        rejected_by: Option<String>,
    },
    Vote {
        proposal: String,
        /// Whether everybody has voted, although the proposal is still open.
        #[serde(skip)]
        is_stalled: bool,
        #[serde(skip)]
        needs_image: bool,
    },
    ProposePolicy {
        /// Whether the policy comes from `cgs deployment generate`.
        #[serde(skip)]
        is_generated: bool,
    },
    ProvideData {
        trusted_host: bool,
    },
    /// The owner's data is withheld, because it has not approved the policy.
    ProvideAgain,
    /// Ends the pause before a removal.
    RemoveOrKeep {
        name: String,
    },
    /// A granted file has not arrived.
    DeliverFile {
        file: String,
        /// The clean room's operator, or `None` for the service's machine.
        recipient: Option<String>,
    },
    PublishTable {
        #[serde(skip)]
        trusted_host: bool,
        /// Whether the contract has a purpose, so that providing data publishes the table.
        #[serde(skip)]
        has_purpose: bool,
    },
    /// The policy admits only trusted hosts, and the owner has not allowed them to receive its data.
    AllowTrustedHost {
        tables: bool,
    },
    /// Sign a table, an analysis or a job of a replaced contract again.
    CarryOver {
        kind: CarriedKind,
        name: String,
    },
    RunCleanRoom {
        trusted_host: bool,
        answers: bool,
        #[serde(skip_serializing_if = "Option::is_none")]
        jobs: Option<JobTask>,
        /// Whether the clean room starts from the files of `cgs deployment generate`.
        #[serde(skip)]
        is_generated: bool,
        /// Whether the contract's purpose determines the workload.
        #[serde(skip)]
        has_purpose: bool,
    },
    Query {
        queries: QueryTask,
    },
    /// Decide on a proposed analysis or another user document.
    Approve {
        document: String,
    },
    Review {
        result: String,
    },
    GiveConsent,
    /// `node` is the successor's ID.
    Upgrade {
        node: String,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "step", rename_all = "camelCase")]
pub enum JobTask {
    StartRunner,
    Propose,
    /// An input of an approved job has been replaced.
    ProposeAgain {
        name: String,
    },
    Approve {
        name: String,
        document: String,
    },
    Run {
        name: String,
        #[serde(skip)]
        parameters: Vec<String>,
    },
    Follow,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "step", rename_all = "camelCase")]
pub enum QueryTask {
    Propose,
    Run {
        name: String,
        #[serde(skip)]
        parameters: Vec<String>,
    },
    /// The clean room could not read a table's file.
    Repeat {
        name: String,
        #[serde(skip)]
        parameters: Vec<String>,
    },
    Follow,
}

impl Task {
    pub(super) fn for_each(action: TaskAction, members: &[String], names: &Names) -> Self {
        Self { action, members: members.to_vec(), who: list_members(members, names) }
    }

    pub(super) fn for_any_party(action: TaskAction, parties: &[String]) -> Self {
        Self { action, members: parties.to_vec(), who: "any party".into() }
    }

    pub fn is_for(&self, member: &str) -> bool {
        self.members.iter().any(|id| id == member)
    }

    /// Returns whether the collaboration waits for this member to do the task. It does not wait for anybody to watch a
    /// run, and a member that has withdrawn its consent is not urged to return.
    pub fn awaits(&self, member: &str) -> bool {
        let is_optional = matches!(
            self.action,
            TaskAction::GiveConsent
                | TaskAction::Vote { is_stalled: true, .. }
                | TaskAction::Query { queries: QueryTask::Follow }
                | TaskAction::RunCleanRoom { jobs: Some(JobTask::Follow), .. }
        );
        !is_optional && self.is_for(member)
    }
}

impl TaskAction {
    /// Returns an imperative phrase, in lower case. It can contain names that members chose.
    pub fn instruction(&self) -> String {
        let fixed = match self {
            Self::Join { .. } => "join with an invitation",
            Self::ProposeText { rejected_by: None } => "read the draft and put it to a vote",
            Self::ProposeText { rejected_by: Some(who) } => {
                return format!("revise or discard the draft, which was rejected by {who}");
            }
            Self::Vote { .. } => "read the proposal and vote",
            Self::ProposePolicy { is_generated: true } => "generate the clean room again, and propose its policy",
            Self::ProposePolicy { .. } => "propose an attestation policy",
            Self::ProvideData { trusted_host: false } => "provide data",
            Self::ProvideData { trusted_host: true } => "provide data that the host's operator may read",
            Self::RemoveOrKeep { name } => return format!("remove or keep the paused data {name}"),
            Self::ProvideAgain => "read the policy, and provide the withheld data again",
            Self::DeliverFile { file, recipient: Some(operator) } => return format!("send {file} to {operator}"),
            Self::DeliverFile { file, recipient: None } => return format!("upload {file} to the service's machine"),
            Self::PublishTable { trusted_host: true, has_purpose: true } => {
                "publish a table that the host's operator may read"
            }
            Self::PublishTable { .. } => "publish a table",
            Self::AllowTrustedHost { .. } => "decide whether the trusted host's operator may read the data",
            Self::CarryOver { kind, name } => return format!("carry over or decline the {kind} {name}"),
            Self::RunCleanRoom { is_generated: true, jobs: None | Some(JobTask::StartRunner), .. } => {
                "start the clean room from its generated deployment"
            }
            Self::RunCleanRoom { jobs: Some(task), .. } => return task.instruction(),
            Self::RunCleanRoom { .. } => "start the clean room",
            Self::Query { queries: QueryTask::Propose } => "propose a query",
            Self::Query { queries: QueryTask::Run { name, .. } } => return format!("run the approved query {name}"),
            Self::Query { queries: QueryTask::Repeat { name, .. } } => {
                return format!("see that the clean room has each owner's newest file, and run the query {name} again");
            }
            Self::Query { queries: QueryTask::Follow } => "check the query's progress",
            Self::Approve { document } => return format!("read {document}, and approve or reject it"),
            Self::Review { .. } => "review the result",
            Self::Upgrade { .. } => "approve the upgrade of the service",
            Self::GiveConsent => "decide whether to give consent again",
        };
        fixed.to_owned()
    }

    /// Returns what the actor must approve or reject, if the task is a decision.
    pub fn subject(&self) -> Option<Subject> {
        Some(match self {
            Self::Vote { proposal, is_stalled: false, .. } => Subject::Proposal(proposal.clone()),
            Self::Approve { document } | Self::RunCleanRoom { jobs: Some(JobTask::Approve { document, .. }), .. } => {
                Subject::Document(document.clone())
            }
            Self::Upgrade { node } => Subject::Upgrade(node.clone()),
            Self::Review { result } => Subject::Result(result.clone()),
            Self::CarryOver { kind, name } => Subject::CarryOver(*kind, name.clone()),
            _ => return None,
        })
    }
}

impl JobTask {
    fn instruction(&self) -> String {
        match self {
            Self::StartRunner => "start the job runner".into(),
            Self::Propose => "propose a job".into(),
            Self::ProposeAgain { name } => format!("propose the job {name} again, because an input has been replaced"),
            Self::Approve { name, .. } => format!("read the job {name}, and approve or reject it"),
            Self::Run { name, .. } => format!("run the approved job {name}"),
            Self::Follow => "check the run's progress".into(),
        }
    }
}
