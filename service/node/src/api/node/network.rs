//! Endpoints that list the service's nodes, report their replication status and let new nodes join.

use ::ledger::tables;
use crypto::{Certificate, PublicKey};
use governance::service;
use handler::{ApiError, Input, Result, paging::invalid_query_value};
use kv::{State, Tx};
use protocol::{
    api::Network,
    codes,
    nodes::{NodeInterface, NodeRecord, NodeStatus},
};
use replication::{GroupMember, GroupRole, GroupStatus};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::{
    api::context::{
        ApiReply, HandlerResult, NodeContext, json, json as json_output, not_found, with_tx_id, without_tx_id,
    },
    cluster::{directory, links::Forwarding, membership, primary, reachability::Reachability},
    error::retry_later,
    execute::admission,
    server::tls::ClientCertificate,
    startup::join::protocol::JoinRequest,
};

/// `GET /node/network`
pub(crate) fn network(context: &NodeContext, _: &Input) -> HandlerResult<Network> {
    let mut tx = context.committed_tx();
    let record = service::record(&mut tx).map_err(|_| not_found("Service state not available."))?;
    let network = Network {
        current_service_create_txid: record.current_service_create_txid,
        current_view: Some(context.service.replica().group().view),
        primary_id: primary::id(&context.service),
        recovery_count: Some(record.recovery_count),
        service_certificate: record.cert,
        service_data: record.service_data,
        service_status: record.status,
    };
    with_tx_id(json(&network), &tx)
}

/// A node in the network.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct NetworkNode {
    /// The last transaction that changed the node's record.
    last_written: u64,
    /// Data attached by the operator.
    node_data: Value,
    #[schemars(extend("pattern" = "^[0-9a-f]*$"))]
    node_id: String,
    /// Whether the node is the primary.
    primary: bool,
    /// The node's addresses, keyed by interface name.
    #[schemars(with = "Map<String, Value>")]
    rpc_interfaces: Value,
    #[schemars(with = "String")]
    status: Value,
}

/// The nodes in the network.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct NetworkNodes {
    nodes: Vec<NetworkNode>,
}

/// `GET /node/network/nodes?host=&port=&status=`
pub(crate) fn nodes(context: &NodeContext, input: &Input) -> HandlerResult<NetworkNodes> {
    let tx = context.committed_tx();
    let wanted = NodeFilter::from_input(input)?;
    let nodes = describe_nodes(context, &tx, |_, _| true).filter(|node| wanted.matches(node));
    let nodes = nodes.collect();
    with_tx_id(json(&NetworkNodes { nodes }), &tx)
}

/// `GET /node/network/removable_nodes`
pub(crate) fn removable_nodes(context: &NodeContext, _: &Input) -> HandlerResult<NetworkNodes> {
    let tx = context.committed_tx();
    let nodes =
        describe_nodes(context, &tx, |_, record| NodeRecord::new(record).status() == Some(NodeStatus::Left)).collect();
    with_tx_id(json(&NetworkNodes { nodes }), &tx)
}

/// `GET /node/network/nodes/{node_id}`
pub(crate) fn node(context: &NodeContext, input: &Input) -> HandlerResult<NetworkNode> {
    describe_node(context, input.param("node_id"))
}

/// `GET /node/network/nodes/self`
pub(crate) fn node_self(context: &NodeContext, _: &Input) -> HandlerResult<NetworkNode> {
    describe_node(context, &context.service.node().node_id)
}

/// `GET /node/network/nodes/primary`
pub(crate) fn node_primary(context: &NodeContext, _: &Input) -> HandlerResult<NetworkNode> {
    describe_node(context, &primary::id(&context.service).ok_or_else(primary_unknown)?)
}

/// Returns the 503 error for when there is no primary, or this node does not know which node it is.
pub(crate) fn primary_unknown() -> ApiError {
    retry_later(codes::PRIMARY_NOT_FOUND, "Primary unknown", 1)
}

fn describe_node(context: &NodeContext, id: &str) -> HandlerResult<NetworkNode> {
    let tx = context.committed_tx();
    let found = describe_nodes(context, &tx, |node, _| node == id).next();
    let node = found.ok_or_else(|| not_found("Node not found"))?;
    with_tx_id(json(&node), &tx)
}

/// `GET /node/config`: returns the node-to-node addresses, keyed by node ID.
pub(crate) fn config(context: &NodeContext, _: &Input) -> HandlerResult<Map<String, Value>> {
    let state = context.service.state();
    let is_trusted = |id: &str| directory::standing(&state, id) == Some(NodeStatus::Trusted);
    without_tx_id(json(&addresses(&state, is_trusted)))
}

/// `GET /node/consensus`. Only the primary can report acknowledgements and the reasons why a cluster membership change
/// is still pending.
pub(crate) fn consensus(context: &NodeContext, _: &Input) -> HandlerResult<Map<String, Value>> {
    let committed = context.service.state();
    let since = committed.changed(tables::NODES_INFO).seqno;
    let group = context.service.replica().group();
    let is_alone = group.members.len() <= 1;
    let votes = |id: &str| group.members.get(id).map_or(is_alone && id == group.node_id, |member| member.is_voter);
    let voters = addresses(&committed, votes);
    let mut details = json!({
        "acks": acknowledgements(&group, &context.service.node().reachability),
        "configs": [{ "idx": since, "nodes": voters, "rid": since }],
        "current_view": group.view,
        "leadership_state": leadership(group.role),
        "membership_state": "Active",
        "primary_id": primary::id(&context.service),
        "reconfiguration_type": "OneTransaction",
        "ticking": true,
    });
    let learners = addresses(&committed, |id| group.members.get(id).is_some_and(|member| !member.is_voter));
    let waiting: Vec<String> =
        membership::pending_change_reasons(&group, &committed).iter().map(ToString::to_string).collect();
    if let Some(members) = details.as_object_mut() {
        let more = [
            ("learners", !learners.is_empty(), json!(learners)),
            ("is_changing", membership::is_changing(&group, &committed), json!(true)),
            ("waiting", !waiting.is_empty(), json!(waiting)),
        ];
        members
            .extend(more.into_iter().filter(|(_, is_told, _)| *is_told).map(|(name, _, value)| (name.into(), value)));
        if group.role == GroupRole::Leader && !is_alone {
            members.insert("has_quorum".into(), group.has_quorum.into());
        }
    }
    without_tx_id(json(&Map::from_iter([("details".to_owned(), details)])))
}

/// Returns each other node's replication lag and the time since it last responded to the primary, keyed by node ID.
/// Also marks the nodes that cannot forward requests. Empty unless this node is the primary.
fn acknowledgements(group: &GroupStatus, reachability: &Reachability) -> Map<String, Value> {
    let others = group.members.iter().filter(|(id, _)| **id != group.node_id && group.role == GroupRole::Leader);
    let describe = |id: &str, member: &GroupMember| {
        let milliseconds = |silence: std::time::Duration| u64::try_from(silence.as_millis()).unwrap_or(u64::MAX);
        let mut fields = Map::new();
        fields.insert("lag".into(), json!(member.lag));
        fields.insert("last_received_ms".into(), json!(member.last_answer.map(milliseconds)));
        let obstacle = match reachability.of(id) {
            Some(Forwarding::Starting) => Some("is_starting"),
            Some(Forwarding::Blocked) => Some("cannot_reach_primary"),
            Some(Forwarding::Working) | None => None,
        };
        fields.extend(obstacle.map(|name| (name.to_owned(), Value::Bool(true))));
        Value::Object(fields)
    };
    others.map(|(id, member)| (id.clone(), describe(id, member))).collect()
}

fn leadership(role: GroupRole) -> &'static str {
    match role {
        GroupRole::Leader => "Leader",
        GroupRole::Candidate => "Candidate",
        GroupRole::Follower | GroupRole::Learner => "Follower",
    }
}

/// Returns the node-to-node addresses of the nodes that `is_wanted` selects, keyed by node ID. A removed node is
/// included until it has left the cluster, because the quorum can depend on it until then.
fn addresses(state: &State, is_wanted: impl Fn(&str) -> bool) -> Map<String, Value> {
    directory::others(state, "")
        .filter(|(id, _)| is_wanted(id))
        .map(|(id, address)| (id, json!({ "address": address })))
        .collect()
}

/// Describes each node whose ID and record satisfy `is_wanted`. A corrupt record is shown as empty, so that the other
/// nodes are still listed.
fn describe_nodes<'a>(
    context: &'a NodeContext,
    tx: &'a Tx,
    is_wanted: impl Fn(&str, &Value) -> bool + 'a,
) -> impl Iterator<Item = NetworkNode> + 'a {
    let primary = primary::id(&context.service);
    let wanted = directory::records(tx.base()).filter(move |(id, record)| is_wanted(id, record));
    wanted.map(move |(id, record)| {
        let stored = tx.base().get(tables::NODES_INFO, id.as_bytes());
        let node = NodeRecord::new(&record);
        NetworkNode {
            last_written: stored.map_or(0, |stored| stored.written.seqno),
            node_data: node.node_data.cloned().unwrap_or_default(),
            primary: primary.as_deref() == Some(id.as_str()),
            node_id: id,
            rpc_interfaces: node.rpc_interfaces.cloned().unwrap_or_default(),
            status: node.stored_status.clone(),
        }
    })
}

/// The query parameters that filter `GET /node/network/nodes`.
struct NodeFilter<'a> {
    host: Option<&'a str>,
    port: Option<&'a str>,
    status: Option<&'a str>,
}

impl<'a> NodeFilter<'a> {
    fn from_input(input: &'a Input) -> Result<Self> {
        let status = input.query.get("status");
        if status.is_some_and(|status| NodeStatus::from_name(status).is_none()) {
            let message = "Query parameter 'status' is not a valid node status. Use Pending, Trusted or Retired.";
            return Err(invalid_query_value(message));
        }
        Ok(Self { host: input.query.get("host"), port: input.query.get("port"), status })
    }

    fn matches(&self, node: &NetworkNode) -> bool {
        let interfaces = node.rpc_interfaces.as_object();
        let mut interfaces = interfaces.into_iter().flat_map(Map::values);
        self.status.is_none_or(|wanted| node.status == wanted)
            && ((self.host.is_none() && self.port.is_none()) || interfaces.any(|interface| self.has_address(interface)))
    }

    fn has_address(&self, interface: &Value) -> bool {
        let address = NodeInterface::new(interface).published_address.unwrap_or_default();
        let (host, port) = address.rsplit_once(':').unwrap_or((address, ""));
        self.host.is_none_or(|wanted| wanted == host) && self.port.is_none_or(|wanted| wanted == port)
    }
}

// Join endpoints. A joining node authenticates with its own self-signed certificate.

/// The operations available at `/node/join`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JoinEndpoint {
    /// `POST`: requests to join the service.
    Request,
    /// `GET`: returns the joining node's status and, once the node is trusted, the service keys.
    Status,
    /// `POST /node/handover`: offers to take over the service.
    Offer,
    /// `GET /node/handover/ledger`: returns part of the ledger to the approved successor.
    Ledger,
}

/// Handles a request from a joining node or a successor.
pub(crate) async fn join(
    context: &NodeContext,
    endpoint: JoinEndpoint,
    certificate: Option<&ClientCertificate>,
    input: &Input,
) -> HandlerResult {
    let key = caller_public_key(certificate)?;
    match endpoint {
        JoinEndpoint::Offer => return super::handover::offer(context, &key, input).await,
        JoinEndpoint::Ledger => return super::handover::ledger_part(context, &key, input).await,
        JoinEndpoint::Request => {
            admission::check_public(&input.body)?;
            context.service.register_node(&key, JoinRequest::parse(&input.body)?).await?;
        }
        JoinEndpoint::Status => {}
    }
    let (response, tx_id) = context.service.admission(&key).await?;
    Ok(ApiReply { output: json_output(&response).untyped(), tx_id: Some(tx_id) })
}

/// Returns the public key of the client certificate, whose private key the caller proved to hold in the TLS handshake.
fn caller_public_key(certificate: Option<&ClientCertificate>) -> Result<PublicKey> {
    let refused = |why: &str| ApiError::new(401, codes::INVALID_AUTHENTICATION_INFO, why);
    let certificate =
        certificate.ok_or_else(|| refused("A joining node must present its certificate in the TLS handshake."))?;
    let key = Certificate::from_der(&certificate.der).and_then(|certificate| certificate.public_key());
    key.map_err(|why| refused(&format!("The node's certificate cannot be used: {why}.")))
}

#[cfg(test)]
mod tests {
    use handler::Query;

    use super::*;

    #[test]
    fn nodes_are_filtered_by_address_and_status() {
        let node = NetworkNode {
            last_written: 1,
            node_data: Value::Null,
            node_id: "ab".into(),
            primary: true,
            rpc_interfaces: json!({"a": {"published_address": "h:1"}, "b": {"published_address": "i:2"}}),
            status: "Trusted".into(),
        };
        let takes = |raw: &str| {
            NodeFilter::from_input(&Input { query: Query::parse(raw), ..Input::default() })
                .map(|wanted| wanted.matches(&node))
        };
        for yes in ["", "host=h", "port=2", "host=i&port=2", "status=Trusted&host=h"] {
            assert_eq!(takes(yes), Ok(true), "{yes}");
        }
        for no in ["host=x", "host=h&port=2", "status=Retired"] {
            assert_eq!(takes(no), Ok(false), "{no}");
        }
        assert_eq!(takes("status=Lost").unwrap_err().code, "InvalidQueryParameterValue");
    }
}
