//! `cgs user`: manages users who authenticate with certificates or tokens.

pub(crate) mod identity;

use std::path::PathBuf;

use client::{Action, ChangeKind, User};
use serde_json::Value;
use tasks::{
    error::{Result, bail},
    files,
    hint::Hint,
    members::{directory, key_files},
};

use crate::{
    commands::invitation,
    context::Context,
    output::short,
    support::{
        dates::RecordList,
        voting::{self, ProposeOptions},
    },
};

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum UserCommand {
    /// List the users who authenticate with a certificate, most recently changed first
    ///
    ///   cgs user list
    #[command(verbatim_doc_comment)]
    List,
    Add(AddArgs),
    /// Propose removing a user
    ///
    ///   cgs user remove 4f2a91 --vote
    #[command(verbatim_doc_comment)]
    Remove {
        /// The user's ID or ID prefix
        id: String,
        #[command(flatten)]
        proposing: ProposeOptions,
    },
    /// Propose replacing a user's data
    ///
    ///   cgs user set-data 4f2a91 --data analyst.json --vote
    #[command(verbatim_doc_comment)]
    SetData {
        /// The user's ID or ID prefix
        id: String,
        /// A file containing the new data as a JSON object
        #[arg(long, value_name = "FILE")]
        data: PathBuf,
        #[command(flatten)]
        proposing: ProposeOptions,
    },
    /// Manage users who sign in with tokens
    #[command(subcommand)]
    Identity(identity::UserIdentityCommand),
    /// Manage invitations for users who sign in with tokens
    #[command(subcommand)]
    Invitation(invitation::InvitationCommand),
}

/// Propose adding a user who authenticates with a certificate
///
///   cgs user add analyst_cert.pem --data analyst.json --vote
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct AddArgs {
    /// The user's certificate, in PEM, DER or PKCS#12 format
    cert: PathBuf,
    /// A file containing user data as a JSON object
    #[arg(long, value_name = "FILE")]
    data: Option<PathBuf>,
    #[command(flatten)]
    proposing: ProposeOptions,
}

pub(crate) async fn run(verb: &UserCommand, context: &Context) -> Result {
    match verb {
        UserCommand::List => list(context).await,
        UserCommand::Identity(verb) => identity::run(verb, context).await,
        UserCommand::Invitation(verb) => invitation::run(verb, context).await,
        UserCommand::Add(args) => add(args, context).await,
        UserCommand::Remove { id, proposing } => {
            let action = |id: &str, _: &Value| Action::remove_user(id);
            change(context, id, *proposing, action).await
        }
        UserCommand::SetData { id, data, proposing } => {
            let data = files::object(data)?;
            let action = |id: &str, now: &Value| {
                context.note_each(directory::removed_fields(now, &data));
                Action::set_user_data(id, &data.into())
            };
            change(context, id, *proposing, action).await
        }
    }
}

async fn add(args: &AddArgs, context: &Context) -> Result {
    let certificate = key_files::read_user_certificate(&args.cert, context.reporter())?;
    if let Err(why) = crypto::check_member_key(&certificate) {
        context.note(format!("note: this certificate works with other HTTPS clients, but not with `cgs login`: {why}"));
    }
    let data = args.data.as_deref().map(files::object).transpose()?.map(Value::Object);
    let action = Action::set_user(&certificate.to_pem(), data.as_ref());
    context
        .online(async |session| {
            let users = session.users().await?;
            let id = certificate.id();
            let known = users.iter().find(|user| user.id == id);
            if known.is_some_and(|known| !known.data().is_null() && Some(known.data()) != data.as_ref()) {
                bail!(
                    "nothing was proposed, because {} belongs to an existing user whose data would be lost. To \
                     change the data, run `cgs user set-data {} --data FILE`",
                    args.cert.display(),
                    short(&id)
                );
            }
            voting::propose(session, context, &[action], args.proposing).await
        })
        .await
}

async fn change(
    context: &Context,
    who: &str,
    proposing: ProposeOptions,
    action: impl FnOnce(&str, &Value) -> Action,
) -> Result {
    context
        .online(async |session| {
            let users = session.users().await?;
            let id = directory::find_id("user", Hint::ListUsers, users.iter().map(|user| user.id.as_str()), who)?;
            let now = users.iter().find(|user| user.id == id).map_or(&Value::Null, User::data);
            voting::propose(session, context, &[action(id, now)], proposing).await
        })
        .await
}

async fn list(context: &Context) -> Result {
    let list = RecordList {
        kind: ChangeKind::Users,
        id: |user: &User| &user.id,
        none: "no users with a certificate found. To propose one, run `cgs user add CERT`",
        head: ["USER", "CHANGED", "CERTIFICATE", "DATA"],
        row: |user, changed| {
            let certificate = crypto::Certificate::from_pem(&user.certificate);
            let data = user.data();
            [
                short(&user.id).into(),
                changed,
                certificate.map_or_else(|_| "-".into(), |cert| cert.subject().to_owned()),
                if data.is_null() { "-".into() } else { data.to_string() },
            ]
        },
    };
    context.online(async |session| list.show(session.users(), session, context).await).await
}
