//! `cgs room`, which runs a clean room for an existing contract.

mod checks;
mod execution;
mod keygen;
mod on_demand;
mod run;
mod signals;
mod workload;

use toolkit::error::Result;

use crate::context::Context;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum RoomCommand {
    Run(Box<run::RunArgs>),
    Keygen(keygen::KeygenArgs),
}

pub(crate) async fn run(verb: &RoomCommand, context: &Context) -> Result {
    match verb {
        RoomCommand::Run(args) => run::run(args, context).await,
        RoomCommand::Keygen(args) => keygen::run(args, context),
    }
}
