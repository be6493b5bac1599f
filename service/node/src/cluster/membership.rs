//! Keeps the raft group in step with the nodes in the ledger, which members and operators trust and retire.
//!
//! The leader compares both and makes one change at a time ([`plan()`]). A retired node stops once it has left the voters.

mod plan;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use governance::nodes;
use kv::{State, Tx};
use ledger::tables;
use replication::{GroupMember, GroupRole, GroupStatus, MemberHealth, Replica};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

pub(crate) use plan::Waiting;

use super::directory::{self, Standing, own_record, standing};
use crate::NodeService;
use plan::{Member, MembershipChange, MembershipPlan};

/// Maximum number of log entries that a node lacks when it becomes a voter.
const MAX_LAG: u64 = 100;
/// Time without an answer after which a node counts as silent.
const SILENT_AFTER: Duration = Duration::from_secs(2);
/// Time without an answer after which another node takes the place of a voter.
const LOST_AFTER: Duration = Duration::from_secs(30);
/// Interval between two looks at a group of several nodes.
const INTERVAL: Duration = Duration::from_millis(500);
/// Minimum pause between two looks at the committed state.
const LOOK_PAUSE: Duration = Duration::from_millis(100);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Changes the group until the node stops. Returns whether that is because the node is retired.
pub(crate) async fn run(service: NodeService, mut stopping: watch::Receiver<bool>) -> bool {
    let membership = Membership {
        service: service.clone(),
        leads_since: None,
        was_trusted: false,
    };
    tokio::select! {
        () = membership.follow_ledger() => true,
        why = own_record::keep_own_record(&service) => {
            tracing::warn!(why, "this node was removed while it was disconnected from the cluster");
            true
        }
        _ = stopping.wait_for(|stop| *stop) => false,
    }
}

struct Membership {
    service: NodeService,
    /// Start of the current leadership of this node.
    leads_since: Option<Instant>,
    /// Whether the ledger has named this node as trusted.
    was_trusted: bool,
}

impl Membership {
    /// Returns once this node has left the voters after its retirement.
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
                    // The next look sees the change.
                    sleep(LOOK_PAUSE).await;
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
            let is_accompanied = group.members.len() > 1 || nodes_of(&state).len() > 1;
            let news = async {
                tokio::select! {
                    Ok(()) = views.changed() => {}
                    () = self.nodes_changed(&state) => {}
                }
            };
            if is_accompanied {
                let _ = timeout(INTERVAL, news).await;
            } else {
                news.await;
            }
        }
    }

    /// Waits until the ledger has other records of nodes than `seen`.
    async fn nodes_changed(&self, seen: &State) {
        let mut committed = self.replica().watch_committed();
        while self.state().changed(tables::NODES_INFO) == seen.changed(tables::NODES_INFO) {
            if committed.changed().await.is_err() {
                // The node is about to stop.
                std::future::pending::<()>().await;
            }
            sleep(LOOK_PAUSE).await;
        }
    }

    fn has_left(&mut self, group: &GroupStatus, state: &State) -> bool {
        let standing = standing(state, &self.service.node().node_id);
        self.was_trusted |= standing == Some(Standing::Trusted);
        has_left(group, standing, self.was_trusted)
    }

    /// Makes the next change, if there is one and this node is the leader.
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
        // The state of a new leader may lack transactions that an earlier one has committed.
        let current = self
            .replica()
            .read_linearizable()
            .await
            .map_err(|why| why.to_string())?;
        let planned = plan(&self.replica().group(), &current.state, since.elapsed()).change;
        let Some(change) = planned else { return Ok(false) };
        tracing::info!(change = %change, "changing the cluster membership");
        self.apply(change).await.map(|()| true)
    }

    /// Ends a change of the voters that an earlier leader has begun: nobody else does, and until then each transaction needs a
    /// majority of both the earlier and the later voters.
    async fn finish_change(&self, leads: Duration) -> Result<bool, String> {
        let current = self
            .replica()
            .read_linearizable()
            .await
            .map_err(|why| why.to_string())?;
        let group = self.replica().group();
        if !group.is_changing {
            return Ok(true);
        }
        let Some(voters) = voters(&group, &current.state, leads) else {
            return Ok(false);
        };
        tracing::info!(?voters, "completing a voter change that a previous primary started");
        self.replica()
            .set_voters(&voters)
            .await
            .map(|()| true)
            .map_err(|why| why.to_string())
    }

    /// Raises the level of formats in use, if all trusted nodes support a higher one.
    async fn raise_format(&self, state: &State) -> Result<bool, String> {
        if !replication::raise_format(&mut Tx::new(state.clone())) {
            return Ok(false);
        }
        let raise = |tx: &mut Tx| {
            if replication::raise_format(tx) {
                tracing::info!("switching to the next format level, which all nodes now support");
            }
            Ok(handler::Output::no_content())
        };
        self.service.write(raise).await.map(|_| true).map_err(|why| why.message)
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

/// Returns whether this node is retired and has no vote. It gets no further ledger secret then, so its replica may end first.
pub(crate) fn is_retired(service: &NodeService) -> bool {
    let standing = standing(&service.committed().state, &service.node().node_id);
    has_left(&service.replica().group(), standing, false)
}

/// `was_trusted` says whether the ledger has named the node as trusted before.
fn has_left(group: &GroupStatus, standing: Option<Standing>, was_trusted: bool) -> bool {
    let is_retired = match standing {
        Some(Standing::Retired | Standing::Left) => true,
        Some(Standing::Trusted | Standing::Pending) => false,
        None => was_trusted,
    };
    let votes = group.members.get(&group.node_id).is_some_and(|own| own.is_voter);
    is_retired && !votes && group.role != GroupRole::Leader
}

/// Returns the reasons for which the leader leaves the group as it is, although the ledger names other nodes.
pub(crate) fn waiting(group: &GroupStatus, state: &State) -> Vec<Waiting> {
    if group.role == GroupRole::Leader {
        plan(group, state, Duration::MAX).waiting
    } else {
        Vec::new()
    }
}

/// Returns the next change of a group whose leader, this node, has led it for the time `leads`.
fn plan(group: &GroupStatus, state: &State, leads: Duration) -> MembershipPlan {
    if group.node_id.is_empty() {
        // The node was started without connections to others.
        return MembershipPlan::default();
    }
    plan::plan(&group.node_id, &nodes_of(state), &members(group, leads))
}

fn members(group: &GroupStatus, leads: Duration) -> BTreeMap<String, Member> {
    let member = |(id, member): (&String, &GroupMember)| {
        let health = if *id == group.node_id {
            MemberHealth::Current
        } else {
            health(member, leads)
        };
        (
            id.clone(),
            Member {
                is_voter: member.is_voter,
                health,
                has_all: member.lag == Some(0),
            },
        )
    };
    group.members.iter().map(member).collect()
}

/// Returns the nodes that should vote; `None` if no majority of them answers.
fn voters(group: &GroupStatus, state: &State, leads: Duration) -> Option<BTreeSet<String>> {
    plan::voters(&group.node_id, &nodes_of(state), &members(group, leads))
}

/// Returns how far a member follows the leader, which has led for the time `leads`.
fn health(member: &GroupMember, leads: Duration) -> MemberHealth {
    let silence = member.last_answer.unwrap_or(Duration::MAX).min(leads);
    match member.lag {
        _ if silence > LOST_AFTER => MemberHealth::Lost,
        _ if silence > SILENT_AFTER || member.last_answer.is_none() => MemberHealth::Silent,
        Some(..=MAX_LAG) => MemberHealth::Current,
        _ => MemberHealth::Behind,
    }
}

fn nodes_of(state: &State) -> BTreeMap<String, Standing> {
    directory::records(state)
        .filter_map(|(id, record)| Some((id, Standing::of(&record)?)))
        .collect()
}

#[cfg(test)]
mod tests;
