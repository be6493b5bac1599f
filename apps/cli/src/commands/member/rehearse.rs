use std::path::PathBuf;

use hosting::recovery::drills::{RecoveryDrills, ShareHolder};
use serde_json::json;
use tasks::{error::Result, members::drill};

use crate::context::{Context, Session};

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
            drill::run(session, context.active_profile()?.share_key(args.encryption_key.as_deref())).await?;
            show(session, context).await
        })
        .await
}

/// See [`drill::run_if_due`].
pub(crate) async fn if_due(session: &Session, context: &Context) -> Result {
    drill::run_if_due(session, context.active_profile()?.share_key(None)).await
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
