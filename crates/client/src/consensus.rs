//! Cluster status (node roles and replication lag) and the state of an individual node.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use http::Method;
use kv::TxId;
use protocol::api::CommitResponse;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{Body, ClientError, NodeState, Quote, Result, Service};

/// Time allowed for the nodes to elect a primary.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(3);

const PAUSE: Duration = Duration::from_millis(200);

/// An endpoint that only the primary serves.
const PRIMARY_ONLY_PATH: &str = "/app/nonce";

/// A node's role in the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub enum NodeRole {
    /// The node that orders all writes.
    Primary,
    /// A voter that acknowledges writes and can become the primary.
    Backup,
    /// A node that replicates the ledger but does not vote.
    Learner,
}

/// The cluster state as seen by one node (`GET /node/consensus`).
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[non_exhaustive]
pub struct Consensus {
    /// ID of the primary, or `None` if there is no primary or the node does not know it.
    pub primary_id: Option<String>,
    /// Whether a majority of the nodes are responding to the primary. Reported only by the primary of a multi-node
    /// cluster.
    pub has_quorum: Option<bool>,
    /// Each other node's latest acknowledgement to the primary, by node ID. Reported only by the primary.
    #[serde(default)]
    pub acks: BTreeMap<String, Acknowledgement>,
    /// Reasons why the cluster configuration has not yet been changed to match the nodes that the members trust.
    #[serde(default)]
    pub waiting: Vec<String>,
    /// Whether the primary is in the middle of changing the cluster's members or voters. Reported only by the primary.
    #[serde(default)]
    pub is_changing: bool,
    #[serde(default)]
    leadership_state: String,
    #[serde(default)]
    configs: Vec<RaftConfiguration>,
    #[serde(default)]
    learners: BTreeMap<String, Value>,
}

/// A node's latest acknowledgement to the primary.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Acknowledgement {
    /// Number of log entries by which the node is behind.
    pub lag: Option<u64>,
    /// Milliseconds since the node last responded, or `None` if it never has.
    pub last_received_ms: Option<u64>,
    /// Whether the node is running but does not serve clients yet, for example because it is fetching the ledger.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_starting: bool,
    /// Whether the node cannot open a connection to the primary, and therefore cannot forward requests.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cannot_reach_primary: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
struct RaftConfiguration {
    #[serde(default)]
    nodes: BTreeMap<String, Value>,
}

impl Consensus {
    /// Returns whether this state was reported by the primary itself.
    pub fn is_from_primary(&self) -> bool {
        self.leadership_state == "Leader"
    }

    /// Returns the address at which the other nodes reach the given cluster node.
    pub fn address(&self, node_id: &str) -> Option<&str> {
        let voters = self.configs.iter().find_map(|configuration| configuration.nodes.get(node_id));
        voters.or_else(|| self.learners.get(node_id))?.get("address")?.as_str()
    }

    /// Returns a node's role, or `None` if the node is not in the cluster.
    pub fn role(&self, node_id: &str) -> Option<NodeRole> {
        let votes = || self.configs.iter().any(|configuration| configuration.nodes.contains_key(node_id));
        if self.primary_id.as_deref() == Some(node_id) {
            Some(NodeRole::Primary)
        } else if self.learners.contains_key(node_id) {
            Some(NodeRole::Learner)
        } else {
            votes().then_some(NodeRole::Backup)
        }
    }
}

#[derive(Deserialize)]
struct DetailsResponse<T> {
    details: T,
}

#[derive(Deserialize)]
struct NodeList {
    nodes: Vec<NodeListEntry>,
}

#[derive(Deserialize)]
struct NodeListEntry {
    node_id: String,
}

impl Service {
    /// Returns the cluster state as seen by the primary. If no primary can be reached within three seconds, returns
    /// another node's view instead.
    pub async fn consensus(&self) -> Result<Consensus> {
        self.consensus_within(ELECTION_TIMEOUT).await
    }

    /// Like [`Self::consensus`], but looks for a primary for up to `limit`. Every known node is tried at least once.
    pub async fn consensus_within(&self, limit: Duration) -> Result<Consensus> {
        let path = "/node/consensus";
        let started = Instant::now();
        loop {
            let mut seen = None;
            for _ in self.connection().urls() {
                let DetailsResponse::<Consensus> { details } = self.connection().get(path).await?.json(path)?;
                if details.is_from_primary() {
                    return Ok(details);
                }
                seen = Some(details);
                self.connection().use_next_node();
            }
            if started.elapsed() >= limit {
                return Ok(seen.unwrap_or_default());
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Returns whether the current node is in contact with a primary that has a quorum. A backup proves this by
    /// forwarding a request, which the primary accepts only from trusted nodes.
    pub async fn reaches_primary(&self) -> Result<bool> {
        let consensus = self.consensus_within(Duration::ZERO).await?;
        if consensus.is_from_primary() {
            // Treat a missing `has_quorum` as a quorum, because a single-node cluster does not report it.
            return Ok(consensus.has_quorum != Some(false));
        }
        match self.connection().get(PRIMARY_ONLY_PATH).await {
            Err(ClientError::Refused { status: 503, .. }) => Ok(false),
            // Any response other than a 503 shows that the primary was reached. It may be an error because the
            // application is not open yet.
            Ok(_) | Err(ClientError::Refused { .. }) => Ok(true),
            Err(error) => Err(error),
        }
    }

    /// Returns the IDs of retired nodes that have left the cluster, and whose records can therefore be removed.
    pub async fn removable_nodes(&self) -> Result<Vec<String>> {
        let path = "/node/network/removable_nodes";
        let nodes: NodeList = self.connection().get(path).await?.json(path)?;
        Ok(nodes.nodes.into_iter().map(|node| node.node_id).collect())
    }

    /// Removes the record of a [removable](Self::removable_nodes) node.
    ///
    /// # Errors
    /// [`crate::ClientError::Refused`] if the node is not removable.
    pub async fn remove_node_record(&self, node_id: &str) -> Result<()> {
        let path = format!("/node/network/nodes/{node_id}");
        self.connection().send_repeatable(Method::DELETE, &path, Body::Empty).await?.success().map(|_| ())
    }
}

// State, attestation evidence and transactions of an individual node.

impl Service {
    /// Returns the node's state and resume mode (`GET /node/state`).
    pub async fn node_state(&self) -> Result<NodeState> {
        self.connection().get("/node/state").await?.json("/node/state")
    }

    /// Returns the node's attestation evidence (`GET /node/quotes/self`).
    pub async fn quote(&self) -> Result<Quote> {
        self.connection().get("/node/quotes/self").await?.json("/node/quotes/self")
    }

    /// Returns the ID of the last committed transaction (`GET /node/commit`).
    pub async fn commit(&self) -> Result<TxId> {
        let answer: CommitResponse = self.connection().get("/node/commit").await?.json("/node/commit")?;
        answer.transaction_id.parse().map_err(|why| ClientError::malformed("/node/commit", why))
    }

    /// Returns whether the service is open to users (`GET /node/ready/app`).
    pub async fn is_open(&self) -> Result<bool> {
        let answer = self.connection().send(Method::GET, "/node/ready/app", Body::Empty).await?;
        Ok(answer.status == 204)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn node_roles_are_derived_from_primary_response() {
        let consensus: Consensus = serde_json::from_value(json!({
            "primary_id": "a", "leadership_state": "Leader", "current_view": 2, "has_quorum": true,
            "acks": { "b": { "lag": 3, "last_received_ms": 12 }, "c": { "lag": null, "last_received_ms": null } },
            "configs": [{ "idx": 1, "rid": 1, "nodes": { "a": {}, "b": { "address": "b:8090" } } }],
            "learners": { "c": { "address": "c:8090" } },
        }))
        .unwrap();
        assert!(consensus.is_from_primary());
        assert_eq!(["a", "b", "c"].map(|id| consensus.address(id)), [None, Some("b:8090"), Some("c:8090")]);
        let roles = ["a", "b", "c", "d"].map(|id| consensus.role(id));
        assert_eq!(roles, [Some(NodeRole::Primary), Some(NodeRole::Backup), Some(NodeRole::Learner), None]);
        assert_eq!(consensus.acks["b"].lag, Some(3));
        assert_eq!(consensus.acks["c"], Acknowledgement::default());
    }
}
