use std::time::Duration;

use kv::{State, TxId};
use protocol::nodes::NodeStatus;
use replication::{FetchProgress, Participation, Replica, open_fetched};
use tokio::{task::JoinHandle, time::Instant};

use super::{
    Admission, Applicant, Keys, LOG_INTERVAL, ProgressLog, ServiceSettings,
    client::{addresses_of_others, find_running_node},
    member::{self, PreviousNodeRole},
    successor,
};
use crate::{
    NodeError, Result,
    cluster::directory,
    config::Join,
    info::NodeInfo,
    keys::ledger_secrets::{ReceivedSecrets, StoredSecrets},
    startup::{
        ReadLedger, ReadyNode, StartedNode, directories, files, node_record,
        plan::{self, Machine, Plan},
        recover, rejoin, restart,
    },
};

/// Joins the service, and returns once this node has caught up to a state that lists it as trusted.
pub(crate) async fn start(
    plan: Plan<'_>,
    command: &Join,
    machine: Machine,
    build_digest: JoinHandle<String>,
) -> Result<StartedNode> {
    let config = plan.config;
    let disk = machine.disk.clone();
    let state = &config.state_directory;
    if config.new_service {
        return Err(NodeError::NewOrJoined);
    }
    let applicant = Applicant::read(&disk, config, command, machine.guest.clone(), plan.now)?;
    if let Some(member) = rejoin::find(&plan, &machine, Some(&applicant.service.public_key()?)) {
        return rejoin::start(plan, member, machine, build_digest).await;
    }
    let mut replaced = None;
    let mut living = None;
    if applicant.is_replacement {
        let held = disk.lock(&state.join("lock"))?;
        match member::previous_node_role(&plan, &machine)? {
            PreviousNodeRole::Last(last) => {
                tracing::info!("this is the service's only remaining node; resuming the service");
                let claims = node_record::claims(last.ledger.state());
                return restart::start(plan, *last, claims, held, build_digest).await;
            }
            PreviousNodeRole::Replaceable => {}
            PreviousNodeRole::Unknown(why) => living = Some(wait_for_other(&applicant, why).await?),
        }
        replaced = Some(held);
    }
    // A node that has already taken over, and has since lost its Raft log, joins like any other.
    let admission = if command.successor && !applicant.is_replacement {
        None
    } else {
        applicant.join(living).await?
    };
    let Some(Admission { attested, keys }) = admission else {
        return Box::pin(successor::start(plan, &applicant, machine, build_digest)).await;
    };
    if let Some(held) = replaced {
        member::set_aside(config, held)?;
    }
    follow(Plan { attested, ..plan }, machine, keys, build_digest).await
}

/// Waits for another node of the service that can admit this node in place of the previous node, and returns its
/// address. `why` is the reason why the previous node's Raft log cannot be read. Waiting is necessary because the other
/// nodes may come up later after a power loss on all machines.
///
/// # Errors
/// Returns [`NodeError::NoOther`] if the ledger lists no other node, because the previous node may have been the last.
async fn wait_for_other(applicant: &Applicant<'_>, why: NodeError) -> Result<String> {
    let config = applicant.config;
    let state = recover::public_state(config);
    let is_last = state.as_ref().is_some_and(|state| !recover::has_several_nodes(state));
    let state = state.unwrap_or_default();
    let mut answering = find_running_node(config, &applicant.service, &state).await?;
    if answering.is_none() && is_last {
        return Err(NodeError::NoOther { why: Box::new(why) });
    }
    tracing::warn!(%why, "ignoring the previous node's files and joining as a new node");
    let others: Vec<String> = addresses_of_others(config, &state).into_iter().collect();
    let status = format!(
        "waiting for one of these nodes to admit this node: {}. If their disks are permanently lost, stop this node \
         and recover the service (see `cgs service recover --help`)",
        others.join(", ")
    );
    let mut log = ProgressLog::default();
    loop {
        if let Some(address) = answering {
            return Ok(address);
        }
        log.note(&status);
        tokio::time::sleep(applicant.command.retry_timeout).await;
        answering = find_running_node(config, &applicant.service, &state).await?;
    }
}

/// Fetches the ledger from the other nodes and starts replicating it.
async fn follow(plan: Plan<'_>, machine: Machine, keys: Keys, build_digest: JoinHandle<String>) -> Result<StartedNode> {
    let disk = machine.disk.clone();
    let config = plan.config;
    let state = &plan.config.state_directory;
    let Keys {
        identity,
        encryption_key,
        secrets,
        settings: ServiceSettings { resume, claims },
        peers,
        since,
    } = keys;
    directories::create_private(&*disk, state)?;
    let lock = disk.lock(&state.join("lock"))?;
    directories::create_parents(&*disk, &config.ledger.directory)?;
    directories::create_parents(&*disk, &config.snapshots.directory)?;
    let keystore = plan.new_keystore(&disk)?;
    keystore.store_identity(&identity)?;
    let stored = StoredSecrets::store(keystore, &encryption_key, &secrets)?;

    let node = plan.describe(&identity, resume, build_digest.await.unwrap_or_default(), since);
    let node = NodeInfo { encryption_key, ..node };
    let opener = ReceivedSecrets::new(&node.node_id, &node.encryption_key, &stored);
    let ids = peers.iter().map(|peer| peer.node_id.clone()).collect();
    plan.links.set_initial_nodes(
        &identity,
        peers.into_iter().map(|peer| (peer.node_id, peer.address)),
        TxId::default(),
    );
    let transport = plan.links.open(&identity)?;
    let options = plan.options(machine, identity.mac_key, identity.service_certificate.clone());
    replication::fetch_ledger(&options, transport.clone(), ids, &log_progress()).await?;
    let certificate = identity.service_certificate.clone();
    let opened = tokio::task::spawn_blocking(move || open_fetched(options, &secrets, Some(opener), &certificate));
    let opened = opened
        .await
        .map_err(|why| NodeError::Runtime(std::io::Error::other(why)))??;

    files::write_outputs(config, &identity)?;
    let ready = ReadyNode {
        signer: plan::signer(&identity, claims)?,
        identity,
        node,
        stored,
        secrets: opened.secrets(),
        ledger: ReadLedger::Opened(Box::new(opened)),
        lock,
    };
    let started = ready.enter_group(&plan, transport, Participation::Joins).await?;
    catch_up(&started.replica, &started.node.node_id, since).await?;
    Ok(started)
}

/// Returns a callback that logs the progress of fetching the ledger, at most once every few seconds.
fn log_progress() -> impl Fn(FetchProgress) + Send + Sync {
    const INTERVAL: Duration = Duration::from_secs(5);
    let logged = supervisor::Mutex::new(Instant::now());
    move |FetchProgress { fetched, total }| {
        let mut logged = logged.lock();
        if logged.elapsed() >= INTERVAL {
            *logged = Instant::now();
            tracing::info!(fetched, total, "fetching the ledger");
        }
    }
}

/// Waits until this node's state includes transaction `since` and lists the node as trusted.
async fn catch_up(replica: &Replica, node_id: &str, since: TxId) -> Result {
    let mut publications = replica.watch_committed();
    loop {
        let last = replica.committed().state.tx_id();
        if last >= since && is_trusted(&replica.committed().state, node_id) {
            tracing::info!(%last, "this node has joined the service");
            return Ok(());
        }
        tokio::select! {
            ended = replica.stopped() => return Err(NodeError::Stopped(ended.err().unwrap_or_default())),
            changed = publications.changed() => if changed.is_err() {
                return Err(NodeError::Stopped("the ledger is closed".into()));
            },
            () = tokio::time::sleep(LOG_INTERVAL) => {
                tracing::info!(%last, %since, "waiting for the primary to send the rest of the ledger");
            }
        }
    }
}

fn is_trusted(state: &State, node_id: &str) -> bool {
    directory::standing(state, node_id) == Some(NodeStatus::Trusted)
}
