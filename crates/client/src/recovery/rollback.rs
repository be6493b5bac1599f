//! Reports to the service that a member has accepted a rollback (D57).
//!
//! A profile that discards its pinned receipt can no longer vouch that no transactions are missing. It stores a
//! rollback note, and reports the rollback before signing anything that would count as a confirmation. The service then
//! places a hold on the member's data, releasing none of it until the member has [reviewed](Service::permissions) and
//! [confirmed](Service::confirm_permissions) its consents.
//!
//! The host could revert to a ledger from before the report. The note is therefore retained until the member has
//! confirmed, and the rollback is reported again if the service shows no hold. As soon as an open service shows the
//! hold, the profile also pins a receipt that covers it.

use connection::witnesses::key_id;
use protocol::AckStatement;

use crate::{
    ClientError, InboxKind, Profiles, Result, Service,
    pin::Pin,
    rollback_file::{RollbackFile, RollbackNote},
};

/// Maximum number of attempts to sign a state digest. A retry is needed if the member agent requests a new digest for
/// the same member before the signature arrives.
const MAX_ATTEMPTS: usize = 3;

/// A rarely needed future, which is boxed because every signed request would otherwise embed it.
type Boxed<'a, T> = std::pin::Pin<Box<dyn Future<Output = Result<T>> + Send + 'a>>;

/// The result of [`Service::report_rollback`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum RollbackReport {
    /// The profile has no rollback to report, or has already reported it.
    Nothing,
    /// The service is withholding the member's data until the member confirms its consents.
    Held,
    /// The service is not withholding the member's data, because the member has no vote.
    NotHeld,
}

impl Profiles {
    /// Records that a profile cannot tell whether a recovery lost transactions. The profile then
    /// [reports a rollback](Service::report_rollback) before it signs anything.
    pub fn record_unchecked_recovery(&self, name: &str) -> Result<()> {
        self.rollback_file(name)?.record()
    }
}

impl Service {
    /// Returns whether the caller's signature could count as its confirmation of a recovery.
    ///
    /// # Errors
    /// A request error, unless the service only denies the caller an inbox.
    pub async fn awaits_recovery_confirmation(&self) -> Result<bool> {
        let network = self.network().await?;
        if network.is_recovering() || network.recovery_count == Some(0) {
            return Ok(network.is_recovering());
        }
        match self.inbox().await {
            Err(ClientError::Refused { status: 401 | 403 | 404, .. }) => Ok(false),
            inbox => Ok(inbox?.items.iter().any(|item| item.kind == InboxKind::Recovery)),
        }
    }

    /// Records a rollback if a profile without a pinned receipt finds that the service awaits its member's
    /// confirmation (D88). Its first receipt would otherwise vouch for this unchecked ledger at the next restart.
    pub(crate) async fn record_unchecked_ledger(&self) -> Result<()> {
        let (Some((profiles, name)), Some(me)) = (self.profile(), self.calling_member()) else {
            return Ok(());
        };
        let file = profiles.rollback_file(name)?;
        if profiles.pin_file(name)?.read()?.is_some() || file.read()?.is_some() {
            return Ok(());
        }
        let is_awaited: Boxed<'_, bool> = Box::pin(async {
            let (restart, is_recovered) = tokio::join!(self.resume_status(), self.awaits_recovery_confirmation());
            Ok(restart?.is_some_and(|status| status.awaits(me)) || is_recovered?)
        });
        if is_awaited.await? {
            file.record()?;
        }
        Ok(())
    }

    /// Reports a rollback that the profile has accepted, if the service was recovered or is waiting for the member's
    /// confirmation. This runs automatically before proposals, ballots, acknowledgements, restart confirmations and
    /// recovery shares. Sends nothing if there was no rollback.
    ///
    /// # Errors
    /// [`ClientError::File`], or a request error. The rollback then remains unreported.
    pub async fn report_rollback(&self) -> Result<RollbackReport> {
        let (Some(file), Ok(identity)) = (self.rollback_file(), self.connection().identity()) else {
            return Ok(RollbackReport::Nothing);
        };
        self.record_unchecked_ledger().await?;
        let Some(note) = file.read()? else {
            return Ok(RollbackReport::Nothing);
        };
        let report: Boxed<'_, _> = Box::pin(self.report_note(file, note, identity.id()));
        report.await
    }

    async fn report_note(&self, file: &RollbackFile, note: RollbackNote, me: &str) -> Result<RollbackReport> {
        let service_key = key_id(self.connection().service())?;
        let was_reported_here = note.reported_to.as_ref() == Some(&service_key);
        let is_reported = was_reported_here && !note.is_new;
        let is_recovering = self.network().await?.is_recovering();
        if is_recovering && is_reported {
            return Ok(RollbackReport::Nothing);
        }
        let members = self.members().await?;
        let Some(member) = members.iter().find(|member| member.id == me) else {
            // The profile's current key is not a member's, so it cannot report the rollback. Keep the rollback note,
            // because the profile may be given the member's key later.
            return Ok(RollbackReport::Nothing);
        };
        let is_held = !is_recovering && self.awaits_consent_review().await?;
        if let Some(hold) = note.hold.as_ref().filter(|_| !is_recovering) {
            if !is_held {
                self.check_pin(hold).await?;
                file.remove()?;
            }
            return Ok(RollbackReport::Nothing);
        }
        // The service may have stopped waiting because another profile, which never saw the lost transactions, has
        // confirmed for this member. The hold is therefore always requested (D88).
        let report = if is_held && is_reported {
            RollbackReport::Nothing
        } else if member.decides() {
            self.sign_state(AckStatement::RollbackAccepted).await?;
            RollbackReport::Held
        } else {
            RollbackReport::NotHeld
        };
        if !is_recovering && report == RollbackReport::NotHeld {
            file.remove()?;
            return Ok(report);
        }
        file.write(&RollbackNote { reported_to: Some(service_key), is_new: false, hold: None })?;
        if !is_recovering && let Err(why) = self.pin_hold().await {
            // Failing to pin a receipt for the hold on the member's data is not fatal. The stored rollback note
            // protects the member in the meantime, and the next rollback report retries the pinning.
            tracing::debug!(%why, "the hold has not been pinned yet");
        }
        Ok(report)
    }

    /// Pins a receipt for a transaction at which the service is withholding the member's data after a rollback. The
    /// receipt is stored in both the profile and its rollback note. Call this only after the service is open and has
    /// reported that it is withholding the data.
    pub(super) async fn pin_hold(&self) -> Result<()> {
        let Some(file) = self.rollback_file().filter(|_| self.profile().is_some()) else {
            return Ok(());
        };
        if file.read()?.is_none_or(|note| note.hold.is_some()) {
            return Ok(());
        }
        let pin = self.pin_all_seen().await?;
        // Re-read the rollback note before updating it, because another process that shares the profile may have
        // confirmed the member's consents or discarded the pinned receipt in the meantime.
        match file.read()? {
            Some(note) if !note.is_new => file.write(&RollbackNote { hold: Some(pin), ..note }),
            _ => Ok(()),
        }
    }

    /// Like [`Self::keep_pin`], but fails unless the pin then covers every response so far.
    pub(crate) async fn pin_all_seen(&self) -> Result<Pin> {
        let seen = self.connection().highest_seen();
        self.keep_pin().await?;
        let pin = self.pins()?.pop().filter(|pin| pin.tx_id() >= seen);
        pin.ok_or_else(|| ClientError::NotYet { what: "the latest receipt".into() })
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
