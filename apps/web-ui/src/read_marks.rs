//! Tracks the version of each contract or document that a member last wrote, voted on or was shown, so that pages can
//! highlight later changes.

pub(crate) mod sealed;
pub(crate) mod shown;

use std::collections::BTreeMap;

use agent::Agent;
use client::{ClientError, DraftId, EarlierDraft, LogEntry, LogFilter, Service, TxId, sealed_commitment};
use serde::{Deserialize, Serialize};
use supervisor::Mutex;
use workflows::{TextKind, purpose::Purpose};

/// Name of the member agent's note that stores the shown versions.
const NOTE_NAME: &str = "read";

/// Maximum number of contracts and documents whose shown versions are remembered.
const MAX_TEXTS: usize = 5000;

/// Maximum number of log pages read for a draft's history.
const MAX_PAGES: usize = 10;

/// The versions that pages have shown of each contract or document, persisted in a member agent note.
#[derive(Debug)]
pub(crate) struct ReadTracker {
    agent: Agent,
    /// The versions shown of each contract or document, loaded from the member agent's note on first use.
    kept: Mutex<Option<BTreeMap<String, ShownVersions>>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct ShownVersions {
    /// The most recently shown version.
    last: String,
    /// The previously shown version, so that changes stay highlighted when the page is reloaded.
    before: Option<String>,
    /// When the most recent version was shown, in Unix seconds.
    at: i64,
    /// A version that the viewer saved, but that includes merged changes from others that the viewer has not read.
    #[serde(skip_serializing_if = "Option::is_none")]
    merged: Option<String>,
}

/// The viewer's read history for one contract or document.
pub(crate) struct DraftReadState<'a> {
    readings: &'a ReadTracker,
    service: &'a Service,
    draft: DraftId<'a>,
    /// The storage key, which is unique across services, members and users.
    key: String,
}

impl ReadTracker {
    pub(crate) fn new(agent: Agent) -> Self {
        Self {
            agent,
            kept: Mutex::default(),
        }
    }

    /// Returns the viewer's read history for a contract or document.
    pub(crate) fn for_draft<'a>(&'a self, draft: DraftId<'a>, service: &'a Service) -> DraftReadState<'a> {
        let text = match draft {
            DraftId::Contract(id) => format!("contract/{id}"),
            DraftId::MemberDocument { id, .. } => format!("document/{id}"),
            DraftId::UserDocument { id, .. } => format!("user-document/{id}"),
            _ => String::new(),
        };
        DraftReadState {
            readings: self,
            service,
            draft,
            key: format!("{}/{text}", viewer_key(service)),
        }
    }
}

impl DraftReadState<'_> {
    fn shown_versions(&self) -> Option<ShownVersions> {
        let ReadTracker { agent, kept } = self.readings;
        let mut kept = kept.lock();
        let all = kept.get_or_insert_with(|| agent.note(NOTE_NAME).unwrap_or_default());
        all.get(&self.key).cloned()
    }

    /// Returns whether any version has been shown to the viewer.
    pub(crate) fn has_any(&self) -> bool {
        self.shown_versions().is_some()
    }

    /// Returns whether `version` is the most recently shown version.
    pub(crate) fn has_shown(&self, version: &str) -> bool {
        self.shown_versions().is_some_and(|known| known.last == version)
    }

    /// Returns the version that was shown before `version`.
    fn before(&self, version: &str) -> Option<TxId> {
        let known = self.shown_versions()?;
        let before = if known.last == version {
            known.before
        } else {
            Some(known.last)
        };
        before?.parse().ok()
    }

    /// Records that `version` has been shown.
    pub(crate) fn mark_shown(&self, version: &str) {
        self.replace(|known| {
            let is_new = known.is_none_or(|known| known.last != version);
            is_new.then(|| ShownVersions {
                last: version.to_owned(),
                before: known.map(|known| known.last.clone()),
                at: client::now(),
                merged: known.and_then(|known| known.merged.clone()),
            })
        });
    }

    /// Records that the viewer edited version `base`, and that the edit was saved as `merged` together with changes
    /// from others.
    pub(crate) fn mark_merged(&self, base: &str, merged: TxId) {
        self.replace(|_| {
            Some(ShownVersions {
                last: base.to_owned(),
                before: None,
                at: client::now(),
                merged: Some(merged.to_string()),
            })
        });
    }

    /// Replaces the stored entry with the result of `next`, unless that is `None`.
    fn replace(&self, next: impl FnOnce(Option<&ShownVersions>) -> Option<ShownVersions>) {
        let ReadTracker { agent, kept } = self.readings;
        let mut kept = kept.lock();
        let all = kept.get_or_insert_with(|| agent.note(NOTE_NAME).unwrap_or_default());
        let Some(reading) = next(all.get(&self.key)) else {
            return;
        };
        all.insert(self.key.clone(), reading);
        if all.len() > MAX_TEXTS {
            let oldest = all
                .iter()
                .min_by_key(|(_, reading)| reading.at)
                .map(|(text, _)| text.clone());
            oldest.and_then(|oldest| all.remove(&oldest));
        }
        if let Err(why) = agent.save_note(NOTE_NAME, &*all) {
            tracing::warn!(why = why.message(), "failed to record which versions were viewed");
        }
    }

    /// Returns the version that the member last read before `version`. Returns `None` if there is none, or if the
    /// member wrote `version` itself.
    ///
    /// # Errors
    /// Fails if a request to the service fails.
    pub(crate) async fn last_read(&self, past: &DraftHistory, version: &str) -> client::Result<Option<LastRead>> {
        let Ok(now) = version.parse::<TxId>() else {
            return Ok(None);
        };
        let shown = self.before(version).map(|version| (version, ReadKind::Shown));
        // Count the member's own edits and votes as reading only in single-user mode. In a team portal, a colleague may
        // have made them, so they do not show that this user has read the version.
        let own = match crate::user::current_user() {
            Some(_) => None,
            None => {
                let merged = self.shown_versions().and_then(|known| known.merged?.parse().ok());
                past.last_written_or_voted(caller_member_id(self.service), now, merged)
            }
        };
        let Some((last, how)) = own.max(shown).filter(|(last, _)| *last < now) else {
            return Ok(None);
        };
        match self.service.draft_version(self.draft, last).await {
            Ok(mut draft) => {
                let is_contract = matches!(self.draft, DraftId::Contract(_));
                let purpose = is_contract
                    .then(|| TextKind::Contract.take_purpose(&mut draft.data))
                    .flatten();
                Ok(Some(LastRead { how, draft, purpose }))
            }
            Err(ClientError::Refused { .. } | ClientError::NotYet { .. } | ClientError::Malformed { .. }) => Ok(None),
            Err(other) => Err(other),
        }
    }
}

/// How a member came to read a version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ReadKind {
    Shown,
    Written,
    Answered,
}

#[derive(Debug, Clone)]
pub(crate) struct LastRead {
    pub(crate) how: ReadKind,
    pub(crate) draft: EarlierDraft,
    /// That version's purpose, which is unknown for sealed text.
    pub(crate) purpose: Option<Purpose>,
}

impl LastRead {
    /// Returns whether the service still has this version's text. For sealed text, it keeps only the latest version.
    pub(crate) fn has_text(&self) -> bool {
        sealed_commitment(&self.draft.data).is_none()
    }

    /// Returns a phrase such as "you read version 2.31", to follow "changed since".
    pub(crate) fn since(&self) -> String {
        let version = &self.draft.version;
        match self.how {
            ReadKind::Shown => format!("you read version {version}"),
            ReadKind::Written => format!("you wrote version {version}"),
            ReadKind::Answered => format!("you voted on version {version}"),
        }
    }
}

/// A proposal of a draft that was decided or withdrawn.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ClosedProposal {
    pub(crate) proposal: String,
    /// The final state, such as `Rejected` or `Withdrawn`.
    pub(crate) state: String,
    /// The draft version that was proposed.
    pub(crate) version: Option<TxId>,
    /// The members that voted against, with their reasons.
    pub(crate) against: Vec<(String, Option<String>)>,
}

/// The log entries for a contract or document, newest first.
#[derive(Debug, Default)]
pub(crate) struct DraftHistory {
    entries: Vec<LogEntry>,
    /// The document's ID, or `None` for the contract itself.
    document: Option<String>,
}

/// Fetches the history of a contract's or document's drafts and proposals. It is empty while the service rebuilds its
/// index.
///
/// # Errors
/// Fails if a request to the service fails.
pub(crate) async fn load_history(draft: DraftId<'_>, service: &Service) -> client::Result<DraftHistory> {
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
        self.entries
            .iter()
            .filter(of_text)
            .filter_map(|entry| Some((transaction(entry)?, entry.by.as_deref())))
    }

    /// Returns the draft's proposals with their transaction IDs, newest first.
    fn proposals(&self) -> impl Iterator<Item = (&str, TxId)> {
        let action = match &self.document {
            None => "set_contract".to_owned(),
            Some(document) => document.clone(),
        };
        self.entries.iter().filter_map(move |entry| {
            let subject = entry.subject.as_deref().unwrap_or_default();
            let is_about = subject.split([',', ' ']).any(|word| word == action);
            (entry.kind == "proposal" && is_about).then_some(())?;
            Some((entry.proposal.as_deref()?, transaction(entry)?))
        })
    }

    /// Returns the draft version that was current when the proposal in transaction `proposal` was made.
    fn proposed_version(&self, proposal: TxId) -> Option<TxId> {
        self.drafts()
            .map(|(version, _)| version)
            .find(|version| *version < proposal)
    }

    fn proposal_entries<'a>(&'a self, proposal: &'a str, kind: &'a str) -> impl Iterator<Item = &'a LogEntry> {
        self.entries
            .iter()
            .filter(move |entry| entry.kind == kind && entry.proposal.as_deref() == Some(proposal))
    }

    /// Returns the latest version up to `now` that a member wrote or voted on. The `merged` version is skipped, because
    /// it includes changes that the member has not read.
    fn last_written_or_voted(&self, me: &str, now: TxId, merged: Option<TxId>) -> Option<(TxId, ReadKind)> {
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

    /// Returns the most recent proposal that ended without being accepted.
    pub(crate) fn last_unsuccessful_proposal(&self) -> Option<ClosedProposal> {
        self.proposals().find_map(|(proposal, transaction)| {
            let withdrawn = || {
                self.proposal_entries(proposal, "withdrawal")
                    .next()
                    .map(|_| "Withdrawn".to_owned())
            };
            let state = self
                .proposal_entries(proposal, "decision")
                .find_map(|entry| entry.text.clone());
            let state = state.or_else(withdrawn).filter(|state| state != "Accepted")?;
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

/// Returns the caller's member ID, or an empty string for a user.
fn caller_member_id(service: &Service) -> &str {
    let identity = service.connection().identity();
    identity.map(client::Identity::id).unwrap_or_default()
}

/// Returns a key that identifies the viewer across services, members and portal users.
fn viewer_key(service: &Service) -> String {
    let person = crate::user::current_user().map(|person| person.id.clone());
    let whose = service.connection().service().id() + caller_member_id(service) + &person.unwrap_or_default();
    let whose = hex::encode(crypto::sha256(whose.as_bytes()));
    whose.get(..16).unwrap_or_default().to_owned()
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
        DraftHistory {
            entries: entries.iter().rev().map(entry).collect(),
            document: None,
        }
    }

    fn version(text: &str) -> TxId {
        text.parse().unwrap()
    }

    fn after_a_veto() -> DraftHistory {
        past(&[
            ("2.1", json!({"kind": "draft", "by": "ada"})),
            ("2.2", json!({"kind": "draft", "by": "birch"})),
            ("2.3", json!({"kind": "draft", "by": "birch", "subject": "annex"})),
            (
                "2.4",
                json!({"kind": "proposal", "proposal": "p", "by": "birch", "subject": "set_contract"}),
            ),
            (
                "2.5",
                json!({"kind": "ballot", "proposal": "p", "by": "ada", "text": "accept"}),
            ),
            (
                "2.6",
                json!({"kind": "ballot", "proposal": "p", "by": "cedar", "text": "reject", "reason": "too long"}),
            ),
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
    fn rejection_is_found_with_reason() {
        let found = after_a_veto().last_unsuccessful_proposal().unwrap();
        assert_eq!(
            (found.state.as_str(), found.version),
            ("Rejected", Some(version("2.2")))
        );
        assert_eq!(found.against, [("cedar".to_owned(), Some("too long".to_owned()))]);
        assert_eq!(
            past(&[("2.1", json!({"kind": "draft"}))]).last_unsuccessful_proposal(),
            None
        );
    }
}
