//! State snapshots, from which a node can restart. The format and file names follow CCF ([`ledger::snapshot`]).
//!
//! # Writing a snapshot
//!
//! A snapshot is due after a batch if a transaction requests it, or if the ledger has grown since the last snapshot by
//! at least `tx_count` transactions *and* by at least that snapshot's size (D34). The batch then ends its chunk file,
//! so that a restart from the snapshot begins at a chunk boundary. The state is immutable and shared, so the commit
//! thread only passes on a reference. A background thread then:
//!
//! 1. writes the state to a file whose name does not yet start with `snapshot_`;
//! 2. commits the *evidence*, an ordinary transaction whose claim is the file's digest;
//! 3. appends the evidence's receipt, syncs the file and renames it.
//!
//! Unfinished files are deleted at the next startup. Only one snapshot is written at a time. If several requests arrive
//! in the meantime, only the latest is retained.
//!
//! The other nodes write the same snapshots ([`SnapshotCopies`]) once they have applied the evidence, and compare the
//! digest.
//!
//! # Failures
//!
//! No committed transaction depends on a snapshot. On a disk error, the snapshot is abandoned, logged and counted, and
//! is retried `tx_count` transactions later. This includes a failed sync, which leaves the file's contents undefined.
//! Such a file is never renamed, and the next attempt writes a new file from memory. Evidence without a file is
//! harmless.
//!
//! If `max_files` is set, the oldest files are deleted once there are more than that. Startup only needs the newest
//! file.
//!
//! The host can modify the file at any time. The claimed digest is therefore computed from the bytes as they are
//! generated, never from bytes read back from disk, and [`ledger::snapshot::restore`] verifies it.
//!
//! # Starting from a snapshot
//!
//! Startup uses the newest complete file. The file's receipt must verify against the service certificate, its digest
//! must match the claimed digest, and it must decrypt with the ledger secret for its seqno. The rest of the ledger is
//! replayed as usual, with each signature checked against the Merkle tree restored from the snapshot. The ledger must
//! also contain the evidence, which was durable before the file was renamed.
//!
//! After disaster recovery, an older snapshot's receipt is signed by a previous service identity. In that case, the
//! evidence in the ledger authenticates the file.
//!
//! These checks detect a snapshot from a fork, and a snapshot that is newer than the ledger reveals a rollback. A crash
//! cannot cause either, so startup fails and reports the file.

mod load;
mod queue;
mod writer;

use std::{collections::VecDeque, num::NonZeroUsize, path::PathBuf, sync::Arc, thread::JoinHandle};

use crypto::Certificate;
use disk::Disk;
use kv::{State, UNIT_KEY};
use ledger::{snapshot::parse_evidence, tables};
use parking_lot::Mutex;
use tokio::sync::mpsc::WeakSender;

use crate::{Background, ReplicationError, failpoints, history_queries::HistoryReader, transaction::SequencerRequest};
pub(crate) use load::{
    BaseSnapshot, LoadedSnapshot, check_not_after, find, ignore_unproven, load_newest, newest_before,
};
pub use queue::SnapshotStatus;
pub(crate) use queue::{SnapshotEvidence, SnapshotJob, SnapshotQueue};
pub(crate) use writer::{SnapshotWriter, prepare_directory, remove_old};

/// Maximum number of states that a follower retains while waiting for the leader's snapshot evidence. The states share
/// all unchanged values, so each takes less memory than a chunk.
const MAX_RETAINED_STATES: usize = 8;

/// Location and frequency of snapshots.
#[derive(Debug, Clone)]
pub struct SnapshotOptions {
    /// Directory to which new snapshots are written, and from which snapshots are also loaded.
    pub directory: PathBuf,
    /// An additional directory from which snapshots are loaded but to which none are written.
    pub read_only_directory: Option<PathBuf>,
    /// Minimum number of transactions between two snapshots.
    pub tx_count: u64,
    /// Maximum number of complete snapshots to retain in `directory`. Older snapshots are deleted. `None` retains all
    /// snapshots.
    pub max_files: Option<NonZeroUsize>,
    /// Whether to store a snapshot's receipt as a COSE message instead of JSON. The earliest cgs versions can only read
    /// JSON.
    pub cose_receipts: bool,
    /// The service certificate, used to verify snapshot evidence.
    pub service_certificate: Certificate,
}

/// Configuration and initial state of the snapshot writer.
pub(crate) struct SnapshotSetup {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) options: SnapshotOptions,
    pub(crate) background: Background,
    /// Snapshot from which the ledger was loaded.
    pub(crate) base: Option<BaseSnapshot>,
    /// Total size of the ledger entries after `base`, in bytes.
    pub(crate) bytes_since: u64,
}

impl SnapshotSetup {
    /// Returns the initial snapshot status, based on the snapshot loaded at startup.
    pub(crate) fn status(&self) -> SnapshotStatus {
        let (last, bytes) = self.base.as_ref().map(|base| (base.name, base.bytes)).unzip();
        SnapshotStatus { last, bytes: bytes.unwrap_or_default(), ..SnapshotStatus::default() }
    }

    /// Starts the snapshot writer. Returns the schedule, and the writer's thread if it runs on a dedicated thread.
    pub(crate) fn start(
        self,
        queue: &Arc<SnapshotQueue>,
        history: Arc<HistoryReader>,
        requests: WeakSender<SequencerRequest>,
    ) -> Result<(SnapshotSchedule, Option<JoinHandle<()>>), ReplicationError> {
        let Self { disk, options, background, base, bytes_since } = self;
        let last = base.map_or(0, |base| base.name.seqno);
        let writer = SnapshotWriter {
            disk,
            directory: options.directory,
            max_files: options.max_files,
            cose_receipts: options.cose_receipts,
            queue: queue.clone(),
            history,
        };
        let schedule = SnapshotSchedule::new(queue.clone(), options.tx_count, last, bytes_since);
        if background == Background::Inline {
            return Ok((schedule.with_inline_writer(writer), None));
        }
        let run = failpoints::inherit(move || {
            disk::give_way();
            writer.run(&requests);
        });
        let thread = std::thread::Builder::new().name("snapshots".into()).spawn(run);
        Ok((schedule, Some(thread.map_err(ReplicationError::Thread)?)))
    }
}

/// Decides on the commit thread when snapshots are due.
pub(crate) struct SnapshotSchedule {
    queue: Arc<SnapshotQueue>,
    tx_count: u64,
    /// Seqno of the last requested snapshot, whether or not it succeeded.
    last: u64,
    /// Bytes appended to the ledger since the last requested snapshot.
    bytes_since: u64,
    /// Writer to run on the commit thread, if there is no separate thread.
    inline_writer: Option<Arc<SnapshotWriter>>,
}

impl SnapshotSchedule {
    /// Creates a schedule whose last snapshot was at seqno `last` (0 if none). The ledger has since grown by
    /// `bytes_since` bytes.
    pub(crate) fn new(queue: Arc<SnapshotQueue>, tx_count: u64, last: u64, bytes_since: u64) -> Self {
        Self { queue, tx_count, last, bytes_since, inline_writer: None }
    }

    fn with_inline_writer(self, inline_writer: SnapshotWriter) -> Self {
        Self { inline_writer: Some(Arc::new(inline_writer)), ..self }
    }

    /// Returns whether a snapshot is due after the batch that ends at `seqno`. An explicitly requested snapshot is
    /// always due. Otherwise, no snapshot is due while the previous snapshot is still being written, or after a batch
    /// that contains only snapshot evidence.
    pub(crate) fn is_due(&self, seqno: u64, is_requested: bool, is_evidence_only: bool) -> bool {
        if is_requested {
            return true;
        }
        let enough = seqno.saturating_sub(self.last) >= self.tx_count && self.bytes_since >= self.queue.last_bytes();
        enough && !is_evidence_only && !self.queue.is_busy()
    }

    /// Records the size of a batch.
    pub(crate) fn record_batch(&mut self, bytes: usize) {
        self.bytes_since = self.bytes_since.saturating_add(bytes as u64);
    }

    /// Makes the schedule count from the last snapshot that this node reproduced as a follower, if that is later than
    /// the last snapshot that it requested itself.
    pub(crate) fn continue_after_copies(&mut self) {
        let copied = self.queue.status().last.map_or(0, |name| name.seqno);
        if copied > self.last {
            self.reset(copied);
        }
    }

    /// Requests a snapshot after the last batch.
    pub(crate) fn request(&mut self, job: SnapshotJob) {
        self.reset(job.committed.state.tx_id().seqno);
        self.queue.push(job);
    }

    fn reset(&mut self, seqno: u64) {
        (self.last, self.bytes_since) = (seqno, 0);
    }

    /// Creates the [`SnapshotCopies`] that reproduces other leaders' snapshots on this node.
    pub(crate) fn copies(&self) -> SnapshotCopies {
        SnapshotCopies::new(self.queue.clone(), self.inline_writer())
    }

    pub(crate) fn inline_writer(&self) -> Option<Arc<SnapshotWriter>> {
        self.inline_writer.clone()
    }
}

// Local copies of the leader's snapshots.

/// Reproduces the leader's snapshots on this node.
///
/// The leader takes snapshots at chunk boundaries and commits their evidence later, so this node retains its state at
/// the most recent chunk boundaries. A snapshot's contents depend only on the state, so all nodes write the same bytes.
/// Any difference shows that their states have diverged.
pub(crate) struct SnapshotCopies {
    queue: Arc<SnapshotQueue>,
    /// Writer to run on the current thread, if there is no separate thread.
    inline_writer: Option<Arc<SnapshotWriter>>,
    kept: Mutex<VecDeque<SnapshotJob>>,
}

impl SnapshotCopies {
    pub(crate) fn new(queue: Arc<SnapshotQueue>, inline_writer: Option<Arc<SnapshotWriter>>) -> Self {
        Self { queue, inline_writer, kept: Mutex::default() }
    }

    /// Retains the state at a chunk boundary, in case the leader commits snapshot evidence for it.
    pub(crate) fn keep(&self, job: SnapshotJob) {
        let mut kept = self.kept.lock();
        if kept.len() >= MAX_RETAINED_STATES {
            kept.pop_front();
        }
        kept.push_back(job);
    }

    /// Discards all retained states, because this node has become leader and takes its own snapshots.
    pub(crate) fn clear(&self) {
        self.kept.lock().clear();
    }

    /// If a transaction at or after seqno `first` added the leader's snapshot evidence to `state`, writes this node's
    /// own copy of that snapshot.
    pub(crate) fn write_announced(&self, state: &State, first: u64) {
        let Some(stored) = state.get(tables::SNAPSHOT_EVIDENCE, &UNIT_KEY) else {
            return;
        };
        let tx_id = stored.written;
        let Some((digest, seqno)) = parse_evidence(&stored.value).ok().filter(|_| tx_id.seqno >= first) else {
            return;
        };
        let mut kept = self.kept.lock();
        let found = kept.iter().position(|job| job.committed.state.tx_id().seqno == seqno);
        let Some(job) = found.and_then(|at| kept.drain(..=at).next_back()) else {
            tracing::debug!(seqno, "skipping a snapshot because this node no longer holds its state");
            return;
        };
        drop(kept);
        self.queue.push(SnapshotJob { evidence: Some(SnapshotEvidence { tx_id, digest }), ..job });
        if let Some(writer) = &self.inline_writer {
            writer.write_copies();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SnapshotStatus;

    fn schedule(bytes: u64) -> SnapshotSchedule {
        SnapshotSchedule::new(
            Arc::new(SnapshotQueue::new(SnapshotStatus { bytes, ..SnapshotStatus::default() })),
            10,
            0,
            0,
        )
    }

    #[test]
    fn d34_ledger_must_grow_by_size_of_last_snapshot() {
        let mut schedule = schedule(500);
        schedule.record_batch(499);
        assert!(!schedule.is_due(1000, false, false), "enough transactions, too few bytes");
        schedule.record_batch(1);
        assert!(!schedule.is_due(9, false, false), "enough bytes, too few transactions");
        assert!(schedule.is_due(10, false, false));
        assert!(schedule.is_due(3, true, false), "an explicit request is always due");
        schedule.reset(10);
        assert!(!schedule.is_due(1000, false, false), "both count from the last snapshot");
        schedule.record_batch(500);
        assert!(!schedule.is_due(19, false, false) && schedule.is_due(20, false, false));
    }

    #[test]
    fn snapshot_evidence_does_not_trigger_another_snapshot() {
        let schedule = SnapshotSchedule::new(Arc::new(SnapshotQueue::new(SnapshotStatus::default())), 1, 0, 0);
        assert!(schedule.is_due(2, false, false) && !schedule.is_due(2, false, true));
    }
}
