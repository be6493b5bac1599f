//! The sequencer, which orders transactions, detects conflicts and forms batches.

use std::{mem, sync::Arc};

use crypto::Digest;
use kv::{State, TxId};
use ledger::secrets::{HistoricalSecret, LedgerSecrets};
use openraft::Raft;
use tokio::{
    sync::{mpsc, oneshot},
    time::timeout,
};

use crate::{
    CommittedState, ExclusiveSlot, PendingTransaction, PrivateTables, SubmitError,
    failpoints::{self, Failpoint},
    group::{GroupError, GroupLinks, VoterSetGuard, demote_removed_voters},
    pipeline::{Pipeline, TermEnd},
    private_tables::join,
    retention::LogRetention,
    sealer::{OrderedTransaction, Sealer},
    shared::{InFlightBatch, ReplicaState},
    snapshots::{SnapshotJob, SnapshotSchedule},
    transaction::{Responder, SequencerRequest, SlotRequest, Submission},
    types::{TypeConfig, raft_error},
};

const MAX_BATCH: usize = 4096;
/// Total ledger entry size, in bytes, at which a batch is closed.
const MAX_BATCH_BYTES: usize = 4 << 20;

/// The batch that is being filled.
#[derive(Default)]
struct OpenBatch {
    ordered: Vec<OrderedTransaction>,
    answers: Vec<(TxId, Responder)>,
    bytes: usize,
    chunk_after: bool,
    /// Whether any transaction in the batch requests a snapshot.
    snapshot: bool,
    /// Whether the batch contains any transaction other than snapshot evidence. A batch that contains only evidence
    /// does not trigger another snapshot.
    is_ordinary: bool,
    /// Whether any transaction in the batch introduces a ledger secret.
    rekeys: bool,
}

impl OpenBatch {
    fn is_full(&self) -> bool {
        self.ordered.len() >= MAX_BATCH || self.bytes >= MAX_BATCH_BYTES
    }
}

/// Assigns transaction IDs, validates read sets against the head state, and seals batches for the [`Pipeline`].
///
/// A sequencer lives for one leadership term and works in a single view. Dropping it discards its uncommitted state.
pub(crate) struct Sequencer<'a> {
    view: u64,
    head: State,
    open: OpenBatch,
    /// A request that is not a transaction, and waits until the open batch is committed.
    waiting: Option<SequencerRequest>,
    sealer: Sealer,
    pipeline: Pipeline,
    shared: Arc<ReplicaState>,
    raft: Raft<TypeConfig>,
    links: GroupLinks,
    retention: &'a LogRetention,
    /// Decides when snapshots are due. `None` disables snapshots.
    snapshots: Option<&'a mut SnapshotSchedule>,
}

impl<'a> Sequencer<'a> {
    pub(crate) fn new(
        view: u64,
        head: State,
        sealer: Sealer,
        shared: Arc<ReplicaState>,
        raft: Raft<TypeConfig>,
        links: GroupLinks,
        retention: &'a LogRetention,
    ) -> Self {
        Self {
            view,
            head,
            open: OpenBatch::default(),
            waiting: None,
            sealer,
            pipeline: Pipeline::new(raft.clone(), shared.clone()),
            shared,
            raft,
            links,
            retention,
            snapshots: None,
        }
    }

    /// Sets the snapshot schedule. `None` disables snapshots.
    pub(crate) fn with_snapshots(self, snapshots: Option<&'a mut SnapshotSchedule>) -> Self {
        Self { snapshots, ..self }
    }

    /// Commits `transaction` before any queued request is processed.
    pub(crate) async fn write_first(&mut self, transaction: PendingTransaction) -> Result<(), TermEnd> {
        let (submission, answer) = Submission::new(transaction).map_err(|why| why.to_string())?;
        self.order(submission);
        self.write().await?;
        match answer.await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(why)) => Err(TermEnd::Failed(why.to_string())),
            Err(_) => Err(TermEnd::LeadershipLost),
        }
    }

    /// Like [`Self::write_first`], for a transaction that introduces the latest of `secrets` and is encrypted with it.
    pub(crate) async fn write_first_with(
        &mut self,
        secrets: LedgerSecrets,
        transaction: PendingTransaction,
    ) -> Result<(), TermEnd> {
        self.shared.set_secrets(secrets);
        let _settled = self.take_votes_of_removed(true).await?;
        self.write_first(transaction).await
    }

    /// Processes requests until a stop request arrives or a batch cannot be written.
    pub(crate) async fn run(&mut self, requests: &mut mpsc::Receiver<SequencerRequest>) -> Result<(), TermEnd> {
        loop {
            tokio::select! {
                biased;
                progress = self.pipeline.progress() => {
                    progress?;
                    self.retention.retry_purge().await?;
                }
                request = requests.recv(), if !self.open.is_full() => {
                    self.handle(request.unwrap_or(SequencerRequest::Stop));
                }
            };
            while self.waiting.is_none() && !self.open.is_full() {
                let Ok(request) = requests.try_recv() else { break };
                self.handle(request);
            }
            if self.waiting.is_some() {
                self.write().await?;
            } else if self.pipeline.admits(self.open.ordered.len()) {
                self.propose().await?;
            }
            // A stop request stays in place, so that it survives a loss of leadership.
            if matches!(self.waiting, Some(SequencerRequest::Stop)) {
                return self.write_snapshots().await;
            }
            match self.waiting.take() {
                Some(SequencerRequest::ExclusiveSlot(request)) => self.grant_slot(request).await?,
                // Ignore a failure to send the result, because the caller may have disconnected.
                Some(SequencerRequest::AdoptPrivate(private, answer)) => {
                    drop(answer.send(self.adopt_private(&private)))
                }
                Some(SequencerRequest::Submit(_) | SequencerRequest::Stop) | None => {}
            }
            self.write_snapshots().await?;
        }
    }

    /// Rejects the open batch and the request behind it after a loss of leadership. They never left this node, so their
    /// clients can safely retry. Returns whether the node should keep running.
    pub(crate) fn abandon(self) -> bool {
        // Ignore failures to respond, because the clients may have disconnected.
        for (_, answer) in self.open.answers {
            let _ = answer.send(Err(SubmitError::NotLeader));
        }
        self.waiting.is_none_or(SequencerRequest::reject)
    }

    fn handle(&mut self, request: SequencerRequest) {
        match request {
            // Snapshot evidence reaches the queue even during a handover, when the log must no longer grow.
            SequencerRequest::Submit(_)
                if self.links.is_handing_over() && !failpoints::active(Failpoint::HandOverNotDrained) =>
            {
                request.reject();
            }
            SequencerRequest::Submit(submission) => self.order(*submission),
            other => self.waiting = Some(other),
        }
    }

    fn order(&mut self, submission: Submission) {
        let Submission { transaction, answer, permit: _permit } = submission;
        if answer.is_closed() {
            // The client has disconnected or timed out, so the transaction can be dropped.
            return;
        }
        if protocol::handover::has_handed_over(&self.head) && !transaction.ends_handover() {
            let _ = answer.send(Err(SubmitError::HandedOver));
            return;
        }
        if let Err(why) = transaction.reads.check(&self.head) {
            self.shared.stats.record_conflict();
            // Ignore a failure to report the conflict, because the client may have disconnected.
            let _ = answer.send(Err(SubmitError::Conflict { why, head: Box::new(self.head.clone()) }));
            return;
        }
        if self.shared.is_private_missing() && transaction.uses_private() {
            let _ = answer.send(Err(SubmitError::PrivateMissing));
            return;
        }
        let tx_id = TxId::new(self.view, self.head.tx_id().seqno + 1);
        if let Err(why) = self.apply_secret_record(tx_id.seqno, &transaction) {
            let _ = answer.send(Err(why));
            return;
        }
        self.head.apply(tx_id, &transaction.writes);
        self.open.bytes += transaction.domains.entry_len();
        self.open.chunk_after |= transaction.chunk_after;
        self.open.snapshot |= transaction.snapshot;
        self.open.is_ordinary |= !transaction.is_evidence;
        self.open.rekeys |= transaction.next_secret.is_some();
        let PendingTransaction { domains, claims_digest, writes, .. } = transaction;
        self.shared.record_pending_writes(tx_id.seqno, &writes);
        self.open.ordered.push(OrderedTransaction { tx_id, domains, claims_digest });
        self.open.answers.push((tx_id, answer));
    }

    /// If the transaction writes a record that introduces a ledger secret, validates and applies that record. Uses the
    /// same function as replay after a restart, so that an entry that a restarted node could not read is never ordered.
    /// A rekey takes effect at the next seqno.
    fn apply_secret_record(&self, seqno: u64, transaction: &PendingTransaction) -> Result<(), SubmitError> {
        let record = HistoricalSecret::in_writes(&transaction.writes).map_err(|_| SubmitError::InvalidRekey)?;
        let rekeys = record.as_ref().is_some_and(HistoricalSecret::is_rekey);
        if rekeys != transaction.next_secret.is_some() {
            return Err(SubmitError::InvalidRekey);
        }
        let Some(record) = record else { return Ok(()) };
        let mut secrets = (*self.shared.secrets()).clone();
        let next = transaction.next_secret.as_ref();
        let followed = secrets.apply_record(seqno, &record, next.map(|next| next.key().clone()).as_slice());
        followed.map_err(|_| SubmitError::InvalidRekey)?;
        let Some(next) = next else { return Ok(()) };
        if next.is_spent() {
            return Err(SubmitError::InvalidRekey);
        }
        // Publish the secret first, so that the node stores it among the secrets in use when it prepares the next one.
        self.shared.set_secrets(secrets);
        next.spend();
        Ok(())
    }

    /// Commits every ordered transaction.
    async fn write(&mut self) -> Result<(), TermEnd> {
        self.pipeline.drain().await?;
        self.propose().await?;
        self.pipeline.drain().await?;
        Ok(self.retention.retry_purge().await?)
    }

    /// Seals and proposes the open batch, if it is not empty. Waits for its commit only if it rekeys the ledger or ends
    /// a chunk.
    async fn propose(&mut self) -> Result<(), TermEnd> {
        if self.open.rekeys {
            self.pipeline.drain().await?;
        }
        // Another leader's chunk files can be applied before openraft learns of that leader.
        if self.shared.committed().state.tx_id().view > self.view {
            return Err(TermEnd::LeadershipLost);
        }
        let OpenBatch { ordered, answers, chunk_after, snapshot, is_ordinary, rekeys, .. } = mem::take(&mut self.open);
        let Some(first) = ordered.first().map(|transaction| transaction.tx_id) else {
            return Ok(());
        };
        let size = ordered.len();
        let secrets = self.shared.secrets();
        let is_due =
            |snapshots: &&mut SnapshotSchedule| snapshots.is_due(first.seqno + size as u64, snapshot, !is_ordinary);
        let snapshot = self.snapshots.as_ref().is_some_and(is_due) && !self.shared.is_private_missing();
        let sealed = self.sealer.seal(first, ordered, chunk_after || snapshot, &mut self.head, &secrets);
        let sealed = sealed.map_err(|why| why.to_string())?;
        let committed = Arc::new(CommittedState { state: self.head.clone(), root: sealed.root });
        let ends_chunk = sealed.ends_chunk;
        let bytes = sealed.batch.0.len();
        let leaf = sealed.entries.last().map(|last| last.1);
        let answers =
            if failpoints::active(Failpoint::AcknowledgedBeforeDurable) { acknowledge(answers) } else { answers };
        if snapshot {
            self.shared.snapshots.announce();
        }
        self.shared.push_in_flight(InFlightBatch {
            first,
            entries: sealed.entries,
            time: sealed.time,
            ends_chunk,
            committed,
            answers,
        });
        // If the batch rekeys the ledger, demote the removed nodes, which do not receive the new secret, and freeze the
        // voter set until the batch is committed.
        let _settled = if rekeys && !failpoints::active(Failpoint::VotesOfRemovedKept) {
            Some(self.take_votes_of_removed(false).await?)
        } else {
            None
        };
        self.pipeline.propose(sealed.batch, self.head.tx_id(), size).await?;
        // A snapshot ends its chunk, and must capture exactly this batch's state.
        if rekeys || ends_chunk {
            self.pipeline.drain().await?;
        }
        self.update_schedule(bytes, leaf.filter(|_| snapshot));
        if ends_chunk {
            // The chunk files are now complete and synced up to this point, so the Raft log can be purged.
            self.retention.purge().await?;
        }
        Ok(())
    }

    /// Prepares the group for a new ledger secret. Removed nodes do not receive the secret, so they are demoted from
    /// voters to learners. The voter set stays frozen until the returned guard is dropped.
    async fn take_votes_of_removed(&mut self, keeps_responsive: bool) -> Result<VoterSetGuard, TermEnd> {
        let taken = demote_removed_voters(&self.raft, &self.links, &self.head, keeps_responsive).await;
        taken.map_err(|why| match why {
            GroupError::NotLeader => TermEnd::LeadershipLost,
            why => TermEnd::Failed(raft_error(&self.raft, why)),
        })
    }

    /// Updates the snapshot schedule after a batch. If a snapshot is due, the batch must be committed, and `leaf` is
    /// the Merkle leaf of its last transaction.
    fn update_schedule(&mut self, bytes: usize, leaf: Option<Digest>) {
        let Some(snapshots) = &mut self.snapshots else { return };
        snapshots.record_batch(bytes);
        if let Some(leaf) = leaf {
            snapshots.request(SnapshotJob {
                committed: self.shared.committed(),
                leaf,
                views: self.shared.history().view_history(),
                secrets: self.shared.secrets(),
                evidence: None,
            });
        }
    }

    /// Writes pending snapshots on this thread if there is no dedicated snapshot thread.
    async fn write_snapshots(&mut self) -> Result<(), TermEnd> {
        let Some(writer) = self.snapshots.as_deref().and_then(SnapshotSchedule::inline_writer) else {
            return Ok(());
        };
        while let Some(job) = writer.next_job() {
            let outcome = match writer.write(&job) {
                Ok(written) => {
                    let (submission, answer) = Submission::new(written.evidence()).map_err(|why| why.to_string())?;
                    self.order(submission);
                    self.write().await?;
                    let evidence = answer.await.unwrap_or(Err(SubmitError::Stopping));
                    evidence.map_err(Into::into).and_then(|evidence| writer.finish(written, evidence))
                }
                Err(why) => Err(why),
            };
            writer.record_outcome(outcome);
        }
        Ok(())
    }

    /// Adds a recovered ledger's private tables to the state. No transaction may be in flight.
    fn adopt_private(&mut self, private: &PrivateTables) -> Result<(), SubmitError> {
        if !self.shared.is_private_missing() {
            return Ok(());
        }
        let secrets = join(private.secrets(), &self.shared.secrets()).map_err(|_| SubmitError::InvalidRekey)?;
        self.head.add_maps(&private.state);
        let root = self.shared.committed().root;
        // Set the ledger secrets before publishing the state, so that any reader of the new state also sees its
        // secrets.
        self.shared.set_secrets(secrets);
        drop(self.shared.publish(Arc::new(CommittedState { state: self.head.clone(), root })));
        self.shared.notify_watchers();
        self.shared.set_missing_private(None);
        Ok(())
    }

    /// Grants an exclusive slot, and waits until its transaction arrives or the slot expires.
    async fn grant_slot(&mut self, request: SlotRequest) -> Result<(), TermEnd> {
        let (submit, submission) = oneshot::channel();
        if request.grant.send(Ok(ExclusiveSlot::new(self.shared.committed(), submit))).is_err() {
            return Ok(());
        }
        if let Ok(Ok(submission)) = timeout(request.limit, submission).await {
            self.order(submission);
            self.write().await?;
        }
        Ok(())
    }
}

/// Acknowledges the transactions before they are durable, and returns an empty list because none remain pending. This
/// is a deliberate bug, used only by the `AcknowledgedBeforeDurable` failpoint.
fn acknowledge(answers: Vec<(TxId, Responder)>) -> Vec<(TxId, Responder)> {
    for (tx_id, answer) in answers {
        // Ignore a failure to respond, because the client may have disconnected.
        let _ = answer.send(Ok(tx_id));
    }
    Vec::new()
}
