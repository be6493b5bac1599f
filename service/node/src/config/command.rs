//! The `command` section of the configuration, which determines how a node starts, and a complete example
//! configuration.

use std::path::{Path, PathBuf};

use governance::{genesis::ResumeMode, service::ServiceConfiguration};
use protocol::api::RecoveryRole;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    ConfigError, Duration, Size,
    values::{duration, file, integer, optional_file, optional_integer},
};

/// The `command` section of the configuration, which determines how the node starts.
#[derive(Debug, Clone, PartialEq)]
pub struct Command {
    /// Path of the service certificate, which `Start` and `Recover` write and `Join` reads.
    pub service_certificate_file: PathBuf,
    pub kind: CommandKind,
}

/// The `command.type` setting, together with the settings for that type.
#[derive(Debug, Clone, PartialEq)]
pub enum CommandKind {
    /// Creates a service, or restarts the one whose ledger is in the configured directory.
    Start(Box<Start>),
    /// Joins an existing service.
    Join(Join),
    /// Recovers a service from its ledger.
    Recover(Recover),
}

/// The `command.start` section of the configuration.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(default)]
pub struct Start {
    /// Files that are concatenated to form the constitution. If empty, the built-in constitution is used.
    pub constitution_files: Vec<PathBuf>,
    /// The initial members. At least one is required.
    pub members: Vec<Member>,
    /// Settings that members can change by vote.
    #[serde(deserialize_with = "ServiceConfigurationSection::deserialize")]
    pub service_configuration: ServiceConfiguration,
    #[serde(deserialize_with = "integer::<_, _, 1, 3650>")]
    pub initial_service_certificate_validity_days: u32,
    pub service_subject_name: String,
    /// The `iss` and `sub` claims of the ledger's COSE signatures.
    pub cose_signatures: CoseSignatures,
    /// How the service resumes after a restart (D31), or `None` for `witnessed`.
    pub resume: Option<ResumeMode>,
    /// Whether to enable members-only governance, under which unauthenticated callers can read only what they need to
    /// assess and verify the service. Members can change this by vote.
    pub members_only_governance: bool,
    /// Whether to create a strict service (D63), which implies members-only governance. This can never be changed.
    pub strict: bool,
}

impl Default for Start {
    fn default() -> Self {
        Self {
            constitution_files: Vec::new(),
            members: Vec::new(),
            service_configuration: ServiceConfiguration::default(),
            initial_service_certificate_validity_days: 1,
            service_subject_name: "CN=CCF Service".into(),
            cose_signatures: CoseSignatures::default(),
            resume: None,
            members_only_governance: false,
            strict: false,
        }
    }
}

#[derive(Deserialize)]
#[serde(remote = "ServiceConfiguration")]
struct ServiceConfigurationSection {
    #[serde(default, deserialize_with = "integer::<_, _, 0, 255>")]
    recovery_threshold: u64,
    #[serde(default, deserialize_with = "optional_integer::<_, 1, 3650>")]
    maximum_node_certificate_validity_days: Option<u64>,
    #[serde(default, deserialize_with = "optional_integer::<_, 1, 3650>")]
    maximum_service_certificate_validity_days: Option<u64>,
    #[serde(default, deserialize_with = "optional_integer::<_, 1, 10_000>")]
    recent_cose_proposals_window_size: Option<u64>,
    #[serde(skip)]
    reconfiguration_type: Option<String>,
}

/// One element of `command.start.members`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct Member {
    /// PEM file with the member's certificate.
    #[serde(deserialize_with = "file")]
    pub certificate_file: PathBuf,
    /// PEM file with the RSA public key to which the member's recovery share is encrypted.
    #[serde(default, deserialize_with = "optional_file")]
    pub encryption_public_key_file: Option<PathBuf>,
    #[serde(default, deserialize_with = "optional_file")]
    pub data_json_file: Option<PathBuf>,
    /// The member's role in disaster recovery.
    pub recovery_role: Option<RecoveryRole>,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct CoseSignatures {
    /// CWT claim `iss` (RFC 8392).
    pub issuer: String,
    /// CWT claim `sub`.
    pub subject: String,
}

impl Default for CoseSignatures {
    fn default() -> Self {
        Self { issuer: "service.example.com".into(), subject: "ledger.signature".into() }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct Join {
    /// The `host:port` of an existing node in the service.
    pub target_rpc_address: String,
    /// Whether the node offers to take over the service with a new key, even if it could receive the current key.
    #[serde(default)]
    pub successor: bool,
    /// File with a signed statement about this node's host data, including the service's receipt for it.
    #[serde(default, alias = "host_data_transparent_statement_path", deserialize_with = "optional_file")]
    pub code_transparent_statement_path: Option<PathBuf>,
    /// Delay between attempts to join.
    #[serde(default = "one_second", deserialize_with = "duration")]
    pub retry_timeout: Duration,
    /// Whether to follow redirects to the primary.
    #[serde(default = "default_true")]
    pub follow_redirect: bool,
    /// Whether to fetch a recent snapshot before joining.
    #[serde(default = "default_true")]
    pub fetch_recent_snapshot: bool,
    #[serde(default = "default_snapshot_attempts", deserialize_with = "integer::<_, _, 0, 1000>")]
    pub fetch_snapshot_max_attempts: u64,
    /// Delay between attempts to fetch the snapshot.
    #[serde(default = "one_second", deserialize_with = "duration")]
    pub fetch_snapshot_retry_interval: Duration,
    #[serde(default = "default_max_snapshot_size")]
    pub fetch_snapshot_max_size: Size,
}

fn one_second() -> Duration {
    Duration::from_secs(1)
}

fn default_true() -> bool {
    true
}

fn default_snapshot_attempts() -> u64 {
    3
}

fn default_max_snapshot_size() -> Size {
    Size { bytes: 10 << 30, text: "10GB".into() }
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Recover {
    /// File with the service certificate from before the recovery. Defaults to the certificate in the ledger.
    #[serde(deserialize_with = "optional_file")]
    pub previous_service_identity_file: Option<PathBuf>,
    #[serde(deserialize_with = "integer::<_, _, 1, 3650>")]
    pub initial_service_certificate_validity_days: u32,
}

impl Default for Recover {
    fn default() -> Self {
        Self { previous_service_identity_file: None, initial_service_certificate_validity_days: 1 }
    }
}

impl Recover {
    /// Rejects a configuration that reads the previous service certificate from `written`, the file to which the
    /// recovery writes the new certificate. After an interrupted start, that file would hold the certificate of a
    /// service that never existed.
    fn check(self, written: &Path) -> Result<Self, ConfigError> {
        if self.previous_service_identity_file.as_deref() != Some(written) {
            return Ok(self);
        }
        let why = "refers to the same file as command.service_certificate_file, which will be overwritten. Point this \
             setting to a copy of the file, or remove the setting";
        Err(ConfigError::invalid_setting("command.recover.previous_service_identity_file", why))
    }
}

/// The raw `command` section. Subsections for command types other than the selected one are validated too.
#[derive(Deserialize)]
pub(super) struct CommandSection {
    #[serde(rename = "type")]
    kind: CommandType,
    #[serde(default = "service_certificate_file", deserialize_with = "file")]
    service_certificate_file: PathBuf,
    start: Option<Box<Start>>,
    join: Option<Join>,
    #[serde(default)]
    recover: Recover,
}

#[derive(Deserialize)]
enum CommandType {
    Start,
    Join,
    Recover,
}

fn service_certificate_file() -> PathBuf {
    "service_cert.pem".into()
}

impl CommandSection {
    pub(super) fn resolve(self) -> Result<Command, ConfigError> {
        if self.start.as_ref().is_some_and(|start| start.members.is_empty()) {
            let why = "is missing: a service needs at least one member";
            return Err(ConfigError::invalid_setting("command.start.members", why));
        }
        let missing = |section| ConfigError::invalid_setting(section, "is missing");
        let kind = match self.kind {
            CommandType::Start => CommandKind::Start(self.start.ok_or_else(|| missing("command.start"))?),
            CommandType::Join => CommandKind::Join(self.join.ok_or_else(|| missing("command.join"))?),
            CommandType::Recover => CommandKind::Recover(self.recover.check(&self.service_certificate_file)?),
        };
        Ok(Command { service_certificate_file: self.service_certificate_file, kind })
    }
}

/// Returns the configuration that `cgs node init` writes to create a service on this machine. It has one interface,
/// certificates that are valid long enough to be renewed in time (D38), and otherwise CCF's defaults.
///
/// `address` is the `host:port` for clients. `names` lists the node certificate's subject alternative names
/// (`iPAddress:…`, `dNSName:…`).
pub fn example(address: &str, names: &[&str]) -> Value {
    json!({
        "network": {
            "rpc_interfaces": {
                "primary_rpc_interface": { "bind_address": address, "published_address": address },
            },
        },
        "command": {
            "type": "Start",
            "service_certificate_file": "service_cert.pem",
            "start": {
                "constitution_files": ["constitution.js"],
                "members": [
                    {
                        "certificate_file": "member0_cert.pem",
                        "encryption_public_key_file": "member0_enc_pubk.pem",
                    },
                ],
                "service_configuration": {
                    "maximum_node_certificate_validity_days": 365,
                    "maximum_service_certificate_validity_days": 365,
                },
                "initial_service_certificate_validity_days": 365,
                "service_subject_name": "CN=CCF Service",
            },
        },
        "node_certificate": {
            "subject_name": "CN=CCF Node",
            "subject_alt_names": names,
            "initial_validity_days": 90,
        },
        "ledger": { "directory": "ledger" },
        "node_state": { "directory": "ledger.state" },
        "snapshots": { "directory": "snapshots" },
        "files_cleanup": { "max_snapshots": 3 },
        "output_files": { "node_certificate_file": "nodecert.pem" },
        "logging": { "format": "Text" },
    })
}
