//! Prepares, starts and stops the first node of a new service, in steps that can be repeated after an interruption.

use std::{
    fs, io,
    net::{SocketAddr, TcpListener},
    path::{Path, PathBuf},
    time::Duration,
};

use rustix::process::Pid;
use serde_json::Value;
use tasks::{
    error::{Result, TaskError, argument, bail, usage},
    files,
    hint::Hint,
    program::this_program,
};

use super::{
    init::{CONFIG_FILE, FounderName, NewNode, SERVICE_CERT_FILE},
    node_config::{admin_address, certificate_file},
};
use crate::{
    background::Background,
    child_process::NODE_ARGS,
    local_service::{LocalNode, write},
};

const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns whether an earlier attempt has configured this node. Fails if the directory belongs to another node, or if
/// the node could not be started or reached.
pub fn is_configured(node: &NewNode<'_>, founder: &FounderName, own_certificate: &Path) -> Result<bool> {
    let published = node.published_address;
    check_reachable(published)?;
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
        bail!("{} belongs to another service. Choose another directory", file.display());
    }
    let configuration = files::json(&file)?;
    let [bound, known] = addresses(&configuration);
    let requires_tee = requires_tee(&configuration);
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

/// Fails if `published` is a wildcard address or has no fixed port.
pub(super) fn check_reachable(published: &str) -> Result {
    if published.ends_with(":0") || published.parse().is_ok_and(|address: SocketAddr| address.ip().is_unspecified()) {
        return Err(argument!(
            "members cannot connect to {published}. Pass the address that they use as --published-address HOST:PORT"
        ));
    }
    Ok(())
}

/// Sets whether the node in `directory` refuses to create its key below the firmware baseline. Returns whether this has
/// changed the configuration.
pub fn require_baseline(directory: &Path, is_required: bool) -> Result<bool> {
    const SETTING: &str = "require_baseline";
    let mut configuration = read_configuration(directory)?;
    let Some(Value::Object(settings)) = configuration.get_mut("attestation") else {
        return Ok(false);
    };
    // Nodes of 0.2 do not know the setting, so it is removed instead of being set to false.
    let is_changed = match is_required {
        true => settings.insert(SETTING.into(), true.into()).is_none(),
        false => settings.shift_remove(SETTING).is_some(),
    };
    if is_changed {
        write(&directory.join(CONFIG_FILE), format!("{configuration:#}\n"))?;
    }
    Ok(is_changed)
}

/// Returns the address that the node listens on, and the one that it publishes.
fn addresses(configuration: &Value) -> [&str; 2] {
    ["bind_address", "published_address"].map(|name| {
        let value = configuration.pointer(&format!("/network/rpc_interfaces/primary_rpc_interface/{name}"));
        value.and_then(Value::as_str).unwrap_or_default()
    })
}

fn requires_tee(configuration: &Value) -> bool {
    configuration.pointer("/attestation/require_tee") == Some(&Value::Bool(true))
}

pub(super) fn read_configuration(directory: &Path) -> Result<Value> {
    let file = directory.join(CONFIG_FILE);
    if !file.exists() {
        return Err(argument!("{} is not a node's directory", directory.display()).then(Hint::NameNodeDirectory));
    }
    files::json(&file)
}

/// Starts the node in `directory` unless it is running. Returns its URL, and whether it had to be started.
pub async fn start_again(directory: &Path) -> Result<(String, bool)> {
    let configuration = read_configuration(directory)?;
    if requires_tee(&configuration) {
        bail!("this node must run in a TEE. Start it there, as you did the first time");
    }
    let [address, published_address] = addresses(&configuration);
    let is_stopped = background(directory).running().is_none();
    if is_stopped {
        if is_in_use(address)? {
            bail!(
                "another program is listening on {address}, which the node needs. If that is this node, something else has started it"
            );
        }
        start(&NewNode { directory, address, published_address, require_tee: false }).await?;
    }
    Ok((format!("https://{published_address}"), is_stopped))
}

/// Stops the node in `directory`, and waits until it has exited. Returns its URL, and whether it was running.
pub async fn stop(directory: &Path) -> Result<(String, bool)> {
    let configuration = read_configuration(directory)?;
    let was_running = background(directory).stop(STOP_TIMEOUT).await?;
    let [address, published_address] = addresses(&configuration);
    if !was_running && (requires_tee(&configuration) || is_in_use(address)?) {
        bail!(
            "no node that cgs has started is running. If something else has started the node at {address}, stop it there"
        );
    }
    Ok((format!("https://{published_address}"), was_running))
}

/// Returns the node in `directory` as a process that [`stop`] and [`start_again`] can find.
pub fn background(directory: &Path) -> Background {
    Background {
        directory: directory.to_owned(),
        name: "node",
        is_own: |node, id| node_directory(id).is_some_and(|home| node.directory.canonicalize().ok() == Some(home)),
    }
}

/// Returns the directory of the process, if it is a node.
fn node_directory(id: Pid) -> Option<PathBuf> {
    let process = Path::new("/proc").join(id.as_raw_nonzero().to_string());
    let command = fs::read_to_string(process.join("cmdline")).ok()?;
    let arguments: Vec<&str> = command.split_terminator('\0').skip(1).collect();
    let file = *arguments.last()?;
    // The working directory still identifies a node after a move, but only root can read it.
    let home = fs::read_link(process.join("cwd")).ok().or_else(|| Path::new(file).parent().map(Path::to_owned));
    home.filter(|_| arguments == node_arguments(file))
}

fn node_arguments(configuration: &str) -> [&str; 3] {
    let [command, option, _] = NODE_ARGS;
    [command, option, configuration]
}

/// Starts the node in the background unless it is running, and waits until it responds.
pub async fn start(node: &NewNode<'_>) -> Result {
    if is_in_use(node.address)? {
        // The login that follows checks that the listener is this service.
        let has_started = node.directory.join(SERVICE_CERT_FILE).exists();
        return if has_started { Ok(()) } else { Err(address_in_use(node.address)) };
    }
    // A node forbids core dumps, so only root can read its working directory. The absolute path identifies it instead.
    let file = node.directory.canonicalize()?.join(CONFIG_FILE);
    let mut command = this_program();
    command.args(node_arguments(file.to_str().unwrap_or(CONFIG_FILE)));
    let background = background(node.directory);
    let process = background.spawn(command)?;
    if let Some(id) = process.id() {
        background.record(id)?;
    }
    let mut running =
        LocalNode { directory: node.directory.to_owned(), address: node.published_address.to_owned(), process };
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
        Err(why) => Err(usage!("cannot listen on {address}: {why}. Pass an --address of this machine")),
    }
}

fn address_in_use(address: &str) -> TaskError {
    usage!("another program is listening on {address}, which the node needs. Stop it, or choose another --address")
}
