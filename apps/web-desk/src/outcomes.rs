//! What became of signatures for two people, until the person who has asked has read it.

use std::{io, path::PathBuf, sync::MutexGuard};

use serde::{Deserialize, Serialize};
use strict_input::text::Access;
use supervisor::Mutex;

use crate::{
    Result,
    config::read_list,
    pending_approvals::{Waiting, page_of},
    session::{Account, Session, Who},
};

/// Most that are kept. A further one replaces the oldest.
const MAX_KEPT: usize = 500;
/// Longest file with all of them, in bytes.
const MAX_LIST_BYTES: u64 = 4 << 20;
/// Seconds after which one is forgotten that nobody has read: 30 days.
const MAX_AGE: i64 = 30 * 24 * 3600;

/// How a request has ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum End {
    /// A second person has confirmed it, and it is signed.
    Signed {
        /// Name of that person.
        by: String,
    },
    Declined {
        by: String,
        reason: Option<String>,
    },
    /// Nobody has answered.
    Expired {
        why: String,
    },
}

/// What became of a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Outcome {
    /// Id of the request.
    pub(crate) id: String,
    /// Who has asked.
    pub(crate) asked_by: Who,
    #[serde(default, skip_serializing_if = "Account::is_empty")]
    account: Account,
    /// After "wants to".
    pub(crate) wants: String,
    /// Address of the page on which the form stands.
    pub(crate) page: String,
    pub(crate) end: End,
    /// In seconds since 1970.
    pub(crate) at: i64,
}

impl Outcome {
    pub(crate) fn new(one: &Waiting, end: End) -> Self {
        Self {
            id: one.id.clone(),
            asked_by: one.by.clone(),
            account: one.account().clone(),
            wants: one.wants(),
            page: page_of(&one.form).to_owned(),
            end,
            at: client::now(),
        }
    }

    /// Returns it as a text without the full stop.
    pub(crate) fn words(&self) -> String {
        let wants = &self.wants;
        match &self.end {
            End::Signed { by } => format!("{by} confirmed the request to {wants}, and it has been signed"),
            End::Declined { by, reason: None } => format!("{by} declined the request to {wants}"),
            End::Declined {
                by,
                reason: Some(reason),
            } => format!(
                "{by} declined the request to {wants}: “{}”",
                reason.trim_end_matches('.')
            ),
            End::Expired { why } => format!("The request to {wants} was closed without a signature, because {why}"),
        }
    }

    pub(crate) fn is_signed(&self) -> bool {
        matches!(self.end, End::Signed { .. })
    }
}

/// The outcomes that nobody has read yet, in a file that is replaced as a whole.
#[derive(Debug)]
pub(crate) struct Outcomes {
    file: PathBuf,
    unread: Mutex<Vec<Outcome>>,
}

impl Outcomes {
    /// Reads those of an earlier start.
    pub(crate) fn open(file: PathBuf) -> Result<Self> {
        let unread = Mutex::new(read_list(&file, MAX_LIST_BYTES)?);
        Ok(Self { file, unread })
    }

    fn unread(&self) -> MutexGuard<'_, Vec<Outcome>> {
        self.unread.lock()
    }

    pub(crate) fn add(&self, outcome: Outcome) {
        let mut unread = self.unread();
        let oldest = client::now() - MAX_AGE;
        unread.retain(|one| one.at > oldest);
        let more = (unread.len() + 1).saturating_sub(MAX_KEPT);
        unread.drain(..more);
        unread.push(outcome);
        self.write(&unread);
    }

    /// Returns those that the person of a session has not read.
    pub(crate) fn of(&self, session: &Session) -> Vec<Outcome> {
        let unread = self.unread();
        let own = unread.iter().filter(|one| session.is_of(&one.asked_by, &one.account));
        own.cloned().collect()
    }

    /// Returns those without a signature that nobody has read.
    pub(crate) fn unsigned(&self) -> Vec<Outcome> {
        let unread = self.unread();
        unread.iter().filter(|one| !one.is_signed()).cloned().collect()
    }

    /// Returns the outcome of a request. Who has asked has read it then.
    pub(crate) fn read(&self, id: &str, session: &Session) -> Option<Outcome> {
        let mut unread = self.unread();
        let place = unread.iter().position(|one| one.id == id)?;
        let outcome = unread.get(place).cloned()?;
        if session.is_of(&outcome.asked_by, &outcome.account) {
            unread.remove(place);
            self.write(&unread);
        }
        Some(outcome)
    }

    /// Writes the list. It only tells people what the record has, so a full disk stops nothing.
    fn write(&self, unread: &[Outcome]) {
        let written = serde_json::to_vec(unread)
            .map_err(io::Error::from)
            .and_then(|text| strict_input::text::replace(&self.file, &text, Access::Owner));
        if let Err(why) = written {
            tracing::warn!(%why, "failed to save request outcomes; users may not be notified of them after a restart");
        }
    }
}
