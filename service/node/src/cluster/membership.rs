//! Keeps the Raft group in line with the node records in the ledger, where members and operators trust and retire
//! nodes.
//!
//! The leader compares the group with the ledger and makes one change at a time ([`plan()`]). A retired node shuts down
//! once it is no longer a voter.

mod plan;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use governance::nodes;
use kv::{State, Tx};
use protocol::nodes::{NodeRecord, NodeStatus};
use replication::{GroupMember, GroupRole, GroupStatus, MemberHealth, Replica};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

pub(crate) use plan::MembershipWaitReason;

use super::directory::{self, own_record, standing};
use crate::NodeService;
use plan::{Member, MembershipChange, MembershipPlan};

/// Maximum number of log entries by which a node may lag and still be promoted to voter.
const MAX_LAG: u64 = 100;
/// Time without a response after which a node is considered silent.
const SILENT_AFTER: Duration = Duration::from_secs(2);
/// Time without a response after which a voter is replaced by another node.
const LOST_AFTER: Duration = Duration::from_secs(30);
/// Interval between membership checks in a cluster with several nodes.
const INTERVAL: Duration = Duration::from_millis(500);
/// Maximum time that a removed node delays its shutdown in order to hand over. Together with the rest of the shutdown,
/// this fits into the 30 seconds that the systemd unit and Kubernetes allow by default.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(15);
/// Minimum delay between checks of the committed state.
const CHECK_PAUSE: Duration = Duration::from_millis(100);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Manages the Raft group's membership until the node stops. Returns `true` if the node is stopping because it has been
/// retired.
pub(crate) async fn run(service: NodeService, mut stopping: watch::Receiver<bool>) -> bool {
    let membership = Membership { service: service.clone(), leads_since: None, was_trusted: false };
    tokio::select! {
        () = membership.follow_ledger() => true,
        why = own_record::maintain_own_record(&service) => {
            tracing::warn!(why, "this node was removed while it was disconnected from the cluster");
            true
        }
        _ = stopping.wait_for(|stop| *stop) => false,
    }
}

struct Membership {
    service: NodeService,
    /// When this node became leader, if it currently is the leader.
    leads_since: Option<Instant>,
    /// Whether the ledger has listed this node as trusted at any point.
    was_trusted: bool,
}

impl Membership {
    /// Applies membership changes from the ledger. Returns once this node has been retired and is no longer a voter.
    async fn follow_ledger(mut self) {
        let mut views = self.replica().watch_group();
        let mut reported = None;
        loop {
            views.mark_unchanged();
            let group = self.replica().group();
            let state = self.state();
            if self.has_left(&group, &state) {
                return;
            }
            match self.change(&group, &state).await {
                Ok(true) => {
                    // Pause so that the next iteration sees the membership change that was just made.
                    sleep(CHECK_PAUSE).await;
                    continue;
                }
                Ok(false) => reported = None,
                Err(why) => {
                    if reported.as_ref() != Some(&why) {
                        tracing::warn!(why, "failed to change the cluster membership; the primary will retry");
                    }
                    reported = Some(why);
                    sleep(RETRY_PAUSE).await;
                }
            }
            let is_accompanied = group.members.len() > 1 || node_statuses(&state).len() > 1;
            let news = async {
                tokio::select! {
                    Ok(()) = views.changed() => {}
                    () = directory::changed_after(self.replica(), directory::last_change(&state)) => {}
                }
            };
            if is_accompanied {
                let _ = timeout(INTERVAL, news).await;
            } else {
                news.await;
            }
        }
    }

    fn has_left(&mut self, group: &GroupStatus, state: &State) -> bool {
        let standing = standing(state, &self.service.node().node_id);
        self.was_trusted |= standing == Some(NodeStatus::Trusted);
        has_left(group, standing, self.was_trusted)
    }

    /// Applies the next membership change, if one is due and this node is the leader.
    async fn change(&mut self, group: &GroupStatus, state: &State) -> Result<bool, String> {
        if group.role != GroupRole::Leader {
            self.leads_since = None;
            return Ok(false);
        }
        let since = *self.leads_since.get_or_insert_with(Instant::now);
        if group.is_changing {
            return self.finish_change(since.elapsed()).await;
        }
        if plan(group, state, since.elapsed()).change.is_none() {
            return self.raise_format(state).await;
        }
        // Plan again on a linearisable read, because a new leader's state may be missing transactions that a previous
        // leader committed.
        let current = self.replica().read_linearizable().await.map_err(|why| why.to_string())?;
        let planned = plan(&self.replica().group(), &current.state, since.elapsed()).change;
        let Some(change) = planned else { return Ok(false) };
        tracing::info!(change = %change, "changing the cluster membership");
        self.apply(change).await.map(|()| true)
    }

    /// Completes a voter change that a previous leader started. Nothing else would complete it, and until then every
    /// transaction needs a majority of both the old and the new voters.
    async fn finish_change(&self, leads: Duration) -> Result<bool, String> {
        let current = self.replica().read_linearizable().await.map_err(|why| why.to_string())?;
        let group = self.replica().group();
        if !group.is_changing {
            return Ok(true);
        }
        let Some(voters) = voters(&group, &current.state, leads) else {
            return Ok(false);
        };
        tracing::info!(?voters, "completing a voter change that a previous primary started");
        self.replica().set_voters(&voters).await.map(|()| true).map_err(|why| why.to_string())
    }

    /// Raises the format level in use if all trusted nodes support a higher level, and then migrates to that level.
    async fn raise_format(&self, state: &State) -> Result<bool, String> {
        if !replication::raise_format(&mut Tx::new(state.clone())) {
            return self.service.settle_custody().await.map_err(|why| why.message);
        }
        let raise = |tx: &mut Tx| {
            if replication::raise_format(tx) {
                tracing::info!("switching to the next format level, which all nodes now support");
                // A copy of the disk keeps the lower level's rules, so it must not have the secret of later deposits.
                governance::custody::require_rekey(tx)?;
                governance::resume::mode::switch(tx)?;
            }
            Ok(handler::Output::no_content())
        };
        self.service.write(raise).await.map_err(|why| why.message)?;
        self.service.settle_custody().await.map_err(|why| why.message)?;
        Ok(true)
    }

    async fn apply(&self, change: MembershipChange) -> Result<(), String> {
        let replica = self.replica();
        let changed = match change {
            MembershipChange::Add(node) => replica.add_learner(&node).await,
            MembershipChange::SetVoters(voters) => replica.set_voters(&voters).await,
            MembershipChange::HandOver(node) => replica.hand_over(&node).await,
            MembershipChange::Remove(members) => replica.remove_members(&members).await,
            MembershipChange::RecordRetired(left) => {
                let recorded = self.service.write(|tx| nodes::record_retired(tx, &left)).await;
                return recorded.map(drop).map_err(|why| why.message);
            }
        };
        changed.map_err(|why| why.to_string())
    }

    fn replica(&self) -> &Replica {
        self.service.replica()
    }

    fn state(&self) -> State {
        self.service.state()
    }
}

/// Returns whether this node is retired and no longer a voter. Such a node receives no new ledger secrets, so its
/// replica may stop before the rest of the node does.
pub(crate) fn is_retired(service: &NodeService) -> bool {
    let standing = standing(&service.committed().state, &service.node().node_id);
    has_left(&service.replica().group(), standing, false)
}

/// If this node has been removed but the cluster still depends on it, waits for a limited time until the other nodes
/// have taken over. Nobody expects to start a removed node again, so stopping earlier could cost the quorum.
pub(crate) async fn finish_leaving(service: &NodeService) {
    let is_leaving = || {
        standing(&service.committed().state, &service.node().node_id) == Some(NodeStatus::Retired)
            && !is_retired(service)
    };
    if !is_leaving() {
        return;
    }
    tracing::info!("this node has been removed; completing the handover before stopping");
    let deadline = Instant::now() + LEAVE_TIMEOUT;
    while is_leaving() {
        if Instant::now() >= deadline {
            tracing::warn!(
                "the handover is incomplete, so the service may still need this node. Keep its directories and start \
                 it again. It stops automatically once the other nodes have taken over"
            );
            return;
        }
        sleep(CHECK_PAUSE).await;
    }
}

/// Returns whether this node is retired and is neither a voter nor the leader. A node without a record counts as
/// retired if the ledger previously listed it as trusted (`was_trusted`).
fn has_left(group: &GroupStatus, standing: Option<NodeStatus>, was_trusted: bool) -> bool {
    let is_retired = match standing {
        Some(NodeStatus::Retired | NodeStatus::Left) => true,
        Some(NodeStatus::Trusted | NodeStatus::Pending) => false,
        None => was_trusted,
    };
    let votes = group.members.get(&group.node_id).is_some_and(|own| own.is_voter);
    is_retired && !votes && group.role != GroupRole::Leader
}

/// Returns the reasons why the leader has not yet changed the Raft group to match the nodes in the ledger.
pub(crate) fn pending_change_reasons(group: &GroupStatus, state: &State) -> Vec<MembershipWaitReason> {
    if group.role == GroupRole::Leader { plan(group, state, Duration::MAX).waiting } else { Vec::new() }
}

/// Returns whether this node is the leader and is making, or is about to make, a membership change.
pub(crate) fn is_changing(group: &GroupStatus, state: &State) -> bool {
    group.role == GroupRole::Leader
        && (group.is_changing || !group.is_membership_applied || plan(group, state, Duration::MAX).change.is_some())
}

/// Plans the next membership change. `leads` is the time for which this node has been the leader.
fn plan(group: &GroupStatus, state: &State, leads: Duration) -> MembershipPlan {
    if group.node_id.is_empty() {
        // An empty node ID means that this node was started without node-to-node connections, so there is no membership
        // to change.
        return MembershipPlan::default();
    }
    plan::plan(&group.node_id, &node_statuses(state), &members(group, leads))
}

fn members(group: &GroupStatus, leads: Duration) -> BTreeMap<String, Member> {
    let member = |(id, member): (&String, &GroupMember)| {
        let health = if *id == group.node_id { MemberHealth::Current } else { health(member, leads) };
        (id.clone(), Member { is_voter: member.is_voter, health, has_all: member.lag == Some(0) })
    };
    group.members.iter().map(member).collect()
}

/// Returns the nodes that should be voters, or `None` if a majority of them is not responding.
fn voters(group: &GroupStatus, state: &State, leads: Duration) -> Option<BTreeSet<String>> {
    plan::voters(&group.node_id, &node_statuses(state), &members(group, leads))
}

/// Classifies how well a Raft group member is keeping up with the leader. `leads` is the time for which this node has
/// been the leader.
fn health(member: &GroupMember, leads: Duration) -> MemberHealth {
    let silence = member.last_answer.unwrap_or(Duration::MAX).min(leads);
    match member.lag {
        _ if silence > LOST_AFTER => MemberHealth::Lost,
        _ if silence > SILENT_AFTER || member.last_answer.is_none() => MemberHealth::Silent,
        Some(..=MAX_LAG) => MemberHealth::Current,
        _ => MemberHealth::Behind,
    }
}

fn node_statuses(state: &State) -> BTreeMap<String, NodeStatus> {
    directory::records(state).filter_map(|(id, record)| Some((id, NodeRecord::new(&record).status()?))).collect()
}

#[cfg(test)]
mod tests;
