//! Starts a node that the service has admitted.

use std::time::Duration;

use kv::{State, TxId};
use protocol::nodes::NodeStatus;
use replication::{FetchProgress, Participation, Replica, open_fetched};
use tokio::time::Instant;

use super::{Keys, LOG_INTERVAL, ServiceSettings};
use crate::{
    NodeError, Result,
    cluster::directory,
    info::NodeInfo,
    keys::ledger_secrets::{ReceivedSecrets, StoredSecrets},
    startup::{
        ReadLedger, ReadyNode, StartedNode, directories, files,
        plan::{self, Machine, Plan},
    },
};

/// Fetches the ledger from the other nodes and starts replicating it.
pub(super) async fn follow(plan: Plan<'_>, machine: Machine, keys: Keys, build_digest: String) -> Result<StartedNode> {
    let disk = machine.disk.clone();
    let config = plan.config;
    let state = &plan.config.state_directory;
    let Keys { identity, encryption_key, secrets, settings: ServiceSettings { resume, claims }, peers, since } = keys;
    directories::create_private(&*disk, state)?;
    let lock = disk.lock(&state.join("lock"))?;
    directories::create_parents(&*disk, &config.ledger.directory)?;
    directories::create_parents(&*disk, &config.snapshots.directory)?;
    let keystore = plan.new_keystore(&disk)?;
    keystore.store_identity(&identity)?;
    let stored = StoredSecrets::store(keystore, &encryption_key, &secrets)?;

    let node = plan.describe(&identity, resume, build_digest, since);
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
    let opened = opened.await??;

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
    let logged = parking_lot::Mutex::new(Instant::now());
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
