//! Decides when a restarted node may vote again (take its "seat").
//!
//! The node's disk may have been rolled back. The node would then be missing log entries that it acknowledged and votes
//! that it cast, so its vote could elect a leader that lacks transactions already confirmed to clients. It therefore
//! queries the other nodes before voting:
//!
//! | Situation | Action |
//! |---|---|
//! | There is a leader that a majority follows without this node, or that is part of every majority | Receive the log, and vote once fully caught up |
//! | A majority is available but has no leader | Wait for that majority to elect a leader without this node |
//! | Neither applies, and some node has committed more than any voter has on disk | Wait for a newer disk, because the voters' disks were rolled back |
//! | None of the above | Vote immediately. Votes and logs are durable, which is all that Raft requires. The next leader records the restart |

use std::{collections::BTreeMap, time::Duration};

use kv::TxId;
use openraft::{BasicNode, Membership, Raft, ServerState};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use super::{
    Group,
    links::{GroupLinks, NodeAhead, Peer, RejoinStatus, Seat},
    members::{is_majority, is_needed},
};
use crate::{
    failpoints::{self, Failpoint},
    log::LogId,
    message::{CommittedEnd, ElectionMessage, Message, PeerStanding, Response, StandingRole},
    types::TypeConfig,
};

/// How long to wait for a peer that holds entries this node may have lost, before resuming without those entries.
const ABANDON_AFTER: Duration = Duration::from_secs(30);
/// Number of election timeouts for which the other nodes may try to elect a leader without this node.
const ELECTION_ATTEMPTS: u32 = 8;

/// The task that restores a restarted node's right to vote. It also clears the node's in-doubt flag once the node can
/// no longer reuse a ledger view that was already used before a disk rollback.
pub(super) struct SeatKeeper {
    raft: Raft<TypeConfig>,
    links: GroupLinks,
    /// The last log entry of a leader that responded. This node may have lost entries up to that point.
    owed: Option<LogId>,
}

impl SeatKeeper {
    pub(super) fn new(raft: Raft<TypeConfig>, links: GroupLinks) -> Self {
        Self { raft, links, owed: None }
    }

    /// Runs until openraft stops.
    pub(super) async fn run(mut self) {
        let mut metrics = self.raft.server_metrics();
        let ended = async { while metrics.changed().await.is_ok() {} };
        let work = async {
            if self.links.seat() == Seat::Asks {
                self.take_seat().await;
            }
            loop {
                self.links.wait_for_doubt().await;
                self.end_doubt().await;
            }
        };
        tokio::select! {
            () = ended => {}
            () = work => {}
        }
    }

    /// Waits until this node is, or follows, a leader that is not at risk of reusing a ledger view from before a disk
    /// rollback.
    async fn end_doubt(&self) {
        while self.links.is_in_doubt() {
            sleep(self.links.timing().patience).await;
            // Learners must clear the in-doubt flag too, because a learner may later become leader.
            let state = self.raft.server_metrics().borrow().state;
            if matches!(state, ServerState::Follower | ServerState::Learner) {
                end_doubt(&self.raft, &self.links).await;
            }
        }
    }

    /// Waits until this restarted node may vote again.
    async fn take_seat(&mut self) {
        let mut asked_since = Instant::now();
        loop {
            let members = self.raft.server_metrics().borrow().membership_config.membership().clone();
            if members.nodes().next().is_none() {
                // The membership is empty because openraft has not read its log yet.
                sleep(self.links.timing().heartbeat / 8).await;
                continue;
            }
            // Query the peers even if the local log says that this node is not a voter, because the disk may predate
            // its promotion.
            if failpoints::active(Failpoint::VotesAtOnce) {
                self.links.set_seat(Seat::Taken);
                return;
            }
            let answers = query_standings(&self.links, &members).await;
            self.publish_rejoin_status(&members, &answers);
            // Peers report the last log entry that this node acknowledged to them as leader. This node's disk may have
            // lost entries up to that point.
            self.owed = self.owed.max(answers.values().map(|answer| answer.confirmed).max().flatten());
            let leaders = answers.values().filter(|answer| answer.role == StandingRole::Leads);
            if let Some(leader) = leaders.max_by_key(|answer| answer.last) {
                if self.receive_log(leader).await {
                    self.links.set_in_doubt(false);
                    self.links.set_seat(Seat::Taken);
                    return;
                }
                self.links.set_seat(Seat::Asks);
                asked_since = Instant::now();
                continue;
            }
            if self.must_resume_from_disk(&members, &answers, asked_since.elapsed()) {
                self.resume(&answers);
                return;
            }
            sleep(self.links.timing().heartbeat / 2).await;
        }
    }

    /// Publishes which voters this node is waiting for.
    fn publish_rejoin_status(&self, members: &Membership<u64, BasicNode>, answers: &BTreeMap<u64, PeerStanding>) {
        let own = self.links.id();
        let mut status = RejoinStatus::default();
        for id in members.voter_ids().filter(|id| *id != own) {
            let name = members.get_node(&id).map(|node| node.addr.clone()).unwrap_or_default();
            match answers.get(&id) {
                Some(answer) => drop(status.answering.insert(name, answer.last.map_or(0, |last| last.index))),
                None => drop(status.missing.insert(name)),
            }
        }
        status.has_leader = answers.values().any(|answer| answer.role == StandingRole::Leads);
        status.ahead = self.find_ahead(members, answers).map(|(id, end)| NodeAhead {
            node: members.get_node(&id).map(|node| node.addr.clone()).unwrap_or_default(),
            last: TxId::new(end.view, end.seqno),
        });
        self.links.set_returning(Some(status));
    }

    /// Returns the node that has committed the most, if no responding voter has that entry in its log. A majority of
    /// the voters once had the entry, so their disks must have been rolled back.
    fn find_ahead(
        &self,
        members: &Membership<u64, BasicNode>,
        answers: &BTreeMap<u64, PeerStanding>,
    ) -> Option<(u64, CommittedEnd)> {
        let ends = answers.iter().filter_map(|(id, answer)| Some((*id, answer.committed?)));
        let (id, end) = ends.max_by_key(|(_, end)| end.entry)?;
        let votes = |id: u64, answer: &PeerStanding| {
            answer.role == StandingRole::Votes || members.voter_ids().any(|voter| voter == id)
        };
        let of_voters = answers.iter().filter(|(id, answer)| votes(**id, answer));
        let own = self.raft.data_metrics().borrow().last_log;
        let longest = of_voters.map(|(_, answer)| answer.last).max().flatten().max(own);
        (longest < Some(end.entry)).then_some((id, end))
    }

    /// Receives log entries until this node has everything that the leader had when it responded. Returns `false` if
    /// contact with the leader is lost first.
    async fn receive_log(&mut self, leader: &PeerStanding) -> bool {
        let mut data = self.raft.data_metrics();
        let own = data.borrow().last_log;
        if leader.confirmed > own {
            tracing::warn!("this node's disk was rolled back; the other nodes will send the missing transactions");
        } else {
            tracing::info!("found the primary; catching up on missed transactions");
        }
        self.owed = self.owed.max(leader.last);
        self.links.record_leader_contact();
        self.links.set_seat(Seat::Receives);
        let timing = self.links.timing();
        while data.borrow_and_update().last_log < self.owed {
            if self.links.last_leader_contact().elapsed() > timing.patience * 2 {
                return false;
            }
            if let Ok(Err(_)) = timeout(timing.heartbeat, data.changed()).await {
                return false;
            }
        }
        true
    }

    /// Returns whether the group must resume from its nodes' disks, including this node's disk.
    fn must_resume_from_disk(
        &self,
        members: &Membership<u64, BasicNode>,
        answers: &BTreeMap<u64, PeerStanding>,
        waited: Duration,
    ) -> bool {
        if !self.links.may_resume() || self.find_ahead(members, answers).is_some() {
            return false;
        }
        let patience = self.links.timing().patience;
        let votes = |id: u64| answers.get(&id).is_some_and(|answer| answer.role == StandingRole::Votes);
        let is_voter = |id: u64| members.voter_ids().any(|voter| voter == id);
        // If a peer reports that it is a voter but the local log does not list it as such, the peer was promoted after
        // this node's last log entry.
        let has_later_voters = answers.keys().any(|id| votes(*id) && !is_voter(*id));
        if has_later_voters || is_majority(members, votes) {
            return waited > patience * ELECTION_ATTEMPTS;
        }
        let own = self.raft.data_metrics().borrow().last_log;
        let has_all = answers.values().map(|answer| answer.last).max().flatten().max(own) >= self.owed;
        if !has_all {
            return waited > ABANDON_AFTER;
        }
        let all_answer = members.nodes().all(|(id, _)| *id == self.links.id() || answers.contains_key(id));
        all_answer || waited > patience
    }

    fn resume(&self, answers: &BTreeMap<u64, PeerStanding>) {
        let own = self.raft.data_metrics().borrow().last_log;
        tracing::info!("the cluster has no primary; resuming from disk together with the other nodes");
        self.links.set_in_doubt(true);
        // After a disk rollback, a majority could elect a node that lacks transactions already confirmed to clients.
        // Prefer the node with the longest log as leader.
        let longest = answers.values().map(|answer| answer.last).max().flatten().max(own);
        let patience = self.links.timing().patience;
        match self.owed.filter(|owed| Some(*owed) > own) {
            Some(owed) => self.links.prefer_log(Some(owed), ABANDON_AFTER),
            None => self.links.prefer_log(longest, patience * 4),
        }
        self.links.schedule_election(if longest == own { Duration::ZERO } else { patience });
        self.links.set_seat(Seat::Taken);
    }
}

/// Clears this node's in-doubt flag, which marks the risk of reusing a ledger view after a disk rollback. The flag is
/// cleared if there is a leader that is not itself in doubt and this node has that leader's entire log. Such a leader
/// is the latest leader, so no later view can have been used before.
pub(super) async fn end_doubt(raft: &Raft<TypeConfig>, links: &GroupLinks) {
    let members = raft.server_metrics().borrow().membership_config.clone();
    let answers = query_standings(links, members.membership()).await;
    let leaders = answers.values().filter(|answer| answer.role == StandingRole::Leads);
    let last = leaders.map(|leader| leader.last).max();
    if last.is_some_and(|last| last <= raft.data_metrics().borrow().last_log) {
        links.set_in_doubt(false);
    }
}

/// Queries the other members for their role and log position.
async fn query_standings(links: &GroupLinks, members: &Membership<u64, BasicNode>) -> BTreeMap<u64, PeerStanding> {
    let mut asked = JoinSet::new();
    for (id, node) in members.nodes().filter(|(id, _)| **id != links.id()) {
        let own = links.clone();
        let to = Peer { id: *id, name: node.addr.clone() };
        asked.spawn_on(
            async move {
                let question = Message::Election(ElectionMessage::Return { node: own.id() });
                match own.send(&to, question, &[]).await {
                    Ok(Response::Standing(standing)) => Some((to.id, standing)),
                    _ => None,
                }
            },
            links.runtime(),
        );
    }
    let mut answers = BTreeMap::new();
    let collect = async {
        while let Some(answer) = asked.join_next().await {
            answers.extend(answer.ok().flatten());
        }
    };
    // Nodes that respond too late are queried again in the next round.
    let _ = timeout(links.timing().heartbeat * 2, collect).await;
    answers
}

impl Group {
    /// Reports this node's role and log position to the restarted peer `node`.
    pub(super) async fn standing(&self, node: u64) -> PeerStanding {
        let now = self.raft.metrics().borrow().clone();
        let last = self.raft.data_metrics().borrow().last_log;
        let own = self.links.id();
        let applied = self.catch_up.last_applied();
        let committed = now.last_applied.map(|entry| CommittedEnd { entry, view: applied.view, seqno: applied.seqno });
        if self.links.seat() == Seat::Asks {
            return PeerStanding { role: StandingRole::Asks, last, confirmed: None, committed };
        }
        if now.state == ServerState::Leader {
            let patience = self.links.timing().patience;
            let follows = |id: u64| {
                let answers = || self.links.last_response(id).is_some_and(|sent| sent.elapsed() < patience);
                id != node && (id == own || answers())
            };
            // If every majority includes this leader, no newer leader can have been elected without its vote.
            let members = now.membership_config.membership();
            let is_followed = !self.links.is_silent_for(node) && is_majority(members, follows);
            let leads = !self.links.is_in_doubt() && (is_followed || is_needed(members, own));
            let confirmed = now.replication.as_ref().and_then(|all| all.get(&node)).copied().flatten();
            let role = if leads { StandingRole::Leads } else { StandingRole::Votes };
            return PeerStanding { role, last, confirmed, committed };
        }
        let votes = now.membership_config.voter_ids().any(|voter| voter == own);
        let role = if votes { StandingRole::Votes } else { StandingRole::Learns };
        let of_leader = self.standing_of_leader(node, now.current_leader).await;
        of_leader.unwrap_or(PeerStanding { role, last, confirmed: None, committed })
    }

    /// Queries the leader on behalf of a restarted node, which may not know the leader if the voters changed while it
    /// was down.
    async fn standing_of_leader(&self, node: u64, leader: Option<u64>) -> Option<PeerStanding> {
        let leader = leader.filter(|leader| *leader != node && *leader != self.links.id())?;
        let members = self.raft.server_metrics().borrow().membership_config.clone();
        let name = members.membership().get_node(&leader)?.addr.clone();
        let question = Message::Election(ElectionMessage::Return { node });
        let to = Peer { id: leader, name };
        match timeout(self.links.timing().heartbeat, self.links.send(&to, question, &[])).await {
            Ok(Ok(Response::Standing(standing))) if standing.role == StandingRole::Leads => Some(standing),
            _ => None,
        }
    }
}
