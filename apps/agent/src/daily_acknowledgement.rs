//! Signs the state of the service once a day, without a person.
//!
//! Members vouch for the history of a service up to their last signatures, and auditors can find out what was forged before them. By the
//! date of a signature a contract ends in time, also where the host sets its clock back. And a member without whom a recovered service was
//! opened gets its data released again, unless it has accepted a rollback: only a person can confirm the consents after that.

use std::time::{Duration, Instant};

use client::{InboxItem, InboxKind, Service};
use supervisor::Mutex;

use crate::caller::Member;

const DAY: Duration = Duration::from_secs(86_400);

/// When the agent has signed last; `None` before the first time.
#[derive(Debug, Default)]
pub(crate) struct LastSignature(Mutex<Option<Instant>>);

impl LastSignature {
    /// Returns whether it is time for the next signature, which is made now.
    fn is_due(&self) -> bool {
        let mut last = self.0.lock();
        let is_due = last.is_none_or(|last| last.elapsed() >= DAY);
        if is_due {
            *last = Some(Instant::now());
        }
        is_due
    }
}

/// Signs the state of the service if a day has passed, or if a recovered service waits for the member. The service has all that the agent
/// has seen, or it would not be open. Returns whether it has signed.
pub(crate) async fn sign(last: &LastSignature, member: &Member, service: &Service, inbox: &[InboxItem]) -> bool {
    // A signature accepts a membership, and ends a removal. Both are up to a person.
    let is_personal = |item: &InboxItem| matches!(item.kind, InboxKind::Membership | InboxKind::OwnRemoval);
    if member.has_token() || inbox.iter().any(is_personal) {
        return false;
    }
    let waits = inbox
        .iter()
        .any(|item| item.kind == InboxKind::Recovery && item.contract.is_none());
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
    fn one_signature_a_day_is_due() {
        let last = LastSignature::default();
        assert_eq!([last.is_due(), last.is_due()], [true, false]);
        *last.0.lock() = Instant::now().checked_sub(DAY);
        assert_eq!([last.is_due(), last.is_due()], [true, false]);
    }
}
