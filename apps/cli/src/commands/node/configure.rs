//! `cgs node configure`.

use std::path::PathBuf;

use hosting::{address::parse_address, nodes::settings::NodeSettings};
use serde_json::json;
use tasks::error::Result;

use crate::context::Context;

/// Change the names, addresses or file store of a node on this machine
///
/// The changes apply when the node next starts. Its certificate stays valid for its previous names.
///
///   cgs node configure service --service-name cgs.example --metrics-address 10.0.0.5:8081
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct NodeConfigureArgs {
    /// The node's directory
    #[arg(default_value = "service")]
    dir: PathBuf,
    /// The node's own address, as HOST:PORT. The other nodes also connect to this host
    #[arg(long, value_name = "ADDRESS", value_parser = parse_address)]
    published_address: Option<String>,
    #[command(flatten)]
    settings: NodeSettings,
    /// Keep the service's file store on this node
    #[arg(long)]
    file_store: bool,
}

pub(super) fn run(args: &NodeConfigureArgs, context: &Context) -> Result {
    let mut is_changed = args.settings.apply(&args.dir, args.published_address.as_deref())?;
    is_changed |= args.file_store && hosting::file_store::enable(&args.dir)?;
    context.show(&json!({ "directory": args.dir, "changed": is_changed }), || match is_changed {
        true => "changed the configuration, which applies when the node next starts".to_owned(),
        false => "the configuration is unchanged".to_owned(),
    })
}
