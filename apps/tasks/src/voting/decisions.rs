//! The one path from a subject to a signature, for the terminal and the web UI (D166).
//!
//! | Subject | Loaded and described by | Checked and signed by |
//! |---|---|---|
//! | A proposal | [`ProposalDecision`], as [`Section`]s | [`ProposalBallot`] |
//! | A query or another user document | [`DocumentDecision`] | [`DocumentBallot`] |
//! | A job | [`crate::jobs::ApprovalFacts`] | [`DocumentBallot`] |
//! | What a vote for a replacement carries over | [`CarryOffer`] | [`CarryOffer::sign_due`] |
//! | A result | Its content ([`crate::results`]) | [`crate::results::ResultVerdict`] |

mod carry_over;
pub mod departures;
mod details;
mod document;
mod outlook;
mod policies;
mod proposal;
mod records;
mod section;
mod signed_file;
mod signing;
mod succession;
mod text;

use client::{InboxItem, InboxKind, UserDocument};
use serde::Serialize;
use serde_json::{Value, json};

pub use carry_over::{CARRY_OVER_NOTE, CarryOffer, OfferedItem};
pub use details::{ProposalDetails, Viewer, Voter, is_majority_enough, required_approvers};
pub use document::{DocumentDecision, takes_reason};
pub use outlook::failure_reason;
pub use proposal::{OwnFiles, ProposalDecision, describe_changes};
pub use section::{ChangedRecord, Content, Section};
pub use signed_file::{OwnCopy, SignedFile, UnusableFile, copy_obstacle};
pub use signing::{DocumentBallot, ProposalBallot, SignError, VoteOutcome};
pub use text::ProposedText;

/// Something that waits for a decision.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    /// A proposal's ID.
    Proposal(String),
    /// The ID of a job, an analysis or another user document.
    Document(String),
    /// A result's ID.
    Result(String),
    /// The name of something that was signed under a replaced contract.
    CarryOver(CarriedKind, String),
    /// A successor's node ID.
    Upgrade(String),
}

/// What can be carried over to a replacement, in the order in which one depends on the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, derive_more::Display)]
#[serde(rename_all = "camelCase")]
pub enum CarriedKind {
    #[display("table")]
    Table,
    #[display("analysis")]
    Analysis,
    #[display("job")]
    Job,
}

impl Subject {
    /// Returns `None` unless the caller can decide on the item now.
    pub fn of_item(item: &InboxItem) -> Option<Self> {
        let id = item.id.clone();
        match item.kind {
            InboxKind::Proposal => Some(Self::Proposal(id)),
            InboxKind::Upgrade => Some(Self::Upgrade(id)),
            InboxKind::UserDocument => Some(Self::Document(id)),
            InboxKind::Review if !item.awaits_others() => Some(Self::Result(id)),
            _ => None,
        }
    }

    /// Returns the name by which a member selects the subject within its contract.
    pub fn name<'a>(&'a self, contract: Option<&str>) -> &'a str {
        match self {
            Self::Proposal(id) | Self::Upgrade(id) => crate::short(id),
            Self::Document(id) => {
                let rest = contract.and_then(|contract| id.strip_prefix(contract)?.strip_prefix('.'));
                rest.filter(|rest| !rest.is_empty()).unwrap_or(id)
            }
            Self::Result(name) | Self::CarryOver(_, name) => name,
        }
    }

    /// Returns whether `typed` can mean this subject: its name or full ID, or the name of its job or analysis.
    pub fn is_named(&self, typed: &str, contract: Option<&str>) -> bool {
        let starts = |id: &str, separator: char| id.strip_prefix(typed).is_some_and(|rest| rest.starts_with(separator));
        let name = self.name(contract);
        name == typed
            || match self {
                Self::Proposal(id) | Self::Upgrade(id) => id == typed,
                Self::Document(id) => id == typed || starts(name, '.'),
                Self::Result(id) => starts(id, '-'),
                Self::CarryOver(..) => false,
            }
    }
}

/// Returns the hex-encoded SHA-256 of a value, as the service would write it.
pub fn digest(signed: &Value) -> String {
    crypto::sha256_hex(handler::to_js_text(signed))
}

/// Returns the digest of everything that an approval of a user document accepts.
pub fn document_digest(document: &UserDocument) -> String {
    digest(&json!([document.id, document.contract_id, document.approvers, document.labels, document.data]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subject_is_selected_by_its_name_or_by_that_of_its_job() {
        let job = Subject::Document("study.spend.job-2".into());
        let run = Subject::Result("spend-3fa9c2d1".into());
        assert_eq!(job.name(Some("study")), "spend.job-2");
        assert_eq!(job.name(Some("stud")), "study.spend.job-2");
        for subject in [&job, &run] {
            assert!(subject.is_named("spend", Some("study")));
            assert!(!subject.is_named("spen", Some("study")) && !subject.is_named("", Some("study")));
        }
        let proposal = Subject::Proposal("ab".repeat(32));
        assert!(proposal.is_named(&"ab".repeat(6), None) && !proposal.is_named("abab", None));
    }
}
