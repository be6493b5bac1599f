use std::path::{Path, PathBuf};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use client::{ClientError, PinPolicy, Service, TxId};
use operations::recovery::{
    reopening::{Recovery, RecoveryState},
    rollback_notice,
};
use serde_json::json;
use toolkit::{
    error::{CliError, Exit, Result, usage},
    files::extend,
};

use super::{rollback, share_key::ShareKey};
use crate::context::Context;

/// Vote to open a recovered service and submit your recovery share
///
/// The command first checks that the original service is really lost. If a majority of its nodes still
/// respond, recovery would create a second service, so the command exits with code 13 without voting or
/// submitting your share.
///
/// Next, it checks that the recovered ledger contains the last transaction that your profile has seen.
/// If not, the service was recovered from an outdated backup. The command then reports the missing
/// transaction and exits with code 11, again without voting or submitting your share.
///
/// If both checks pass, the command shows the last recovered transaction, votes to open the service if
/// the vote is still pending, and then decrypts and submits your share. Neither the share nor its key
/// leaves this machine unencrypted.
///
/// You can safely run the command again to see which members still need to act. If the other members
/// opened the service without you, the command signs an acknowledgement of the service state instead.
/// None of your data is released until you have signed this acknowledgement.
///
/// Use --accept-rollback to proceed even though transactions may have been lost. None of your data is
/// then released until you run `cgs member review` and `cgs member confirm`.
///
///   cgs member recover
///   cgs member recover --url https://10.0.0.6:8080        # if the service has a new address
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct MemberRecoverArgs {
    /// The service's new URL, which is saved to your profile
    #[arg(long)]
    url: Option<String>,
    /// The private key that decrypts your share [default: NAME_enc_privk.pem next to your signing key]
    #[arg(long, value_name = "FILE")]
    encryption_key: Option<PathBuf>,
    /// Exit with code 6 instead of waiting for other members' votes
    #[arg(long)]
    no_wait: bool,
}

pub(crate) async fn run(args: &MemberRecoverArgs, context: &Context) -> Result {
    let recovery = Recovery::connect(context.active_profile()?, args.url.as_deref()).await?;
    let mut state = recovery.state().await?;
    if state.is_open() {
        recovery.accept_loss(&state).await?;
        confirm(context).await?;
        return show(&state, None, false, context);
    }
    let pin = recovery.check_pin().await?;
    describe_recovery(&state, pin, &recovery, context).await?;
    if state.status == "Recovering" {
        recovery.vote_to_open(&state).await?;
        recovery.accept_loss(&state).await?;
        state = recovery.state().await?;
        if state.status == "Recovering" && args.no_wait {
            show(&state, pin, false, context)?;
            return Err(CliError::Verdict(Exit::NotYet));
        }
        state = recovery.follow(|state| state.status != "Recovering").await?;
    }
    recovery.withdraw_surplus(&state).await?;
    let me = recovery.me()?.to_owned();
    let is_mine = |list: &[String]| list.contains(&me);
    let has_share = state
        .shares
        .as_ref()
        .is_some_and(|shares| is_mine(&shares.holders) || is_mine(&shares.owners));
    let is_given = state.shares.as_ref().is_some_and(|shares| is_mine(&shares.submitted));
    let mut gives = has_share && !is_given && state.takes_shares();
    if gives {
        gives = submit_recovery_share(&recovery, args.encryption_key.as_deref(), context).await?;
        state = recovery.state().await?;
    } else if !has_share && state.takes_shares() {
        context.note("you have no recovery share");
    }
    // A member whose share was not needed must wait too, because it can acknowledge only an open service.
    if state.has_enough_shares() && !args.no_wait {
        state = recovery.follow(RecoveryState::is_open).await?;
    }
    recovery.accept_loss(&state).await?;
    if state.is_open() {
        confirm(context).await?;
    }
    show(&state, pin, gives || is_given, context)
}

/// Acknowledges the state of a service that the other members have already recovered and opened. If the member accepted
/// a rollback, its pinned receipt has already been discarded.
async fn confirm(context: &Context) -> Result {
    let service = Service::open(context.profiles()?, &context.profile()?, PinPolicy::Enforce).await?;
    rollback_notice::print_report(service.report_rollback().await?, &context.active_profile()?);
    if service.confirm_recovery().await? {
        context.note("you have acknowledged the recovered service, so your data can be released again");
    } else if context.pin() == PinPolicy::Enforce {
        rollback::remind(&service, context).await;
    }
    Ok(service.keep_pin().await?)
}

/// Describes the state that is about to be recovered and who proposed the recovery.
async fn describe_recovery(
    state: &RecoveryState,
    pin: Option<TxId>,
    recovery: &Recovery<'_>,
    context: &Context,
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
    context.note(text);
    Ok(())
}

/// Decrypts the member's recovery share and submits it. Returns `false` if other members have submitted enough shares
/// in the meantime.
async fn submit_recovery_share(recovery: &Recovery<'_>, key: Option<&Path>, context: &Context) -> Result<bool> {
    let key = ShareKey::find(key, context)?;
    let encrypted = STANDARD.decode(recovery.recovering.encrypted_share().await?);
    let encrypted = encrypted.map_err(|why| usage!("the recovery share is not valid base64: {why}"))?;
    let share = key.open(&encrypted)?;
    match recovery.recovering.submit_share(&share, context.pin()).await {
        Ok(_) => Ok(true),
        // The node refuses further shares even before its reported state shows that it has enough, so check both the
        // error code and the state. The service may even be open by now.
        Err(ClientError::Refused { code, .. })
            if code == "NodeAlreadyRecovering" || !recovery.state().await?.takes_shares() =>
        {
            context.note("your recovery share is not needed, because the other members have submitted enough shares");
            Ok(false)
        }
        Err(why) => Err(why.into()),
    }
}

fn show(state: &RecoveryState, pin: Option<TxId>, is_given: bool, context: &Context) -> Result {
    let mut value = state.value();
    let pinned = pin.map(|pin| pin.to_string());
    extend(&mut value, "", json!({ "pinned": pinned, "shareIsGiven": is_given }));
    let progress = state.text(&context.active_profile()?);
    context.show(&value, || {
        let given = if is_given {
            "submitted your recovery share\n"
        } else {
            ""
        };
        format!("{given}{progress}")
    })
}
