//! `cgs job`: scripts that run in a clean room once the owners of their inputs have approved them.

pub(crate) mod approval;
mod cancel;
mod key;
pub(crate) mod list;
mod options;
mod propose;
mod run;
mod samples;
mod statement;
pub(crate) mod text;
mod try_out;

use tasks::error::Result;

use crate::context::Context;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum JobCommand {
    Try(try_out::TryArgs),
    Propose(propose::ProposeArgs),
    /// Show a job's script, its terms and what has changed
    ///
    /// Shows the whole script with line numbers, everything else that an approval covers, and the changes
    /// since the last version that you approved. Hidden characters appear as escape sequences such as
    /// \u{202e}. By default, the command shows the newest proposed or approved version that reads your
    /// data, or else the newest version.
    ///
    ///   cgs job show study train
    ///   cgs job show study train --version 1
    #[command(verbatim_doc_comment)]
    Show(options::JobName),
    Run(run::RunArgs),
    Cancel(cancel::CancelArgs),
    /// List a contract's jobs and their runs
    ///
    ///   cgs job list study
    #[command(verbatim_doc_comment)]
    List {
        /// Contract ID
        contract: String,
    },
    Statement(statement::StatementArgs),
    Key(key::KeyArgs),
}

pub(crate) async fn run(verb: &JobCommand, context: &Context) -> Result {
    match verb {
        JobCommand::Try(args) => try_out::run(args, context).await,
        JobCommand::Propose(args) => propose::run(args, context).await,
        JobCommand::Show(job) => approval::show(job, context).await,
        JobCommand::Run(args) => run::run(args, context).await,
        JobCommand::Cancel(args) => cancel::run(args, context).await,
        JobCommand::List { contract } => list::run(contract, context).await,
        JobCommand::Key(args) => key::run(args, context).await,
        JobCommand::Statement(args) => statement::run(args, context).await,
    }
}
