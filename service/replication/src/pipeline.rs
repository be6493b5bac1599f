//! Tracks the batches that a leader has proposed to openraft, and decides when the next batch may follow them.

use std::{collections::VecDeque, sync::Arc};

use kv::TxId;
use openraft::{Raft, raft::ClientWriteResult};
use tokio::sync::{oneshot, watch};

use crate::{
    shared::ReplicaState,
    types::{Batch, TypeConfig, raft_error},
};

/// Maximum number of batches that openraft has not confirmed. openraft handles proposals before its timers and its
/// peers' responses, so an unbroken stream of proposals would starve them.
const MAX_UNCONFIRMED: usize = 8;

/// Minimum number of transactions in a batch that follows an uncommitted batch. The simulations have few clients, so
/// their batches overlap at any size.
const MIN_OVERLAPPING: usize = if cfg!(feature = "failpoints") { 1 } else { 16 };

/// Reason why this node's term as leader ended, other than a stop request.
#[derive(derive_more::From)]
pub(crate) enum TermEnd {
    /// Another node is the leader, or an election is in progress.
    LeadershipLost,
    #[from]
    Failed(String),
}

struct ProposedBatch {
    signature: TxId,
    transactions: usize,
    confirmation: oneshot::Receiver<ClientWriteResult<TypeConfig>>,
}

/// The proposed batches of one term, oldest first. The state machine responds to their clients, so nothing here can
/// acknowledge a transaction.
pub(crate) struct Pipeline {
    raft: Raft<TypeConfig>,
    shared: Arc<ReplicaState>,
    committed: watch::Receiver<u64>,
    unconfirmed: VecDeque<ProposedBatch>,
}

impl Pipeline {
    pub(crate) fn new(raft: Raft<TypeConfig>, shared: Arc<ReplicaState>) -> Self {
        Self { raft, committed: shared.watch_committed(), shared, unconfirmed: VecDeque::new() }
    }

    /// Returns whether a batch with this many transactions should be proposed now.
    ///
    /// A batch costs two signatures and a sync, whatever its size. It therefore follows an uncommitted batch only if it
    /// is at least as large, which keeps batches from shrinking under load.
    pub(crate) fn admits(&self, transactions: usize) -> bool {
        let committed = *self.committed.borrow();
        let batches = self.unconfirmed.iter();
        let mut uncommitted = batches.filter(|batch| batch.signature.seqno > committed);
        self.unconfirmed.len() < MAX_UNCONFIRMED
            && match (uncommitted.next(), uncommitted.next()) {
                (None, _) => true,
                (Some(previous), None) => transactions >= previous.transactions.max(MIN_OVERLAPPING),
                (Some(_), Some(_)) => false,
            }
    }

    /// Proposes a batch that ends with the transaction `signature`, without waiting for its commit.
    pub(crate) async fn propose(&mut self, batch: Batch, signature: TxId, transactions: usize) -> Result<(), TermEnd> {
        let confirmation = self.raft.client_write_ff(batch).await;
        self.unconfirmed.push_back(ProposedBatch {
            signature,
            transactions,
            confirmation: confirmation.map_err(|why| raft_error(&self.raft, why))?,
        });
        Ok(())
    }

    /// Waits until a batch is committed or confirmed, and forever if there is no batch. It is safe to cancel.
    ///
    /// openraft confirms a committed batch only after it has synced the next one, which is too late to keep the disk
    /// busy.
    pub(crate) async fn progress(&mut self) -> Result<(), TermEnd> {
        let Some(oldest) = self.unconfirmed.front_mut() else {
            return std::future::pending().await;
        };
        let confirmation = tokio::select! {
            biased;
            confirmation = &mut oldest.confirmation => confirmation,
            Ok(()) = self.committed.changed() => return Ok(()),
        };
        let (signature, transactions) = (oldest.signature, oldest.transactions);
        self.unconfirmed.pop_front();
        confirmation.map_err(|why| raft_error(&self.raft, why))?.map_err(|_| TermEnd::LeadershipLost)?;
        if self.shared.committed().state.tx_id() < signature {
            return Err(format!("the batch ending at {signature} was skipped because it is stale").into());
        }
        self.shared.stats.record_batch(transactions);
        Ok(())
    }

    /// Waits until all proposed batches are committed and confirmed.
    pub(crate) async fn drain(&mut self) -> Result<(), TermEnd> {
        while !self.unconfirmed.is_empty() {
            self.progress().await?;
        }
        Ok(())
    }
}
