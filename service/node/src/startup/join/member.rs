//! Handles a node that already belonged to the service before this start: checks whether it still does, renews its
//! record, and deals with its previous directories.

use std::{
    ffi::OsString,
    io::ErrorKind,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use crypto::{Certificate, issue};
use disk::Disk;
use http::Method;
use kv::State;
use ledger::snapshot::SnapshotName;
use protocol::{codes, nodes::NodeRecord};
use replication::{MemberRole, ReplicationError, log::LogError, member_role};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::{
    client::{BROADCAST_TIMEOUT, Client, Failure, first_accepted_result, published_except},
    protocol::{Addresses, JOIN_PATH, JoinRequest, JoinResponse},
};
use crate::{
    NodeError, Result,
    cluster::directory,
    config::{CommandKind, Config},
    info::NodeInfo,
    keys::keystore::{Identity, Keystore, KeystoreError, StoredLedgerSecrets},
    startup::{
        attestation::{self, Guest},
        directories::has_ledger,
        explain_ledger_error, files,
        plan::{Machine, Plan},
        recover::IntactServiceState,
    },
};

/// Timeout for one of the other nodes to accept this node's updated record.
const RECORD_TIMEOUT: Duration = Duration::from_secs(5);

/// Asks the other nodes, at every address in `state` and the configuration, whether the service still trusts this node.
/// Only a primary with a quorum can respond to that.
///
/// # Errors
/// Returns [`NodeError::Removed`] if the service has removed this node.
pub(crate) async fn check_still_trusted(config: &Config, identity: &Identity, state: &State) -> Result {
    let mut questions = JoinSet::new();
    for address in addresses(config, identity, state) {
        let key = Some((&identity.node_key, &identity.self_signed));
        let mut client = Client::new(&address, true, &identity.service_certificate, key)?;
        questions.spawn(async move { client.send::<JoinResponse>(Method::GET, JOIN_PATH, None).await.map(drop) });
    }
    let standing = first_accepted_result(questions, BROADCAST_TIMEOUT, |answer| match answer {
        Ok(()) => Some(Ok(())),
        Err(Failure::Refused { code, why }) if [codes::NODE_RETIRED, codes::NODE_UNKNOWN].contains(&code.as_str()) => {
            Some(Err(NodeError::Removed { why }))
        }
        // Any other failure does not show whether this node has been removed, so the other nodes are asked again later.
        Err(_) => None,
    });
    standing.await.ok().flatten().unwrap_or(Ok(()))
}

/// Returns the other nodes' client-facing addresses: the addresses in `state`, and the address through which this node
/// originally joined.
fn addresses(config: &Config, identity: &Identity, state: &State) -> Vec<String> {
    let own = identity.node_key.public().id();
    let mut found = published_except(state, &own);
    if let CommandKind::Join(join) = &config.command.kind {
        found.push(join.target_rpc_address.clone());
    }
    found.sort();
    found.dedup();
    found
}

/// Sends the request that renews this node's record to all other nodes in parallel, because machines that have moved
/// leave unresponsive addresses behind. Whichever node receives the request forwards it to the primary.
///
/// # Errors
/// Fails if no node accepts the request.
pub(crate) async fn send_record(
    config: &Config,
    identity: &Identity,
    state: &State,
    request: &JoinRequest,
) -> Result<(), String> {
    let mut attempts = JoinSet::new();
    let request = json!(request);
    for address in addresses(config, identity, state) {
        let key = Some((&identity.node_key, &identity.self_signed));
        let client = Client::new(&address, true, &identity.service_certificate, key);
        let mut client = client.map_err(|why| why.to_string())?;
        let request = request.clone();
        attempts.spawn(async move {
            let sent = client.send::<JoinResponse>(Method::POST, JOIN_PATH, Some(&request));
            match sent.await {
                Ok(_) => Ok(()),
                Err(Failure::Refused { why, .. } | Failure::Unavailable(why)) => Err(format!("{address}: {why}")),
            }
        });
    }
    let mut last = "no other node is known".to_owned();
    let taken = first_accepted_result(attempts, RECORD_TIMEOUT, |attempt| attempt.map_err(|why| last = why).ok());
    match taken.await {
        Ok(taken) => taken.ok_or(last),
        Err(_) => Err("no other node responded in time".into()),
    }
}

/// Sends this node's new addresses to the other nodes if the ledger still has its old addresses. The primary cannot
/// replicate to this node until it knows the new addresses.
pub(crate) async fn announce_move(
    config: &Config,
    identity: &Identity,
    node: &NodeInfo,
    names: &[String],
    state: &State,
) -> Result<(), String> {
    let recorded = directory::node_to_node(state, &node.node_id);
    if recorded.is_none_or(|recorded| recorded.published == config.network.node_to_node.published) {
        return Ok(());
    }
    generate_key(node).await?;
    let request = renew_record(config, identity, node, names, state).map_err(|why| why.to_string())?;
    match request {
        Some(request) => send_record(config, identity, state, &request).await,
        None => Ok(()),
    }
}

/// Generates the node's encryption key for ledger secrets, unless it already exists. Generation is slow, so it runs on
/// a blocking thread.
///
/// # Errors
/// Fails if the key cannot be generated or stored.
pub(crate) async fn generate_key(node: &NodeInfo) -> Result<(), String> {
    let key = node.encryption_key.clone();
    let generated = tokio::task::spawn_blocking(move || key.pair().map(drop).map_err(|why| why.to_string()));
    generated.await.map_err(|why| why.to_string())?
}

/// Builds the request that updates this node's record with its current addresses, names, software and encryption key
/// for ledger secrets. Returns `None` if the record is already up to date.
///
/// # Errors
/// Fails if a key cannot be generated or stored.
pub(crate) fn renew_record(
    config: &Config,
    identity: &Identity,
    node: &NodeInfo,
    names: &[String],
    state: &State,
) -> Result<Option<JoinRequest>> {
    let stored = directory::record(state, &node.node_id).unwrap_or_default();
    let pair = node.encryption_key.pair()?;
    let addresses = Addresses::from_network(&config.network);
    let quote = node.quote.record();
    let stored = NodeRecord::new(&stored);
    let level = stored.supported_level().unwrap_or(1);
    let subject = &config.node_certificate.subject_name;
    let is_current = stored.encryption_key.and_then(Value::as_str) == Some(&pair.public)
        && stored.keeps_encryption_key
        && *stored.node_to_node_interface == json!(addresses.node_to_node_interface)
        && stored.rpc_interfaces == Some(&json!(addresses.rpc_interfaces))
        && *stored.quote_info == json!(quote)
        && issue::has_names(&node.certificates.current().endorsed, subject, names)
        && level == replication::FORMAT_LEVEL;
    if is_current {
        return Ok(None);
    }
    // If the file with the signed statement about this node's host data cannot be read, only log a warning. The node
    // already belongs to the service and can start without the statement.
    let statement = files::statement(config).inspect_err(|why| tracing::warn!("{why}"));
    Ok(Some(JoinRequest {
        code_transparent_statement: statement.unwrap_or_default(),
        certificate_signing_request: issue::signing_request(&identity.node_key, subject, names)?,
        format_level: replication::FORMAT_LEVEL,
        keeps_encryption_key: true,
        node_data: None,
        node_info_network: addresses,
        nonce: None,
        public_encryption_key: pair.public.clone(),
        quote_info: quote,
    }))
}

// Handling of a previous node's directories.
//
// A node that belongs to its Raft group comes back under its own identity ([`returning`](crate::startup::rejoin)). A
// node joins as a new node instead if its log does not list it, because it never finished joining, or if its log cannot
// be read. The old files are set aside once the service has trusted the new node, because a service that can make that
// decision has every committed transaction. Until then, the files may be needed for a recovery.

/// Returns whether the directories belong to a previous node of this service.
///
/// # Errors
/// Returns [`NodeError::JoinOver`] if they belong to another service, or if their keys cannot be read. Returns
/// [`NodeError::Keystore`] if the processor does not unseal the keys.
pub(super) fn has_previous_node(
    disk: &Arc<dyn Disk>,
    config: &Config,
    guest: Option<&Guest>,
    service: &Certificate,
) -> Result<bool> {
    let Some(found) = leftover(&**disk, config)? else {
        return Ok(false);
    };
    let state = &config.state_directory;
    let service = service.public_key()?;
    if Keystore::exists(&**disk, state)? {
        match attestation::open_keystore(guest, disk, state).and_then(|keystore| keystore.identity()) {
            Ok(earlier) if earlier.belongs_to(&service) => return Ok(true),
            Ok(_) => {}
            // These keys may be intact, so the operator must not be told to discard them.
            Err(why @ (KeystoreError::OtherGuest { .. } | KeystoreError::Processor(_))) => return Err(why.into()),
            Err(why) => tracing::warn!("{why}"),
        }
    }
    Err(NodeError::JoinOver { found })
}

/// The role that the previous node in these directories had in its service.
pub(super) enum PreviousNodeRole {
    /// The node was the last voter, so no other node can continue the service.
    Last(Box<IntactServiceState>),
    /// The node was one of several, or had not finished joining.
    Replaceable,
    /// The node's role is unknown, because its Raft log cannot be read for the given reason.
    Unknown(NodeError),
}

/// Determines the previous node's role, and opens its ledger if it was the service's last voter.
///
/// # Errors
/// Fails on a disk error, or if the last voter's files are corrupt, because no other node could readmit it.
pub(super) fn previous_node_role(plan: &Plan<'_>, machine: &Machine) -> Result<PreviousNodeRole> {
    let keystore = plan.open_keystore(&machine.disk)?;
    let identity = keystore.identity()?;
    let StoredLedgerSecrets { secrets, next } = keystore.ledger_secrets()?;
    let options = plan.options(machine.clone(), identity.mac_key, identity.service_certificate.clone());
    let origin = identity.origin.as_ref().map(|attested| &attested.origin);
    let is_successor =
        origin.is_some_and(|origin| origin.is_handover() && origin.node == identity.node_key.public().id());
    match replication::open(options, &secrets, next.as_slice()) {
        Ok(ledger) if ledger.is_only_voter(&identity.node_key.public().id()) => {
            Ok(PreviousNodeRole::Last(Box::new(IntactServiceState { keystore, identity, ledger })))
        }
        Ok(_) => Ok(PreviousNodeRole::Replaceable),
        Err(ReplicationError::RecoveryUnfinished { .. }) if is_successor => Err(NodeError::SuccessorInterrupted),
        Err(ReplicationError::Disk(why) | ReplicationError::Log(LogError::Disk(why))) => Err(why.into()),
        Err(why) => {
            let options = plan.options(machine.clone(), identity.mac_key, identity.service_certificate);
            match member_role(&options, &identity.node_key.public().id()) {
                Ok(MemberRole::Last) => Err(explain_ledger_error(why, &keystore, plan.config)),
                Ok(_) => {
                    // The previous node's ledger cannot be opened, for example because that node never finished
                    // joining. It was not the last voter, and the running service has more recent state, so its files
                    // can be ignored.
                    tracing::warn!(%why, "ignoring the previous node's files and joining as a new node");
                    Ok(PreviousNodeRole::Replaceable)
                }
                Err(_) => Ok(PreviousNodeRole::Unknown(explain_ledger_error(why, &keystore, plan.config))),
            }
        }
    }
}

/// Finds a file or directory left by a previous node.
fn leftover(disk: &dyn Disk, config: &Config) -> Result<Option<PathBuf>> {
    let ledger = &config.ledger.directory;
    let state = &config.state_directory;
    let snapshots = &config.snapshots.directory;
    if has_ledger(disk, ledger)? {
        return Ok(Some(ledger.clone()));
    }
    let names = |directory: &PathBuf| {
        if disk.exists(directory)? { disk.list(directory) } else { Ok(Vec::new()) }
    };
    let is_key = |name: &String| name == "identity.sealed" || Keystore::comes_after_identity(name);
    if let Some(name) = names(state)?.into_iter().find(is_key) {
        return Ok(Some(state.join(name)));
    }
    let snapshot = names(snapshots)?.into_iter().find(|name| name.parse::<SnapshotName>().is_ok());
    Ok(snapshot.map(|name| snapshots.join(name)))
}

/// Renames the previous node's directories to `….earlier`, replacing any directories that were set aside before,
/// and releases the `lock` on the state directory.
///
/// # Errors
/// Returns [`NodeError::SetAside`] if a directory cannot be renamed, for example because it is a mount point. In that
/// case nothing is changed.
pub(super) fn set_aside(config: &Config, lock: impl Sized) -> Result {
    rename_directories(config).or_else(|_| {
        // SMB shares refuse to rename a directory while a file in it, such as the lock file, is open.
        drop(lock);
        rename_directories(config)
    })
}

fn rename_directories(config: &Config) -> Result {
    let directories = [&config.ledger.directory, &config.state_directory, &config.snapshots.directory];
    let mut renamed: Vec<(&Path, PathBuf)> = Vec::new();
    for directory in directories.into_iter().filter(|directory| directory.exists()) {
        let mut aside = OsString::from(directory);
        aside.push(".earlier");
        let aside = PathBuf::from(aside);
        let removed = match std::fs::remove_dir_all(&aside) {
            Err(why) if why.kind() != ErrorKind::NotFound => Err(why),
            _ => std::fs::rename(directory, &aside),
        };
        if let Err(why) = removed {
            for (directory, aside) in renamed {
                // Move the directories that were already renamed back. Errors in doing so are ignored, so that the
                // original failure is reported.
                let _ = std::fs::rename(aside, directory);
            }
            return Err(NodeError::SetAside { directory: directory.clone(), why });
        }
        tracing::info!(from = %directory.display(), to = %aside.display(), "moved the previous node's files aside");
        renamed.push((directory, aside));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A lock that prevents a rename while it is held, by occupying the new name with a file.
    struct BlockingLock(PathBuf);

    impl Drop for BlockingLock {
        fn drop(&mut self) {
            std::fs::remove_file(&self.0).unwrap();
        }
    }

    #[test]
    fn directories_are_set_aside_even_if_the_lock_prevents_renaming() {
        let scratch = tempfile::tempdir().unwrap();
        let path = |name: &str| scratch.path().join(name);
        let mut config = Config::parse(&crate::config::example("127.0.0.1:0", &[]).to_string()).unwrap();
        config.ledger.directory = path("ledger");
        config.state_directory = path("state");
        config.snapshots.directory = path("snapshots");
        for name in ["ledger", "state"] {
            std::fs::create_dir(path(name)).unwrap();
        }
        std::fs::write(path("state.earlier"), "").unwrap();

        set_aside(&config, BlockingLock(path("state.earlier"))).unwrap();
        for name in ["ledger", "state"] {
            assert!(!path(name).exists() && path(&format!("{name}.earlier")).is_dir(), "{name}");
        }
    }
}
