//! Steps through a ledger's transactions in order, pairing each with the state and Merkle root before it.
//!
//! A governance decision depends on nothing else, so the decisions in a batch are replayed in parallel on all CPUs.

use std::{
    collections::BTreeMap,
    io::{Read, Seek},
    iter,
    sync::mpsc,
    thread,
};

use crypto::Digest;
use kv::State;
use ledger::{
    LedgerError,
    chunk::{ChunkReader, Positioned},
    entry::{self, Entry},
    merkle::Tree,
    tables,
    verify::EntrySeen,
};
use parking_lot::Mutex;
use sandbox::Engine;

use crate::{
    compare::Difference,
    decision::{self, Decision, ReplayBase},
    records::{AuditScope, writes_to},
};

/// A transaction with the state before it.
pub(crate) struct WalkStep<'e> {
    pub(crate) entry: &'e Entry<'e>,
    /// Whether this is the first transaction of the ledger.
    pub(crate) is_first: bool,
    /// The state before the transaction, limited to the tables that the audit needs.
    pub(crate) state: State,
    /// The Merkle root before the transaction.
    pub(crate) root: Digest,
}

/// A replayed decision, or a difference if the transaction has no valid request.
pub(crate) type RecomputedDecision = Result<Decision, Difference>;

impl WalkStep<'_> {
    fn is_decision(&self) -> bool {
        !self.is_first && writes_to(self.entry, tables::PROPOSALS_INFO)
    }

    fn recompute(&self, engine: &dyn Engine) -> RecomputedDecision {
        let base = ReplayBase { state: &self.state, root: &self.root, engine };
        decision::recompute(base, self.entry)
    }
}

/// Replays the decisions in `steps` on all CPUs. Meanwhile, `take` is called for each transaction in order, with its
/// replayed decision if it has one.
pub(crate) fn replay_decisions(
    steps: &[WalkStep<'_>],
    engine: &dyn Engine,
    mut take: impl FnMut(&WalkStep<'_>, Option<RecomputedDecision>),
) {
    let deciding = steps.iter().filter(|step| step.is_decision());
    map_in_parallel(
        deciding,
        |step| step.recompute(engine),
        |decisions| {
            for step in steps {
                take(step, if step.is_decision() { decisions.next() } else { None });
            }
        },
    );
}

/// The key-value state and Merkle tree after the transactions read so far.
pub(crate) struct ReplayState<'a> {
    scope: AuditScope<'a>,
    state: State,
    tree: Tree,
    root: Digest,
}

impl<'a> ReplayState<'a> {
    pub(crate) fn new(scope: AuditScope<'a>) -> Self {
        application::runs::register_indexes();
        let tree = Tree::new();
        Self { scope, state: State::default(), root: tree.root(), tree }
    }

    /// Returns the state after the most recent transaction.
    pub(crate) fn state(&self) -> &State {
        &self.state
    }

    /// Applies the next transaction, and returns it together with the state before it.
    pub(crate) fn step<'e>(&mut self, seen: &'e EntrySeen<'e>) -> WalkStep<'e> {
        let EntrySeen { entry, leaf } = seen;
        let is_first = self.tree.size() == 1;
        let state = self.state.clone();
        let root = self.root;
        self.state.apply_decoded(entry.tx_id, self.scope.retained_writes(&entry.public));
        self.tree.append(*leaf);
        self.root = self.tree.root();
        self.tree.forget(self.tree.size().saturating_sub(1));
        WalkStep { entry, is_first, state, root }
    }
}

/// Size limits for a batch, which is held in memory along with the state before each of its transactions.
const BATCH_BYTES: usize = 8 << 20;
pub(crate) const BATCH_ENTRIES: usize = 1024;

/// Reads the next batch of transactions from a chunk.
///
/// The batch is empty at the end of the chunk, and an incomplete final transaction is ignored. On error, the
/// transactions read so far are returned with the error.
pub(crate) fn read_batch<R: Read + Seek>(reader: &mut ChunkReader<R>) -> (Vec<Positioned>, Option<LedgerError>) {
    let mut batch = Vec::new();
    let mut bytes = 0;
    while bytes < BATCH_BYTES && batch.len() < BATCH_ENTRIES {
        match reader.next_entry() {
            Ok(Some(positioned)) => {
                bytes += positioned.bytes.len();
                batch.push(positioned);
            }
            Ok(None) | Err(LedgerError::IncompleteTail { .. }) => break,
            Err(fault) => return (batch, Some(fault)),
        }
    }
    (batch, None)
}

/// Decodes a batch of transactions, stopping at the first error.
pub(crate) fn decode(batch: &[Positioned]) -> (Vec<EntrySeen<'_>>, Option<LedgerError>) {
    let mut entries = Vec::with_capacity(batch.len());
    for positioned in batch {
        match entry::decode(&positioned.bytes) {
            Ok(entry) => entries.push(EntrySeen { leaf: entry.leaf(), entry }),
            Err(error) => return (entries, Some(error)),
        }
    }
    (entries, None)
}

/// Maximum number of replay threads. Each thread needs its own script process.
const MAX_THREADS: usize = 16;

/// Applies `each` to all items in parallel, while `take` consumes the results in the original order.
///
/// Threads pull items from a shared queue, because some items take much longer than others.
fn map_in_parallel<T: Send, R: Send>(
    items: impl Iterator<Item = T> + Send,
    each: impl Fn(T) -> R + Sync,
    take: impl FnOnce(&mut dyn Iterator<Item = R>),
) {
    let threads = thread::available_parallelism().map_or(1, usize::from).min(MAX_THREADS);
    let left = Mutex::new(items.enumerate());
    let (sender, results) = mpsc::channel();
    let work = |sender: mpsc::Sender<(usize, R)>| {
        loop {
            let next = left.lock().next();
            let Some((at, item)) = next else { break };
            if sender.send((at, each(item))).is_err() {
                break;
            }
        }
    };
    thread::scope(|scope| {
        for sender in iter::repeat_n(sender, threads) {
            scope.spawn(|| work(sender));
        }
        let mut early = BTreeMap::new();
        let mut next = 0;
        take(&mut iter::from_fn(|| {
            while !early.contains_key(&next) {
                let (at, result) = results.recv().ok()?;
                early.insert(at, result);
            }
            next += 1;
            early.remove(&(next - 1))
        }));
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parallel_results_preserve_item_order() {
        for count in [0_u64, 1, 1000] {
            let slow_first = |item: u64| {
                if item.is_multiple_of(100) {
                    thread::sleep(std::time::Duration::from_millis(1));
                }
                item * 2
            };
            map_in_parallel(0..count, slow_first, |results| {
                let expected: Vec<u64> = (0..count).map(|item| item * 2).collect();
                assert_eq!(results.collect::<Vec<_>>(), expected);
            });
        }
    }
}
