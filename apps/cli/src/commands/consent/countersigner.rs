//! The commands with which a countersigner moves, leaves or continues after a restore.

use std::path::PathBuf;

use crypto::PublicKey;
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
    /// Prepare this profile to take over your countersigning
    ///
    /// Prints the key and the code for `cgs consent move`.
    ///
    ///   cgs consent successor trial > successor.pem
    #[command(verbatim_doc_comment)]
    Successor {
        /// Contract ID
        contract: String,
    },
    /// Hand your countersigning over to another profile
    ///
    /// This profile stops signing for good. If the command fails, repeat it with the same key.
    ///
    ///   cgs consent move trial successor.pem --code 3f9a-1c07-be52-90d4-77e1-0a6c
    #[command(verbatim_doc_comment)]
    Move {
        /// Contract ID
        contract: String,
        /// The key from `cgs consent successor`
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

pub(super) async fn run(verb: &CountersignerCommand, session: &Session, context: &Context) -> Result {
    match verb {
        CountersignerCommand::Successor { contract } => {
            let (key, code) = session.prepare_successor(contract).await?;
            context.show(&json!({ "publicKey": key.to_pem(), "code": code }), || key.to_pem())?;
            context.note(format!("next: pass this key to `cgs consent move` in the old profile, with --code {code}"));
            Ok(())
        }
        CountersignerCommand::Move { contract, key, code } => {
            let successor = PublicKey::from_pem(&tasks::files::text(key)?);
            let successor = successor.map_err(|why| usage!("{} is not a public key: {why}", key.display()))?;
            confirm(contract, "can then never be countersigned by this profile again", context)?;
            session.move_countersigning(contract, &successor, code).await?;
            context.show(&json!({ "moved": contract }), || {
                "moved: start the new profile's agent, and remove this profile once that has signed".into()
            })
        }
        CountersignerCommand::Leave { contract, spare_key } => {
            let spare = match spare_key {
                Some(file) => Some(read_spare(file).await?),
                None => None,
            };
            let warning =
                "can then never use your data again, or issue tokens, charges and results to custom workloads";
            confirm(contract, warning, context)?;
            session.leave_countersigning(contract, spare.as_ref()).await?;
            context.show(&json!({ "left": contract }), || "left: the service has deleted your keys".into())
        }
    }
}

pub(super) fn confirm(contract: &str, warning: &str, context: &Context) -> Result {
    context.remark(&format!("warning: {} {warning}", one_line(contract)));
    if context.is_interactive() && confirmation::ask("Continue?")? != Some(true) {
        bail!("nothing has changed");
    }
    Ok(())
}
