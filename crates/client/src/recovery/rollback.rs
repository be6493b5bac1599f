//! Tells the service that a member has accepted a rollback (D57).
//!
//! A profile that discards its pin can no longer vouch that nothing is missing. It stores a note, and reports the rollback before it
//! signs anything that would count as a confirmation. The service then releases none of the member's data until the member has
//! [reviewed](Service::permissions) its consents and [confirmed](Service::confirm_permissions) them.

use std::{path::PathBuf, pin::Pin};

use records::AckStatement;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{ClientError, InboxKind, Result, Service, files, witnesses::key_id};

/// Attempts to sign a state digest, which the member's agent can replace at the same moment.
const MAX_ATTEMPTS: usize = 3;

/// The result of [`Service::report_rollback`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum RollbackReport {
    /// The profile has no rollback to report.
    Nothing,
    /// The service holds back the member's data until the member confirms its consents.
    Held,
    /// Nothing is held back: the service was not waiting for this member, or the member has no vote.
    NotHeld,
    /// Nothing is held back: the node is of an earlier version, which counts the member's vote or signature as a confirmation.
    Unsupported,
}

/// A profile's note that it has discarded its pin.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct RollbackNote {
    /// Whether the pin was discarded to follow a recovery.
    is_recovery: bool,
    /// Key id of the recovering service that has recorded the rollback. A recovery that starts again has another key, and no record.
    reported_to: Option<String>,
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
        let is_pending_recovery = |note: RollbackNote| note.is_recovery && note.reported_to.is_none();
        self.write(&RollbackNote {
            is_recovery: is_recovery || self.read().ok().flatten().is_some_and(is_pending_recovery),
            reported_to: None,
        })
    }

    /// Notes a rollback in a recovery that is in progress, and keeps the record of a report to it.
    pub(crate) fn note_in_recovery(&self) -> Result<()> {
        self.write(&RollbackNote {
            is_recovery: true,
            ..self.read().ok().flatten().unwrap_or_default()
        })
    }

    pub(crate) fn remove(&self) -> Result<()> {
        files::remove(&self.0)
    }

    fn read(&self) -> Result<Option<RollbackNote>> {
        files::optional_json(&self.0, "the note of an accepted rollback")
    }

    fn write(&self, note: &RollbackNote) -> Result<()> {
        files::replace(&self.0, json!(note).to_string().as_bytes())
    }
}

impl Service {
    /// Reports a rollback that the profile has accepted, if the service was recovered or waits for the member's confirmation. Proposals,
    /// ballots, acknowledgements, restart confirmations and recovery shares do this first. Without a rollback, nothing is sent.
    ///
    /// # Errors
    /// [`ClientError::File`], and errors of the requests. The rollback is then still to be reported.
    pub async fn report_rollback(&self) -> Result<RollbackReport> {
        let (Some(file), Ok(identity)) = (self.rollback_file(), self.connection().identity()) else {
            return Ok(RollbackReport::Nothing);
        };
        let Some(note) = file.read()? else {
            return Ok(RollbackReport::Nothing);
        };
        // Boxed, since every signed request contains this future and few need the rest of it.
        let report: Pin<Box<dyn Future<Output = Result<RollbackReport>> + Send + '_>> =
            Box::pin(self.report_note(file, note, identity.id()));
        report.await
    }

    /// Returns whether the service holds back the caller's data until the caller confirms its consents.
    ///
    /// # Errors
    /// As [`Self::inbox`].
    pub async fn awaits_consent_review(&self) -> Result<bool> {
        let items = self.inbox().await?.items;
        Ok(items.iter().any(|item| item.kind == InboxKind::Rollback))
    }

    async fn report_note(&self, file: &RollbackFile, note: RollbackNote, me: &str) -> Result<RollbackReport> {
        let service_key = Some(key_id(self.connection().service())?);
        let is_recovering = self.network().await?.is_recovering();
        let report = if note.reported_to == service_key {
            RollbackReport::Nothing
        } else {
            let members = self.members().await?;
            let Some(member) = members.iter().find(|member| member.id == me) else {
                // The profile may get the member's key later.
                return Ok(RollbackReport::Nothing);
            };
            if member.decides() && (is_recovering || note.is_recovery || self.awaits_confirmation().await?) {
                self.request_hold().await?
            } else {
                RollbackReport::NotHeld
            }
        };
        if is_recovering {
            file.write(&RollbackNote {
                is_recovery: true,
                reported_to: service_key,
            })?;
        } else {
            file.remove()?;
        }
        Ok(report)
    }

    async fn awaits_confirmation(&self) -> Result<bool> {
        let kinds = [InboxKind::Recovery, InboxKind::Resume, InboxKind::Rollback];
        Ok(self.inbox().await?.items.iter().any(|item| kinds.contains(&item.kind)))
    }

    async fn request_hold(&self) -> Result<RollbackReport> {
        match self.sign_state(AckStatement::RollbackAccepted).await {
            Ok(()) => Ok(RollbackReport::Held),
            Err(ClientError::Refused { code, .. }) if code == "InvalidInput" => {
                tracing::warn!(
                    "the node is of an earlier version: it releases the member's data although a rollback was accepted"
                );
                Ok(RollbackReport::Unsupported)
            }
            Err(why) => Err(why),
        }
    }

    /// Requests a state digest and signs a statement about it.
    pub(super) async fn sign_state(&self, statement: AckStatement) -> Result<()> {
        let mut attempts = 1;
        loop {
            match self.acknowledge_with(statement).await {
                Err(ClientError::Refused { code, .. }) if code == "StateDigestMismatch" && attempts < MAX_ATTEMPTS => {
                    attempts += 1;
                }
                outcome => return outcome,
            }
        }
    }
}
