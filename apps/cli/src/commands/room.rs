//! `cgs room`, which runs the clean rooms of existing contracts.

mod checks;
mod keygen;
mod lifecycle;
mod run;

use tasks::error::Result;

use crate::context::Context;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum RoomCommand {
    Start(lifecycle::StartArgs),
    /// Stop the clean rooms that `cgs room start` runs on this machine
    ///
    /// Each clean room has 30 seconds to finish its job or query, which otherwise starts again later.
    ///
    ///   cgs room stop
    #[command(verbatim_doc_comment)]
    Stop,
    Run(Box<run::RunArgs>),
    Keygen(keygen::KeygenArgs),
}

pub(crate) async fn run(verb: &RoomCommand, context: &Context) -> Result {
    match verb {
        RoomCommand::Start(args) => Box::pin(lifecycle::start(args, context)).await,
        RoomCommand::Stop => lifecycle::stop(context).await,
        RoomCommand::Run(args) => run::run(args, context).await,
        RoomCommand::Keygen(args) => keygen::run(args, context),
    }
}
