//! Learns the URLs of a service's nodes from the service.

use std::{collections::BTreeMap, time::Duration};

use protocol::nodes::NodeStatus;
use serde::Deserialize;

use crate::{
    Connection, Result,
    connection::MAX_ADDRESSES,
    endpoint::{authority, base_url},
};

pub(crate) const NODES_PATH: &str = "/node/network/nodes";

/// Maximum time to wait for each node during background node discovery.
pub(crate) const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Deserialize)]
pub(crate) struct NetworkNodes {
    nodes: Vec<NetworkNode>,
}

#[derive(Deserialize)]
struct NetworkNode {
    status: String,
    #[serde(default)]
    rpc_interfaces: BTreeMap<String, NodeInterface>,
}

#[derive(Deserialize)]
struct NodeInterface {
    #[serde(default)]
    published_address: String,
}

impl Connection {
    /// Returns the URLs of all trusted nodes (`GET /node/network/nodes`) on the interface through which this client
    /// connected, and adds them to the connection. The list is empty if the client uses neither a published address
    /// nor a DNS name for the whole cluster, for example behind a forwarded port.
    pub async fn addresses(&self) -> Result<Vec<String>> {
        let answer = self.get(NODES_PATH).await?;
        Ok(self.learn_addresses(&answer.json(NODES_PATH)?))
    }

    /// Refreshes the node URLs like [`Self::addresses`], but with a short timeout. A slow node is skipped, and later
    /// requests avoid it too.
    pub(crate) async fn refresh_node_urls(&self) -> Result<()> {
        let answer = self.get_within(NODES_PATH, DISCOVERY_TIMEOUT).await?;
        self.learn_addresses(&answer.json(NODES_PATH)?);
        Ok(())
    }

    fn learn_addresses(&self, nodes: &NetworkNodes) -> Vec<String> {
        let known: Vec<String> = self.urls().map(authority).collect();
        let addresses = nodes.urls_on_interface(&known);
        if !addresses.is_empty() {
            self.update_published_urls(&addresses);
        }
        addresses
    }
}

impl NetworkNodes {
    /// Returns the URLs of the trusted nodes' first interfaces, which this client may be unable to reach.
    pub(crate) fn own_urls(&self) -> Vec<String> {
        let trusted = self.nodes.iter().filter(|node| node.status == NodeStatus::Trusted.name());
        let urls = trusted.filter_map(|node| base_url(&node.rpc_interfaces.values().next()?.published_address).ok());
        urls.take(MAX_ADDRESSES).collect()
    }

    fn urls_on_interface(&self, known: &[String]) -> Vec<String> {
        let trusted = || self.nodes.iter().filter(|node| node.status == NodeStatus::Trusted.name());
        // The only address that this client knows may belong to a node that has just been removed.
        let retired = self.nodes.iter().filter(|node| node.status == NodeStatus::Retired.name());
        let mut interfaces = trusted().chain(retired).flat_map(|node| &node.rpc_interfaces);
        let exact = interfaces.find(|(_, interface)| known.contains(&interface.published_address));
        let shared = || interface_behind_name(trusted(), known.first()?);
        let Some(name) = exact.map(|(name, _)| name).or_else(shared) else {
            return Vec::new();
        };
        let addresses = trusted().filter_map(|node| node.rpc_interfaces.get(name));
        let urls = addresses.filter_map(|interface| base_url(&interface.published_address).ok());
        urls.take(MAX_ADDRESSES).collect()
    }
}

/// Returns the interface to which a DNS name for the whole cluster leads, such as a load balancer's name. Several nodes
/// must publish it in the same domain and on the same port, because other addresses may be private to their network.
fn interface_behind_name<'a>(nodes: impl Iterator<Item = &'a NetworkNode>, address: &str) -> Option<&'a String> {
    if address.parse::<std::net::SocketAddr>().is_ok() {
        return None;
    }
    let (_, domain) = address.split_once('.')?;
    let is_sibling = |published: &str| published.split_once('.').is_some_and(|(_, own)| own == domain);
    let names: Vec<&String> = nodes
        .flat_map(|node| &node.rpc_interfaces)
        .filter_map(|(name, interface)| is_sibling(&interface.published_address).then_some(name))
        .collect();
    let (first, others) = names.split_first()?;
    (!others.is_empty() && others.iter().all(|name| name == first)).then_some(first)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn node_urls_come_from_interface_in_use() {
        let node = |status: &str, host: &str| {
            let address = |port: u16| json!({ "published_address": format!("{host}:{port}") });
            json!({ "status": status, "rpc_interfaces": { "inner": address(1), "outer": address(443) } })
        };
        let nodes = json!({ "nodes": [node("Trusted", "a"), node("Retired", "b"), node("Trusted", "c")] });
        let nodes: NetworkNodes = serde_json::from_value(nodes).unwrap();
        assert_eq!(nodes.urls_on_interface(&[authority("https://c")]), ["https://a:443", "https://c:443"]);
        assert_eq!(nodes.urls_on_interface(&[authority("https://a:1")]), ["https://a:1", "https://c:1"]);
        assert_eq!(
            nodes.urls_on_interface(&[authority("https://b")]),
            ["https://a:443", "https://c:443"],
            "a removed node leads to the remaining nodes"
        );
        assert!(nodes.urls_on_interface(&[authority("https://forwarded:1")]).is_empty());
        for (used, hosts, found) in [
            ("all.example:1", "a.example b.example", 2),
            ("all.example:2", "a.example b.example", 0),
            ("all.example:1", "a.example", 0),
            ("all.example:1", "a.private.example b.private.example", 0),
            ("all.example:1", "10.0.0.1 10.0.0.2", 0),
            ("localhost:1", "a.example b.example", 0),
            ("127.0.0.1:1", "10.0.0.1 192.0.0.1", 0),
        ] {
            let nodes: Vec<_> = hosts.split(' ').map(|host| node("Trusted", host)).collect();
            let nodes: NetworkNodes = serde_json::from_value(json!({ "nodes": nodes })).unwrap();
            assert_eq!(nodes.urls_on_interface(&[used.into()]).len(), found, "{used} {hosts}");
        }
        assert_eq!(authority("https://[::1]"), "[::1]:443");
    }
}
