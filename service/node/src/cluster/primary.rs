//! Helpers for finding the primary (the Raft leader), handing over leadership and running tasks on the primary only.

use std::{future::pending, time::Duration};

use kv::State;
use protocol::nodes::{NodeInterface, NodeRecord};
use replication::{GroupError, GroupMember, GroupRole, GroupView, Replica};
use tokio::{sync::watch, time::timeout};

use super::{directory, links::Forwarding};
use crate::NodeService;

/// The primary hands over leadership only to a node that has responded within this time.
const MAX_SUCCESSOR_SILENCE: Duration = Duration::from_secs(1);

/// Maximum time that a stopping primary waits for its successor to take over.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the primary's node ID, or `None` if there is no primary or this node is not in contact with it.
pub(crate) fn id(service: &NodeService) -> Option<String> {
    let group = service.replica().group();
    if group.role == GroupRole::Leader {
        // A stalled node cannot process the messages that would tell it about its successor.
        let may_be_replaced = is_stalled(service) && !group.has_quorum;
        return (!may_be_replaced).then(|| service.node().node_id.clone());
    }
    group.leader.filter(|leader| !leader.is_empty() && group.hears_leader)
}

/// Returns whether a primary is available to serve requests: either this node with a quorum, or another node that this
/// node hears from and can connect to. Always `false` while this node's disk hangs.
pub(crate) fn is_available(service: &NodeService) -> bool {
    service.replica().group().hears_leader && forwarding(service) == Forwarding::Working && !is_stalled(service)
}

/// Returns whether this node's disk hangs.
fn is_stalled(service: &NodeService) -> bool {
    service.replica().stalled_for().is_some()
}

/// Returns whether this node, which is serving clients, can forward their requests to the primary.
pub(crate) fn forwarding(service: &NodeService) -> Forwarding {
    let probed = service.node().reachability.of(&service.node().node_id);
    probed.unwrap_or(Forwarding::Working)
}

/// Returns whether this node is the primary.
pub(crate) fn is_this_node(service: &NodeService) -> bool {
    id(service).is_some_and(|primary| primary == service.node().node_id)
}

/// Returns whether the node that owns `replica` has the leader role, which it keeps while its disk hangs.
pub(crate) fn is_leader(replica: &Replica) -> bool {
    replica.group().role == GroupRole::Leader
}

/// Returns the published address of the named interface on the primary, or `None` if the primary is unknown or has no
/// such interface.
pub(crate) fn address(service: &NodeService, interface: &str) -> Option<String> {
    address_of(&service.committed().state, &id(service)?, interface)
}

/// Returns the published address of the named interface on a node, or `None` if the node has no such interface.
pub(super) fn address_of(state: &State, node_id: &str, interface: &str) -> Option<String> {
    let record = directory::record(state, node_id)?;
    let interface = NodeRecord::new(&record).rpc_interfaces?.get(interface)?;
    NodeInterface::new(interface).published_address.map(str::to_owned)
}

/// Transfers leadership to another node before this node stops, so that the service does not have to wait for an
/// election timeout.
pub(crate) async fn hand_over(replica: &Replica) {
    let group = replica.group();
    let is_near =
        |member: &GroupMember| member.is_voter && member.last_answer.is_some_and(|time| time < MAX_SUCCESSOR_SILENCE);
    let others = group.members.iter().filter(|(id, member)| **id != group.node_id && is_near(member));
    let successor = others.min_by_key(|(_, member)| member.lag.unwrap_or(u64::MAX));
    let Some((successor, _)) = successor.filter(|_| group.role == GroupRole::Leader) else {
        return;
    };
    let handed_over = async {
        replica.hand_over(successor).await?;
        // Stay until the election is decided. The successor may have to repeat it, and the other nodes refuse to vote
        // for a while after this node's last message.
        wait(&mut replica.watch_group(), |view| view.term > group.term && view.leader.is_some()).await;
        Ok::<_, GroupError>(())
    };
    match timeout(HAND_OVER_TIMEOUT, handed_over).await {
        Ok(Ok(())) => tracing::info!(node = successor, "handed over to a new primary"),
        Ok(Err(error)) => tracing::warn!(%error, "handover failed; the other nodes must elect a new primary"),
        Err(_) => tracing::warn!("handover timed out; the other nodes must elect a new primary"),
    }
}

/// Starts `work` each time this node becomes the primary, and cancels it when another node takes over.
pub(crate) async fn run<F: Future<Output = ()>>(service: &NodeService, work: impl FnMut() -> F) {
    let own = service.replica().group().node_id;
    run_while_leading(&own, service.replica().watch_group(), work).await;
}

async fn run_while_leading<F: Future<Output = ()>>(
    own: &str,
    mut views: watch::Receiver<GroupView>,
    mut work: impl FnMut() -> F,
) {
    loop {
        let term = wait(&mut views, |view| view.leader.as_deref() == Some(own)).await;
        let to_the_end = async {
            work().await;
            pending::<()>().await;
        };
        tokio::select! {
            _ = wait(&mut views, |view| view.term != term || view.leader.as_deref() != Some(own)) => {}
            () = to_the_end => {}
        }
    }
}

/// Waits until the Raft group's view satisfies `is_awaited`, and returns the term of that view.
async fn wait(views: &mut watch::Receiver<GroupView>, is_awaited: impl FnMut(&GroupView) -> bool) -> u64 {
    let found = views.wait_for(is_awaited).await.map(|view| view.term);
    match found {
        Ok(term) => term,
        // The channel is closed because the node is about to stop, so wait forever.
        Err(_) => pending().await,
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, rc::Rc};

    use super::*;

    /// Decrements the count of running tasks when dropped.
    struct RunningTaskGuard(Rc<Cell<i32>>);

    impl Drop for RunningTaskGuard {
        fn drop(&mut self) {
            self.0.set(self.0.get() - 1);
        }
    }

    #[tokio::test]
    async fn primary_task_is_cancelled_with_term_and_restarted() {
        let (views, watched) = watch::channel(GroupView::default());
        let running = Rc::new(Cell::new(0));
        let started = Rc::new(Cell::new(0));
        let work = || {
            started.set(started.get() + 1);
            running.set(running.get() + 1);
            let guard = RunningTaskGuard(running.clone());
            async move {
                let _guard = guard;
                pending::<()>().await;
            }
        };
        let follow = async {
            for (term, leader, expected) in [
                (1, None, (0, 0)),
                (1, Some("b"), (0, 0)),
                (2, Some("a"), (1, 1)),
                (3, None, (0, 1)),
                (4, Some("a"), (1, 2)),
            ] {
                views.send_modify(|view| (view.term, view.leader) = (term, leader.map(str::to_owned)));
                for _ in 0..10 {
                    tokio::task::yield_now().await;
                }
                assert_eq!((running.get(), started.get()), expected, "term {term}, leader {leader:?}");
            }
        };
        tokio::select! {
            () = run_while_leading("a", watched, work) => {}
            () = follow => {}
        }
    }
}
