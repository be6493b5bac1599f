//! `cgs service start` and `cgs service stop`, for the node that `cgs service create` has set up on this machine.

use std::path::PathBuf;

use operations::nodes::first_node;
use serde_json::json;
use toolkit::error::Result;

use crate::context::Context;

/// Selects a node on this machine.
#[derive(Debug, clap::Args)]
pub(crate) struct NodeDirectory {
    /// The node's directory, as given to `cgs service create`
    #[arg(default_value = "service")]
    dir: PathBuf,
}

pub(super) async fn start(args: &NodeDirectory, context: &Context) -> Result {
    let (url, is_new) = first_node::start_again(&args.dir).await?;
    context.show(&json!({ "directory": args.dir, "url": url, "started": is_new }), || match is_new {
        true => context.complete(&format!("started the node at {url}\nnext: cgs status")),
        false => format!("the node at {url} is already running"),
    })
}

pub(super) async fn stop(args: &NodeDirectory, context: &Context) -> Result {
    let was_running = first_node::stop(&args.dir).await?;
    context.show(&json!({ "directory": args.dir, "stopped": was_running }), || match was_running {
        true => "stopped the node".to_owned(),
        false => "the node is not running".to_owned(),
    })
}
