//! `cgs service recover`: guides an operator through recovering a service from a copy of its ledger.

pub(super) mod host_names;
pub(super) mod remains;
pub(super) mod source;

use std::{
    net::{TcpStream, ToSocketAddrs},
    path::{Path, PathBuf},
    time::Duration,
};

use crypto::shell_path;
use ledger::files;
use node::config::{Config, Ledger};
use serde_json::{Value, json};

use crate::{
    commands::node::init,
    context::Context,
    error::{CliError, Exit, Result, bail, usage},
    output::Table,
    support::{
        self, key_files,
        ledger_copy::{CONFIG_FILE, ExternalPaths, read_node_config},
        recovery::Recovery,
    },
};
use host_names::HostNames;
use remains::RecoverableState;
use source::{LedgerSource, NodeDirectories};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// File, next to the node configuration, that holds the service certificate from before the recovery.
const PREVIOUS_CERT_FILE: &str = "previous_service_cert.pem";

/// Validity of the recovered service's certificate in days, the same as for a new service.
const CERTIFICATE_DAYS: u32 = 365;

/// Recover a service after its machines are lost or a node in a TEE reboots
///
/// You can run this command again at any point. It detects how far the recovery has progressed and
/// tells you the next step.
///
/// First, run it on the new node's machine. Pass a ledger backup, or a copy of the old disk's ledger,
/// with --from. The command verifies the ledger, shows the last recoverable transaction, and writes the
/// node configuration. If a node in a TEE has rebooted, its ledger is already in DIR. If most nodes are
/// lost, stop a surviving node and pass its directory with --from, so that the recovery includes
/// everything in that node's log. A new configuration keeps the DNS names and IP addresses from the
/// previous nodes' certificates, so clients can continue to use the same URL.
///
/// Before it writes anything, the command runs the checks that the node runs at startup. It exits with
/// code 14 if the copy is damaged or incomplete, and with code 13 if the ledger is valid but cannot be
/// recovered, for example because CCF wrote it.
///
/// The generated configuration is valid for one recovery only, so rebooting the node does not trigger a
/// second recovery. The recovery cannot start while any other node of the service still responds.
///
/// Once the node is running, run the command again with the profile of an operator or another member.
/// It proposes opening the service under its new identity, and shows which members still need to run
/// `cgs member recover`.
///
///   cgs service recover my-service --from /backups/cgs --address 10.0.0.6:8080
///   cgs service recover --url https://10.0.0.6:8080
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ServiceRecoverArgs {
    /// The service directory on this machine
    #[arg(value_name = "DIR")]
    dir: Option<PathBuf>,
    /// A ledger backup, or the directory of a stopped node
    #[arg(long, value_name = "DIR", requires = "dir")]
    from: Option<PathBuf>,
    /// The address for the new node to listen on, as HOST:PORT [default: 127.0.0.1:8080]
    #[arg(long, requires = "dir", value_parser = crate::commands::node::init::parse_address)]
    address: Option<String>,
    /// Fail unless the latest service certificate in the ledger matches this PEM file
    #[arg(long, value_name = "PEM", requires = "dir")]
    service_cert: Option<PathBuf>,
    /// The service's new URL, which is saved to your profile
    #[arg(long, conflicts_with = "dir")]
    url: Option<String>,
    /// Exit with code 6 instead of waiting for the service to open
    #[arg(long)]
    no_wait: bool,
}

pub(super) async fn run(args: &ServiceRecoverArgs, context: &Context) -> Result {
    let Some(directory) = &args.dir else {
        return open(args, args.url.as_deref(), context).await;
    };
    let prepared = match NodeSetup::find(directory)? {
        Some(found) if found.is_running() => return with_node(args, &found, context).await,
        found => found,
    };
    prepare(args, directory, prepared, context)
}

/// Continues the recovery once the local node is running. If this machine has no profile, prints the next steps
/// instead.
async fn with_node(args: &ServiceRecoverArgs, found: &NodeSetup, context: &Context) -> Result {
    let url = format!("https://{}", found.published);
    if context.profile().is_ok() {
        return open(args, Some(&url), context).await;
    }
    let value = json!({ "url": url, "next": "open" });
    context.show(&value, || {
        format!(
            "the node is running\nnext, on the machine with your profile: cgs service recover --url {url}\nthen each \
             member runs: cgs member recover --url {url}"
        )
    })
}

/// Proposes opening the recovered service, and waits until it is open.
async fn open(args: &ServiceRecoverArgs, url: Option<&str>, context: &Context) -> Result {
    let recovery = Recovery::connect(context, url).await?;
    let mut state = recovery.state().await?;
    if !state.is_open() {
        recovery.check_pin().await?;
        if state.status == "Recovering" {
            recovery.vote_to_open(&state).await?;
            state = recovery.state().await?;
        }
    }
    recovery.accept_loss(&state).await?;
    if !state.is_open() && !args.no_wait {
        state = recovery
            .follow(crate::support::recovery::RecoveryState::is_open)
            .await?;
    }
    context.show(&state.value(), || {
        let next = if state.is_open() {
            format!("\nnext: {}", context.command("service info"))
        } else {
            String::new()
        };
        state.text(context) + &next
    })?;
    if state.is_open() {
        Ok(())
    } else {
        Err(CliError::Verdict(Exit::NotYet))
    }
}

impl NodeSetup {
    /// Whether anything is listening on the node's bind address.
    fn is_running(&self) -> bool {
        let connects = |address: &str| {
            let mut resolved = address.to_socket_addrs().into_iter().flatten();
            resolved.any(|address| TcpStream::connect_timeout(&address, CONNECT_TIMEOUT).is_ok())
        };
        connects(&self.bind)
    }
}

// The recovery node's ledger and configuration.

/// A node directory's configuration and the paths that it specifies.
struct NodeSetup {
    /// The configuration as raw JSON.
    text: Value,
    directories: NodeDirectories,
    /// Whether the node still has its keys and would rejoin other nodes, in which case starting it does not perform a
    /// recovery.
    returns: bool,
    bind: String,
    published: String,
}

impl NodeSetup {
    /// Reads the node configuration in `directory`, or returns `None` if there is none.
    fn find(directory: &Path) -> Result<Option<Self>> {
        let Some((text, config)) = read_node_config(directory)? else {
            return Ok(None);
        };
        let interface = config.network.rpc_interfaces.first();
        let address = interface.map(|interface| interface.address.clone());
        let (bind, published) = address
            .map(|address| (address.bind, address.published))
            .unwrap_or_default();
        let directories = NodeDirectories {
            ledger: directory.join(&config.ledger.directory),
            snapshots: directory.join(&config.snapshots.directory),
            read_only_snapshots: config
                .snapshots
                .read_only_directory
                .as_ref()
                .map(|path| directory.join(path)),
            state: directory.join(&config.state_directory),
        };
        let in_place = Config {
            ledger: Ledger {
                directory: directories.ledger.clone(),
                ..config.ledger.clone()
            },
            state_directory: directories.state.clone(),
            ..config
        };
        let returns = node::returns_to_others(&in_place);
        Ok(Some(Self {
            text,
            directories,
            returns,
            bind,
            published,
        }))
    }

    fn new(directory: &Path, address: &str) -> Self {
        let mut text = init::configuration(address);
        if let Some(command) = text.get_mut("command").and_then(Value::as_object_mut) {
            command.remove("start");
        }
        Self {
            text,
            directories: NodeDirectories {
                ledger: directory.join("ledger"),
                snapshots: directory.join("snapshots"),
                read_only_snapshots: None,
                state: directory.join("ledger.state"),
            },
            returns: false,
            bind: address.to_owned(),
            published: address.to_owned(),
        }
    }

    /// Switches the configuration's command to `Recover`.
    fn set_recover_command(&mut self) {
        let section = json!({
            "previous_service_identity_file": PREVIOUS_CERT_FILE,
            "initial_service_certificate_validity_days": CERTIFICATE_DAYS,
        });
        if let Some(command) = self.text.get_mut("command").and_then(Value::as_object_mut) {
            command.insert("type".into(), "Recover".into());
            command.insert("recover".into(), section);
        }
    }
}

fn prepare(args: &ServiceRecoverArgs, directory: &Path, found: Option<NodeSetup>, context: &Context) -> Result {
    let is_new = found.is_none();
    let mut prepared = match (found, &args.address) {
        (Some(found), Some(address)) if ![&found.bind, &found.published].contains(&address) => {
            let file = directory.join(CONFIG_FILE);
            bail!(
                "{} already sets the address to {}. Edit that file instead of passing --address",
                file.display(),
                found.published
            );
        }
        (Some(found), _) => found,
        (None, address) => NodeSetup::new(directory, address.as_deref().unwrap_or("127.0.0.1:8080")),
    };
    if prepared.returns {
        let word = shell_path(directory);
        bail!(
            "nothing was changed, because this node still has its keys and will rejoin its service once a majority \
             of the nodes are running. Start it with `cd {word} && cgs node --config {CONFIG_FILE}`. If most of \
             the nodes have lost their disks, recover the service in a new directory with `cgs service recover \
             NEW_DIRECTORY --from {word}`"
        );
    }
    // This is not an error, because operators also prepare the directory of a guest from outside that guest.
    if node::lacks_sealing_device(&prepared.directories.state) {
        context.note(format!(
            "{}. The node in this directory starts only where it can use the device. To recover without the device, \
             run `cgs service recover NEW_DIRECTORY --from {}`",
            source::missing_device_warning(&prepared.directories.state),
            shell_path(directory)
        ));
    }
    let remains = check_and_copy(args, &prepared.directories, context)?;
    prepared.set_recover_command();
    let host_names = HostNames::from_state(&remains.state);
    if is_new {
        host_names.add_to(&mut prepared.text);
    }
    support::files::save(&directory.join(PREVIOUS_CERT_FILE), &remains.service.to_pem())?;
    let file = directory.join(CONFIG_FILE);
    support::files::write(&file, &prepared.text)?;
    let url = format!("https://{}", prepared.published);
    let value = json!({ "directory": directory, "remains": remains.value(), "url": url, "next": "start" });
    context.show(&value, || {
        let mut table = Table::pairs();
        remains.describe(&mut table);
        let what = if is_new {
            "(created)"
        } else {
            "(configured for recovery)"
        };
        table.pair("node", format!("{} {what}", file.display()));
        format!(
            "{table}\nnext, on this machine: cd {} && cgs node --config {CONFIG_FILE}\nthen, on the machine with \
             your profile: cgs service recover --url {url}\n",
            shell_path(directory)
        )
    })?;
    if let Some(warning) = host_names.warning(&prepared.text, &prepared.published) {
        context.note(warning);
    }
    if args.service_cert.is_none() {
        context.note(
            "warning: the service identity was not checked. Compare the ID above with a certificate that you trust, \
             or pass --service-cert. Each member's client will check that no transactions it has seen are missing",
        );
    }
    Ok(())
}

/// Checks the ledger that the node would recover, and copies it to the node's directories if it comes from `--from`.
/// The check comes first, so that a ledger that the node would refuse never reaches those directories.
fn check_and_copy(args: &ServiceRecoverArgs, node: &NodeDirectories, context: &Context) -> Result<RecoverableState> {
    let expected = args
        .service_cert
        .as_deref()
        .map(key_files::read_service_certificate)
        .transpose()?;
    let expected = args.service_cert.as_deref().zip(expected.as_ref());
    let source = find_source(args, &node.ledger, context)?;
    let remains = match &source {
        Some(source) => source.check(Some(node), expected)?,
        None => RecoverableState::read(node.files(), &node.snapshots, expected)?,
    };
    if let Some(why) = &remains.refusal {
        return Err(CliError::NotAsExpected(why.clone()));
    }
    if let Some(source) = source {
        source.copy_to(node)?;
    }
    Ok(remains)
}

/// Locates the files specified by `--from`. Returns `None` if the node already has a ledger in `ledger`.
fn find_source(args: &ServiceRecoverArgs, ledger: &Path, context: &Context) -> Result<Option<LedgerSource>> {
    match (&args.from, files::check_ledger(ledger).is_ok()) {
        (None, true) => Ok(None),
        (None, false) => Err(usage!(
            "no ledger found in {}. Use --from to pass a copy, such as one created by `cgs ledger backup`. Any \
             member may have a backup",
            ledger.display()
        )),
        (Some(from), true) => {
            context.note(format!(
                "note: using the existing ledger in {} instead of {}. To recover from --from, move the existing \
                 ledger elsewhere",
                ledger.display(),
                from.display()
            ));
            Ok(None)
        }
        (Some(from), false) => LedgerSource::open(from, ExternalPaths::Follow, context).map(Some),
    }
}
