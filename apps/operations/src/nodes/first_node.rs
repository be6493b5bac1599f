//! Prepares and starts the first node of a strict service, in steps that can be repeated after an interruption.

use std::{
    io,
    net::{SocketAddr, TcpListener},
    path::Path,
};

use serde_json::Value;
use toolkit::{
    child_process::{NODE_ARGS, Process},
    error::{CliError, Result, argument, bail, usage},
    files,
};

use super::{
    init::{CONFIG_FILE, FounderName, NewNode, SERVICE_CERT_FILE},
    node_config::{admin_address, certificate_file},
};
use crate::local_service::{LocalNode, write};

/// The file in the node's directory that holds the ID of the background process.
pub const PID_FILE: &str = "node.pid";

/// Returns whether an earlier attempt has configured this node. Fails if the directory belongs to another node, or if
/// the node could not be started or reached.
pub fn is_configured(node: &NewNode<'_>, founder: &FounderName, own_certificate: &Path) -> Result<bool> {
    let published = node.published_address;
    if published.ends_with(":0")
        || published
            .parse()
            .is_ok_and(|address: SocketAddr| address.ip().is_unspecified())
    {
        return Err(argument!(
            "members cannot connect to {published}. Pass the address that they use as --published-address HOST:PORT"
        ));
    }
    let file = node.directory.join(CONFIG_FILE);
    if !file.exists() {
        for address in [node.address, &admin_address(node.address)] {
            if !node.require_tee && is_in_use(address)? {
                return Err(address_in_use(address));
            }
        }
        return Ok(false);
    }
    let founding = files::text(&node.directory.join(certificate_file(&founder.file_stem()))).ok();
    if founding.is_none() || founding != files::text(own_certificate).ok() {
        bail!(
            "{} belongs to a service that you did not create as {}. Choose another directory",
            file.display(),
            founder.as_str()
        );
    }
    let configuration = files::json(&file)?;
    let address = |name: &str| {
        let value = configuration.pointer(&format!("/network/rpc_interfaces/primary_rpc_interface/{name}"));
        value.and_then(Value::as_str).unwrap_or_default()
    };
    let [bound, known] = ["bind_address", "published_address"].map(address);
    let requires_tee = configuration.pointer("/attestation/require_tee") == Some(&Value::Bool(true));
    if bound != node.address || known != published || requires_tee != node.require_tee {
        bail!(
            "{} was created with --address {bound} --published-address {known}, for a node {} a TEE. Repeat the \
             original options, or choose another directory",
            file.display(),
            if requires_tee { "in" } else { "without" }
        );
    }
    Ok(true)
}

/// Starts the node in the background unless it is running, and waits until it responds.
pub async fn start(node: &NewNode<'_>) -> Result {
    if is_in_use(node.address)? {
        // The login that follows checks that the listener is this service.
        let has_started = node.directory.join(SERVICE_CERT_FILE).exists();
        return if has_started {
            Ok(())
        } else {
            Err(address_in_use(node.address))
        };
    }
    let process = Process::spawn(&NODE_ARGS, &node.directory.join("node.log"), None, true)?;
    if let Some(id) = process.id() {
        write(&node.directory.join(PID_FILE), format!("{id}\n"))?;
    }
    let mut running = LocalNode {
        directory: node.directory.to_owned(),
        address: node.published_address.to_owned(),
        process,
    };
    if running.wait_until_ready().await.is_err() {
        bail!(
            "the node did not respond at {}. Check that this machine can reach that address, and run the command \
             again. The node's log ends with:\n{}",
            running.url(),
            running.log_tail()
        );
    }
    running.process.detach();
    Ok(())
}

fn is_in_use(address: &str) -> Result<bool> {
    match TcpListener::bind(address) {
        Ok(_) => Ok(false),
        Err(why) if why.kind() == io::ErrorKind::AddrInUse => Ok(true),
        Err(why) => Err(usage!(
            "cannot listen on {address}: {why}. Pass an --address of this machine"
        )),
    }
}

fn address_in_use(address: &str) -> CliError {
    usage!("another program is listening on {address}, which the node needs. Stop it, or choose another --address")
}
