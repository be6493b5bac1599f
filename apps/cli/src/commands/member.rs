//! `cgs member`: manages members' keys, membership proposals and invitations.

pub(crate) mod activate;
mod add;
pub(crate) mod change;
pub(crate) mod confirm_restart;
mod files;
mod keygen;
mod list;
mod recover;
mod rehearse;
mod renew;
pub(crate) mod rollback;
pub(crate) mod shares;
pub(crate) mod spare;

use std::path::PathBuf;

use clap::Subcommand;
use client::{ClientError, Connection, Invitation};
use serde_json::json;
use toolkit::{error::Result, members::MemberDirectory};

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
    /// `cgs inbox`.
    ///
    ///   cgs member contest-removal
    #[command(verbatim_doc_comment, alias = "stay")]
    ContestRemoval,
    SetData(change::SetDataArgs),
    Invite(InviteArgs),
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

/// Create an invitation file for a new member
///
/// The file contains the service's URL and certificate, the constitution's digest, the cgs version and
/// build, and the resume mode (which determines who must confirm a restart). The new member checks the
/// service against these values. Send the file over a trusted channel, because a modified file could
/// point to a different service.
///
/// The new member then runs:
///
///   cgs login NAME --strict --invitation FILE --member-cert ... --member-key ...
///   cgs service verify
///   cgs member activate
///
/// Example:
///   cgs member invite ada --file ada-invitation.json
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct InviteArgs {
    /// The member's name, ID or ID prefix
    who: String,
    /// The file to write the invitation to
    #[arg(long, short, value_name = "FILE")]
    file: PathBuf,
    /// The service URL that the new member should use [default: the URL in your profile]
    #[arg(long)]
    url: Option<String>,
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
        MemberCommand::Invite(args) => invite(args, context).await,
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

async fn invite(args: &InviteArgs, context: &Context) -> Result {
    context
        .online(async |session| {
            let people = MemberDirectory::new(session.members().await?);
            let member = people.find(&args.who)?;
            let mut invitation = Invitation::of(session, &member.id).await?;
            if let Some(url) = &args.url {
                // Validate the URL, because the invited party cannot correct it later. Creating the connection sends
                // nothing.
                let connection = Connection::new(url, session.connection().service().clone(), None)?;
                connection.url().clone_into(&mut invitation.url);
            }
            toolkit::files::write(&args.file, &json!(invitation))?;
            context.show(&invitation, || {
                format!(
                    "wrote the invitation for {} to {}",
                    people.name(&member.id),
                    args.file.display()
                )
            })?;
            context.note(format!(
                "the new member logs in with: cgs login NAME --strict --invitation {} --member-cert FILE --member-key \
                 FILE",
                crypto::shell_path(args.file.file_name().map_or(args.file.as_path(), std::path::Path::new))
            ));
            Ok(())
        })
        .await
}

async fn contest_removal(context: &Context) -> Result {
    context
        .online(async |session| {
            let me = session.me().ok_or(ClientError::NoIdentity)?;
            let ended = session.end_own_removal().await?;
            let value = json!({ "memberId": me, "ended": ended.as_ref().map(|proposal| &proposal.id) });
            context.show(&value, || match &ended {
                Some(_) => "your removal has been cancelled, and you remain a member".into(),
                None => "you are a member, and there is no pending removal to contest".to_owned(),
            })
        })
        .await
}
