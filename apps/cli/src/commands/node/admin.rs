//! Proposes changes to the nodes of the service.

use std::path::PathBuf;

use client::Action;
use hosting::nodes::{
    lookup::{find, only_pending},
    validity::ValidityArgs,
};
use tasks::{error::Result, files};

use crate::{
    context::Context,
    support::voting::{self, ProposeOptions},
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
    change(context, args.id.as_deref(), args.proposing, |id| args.validity.trust_node_action(id)).await
}

pub(super) async fn remove(args: &RemoveArgs, context: &Context) -> Result {
    let action = |id: &str| Ok(Action::remove_node(id));
    change(context, Some(&args.id), args.proposing, action).await
}

pub(super) async fn set_data(args: &SetDataArgs, context: &Context) -> Result {
    let data = files::json(&args.data)?;
    let action = |id: &str| Ok(Action::set_node_data(id, &data));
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
                Some(who) => find(&nodes, who)?,
                None => only_pending(&nodes)?,
            };
            voting::propose(session, context, &[action(id)?], proposing).await
        })
        .await
}
