//! The versions of a draft and the votes on them, from the service's log.

use client::{ClientError, DraftId, LogEntry, LogFilter, Names, ProposalState, Service, TxId};
use itertools::Itertools;

/// Maximum number of log pages read for a draft's history.
const MAX_PAGES: usize = 10;

/// How a member came to read a version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReadKind {
    Shown,
    Written,
    Answered,
}

/// A proposal of a draft that was decided or withdrawn.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClosedProposal {
    pub proposal: String,
    /// The final state, such as `Rejected` or `Withdrawn`.
    pub state: ProposalState,
    /// The draft version that was proposed.
    pub version: Option<TxId>,
    /// The members that voted against, with their reasons.
    pub against: Vec<(String, Option<String>)>,
}

impl ClosedProposal {
    /// Lists the members that voted against, each with its reason. Members wrote this text, so escape it.
    pub fn opponents(&self, names: &Names) -> String {
        let describe = |(member, reason): &(String, Option<String>)| match reason {
            Some(reason) => format!("{} ({reason:?})", names.of(member)),
            None => names.of(member).to_owned(),
        };
        match self.against.as_slice() {
            [] => "the constitution".to_owned(),
            against => against.iter().map(describe).join(" and "),
        }
    }
}

/// The log entries for a contract or document, newest first.
#[derive(Debug, Default)]
pub struct DraftHistory {
    entries: Vec<LogEntry>,
    /// The document's ID, or `None` for the contract itself.
    document: Option<String>,
}

/// Fetches the history of a contract's or document's drafts and proposals. It is empty while the service rebuilds its
/// index.
pub async fn load_history(draft: DraftId<'_>, service: &Service) -> client::Result<DraftHistory> {
    let (contract, document) = match draft {
        DraftId::Contract(id) => (id, None),
        DraftId::MemberDocument { contract, id } | DraftId::UserDocument { contract, id } => {
            (contract, Some(id.to_owned()))
        }
        _ => return Ok(DraftHistory::default()),
    };
    let mut pages = service.log(&LogFilter::of_contract(contract))?;
    let mut entries = Vec::new();
    for _ in 0..MAX_PAGES {
        match pages.next().await {
            Ok(Some(page)) => entries.extend(page),
            Ok(None) | Err(ClientError::NotYet { .. } | ClientError::Refused { .. }) => break,
            Err(other) => return Err(other),
        }
    }
    Ok(DraftHistory { entries, document })
}

fn transaction(entry: &LogEntry) -> Option<TxId> {
    entry.transaction_id.parse().ok()
}

impl DraftHistory {
    /// Returns the draft versions with their authors, newest first.
    fn drafts(&self) -> impl Iterator<Item = (TxId, Option<&str>)> {
        let of_text =
            |entry: &&LogEntry| entry.kind == "draft" && entry.subject == self.document && entry.text.is_none();
        self.entries.iter().filter(of_text).filter_map(|entry| Some((transaction(entry)?, entry.by.as_deref())))
    }

    /// Returns the draft's proposals with their transaction IDs, newest first.
    fn proposals(&self) -> impl Iterator<Item = (&str, TxId)> {
        let action = self.document.as_deref().unwrap_or("set_contract");
        self.entries.iter().filter_map(move |entry| {
            let subject = entry.subject.as_deref().unwrap_or_default();
            let is_about = subject.split([',', ' ']).any(|word| word == action);
            (entry.kind == "proposal" && is_about).then_some(())?;
            Some((entry.proposal.as_deref()?, transaction(entry)?))
        })
    }

    /// Returns the draft version that was current when the proposal in transaction `proposal` was made.
    fn proposed_version(&self, proposal: TxId) -> Option<TxId> {
        self.drafts().map(|(version, _)| version).find(|version| *version < proposal)
    }

    fn proposal_entries<'a>(&'a self, proposal: &'a str, kind: &'a str) -> impl Iterator<Item = &'a LogEntry> {
        self.entries.iter().filter(move |entry| entry.kind == kind && entry.proposal.as_deref() == Some(proposal))
    }

    /// Returns the latest version up to `now` that a member wrote or voted on. The `merged` version is skipped, because
    /// it includes changes that the member has not read.
    pub fn last_written_or_voted(&self, me: &str, now: TxId, merged: Option<TxId>) -> Option<(TxId, ReadKind)> {
        let written = self
            .drafts()
            .find(|(version, by)| *version <= now && *by == Some(me) && Some(*version) != merged)
            .map(|(version, _)| (version, ReadKind::Written));
        let is_mine = |entry: &LogEntry| entry.by.as_deref() == Some(me);
        let answered = self
            .proposals()
            .filter(|(proposal, _)| self.proposal_entries(proposal, "ballot").any(is_mine))
            .filter_map(|(_, transaction)| self.proposed_version(transaction))
            .find(|version| *version <= now)
            .map(|version| (version, ReadKind::Answered));
        written.max(answered)
    }

    /// Returns the vote that rejected the current version, unless the draft has been proposed again since.
    pub fn rejection(&self) -> Option<ClosedProposal> {
        let (version, _) = self.drafts().next()?;
        let (proposal, _) = self.proposals().next()?;
        self.last_unsuccessful_proposal().filter(|closed| {
            closed.state == ProposalState::Rejected && closed.proposal == proposal && closed.version == Some(version)
        })
    }

    /// Returns the most recent proposal that ended without being accepted.
    pub fn last_unsuccessful_proposal(&self) -> Option<ClosedProposal> {
        self.proposals().find_map(|(proposal, transaction)| {
            let withdrawn = || self.proposal_entries(proposal, "withdrawal").next().map(|_| ProposalState::Withdrawn);
            let state = self
                .proposal_entries(proposal, "decision")
                .find_map(|entry| serde_json::from_value(entry.text.as_deref()?.into()).ok());
            let state = state.or_else(withdrawn).filter(|state| *state != ProposalState::Accepted)?;
            let against = self
                .proposal_entries(proposal, "ballot")
                .filter(|entry| entry.text.as_deref() == Some("reject"))
                .filter_map(|entry| Some((entry.by.clone()?, entry.reason.clone())));
            Some(ClosedProposal {
                proposal: proposal.to_owned(),
                state,
                version: self.proposed_version(transaction),
                against: against.collect(),
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Creates a history for the contract `trial` from `(transaction ID, other fields)` entries, oldest first.
    fn past(entries: &[(&str, Value)]) -> DraftHistory {
        let entry = |(transaction, rest): &(&str, Value)| {
            let mut entry = json!({"transactionId": transaction, "contract": "trial"});
            entry.as_object_mut().unwrap().extend(rest.as_object().unwrap().clone());
            serde_json::from_value(entry).unwrap()
        };
        DraftHistory { entries: entries.iter().rev().map(entry).collect(), document: None }
    }

    fn version(text: &str) -> TxId {
        text.parse().unwrap()
    }

    fn after_a_veto() -> DraftHistory {
        past(&[
            ("2.1", json!({"kind": "draft", "by": "ada"})),
            ("2.2", json!({"kind": "draft", "by": "birch"})),
            ("2.3", json!({"kind": "draft", "by": "birch", "subject": "annex"})),
            ("2.4", json!({"kind": "proposal", "proposal": "p", "by": "birch", "subject": "set_contract"})),
            ("2.5", json!({"kind": "ballot", "proposal": "p", "by": "ada", "text": "accept"})),
            ("2.6", json!({"kind": "ballot", "proposal": "p", "by": "cedar", "text": "reject", "reason": "too long"})),
            ("2.6", json!({"kind": "decision", "proposal": "p", "text": "Rejected"})),
            ("2.7", json!({"kind": "draft", "by": "birch"})),
        ])
    }

    #[test]
    fn writing_or_voting_counts_as_reading() {
        let past = after_a_veto();
        let last = |me: &str, now: &str| past.last_written_or_voted(me, version(now), None);
        assert_eq!(last("ada", "2.7"), Some((version("2.2"), ReadKind::Answered)));
        assert_eq!(last("birch", "2.7"), Some((version("2.7"), ReadKind::Written)));
        assert_eq!(last("ada", "2.1"), Some((version("2.1"), ReadKind::Written)));
        assert_eq!(last("dana", "2.7"), None);
        // A version that was merged with others' changes does not count as read by its author.
        let merged = Some(version("2.7"));
        assert_eq!(
            past.last_written_or_voted("birch", version("2.7"), merged),
            Some((version("2.2"), ReadKind::Written))
        );
    }

    #[test]
    fn rejection_stands_until_the_draft_changes() {
        let mut past = after_a_veto();
        assert_eq!(past.rejection(), None);
        past.entries.remove(0);
        assert_eq!(past.rejection().unwrap().opponents(&Names::new(&[])), r#"cedar ("too long")"#);
    }

    #[test]
    fn rejection_is_found_with_reason() {
        let found = after_a_veto().last_unsuccessful_proposal().unwrap();
        assert_eq!((found.state, found.version), (ProposalState::Rejected, Some(version("2.2"))));
        assert_eq!(found.against, [("cedar".to_owned(), Some("too long".to_owned()))]);
        assert_eq!(past(&[("2.1", json!({"kind": "draft"}))]).last_unsuccessful_proposal(), None);
    }
}
