//! Finds a node by its ID, ID prefix or address.

use client::NodeRecord;
use itertools::Itertools;
use protocol::{JsonFields as _, nodes::NodeStatus};
use tasks::{
    error::{Result, TaskError, usage},
    hint::Hint,
    members::directory,
    note, short,
};
use text_diff::one_line;

pub fn addresses(node: &NodeRecord) -> Vec<&str> {
    let interfaces = node.rpc_interfaces.iter();
    interfaces.filter_map(|(_, interface)| interface.text("publishedAddress")).collect()
}

/// Finds a node by its ID, an ID prefix, or the address or host name at which clients reach it.
pub fn find<'a>(nodes: &'a [NodeRecord], who: &str) -> Result<&'a str> {
    let found: Vec<&NodeRecord> =
        nodes.iter().filter(|node| node.status != NodeStatus::Retired && matches_address(node, who)).collect();
    match found[..] {
        [node] => Ok(&node.id),
        [] => directory::find_id("node", Hint::ListNodes, nodes.iter().map(|node| node.id.as_str()), who),
        _ => Err(ambiguous_address_error(&found, who)),
    }
}

/// Like [`find`], but for a node that is being removed. Also matches the address of a retired node, since the removal
/// may already have happened.
pub fn find_leaving<'a>(nodes: &'a [NodeRecord], who: &str) -> Result<&'a NodeRecord> {
    let is_there = |node: &&NodeRecord| node.status == NodeStatus::Retired && matches_address(node, who);
    let mut retired = nodes.iter().filter(is_there);
    match (find(nodes, who), retired.next(), retired.next()) {
        (Err(why), Some(node), None) if matches!(why.kind(), TaskError::Usage(_)) => Ok(node),
        (found, ..) => {
            let id = found?;
            nodes.iter().find(|node| node.id == id).ok_or_else(|| usage!("node not found").then(Hint::ListNodes))
        }
    }
}

/// Returns the ID of the pending node, or an error unless exactly one node is waiting to join.
pub fn only_pending(nodes: &[NodeRecord]) -> Result<&str> {
    match nodes.iter().filter(|node| node.status == NodeStatus::Pending).at_most_one() {
        Ok(Some(node)) => Ok(&node.id),
        Ok(None) => Err(usage!("no node is waiting to join").then(Hint::ListNodes)),
        Err(_) => Err(usage!("more than one node is waiting to join. Specify one of them").then(Hint::ListNodes)),
    }
}

/// Returns an error listing the nodes that share an address.
fn ambiguous_address_error(nodes: &[&NodeRecord], address: &str) -> TaskError {
    let head = note!("{} nodes have the address {address}. Choose one:", nodes.len());
    let note = nodes.iter().fold(head, |note, node| {
        let choice = Hint::ChooseNode { address: address.to_owned(), id: short(&node.id).to_owned() };
        let details = format!("\n      {}, {}", node.status, one_line(&addresses(node).join(", ")));
        note.text("\n  ").hint(choice).text(details)
    });
    TaskError::noted(TaskError::Ambiguous, note)
}

/// Returns whether `who` is one of the node's published addresses or host names.
fn matches_address(node: &NodeRecord, who: &str) -> bool {
    addresses(node).into_iter().any(|address| is_address(address, who))
}

/// Returns whether `who` is this `HOST:PORT` address or its host name.
pub(super) fn is_address(address: &str, who: &str) -> bool {
    address == who || address.rsplit_once(':').is_some_and(|(host, _)| host == who)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn node(id: &str, status: &str, address: &str) -> NodeRecord {
        let interfaces = json!({ "primary": { "publishedAddress": address } });
        serde_json::from_value(json!({ "nodeId": id, "status": status, "rpcInterfaces": interfaces })).unwrap()
    }

    #[test]
    fn nodes_are_found_by_id_and_address() {
        let nodes = [
            node("aaaa1", "Trusted", "10.0.0.5:8080"),
            node("bbbb1", "Retired", "10.0.0.6:8080"),
            node("cccc1", "Pending", "10.0.0.6:8080"),
        ];

        let find = |nodes: &[NodeRecord], who: &str| find(nodes, who).map(str::to_owned);
        for (who, id) in [("aaaa", "aaaa1"), ("10.0.0.5", "aaaa1"), ("10.0.0.6:8080", "cccc1"), ("bbbb1", "bbbb1")] {
            assert_eq!(find(&nodes, who).unwrap(), id);
        }
        assert!(find(&nodes, "10.0.0.7").is_err());
        let leaving = |nodes: &[NodeRecord]| find_leaving(nodes, "10.0.0.6").map(|node| node.id.clone()).ok();
        assert_eq!((leaving(&nodes), leaving(&nodes[..2])), (Some("cccc1".into()), Some("bbbb1".into())));
        assert!(find(&nodes[..2], "10.0.0.6").is_err());
        assert_eq!(only_pending(&nodes).unwrap(), "cccc1");
        assert!(only_pending(&nodes[..2]).unwrap_err().to_string().contains("no node is waiting"));
    }
    #[test]
    fn ambiguous_address_lists_each_node() {
        let nodes = [node("aaaa1", "Trusted", "h:1"), node("bbbb1", "Pending", "h:2")];
        let error = find(&nodes, "h").unwrap_err();
        let expected = "2 nodes have the address h. Choose one:\n  node aaaa1\n      Trusted, h:1\n  node bbbb1\n      \
                        Pending, h:2";
        assert_eq!(error.to_string(), expected);
    }
}
