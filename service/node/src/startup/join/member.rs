//! A node that belonged to the service before it starts: whether it still does, the renewal of its record, and its earlier
//! directories.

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
use protocol::JsonFields;
use replication::{MemberRole, ReplicationError, log::LogError, member_role};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::{
    client::{Client, Failure, QUESTION_TIMEOUT, first_answer, published},
    protocol::{Addresses, JOIN_PATH, JoinRequest, JoinResponse},
};
use crate::{
    NodeError, Result,
    cluster::directory,
    config::{CommandKind, Config},
    info::NodeInfo,
    keys::keystore::{Identity, Keystore, StoredLedgerSecrets},
    startup::{
        attestation::{self, Guest},
        directories::has_ledger,
        files,
        plan::{Machine, Plan},
        recover::Intact,
        unreadable,
    },
};

/// Time within which one of the other nodes takes the record of this one.
const RECORD_TIMEOUT: Duration = Duration::from_secs(5);

/// Asks the other nodes, at all addresses that `state` and the configuration name, whether the service still trusts this one. Only
/// a primary with a majority answers that.
///
/// # Errors
/// [`NodeError::Removed`]
pub(crate) async fn check_standing(config: &Config, identity: &Identity, state: &State) -> Result {
    let mut questions = JoinSet::new();
    for address in addresses(config, identity, state) {
        let key = Some((&identity.node_key, &identity.self_signed));
        let mut client = Client::new(&address, true, &identity.service_certificate, key)?;
        questions.spawn(async move {
            client
                .send::<JoinResponse>(Method::GET, JOIN_PATH, None)
                .await
                .map(drop)
        });
    }
    let standing = first_answer(questions, QUESTION_TIMEOUT, |answer| match answer {
        Ok(()) => Some(Ok(())),
        Err(Failure::Refused { code, why }) if ["NodeRetired", "NodeUnknown"].contains(&code.as_str()) => {
            Some(Err(NodeError::Removed { why }))
        }
        // Asked again later.
        Err(_) => None,
    });
    standing.await.ok().flatten().unwrap_or(Ok(()))
}

/// Returns the addresses of other nodes for clients: those in a state, and the one that this node once joined at.
fn addresses(config: &Config, identity: &Identity, state: &State) -> Vec<String> {
    let own = identity.node_key.public().id();
    let mut found = published(state, &own);
    if let CommandKind::Join(join) = &config.command.kind {
        found.push(join.target_rpc_address.clone());
    }
    found.sort();
    found.dedup();
    found
}

/// Sends the request that renews the record of this node to the others at once, since machines that have moved leave silent addresses
/// behind. One that has it forwards it to the primary.
///
/// # Errors
/// No node has taken it.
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
    let taken = first_answer(attempts, RECORD_TIMEOUT, |attempt| {
        attempt.map_err(|why| last = why).ok()
    });
    match taken.await {
        Ok(taken) => taken.ok_or(last),
        Err(_) => Err("no other node responded in time".into()),
    }
}

/// Sends the addresses of this node to the others, if the ledger has earlier ones: until the primary knows where this node is, it
/// sends nothing here.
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

/// Generates the key of the node for ledger secrets, unless there is one. That takes long.
///
/// # Errors
/// The key cannot be generated or stored.
pub(crate) async fn generate_key(node: &NodeInfo) -> Result<(), String> {
    let key = node.encryption_key.clone();
    let generated = tokio::task::spawn_blocking(move || key.pair().map(drop).map_err(|why| why.to_string()));
    generated.await.map_err(|why| why.to_string())?
}

/// Returns the request that brings the record of this node up to date: its addresses, its software and its key for ledger
/// secrets; `None` if the record says the same.
///
/// # Errors
/// A key cannot be generated or stored.
pub(crate) fn renew_record(
    config: &Config,
    identity: &Identity,
    node: &NodeInfo,
    names: &[String],
    state: &State,
) -> Result<Option<JoinRequest>> {
    let stored = directory::record(state, &node.node_id).unwrap_or_default();
    let pair = node.encryption_key.pair()?;
    let addresses = Addresses::of(&config.network);
    let quote = node.quote.record();
    let level = stored.number("format_level").unwrap_or(1);
    let is_current = stored.text("encryption_pub_key") == Some(&pair.public)
        && stored.get(governance::resume::KEEPS_KEY) == Some(&Value::Bool(true))
        && stored.get("node_to_node_interface") == Some(&json!(addresses.node_to_node_interface))
        && stored.get("rpc_interfaces") == Some(&json!(addresses.rpc_interfaces))
        && stored.get("quote_info") == Some(&json!(quote))
        && level == replication::FORMAT_LEVEL;
    if is_current {
        return Ok(None);
    }
    let subject = &config.node_certificate.subject_name;
    // The node belongs to the service already, so it also starts without this file.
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

// The directories of an earlier node.
//
// A node that belongs to its group comes back as itself ([`returning`](crate::startup::rejoin)). One whose log does not
// name it, since it had not joined completely, or whose log cannot be read, joins as a new node. The old files are set aside
// as soon as the service has trusted the new one, since a service that decides has everything that was committed. Until then
// they may be needed for a recovery.

/// Returns whether the directories are those of an earlier node of this service.
///
/// # Errors
/// [`NodeError::JoinOver`] if they belong to another service, or their keys cannot be read.
pub(super) fn has_earlier_node(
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
    let is_same = Keystore::exists(&**disk, state)?
        && attestation::open_keystore(guest, disk, state)
            .and_then(|keystore| keystore.identity())
            .inspect_err(|why| tracing::warn!("{why}"))
            .is_ok_and(|earlier| *earlier.service_key.public() == service);
    if is_same {
        Ok(true)
    } else {
        Err(NodeError::JoinOver { found })
    }
}

/// Role that an earlier node had in its service.
pub(super) enum EarlierNode {
    /// The last voter: nobody else can continue the service.
    Last(Box<Intact>),
    /// One of several, or it had not joined completely.
    Replaceable,
    /// Its raft log cannot be read, for this reason, so it may have been any.
    Unknown(NodeError),
}

/// Opens the ledger of an earlier node, if that was the last voter of its service.
///
/// # Errors
/// The disk fails, or the files of the last node are damaged: no other node could admit it.
pub(super) fn earlier_node(plan: &Plan<'_>, machine: &Machine) -> Result<EarlierNode> {
    let keystore = plan.open_keystore(&machine.disk)?;
    let identity = keystore.identity()?;
    let StoredLedgerSecrets { secrets, next } = keystore.ledger_secrets()?;
    let options = plan.options(machine.clone(), identity.mac_key, identity.service_certificate.clone());
    match replication::open(options, &secrets, next.as_slice()) {
        Ok(ledger) if ledger.is_only_voter(&identity.node_key.public().id()) => {
            Ok(EarlierNode::Last(Box::new(Intact {
                keystore,
                identity,
                ledger,
            })))
        }
        Ok(_) => Ok(EarlierNode::Replaceable),
        Err(ReplicationError::Disk(why) | ReplicationError::Log(LogError::Disk(why))) => Err(why.into()),
        Err(why) => {
            let options = plan.options(machine.clone(), identity.mac_key, identity.service_certificate);
            match member_role(&options, &identity.node_key.public().id()) {
                Ok(MemberRole::Last) => Err(unreadable(why, &keystore, plan.config)),
                Ok(_) => {
                    // Of a node that has not joined completely, for example. The service knows more.
                    tracing::warn!(%why, "ignoring the previous node's files and joining as a new node");
                    Ok(EarlierNode::Replaceable)
                }
                Err(_) => Ok(EarlierNode::Unknown(unreadable(why, &keystore, plan.config))),
            }
        }
    }
}

/// Finds a file of an earlier node.
fn leftover(disk: &dyn Disk, config: &Config) -> Result<Option<PathBuf>> {
    let ledger = &config.ledger.directory;
    let state = &config.state_directory;
    let snapshots = &config.snapshots.directory;
    if has_ledger(disk, ledger)? {
        return Ok(Some(ledger.clone()));
    }
    let names = |directory: &PathBuf| {
        if disk.exists(directory)? {
            disk.list(directory)
        } else {
            Ok(Vec::new())
        }
    };
    let is_key = |name: &String| name == "identity.sealed" || Keystore::comes_after_identity(name);
    if let Some(name) = names(state)?.into_iter().find(is_key) {
        return Ok(Some(state.join(name)));
    }
    let snapshot = names(snapshots)?
        .into_iter()
        .find(|name| name.parse::<SnapshotName>().is_ok());
    Ok(snapshot.map(|name| snapshots.join(name)))
}

/// Renames the directories of the earlier node to `….earlier`, in place of those of the node before it.
///
/// # Errors
/// [`NodeError::SetAside`], for example if one is a mount point. Nothing is changed then.
pub(super) fn set_aside(config: &Config) -> Result {
    let directories = [
        &config.ledger.directory,
        &config.state_directory,
        &config.snapshots.directory,
    ];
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
                // The error names the first failure.
                let _ = std::fs::rename(aside, directory);
            }
            return Err(NodeError::SetAside {
                directory: directory.clone(),
                why,
            });
        }
        tracing::info!(from = %directory.display(), to = %aside.display(), "moved the previous node's files aside");
        renamed.push((directory, aside));
    }
    Ok(())
}
