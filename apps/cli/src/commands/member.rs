//! `cgs member`: manages members' keys, membership proposals and invitations.

pub(crate) mod activate;
mod add;
pub(crate) mod change;
pub(crate) mod confirm_restart;
mod files;
mod invite;
mod keygen;
mod list;
pub(crate) mod newcomer;
mod recover;
pub(crate) mod rehearse;
mod renew;
pub(crate) mod rollback;
pub(crate) mod shares;
pub(crate) mod spare;

use clap::Subcommand;
use serde_json::json;
use toolkit::error::Result;

use crate::context::Context;
pub(crate) use keygen::{check_name, generate_files};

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
    #[command(verbatim_doc_comment, alias = "stay")]
    ContestRemoval,
    SetData(change::SetDataArgs),
    Invite(invite::InviteArgs),
    Activate(activate::MemberActivateArgs),
    Renew(renew::MemberRenewArgs),
    #[command(alias = "spare")]
    SpareKey(spare::MemberSpareArgs),
    Recover(recover::MemberRecoverArgs),
    Rehearse(rehearse::MemberRehearseArgs),
    #[command(alias = "witness")]
    ConfirmRestart(confirm_restart::WitnessArgs),
    Review(rollback::ReviewArgs),
    Confirm(rollback::ConfirmArgs),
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
        MemberCommand::ConfirmRestart(args) => confirm_restart::witness(args, context).await,
        MemberCommand::Review(args) => rollback::review(args, context).await,
        MemberCommand::Confirm(args) => rollback::confirm(args, context).await,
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
