//! Membership changes, which only the leader can perform.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use kv::State;
use openraft::{
    BasicNode, ChangeMembers, Membership, Raft, RaftMetrics, RaftState, ServerState, TokioInstant,
    error::{ChangeMembershipError, ClientWriteError, RaftError},
    metrics::RaftServerMetrics,
};
use tokio::{
    sync::OwnedMutexGuard,
    task::JoinSet,
    time::{sleep, timeout},
};

use super::{
    Group,
    links::{GroupLinks, Peer},
    raft_id,
    voters::{EligibleMember, MemberHealth, choose_voters},
};
use crate::{
    failpoints::{self, Failpoint},
    message::{ElectionMessage, Message, Response},
    service,
    shared::ReplicaState,
    types::TypeConfig,
};

/// How long a node keeps trying to become leader after being asked to take over.
pub(super) const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(3);

/// Maximum duration of a membership change.
const MEMBERSHIP_CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum time to wait for openraft to report a committed membership change after a newer term has begun.
const CHANGE_RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Reason why a membership change or leadership handover failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum GroupError {
    /// This node is not the leader, and only the leader can change the membership.
    #[error("this node is not the cluster's primary")]
    NotLeader,
    /// The node is not a member, or the operation requires a voter and the node is a learner.
    #[error("node {0} is not a cluster member, or is not a voter")]
    NotMember(String),
    /// The change would remove the leader itself or leave the group without a voter.
    #[error("the primary cannot leave the cluster until another node has taken over as primary")]
    IsLeader,
    /// Another membership change is in progress.
    #[error("another membership change is in progress")]
    Busy,
    /// A majority did not confirm the change in time. The change may still take effect.
    #[error("the change has not been confirmed by a majority of the nodes yet")]
    Unconfirmed,
    #[error("the node is shutting down")]
    Stopping,
}

type Metrics = RaftMetrics<u64, BasicNode>;

type WriteError = RaftError<u64, ClientWriteError<u64, BasicNode>>;

impl From<WriteError> for GroupError {
    fn from(why: WriteError) -> Self {
        match why {
            RaftError::APIError(ClientWriteError::ForwardToLeader(_)) => Self::NotLeader,
            RaftError::APIError(ClientWriteError::ChangeMembershipError(why)) => match why {
                ChangeMembershipError::InProgress(_) => Self::Busy,
                ChangeMembershipError::EmptyMembership(_) => Self::IsLeader,
                ChangeMembershipError::LearnerNotFound(missing) => Self::NotMember(missing.node_id.to_string()),
            },
            RaftError::Fatal(_) => Self::Stopping,
        }
    }
}

impl Group {
    /// Adds a node as a non-voting member.
    pub(crate) async fn add_learner(&self, name: &str) -> Result<(), GroupError> {
        self.require_leader()?;
        self.write_own_name().await?;
        // Stop treating this node as the only member before adding the learner, because the new node may apply a
        // transaction and serve reads from it before this node has applied it.
        self.links.mark_not_alone();
        let node = BTreeMap::from([(raft_id(name), BasicNode { addr: name.to_owned() })]);
        self.change(ChangeMembers::AddNodes(node)).await
    }

    /// Replaces the voter set with `names`. All other members become or remain learners. If `names` excludes the
    /// leader, the leader hands over.
    pub(crate) async fn set_voters(&self, names: &BTreeSet<String>, shared: &ReplicaState) -> Result<(), GroupError> {
        self.require_leader()?;
        let changing = if failpoints::active(Failpoint::VotersNotLocked) {
            None
        } else {
            let changing = self.links.voters_lock().try_lock_owned();
            let changing = changing.map_err(|_| GroupError::Busy)?;
            self.check_trusted(names, &shared.committed().state)?;
            Some(changing)
        };
        let ids = names.iter().map(|name| self.member_raft_id(name)).collect::<Result<BTreeSet<_>, _>>()?;
        let own = self.links.id();
        let term = self.raft.server_metrics().borrow().vote.leader_id.term;
        let leaves = !ids.contains(&own);
        write_members(&self.raft, &self.links, ChangeMembers::ReplaceAllVoters(ids), changing).await?;
        match names.first() {
            // If this node is no longer a voter, ask a new voter to take over. This node remains leader until a
            // successor is elected or it notices that it is no longer a voter.
            Some(next) if leaves => self.request_takeover(next, term).await,
            _ => Ok(()),
        }
    }

    /// Checks that none of `voters` has been removed since the caller chose them. A removed node may lack the ledger
    /// secret, and would stop.
    fn check_trusted(&self, voters: &BTreeSet<String>, state: &State) -> Result<(), GroupError> {
        let mut others = voters.iter().filter(|name| name.as_str() != self.links.name());
        match others.find(|name| service::is_removed(state, name)) {
            Some(removed) => Err(GroupError::NotMember(removed.clone())),
            None => Ok(()),
        }
    }

    /// Removes voters or learners from the group. Unknown nodes are ignored.
    pub(crate) async fn remove(&self, names: &BTreeSet<String>) -> Result<(), GroupError> {
        self.require_leader()?;
        let gone: BTreeSet<u64> = names.iter().filter_map(|name| self.member_raft_id(name).ok()).collect();
        if gone.contains(&self.links.id()) {
            return Err(GroupError::IsLeader);
        }
        let now = self.raft.server_metrics().borrow().membership_config.clone();
        if now.voter_ids().any(|voter| gone.contains(&voter)) {
            self.change(ChangeMembers::RemoveVoters(gone.clone())).await?;
        }
        if gone.is_empty() { Ok(()) } else { self.change(ChangeMembers::RemoveNodes(gone)).await }
    }

    /// Transfers leadership to another voter. Transactions are rejected during the handover. `drained` must resolve
    /// once the transactions that were accepted before have been written.
    pub(crate) async fn hand_over(&self, name: &str, drained: impl Future<Output = ()>) -> Result<(), GroupError> {
        self.require_leader()?;
        let id = self.member_raft_id(name)?;
        let now = self.raft.metrics().borrow().clone();
        if id == now.id {
            return Ok(());
        }
        if !now.membership_config.voter_ids().any(|voter| voter == id) {
            return Err(GroupError::NotMember(name.to_owned()));
        }
        let _hands_over = HandOverGuard::start(&self.links, id);
        let term = now.current_term;
        let limit = self.links.timing().patience;
        // A batch that is appended after the successor has caught up would make this node's log the longer one. This
        // node would then refuse to vote for its own successor.
        if !failpoints::active(Failpoint::HandOverNotDrained) {
            let _ = timeout(limit, drained).await;
        }
        let has_all = |now: &Metrics| {
            let matching = now.replication.as_ref().and_then(|all| all.get(&id)).copied().flatten();
            now.current_term != term || matching.map(|at| at.index) == now.last_log_index
        };
        self.wait(limit, has_all).await?;
        self.links.set_mute(true);
        // Once its term has ended, this node must not compete with its successor.
        self.links.postpone_elections(limit * 2);
        self.request_takeover(name, term).await?;
        self.wait(HAND_OVER_TIMEOUT, |now| now.current_term != term).await
    }

    /// Asks a voter to start an election to succeed the leader of `term`.
    async fn request_takeover(&self, name: &str, term: u64) -> Result<(), GroupError> {
        let to = Peer { id: self.member_raft_id(name)?, name: name.to_owned() };
        let message = Message::Election(ElectionMessage::Stand { term });
        let stands = timeout(self.links.timing().patience, self.links.deliver(&to, message, &[])).await;
        stands.ok().and_then(Result::ok).map(|_| ()).ok_or(GroupError::Unconfirmed)
    }

    /// Waits up to `limit` for the Raft metrics to satisfy `condition`.
    async fn wait(&self, limit: Duration, condition: impl FnMut(&Metrics) -> bool) -> Result<(), GroupError> {
        let mut metrics = self.raft.metrics();
        let reached = timeout(limit, metrics.wait_for(condition)).await.map_err(|_| GroupError::Unconfirmed)?;
        reached.map(|_| ()).map_err(|_| GroupError::Stopping)
    }

    fn require_leader(&self) -> Result<(), GroupError> {
        let is_leader = self.raft.server_metrics().borrow().state == ServerState::Leader;
        if is_leader { Ok(()) } else { Err(GroupError::NotLeader) }
    }

    /// Returns the Raft ID of the member with the given node ID.
    fn member_raft_id(&self, name: &str) -> Result<u64, GroupError> {
        if name == self.links.name() {
            return Ok(self.links.id());
        }
        let now = self.raft.server_metrics().borrow().membership_config.clone();
        let found = now.nodes().find(|(id, node)| **id != self.links.id() && node.addr == name).map(|(id, _)| *id);
        found.ok_or_else(|| GroupError::NotMember(name.to_owned()))
    }

    /// Records this node's node ID next to its Raft ID in the Raft membership, if the recorded node ID is missing or
    /// was left by a previous process with a different key.
    async fn write_own_name(&self) -> Result<(), GroupError> {
        let id = self.links.id();
        let own = BasicNode { addr: self.links.name().to_owned() };
        let now = self.raft.server_metrics().borrow().membership_config.clone();
        if now.membership().get_node(&id) == Some(&own) {
            return Ok(());
        }
        self.change(ChangeMembers::SetNodes(BTreeMap::from([(id, own)]))).await
    }

    /// Applies a membership change through [`write_members`], without holding a lock.
    async fn change(&self, change: ChangeMembers<u64, BasicNode>) -> Result<(), GroupError> {
        write_members(&self.raft, &self.links, change, ()).await
    }
}

/// Commits a membership change, and releases `lock` when the change finishes.
///
/// The change continues if this future is dropped. Otherwise it could stop in the joint configuration, which needs
/// majorities of both the old and the new voters. The wait stops when the term ends, because openraft never responds
/// for an entry that it purges, for example after catching up from a later leader's files.
async fn write_members(
    raft: &Raft<TypeConfig>,
    links: &GroupLinks,
    change: ChangeMembers<u64, BasicNode>,
    lock: impl Send + 'static,
) -> Result<(), GroupError> {
    let raft = raft.clone();
    let mut metrics = raft.metrics();
    let term = metrics.borrow().current_term;
    let writing = links.runtime().spawn(async move {
        let _lock = lock;
        let changing = raft.change_membership(change, true);
        tokio::pin!(changing);
        tokio::select! {
            biased;
            done = &mut changing => return done.map(|_| ()).map_err(Into::into),
            _ = metrics.wait_for(|now| now.current_term != term) => {}
        }
        // The term has changed, but wait a little longer for the result. A leader that has removed itself from the
        // voters learns of its successor before openraft reports that the change was committed.
        let done = timeout(CHANGE_RESPONSE_TIMEOUT, changing).await;
        if matches!(done, Ok(Ok(_))) { Ok(()) } else { Err(GroupError::Unconfirmed) }
    });
    let done = timeout(MEMBERSHIP_CHANGE_TIMEOUT, writing).await.map_err(|_| GroupError::Unconfirmed)?;
    done.map_err(|_| GroupError::Stopping)?
}

/// Guard that blocks voter changes until it is dropped.
pub(crate) type VoterSetGuard = OwnedMutexGuard<()>;

/// Demotes every voter that `state` lists as removed, except this node (the leader).
///
/// Only trusted nodes receive the next ledger secret, and a node without that secret stops. If the quorum still
/// depended on such a node, the group could neither commit transactions nor appoint other voters. No node can become a
/// voter until the returned guard is dropped, because callers that choose voters still see the removed nodes as trusted
/// until the removal is committed.
///
/// The voters are then chosen afresh, because the remaining voters may be even in number and one of them may be down.
/// If `keeps_responsive` is set and all of them respond, they stay, so that replacing a leader never leaves only one voter.
///
/// # Errors
/// Returns [`GroupError::NotLeader`] or [`GroupError::Stopping`].
pub(crate) async fn demote_removed_voters(
    raft: &Raft<TypeConfig>,
    links: &GroupLinks,
    state: &State,
    keeps_responsive: bool,
) -> Result<VoterSetGuard, GroupError> {
    let settled = links.voters_lock().lock_owned().await;
    let mut is_reported = false;
    loop {
        let now = raft.server_metrics().borrow().clone();
        let members = now.membership_config.membership();
        let is_removed = |id: &u64| {
            let node = members.get_node(id).filter(|_| *id != links.id());
            node.is_some_and(|node| service::is_removed(state, &node.addr))
        };
        let (removed, left): (BTreeSet<u64>, BTreeSet<u64>) = members.voter_ids().partition(is_removed);
        if removed.is_empty() || left.is_empty() {
            return Ok(settled);
        }
        let answering = links.responsive_voters(members, now.vote.leader_id.term).await;
        let eligible = |id: u64| EligibleMember {
            id,
            is_voter: true,
            health: if answering.contains(&id) { MemberHealth::Current } else { MemberHealth::Silent },
        };
        let keeps_all = keeps_responsive && left.is_subset(&answering);
        let eligible: Vec<_> = left.into_iter().map(eligible).collect();
        let voters = if keeps_all || failpoints::active(Failpoint::RemainingVotesKept) {
            eligible.iter().map(|member| member.id).collect()
        } else {
            choose_voters(links.id(), &eligible)
        };
        if voters.intersection(&answering).count() * 2 <= voters.len() {
            if !is_reported {
                tracing::warn!("rekeying waits until a majority of the remaining nodes responds");
                is_reported = true;
            }
            sleep(links.timing().heartbeat).await;
            continue;
        }
        match write_members(raft, links, ChangeMembers::ReplaceAllVoters(voters), ()).await {
            Ok(()) => tracing::info!("the removed nodes no longer vote and will not receive the new ledger secret"),
            // Retry, because another change has to finish first or a majority is currently unreachable.
            Err(GroupError::Busy | GroupError::Unconfirmed) => sleep(links.timing().heartbeat).await,
            Err(why) => return Err(why),
        }
    }
}

/// Guard for a handover in progress. Dropping it resumes leadership unless another node has taken over.
struct HandOverGuard<'a>(&'a GroupLinks);

impl<'a> HandOverGuard<'a> {
    /// Begins the handover, after which new transactions are rejected.
    fn start(links: &'a GroupLinks, successor: u64) -> Self {
        links.set_successor(Some(successor));
        Self(links)
    }
}

impl Drop for HandOverGuard<'_> {
    fn drop(&mut self) {
        self.0.set_successor(None);
        self.0.set_mute(false);
    }
}

type Members = Membership<u64, BasicNode>;

/// Returns whether the nodes that satisfy `fulfils` form a majority of the voters. During a voter change, they must
/// form a majority of both the old and the new voters.
pub(super) fn is_majority(members: &Members, fulfils: impl Fn(u64) -> bool) -> bool {
    let is_majority = |voters: &BTreeSet<u64>| voters.iter().filter(|id| fulfils(**id)).count() * 2 > voters.len();
    members.get_joint_config().iter().all(is_majority)
}

/// Returns whether every possible majority of the voters includes `node`. During a voter change, this must hold for
/// both the old and the new voters.
pub(super) fn is_needed(members: &Members, node: u64) -> bool {
    let is_needed = |voters: &BTreeSet<u64>| voters.iter().filter(|id| **id != node).count() * 2 <= voters.len();
    members.get_joint_config().iter().all(is_needed)
}

impl GroupLinks {
    /// Returns whether the leader's process has exited, judging by several missed heartbeats and refused connections.
    pub(super) async fn leader_is_gone(&self, now: &RaftServerMetrics<u64, BasicNode>) -> bool {
        let heartbeat = self.timing().heartbeat;
        let leader = now.current_leader.filter(|leader| *leader != self.id());
        let node = leader.and_then(|leader| now.membership_config.membership().get_node(&leader));
        let (Some(id), Some(node)) = (leader, node) else {
            return false;
        };
        if self.last_leader_contact().elapsed() < heartbeat * 3 {
            return false;
        }
        let ping = Message::Election(ElectionMessage::Ping { term: now.vote.leader_id.term });
        let answer = timeout(heartbeat, self.send(&Peer { id, name: node.addr.clone() }, ping, &[])).await;
        matches!(answer, Ok(Err(_)))
    }

    /// Sends `question` to the other voters. Each task yields a voter's Raft ID and whether that voter agreed.
    fn poll_voters(&self, members: &Members, question: &ElectionMessage) -> JoinSet<(u64, bool)> {
        let mut asked = JoinSet::new();
        let voters: BTreeSet<u64> = members.voter_ids().filter(|id| *id != self.id()).collect();
        for (id, node) in members.nodes().filter(|(id, _)| voters.contains(id)) {
            let links = self.clone();
            let to = Peer { id: *id, name: node.addr.clone() };
            let question = question.clone();
            let asking = async move {
                let answer = links.send(&to, Message::Election(question), &[]).await;
                if matches!(answer, Ok(Response::InDoubt)) {
                    links.set_in_doubt(true);
                }
                (to.id, matches!(answer, Ok(Response::Election(true) | Response::InDoubt)))
            };
            asked.spawn_on(asking, self.runtime());
        }
        asked
    }

    /// Pings the other voters as the leader of `term`. Returns the voters that respond promptly, plus this node.
    async fn responsive_voters(&self, members: &Members, term: u64) -> BTreeSet<u64> {
        let mut asked = self.poll_voters(members, &ElectionMessage::Ping { term });
        let mut answering = BTreeSet::from([self.id()]);
        let answers = async {
            while let Some(answer) = asked.join_next().await {
                answering.extend(answer.ok().filter(|(_, answers)| *answers).map(|(id, _)| id));
            }
        };
        let _ = timeout(self.timing().heartbeat * 2, answers).await;
        answering
    }

    /// Sends `question` to the other voters. Returns whether a majority, counting this node, agrees within `limit`.
    pub(super) async fn ask_majority(&self, members: &Members, question: ElectionMessage, limit: Duration) -> bool {
        let mut asked = self.poll_voters(members, &question);
        let mut agree = BTreeSet::from([self.id()]);
        let answers = async {
            while !is_majority(members, |id| agree.contains(&id)) {
                let Some(answer) = asked.join_next().await else {
                    return false;
                };
                agree.extend(answer.ok().filter(|(_, agrees)| *agrees).map(|(id, _)| id));
            }
            true
        };
        timeout(limit, answers).await.unwrap_or(false)
    }
}

impl Group {
    /// Confirms that this node is the leader and has applied every transaction committed before this call. Returns the
    /// leader's term.
    ///
    /// A majority must confirm that it has not voted in a newer term, which proves that no newer leader had committed
    /// anything at the time of the request.
    pub(crate) async fn confirm_leadership(&self) -> Option<u64> {
        if self.links.is_in_doubt() {
            // The voters' disks may have been rolled back, so leadership cannot be confirmed yet. Responses to clients
            // must wait until the service restart is recorded, which may require the members' confirmation.
            return None;
        }
        let leadership = |now: &RaftState<u64, BasicNode, TokioInstant>| {
            let members = now.membership_state.effective().membership().clone();
            (now.server_state == ServerState::Leader).then(|| (now.vote_ref().leader_id.term, now.committed, members))
        };
        let (term, committed, members) = self.raft.with_raft_state(leadership).await.ok()??;
        let limit = self.links.timing().patience;
        if !self.links.ask_majority(&members, ElectionMessage::Ping { term }, limit).await {
            return None;
        }
        // Wait until a log entry from the current term has been applied, because such an entry follows everything that
        // previous leaders committed.
        let mut metrics = self.raft.data_metrics();
        let has_applied = metrics.wait_for(|now| {
            now.last_applied >= committed && now.last_applied.is_some_and(|applied| applied.leader_id.term >= term)
        });
        matches!(timeout(limit, has_applied).await, Ok(Ok(_))).then_some(term)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leader_is_in_every_majority_with_at_most_one_other_voter() {
        let needs = |configs: &[&[u64]]| {
            let configs = configs.iter().map(|voters| voters.iter().copied().collect());
            is_needed(&Members::new(configs.collect(), ()), 1)
        };
        assert!(needs(&[&[1]]) && needs(&[&[1, 2]]) && needs(&[&[1], &[1, 2]]));
        assert!(!needs(&[&[1, 2, 3]]) && !needs(&[&[1], &[1, 2, 3]]) && !needs(&[&[1, 2], &[2]]));
    }
}
