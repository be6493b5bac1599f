//! The file in which a profile records an accepted rollback until it has been reported to the service.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{Result, files, pin::Pin};

/// A profile's note that it has discarded its pin.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RollbackNote {
    /// Whether to request a hold even from a service that does not wait for the member: the pin was discarded to follow a recovery, or
    /// the rollback was reported before.
    pub(crate) needs_hold: bool,
    /// Key id of the service that received the last report. A recovery that starts again has another key.
    pub(crate) reported_to: Option<String>,
    /// Whether the pin was discarded again since the last report.
    pub(crate) is_new: bool,
    /// A transaction at which the open service showed the hold. If a ledger contains that transaction and shows no hold, the member has
    /// confirmed its consents from another profile.
    pub(crate) hold: Option<Pin>,
}

/// The file that contains the [`RollbackNote`] of a profile.
#[derive(Debug, Clone)]
pub(crate) struct RollbackFile(PathBuf);

impl RollbackFile {
    pub(crate) fn new(path: PathBuf) -> Self {
        Self(path)
    }

    /// Notes a rollback that has yet to be reported. Call it before the pin is discarded, since an agent can share the profile.
    pub(crate) fn note(&self, is_recovery: bool) -> Result<()> {
        let earlier = self.read().ok().flatten().unwrap_or_default();
        let is_pending = earlier.is_new || earlier.reported_to.is_none();
        self.write(&RollbackNote {
            needs_hold: is_recovery || (earlier.needs_hold && is_pending),
            reported_to: earlier.reported_to,
            is_new: true,
            hold: None,
        })
    }

    /// Notes a rollback in a recovery that is in progress, and keeps the record of a report to it.
    pub(crate) fn note_in_recovery(&self) -> Result<()> {
        self.write(&RollbackNote {
            needs_hold: true,
            hold: None,
            ..self.read().ok().flatten().unwrap_or_default()
        })
    }

    pub(crate) fn remove(&self) -> Result<()> {
        files::remove(&self.0)
    }

    pub(crate) fn read(&self) -> Result<Option<RollbackNote>> {
        files::optional_json(&self.0, "a record of an accepted rollback")
    }

    pub(crate) fn write(&self, note: &RollbackNote) -> Result<()> {
        files::replace(&self.0, json!(note).to_string().as_bytes())
    }
}
