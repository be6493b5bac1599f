//! `cgs node`: runs a node and administers a service's nodes.

mod admin;
mod configure;
mod hints;
pub(crate) mod init;
pub(crate) mod list;
mod replace;

use std::path::Path;

use tasks::error::{Result, TaskError};

use crate::context::Context;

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
#[command(verbatim_doc_comment, args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct NodeArgs {
    #[command(flatten)]
    run: cgs_node::RunArgs,
    #[command(subcommand)]
    verb: Option<NodeCommand>,
}

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
enum NodeCommand {
    Init(init::NodeInitArgs),
    Configure(configure::NodeConfigureArgs),
    Check(cgs_node::CheckArgs),
    /// List the service's nodes with their roles and replication status
    ///
    ///   cgs node list
    #[command(verbatim_doc_comment)]
    List,
    Trust(admin::TrustArgs),
    Remove(admin::RemoveArgs),
    Replace(replace::NodeReplaceArgs),
    SetData(admin::SetDataArgs),
}

pub(crate) fn run(args: &NodeArgs, context: &Context) -> Result {
    let Some(verb) = &args.verb else {
        let file = args.run.config.clone().unwrap_or_default();
        return cgs_node::run(&args.run, Some(hosting::file_store::open)).map_err(|why| node_error(why, &file));
    };
    match verb {
        NodeCommand::Init(args) => init::run(args, context),
        NodeCommand::Configure(args) => configure::run(args, context),
        NodeCommand::Check(args) => cgs_node::check(args, context.output).map_err(|why| node_error(why, &args.config)),
        NodeCommand::List => block_on(list::run(context)),
        NodeCommand::Trust(args) => block_on(admin::trust(args, context)),
        NodeCommand::Remove(args) => block_on(admin::remove(args, context)),
        NodeCommand::Replace(args) => block_on(replace::run(args, context)),
        NodeCommand::SetData(args) => block_on(admin::set_data(args, context)),
    }
}

/// Runs a subcommand that connects to a service. A node cannot run in this runtime, because it has its own.
fn block_on(work: impl Future<Output = Result>) -> Result {
    crate::runtime::async_runtime()?.block_on(work)
}

fn node_error(error: cgs_node::CommandError, file: &Path) -> TaskError {
    let advice = match error {
        cgs_node::CommandError::Io(source) => return TaskError::Io(source),
        cgs_node::CommandError::Config(_) => None,
        cgs_node::CommandError::NoConfig(_) => Some("To create a configuration, run `cgs node init my-service`".into()),
        cgs_node::CommandError::Node(ref why) | cgs_node::CommandError::Check { ref why, .. } => {
            hints::advice(why, file)
        }
    };
    TaskError::Node(advice.map_or_else(|| error.to_string(), |advice| format!("{error}. {advice}")))
}
