//! Reports the nodes' status when no primary has a quorum.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use client::{Connection, Consensus, NodeRecord, NodeRole, Service};
use itertools::Itertools;
use protocol::nodes::NodeStatus;
use tasks::{error::Result, hint::Hint, hint::Note, manual, note, short};
use tokio::{task::JoinSet, time::timeout};

use crate::nodes::lookup::addresses;

/// Maximum time to wait for a node's response.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Milliseconds without a response after which a node is reported as unresponsive.
pub(super) const SILENCE_THRESHOLD_MS: u64 = 2000;

/// The state of a cluster that cannot commit transactions.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Outage {
    /// Nodes that respond, either to the isolated primary or to this client.
    pub(super) answering: BTreeSet<String>,
    /// Time since the primary last had responses from a majority, if an isolated primary remains.
    since: Option<Duration>,
    /// Address of another node that can reach a primary, when the queried node cannot.
    others_at: Option<String>,
}

impl Outage {
    /// Detects an outage, or returns `None` if the cluster has a working primary.
    pub(super) async fn find(service: &Service, nodes: &[NodeRecord], group: &Consensus) -> Result<Option<Self>> {
        match group.has_quorum {
            Some(true) => Ok(None),
            Some(false) => Ok(Some(Self::from_isolated_primary(nodes, group))),
            // A single-node cluster reports no quorum status, because there are no other nodes to respond.
            None if group.is_from_primary() => Ok(None),
            // This client has not reached a primary, but the nodes may still have one, so check whether the responding
            // node can reach it.
            None => {
                let reaches_primary = timeout(TIMEOUT, service.reaches_primary());
                let (reaches_primary, answering) = tokio::join!(reaches_primary, probe_nodes(service, nodes, group));
                if reaches_primary.unwrap_or(Ok(false))? {
                    return Ok(None);
                }
                let answering = answering?;
                let others_at = answering.iter().find(|node| node.has_primary).map(|node| node.address.clone());
                Ok(Some(Self { others_at, ..Self::from_responding(answering.into_iter().map(|node| node.id)) }))
            }
        }
    }

    /// Creates an outage with no primary, in which only `nodes` respond.
    pub(super) fn from_responding(nodes: impl IntoIterator<Item = String>) -> Self {
        Self { answering: nodes.into_iter().collect(), ..Self::default() }
    }

    fn from_isolated_primary(nodes: &[NodeRecord], group: &Consensus) -> Self {
        let silence = |id: &str| match group.primary_id.as_deref() == Some(id) {
            true => Some(0),
            false => group.acks.get(id).and_then(|answer| answer.last_received_ms),
        };
        let known: BTreeMap<_, _> =
            nodes.iter().filter_map(|node| Some((node.id.clone(), silence(&node.id)?))).collect();
        let mut silences: Vec<_> = voters(nodes, group).map(|node| known.get(&node.id).copied()).collect();
        // The quorum was lost when the last node needed for a majority stopped responding.
        silences.sort_by_key(|silence| silence.unwrap_or(u64::MAX));
        let since = silences.get(silences.len() / 2).copied().flatten().map(Duration::from_millis);
        let answering =
            known.into_iter().filter(|(_, silence)| *silence < SILENCE_THRESHOLD_MS).map(|(id, _)| id).collect();
        Self { answering, since, others_at: None }
    }

    /// Describes the outage and what the operator should do.
    pub(super) fn text(&self, nodes: &[NodeRecord], group: &Consensus) -> Note {
        if let Some(address) = &self.others_at {
            return note!(
                "this node cannot reach the primary, but the node at {address} can. This node is either disconnected \
                 or has been removed from the service, so its information may be out of date"
            )
            .then(Hint::UseOtherNode { address: address.clone() });
        }
        let count = voters(nodes, group).count();
        let silent: Vec<_> = voters(nodes, group).filter(|node| !self.answering.contains(&node.id)).collect();
        let since = self.since.map(|since| format!(" for {} s", since.as_secs())).unwrap_or_default();
        let named = list_nodes(&silent);
        let nothing = "Until then, the service cannot accept changes or release anything to clean rooms.";
        let manual = manual::location();
        // Nodes that run an older version omit removed nodes from the voters, so no silent voter explains the outage.
        let suspects = if silent.is_empty() && count <= 1 { nodes.iter().collect() } else { silent.clone() };
        let removed: Vec<_> = suspects.into_iter().filter(|node| node.status == NodeStatus::Retired).collect();
        if !removed.is_empty() {
            return note!(
                "a removed node stopped before it had handed over: {}. Start it again, together with any other node \
                 that has stopped. The removed node stops automatically once it is no longer needed. {nothing} If the \
                 node is permanently lost, see \"Back up and recover\" in the manual. {manual}",
                list_nodes(&removed)
            );
        }
        if count == 1 && !silent.is_empty() {
            return note!(
                "the only voting node is not responding: {named}. The other nodes only hold a copy of the ledger, so \
                 you must start or reconnect it. {nothing} If the node is permanently lost, recover the service from \
                 one of those copies. See \"Back up and recover\" in the manual. {manual}"
            );
        }
        if silent.len() <= count.saturating_sub(1) / 2 {
            let others = if silent.is_empty() { String::new() } else { format!(" Not responding: {named}.") };
            return note!(
                "there has been no primary{since}, although a majority of the {count} voting nodes are \
                 responding.{others} The nodes elect a primary within seconds once they can reach each other, so \
                 check their connections (network.node_to_node_interface). {nothing}"
            );
        }
        note!(
            "there has been no quorum{since}, with {} of the {count} voting nodes not responding ({named}). The \
             service resumes once you reconnect or restart them, and its members have confirmed any restart. \
             {nothing} If they are permanently lost, recover the service from the longest copy of the ledger. See \
             \"Back up and recover\" in the manual. {manual}",
            silent.len()
        )
    }
}

/// Lists nodes by ID and address.
fn list_nodes(nodes: &[&NodeRecord]) -> String {
    let mut named = nodes.iter().map(|node| match addresses(node).first() {
        Some(address) => format!("{} at {address}", short(&node.id)),
        None => short(&node.id).to_owned(),
    });
    named.join(", ")
}

/// Returns the voting nodes, including the primary.
fn voters<'a>(nodes: &'a [NodeRecord], group: &'a Consensus) -> impl Iterator<Item = &'a NodeRecord> {
    nodes.iter().filter(|node| matches!(group.role(&node.id), Some(NodeRole::Primary | NodeRole::Backup)))
}

struct RespondingNode {
    id: String,
    address: String,
    has_primary: bool,
}

/// Probes each node that is trusted or has not left the cluster yet, and returns those that respond to this client.
async fn probe_nodes(service: &Service, nodes: &[NodeRecord], group: &Consensus) -> Result<Vec<RespondingNode>> {
    let mut asked = JoinSet::new();
    for node in nodes.iter().filter(|node| node.status == NodeStatus::Trusted || group.role(&node.id).is_some()) {
        let addresses = addresses(node);
        let Some((first, others)) = addresses.split_first() else {
            continue;
        };
        let mut connection = Connection::new(first, service.connection().service().clone(), None)?.also_at(others)?;
        if let Some(policy) = service.connection().required() {
            connection = connection.requiring(policy.clone())?;
        }
        let id = node.id.clone();
        let address = (*first).to_owned();
        asked.spawn(async move {
            let service = Service::without_pin(connection);
            timeout(TIMEOUT, service.commit()).await.ok()?.ok()?;
            let has_primary = matches!(timeout(TIMEOUT, service.reaches_primary()).await, Ok(Ok(true)));
            Some(RespondingNode { id, address, has_primary })
        });
    }
    Ok(asked.join_all().await.into_iter().flatten().collect())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn nodes() -> Vec<NodeRecord> {
        let node = |id: &str| {
            let interfaces = json!({ "primary": { "publishedAddress": format!("{id}:8080") } });
            serde_json::from_value(json!({ "nodeId": id, "status": "Trusted", "rpcInterfaces": interfaces })).unwrap()
        };
        ["a", "b", "c"].map(node).into()
    }

    fn group(more: &Value) -> Consensus {
        let mut group = json!({ "primary_id": "a", "configs": [{ "nodes": { "a": {}, "b": {}, "c": {} } }] });
        group.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        serde_json::from_value(group).unwrap()
    }

    #[test]
    fn isolated_primary_reports_silent_nodes_and_duration() {
        let silence = |b: u64, c: u64| json!({ "b": { "last_received_ms": b }, "c": { "last_received_ms": c } });
        let group = group(&json!({ "has_quorum": false, "acks": silence(35_700, 61_000) }));
        let outage = Outage::from_isolated_primary(&nodes(), &group);
        let since = Some(Duration::from_millis(35_700));
        assert_eq!(outage, Outage { since, ..Outage::from_responding(["a".to_owned()]) });
        let text = outage.text(&nodes(), &group);
        assert!(text.starts_with(
            "there has been no quorum for 35 s, with 2 of the 3 voting nodes not responding (b at b:8080, "
        ));
        assert!(text.contains("recover the service"), "{text}");
    }

    #[test]
    fn outage_reports_dead_sole_voter() {
        let outage = Outage::from_responding(["b".to_owned()]);
        let group = json!({ "primary_id": "a", "configs": [{ "nodes": { "a": {} } }], "learners": { "b": {} } });
        let text = outage.text(&nodes(), &serde_json::from_value(group).unwrap());
        assert!(text.starts_with("the only voting node is not responding: a at a:8080. The other nodes"), "{text}");
    }

    #[test]
    fn outage_reports_removed_node_that_has_not_handed_over() {
        let mut nodes = nodes();
        nodes[0].status = NodeStatus::Retired.into();
        let outage = Outage::from_responding(["b".to_owned()]);
        for voters in [json!({ "a": {}, "b": {} }), json!({ "a": {} }), json!({ "b": {} }), json!({})] {
            let group = serde_json::from_value(json!({ "configs": [{ "nodes": voters }] })).unwrap();
            let text = outage.text(&nodes, &group);
            assert!(text.starts_with("a removed node stopped before it had handed over: a at a:8080."), "{text}");
        }
    }

    #[test]
    fn outage_reports_responding_majority_without_primary() {
        let outage = Outage::from_responding(["b".to_owned(), "c".to_owned()]);
        let text = outage.text(&nodes(), &group(&json!({})));
        assert!(
            text.starts_with("there has been no primary, although a majority of the 3 voting nodes are responding."),
            "{text}"
        );
        assert!(text.contains("Not responding: a at a:8080. The nodes elect"), "{text}");
    }
}
