//! Waits until the cluster has carried out an accepted change to its nodes.
//!
//! A vote changes only the node's record. The primary then adds the node, moves votes or hands over, and until it has
//! finished, stopping a node can cost the service its quorum.

use std::{mem::discriminant, time::Duration};

use client::{Action, ClientError, Consensus, NodeRole, Proposal, ProposalState, Service};
use protocol::JsonFields as _;
use tasks::{
    error::{Exit, Result, TaskError},
    hint::{Hint, Note},
    note,
    reporter::Reporter,
    short,
};
use text_diff::one_line;
use tokio::time::{Instant, sleep, timeout_at};

use super::health::{NodeHealth, health};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Maximum time to wait while a change makes no progress.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum time to wait for a change that is making progress, such as the transfer of a large ledger.
const TOTAL_TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// A change to the cluster's membership, with the ID of the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeChange<'a> {
    Join(&'a str),
    Leave(&'a str),
}

/// The step that an incomplete change is waiting for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
enum PendingStep {
    /// No primary with a quorum responds.
    #[display("a primary with a quorum")]
    Primary,
    /// The new node does not respond to the primary.
    #[display("the node to respond to the primary")]
    Response,
    /// The new node is running, but does not serve clients yet.
    #[display("the node to fetch the ledger and start serving")]
    Startup,
    /// The new node lacks this many log entries.
    #[display("the node to replicate {_0} more entries")]
    Replication(u64),
    /// The new node cannot connect to the primary.
    #[display("the node to connect to the primary")]
    Connection,
    /// The removed node is still the primary.
    #[display("another node to take over as primary")]
    Handover,
    /// The primary has not finished changing the members and voters.
    #[display("the primary to update the cluster's voters")]
    Membership,
}

/// If `proposal` has been accepted, waits until the cluster has carried out the changes to its nodes in `actions`.
pub async fn wait_if_accepted(
    proposal: &Proposal,
    actions: &[Action],
    service: &Service,
    reporter: &Reporter,
) -> Result {
    if proposal.state == ProposalState::Accepted {
        for change in changes(actions) {
            change.wait(service, reporter).await?;
        }
    }
    Ok(())
}

/// Returns the changes that `actions` make. A node that is both trusted and removed never joins.
fn changes(actions: &[Action]) -> Vec<NodeChange<'_>> {
    let all: Vec<_> = actions.iter().filter_map(NodeChange::from_action).collect();
    let takes_effect = |change: &NodeChange<'_>| match change {
        NodeChange::Join(id) => !all.contains(&NodeChange::Leave(id)),
        NodeChange::Leave(_) => true,
    };
    all.iter().copied().filter(takes_effect).collect()
}

impl<'a> NodeChange<'a> {
    fn from_action(action: &'a Action) -> Option<Self> {
        let id = action.args.as_ref()?.text("node_id")?;
        match action.name.as_str() {
            "transition_node_to_trusted" => Some(Self::Join(id)),
            "remove_node" => Some(Self::Leave(id)),
            _ => None,
        }
    }

    /// Waits until this accepted change is complete, and prints each step that it waits for.
    ///
    /// # Errors
    /// Fails with [`Exit::NotYet`] if the change stalls or takes too long.
    pub async fn wait(self, service: &Service, reporter: &Reporter) -> Result {
        let begin = Instant::now();
        let mut deadline = begin + STALL_TIMEOUT;
        let mut last = None;
        let mut reasons = Vec::new();
        while Instant::now() < deadline {
            let step = match timeout_at(deadline, self.pending_step(service, &mut reasons)).await {
                Ok(Ok(Some(step))) => step,
                Ok(Ok(None)) => {
                    reporter.note(self.completed());
                    return Ok(());
                }
                Ok(Err(ClientError::Unreachable { .. } | ClientError::Refused { status: 503, .. })) => {
                    PendingStep::Primary
                }
                Ok(Err(why)) => return Err(why.into()),
                Err(_) => break,
            };
            if last.is_none_or(|last| discriminant(&last) != discriminant(&step)) {
                reporter.note(format!("node {}: waiting for {step} …", short(self.node())));
            }
            if step.is_progress_from(last) {
                deadline = (Instant::now() + STALL_TIMEOUT).min(begin + TOTAL_TIMEOUT);
            }
            last = Some(step);
            sleep(POLL_INTERVAL).await;
        }
        let note = self.incomplete(last.unwrap_or(PendingStep::Primary), &reasons, begin.elapsed());
        Err(TaskError::noted(|text| TaskError::Done { text, exit: Exit::NotYet }, note))
    }

    fn node(self) -> &'a str {
        let (Self::Join(id) | Self::Leave(id)) = self;
        id
    }

    /// Returns the step that the change is waiting for, or `None` if it is complete. Stores the primary's own
    /// explanations in `reasons`.
    async fn pending_step(self, service: &Service, reasons: &mut Vec<String>) -> client::Result<Option<PendingStep>> {
        // Learn the other nodes' addresses first, because the node that this client is using may be about to stop.
        service.addresses().await?;
        let group = service.consensus_within(Duration::ZERO).await?;
        reasons.clone_from(&group.waiting);
        match self {
            Self::Join(id) => Ok(pending_join_step(id, &group)),
            Self::Leave(id) => {
                // Removing a pending node deletes its record, and another member may delete a retired node's record.
                let has_record = service.nodes().await?.iter().any(|node| node.id == id);
                let has_left = !has_record || service.removable_nodes().await?.iter().any(|left| left == id);
                Ok((!has_left).then(|| pending_leave_step(id, &group)))
            }
        }
    }

    fn completed(self) -> String {
        match self {
            Self::Join(id) => format!("node {} has joined the cluster", short(id)),
            Self::Leave(id) => format!("node {} has left the cluster, and is no longer needed", short(id)),
        }
    }

    fn incomplete(self, step: PendingStep, reasons: &[String], waited: Duration) -> Note {
        let (verb, advice) = match self {
            Self::Join(_) => ("joined", "Check the node's log, and that the nodes can connect to each other"),
            Self::Leave(_) => (
                "left",
                "Keep the node running and keep its directories until it stops automatically, because the service may \
                 still need it. Check that the other nodes are running",
            ),
        };
        let reasons: String =
            reasons.iter().map(|reason| format!("\n  the primary reports: {}", one_line(reason))).collect();
        note!(
            "the proposal was accepted, but node {} has not {verb} the cluster after {} s of waiting for {step}. \
             {advice}. The change continues without another vote",
            short(self.node()),
            waited.as_secs()
        )
        .then(Hint::FollowChange)
        .text(reasons)
    }
}

fn has_working_primary(group: &Consensus) -> bool {
    group.is_from_primary() && group.has_quorum != Some(false)
}

/// Returns the step that a trusted node is waiting for, or `None` once it has the ledger and its final role.
fn pending_join_step(id: &str, group: &Consensus) -> Option<PendingStep> {
    if !has_working_primary(group) {
        return Some(PendingStep::Primary);
    }
    if group.acks.get(id).is_some_and(|ack| ack.is_starting) {
        return Some(PendingStep::Startup);
    }
    match health(id, group) {
        NodeHealth::UpToDate => group.is_changing.then_some(PendingStep::Membership),
        NodeHealth::Behind { entries } => Some(PendingStep::Replication(entries)),
        // A primary that runs an older version does not report `is_starting`.
        NodeHealth::ReceivingLedger => Some(PendingStep::Startup),
        NodeHealth::CannotReachPrimary => Some(PendingStep::Connection),
        _ => Some(PendingStep::Response),
    }
}

/// Returns the step that a removed node is waiting for, given that it has not left yet.
fn pending_leave_step(id: &str, group: &Consensus) -> PendingStep {
    match group.role(id) {
        Some(NodeRole::Primary) => PendingStep::Handover,
        _ if has_working_primary(group) => PendingStep::Membership,
        _ => PendingStep::Primary,
    }
}

impl PendingStep {
    /// Returns whether the change is advancing. The primary cannot see how far a starting node has fetched the ledger.
    fn is_progress_from(self, previous: Option<Self>) -> bool {
        match (previous, self) {
            (Some(Self::Replication(before)), Self::Replication(now)) => now < before,
            (_, step) => step == Self::Startup,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn group(ack: &Value, is_changing: bool) -> Consensus {
        let group = json!({
            "primary_id": "a", "leadership_state": "Leader", "has_quorum": true, "is_changing": is_changing,
            "acks": { "b": ack }, "configs": [{ "nodes": { "a": {} } }], "learners": { "b": {} },
        });
        serde_json::from_value(group).unwrap()
    }

    #[test]
    fn join_is_complete_once_node_serves_and_voters_are_final() {
        let current = json!({ "lag": 0, "last_received_ms": 5 });
        for (ack, is_changing, expected) in [
            (json!({}), false, Some(PendingStep::Response)),
            (json!({ "is_starting": true }), false, Some(PendingStep::Startup)),
            (json!({ "last_received_ms": 5 }), false, Some(PendingStep::Startup)),
            (json!({ "lag": 500, "last_received_ms": 5 }), false, Some(PendingStep::Replication(500))),
            (
                json!({ "lag": 0, "last_received_ms": 5, "cannot_reach_primary": true }),
                false,
                Some(PendingStep::Connection),
            ),
            (current.clone(), true, Some(PendingStep::Membership)),
            (current, false, None),
        ] {
            assert_eq!(pending_join_step("b", &group(&ack, is_changing)), expected, "{ack}");
        }
        assert_eq!(pending_join_step("b", &Consensus::default()), Some(PendingStep::Primary));
    }

    #[test]
    fn only_startup_and_shrinking_lag_extend_the_wait() {
        let lag = PendingStep::Replication;
        assert!(lag(400).is_progress_from(Some(lag(500))) && PendingStep::Startup.is_progress_from(None));
        assert!(!lag(500).is_progress_from(Some(lag(500))));
        assert!(!PendingStep::Handover.is_progress_from(Some(PendingStep::Primary)));
    }

    #[test]
    fn node_that_is_trusted_and_removed_is_only_awaited_leaving() {
        let actions = [
            ("transition_node_to_trusted", "a"),
            ("transition_node_to_trusted", "b"),
            ("set_node_data", "b"),
            ("remove_node", "a"),
        ]
        .map(|(name, id)| Action::new(name, json!({ "node_id": id })));
        assert_eq!(changes(&actions), [NodeChange::Join("b"), NodeChange::Leave("a")]);
    }
}
