//! A member's part in a disaster recovery: its approval of the key, its vote, its recovery share and its acknowledgement.

use std::path::Path;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use client::{ClientError, PinPolicy, Service, TxId, custody::Risk};
use tasks::{
    error::{Result, usage},
    members::share_key::ShareKey,
};

use super::{
    reopening::{Recovery, RecoveryState},
    rollback_notice,
};
use crate::ActiveProfile;

/// A member's choices for [`contribute`].
#[derive(Debug, Clone, Copy)]
pub struct ContributionRequest<'a> {
    /// The service's new URL, if it has moved.
    pub url: Option<&'a str>,
    /// The key that decrypts the share, if it is not next to the member's signing key.
    pub encryption_key: Option<&'a Path>,
    /// Whether to wait for the other members' votes, and for the service to open once it has enough shares.
    pub waits: bool,
    /// The risks that the member accepts for this recovery.
    pub accepted: &'a [Risk],
}

/// The state of a recovery after a member has done its part.
#[derive(Debug)]
pub struct Contribution {
    pub state: RecoveryState,
    /// The profile's pinned transaction, if it was found in the recovered ledger.
    pub pin: Option<TxId>,
    /// Whether the member has submitted its share. This is `false` if the service was already open.
    pub is_share_submitted: bool,
}

/// Checks the recovered ledger, votes to open the service, submits the member's share and acknowledges the open
/// service. Steps that are already done are skipped, so the call can be repeated.
pub async fn contribute(request: ContributionRequest<'_>, profile: &ActiveProfile<'_>) -> Result<Contribution> {
    let recovery = Recovery::connect(profile.clone(), request.url, request.accepted).await?;
    let mut state = recovery.state().await?;
    if state.is_open() {
        approve_key(&recovery, profile).await?;
        recovery.accept_loss(&state).await?;
        confirm(profile).await?;
        return Ok(Contribution { state, pin: None, is_share_submitted: false });
    }
    recovery.recovering.check_recipient().await?;
    let pin = recovery.check_pin().await?;
    describe_recovery(&state, pin, &recovery, profile).await?;
    approve_key(&recovery, profile).await?;
    if state.awaits_votes() {
        recovery.vote_to_open(&state).await?;
        recovery.accept_loss(&state).await?;
        state = recovery.state().await?;
        if state.awaits_votes() && !request.waits {
            return Ok(Contribution { state, pin, is_share_submitted: false });
        }
        state = recovery.follow(|state| !state.awaits_votes()).await?;
    }
    recovery.withdraw_surplus(&state).await?;
    let me = recovery.me()?.to_owned();
    let is_mine = |list: &[String]| list.contains(&me);
    let has_share = state.shares.as_ref().is_some_and(|shares| is_mine(&shares.holders) || is_mine(&shares.owners));
    let is_given = state.shares.as_ref().is_some_and(|shares| is_mine(&shares.submitted));
    let mut gives = has_share && !is_given && state.takes_shares();
    if gives {
        gives = submit_recovery_share(&recovery, request.encryption_key, profile).await?;
        state = recovery.state().await?;
    } else if !has_share && state.takes_shares() {
        profile.reporter.note("you have no recovery share");
    }
    // A member whose share was not needed must wait too, because it can acknowledge only an open service.
    if state.has_enough_shares() && request.waits {
        state = recovery.follow(RecoveryState::is_open).await?;
    }
    recovery.accept_loss(&state).await?;
    if state.is_open() {
        confirm(profile).await?;
    }
    Ok(Contribution { state, pin, is_share_submitted: gives || is_given })
}

async fn approve_key(recovery: &Recovery<'_>, profile: &ActiveProfile<'_>) -> Result {
    let approved = recovery.recovering.approve_key(profile.pin).await?;
    if let Some(binding) = approved.and_then(|origin| origin.binding) {
        profile.reporter.note(format!("you have approved the new service key, which is bound to {}", binding.program));
    }
    Ok(())
}

/// Acknowledges the state of a service that the other members have already recovered and opened. If the member accepted
/// a rollback, its pinned receipt has already been discarded.
async fn confirm(profile: &ActiveProfile<'_>) -> Result {
    let service = Service::open(profile.profiles, &profile.name, PinPolicy::Enforce).await?;
    rollback_notice::print_report(service.report_rollback().await?, profile);
    if service.confirm_recovery().await? {
        profile.reporter.note("you have acknowledged the recovered service, so your data can be released again");
    } else if profile.pin == PinPolicy::Enforce {
        rollback_notice::remind(&service, profile.reporter).await;
    }
    Ok(service.keep_pin().await?)
}

/// Describes the state that is about to be recovered and who proposed the recovery.
async fn describe_recovery(
    state: &RecoveryState,
    pin: Option<TxId>,
    recovery: &Recovery<'_>,
    profile: &ActiveProfile<'_>,
) -> Result {
    let last = state.last.as_deref().unwrap_or("-");
    let mut text = format!("the service was recovered up to transaction {last}");
    if let Some(pin) = pin {
        text += &format!(". Its ledger contains {pin}, the last transaction that you saw");
    }
    text += "\nany later transactions will be lost. If a member has seen a later transaction, press Ctrl-C and recover \
         from a newer backup";
    if let Some(proposal) = &state.proposal {
        let name = recovery.name_of(&proposal.proposer_id).await?;
        text += &format!("\nproposed by {name}");
    }
    profile.reporter.note(text);
    Ok(())
}

/// Decrypts the member's recovery share and submits it. Returns `false` if other members have submitted enough shares
/// in the meantime.
async fn submit_recovery_share(
    recovery: &Recovery<'_>,
    key: Option<&Path>,
    profile: &ActiveProfile<'_>,
) -> Result<bool> {
    let key = ShareKey::find(profile.share_key(key))?;
    let encrypted = STANDARD.decode(recovery.recovering.encrypted_share().await?);
    let encrypted = encrypted.map_err(|why| usage!("the recovery share is not valid base64: {why}"))?;
    let share = key.open(&encrypted)?;
    match recovery.recovering.submit_share(&share, profile.pin).await {
        Ok(_) => Ok(true),
        // The node refuses further shares even before its reported state shows that it has enough, so check both the
        // error code and the state. The service may even be open by now.
        Err(ClientError::Refused { code, .. })
            if code == protocol::codes::NODE_ALREADY_RECOVERING || !recovery.state().await?.takes_shares() =>
        {
            profile
                .reporter
                .note("your recovery share is not needed, because the other members have submitted enough shares");
            Ok(false)
        }
        Err(why) => Err(why.into()),
    }
}
