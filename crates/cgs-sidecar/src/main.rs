//! The binary that runs beside a workload in a clean room.

use std::process::ExitCode;

use cgs_sidecar::{SidecarArgs, error::Result};
use clap::{Parser, Subcommand};
use process::single_command::{self, GlobalArgs};

/// Clean Room Governance Service sidecar. For all other commands, use the full `cgs` binary
#[derive(Debug, Parser)]
#[command(name = "cgs", version, max_term_width = 100)]
struct Cli {
    #[command(flatten)]
    global: GlobalArgs,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Sidecar(SidecarArgs),
}

fn main() -> ExitCode {
    process::main(|| match run(&single_command::parse("`sidecar [OPTIONS]`")) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => single_command::fail(&error, error.exit()),
    })
}

fn run(cli: &Cli) -> Result {
    let Command::Sidecar(args) = &cli.command;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(cgs_sidecar::run(args, cli.global.printer()))
}
