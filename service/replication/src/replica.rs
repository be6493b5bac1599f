use std::{collections::BTreeSet, future::Future, sync::Arc, thread::JoinHandle, time::Duration};

use bytes::Bytes;
use crypto::AesKey;
use kv::{State, TxId};
use ledger::{continuity::Continuity, receipt::Receipt, secrets::LedgerSecrets};
use openraft::Raft;
use tokio::sync::{mpsc, oneshot, watch};

use crate::{
    CommittedState, ExclusiveSlot, GroupError, GroupStatus, GroupView, MessageError, PendingTransaction, PrivateTables,
    ReplicationError, Returning, SnapshotStatus, Status, SubmitError,
    background::lock,
    group::Group,
    history_index::{HistoryRange, IndexStatus, TransactionQuery},
    history_queries::{HistoricalTransaction, HistoryPage, HistoryReader, QueryError, TransactionPage},
    leadership::LeadershipCheck,
    recovery,
    sealer::view_of,
    shared::{CommitStats, ReplicaState},
    transaction::{MAX_SLOT_HOLD, PendingLimits, SequencerRequest, SlotRequest, Submission},
    types::TypeConfig,
};

/// Handle to the ledger of this node. Clones share it.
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
    thread: std::sync::Mutex<Option<JoinHandle<()>>>,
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
        let thread = std::sync::Mutex::new(thread);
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
    #[must_use]
    pub fn committed(&self) -> Arc<CommittedState> {
        self.inner.shared.committed()
    }

    /// Returns the tables of the committed state.
    #[must_use]
    pub fn state(&self) -> State {
        self.committed().state.clone()
    }

    /// Returns all ledger secrets, including those of uncommitted rekeys. Select one by seqno: the latest may belong to
    /// a transaction that is not committed yet.
    #[must_use]
    pub fn secrets(&self) -> Arc<LedgerSecrets> {
        self.inner.shared.secrets()
    }

    /// Returns the view of this node's current or last term as leader; 0 if it has never been the leader.
    #[must_use]
    pub fn view(&self) -> u64 {
        self.inner.shared.view()
    }

    /// Confirms that this node is the leader, and returns its view.
    ///
    /// A state that was read after [`Self::view`] had returned this view was current: it included all transactions that were
    /// committed in the group. In another view, an earlier leader may have committed more.
    ///
    /// # Errors
    /// [`SubmitError::NotLeader`], also if no quorum confirms the leadership.
    pub async fn confirm_leadership(&self) -> Result<u64, SubmitError> {
        if self.inner.group.links().is_alone() {
            return Ok(self.view());
        }
        self.inner.leadership.confirm(&self.inner.group).await.map(view_of)
    }

    /// Returns a state that includes all transactions committed in the group before this call (a linearizable read).
    /// [`Self::committed`] can be older on a follower, or on a leader that has been deposed without knowing it.
    ///
    /// # Errors
    /// [`SubmitError::NotLeader`], also if no quorum confirms the leadership.
    pub async fn read_linearizable(&self) -> Result<Arc<CommittedState>, SubmitError> {
        self.confirm_leadership().await?;
        Ok(self.committed())
    }

    /// Returns the raft instance of this node, for tests.
    #[doc(hidden)]
    #[must_use]
    pub fn raft(&self) -> &Raft<TypeConfig> {
        self.inner.group.raft()
    }

    /// Handles a message of another node of the group, and returns the response. Any trusted node may send any message.
    ///
    /// # Errors
    /// The message is malformed, or this node is stopping.
    pub async fn receive(&self, message: Bytes) -> Result<Bytes, MessageError> {
        self.inner.group.receive(&message).await
    }

    /// Returns the status of the group, as this node knows it.
    #[must_use]
    pub fn group(&self) -> GroupStatus {
        self.inner.group.status()
    }

    /// Watches the leader and the members of the group.
    #[must_use]
    pub fn watch_group(&self) -> watch::Receiver<GroupView> {
        self.inner.group.watch()
    }

    /// Returns the nodes that this one waits for after its process has started again; `None` if it votes, or does not have to.
    #[must_use]
    pub fn returning(&self) -> Option<Returning> {
        self.inner.group.links().returning()
    }

    /// Adds a node to the group, which replicates transactions but does not vote. Returns at once;
    /// [`GroupStatus::members`] says when it has caught up. Only the leader can do this.
    ///
    /// # Errors
    /// [`GroupError`].
    pub async fn add_learner(&self, node_id: &str) -> Result<(), GroupError> {
        self.inner.group.add_learner(node_id).await
    }

    /// Makes exactly these members the voters; the others stay learners. A leader that is not among them hands over.
    ///
    /// If a majority of them is not reachable, no transaction is committed any more. So add only nodes that have caught
    /// up, and never a second voter alone.
    ///
    /// # Errors
    /// [`GroupError`].
    pub async fn set_voters(&self, node_ids: &BTreeSet<String>) -> Result<(), GroupError> {
        self.inner.group.set_voters(node_ids, &self.inner.shared).await
    }

    /// Removes nodes from the group, except the leader, which hands over first. Their raft IDs never return.
    ///
    /// # Errors
    /// [`GroupError`].
    pub async fn remove_members(&self, node_ids: &BTreeSet<String>) -> Result<(), GroupError> {
        self.inner.group.remove(node_ids).await
    }

    /// Makes another voter the leader, and returns once a new term has begun. Transactions are refused meanwhile.
    ///
    /// # Errors
    /// [`GroupError`]. This node then continues as the leader, unless another one was elected.
    pub async fn hand_over(&self, node_id: &str) -> Result<(), GroupError> {
        self.inner.group.hand_over(node_id).await
    }

    /// Submits a transaction and waits until it is signed, durable and committed.
    ///
    /// # Errors
    /// [`SubmitError::Conflict`] with the state to run it on again; [`SubmitError::Busy`] immediately if the queue is
    /// full; otherwise the reason why it cannot be committed.
    pub async fn submit(&self, transaction: PendingTransaction) -> Result<TxId, SubmitError> {
        self.inner.group.links().check_accepts()?;
        let (submission, answer) = Submission::new(transaction)?;
        let permit = self.inner.pending.admit(&submission.transaction)?;
        self.send(SequencerRequest::Submit(Box::new(submission.with_permit(permit))))
            .await?;
        let links = self.inner.group.links();
        if links.is_alone() {
            return self.unless_stopped(answer).await?;
        }
        tokio::select! {
            biased;
            done = self.unless_stopped(answer) => done?,
            () = links.lost_majority() => Err(SubmitError::Unconfirmed),
        }
    }

    /// Waits for the exclusive right to submit the next transaction, see [`ExclusiveSlot`]. The slot expires after
    /// `limit`, at most [`MAX_SLOT_HOLD`].
    ///
    /// # Errors
    /// [`SubmitError::Busy`] immediately if too many requests are queued; [`SubmitError::Stopping`].
    pub async fn exclusive_slot(&self, limit: Duration) -> Result<ExclusiveSlot, SubmitError> {
        self.inner.group.links().check_accepts()?;
        let (sender, slot) = oneshot::channel();
        self.send(SequencerRequest::ExclusiveSlot(SlotRequest {
            grant: sender,
            limit: limit.min(MAX_SLOT_HOLD),
            _permit: self.inner.pending.admit_exclusive()?,
        }))
        .await?;
        self.unless_stopped(slot).await?
    }

    /// Waits until `seqno` is committed, for responses that are based on uncommitted state.
    ///
    /// # Errors
    /// [`SubmitError::Stopping`].
    pub async fn wait_for_commit(&self, seqno: u64) -> Result<(), SubmitError> {
        let mut publications = self.inner.shared.watch_committed();
        self.unless_stopped(publications.wait_for(|last| *last >= seqno))
            .await
            .map(|_| ())
    }

    /// Watches the last committed seqno.
    #[must_use]
    pub fn watch_committed(&self) -> watch::Receiver<u64> {
        self.inner.shared.watch_committed()
    }

    /// Returns counters since the start.
    #[must_use]
    pub fn stats(&self) -> CommitStats {
        self.inner.shared.stats.read()
    }

    /// Returns the status of snapshots.
    #[must_use]
    pub fn snapshot_status(&self) -> SnapshotStatus {
        self.inner.shared.snapshots.status()
    }

    /// Waits until no snapshot is pending, or the ledger has stopped.
    pub async fn wait_for_snapshots(&self) -> SnapshotStatus {
        let mut status = self.inner.shared.snapshots.watch();
        let settled = status
            .wait_for(|status| !status.writing)
            .await
            .map(|status| status.clone());
        settled.unwrap_or_else(|_| self.snapshot_status())
    }

    /// Waits for a response of the commit thread, or for its end.
    async fn unless_stopped<T, E>(&self, response: impl Future<Output = Result<T, E>>) -> Result<T, SubmitError> {
        let mut stopped = self.inner.stopped.clone();
        tokio::select! {
            // A response sent before the end takes precedence.
            biased;
            done = response => done.map_err(|_| SubmitError::Stopping),
            _ = stopped.wait_for(Option::is_some) => Err(SubmitError::Stopping),
        }
    }

    /// Queues a request. The channel has capacity for all requests that [`PendingLimits`] admits.
    async fn send(&self, request: SequencerRequest) -> Result<(), SubmitError> {
        self.inner
            .requests
            .send(request)
            .await
            .map_err(|_| SubmitError::Stopping)
    }

    /// Returns the status of a transaction.
    #[must_use]
    pub fn status(&self, id: TxId) -> Status {
        let committed = self.committed().state.tx_id();
        let local = self.inner.shared.history().view_of(id.seqno);
        match (committed.seqno >= id.seqno, local == Some(id.view)) {
            (true, true) => Status::Committed,
            (true, false) => Status::Invalid,
            (false, true) => Status::Pending,
            (false, false) if committed.view > id.view => Status::Invalid,
            (false, false) => Status::Unknown,
        }
    }

    /// Returns the first transaction of each view, starting with view 1.
    #[must_use]
    pub fn view_history(&self) -> Vec<TxId> {
        self.inner.shared.history().view_history()
    }

    /// Returns the seqno of the last signature transaction.
    #[must_use]
    pub fn last_signature(&self) -> u64 {
        self.inner.shared.history().last_signature()
    }

    /// Returns the receipt of a committed transaction. Blocks on file I/O: not for async runtime threads.
    ///
    /// # Errors
    /// [`QueryError`].
    pub fn receipt(&self, id: TxId) -> Result<Receipt, QueryError> {
        self.require_committed(id)?;
        self.inner.history.receipt(id)
    }

    /// Returns the receipt as a COSE message (CCF profile of COSE receipts); for a signature transaction, the signature
    /// of the service. Blocks on file I/O.
    ///
    /// # Errors
    /// [`QueryError`].
    pub fn cose_receipt(&self, id: TxId) -> Result<Vec<u8>, QueryError> {
        self.require_committed(id)?;
        self.inner.history.cose_receipt(id)
    }

    /// Returns the ledger entry of a committed transaction. Blocks on file I/O: not for async runtime threads.
    ///
    /// # Errors
    /// [`QueryError`].
    pub fn entry(&self, id: TxId) -> Result<Vec<u8>, QueryError> {
        self.require_committed(id)?;
        self.inner.history.entry(id.seqno)
    }

    fn require_committed(&self, id: TxId) -> Result<(), QueryError> {
        match self.status(id) {
            Status::Committed => Ok(()),
            other => Err(QueryError::NotCommitted(other)),
        }
    }

    /// Returns the last transaction of the earlier service while a recovery still has to restore the private tables;
    /// `None` otherwise. Until then there are no receipts up to it.
    #[must_use]
    pub fn missing_private(&self) -> Option<TxId> {
        self.inner.shared.missing_private().map(|missing| missing.last)
    }

    /// Decrypts the private tables of the recovered transactions. `latest` is the ledger secret that the recovery shares
    /// gave. `progress` is called with the number of transactions read so far. Blocks: not for async runtime threads.
    ///
    /// # Errors
    /// `latest` is not the secret of the earlier service, or a file is damaged.
    pub fn read_private(
        &self,
        latest: AesKey,
        progress: &(dyn Fn(u64) + Sync),
    ) -> Result<PrivateTables, ReplicationError> {
        recovery::read(&self.inner.history, latest, progress)
    }

    /// Adds the private tables and the ledger secrets to the state. A transaction that has seen the tables without them
    /// conflicts.
    ///
    /// # Errors
    /// [`SubmitError::Stopping`] or [`SubmitError::NotLeader`].
    pub async fn adopt_private(&self, private: PrivateTables) -> Result<(), SubmitError> {
        let (sender, answer) = oneshot::channel();
        self.send(SequencerRequest::AdoptPrivate(Box::new(private), sender))
            .await?;
        self.unless_stopped(answer).await?
    }

    /// Returns the proof that this ledger continues a receipt for the committed transaction `id`, also while receipts of
    /// earlier transactions cannot be made. Blocks on file I/O: not for async runtime threads.
    ///
    /// # Errors
    /// [`QueryError`].
    pub fn continuity(&self, id: TxId) -> Result<Continuity, QueryError> {
        self.require_committed(id)?;
        self.inner.history.continuity(id)
    }

    /// Returns how many committed transactions are indexed. After a start from a snapshot, earlier transactions are
    /// indexed in the background. Blocks on file I/O if a ledger file could not be read earlier: not for async runtime
    /// threads.
    #[must_use]
    pub fn index_status(&self) -> IndexStatus {
        let status = self.inner.shared.history().status();
        IndexStatus {
            unreadable: status.unreadable || self.inner.history.is_damaged(),
            ..status
        }
    }

    /// Returns the seqno of the first committed write to a watched key, in the order of the range. Does not read files.
    ///
    /// # Errors
    /// [`QueryError`].
    pub fn first_write_to(&self, map: &str, key: &[u8], range: &HistoryRange) -> Result<Option<u64>, QueryError> {
        Ok(self
            .inner
            .history
            .write_seqnos(map, key, &HistoryRange { limit: 1, ..*range })?
            .first()
            .copied())
    }

    /// Returns a page of committed writes to a watched key: at least one if the range has any, at most `range.limit`,
    /// and fewer if the entries are large. Blocks on file I/O: not for async runtime threads.
    ///
    /// # Errors
    /// [`QueryError`].
    pub fn writes_to(&self, map: &str, key: &[u8], range: &HistoryRange) -> Result<HistoryPage, QueryError> {
        self.inner.history.writes_to(map, key, range)
    }

    /// Returns a page of the transactions that a query selects, newest first: at least one if there is any, at most
    /// `query.limit`, and fewer if they are large. Blocks on file I/O: not for async runtime threads.
    ///
    /// # Errors
    /// [`QueryError`].
    pub fn search(&self, query: &TransactionQuery<'_>) -> Result<TransactionPage, QueryError> {
        self.inner.history.search(query)
    }

    /// Returns committed transactions, in the given order: at least the first one, and fewer than all if they are large.
    /// Blocks on file I/O: not for async runtime threads.
    ///
    /// # Errors
    /// [`QueryError`].
    pub fn transactions(&self, seqnos: &[u64]) -> Result<Vec<HistoricalTransaction>, QueryError> {
        self.inner.history.transactions(seqnos)
    }

    /// Returns the time of a committed transaction: that of the signature that covers it, in seconds since 1970, by the
    /// clock of the node that was the leader; `None` if it is unknown, or not indexed yet.
    #[must_use]
    pub fn time_of(&self, seqno: u64) -> Option<i64> {
        self.inner.shared.history().time_of(seqno).ok().flatten()
    }

    /// Waits until the ledger has stopped, after [`Self::stop`] or because of a write error.
    ///
    /// # Errors
    /// The write error, after which the process should stop.
    pub async fn stopped(&self) -> Result<(), String> {
        let mut stopped = self.inner.stopped.clone();
        match stopped.wait_for(Option::is_some).await {
            Ok(reason) => reason.clone().unwrap_or(Ok(())),
            Err(_) => Err("the commit thread exited unexpectedly".to_owned()),
        }
    }

    /// Completes all queued requests and stops. A leader without a majority cannot complete them; it stops without doing
    /// so after twice the patience of its group.
    ///
    /// # Errors
    /// As [`Self::stopped`].
    pub async fn stop(&self) -> Result<(), String> {
        let group = &self.inner.group;
        let completes = async {
            // Fails if the commit thread has already ended.
            let _ = self.send(SequencerRequest::Stop).await;
            self.stopped().await
        };
        let result = tokio::select! {
            biased;
            result = completes => result,
            () = group.links().lost_majority() => {
                // Fails only if openraft panicked, which the panic hook has reported.
                let _ = group.raft().shutdown().await;
                // The end of openraft is an error for the commit thread, but intended.
                self.stopped().await.or(Ok(()))
            }
        };
        let thread = lock(&self.inner.thread).take();
        if let Some(thread) = thread {
            // The thread ends right after it has set `stopped`, which also reports a panic.
            let _ = tokio::task::spawn_blocking(move || thread.join()).await;
        }
        result
    }
}
