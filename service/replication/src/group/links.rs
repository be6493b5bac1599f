//! Messaging between this node and the other nodes in its group.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::Future,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use kv::TxId;
use parking_lot::Mutex;
use tokio::{
    runtime::Handle,
    sync::{Mutex as AsyncMutex, watch},
    task::JoinHandle,
    time::{Instant, sleep, timeout},
};

use super::node::{GroupNode, Participation, RaftTiming};
use crate::{
    SubmitError, Transport, Unreachable,
    failpoints::{self, Failpoint},
    log::LogId,
    message::{self, Message, NodeRequest, Part, Response},
};

/// Minimum and maximum size, in bytes, of each part of a large message.
const PART_BYTES: (usize, usize) = (64 << 10, 1 << 20);
/// Maximum time to wait for a response before resending the message.
const MAX_WAIT: Duration = Duration::from_secs(8);
/// Number of consecutive failures after which delivery of a large message is abandoned.
const MAX_FAILURES: u32 = 25;

/// How far a node may participate in its group. A restarted node regains its rights in stages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Seat {
    /// The node is querying the other nodes. It neither acknowledges entries nor votes.
    Asks,
    /// The node acknowledges entries but does not vote.
    Receives,
    /// The node participates fully, according to its role in the membership.
    Taken,
}

/// Status of a restarted node that is waiting for other nodes before it can resume.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RejoinStatus {
    /// The voters that have responded recently, each with the index of its last log entry.
    pub answering: BTreeMap<String, u64>,
    /// The voters that are not responding.
    pub missing: BTreeSet<String>,
    /// Whether there is a leader that is replicating its log to this node.
    pub has_leader: bool,
    /// A node that has committed transactions which no responding voter has on disk. The group does not resume without
    /// those transactions.
    pub ahead: Option<NodeAhead>,
}

/// A node that has committed transactions which the other nodes do not have on disk.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeAhead {
    /// ID of the node that is ahead.
    pub node: String,
    /// The last transaction that the node has committed.
    pub last: TxId,
}

/// The recipient of a group message.
#[derive(Debug, Clone)]
pub(crate) struct Peer {
    pub(super) id: u64,
    /// The peer's node ID, as opposed to its Raft ID.
    pub(super) name: String,
}

/// This node's connections to its peers. Clones share the same state.
#[derive(Clone)]
pub(crate) struct GroupLinks(Arc<Inner>);

struct Inner {
    id: u64,
    name: String,
    timing: RaftTiming,
    transport: Arc<dyn Transport>,
    runtime: Handle,
    /// For each Raft ID, the send time of the latest message that the peer responded to.
    answers: Mutex<BTreeMap<u64, Instant>>,
    /// For each Raft ID, when this node first pinged the member as leader.
    asked: Mutex<BTreeMap<u64, Instant>>,
    /// When this node last heard from the leader.
    heard: Mutex<Instant>,
    /// The term in which this node is the leader, or 0 if it is not the leader.
    leads: AtomicU64,
    /// Whether this node is a leader that cannot reach a majority. A stalled leader cannot replicate to any other voter.
    is_isolated: watch::Sender<bool>,
    /// The watchdog's latest result.
    stall: watch::Sender<Option<Duration>>,
    /// Raft ID of the node that this leader is handing over to, or 0 if there is no handover. Transactions are rejected
    /// during a handover.
    successor: AtomicU64,
    /// Lock held during a voter change, and to freeze the voter set until a new ledger secret is committed.
    voters: Arc<AsyncMutex<()>>,
    /// Whether this leader has stopped sending so that the other nodes elect a new leader.
    is_mute: AtomicBool,
    /// Whether a peer has informed this leader of a newer term.
    is_deposed: AtomicBool,
    /// Whether this node is, and always has been, the only member.
    is_alone: AtomicBool,
    /// Number of large messages sent so far.
    large: AtomicU64,
    /// How far this node may participate in the group after a restart.
    seat: Mutex<Seat>,
    /// Whether restarted nodes may resume the group from their own disks when there is no leader to catch up from.
    may_resume: bool,
    /// The nodes that this node is waiting for before it participates fully again.
    returning: watch::Sender<Option<RejoinStatus>>,
    /// The earliest time at which this node may start an election.
    stands_from: Mutex<Instant>,
    /// The last entry of a longer log on another node, and the deadline until which this node refuses to vote for
    /// shorter logs.
    longest: Mutex<Option<(LogId, Instant)>>,
    /// Whether this node might reuse a ledger view (the first part of a transaction ID) that a previous process already
    /// used. This can happen when voters resume from disks that the host may have rolled back.
    is_in_doubt: watch::Sender<bool>,
}

impl GroupLinks {
    /// Creates the links for `node`. Messages are sent on the current Tokio runtime.
    pub(crate) fn new(id: u64, node: &GroupNode, is_alone: bool) -> Self {
        let returns = node.participation == Participation::Returns;
        Self(Arc::new(Inner {
            id,
            name: node.node_id.clone(),
            timing: node.timing,
            transport: node.transport.clone(),
            runtime: Handle::current(),
            answers: Mutex::default(),
            asked: Mutex::default(),
            heard: Mutex::new(Instant::now()),
            leads: AtomicU64::new(0),
            is_isolated: watch::Sender::new(false),
            stall: watch::Sender::new(None),
            successor: AtomicU64::new(0),
            voters: Arc::default(),
            is_mute: AtomicBool::new(false),
            is_deposed: AtomicBool::new(false),
            is_alone: AtomicBool::new(is_alone),
            large: AtomicU64::new(0),
            may_resume: node.restart_recorder.is_some(),
            seat: Mutex::new(if returns { Seat::Asks } else { Seat::Taken }),
            returning: watch::Sender::new(returns.then(RejoinStatus::default)),
            stands_from: Mutex::new(Instant::now()),
            longest: Mutex::default(),
            is_in_doubt: watch::Sender::new(returns),
        }))
    }

    /// Returns whether restarted nodes may resume the group from their own disks when there is no leader to catch up
    /// from.
    pub(super) fn may_resume(&self) -> bool {
        self.0.may_resume
    }

    pub(super) fn seat(&self) -> Seat {
        *self.0.seat.lock()
    }

    pub(super) fn set_seat(&self, seat: Seat) {
        *self.0.seat.lock() = seat;
        if seat == Seat::Taken {
            self.set_returning(None);
        }
    }

    /// Publishes which nodes this restarted node is waiting for.
    pub(super) fn set_returning(&self, status: Option<RejoinStatus>) {
        self.0.returning.send_replace(status);
    }

    /// Returns the nodes that this restarted node is waiting for, or `None` once it participates fully.
    pub(crate) fn returning(&self) -> Option<RejoinStatus> {
        self.0.returning.borrow().clone()
    }

    /// Sets whether this node might reuse a ledger view that a previous process already used, because the voters' disks
    /// may have been rolled back.
    pub(crate) fn set_in_doubt(&self, is_in_doubt: bool) {
        self.0.is_in_doubt.send_replace(is_in_doubt);
    }

    /// Waits until this node is at risk of reusing a ledger view that a previous process already used, as it is when
    /// the voters' disks may have been rolled back.
    pub(super) async fn wait_for_doubt(&self) {
        let mut is_in_doubt = self.0.is_in_doubt.subscribe();
        // Waiting cannot fail, because `self` owns the watch channel's sender.
        let _ = is_in_doubt.wait_for(|is_in_doubt| *is_in_doubt).await;
    }

    /// Returns whether this node might reuse a ledger view that a previous process already used, because the voters'
    /// disks may have been rolled back. If so, the node starts its term as leader with a new ledger secret.
    pub(crate) fn is_in_doubt(&self) -> bool {
        *self.0.is_in_doubt.borrow()
    }

    /// Returns the earliest time at which this node may start an election.
    pub(super) fn earliest_election(&self) -> Instant {
        *self.0.stands_from.lock()
    }

    /// For the duration `limit`, stops this node from voting for any candidate, including itself, whose log ends before
    /// the entry `longest`. This lets a node that has that entry become leader.
    pub(super) fn prefer_log(&self, longest: Option<LogId>, limit: Duration) {
        let until = Instant::now() + limit;
        *self.0.longest.lock() = longest.map(|longest| (longest, until));
    }

    /// Returns whether a log that ends at `last` should lose the election to a longer log on another node.
    pub(super) fn prefers_longer(&self, last: Option<LogId>) -> bool {
        self.0.longest.lock().is_some_and(|(longest, until)| last < Some(longest) && Instant::now() < until)
    }

    /// Schedules an election after `pause`, skipping the election timeout because this node knows that there is no
    /// leader.
    pub(super) fn schedule_election(&self, pause: Duration) {
        let now = Instant::now();
        // Add jitter so that two nodes rarely start an election at the same moment. The Raft IDs of joining nodes are
        // random.
        let share = u32::try_from(self.0.id.rotate_left(17) % 16).unwrap_or_default();
        *self.0.stands_from.lock() = now + pause + self.0.timing.heartbeat * share / 16;
        *self.0.heard.lock() = now.checked_sub(self.0.timing.patience * 2).unwrap_or(now);
    }

    pub(crate) fn id(&self) -> u64 {
        self.0.id
    }

    /// Returns this node's node ID, as opposed to its Raft ID.
    pub(crate) fn name(&self) -> &str {
        &self.0.name
    }

    pub(crate) fn timing(&self) -> RaftTiming {
        self.0.timing
    }

    pub(crate) fn transport(&self) -> Arc<dyn Transport> {
        self.0.transport.clone()
    }

    pub(super) fn runtime(&self) -> &Handle {
        &self.0.runtime
    }

    /// Returns the send time of the latest message that node `id` responded to.
    pub(super) fn last_response(&self, id: u64) -> Option<Instant> {
        self.0.answers.lock().get(&id).copied()
    }

    /// Records that node `id` responded to a message sent at `sent`.
    pub(super) fn record_response(&self, id: u64, sent: Instant) {
        let mut answers = self.0.answers.lock();
        let last = answers.entry(id).or_insert(sent);
        *last = sent.max(*last);
    }

    /// Records that this leader is pinging `members`, and drops the response times of all other nodes.
    pub(super) fn track_members(&self, members: &BTreeSet<u64>) {
        self.0.answers.lock().retain(|id, _| members.contains(id));
        let mut asked = self.0.asked.lock();
        asked.retain(|id, _| members.contains(id));
        for id in members {
            asked.entry(*id).or_insert_with(Instant::now);
        }
    }

    /// Stops tracking member liveness, because this node is not the leader or is the only member.
    pub(super) fn stop_tracking_members(&self) {
        self.0.asked.lock().clear();
    }

    /// Returns how long member `id` has gone without responding to this leader. Time before the first ping does not
    /// count.
    pub(super) fn silence(&self, id: u64) -> Option<Duration> {
        let asked = self.0.asked.lock().get(&id).copied()?;
        let answered = self.last_response(id).unwrap_or(asked);
        Some(answered.max(asked).elapsed())
    }

    /// Returns when this node last heard from the leader.
    pub(super) fn last_leader_contact(&self) -> Instant {
        *self.0.heard.lock()
    }

    pub(super) fn record_leader_contact(&self) {
        *self.0.heard.lock() = Instant::now();
    }

    /// Sets the term in which this node is the leader, or 0 if it is not the leader.
    pub(super) fn set_leader_term(&self, term: u64) {
        self.0.leads.store(term, Relaxed);
    }

    /// Sets whether this leader is unable to reach a majority. Returns whether the value changed.
    pub(super) fn set_isolated(&self, is_isolated: bool) -> bool {
        self.0.is_isolated.send_if_modified(|last| std::mem::replace(last, is_isolated) != is_isolated)
    }

    /// Waits until this leader has had no responses from a majority for twice [`RaftTiming::patience`].
    pub(crate) async fn wait_for_quorum_loss(&self) {
        let mut is_isolated = self.0.is_isolated.subscribe();
        loop {
            // Waiting cannot fail, because `self` owns the watch channel's sender.
            let _ = is_isolated.wait_for(|is_isolated| *is_isolated).await;
            let returns = async { drop(is_isolated.wait_for(|is_isolated| !is_isolated).await) };
            if timeout(self.0.timing.patience, returns).await.is_err() {
                return;
            }
        }
    }

    /// Returns how long the commit path has made no progress, or `None` if it is not stalled.
    pub(crate) fn stalled_for(&self) -> Option<Duration> {
        *self.0.stall.borrow()
    }

    pub(super) fn stall_sender(&self) -> watch::Sender<Option<Duration>> {
        self.0.stall.clone()
    }

    pub(crate) async fn wait_for_stall(&self) {
        let mut stall = self.0.stall.subscribe();
        // Waiting cannot fail, because `self` owns the watch channel's sender.
        let _ = stall.wait_for(Option::is_some).await;
    }

    /// Sets the node that this leader is handing over to. Transactions are rejected while a successor is set.
    pub(super) fn set_successor(&self, successor: Option<u64>) {
        self.0.successor.store(successor.unwrap_or(0), Relaxed);
    }

    pub(crate) fn is_handing_over(&self) -> bool {
        self.0.successor.load(Relaxed) != 0
    }

    /// Stops this node from starting an election for the duration `pause`.
    pub(super) fn postpone_elections(&self, pause: Duration) {
        *self.0.stands_from.lock() = Instant::now() + pause;
    }

    /// Returns the lock on the voter set. It serialises voter changes and blocks them while a new ledger secret is
    /// about to be committed.
    pub(super) fn voters_lock(&self) -> Arc<AsyncMutex<()>> {
        self.0.voters.clone()
    }

    /// Sets whether this leader stops sending so that the other nodes elect a new leader.
    pub(super) fn set_mute(&self, is_mute: bool) {
        self.0.is_mute.store(is_mute, Relaxed);
    }

    /// Sets whether a peer has informed this leader of a newer term. openraft learns of the term from the response to
    /// its next message.
    pub(super) fn set_deposed(&self, is_deposed: bool) {
        self.0.is_deposed.store(is_deposed, Relaxed);
    }

    /// Returns whether this node has suspended its leader duties, because it cannot reach a majority or wants another
    /// node to be elected.
    pub(crate) fn is_silent(&self) -> bool {
        *self.0.is_isolated.borrow() || self.0.is_mute.load(Relaxed)
    }

    /// Like [`Self::is_silent`], but for a query from `node` about past log entries. A leader that is handing over has
    /// suspended its duties towards the other nodes, but still responds to its successor.
    pub(super) fn is_silent_for(&self, node: u64) -> bool {
        let is_successor = self.0.successor.load(Relaxed) == node && !failpoints::active(Failpoint::SuccessorNotTold);
        let is_silent = if is_successor { *self.0.is_isolated.borrow() } else { self.is_silent() };
        is_silent || self.0.is_deposed.load(Relaxed)
    }

    /// Returns whether this node should send log entries while it is the leader.
    pub(super) fn replicates(&self) -> bool {
        !self.is_silent() || self.0.is_deposed.load(Relaxed)
    }

    /// Returns an error if this leader cannot currently commit transactions.
    pub(crate) fn check_accepts(&self) -> Result<(), SubmitError> {
        if self.is_handing_over() || self.0.is_deposed.load(Relaxed) {
            return Err(SubmitError::NotLeader);
        }
        if !*self.0.is_isolated.borrow() {
            Ok(())
        } else if self.stalled_for().is_some() {
            Err(SubmitError::Stalled)
        } else {
            Err(SubmitError::NoQuorum)
        }
    }

    /// Returns whether this node is the only member, in which case no other node can depose it or read a newer state.
    pub(crate) fn is_alone(&self) -> bool {
        self.0.is_alone.load(Relaxed)
    }

    /// Records that other nodes are joining the group. This is never reset, because those nodes may not learn of later
    /// membership changes.
    pub(super) fn mark_not_alone(&self) {
        self.0.is_alone.store(false, Relaxed);
    }

    /// Spawns a task on the messaging runtime. The task is aborted when the returned handle is dropped.
    pub(super) fn spawn<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> Task<T> {
        Task(self.0.runtime.spawn(work))
    }

    fn encode(&self, message: Message, body: &[u8]) -> Result<Bytes, Unreachable> {
        let leads = Some(self.0.leads.load(Relaxed)).filter(|term| *term > 0 && self.replicates());
        Ok(message::encode(&NodeRequest { from: self.0.id, leads, message }, body)?)
    }

    /// Sends a message without retrying.
    pub(super) async fn send(&self, to: &Peer, message: Message, body: &[u8]) -> Result<Response, Unreachable> {
        let encoded = self.encode(message, body)?;
        self.send_encoded(to, encoded).await
    }

    async fn send_encoded(&self, to: &Peer, message: Bytes) -> Result<Response, Unreachable> {
        let sent = Instant::now();
        let answer = self.0.transport.send(to.name.clone(), message).await?;
        let (response, _) = message::decode(&answer)?;
        // A response from a node that follows another leader does not count towards this leader's quorum.
        if !matches!(response, Response::Election(false)) {
            self.record_response(to.id, sent);
        }
        Ok(response)
    }

    /// Sends a message of any size, retrying until the peer responds or is found to be unreachable.
    pub(super) async fn deliver(&self, to: &Peer, message: Message, body: &[u8]) -> Result<Response, Unreachable> {
        let whole = self.encode(message, body)?;
        if whole.len() <= PART_BYTES.1 {
            self.send_with_retries(to, whole).await
        } else {
            self.deliver_parts(to, &whole).await
        }
    }

    async fn send_with_retries(&self, to: &Peer, message: Bytes) -> Result<Response, Unreachable> {
        let first = self.0.timing.heartbeat * 2;
        let mut limit = first;
        // This outlives each attempt, because an outage can end before a new attempt has noticed it.
        let mut reconnect = pin!(self.wait_for_reconnect(to.id));
        loop {
            tokio::select! {
                biased;
                done = self.send_encoded(to, message.clone()) => return done,
                () = &mut reconnect => {
                    reconnect.set(self.wait_for_reconnect(to.id));
                    limit = first;
                }
                () = sleep(limit) => limit = (limit * 2).min(MAX_WAIT),
            }
        }
    }

    /// Waits until a previously unresponsive node responds again. Any message sent during the outage was probably lost.
    async fn wait_for_reconnect(&self, id: u64) {
        let mut was_silent = false;
        loop {
            sleep(self.0.timing.heartbeat).await;
            let answers = self.last_response(id).is_some_and(|sent| sent.elapsed() < self.0.timing.patience);
            if answers && was_silent {
                return;
            }
            was_silent |= !answers;
        }
    }

    /// Sends a large message in parts. After a failure, resumes from the offset that the receiver reports.
    async fn deliver_parts(&self, to: &Peer, whole: &[u8]) -> Result<Response, Unreachable> {
        let number = self.0.large.fetch_add(1, Relaxed);
        let total = whole.len();
        let mut offset = 0;
        let mut size = PART_BYTES.0 * 4;
        let mut failures = 0;
        loop {
            let part = whole.get(offset..total.min(offset + size)).unwrap_or_default();
            let begin = Instant::now();
            let message = self.encode(Message::Part(Part { number, offset, total }), part)?;
            match self.send_with_retries(to, message).await {
                Ok(Response::Received(received)) if received > offset => (offset, failures) = (received.min(total), 0),
                Ok(Response::Received(received)) => (offset, failures) = (received.min(total), failures + 1),
                Ok(response) => return Ok(response),
                Err(why) if failures >= MAX_FAILURES => return Err(why),
                Err(_) => {
                    failures += 1;
                    sleep(self.0.timing.heartbeat).await;
                }
            }
            if failures > MAX_FAILURES {
                return Err(Unreachable::new("the node rejected a large message"));
            }
            // Adapt the part size so that each part arrives well within the receiver's election timeout, even on a slow
            // connection.
            let is_fast = begin.elapsed() < self.0.timing.heartbeat / 2;
            size = if is_fast { size * 2 } else { size / 2 }.clamp(PART_BYTES.0, PART_BYTES.1);
        }
    }
}

/// A task handle that aborts the task when dropped.
pub(super) struct Task<T>(JoinHandle<T>);

impl<T> Task<T> {
    /// Waits for the task's result. Dropping this future does not abort the task.
    pub(super) async fn result(&mut self) -> Result<T, Unreachable> {
        (&mut self.0).await.map_err(Unreachable::new)
    }
}

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}
