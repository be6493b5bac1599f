//! Transactions on their way: submitted, pending, committed.

use std::{sync::Arc, time::Duration};

use crypto::{AesKey, Digest};
use kv::{ReadSet, State, Tx, TxId, WriteSet};
use ledger::entry::Domains;
use limiter::{Exceeded, Limit, Limiter, Permit};
use tokio::sync::oneshot;

use crate::{SubmitError, private_tables::PrivateTables};

/// Estimated memory of a transaction in addition to its writes: read set and response channel.
const OVERHEAD: usize = 1 << 10;

/// Transactions that wait for the commit thread.
pub const PENDING: Limit = Limit::slots("pending transactions", 4096).and_bytes(128 << 20);

/// Beyond these, those with [precedence](PendingTransaction::with_precedence) and requests for an exclusive slot, so that a flood of
/// ordinary transactions does not keep members from governing. The bytes are more than the largest transaction takes.
pub const PENDING_GOVERNANCE: Limit = Limit::slots("pending governance transactions", 256).and_bytes(64 << 20);

/// A finished transaction, ready to be submitted: its read set, its write set, and the encoded writes.
///
/// The writes are encoded here, on the caller's thread, to relieve the commit thread.
pub struct PendingTransaction {
    pub(crate) reads: ReadSet,
    pub(crate) writes: WriteSet,
    pub(crate) domains: Domains,
    pub(crate) claims_digest: Digest,
    pub(crate) chunk_after: bool,
    pub(crate) snapshot: bool,
    /// Whether it is the evidence of a snapshot, which must not trigger another snapshot.
    pub(crate) is_evidence: bool,
    pub(crate) next_secret: Option<AesKey>,
    precedence: bool,
}

impl PendingTransaction {
    /// Creates a transaction from the read and write set of `tx`.
    #[must_use]
    pub fn new(tx: Tx, claims_digest: Digest) -> Self {
        let (reads, writes) = tx.into_parts();
        Self::of(reads, writes, claims_digest)
    }

    /// Creates the evidence of a snapshot with this digest.
    pub(crate) fn evidence(writes: WriteSet, digest: Digest) -> Self {
        Self {
            is_evidence: true,
            ..Self::of(ReadSet::default(), writes, digest)
        }
    }

    fn of(reads: ReadSet, writes: WriteSet, claims_digest: Digest) -> Self {
        let domains = Domains::from_writes(&writes);
        Self {
            reads,
            writes,
            domains,
            claims_digest,
            chunk_after: false,
            snapshot: false,
            is_evidence: false,
            next_secret: None,
            precedence: false,
        }
    }

    /// Ends the chunk file after the signature of this transaction.
    #[must_use]
    pub fn with_chunk_after(mut self) -> Self {
        self.chunk_after = true;
        self
    }

    /// Requests a snapshot after the signature of this transaction, if snapshots are enabled. The chunk file ends
    /// there.
    #[must_use]
    pub fn with_snapshot(mut self) -> Self {
        self.snapshot = true;
        self
    }

    /// Makes `secret` the ledger secret after this transaction. The secret must be new and already stored durably, and
    /// the transaction must write the record that introduces it (a rekey).
    #[must_use]
    pub fn with_next_secret(mut self, secret: AesKey) -> Self {
        self.next_secret = Some(secret);
        self
    }

    /// Allows the transaction to use reserved queue capacity, so that a flood of application requests cannot block
    /// governance.
    #[must_use]
    pub fn with_precedence(mut self) -> Self {
        self.precedence = true;
        self
    }

    /// Returns whether it reads or writes a private map.
    pub(crate) fn uses_private(&self) -> bool {
        let mut written = self.writes.maps().map(|(name, _)| name);
        written.any(|name| !kv::is_public(name)) || self.reads.map_names().into_iter().any(|name| !kv::is_public(name))
    }

    /// Estimates the memory of a queued transaction, whose values exist both as write set and as encoded bytes.
    pub(crate) fn memory(&self) -> usize {
        2 * self.domains.entry_len() + OVERHEAD
    }
}

/// Committed state: signed and durable on a majority. It always ends with a signature transaction.
#[derive(Debug, Clone)]
pub struct CommittedState {
    /// All maps.
    pub state: State,
    /// Merkle root over all transactions, including the last signature.
    pub root: Digest,
}

/// Admits transactions to the queue of the commit thread.
pub(crate) struct PendingLimits {
    ordinary: Limiter,
    governance: Limiter,
}

impl PendingLimits {
    pub(crate) fn new() -> Self {
        Self {
            ordinary: Limiter::new(PENDING),
            governance: Limiter::new(PENDING_GOVERNANCE),
        }
    }

    /// Admits a transaction until the permit is dropped.
    ///
    /// # Errors
    /// [`SubmitError::Busy`]
    pub(crate) fn admit(&self, transaction: &PendingTransaction) -> Result<Permit, SubmitError> {
        let bytes = u64::try_from(transaction.memory()).unwrap_or(u64::MAX);
        let permit = self.ordinary.admit_bytes(bytes);
        let permit = if transaction.precedence {
            permit.or_else(|_| self.governance.admit_bytes(bytes))
        } else {
            permit
        };
        permit.map_err(|exceeded| self.busy(exceeded))
    }

    /// Admits a request for an exclusive slot.
    ///
    /// # Errors
    /// [`SubmitError::Busy`]
    pub(crate) fn admit_exclusive(&self) -> Result<Permit, SubmitError> {
        self.governance.admit().map_err(|exceeded| self.busy(exceeded))
    }

    fn busy(&self, _: Exceeded) -> SubmitError {
        SubmitError::Busy {
            waiting: self.ordinary.in_use(),
        }
    }
}

// Requests to the commit thread.

/// Upper bound for the time that an [`ExclusiveSlot`] can be held.
pub const MAX_SLOT_HOLD: Duration = Duration::from_secs(10);

/// Maximum size of a transaction, in bytes of ledger.
const MAX_TRANSACTION_BYTES: usize = 16 << 20;

pub(crate) type Responder = oneshot::Sender<Result<TxId, SubmitError>>;

/// A transaction with the channel for its outcome.
pub(crate) struct Submission {
    pub(crate) transaction: PendingTransaction,
    pub(crate) answer: Responder,
    /// Capacity that it occupies while it is queued; `None` where another bound applies.
    pub(crate) permit: Option<Permit>,
}

impl Submission {
    /// Creates a submission and the receiver of its outcome. Fails if the transaction exceeds the maximum size.
    pub(crate) fn new(
        transaction: PendingTransaction,
    ) -> Result<(Self, oneshot::Receiver<Result<TxId, SubmitError>>), SubmitError> {
        let bytes = transaction.domains.entry_len();
        let limit = MAX_TRANSACTION_BYTES;
        if bytes > limit {
            return Err(SubmitError::TooLarge { bytes, limit });
        }
        let (answer, receiver) = oneshot::channel();
        Ok((
            Self {
                transaction,
                answer,
                permit: None,
            },
            receiver,
        ))
    }

    /// Attaches the capacity that the submission occupies while it is queued.
    pub(crate) fn with_permit(mut self, permit: Permit) -> Self {
        self.permit = Some(permit);
        self
    }
}

/// A request to the commit thread.
pub(crate) enum SequencerRequest {
    /// Order this transaction.
    Submit(Box<Submission>),
    /// Grant an exclusive slot.
    ExclusiveSlot(SlotRequest),
    /// Add the private tables of a recovered ledger.
    AdoptPrivate(Box<PrivateTables>, oneshot::Sender<Result<(), SubmitError>>),
    /// Complete the requests before this one, then stop.
    Stop,
}

/// Request for an [`ExclusiveSlot`].
pub(crate) struct SlotRequest {
    pub(crate) grant: oneshot::Sender<Result<ExclusiveSlot, SubmitError>>,
    pub(crate) limit: Duration,
    /// Capacity that the request occupies while it is queued.
    pub(crate) _permit: Permit,
}

/// Exclusive right to submit the next transaction. While the slot is held, no other transaction is ordered and none is
/// in flight.
///
/// Creating a proposal needs this under load, because a proposal ID is derived from the Merkle root directly before its
/// transaction. The slot is released when it is dropped or when its time limit expires.
pub struct ExclusiveSlot {
    committed: Arc<CommittedState>,
    submit: oneshot::Sender<Submission>,
}

impl ExclusiveSlot {
    pub(crate) fn new(committed: Arc<CommittedState>, submit: oneshot::Sender<Submission>) -> Self {
        Self { committed, submit }
    }

    /// Returns the state that the next transaction follows.
    #[must_use]
    pub fn committed(&self) -> &Arc<CommittedState> {
        &self.committed
    }

    /// Submits the transaction and waits until it is signed, durable and committed.
    ///
    /// # Errors
    /// As [`crate::Replica::submit`]. A conflict can occur only after the time limit has expired.
    pub async fn submit(self, transaction: PendingTransaction) -> Result<TxId, SubmitError> {
        let (submission, answer) = Submission::new(transaction)?;
        match self.submit.send(submission) {
            Ok(()) => answer.await.map_err(|_| SubmitError::Stopping)?,
            Err(_) => Err(SubmitError::Conflict {
                why: kv::ReadConflict::StaleBase {
                    expected: self.committed.state.tx_id(),
                    actual: TxId::default(),
                },
                head: Box::new(self.committed.state.clone()),
            }),
        }
    }
}

/// Status of a transaction, as in CCF.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Status {
    /// Signed and durable on a quorum: final.
    Committed,
    /// Another transaction has this seqno: final.
    Invalid,
    /// Ordered, but not committed yet.
    Pending,
    /// Not known to this node.
    Unknown,
}

#[cfg(test)]
mod tests {
    use kv::{State, Tx};

    use super::*;

    fn transaction(bytes: usize) -> PendingTransaction {
        let mut tx = Tx::new(State::default());
        tx.put("public:m", "k", vec![0; bytes]);
        PendingTransaction::new(tx, [0; 32])
    }

    #[test]
    fn governance_transactions_have_slots_of_their_own() {
        let limits = PendingLimits::new();
        let mut permits: Vec<Permit> = (0..PENDING.slots)
            .map(|_| limits.admit(&transaction(10)).unwrap())
            .collect();
        let refused = limits.admit(&transaction(10)).err();
        assert!(
            matches!(refused, Some(SubmitError::Busy { waiting }) if waiting == PENDING.slots),
            "{refused:?}"
        );
        let urgent = transaction(10).with_precedence();
        permits.extend((0..PENDING_GOVERNANCE.slots).map(|number| match number % 2 {
            0 => limits.admit(&urgent).unwrap(),
            _ => limits.admit_exclusive().unwrap(),
        }));
        assert!(limits.admit(&urgent).is_err() && limits.admit_exclusive().is_err());
        permits.clear();
        assert!(limits.admit(&transaction(10)).is_ok());
    }

    #[test]
    fn bytes_are_bounded_and_the_largest_transaction_fits() {
        let limits = PendingLimits::new();
        let largest = transaction(16 << 20);
        let mut permits = Vec::new();
        while let Ok(permit) = limits.admit(&largest) {
            permits.push(permit);
        }
        assert_eq!(permits.len(), PENDING.bytes as usize / largest.memory());
        permits.push(limits.admit(&largest.with_precedence()).unwrap());
        assert!(limits.admit(&transaction(16 << 20).with_precedence()).is_err());
        permits.truncate(1);
        assert!(limits.admit(&transaction(16 << 20)).is_ok());
    }
}
