//! Signs an acknowledgement of the service state once a day, without user interaction.
//!
//! This has three purposes:
//!
//! - Members vouch for the service's history up to their latest signatures, so auditors can detect anything forged
//!   before them.
//! - The date of a signature makes contracts expire on time, even if the host sets its clock back.
//! - After a recovery, the signature unblocks the member's data and contracts.
//!   This does not apply if the member has accepted a rollback, after which only a person can confirm the consents.

use std::time::{Duration, Instant};

use client::{InboxItem, InboxKind, Service};
use parking_lot::Mutex;

use crate::caller::Member;

const DAY: Duration = Duration::from_secs(86_400);

/// Time of the agent's last daily signature, or `None` before the first.
#[derive(Debug, Default)]
pub(crate) struct LastSignature(Mutex<Option<Instant>>);

impl LastSignature {
    /// Returns `true` if the next daily signature is due, and if so records it as made now.
    fn is_due(&self) -> bool {
        let mut last = self.0.lock();
        let is_due = last.is_none_or(|last| last.elapsed() >= DAY);
        if is_due {
            *last = Some(Instant::now());
        }
        is_due
    }
}

/// Acknowledges the service state if a day has passed, or if a recovered service is waiting for the member. Returns
/// whether it signed. An open connection guarantees that the service's ledger contains everything the agent has seen.
pub(crate) async fn sign(last: &LastSignature, member: &Member, service: &Service, inbox: &[InboxItem]) -> bool {
    // Do not sign automatically while the inbox holds the member's own membership or removal. An acknowledgement would
    // accept the membership or cancel the removal, and only a person may decide either.
    let is_personal = |item: &InboxItem| matches!(item.kind, InboxKind::Membership | InboxKind::OwnRemoval);
    if member.uses_hardware_token() || inbox.iter().any(is_personal) {
        return false;
    }
    let waits = inbox.iter().any(|item| item.kind == InboxKind::Recovery);
    if !(last.is_due() || waits) {
        return false;
    }
    let signed = async {
        let digest = service.update_state_digest().await?;
        service.acknowledge(&digest).await
    };
    match signed.await {
        Ok(()) => {
            tracing::info!("signed the service state; no transactions are missing");
            true
        }
        Err(why) => {
            tracing::warn!(%why, "failed to sign today's service state");
            false
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signature_is_due_once_per_day() {
        let last = LastSignature::default();
        assert_eq!([last.is_due(), last.is_due()], [true, false]);
        *last.0.lock() = Instant::now().checked_sub(DAY);
        assert_eq!([last.is_due(), last.is_due()], [true, false]);
    }
}
