//! `cgs user identity`: users who sign in with tokens.

#![allow(rustdoc::bare_urls, reason = "the help shows examples as they are typed")]

use client::{Action, ChangeKind, UserIdentity};
use governance::jwt::{is_github, repository_without_ids};
use tasks::error::{Result, bail, usage};

use crate::{
    context::{Context, Session},
    support::{
        dates::RecordList,
        personal_data::PublishPersonalDataArgs,
        voting::{self, ProposeOptions},
    },
};

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum UserIdentityCommand {
    /// List the users who sign in with tokens, most recently changed first
    ///
    ///   cgs user identity list
    #[command(verbatim_doc_comment)]
    List,
    Add(AddArgs),
    /// Propose removing a user who signs in with tokens
    ///
    /// The service also deletes the user's display name and the claims in the user's invitation.
    ///
    ///   cgs user identity remove 8a3849c1-81c5-4d62-b83e-3bb2bb11251a --vote
    #[command(verbatim_doc_comment)]
    Remove {
        /// The user ID
        id: String,
        #[command(flatten)]
        proposing: ProposeOptions,
    },
}

/// Propose adding a user who signs in with tokens
///
/// Identify the user by an accepted invitation, or by the `oid` and `tid` claims in their tokens. For
/// issuers that do not provide `oid`, such as Google, GitHub and Keycloak, specify the issuer and the
/// `sub` claim instead. The display name is kept out of the ledger and can be deleted later, but the
/// user ID is recorded permanently.
///
/// Identify a GitHub workflow by its owner ID and repository ID, which cannot be reassigned. You can
/// look them up with `gh api repos/ada/trial`.
///
///   cgs user identity add --invitation analyst --vote
///   cgs user identity add --id 8a3849c1-81c5-4d62-b83e-3bb2bb11251a --tenant 9188040d --name ana
///   cgs user identity add --issuer https://token.actions.githubusercontent.com \
///       --subject repo:ada@123456/trial@456789:ref:refs/heads/main --name release
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct AddArgs {
    /// The ID of an invitation that the user has accepted
    #[arg(long, value_name = "ID", required_unless_present_any = ["id", "subject"],
        conflicts_with_all = ["id", "tenant", "subject", "issuer"])]
    invitation: Option<String>,
    /// The `oid` claim in the user's tokens
    #[arg(long, value_name = "OID", requires = "tenant")]
    id: Option<String>,
    /// The `tid` claim in the user's tokens
    #[arg(long, value_name = "TID", requires = "id")]
    tenant: Option<String>,
    /// The `sub` claim in the user's tokens, for issuers that do not provide `oid`
    #[arg(long, value_name = "SUB", requires = "issuer", conflicts_with = "id")]
    subject: Option<String>,
    /// The token issuer, as shown by `cgs jwt-issuer list`
    #[arg(long, value_name = "URL", requires = "subject")]
    issuer: Option<String>,
    /// The user's display name
    #[arg(long)]
    name: Option<String>,
    #[command(flatten)]
    publishing: PublishPersonalDataArgs,
    #[command(flatten)]
    proposing: ProposeOptions,
}

pub(crate) async fn run(verb: &UserIdentityCommand, context: &Context) -> Result {
    context
        .online(async |session| match verb {
            UserIdentityCommand::List => list(session, context).await,
            UserIdentityCommand::Add(args) => add(args, session, context).await,
            UserIdentityCommand::Remove { id, proposing } => {
                let action = Action::remove_user_identity(id);
                voting::propose(session, context, &[action], *proposing).await
            }
        })
        .await
}

async fn add(args: &AddArgs, session: &Session, context: &Context) -> Result {
    // A subject is unique within its issuer, just as an object ID is unique within its tenant.
    let known = args.id.as_ref().zip(args.tenant.as_ref()).or(args.subject.as_ref().zip(args.issuer.as_ref()));
    let (id, tenant) = match (&args.invitation, known) {
        (Some(invitation), _) => accepted_by(invitation, session).await?,
        (None, Some((id, tenant))) => (id.clone(), tenant.clone()),
        (None, None) => {
            bail!(
                "identify the user with one of the following: --invitation, --id with --tenant, or --subject with \
                   --issuer"
            );
        }
    };
    if let Some(issuer) = &args.issuer
        && !session.token_issuers().await?.issuers.contains_key(issuer)
    {
        bail!("{issuer:?} is not a trusted issuer. See `cgs jwt-issuer list`");
    }
    if is_github(&tenant)
        && let Some(repository) = repository_without_ids(&id)
    {
        context.note(missing_ids_warning(repository));
    }
    let action = Action::set_user_identity(&id, &tenant, args.name.as_deref(), args.invitation.as_deref());
    voting::propose_with_personal_data(session, context, action, args.publishing, args.proposing).await
}

/// Returns a warning for a GitHub subject that identifies a repository by name only, without IDs.
fn missing_ids_warning(repository: &str) -> String {
    format!(
        "warning: this subject identifies {repository} by name, without IDs. Anyone who later acquires that name \
         could sign in as this user. The subject also does not match repositories created, renamed or moved since \
         July 2026. To look up the subject with IDs, run: gh api repos/{repository} --jq \
         '\"repo:\\(.owner.login)@\\(.owner.id)/\\(.name)@\\(.id)\"'"
    )
}

/// Returns the user ID and tenant ID of the user who accepted an invitation.
async fn accepted_by(invitation: &str, session: &Session) -> Result<(String, String)> {
    let found = session.user_invitation(invitation).await?;
    match found.user_info {
        Some(user) => Ok((user.user_id, user.data.tenant_id)),
        None => Err(usage!(
            "invitation {invitation} has not been accepted yet. The invited user must run `cgs user invitation \
             accept {invitation}`"
        )),
    }
}

async fn list(session: &Session, context: &Context) -> Result {
    let list = RecordList {
        kind: ChangeKind::Identities,
        id: |user: &UserIdentity| &user.id,
        none: "no users sign in with tokens. To invite one, run `cgs user invitation create ID --user-name NAME`",
        head: ["USER", "TENANT", "CHANGED", "NAME"],
        row: |UserIdentity { id, data, .. }, changed| {
            let name = data.identifier.clone().unwrap_or_else(|| "-".into());
            [id.clone(), data.tenant_id.clone(), changed, name]
        },
    };
    list.show(session.user_identities(), session, context).await
}
