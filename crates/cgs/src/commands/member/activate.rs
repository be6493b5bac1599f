//! Activates the caller's membership.

use std::path::Path;

use client::assessment;
use serde_json::json;
use signer::KeyReference;

use super::{rollback, spare};
use crate::{
    commands::service::verify,
    context::{Context, Session},
    error::{CliError, Result},
    support::{files::extend, key_files::has_passphrase},
};

/// Become an active member by acknowledging the service state that you verified
///
/// Run `cgs service verify` first, which saves the state that it shows you. This command checks that
/// nothing relevant has changed since then, and signs a digest of the current state. Once you are
/// active, your vote counts.
///
/// Use --spare to also create a spare key, which can replace your signing key if it is lost or stolen
/// (see `cgs member spare-key`). If your signing key has a passphrase or is stored in a token or key
/// vault, the spare key is protected with a passphrase.
///
///   cgs service verify
///   cgs member activate --spare
///
/// To acknowledge a later state, run both commands again.
#[derive(Debug, Default, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct MemberActivateArgs {
    /// Also create a spare key if you do not have one. Store the file, NAME_spare_privk.pem, separately from your
    /// signing key
    #[arg(long)]
    spare: bool,
}

pub(crate) async fn run(args: &MemberActivateArgs, context: &Context) -> Result {
    context
        .online(async |session| {
            let digest = accept(session, context).await?;
            // The membership is already active at this point, so it must be reported even if creating the spare key
            // fails.
            let spare = if args.spare {
                create_first_spare_key(session, context).await
            } else {
                Ok(None)
            };
            let file = spare.as_ref().ok().and_then(Option::as_ref).map(|spare| &spare.file);
            let mut value = json!({ "memberId": session.me(), "stateDigest": digest });
            if let Some(file) = file {
                extend(&mut value, "", json!({ "spareKey": file }));
            }
            let is_open = session
                .network()
                .await
                .is_ok_and(|network| network.service_status == "Open");
            let next = if is_open {
                "cgs proposal list"
            } else {
                "cgs service open, or cgs proposal list"
            };
            context.show(&value, || {
                context.complete(&format!("acknowledged state {digest}\nnext: {next}"))
            })?;
            rollback::remind(session, context).await;
            match spare? {
                Some(spare) => spare.remarks().for_each(|remark| context.note(remark)),
                None => advise_spare_key(session, context).await,
            }
            Ok(())
        })
        .await
}

/// Creates a spare key and registers it with the service, unless the member already has one.
async fn create_first_spare_key(session: &Session, context: &Context) -> Result<Option<spare::RegisteredSpareKey>> {
    let keys = session.members_keys().await?.unwrap_or_default();
    let has_spare = keys
        .iter()
        .any(|keys| session.me() == Some(&keys.member_id) && keys.spare_key.is_some());
    if has_spare {
        return Ok(None);
    }
    let key_file = context.profiles()?.load(&session.profile)?.member_key_file;
    let is_protected = !key_file.is_some_and(|file| is_unencrypted_key_file(&file));
    spare::create_and_register(&spare::MemberSpareArgs::in_file(is_protected), None, session)
        .await
        .map(Some)
}

/// Returns whether the key is in a file without a passphrase, so that anyone with the file can use it.
fn is_unencrypted_key_file(key: &Path) -> bool {
    KeyReference::parse(key).is_none() && has_passphrase(key) == Some(false)
}

/// Advises a member without a spare key to create one. Prints nothing if the service's version does not support spare
/// keys.
async fn advise_spare_key(session: &Session, context: &Context) {
    let keys = session.members_keys().await.ok().flatten().unwrap_or_default();
    let mine = keys.iter().find(|keys| session.me() == Some(&keys.member_id));
    if mine.is_some_and(|mine| mine.spare_key.is_none()) {
        context.remark(
            "you have no spare key, so you cannot replace your signing key if you lose it. To create one, run `cgs \
             member spare-key`",
        );
    }
}

async fn accept(session: &Session, context: &Context) -> Result<String> {
    let judged = context
        .profiles()?
        .recall::<assessment::Judged>(&session.profile, verify::ASSESSMENT_FILE)?
        .ok_or_else(|| {
            CliError::usage(
                "you have not verified the service yet. Run `cgs service verify` (with --invitation FILE, if you \
                 have one) and review its output",
            )
        })?;
    session.activate(&judged).await?.map_err(|changes| {
        CliError::NotAsExpected(format!(
            "nothing was acknowledged, because the service has changed since you verified it: {}. Run `cgs service \
             verify` again",
            changes.join("; ")
        ))
    })
}
