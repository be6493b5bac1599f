//! Lists the service's nodes with their roles and replication health.

use std::time::Duration;

use client::{NodeRecord, NodeRole};
use hosting::nodes::{handover, health::ClusterStatus, lookup::addresses};
use protocol::JsonFields as _;
use serde_json::{Value, json};
use tasks::{error::Result, files::extend};

use crate::{
    context::Context,
    output::{Table, one_line, short},
};

const SUCCESSORS_TIMEOUT: Duration = Duration::from_secs(1);
const ELECTION_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) async fn run(context: &Context) -> Result {
    context
        .online(async |session| {
            let group = ClusterStatus::read(session, ELECTION_TIMEOUT).await?;
            let value: Vec<Value> = group.nodes.iter().map(|node| describe(node, &group)).collect();
            context.show(&value, || table(&group).to_string())?;
            context.advise_each(group.faults());
            context.advise_each(group.shared_names());
            if !context.output.is_json() {
                if !group.consensus.is_from_primary() && group.responding_nodes().is_none() {
                    context.note("note: only the primary knows the other nodes' health, and it could not be reached");
                }
                context.note_each(group.waiting().map(one_line));
                // Only the primary knows the successors, and the list must also work without one.
                let successors = tokio::time::timeout(SUCCESSORS_TIMEOUT, session.successors()).await;
                for successor in successors.into_iter().flatten().flatten() {
                    let node = handover::describe(&successor.offer);
                    let people = session.people().await?;
                    let missing: Vec<&str> = successor.awaited.iter().map(|id| people.name(id)).collect();
                    let missing = if missing.is_empty() { "none".into() } else { missing.join(", ") };
                    context.note(format!(
                        "{node} waits as a successor. Missing approvals: {} (see `cgs review --help`)",
                        one_line(&missing)
                    ));
                }
            }
            Ok(())
        })
        .await
}

fn describe(node: &NodeRecord, group: &ClusterStatus) -> Value {
    let mut value = json!(node);
    let answer = group.consensus.acks.get(&node.id).cloned().unwrap_or_default();
    let health = json!({
        "role": group.role(&node.id), "lagEntries": answer.lag, "lastAnswerMs": answer.last_received_ms,
    });
    extend(&mut value, "", health);
    if answer.cannot_reach_primary {
        extend(&mut value, "", json!({ "cannotReachPrimary": true }));
    }
    if let Some(answering) = group.responding_nodes() {
        extend(&mut value, "", json!({ "answers": answering.contains(&node.id) }));
    }
    value
}

fn table(group: &ClusterStatus) -> Table {
    let mut table = Table::new(["NODE", "STATUS", "ROLE", "HEALTH", "EVIDENCE", "ADDRESS", "DATA"]);
    for node in &group.nodes {
        let evidence = node.quote_info.text("format").unwrap_or("-");
        let data = if node.node_data.is_null() { "-".into() } else { node.node_data.to_string() };
        let role = match group.role(&node.id) {
            Some(NodeRole::Primary) => "primary",
            Some(NodeRole::Backup) => "backup",
            Some(NodeRole::Learner) => "learner",
            _ => "-",
        };
        table.row([
            short(&node.id).into(),
            node.status.to_string(),
            role.into(),
            group.health(&node.id).to_string(),
            evidence.into(),
            addresses(node).join(", "),
            data,
        ]);
    }
    table
}
