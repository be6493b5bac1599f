//! `cgs member`: manages members' keys, membership proposals and invitations.

pub(crate) mod activate;
mod add;
mod change;
pub(crate) mod confirm_restart;
mod invite;
mod keygen;
mod list;
pub(crate) mod newcomer;
pub(crate) mod recover;
pub(crate) mod rehearse;
mod renew;
pub(crate) mod rollback;
pub(crate) mod spare;

use clap::Subcommand;
use serde_json::json;
use tasks::error::Result;

use crate::context::Context;

/// Subcommands.
#[derive(Debug, Subcommand)]
pub(crate) enum MemberCommand {
    Keygen(keygen::MemberKeygenArgs),
    /// List the members and their roles, most recently changed first
    ///
    ///   cgs member list
    #[command(verbatim_doc_comment)]
    List,
    Show(list::ShowArgs),
    Add(add::MemberAddArgs),
    Remove(change::RemoveArgs),
    /// Cancel your pending removal from the consortium
    ///
    /// If a member loses its key, the other members can vote unanimously to remove it. The removal takes
    /// effect after a 30-day waiting period, unless the member signs any request in the meantime, such as a
    /// vote, a proposal or an acknowledgement.
    ///
    /// This command signs a vote against your removal and has no other effect. A pending removal appears in
    /// `cgs status`.
    ///
    ///   cgs member contest-removal
    #[command(verbatim_doc_comment)]
    ContestRemoval,
    SetData(change::SetDataArgs),
    Invite(invite::InviteArgs),
    Activate(activate::MemberActivateArgs),
    Renew(renew::MemberRenewArgs),
    SpareKey(spare::MemberSpareArgs),
    Recover(recover::MemberRecoverArgs),
    Rehearse(rehearse::MemberRehearseArgs),
    /// Confirm that a restarted service still has every transaction that you have seen
    ///
    /// During a restart, the host could restore an older disk or start a second copy of the service. The
    /// service therefore blocks key releases and application changes until enough members to recover it
    /// have confirmed the restart. Your own data and contracts wait for you.
    ///
    /// Any command, the web UI and a member agent confirm a restart automatically. You need this command
    /// only if your profile was restored or is not your only one, or if a pending withdrawal was refused.
    /// First check with `cgs member review` that your withdrawals are still in force.
    ///
    /// This command signs only if the ledger contains the last transaction that your profile saw before the
    /// restart. Otherwise, it reports the missing transaction and exits with code 11. You can confirm a
    /// restart only with a profile that connected to the service before the restart. If no confirmation is
    /// needed, the command tells you so. Your pending withdrawals are sent before the confirmation.
    ///
    /// Use --accept-rollback to sign without this check. None of your data is then released until you run
    /// `cgs member review` and `cgs member confirm`.
    ///
    ///   cgs member confirm-restart
    #[command(verbatim_doc_comment)]
    ConfirmRestart {
        /// Declare that you no longer use any other profile, so that this one confirms later restarts automatically
        #[arg(long)]
        only_profile: bool,
    },
    /// List your consents and stored secrets for review after a rollback
    ///
    /// A rollback can restore a consent that you withdrew, or a secret that you deleted or replaced. If you
    /// used --accept-rollback during a recovery or to confirm a restart, none of your data is released
    /// until you review this list and run `cgs member confirm`. Each entry includes the command that
    /// removes it.
    ///
    ///   cgs member review
    #[command(verbatim_doc_comment)]
    Review,
    /// Confirm your consents after a rollback, so that your data can be released again
    ///
    /// First run `cgs member review`, and withdraw or delete anything that should no longer be in force. If
    /// this command finds a consent or secret that the review did not show, it exits with code 13 without
    /// signing.
    ///
    ///   cgs member confirm
    #[command(verbatim_doc_comment)]
    Confirm,
}

pub(crate) async fn run(verb: &MemberCommand, context: &Context) -> Result {
    match verb {
        MemberCommand::Keygen(args) => keygen::run(args, context),
        MemberCommand::List => list::run(context).await,
        MemberCommand::Show(args) => list::show(args, context).await,
        MemberCommand::Add(args) => add::run(args, context).await,
        MemberCommand::Remove(args) => change::remove(args, context).await,
        MemberCommand::ContestRemoval => contest_removal(context).await,
        MemberCommand::SetData(args) => change::set_data(args, context).await,
        MemberCommand::Invite(args) => invite::run(args, context).await,
        MemberCommand::Activate(args) => activate::run(args, context).await,
        MemberCommand::Renew(args) => renew::run(args, context).await,
        MemberCommand::SpareKey(args) => spare::run(args, context).await,
        MemberCommand::Recover(args) => recover::run(args, context).await,
        MemberCommand::Rehearse(args) => rehearse::run(args, context).await,
        MemberCommand::ConfirmRestart { only_profile } => confirm_restart::run_command(*only_profile, context).await,
        MemberCommand::Review => context.online(async |session| rollback::review(session, context).await).await,
        MemberCommand::Confirm => context.online(async |session| rollback::confirm(session, context).await).await,
    }
}

async fn contest_removal(context: &Context) -> Result {
    context
        .online(async |session| {
            let me = session.require_me()?;
            let ended = session.end_own_removal().await?;
            let value = json!({ "memberId": me, "ended": ended.as_ref().map(|proposal| &proposal.id) });
            context.show(&value, || match &ended {
                Some(_) => "your removal has been cancelled, and you remain a member".into(),
                None => "you are a member, and there is no pending removal to contest".to_owned(),
            })
        })
        .await
}
