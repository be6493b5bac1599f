//! Snapshots of the state, from which a restart can begin. Format and file names are CCF's ([`ledger::snapshot`]).
//!
//! # Writing a snapshot
//!
//! A snapshot is due after a batch if a transaction requests it, or if at least `tx_count` transactions *and* as many
//! bytes as the last snapshot have been written since that one (D34). That batch ends its chunk file, so a restart from
//! the snapshot begins at the start of a chunk. The state is immutable and shared, so the commit thread only passes a
//! reference. A background thread
//!
//! 1. writes the state to a file whose name does not begin with `snapshot_` yet,
//! 2. commits the *evidence*, a transaction that claims the digest of the file, like any other transaction,
//! 3. appends the receipt of the evidence, syncs the file and renames it.
//!
//! The next start removes unfinished files. One snapshot is written at a time; of the requests that arrive meanwhile,
//! the latest one is kept.
//!
//! The other nodes write the same snapshots ([`SnapshotCopies`]) once they have applied the evidence, and compare the
//! digest.
//!
//! # Failures
//!
//! No committed transaction depends on a snapshot. If the disk fails, the snapshot is abandoned, logged and counted,
//! and retried `tx_count` transactions later. This includes a failed sync, after which the content of the file is
//! undefined: it is never renamed, and the next attempt writes a new file from memory. Evidence without a file is
//! harmless.
//!
//! The oldest files are removed once there are more than `max_files`, if that is set. The newest one is enough for a start.
//!
//! The host can modify the file at any time. The claimed digest is computed from the bytes as they are generated, never
//! from bytes that were read back, and [`ledger::snapshot::restore`] verifies it.
//!
//! # Starting from a snapshot
//!
//! A start uses the newest complete file. Its receipt must verify with the service certificate, its digest must be the
//! claimed one, and it must decrypt with the ledger secret of its seqno. The ledger after it is replayed as usual, with
//! each signature checked against the Merkle tree that the snapshot started. The ledger must also contain the evidence,
//! which was durable before the file was renamed.
//!
//! After a recovery, the receipt of an earlier snapshot is from an earlier identity of the service; the evidence in the
//! ledger proves the file.
//!
//! So a snapshot from a fork is detected, and a snapshot newer than the ledger reveals a rollback. No crash causes
//! either, so the start fails and names the file.

mod load;
mod queue;
mod writer;

use std::{
    collections::VecDeque,
    num::NonZeroUsize,
    path::PathBuf,
    sync::{Arc, Mutex},
    thread::JoinHandle,
};

use crypto::Certificate;
use disk::Disk;
use kv::{State, UNIT_KEY};
use ledger::{snapshot::parse_evidence, tables};
use tokio::sync::mpsc::WeakSender;

use crate::{
    Background, ReplicationError, background::lock, failpoints, history_queries::HistoryReader,
    transaction::SequencerRequest,
};
pub(crate) use load::{
    BaseSnapshot, LoadedSnapshot, check_not_after, find, ignore_unproven, load_newest, newest_before,
};
pub use queue::SnapshotStatus;
pub(crate) use queue::{SnapshotEvidence, SnapshotJob, SnapshotQueue};
pub(crate) use writer::{SnapshotWriter, prepare_directory, remove_old};

/// Number of states that are kept until their snapshot is announced. They share all values that did not change in
/// between, so each takes less memory than a chunk.
const MAX_KEPT: usize = 8;

/// Location and frequency of snapshots.
#[derive(Debug, Clone)]
pub struct SnapshotOptions {
    /// Directory for new snapshots, which is also read.
    pub directory: PathBuf,
    /// Further directory that is only read.
    pub read_only_directory: Option<PathBuf>,
    /// Minimum number of transactions between two snapshots.
    pub tx_count: u64,
    /// Number of complete snapshots that stay in `directory`: older ones are removed. `None` keeps all.
    pub max_files: Option<NonZeroUsize>,
    /// Whether the receipt of a snapshot is a COSE message, and not JSON. The first releases read JSON only.
    pub cose_receipts: bool,
    /// Service certificate, with which the evidence is verified.
    pub service_certificate: Certificate,
}

/// Configuration and initial state of the snapshot writer.
pub(crate) struct SnapshotSetup {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) options: SnapshotOptions,
    pub(crate) background: Background,
    /// Snapshot from which the ledger was loaded.
    pub(crate) base: Option<BaseSnapshot>,
    /// Size of the entries after it.
    pub(crate) bytes_since: u64,
}

impl SnapshotSetup {
    /// Returns the status before this start.
    pub(crate) fn status(&self) -> SnapshotStatus {
        let (last, bytes) = self.base.as_ref().map(|base| (base.name, base.bytes)).unzip();
        SnapshotStatus {
            last,
            bytes: bytes.unwrap_or_default(),
            ..SnapshotStatus::default()
        }
    }

    /// Starts the writer and returns the schedule, with the thread of the writer if it has one.
    pub(crate) fn start(
        self,
        queue: &Arc<SnapshotQueue>,
        history: Arc<HistoryReader>,
        requests: WeakSender<SequencerRequest>,
    ) -> Result<(SnapshotSchedule, Option<JoinHandle<()>>), ReplicationError> {
        let Self {
            disk,
            options,
            background,
            base,
            bytes_since,
        } = self;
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

// When snapshots are due.

/// Decides on the commit thread when snapshots are due.
pub(crate) struct SnapshotSchedule {
    queue: Arc<SnapshotQueue>,
    tx_count: u64,
    /// Seqno of the last requested snapshot, whether it succeeded or not.
    last: u64,
    /// Bytes of ledger since then.
    bytes_since: u64,
    /// Writer to run on the commit thread, if there is no separate thread.
    inline_writer: Option<Arc<SnapshotWriter>>,
}

impl SnapshotSchedule {
    /// Continues after the snapshot at `last` (0 for none), since which the ledger has grown by `bytes_since`.
    pub(crate) fn new(queue: Arc<SnapshotQueue>, tx_count: u64, last: u64, bytes_since: u64) -> Self {
        Self {
            queue,
            tx_count,
            last,
            bytes_since,
            inline_writer: None,
        }
    }

    /// Runs the writer on the commit thread.
    fn with_inline_writer(self, inline_writer: SnapshotWriter) -> Self {
        Self {
            inline_writer: Some(Arc::new(inline_writer)),
            ..self
        }
    }

    /// Returns whether a snapshot is due after the batch that ends with `seqno`. Unless explicitly requested, it waits
    /// until the previous one is complete, and is not due after a batch with only the evidence of another snapshot.
    pub(crate) fn is_due(&self, seqno: u64, is_requested: bool, is_evidence_only: bool) -> bool {
        if is_requested {
            return true;
        }
        let enough = seqno.saturating_sub(self.last) >= self.tx_count && self.bytes_since >= self.queue.last_bytes();
        enough && !is_evidence_only && !self.queue.is_busy()
    }

    /// Records the size of a committed batch.
    pub(crate) fn record_batch(&mut self, bytes: usize) {
        self.bytes_since = self.bytes_since.saturating_add(bytes as u64);
    }

    /// Continues after the last snapshot that this node has copied from earlier leaders.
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

    /// Returns the part that copies the snapshots of other leaders.
    pub(crate) fn copies(&self) -> SnapshotCopies {
        SnapshotCopies::new(self.queue.clone(), self.inline_writer())
    }

    /// Returns the writer to run on the commit thread, if any.
    pub(crate) fn inline_writer(&self) -> Option<Arc<SnapshotWriter>> {
        self.inline_writer.clone()
    }
}

// Snapshots of the leader, which this node writes as well.

/// Writes the snapshots of the leader on this node as well.
///
/// The leader takes them at the end of chunks, and commits the evidence later. So this node keeps the state at the last
/// ends. The content of a snapshot is a function of the state, so all nodes write the same bytes; a difference reveals that
/// their states diverge.
pub(crate) struct SnapshotCopies {
    queue: Arc<SnapshotQueue>,
    /// Writer to run on the current thread, if there is no separate thread.
    inline_writer: Option<Arc<SnapshotWriter>>,
    kept: Mutex<VecDeque<SnapshotJob>>,
}

impl SnapshotCopies {
    pub(crate) fn new(queue: Arc<SnapshotQueue>, inline_writer: Option<Arc<SnapshotWriter>>) -> Self {
        Self {
            queue,
            inline_writer,
            kept: Mutex::default(),
        }
    }

    /// Keeps the state at the end of a chunk.
    pub(crate) fn keep(&self, job: SnapshotJob) {
        let mut kept = lock(&self.kept);
        if kept.len() >= MAX_KEPT {
            kept.pop_front();
        }
        kept.push_back(job);
    }

    /// Discards all states, because this node was elected and takes snapshots itself.
    pub(crate) fn clear(&self) {
        lock(&self.kept).clear();
    }

    /// Writes the snapshot whose evidence a transaction from `first` on has added to the state, if there is one.
    pub(crate) fn write_announced(&self, state: &State, first: u64) {
        let Some(stored) = state.get(tables::SNAPSHOT_EVIDENCE, &UNIT_KEY) else {
            return;
        };
        let tx_id = stored.written;
        let Some((digest, seqno)) = parse_evidence(&stored.value).ok().filter(|_| tx_id.seqno >= first) else {
            return;
        };
        let mut kept = lock(&self.kept);
        let found = kept.iter().position(|job| job.committed.state.tx_id().seqno == seqno);
        let Some(job) = found.and_then(|at| kept.drain(..=at).next_back()) else {
            tracing::debug!(seqno, "skipping a snapshot because this node no longer holds its state");
            return;
        };
        drop(kept);
        self.queue.push(SnapshotJob {
            evidence: Some(SnapshotEvidence { tx_id, digest }),
            ..job
        });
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
            Arc::new(SnapshotQueue::new(SnapshotStatus {
                bytes,
                ..SnapshotStatus::default()
            })),
            10,
            0,
            0,
        )
    }

    #[test]
    fn d34_the_ledger_must_have_grown_by_the_size_of_the_last_snapshot() {
        let mut schedule = schedule(500);
        schedule.record_batch(499);
        assert!(
            !schedule.is_due(1000, false, false),
            "enough transactions, too few bytes"
        );
        schedule.record_batch(1);
        assert!(!schedule.is_due(9, false, false), "enough bytes, too few transactions");
        assert!(schedule.is_due(10, false, false));
        assert!(schedule.is_due(3, true, false), "an explicit request is always due");
        schedule.reset(10);
        assert!(
            !schedule.is_due(1000, false, false),
            "both count from the last snapshot"
        );
        schedule.record_batch(500);
        assert!(!schedule.is_due(19, false, false) && schedule.is_due(20, false, false));
    }

    #[test]
    fn the_evidence_of_a_snapshot_does_not_trigger_another_one() {
        let schedule = SnapshotSchedule::new(Arc::new(SnapshotQueue::new(SnapshotStatus::default())), 1, 0, 0);
        assert!(schedule.is_due(2, false, false) && !schedule.is_due(2, false, true));
    }
}
