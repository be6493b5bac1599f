//! Stores the outcome of each dual approval until the requester has seen it.

use std::{io, path::PathBuf};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use strict_input::text::Access;

use crate::{
    Result,
    config::read_list,
    pending_approvals::ApprovalRequest,
    session::{AccountIdentifiers, Session, UserIdentity},
};

/// Maximum number of stored outcomes. The oldest is evicted to make room.
const MAX_OUTCOMES: usize = 500;
const MAX_LIST_BYTES: u64 = 4 << 20;
/// Seconds after which an unread outcome is discarded (30 days).
const MAX_AGE: i64 = 30 * 24 * 3600;

/// How a pending approval was resolved.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum ApprovalResolution {
    /// A second user approved the request, and it was signed.
    Signed {
        by: String,
    },
    Declined {
        by: String,
        reason: Option<String>,
    },
    /// The request was closed before anyone approved or declined it.
    Expired {
        why: String,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ApprovalOutcome {
    pub(crate) id: String,
    pub(crate) asked_by: UserIdentity,
    #[serde(default, skip_serializing_if = "AccountIdentifiers::is_empty")]
    account: AccountIdentifiers,
    /// The requested action, phrased to follow "wants to".
    pub(crate) wants: String,
    /// URL of the page that contains the form.
    pub(crate) page: String,
    pub(crate) end: ApprovalResolution,
    /// When the request was resolved, in Unix seconds.
    pub(crate) at: i64,
}

impl ApprovalOutcome {
    pub(crate) fn new(one: &ApprovalRequest, end: ApprovalResolution) -> Self {
        Self {
            id: one.id.clone(),
            asked_by: one.by.clone(),
            account: one.account().clone(),
            wants: one.action_summary(),
            page: web_ui::form_page_path(&one.form),
            end,
            at: client::now(),
        }
    }

    /// Describes the outcome in a sentence, without a final full stop.
    pub(crate) fn describe(&self) -> String {
        let wants = &self.wants;
        match &self.end {
            ApprovalResolution::Signed { by } => {
                format!("{by} confirmed the request to {wants}, and it has been signed")
            }
            ApprovalResolution::Declined { by, reason: None } => format!("{by} declined the request to {wants}"),
            ApprovalResolution::Declined { by, reason: Some(reason) } => {
                format!("{by} declined the request to {wants}: “{}”", reason.trim_end_matches('.'))
            }
            ApprovalResolution::Expired { why } => {
                format!("The request to {wants} was closed without a signature, because {why}")
            }
        }
    }

    pub(crate) fn is_signed(&self) -> bool {
        matches!(self.end, ApprovalResolution::Signed { .. })
    }
}

/// Unread dual approval outcomes, persisted in a file that is rewritten in full on each change.
#[derive(Debug)]
pub(crate) struct OutcomeStore {
    file: PathBuf,
    unread: Mutex<Vec<ApprovalOutcome>>,
}

impl OutcomeStore {
    /// Loads the outcomes saved by a previous run.
    pub(crate) fn open(file: PathBuf) -> Result<Self> {
        let unread = Mutex::new(read_list(&file, MAX_LIST_BYTES)?);
        Ok(Self { file, unread })
    }

    pub(crate) fn add(&self, outcome: ApprovalOutcome) {
        let mut unread = self.unread.lock();
        let oldest = client::now() - MAX_AGE;
        unread.retain(|stored| stored.at > oldest);
        let more = (unread.len() + 1).saturating_sub(MAX_OUTCOMES);
        unread.drain(..more);
        unread.push(outcome);
        self.write(&unread);
    }

    /// Returns the unread outcomes of requests made by the session's user.
    pub(crate) fn unread_for(&self, session: &Session) -> Vec<ApprovalOutcome> {
        let unread = self.unread.lock();
        let own = unread.iter().filter(|outcome| session.belongs_to(&outcome.asked_by, &outcome.account));
        own.cloned().collect()
    }

    /// Returns the unread outcomes of requests that ended without a signature.
    pub(crate) fn unsigned(&self) -> Vec<ApprovalOutcome> {
        let unread = self.unread.lock();
        unread.iter().filter(|outcome| !outcome.is_signed()).cloned().collect()
    }

    /// Returns the outcome of a request, and marks it as read if the session belongs to the requester.
    pub(crate) fn read(&self, id: &str, session: &Session) -> Option<ApprovalOutcome> {
        let mut unread = self.unread.lock();
        let place = unread.iter().position(|stored| stored.id == id)?;
        let outcome = unread.get(place).cloned()?;
        if session.belongs_to(&outcome.asked_by, &outcome.account) {
            unread.remove(place);
            self.write(&unread);
        }
        Some(outcome)
    }

    /// Saves the outcomes. Failure is not fatal, because outcomes only notify users of events that are already in the
    /// audit log.
    fn write(&self, unread: &[ApprovalOutcome]) {
        let written = serde_json::to_vec(unread)
            .map_err(io::Error::from)
            .and_then(|text| strict_input::text::replace(&self.file, &text, Access::Owner));
        if let Err(why) = written {
            tracing::warn!(%why, "failed to save request outcomes; users may not be notified of them after a restart");
        }
    }
}
