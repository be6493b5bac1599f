use std::path::{Path, PathBuf};

use hosting::recovery::{
    drills::{RecoveryDrills, ShareHolder},
    share_key::ShareKey,
};
use ledger::shares::Share;
use serde_json::json;
use tasks::error::{Result, TaskError, usage};

use crate::context::{Context, Session};

/// The age in seconds at which another command repeats a drill.
const DRILL_INTERVAL: i64 = 330 * 86_400;

/// Run a recovery drill to prove that you can decrypt your recovery share
///
/// Run this command once a year and after every key change, on the machine that stores your recovery
/// key. It fetches your encrypted share, decrypts it locally, and sends a signed proof to the service.
/// Neither the share nor the key leaves your machine. Never give them to anyone who asks for them "for
/// a drill".
///
/// The service records the proof for auditors and issues new shares to all members. The previous shares
/// are no longer accepted.
///
///   cgs member rehearse
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct MemberRehearseArgs {
    /// Your private recovery key [default: NAME_enc_privk.pem next to your signing key]
    #[arg(long, value_name = "FILE")]
    encryption_key: Option<PathBuf>,
}

pub(super) async fn run(args: &MemberRehearseArgs, context: &Context) -> Result {
    context
        .online(async |session| {
            drill(args.encryption_key.as_deref(), session, context).await?;
            show(session, context).await
        })
        .await
}

/// Runs the caller's drill, unless it has recently run one or has no share yet.
pub(crate) async fn if_due(session: &Session, context: &Context) -> Result {
    let session = &session.sharing_reads();
    // The drill itself fetches the share again if this request fails.
    let (recoveries, members, is_open, _) =
        tokio::join!(session.recoveries(), session.members(), session.is_open(), session.encrypted_recovery_share());
    let done = recoveries?.rehearsals;
    let me = members?.into_iter().find(|member| session.me() == Some(&member.id));
    let is_due = |id: &str| done.get(id).is_none_or(|at| *at < client::now() - DRILL_INTERVAL);
    if me.is_some_and(|me| me.holds_share() && is_due(&me.id)) && is_open? {
        Box::pin(drill(None, session, context)).await?;
    }
    Ok(())
}

async fn drill(key_file: Option<&Path>, session: &Session, context: &Context) -> Result {
    let open = |encrypted: &[u8]| -> Result<Share> {
        // Load the key that decrypts the recovery share only when there is a share to decrypt, because members
        // without a share have no such key.
        let key = ShareKey::find(key_file, &context.active_profile()?)?;
        let share = key.open(encrypted)?;
        Share::from_bytes(&share).map_err(|why| usage!("the service returned an invalid recovery share: {why}"))
    };
    session.service.rehearse_recovery::<TaskError>(open).await?;
    Ok(())
}

async fn show(session: &Session, context: &Context) -> Result {
    let people = session.people().await?;
    let threshold = session.service_info().await?.configuration.recovery_threshold;
    let dates = session.recoveries().await?.rehearsals;
    let holders = people.iter().filter(|member| member.holds_share() || member.holds_recovery_secret());
    let holders = holders.map(|member| ShareHolder {
        name: people.name(&member.id).to_owned(),
        is_owner: member.holds_recovery_secret(),
        rehearsed: dates.get(&member.id).copied(),
    });
    let rehearsals = RecoveryDrills::new(threshold, holders.collect());
    let value = json!({ "rehearsed": true, "rehearsals": rehearsals.value() });
    context.show(&value, || {
        format!("your key successfully decrypted your recovery share\nlast drill: {}", rehearsals.text())
    })
}
