//! Catch-up for a node that is missing transactions which the leader has already purged from its Raft log.
//!
//! The leader sends a Raft snapshot that contains no ledger data, only the position where a complete chunk ends.
//! openraft considers a follower up to date as soon as the follower starts installing a snapshot, but a follower must
//! not count towards the quorum for transactions that are not on its disk. The receiver therefore first fetches the
//! chunk files and applies them one batch at a time, like replicated batches, and only then passes the snapshot to
//! openraft. An interrupted transfer resumes after the last applied batch when any leader sends a snapshot again.

use std::{sync::Arc, time::Duration};

use crypto::Certificate;
use kv::TxId;
use ledger::LedgerError;
use parking_lot::Mutex;
use tokio::{task::JoinHandle, time::timeout};

use crate::{
    ReplicationError, Result, Transport,
    failpoints::{self, Failpoint},
    shared::ReplicaState,
    state_machine::{SnapshotContent, StateMachine},
    store::ChunkPosition,
    transfer::{FileSource, SignedBatches},
};

/// Maximum time to keep the leader waiting for a response during a transfer. The leader retries later.
const MAX_WAIT: Duration = Duration::from_secs(1);

/// Error returned while the chunk files covered by a Raft snapshot are still being downloaded.
#[derive(Debug, thiserror::Error)]
#[error("the ledger ends at seqno {have}; chunk files up to seqno {wanted} are still being fetched")]
pub(crate) struct StillFetching {
    have: u64,
    wanted: u64,
}

/// Downloads the chunk files that a Raft snapshot covers.
pub(crate) struct CatchUp {
    machine: StateMachine,
    shared: Arc<ReplicaState>,
    transport: Arc<dyn Transport>,
    required_signer: Option<Certificate>,
    /// The current or most recent transfer task.
    running: Mutex<Option<JoinHandle<()>>>,
}

impl CatchUp {
    pub(crate) fn new(
        machine: StateMachine,
        shared: Arc<ReplicaState>,
        transport: Arc<dyn Transport>,
        required_signer: Option<Certificate>,
    ) -> Self {
        Self { machine, shared, transport, required_signer, running: Mutex::default() }
    }

    pub(crate) fn last_applied(&self) -> TxId {
        self.shared.committed().state.tx_id()
    }

    /// Ensures that this node's ledger files contain the transactions covered by a Raft snapshot. Missing transactions
    /// are fetched from the snapshot's sender, falling back to the other `members`.
    ///
    /// # Errors
    /// Returns [`StillFetching`] if the transfer does not finish within a short time. The transfer continues in the
    /// background.
    pub(crate) async fn prepare(
        &self,
        members: impl Iterator<Item = String>,
        snapshot: &[u8],
    ) -> Result<(), StillFetching> {
        // If the snapshot cannot be parsed, there is nothing to fetch. openraft reports the error when it installs the
        // snapshot.
        let Ok(SnapshotContent { seqno: wanted, node, .. }) = SnapshotContent::from_bytes(snapshot) else {
            return Ok(());
        };
        let mut committed = self.shared.watch_committed();
        if *committed.borrow() >= wanted || self.machine.lock().await.has_failed() {
            return Ok(());
        }
        let others = members.filter(|member| *member != node && !member.is_empty()).collect::<Vec<_>>();
        self.start([vec![node], others].concat(), wanted);
        let reached = timeout(MAX_WAIT, committed.wait_for(|last| *last >= wanted)).await;
        let is_reached = reached.is_ok_and(|reached| reached.is_ok());
        if is_reached || failpoints::active(Failpoint::InstalledSnapshotTruncated) {
            return Ok(());
        }
        Err(StillFetching { have: *self.shared.watch_committed().borrow(), wanted })
    }

    /// Starts a chunk file transfer unless a transfer is already running.
    fn start(&self, nodes: Vec<String>, wanted: u64) {
        let mut running = self.running.lock();
        if running.as_ref().is_some_and(|running| !running.is_finished()) {
            return;
        }
        let machine = self.machine.clone();
        let signer = self.required_signer.clone();
        let mut source = FileSource::new(self.transport.clone(), nodes);
        *running = Some(tokio::spawn(async move {
            tracing::info!(wanted, "this node has fallen behind; fetching chunk files from another node");
            for _ in 0..source.len() {
                let Err(why) = fetch(&machine, &mut source, wanted, signer.as_ref()).await else {
                    return tracing::info!(wanted, "finished fetching chunk files");
                };
                if let ReplicationError::Transfer(_) = why {
                    // A `Transfer` error means that every other node has been tried. The download restarts when the
                    // leader resends its Raft snapshot.
                    return tracing::warn!(error = %why, "cannot fetch chunk files");
                }
                tracing::warn!(error = %why, "cannot fetch chunk files; another node may have them");
                source.skip_node();
            }
        }));
    }
}

impl Drop for CatchUp {
    fn drop(&mut self) {
        self.running.lock().take().into_iter().for_each(|running| running.abort());
    }
}

/// Fetches and applies transactions up to seqno `wanted`, which must be the end of a chunk.
async fn fetch(machine: &StateMachine, source: &mut FileSource, wanted: u64, signer: Option<&Certificate>) -> Result {
    let (mut position, mut next) = machine.lock().await.next_position();
    let invalid = |start: u64, why| ReplicationError::ledger("chunk file from another node", start, why);
    let mut batches = SignedBatches::default();
    while next <= wanted {
        let piece = source.chunk(position).await?;
        position.offset += piece.entries.len() as u64;
        batches.0.push(&piece.entries).map_err(|why| invalid(next, why))?;
        while let Some(batch) = batches.next().map_err(|why| invalid(next, why))? {
            let mut applier = machine.lock().await;
            if !applier.append_fetched(next, &batch, signer)? {
                // Stop fetching. This batch has already arrived through the Raft log, which may deliver the remaining
                // batches too.
                return Ok(());
            }
            next = applier.next_position().1;
            drop(applier);
            if failpoints::active(Failpoint::InstalledSnapshotTruncated) {
                return Ok(());
            }
            // Yield so that messages from the leader can be processed.
            tokio::task::yield_now().await;
        }
        if position.offset >= piece.end {
            position = ChunkPosition::start_of(next);
            let is_complete = batches.0.is_empty() && piece.last + 1 == next;
            if !is_complete || machine.lock().await.next_position() != (position, next) {
                return Err(invalid(next, LedgerError::Truncated { field: "chunk" }));
            }
        }
    }
    Ok(())
}
