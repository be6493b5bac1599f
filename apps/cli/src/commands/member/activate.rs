//! Activates the caller's membership, or acknowledges a later state.

use std::path::{Path, PathBuf};

use client::{
    Member, ServiceStatus,
    custody::{Acceptance, Acknowledge, Acknowledged, RecoveryKey},
};
use hosting::recovery::rollback_notice;
use serde_json::json;
use signer::KeyReference;
use tasks::{
    error::{Result, TaskError},
    files::extend,
    members::key_files::has_passphrase,
};

use super::spare;
use crate::{
    context::{Context, Session},
    support::gate::{self, StandingRisks},
};

const KEEP_DATA_KEYS_NOTE: &str = "note: keep your own copy of every data key. The service never returns a key, and \
    if a member loses both its signing key and its spare key, the others may have to create a new service";

/// Become an active member by acknowledging the service state that you verified
///
/// Run `cgs service verify` first, which saves the state that it shows you. This command checks that
/// nothing relevant has changed since then, and signs a digest of the current state. Once you are
/// active, your vote counts.
///
/// The command also compares the recovery key that was registered for you with your own, and signs the
/// result together with the risks that you accept. It exits with 13 if the keys differ, and requires a
/// verification that passed.
///
/// A spare key can replace your signing key if it is lost or stolen (see `cgs member spare-key`). This
/// command creates one with your signing key's passphrase, unless that key is in a token or vault. It
/// asks for a folder, and in a script saves the key next to your signing key. With --spare, it creates
/// the key in the current directory, and asks for a passphrase unless your signing key is in an
/// unencrypted file.
///
///   cgs service verify
///   cgs member activate
///
/// To acknowledge a later state, run `cgs service acknowledge`.
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct MemberActivateArgs {
    /// Create the spare key in the current directory. Store the file, NAME_spare_privk.pem, separately from your
    /// signing key
    #[arg(long)]
    spare: bool,
    #[command(flatten)]
    confirming: AcknowledgeArgs,
}

/// Sign an acknowledgement of the service state that you last verified
///
/// Use this command to confirm a recovered service, or run it regularly to sign a checkpoint.
/// Transactions that precede a checkpoint cannot be rewritten without invalidating your signature. Run
/// `cgs service verify` first. `cgs member activate` signs the same acknowledgement.
///
/// The acknowledgement also confirms that the recovery key registered for you is your own. Until you
/// have done so, other members must assume that somebody else holds your share. Risks that you accept
/// here apply to all your later deposits, unless the service becomes weaker.
///
///   cgs service acknowledge
///   cgs service acknowledge --accept custom-rules
#[derive(Debug, Clone, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct AcknowledgeArgs {
    /// Your private recovery key [default: NAME_enc_privk.pem next to your signing key]
    #[arg(long, value_name = "FILE")]
    encryption_key: Option<PathBuf>,
    #[command(flatten)]
    risks: StandingRisks,
}

const NO_SPARE_KEY_NOTE: &str = "note: you have no spare key, which can replace a lost signing key. To create one, run \
     `cgs member spare-key`, with --key for a second token or vault";

pub(crate) async fn acknowledge(args: &AcknowledgeArgs, context: &Context) -> Result {
    let args = MemberActivateArgs { spare: false, confirming: args.clone() };
    run(&args, context).await
}

/// Activates the member, unless an earlier attempt has.
pub(crate) async fn complete(risks: &StandingRisks, members: &[Member], session: &Session) -> Result {
    if !members.iter().any(|member| session.me() == Some(&member.id) && member.is_active()) {
        let confirming = AcknowledgeArgs { encryption_key: None, risks: risks.clone() };
        let args = MemberActivateArgs { spare: false, confirming };
        // The verification has just shown the warnings.
        accept(&args, session).await?;
    }
    Ok(())
}

/// Creates the member's spare key, unless an earlier attempt has.
pub(crate) async fn complete_spare_key(session: &Session, context: &Context) -> Result {
    if let Some(spare) = Box::pin(create_first_spare_key(false, &session.sharing_reads(), context)).await? {
        context.note_each(spare.remarks());
    }
    Ok(())
}

pub(crate) async fn run(args: &MemberActivateArgs, context: &Context) -> Result {
    context
        .online(async |session| {
            let acknowledged = accept(args, session).await?;
            let digest = &acknowledged.state_digest;
            // The membership is already active at this point, so it must be reported even if creating the spare key
            // fails.
            let spare = if args.spare || acknowledged.needs_spare_key {
                create_first_spare_key(args.spare, session, context).await
            } else {
                Ok(None)
            };
            let file = spare.as_ref().ok().and_then(Option::as_ref).map(|spare| &spare.file);
            let mut value =
                json!({ "memberId": session.me(), "stateDigest": digest, "recoveryKey": acknowledged.recovery_key });
            if let Some(file) = file {
                extend(&mut value, "", json!({ "spareKey": file }));
            }
            let is_open = session.network().await.is_ok_and(|network| network.service_status == ServiceStatus::Open);
            let next = if is_open { "cgs status" } else { "cgs service open, or cgs status" };
            context.show(&value, || context.complete(&format!("acknowledged state {digest}\nnext: {next}")))?;
            gate::warn(&acknowledged.warnings, context);
            if acknowledged.needs_spare_key {
                context.note(KEEP_DATA_KEYS_NOTE);
            }
            rollback_notice::remind(session, context.reporter()).await;
            if let Some(spare) = spare? {
                context.note_each(spare.remarks());
            }
            Ok(())
        })
        .await
}

/// Creates a spare key and registers it with the service, unless the member already has one. Only a member that asked
/// for the key is prompted for a passphrase.
async fn create_first_spare_key(
    is_requested: bool,
    session: &Session,
    context: &Context,
) -> Result<Option<spare::RegisteredSpareKey>> {
    // The registration needs the members too.
    let (keys, _) = tokio::join!(session.members_keys(), session.members());
    let keys = keys?.unwrap_or_default();
    let has_spare = keys.iter().any(|keys| session.me() == Some(&keys.member_id) && keys.spare_key.is_some());
    if has_spare {
        return Ok(None);
    }
    let key_file = context.profiles()?.load(&session.profile)?.member_key_file;
    let key_file = key_file.as_deref();
    let place = if is_requested {
        spare::MemberSpareArgs::in_file(!key_file.is_some_and(is_unencrypted_key_file))
    } else if key_file.is_some_and(|key| KeyReference::parse(key).is_some()) {
        // Whoever had a file without a passphrase could replace the key in the token or vault.
        context.note(context.complete(NO_SPARE_KEY_NOTE));
        return Ok(None);
    } else {
        spare::MemberSpareArgs::beside(key_file).ask_for_folder(context)?
    };
    Ok(Some(spare::create_and_register(&place, None, session).await?))
}

/// Returns whether the key is in a file without a passphrase, so that anyone with the file can use it.
fn is_unencrypted_key_file(key: &Path) -> bool {
    KeyReference::parse(key).is_none() && has_passphrase(key) == Some(false)
}

async fn accept(args: &MemberActivateArgs, session: &Session) -> Result<Acknowledged> {
    let Some(judged) = session.verified_state()? else {
        return Err(TaskError::NotAsExpected(
            "nothing was acknowledged, because the service has not been verified, or did not match your invitation or \
             your recovery key. Run `cgs service verify` and review its output"
                .into(),
        ));
    };
    let mut request = Acknowledge::default().accept(Acceptance::from_risks(&args.confirming.risks.accept));
    if let Some(file) = &args.confirming.encryption_key {
        request = request.recovery_key(RecoveryKey::read(file)?);
    }
    session.activate_with(&judged, &request).await?.map_err(|changes| {
        TaskError::NotAsExpected(format!(
            "nothing was acknowledged, because the service has changed since you verified it: {}. Run `cgs service \
             verify` again",
            changes.join("; ")
        ))
    })
}
