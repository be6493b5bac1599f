//! The file in which a profile records an accepted rollback until it has been reported to the service.

use std::path::{Path, PathBuf};

use connection::files;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{Result, pin::Pin};

/// A profile's record that it has discarded its pinned receipt.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RollbackNote {
    /// Key ID of the service to which the rollback was last reported. If a recovery is started again, the new service
    /// has a different key, so this ID no longer matches.
    pub(crate) reported_to: Option<String>,
    /// Whether the profile has discarded its pinned receipt again since it last reported a rollback to the service.
    pub(crate) is_new: bool,
    /// A transaction at which the open service was withholding the member's data. If a ledger contains this transaction
    /// but shows no hold, the member has confirmed its consents from another profile.
    pub(crate) hold: Option<Pin>,
}

/// The file that stores a profile's [`RollbackNote`].
#[derive(Debug, Clone)]
pub(crate) struct RollbackFile(PathBuf);

impl RollbackFile {
    pub(crate) fn new(path: PathBuf) -> Self {
        Self(path)
    }

    /// Returns the profile's directory.
    pub(crate) fn directory(&self) -> &Path {
        self.0.parent().unwrap_or(&self.0)
    }

    /// Records a rollback that has yet to be reported. Call this before discarding the pinned receipt, since a member
    /// agent may share the profile.
    pub(crate) fn record(&self) -> Result<()> {
        let earlier = self.read().ok().flatten().unwrap_or_default();
        self.write(&RollbackNote { reported_to: earlier.reported_to, is_new: true, hold: None })
    }

    /// Records a rollback during an ongoing recovery, preserving the record of any report already made to that service.
    pub(crate) fn record_in_recovery(&self) -> Result<()> {
        self.write(&RollbackNote { hold: None, ..self.read().ok().flatten().unwrap_or_default() })
    }

    pub(crate) fn remove(&self) -> Result<()> {
        files::remove(&self.0)
    }

    pub(crate) fn read(&self) -> Result<Option<RollbackNote>> {
        files::read_optional_json(&self.0, "a record of an accepted rollback")
    }

    pub(crate) fn write(&self, note: &RollbackNote) -> Result<()> {
        files::replace(&self.0, json!(note).to_string().as_bytes())
    }
}
