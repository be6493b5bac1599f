//! `cgs node init`.

use std::{
    io::{self, BufRead, Read},
    path::{Path, PathBuf},
};

use crypto::shell_path;
use hosting::{
    address::parse_address,
    nodes::{
        init::{FounderName, NewNode, ServiceKind},
        node_config::{DEFAULT_FOUNDER, is_loopback},
        settings::NodeSettings,
    },
};
use serde_json::json;
use tasks::{
    error::{Result, TaskError, argument, usage},
    members::key_files,
};

use crate::context::Context;

/// Maximum length of a founding member's name read from the terminal, in bytes.
const MAX_NAME_BYTES: u64 = 256;

pub(crate) const BOUND_KEY_NOTE: &str = "note: on SEV-SNP, the service key will be bound to the first node's program. \
     All nodes must run that program, and an upgrade needs every voting member's approval";

const AZURE_CONTAINERS_WARNING: &str = "warning: anyone who can reach this service can read its contracts, its host \
     can undo a withdrawal by restoring a disk, and members cannot prove who has held its key";

const TEE_NOTE: &str = "note: this node will start only in an SEV-SNP guest. To run it without a TEE, delete node.json \
     and repeat this command with --accept virtual-platform";

/// Create a configuration for a new service, or for a node that joins an existing service
///
/// A new service binds its key to its program on SEV-SNP, hides its governance from unauthenticated
/// callers, replaces keys that too few members could read, and removes a member without its vote only
/// if the others can already decrypt the ledger. After a restart, it waits for the members to confirm.
///
/// The node starts only in an SEV-SNP guest, unless you pass --accept virtual-platform or it has only
/// loopback addresses and no --service-name.
///
/// In an interactive terminal, you are prompted for the founding member's name unless you pass
/// --founder.
///
///   cgs node init my-service --founder ada --address 10.0.0.5:8080
///   cgs node init my-service --address 0.0.0.0:8080 \
///       --published-address 10.0.0.5:8080 --service-name cgs.example
///   cgs node init second-node --address 10.0.0.6:8080 --join cgs.example:8080 \
///       --service-cert service_cert.pem --accept virtual-platform
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct NodeInitArgs {
    /// The directory to write the configuration to
    #[arg(default_value = ".")]
    dir: PathBuf,
    /// The address for the node to listen on, as HOST:PORT
    #[arg(long, default_value = "127.0.0.1:8080", value_parser = parse_address)]
    address: String,
    /// The address that clients use to reach this particular node, as HOST:PORT [default: --address]
    #[arg(long, value_name = "ADDRESS", value_parser = parse_address)]
    published_address: Option<String>,
    #[command(flatten)]
    settings: NodeSettings,
    /// The founding member's name [default: member0]
    #[arg(long, value_name = "NAME", value_parser = FounderName::parse)]
    founder: Option<FounderName>,
    /// Allow anonymous reads and unconfirmed restarts, as Microsoft's own containers require. The service then has none
    /// of the protections of a new service
    #[arg(long, conflicts_with = "join")]
    azure_containers: bool,
    /// Configure the node to join the service at this address (HOST:PORT or a URL). A node without a DNS name of its
    /// own inherits the name in this address
    #[arg(long, value_name = "ADDRESS", conflicts_with = "founder")]
    join: Option<String>,
    /// The certificate of the service to join [default: the certificate in your profile]
    #[arg(long, value_name = "FILE", requires = "join")]
    service_cert: Option<PathBuf>,
    /// Wait to take over the service with a new key, in an upgrade or to add the protections that it lacks
    #[arg(long, requires = "join")]
    successor: bool,
    /// Let the node run without a TEE, so that its host can read all secrets
    #[arg(long, value_name = "RISK", value_parser = ["virtual-platform"])]
    accept: Option<String>,
    /// Keep the service's file store on this node, which must run without a TEE
    #[arg(long)]
    file_store: bool,
}

pub(super) fn run(args: &NodeInitArgs, context: &Context) -> Result {
    let published_address = args.published_address.as_ref().unwrap_or(&args.address);
    // A node that no other machine can reach is a trial on the user's own machine (D230).
    let is_local = is_loopback(&args.address) && is_loopback(published_address) && !args.settings.has_name();
    let require_tee = args.accept.is_none() && !is_local;
    if require_tee && args.file_store {
        return Err(argument!("only a node without a TEE can keep the file store. Add --accept virtual-platform"));
    }
    let node = NewNode { directory: &args.dir, address: &args.address, published_address, require_tee };
    node.check_unconfigured()?;
    match &args.join {
        Some(target) => join(&node, target, args, context)?,
        None => found(&node, args, context)?,
    }
    if require_tee {
        context.note(TEE_NOTE);
    }
    Ok(())
}

/// Applies the options that both kinds of node share to the configuration that has just been written.
fn apply_options(args: &NodeInitArgs) -> Result {
    args.settings.apply(&args.dir, None)?;
    if args.file_store {
        hosting::file_store::enable(&args.dir)?;
    }
    Ok(())
}

fn found(node: &NewNode<'_>, args: &NodeInitArgs, context: &Context) -> Result {
    let founder = match &args.founder {
        Some(founder) => founder.clone(),
        None => prompt_for_founder(context)?,
    };
    let (kind, note) = match args.azure_containers {
        true => (ServiceKind::AzureContainers, AZURE_CONTAINERS_WARNING),
        false => (ServiceKind::Standard, BOUND_KEY_NOTE),
    };
    let written = node.write_founding(&founder, kind, None)?;
    apply_options(args)?;
    let directory = node.directory;
    let value = json!({ "directory": directory, "files": written.names, "founder": founder.as_str() });
    context.show(&value, || {
        format!(
            "created {0}/node.json (see {0}/README.md for details)\nnext: cd {1} && cgs member keygen {2} && cgs \
             node --config node.json\nif somebody else will host the node, generate the keys on the founder's own \
             machine instead, and copy only {2}_cert.pem and {2}_enc_pubk.pem into {0}",
            directory.display(),
            shell_path(directory),
            founder.file_stem(),
        )
    })?;
    context.note(note);
    for warning in written.unverifiable_addresses {
        context.note(format!("warning: {warning}. Use --published-address to set the address that clients connect to"));
    }
    Ok(())
}

/// Prompts for the founder's name if there is a terminal, and otherwise returns the default founder.
fn prompt_for_founder(context: &Context) -> Result<FounderName> {
    let mut name = String::new();
    if context.is_interactive() {
        eprint!("founding member's name, for example ada [{DEFAULT_FOUNDER}]: ");
        if io::stdin().lock().take(MAX_NAME_BYTES).read_line(&mut name)? == 0 {
            eprintln!();
        }
    }
    let name = if name.trim().is_empty() { DEFAULT_FOUNDER } else { &name };
    FounderName::parse(name).map_err(TaskError::usage)
}

fn join(node: &NewNode<'_>, target: &str, args: &NodeInitArgs, context: &Context) -> Result {
    let target = target_address(target)?;
    let files = node.write_joining(&target, &certificate(args.service_cert.as_deref(), context)?, args.successor)?;
    apply_options(args)?;
    let directory = node.directory;
    let value = json!({ "directory": directory, "files": files, "joins": target });
    context.show(&value, || {
        format!(
            "created {0}/node.json (see {0}/README.md for details)\nnext: cd {1} && cgs node --config node.json",
            directory.display(),
            shell_path(directory),
        )
    })
}

/// Parses the `--join` target, which is either `HOST:PORT` or a service URL as stored in a profile.
fn target_address(target: &str) -> Result<String> {
    let target = target.strip_prefix("https://").unwrap_or(target).trim_end_matches('/');
    let with_port = if target.rsplit_once(':').is_some() { target.to_owned() } else { format!("{target}:443") };
    parse_address(&with_port).map_err(|why| usage!("--join: {why}"))
}

/// Returns the service certificate as PEM, read from `file` or, by default, from the profile.
fn certificate(file: Option<&Path>, context: &Context) -> Result<String> {
    let Some(file) = file else {
        let missing = |why: &TaskError| usage!("pass the service certificate with --service-cert FILE ({why})");
        let name = context.profile().map_err(|why| missing(&why))?;
        return Ok(context.profiles()?.load(&name)?.service_certificate);
    };
    key_files::read_service_certificate(file).map(|certificate| certificate.to_pem())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn join_target_accepts_address_or_url() {
        for (target, expected) in
            [("h:1", "h:1"), ("https://h:1/", "h:1"), ("https://h", "h:443"), ("[::1]:8080", "[::1]:8080")]
        {
            assert_eq!(target_address(target).unwrap(), expected);
        }
        assert!(target_address("h:x").is_err());
    }
}
