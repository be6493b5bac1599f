//! State shared between a replica's threads.

use std::{
    collections::VecDeque,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use arc_swap::{ArcSwap, ArcSwapOption};
use crypto::{AesKey, Digest};
use kv::{TxId, WriteSet};
use ledger::{LedgerError, secrets::LedgerSecrets};
use parking_lot::{Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};
use tokio::sync::watch;

use crate::{
    CommittedState, SecretOpener, SnapshotStatus, SubmitError, current_secret,
    failpoints::{self, Failpoint},
    history_index::{self, HistoryIndex, SigningTime},
    private_tables::MissingPrivate,
    replay::EntryKeys,
    snapshots::SnapshotQueue,
    transaction::Responder,
};

/// Upper bounds of the batch size histogram's buckets, in transactions (excluding the signature). The last bound is the
/// maximum batch size.
pub const BATCH_SIZE_BUCKETS: [u64; 7] = [1, 4, 16, 64, 256, 1024, 4096];

/// A batch that is sealed but not yet committed, together with the state that results from applying it.
pub(crate) struct InFlightBatch {
    pub(crate) first: TxId,
    /// Length and Merkle leaf of each entry.
    pub(crate) entries: Vec<(usize, Digest)>,
    /// Timestamp of the batch's signature.
    pub(crate) time: SigningTime,
    pub(crate) ends_chunk: bool,
    pub(crate) committed: Arc<CommittedState>,
    pub(crate) answers: Vec<(TxId, Responder)>,
}

/// A worker that processes complete chunks alongside the commit path.
pub(crate) trait ChunkListener: Send + Sync {
    /// Notifies the worker that a chunk is complete, or that it should start its initial work.
    fn wake(&self, shared: &ReplicaState);

    /// Stops the worker, which may process at most one more chunk.
    fn stop(&self);
}

/// State shared by the commit thread, readers and background threads.
pub(crate) struct ReplicaState {
    committed: ArcSwap<CommittedState>,
    history: RwLock<HistoryIndex>,
    in_flight: Mutex<VecDeque<InFlightBatch>>,
    /// Uncommitted writes to watched keys, as (seqno, map, key).
    pending_writes: Mutex<Vec<(u64, String, bytes::Bytes)>>,
    published: watch::Sender<u64>,
    pub(crate) stats: CommitCounters,
    /// The index worker, which is set immediately after [`ReplicaState::new`].
    pub(crate) index: OnceLock<Box<dyn ChunkListener>>,
    pub(crate) snapshots: Arc<SnapshotQueue>,
    secrets: ArcSwap<LedgerSecrets>,
    /// The ledger secrets with which this node started, until it [confirms](Self::confirm_secrets) them.
    given_secrets: Mutex<Option<LedgerSecrets>>,
    /// Candidate secrets that a previous process prepared for a rekey. The rekey itself may be in the Raft log.
    candidates: Vec<AesKey>,
    /// Obtains the secrets of rekeys performed by other nodes. Set before the first replicated batch is applied.
    pub(crate) opener: OnceLock<Arc<dyn SecretOpener>>,
    /// The private tables that disaster recovery has yet to restore.
    missing_private: ArcSwapOption<MissingPrivate>,
    /// The view of this node's current or most recent term as leader.
    view: AtomicU64,
    /// Size of the entries in the open chunk, in bytes.
    chunk_bytes: AtomicU64,
    /// Size of the batches in the raft log, in bytes.
    log_bytes: AtomicU64,
}

impl ReplicaState {
    pub(crate) fn new(
        committed: CommittedState,
        history: HistoryIndex,
        secrets: LedgerSecrets,
        candidates: Vec<AesKey>,
        snapshots: SnapshotStatus,
    ) -> Self {
        Self {
            candidates,
            published: watch::Sender::new(committed.state.tx_id().seqno),
            committed: ArcSwap::from_pointee(committed),
            history: RwLock::new(history),
            in_flight: Mutex::default(),
            pending_writes: Mutex::default(),
            stats: CommitCounters::default(),
            index: OnceLock::new(),
            snapshots: Arc::new(SnapshotQueue::new(snapshots)),
            given_secrets: Mutex::new(Some(secrets.clone())),
            secrets: ArcSwap::from_pointee(secrets),
            opener: OnceLock::new(),
            missing_private: ArcSwapOption::empty(),
            view: AtomicU64::default(),
            chunk_bytes: AtomicU64::default(),
            log_bytes: AtomicU64::default(),
        }
    }

    pub(crate) fn committed(&self) -> Arc<CommittedState> {
        self.committed.load_full()
    }

    /// Returns all ledger secrets, including secrets from uncommitted rekeys, on which the next transaction may depend.
    /// Callers should select a secret by seqno.
    pub(crate) fn secrets(&self) -> Arc<LedgerSecrets> {
        self.secrets.load_full()
    }

    /// Drops the secrets that the committed ledger has not introduced. A new leader has every committed rekey, so they belong
    /// to a discarded transaction or to another copy of the service (D89).
    pub(crate) fn confirm_secrets(&self) -> Result<(), LedgerError> {
        let mut given = self.given_secrets.lock();
        let secrets = self.secrets();
        self.set_secrets(secrets.up_to(current_secret(&self.committed().state, &secrets)?.version()));
        *given = None;
        Ok(())
    }

    /// Replaces the ledger secrets with those that decrypted another node's batch, which ends at seqno `last`.
    pub(crate) fn set_replicated_secrets(&self, secrets: LedgerSecrets, last: u64) {
        let given = self.given_secrets.lock();
        self.set_secrets(if given.is_some() { secrets } else { secrets.up_to(last) });
    }

    /// Replaces the ledger secrets after a rekey was ordered.
    pub(crate) fn set_secrets(&self, secrets: LedgerSecrets) {
        self.secrets.store(Arc::new(secrets));
    }

    /// Returns the private tables that disaster recovery has yet to restore, if any.
    pub(crate) fn missing_private(&self) -> Option<Arc<MissingPrivate>> {
        self.missing_private.load_full()
    }

    pub(crate) fn is_private_missing(&self) -> bool {
        self.missing_private.load().is_some()
    }

    pub(crate) fn set_missing_private(&self, missing: Option<MissingPrivate>) {
        self.missing_private.store(missing.map(Arc::new));
    }

    /// Returns the keys for decrypting replicated entries.
    pub(crate) fn keys(&self) -> EntryKeys {
        EntryKeys {
            secrets: (*self.secrets()).clone(),
            candidates: self.candidates.clone(),
            opener: self.opener.get().cloned(),
        }
    }

    pub(crate) fn view(&self) -> u64 {
        self.view.load(Relaxed)
    }

    pub(crate) fn set_view(&self, view: u64) {
        self.view.store(view, Relaxed);
    }

    pub(crate) fn chunk_bytes(&self) -> u64 {
        self.chunk_bytes.load(Relaxed)
    }

    pub(crate) fn set_chunk_bytes(&self, bytes: u64) {
        self.chunk_bytes.store(bytes, Relaxed);
    }

    /// Returns the size of the batches in the raft log, in bytes.
    pub(crate) fn log_bytes(&self) -> u64 {
        self.log_bytes.load(Relaxed)
    }

    /// Records the size of a batch that was applied from the raft log.
    pub(crate) fn add_log_bytes(&self, bytes: usize) {
        self.log_bytes.fetch_add(bytes as u64, Relaxed);
    }

    /// Records that the raft log was purged up to the last complete chunk.
    pub(crate) fn reset_log_bytes(&self) {
        self.log_bytes.store(self.chunk_bytes(), Relaxed);
    }

    pub(crate) fn history(&self) -> RwLockReadGuard<'_, HistoryIndex> {
        self.history.read()
    }

    pub(crate) fn history_mut(&self) -> RwLockWriteGuard<'_, HistoryIndex> {
        self.history.write()
    }

    /// Buffers a transaction's writes to watched keys until the transaction is committed.
    pub(crate) fn record_pending_writes(&self, seqno: u64, writes: &WriteSet) {
        let mut pending_writes = None;
        for (map, key) in history_index::watched_keys(writes) {
            pending_writes.get_or_insert_with(|| self.pending_writes.lock()).push((seqno, map.to_owned(), key.clone()));
        }
    }

    pub(crate) fn push_in_flight(&self, batch: InFlightBatch) {
        self.in_flight.lock().push_back(batch);
    }

    /// Removes and returns the in-flight batch that starts at `first`, if this node sealed that batch.
    pub(crate) fn pop_in_flight(&self, first: TxId) -> Option<InFlightBatch> {
        let mut in_flight = self.in_flight.lock();
        if in_flight.front()?.first == first { in_flight.pop_front() } else { None }
    }

    /// Subscribes to the last committed seqno.
    pub(crate) fn watch_committed(&self) -> watch::Receiver<u64> {
        self.published.subscribe()
    }

    /// Starts a new chunk in the history index, and wakes the indexer to write the completed chunk's index file.
    pub(crate) fn chunk_completed(&self) {
        self.history_mut().start_chunk();
        self.index.get().into_iter().for_each(|index| index.wake(self));
    }

    /// Fails all in-flight transactions by dropping their response channels.
    pub(crate) fn fail_in_flight(&self) {
        self.in_flight.lock().clear();
    }

    /// Discards uncommitted changes after this node has lost leadership. Some of the changes may still be committed, in
    /// which case they arrive in a replicated batch.
    pub(crate) fn discard_uncommitted(&self) {
        for (tx_id, answer) in self.in_flight.lock().drain(..).flat_map(|batch| batch.answers) {
            let wrong = failpoints::active(Failpoint::AcknowledgedOnLeadershipLoss).then_some(tx_id);
            // Ignore a failure to respond, because the client may have disconnected.
            let _ = answer.send(wrong.ok_or(SubmitError::Unconfirmed));
        }
        if !failpoints::active(Failpoint::UncommittedWritesIndexed) {
            self.pending_writes.lock().clear();
        }
        if !failpoints::active(Failpoint::UncommittedSecretKept) {
            self.discard_secrets();
        }
        self.snapshots.cancel_announcement();
    }

    /// Discards the secrets of uncommitted rekeys. Secrets that this node received when it joined are retained, because
    /// their rekeys are committed even if the local ledger has not reached them yet.
    fn discard_secrets(&self) {
        let given = self.given_secrets.lock();
        let next = self.committed().state.tx_id().seqno + 1;
        let mut kept = self.secrets().up_to(next);
        for later in given.iter().flat_map(LedgerSecrets::iter).filter(|secret| secret.version() > next) {
            // Adding the secret cannot fail, because the secrets' versions are ascending.
            let _ = kept.push(later.version(), later.key().clone());
        }
        self.set_secrets(kept);
    }

    /// Publishes a committed state to readers, and returns the previous state. The caller must call
    /// [`Self::notify_watchers`] afterwards.
    pub(crate) fn publish(&self, committed: Arc<CommittedState>) -> Arc<CommittedState> {
        let last = committed.state.tx_id().seqno;
        let mut pending_writes = self.pending_writes.lock();
        if !pending_writes.is_empty() {
            let mut history = self.history_mut();
            let mut later = Vec::new();
            for (seqno, map, key) in pending_writes.drain(..) {
                if seqno <= last {
                    history.record_write(&map, &key, seqno);
                } else {
                    later.push((seqno, map, key));
                }
            }
            *pending_writes = later;
        }
        drop(pending_writes);
        self.committed.swap(committed)
    }

    /// Notifies tasks that are waiting for a seqno to commit. This is separate from [`Self::publish`] so that the
    /// caller can first respond to the clients of the committed transactions, which is more urgent.
    pub(crate) fn notify_watchers(&self) {
        self.published.send_replace(self.committed().state.tx_id().seqno);
    }
}

/// Commit statistics, which only the commit thread updates.
#[derive(Debug, Default)]
pub(crate) struct CommitCounters {
    transactions: AtomicU64,
    conflicts: AtomicU64,
    sizes: [AtomicU64; BATCH_SIZE_BUCKETS.len()],
}

impl CommitCounters {
    pub(crate) fn record_conflict(&self) {
        self.conflicts.fetch_add(1, Relaxed);
    }

    /// Counts a committed batch.
    pub(crate) fn record_batch(&self, transactions: usize) {
        let size = u64::try_from(transactions).unwrap_or(u64::MAX);
        self.transactions.fetch_add(size, Relaxed);
        let last = BATCH_SIZE_BUCKETS.len() - 1;
        let at = BATCH_SIZE_BUCKETS.partition_point(|bound| *bound < size).min(last);
        if let Some(count) = self.sizes.get(at) {
            count.fetch_add(1, Relaxed);
        }
    }

    pub(crate) fn read(&self) -> CommitStats {
        CommitStats {
            transactions: self.transactions.load(Relaxed),
            conflicts: self.conflicts.load(Relaxed),
            batches: self.sizes.each_ref().map(|count| count.load(Relaxed)),
        }
    }
}

/// Commit statistics accumulated since the replica started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CommitStats {
    /// Number of committed transactions, excluding signature transactions.
    pub transactions: u64,
    /// Number of transactions rejected because of a conflict.
    pub conflicts: u64,
    /// Histogram of committed batch sizes. Each batch is counted once, in the smallest [`BATCH_SIZE_BUCKETS`] bucket
    /// that fits it.
    pub batches: [u64; BATCH_SIZE_BUCKETS.len()],
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_are_counted_by_size() {
        let stats = CommitCounters::default();
        for size in [1, 1, 2, 4, 5, 4096, 5000] {
            stats.record_batch(size);
        }
        stats.record_conflict();
        let counted = stats.read();
        assert_eq!(counted.batches, [2, 2, 1, 0, 0, 0, 2]);
        assert_eq!((counted.transactions, counted.conflicts), (1 + 1 + 2 + 4 + 5 + 4096 + 5000, 1));
    }
}
