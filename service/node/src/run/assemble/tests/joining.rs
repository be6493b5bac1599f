//! Tests of nodes that join a service over local TLS connections and continue without the first node.

use std::{path::PathBuf, time::Duration};

use governance::join::CLAIMS;
use ledger::tables;
use replication::Replica;
use tokio::{net::TcpListener, sync::watch, task::JoinHandle};

use super::*;
use crate::{
    NodeError,
    cluster::links::Links,
    config::Address,
    server::{
        http::{self as server, Endpoint},
        tls,
    },
    startup::attestation,
};

/// The service's first node, with the interface that joining nodes contact.
struct FirstTestNode {
    running: RunningTestNode,
    fixture: Fixture,
    address: String,
    stop: watch::Sender<bool>,
}

async fn listen() -> (TcpListener, Address) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (listener, Address { bind: address.clone(), published: address })
}

impl FirstTestNode {
    async fn start() -> Self {
        Self::start_in(None).await
    }

    /// Starts a service in the given SEV-SNP guest, or on the virtual platform if there is none.
    async fn start_in(guest: Option<attestation::Guest>) -> Self {
        let mut fixture = Fixture::new();
        let (stop, stopping) = watch::channel(false);
        fixture.guest = guest;
        let (others, node_to_node) = listen().await;
        let mut config = Config::clone(&fixture.parsed());
        config.network.node_to_node = node_to_node;
        let links = Links::new(others, stopping.clone());
        let started = fixture.start_linked(Arc::new(config.clone()), links, now()).await.unwrap();
        let running = RunningTestNode::connect(started, &config);
        let (listener, Address { bind, .. }) = listen().await;
        let certificates = tls::CertificateResolver::empty();
        let identity = &running.ready.identity;
        certificates.replace(&identity.node_certificate, &identity.node_key).unwrap();
        let tls = Some(tls::server_config(certificates, &[b"http/1.1"]).unwrap());
        let endpoint =
            Endpoint { interface: running.interface.clone(), listener, tls, idle_timeout: Duration::from_secs(60) };
        tokio::spawn(server::serve(endpoint, running.dispatcher.clone(), stopping));
        Self { running, fixture, address: bind, stop }
    }

    fn replica(&self) -> &Replica {
        self.running.ready.service.replica()
    }

    /// Starts a node that joins this service.
    async fn join(&self) -> JoiningTestNode {
        let mut fixture = Fixture::new();
        fixture.guest.clone_from(&self.fixture.guest);
        let certificate = fixture.path("pinned.pem");
        fs::copy(self.fixture.path("service_cert.pem"), &certificate).unwrap();
        fixture.config["command"] = json!({
            "type": "Join",
            "service_certificate_file": certificate,
            "join": { "target_rpc_address": self.address, "retry_timeout": "20ms" },
        });
        JoiningTestNode::start(fixture).await
    }

    /// Joins a new node and then stops it. Returns the node's ID and its fixture.
    async fn joined_and_stopped(&self) -> (String, Fixture) {
        let joining = self.join().await;
        let id = self.pending().await;
        self.trust(&id).await;
        self.replica().add_learner(&id).await.unwrap();
        // Stop the node, because its directories are locked while it runs.
        let JoinedTestNode { node, fixture, .. } = joining.joined().await;
        node.replica.stop().await.unwrap();
        (id, fixture)
    }

    /// Waits until a node has asked to join, and returns its ID.
    async fn pending(&self) -> String {
        let mut changes = self.replica().watch_committed();
        loop {
            let state = self.replica().state();
            let is_pending = |value: &kv::Versioned| String::from_utf8_lossy(&value.value).contains(r#""Pending""#);
            let found = state.iter(tables::NODES_INFO).find(|(_, value)| is_pending(value));
            if let Some((id, _)) = found {
                return String::from_utf8(id.to_vec()).unwrap();
            }
            changes.changed().await.unwrap();
        }
    }

    /// Waits until a joining node is admitted, and returns its ID. A TEE node needs no vote, because its evidence is
    /// sufficient while the service has never been opened. Any other node is marked as trusted, as a vote would do.
    async fn admitted(&self) -> String {
        if self.fixture.guest.is_none() {
            let id = self.pending().await;
            self.trust(&id).await;
            return id;
        }
        let own = &self.running.ready.service.node().node_id;
        let mut changes = self.replica().watch_committed();
        loop {
            let state = self.replica().state();
            if let Some((id, _)) = state.iter(tables::NODES_INFO).find(|(id, _)| *id != own.as_bytes()) {
                return String::from_utf8(id.to_vec()).unwrap();
            }
            changes.changed().await.unwrap();
        }
    }

    /// Marks a node as trusted, as a vote would.
    async fn trust(&self, id: &str) {
        let service = &self.running.ready.service;
        let mut tx = Tx::new(self.replica().state());
        let mut record: Value = serde_json::from_slice(&tx.get(tables::NODES_INFO, id.as_bytes()).unwrap()).unwrap();
        record["status"] = "Trusted".into();
        let request = record["certificate_signing_request"].as_str().unwrap();
        let validity = crypto::issue::Validity { from: now() - 60, days: 1 };
        let identity = service.identity();
        let certificate = governance::Issuer::endorse(identity, request, validity, &identity.service_certificate);
        tx.put(tables::NODES_ENDORSED_CERTIFICATES, id.to_owned(), certificate.unwrap().to_pem());
        tx.put(tables::NODES_INFO, id.to_owned(), record.to_string());
        self.replica().submit(PendingTransaction::new(tx, [0; 32])).await.unwrap();
    }
}

/// A test node that is waiting to join.
struct JoiningTestNode {
    started: JoinHandle<(Fixture, Result<StartedNode, NodeError>)>,
    directory: PathBuf,
    /// Dropping this sender closes the connections to other nodes.
    stop: watch::Sender<bool>,
}

struct JoinedTestNode {
    node: StartedNode,
    fixture: Fixture,
    /// Dropping this sender closes the connections to other nodes.
    stop: watch::Sender<bool>,
}

impl JoiningTestNode {
    async fn start(fixture: Fixture) -> Self {
        let (listener, address) = listen().await;
        let (stop, stopping) = watch::channel(false);
        let links = Links::new(listener, stopping);
        let mut config = Config::clone(&fixture.parsed());
        config.network.node_to_node = address;
        let directory = fixture.path("data/ledger.state");
        let started = tokio::spawn(async move {
            let started = fixture.start_linked(Arc::new(config), links, now()).await;
            (fixture, started)
        });
        Self { started, directory, stop }
    }

    async fn joined(self) -> JoinedTestNode {
        let (fixture, started) = tokio::time::timeout(Duration::from_secs(60), self.started).await.unwrap().unwrap();
        JoinedTestNode { node: started.unwrap(), fixture, stop: self.stop }
    }

    async fn refused(self) -> String {
        let (_, started) = tokio::time::timeout(Duration::from_secs(60), self.started).await.unwrap().unwrap();
        started.map(drop).unwrap_err().to_string()
    }
}

/// Adds node `id` to the given voters, as the membership task would.
async fn promote(replica: &Replica, id: &str, voters: &[&str]) {
    replica.set_voters(&voters.iter().chain([&id]).map(|id| (*id).to_owned()).collect()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn joined_nodes_continue_without_first_node() {
    let first = FirstTestNode::start().await;
    let own = first.running.ready.service.node().node_id.clone();
    let mut joined = Vec::new();
    for _ in 0..2 {
        first.running.write(PRIVATE, "before").await;
        let joining = first.join().await;
        let id = first.pending().await;
        let state = first.replica().state();
        assert!(state.get(CLAIMS, id.as_bytes()).is_some());
        // A node that is waiting to be trusted has not received any keys.
        tokio::time::sleep(Duration::from_millis(200)).await;
        assert!(!joining.started.is_finished() && !joining.directory.exists());
        first.trust(&id).await;
        first.replica().add_learner(&id).await.unwrap();
        let new = joining.joined().await;
        assert_eq!(new.node.node.node_id, id);
        let state = new.node.replica.state();
        assert_eq!(state.get(PRIVATE, b"k").unwrap().value, "before", "it reads the private tables");
        joined.push(new);
    }
    let ids: Vec<_> = joined.iter().map(|peer| peer.node.node.node_id.clone()).collect();
    promote(first.replica(), &ids[1], &[&own, &ids[0]]).await;
    first.stop.send_replace(true);
    first.running.stop().await;

    let leader = async {
        let mut view = joined[0].node.replica.watch_group();
        view.wait_for(|view| view.leader.as_ref().is_some_and(|leader| ids.contains(leader))).await.unwrap().clone()
    };
    let leader = tokio::time::timeout(Duration::from_secs(20), leader).await.unwrap().leader.unwrap();
    let (next, other) = if leader == ids[0] { (0, 1) } else { (1, 0) };
    let next = &joined[next].node;
    let other = &joined[other].node;
    let written = loop {
        let mut tx = Tx::new(next.replica.state());
        tx.put(PRIVATE, "k", "after");
        if let Ok(written) = next.replica.submit(PendingTransaction::new(tx, [0; 32])).await {
            break written;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    };
    other.replica.wait_for_commit(written.seqno).await.unwrap();
    assert_eq!(other.replica.committed().state.get(PRIVATE, b"k").unwrap().value, "after");
}

#[tokio::test(flavor = "multi_thread")]
async fn restarted_node_keeps_its_identity() {
    let first = FirstTestNode::start().await;
    let (id, fixture) = first.joined_and_stopped().await;

    first.running.write(PRIVATE, "missed").await;
    let JoinedTestNode { node, fixture, .. } = JoiningTestNode::start(fixture).await.joined().await;
    assert_eq!(node.node.node_id, id);
    let state = node.replica.state();
    assert_eq!(state.get(PRIVATE, b"k").unwrap().value, "missed", "it has what was written while it was away");
    assert!(!fixture.path("data/ledger.state.earlier").exists());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn node_removed_while_offline_learns_of_removal() {
    let first = FirstTestNode::start().await;
    let (id, fixture) = first.joined_and_stopped().await;

    first.replica().remove_members(&[id.clone()].into()).await.unwrap();
    let mut tx = Tx::new(first.replica().state());
    tx.remove(tables::NODES_INFO, id);
    first.replica().submit(PendingTransaction::new(tx, [0; 32])).await.unwrap();
    let why = JoiningTestNode::start(fixture).await.refused().await;
    assert!(why.contains("the members rejected its request"), "{why}");
}

/// Both voters are needed while a removed primary hands over, and a node exits as soon as it learns that it was
/// removed.
#[tokio::test(flavor = "multi_thread")]
async fn removed_node_is_informed_only_after_losing_its_vote() {
    let first = FirstTestNode::start().await;
    let joining = first.join().await;
    let id = first.pending().await;
    first.trust(&id).await;
    first.replica().add_learner(&id).await.unwrap();
    let second = joining.joined().await;
    let service = &first.running.ready.service;
    let own = service.node().node_id.as_str();
    promote(first.replica(), &id, &[own]).await;

    let mut tx = Tx::new(first.replica().state());
    tx.put(tables::NODES_INFO, id.clone(), r#"{"status":"Retired"}"#);
    first.replica().submit(PendingTransaction::new(tx, [0; 32])).await.unwrap();
    let key = second.node.identity.node_key.public();
    let refusal = async || service.admission(key).await.map(drop).unwrap_err().code;
    assert_eq!(refusal().await, "NodeVotes");
    promote(first.replica(), own, &[]).await;
    assert_eq!(refusal().await, "NodeRetired");
}

/// The attestation agents in Azure containers cannot bind a nonce.
#[tokio::test(flavor = "multi_thread")]
async fn tee_node_joins_without_nonce_in_evidence() {
    let first = FirstTestNode::start_in(Guest::new().behind_agent()).await;
    let joining = first.join().await;
    let id = first.admitted().await;
    first.replica().add_learner(&id).await.unwrap();
    let joined = joining.joined().await;
    assert_eq!((joined.node.node.node_id, joined.node.node.quote.format), (id, "AMD_SEV_SNP_v1"));
    assert!(!joined.fixture.state("sealing_key.sealed").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn joining_node_rejects_wrong_service_certificate() {
    let first = FirstTestNode::start().await;
    let other = FirstTestNode::start().await;
    fs::copy(other.fixture.path("service_cert.pem"), first.fixture.path("service_cert.pem")).unwrap();
    let joining = first.join().await;
    let directory = joining.directory.clone();
    let why = joining.refused().await;
    assert!(why.contains("was not issued by the service in command.service_certificate_file"), "{why}");
    assert!(!directory.exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_join_reports_claim_and_aborts_startup() {
    let first = FirstTestNode::start().await;
    let mut tx = Tx::new(first.replica().state());
    for (measurement, _) in tx.entries(tables::NODES_VIRTUAL_MEASUREMENTS) {
        tx.remove(tables::NODES_VIRTUAL_MEASUREMENTS, measurement);
    }
    first.replica().submit(PendingTransaction::new(tx, [0; 32])).await.unwrap();
    let why = first.join().await.refused().await;
    assert!(why.contains("does not allow the node's measurement") && why.contains("Allowed values: none"), "{why}");
}

#[tokio::test(flavor = "multi_thread")]
async fn joining_node_stops_when_its_request_is_rejected() {
    let first = FirstTestNode::start().await;
    let joining = first.join().await;
    let refuse = async {
        for _ in 0..100 {
            let id = first.pending().await;
            // The node's pending record is removed in a loop, because a node that has not yet seen its pending status
            // asks to join again.
            tokio::time::sleep(Duration::from_millis(300)).await;
            let mut tx = Tx::new(first.replica().state());
            tx.remove(tables::NODES_INFO, id);
            first.replica().submit(PendingTransaction::new(tx, [0; 32])).await.unwrap();
        }
    };
    let why = tokio::select! {
        why = joining.refused() => why,
        () = refuse => panic!("the node asks again and again"),
    };
    assert!(why.contains("the members rejected its request"), "{why}");
}

#[tokio::test(flavor = "multi_thread")]
async fn last_remaining_node_resumes_service() {
    the_last_node_resumes(None).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn last_remaining_tee_node_resumes_service() {
    the_last_node_resumes(Guest::new().direct_access()).await;
}

/// Checks that the last node can resume the service by itself. All other nodes have left, so none could readmit it.
async fn the_last_node_resumes(guest: Option<attestation::Guest>) {
    let first = FirstTestNode::start_in(guest).await;
    let joining = first.join().await;
    let id = first.admitted().await;
    first.replica().add_learner(&id).await.unwrap();
    let JoinedTestNode { node, fixture, stop } = joining.joined().await;
    let own = first.running.ready.service.node().node_id.clone();
    first.replica().set_voters(&[id.clone()].into()).await.unwrap();
    let mut view = node.replica.watch_group();
    let leads = view.wait_for(|view| view.leader.as_ref() == Some(&id));
    tokio::time::timeout(Duration::from_secs(20), leads).await.unwrap().unwrap();
    node.replica.remove_members(&[own].into()).await.unwrap();
    node.replica.stop().await.unwrap();
    drop((node, stop));
    first.stop.send_replace(true);
    assert_eq!(JoiningTestNode::start(fixture).await.joined().await.node.node.node_id, id);
}
