//! The configuration of a node: CCF's JSON (its node configuration), and the settings that CCF does not have:
//!
//! | setting | meaning |
//! |---|---|
//! | `node_state.directory` | sealed keys, the raft log and everything else beside the ledger; default `<ledger directory>.state` |
//! | `network.other_nodes` | addresses at which other nodes answer now, if all machines have moved |
//! | `admin.bind_address` | address of the admin listener with `/metrics`, over plain HTTP; no listener by default |
//! | `clean_rooms.releases_per_second` | rate limit of releases of one contract to one piece of evidence; default 100 |
//! | `attestation.snp_agent_url` | agent that obtains attestation reports; by default the kernel is asked |
//! | `attestation.tdx_collateral_url` | where the node gets Intel's collateral for pods on Intel TDX |
//! | `attestation.insecure_evidence_file` | recorded evidence with its published key, for tests |
//! | `command.start.resume` | `auto`, `witnessed` or `recovery`: how the service restarts |
//!
//! Unknown settings are errors, and so are settings of CCF that ask for something this service does not do; tuning
//! without a counterpart is accepted with a warning (see [`values`]). Relative paths start at the working
//! directory, as in CCF.

mod command;
mod network;
mod setting;
mod snapshots;
mod units;
mod unsupported;
mod values;

#[cfg(test)]
mod tests;

use std::{
    fs::File,
    io,
    num::NonZeroUsize,
    path::{Component, Path, PathBuf},
};

pub use std::time::Duration;

use crypto::Curve;
use serde::{Deserialize, Deserializer};

pub use command::{Command, CommandKind, CoseSignatures, Join, Member, Recover, Start, example};
pub use network::{
    Address, AppProtocol, Authority, HttpLimits, Network, OperatorFeature, RedirectRole, RedirectTarget, RpcInterface,
};

use command::CommandSection;
use network::NetworkSection;
use values::{address, file, integer, interval, optional_file, optional_integer, size};

pub use snapshots::Snapshots;
pub use units::Size;

/// An error in a configuration.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// The configuration file cannot be read.
    #[error("{file}: {why}")]
    Read {
        /// The file.
        file: PathBuf,
        /// The reason.
        why: io::Error,
    },
    /// The configuration is not JSON.
    #[error("the configuration is not valid JSON: {0}")]
    Json(#[from] serde_json::Error),
    /// A setting is invalid or missing.
    #[error("{field} {why}")]
    Field {
        /// The full name of the setting.
        field: String,
        /// The reason.
        why: String,
    },
    /// A setting does not exist.
    #[error("{field} is not a known setting. Remove it or correct its name")]
    Unknown {
        /// The full name of the setting.
        field: String,
    },
}

impl ConfigError {
    pub(crate) fn wrong(field: &str, why: &str) -> Self {
        Self::Field {
            field: field.to_owned(),
            why: why.to_owned(),
        }
    }
}

/// The configuration of a node.
#[derive(Debug, Clone, PartialEq)]
pub struct Config {
    /// The file that it was read from.
    pub file: Option<PathBuf>,
    /// Whether to create a new service despite traces of an earlier one: `--new-service`, which is not a setting.
    pub new_service: bool,
    /// The interfaces.
    pub network: Network,
    /// The type of start.
    pub command: Command,
    /// The node certificate.
    pub node_certificate: NodeCertificate,
    /// The source of attestation evidence.
    pub attestation: Attestation,
    /// The ledger.
    pub ledger: Ledger,
    /// The snapshots.
    pub snapshots: Snapshots,
    /// The number of snapshots that are kept (`files_cleanup.max_snapshots`); `None` keeps all.
    pub max_snapshots: Option<NonZeroUsize>,
    /// The directory of sealed keys, the raft log and everything else beside the ledger (D35).
    pub state_directory: PathBuf,
    /// The address of the admin listener (`host:port`), if one is configured.
    pub admin_address: Option<String>,
    /// Files that the node writes for other programs.
    pub output_files: OutputFiles,
    /// The format of log lines.
    pub log_format: LogFormat,
    /// The interval between refreshes of token issuer keys (`jwt.key_refresh_interval`).
    pub jwt_key_refresh_interval: Duration,
    /// The rate limit of releases of one contract to one piece of evidence; bursts may have ten times as many (D33).
    pub releases_per_second: u32,
    /// How long a session may be idle.
    pub idle_connection_timeout: Duration,
    /// The number of threads for requests; 0 for one per processor.
    pub worker_threads: usize,
    /// Whether the first SIGTERM only announces the shutdown (`stop_notice`).
    pub ignore_first_sigterm: bool,
    /// Initial node data, JSON.
    pub node_data_json_file: Option<PathBuf>,
    /// Initial service data, JSON.
    pub service_data_json_file: Option<PathBuf>,
    /// Settings without effect, to be logged at start.
    pub warnings: Vec<String>,
}

/// `node_certificate`
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct NodeCertificate {
    /// The subject.
    pub subject_name: String,
    /// Subject alternative names like `iPAddress:127.0.0.1` and `dNSName:localhost`.
    #[serde(deserialize_with = "alternative_names")]
    pub subject_alt_names: Vec<String>,
    /// The curve of the node's key.
    #[serde(rename = "curve_id", deserialize_with = "CurveId::deserialize")]
    pub curve: Curve,
    /// Validity, in days.
    #[serde(deserialize_with = "integer::<_, _, 1, 3650>")]
    pub initial_validity_days: u32,
}

impl Default for NodeCertificate {
    fn default() -> Self {
        Self {
            subject_name: "CN=CCF Node".into(),
            subject_alt_names: Vec::new(),
            curve: Curve::P384,
            initial_validity_days: 1,
        }
    }
}

/// `attestation`: evidence of SEV-SNP.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Attestation {
    /// Servers of VCEK certificate chains.
    pub snp_endorsements_servers: Vec<EndorsementsServer>,
    /// The security policy, whose digest is the host data.
    #[serde(deserialize_with = "optional_file")]
    pub snp_security_policy_file: Option<PathBuf>,
    /// Endorsements of the utility VM.
    #[serde(deserialize_with = "optional_file")]
    pub snp_uvm_endorsements_file: Option<PathBuf>,
    /// Certificate chain of the processor.
    #[serde(deserialize_with = "optional_file")]
    pub snp_endorsements_file: Option<PathBuf>,
    /// URL of an agent that obtains attestation reports, without a path.
    pub snp_agent_url: Option<String>,
    /// URL of Intel's service for collateral, or of a cache of it (PCCS).
    pub tdx_collateral_url: Option<String>,
    /// Recorded evidence whose private key is published with it. It proves nothing.
    #[serde(deserialize_with = "optional_file")]
    pub insecure_evidence_file: Option<PathBuf>,
}

/// One element of `attestation.snp_endorsements_servers`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct EndorsementsServer {
    /// `Azure`, `AMD` or `THIM`.
    #[serde(rename = "type")]
    pub kind: String,
    /// `host:port`; the public server of its kind by default.
    pub url: Option<String>,
    /// Retries of a request without a response.
    #[serde(rename = "max_retries_count", deserialize_with = "integer::<_, _, 0, 1000>")]
    pub retries: u32,
}

impl Default for EndorsementsServer {
    /// CCF's defaults.
    fn default() -> Self {
        Self {
            kind: "Azure".into(),
            url: None,
            retries: 10,
        }
    }
}

/// `ledger`
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Ledger {
    /// The directory of the chunk files; nothing else may be stored there.
    #[serde(deserialize_with = "file")]
    pub directory: PathBuf,
    /// The size from which a chunk ends at the next signature.
    #[serde(deserialize_with = "size::<_, { 1 << 30 }>")]
    pub chunk_size: Size,
}

impl Default for Ledger {
    fn default() -> Self {
        Self {
            directory: "ledger".into(),
            chunk_size: Size {
                bytes: 5 << 20,
                text: "5MB".into(),
            },
        }
    }
}

/// `output_files`: files without a name are not written.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct OutputFiles {
    /// The node's self-signed certificate, PEM.
    #[serde(deserialize_with = "file")]
    pub node_certificate_file: PathBuf,
    /// The process id.
    #[serde(deserialize_with = "optional_file")]
    pub pid_file: Option<PathBuf>,
    /// The node-to-node address.
    #[serde(deserialize_with = "optional_file")]
    pub node_to_node_address_file: Option<PathBuf>,
    /// JSON: the bound address of each RPC interface, by name.
    #[serde(deserialize_with = "optional_file")]
    pub rpc_addresses_file: Option<PathBuf>,
}

impl Default for OutputFiles {
    fn default() -> Self {
        Self {
            node_certificate_file: "nodecert.pem".into(),
            pid_file: None,
            node_to_node_address_file: None,
            rpc_addresses_file: None,
        }
    }
}

/// `logging.format`
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
pub enum LogFormat {
    /// Human-readable lines.
    #[default]
    Text,
    /// A JSON object per line.
    Json,
}

impl Config {
    /// Reads a configuration file.
    ///
    /// # Errors
    /// [`ConfigError`], which names the file or the setting.
    pub fn load(file: &Path) -> Result<Self, ConfigError> {
        let text = read_text(file).map_err(|why| ConfigError::Read {
            file: file.to_owned(),
            why,
        })?;
        Ok(Self {
            file: Some(file.to_owned()),
            ..Self::parse(&text)?
        })
    }

    /// Reads a configuration from its text.
    ///
    /// # Errors
    /// [`ConfigError`], which names the setting.
    pub fn parse(text: &str) -> Result<Self, ConfigError> {
        let value = handler::from_unique_json(text.as_bytes())?;
        let (file, warnings) = setting::read::<ConfigFile>(&value)?;
        file.resolve(warnings)
    }
}

/// The configuration as it is written in the file.
#[derive(Deserialize)]
struct ConfigFile {
    network: NetworkSection,
    command: CommandSection,
    #[serde(default)]
    node_certificate: NodeCertificate,
    #[serde(default)]
    attestation: Attestation,
    #[serde(default)]
    ledger: Ledger,
    #[serde(default)]
    node_state: NodeState,
    #[serde(default)]
    snapshots: Snapshots,
    #[serde(default)]
    files_cleanup: FilesCleanup,
    admin: Option<Admin>,
    #[serde(default)]
    output_files: OutputFiles,
    #[serde(default)]
    logging: Logging,
    #[serde(default)]
    jwt: Jwt,
    #[serde(default)]
    clean_rooms: CleanRooms,
    #[serde(default = "idle_timeout", deserialize_with = "interval")]
    idle_connection_timeout: Duration,
    #[serde(default, deserialize_with = "integer::<_, _, 0, 1024>")]
    worker_threads: usize,
    #[serde(default)]
    ignore_first_sigterm: bool,
    #[serde(default, deserialize_with = "optional_file")]
    node_data_json_file: Option<PathBuf>,
    #[serde(default, deserialize_with = "optional_file")]
    service_data_json_file: Option<PathBuf>,
    /// Sections of which every setting is [`values`].
    #[serde(default, rename = "ledger_signatures")]
    _ledger_signatures: Unsupported,
    #[serde(default, rename = "consensus")]
    _consensus: Unsupported,
    #[serde(default, rename = "memory")]
    _memory: Unsupported,
}

#[derive(Default, Deserialize)]
struct Unsupported {}

#[derive(Default, Deserialize)]
#[serde(default)]
struct NodeState {
    #[serde(deserialize_with = "optional_file")]
    directory: Option<PathBuf>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct FilesCleanup {
    #[serde(deserialize_with = "optional_integer::<_, 1, 1_000_000>")]
    max_snapshots: Option<u64>,
}

#[derive(Deserialize)]
struct Admin {
    #[serde(deserialize_with = "address")]
    bind_address: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Logging {
    format: LogFormat,
}

#[derive(Deserialize)]
#[serde(default)]
struct Jwt {
    #[serde(deserialize_with = "interval")]
    key_refresh_interval: Duration,
}

impl Default for Jwt {
    fn default() -> Self {
        Self {
            key_refresh_interval: Duration::from_secs(1800),
        }
    }
}

#[derive(Deserialize)]
#[serde(default)]
struct CleanRooms {
    #[serde(deserialize_with = "integer::<_, _, 1, 4294967295>")]
    releases_per_second: u32,
}

impl Default for CleanRooms {
    fn default() -> Self {
        Self {
            releases_per_second: 100,
        }
    }
}

/// CCF's default.
fn idle_timeout() -> Duration {
    Duration::from_secs(60)
}

impl ConfigFile {
    /// Fills in defaults that depend on other settings, and checks settings against each other. `warnings` are about members
    /// that match no setting.
    fn resolve(self, mut warnings: Vec<String>) -> Result<Config, ConfigError> {
        let ledger = self.ledger;
        let state_directory = self.node_state.directory.unwrap_or_else(|| {
            let mut name = ledger.directory.as_os_str().to_owned();
            name.push(".state");
            name.into()
        });
        if lies_in(&state_directory, &ledger.directory) {
            let why = "is inside ledger.directory, which must contain only chunk files. Choose a different location";
            return Err(ConfigError::wrong("node_state.directory", why));
        }
        self.snapshots.check(&[
            ("ledger.directory", ledger.directory.as_path()),
            ("node_state.directory", state_directory.as_path()),
        ])?;
        Ok(Config {
            file: None,
            new_service: false,
            network: self.network.resolve(&mut warnings)?,
            command: self.command.resolve()?,
            node_certificate: self.node_certificate,
            attestation: self.attestation,
            ledger,
            snapshots: self.snapshots,
            max_snapshots: self
                .files_cleanup
                .max_snapshots
                .and_then(|max| NonZeroUsize::new(usize::try_from(max).ok()?)),
            state_directory,
            admin_address: self.admin.map(|admin| admin.bind_address),
            output_files: self.output_files,
            log_format: self.logging.format,
            jwt_key_refresh_interval: self.jwt.key_refresh_interval,
            releases_per_second: self.clean_rooms.releases_per_second,
            idle_connection_timeout: self.idle_connection_timeout,
            worker_threads: self.worker_threads,
            ignore_first_sigterm: self.ignore_first_sigterm,
            node_data_json_file: self.node_data_json_file,
            service_data_json_file: self.service_data_json_file,
            warnings,
        })
    }
}

/// Whether a path is that of a directory, or lies below it.
fn lies_in(path: &Path, directory: &Path) -> bool {
    let plain = |path: &Path| {
        path.components()
            .filter(|part| *part != Component::CurDir)
            .collect::<PathBuf>()
    };
    plain(path).starts_with(plain(directory))
}

/// The curves of node keys, by CCF's names.
#[derive(Deserialize)]
#[serde(remote = "Curve")]
enum CurveId {
    #[serde(rename = "Secp384R1")]
    P384,
    #[serde(rename = "Secp256R1")]
    P256,
}

/// Subject alternative names like `iPAddress:127.0.0.1` and `dNSName:localhost`.
fn alternative_names<'de, D: Deserializer<'de>>(value: D) -> Result<Vec<String>, D::Error> {
    Vec::<AlternativeName>::deserialize(value)
        .map(|names| names.into_iter().map(|AlternativeName(name)| name).collect())
}

#[derive(Deserialize)]
#[serde(try_from = "String")]
struct AlternativeName(String);

impl TryFrom<String> for AlternativeName {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        let is_valid = name.strip_prefix("dNSName:").is_some_and(|name| !name.is_empty())
            || name
                .strip_prefix("iPAddress:")
                .is_some_and(|ip| ip.parse::<std::net::IpAddr>().is_ok());
        let why = || format!("is {name:?}, but must have the form iPAddress:127.0.0.1 or dNSName:localhost");
        if is_valid { Ok(Self(name)) } else { Err(why()) }
    }
}

// Text files and relative paths.

/// Maximum size of the configuration and of the files that it names, in bytes.
const MAX_FILE_BYTES: u64 = 8 << 20;

/// Reads a text file in any encoding that editors write. Files over [`MAX_FILE_BYTES`] are an error.
pub(crate) fn read_text(file: &Path) -> io::Result<String> {
    strict_input::text::read(File::open(file)?, MAX_FILE_BYTES)
}

/// Returns a remark that names the working directory, for messages about a relative path.
pub(crate) fn working_directory() -> String {
    let here = std::env::current_dir().map(|here| here.display().to_string());
    here.map(|here| format!(" (relative paths are resolved against the working directory, {here})"))
        .unwrap_or_default()
}
