//! Writes each snapshot to a temporary file, which is renamed once the snapshot's evidence is committed.

use std::{
    io,
    num::NonZeroUsize,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use crypto::Digest;
use disk::{Disk, DiskError, DiskFile};
use kv::TxId;
use ledger::{
    LedgerError,
    snapshot::{self, Contents, SnapshotName},
};
use tokio::sync::mpsc::WeakSender;

use super::{SnapshotEvidence, SnapshotJob, SnapshotOptions, SnapshotQueue, load::list};
use crate::{
    PendingTransaction, QueryError, Result, SubmitError,
    background::catch_panic,
    history_queries::HistoryReader,
    store::ensure_directory,
    transaction::{SequencerRequest, Submission},
};

/// Free disk space, in bytes, that snapshots must leave available for the ledger.
const RESERVED_BYTES: u64 = 64 << 20;

/// File name prefix for incomplete snapshots.
const UNFINISHED_PREFIX: &str = "unfinished_";

/// Bytes written between syncs. This limits the burst of writes that concurrent commits have to wait for.
const SYNC_EVERY: u64 = 2 << 20;

/// The label passed to the disk when syncing a snapshot file's contents, which identifies this sync among the other
/// disk operations.
const CONTENT_SYNC_LABEL: &str = "content of a snapshot";

#[derive(Debug, thiserror::Error)]
pub(crate) enum SnapshotError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Ledger(#[from] LedgerError),
    #[error(
        "not enough disk space: {needed} bytes are needed, including a reserve for the ledger, but only {free} are \
         free"
    )]
    NoSpace { needed: u64, free: u64 },
    #[error("the snapshot evidence was not committed: {0}")]
    Evidence(#[from] SubmitError),
    #[error("cannot get a receipt for the snapshot evidence: {0}")]
    Receipt(#[from] QueryError),
    #[error(
        "this node's state at seqno {seqno} differs from the primary's snapshot, which is recorded in transaction \
         {evidence}. Replace this node and report the bug"
    )]
    Diverged { seqno: u64, evidence: TxId },
    #[error("internal error: the snapshot writer panicked (see log)")]
    Panicked,
}

/// Writes a snapshot by storing the state, committing the evidence transaction, and appending the receipt.
pub(crate) struct SnapshotWriter {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) directory: PathBuf,
    /// Maximum number of complete snapshot files to retain.
    pub(super) max_files: Option<NonZeroUsize>,
    /// Whether the receipts are COSE messages.
    pub(super) cose_receipts: bool,
    pub(super) queue: Arc<SnapshotQueue>,
    pub(super) history: Arc<HistoryReader>,
}

/// A snapshot file whose receipt has not been appended yet.
pub(crate) struct WrittenSnapshot<'a> {
    file: UnfinishedFile<'a>,
    seqno: u64,
    digest: Digest,
    since: Instant,
}

impl WrittenSnapshot<'_> {
    /// Returns the evidence transaction, whose claim is the snapshot file's digest.
    pub(crate) fn evidence(&self) -> PendingTransaction {
        PendingTransaction::evidence(snapshot::evidence(&self.digest, self.seqno), self.digest)
    }

    /// Checks that this snapshot's digest matches the leader's evidence, and returns the evidence transaction's ID.
    fn check(&self, evidence: &SnapshotEvidence) -> Result<TxId, SnapshotError> {
        if self.digest == evidence.digest {
            return Ok(evidence.tx_id);
        }
        let seqno = self.seqno;
        let evidence = evidence.tx_id;
        Err(SnapshotError::Diverged { seqno, evidence })
    }
}

pub(crate) struct CompletedSnapshot {
    name: SnapshotName,
    bytes: u64,
    took: Duration,
}

impl SnapshotWriter {
    /// Processes requests on the current thread until the queue is closed.
    pub(super) fn run(&self, requests: &WeakSender<SequencerRequest>) {
        while let Some(job) = self.queue.wait_next() {
            self.record_outcome(catch_panic(SnapshotError::Panicked, || self.write_and_commit(job, requests)));
        }
    }

    fn write_and_commit(
        &self,
        job: SnapshotJob,
        requests: &WeakSender<SequencerRequest>,
    ) -> Result<CompletedSnapshot, SnapshotError> {
        let written = self.write(&job)?;
        let evidence = job.evidence;
        // Drop the job now, so that its reference to the state is not held while the snapshot's evidence is committed.
        drop(job);
        let evidence = match evidence {
            Some(evidence) => written.check(&evidence)?,
            None => submit(requests, written.evidence())?,
        };
        self.finish(written, evidence)
    }

    /// Writes any requested copies of the leader's snapshots on the current thread.
    pub(super) fn write_copies(&self) {
        while let Some(job) = self.queue.try_next() {
            let copy = |evidence| self.write(&job).and_then(|written| self.finish_copy(written, evidence));
            // A job without the leader's evidence is a snapshot that this node requested as the leader, and only a
            // leader can complete it.
            let outcome = job.evidence.as_ref().map_or(Err(SubmitError::NotLeader.into()), copy);
            self.record_outcome(outcome);
        }
    }

    fn finish_copy(
        &self,
        written: WrittenSnapshot<'_>,
        evidence: &SnapshotEvidence,
    ) -> Result<CompletedSnapshot, SnapshotError> {
        let evidence = written.check(evidence)?;
        self.finish(written, evidence)
    }

    pub(crate) fn next_job(&self) -> Option<SnapshotJob> {
        self.queue.try_next()
    }

    /// Writes the state to a file with a temporary name.
    pub(crate) fn write(&self, job: &SnapshotJob) -> Result<WrittenSnapshot<'_>, SnapshotError> {
        let since = Instant::now();
        let state = &job.committed.state;
        let seqno = state.tx_id().seqno;
        let contents = Contents { state, leaf: job.leaf, view_history: &job.views };
        let sealed = contents.seal(&job.secrets)?;
        self.check_space(sealed.size())?;
        let mut file = UnfinishedFile::create(&*self.disk, &self.directory, seqno, &self.queue)?;
        let digest = sealed.write(&mut file)?;
        Ok(WrittenSnapshot { file, seqno, digest, since })
    }

    fn check_space(&self, bytes: u64) -> Result<(), SnapshotError> {
        let needed = bytes.saturating_add(RESERVED_BYTES);
        match self.disk.free_bytes(&self.directory)? {
            Some(free) if free < needed => Err(SnapshotError::NoSpace { needed, free }),
            _ => Ok(()),
        }
    }

    /// Appends the receipt and renames the snapshot file. The `evidence` transaction must already be committed.
    pub(crate) fn finish(
        &self,
        written: WrittenSnapshot<'_>,
        evidence: TxId,
    ) -> Result<CompletedSnapshot, SnapshotError> {
        let receipt = if self.cose_receipts {
            self.history.cose_receipt(evidence)?
        } else {
            snapshot::receipt_bytes(&self.history.receipt(evidence)?)?
        };
        let name = SnapshotName { seqno: written.seqno, evidence: evidence.seqno, committed: true };
        let bytes = written.file.finish(name, &receipt)?;
        Ok(CompletedSnapshot { name, bytes, took: written.since.elapsed() })
    }

    /// Records a snapshot's outcome, and deletes its file if the snapshot was abandoned.
    pub(crate) fn record_outcome(&self, outcome: Result<CompletedSnapshot, SnapshotError>) {
        match outcome {
            Ok(CompletedSnapshot { name, bytes, took }) => {
                tracing::info!(snapshot = %name, bytes, seconds = took.as_secs_f64(), "snapshot written");
                remove_old(&*self.disk, &self.directory, self.max_files);
                self.queue.record_success(name, bytes, took);
            }
            Err(why) => {
                let is_expected =
                    self.queue.is_closed() || matches!(why, SnapshotError::Evidence(SubmitError::Stopping));
                if let SnapshotError::Diverged { .. } = why {
                    tracing::error!(error = %why, "this node's state differs from the primary's");
                } else if !is_expected {
                    tracing::warn!(directory = %self.directory.display(), error = %why,
                        "failed to write a snapshot; no transactions are affected, and the node will try again later");
                }
                // Ignore a failure to delete the unfinished file, because the next startup deletes it.
                let _ = remove_unfinished(&*self.disk, &self.directory);
                self.queue.record_failure(!is_expected);
            }
        }
    }
}

/// Submits a transaction and blocks until it is committed.
fn submit(requests: &WeakSender<SequencerRequest>, transaction: PendingTransaction) -> Result<TxId, SubmitError> {
    let (submission, answer) = Submission::new(transaction)?;
    let requests = requests.upgrade().ok_or(SubmitError::Stopping)?;
    requests.blocking_send(SequencerRequest::Submit(Box::new(submission))).map_err(|_| SubmitError::Stopping)?;
    // Drop the sender so that it does not keep the channel open while this thread waits for the outcome.
    drop(requests);
    answer.blocking_recv().unwrap_or(Err(SubmitError::Stopping))
}

/// A snapshot file under its temporary name.
pub(super) struct UnfinishedFile<'a> {
    disk: &'a dyn Disk,
    directory: &'a Path,
    path: PathBuf,
    file: Box<dyn DiskFile>,
    written: u64,
    synced: u64,
    queue: &'a SnapshotQueue,
}

impl<'a> UnfinishedFile<'a> {
    /// Creates the temporary file. Writes to it fail once `queue` is closed.
    pub(super) fn create(
        disk: &'a dyn Disk,
        directory: &'a Path,
        seqno: u64,
        queue: &'a SnapshotQueue,
    ) -> Result<Self, DiskError> {
        let path = directory.join(format!("{UNFINISHED_PREFIX}{seqno}"));
        disk::remove_if_present(disk, &path)?;
        let file = disk.create_new(&path)?;
        Ok(Self { disk, directory, path, file, written: 0, synced: 0, queue })
    }

    /// Appends the receipt, syncs the file and renames it. The snapshot is durable when this returns.
    pub(super) fn finish(mut self, name: SnapshotName, receipt: &[u8]) -> Result<u64, DiskError> {
        self.file.write_at(self.written, receipt)?;
        self.file.sync_all(CONTENT_SYNC_LABEL)?;
        self.disk.rename(&self.path, &self.directory.join(name.to_string()))?;
        self.disk.sync_dir(self.directory, "name of a snapshot")?;
        Ok(self.written + receipt.len() as u64)
    }

    fn append(&mut self, bytes: &[u8]) -> Result<(), DiskError> {
        self.file.write_at(self.written, bytes)?;
        self.written += bytes.len() as u64;
        if self.written - self.synced >= SYNC_EVERY {
            self.file.sync_data(CONTENT_SYNC_LABEL)?;
            self.synced = self.written;
        }
        Ok(())
    }
}

impl io::Write for UnfinishedFile<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.queue.is_closed() {
            return Err(io::Error::other("the node is shutting down"));
        }
        self.append(bytes).map_err(io::Error::other)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Creates the snapshot directory if needed, and deletes any incomplete files in it.
pub(crate) fn prepare_directory(disk: &dyn Disk, options: &SnapshotOptions) -> Result {
    ensure_directory(disk, &options.directory)?;
    Ok(remove_unfinished(disk, &options.directory)?)
}

/// Deletes the oldest complete snapshots until at most `max_files` remain. Surplus files only waste space, so failures
/// are just logged.
pub(crate) fn remove_old(disk: &dyn Disk, directory: &Path, max_files: Option<NonZeroUsize>) {
    let Some(max_files) = max_files else { return };
    let removed = list(disk, directory).and_then(|mut all| {
        all.sort_by_key(|(name, _)| (name.seqno, name.evidence));
        let surplus = all.len().saturating_sub(max_files.get());
        for (name, file) in all.iter().take(surplus) {
            disk.remove(file)?;
            tracing::info!(snapshot = %name, "old snapshot removed");
        }
        Ok(())
    });
    if let Err(why) = removed {
        tracing::warn!(directory = %directory.display(), error = %why, "cannot remove old snapshots");
    }
}

/// Deletes incomplete snapshot files left by this process or previous processes.
fn remove_unfinished(disk: &dyn Disk, directory: &Path) -> Result<(), DiskError> {
    for name in disk.list(directory)?.iter().filter(|name| name.starts_with(UNFINISHED_PREFIX)) {
        disk.remove(&directory.join(name))?;
    }
    Ok(())
}
