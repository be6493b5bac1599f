//! Changes of the membership, which only the leader makes.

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

/// Time for which a node that was asked to become the leader tries it.
pub(super) const HAND_OVER: Duration = Duration::from_secs(3);

/// Maximum time of a change of the membership.
const CHANGE_LIMIT: Duration = Duration::from_secs(10);

/// Maximum time until openraft answers for a change that is committed, once there is a later term.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);

/// Reason why the membership or the leader was not changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum GroupError {
    /// Only the leader changes the membership.
    #[error("this node is not the cluster's primary")]
    NotLeader,
    /// The node is not a member, or not a voter where one is needed.
    #[error("node {0} is not a cluster member, or is not a voter")]
    NotMember(String),
    /// The leader cannot remove itself, and a group needs a voter.
    #[error("the primary cannot leave the cluster until another node has taken over as primary")]
    IsLeader,
    /// Another change is in progress.
    #[error("another membership change is in progress")]
    Busy,
    /// No majority has confirmed the change in time. It may still take effect.
    #[error("the change has not been confirmed by a majority of the nodes yet")]
    Unconfirmed,
    /// The node is stopping.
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
    /// Adds a node that does not vote.
    pub(crate) async fn add_learner(&self, name: &str) -> Result<(), GroupError> {
        self.require_leader()?;
        self.write_own_name().await?;
        // It may apply a transaction, and answer reads, before this node has applied it.
        self.links.set_accompanied();
        let node = BTreeMap::from([(raft_id(name), BasicNode { addr: name.to_owned() })]);
        self.change(ChangeMembers::AddNodes(node)).await
    }

    /// Makes exactly these members the voters. The others stay learners. If the leader is not among them, it hands over.
    pub(crate) async fn set_voters(&self, names: &BTreeSet<String>, shared: &ReplicaState) -> Result<(), GroupError> {
        self.require_leader()?;
        let changing = if failpoints::active(Failpoint::VotersNotLocked) {
            None
        } else {
            let changing = self.links.voters().try_lock_owned();
            let changing = changing.map_err(|_| GroupError::Busy)?;
            self.check_trusted(names, &shared.committed().state)?;
            Some(changing)
        };
        let ids = names
            .iter()
            .map(|name| self.member(name))
            .collect::<Result<BTreeSet<_>, _>>()?;
        let own = self.links.id();
        let term = self.raft.server_metrics().borrow().vote.leader_id.term;
        let leaves = !ids.contains(&own);
        write_members(&self.raft, &self.links, ChangeMembers::ReplaceAllVoters(ids), changing).await?;
        match names.first() {
            // This node leads until another one is elected, or until it notices that it is no voter any more.
            Some(next) if leaves => self.ask_to_stand(next, term).await,
            _ => Ok(()),
        }
    }

    /// Checks that no voter was removed since the caller has chosen it. It may lack the ledger secret, and would stop.
    fn check_trusted(&self, voters: &BTreeSet<String>, state: &State) -> Result<(), GroupError> {
        let mut others = voters.iter().filter(|name| name.as_str() != self.links.name());
        match others.find(|name| service::is_removed(state, name)) {
            Some(removed) => Err(GroupError::NotMember(removed.clone())),
            None => Ok(()),
        }
    }

    /// Removes members, voters or not. Unknown nodes are ignored.
    pub(crate) async fn remove(&self, names: &BTreeSet<String>) -> Result<(), GroupError> {
        self.require_leader()?;
        let gone: BTreeSet<u64> = names.iter().filter_map(|name| self.member(name).ok()).collect();
        if gone.contains(&self.links.id()) {
            return Err(GroupError::IsLeader);
        }
        let now = self.raft.server_metrics().borrow().membership_config.clone();
        if now.voter_ids().any(|voter| gone.contains(&voter)) {
            self.change(ChangeMembers::RemoveVoters(gone.clone())).await?;
        }
        if gone.is_empty() {
            Ok(())
        } else {
            self.change(ChangeMembers::RemoveNodes(gone)).await
        }
    }

    /// Makes another voter the leader. Transactions are refused meanwhile.
    pub(crate) async fn hand_over(&self, name: &str) -> Result<(), GroupError> {
        self.require_leader()?;
        let id = self.member(name)?;
        let now = self.raft.metrics().borrow().clone();
        if id == now.id {
            return Ok(());
        }
        if !now.membership_config.voter_ids().any(|voter| voter == id) {
            return Err(GroupError::NotMember(name.to_owned()));
        }
        let _hands_over = HandsOver::start(&self.links, id);
        let term = now.current_term;
        let limit = self.links.timing().patience;
        let has_all = |now: &Metrics| {
            let matching = now.replication.as_ref().and_then(|all| all.get(&id)).copied().flatten();
            now.current_term != term || matching.map(|at| at.index) == now.last_log_index
        };
        self.wait(limit, has_all).await?;
        self.links.set_mute(true);
        self.ask_to_stand(name, term).await?;
        self.wait(HAND_OVER, |now| now.current_term != term).await
    }

    /// Asks a voter to become the leader after `term`.
    async fn ask_to_stand(&self, name: &str, term: u64) -> Result<(), GroupError> {
        let to = Peer {
            id: self.member(name)?,
            name: name.to_owned(),
        };
        let message = Message::Election(ElectionMessage::Stand { term });
        let stands = timeout(self.links.timing().patience, self.links.deliver(&to, message, &[])).await;
        stands
            .ok()
            .and_then(Result::ok)
            .map(|_| ())
            .ok_or(GroupError::Unconfirmed)
    }

    /// Waits for a condition.
    async fn wait(&self, limit: Duration, condition: impl FnMut(&Metrics) -> bool) -> Result<(), GroupError> {
        let mut metrics = self.raft.metrics();
        let reached = timeout(limit, metrics.wait_for(condition))
            .await
            .map_err(|_| GroupError::Unconfirmed)?;
        reached.map(|_| ()).map_err(|_| GroupError::Stopping)
    }

    fn require_leader(&self) -> Result<(), GroupError> {
        let is_leader = self.raft.server_metrics().borrow().state == ServerState::Leader;
        if is_leader { Ok(()) } else { Err(GroupError::NotLeader) }
    }

    /// Returns the raft ID of a member.
    fn member(&self, name: &str) -> Result<u64, GroupError> {
        if name == self.links.name() {
            return Ok(self.links.id());
        }
        let now = self.raft.server_metrics().borrow().membership_config.clone();
        let found = now
            .nodes()
            .find(|(id, node)| **id != self.links.id() && node.addr == name)
            .map(|(id, _)| *id);
        found.ok_or_else(|| GroupError::NotMember(name.to_owned()))
    }

    /// Writes the node ID of this node to the membership, if it is missing or from an earlier process.
    async fn write_own_name(&self) -> Result<(), GroupError> {
        let id = self.links.id();
        let own = BasicNode {
            addr: self.links.name().to_owned(),
        };
        let now = self.raft.server_metrics().borrow().membership_config.clone();
        if now.membership().get_node(&id) == Some(&own) {
            return Ok(());
        }
        self.change(ChangeMembers::SetNodes(BTreeMap::from([(id, own)]))).await
    }

    /// As [`write_members`].
    async fn change(&self, change: ChangeMembers<u64, BasicNode>) -> Result<(), GroupError> {
        write_members(&self.raft, &self.links, change, ()).await
    }
}

/// Writes a membership. The change goes on if this future is dropped: otherwise it could stop halfway, where both the earlier
/// and the later voters are needed. It ends with the term: openraft does not answer for an entry that it purges, as after a
/// catch-up from the files of a later leader. `lock` is released at its end.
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
        // A leader that has taken itself out of the voters hears of its successor before openraft has answered.
        let done = timeout(ANSWER_LIMIT, changing).await;
        if matches!(done, Ok(Ok(_))) {
            Ok(())
        } else {
            Err(GroupError::Unconfirmed)
        }
    });
    let done = timeout(CHANGE_LIMIT, writing)
        .await
        .map_err(|_| GroupError::Unconfirmed)?;
    done.map_err(|_| GroupError::Stopping)?
}

/// Keeps the voters as they are until it is dropped.
pub(crate) type SettledVoters = OwnedMutexGuard<()>;

/// Takes the votes of all nodes that `state` names as removed, except for this one, the leader.
///
/// The next ledger secret is for trusted nodes only, and a node without it stops. Where the group still needed its vote,
/// nothing could be committed any more, and no other voter could be named either. Until the result is dropped, no node gets a vote:
/// to those who name the voters, the removed ones are trusted until their removal is committed.
///
/// The voters that are left may be even in number, and one of them may be down, so they are chosen anew.
///
/// # Errors
/// [`GroupError::NotLeader`] or [`GroupError::Stopping`].
pub(crate) async fn take_votes_of_removed(
    raft: &Raft<TypeConfig>,
    links: &GroupLinks,
    state: &State,
) -> Result<SettledVoters, GroupError> {
    let settled = links.voters().lock_owned().await;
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
        let answering = links.answering(members, now.vote.leader_id.term).await;
        let eligible = |id: u64| EligibleMember {
            id,
            is_voter: true,
            health: if answering.contains(&id) {
                MemberHealth::Current
            } else {
                MemberHealth::Silent
            },
        };
        let eligible: Vec<_> = left.into_iter().map(eligible).collect();
        let voters = if failpoints::active(Failpoint::RemainingVotesKept) {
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
            // Another change ends first, or a majority is missing.
            Err(GroupError::Busy | GroupError::Unconfirmed) => sleep(links.timing().heartbeat).await,
            Err(why) => return Err(why),
        }
    }
}

/// Resumes the leadership when it is dropped, unless another node has taken over.
struct HandsOver<'a>(&'a GroupLinks);

impl<'a> HandsOver<'a> {
    /// Refuses further transactions.
    fn start(links: &'a GroupLinks, successor: u64) -> Self {
        links.set_successor(Some(successor));
        Self(links)
    }
}

impl Drop for HandsOver<'_> {
    fn drop(&mut self) {
        self.0.set_successor(None);
        self.0.set_mute(false);
    }
}

// The agreement of a majority.

type Members = Membership<u64, BasicNode>;

/// Returns whether the nodes that fulfil a condition are a majority of the voters; during a change of the voters, of both
/// the earlier and the later ones.
pub(super) fn is_majority(members: &Members, fulfils: impl Fn(u64) -> bool) -> bool {
    let is_majority = |voters: &BTreeSet<u64>| voters.iter().filter(|id| fulfils(**id)).count() * 2 > voters.len();
    members.get_joint_config().iter().all(is_majority)
}

/// Returns whether each majority of the voters includes a node; during a change of the voters, each of the earlier and each of the
/// later ones.
pub(super) fn is_needed(members: &Members, node: u64) -> bool {
    let is_needed = |voters: &BTreeSet<u64>| voters.iter().filter(|id| **id != node).count() * 2 <= voters.len();
    members.get_joint_config().iter().all(is_needed)
}

impl GroupLinks {
    /// Returns whether the leader has ended: it was silent for several heartbeats, and its machine refuses connections.
    pub(super) async fn leader_is_gone(&self, now: &RaftServerMetrics<u64, BasicNode>) -> bool {
        let heartbeat = self.timing().heartbeat;
        let leader = now.current_leader.filter(|leader| *leader != self.id());
        let node = leader.and_then(|leader| now.membership_config.membership().get_node(&leader));
        let (Some(id), Some(node)) = (leader, node) else {
            return false;
        };
        if self.last_sign_of_life().elapsed() < heartbeat * 3 {
            return false;
        }
        let ping = Message::Election(ElectionMessage::Ping {
            term: now.vote.leader_id.term,
        });
        let answer = timeout(
            heartbeat,
            self.send(
                &Peer {
                    id,
                    name: node.addr.clone(),
                },
                ping,
                &[],
            ),
        )
        .await;
        matches!(answer, Ok(Err(_)))
    }

    /// Asks the other voters a question. The results say who agrees.
    fn ask(&self, members: &Members, question: &ElectionMessage) -> JoinSet<(u64, bool)> {
        let mut asked = JoinSet::new();
        let voters: BTreeSet<u64> = members.voter_ids().filter(|id| *id != self.id()).collect();
        for (id, node) in members.nodes().filter(|(id, _)| voters.contains(id)) {
            let links = self.clone();
            let to = Peer {
                id: *id,
                name: node.addr.clone(),
            };
            let question = question.clone();
            let asking = async move {
                let answer = links.send(&to, Message::Election(question), &[]).await;
                if matches!(answer, Ok(Response::InDoubt)) {
                    links.set_in_doubt(true);
                }
                (
                    to.id,
                    matches!(answer, Ok(Response::Election(true) | Response::InDoubt)),
                )
            };
            asked.spawn_on(asking, self.runtime());
        }
        asked
    }

    /// Asks the other voters for a sign of life. Returns those that give one soon, and this node, the leader of `term`.
    async fn answering(&self, members: &Members, term: u64) -> BTreeSet<u64> {
        let mut asked = self.ask(members, &ElectionMessage::Ping { term });
        let mut answering = BTreeSet::from([self.id()]);
        let answers = async {
            while let Some(answer) = asked.join_next().await {
                answering.extend(answer.ok().filter(|(_, answers)| *answers).map(|(id, _)| id));
            }
        };
        let _ = timeout(self.timing().heartbeat * 2, answers).await;
        answering
    }

    /// Asks the other voters a question. Returns whether a majority, with this node, says yes in time.
    pub(super) async fn ask_majority(&self, members: &Members, question: ElectionMessage, limit: Duration) -> bool {
        let mut asked = self.ask(members, &question);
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
    /// Confirms that this node is the leader, and has applied all transactions that were committed before this call. Returns its
    /// term.
    ///
    /// A majority answers that it has voted in no later term. So no later leader had committed anything when they were
    /// asked.
    pub(crate) async fn confirm_leadership(&self) -> Option<u64> {
        if self.links.is_in_doubt() {
            // Answers wait until the restart is recorded, which the members may have to confirm.
            return None;
        }
        let leadership = |now: &RaftState<u64, BasicNode, TokioInstant>| {
            let members = now.membership_state.effective().membership().clone();
            (now.server_state == ServerState::Leader).then(|| (now.vote_ref().leader_id.term, now.committed, members))
        };
        let (term, committed, members) = self.raft.with_raft_state(leadership).await.ok()??;
        let limit = self.links.timing().patience;
        if !self
            .links
            .ask_majority(&members, ElectionMessage::Ping { term }, limit)
            .await
        {
            return None;
        }
        // The first entry of the term follows all that earlier leaders have committed.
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
    fn a_leader_is_needed_beside_one_other_voter_at_most() {
        let needs = |configs: &[&[u64]]| {
            let configs = configs.iter().map(|voters| voters.iter().copied().collect());
            is_needed(&Members::new(configs.collect(), ()), 1)
        };
        assert!(needs(&[&[1]]) && needs(&[&[1, 2]]) && needs(&[&[1], &[1, 2]]));
        assert!(!needs(&[&[1, 2, 3]]) && !needs(&[&[1], &[1, 2, 3]]) && !needs(&[&[1, 2], &[2]]));
    }
}
