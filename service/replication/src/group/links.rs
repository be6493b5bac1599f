//! Messages to the other nodes of the group.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::Future,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use kv::TxId;
use tokio::{
    runtime::Handle,
    sync::{Mutex as AsyncMutex, watch},
    task::JoinHandle,
    time::{Instant, sleep, timeout},
};

use super::node::{GroupNode, Participation, Timing};
use crate::{
    SubmitError, Transport, Unreachable,
    background::lock,
    failpoints::{self, Failpoint},
    log::LogId,
    message::{self, Message, NodeRequest, Part, Response},
};

/// Minimum and maximum size of a part of a large message, in bytes.
const PART_BYTES: (usize, usize) = (64 << 10, 1 << 20);
/// Maximum time to wait for a response before the message is sent again.
const MAX_WAIT: Duration = Duration::from_secs(8);
/// Number of failures in a row after which a large message is given up.
const MAX_FAILURES: u32 = 25;

/// Rights of this node in its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Seat {
    /// It asks the others, and neither confirms entries nor votes.
    Asks,
    /// It confirms entries, and does not vote.
    Receives,
    /// It does what its membership allows.
    Taken,
}

/// A node that waits for others before it can go on.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Returning {
    /// The voters that have answered lately, with the index of the last entry in their logs.
    pub answering: BTreeMap<String, u64>,
    /// The voters that do not answer.
    pub missing: BTreeSet<String>,
    /// Whether there is a leader, whose log this node receives.
    pub has_leader: bool,
    /// A node that has committed more than any voter that answers has on its disk. The group does not go on without that.
    pub ahead: Option<NodeAhead>,
}

/// A node that has committed more than the others have on their disks.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeAhead {
    /// Its node ID.
    pub node: String,
    /// The last transaction that it has committed.
    pub last: TxId,
}

/// Another node.
#[derive(Debug, Clone)]
pub(crate) struct Peer {
    pub(super) id: u64,
    /// Its node ID.
    pub(super) name: String,
}

/// Connections of this node to the others. Clones share them.
#[derive(Clone)]
pub(crate) struct GroupLinks(Arc<Inner>);

struct Inner {
    id: u64,
    name: String,
    timing: Timing,
    transport: Arc<dyn Transport>,
    runtime: Handle,
    /// When the last answered message was sent, by raft ID.
    answers: Mutex<BTreeMap<u64, Instant>>,
    /// When this node, the leader, has asked each member for the first time, by raft ID.
    asked: Mutex<BTreeMap<u64, Instant>>,
    /// When the leader gave the last sign of life.
    heard: Mutex<Instant>,
    /// Term in which this node is the leader; 0 for none.
    leads: AtomicU64,
    /// Whether this node, the leader, gets no answers from a majority.
    is_isolated: watch::Sender<bool>,
    /// Raft ID of the node that this one, the leader, hands over to, and accepts no transactions meanwhile; 0 for none.
    successor: AtomicU64,
    /// Held while the voters change, and while they stay as they are until a new ledger secret is committed.
    voters: Arc<AsyncMutex<()>>,
    /// Whether this node, the leader, sends nothing, so that the others elect another one.
    is_mute: AtomicBool,
    /// Whether another node has told this one, the leader, of a later term.
    is_deposed: AtomicBool,
    /// Whether this node is the only member, and always was.
    is_alone: AtomicBool,
    /// Number of large messages so far.
    large: AtomicU64,
    /// Rights of this node after its process has started again.
    seat: Mutex<Seat>,
    /// Whether the group may go on from the disks of its nodes.
    may_resume: bool,
    /// The nodes that this one waits for before it takes its seat.
    returning: watch::Sender<Option<Returning>>,
    /// The earliest time at which this node stands for election.
    stands_from: Mutex<Instant>,
    /// The end of a longer log, and how long this node votes for no shorter one.
    longest: Mutex<Option<(LogId, Instant)>>,
    /// Whether views may repeat that an earlier process has used: voters have gone on from disks that the host may have put
    /// back.
    is_in_doubt: watch::Sender<bool>,
}

impl GroupLinks {
    /// Creates the links of a node. Messages are sent on the current runtime.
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
            successor: AtomicU64::new(0),
            voters: Arc::default(),
            is_mute: AtomicBool::new(false),
            is_deposed: AtomicBool::new(false),
            is_alone: AtomicBool::new(is_alone),
            large: AtomicU64::new(0),
            may_resume: node.restart_recorder.is_some(),
            seat: Mutex::new(if returns { Seat::Asks } else { Seat::Taken }),
            returning: watch::Sender::new(returns.then(Returning::default)),
            stands_from: Mutex::new(Instant::now()),
            longest: Mutex::default(),
            is_in_doubt: watch::Sender::new(returns),
        }))
    }

    /// Returns whether the group may go on from the disks of its nodes.
    pub(super) fn may_resume(&self) -> bool {
        self.0.may_resume
    }

    pub(super) fn seat(&self) -> Seat {
        *lock(&self.0.seat)
    }

    pub(super) fn set_seat(&self, seat: Seat) {
        *lock(&self.0.seat) = seat;
        if seat == Seat::Taken {
            self.set_returning(None);
        }
    }

    /// Sets the nodes that this one waits for.
    pub(super) fn set_returning(&self, status: Option<Returning>) {
        self.0.returning.send_replace(status);
    }

    /// Returns the nodes that this one waits for before it takes its seat; `None` if it has taken it.
    pub(crate) fn returning(&self) -> Option<Returning> {
        self.0.returning.borrow().clone()
    }

    /// Sets whether views may repeat that an earlier process has used.
    pub(crate) fn set_in_doubt(&self, is_in_doubt: bool) {
        self.0.is_in_doubt.send_replace(is_in_doubt);
    }

    /// Returns once views may repeat.
    pub(super) async fn wait_for_doubt(&self) {
        let mut is_in_doubt = self.0.is_in_doubt.subscribe();
        // The sender lives as long as this node.
        let _ = is_in_doubt.wait_for(|is_in_doubt| *is_in_doubt).await;
    }

    /// Returns whether views may repeat that an earlier process has used. A leader then begins with a new ledger secret.
    pub(crate) fn is_in_doubt(&self) -> bool {
        *self.0.is_in_doubt.borrow()
    }

    /// Returns the earliest time at which this node stands for election.
    pub(super) fn stands_from(&self) -> Instant {
        *lock(&self.0.stands_from)
    }

    /// Has this node vote for no log that ends before this entry, its own included, so that a node that has it can lead.
    pub(super) fn prefer_log(&self, longest: Option<LogId>, limit: Duration) {
        let until = Instant::now() + limit;
        *lock(&self.0.longest) = longest.map(|longest| (longest, until));
    }

    /// Returns whether another node has a longer log than one that ends with `last`, and should lead.
    pub(super) fn prefers_longer(&self, last: Option<LogId>) -> bool {
        lock(&self.0.longest).is_some_and(|(longest, until)| last < Some(longest) && Instant::now() < until)
    }

    /// Has this node stand for election after a pause, without further patience: it knows that there is no leader.
    pub(super) fn stand_after(&self, pause: Duration) {
        let now = Instant::now();
        // So that two nodes rarely stand at the same moment. The IDs of joining nodes are random.
        let share = u32::try_from(self.0.id.rotate_left(17) % 16).unwrap_or_default();
        *lock(&self.0.stands_from) = now + pause + self.0.timing.heartbeat * share / 16;
        *lock(&self.0.heard) = now.checked_sub(self.0.timing.patience * 2).unwrap_or(now);
    }

    /// Returns the raft ID of this node.
    pub(crate) fn id(&self) -> u64 {
        self.0.id
    }

    /// Returns the node ID of this node.
    pub(crate) fn name(&self) -> &str {
        &self.0.name
    }

    pub(crate) fn timing(&self) -> Timing {
        self.0.timing
    }

    pub(crate) fn transport(&self) -> Arc<dyn Transport> {
        self.0.transport.clone()
    }

    pub(super) fn runtime(&self) -> &Handle {
        &self.0.runtime
    }

    /// Returns when the last message that a node has answered was sent.
    pub(super) fn last_answer(&self, id: u64) -> Option<Instant> {
        lock(&self.0.answers).get(&id).copied()
    }

    /// Records that a node has answered a message sent at this time.
    pub(super) fn record_answer(&self, id: u64, sent: Instant) {
        let mut answers = lock(&self.0.answers);
        let last = answers.entry(id).or_insert(sent);
        *last = sent.max(*last);
    }

    /// Records that this node, the leader, asks these members for signs of life, and forgets all others.
    pub(super) fn begin_asking(&self, members: &BTreeSet<u64>) {
        lock(&self.0.answers).retain(|id, _| members.contains(id));
        let mut asked = lock(&self.0.asked);
        asked.retain(|id, _| members.contains(id));
        for id in members {
            asked.entry(*id).or_insert_with(Instant::now);
        }
    }

    /// Records that this node asks nobody, since it is not the leader, or alone.
    pub(super) fn stop_asking(&self) {
        lock(&self.0.asked).clear();
    }

    /// Returns for how long a member has not answered this node, the leader. A member is not late before it was asked.
    pub(super) fn silence(&self, id: u64) -> Option<Duration> {
        let asked = lock(&self.0.asked).get(&id).copied()?;
        let answered = self.last_answer(id).unwrap_or(asked);
        Some(answered.max(asked).elapsed())
    }

    /// Returns when the leader gave the last sign of life.
    pub(super) fn last_sign_of_life(&self) -> Instant {
        *lock(&self.0.heard)
    }

    /// Records a sign of life of the leader.
    pub(super) fn record_sign_of_life(&self) {
        *lock(&self.0.heard) = Instant::now();
    }

    /// Sets the term in which this node is the leader; 0 for none.
    pub(super) fn set_leads(&self, term: u64) {
        self.0.leads.store(term, Relaxed);
    }

    /// Sets whether this node, the leader, gets no answers from a majority. Returns whether this is new.
    pub(super) fn set_isolated(&self, is_isolated: bool) -> bool {
        self.0
            .is_isolated
            .send_if_modified(|last| std::mem::replace(last, is_isolated) != is_isolated)
    }

    /// Returns once no majority has answered this node, the leader, for twice the patience.
    pub(crate) async fn lost_majority(&self) {
        let mut is_isolated = self.0.is_isolated.subscribe();
        loop {
            // The sender lives as long as this node.
            let _ = is_isolated.wait_for(|is_isolated| *is_isolated).await;
            let returns = async { drop(is_isolated.wait_for(|is_isolated| !is_isolated).await) };
            if timeout(self.0.timing.patience, returns).await.is_err() {
                return;
            }
        }
    }

    /// Sets the node that this one, the leader, hands over to. It accepts no transactions meanwhile.
    pub(super) fn set_successor(&self, successor: Option<u64>) {
        self.0.successor.store(successor.unwrap_or(0), Relaxed);
    }

    /// Returns the lock of the voters: one change at a time, and none while a new ledger secret is about to be committed.
    pub(super) fn voters(&self) -> Arc<AsyncMutex<()>> {
        self.0.voters.clone()
    }

    /// Sets whether this node, the leader, sends nothing, so that the others elect another one.
    pub(super) fn set_mute(&self, is_mute: bool) {
        self.0.is_mute.store(is_mute, Relaxed);
    }

    /// Sets whether another node has told this one, the leader, of a later term. openraft learns it from the response to
    /// its next message.
    pub(super) fn set_deposed(&self, is_deposed: bool) {
        self.0.is_deposed.store(is_deposed, Relaxed);
    }

    /// Returns whether this node, if it is the leader, does not act as one: no majority answers, or another node is to be
    /// elected.
    pub(crate) fn is_silent(&self) -> bool {
        *self.0.is_isolated.borrow() || self.0.is_mute.load(Relaxed)
    }

    /// Returns whether this node, if it is the leader, does not act as one for a node that asks about the past. The successor asks
    /// while this node is silent for the others.
    pub(super) fn is_silent_for(&self, node: u64) -> bool {
        let is_successor = self.0.successor.load(Relaxed) == node && !failpoints::active(Failpoint::SuccessorNotTold);
        let is_silent = if is_successor {
            *self.0.is_isolated.borrow()
        } else {
            self.is_silent()
        };
        is_silent || self.0.is_deposed.load(Relaxed)
    }

    /// Returns whether this node, if it is the leader, sends log entries.
    pub(super) fn replicates(&self) -> bool {
        !self.is_silent() || self.0.is_deposed.load(Relaxed)
    }

    /// Fails if this node, as the leader, cannot commit transactions now.
    pub(crate) fn check_accepts(&self) -> Result<(), SubmitError> {
        if self.0.successor.load(Relaxed) != 0 || self.0.is_deposed.load(Relaxed) {
            return Err(SubmitError::NotLeader);
        }
        if *self.0.is_isolated.borrow() {
            Err(SubmitError::NoQuorum)
        } else {
            Ok(())
        }
    }

    /// Returns whether this node is the only member: nobody can depose it, or read a later state.
    pub(crate) fn is_alone(&self) -> bool {
        self.0.is_alone.load(Relaxed)
    }

    /// Records that other nodes become members. It stays so, because they may not know of later changes.
    pub(super) fn set_accompanied(&self) {
        self.0.is_alone.store(false, Relaxed);
    }

    /// Runs a task on the runtime for messages. It ends when the result is dropped.
    pub(super) fn spawn<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> Task<T> {
        Task(self.0.runtime.spawn(work))
    }

    fn encode(&self, message: Message, body: &[u8]) -> Result<Bytes, Unreachable> {
        let leads = Some(self.0.leads.load(Relaxed)).filter(|term| *term > 0 && self.replicates());
        Ok(message::encode(
            &NodeRequest {
                from: self.0.id,
                leads,
                message,
            },
            body,
        )?)
    }

    /// Sends a message once.
    pub(super) async fn send(&self, to: &Peer, message: Message, body: &[u8]) -> Result<Response, Unreachable> {
        let encoded = self.encode(message, body)?;
        self.send_encoded(to, encoded).await
    }

    async fn send_encoded(&self, to: &Peer, message: Bytes) -> Result<Response, Unreachable> {
        let sent = Instant::now();
        let answer = self.0.transport.send(to.name.clone(), message).await?;
        let (response, _) = message::decode(&answer)?;
        // A node that follows another leader is no support for this one.
        if !matches!(response, Response::Election(false)) {
            self.record_answer(to.id, sent);
        }
        Ok(response)
    }

    /// Sends a message of any size, and repeats it until there is a response or the node is unreachable.
    pub(super) async fn deliver(&self, to: &Peer, message: Message, body: &[u8]) -> Result<Response, Unreachable> {
        let whole = self.encode(message, body)?;
        if whole.len() <= PART_BYTES.1 {
            self.repeat(to, whole).await
        } else {
            self.deliver_parts(to, &whole).await
        }
    }

    async fn repeat(&self, to: &Peer, message: Bytes) -> Result<Response, Unreachable> {
        let first = self.0.timing.heartbeat * 2;
        let mut limit = first;
        loop {
            tokio::select! {
                biased;
                done = self.send_encoded(to, message.clone()) => return done,
                () = self.returns(to.id) => limit = first,
                () = sleep(limit) => limit = (limit * 2).min(MAX_WAIT),
            }
        }
    }

    /// Returns once a node answers that was silent before. A message sent meanwhile is probably lost.
    async fn returns(&self, id: u64) {
        let mut was_silent = false;
        loop {
            sleep(self.0.timing.heartbeat).await;
            let answers = self
                .last_answer(id)
                .is_some_and(|sent| sent.elapsed() < self.0.timing.patience);
            if answers && was_silent {
                return;
            }
            was_silent |= !answers;
        }
    }

    /// Sends a large message in parts, and continues after a failure where the receiver is.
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
            match self.repeat(to, message).await {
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
            // A part must arrive well within the patience of the receiver, also on a slow connection.
            let is_fast = begin.elapsed() < self.0.timing.heartbeat / 2;
            size = if is_fast { size * 2 } else { size / 2 }.clamp(PART_BYTES.0, PART_BYTES.1);
        }
    }
}

/// A task that ends when this is dropped.
pub(super) struct Task<T>(JoinHandle<T>);

impl<T> Task<T> {
    /// Waits for the result. The task goes on if this future is dropped.
    pub(super) async fn result(&mut self) -> Result<T, Unreachable> {
        (&mut self.0).await.map_err(Unreachable::new)
    }
}

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}
