//! Proposes changes to the nodes of the service.

use std::path::PathBuf;

use client::{Action, NodeRecord};
use serde_json::json;

use super::health::addresses;
use crate::{
    commands::service::set::ValidityArgs,
    context::Context,
    error::{CliError, Result, usage},
    output::{one_line, short},
    support::{
        environment, files, members,
        suggested_commands::FollowUp,
        voting::{self, ProposeOptions},
    },
};

/// Propose trusting a pending node, which then receives the service keys
///
/// An operator can trust a node without a vote if the node meets the join policy. If the node presents
/// a signed statement about its software, the service evaluates the statement when the node asks to
/// join. If the members later change the script that evaluates these statements, restart the pending
/// node so that its statement is evaluated again.
///
/// Once the proposal is accepted, the command waits until the node has joined the cluster. If the node
/// makes no progress for 30 seconds, the command exits with code 6.
///
///   cgs node trust --vote
///   cgs node trust 9b1c04 --vote
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct TrustArgs {
    /// The node's ID, ID prefix or address [default: the only pending node]
    id: Option<String>,
    #[command(flatten)]
    validity: ValidityArgs,
    #[command(flatten)]
    proposing: ProposeOptions,
}

/// Propose removing a node
///
/// Once the proposal is accepted, the command waits until the other nodes have taken over. Keep the
/// node running until then. If that takes more than 30 seconds, the command exits with code 6.
///
///   cgs node remove 9b1c04 --vote
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct RemoveArgs {
    /// The node's ID, ID prefix or address
    id: String,
    #[command(flatten)]
    proposing: ProposeOptions,
}

/// Propose replacing a node's data
///
///   cgs node set-data 9b1c04 --data rack.json --vote
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct SetDataArgs {
    /// The node's ID, ID prefix or address
    id: String,
    /// A file containing the new data as JSON
    #[arg(long, value_name = "FILE")]
    data: PathBuf,
    #[command(flatten)]
    proposing: ProposeOptions,
}

pub(super) async fn trust(args: &TrustArgs, context: &Context) -> Result {
    change(context, args.id.as_deref(), args.proposing, |id| {
        args.validity.trust_node_action(id)
    })
    .await
}

pub(super) async fn remove(args: &RemoveArgs, context: &Context) -> Result {
    let action = |id: &str| Ok(Action::new("remove_node", json!({ "node_id": id })));
    change(context, Some(&args.id), args.proposing, action).await
}

pub(super) async fn set_data(args: &SetDataArgs, context: &Context) -> Result {
    let data = files::json(&args.data)?;
    let action = |id: &str| {
        Ok(Action::new(
            "set_node_data",
            json!({ "node_id": id, "node_data": data }),
        ))
    };
    change(context, Some(&args.id), args.proposing, action).await
}

async fn change(
    context: &Context,
    who: Option<&str>,
    proposing: ProposeOptions,
    action: impl FnOnce(&str) -> Result<Action>,
) -> Result {
    context
        .online(async |session| {
            let nodes = session.nodes().await?;
            let id = match who {
                Some(who) => find(&nodes, who, context.follow_up())?,
                None => only_pending(&nodes)?,
            };
            voting::propose(session, context, &[action(id)?], proposing).await
        })
        .await
}

/// Finds a node by its ID, an ID prefix, or the address or host name at which clients reach it.
pub(super) fn find<'a>(nodes: &'a [NodeRecord], who: &str, follow_up: &FollowUp) -> Result<&'a str> {
    let found: Vec<&NodeRecord> = nodes
        .iter()
        .filter(|node| node.status != "Retired" && matches_address(node, who))
        .collect();
    match found[..] {
        [node] => Ok(&node.id),
        [] => members::find_id("node", LIST_COMMAND, nodes.iter().map(|node| node.id.as_str()), who),
        _ => Err(ambiguous_address_error(&found, who, |id| {
            follow_up.repeat(&with_id(environment::arguments(), who, id))
        })),
    }
}

/// Like [`find`], but for a node that is being removed. Also matches the address of a retired node, since the removal
/// may already have happened.
pub(super) fn find_leaving<'a>(nodes: &'a [NodeRecord], who: &str, follow_up: &FollowUp) -> Result<&'a NodeRecord> {
    let is_there = |node: &&NodeRecord| node.status == "Retired" && matches_address(node, who);
    let mut retired = nodes.iter().filter(is_there);
    match (find(nodes, who, follow_up), retired.next(), retired.next()) {
        (Err(CliError::Usage(_)), Some(node), None) => Ok(node),
        (found, ..) => {
            let id = found?;
            nodes
                .iter()
                .find(|node| node.id == id)
                .ok_or_else(|| usage!("node not found. See `{LIST_COMMAND}`"))
        }
    }
}

/// Returns an error listing the nodes that share an address, each with the command that selects it.
fn ambiguous_address_error(nodes: &[&NodeRecord], address: &str, command: impl Fn(&str) -> String) -> CliError {
    let mut text = format!("{} nodes have the address {address}. Choose one:", nodes.len());
    for node in nodes {
        let addresses = one_line(&addresses(node).join(", ")).into_owned();
        text += &format!("\n  {}\n      {}, {addresses}", command(short(&node.id)), node.status);
    }
    CliError::Ambiguous(text)
}

/// Replaces the first occurrence of `address` after the `node` subcommand with `id`.
fn with_id(mut arguments: Vec<String>, address: &str, id: &str) -> Vec<String> {
    let noun = arguments.iter().position(|word| word == "node").unwrap_or_default();
    if let Some(name) = arguments.iter_mut().skip(noun + 1).find(|word| *word == address) {
        id.clone_into(name);
    }
    arguments
}

/// Returns whether `who` is one of the node's published addresses or host names.
fn matches_address(node: &NodeRecord, who: &str) -> bool {
    let is_meant = |address: &str| address == who || address.rsplit_once(':').is_some_and(|(host, _)| host == who);
    addresses(node).into_iter().any(is_meant)
}

/// Returns the ID of the pending node, or an error unless exactly one node is waiting to join.
fn only_pending(nodes: &[NodeRecord]) -> Result<&str> {
    let mut pending = nodes.iter().filter(|node| node.status == "Pending");
    match (pending.next(), pending.next()) {
        (Some(node), None) => Ok(&node.id),
        (None, _) => Err(usage!("no node is waiting to join. See `{LIST_COMMAND}`")),
        _ => Err(usage!(
            "more than one node is waiting to join. Specify one of the nodes shown by `{LIST_COMMAND}`"
        )),
    }
}

pub(super) const LIST_COMMAND: &str = "cgs node list";

#[cfg(test)]
mod tests {
    use super::*;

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
        let follow_up = FollowUp::new(None, None);
        let find = |nodes: &[NodeRecord], who: &str| find(nodes, who, &follow_up).map(str::to_owned);
        for (who, id) in [
            ("aaaa", "aaaa1"),
            ("10.0.0.5", "aaaa1"),
            ("10.0.0.6:8080", "cccc1"),
            ("bbbb1", "bbbb1"),
        ] {
            assert_eq!(find(&nodes, who).unwrap(), id);
        }
        assert!(find(&nodes, "10.0.0.7").is_err());
        let leaving = |nodes: &[NodeRecord]| {
            find_leaving(nodes, "10.0.0.6", &follow_up)
                .map(|node| node.id.clone())
                .ok()
        };
        assert_eq!(
            (leaving(&nodes), leaving(&nodes[..2])),
            (Some("cccc1".into()), Some("bbbb1".into()))
        );
        assert!(find(&nodes[..2], "10.0.0.6").is_err());
        assert_eq!(only_pending(&nodes).unwrap(), "cccc1");
        assert!(
            only_pending(&nodes[..2])
                .unwrap_err()
                .to_string()
                .contains("no node is waiting")
        );
    }
    #[test]
    fn ambiguous_address_lists_command_for_each_node() {
        let nodes = [node("aaaa1", "Trusted", "h:1"), node("bbbb1", "Pending", "h:2")];
        let command = |typed: &str, id: &str| with_id(typed.split(' ').map(str::to_owned).collect(), "h", id).join(" ");
        assert_eq!(
            command("node replace h --with h", "aaaa1"),
            "node replace aaaa1 --with h"
        );
        let error = ambiguous_address_error(&nodes.iter().collect::<Vec<_>>(), "h", |id| {
            command("node remove h", id)
        });
        let expected = "2 nodes have the address h. Choose one:\n  node remove aaaa1\n      Trusted, h:1\n  node remove bbbb1\n      \
                        Pending, h:2";
        assert_eq!(error.to_string(), expected);
    }
}
