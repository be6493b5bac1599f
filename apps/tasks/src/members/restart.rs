//! Decides whether a restart can be confirmed without asking the member (D216).

use client::{
    AccessWithdrawal, Result, Service,
    resume::{Checked, ProfileDoubt},
};
use protocol::codes::{AWAITING_OWNER, SERVICE_RESUMING};

/// A reason why the member must confirm a restart itself, although nothing that the profile has seen is missing.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
pub enum RestartDoubt {
    #[display("{_0}")]
    Profile(ProfileDoubt),
    /// The service refuses a pending withdrawal, for example because of a misspelt name.
    #[display("your {_0} was refused")]
    RefusedWithdrawal(AccessWithdrawal),
}

/// What [`confirm_automatically`] did.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RestartOutcome {
    NotAwaited,
    Confirmed,
    Doubtful(RestartDoubt),
}

/// Confirms a restart that awaits the member, if it has lost nothing and there is no doubt. `permit` can veto the
/// signature.
///
/// # Errors
/// See [`Service::check_resume`] and [`Service::witness_resume`].
pub async fn confirm_automatically(
    service: &Service,
    permit: impl FnOnce(&Checked) -> Result<()>,
) -> Result<RestartOutcome> {
    let Some(checked) = service.check_new_restart().await? else {
        return Ok(RestartOutcome::NotAwaited);
    };
    if let Some(doubt) = doubts(service, &checked).await?.into_iter().next() {
        return Ok(RestartOutcome::Doubtful(doubt));
    }
    permit(&checked)?;
    service.witness_resume(&checked).await?;
    Ok(RestartOutcome::Confirmed)
}

/// Sends the pending withdrawals, and returns what the member must consider before it confirms a restart.
///
/// # Errors
/// Fails if a withdrawal does not arrive, so that the host cannot hide a refusal.
pub async fn doubts(service: &Service, checked: &Checked) -> Result<Vec<RestartDoubt>> {
    let mut doubts = Vec::from_iter(service.profile_doubt(checked).await?.map(RestartDoubt::Profile));
    let sent = service.resend_withdrawals(|withdrawal, refusal| {
        if refusal.is_some_and(|why| why.code() != Some(AWAITING_OWNER)) {
            doubts.push(RestartDoubt::RefusedWithdrawal(withdrawal.clone()));
        }
    });
    match sent.await {
        Err(why) if why.code() != Some(SERVICE_RESUMING) => Err(why),
        _ => Ok(doubts),
    }
}
