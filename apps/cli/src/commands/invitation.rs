//! `cgs user invitation`: invitations for users who sign in with tokens.

use client::{Action, ChangeKind, UserInvitation};
use itertools::Itertools;
use protocol::{api::InvitationState, without_nulls};
use serde_json::{Value, json};
use tasks::error::Result;

use crate::{
    context::{Context, Session},
    output::Table,
    support::{
        dates::RecordList,
        personal_data::PublishPersonalDataArgs,
        voting::{self, ProposeOptions},
    },
};

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum InvitationCommand {
    /// List user invitations, most recently changed first
    ///
    /// If you are not yet a user, only the invitations that match your token are listed.
    ///
    ///   cgs user invitation list
    #[command(verbatim_doc_comment)]
    List,
    /// Show an invitation
    ///
    ///   cgs user invitation show analyst
    #[command(verbatim_doc_comment)]
    Show {
        /// The invitation ID
        id: String,
    },
    Create(CreateArgs),
    /// Accept an invitation using the token in your profile
    ///
    /// A member can then propose you as a user with `cgs user identity add --invitation ID`.
    ///
    ///   cgs login ana --url https://10.0.0.5:8080 --service-cert service_cert.pem --token-file token.jwt
    ///   cgs user invitation accept analyst
    #[command(verbatim_doc_comment)]
    Accept {
        /// The invitation ID
        id: String,
    },
    /// Propose removing an invitation and its claims, without removing the user
    ///
    ///   cgs user invitation remove analyst --vote
    #[command(verbatim_doc_comment)]
    Remove {
        /// The invitation ID
        id: String,
        #[command(flatten)]
        proposing: ProposeOptions,
    },
}

/// Propose inviting a user whose token contains the given claims
///
/// Invitations require a Microsoft Entra ID account. For other issuers, propose the user directly with
/// `cgs user identity add --id`.
///
/// The ledger records only digests of the claims. The claims themselves are visible to members and
/// users, and are deleted when the invitation or its user is removed.
///
///   cgs user invitation create analyst --user-name ana@example.com --vote
///   cgs user invitation create robot --app-id 8a3849c1-81c5-4d62-b83e-3bb2bb11251a --tenant 9188040d
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct CreateArgs {
    /// A name for the invitation
    id: String,
    /// The person's user name (the `preferred_username` claim)
    #[arg(long, value_name = "NAME", required_unless_present = "app_id", conflicts_with = "app_id")]
    user_name: Option<String>,
    /// The application ID (the `appid` claim)
    #[arg(long, value_name = "ID", requires = "tenant")]
    app_id: Option<String>,
    /// The tenant ID (the `tid` claim)
    #[arg(long, value_name = "TID")]
    tenant: Option<String>,
    #[command(flatten)]
    publishing: PublishPersonalDataArgs,
    #[command(flatten)]
    proposing: ProposeOptions,
}

pub(crate) async fn run(verb: &InvitationCommand, context: &Context) -> Result {
    context
        .online(async |session| match verb {
            InvitationCommand::Create(args) => {
                let only = |value: &Option<String>| value.as_ref().map(|value| [value.clone()]);
                let claims = without_nulls(json!({
                    "preferred_username": only(&args.user_name),
                    "appid": only(&args.app_id),
                    "tid": only(&args.tenant),
                }));
                let action = Action::set_user_invitation_by_jwt_claims(&args.id, &claims);
                voting::propose_with_personal_data(session, context, action, args.publishing, args.proposing).await
            }
            InvitationCommand::Remove { id, proposing } => {
                let action = Action::remove_user_invitation_by_jwt_claims(id);
                voting::propose(session, context, &[action], *proposing).await
            }
            InvitationCommand::List => list(session, context).await,
            InvitationCommand::Show { id } => show(id, session, context).await,
            InvitationCommand::Accept { id } => {
                session.accept_invitation(id).await?;
                show(id, session, context).await
            }
        })
        .await
}

async fn list(session: &Session, context: &Context) -> Result {
    let list = RecordList {
        kind: ChangeKind::Invitations,
        id: |invitation: &UserInvitation| &invitation.id,
        none: "no invitations found. To propose one, run `cgs user invitation create ID --user-name NAME`",
        head: ["INVITATION", "STATUS", "CHANGED", "REQUIRED CLAIMS"],
        row: |invitation, changed| {
            let UserInvitation { id, status, .. } = invitation;
            [id.clone(), status.to_string(), changed, format_required_claims(invitation)]
        },
    };
    list.show(session.user_invitations(), session, context).await
}

async fn show(id: &str, session: &Session, context: &Context) -> Result {
    let invitation = session.user_invitation(id).await?;
    context.show(&invitation, || {
        let mut table = Table::pairs();
        table.pair("invitation", &invitation.id);
        table.pair("status", invitation.status.to_string());
        table.pair("required claims", format_required_claims(&invitation));
        if let Some(user) = &invitation.user_info {
            table.pair("accepted by", &user.user_id);
        }
        let next = match invitation.status.known() {
            Some(InvitationState::Open) => format!("next, as the invited user: cgs user invitation accept {id}"),
            Some(InvitationState::Accepted) => format!("next, as a member: cgs user identity add --invitation {id}"),
            _ => String::new(),
        };
        format!("{table}{next}")
    })
}

fn format_required_claims(invitation: &UserInvitation) -> String {
    let claim = |(name, values): (&String, &Vec<Value>)| match values.as_slice() {
        [] => format!("{name} (deleted)"),
        values => format!("{name} {}", values.iter().join(" or ")),
    };
    invitation.claims.iter().map(claim).join(", ")
}
