use std::sync::Arc;

use crypto::{Certificate, Digest};
use kv::{TxId, UNIT_KEY};
use ledger::{entry, tables};
use openraft::{BasicNode, LogId, SnapshotMeta, StoredMembership};

use crate::{
    CommittedState, ReplicationError, Result,
    background::catch_panic,
    checkpoint::{Checkpoint, CheckpointFile, ChunkEnd},
    current_secret::check_genuine,
    failpoints::{self, Failpoint},
    format::check_format,
    history_index::{HistoryIndex, SigningTime},
    loader::LogPosition,
    replay::DecodedEntry,
    sealer::{self, BatchContent},
    service,
    shared::{InFlightBatch, ReplicaState},
    snapshots::{SnapshotCopies, SnapshotJob},
    store::{ChunkPosition, LedgerStore},
};

/// Appends committed batches to this node's ledger.
pub(crate) struct Applier {
    shared: Arc<ReplicaState>,
    store: LedgerStore,
    checkpoint: Arc<CheckpointFile>,
    last_applied: Option<LogId<u64>>,
    membership: StoredMembership<u64, BasicNode>,
    /// Reproduces the leader's snapshots. `None` if snapshots are disabled.
    copies: Option<SnapshotCopies>,
    /// The error, if a batch could not be written. The ledger files may then contain part of the batch, so the
    /// node must stop.
    failed: Option<String>,
}

impl Applier {
    pub(super) fn new(
        shared: Arc<ReplicaState>,
        store: LedgerStore,
        checkpoint: Arc<CheckpointFile>,
        (last_applied, membership): LogPosition,
        copies: Option<SnapshotCopies>,
    ) -> Self {
        shared.set_chunk_bytes(store.chunk_bytes());
        Self { shared, store, checkpoint, last_applied, membership, copies, failed: None }
    }

    /// Returns the last applied Raft log entry, and the membership as of that entry.
    pub(super) fn position(&self) -> LogPosition {
        (self.last_applied, self.membership.clone())
    }

    pub(super) fn set_membership(&mut self, membership: StoredMembership<u64, BasicNode>) {
        self.membership = membership;
    }

    pub(super) fn set_applied(&mut self, log_id: LogId<u64>) {
        self.last_applied = Some(log_id);
    }

    /// Applies a batch, converting any panic into an error. openraft would not detect a panic here, so clients would
    /// wait forever.
    pub(super) fn apply(&mut self, log_id: LogId<u64>, content: &BatchContent) -> Result {
        self.check_usable()?;
        catch_panic(ReplicationError::Panicked, || self.apply_batch(log_id, content))
            .inspect_err(|why| self.failed = Some(why.to_string()))
    }

    fn apply_batch(&mut self, log_id: LogId<u64>, content: &BatchContent) -> Result {
        let last = self.shared.committed().state.tx_id();
        if !content.follows(last, log_id.leader_id.term) {
            // Skip the batch, but do not warn if it merely repeats transactions that are already in the ledger. A node
            // that has fetched chunk files also receives Raft log entries with the same transactions.
            if content.first.seqno > last.seqno || content.first.view > last.view {
                tracing::warn!(first = %content.first, "skipping a stale batch");
            }
            return Ok(());
        }
        match self.shared.pop_in_flight(content.first) {
            Some(batch) => {
                // This node sealed the batch, so it is the leader and takes its own snapshots. Discard the states that
                // it retained for reproducing another leader's snapshots.
                self.copies.iter().for_each(SnapshotCopies::clear);
                self.append_and_publish(Some(log_id), &content.entries, batch)
            }
            None => self.apply_replicated(log_id, &content.entries),
        }
    }

    /// Applies a batch that another node has sealed.
    fn apply_replicated(&mut self, log_id: LogId<u64>, entries: &[u8]) -> Result {
        // Another node sealed this batch, so discard any uncommitted transactions from this node's own time as leader.
        self.shared.discard_uncommitted();
        let batch = self.decode_batch(entries, None)?;
        let first = batch.first.seqno;
        let end = batch.entries.last().map(|last| last.1).filter(|_| batch.ends_chunk);
        self.append_and_publish(Some(log_id), entries, batch)?;
        self.copy_snapshot(first, end);
        if failpoints::active(Failpoint::ReplicatedBatchAppendedTwice) {
            self.store.append(self.shared.committed().state.tx_id().seqno + 1, entries)?;
        }
        Ok(())
    }

    /// Reproduces the leader's snapshot if a batch contains its evidence. `first` is the batch's first seqno. If the
    /// batch ends a chunk, `end` is the Merkle leaf of its last transaction.
    fn copy_snapshot(&self, first: u64, end: Option<Digest>) {
        let Some(copies) = &self.copies else { return };
        let committed = self.shared.committed();
        copies.write_announced(&committed.state, first);
        if let Some(leaf) = end {
            copies.keep(SnapshotJob {
                committed,
                leaf,
                views: self.shared.history().view_history(),
                secrets: self.shared.secrets(),
                evidence: None,
            });
        }
    }

    /// Returns the chunk file position and the seqno of the next transaction.
    pub(crate) fn next_position(&self) -> (ChunkPosition, u64) {
        let next = self.shared.committed().state.tx_id().seqno + 1;
        (self.store.next_position(next), next)
    }

    /// Applies a signed batch fetched from another node's chunk file. Returns `false` if the batch does not start at
    /// the next seqno, which happens when the Raft log has delivered the same transactions in the meantime.
    ///
    /// # Errors
    /// Fails if the batch is invalid, in which case another copy of the file is needed. Also fails if this node cannot
    /// write, after which all calls to [`Self::apply`] and [`Self::install`] fail too.
    pub(crate) fn append_fetched(&mut self, first: u64, entries: &[u8], signer: Option<&Certificate>) -> Result<bool> {
        self.check_usable()?;
        if self.shared.committed().state.tx_id().seqno + 1 != first {
            return Ok(false);
        }
        self.shared.discard_uncommitted();
        let batch = catch_panic(ReplicationError::Panicked, || self.decode_batch(entries, signer))?;
        let appended = catch_panic(ReplicationError::Panicked, || self.append_and_publish(None, entries, batch));
        self.failed = appended.err().map(|why| why.to_string());
        self.check_usable().map(|()| true)
    }

    /// Marks the node as stopped, so that all further batches are rejected. Returns any earlier failure.
    pub(crate) fn stop(&mut self) -> Option<String> {
        self.failed.replace("the node has stopped".to_owned())
    }

    /// Returns whether this node can no longer write to its ledger.
    pub(crate) fn has_failed(&self) -> bool {
        self.failed.is_some()
    }

    fn check_usable(&self) -> Result {
        self.failed.clone().map_or(Ok(()), |why| Err(ReplicationError::Raft(why)))
    }

    /// Installs a Raft snapshot whose transactions are already in the ledger files.
    pub(super) fn install(&mut self, meta: &SnapshotMeta<u64, BasicNode>, end: ChunkEnd) -> Result {
        self.check_usable()?;
        let committed = self.shared.committed();
        let last = committed.state.tx_id().seqno;
        if !failpoints::active(Failpoint::InstalledSnapshotTruncated) {
            if last < end.seqno {
                let missing = format!("the ledger ends at seqno {last}, before the installed seqno {}", end.seqno);
                return Err(ReplicationError::Raft(missing));
            }
            if last == end.seqno && end.root.is_some_and(|root| root != committed.root) {
                return Err(ReplicationError::Forked { seqno: last });
            }
        }
        let membership = meta.last_membership.clone();
        (self.membership, self.last_applied) = (membership.clone(), meta.last_log_id);
        self.checkpoint.write(Checkpoint::new(end, meta.last_log_id, membership))
    }

    /// Decodes a batch's entries, the last of which must be a signature transaction, by `signer` if one is given.
    fn decode_batch(&self, entries: &[u8], signer: Option<&Certificate>) -> Result<InFlightBatch> {
        let mut state = self.shared.committed().state.clone();
        let mut tree = self.shared.history().tree().clone();
        let mut keys = self.shared.keys();
        let mut found = Vec::new();
        let mut first = None;
        let mut is_signed = false;
        let mut last_flags = 0;
        for entry in sealer::split(state.tx_id().seqno + 1, entries) {
            let (seqno, bytes) = entry?;
            let failed = |why| ReplicationError::ledger("Raft log", seqno, why);
            let DecodedEntry { tx_id, writes, leaf, flags, signature } =
                keys.read(state.tx_id(), &tree, bytes).map_err(failed)?;
            self.shared.record_pending_writes(seqno, &writes);
            state.apply(tx_id, &writes);
            tree.append(leaf);
            found.push((bytes.len(), leaf));
            first.get_or_insert(tx_id);
            (is_signed, last_flags) = (signature.is_some(), flags);
        }
        let Some(first) = first.filter(|_| is_signed) else {
            let last = self.shared.committed().state.tx_id().seqno;
            return Err(ReplicationError::Raft(format!("the entries after seqno {last} do not end with a signature")));
        };
        if let Some(signer) = signer {
            check_genuine(&state, signer, &keys.secrets)?;
        }
        check_format(&state)?;
        if !failpoints::active(Failpoint::ReplicatedRekeyIgnored) {
            self.shared.set_replicated_secrets(keys.secrets, state.tx_id().seqno);
        }
        let ends_chunk =
            last_flags & entry::FLAG_CHUNK_AFTER != 0 && !failpoints::active(Failpoint::ReplicatedChunkEndIgnored);
        // The batch's last transaction has just written its COSE signature to the state, so read the signing time from
        // there.
        let cose = state.get(tables::COSE_SIGNATURES, &UNIT_KEY);
        let time = SigningTime::read(cose.map(|stored| stored.value.as_ref()));
        let committed = Arc::new(CommittedState { state, root: tree.root() });
        Ok(InFlightBatch { first, entries: found, time, ends_chunk, committed, answers: Vec::new() })
    }

    /// Appends entries to the ledger files and publishes the resulting state. `log_id` is the entries' Raft log
    /// position, if the log can be purged up to that position.
    fn append_and_publish(&mut self, log_id: Option<LogId<u64>>, entries: &[u8], batch: InFlightBatch) -> Result {
        let offset = self.store.append(batch.first.seqno, entries)?;
        if log_id.is_some() {
            self.shared.add_log_bytes(entries.len());
        }
        let last = batch.committed.state.tx_id();
        index_entries(&mut self.shared.history_mut(), batch.first, offset, &batch.entries, batch.time);
        if batch.ends_chunk {
            self.complete_chunk(ChunkEnd { seqno: last.seqno, root: Some(batch.committed.root) }, log_id)?;
        }
        let unreadable = |why| ReplicationError::ledger("chunk files", last.seqno, why);
        if self.store.is_recovering()
            && service::recovery_start_seqno(&batch.committed.state).map_err(unreadable)?.is_none()
        {
            self.store.end_recovery()?;
        }
        self.shared.set_chunk_bytes(self.store.chunk_bytes());
        // Hold on to the previous state, so that the clients receive their responses before any time is spent freeing
        // it.
        let _previous = self.shared.publish(batch.committed);
        if batch.ends_chunk {
            self.shared.chunk_completed();
        }
        for (tx_id, answer) in batch.answers {
            // Ignore a failure to respond, because the client may have disconnected.
            let _ = answer.send(Ok(tx_id));
        }
        self.shared.notify_watchers();
        Ok(())
    }

    fn complete_chunk(&mut self, end: ChunkEnd, log_id: Option<LogId<u64>>) -> Result {
        let checkpoint = log_id.map(|log_id| Checkpoint::new(end, Some(log_id), self.membership.clone()));
        if failpoints::active(Failpoint::CheckpointBeforeChunk) {
            checkpoint.iter().cloned().try_for_each(|checkpoint| self.checkpoint.write(checkpoint))?;
        }
        self.store.complete(end.seqno)?;
        checkpoint.map_or(Ok(()), |checkpoint| self.checkpoint.write(checkpoint))
    }
}

fn index_entries(
    history: &mut HistoryIndex,
    first: TxId,
    mut offset: u64,
    entries: &[(usize, Digest)],
    time: SigningTime,
) {
    for (length, leaf) in entries {
        history.append(first.view, offset, *leaf);
        offset += *length as u64;
    }
    history.mark_signature(time);
}
