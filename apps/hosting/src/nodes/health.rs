//! Cluster health, as reported by `cgs node list` and `cgs status`.

mod outage;

use std::{collections::BTreeSet, time::Duration};

use client::{Acknowledgement, Consensus, NodeRecord, NodeRole, Service};
use crypto::Certificate;
use tasks::{error::Result, hint::Hint, hint::Note, note, short};
use text_diff::one_line;

use super::{
    lookup::addresses,
    node_config::{certificate_name, host, is_dns_name},
};
use outage::{Outage, SILENCE_THRESHOLD_MS};

/// Number of missing log entries at which a node is reported as lagging.
const LAG_THRESHOLD: u64 = 100;

/// A service's nodes, together with their consensus state and any outage.
pub struct ClusterStatus {
    pub nodes: Vec<NodeRecord>,
    pub consensus: Consensus,
    outage: Option<Outage>,
}

impl ClusterStatus {
    /// Fetches the cluster's status. Waits up to `limit` for a primary, since an election may be in progress.
    pub async fn read(service: &Service, limit: Duration) -> Result<Self> {
        let consensus = service.consensus_within(limit).await?;
        // List the nodes after looking for the primary, so that the primary serves the request if one was found. Other
        // nodes may be lagging, or unaware that they have been removed.
        let nodes = service.nodes().await?;
        let outage = Outage::find(service, &nodes, &consensus).await?;
        Ok(Self { nodes, consensus, outage })
    }

    /// Returns the nodes that respond to this client during an outage, or `None` if a primary has reported on their
    /// health.
    pub fn responding_nodes(&self) -> Option<&BTreeSet<String>> {
        let outage = self.outage.as_ref().filter(|_| !self.consensus.is_from_primary())?;
        Some(&outage.answering)
    }

    /// Returns a node's role. While there is no primary, the previous primary is reported as a backup.
    pub fn role(&self, id: &str) -> Option<NodeRole> {
        match self.consensus.role(id) {
            Some(NodeRole::Primary) if self.responding_nodes().is_some() => Some(NodeRole::Backup),
            role => role,
        }
    }

    /// Describes a node's replication health or, if there is no primary, whether the node responds.
    pub fn health(&self, id: &str) -> NodeHealth {
        match self.responding_nodes().filter(|_| self.role(id).is_some()) {
            None => health(id, &self.consensus),
            Some(answering) if answering.contains(id) => NodeHealth::Responding,
            Some(_) => NodeHealth::NoResponse,
        }
    }

    /// Summarises how many nodes the service has and how many are not responding. Returns `None` for a single
    /// responsive node.
    pub fn summary(&self) -> Option<String> {
        match (self.members().count(), self.unresponsive().count()) {
            (0 | 1, 0) => None,
            (all, 0) if self.consensus.is_from_primary() => Some(format!("{all}, all responding")),
            (all, 0) => Some(all.to_string()),
            (all, 1) => Some(format!("{all}, 1 not responding")),
            (all, silent) => Some(format!("{all}, {silent} not responding")),
        }
    }

    /// Returns the IDs of the nodes that replicate the ledger.
    pub fn members(&self) -> impl Iterator<Item = &str> {
        self.nodes.iter().map(|node| node.id.as_str()).filter(|id| self.role(id).is_some())
    }

    /// Returns the IDs of the nodes that are known not to be responding.
    pub fn unresponsive(&self) -> impl Iterator<Item = &str> {
        self.members().filter(|id| match self.responding_nodes() {
            Some(answering) => !answering.contains(*id),
            None => self.is_unresponsive(id),
        })
    }

    /// Describes the outage if there is one, or else each node that is not responding or cannot reach the primary.
    pub fn faults(&self) -> Vec<Note> {
        match &self.outage {
            Some(outage) => vec![outage.text(&self.nodes, &self.consensus)],
            None => self.nodes.iter().filter_map(|node| self.fault(node)).collect(),
        }
    }

    fn fault(&self, node: &NodeRecord) -> Option<Note> {
        if self.is_unresponsive(&node.id) {
            return Some(self.describe_unresponsive(node));
        }
        let primary = self.consensus.address(self.consensus.primary_id.as_deref()?);
        (self.health(&node.id) == NodeHealth::CannotReachPrimary).then(|| {
            note!(
                "{} cannot connect to the primary at {} (network.node_to_node_interface), so it rejects writes. Allow \
                 connections between the nodes in both directions",
                short(&node.id),
                one_line(primary.unwrap_or("-"))
            )
        })
    }

    /// Warns about each node that replicates at a DNS name which another node also serves, as version 0.3 configured a
    /// first node (D192).
    pub fn shared_names(&self) -> impl Iterator<Item = Note> {
        self.members().filter_map(|id| {
            let address = self.consensus.address(id).filter(|address| is_dns_name(host(address)))?;
            self.nodes
                .iter()
                .filter(|other| other.id != id && self.role(&other.id).is_some())
                .filter_map(|other| Certificate::from_pem(other.certificate.as_ref()?).ok())
                .find(|certificate| certificate.host_names().contains(&certificate_name(host(address))))?;
            Some(note!(
 "warning: {} replicates at {}, but other nodes also use that name. If the name leads to them, this node \
                 cannot rejoin after a restart", short(id), one_line(address)).then(Hint::PublishOwnAddress))
        })
    }

    /// Returns the reasons why trusted nodes are not yet voters, excluding nodes already reported as unresponsive.
    pub fn waiting(&self) -> impl Iterator<Item = &str> {
        let is_silent =
            |why: &str| self.nodes.iter().any(|node| self.is_unresponsive(&node.id) && why.contains(&node.id));
        let waiting = self.consensus.waiting.iter().map(String::as_str);
        waiting.filter(move |why| self.outage.is_none() && !is_silent(why))
    }

    /// Returns whether a node is not responding to the primary.
    fn is_unresponsive(&self, id: &str) -> bool {
        let answer = self.consensus.acks.get(id);
        answer.is_some_and(|answer| answer.last_received_ms.is_none_or(|silence| silence >= SILENCE_THRESHOLD_MS))
    }

    /// Describes an unresponsive node, including the address at which the primary tries to reach it.
    fn describe_unresponsive(&self, node: &NodeRecord) -> Note {
        let known = self.consensus.acks.get(&node.id).and_then(|answer| answer.last_received_ms);
        let asked = self.consensus.address(&node.id).or_else(|| addresses(node).first().copied()).unwrap_or("-");
        let id = short(&node.id);
        let place = format!("at {} (network.node_to_node_interface)", one_line(asked));
        if known.is_none() && self.consensus.role(&node.id) == Some(NodeRole::Learner) {
            return note!(
                "{id} has not yet responded to the primary's requests {place}. A newly trusted node may still be \
                 joining. If it does not respond within a minute, check the node and its address"
            );
        }
        let since = known.map_or("has not responded to the current primary's requests".into(), |silence| {
            format!("has not responded for {} s to the primary's requests", silence / 1000)
        });
        note!("{id} {since} {place}. Check the node and its address").then(Hint::ReplaceNode)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
pub enum NodeHealth {
    /// The node is the primary, or a responsive backup that lacks fewer than `LAG_THRESHOLD` entries.
    #[display("ok")]
    UpToDate,
    /// The node responds, but lacks at least `LAG_THRESHOLD` entries.
    #[display("{entries} entries behind")]
    Behind { entries: u64 },
    /// The node responds, but the primary does not know its lag yet.
    #[display("receiving the ledger")]
    ReceivingLedger,
    /// The node responds to the primary, but cannot open a connection to it in order to forward requests.
    #[display("cannot reach the primary")]
    CannotReachPrimary,
    /// The node is the primary, but cannot reach a majority.
    #[display("no quorum")]
    NoQuorum,
    /// The node last responded to the primary this long ago.
    #[display("no response for {} s", _0.as_secs())]
    Silent(Duration),
    /// The node has not responded to the current primary or, if there is no primary, to this client.
    #[display("no response")]
    NoResponse,
    /// There is no primary, but the node responds to this client.
    #[display("responding")]
    Responding,
    /// The primary reports nothing about the node.
    #[display("-")]
    Unknown,
}

/// Describes a node's replication health, as reported by the primary.
pub fn health(id: &str, group: &Consensus) -> NodeHealth {
    match group.acks.get(id) {
        None if group.primary_id.as_deref() != Some(id) => NodeHealth::Unknown,
        None if group.has_quorum == Some(false) => NodeHealth::NoQuorum,
        None => NodeHealth::UpToDate,
        Some(Acknowledgement { last_received_ms: None, .. }) => NodeHealth::NoResponse,
        Some(Acknowledgement { last_received_ms: Some(silence), .. }) if *silence >= SILENCE_THRESHOLD_MS => {
            NodeHealth::Silent(Duration::from_millis(*silence))
        }
        Some(ack) if ack.cannot_reach_primary => NodeHealth::CannotReachPrimary,
        Some(Acknowledgement { lag: Some(lag), .. }) if *lag < LAG_THRESHOLD => NodeHealth::UpToDate,
        Some(Acknowledgement { lag: Some(lag), .. }) => NodeHealth::Behind { entries: *lag },
        Some(_) => NodeHealth::ReceivingLedger,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn group(consensus: Value, outage: Option<Outage>) -> ClusterStatus {
        let node = |id: &str| serde_json::from_value(json!({ "nodeId": id, "status": "Trusted" })).unwrap();
        ClusterStatus {
            nodes: ["a", "b", "c"].map(node).into(),
            consensus: serde_json::from_value(consensus).unwrap(),
            outage,
        }
    }

    #[test]
    fn d192_only_a_shared_replication_name_is_reported() {
        let key = crypto::SigningKey::generate(crypto::Curve::P256).unwrap();
        let warnings = |address: &str| {
            let configs = json!([{ "nodes": { "a": { "address": address }, "b": {} } }]);
            let mut group = group(json!({ "primary_id": "a", "leadership_state": "Leader", "configs": configs }), None);
            for node in &mut group.nodes {
                let own = format!("dNSName:{}.example", node.id);
                let names = [own.as_str(), "dNSName:cgs.example", "dNSName:localhost", "iPAddress:127.0.0.1"];
                let validity = crypto::issue::Validity { from: 0, days: 1 };
                let certificate = crypto::issue::self_signed(&key, "CN=node", &names.map(str::to_owned), validity);
                node.certificate = Some(certificate.unwrap().to_pem());
            }
            group.shared_names().collect::<Vec<_>>()
        };
        assert_eq!(warnings("cgs.example:8090")[0].hints, [Hint::PublishOwnAddress]);
        // Node c is not in the cluster.
        for own in ["a.example:8090", "c.example:8090", "localhost:8090", "127.0.0.1:8090"] {
            assert!(warnings(own).is_empty(), "{own}");
        }
    }

    #[test]
    fn node_health_reflects_primary_report() {
        let group: Consensus = serde_json::from_value(json!({
            "primary_id": "a", "leadership_state": "Leader", "has_quorum": true,
            "acks": {
                "b": { "lag": 3, "last_received_ms": 12 }, "c": { "lag": null, "last_received_ms": null },
                "d": { "lag": 5000, "last_received_ms": 12 }, "e": { "lag": 0, "last_received_ms": 35_700 },
            },
        }))
        .unwrap();
        let shown = ["a", "b", "c", "d", "e", "f"].map(|id| health(id, &group).to_string());
        assert_eq!(shown, ["ok", "ok", "no response", "5000 entries behind", "no response for 35 s", "-"]);
    }

    #[test]
    fn node_that_cannot_connect_to_primary_is_reported() {
        let consensus = json!({
            "primary_id": "a", "leadership_state": "Leader", "has_quorum": true,
            "acks": {
                "b": { "lag": 0, "last_received_ms": 12 },
                "c": { "lag": 0, "last_received_ms": 12, "cannot_reach_primary": true },
            },
            "configs": [{ "nodes": { "a": { "address": "10.0.0.5:8090" }, "b": {}, "c": {} } }],
        });
        let group = group(consensus, None);
        assert_eq!(["b", "c"].map(|id| group.health(id)), [NodeHealth::UpToDate, NodeHealth::CannotReachPrimary]);
        let faults = group.faults();
        assert_eq!(faults.len(), 1, "{faults:?}");
        assert!(faults[0].starts_with("c cannot connect to the primary at 10.0.0.5:8090 "), "{faults:?}");
    }

    #[test]
    fn unresponsive_node_is_reported_with_its_address() {
        let voting = group(
            json!({
                "primary_id": "a", "leadership_state": "Leader", "has_quorum": true,
                "acks": { "b": { "lag": 0, "last_received_ms": 12 }, "c": { "lag": 9, "last_received_ms": null } },
                "configs": [{ "nodes": { "a": {}, "b": {}, "c": { "address": "10.0.0.7:8090" } } }],
            }),
            None,
        );
        let faults = voting.faults();
        assert!(
            faults[0].starts_with("c has not responded to the current primary's requests at 10.0.0.7:8090 "),
            "{faults:?}"
        );
        assert_eq!(faults[0].hints, [Hint::ReplaceNode]);
    }

    #[test]
    fn joining_node_is_reported_as_not_yet_responding() {
        let group = group(
            json!({
                "primary_id": "a", "leadership_state": "Leader", "has_quorum": true,
                "acks": { "b": { "lag": 0, "last_received_ms": 12 }, "c": { "lag": 9, "last_received_ms": null } },
                "configs": [{ "nodes": { "a": {} } }], "learners": { "b": {}, "c": { "address": "10.0.0.7:8090" } },
                "waiting": ["node c is trusted and does not answer", "other"],
            }),
            None,
        );
        let faults = group.faults();
        assert!(
            faults[0].starts_with("c has not yet responded to the primary's requests at 10.0.0.7:8090 "),
            "{faults:?}"
        );
        assert!(!faults[0].contains("replace"), "{faults:?}");
        assert_eq!((faults.len(), group.waiting().collect::<Vec<_>>()), (1, vec!["other"]));
        assert_eq!(group.summary().as_deref(), Some("3, 1 not responding"));
    }

    #[test]
    fn unresponsive_previous_primary_is_not_healthy() {
        let consensus = json!({
            "primary_id": "a", "leadership_state": "Follower", "configs": [{ "nodes": { "a": {} } }], "learners": { "b": {} },
        });
        let group = group(consensus, Some(Outage::from_responding(["b".to_owned()])));
        assert_eq!(["a", "b", "c"].map(|id| group.health(id).to_string()), ["no response", "responding", "-"]);
        assert_eq!(group.role("a"), Some(NodeRole::Backup));
        assert_eq!(group.summary().as_deref(), Some("2, 1 not responding"));
    }
}
