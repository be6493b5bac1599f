//! A simulated network in which messages and responses can be delayed, lost or duplicated.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
    future::pending,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use bytes::Bytes;
use fastrand::Rng;
use replication::{
    Replica, ResponseFuture, Transport, Unreachable,
    inspect::{MessageKind, kind_of},
    types::Batch,
};
use tokio::{
    sync::oneshot,
    time::{Instant, sleep},
};

use crate::{nodes::id_of, seeds::one_in, simulation::Summary, wire::WireObserver};

/// Conditions on all links. One in `lost` messages is lost and one in `twice` is duplicated (0 means never). Each
/// message is delayed by up to `delay` milliseconds.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct LinkConditions {
    pub(crate) lost: u64,
    pub(crate) twice: u64,
    pub(crate) delay: u64,
}

#[derive(Clone)]
pub(crate) struct Network(Arc<Mutex<State>>);

struct State {
    random: Rng,
    begin: Instant,
    conditions: LinkConditions,
    nodes: BTreeMap<u64, Replica>,
    /// Nodes that have been disconnected.
    gone: BTreeSet<u64>,
    /// Directed links that are cut.
    cuts: BTreeSet<(u64, u64)>,
    wire: WireObserver,
    /// Running hash of what happened to every message, used to check reproducibility.
    trace: u64,
    messages: u64,
    snapshots: u64,
    files: u64,
    late: u64,
    events: String,
}

/// The delays of a message and its response, in milliseconds. `None` means that it is lost.
struct Fate {
    there: Option<u64>,
    back: Option<u64>,
}

impl Network {
    pub(crate) fn new(random: Rng) -> Self {
        Self(Arc::new(Mutex::new(State {
            random,
            begin: Instant::now(),
            conditions: LinkConditions::default(),
            nodes: BTreeMap::new(),
            gone: BTreeSet::new(),
            cuts: BTreeSet::new(),
            wire: WireObserver::default(),
            trace: 0,
            messages: 0,
            snapshots: 0,
            files: 0,
            late: 0,
            events: String::new(),
        })))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    /// Returns the transport through which node `id` sends messages.
    pub(crate) fn transport_for(&self, id: u64) -> SimTransport {
        self.state().gone.remove(&id);
        SimTransport { network: self.clone(), id }
    }

    /// Registers `replica` to receive the messages for node `id`.
    pub(crate) fn connect(&self, id: u64, replica: Replica) {
        self.state().nodes.insert(id, replica);
    }

    /// Disconnects a node permanently.
    pub(crate) fn disconnect(&self, id: u64) {
        let mut state = self.state();
        state.nodes.remove(&id);
        state.gone.insert(id);
    }

    /// Disconnects all nodes at the end of a simulation. Each node holds a reference to the network, so the reference
    /// cycle would otherwise leak them.
    pub(crate) fn end(&self) {
        let nodes = std::mem::take(&mut self.state().nodes);
        drop(nodes);
    }

    pub(crate) fn set_conditions(&self, conditions: LinkConditions) {
        self.state().conditions = conditions;
    }

    /// Cuts the link from `from` to `to`, in that direction only.
    pub(crate) fn cut(&self, from: u64, to: u64) {
        self.state().cuts.insert((from, to));
    }

    /// Restores all links.
    pub(crate) fn heal(&self) {
        self.event("all are connected");
        self.state().cuts.clear();
    }

    /// Removes and returns a batch observed on the network that starts at seqno `next` and was sealed before `view`, if
    /// there is one. The simulation then submits it to Raft as a stale batch.
    pub(crate) fn take_late(&self, next: u64, view: u64) -> Option<Batch> {
        let mut state = self.state();
        let found = state.wire.take_late(next, view);
        state.late += u64::from(found.is_some());
        found
    }

    /// Checks that no IV was reused.
    pub(crate) fn check(&self) -> Result<(), String> {
        self.state().wire.check()
    }

    /// Records an event to help with debugging a failed simulation.
    pub(crate) fn event(&self, what: impl Display) {
        let mut state = self.state();
        let now = state.begin.elapsed().as_millis();
        state.events.push_str(&format!("{now}: {what}; "));
    }

    pub(crate) fn events(&self) -> String {
        self.state().events.clone()
    }

    /// Copies the network's counters into a summary.
    pub(crate) fn count(&self, done: &mut Summary) {
        let state = self.state();
        (done.trace, done.messages) = (state.trace, state.messages);
        (done.snapshots, done.files, done.late) = (state.snapshots, state.files, state.late);
    }
}

impl State {
    fn fate(&mut self, (from, to): (u64, u64), kind: MessageKind) -> Fate {
        let LinkConditions { lost, delay, .. } = self.conditions;
        let way = |random: &mut Rng| {
            let time = random.u64(..delay + 1);
            (lost == 0 || !one_in(random, lost)).then_some(time)
        };
        let fate = Fate { there: way(&mut self.random), back: way(&mut self.random) };
        let now = self.begin.elapsed().as_millis() as u64;
        let number = match kind {
            MessageKind::Append(entries) => 2 + entries as u64,
            MessageKind::Snapshot => 1,
            _ => 0,
        };
        for part in [now, from, to, number, fate.there.unwrap_or(u64::MAX), fate.back.unwrap_or(u64::MAX)] {
            self.trace = (self.trace ^ part).wrapping_mul(0x0100_0000_01b3).rotate_left(17);
        }
        self.messages += 1;
        self.snapshots += u64::from(kind == MessageKind::Snapshot);
        self.files += u64::from(kind == MessageKind::File);
        fate
    }

    fn is_repeated(&mut self) -> bool {
        let twice = self.conditions.twice;
        twice != 0 && one_in(&mut self.random, twice)
    }

    fn reach(&self, from: u64, to: u64) -> Option<Replica> {
        self.nodes.get(&to).filter(|_| !self.is_cut(from, to)).cloned()
    }

    fn is_cut(&self, from: u64, to: u64) -> bool {
        self.cuts.contains(&(from, to)) || self.gone.contains(&from) || self.gone.contains(&to)
    }
}

/// One node's transport on the simulated network.
#[derive(Clone)]
pub(crate) struct SimTransport {
    network: Network,
    id: u64,
}

impl SimTransport {
    /// Delivers a message, whether or not the sender is still waiting for the response.
    fn carry(&self, to: u64, message: Bytes, answer: Option<oneshot::Sender<Result<Bytes, Unreachable>>>) {
        let network = self.network.clone();
        let from = self.id;
        let fate = network.state().fate((from, to), kind_of(&message));
        tokio::spawn(async move {
            sleep(Duration::from_millis(fate.there?)).await;
            let node = network.state().reach(from, to)?;
            let result = node.receive(message).await.map_err(Into::into);
            sleep(Duration::from_millis(fate.back?)).await;
            if network.state().is_cut(to, from) {
                return None;
            }
            answer?.send(result).ok()
        });
    }
}

impl Transport for SimTransport {
    /// Sends a message, possibly twice. If no response arrives, the future never resolves and the sender must time out.
    fn send(&self, node: String, message: Bytes) -> ResponseFuture {
        let to = id_of(&node);
        let access = self.clone();
        Box::pin(async move {
            let (answer, answered) = oneshot::channel();
            let again = {
                let mut state = access.network.state();
                state.wire.record_message(&message);
                state.is_repeated()
            };
            access.carry(to, message.clone(), Some(answer));
            if again {
                access.carry(to, message, None);
            }
            match answered.await {
                Ok(result) => result,
                Err(_) => pending().await,
            }
        })
    }
}
