//! Runs a node of the demo that trusts its simulated machines, which `cgs node` has no option for.

use attestation::simulated;
use clap::Parser;
use tasks::error::{Result, TaskError, usage};

use crate::{
    commands::node,
    context::{Context, Global},
};

/// How the demonstration runs its nodes.
#[derive(Debug, clap::Args)]
pub(super) struct NodeArgs {
    /// Run a demo node with this configuration file
    #[arg(long, hide = true, value_name = "FILE")]
    pub(super) node: Option<String>,
    /// Root certificate to trust for simulated machines
    #[arg(long, hide = true, requires = "node", value_name = "SHA256")]
    accept_root: Vec<String>,
    /// Exit when the parent process exits
    #[arg(long, hide = true, requires = "node")]
    stop_with_parent: bool,
}

/// The arguments of `cgs node`, without the other commands.
#[derive(Debug, Parser)]
struct NodeCommandLine {
    #[command(flatten)]
    global: Global,
    #[command(flatten)]
    node: node::NodeArgs,
}

/// Runs a node that trusts the demo's simulated machines. The node starts its own async runtime, so it needs a separate
/// thread.
pub(super) fn run_node(file: &str, args: &NodeArgs) -> Result {
    args.accept_root.iter().for_each(|root| simulated::accept_root(root));
    let mut line = vec!["cgs", "--config", file];
    if args.stop_with_parent {
        line.push("--stop-with-parent");
    }
    let cli = NodeCommandLine::try_parse_from(line).map_err(|why| usage!("{why}"))?;
    let node = std::thread::spawn(move || node::run(&cli.node, &Context::new(cli.global, Vec::new)));
    node.join().map_err(|_| TaskError::Demo("the node panicked".into()))?
}
