//! The `--strict` option of the commands that deploy a node.

use std::path::PathBuf;

use operations::nodes::node_config::make_strict;
use serde_json::Value;
use toolkit::{
    error::{Result, argument},
    files,
};

use crate::{commands::node::init::BOUND_KEY_NOTE, context::Context};

#[derive(Debug, clap::Args)]
pub(super) struct StrictArgs {
    /// Deploy a strict service (see `cgs node init --help`)
    #[arg(long)]
    pub(super) strict: bool,
    /// The first node's node.json, in which --strict sets `command.start.strict`
    #[arg(long, value_name = "FILE", requires = "strict")]
    pub(super) node_config: Option<PathBuf>,
}

impl StrictArgs {
    /// Makes the node's configuration strict. `delivery` says how a changed file reaches the node.
    pub(super) fn configure_node(&self, delivery: &str, context: &Context) -> Result {
        if !self.strict {
            return Ok(());
        }
        if let Some(file) = &self.node_config {
            let before = files::json(file)?;
            let mut configuration = before.clone();
            let kind = configuration.pointer("/command/type").and_then(Value::as_str);
            if kind.is_some_and(|kind| kind != "Start") || !make_strict(&mut configuration) {
                return Err(argument!(
                    "--node-config: {} does not create a service. A service is strict only if its first node was, and \
                     other nodes need no setting",
                    file.display()
                ));
            }
            if configuration != before {
                files::write(file, &configuration)?;
                context.note(format!(
                    "set command.start.strict in {}. Before the node first starts, {delivery}",
                    file.display()
                ));
            }
        } else {
            context.note(
                "warning: the service will be strict only if its first node's node.json says so. Create that file \
                 with `cgs node init --strict`, or pass it with --node-config",
            );
        }
        context.note(BOUND_KEY_NOTE);
        Ok(())
    }
}
