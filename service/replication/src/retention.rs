//! Decides how long entries stay in the Raft log after they have been written to complete chunk files.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use openraft::{BasicNode, Raft, RaftMetrics, ServerState};

use crate::{
    checkpoint::CheckpointFile,
    log::LogId,
    shared::ReplicaState,
    types::{TypeConfig, raft_error},
};

/// A non-leader retains `1 / FOLLOWER_SHARE` of the maximum log size, in case it becomes the leader.
const FOLLOWER_SHARE: u64 = 16;

/// Purges the Raft log up to the end of the last complete chunk.
///
/// A single-node group purges its log after every chunk, because the log is also held in memory. A leader with other
/// members waits until they have replicated the entries, so that a slightly lagging member can catch up from the log. A
/// member that lags by more than the maximum size fetches chunk files instead ([`catch_up`](crate::catch_up)).
pub(crate) struct LogRetention {
    raft: Raft<TypeConfig>,
    checkpoint: Arc<CheckpointFile>,
    shared: Arc<ReplicaState>,
    max_bytes: u64,
    /// Whether the log is retaining entries that are already in complete chunk files.
    keeps: AtomicBool,
}

impl LogRetention {
    pub(crate) fn new(
        raft: Raft<TypeConfig>,
        checkpoint: Arc<CheckpointFile>,
        shared: Arc<ReplicaState>,
        max_bytes: u64,
    ) -> Self {
        Self { raft, checkpoint, shared, max_bytes, keeps: AtomicBool::new(false) }
    }

    /// Repeats the last purge if it had to retain entries for another member.
    pub(crate) async fn retry_purge(&self) -> Result<(), String> {
        if self.keeps.load(Relaxed) { self.purge().await } else { Ok(()) }
    }

    /// Purges log entries that are in complete chunk files, unless another member may still need them.
    pub(crate) async fn purge(&self) -> Result<(), String> {
        let reached = self.checkpoint.log_id();
        let (is_purged, is_needed) = {
            let metrics = self.raft.metrics();
            let now = metrics.borrow();
            (reached <= now.snapshot, is_needed(&now, reached, self.shared.log_bytes(), self.max_bytes))
        };
        self.keeps.store(is_needed && !is_purged, Relaxed);
        if is_purged || is_needed {
            return Ok(());
        }
        self.shared.reset_log_bytes();
        // Trigger a Raft snapshot to purge the log. openraft purges the entries that its snapshot covers, and here the
        // snapshot is the checkpoint at the end of the last complete chunk.
        self.raft.trigger().snapshot().await.map_err(|why| raft_error(&self.raft, why))
    }
}

/// Returns whether to retain the Raft log entries up to `reached`, because another group member may need them to catch
/// up. The retained entries occupy `bytes` bytes, and the log should not exceed `max_bytes`.
fn is_needed(now: &RaftMetrics<u64, BasicNode>, reached: Option<LogId>, bytes: u64, max_bytes: u64) -> bool {
    let mut others = now.membership_config.nodes().map(|(id, _)| *id).filter(|id| *id != now.id).peekable();
    if others.peek().is_none() {
        return false;
    }
    if now.state != ServerState::Leader {
        return bytes <= max_bytes / FOLLOWER_SHARE;
    }
    let replicated = |id: u64| now.replication.as_ref().and_then(|all| all.get(&id).copied().flatten());
    bytes <= max_bytes && others.any(|id| replicated(id) < reached)
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, sync::Arc};

    use openraft::{CommittedLeaderId, Membership, StoredMembership};

    use super::*;

    fn at(index: u64) -> Option<LogId> {
        Some(LogId { leader_id: CommittedLeaderId::new(1, 0), index })
    }

    /// Builds Raft metrics for node 1. `others` lists each other member's ID and the index up to which it has
    /// replicated.
    fn metrics(state: ServerState, others: &[(u64, u64)]) -> RaftMetrics<u64, BasicNode> {
        let mut now = RaftMetrics::new_initial(1);
        let nodes: BTreeMap<_, _> =
            others.iter().map(|(id, _)| *id).chain([1]).map(|id| (id, BasicNode::default())).collect();
        let membership = Membership::new(vec![nodes.keys().copied().collect()], nodes);
        now.membership_config = Arc::new(StoredMembership::new(None, membership));
        now.replication = Some(others.iter().map(|(id, index)| (*id, at(*index))).collect());
        now.state = state;
        now
    }

    #[test]
    fn leader_retains_entries_for_lagging_members_up_to_limit() {
        let alone = metrics(ServerState::Leader, &[]);
        assert!(!is_needed(&alone, at(9), 1, 100));
        let group = metrics(ServerState::Leader, &[(2, 9), (3, 8)]);
        assert!(is_needed(&group, at(9), 100, 100) && !is_needed(&group, at(9), 101, 100));
        assert!(!is_needed(&group, at(8), 1, 100), "all have them");
    }

    #[test]
    fn followers_retain_less_than_leader() {
        let group = metrics(ServerState::Follower, &[(2, 9), (3, 9)]);
        assert!(is_needed(&group, at(9), 10, 160) && !is_needed(&group, at(9), 11, 160));
    }
}
