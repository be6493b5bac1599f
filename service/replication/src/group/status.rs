//! The status of a group as this node knows it, and large messages that arrive in parts.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Mutex,
    time::Duration,
};

use bytes::Bytes;
use openraft::{BasicNode, Membership, ServerState, metrics::RaftServerMetrics};
use tokio::time::Instant;

use super::Group;
use crate::{
    MessageError,
    background::lock,
    log::MAX_FRAME_BYTES,
    message::{self, Part},
    sealer::view_of,
};

/// Maximum size of a large message, in bytes: a log entry of maximum size with its head.
const MAX_TOTAL: usize = MAX_FRAME_BYTES + (1 << 20);

/// Maximum number of senders whose large messages are kept at the same time.
const MAX_SENDERS: usize = 2;

/// Time after which a message without further parts is dropped.
const MAX_AGE: Duration = Duration::from_secs(30);

/// Role of a node in its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupRole {
    /// Orders transactions.
    Leader,
    /// Replicates them, and votes.
    Follower,
    /// Stands for election.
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

/// Leader and members of a group, as this node knows them. Nodes are named by their node IDs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupView {
    /// Raft term.
    pub term: u64,
    /// The leader of the term, if it is known.
    pub leader: Option<String>,
    /// Members that vote.
    pub voters: BTreeSet<String>,
    /// Members that do not vote.
    pub learners: BTreeSet<String>,
}

/// Status of a group, as this node knows it. Nodes are named by their node IDs.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupStatus {
    /// This node.
    pub node_id: String,
    /// Raft ID of this node.
    pub raft_id: u64,
    /// Role of this node.
    pub role: GroupRole,
    /// Raft term.
    pub term: u64,
    /// View in which the leader of this term orders transactions.
    pub view: u64,
    /// The leader of the term, if it is known.
    pub leader: Option<String>,
    /// All members.
    pub members: BTreeMap<String, GroupMember>,
    /// Whether this node is the leader and a majority has answered it lately. Otherwise it accepts no transactions.
    pub has_quorum: bool,
    /// Whether a leader acts: this node with a majority, or another one that has given a sign of life lately.
    pub hears_leader: bool,
    /// Whether a change of the voters is in progress.
    pub is_changing: bool,
}

/// A member of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupMember {
    /// Raft ID.
    pub raft_id: u64,
    /// Whether it votes.
    pub is_voter: bool,
    /// Number of log entries that it lacks; known on the leader only.
    pub lag: Option<u64>,
    /// Time since it has answered; `None` for this node, and if it never did.
    pub last_answer: Option<Duration>,
    /// Time for which it has not answered the leader, or since the leader has asked it for the first time; known on the
    /// leader only.
    pub silence: Option<Duration>,
}

/// Names nodes by their node IDs.
pub(super) struct Names<'a> {
    pub(super) own: (u64, &'a str),
    pub(super) members: &'a Membership<u64, BasicNode>,
}

impl Names<'_> {
    /// Returns the node ID of a member; `None` if it is unknown, as for the creator of a group before others join.
    pub(super) fn of(&self, id: u64) -> Option<String> {
        if id == self.own.0 {
            return Some(self.own.1.to_owned());
        }
        self.members
            .get_node(&id)
            .map(|node| node.addr.clone())
            .filter(|name| !name.is_empty())
    }

    pub(super) fn view(&self, now: &RaftServerMetrics<u64, BasicNode>) -> GroupView {
        GroupView {
            term: now.vote.leader_id.term,
            leader: now.current_leader.and_then(|leader| self.of(leader)),
            voters: self.members.voter_ids().filter_map(|id| self.of(id)).collect(),
            learners: self.members.learner_ids().filter_map(|id| self.of(id)).collect(),
        }
    }
}

impl Group {
    /// Returns the current status.
    pub(crate) fn status(&self) -> GroupStatus {
        let now = self.raft.metrics().borrow().clone();
        let members = now.membership_config.membership();
        let id = self.links.id();
        let name = self.links.name();
        let names = Names {
            own: (id, name),
            members,
        };
        let voters: BTreeSet<u64> = members.voter_ids().collect();
        let replicated = |id: &u64| {
            now.replication
                .as_ref()?
                .get(id)
                .map(|matching| matching.map(|at| at.index + 1))
        };
        let next = now.last_log_index.map_or(0, |last| last + 1);
        let member = |id: u64| {
            let last_answer = self.links.last_answer(id).filter(|_| id != now.id);
            let lag = replicated(&id).map(|has| next.saturating_sub(has.unwrap_or(0)));
            let is_voter = voters.contains(&id);
            let last_answer = last_answer.map(|at| Instant::now().saturating_duration_since(at));
            let silence = self.links.silence(id).filter(|_| id != now.id);
            GroupMember {
                raft_id: id,
                is_voter,
                lag,
                last_answer,
                silence,
            }
        };
        let is_leader = now.state == ServerState::Leader;
        let has_quorum = is_leader && !self.links.is_silent();
        // The other nodes elect another leader within this time.
        let patience = self.links.timing().patience * 3;
        let hears_leader = if is_leader {
            has_quorum
        } else {
            self.links.last_sign_of_life().elapsed() < patience
        };
        GroupStatus {
            node_id: name.to_owned(),
            raft_id: id,
            role: now.state.into(),
            term: now.current_term,
            view: view_of(now.current_term),
            leader: now.current_leader.and_then(|leader| names.of(leader)),
            members: members
                .nodes()
                .filter_map(|(id, _)| Some((names.of(*id)?, member(*id))))
                .collect(),
            has_quorum,
            hears_leader,
            is_changing: members.get_joint_config().len() > 1,
        }
    }
}

// Messages in parts.

/// Large messages that arrive in parts: one for each sender, and only of the latest senders.
///
/// A complete message is kept for a while. Its sender repeats the last part if there is no response in time, and then all
/// of it is handled again.
#[derive(Default)]
pub(super) struct Parts(Mutex<VecDeque<PartialMessage>>);

struct PartialMessage {
    from: u64,
    number: u64,
    total: usize,
    content: Content,
    changed: Instant,
}

enum Content {
    Incomplete(Vec<u8>),
    Complete(Bytes),
}

impl PartialMessage {
    fn received(&self) -> usize {
        match &self.content {
            Content::Incomplete(bytes) => bytes.len(),
            Content::Complete(bytes) => bytes.len(),
        }
    }

    fn add(&mut self, offset: usize, body: &[u8]) {
        if let Content::Incomplete(bytes) = &mut self.content
            && bytes.len() == offset
            && body.len() <= self.total - offset
        {
            bytes.extend_from_slice(body);
            if bytes.len() == self.total {
                self.content = Content::Complete(std::mem::take(bytes).into());
            }
        }
    }
}

/// Progress of a large message.
pub(super) enum Progress {
    /// This number of bytes has arrived.
    Received(usize),
    /// All has arrived.
    Complete(Bytes),
}

impl Parts {
    /// Adds a part. A part that does not continue the message is ignored: the sender continues after the bytes that
    /// have arrived.
    pub(super) fn add(&self, from: u64, part: Part, body: &[u8]) -> Result<Progress, MessageError> {
        let Part { number, offset, total } = part;
        if total > MAX_TOTAL {
            return Err(message::invalid(format!(
                "the message is {total} bytes long, but the limit is {MAX_TOTAL} bytes"
            )));
        }
        let mut all = lock(&self.0);
        all.retain(|one| one.changed.elapsed() < MAX_AGE);
        let known = all
            .iter()
            .position(|one| one.from == from)
            .and_then(|at| all.remove(at));
        let fresh = || PartialMessage {
            from,
            number,
            total,
            content: Content::Incomplete(Vec::new()),
            changed: Instant::now(),
        };
        // A message with a smaller number was given up by its sender.
        let mut message = known.filter(|one| one.number >= number).unwrap_or_else(fresh);
        let is_current = message.number == number && message.total == total;
        if is_current {
            message.add(offset, body);
            message.changed = Instant::now();
        }
        let progress = match &message.content {
            _ if !is_current => Progress::Received(0),
            Content::Complete(bytes) if offset + body.len() == total => Progress::Complete(bytes.clone()),
            _ => Progress::Received(message.received()),
        };
        if all.len() >= MAX_SENDERS {
            all.pop_front();
        }
        all.push_back(message);
        Ok(progress)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(parts: &Parts, from: u64, number: u64, offset: usize, body: &[u8]) -> Result<usize, Bytes> {
        match parts
            .add(
                from,
                Part {
                    number,
                    offset,
                    total: 6,
                },
                body,
            )
            .unwrap()
        {
            Progress::Received(received) => Ok(received),
            Progress::Complete(bytes) => Err(bytes),
        }
    }

    #[tokio::test]
    async fn a_message_is_complete_once_all_parts_arrived() {
        let parts = Parts::default();
        assert_eq!(add(&parts, 1, 0, 0, b"ab"), Ok(2));
        assert_eq!(add(&parts, 1, 0, 0, b"ab"), Ok(2), "repeated");
        assert_eq!(add(&parts, 1, 0, 4, b"ef"), Ok(2), "too early");
        assert_eq!(add(&parts, 1, 0, 2, b"cdef"), Err(Bytes::from_static(b"abcdef")));
        assert_eq!(add(&parts, 1, 0, 0, b"ab"), Ok(6), "an early part is late");
        assert_eq!(
            add(&parts, 1, 0, 4, b"ef"),
            Err(Bytes::from_static(b"abcdef")),
            "the last part is repeated"
        );
    }

    #[tokio::test]
    async fn only_one_message_of_each_latest_sender_is_kept() {
        let parts = Parts::default();
        for from in 0..10 {
            assert_eq!(add(&parts, from, 0, 0, b"ab"), Ok(2));
        }
        assert_eq!(lock(&parts.0).len(), MAX_SENDERS);
        assert_eq!(add(&parts, 9, 1, 0, b"x"), Ok(1), "the next message replaces it");
        assert_eq!(add(&parts, 9, 0, 2, b"cd"), Ok(0), "the sender gave it up");
        assert_eq!(add(&parts, 9, 1, 1, b"y"), Ok(2));
        let large = Part {
            number: 0,
            offset: 0,
            total: MAX_TOTAL + 1,
        };
        assert!(parts.add(1, large, b"x").is_err());
    }
}
