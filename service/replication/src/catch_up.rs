//! Brings a node up to date that lacks transactions which the leader has purged from its raft log.
//!
//! The leader sends a raft snapshot, which names only the end of a complete chunk. openraft counts a follower as up to
//! date as soon as it begins to install a snapshot, and a vote must not count for transactions that are on no disk. So the
//! receiver fetches the chunk files first and applies them like replicated batches, one at a time, and openraft hears of
//! the snapshot afterwards. An interrupted transfer continues after the last batch, on this or another leader's demand.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use kv::TxId;
use ledger::LedgerError;
use tokio::{task::JoinHandle, time::timeout};

use crate::{
    ReplicationError, Result, Transport,
    background::lock,
    failpoints::{self, Failpoint},
    shared::ReplicaState,
    state_machine::{SnapshotContent, StateMachine},
    store::ChunkPosition,
    transfer::{FileSource, SignedBatches},
};

/// Maximum time for which the leader waits for a response. It asks again later.
const MAX_WAIT: Duration = Duration::from_secs(1);

/// The chunk files of a raft snapshot are not on this node yet.
#[derive(Debug, thiserror::Error)]
#[error("the ledger ends at seqno {have}; chunk files up to seqno {wanted} are still being fetched")]
pub(crate) struct StillFetching {
    have: u64,
    wanted: u64,
}

/// Fetches the chunk files of raft snapshots.
pub(crate) struct CatchUp {
    machine: StateMachine,
    shared: Arc<ReplicaState>,
    transport: Arc<dyn Transport>,
    /// The transfer that runs, or the last one.
    running: Mutex<Option<JoinHandle<()>>>,
}

impl CatchUp {
    pub(crate) fn new(machine: StateMachine, shared: Arc<ReplicaState>, transport: Arc<dyn Transport>) -> Self {
        Self {
            machine,
            shared,
            transport,
            running: Mutex::default(),
        }
    }

    /// Returns the last transaction that this node has applied.
    pub(crate) fn last(&self) -> TxId {
        self.shared.committed().state.tx_id()
    }

    /// Ensures that the transactions of a raft snapshot are in the ledger files of this node, and fetches them if needed:
    /// from the sender, or else from another one of `members`.
    ///
    /// # Errors
    /// [`StillFetching`] after a short time. The transfer continues.
    pub(crate) async fn prepare(
        &self,
        members: impl Iterator<Item = String>,
        snapshot: &[u8],
    ) -> Result<(), StillFetching> {
        // openraft reports malformed data.
        let Ok(SnapshotContent {
            seqno: wanted, node, ..
        }) = SnapshotContent::from_bytes(snapshot)
        else {
            return Ok(());
        };
        let mut committed = self.shared.watch_committed();
        if *committed.borrow() >= wanted || self.machine.lock().await.has_failed() {
            return Ok(());
        }
        let others = members
            .filter(|member| *member != node && !member.is_empty())
            .collect::<Vec<_>>();
        self.start([vec![node], others].concat(), wanted);
        let reached = timeout(MAX_WAIT, committed.wait_for(|last| *last >= wanted)).await;
        let is_reached = reached.is_ok_and(|reached| reached.is_ok());
        if is_reached || failpoints::active(Failpoint::InstalledSnapshotTruncated) {
            return Ok(());
        }
        Err(StillFetching {
            have: *self.shared.watch_committed().borrow(),
            wanted,
        })
    }

    /// Starts a transfer, unless one is running.
    fn start(&self, nodes: Vec<String>, wanted: u64) {
        let mut running = lock(&self.running);
        if running.as_ref().is_some_and(|running| !running.is_finished()) {
            return;
        }
        let machine = self.machine.clone();
        let mut source = FileSource::new(self.transport.clone(), nodes);
        *running = Some(tokio::spawn(async move {
            tracing::info!(
                wanted,
                "this node has fallen behind; fetching chunk files from another node"
            );
            for _ in 0..source.len() {
                let Err(why) = fetch(&machine, &mut source, wanted).await else {
                    return tracing::info!(wanted, "finished fetching chunk files");
                };
                if let ReplicationError::Transfer(_) = why {
                    // All nodes were asked. The leader will demand the files again.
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
        lock(&self.running)
            .take()
            .into_iter()
            .for_each(|running| running.abort());
    }
}

/// Fetches and applies transactions up to the end of a chunk, `wanted`.
async fn fetch(machine: &StateMachine, source: &mut FileSource, wanted: u64) -> Result {
    let (mut position, mut next) = machine.lock().await.next_position();
    let invalid = |start: u64, why| ReplicationError::ledger("chunk file from another node", start, why);
    let mut batches = SignedBatches::default();
    while next <= wanted {
        let piece = source.chunk(position).await?;
        position.offset += piece.entries.len() as u64;
        batches.0.push(&piece.entries).map_err(|why| invalid(next, why))?;
        while let Some(batch) = batches.next().map_err(|why| invalid(next, why))? {
            let mut applier = machine.lock().await;
            if !applier.append_fetched(next, &batch)? {
                // The raft log has provided it, so it may provide the rest as well.
                return Ok(());
            }
            next = applier.next_position().1;
            drop(applier);
            if failpoints::active(Failpoint::InstalledSnapshotTruncated) {
                return Ok(());
            }
            // Lets messages of the leader pass.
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
