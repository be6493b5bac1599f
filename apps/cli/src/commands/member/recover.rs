use std::path::PathBuf;

use hosting::recovery::contribution::{Contribution, ContributionRequest, contribute};
use serde_json::json;
use tasks::{
    error::{Exit, Result, TaskError},
    files::extend,
};

use crate::{context::Context, support::gate::StandingRisks};

/// Vote to open a recovered service and submit your recovery share
///
/// The command first checks that the original service is really lost. If a majority of its nodes still
/// respond, recovery would create a second service, so the command exits with code 13 without voting or
/// submitting your share.
///
/// Next, it checks that the recovered ledger contains the last transaction that your profile has seen.
/// If not, the service was recovered from an outdated backup. The command then reports the missing
/// transaction and exits with code 11, again without voting or submitting your share.
///
/// If the service key was bound to its program, the new key must be bound to a program that your
/// profile trusts, even with --accept-rollback. The command then signs the new key, and otherwise exits
/// with code 13. Clients follow the recovery once a majority of the voting members have signed. The
/// command also exits with code 12 unless all the service's keys were bound to programs that your
/// profile trusts, or you have accepted that risk.
///
/// If these checks pass, the command shows the last recovered transaction, votes to open the service if
/// the vote is still pending, and then decrypts and submits your share. Neither the share nor its key
/// leaves this machine unencrypted.
///
/// You can safely run the command again to see which members still need to act. Once the service is
/// open, the command acknowledges its state, which unblocks your data and contracts.
///
/// Use --accept-rollback to proceed even though transactions may have been lost. None of your data is
/// then released until you confirm your consents with `cgs review`.
///
///   cgs member recover
///   cgs member recover --url https://10.0.0.6:8080        # if the service has a new address
#[derive(Debug, Default, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct MemberRecoverArgs {
    /// The service's new URL, which is saved to your profile
    #[arg(long)]
    url: Option<String>,
    /// Your private recovery key [default: NAME_enc_privk.pem next to your signing key]
    #[arg(long, value_name = "FILE")]
    encryption_key: Option<PathBuf>,
    /// Exit with code 6 instead of waiting for other members' votes
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    risks: StandingRisks,
}

pub(crate) async fn run(args: &MemberRecoverArgs, context: &Context) -> Result {
    let request = ContributionRequest {
        url: args.url.as_deref(),
        encryption_key: args.encryption_key.as_deref(),
        waits: !args.no_wait,
        accepted: &args.risks.accept,
    };
    let contribution = contribute(request, &context.active_profile()?).await?;
    show(&contribution, context)?;
    if contribution.state.awaits_votes() {
        return Err(TaskError::Verdict(Exit::NotYet));
    }
    Ok(())
}

fn show(contribution: &Contribution, context: &Context) -> Result {
    let Contribution { state, pin, is_share_submitted } = contribution;
    let mut value = state.value();
    let pinned = pin.map(|pin| pin.to_string());
    extend(&mut value, "", json!({ "pinned": pinned, "shareIsGiven": is_share_submitted }));
    let progress = context.word(&state.text(&context.active_profile()?));
    context.show(&value, || {
        let given = if *is_share_submitted { "submitted your recovery share\n" } else { "" };
        format!("{given}{progress}")
    })
}
