//! Restarts a node of a multi-node service from its disk. The node keeps its key, its trusted status and its files.
//!
//! If the node's disk is behind the service, the node fetches what it is missing from the other nodes. It also learns
//! from them whether it has been removed.

use std::{sync::Arc, time::Duration};

use crypto::{AesKey, PublicKey};
use governance::genesis::ResumeMode;
use kv::{State, TxId};
use replication::{GroupRole, MemberRole, Participation, RejoinStatus, member_role, open_member};
use tokio::{
    net::TcpListener,
    task::{JoinHandle, JoinSet},
    time::Instant,
};

use super::{
    ReadLedger, ReadyNode, StartedNode, explain_ledger_error, join, node_record,
    plan::{self, Plan},
    recorded_service,
};
use crate::{
    NodeError, Result,
    cluster::{
        clocks, directory,
        links::{COMMITTED, Links},
    },
    config::Config,
    info::NodeInfo,
    keys::{
        certificates,
        encryption_key::EncryptionKey,
        keystore::{Identity, Keystore, StoredLedgerSecrets},
        ledger_secrets::{ReceivedSecrets, StoredSecrets},
    },
    readiness,
    startup::{files, plan::Machine},
};

/// Interval between checks of the Raft group's status.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Time without a primary after which the node asks whether it has been removed. Also the interval at which it asks
/// again.
const REMOVAL_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Timeout for asking the primary for its last committed transaction.
const COMMITTED_TIMEOUT: Duration = Duration::from_secs(1);
/// Interval at which an unchanged status is logged again.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Advice for a node that cannot reach the other nodes. It comes before any advice to recover the service.
const IF_MOVED: &str =
    "If their addresses have changed, list the new addresses in network.other_nodes and restart this node";

/// The stored keys of a node that belongs to a multi-node service.
pub(super) struct Member {
    keystore: Keystore,
    identity: Identity,
}

/// Returns the keys in the state directory if the Raft log lists this node as part of a multi-node group. `service` is
/// the expected service key, if the configuration specifies one.
///
/// Read errors yield `None`, and are reported by the regular startup that follows.
pub(super) fn find(plan: &Plan<'_>, machine: &Machine, service: Option<&PublicKey>) -> Option<Member> {
    let exists = Keystore::exists(&*machine.disk, &plan.config.state_directory).unwrap_or(false);
    if !exists || plan.config.new_service {
        return None;
    }
    let keystore = plan.open_keystore(&machine.disk).ok()?;
    let identity = keystore.identity().ok()?;
    if service.is_some_and(|service| !identity.belongs_to(service)) {
        return None;
    }
    let options = plan.options(machine.clone(), identity.mac_key, identity.service_certificate.clone());
    let role = member_role(&options, &identity.node_key.public().id());
    matches!(role, Ok(MemberRole::OneOfSeveral)).then_some(Member { keystore, identity })
}

/// Starts the node, and returns once it has caught up with everything that the service has committed.
///
/// # Errors
/// Fails if the node's files are corrupt, or with [`NodeError::Removed`] if the service has removed the node.
pub(super) async fn start(
    mut plan: Plan<'_>,
    member: Member,
    machine: Machine,
    build_digest: JoinHandle<String>,
) -> Result<StartedNode> {
    let Member { mut keystore, mut identity } = member;
    let config = plan.config;
    let lock = machine.disk.lock(&config.state_directory.join("lock"))?;
    plan.attest_again(&identity).await?;
    plan.reseal_keystore(&mut keystore)?;
    let StoredLedgerSecrets { secrets, next } = keystore.ledger_secrets()?;
    let keystore = Arc::new(keystore);
    let encryption_key = Arc::<EncryptionKey>::default();
    encryption_key.persist_in(keystore.clone())?;
    let prepared = next.clone().map_or_else(AesKey::generate, Ok)?;
    let stored = StoredSecrets::from_previous_process(keystore.clone(), secrets.clone(), prepared);
    let node_id = identity.node_key.public().id();
    let options = plan.options(machine, identity.mac_key, identity.service_certificate.clone());
    let opener = ReceivedSecrets::new(&node_id, &encryption_key, &stored);
    let opened =
        tokio::task::spawn_blocking(move || open_member(options, &secrets, next.as_slice(), Some(opener))).await;
    let opened = opened?;
    let opened = opened.map_err(|why| explain_ledger_error(why, &keystore, config))?;
    recorded_service::check_not_handed_over(opened.state())?;
    let expected = opened.expected_state().clone();
    let mode = recorded_service::mode(&expected)?;
    adopt_ledger_certificates(&mut identity, &expected);
    files::write_outputs(config, &identity)?;
    let config = Arc::new(keep_address(config, &expected, &node_id, &plan.links).await);
    let plan = Plan { config: &config, ..plan };
    let node = plan.describe(&identity, mode, build_digest.await.unwrap_or_default(), opened.last());
    let node = NodeInfo { encryption_key, ..node };

    plan.links.need_others();
    plan.links.set_initial_nodes(&identity, directory::others(&expected, &node_id), expected.tx_id());
    plan.links.set_address_hints(possible_addresses(&config, &expected));
    let transport = plan.links.open(&identity)?;
    // Dropping the set cancels the comparison, which the running node then takes over.
    let mut comparing = JoinSet::new();
    comparing.spawn(clocks::agree_on_time(plan.links.clone(), &expected, &node_id));
    tracing::info!(node = node_id, after = %opened.last(), "rejoining the service");
    let ready = ReadyNode {
        signer: plan::signer(&identity, node_record::claims(&expected))?,
        identity,
        node,
        stored,
        secrets: opened.secrets(),
        ledger: ReadLedger::Opened(Box::new(opened)),
        lock,
    };
    let started = ready.enter_group(&plan, transport, Participation::Returns).await?;
    let returned = ClusterRejoin { started: &started, config: &config, links: &plan.links, expected: &expected };
    if let Err(why) = returned.wait().await {
        // Stop the replica, so that its files are released for the next start.
        let _ = started.replica.stop().await;
        return Err(why);
    }
    plan.links.set_address_hints(config.network.other_nodes.clone());
    Ok(started)
}

/// Replaces the stored certificates with the certificates in the ledger, because they may have been renewed since they
/// were stored.
fn adopt_ledger_certificates(identity: &mut Identity, state: &State) {
    if let Ok(service) = certificates::read_service_certificate(state, identity) {
        identity.service_certificate = service;
    }
    if let Ok(own) = certificates::read_node_certificate(state, identity, &identity.service_certificate) {
        identity.node_certificate = own;
    }
}

/// Returns every address at which any of the other nodes might be reachable. Machines that have moved together may have
/// swapped addresses.
fn possible_addresses(config: &Config, expected: &State) -> Vec<String> {
    let recorded = directory::others(expected, "").map(|(_, address)| address);
    let mut addresses = config.network.other_nodes.clone();
    addresses.extend(recorded.filter(|address| *address != config.network.node_to_node.published));
    addresses
}

/// If the node-to-node port is chosen by the operating system, rebinds to the address that the other nodes already
/// know. Returns the updated configuration.
async fn keep_address(config: &Config, expected: &State, node_id: &str, links: &Links) -> Config {
    let mut config = config.clone();
    if config.network.node_to_node_is_dynamic
        && let Some(known) = directory::node_to_node(expected, node_id)
        && let Ok(listener) = TcpListener::bind(&known.bind).await
    {
        links.listen_on(listener);
        config.network.node_to_node = known;
    }
    config
}

/// Waits for a restarted node to rejoin its service.
struct ClusterRejoin<'a> {
    started: &'a StartedNode,
    config: &'a Config,
    links: &'a Links,
    /// The key-value state that this node read from its own disk at startup.
    expected: &'a State,
}

impl ClusterRejoin<'_> {
    /// Waits until this node has caught up with everything that the service has committed.
    async fn wait(&self) -> Result {
        let begin = Instant::now();
        let mut logged: Option<(String, Instant)> = None;
        let mut next_question = begin + REMOVAL_CHECK_INTERVAL;
        loop {
            if let Some(last) = self.committed().await {
                let _ = tokio::time::timeout(COMMITTED_TIMEOUT, self.started.replica.wait_for_commit(last.seqno)).await;
                let reached = self.started.replica.committed().state.tx_id();
                if reached >= last {
                    tracing::info!(
                        last = %reached,
                        milliseconds = begin.elapsed().as_millis(),
                        "this node has rejoined the service"
                    );
                    return Ok(());
                }
            }
            if Instant::now() >= next_question {
                let StartedNode { identity, node, names, .. } = self.started;
                join::check_still_trusted(self.config, identity, self.expected).await?;
                let announced = join::announce_move(self.config, identity, node, names, self.expected).await;
                if let Err(why) = announced {
                    tracing::debug!(why, "no other node has accepted this node's new address yet");
                }
                next_question = Instant::now() + REMOVAL_CHECK_INTERVAL;
                let status = self.describe();
                let is_new = logged.as_ref().is_none_or(|(last, at)| *last != status || at.elapsed() > LOG_INTERVAL);
                if is_new {
                    tracing::info!("{status}");
                    readiness::announce(&status);
                    logged = Some((status, Instant::now()));
                }
            }
            tokio::select! {
                ended = self.started.replica.stopped() => {
                    return Err(NodeError::Stopped(ended.err().unwrap_or_default()));
                }
                () = tokio::time::sleep(POLL_INTERVAL) => {}
            }
        }
    }

    /// Returns the last transaction that the service has committed, or `None` if there is no primary or it does not
    /// respond.
    async fn committed(&self) -> Option<TxId> {
        if self.started.replica.returning().is_some_and(|returning| !returning.has_leader) {
            return None;
        }
        let group = self.started.replica.group();
        if group.role == GroupRole::Leader {
            let current = tokio::time::timeout(COMMITTED_TIMEOUT, self.started.replica.read_linearizable()).await;
            return Some(current.ok()?.ok()?.state.tx_id());
        }
        self.links.ask(&group.leader?, COMMITTED, COMMITTED_TIMEOUT).await
    }

    /// Returns a status message that describes what this node is waiting for.
    fn describe(&self) -> String {
        let own = self.expected.tx_id();
        let address = |node: &String| {
            let address = directory::others(self.expected, "").find(|(id, _)| id == node).map(|(_, address)| address);
            format!("{} ({})", node.get(..12).unwrap_or(node), address.unwrap_or_else(|| "unknown address".into()))
        };
        match self.started.replica.returning() {
            Some(RejoinStatus { ahead: Some(ahead), has_leader: false, .. }) => format!(
                "this node cannot resume because its disk is out of date. Node {} has committed transaction {}, which \
                 no reachable voter has. Start this node from its most recent disk, or start another node that was a \
                 voter. If those disks are permanently lost, stop all nodes and recover the service from the directory \
                 of the node that has the transaction (see \"Back up and recover\" in the manual)",
                address(&ahead.node),
                ahead.last
            ),
            Some(returning) if !returning.missing.is_empty() && !returning.has_leader => {
                let missing: Vec<_> = returning.missing.iter().map(address).collect();
                let found = returning.answering.iter().map(|(node, end)| format!("{}, log up to {end}", address(node)));
                let found: Vec<_> = found.collect();
                let found = if found.is_empty() { "none".to_owned() } else { found.join("; ") };
                let way_out = match self.started.node.resume != ResumeMode::Recovery {
                    true => {
                        "If their disks are permanently lost, stop this node and recover the service (see \"Back up \
                         and recover\" in the manual)"
                    }
                    false => {
                        "The service was created with `resume: recovery`, so the members must recover it after a \
                         majority of its nodes restart"
                    }
                };
                let missing = missing.join("; ");
                format!(
                    "waiting for other nodes. This node's log ends at transaction {own}. Missing: {missing}. \
                     Reached: {found}. {IF_MOVED}. {way_out}"
                )
            }
            Some(_) => "catching up on missed transactions".to_owned(),
            None => {
                let group = self.started.replica.group();
                let silent = |(id, _): &(&String, &replication::GroupMember)| **id != group.node_id;
                let others: Vec<_> = group.members.iter().filter(silent).map(|(id, _)| address(id)).collect();
                format!(
                    "waiting for a majority of the nodes to start and elect a primary. This node's log ends at \
                     transaction {own}. Other nodes: {}. {IF_MOVED}. If a majority of the disks is permanently lost, \
                     recover the service from the machine with the longest log (see \"Back up and recover\" in the \
                     manual)",
                    others.join("; ")
                )
            }
        }
    }
}
