//! The commands with which a countersigner moves, leaves or continues after a restore.

use std::path::{Path, PathBuf};

use client::countersigning::SuccessorOffer;
use itertools::Itertools as _;
use serde_json::json;
use tasks::error::{Result, bail, usage};

use crate::{
    commands::member::spare::read_spare,
    context::{Context, Session},
    output::{confirmation, one_line},
};

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum CountersignerCommand {
    /// Prepare this profile to take over your countersigning and your locks
    ///
    /// Prints the keys and the code for `cgs consent move`. If the other profile is lost, your spare key
    /// makes this profile its successor at once. That removes your data, and closes its results.
    ///
    ///   cgs consent successor > successor.pem
    ///   cgs consent successor --spare-key ada_spare_privk.pem
    #[command(verbatim_doc_comment)]
    Successor {
        /// Contract ID [default: all that you countersign]
        contract: Option<String>,
        /// Your spare key, if the countersigning profile is lost
        #[arg(long, value_name = "FILE")]
        spare_key: Option<PathBuf>,
    },
    /// Hand your countersigning and your locks over to another profile
    ///
    /// This profile stops signing for good. If the command fails, repeat it with the same keys.
    ///
    ///   cgs consent move successor.pem --code 3f9a-1c07-be52-90d4-77e1-0a6c
    #[command(verbatim_doc_comment, allow_missing_positional = true)]
    Move {
        /// Contract ID [default: all that the successor has prepared for]
        contract: Option<String>,
        /// The keys from `cgs consent successor`
        key: PathBuf,
        /// The code, as you read it on the other machine
        #[arg(long)]
        code: String,
    },
    /// Stop countersigning, and end every use of your data under a contract for good
    ///
    /// The other parties' queries and jobs continue without you.
    ///
    ///   cgs consent leave trial
    #[command(verbatim_doc_comment)]
    Leave {
        /// Contract ID
        contract: String,
        /// Your spare key, if the countersigning profile is lost
        #[arg(long, value_name = "FILE")]
        spare_key: Option<PathBuf>,
    },
}

pub(super) async fn run(verb: &CountersignerCommand, context: &Context) -> Result {
    match verb {
        CountersignerCommand::Successor { contract, spare_key } => {
            context
                .online(async |session| succeed(contract.as_deref(), spare_key.as_deref(), session, context).await)
                .await
        }
        CountersignerCommand::Move { contract, key, code } => {
            context.online(async |session| hand_over(contract.as_deref(), key, code, session, context).await).await
        }
        CountersignerCommand::Leave { contract, spare_key } => leave(contract, spare_key.as_deref(), context).await,
    }
}

async fn succeed(contract: Option<&str>, spare_key: Option<&Path>, session: &Session, context: &Context) -> Result {
    let Some(file) = spare_key else {
        let offer = session.prepare_successor(contract).await?;
        let code = offer.code(session.require_me()?);
        context.show(&json!({ "publicKey": offer.to_string(), "code": code }), || offer.to_string())?;
        context.note(format!("next: pass these keys to `cgs consent move` in the old profile, with --code {code}"));
        return Ok(());
    };
    let spare = read_spare(file).await?;
    let offer = session.prepare_successor(contract).await?;
    let contracts: Vec<&String> = offer.contracts().collect();
    let listed = contracts.iter().join(", ");
    confirm(&listed, "will lose your data, and the results that used it are closed for good", context)?;
    session.replace_lost_profile(&offer, &spare).await?;
    context.show(&json!({ "replaced": contracts }), || format!("took over: {}", one_line(&listed)))?;
    context.remark("next: run `cgs consent give CONTRACT` for each contract, and provide your data again");
    Ok(())
}

async fn hand_over(contract: Option<&str>, key: &Path, code: &str, session: &Session, context: &Context) -> Result {
    let offer = tasks::files::text(key)?.parse::<SuccessorOffer>();
    let offer = offer.map_err(|why| usage!("{} is not from `cgs consent successor`: {why}", key.display()))?;
    let listed = contract.map_or_else(|| offer.contracts().join(", "), str::to_owned);
    confirm(&listed, "can then never be countersigned by this profile again", context)?;
    let moved = session.move_countersigning(contract, &offer, code).await?.join(", ");
    context.show(&json!({ "moved": contract.unwrap_or(&moved) }), || {
        format!("moved {}. Remove this profile once the new one has signed", one_line(&moved))
    })
}

async fn leave(contract: &str, spare_key: Option<&Path>, context: &Context) -> Result {
    let spare = match spare_key {
        Some(file) => Some(read_spare(file).await?),
        None => None,
    };
    let profile = context.active_profile()?;
    profile.profiles.load(&profile.name)?;
    let warning = "can then never use your data again, or issue tokens, charges and results to custom workloads";
    confirm(contract, warning, context)?;
    crate::support::countersigning::destroy_salts(contract, None, context);
    let has_destroyed = profile.profiles.leave_locked(&profile.name, contract)?;
    let leaving = context.online(async |session| {
        session.leave_countersigning(contract, spare.as_ref()).await?;
        context.show(&json!({ "left": contract }), || "left: the service has deleted your keys".into())
    });
    leaving.await.inspect_err(|_| {
        if has_destroyed {
            context.note("note: your lock keys are destroyed. The others wait for you until you repeat this command");
        }
    })
}

pub(super) fn confirm(contract: &str, warning: &str, context: &Context) -> Result {
    context.remark(&format!("warning: {} {warning}", one_line(contract)));
    if context.is_interactive() && confirmation::ask("Continue?")? != Some(true) {
        bail!("nothing has changed");
    }
    Ok(())
}
