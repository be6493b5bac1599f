//! Automatically confirms restarts of the service, provided that no transactions are missing.

use std::time::Duration;

use client::{ClientError, Service, pin::Fork, resume::Checked};
use parking_lot::Mutex;
use tasks::members::restart::{self, RestartOutcome};

use crate::{
    caller::Member,
    metrics::{Confirmation, Metrics},
    workspace::Workspace,
};

/// Interval between polls for a restart.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum number of times that one service restart can make the agent check the service immediately, ahead of its
/// periodic check.
const MAX_EXTRA_CHECKS: u32 = 3;

/// Tracks the most recent service restart that the agent has noticed.
#[derive(Debug, Default)]
pub(crate) struct Restarts(Mutex<Restart>);

#[derive(Debug, Default)]
struct Restart {
    nonce: String,
    notices: u32,
    is_asked: bool,
}

impl Restarts {
    /// Records that polling has found the service restart identified by `nonce`. Returns whether the agent should check
    /// the service immediately, which it does at most `MAX_EXTRA_CHECKS` times per restart.
    fn notice(&self, nonce: &str) -> bool {
        self.with(nonce, |restart| {
            restart.notices += 1;
            restart.notices <= MAX_EXTRA_CHECKS
        })
    }

    /// Returns `true` only on the first call for the service restart identified by `nonce`, so that the owner of a
    /// hardware token is prompted at most once to sign its confirmation.
    fn may_ask(&self, nonce: &str) -> bool {
        self.with(nonce, |restart| !std::mem::replace(&mut restart.is_asked, true))
    }

    fn with(&self, nonce: &str, change: impl FnOnce(&mut Restart) -> bool) -> bool {
        let mut restart = self.0.lock();
        if restart.nonce != nonce {
            *restart = Restart { nonce: nonce.to_owned(), ..Restart::default() };
        }
        change(&mut restart)
    }
}

/// Confirms the service's last restart, if the member's confirmation is needed and the ledger contains everything that
/// the agent has seen. Returns a description of the problem if the restart must be confirmed manually.
///
/// # Errors
/// Returns the discrepancy if the service was rolled back.
pub(crate) async fn confirm(
    restarts: &Restarts,
    metrics: &Metrics,
    member: &Member,
    service: &Service,
) -> Result<Option<String>, Fork> {
    let permit = |checked: &Checked| {
        if member.uses_hardware_token() && !restarts.may_ask(&checked.status.statement.nonce) {
            let what = "a signature from the hardware token (run `cgs member confirm-restart` to request it again)";
            return Err(ClientError::NotYet { what: what.into() });
        }
        Ok(())
    };
    let (counted, problem) = match restart::confirm_automatically(service, permit).await {
        Ok(RestartOutcome::NotAwaited) => return Ok(None),
        Ok(RestartOutcome::Confirmed) => {
            tracing::info!("confirmed the service restart; no transactions are missing");
            (Confirmation::Signed, None)
        }
        Ok(RestartOutcome::Doubtful(doubt)) => {
            let problem = format!("confirm the service restart with `cgs member confirm-restart`, because {doubt}");
            (Confirmation::Refused, Some(problem))
        }
        Err(ClientError::Forked { fork }) => {
            metrics.count_confirmation(Confirmation::Refused);
            return Err(fork);
        }
        Err(why @ ClientError::NothingSeen { .. }) => (Confirmation::Refused, Some(why.to_string())),
        Err(why) => (Confirmation::Failed, Some(format!("the service restart was not confirmed: {why}"))),
    };
    metrics.count_confirmation(counted);
    Ok(problem)
}

/// Waits until the service has a new key, or needs this member to confirm a restart. Polls without the member's key,
/// because a hardware token may need a touch for each connection.
pub(crate) async fn wait_for_restart(restarts: &Restarts, workspace: &Workspace) {
    let (Some(member), Some(link)) = (workspace.member(), &workspace.service) else {
        return std::future::pending().await;
    };
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let status = async { link.without_identity()?.resume_status().await };
        let event = match status.await {
            Ok(status) => status.filter(|status| status.awaits(&member.id)).map(|status| status.statement.nonce),
            // The check follows the service to its new key, and the replaced certificate identifies that event.
            Err(ClientError::ServiceChanged { .. }) => link.profile().ok().map(|profile| profile.service_certificate),
            Err(_) => None,
        };
        if event.is_some_and(|event| restarts.notice(&event)) {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hardware_token_is_prompted_once_per_restart() {
        let restarts = Restarts::default();
        assert_eq!(["a", "a", "a", "b", "b"].map(|nonce| restarts.may_ask(nonce)), [true, false, false, true, false]);
    }

    #[test]
    fn unconfirmed_restart_triggers_limited_checks() {
        let restarts = Restarts::default();
        let noticed = |nonce: &str| (0..10).filter(|_| restarts.notice(nonce)).count();
        assert_eq!((noticed("a"), noticed("b")), (3, 3));
    }
}
