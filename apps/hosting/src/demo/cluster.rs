//! Runs the demo service on three nodes and simulates the failure of the primary.

use std::time::{Duration, Instant};

use client::{Action, ClientError, NodeRole};
use itertools::Itertools;
use protocol::nodes::NodeStatus;
use tasks::{
    error::{Result, TaskError},
    short,
};

use super::state::Scenario;
use crate::nodes::{lookup::addresses, validity::ValidityArgs};

/// Number of nodes to start in addition to the first.
const EXTRA_NODES: usize = 2;
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Starts two more nodes. The parties admit the nodes and learn their addresses.
pub(super) async fn grow(scenario: &mut Scenario<'_>) -> Result {
    for _ in 0..EXTRA_NODES {
        scenario.environment.start_extra_node()?;
    }
    let helio = &scenario.helio;
    let ids = poll_until(JOIN_TIMEOUT, "two more nodes to request to join", async || {
        let nodes = helio.nodes().await?.into_iter().filter(|node| node.status == NodeStatus::Pending);
        let ids: Vec<String> = nodes.map(|node| node.id).collect();
        Ok((ids.len() == EXTRA_NODES).then_some(ids))
    })
    .await?;
    let actions: Result<Vec<Action>> = ids.iter().map(|id| ValidityArgs::default().trust_node_action(id)).collect();
    // The proposal may pass without every party's vote, since an operator or a subset of the members can suffice.
    scenario.accept(helio.propose(&actions?).await?, "the proposal to trust two more nodes").await?;
    poll_until(JOIN_TIMEOUT, "all three nodes to become voters", async || {
        let group = helio.consensus().await?;
        let votes = |id: &String| matches!(group.role(id), Some(NodeRole::Backup));
        Ok((group.acks.len() == EXTRA_NODES && ids.iter().all(votes)).then_some(()))
    })
    .await?;
    let names = ids.iter().map(|id| short(id)).join(" and ");
    let text = format!("{names} are admitted by vote and receive the service keys and the ledger");
    scenario.timeline.print_step("nodes", text).await?;
    scenario.timeline.summarise("Two more nodes join the service.").await?;
    for party in [&mut scenario.helio, &mut scenario.ada, &mut scenario.birch] {
        party.reconnect(&scenario.environment.profiles).await?;
    }
    Ok(())
}

/// Kills the primary, and waits until another node has taken over.
pub(super) async fn kill_primary(scenario: &mut Scenario<'_>) -> Result {
    let helio = &scenario.helio;
    let primary = helio.consensus().await?.primary_id.unwrap_or_default();
    let nodes = helio.nodes().await?;
    let record = nodes.iter().find(|node| node.id == primary);
    let address = record.and_then(|node| addresses(node).first().copied());
    scenario.environment.kill_node_at(address.unwrap_or_default())?;
    let killed = Instant::now();
    let next = poll_until(TAKEOVER_TIMEOUT, "a new primary to be elected", async || {
        let group = helio.consensus().await?;
        let is_next = |id: &String| *id != primary && group.has_quorum == Some(true);
        Ok(group.primary_id.clone().filter(is_next))
    })
    .await?;
    // Direct every party to the new primary, because the remaining backup may not yet have replicated another party's
    // latest write.
    for party in scenario.parties() {
        poll_until(TAKEOVER_TIMEOUT, "all parties to find the new primary", async || {
            Ok(party.consensus().await?.primary_id.filter(|id| *id == next))
        })
        .await?;
    }
    let text = format!(
        "the primary {} is killed during the vote, and {} takes over {:.1} s later",
        short(&primary),
        short(&next),
        killed.elapsed().as_secs_f64()
    );
    scenario.timeline.print_step("nodes", text).await?;
    scenario.timeline.summarise("The primary node is killed during the vote, and another node takes over.").await
}

/// Polls `look` until it returns a value or `limit` elapses. Tolerates nodes that are unreachable or have no primary in
/// the meantime.
async fn poll_until<T>(limit: Duration, what: &str, look: impl AsyncFn() -> Result<Option<T>>) -> Result<T> {
    let started = Instant::now();
    while started.elapsed() < limit {
        match look().await {
            Ok(Some(found)) => return Ok(found),
            Ok(None)
            | Err(TaskError::Client(ClientError::Unreachable { .. } | ClientError::Refused { status: 503, .. })) => {}
            Err(why) => return Err(why),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Err(TaskError::Demo(format!("timed out after {} seconds while waiting for {what}", limit.as_secs())))
}
