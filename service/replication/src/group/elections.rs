//! Elections and leader heartbeats.
//!
//! When a voter has not heard from a leader for a randomised timeout, it first polls the other voters (pre-vote). It
//! starts an election only if a majority has not heard from a leader either and the logs of that majority are no more
//! up to date than its own. A node that returns after an outage therefore does not depose a healthy leader.

use std::{collections::BTreeSet, sync::atomic::Ordering::Relaxed, time::Duration};

use openraft::{BasicNode, Raft, ServerState, metrics::RaftServerMetrics};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

use super::{
    Group, GroupView, RaftTiming,
    links::{GroupLinks, Peer, Seat},
    members::{HAND_OVER_TIMEOUT, is_majority},
    seat::end_doubt,
    status::NodeIdLookup,
};
use crate::{
    failpoints::{self, Failpoint},
    message::{ElectionMessage, Message, Response},
    types::TypeConfig,
};

type Metrics = RaftServerMetrics<u64, BasicNode>;

/// State of the task that runs elections.
pub(super) struct Elections {
    raft: Raft<TypeConfig>,
    links: GroupLinks,
    view: watch::Sender<GroupView>,
    random: u64,
    /// When the leader was last heard from, and the election timeout that counts from that moment.
    patience: (Instant, Duration),
    /// The latest term that this node has seen, and the earliest time for its next election attempt.
    next_attempt: (u64, Instant),
    /// The term in which this node is the leader, if any.
    leads: Option<u64>,
    /// Members that are not responding while this node is the leader.
    missing: BTreeSet<u64>,
}

impl Elections {
    pub(super) fn new(raft: Raft<TypeConfig>, links: GroupLinks, view: watch::Sender<GroupView>) -> Self {
        // Seed from the Raft ID, which is random for joining nodes. The seed must be non-zero, or the xorshift
        // generator would stay at zero.
        let random = links.id().rotate_left(17) | 1;
        Self {
            raft,
            links,
            view,
            random,
            patience: (Instant::now(), Duration::ZERO),
            next_attempt: (0, Instant::now()),
            leads: None,
            missing: BTreeSet::new(),
        }
    }

    /// Runs the election loop until openraft stops.
    pub(super) async fn run(mut self) {
        let mut metrics = self.raft.server_metrics();
        loop {
            let now = metrics.borrow_and_update().clone();
            self.publish(&now);
            let has_peers = now.membership_config.nodes().any(|(id, _)| *id != self.links.id());
            let pause = match now.state {
                ServerState::Leader => self.lead(&now),
                ServerState::Follower | ServerState::Candidate => self.follow(&now).await,
                ServerState::Learner | ServerState::Shutdown => {
                    self.stop_leading();
                    None
                }
            };
            // A single-node group needs no heartbeats or elections, so skip the timer.
            let pause = pause.filter(|_| has_peers);
            let changed = async { metrics.changed().await.is_ok() };
            let continues = match pause {
                Some(pause) => timeout(pause, changed).await.unwrap_or(true),
                None => changed.await,
            };
            if !continues {
                return;
            }
        }
    }

    fn publish(&self, now: &Metrics) {
        let view =
            NodeIdLookup { own: (self.links.id(), self.links.name()), members: now.membership_config.membership() }
                .view(now);
        self.view.send_if_modified(|last| {
            let is_new = *last != view;
            *last = view;
            is_new
        });
    }

    /// Pings all members as the leader, and stops sending if no majority responds or this node is stalled. Returns the
    /// delay until the next ping, or `None` if this node is the only member.
    fn lead(&mut self, now: &Metrics) -> Option<Duration> {
        let term = now.vote.leader_id.term;
        let timing = self.links.timing();
        if self.leads != Some(term) {
            self.stop_leading();
            self.leads = Some(term);
        }
        self.links.set_leader_term(term);
        let members: BTreeSet<u64> = now.membership_config.nodes().map(|(id, _)| *id).collect();
        if members.iter().all(|id| *id == self.links.id()) {
            self.links.stop_tracking_members();
            self.links.set_isolated(false);
            return None;
        }
        self.links.track_members(&members);
        let silence = |id: u64| self.links.silence(id).unwrap_or(Duration::MAX);
        // This node also pings itself, and is allowed twice the usual timeout to respond because it may be busy. If it
        // is the only voter, it never counts as isolated, because no other node could take over.
        let own = self.links.id();
        let answered = |id: u64| silence(id) < timing.patience * if id == own { 2 } else { 1 };
        let has_others = now.membership_config.voter_ids().any(|id| id != own);
        // A stalled leader commits nothing, even if all other nodes respond.
        let is_stalled = self.links.stalled_for().is_some();
        let is_isolated = has_others
            && (is_stalled || !is_majority(now.membership_config.membership(), answered))
            && !failpoints::active(Failpoint::IsolatedLeaderNotSilent);
        if self.links.set_isolated(is_isolated) {
            match is_isolated {
                true if is_stalled => tracing::warn!(term, "stopping heartbeats so that another node can take over"),
                true => tracing::warn!(term, "lost contact with a majority of the nodes; rejecting transactions"),
                false => tracing::info!(term, "regained contact with a majority of the nodes"),
            }
        }
        let lasts = |id: &u64| *id != own && silence(*id) >= timing.patience * 2;
        let missing = members.into_iter().filter(lasts).collect();
        // Healthy nodes appear silent to a stalled leader once they follow its successor.
        if !is_stalled {
            self.log_reachability_changes(now, missing);
        }
        self.ping(now, term);
        Some(timing.heartbeat)
    }

    /// Logs which members have stopped or resumed responding.
    fn log_reachability_changes(&mut self, now: &Metrics, missing: BTreeSet<u64>) {
        let node = |id: &u64| now.membership_config.membership().get_node(id).map(|node| node.addr.clone());
        for node in missing.difference(&self.missing).filter_map(node) {
            tracing::warn!(node, "a node is not responding");
        }
        for node in self.missing.difference(&missing).filter_map(node) {
            tracing::info!(node, "a node is responding again");
        }
        self.missing = missing;
    }

    /// Pings every member, including this node.
    fn ping(&self, now: &Metrics, term: u64) {
        let own = self.links.id();
        let limit = self.links.timing().patience;
        for (id, node) in now.membership_config.nodes() {
            let links = self.links.clone();
            let raft = self.raft.clone();
            let to = Peer { id: *id, name: node.addr.clone() };
            self.links.runtime().spawn(timeout(limit, async move {
                if to.id != own {
                    let ping = Message::Election(ElectionMessage::Ping { term });
                    if let Ok(Response::Election(false)) = links.send(&to, ping, &[]).await {
                        links.set_deposed(true);
                    }
                    return;
                }
                let sent = Instant::now();
                if links.stalled_for().is_none() && raft.with_raft_state(|_| ()).await.is_ok() {
                    links.record_response(own, sent);
                }
            }));
        }
    }

    fn stop_leading(&mut self) {
        self.links.set_leader_term(0);
        self.links.set_isolated(false);
        self.links.set_deposed(false);
        self.leads = None;
        self.links.stop_tracking_members();
        self.missing.clear();
    }

    /// Starts an election if there is no leader. Returns the delay until the next attempt.
    async fn follow(&mut self, now: &Metrics) -> Option<Duration> {
        self.stop_leading();
        let term = now.vote.leader_id.term;
        let RaftTiming { heartbeat, patience } = self.links.timing();
        if term > self.next_attempt.0 {
            // The term has advanced, so another node has started an election. Back off.
            self.next_attempt = (term, Instant::now() + self.random_duration(heartbeat, patience));
        }
        let last = self.raft.data_metrics().borrow().last_log;
        if self.links.seat() != Seat::Taken || self.links.prefers_longer(last) {
            return Some(heartbeat);
        }
        let next_attempt = self.next_attempt.1.max(self.links.earliest_election());
        let postponed = next_attempt.saturating_duration_since(Instant::now());
        if !postponed.is_zero() {
            return Some(postponed);
        }
        let last_sign = self.links.last_leader_contact();
        if last_sign != self.patience.0 || self.patience.1.is_zero() {
            self.patience = (last_sign, self.random_duration(patience, patience * 2));
        }
        let remaining = self.patience.1.saturating_sub(last_sign.elapsed());
        if !remaining.is_zero() {
            if !self.links.leader_is_gone(now).await {
                return Some(remaining.min(heartbeat));
            }
            // The other nodes notice the leader's absence at the same time, so wait a random time to avoid competing
            // elections.
            sleep(self.random_duration(Duration::ZERO, heartbeat)).await;
        }
        let wins = failpoints::active(Failpoint::ElectionWithoutPoll) || self.would_win(now).await;
        // Check that the Raft vote is unchanged, because another node may have started an election during the pre-vote
        // poll.
        if wins && self.raft.server_metrics().borrow().vote == now.vote {
            tracing::info!(term, "the cluster has no primary; starting an election");
            // The trigger fails only if openraft has stopped, in which case this task exits too.
            let _ = self.raft.trigger().elect().await;
        }
        let pause = self.random_duration(heartbeat, patience);
        self.next_attempt = (term + 1, Instant::now() + pause);
        Some(pause)
    }

    /// Polls the other voters on whether they would vote for this node (pre-vote).
    async fn would_win(&self, now: &Metrics) -> bool {
        // `with_raft_state` blocks while this node's disk hangs, which keeps a node with a hung disk from starting an
        // election.
        if self.raft.with_raft_state(|_| ()).await.is_err() {
            return false;
        }
        let last = self.raft.data_metrics().borrow().last_log;
        let limit = self.links.timing().heartbeat * 2;
        self.links
            .ask_majority(now.membership_config.membership(), ElectionMessage::Poll { last, knows_doubt: true }, limit)
            .await
    }

    /// Returns a pseudo-random duration between `from` and `to`.
    fn random_duration(&mut self, from: Duration, to: Duration) -> Duration {
        if failpoints::active(Failpoint::PatienceNotRandom) {
            return to;
        }
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        let range = u64::try_from(to.saturating_sub(from).as_micros()).unwrap_or(u64::MAX).max(1);
        from + Duration::from_micros(self.random % range)
    }
}

impl Group {
    /// Campaigns to succeed the leader of `term`, which is handing over to this node. The election is retried, because
    /// the other nodes refuse to vote for a short time after the leader's last message.
    pub(super) fn take_over(&self, term: u64) {
        // Ignore duplicate handover messages. A request for a newer term supersedes an attempt that is still running.
        if self.stands_after.fetch_max(term, Relaxed) >= term {
            return;
        }
        let raft = self.raft.clone();
        let latest = self.stands_after.clone();
        let begin = Instant::now();
        let mut pause = self.links.timing().heartbeat / 4;
        let links = self.links.clone();
        self.links.runtime().spawn(async move {
            // If this node has restarted and may have lost log entries, first try to have the outgoing leader confirm
            // that none were lost. That saves this node from recording a service restart as the new leader. The
            // outgoing leader hears from the other voters within one heartbeat, so wait at most that long.
            while links.is_in_doubt() && begin.elapsed() < links.timing().heartbeat {
                end_doubt(&raft, &links).await;
                if links.is_in_doubt() {
                    sleep(pause).await;
                }
            }
            let has_leader = |now: &Metrics| now.vote.committed && now.vote.leader_id.term > term;
            let mut metrics = raft.server_metrics();
            while begin.elapsed() < HAND_OVER_TIMEOUT && latest.load(Relaxed) == term && !has_leader(&metrics.borrow())
            {
                if raft.trigger().elect().await.is_err() {
                    break;
                }
                // Stop as soon as a leader is elected. This node may hand over again immediately, and must not campaign
                // against its own successor.
                let _ = timeout(pause, metrics.wait_for(has_leader)).await;
                pause = pause * 3 / 2;
            }
            // Clear the recorded handover term, so that the same leader can request another handover.
            let _ = latest.compare_exchange(term, 0, Relaxed, Relaxed);
        });
    }
}
