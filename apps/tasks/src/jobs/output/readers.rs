//! Tells a reviewer who can read a result after its approval, and who can read the reason for a rejection.

use std::collections::BTreeMap;

use client::{CleanRoomResult, Names};
use protocol::{Principal, PrincipalKind, ResultTerms};

use crate::jobs::{Run, list_members};

/// Recipients that can read a result from the same moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReaderGroup {
    pub names: Vec<String>,
    /// The rest of a sentence that starts with the names.
    pub predicate: String,
}

impl ReaderGroup {
    pub fn sentence(&self) -> String {
        format!("{} {}", crate::jobs::facts::join(self.names.clone()), self.predicate)
    }
}

/// Says when each other recipient can read a pending result if `reviewer` approves it, earliest first. A recipient that
/// reviews last can read one approval before the release. `run` is the run that produced the result, if any did.
pub fn readers_after_approval(
    terms: &ResultTerms,
    result: &CleanRoomResult,
    run: Option<&Run>,
    reviewer: &str,
    names: &Names,
) -> Vec<ReaderGroup> {
    let terms = terms.with_last_reader(result.requester.as_deref());
    let access = match run {
        Some(run) if run.has_private_outputs => "read the shared files, the log and their own private outputs",
        Some(_) => "read all files and the log",
        None if result.has_content => "read the answer",
        None => "open the file",
    };
    let others = result.approvals.iter().filter(|id| *id != reviewer).count();
    let missing = result.needs.saturating_sub(others + 1);
    let mut groups: BTreeMap<_, Vec<String>> = BTreeMap::new();
    // Those who have read the result in order to approve it gain nothing.
    let has_read = |recipient: &Principal| {
        recipient.is_member(reviewer) || (terms.looks_early(recipient) && result.approvals.contains(&recipient.id))
    };
    for recipient in terms.recipients.iter().filter(|recipient| !has_read(recipient)) {
        let id = &recipient.id;
        let decides_later = missing > 0 && terms.is_reviewer(recipient) && !result.approvals.contains(id);
        let wait = (!terms.looks_early(recipient)).then_some((missing - usize::from(decides_later), decides_later));
        groups.entry(wait).or_default().push(match recipient.kind {
            PrincipalKind::Member => names.of(id).to_owned(),
            PrincipalKind::User => format!("user {id:.12}"),
        });
    }
    let describe = |(wait, names)| {
        let Some((approvals, decides_later)) = wait else {
            return ReaderGroup { names, predicate: "can already read this result.".to_owned() };
        };
        let when = match approvals {
            0 => "as soon as you approve".to_owned(),
            1 => "once you and 1 more reviewer approve".to_owned(),
            more => format!("once you and {more} more reviewers approve"),
        };
        let caveat = if decides_later { ", even if they then reject the result" } else { "" };
        ReaderGroup { names, predicate: format!("can {access} {when}{caveat}.") }
    };
    groups.into_iter().map(describe).collect()
}

/// Says who can read the reason for a rejection. The service hides it from those who review last.
pub fn describe_reason_readers(terms: &ResultTerms, result: &CleanRoomResult, names: &Names) -> String {
    let terms = terms.with_last_reader(result.requester.as_deref());
    let mut readers = terms.reviewers.clone();
    readers.retain(|id| terms.looks_early(&Principal::member(id)));
    let who = match readers.as_slice() {
        [] => "No one".to_owned(),
        readers => format!("Only {}", list_members(readers, names)),
    };
    format!("{who} can read the reason for a rejection, because it could quote the result.")
}
