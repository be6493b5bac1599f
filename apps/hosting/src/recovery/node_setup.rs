//! Prepares the ledger and configuration of the node that performs a recovery.

use std::{
    net::{TcpStream, ToSocketAddrs},
    path::Path,
    time::Duration,
};

use crypto::Certificate;
use ledger::files;
use node::config::{Config, Ledger};
use serde_json::{Value, json};
use tasks::{
    error::{Result, TaskError, bail},
    hint::Hint,
    note,
    reporter::Reporter,
};

use super::{
    host_names::HostNames,
    ledger_copy::{CONFIG_FILE, ExternalPaths, read_node_config},
    remains::RecoverableState,
    service_identity::missing_certificate,
    source::{self, LedgerSource, NodeDirectories},
};
use crate::nodes::node_config;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// File, next to the node configuration, that holds the service certificate from before the recovery.
const PREVIOUS_CERT_FILE: &str = "previous_service_cert.pem";

/// Validity of the recovered service's certificate in days, the same as for a new service.
const CERTIFICATE_DAYS: u32 = 365;

/// The operator's choices for a recovery node.
#[derive(Debug, Clone, Copy)]
pub struct SetupRequest<'a> {
    /// A ledger backup, or the directory of a stopped node.
    pub from: Option<&'a Path>,
    /// The address for a new node to listen on, as `HOST:PORT`.
    pub address: Option<&'a str>,
    /// The origin of a trusted certificate, and the certificate, which must be the ledger's latest service certificate.
    /// Without it, the ledger is only checked for damage, and the preparation then fails.
    pub expected: Option<(&'a Path, &'a Certificate)>,
}

/// A node directory that is ready to perform a recovery.
pub struct PreparedNode {
    pub remains: RecoverableState,
    /// The URL at which the node will serve clients.
    pub url: String,
    /// Whether the configuration was created, rather than changed.
    pub is_new: bool,
    /// A warning if the node's certificate would lack a DNS name that the previous nodes had.
    pub host_name_warning: Option<String>,
}

/// A node directory's configuration and the paths that it specifies.
pub struct NodeSetup {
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
    pub fn find(directory: &Path) -> Result<Option<Self>> {
        let Some((text, config)) = read_node_config(directory)? else {
            return Ok(None);
        };
        let interface = config.network.rpc_interfaces.first();
        let address = interface.map(|interface| interface.address.clone());
        let (bind, published) = address.map(|address| (address.bind, address.published)).unwrap_or_default();
        let directories = NodeDirectories {
            ledger: directory.join(&config.ledger.directory),
            snapshots: directory.join(&config.snapshots.directory),
            read_only_snapshots: config.snapshots.read_only_directory.as_ref().map(|path| directory.join(path)),
            state: directory.join(&config.state_directory),
        };
        let in_place = Config {
            ledger: Ledger { directory: directories.ledger.clone(), ..config.ledger.clone() },
            state_directory: directories.state.clone(),
            ..config
        };
        let returns = node::returns_to_others(&in_place);
        Ok(Some(Self { text, directories, returns, bind, published }))
    }

    /// Returns whether anything is listening on the node's bind address.
    pub fn is_running(&self) -> bool {
        let mut resolved = self.bind.to_socket_addrs().into_iter().flatten();
        resolved.any(|address| TcpStream::connect_timeout(&address, CONNECT_TIMEOUT).is_ok())
    }

    /// Returns the URL of the node's published address.
    pub fn url(&self) -> String {
        format!("https://{}", self.published)
    }

    fn new(directory: &Path, address: &str) -> Self {
        let mut text = node_config::configuration(address);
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
        tasks::files::extend(&mut self.text, "/command", json!({ "type": "Recover", "recover": section }));
    }
}

/// Checks the ledger, copies it to `directory` if necessary, and configures the node there for one recovery. `found` is
/// the configuration that the directory already has.
pub fn prepare(
    request: SetupRequest<'_>,
    directory: &Path,
    found: Option<NodeSetup>,
    reporter: &Reporter,
) -> Result<PreparedNode> {
    let is_new = found.is_none();
    let mut prepared = match (found, request.address) {
        (Some(found), Some(address)) if found.bind != address && found.published != address => {
            let file = directory.join(CONFIG_FILE);
            bail!(
                "{} already sets the address to {}. Edit that file instead of passing --address",
                file.display(),
                found.published
            );
        }
        (Some(found), _) => found,
        (None, address) => NodeSetup::new(directory, address.unwrap_or("127.0.0.1:8080")),
    };
    if prepared.returns {
        let note = note!(
            "nothing was changed, because this node still has its keys and will rejoin its service once a majority of \
             the nodes are running"
        )
        .then(Hint::StartNode { directory: directory.to_owned() })
        .text(". If most of the nodes have lost their disks, ")
        .hint(Hint::RecoverElsewhere { from: directory.to_owned() });
        return Err(TaskError::noted(TaskError::Usage, note));
    }
    // This is not an error, because operators also prepare the directory of a guest from outside that guest.
    if node::lacks_sealing_device(&prepared.directories.state) {
        let note = note!(
            "{}. The node in this directory starts only where it can use the device. Without the device, ",
            source::missing_device_warning(&prepared.directories.state)
        );
        reporter.advise(&note.hint(Hint::RecoverElsewhere { from: directory.to_owned() }));
    }
    let remains = check_and_copy(request, &prepared.directories, reporter)?;
    prepared.set_recover_command();
    let host_names = HostNames::from_state(&remains.state);
    if is_new {
        host_names.add_to(&mut prepared.text);
    }
    tasks::files::save(&directory.join(PREVIOUS_CERT_FILE), &remains.service.to_pem())?;
    let file = directory.join(CONFIG_FILE);
    tasks::files::write(&file, &prepared.text)?;
    let url = prepared.url();
    Ok(PreparedNode {
        host_name_warning: host_names.warning(&prepared.text, &prepared.published),
        remains,
        url,
        is_new,
    })
}

/// Checks the ledger that the node would recover, and copies it to the node's directories if it comes from `--from`.
/// The check comes first, so that a ledger that the node would refuse never reaches those directories.
fn check_and_copy(request: SetupRequest<'_>, node: &NodeDirectories, reporter: &Reporter) -> Result<RecoverableState> {
    let expected = request.expected;
    let source = find_source(request, &node.ledger, reporter)?;
    let remains = match &source {
        Some(source) => source.check(Some(node), expected)?,
        None => RecoverableState::read(node.files(), &node.snapshots, expected)?,
    };
    if let Some(why) = &remains.refusal {
        return Err(TaskError::NotAsExpected(why.clone()));
    }
    if expected.is_none() {
        return Err(missing_certificate());
    }
    if let Some(source) = source {
        source.copy_to(node)?;
    }
    Ok(remains)
}

/// Locates the files specified by `--from`. Returns `None` if the node already has a ledger in `ledger`.
fn find_source(request: SetupRequest<'_>, ledger: &Path, reporter: &Reporter) -> Result<Option<LedgerSource>> {
    match (request.from, files::check_ledger(ledger).is_ok()) {
        (None, true) => Ok(None),
        (None, false) => {
            let note = note!("no ledger found in {}", ledger.display()).then(Hint::NameBackup);
            Err(TaskError::noted(TaskError::Usage, note.text(". Any member may have a backup")))
        }
        (Some(from), true) => {
            reporter.note(format!(
                "note: using the existing ledger in {} instead of {}. To recover from --from, move the existing \
                 ledger elsewhere",
                ledger.display(),
                from.display()
            ));
            Ok(None)
        }
        (Some(from), false) => LedgerSource::open(from, ExternalPaths::Follow, reporter).map(Some),
    }
}
