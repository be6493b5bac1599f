//! `cgs deployment layers`: measures a container image.

use std::path::PathBuf;

use measurement::images::Image;
use serde_json::json;
use tasks::error::{Result, usage};

use crate::{
    context::Context,
    output::{Table, one_line},
};

/// Compute the layer hashes of a container image
///
/// Azure container policies identify image layers by these hashes. They match the output of Microsoft's
/// `dmverity-vhd roothash`, and computing them does not require Docker, a registry or network access.
/// FILE can be an archive from `docker save`, or an OCI layout stored as an archive or a directory:
///
///   skopeo copy --preserve-digests docker://registry.example.com/hello:1 oci-archive:hello.tar
///   cgs deployment layers hello.tar
///   cgs deployment layers hello.tar --output json | jq .layers
///
/// The image is rejected if its content does not match its digests.
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct LayersArgs {
    /// Archive or directory that contains the image
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Name or digest of the image to use if the file contains several
    #[arg(long, value_name = "NAME")]
    image: Option<String>,
}

pub(super) fn run_layers(args: &LayersArgs, context: &Context) -> Result {
    let failed = |why: measurement::images::Error| usage!("{}: {why}", args.file.display());
    let image = Image::read(&args.file, args.image.as_deref()).map_err(failed)?;
    let config = &image.config;
    let value = json!({
        "layers": image.root_hashes(),
        "digests": image.digests,
        "names": image.names,
        "command": image.config.command(),
        "variables": config.env,
        "workingDir": config.working_dir,
        "user": config.user,
    });
    context.show(&value, || text(&image))
}

fn text(image: &Image) -> String {
    let mut table = Table::pairs();
    let or_none = |text: String| if text.is_empty() { "none".to_owned() } else { text };
    table.pair("names", or_none(image.names.join(", ")));
    table.pair("digests", or_none(image.digests.join("\n")));
    table.pair("command", or_none(one_line(&image.config.command().join(" ")).into_owned()));
    table.pair("layers", image.root_hashes().join("\n"));
    table.to_string()
}
