//! `cgs deployment node`: generates the Azure templates and the container policy for a node.

use std::path::{Path, PathBuf};

use deployment::node::{NodeDeployment, NodeImage};
use itertools::Itertools;
use serde_json::json;
use tasks::{
    error::{Result, usage},
    files,
};

use crate::{
    context::Context,
    output::{Table, one_line},
};

pub(super) const CONFIGURATION_NOTE: &str = "note: with a configuration from `cgs node init`, the service key will be \
     bound to the first node's program. All nodes must run that program, and an upgrade needs every voting member's \
     approval";

/// Compute the host data of nodes in Azure confidential containers, and generate their templates
///
/// The container policy allows only the cgs-node image of one cgs version. Its SHA-256 hash, the host
/// data, is the same for every node, registry and region. Members compute the host data themselves and
/// pass it to `cgs login --expect-host-data`. This command needs no profile or network access.
///
///   cgs deployment node
///   cgs deployment node --release-images cgs-0.4.0-amd64.images.json --to azure
///
/// With --to, the command writes these files:
///
///   storage-template.json   Creates the file share for a node's directory. Deploy this template first
///   node-template.json      Starts the node, after you have uploaded its directory
///   policy.rego             The container policy, which the node template also contains
///   proposal.json           Adds the host data to the join policy of an existing service
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct NodeDeploymentArgs {
    /// Read the node image's digests from this cgs-*.images.json file [default: the digests of the installed cgs
    /// version]
    #[arg(long, value_name = "FILE")]
    release_images: Option<PathBuf>,
    /// Write the templates, the container policy and the proposal to this directory
    #[arg(long, value_name = "DIR")]
    to: Option<PathBuf>,
}

pub(super) fn run(args: &NodeDeploymentArgs, context: &Context) -> Result {
    let image = match &args.release_images {
        Some(file) => NodeImage::read(&files::text(file)?).map_err(|why| usage!("{}: {why}", file.display()))?,
        None => NodeImage::installed().ok_or_else(|| {
            usage!(
                "this installation of cgs does not include the node image's digests. Install the Debian package, or \
                 use --release-images with the cgs-*.images.json file produced by `cargo xtask dist`"
            )
        })?,
    };
    let generated = image.generate().map_err(|why| usage!("{why}"))?;
    context.note(CONFIGURATION_NOTE);
    let written = match &args.to {
        Some(directory) => write(directory, &generated)?,
        None => Vec::new(),
    };
    let value = json!({
        "version": image.version,
        "image": generated.image,
        "hostData": generated.host_data,
        "files": written,
    });
    context.show(&value, || {
        let mut table = Table::pairs();
        table.pair("version", one_line(&image.version));
        table.pair("image", &generated.image);
        table.pair("host data", &generated.host_data);
        if !written.is_empty() {
            let names = written.iter().map(|file| file.display()).join("\n");
            table.pair("files", names);
        }
        format!(
            "{}\n\nMembers pass this option to `cgs login` or `cgs service verify`:\n  --expect-host-data {}",
            table.to_string().trim_end(),
            generated.host_data
        )
    })
}

fn write(directory: &Path, generated: &NodeDeployment) -> Result<Vec<PathBuf>> {
    let files = [
        ("storage-template.json", &generated.storage_template),
        ("node-template.json", &generated.node_template),
        ("policy.rego", &generated.container_policy),
        ("proposal.json", &generated.proposal),
    ];
    files::save_all(directory, files)
}
