//! `cgs node`: runs a node, and administers the nodes of a service.

mod admin;
pub(crate) mod init;
pub(crate) mod list;
mod replace;

use std::{
    io::ErrorKind,
    path::{Path, PathBuf},
};

use node::{
    NodeError, StartEffect,
    config::{Config, ConfigError},
};
use rustix::process::{Signal, set_parent_process_death_signal};
use serde_json::json;

use crate::{
    THIS_PROGRAM,
    commands::ledger::backup,
    context::Context,
    error::{CliError, Result},
    logging,
};

/// Run, configure and manage nodes
///
/// The configuration file uses CCF's JSON format. If the node's directories are empty, the node creates
/// the service described in the configuration. If they already contain the service, the node resumes
/// it. If they contain only leftovers from a previous service, such as its certificate, you must pass
/// --new-service to create a new one. Press Ctrl-C or send SIGTERM to stop the node cleanly.
///
///   cgs node init my-service
///   cd my-service && cgs node check node.json
///   cgs node --config node.json
///   cgs node list
#[derive(Debug, clap::Args)]
#[command(
    verbatim_doc_comment,
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true
)]
pub(crate) struct NodeArgs {
    /// The configuration file. Relative paths in it are resolved against the working directory
    #[arg(long, short, value_name = "FILE", required = true)]
    config: Option<PathBuf>,
    /// Create a new service despite leftovers from a previous one. Fails if the directories still contain a service
    #[arg(long)]
    new_service: bool,
    /// Stop the node when its parent process exits
    #[arg(long, hide = true)]
    stop_with_parent: bool,
    #[command(subcommand)]
    verb: Option<NodeCommand>,
}

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
enum NodeCommand {
    Init(init::NodeInitArgs),
    Check(CheckArgs),
    List(list::NodeListArgs),
    Trust(admin::TrustArgs),
    Remove(admin::RemoveArgs),
    Replace(replace::NodeReplaceArgs),
    SetData(admin::SetDataArgs),
    // The previous name of `cgs ledger backup`.
    #[command(hide = true)]
    Backup(backup::BackupArgs),
}

/// Check a node configuration without starting the node
///
/// This command reads every file that the configuration refers to and checks the directories. It also
/// performs a dry run of creating a new service, without writing anything. It does not open any ports
/// or request attestation evidence. Relative paths are resolved against the working directory. The
/// command exits with code 1 if the node would refuse to start.
///
///   cgs node check node.json
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
struct CheckArgs {
    /// The configuration file to check
    #[arg(value_name = "FILE")]
    config: PathBuf,
    /// Check whether a new service can be created despite leftovers from a previous one
    #[arg(long)]
    new_service: bool,
}

impl NodeArgs {
    /// Whether the command connects to a service. A running node has its own runtime.
    pub(crate) fn is_online(&self) -> bool {
        !matches!(self.verb, None | Some(NodeCommand::Init(_) | NodeCommand::Check(_)))
    }
}

/// Runs the subcommands that connect to a service.
pub(crate) async fn run_online(args: &NodeArgs, context: &Context) -> Result {
    match &args.verb {
        None | Some(NodeCommand::Init(_) | NodeCommand::Check(_)) => Ok(()),
        Some(NodeCommand::List(args)) => list::run(args, context).await,
        Some(NodeCommand::Trust(args)) => admin::trust(args, context).await,
        Some(NodeCommand::Remove(args)) => admin::remove(args, context).await,
        Some(NodeCommand::Replace(args)) => replace::run(args, context).await,
        Some(NodeCommand::SetData(args)) => admin::set_data(args, context).await,
        Some(NodeCommand::Backup(args)) => backup::run(args, context).await,
    }
}

pub(crate) fn run(args: &NodeArgs, context: &Context) -> Result {
    match &args.verb {
        Some(NodeCommand::Init(args)) => return init::run(args, context),
        Some(NodeCommand::Check(args)) => return check(args, context),
        _ => {}
    }
    if args.stop_with_parent {
        set_parent_process_death_signal(Some(Signal::TERM)).map_err(std::io::Error::from)?;
    }
    logging::detach();
    let file = args
        .config
        .as_deref()
        .ok_or_else(|| CliError::usage("no configuration file was given. Pass --config FILE"))?;
    let config = Config {
        new_service: args.new_service,
        ..load(file)?
    };
    logging::start(config.log_format, logging::from_environment());
    match node::run(config, THIS_PROGRAM.into()) {
        // Success, so that no service manager starts it again.
        Err(NodeError::Removed { why }) => {
            tracing::info!("{why}");
            Ok(())
        }
        ended => ended.map_err(|error| CliError::Node(error.to_string())),
    }
}

/// Reads a configuration.
fn load(file: &Path) -> Result<Config> {
    Config::load(file).map_err(|error| match error {
        ConfigError::Read { why, .. } if why.kind() == ErrorKind::NotFound => CliError::Node(format!(
            "{} does not exist. To create a configuration, run `cgs node init my-service`",
            file.display()
        )),
        ConfigError::Read { .. } => CliError::Node(error.to_string()),
        other => CliError::Node(format!("{}: {other}", file.display())),
    })
}

fn check(args: &CheckArgs, context: &Context) -> Result {
    let file = args.config.display();
    let config = node::config::Config {
        new_service: args.new_service,
        ..load(&args.config)?
    };
    let warnings: Vec<String> = config
        .warnings
        .iter()
        .cloned()
        .chain(config.unverifiable_addresses())
        .collect();
    let effect = node::check(config, THIS_PROGRAM.into())
        .map_err(|why| CliError::Node(format!("{file}: the node would refuse to start: {why}")))?;
    let (name, effect) = match effect {
        StartEffect::Create => ("create", "create a new service"),
        StartEffect::Resume => (
            "resume",
            "resume the service in these directories (their contents were not checked)",
        ),
        StartEffect::Recover => (
            "recover",
            "recover the service from its ledger (the ledger was not checked)",
        ),
        StartEffect::Join => ("join", "join the service (the service was not contacted)"),
        StartEffect::Return => (
            "return",
            "rejoin the other nodes of its service (they were not contacted)",
        ),
        _ => ("other", "start"),
    };
    let value = json!({ "config": args.config, "start": name, "warnings": warnings });
    context.show(&value, || format!("{file} is valid: the node would {effect}"))?;
    for warning in &warnings {
        context.note(format!("warning: {warning}"));
    }
    Ok(())
}
