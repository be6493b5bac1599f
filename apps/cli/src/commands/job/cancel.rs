//! `cgs job cancel`.

use client::Names;
use tasks::{error::Result, jobs::Run};

use crate::{context::Context, output::one_line};

/// Cancel a waiting or running run
///
/// The runner kills the script, deletes its inputs and delivers no output. A run that has started still
/// counts against the approved number. The member that requested the run can cancel it, and so can the
/// owner of any input. To find the run's ID, use `cgs job list`.
///
///   cgs job cancel study train-5d0e91c7
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct CancelArgs {
    /// Contract ID
    contract: String,
    /// Run ID
    run: String,
}

pub(super) async fn run(args: &CancelArgs, context: &Context) -> Result {
    context
        .online(async |session| {
            let names = Names::new(&session.members().await?);
            let run = Run::find(session, &args.contract, &args.run).await?;
            let run = run.cancel(session).await?;
            context.show(&run.to_json(&names), || {
                one_line(&format!("{}: {}", run.question.id, run.describe(&names))).into_owned()
            })
        })
        .await
}
