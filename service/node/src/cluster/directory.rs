//! The node directory, which tracks the address of each node and which nodes may connect to this one.

pub(crate) mod own_record;

use std::{
    collections::BTreeMap,
    future::pending,
    sync::{Arc, OnceLock},
    time::Duration,
};

use arc_swap::ArcSwap;
use crypto::Certificate;
use governance::service;
use handler::Table;
use kv::{State, Tx, TxId, lossy};
use ledger::tables;
use node_transport::{Directory, ServiceId};
use protocol::nodes::{NodeInterface, NodeRecord, NodeStatus};
use replication::Replica;
use serde_json::Value;
use tokio::time::sleep;

use crate::{config::Address, keys::keystore::Identity};

pub(crate) const NODES: Table = Table::plain(tables::NODES_INFO);

/// Minimum delay between checks of the committed state, which changes every millisecond under load.
const CHECK_PAUSE: Duration = Duration::from_millis(100);

/// The service's nodes, with their addresses and status, as recorded in this node's committed state. While this node is
/// joining, the directory instead holds the node list that the service sent on admission.
#[derive(Default)]
pub(crate) struct NodeDirectory {
    replica: OnceLock<Replica>,
    known: ArcSwap<DirectorySnapshot>,
    /// Additional addresses, not recorded in the ledger, at which any of the other nodes may be reachable.
    hints: ArcSwap<Vec<String>>,
}

#[derive(Debug, Default)]
struct DirectorySnapshot {
    /// IDs of the transactions that last changed the node table and the service record. `None` until the snapshot has
    /// been read from this node's own state.
    changed: Option<(TxId, TxId)>,
    /// The transaction as of which the initial node list is valid, if that list came from a state ahead of this node's
    /// own. The directory keeps that list until this node's own state reaches the transaction.
    since: TxId,
    own: String,
    service: Option<Certificate>,
    created: Option<String>,
    others: BTreeMap<String, Node>,
}

#[derive(Debug)]
struct Node {
    address: String,
    standing: NodeStatus,
}

/// Returns a node's record, or `None` if it is missing from `state` or corrupt.
pub(crate) fn record(state: &State, node_id: &str) -> Option<Value> {
    NODES.get_from(state, node_id).ok()?
}

/// Returns a node's status, or `None` if the node has no valid record.
pub(crate) fn standing(state: &State, node_id: &str) -> Option<NodeStatus> {
    NodeRecord::new(&record(state, node_id)?).status()
}

/// Returns the ID and record of every node. A corrupt record is returned as null, so that the other nodes are still
/// listed.
pub(crate) fn records(state: &State) -> impl Iterator<Item = (String, Value)> {
    state.iter(tables::NODES_INFO).map(|(id, stored)| (lossy(id), NODES.parse(&stored.value).unwrap_or_default()))
}

/// Returns the ID and record of every trusted node.
pub(crate) fn trusted(state: &State) -> impl Iterator<Item = (String, Value)> {
    records(state).filter(|(_, record)| NodeRecord::new(record).is_trusted())
}

/// Returns the ID and address of every trusted or retired node, other than `own`, that has not yet left the service.
pub(crate) fn others<'a>(state: &'a State, own: &'a str) -> impl Iterator<Item = (String, String)> + 'a {
    let others = records(state).filter(move |(id, _)| id != own);
    others.filter_map(|(id, record)| {
        let Node { address, standing } = Node::from_record(&record);
        matches!(standing, NodeStatus::Trusted | NodeStatus::Retired).then_some((id, address))
    })
}

/// Returns a node's bind and published addresses for node-to-node traffic, as recorded in `state`.
pub(crate) fn node_to_node(state: &State, node_id: &str) -> Option<Address> {
    let record = record(state, node_id)?;
    let interface = NodeInterface::new(NodeRecord::new(&record).node_to_node_interface);
    Some(Address { bind: interface.bind_address?.to_owned(), published: interface.published_address?.to_owned() })
}

/// Returns the last transaction that changed a node record.
pub(crate) fn last_change(state: &State) -> TxId {
    state.changed(tables::NODES_INFO)
}

/// Waits until a node record has changed after the transaction `seen`, which comes from [`last_change`].
pub(crate) async fn changed_after(replica: &Replica, seen: TxId) {
    let mut committed = replica.watch_committed();
    while last_change(&replica.committed().state) == seen {
        if committed.changed().await.is_err() {
            // The replica has stopped publishing commits because the node is about to stop, so wait forever.
            pending::<()>().await;
        }
        sleep(CHECK_PAUSE).await;
    }
}

impl NodeDirectory {
    /// Sets this node's identity, and the nodes (ID and address) to use until its own state reaches transaction
    /// `since`.
    pub(crate) fn set_initial_nodes(
        &self,
        identity: &Identity,
        nodes: impl IntoIterator<Item = (String, String)>,
        since: TxId,
    ) {
        let node = |(id, address)| (id, Node { address, standing: NodeStatus::Trusted });
        self.known.store(Arc::new(DirectorySnapshot {
            changed: None,
            since,
            own: identity.node_key.public().id(),
            service: Some(identity.service_certificate.clone()),
            created: None,
            others: nodes.into_iter().map(node).collect(),
        }));
    }

    /// Sets additional addresses, not recorded in the ledger, at which any of the other nodes may be reachable.
    pub(crate) fn set_address_hints(&self, hints: Vec<String>) {
        self.hints.store(Arc::new(hints));
    }

    pub(crate) fn has_identity(&self) -> bool {
        !self.known.load().own.is_empty()
    }

    /// Switches the directory to reading nodes from the committed state of `replica`.
    pub(crate) fn attach(&self, replica: &Replica) {
        // The replica is set only once per node, so any later call is ignored.
        let _ = self.replica.set(replica.clone());
    }

    /// Returns whether the committed state lists another node as trusted.
    pub(crate) fn trusts(&self, node_id: &str) -> bool {
        self.current_snapshot().others.get(node_id).is_some_and(|node| node.standing == NodeStatus::Trusted)
    }

    fn current_snapshot(&self) -> Arc<DirectorySnapshot> {
        let known = self.known.load_full();
        let Some(replica) = self.replica.get() else {
            return known;
        };
        let committed = replica.committed();
        let state = &committed.state;
        let changed = (state.changed(tables::NODES_INFO), state.changed(tables::SERVICE_INFO));
        // Keep the known node list if nothing has changed, or if the committed state is too old to replace it. A
        // joining node may start from an old state that does not list the node yet.
        if known.changed == Some(changed)
            || state.tx_id().seqno < known.since.seqno
            || state.get(tables::NODES_INFO, known.own.as_bytes()).is_none()
        {
            return known;
        }
        let read = Arc::new(DirectorySnapshot::read(state, changed, &known));
        self.known.store(read.clone());
        read
    }
}

impl DirectorySnapshot {
    fn read(state: &State, changed: (TxId, TxId), before: &Self) -> Self {
        let service = service::record(&mut Tx::new(state.clone())).ok();
        let certificate = service.as_ref().and_then(|record| Certificate::from_pem(&record.cert).ok());
        let others = records(state).filter(|(id, _)| *id != before.own);
        Self {
            changed: Some(changed),
            since: before.since,
            own: before.own.clone(),
            service: certificate.or_else(|| before.service.clone()),
            created: service.and_then(|record| record.current_service_create_txid),
            others: others.map(|(id, record)| (id, Node::from_record(&record))).collect(),
        }
    }

    /// Returns whether `certificate` is a node certificate issued by the service. Certificates of previous services are
    /// also signed by the service, so CA certificates are excluded.
    fn endorses(&self, certificate: &[u8]) -> bool {
        let (Some(service), Ok(certificate)) = (&self.service, Certificate::from_der(certificate)) else {
            return false;
        };
        !certificate.may_sign_certificates() && certificate.verify_issued_by(service).is_ok()
    }
}

impl Node {
    /// Parses a node record. A corrupt record is treated as a node that has retired and left.
    fn from_record(record: &Value) -> Self {
        let node = NodeRecord::new(record);
        let address = NodeInterface::new(node.node_to_node_interface).published_address;
        Self { address: address.unwrap_or_default().to_owned(), standing: node.status().unwrap_or(NodeStatus::Left) }
    }
}

impl Directory for NodeDirectory {
    /// Returns the service's ID for the handshake between nodes. Returns `None` if there are no other nodes, so that a
    /// lone node accepts no connections.
    fn service(&self) -> Option<ServiceId> {
        let known = self.current_snapshot();
        let key = known.service.as_ref().filter(|_| !known.others.is_empty())?.public_key().ok()?.id();
        Some(ServiceId { key, created: known.created.clone() })
    }

    /// Returns a node's candidate addresses. Retired nodes remain reachable, so that they can learn that they have left
    /// the cluster.
    fn addresses(&self, node_id: &str) -> Vec<String> {
        let known = self.current_snapshot();
        let node = known.others.get(node_id);
        let Some(node) = node.filter(|node| node.standing != NodeStatus::Pending) else {
            return Vec::new();
        };
        let hints = self.hints.load();
        let others = hints.iter().filter(|hint| **hint != node.address);
        std::iter::once(&node.address).chain(others).cloned().collect()
    }

    /// Admits trusted nodes, and retired nodes that have not left yet. Also admits a pending or unknown node whose
    /// certificate the service has endorsed, which proves that the node is trusted. This node's state may be lagging,
    /// and the quorum may depend on a node that it does not know yet.
    fn admits(&self, node_id: &str, certificate: &[u8]) -> bool {
        let known = self.current_snapshot();
        match known.others.get(node_id).map(|node| node.standing) {
            Some(NodeStatus::Trusted | NodeStatus::Retired) => true,
            Some(NodeStatus::Left) => false,
            Some(NodeStatus::Pending) | None => node_id != known.own && known.endorses(certificate),
        }
    }
}

#[cfg(test)]
mod tests {
    use crypto::{Curve, SigningKey, issue};
    use kv::WriteSet;
    use serde_json::json;

    use super::*;

    const VALIDITY: issue::Validity = issue::Validity { from: 1_700_000_000, days: 1 };

    fn key() -> SigningKey {
        SigningKey::generate(Curve::P384).unwrap()
    }

    /// Builds a directory snapshot from a state that contains the given node records.
    fn read(records: &[(&str, Value)], before: &DirectorySnapshot) -> DirectorySnapshot {
        let mut state = State::default();
        let mut writes = WriteSet::default();
        for (id, record) in records {
            writes.put(tables::NODES_INFO, (*id).to_owned(), record.to_string());
        }
        state.apply(TxId::new(2, 1), &writes);
        DirectorySnapshot::read(&state, (TxId::new(2, 1), TxId::default()), before)
    }

    fn directory(known: DirectorySnapshot) -> NodeDirectory {
        NodeDirectory { known: ArcSwap::from_pointee(known), ..NodeDirectory::default() }
    }

    #[test]
    fn only_cluster_members_are_admitted() {
        let record =
            |status: &str| json!({ "status": status, "node_to_node_interface": { "published_address": "h:1" } });
        let mut gone = record("Retired");
        gone["retired_committed"] = json!(true);
        let before = DirectorySnapshot { own: "own".into(), ..DirectorySnapshot::default() };
        let records = [
            ("own", record("Trusted")),
            ("trusted", record("Trusted")),
            ("pending", record("Pending")),
            ("leaving", record("Retired")),
            ("gone", gone),
            ("damaged", json!(7)),
        ];
        let nodes = directory(read(&records, &before));
        let names = ["own", "trusted", "pending", "leaving", "gone", "damaged", "unknown"];
        let which = |is: &dyn Fn(&str) -> bool| names.into_iter().filter(|name| is(name)).collect::<Vec<_>>();
        assert_eq!(which(&|name| nodes.admits(name, &[])), ["trusted", "leaving"]);
        assert_eq!(which(&|name| nodes.trusts(name)), ["trusted"]);
        assert_eq!(which(&|name| nodes.addresses(name) == ["h:1"]), ["trusted", "leaving", "gone"]);
        nodes.set_address_hints(vec!["h:1".into(), "h:2".into()]);
        assert_eq!(nodes.addresses("trusted"), ["h:1", "h:2"]);
        assert_eq!(nodes.addresses("pending"), [""; 0]);
    }

    #[test]
    fn unknown_nodes_need_service_endorsement() {
        let service_key = key();
        let other_key = key();
        let node = key();
        let service = issue::service_certificate(&service_key, "CN=s", VALIDITY).unwrap();
        let other = issue::service_certificate(&other_key, "CN=s", VALIDITY).unwrap();
        let endorse = |key, by| issue::node_certificate(node.public(), "CN=n", &[], VALIDITY, key, by).unwrap();
        let id = node.public().id();
        let known = |own: &str| DirectorySnapshot {
            own: own.into(),
            service: Some(service.clone()),
            ..DirectorySnapshot::default()
        };
        let good = endorse(&service_key, &service);
        assert!(directory(known("own")).admits(&id, good.der()));
        assert!(!directory(known(&id)).admits(&id, good.der()), "a copy of this node");
        assert!(!directory(known("own")).admits(&id, endorse(&other_key, &other).der()));
        let earlier = issue::endorse_earlier_service(&other, &service_key, &service).unwrap();
        assert!(
            !directory(known("own")).admits(&other_key.public().id(), earlier.der()),
            "the key of an earlier service"
        );
        let retired = read(&[(&id, json!({ "status": "Retired", "retired_committed": true }))], &known("own"));
        assert!(!directory(retired).admits(&id, good.der()));
    }

    #[test]
    fn lone_node_accepts_no_connections() {
        let service = issue::service_certificate(&key(), "CN=s", VALIDITY).unwrap();
        let before = DirectorySnapshot { own: "own".into(), service: Some(service), ..DirectorySnapshot::default() };
        let own = ("own", json!({ "status": "Trusted" }));
        assert_eq!(directory(read(std::slice::from_ref(&own), &before)).service(), None);
        assert!(directory(read(&[own, ("other", json!({ "status": "Trusted" }))], &before)).service().is_some());
    }
}
