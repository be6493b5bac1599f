use std::path::{Path, PathBuf};

use crypto::shell_path;

use crate::{
    config::{ConfigError, working_directory},
    keys::{certificates::CertificateError, keystore::KeystoreError},
    server::tls::TlsError,
};

/// Result of a step of a node.
pub type Result<T = (), E = NodeError> = std::result::Result<T, E>;

/// An error that prevents a node from starting, or stopped it. Each message says what to do.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NodeError {
    /// The configuration is wrong.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A configured file cannot be used.
    #[error("{setting}: {file}: {why}{}", searched(file, why))]
    File {
        /// The full name of the setting.
        setting: String,
        /// The file.
        file: PathBuf,
        /// Why.
        why: String,
    },
    /// The keys of this node cannot be used for connections to other nodes.
    #[error(transparent)]
    Links(#[from] node_transport::SetupError),
    /// The configuration asks for something that this version does not support.
    #[error("{what} is not supported by this version: {instead}")]
    Unsupported {
        /// The setting.
        what: &'static str,
        /// The alternative.
        instead: &'static str,
    },
    /// The ledger exists, but its keys do not.
    #[error(
        "{ledger} contains a ledger, but its keys are not in {state}. A new service cannot overwrite an existing \
         ledger. Restore the state directory or choose a different ledger directory. If the keys are lost, set \
         `command.type` to Recover and restart the node to recover the service with the members' recovery shares"
    )]
    NoState {
        /// The ledger directory.
        ledger: PathBuf,
        /// The state directory.
        state: PathBuf,
    },
    /// Relative paths of the configuration start at another directory than before.
    #[error(
        "the configured service already has files in {found}, but relative paths are resolved against the working \
         directory, {here}, which does not contain a service. Nothing was changed. Start the node from the service's \
         directory with `{next}` (systemd: WorkingDirectory={folder}). To create a separate service in {here} \
         instead, run `{anew}`"
    )]
    OtherFolder {
        /// A directory of the existing service.
        found: PathBuf,
        /// The directory to start in.
        folder: PathBuf,
        /// The working directory.
        here: PathBuf,
        /// The command that restarts the service.
        next: String,
        /// The command that creates another one.
        anew: String,
    },
    /// The certificate of a service exists, but neither its ledger nor its keys.
    #[error(
        "{certificate} is the certificate of a previous service (command.service_certificate_file), but its ledger \
         is not in {ledger} and its keys are not in {state}. Nothing was changed. If a volume is not mounted, mount \
         it. If it was wiped, restore both directories. Then restart the node. To create a new service instead, run \
         `{anew}`"
    )]
    Emptied {
        /// The file.
        certificate: PathBuf,
        /// The ledger directory.
        ledger: PathBuf,
        /// The state directory.
        state: PathBuf,
        /// The command that creates a new service.
        anew: String,
    },
    /// A snapshot of a service exists, but neither its ledger nor its keys.
    #[error(
        "{file} is a snapshot of a previous service, but its ledger is not in {ledger} and its keys are not in \
         {state}. Nothing was changed. If a volume is not mounted, mount it. If it was wiped, restore both \
         directories. To create a new service instead, move the old snapshots elsewhere or choose a different \
         `snapshots.directory`"
    )]
    OldSnapshot {
        /// The snapshot.
        file: PathBuf,
        /// The ledger directory.
        ledger: PathBuf,
        /// The state directory.
        state: PathBuf,
    },
    /// `--new-service` was given for an existing service.
    #[error(
        "cannot use --new-service because {state} contains the keys of an existing service. Nothing was changed. To \
         restart that service, start the node without this option"
    )]
    NotNew {
        /// The state directory.
        state: PathBuf,
    },
    /// The ledger differs from the one that this node wrote.
    #[error("{source}. To examine the ledger, run `cgs ledger verify {}`", shell_path(ledger))]
    Damaged {
        /// The ledger directory.
        ledger: PathBuf,
        /// The first mismatch.
        source: Box<replication::ReplicationError>,
    },
    /// The files of the node beside the ledger are damaged, incomplete, or from another time.
    #[error(
        "{0}. If you have no such backup, or if a recovery was interrupted, set `command.type` to Recover to recover \
         the service with the members' recovery shares"
    )]
    LostLog(Box<replication::ReplicationError>),
    /// The state directory has files of a service, but not its keys.
    #[error(
        "{left} belongs to a service whose keys (identity.sealed) are missing. A new service cannot overwrite an \
         existing service. Restore the complete state directory, or choose a different one (`node_state.directory`)"
    )]
    NoIdentity {
        /// The remaining file.
        left: PathBuf,
    },
    /// The keys belong to another service or node.
    #[error(
        "{state}: the keys in identity.sealed do not match the {whose} in the ledger. Restore the complete state \
         directory from the same backup as the ledger directory. If you have no such backup, or if a recovery was \
         interrupted, set `command.type` to Recover"
    )]
    OtherKeys {
        /// The state directory.
        state: PathBuf,
        /// `service` or `node`.
        whose: &'static str,
    },
    /// The service never restarts from its keys.
    #[error(
        "the service was created with `resume: recovery`, so it cannot restart and must be recovered with the \
         members' recovery shares. Nothing was changed. Set `command.type` to Recover and start the node again"
    )]
    Resume,
    /// The ledger has no resume mode.
    #[error("the ledger does not record a resume mode, so it was not written by cgs")]
    NoResumeMode,
    /// The ledger secrets are missing.
    #[error(
        "the ledger exists, but the state directory contains no ledger secrets (ledger_secrets.sealed). Restore the \
         complete state directory from the same backup as the ledger. If you have no such backup, set `command.type` \
         to Recover to recover the service with the members' recovery shares"
    )]
    NoSecret,
    /// Attestation evidence is required, but missing or invalid.
    #[error("the node cannot start because attestation failed: {0}")]
    Evidence(String),
    /// The service exists already, and its node on SEV-SNP has kept its keys in memory.
    #[error(
        "the service keys in {state} were sealed with a key that only existed in the memory of a previous SEV-SNP \
         node. Nothing was changed. To recover the service with the members' recovery shares, keep both directories, \
         set `command.type` to Recover and restart the node. To create a new service, use different directories"
    )]
    ProtectedResume {
        /// The state directory.
        state: PathBuf,
    },
    /// The ledger ends during a recovery.
    #[error(
        "the node stopped during a recovery, before the service was reopened. Nothing was changed. Set \
         `command.type` to Recover and restart the node. The recovery will start over with a new service certificate"
    )]
    UnfinishedRecovery,
    /// There is no ledger to recover a service from.
    #[error(
        "`command.type` is Recover, but {ledger} contains no ledger to recover from. Nothing was changed. Copy all \
         of the service's chunk files (ledger_*) into that directory, or mount the volume that contains them"
    )]
    NoLedger {
        /// The ledger directory.
        ledger: PathBuf,
    },
    /// Another node of the service to recover answers.
    #[error(
        "a node of this service is still running at {address}, so a recovery would create a second, competing \
         service. Nothing was changed. To add this machine to the service as a new node, run `{join}`, which \
         configures new directories. To abandon the running node and recover anyway, stop that node first"
    )]
    ServiceLives {
        /// The address of the other node.
        address: String,
        /// The command that prepares a new node.
        join: String,
    },
    /// The keys or the log of this node are lost, and other nodes of its service answer.
    #[error(
        "this node cannot start from its existing directories, but the service is still running at {address}. To add \
         this machine to the service as a new node, run `{join}`, which configures new directories. Then remove the \
         old node with `cgs node replace`. Cause: {why}"
    )]
    Replaceable {
        /// The address of the other node.
        address: String,
        /// The command that prepares a new node.
        join: String,
        /// The reason.
        why: Box<NodeError>,
    },
    /// The configured recovery was carried out before.
    #[error(
        "`command.type` is Recover, but that recovery has already finished and is not repeated on restart. The \
         service now has key {service}, and this machine has no usable keys for it. Nothing was changed. If other \
         nodes are still running, add this machine to the service as a new node. To recover the service again with \
         the members' recovery shares, run `{next}` and then restart the node"
    )]
    Recovered {
        /// The key ID of the service.
        service: String,
        /// The command that prepares another recovery.
        next: String,
    },
    /// The service to recover has its keys, but does not start with them.
    #[error(
        "the ledger cannot be opened with the service keys in {state}: {why}. Nothing was changed. The node did not \
         start a recovery, because that would discard these keys. To recover the service with the members' recovery \
         shares anyway, set `command.recover.previous_service_identity_file` to the path of the service certificate"
    )]
    KeysRemain {
        /// The state directory.
        state: PathBuf,
        /// Why the ledger cannot be opened.
        why: String,
    },
    /// `--new-service` was given for a recovery.
    #[error(
        "--new-service cannot be used when `command.type` is Recover. Nothing was changed. Remove the option or \
         change the setting"
    )]
    NewOrRecovered,
    /// The ledger is that of a service with several nodes.
    #[error(
        "this node cannot resume the service from its disk because the service has other voting nodes. Nothing was \
         changed. If the service is running, rejoin it as a new node: use empty directories and set `command.type` \
         to Join (`cgs node init --join` writes the configuration). If most nodes are lost, set `command.type` to \
         Recover to recover the service with the members' recovery shares"
    )]
    OneOfSeveral,
    /// The members have removed this node.
    #[error("{why}")]
    Removed {
        /// The answer of the service.
        why: String,
    },
    /// `--new-service` was given for a node that joins.
    #[error(
        "--new-service cannot be used when `command.type` is Join. Nothing was changed. Remove the option or change \
         the setting"
    )]
    NewOrJoined,
    /// The keys or the log of a node are lost, and no other node answers that could admit a new one in its place.
    #[error(
        "{why}. No other node of the service is reachable. If the service has other nodes, start them first, so that \
         you do not need to restore a backup or recover the service"
    )]
    NoOther {
        /// The damage, and the way out if this was the last node.
        why: Box<NodeError>,
    },
    /// The files of an earlier node cannot be set aside.
    #[error(
        "{directory} belongs to a previous node and cannot be renamed: {why}. Nothing was changed. Move its contents \
         elsewhere and restart the node"
    )]
    SetAside {
        /// The directory.
        directory: PathBuf,
        /// Why.
        why: std::io::Error,
    },
    /// A node with files of another service was to join a service.
    #[error(
        "{found} was left by a previous node. Either that node's keys are unreadable, or it belongs to a different \
         service than the one in command.service_certificate_file. Nothing was changed. A joining node receives the \
         ledger from the other nodes and needs empty directories (ledger.directory, node_state.directory, \
         snapshots.directory), so choose different directories or move the existing ones elsewhere. If the previous \
         node's service has no running nodes left, keep the old directories, because you need them to recover that \
         service (set `command.type` to Recover)"
    )]
    JoinOver {
        /// The file or directory.
        found: PathBuf,
    },
    /// The service refuses this node.
    #[error("cannot join the service at {address}: {why}")]
    Join {
        /// The address that was asked.
        address: String,
        /// The reason.
        why: String,
    },
    /// The stored keys cannot be read or written.
    #[error(transparent)]
    Keystore(#[from] KeystoreError),
    /// Keys or certificates cannot be generated.
    #[error(transparent)]
    Crypto(#[from] crypto::CryptoError),
    /// The file system failed.
    #[error(transparent)]
    Disk(#[from] disk::DiskError),
    /// The ledger cannot be opened or written.
    #[error(transparent)]
    Ledger(#[from] replication::ReplicationError),
    /// A part of the ledger cannot be encoded.
    #[error(transparent)]
    Entry(#[from] ledger::LedgerError),
    /// The first transaction of this start cannot be committed.
    #[error("failed to commit the first transaction: {0}")]
    First(#[from] replication::SubmitError),
    /// The members or settings of a new service are invalid.
    #[error(transparent)]
    Consortium(#[from] governance::GovernanceError),
    /// The constitution of a new service is invalid.
    #[error("command.start.constitution_files: the constitution is invalid: {why}. No service was created")]
    Constitution {
        /// The reason.
        why: String,
    },
    /// The script engine cannot be started.
    #[error("cannot run scripts: {0}")]
    Scripts(#[from] sandbox::ScriptError),
    /// An address cannot be listened on.
    #[error(
        "cannot listen on {address}: {why}. If another process is using the address, stop it or configure a \
         different address (network.rpc_interfaces, admin.bind_address)"
    )]
    Listen {
        /// The address.
        address: String,
        /// Why.
        why: std::io::Error,
    },
    /// The TLS configuration is invalid.
    #[error("TLS: {0}")]
    Tls(#[from] TlsError),
    /// The ledger holds a certificate that this node cannot present.
    #[error("{0}")]
    Certificate(String),
    /// The ledger cannot be written any more.
    #[error(
        "the node stopped because it cannot write to the ledger: {0}. No acknowledged writes were lost. Check the \
         disk, then restart the node"
    )]
    Stopped(String),
    /// The runtime cannot be started.
    #[error("cannot start: {0}")]
    Runtime(std::io::Error),
}

impl NodeError {
    /// Attestation evidence is missing or proves nothing.
    pub(crate) fn evidence(why: impl ToString) -> Self {
        Self::Evidence(why.to_string())
    }
}

impl From<CertificateError> for NodeError {
    fn from(why: CertificateError) -> Self {
        Self::Certificate(why.to_string())
    }
}

/// Names the working directory, if a file with a relative path is missing.
fn searched(file: &Path, why: &str) -> String {
    let is_missing = file.is_relative() && why.contains("No such file");
    if is_missing { working_directory() } else { String::new() }
}
