//! `cgs service start` and `cgs service stop`, for the node that `cgs service create` has set up on this machine.

use std::path::{Path, PathBuf};

use crypto::shell_path;
use hosting::nodes::first_node;
use serde_json::json;
use tasks::error::Result;

use crate::context::Context;

/// The profile's file with the directory of the node that was created with it.
pub(super) const DIRECTORY_FILE: &str = "node-directory.json";

/// Selects a node on this machine.
#[derive(Debug, clap::Args)]
pub(crate) struct NodeDirectory {
    /// The node's directory, as given to `cgs service create` [default: service if it exists, or else the directory of
    /// the profile's service]
    dir: Option<PathBuf>,
}

impl NodeDirectory {
    fn path(&self, context: &Context) -> PathBuf {
        let default = PathBuf::from("service");
        self.dir.clone().or_else(|| own_directory(context).filter(|_| !default.exists())).unwrap_or(default)
    }
}

pub(super) async fn start(args: &NodeDirectory, context: &Context) -> Result {
    let directory = args.path(context);
    let (url, is_new) = first_node::start_again(&directory).await?;
    let node = format!("the node in {} at {url}", shell_path(&directory));
    context.show(&json!({ "directory": directory, "url": url, "started": is_new }), || match is_new {
        true => format!("started {node}\nnext: {}", context.command("status")),
        false => format!("{node} is already running"),
    })?;
    note_other_service("start", &directory, &url, context);
    Ok(())
}

pub(super) async fn stop(args: &NodeDirectory, context: &Context) -> Result {
    let directory = args.path(context);
    let (url, was_running) = first_node::stop(&directory).await?;
    let node = format!("the node in {} at {url}", shell_path(&directory));
    context.show(&json!({ "directory": directory, "stopped": was_running }), || match was_running {
        true => format!("stopped {node}"),
        false => format!("{node} is not running"),
    })?;
    note_other_service("stop", &directory, &url, context);
    Ok(())
}

fn own_directory(context: &Context) -> Option<PathBuf> {
    context.profiles().ok()?.recall(&context.profile().ok()?, DIRECTORY_FILE).ok()?
}

/// Says so if the selected profile belongs to another node. These commands also work without a profile.
fn note_other_service(verb: &str, directory: &Path, url: &str, context: &Context) {
    let own = own_directory(context);
    if let (Ok(profiles), Ok(name)) = (context.profiles(), context.profile())
        && let Ok(profile) = profiles.load(&name)
        && profile.url != url
        && own != directory.canonicalize().ok()
    {
        let hint = own.map(|own| format!(". To {verb} that one, run: cgs service {verb} {}", shell_path(&own)));
        let hint = hint.unwrap_or_default();
        context.note(format!("note: the selected profile, {name}, uses the service at {}{hint}", profile.url));
    }
}
