use std::path::{Path, PathBuf};

use crypto::shell_path;
use handler::ApiError;

use crate::{
    config::{ConfigError, working_directory_hint},
    keys::{certificates::CertificateError, keystore::KeystoreError},
    server::tls::TlsError,
};

pub type Result<T = (), E = NodeError> = std::result::Result<T, E>;

/// Returns a 503 error that asks the client to try again after `seconds`.
pub(crate) fn retry_later(code: &'static str, message: impl Into<String>, seconds: u32) -> ApiError {
    ApiError::new(503, code, message).with_header("retry-after", seconds.to_string())
}

/// An error that prevents a node from starting or forces it to stop. Each message tells the operator what to do.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NodeError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A file specified in the configuration cannot be used.
    #[error("{setting}: {file}: {why}{}", missing_file_hint(file, why))]
    File {
        /// The full path of the setting that specifies the file.
        setting: String,
        file: PathBuf,
        why: String,
    },
    /// This node's keys cannot be used for connections to other nodes.
    #[error(transparent)]
    Links(#[from] node_transport::SetupError),
    /// The configuration requests a feature that this version does not support.
    #[error("{what} is not supported by this version: {instead}")]
    Unsupported {
        /// The unsupported setting.
        what: &'static str,
        /// Advice on what to use instead.
        instead: &'static str,
    },
    /// A ledger exists, but the state directory does not contain its keys.
    #[error(
        "{ledger} contains a ledger, but its keys are not in {state}. A new service cannot overwrite an existing \
         ledger. Restore the state directory or choose a different ledger directory. If the keys are lost, set \
         `command.type` to Recover and restart the node to recover the service with the members' recovery shares"
    )]
    NoState { ledger: PathBuf, state: PathBuf },
    /// The configuration's relative paths resolve against a different working directory than the one in which the
    /// service was created.
    #[error(
        "the configured service already has files in {found}, but relative paths are resolved against the working \
         directory, {here}, which does not contain a service. Nothing was changed. Start the node from the service's \
         directory, with `--config {}` (systemd: WorkingDirectory={folder}). To create a separate service in {here} \
         instead, add `--new-service`",
        shell_path(config)
    )]
    OtherFolder {
        /// A directory that holds the existing service's files.
        found: PathBuf,
        /// The working directory from which the node should be started.
        folder: PathBuf,
        /// The current working directory.
        here: PathBuf,
        /// The path of the configuration file, as seen from `folder`.
        config: PathBuf,
    },
    /// A previous service's certificate exists, but its ledger and keys are missing.
    #[error(
        "{certificate} is the certificate of a previous service (command.service_certificate_file), but its ledger \
         is not in {ledger} and its keys are not in {state}. Nothing was changed. If a volume is not mounted, mount \
         it. If it was wiped, restore both directories. Then restart the node. To create a new service instead, \
         {}",
        if *is_untrusted { "delete that certificate" } else { "start the node with `--new-service`" }
    )]
    Emptied {
        certificate: PathBuf,
        ledger: PathBuf,
        state: PathBuf,
        /// Whether the host wrote the configuration. It then cannot add an option to the measured command line.
        is_untrusted: bool,
    },
    /// A previous service's snapshot exists, but its ledger and keys are missing.
    #[error(
        "{file} is a snapshot of a previous service, but its ledger is not in {ledger} and its keys are not in \
         {state}. Nothing was changed. If a volume is not mounted, mount it. If it was wiped, restore both \
         directories. To create a new service instead, move the old snapshots elsewhere or choose a different \
         `snapshots.directory`"
    )]
    OldSnapshot { file: PathBuf, ledger: PathBuf, state: PathBuf },
    #[error(
        "cannot use --new-service because {state} contains the keys of an existing service. Nothing was changed. To \
         restart that service, start the node without this option"
    )]
    NotNew { state: PathBuf },
    /// The ledger on disk differs from the ledger that this node wrote.
    #[error("{source}. Verify the ledger in {ledger}")]
    Damaged {
        ledger: PathBuf,
        /// The first mismatch that was found.
        source: Box<replication::ReplicationError>,
    },
    /// The files in the node's state directory are corrupt, incomplete or from a different point in time than the
    /// ledger.
    #[error(
        "{0}. If you have no such backup, or if a recovery was interrupted, set `command.type` to Recover to recover \
         the service with the members' recovery shares"
    )]
    LostLog(Box<replication::ReplicationError>),
    /// The state directory contains a service's files, but not its keys.
    #[error(
        "{left} belongs to a service whose keys (identity.sealed) are missing. A new service cannot overwrite an \
         existing service. Restore the complete state directory, or choose a different one (`node_state.directory`)"
    )]
    NoIdentity {
        /// The service file that was found in the state directory.
        left: PathBuf,
    },
    /// The stored keys belong to a different service or node than the ledger does.
    #[error(
        "{state}: the keys in identity.sealed do not match the {whose} in the ledger. Restore the complete state \
         directory from the same backup as the ledger directory. If you have no such backup, or if a recovery was \
         interrupted, set `command.type` to Recover"
    )]
    OtherKeys {
        state: PathBuf,
        /// Which keys do not match: `service` or `node`.
        whose: &'static str,
    },
    /// The service's resume mode is `recovery`, so it cannot restart from its stored keys.
    #[error(
        "the service was created with `resume: recovery`, so it cannot restart and must be recovered with the \
         members' recovery shares. Nothing was changed. Set `command.type` to Recover and start the node again"
    )]
    Resume,
    /// The ledger does not record a resume mode, which means that CCF wrote it (D60).
    #[error(
        "the ledger was not written by cgs. cgs can verify and read a CCF ledger, but cannot recover a service from \
         it. To move from CCF or Azure CGS, create a new service"
    )]
    NoResumeMode,
    /// The ledger secrets are missing from the state directory.
    #[error(
        "the ledger exists, but the state directory contains no ledger secrets (ledger_secrets.sealed). Restore the \
         complete state directory from the same backup as the ledger. If you have no such backup, set `command.type` \
         to Recover to recover the service with the members' recovery shares"
    )]
    NoSecret,
    /// Attestation evidence is required but is missing or invalid.
    #[error("the node cannot start because attestation failed: {0}")]
    Evidence(String),
    /// A new service key would admit machines below the firmware baseline.
    #[error(
        "no service key was created, because it would admit machines that are exposed to {found}. Update the host's \
         firmware, or use another machine. To accept the risk instead, prepare the service again and accept {risk}, \
         which removes attestation.require_baseline from node.json. Then copy that file to the node's disk or file \
         share, and start the node again"
    )]
    BelowBaseline {
        /// The flaws, with what the evidence shows.
        found: String,
        /// The name of the risk that covers them.
        risk: &'static str,
    },
    /// The node's keys are sealed by an SEV-SNP processor that this process cannot reach.
    #[error(
        "the node's keys in {state} are sealed by an SEV-SNP processor (sealing_key.sealed), but {why}. Nothing was \
         changed, and the node can unseal its keys again on the same machine once it can use /dev/sev-guest{}",
        if *is_recovery { ". To recover the service without the device instead, use a new directory" } else { "" }
    )]
    NoProcessor {
        state: PathBuf,
        /// Why the processor cannot be reached, and how to fix that.
        why: String,
        /// Whether the node is configured for a recovery.
        is_recovery: bool,
    },
    /// The service cannot restart, because its keys were sealed with a key that existed only in the memory of a
    /// previous SEV-SNP node.
    #[error(
        "the service keys in {state} were sealed with a key that only existed in the memory of a previous SEV-SNP \
         node. Nothing was changed. To recover the service with the members' recovery shares, keep both directories, \
         set `command.type` to Recover and restart the node. To create a new service, use different directories"
    )]
    ProtectedResume { state: PathBuf },
    /// An SEV-SNP node has stored keys but no ledger, and never uses such keys for a new service.
    #[error(
        "{state} contains sealed keys, but {ledger} contains no transactions. An SEV-SNP node does not create a \
         service over stored keys. If the service exists, restore both directories from the same backup. If its first \
         start was interrupted, delete both directories and {certificate}, and start the node again"
    )]
    KeysWithoutLedger { state: PathBuf, ledger: PathBuf, certificate: PathBuf },
    /// The ledger ends partway through a disaster recovery.
    #[error(
        "the node stopped during a recovery, before the service was reopened. Nothing was changed. Set \
         `command.type` to Recover and restart the node. The recovery will start over with a new service certificate"
    )]
    UnfinishedRecovery,
    /// A recovery was requested, but there is no ledger to recover from.
    #[error(
        "`command.type` is Recover, but {ledger} contains no ledger to recover from. Nothing was changed. Copy all \
         of the service's chunk files (ledger_*) into that directory, or mount the volume that contains them"
    )]
    NoLedger { ledger: PathBuf },
    /// A recovery was requested, but another node of the service is still running.
    #[error(
        "a node of this service is still running at {address}, so a recovery would create a second, competing service. \
         Nothing was changed. This machine can join the service as a new node, with new directories. To abandon the \
         running node and recover anyway, stop that node first"
    )]
    ServiceLives {
        /// The address of the running node.
        address: String,
        /// What this machine needs to join as a new node.
        join: JoinDetails,
    },
    /// This node's keys or Raft log are lost, but the service is still running on other nodes.
    #[error(
        "this node cannot start from its existing directories, but the service is still running at {address}. Let this \
         machine join the service as a new node, with new directories, and then remove the old node. Cause: {why}"
    )]
    Replaceable {
        /// The address of a running node.
        address: String,
        /// What this machine needs to join as a new node.
        join: JoinDetails,
        /// The error that prevented this node from restarting.
        why: Box<NodeError>,
    },
    /// The configured recovery has already been completed.
    #[error(
        "`command.type` is Recover, but that recovery has already finished and is not repeated on restart. The service \
         now has key {service}, and this machine has no usable keys for it. Nothing was changed. If other nodes are \
         still running, add this machine to the service as a new node. To recover the service again with the members' \
         recovery shares, prepare another recovery and then restart the node"
    )]
    Recovered {
        /// The ID of the recovered service's key.
        service: String,
        /// The directory of the node's configuration file.
        folder: PathBuf,
    },
    /// A recovery was requested while the service keys still exist, but the ledger cannot be opened with them.
    #[error(
        "the ledger cannot be opened with the service keys in {state}: {why}. Nothing was changed. The node did not \
         start a recovery, because that would discard these keys. To recover the service with the members' recovery \
         shares anyway, set `command.recover.previous_service_identity_file` to the path of the service certificate"
    )]
    KeysRemain { state: PathBuf, why: String },
    /// `--new-service` was given, but `command.type` is `Recover`.
    #[error(
        "--new-service cannot be used when `command.type` is Recover. Nothing was changed. Remove the option or \
         change the setting"
    )]
    NewOrRecovered,
    /// The node cannot restart on its own, because the service has other voting nodes.
    #[error(
        "this node cannot resume the service from its disk because the service has other voting nodes. Nothing was \
         changed. If the service is running, rejoin it as a new node: use empty directories and set `command.type` to \
         Join. If most nodes are lost, set `command.type` to Recover to recover the service with the members' recovery \
         shares"
    )]
    OneOfSeveral,
    /// The members have removed this node.
    #[error("{why}")]
    Removed {
        /// The service's explanation of the removal.
        why: String,
    },
    /// `--new-service` was given, but `command.type` is `Join`.
    #[error(
        "--new-service cannot be used when `command.type` is Join. Nothing was changed. Remove the option or change \
         the setting"
    )]
    NewOrJoined,
    /// This node's keys or Raft log are lost, and no other node is reachable to admit a replacement.
    #[error(
        "{why}. No other node of the service is reachable. If the service has other nodes, start them first, so that \
         you do not need to restore a backup or recover the service"
    )]
    NoOther {
        /// The error that prevented this node from starting from its own files. It explains what to do if this was the
        /// service's last node.
        why: Box<NodeError>,
    },
    /// A previous node's directory cannot be renamed to make way for this node.
    #[error(
        "{directory} belongs to a previous node and cannot be renamed: {why}. Nothing was changed. Move its contents \
         elsewhere and restart the node"
    )]
    SetAside { directory: PathBuf, why: std::io::Error },
    /// The node was asked to join a service, but its directories contain a previous node's files.
    #[error(
        "{found} was left by a previous node. Either that node's keys are unreadable, or it belongs to a different \
         service than the one in command.service_certificate_file. Nothing was changed. A joining node receives the \
         ledger from the other nodes and needs empty directories (ledger.directory, node_state.directory, \
         snapshots.directory), so choose different directories or move the existing ones elsewhere. If the previous \
         node's service has no running nodes left, keep the old directories, because you need them to recover that \
         service (set `command.type` to Recover)"
    )]
    JoinOver {
        /// The leftover file or directory.
        found: PathBuf,
    },
    /// The service rejected this node's request to join.
    #[error("cannot join the service at {address}: {why}")]
    Join {
        /// The address to which the join request was sent.
        address: String,
        why: String,
    },
    /// The ledger ends with a handover's final transaction.
    #[error(
        "this service has handed over to its successor at {url}, so this node cannot start again. If the successor \
         failed before it opened, recover the service from this node's directory (see \"Back up and recover\" in the \
         manual)"
    )]
    HandedOver { url: String },
    /// A successor stopped after the final transaction, but before it had opened the service.
    #[error(
        "this successor stopped before it opened the service, and cannot continue. No transaction is lost. Recover the \
         service from an old node's directory (see \"Back up and recover\" in the manual)"
    )]
    SuccessorInterrupted,
    /// The stored keys cannot be read or written.
    #[error(transparent)]
    Keystore(#[from] KeystoreError),
    /// Keys or certificates cannot be generated.
    #[error(transparent)]
    Crypto(#[from] crypto::CryptoError),
    /// A file system operation failed.
    #[error(transparent)]
    Disk(#[from] disk::DiskError),
    /// The ledger cannot be opened or written.
    #[error(transparent)]
    Ledger(#[from] replication::ReplicationError),
    /// A ledger entry or file cannot be encoded.
    #[error(transparent)]
    Entry(#[from] ledger::LedgerError),
    /// The first transaction after startup cannot be committed.
    #[error("failed to commit the first transaction: {0}")]
    First(#[from] replication::SubmitError),
    /// The members or settings of a new service are invalid.
    #[error(transparent)]
    Consortium(#[from] governance::GovernanceError),
    /// The constitution of a new service is invalid.
    #[error(
        "command.start.constitution_files: the constitution is invalid: {}. No service was created",
        why.trim_end_matches('.')
    )]
    Constitution { why: String },
    /// The script engine cannot be started.
    #[error("cannot run scripts: {0}")]
    Scripts(#[from] sandbox::ScriptError),
    /// The node cannot listen on a configured address.
    #[error(
        "cannot listen on {address}: {why}. If another process is using the address, stop it or configure a \
         different address (network.rpc_interfaces, admin.bind_address)"
    )]
    Listen { address: String, why: std::io::Error },
    /// The TLS configuration is invalid.
    #[error("TLS: {0}")]
    Tls(#[from] TlsError),
    /// The ledger holds a certificate that this node cannot present.
    #[error("{0}")]
    Certificate(String),
    /// The node can no longer write to the ledger.
    #[error(
        "the node stopped because it cannot write to the ledger: {0}. No acknowledged writes were lost. Check the \
         disk, then restart the node"
    )]
    Stopped(String),
    /// The async runtime cannot be started.
    #[error("cannot start: {0}")]
    Runtime(std::io::Error),
}

/// The settings with which a machine joins its running service as a new node.
#[derive(Debug)]
pub struct JoinDetails {
    /// This node's published address, if it has one.
    pub own_address: Option<String>,
    /// The file that contains the service certificate.
    pub service_certificate: PathBuf,
}

impl NodeError {
    /// Creates an error for attestation evidence that is missing or proves nothing.
    pub(crate) fn evidence(why: impl ToString) -> Self {
        Self::Evidence(why.to_string())
    }
}

impl From<tokio::task::JoinError> for NodeError {
    fn from(why: tokio::task::JoinError) -> Self {
        Self::Runtime(std::io::Error::other(why))
    }
}

impl From<CertificateError> for NodeError {
    fn from(why: CertificateError) -> Self {
        Self::Certificate(why.to_string())
    }
}

/// Returns a note that states the working directory if the error is about a missing file with a relative path.
/// Otherwise returns an empty string.
fn missing_file_hint(file: &Path, why: &str) -> String {
    let is_missing = file.is_relative() && why.contains("No such file");
    if is_missing { working_directory_hint() } else { String::new() }
}
