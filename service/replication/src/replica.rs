use std::{collections::BTreeSet, future::Future, sync::Arc, thread::JoinHandle, time::Duration};

use bytes::Bytes;
use crypto::AesKey;
use kv::{State, TxId};
use ledger::{continuity::Continuity, receipt::Receipt, secrets::LedgerSecrets};
use openraft::Raft;
use parking_lot::Mutex;
use protocol::api::TransactionStatus;
use tokio::sync::{mpsc, oneshot, watch};

use crate::{
    CommittedState, ExclusiveSlot, GroupError, GroupStatus, GroupView, MessageError, PendingTransaction, PrivateTables,
    RejoinStatus, ReplicationError, SnapshotStatus, SubmitError,
    group::Group,
    history_index::{HistoryRange, IndexStatus, TransactionQuery},
    history_queries::{HistoricalTransaction, HistoryPage, HistoryReader, QueryError, TransactionPage},
    leadership::LeadershipCheck,
    recovery,
    sealer::view_of,
    shared::{CommitStats, ReplicaState},
    transaction::{MAX_SLOT_HOLD, PendingLimits, SequencerRequest, SlotPurpose, SlotRequest, Submission},
    types::TypeConfig,
};

/// A handle to this node's ledger. Clones refer to the same ledger.
#[derive(Clone)]
pub struct Replica {
    inner: Arc<Inner>,
}

struct Inner {
    shared: Arc<ReplicaState>,
    requests: mpsc::Sender<SequencerRequest>,
    pending: PendingLimits,
    history: Arc<HistoryReader>,
    stopped: watch::Receiver<Option<Result<(), String>>>,
    thread: Mutex<Option<JoinHandle<()>>>,
    group: Group,
    leadership: LeadershipCheck,
}

impl Replica {
    pub(crate) fn new(
        shared: Arc<ReplicaState>,
        requests: mpsc::Sender<SequencerRequest>,
        history: Arc<HistoryReader>,
        stopped: watch::Receiver<Option<Result<(), String>>>,
        thread: Option<JoinHandle<()>>,
        group: Group,
    ) -> Self {
        let thread = Mutex::new(thread);
        Self {
            inner: Arc::new(Inner {
                history,
                shared,
                requests,
                pending: PendingLimits::new(),
                stopped,
                thread,
                group,
                leadership: LeadershipCheck::default(),
            }),
        }
    }

    /// Returns the committed state. Never blocks.
    pub fn committed(&self) -> Arc<CommittedState> {
        self.inner.shared.committed()
    }

    /// Returns the committed state's tables.
    pub fn state(&self) -> State {
        self.committed().state.clone()
    }

    /// Returns all ledger secrets, including secrets from uncommitted rekeys. Callers should select a secret by seqno,
    /// because the latest secret may belong to an uncommitted transaction.
    pub fn secrets(&self) -> Arc<LedgerSecrets> {
        self.inner.shared.secrets()
    }

    /// Returns the view of this node's current or most recent term as leader, or 0 if it has never been the leader.
    pub fn view(&self) -> u64 {
        self.inner.shared.view()
    }

    /// Confirms with a quorum that this node is the leader, and returns its view.
    ///
    /// To validate a read, call [`Self::view`], read the state, and then call this function. If both views are equal,
    /// the state included every transaction committed in the group. If they differ, a previous leader may have
    /// committed more.
    ///
    /// # Errors
    /// Returns [`SubmitError::NotLeader`] if this node is not the leader or no quorum confirms its leadership, and
    /// [`SubmitError::Stalled`] if its disk hangs.
    pub async fn confirm_leadership(&self) -> Result<u64, SubmitError> {
        if self.inner.group.links().is_alone() {
            return Ok(self.view());
        }
        tokio::select! {
            biased;
            () = self.inner.group.links().wait_for_stall() => Err(SubmitError::Stalled),
            term = self.inner.leadership.confirm(&self.inner.group) => term.map(view_of),
        }
    }

    /// Returns a state that includes every transaction committed in the group before this call (a linearizable read).
    /// By contrast, [`Self::committed`] can be stale on a follower, or on a leader that does not yet know that it has
    /// been deposed.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::confirm_leadership`].
    pub async fn read_linearizable(&self) -> Result<Arc<CommittedState>, SubmitError> {
        self.confirm_leadership().await?;
        Ok(self.committed())
    }

    /// Returns this node's openraft instance, for tests.
    #[doc(hidden)]
    pub fn raft(&self) -> &Raft<TypeConfig> {
        self.inner.group.raft()
    }

    /// Handles a message from another node in the group, and returns the response. Any trusted node may send any
    /// message.
    ///
    /// # Errors
    /// Fails if the message is malformed or this node is stopping.
    pub async fn receive(&self, message: Bytes) -> Result<Bytes, MessageError> {
        self.inner.group.receive(&message).await
    }

    /// Returns this node's view of the group status.
    pub fn group(&self) -> GroupStatus {
        self.inner.group.status()
    }

    /// Returns how long this node has waited for a hung disk, or `None` if the disk is working, even if slowly.
    pub fn stalled_for(&self) -> Option<Duration> {
        self.inner.group.links().stalled_for()
    }

    /// Subscribes to changes of the group's leader and membership.
    pub fn watch_group(&self) -> watch::Receiver<GroupView> {
        self.inner.group.watch()
    }

    /// Returns this node's progress in rejoining its group after a restart, including the nodes that it is waiting for.
    /// Returns `None` if the node is already voting or has no need to wait.
    pub fn returning(&self) -> Option<RejoinStatus> {
        self.inner.group.links().returning()
    }

    /// Adds a node to the group as a learner, which replicates transactions but does not vote. Only the leader can do
    /// this. The call does not wait for the node to catch up, so use [`GroupStatus::members`] to track its progress.
    pub async fn add_learner(&self, node_id: &str) -> Result<(), GroupError> {
        self.inner.group.add_learner(node_id).await
    }

    /// Replaces the voter set with `node_ids`. All other members become or remain learners. If the set excludes the
    /// leader, the leader hands over.
    ///
    /// No transaction can be committed while a majority of the new voters is unreachable. Only promote nodes that have
    /// caught up, and never grow the group to exactly two voters.
    pub async fn set_voters(&self, node_ids: &BTreeSet<String>) -> Result<(), GroupError> {
        self.inner.group.set_voters(node_ids, &self.inner.shared).await
    }

    /// Removes nodes from the group. The leader cannot be removed until it has handed over. The Raft IDs of removed
    /// nodes are never reused.
    pub async fn remove_members(&self, node_ids: &BTreeSet<String>) -> Result<(), GroupError> {
        self.inner.group.remove(node_ids).await
    }

    /// Transfers leadership to another voter, and returns once a new term has begun. Transactions are rejected during
    /// the handover.
    ///
    /// # Errors
    /// See [`GroupError`]. After an error, this node remains the leader unless another node was elected.
    pub async fn hand_over(&self, node_id: &str) -> Result<(), GroupError> {
        // The sequencer grants a slot only after it has written all earlier requests.
        let drained = async { drop(self.request_slot(SlotPurpose::Governance, Duration::ZERO).await) };
        self.inner.group.hand_over(node_id, drained).await
    }

    /// Submits a transaction and waits until it is signed, durable and committed.
    ///
    /// # Errors
    /// Returns [`SubmitError::Conflict`] with the state against which to rerun the transaction, or
    /// [`SubmitError::Busy`] immediately if the queue is full. The other variants explain why the transaction cannot be
    /// committed.
    pub async fn submit(&self, transaction: PendingTransaction) -> Result<TxId, SubmitError> {
        self.inner.group.links().check_accepts()?;
        let (submission, answer) = Submission::new(transaction)?;
        let permit = self.inner.pending.admit(&submission.transaction)?;
        self.send(SequencerRequest::Submit(Box::new(submission.with_permit(permit)))).await?;
        let links = self.inner.group.links();
        if links.is_alone() {
            return self.unless_stopped(answer).await?;
        }
        tokio::select! {
            biased;
            done = self.unless_stopped(answer) => done?,
            () = links.wait_for_quorum_loss() => Err(SubmitError::Unconfirmed),
        }
    }

    /// Waits for the exclusive right to submit the next transaction (see [`ExclusiveSlot`]). The slot expires after
    /// `limit`, which is capped at [`MAX_SLOT_HOLD`].
    ///
    /// # Errors
    /// Returns [`SubmitError::Busy`] immediately if too many requests are queued, or [`SubmitError::Stopping`] if the
    /// node is shutting down.
    pub async fn exclusive_slot(&self, purpose: SlotPurpose, limit: Duration) -> Result<ExclusiveSlot, SubmitError> {
        self.inner.group.links().check_accepts()?;
        self.request_slot(purpose, limit).await
    }

    async fn request_slot(&self, purpose: SlotPurpose, limit: Duration) -> Result<ExclusiveSlot, SubmitError> {
        let (sender, slot) = oneshot::channel();
        self.send(SequencerRequest::ExclusiveSlot(SlotRequest {
            grant: sender,
            limit: limit.min(MAX_SLOT_HOLD),
            _permit: self.inner.pending.admit_exclusive(purpose)?,
        }))
        .await?;
        self.unless_stopped(slot).await?
    }

    /// Waits until `seqno` is committed. Use this before sending a response that is based on uncommitted state.
    ///
    /// # Errors
    /// Returns [`SubmitError::Stopping`] if the node is shutting down.
    pub async fn wait_for_commit(&self, seqno: u64) -> Result<(), SubmitError> {
        let mut publications = self.inner.shared.watch_committed();
        self.unless_stopped(publications.wait_for(|last| *last >= seqno)).await.map(|_| ())
    }

    /// Subscribes to the last committed seqno.
    pub fn watch_committed(&self) -> watch::Receiver<u64> {
        self.inner.shared.watch_committed()
    }

    /// Returns the commit statistics accumulated since startup.
    pub fn stats(&self) -> CommitStats {
        self.inner.shared.stats.read()
    }

    pub fn snapshot_status(&self) -> SnapshotStatus {
        self.inner.shared.snapshots.status()
    }

    /// Waits until no snapshot is pending, or the ledger has stopped.
    pub async fn wait_for_snapshots(&self) -> SnapshotStatus {
        let mut status = self.inner.shared.snapshots.watch();
        let settled = status.wait_for(|status| !status.writing).await.map(|status| status.clone());
        settled.unwrap_or_else(|_| self.snapshot_status())
    }

    /// Waits for a response from the commit thread, and fails if the thread exits first.
    async fn unless_stopped<T, E>(&self, response: impl Future<Output = Result<T, E>>) -> Result<T, SubmitError> {
        let mut stopped = self.inner.stopped.clone();
        tokio::select! {
            // If both branches are ready, prefer the response, which the commit thread sent before it exited.
            biased;
            done = response => done.map_err(|_| SubmitError::Stopping),
            _ = stopped.wait_for(Option::is_some) => Err(SubmitError::Stopping),
        }
    }

    /// Queues a request. The channel has capacity for all requests that [`PendingLimits`] admits.
    async fn send(&self, request: SequencerRequest) -> Result<(), SubmitError> {
        self.inner.requests.send(request).await.map_err(|_| SubmitError::Stopping)
    }

    pub fn status(&self, id: TxId) -> TransactionStatus {
        let committed = self.committed().state.tx_id();
        let local = self.inner.shared.history().view_of(id.seqno);
        match (committed.seqno >= id.seqno, local == Some(id.view)) {
            (true, true) => TransactionStatus::Committed,
            (true, false) => TransactionStatus::Invalid,
            (false, true) => TransactionStatus::Pending,
            (false, false) if committed.view > id.view => TransactionStatus::Invalid,
            (false, false) => TransactionStatus::Unknown,
        }
    }

    /// Returns the first transaction of each view, starting with view 1.
    pub fn view_history(&self) -> Vec<TxId> {
        self.inner.shared.history().view_history()
    }

    /// Returns the seqno of the last signature transaction.
    pub fn last_signature(&self) -> u64 {
        self.inner.shared.history().last_signature()
    }

    /// Returns a committed transaction's receipt. Blocks on file I/O, so do not call this on an async runtime thread.
    pub fn receipt(&self, id: TxId) -> Result<Receipt, QueryError> {
        self.require_committed(id)?;
        self.inner.history.receipt(id)
    }

    /// Returns a committed transaction's receipt as a COSE message, using CCF's profile of COSE receipts. For a
    /// signature transaction, returns just the service's signature. Blocks on file I/O.
    pub fn cose_receipt(&self, id: TxId) -> Result<Vec<u8>, QueryError> {
        self.require_committed(id)?;
        self.inner.history.cose_receipt(id)
    }

    /// Returns a committed transaction's raw ledger entry. Blocks on file I/O, so do not call this on an async runtime
    /// thread.
    pub fn entry(&self, id: TxId) -> Result<Vec<u8>, QueryError> {
        self.require_committed(id)?;
        self.inner.history.entry(id.seqno)
    }

    fn require_committed(&self, id: TxId) -> Result<(), QueryError> {
        match self.status(id) {
            TransactionStatus::Committed => Ok(()),
            other => Err(QueryError::NotCommitted(other)),
        }
    }

    /// Returns the previous service's last transaction if disaster recovery has yet to restore the private tables, and
    /// `None` otherwise. Until the tables are restored, no receipts are available for transactions up to that point.
    pub fn missing_private(&self) -> Option<TxId> {
        self.inner.shared.missing_private().map(|missing| missing.last)
    }

    /// Decrypts the private tables of the recovered transactions. `latest` is the ledger secret reconstructed from the
    /// recovery shares. `progress` is called with the number of transactions read so far. This call blocks, so do not
    /// make it on an async runtime thread.
    ///
    /// # Errors
    /// Fails if `latest` is not the previous service's ledger secret, or if a file is damaged.
    pub fn read_private(
        &self,
        latest: AesKey,
        progress: &(dyn Fn(u64) + Sync),
    ) -> Result<PrivateTables, ReplicationError> {
        recovery::read(&self.inner.history, latest, progress)
    }

    /// Adds the recovered private tables and ledger secrets to the state. Any transaction that read the state before
    /// they were added fails with a conflict.
    ///
    /// # Errors
    /// Returns [`SubmitError::Stopping`] or [`SubmitError::NotLeader`].
    pub async fn adopt_private(&self, private: PrivateTables) -> Result<(), SubmitError> {
        let (sender, answer) = oneshot::channel();
        self.send(SequencerRequest::AdoptPrivate(Box::new(private), sender)).await?;
        self.unless_stopped(answer).await?
    }

    /// Returns proof that this ledger extends the history attested by a receipt for the committed transaction `id`.
    /// This works even while receipts for older transactions are unavailable. Blocks on file I/O, so do not call this
    /// on an async runtime thread.
    pub fn continuity(&self, id: TxId) -> Result<Continuity, QueryError> {
        self.require_committed(id)?;
        self.inner.history.continuity(id)
    }

    /// Returns how many committed transactions are indexed. After startup from a snapshot, the older transactions are
    /// indexed in the background. Blocks on file I/O if a ledger file was previously unreadable, so do not call this on
    /// an async runtime thread.
    pub fn index_status(&self) -> IndexStatus {
        let status = self.inner.shared.history().status();
        IndexStatus { unreadable: status.unreadable || self.inner.history.is_damaged(), ..status }
    }

    /// Returns the seqno of the first committed write to a watched key, scanning in `range.order`. Does not read any
    /// files.
    pub fn first_write_to(&self, map: &str, key: &[u8], range: &HistoryRange) -> Result<Option<u64>, QueryError> {
        Ok(self.inner.history.write_seqnos(map, key, &HistoryRange { limit: 1, ..*range })?.first().copied())
    }

    /// Returns a page of committed writes to a watched key. The page has at most `range.limit` writes, or fewer if the
    /// entries are large, and is empty only if the range contains no writes. Blocks on file I/O, so do not call this on
    /// an async runtime thread.
    pub fn writes_to(&self, map: &str, key: &[u8], range: &HistoryRange) -> Result<HistoryPage, QueryError> {
        self.inner.history.writes_to(map, key, range)
    }

    /// Returns a page of the transactions that match `query`, newest first. The page has at most `query.limit`
    /// transactions, or fewer if they are large, and is empty only if nothing matches. Blocks on file I/O, so do not
    /// call this on an async runtime thread.
    pub fn search(&self, query: &TransactionQuery<'_>) -> Result<TransactionPage, QueryError> {
        self.inner.history.search(query)
    }

    /// Returns the committed transactions with the given seqnos, in that order. If the transactions are large, only a
    /// prefix is returned, which always includes the first transaction. Blocks on file I/O, so do not call this on an
    /// async runtime thread.
    pub fn transactions(&self, seqnos: &[u64]) -> Result<Vec<HistoricalTransaction>, QueryError> {
        self.inner.history.transactions(seqnos)
    }

    /// Returns a committed transaction's writes to private maps. Blocks on file I/O, so do not call this on an async
    /// runtime thread.
    pub fn private_writes(&self, seqno: u64) -> Result<kv::WriteSet, QueryError> {
        self.inner.history.private_writes(seqno)
    }

    /// Returns the timestamp of the signature that covers a committed transaction, in Unix seconds by the clock of the
    /// leader at the time. Returns `None` if the time is unknown or the transaction is not indexed yet.
    pub fn time_of(&self, seqno: u64) -> Option<i64> {
        self.inner.shared.history().time_of(seqno).ok().flatten()
    }

    /// Waits until the ledger has stopped, either through [`Self::stop`] or because of a write error.
    ///
    /// # Errors
    /// Returns the write error, after which the process should exit.
    pub async fn stopped(&self) -> Result<(), String> {
        let mut stopped = self.inner.stopped.clone();
        match stopped.wait_for(Option::is_some).await {
            Ok(reason) => reason.clone().unwrap_or(Ok(())),
            Err(_) => Err("the commit thread exited unexpectedly".to_owned()),
        }
    }

    /// Completes all queued requests and stops the ledger. A leader without a majority cannot complete the requests, so
    /// it gives up after twice the group's minimum election timeout.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::stopped`].
    pub async fn stop(&self) -> Result<(), String> {
        let group = &self.inner.group;
        let completes = async {
            // Ignore a failure to send the stop request, which means that the commit thread has already exited.
            let _ = self.send(SequencerRequest::Stop).await;
            self.stopped().await
        };
        let result = tokio::select! {
            biased;
            result = completes => result,
            () = group.links().wait_for_quorum_loss() => {
                // Shutdown fails only if openraft panicked, which the panic hook has already reported.
                let _ = group.raft().shutdown().await;
                // The commit thread treats openraft's shutdown as an error, but here the shutdown is intentional.
                self.stopped().await.or(Ok(()))
            }
        };
        let thread = self.inner.thread.lock().take();
        if let Some(thread) = thread {
            // The thread exits right after setting `stopped`. A panic is also reported through `stopped`, so the join
            // result can be ignored.
            let _ = tokio::task::spawn_blocking(move || thread.join()).await;
        }
        result
    }
}
