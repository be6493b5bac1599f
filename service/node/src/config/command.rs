//! `command`: how a node starts, and an example of a whole configuration.

use std::path::{Path, PathBuf};

use governance::{genesis::ResumeMode, members::RecoveryRole, service::ServiceConfiguration};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    ConfigError, Duration, Size,
    values::{duration, file, integer, optional_file, optional_integer},
};

/// `command`: how the node starts.
#[derive(Debug, Clone, PartialEq)]
pub struct Command {
    /// The service certificate: written by `Start` and `Recover`, read by `Join`.
    pub service_certificate_file: PathBuf,
    /// The type of start.
    pub kind: CommandKind,
}

/// `command.type`, with the section of that type.
#[derive(Debug, Clone, PartialEq)]
pub enum CommandKind {
    /// Creates a service, or restarts the one whose ledger is in the configured directory.
    Start(Box<Start>),
    /// Joins a service.
    Join(Join),
    /// Recovers a service from its ledger.
    Recover(Recover),
}

/// `command.start`
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(default)]
pub struct Start {
    /// The files of the constitution, which are concatenated; the shipped constitution if there are none.
    pub constitution_files: Vec<PathBuf>,
    /// The initial members; at least one.
    pub members: Vec<Member>,
    /// Settings that members can change by vote.
    #[serde(deserialize_with = "ServiceConfigurationSection::deserialize")]
    pub service_configuration: ServiceConfiguration,
    /// Validity of the service certificate, in days.
    #[serde(deserialize_with = "integer::<_, _, 1, 3650>")]
    pub initial_service_certificate_validity_days: u32,
    /// Subject of the service certificate.
    pub service_subject_name: String,
    /// `iss` and `sub` of COSE ledger signatures.
    pub cose_signatures: CoseSignatures,
    /// How the service resumes after a restart (D31); `None` for the default of the platform.
    pub resume: Option<ResumeMode>,
    /// Whether strangers are told only what they need to judge and verify the service; a vote can change it.
    pub members_only_governance: bool,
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
        }
    }
}

/// `command.start.service_configuration`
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
    /// Certificate, PEM.
    #[serde(deserialize_with = "file")]
    pub certificate_file: PathBuf,
    /// RSA public key for the recovery share, PEM.
    #[serde(default, deserialize_with = "optional_file")]
    pub encryption_public_key_file: Option<PathBuf>,
    /// Member data, JSON.
    #[serde(default, deserialize_with = "optional_file")]
    pub data_json_file: Option<PathBuf>,
    /// Role in a recovery.
    pub recovery_role: Option<RecoveryRole>,
}

/// `command.start.cose_signatures`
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
        Self {
            issuer: "service.example.com".into(),
            subject: "ledger.signature".into(),
        }
    }
}

/// `command.join`
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct Join {
    /// `host:port` of a node of the service.
    pub target_rpc_address: String,
    /// Signed statement about the host data of this node, with the receipt of the service.
    #[serde(
        default,
        alias = "host_data_transparent_statement_path",
        deserialize_with = "optional_file"
    )]
    pub code_transparent_statement_path: Option<PathBuf>,
    /// Pause between attempts.
    #[serde(default = "second", deserialize_with = "duration")]
    pub retry_timeout: Duration,
    /// Whether to follow redirects to the primary.
    #[serde(default = "yes")]
    pub follow_redirect: bool,
    /// Whether to fetch a snapshot first.
    #[serde(default = "yes")]
    pub fetch_recent_snapshot: bool,
    /// Attempts at fetching it.
    #[serde(default = "attempts", deserialize_with = "integer::<_, _, 0, 1000>")]
    pub fetch_snapshot_max_attempts: u64,
    /// Pause between them.
    #[serde(default = "second", deserialize_with = "duration")]
    pub fetch_snapshot_retry_interval: Duration,
    /// Maximum size of the snapshot.
    #[serde(default = "snapshot_size")]
    pub fetch_snapshot_max_size: Size,
}

fn second() -> Duration {
    Duration::from_secs(1)
}

fn yes() -> bool {
    true
}

fn attempts() -> u64 {
    3
}

fn snapshot_size() -> Size {
    Size {
        bytes: 10 << 30,
        text: "10GB".into(),
    }
}

/// `command.recover`
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Recover {
    /// Certificate of the service before the recovery; the one in the ledger by default.
    #[serde(deserialize_with = "optional_file")]
    pub previous_service_identity_file: Option<PathBuf>,
    /// Validity of the new service certificate, in days.
    #[serde(deserialize_with = "integer::<_, _, 1, 3650>")]
    pub initial_service_certificate_validity_days: u32,
}

impl Default for Recover {
    fn default() -> Self {
        Self {
            previous_service_identity_file: None,
            initial_service_certificate_validity_days: 1,
        }
    }
}

impl Recover {
    /// Refuses to read the earlier certificate from the file that the new one is written to: after an interrupted start,
    /// the file would name a service that never existed.
    fn check(self, written: &Path) -> Result<Self, ConfigError> {
        if self.previous_service_identity_file.as_deref() != Some(written) {
            return Ok(self);
        }
        let why = "refers to the same file as command.service_certificate_file, which will be overwritten. Point this \
             setting to a copy of the file, or remove the setting";
        Err(ConfigError::wrong(
            "command.recover.previous_service_identity_file",
            why,
        ))
    }
}

/// The section `command` as written. The sections of other types than the chosen one are checked too.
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
            return Err(ConfigError::wrong("command.start.members", why));
        }
        let missing = |section| ConfigError::wrong(section, "is missing");
        let kind = match self.kind {
            CommandType::Start => CommandKind::Start(self.start.ok_or_else(|| missing("command.start"))?),
            CommandType::Join => CommandKind::Join(self.join.ok_or_else(|| missing("command.join"))?),
            CommandType::Recover => CommandKind::Recover(self.recover.check(&self.service_certificate_file)?),
        };
        Ok(Command {
            service_certificate_file: self.service_certificate_file,
            kind,
        })
    }
}

// An example.

/// Returns a configuration that creates a service on this machine, for `cgs node init`: one interface, certificates
/// that last long enough to be renewed in time (D38), and CCF's defaults otherwise.
///
/// `address` is the address for clients (`host:port`); `names` are the subject alternative names of the node
/// certificate (`iPAddress:…`, `dNSName:…`).
#[must_use]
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
