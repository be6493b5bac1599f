//! The status of a group as this node knows it.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use openraft::{BasicNode, Membership, ServerState, metrics::RaftServerMetrics};
use tokio::time::Instant;

use super::Group;
use crate::sealer::view_of;

/// Role of a node in its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupRole {
    /// Orders transactions.
    Leader,
    /// Replicates transactions and votes.
    Follower,
    /// Is campaigning to become leader.
    Candidate,
    /// Replicates transactions, but does not vote.
    Learner,
}

impl From<ServerState> for GroupRole {
    fn from(state: ServerState) -> Self {
        match state {
            ServerState::Leader => Self::Leader,
            ServerState::Follower => Self::Follower,
            ServerState::Candidate => Self::Candidate,
            ServerState::Learner | ServerState::Shutdown => Self::Learner,
        }
    }
}

/// This node's view of the group's leader and members, identified by node ID.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupView {
    pub term: u64,
    /// The current term's leader, if known.
    pub leader: Option<String>,
    /// Members that vote.
    pub voters: BTreeSet<String>,
    /// Members that do not vote.
    pub learners: BTreeSet<String>,
}

/// This node's view of the group status. Nodes are identified by node ID.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupStatus {
    pub node_id: String,
    pub raft_id: u64,
    pub role: GroupRole,
    pub term: u64,
    /// The ledger view in which the current term's leader orders transactions.
    pub view: u64,
    /// The current term's leader, if known.
    pub leader: Option<String>,
    /// All members, keyed by node ID.
    pub members: BTreeMap<String, GroupMember>,
    /// Whether this node is the leader and has recently heard from a majority. If not, it rejects transactions.
    pub has_quorum: bool,
    /// Whether the group has a working leader, which is either this node with a quorum or another node that has
    /// recently sent a heartbeat.
    pub hears_leader: bool,
    /// Whether a voter change is in progress.
    pub is_changing: bool,
    /// Whether the log entry that lists `members` has been committed and applied.
    pub is_membership_applied: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupMember {
    pub raft_id: u64,
    pub is_voter: bool,
    /// Number of log entries that the member is missing. Only known on the leader.
    pub lag: Option<u64>,
    /// Time since the member last responded. `None` for this node and for members that have never responded.
    pub last_answer: Option<Duration>,
    /// Time since the member last responded to the leader, or since the leader first pinged it. Only known on the
    /// leader.
    pub silence: Option<Duration>,
}

/// Maps Raft IDs to node IDs.
pub(super) struct NodeIdLookup<'a> {
    pub(super) own: (u64, &'a str),
    pub(super) members: &'a Membership<u64, BasicNode>,
}

impl NodeIdLookup<'_> {
    /// Returns the node ID for a Raft ID, or `None` if it is unknown. The group creator's node ID is unknown until
    /// other nodes join.
    pub(super) fn node_id(&self, id: u64) -> Option<String> {
        if id == self.own.0 {
            return Some(self.own.1.to_owned());
        }
        self.members.get_node(&id).map(|node| node.addr.clone()).filter(|name| !name.is_empty())
    }

    pub(super) fn view(&self, now: &RaftServerMetrics<u64, BasicNode>) -> GroupView {
        GroupView {
            term: now.vote.leader_id.term,
            leader: now.current_leader.and_then(|leader| self.node_id(leader)),
            voters: self.members.voter_ids().filter_map(|id| self.node_id(id)).collect(),
            learners: self.members.learner_ids().filter_map(|id| self.node_id(id)).collect(),
        }
    }
}

impl Group {
    pub(crate) fn status(&self) -> GroupStatus {
        let now = self.raft.metrics().borrow().clone();
        let members = now.membership_config.membership();
        let id = self.links.id();
        let name = self.links.name();
        let names = NodeIdLookup { own: (id, name), members };
        let voters: BTreeSet<u64> = members.voter_ids().collect();
        let replicated = |id: &u64| now.replication.as_ref()?.get(id).map(|matching| matching.map(|at| at.index + 1));
        let next = now.last_log_index.map_or(0, |last| last + 1);
        let member = |id: u64| {
            let last_answer = self.links.last_response(id).filter(|_| id != now.id);
            let lag = replicated(&id).map(|has| next.saturating_sub(has.unwrap_or(0)));
            let is_voter = voters.contains(&id);
            let last_answer = last_answer.map(|at| Instant::now().saturating_duration_since(at));
            let silence = self.links.silence(id).filter(|_| id != now.id);
            GroupMember { raft_id: id, is_voter, lag, last_answer, silence }
        };
        let is_leader = now.state == ServerState::Leader;
        let has_quorum = is_leader && !self.links.is_silent();
        // Treat the leader as lost after three election timeouts without contact, because the other nodes elect a new
        // leader within that time.
        let patience = self.links.timing().patience * 3;
        let hears_leader = if is_leader { has_quorum } else { self.links.last_leader_contact().elapsed() < patience };
        GroupStatus {
            node_id: name.to_owned(),
            raft_id: id,
            role: now.state.into(),
            term: now.current_term,
            view: view_of(now.current_term),
            leader: now.current_leader.and_then(|leader| names.node_id(leader)),
            members: members.nodes().filter_map(|(id, _)| Some((names.node_id(*id)?, member(*id)))).collect(),
            has_quorum,
            hears_leader,
            is_changing: members.get_joint_config().len() > 1,
            is_membership_applied: now.last_applied >= *now.membership_config.log_id(),
        }
    }
}
