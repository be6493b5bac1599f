//! The next action under a contract, and who can take it.

use client::Names;
use serde::Serialize;

use super::jobs::JobTask;
use crate::jobs::list_members;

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
    ProposeText,
    Vote {
        proposal: String,
    },
    ProposePolicy,
    ProvideData {
        trusted_host: bool,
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
        #[serde(skip)]
        has_purpose: bool,
    },
    RunCleanRoom {
        trusted_host: bool,
        answers: bool,
        #[serde(skip_serializing_if = "Option::is_none")]
        jobs: Option<JobTask>,
    },
    Review {
        result: String,
    },
    GiveConsent,
}

impl Task {
    pub(super) fn for_each(action: TaskAction, members: &[String], names: &Names) -> Self {
        Self {
            action,
            members: members.to_vec(),
            who: list_members(members, names),
        }
    }

    pub(super) fn for_any_party(action: TaskAction, parties: &[String]) -> Self {
        Self {
            action,
            members: parties.to_vec(),
            who: "any party".into(),
        }
    }

    #[must_use]
    pub fn is_for(&self, member: &str) -> bool {
        self.members.iter().any(|id| id == member)
    }
}

impl TaskAction {
    /// Returns an imperative phrase, in lower case.
    #[must_use]
    pub fn instruction(&self) -> &'static str {
        match self {
            Self::Join { .. } => "join with an invitation",
            Self::ProposeText => "read the draft and put it to a vote",
            Self::Vote { .. } => "read the proposal and vote",
            Self::ProposePolicy => "propose an attestation policy",
            Self::ProvideData { trusted_host: false } => "provide data",
            Self::ProvideData { trusted_host: true } => "provide data that the host's operator may read",
            Self::PublishTable {
                trusted_host: true,
                has_purpose: true,
            } => "publish a table that the host's operator may read",
            Self::PublishTable { .. } => "publish a table",
            Self::AllowTrustedHost { .. } => "decide whether the trusted host's operator may read the data",
            Self::RunCleanRoom { jobs: Some(task), .. } => task.instruction(),
            Self::RunCleanRoom { .. } => "start the clean room",
            Self::Review { .. } => "review the result",
            Self::GiveConsent => "decide whether to give consent again",
        }
    }

    /// The service's inbox lists activations, votes and reviews. A member that has withdrawn is not urged to return.
    pub(super) fn needs_reminder(&self) -> bool {
        !matches!(
            self,
            Self::Join { .. }
                | Self::Vote { .. }
                | Self::Review { .. }
                | Self::GiveConsent
                | Self::RunCleanRoom {
                    jobs: Some(JobTask::Approve { .. } | JobTask::Follow),
                    ..
                }
        )
    }
}
