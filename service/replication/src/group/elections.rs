//! Elections, and the leader's signs of life.
//!
//! A voter that hears no leader for a random time polls the others first. It stands for election only if a majority
//! hears no leader either and lacks none of its entries. So a node that returns after an interruption does not depose a
//! healthy leader.

use std::{collections::BTreeSet, sync::atomic::Ordering::Relaxed, time::Duration};

use openraft::{BasicNode, Raft, ServerState, metrics::RaftServerMetrics};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

use super::{
    Group, GroupView, Timing,
    links::{GroupLinks, Peer, Seat},
    members::{HAND_OVER, is_majority},
    seat::end_doubt,
    status::Names,
};
use crate::{
    failpoints::{self, Failpoint},
    message::{ElectionMessage, Message, Response},
    types::TypeConfig,
};

type Metrics = RaftServerMetrics<u64, BasicNode>;

/// The task that holds elections.
pub(super) struct Elections {
    raft: Raft<TypeConfig>,
    links: GroupLinks,
    view: watch::Sender<GroupView>,
    random: u64,
    /// The last sign of life of a leader, and the time after it after which this node stands for election.
    patience: (Instant, Duration),
    /// Term that this node has seen last, and the earliest time of its next attempt.
    next_attempt: (u64, Instant),
    /// Term in which this node is the leader.
    leads: Option<u64>,
    /// Members that do not answer this node, the leader.
    missing: BTreeSet<u64>,
}

impl Elections {
    pub(super) fn new(raft: Raft<TypeConfig>, links: GroupLinks, view: watch::Sender<GroupView>) -> Self {
        // The raft IDs of joining nodes are random. Not zero, which a xorshift generator keeps.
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

    /// Holds elections until openraft ends.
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
            // Nothing can happen in a group of one, so no timer runs.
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
        let view = Names {
            own: (self.links.id(), self.links.name()),
            members: now.membership_config.membership(),
        }
        .view(now);
        self.view.send_if_modified(|last| {
            let is_new = *last != view;
            *last = view;
            is_new
        });
    }

    /// Pings all members, and falls silent if no majority answers. Returns the time until the next ping; `None` if this
    /// node is alone.
    fn lead(&mut self, now: &Metrics) -> Option<Duration> {
        let term = now.vote.leader_id.term;
        let timing = self.links.timing();
        if self.leads != Some(term) {
            self.stop_leading();
            self.leads = Some(term);
        }
        self.links.set_leads(term);
        let members: BTreeSet<u64> = now.membership_config.nodes().map(|(id, _)| *id).collect();
        if members.iter().all(|id| *id == self.links.id()) {
            self.links.stop_asking();
            self.links.set_isolated(false);
            return None;
        }
        self.links.begin_asking(&members);
        let silence = |id: u64| self.links.silence(id).unwrap_or(Duration::MAX);
        // This node may be busy, and nobody else can lead in place of the only voter.
        let own = self.links.id();
        let answered = |id: u64| silence(id) < timing.patience * if id == own { 2 } else { 1 };
        let has_others = now.membership_config.voter_ids().any(|id| id != own);
        let is_isolated = has_others
            && !is_majority(now.membership_config.membership(), answered)
            && !failpoints::active(Failpoint::IsolatedLeaderNotSilent);
        if self.links.set_isolated(is_isolated) {
            match is_isolated {
                true => tracing::warn!(
                    term,
                    "lost contact with a majority of the nodes; rejecting transactions"
                ),
                false => tracing::info!(term, "regained contact with a majority of the nodes"),
            }
        }
        let lasts = |id: &u64| *id != own && silence(*id) >= timing.patience * 2;
        let missing = members.into_iter().filter(lasts).collect();
        self.report(now, missing);
        self.ping(now, term);
        Some(timing.heartbeat)
    }

    /// Logs which members have stopped answering, or answer again.
    fn report(&mut self, now: &Metrics, missing: BTreeSet<u64>) {
        let node = |id: &u64| {
            now.membership_config
                .membership()
                .get_node(id)
                .map(|node| node.addr.clone())
        };
        for node in missing.difference(&self.missing).filter_map(node) {
            tracing::warn!(node, "a node is not responding");
        }
        for node in self.missing.difference(&missing).filter_map(node) {
            tracing::info!(node, "a node is responding again");
        }
        self.missing = missing;
    }

    /// Asks all members, this node included, for a sign of life.
    fn ping(&self, now: &Metrics, term: u64) {
        let own = self.links.id();
        let limit = self.links.timing().patience;
        for (id, node) in now.membership_config.nodes() {
            let links = self.links.clone();
            let raft = self.raft.clone();
            let to = Peer {
                id: *id,
                name: node.addr.clone(),
            };
            self.links.runtime().spawn(timeout(limit, async move {
                if to.id != own {
                    let ping = Message::Election(ElectionMessage::Ping { term });
                    if let Ok(Response::Election(false)) = links.send(&to, ping, &[]).await {
                        links.set_deposed(true);
                    }
                    return;
                }
                let sent = Instant::now();
                if raft.with_raft_state(|_| ()).await.is_ok() {
                    links.record_answer(own, sent);
                }
            }));
        }
    }

    fn stop_leading(&mut self) {
        self.links.set_leads(0);
        self.links.set_isolated(false);
        self.links.set_deposed(false);
        self.leads = None;
        self.links.stop_asking();
        self.missing.clear();
    }

    /// Stands for election if there is no leader. Returns the time until the next attempt.
    async fn follow(&mut self, now: &Metrics) -> Option<Duration> {
        self.stop_leading();
        let term = now.vote.leader_id.term;
        let Timing { heartbeat, patience } = self.links.timing();
        if term > self.next_attempt.0 {
            // Another node stands for election.
            self.next_attempt = (term, Instant::now() + self.draw(heartbeat, patience));
        }
        let last = self.raft.data_metrics().borrow().last_log;
        if self.links.seat() != Seat::Taken || self.links.prefers_longer(last) {
            return Some(heartbeat);
        }
        let next_attempt = self.next_attempt.1.max(self.links.stands_from());
        let postponed = next_attempt.saturating_duration_since(Instant::now());
        if !postponed.is_zero() {
            return Some(postponed);
        }
        let last_sign = self.links.last_sign_of_life();
        if last_sign != self.patience.0 || self.patience.1.is_zero() {
            self.patience = (last_sign, self.draw(patience, patience * 2));
        }
        let remaining = self.patience.1.saturating_sub(last_sign.elapsed());
        if !remaining.is_zero() {
            if !self.links.leader_is_gone(now).await {
                return Some(remaining.min(heartbeat));
            }
            // The others have noticed it at the same time.
            sleep(self.draw(Duration::ZERO, heartbeat)).await;
        }
        let wins = failpoints::active(Failpoint::ElectionWithoutPoll) || self.would_win(now).await;
        // Another node may have been faster meanwhile.
        if wins && self.raft.server_metrics().borrow().vote == now.vote {
            tracing::info!(term, "the cluster has no primary; starting an election");
            // It fails only if openraft has ended, which ends this task, too.
            let _ = self.raft.trigger().elect().await;
        }
        let pause = self.draw(heartbeat, patience);
        self.next_attempt = (term + 1, Instant::now() + pause);
        Some(pause)
    }

    /// Asks the other voters whether they would vote for this node.
    async fn would_win(&self, now: &Metrics) -> bool {
        // Does not return while the disk hangs.
        if self.raft.with_raft_state(|_| ()).await.is_err() {
            return false;
        }
        let last = self.raft.data_metrics().borrow().last_log;
        let limit = self.links.timing().heartbeat * 2;
        self.links
            .ask_majority(
                now.membership_config.membership(),
                ElectionMessage::Poll {
                    last,
                    knows_doubt: true,
                },
                limit,
            )
            .await
    }

    /// Draws a duration between two others.
    fn draw(&mut self, from: Duration, to: Duration) -> Duration {
        if failpoints::active(Failpoint::PatienceNotRandom) {
            return to;
        }
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        let range = u64::try_from(to.saturating_sub(from).as_micros())
            .unwrap_or(u64::MAX)
            .max(1);
        from + Duration::from_micros(self.random % range)
    }
}

impl Group {
    /// Makes this node the leader after `term`, because the leader hands over to it. The others refuse their votes for a
    /// moment after its last message, so it is repeated.
    pub(super) fn stand(&self, term: u64) {
        // The message may be repeated. An earlier attempt ends for this one.
        if self.stands_after.fetch_max(term, Relaxed) >= term {
            return;
        }
        let raft = self.raft.clone();
        let latest = self.stands_after.clone();
        let begin = Instant::now();
        let mut pause = self.links.timing().heartbeat / 4;
        let links = self.links.clone();
        self.links.runtime().spawn(async move {
            // The leader that hands over can end the doubts now. Otherwise this node would record a restart of the service. That one
            // hears from the other voters within a heartbeat.
            while links.is_in_doubt() && begin.elapsed() < links.timing().heartbeat {
                end_doubt(&raft, &links).await;
                if links.is_in_doubt() {
                    sleep(pause).await;
                }
            }
            let has_leader = |now: &Metrics| now.vote.committed && now.vote.leader_id.term > term;
            let mut metrics = raft.server_metrics();
            while begin.elapsed() < HAND_OVER && latest.load(Relaxed) == term && !has_leader(&metrics.borrow()) {
                if raft.trigger().elect().await.is_err() {
                    break;
                }
                // Ends with the election: this node may hand over again at once, and must not stand against its successor.
                let _ = timeout(pause, metrics.wait_for(has_leader)).await;
                pause = pause * 3 / 2;
            }
            // The same leader may ask again.
            let _ = latest.compare_exchange(term, 0, Relaxed, Relaxed);
        });
    }
}
