//! Tracks the version of each contract or document that a member last wrote, voted on or was shown, so that pages can
//! highlight later changes.

pub(crate) mod sealed;
pub(crate) mod shown;

use std::collections::BTreeMap;

use agent::Agent;
use client::{ClientError, DraftId, EarlierDraft, Service, TxId, sealed_commitment};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tasks::{
    TextKind,
    agreement::{
        draft_history::{DraftHistory, ReadKind},
        purpose::Purpose,
    },
};

/// Name of the member agent's note that stores the shown versions.
const NOTE_NAME: &str = "read";

/// Maximum number of contracts and documents whose shown versions are remembered.
const MAX_TEXTS: usize = 5000;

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
        Self { agent, kept: Mutex::default() }
    }

    /// Returns the viewer's read history for a contract or document.
    pub(crate) fn for_draft<'a>(&'a self, draft: DraftId<'a>, service: &'a Service) -> DraftReadState<'a> {
        let text = match draft {
            DraftId::Contract(id) => format!("contract/{id}"),
            DraftId::MemberDocument { id, .. } => format!("document/{id}"),
            DraftId::UserDocument { id, .. } => format!("user-document/{id}"),
            _ => String::new(),
        };
        DraftReadState { readings: self, service, draft, key: format!("{}/{text}", viewer_key(service)) }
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
        let before = if known.last == version { known.before } else { Some(known.last) };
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
            let oldest = all.iter().min_by_key(|(_, reading)| reading.at).map(|(text, _)| text.clone());
            oldest.and_then(|oldest| all.remove(&oldest));
        }
        if let Err(why) = agent.save_note(NOTE_NAME, &*all) {
            tracing::warn!(why = why.message(), "failed to record which versions were viewed");
        }
    }

    /// Returns the version that the member last read before `version`. Returns `None` if there is none, or if the
    /// member wrote `version` itself.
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
                let purpose = is_contract.then(|| TextKind::Contract.take_purpose(&mut draft.data)).flatten();
                Ok(Some(LastRead { how, draft, purpose }))
            }
            Err(ClientError::Refused { .. } | ClientError::NotYet { .. } | ClientError::Malformed { .. }) => Ok(None),
            Err(other) => Err(other),
        }
    }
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

/// Returns the caller's member ID, or an empty string for a user.
fn caller_member_id(service: &Service) -> &str {
    let identity = service.connection().identity();
    identity.map(client::Identity::id).unwrap_or_default()
}

/// Returns a key that identifies the viewer across services, members and portal users.
fn viewer_key(service: &Service) -> String {
    let whose = service.connection().service().id() + caller_member_id(service) + &crate::user::current_user_id();
    let whose = crypto::sha256_hex(&whose);
    whose.get(..16).unwrap_or_default().to_owned()
}
