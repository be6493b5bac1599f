//! The queue of snapshot requests, and the snapshot writer's status.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};

use crypto::Digest;
use kv::TxId;
use ledger::{secrets::LedgerSecrets, snapshot::SnapshotName};
use parking_lot::{Condvar, Mutex};
use tokio::sync::watch;

use crate::CommittedState;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SnapshotStatus {
    /// The latest complete snapshot, whether found at startup or written since.
    pub last: Option<SnapshotName>,
    /// Size of the latest snapshot file, in bytes.
    pub bytes: u64,
    /// How long the latest snapshot took to write, if this process wrote it.
    pub took: Option<Duration>,
    /// Number of snapshots written by this process.
    pub taken: u64,
    /// Number of failed snapshot attempts.
    pub failures: u64,
    /// Whether a snapshot is pending or being written.
    pub writing: bool,
}

/// The evidence transaction that the leader committed for a snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SnapshotEvidence {
    pub(crate) tx_id: TxId,
    /// Digest of the snapshot file, excluding its receipt.
    pub(crate) digest: Digest,
}

/// A requested snapshot.
pub(crate) struct SnapshotJob {
    /// The state to write.
    pub(crate) committed: Arc<CommittedState>,
    /// Merkle leaf of the state's last transaction.
    pub(crate) leaf: Digest,
    /// First transaction of each view.
    pub(crate) views: Vec<TxId>,
    /// The ledger secrets, which may include secrets that apply after this state.
    pub(crate) secrets: Arc<LedgerSecrets>,
    /// The leader's evidence for the same snapshot, or `None` if this node is the leader.
    pub(crate) evidence: Option<SnapshotEvidence>,
}

/// Passes snapshot requests from the commit thread to the writer. At most one request is queued at a time.
pub(crate) struct SnapshotQueue {
    waiting: Mutex<SnapshotQueueState>,
    wake: Condvar,
    status: watch::Sender<SnapshotStatus>,
    closed: AtomicBool,
}

#[derive(Default)]
struct SnapshotQueueState {
    /// Whether a snapshot is due after a batch that is not committed yet. The snapshot request is queued once that
    /// batch is committed.
    is_announced: bool,
    job: Option<SnapshotJob>,
    is_working: bool,
}

impl SnapshotQueue {
    pub(crate) fn new(status: SnapshotStatus) -> Self {
        Self {
            waiting: Mutex::default(),
            wake: Condvar::new(),
            status: watch::Sender::new(status),
            closed: AtomicBool::new(false),
        }
    }

    pub(crate) fn status(&self) -> SnapshotStatus {
        self.status.borrow().clone()
    }

    /// Subscribes to snapshot status changes.
    pub(crate) fn watch(&self) -> watch::Receiver<SnapshotStatus> {
        self.status.subscribe()
    }

    /// Returns whether a snapshot is pending or being written.
    pub(crate) fn is_busy(&self) -> bool {
        self.status.borrow().writing
    }

    /// Returns the size of the latest complete snapshot, in bytes.
    pub(crate) fn last_bytes(&self) -> u64 {
        self.status.borrow().bytes
    }

    /// Announces a request that will be queued once its batch is committed, so that the batch's clients already see the
    /// snapshot as pending.
    pub(crate) fn announce(&self) {
        self.waiting.lock().is_announced = true;
        self.status.send_modify(|status| status.writing = true);
    }

    /// Cancels an announced request, because this node will not commit its batch.
    pub(crate) fn cancel_announcement(&self) {
        let mut waiting = self.waiting.lock();
        if std::mem::take(&mut waiting.is_announced) {
            let writing = waiting.job.is_some() || waiting.is_working;
            self.status.send_modify(|status| status.writing = writing);
        }
    }

    /// Queues a request, replacing any request that is still waiting.
    pub(crate) fn push(&self, job: SnapshotJob) {
        let mut waiting = self.waiting.lock();
        if self.is_closed() {
            return;
        }
        (waiting.job, waiting.is_announced) = (Some(job), false);
        self.status.send_modify(|status| status.writing = true);
        self.wake.notify_one();
    }

    /// Blocks until a request is available. Returns `None` once the queue is closed.
    pub(crate) fn wait_next(&self) -> Option<SnapshotJob> {
        let mut waiting = self.waiting.lock();
        loop {
            if self.is_closed() {
                return None;
            }
            if let Some(job) = waiting.job.take() {
                waiting.is_working = true;
                return Some(job);
            }
            self.wake.wait(&mut waiting);
        }
    }

    /// Takes the queued request, if any, without blocking.
    pub(crate) fn try_next(&self) -> Option<SnapshotJob> {
        let mut waiting = self.waiting.lock();
        let job = waiting.job.take().filter(|_| !self.is_closed())?;
        waiting.is_working = true;
        Some(job)
    }

    /// Records a completed snapshot.
    pub(crate) fn record_success(&self, name: SnapshotName, bytes: u64, took: Duration) {
        self.done(|status| {
            *status =
                SnapshotStatus { last: Some(name), bytes, took: Some(took), taken: status.taken + 1, ..status.clone() };
        });
    }

    /// Records an abandoned snapshot, which counts as a failure if `counts` is set.
    pub(crate) fn record_failure(&self, counts: bool) {
        self.done(|status| status.failures += u64::from(counts));
    }

    fn done(&self, change: impl FnOnce(&mut SnapshotStatus)) {
        let mut waiting = self.waiting.lock();
        waiting.is_working = false;
        self.status.send_modify(|status| {
            change(status);
            status.writing = waiting.is_announced || waiting.job.is_some();
        });
    }

    /// Closes the queue, which also aborts any snapshot that is being written.
    pub(crate) fn close(&self) {
        let mut waiting = self.waiting.lock();
        self.closed.store(true, SeqCst);
        (waiting.job, waiting.is_announced) = (None, false);
        let is_working = waiting.is_working;
        self.status.send_modify(|status| status.writing = is_working);
        self.wake.notify_all();
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(SeqCst)
    }
}

#[cfg(test)]
mod tests {
    use kv::State;

    use super::*;

    fn job(mark: u8) -> SnapshotJob {
        let committed = Arc::new(CommittedState { state: State::default(), root: [mark; 32] });
        SnapshotJob { committed, leaf: [mark; 32], views: Vec::new(), secrets: Arc::default(), evidence: None }
    }

    #[test]
    fn only_latest_request_waits_while_snapshot_is_written() {
        let queue = SnapshotQueue::new(SnapshotStatus::default());
        queue.push(job(1));
        assert_eq!(queue.wait_next().unwrap().leaf, [1; 32]);
        queue.push(job(2));
        queue.push(job(3));
        let name = "snapshot_5_6.committed".parse().unwrap();
        queue.record_success(name, 100, Duration::from_secs(1));
        assert!(queue.is_busy());
        assert_eq!(queue.try_next().unwrap().leaf, [3; 32], "the later one takes the place");
        queue.record_failure(true);
        let status = queue.status();
        assert_eq!((status.last, status.bytes, status.taken, status.failures), (Some(name), 100, 1, 1));
        assert!(!status.writing && queue.try_next().is_none());
    }

    #[test]
    fn announced_snapshot_is_pending_until_cancelled() {
        let queue = SnapshotQueue::new(SnapshotStatus::default());
        queue.push(job(1));
        assert!(queue.try_next().is_some());
        queue.announce();
        queue.record_failure(true);
        assert!(queue.is_busy(), "the next one is announced already");
        queue.cancel_announcement();
        assert!(!queue.is_busy());
    }

    #[test]
    fn closed_queue_returns_no_requests() {
        let queue = Arc::new(SnapshotQueue::new(SnapshotStatus::default()));
        queue.push(job(1));
        let waiting = std::thread::spawn({
            let queue = queue.clone();
            move || std::iter::from_fn(|| queue.wait_next().map(|_| queue.record_failure(false))).count()
        });
        while queue.is_busy() {
            std::thread::yield_now();
        }
        queue.close();
        queue.push(job(2));
        assert_eq!(waiting.join().unwrap(), 1);
        assert!(!queue.is_busy() && queue.wait_next().is_none());
    }

    #[test]
    fn closing_queue_cancels_announcements() {
        let queue = SnapshotQueue::new(SnapshotStatus::default());
        queue.push(job(1));
        assert!(queue.try_next().is_some());
        queue.announce();
        queue.close();
        assert!(queue.is_busy(), "one is being written");
        queue.record_failure(false);
        assert!(!queue.is_busy());
    }
}
