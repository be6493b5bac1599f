//! The transactions of a ledger in order, each with the state and the Merkle root before it.
//!
//! A decision of the members depends on nothing else, so those of a batch are recomputed on all processors.

use std::{
    collections::BTreeMap,
    io::{Read, Seek},
    iter,
    sync::{Mutex, PoisonError, mpsc},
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
use sandbox::Engine;

use crate::{
    compare::Difference,
    decision::{self, Base, Decision},
    records::Scope,
};

/// A transaction with the state before it.
pub(crate) struct WalkStep<'e> {
    pub(crate) entry: &'e Entry<'e>,
    /// Whether the ledger begins with it.
    pub(crate) is_first: bool,
    /// The tables before it, as far as later checks need them.
    pub(crate) state: State,
    /// The Merkle root before it.
    pub(crate) root: Digest,
}

/// A recomputed decision, or the contradiction that there is no valid request for one.
pub(crate) type RecomputedDecision = Result<Decision, Difference>;

impl WalkStep<'_> {
    fn decides(&self) -> bool {
        !self.is_first && self.entry.public.map(tables::PROPOSALS_INFO).is_some()
    }

    fn recompute(&self, engine: &dyn Engine) -> RecomputedDecision {
        let base = Base {
            state: &self.state,
            root: &self.root,
            engine,
        };
        decision::recompute(base, self.entry)
    }
}

/// Recomputes decisions on all processors. Meanwhile `take` gets the transactions in order, each with its
/// decision, if it has one.
pub(crate) fn decide(
    steps: &[WalkStep<'_>],
    engine: &dyn Engine,
    mut take: impl FnMut(&WalkStep<'_>, Option<RecomputedDecision>),
) {
    let deciding = steps.iter().filter(|step| step.decides());
    on_all_processors(
        deciding,
        |step| step.recompute(engine),
        |decisions| {
            for step in steps {
                take(step, if step.decides() { decisions.next() } else { None });
            }
        },
    );
}

/// The state after all transactions so far.
pub(crate) struct History<'a> {
    scope: Scope<'a>,
    state: State,
    tree: Tree,
    root: Digest,
}

impl<'a> History<'a> {
    pub(crate) fn new(scope: Scope<'a>) -> Self {
        let tree = Tree::new();
        Self {
            scope,
            state: State::default(),
            root: tree.root(),
            tree,
        }
    }

    /// Returns the tables after the last transaction.
    pub(crate) fn state(&self) -> &State {
        &self.state
    }

    /// Returns the next transaction.
    pub(crate) fn step<'e>(&mut self, seen: &'e EntrySeen<'e>) -> WalkStep<'e> {
        let EntrySeen { entry, leaf } = seen;
        let is_first = self.tree.size() == 1;
        let state = self.state.clone();
        let root = self.root;
        self.state.apply_decoded(entry.tx_id, self.scope.kept(&entry.public));
        self.tree.append(*leaf);
        self.root = self.tree.root();
        self.tree.forget(self.tree.size().saturating_sub(1));
        WalkStep {
            entry,
            is_first,
            state,
            root,
        }
    }
}

/// Limits of a batch, which is in memory with the states before its transactions.
const BATCH_BYTES: usize = 8 << 20;
pub(crate) const BATCH_ENTRIES: usize = 1024;

/// Reads the next transactions of a chunk: none at its end, which may be inside a transaction. Those before a fault are returned
/// with it.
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

/// Decodes the transactions of a batch, up to the first that cannot be decoded.
pub(crate) fn decode(batch: &[Positioned]) -> (Vec<EntrySeen<'_>>, Option<LedgerError>) {
    let mut entries = Vec::with_capacity(batch.len());
    for positioned in batch {
        match entry::decode(&positioned.bytes) {
            Ok(entry) => entries.push(EntrySeen {
                leaf: entry.leaf(),
                entry,
            }),
            Err(error) => return (entries, Some(error)),
        }
    }
    (entries, None)
}

/// Maximum number of threads. Each needs a script process.
const MAX_THREADS: usize = 16;

/// Applies `each` to all items on all processors, while `take` gets the results in the order of the items. Every processor
/// takes the next item that is left, since some take much longer than others.
fn on_all_processors<T: Send, R: Send>(
    items: impl Iterator<Item = T> + Send,
    each: impl Fn(T) -> R + Sync,
    take: impl FnOnce(&mut dyn Iterator<Item = R>),
) {
    let threads = thread::available_parallelism().map_or(1, usize::from).min(MAX_THREADS);
    let left = Mutex::new(items.enumerate());
    let (sender, results) = mpsc::channel();
    let work = |sender: mpsc::Sender<(usize, R)>| {
        loop {
            let next = left.lock().unwrap_or_else(PoisonError::into_inner).next();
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
    fn results_have_the_order_of_the_items() {
        for count in [0_u64, 1, 1000] {
            let slow_first = |item: u64| {
                if item.is_multiple_of(100) {
                    thread::sleep(std::time::Duration::from_millis(1));
                }
                item * 2
            };
            on_all_processors(0..count, slow_first, |results| {
                let expected: Vec<u64> = (0..count).map(|item| item * 2).collect();
                assert_eq!(results.collect::<Vec<_>>(), expected);
            });
        }
    }
}
