//! Types for each stage of a transaction, from submission to commit.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};

use crypto::{AesKey, Digest};
use kv::{ReadSet, State, Tx, TxId, WriteSet};
use ledger::entry::Domains;
use limiter::{Limit, LimitExceeded, Limiter, Permit};
use tokio::sync::oneshot;

use crate::{SubmitError, private_tables::PrivateTables};

/// Estimated memory, in bytes, that a transaction uses for its read set and response channel.
const OVERHEAD: usize = 1 << 10;

/// Limit on the transactions queued for the commit thread.
pub const PENDING: Limit = Limit::slots("pending transactions", 4096).and_bytes(128 << 20);

/// Additional queue capacity reserved for transactions with [precedence](PendingTransaction::with_precedence) and for
/// [`SlotPurpose::Governance`], so that a flood of ordinary transactions cannot block governance. The byte limit is
/// large enough for the largest possible transaction.
pub const PENDING_GOVERNANCE: Limit = Limit::slots("pending governance transactions", 256).and_bytes(64 << 20);

/// Limit on the queued requests for [`SlotPurpose::ContendedWrite`]. Each takes a whole commit, so they would delay
/// other writes for too long if they could fill [`PENDING`].
pub const PENDING_CONTENDED: Limit = Limit::slots("pending contended writes", 256);

/// What an [`ExclusiveSlot`] is for. Requests for one purpose cannot use up the queue capacity of another (D112).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SlotPurpose {
    /// A governance decision, or the node's own work.
    Governance,
    /// An application write that has lost all its optimistic attempts.
    ContendedWrite,
    /// A withdrawal, which waits for its turn however full the queue is. The caller must limit their number. A limit here
    /// would also count the requests of disconnected clients, so one party could exhaust it.
    Withdrawal,
}

/// A ledger secret for the next rekey, which at most one transaction can use. Clones share that limit.
///
/// The host sees a transaction's recovery shares as soon as the transaction is ordered, and can then make the node
/// discard it. If a later rekey used the same secret, those shares would decrypt a ledger that has other share holders.
#[derive(Clone)]
pub struct PreparedSecret {
    key: AesKey,
    is_spent: Arc<AtomicBool>,
}

impl PreparedSecret {
    pub fn key(&self) -> &AesKey {
        &self.key
    }

    /// Returns whether a transaction with this secret has been ordered, even if it was never committed.
    pub fn is_spent(&self) -> bool {
        self.is_spent.load(SeqCst)
    }

    /// Prevents any further transaction from using the secret.
    pub fn spend(&self) {
        self.is_spent.store(true, SeqCst);
    }
}

impl From<AesKey> for PreparedSecret {
    fn from(key: AesKey) -> Self {
        Self { key, is_spent: Arc::default() }
    }
}

/// A transaction that is ready to be submitted, consisting of its read set, its write set and the encoded writes.
///
/// The writes are encoded on the caller's thread to take load off the commit thread.
pub struct PendingTransaction {
    pub(crate) reads: ReadSet,
    pub(crate) writes: WriteSet,
    pub(crate) domains: Domains,
    pub(crate) claims_digest: Digest,
    pub(crate) chunk_after: bool,
    pub(crate) snapshot: bool,
    /// Whether this transaction is snapshot evidence, which must not trigger another snapshot.
    pub(crate) is_evidence: bool,
    pub(crate) next_secret: Option<PreparedSecret>,
    precedence: bool,
}

impl PendingTransaction {
    pub fn new(tx: Tx, claims_digest: Digest) -> Self {
        let (reads, writes) = tx.into_parts();
        Self::from_parts(reads, writes, claims_digest)
    }

    /// Creates the evidence transaction for the snapshot with the given digest.
    pub(crate) fn evidence(writes: WriteSet, digest: Digest) -> Self {
        Self { is_evidence: true, ..Self::from_parts(ReadSet::default(), writes, digest) }
    }

    fn from_parts(reads: ReadSet, writes: WriteSet, claims_digest: Digest) -> Self {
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

    /// Requests that the chunk file ends after the signature that covers this transaction.
    #[must_use]
    pub fn with_chunk_after(mut self) -> Self {
        self.chunk_after = true;
        self
    }

    /// Requests a snapshot after the signature that covers this transaction, if snapshots are enabled. The chunk file
    /// also ends at that point.
    #[must_use]
    pub fn with_snapshot(mut self) -> Self {
        self.snapshot = true;
        self
    }

    /// Makes `secret` the ledger secret after this transaction. The secret must be new and already stored durably, and
    /// the transaction must write the record that introduces it (a rekey).
    #[must_use]
    pub fn with_next_secret(mut self, secret: impl Into<PreparedSecret>) -> Self {
        self.next_secret = Some(secret.into());
        self
    }

    /// Allows the transaction to use reserved queue capacity, so that a flood of application requests cannot block
    /// governance.
    #[must_use]
    pub fn with_precedence(mut self) -> Self {
        self.precedence = true;
        self
    }

    /// Returns whether this is the first transaction under a new key after a handover's final transaction.
    pub(crate) fn ends_handover(&self) -> bool {
        matches!(self.writes.get(protocol::tables::HANDOVER, &kv::UNIT_KEY), Some(None))
    }

    /// Returns whether the transaction reads or writes a private map.
    pub(crate) fn uses_private(&self) -> bool {
        let mut written = self.writes.maps().map(|(name, _)| name);
        written.any(|name| !kv::is_public(name)) || self.reads.map_names().into_iter().any(|name| !kv::is_public(name))
    }

    /// Estimates the memory that this transaction uses while queued. Its values are held twice, in the write set and in
    /// encoded form.
    pub(crate) fn estimated_memory(&self) -> usize {
        2 * self.domains.entry_len() + OVERHEAD
    }
}

/// State that is signed and durable on a majority of the nodes. It always ends with a signature transaction.
#[derive(Debug, Clone)]
pub struct CommittedState {
    /// The contents of all key-value maps.
    pub state: State,
    /// Merkle root over all transactions, including the last signature.
    pub root: Digest,
}

/// Admission control for the commit thread's queue.
pub(crate) struct PendingLimits {
    ordinary: Limiter,
    governance: Limiter,
    contended: Limiter,
}

impl PendingLimits {
    pub(crate) fn new() -> Self {
        Self {
            ordinary: Limiter::new(PENDING),
            governance: Limiter::new(PENDING_GOVERNANCE),
            contended: Limiter::new(PENDING_CONTENDED),
        }
    }

    /// Reserves queue capacity for a transaction until the returned permit is dropped.
    ///
    /// # Errors
    /// Returns [`SubmitError::Busy`] if the queue is full.
    pub(crate) fn admit(&self, transaction: &PendingTransaction) -> Result<Permit, SubmitError> {
        let bytes = u64::try_from(transaction.estimated_memory()).unwrap_or(u64::MAX);
        let permit = self.ordinary.admit_bytes(bytes);
        let permit =
            if transaction.precedence { permit.or_else(|_| self.governance.admit_bytes(bytes)) } else { permit };
        permit.map_err(|exceeded| self.busy(exceeded))
    }

    /// Reserves queue capacity for an exclusive slot request.
    ///
    /// # Errors
    /// Returns [`SubmitError::Busy`] if the queue is full.
    pub(crate) fn admit_exclusive(&self, purpose: SlotPurpose) -> Result<Option<Permit>, SubmitError> {
        let limiter = match purpose {
            SlotPurpose::Governance => &self.governance,
            SlotPurpose::ContendedWrite => &self.contended,
            SlotPurpose::Withdrawal => return Ok(None),
        };
        limiter.admit().map(Some).map_err(|exceeded| self.busy(exceeded))
    }

    fn busy(&self, _: LimitExceeded) -> SubmitError {
        SubmitError::Busy { waiting: self.ordinary.in_use() }
    }
}

/// Maximum time for which an [`ExclusiveSlot`] can be held.
pub const MAX_SLOT_HOLD: Duration = Duration::from_secs(10);

/// Maximum size of a transaction's ledger entry, in bytes.
const MAX_TRANSACTION_BYTES: usize = 16 << 20;

pub(crate) type Responder = oneshot::Sender<Result<TxId, SubmitError>>;

/// A transaction and the channel on which its outcome is sent.
pub(crate) struct Submission {
    pub(crate) transaction: PendingTransaction,
    pub(crate) answer: Responder,
    /// The queue capacity reserved for this submission. `None` if the submission bypasses admission control, as
    /// snapshot evidence and an exclusive slot's transaction do.
    pub(crate) permit: Option<Permit>,
}

impl Submission {
    /// Creates a submission and a receiver for its outcome. Fails if the transaction exceeds the maximum size.
    pub(crate) fn new(
        transaction: PendingTransaction,
    ) -> Result<(Self, oneshot::Receiver<Result<TxId, SubmitError>>), SubmitError> {
        let bytes = transaction.domains.entry_len();
        let limit = MAX_TRANSACTION_BYTES;
        if bytes > limit {
            return Err(SubmitError::TooLarge { bytes, limit });
        }
        let (answer, receiver) = oneshot::channel();
        Ok((Self { transaction, answer, permit: None }, receiver))
    }

    pub(crate) fn with_permit(mut self, permit: Permit) -> Self {
        self.permit = Some(permit);
        self
    }
}

/// A request to the commit thread.
pub(crate) enum SequencerRequest {
    Submit(Box<Submission>),
    /// Grant an exclusive slot.
    ExclusiveSlot(SlotRequest),
    /// Add a recovered ledger's private tables to the state.
    AdoptPrivate(Box<PrivateTables>, oneshot::Sender<Result<(), SubmitError>>),
    /// Complete all previously queued requests, then stop.
    Stop,
}

impl SequencerRequest {
    /// Rejects the request because this node is not the leader. Returns whether the node should keep running.
    pub(crate) fn reject(self) -> bool {
        // Ignore failures to respond, because the client may have disconnected.
        match self {
            Self::Submit(submission) => drop(submission.answer.send(Err(SubmitError::NotLeader))),
            Self::ExclusiveSlot(request) => drop(request.grant.send(Err(SubmitError::NotLeader))),
            Self::AdoptPrivate(_, answer) => drop(answer.send(Err(SubmitError::NotLeader))),
            Self::Stop => return false,
        }
        true
    }
}

/// Request for an [`ExclusiveSlot`].
pub(crate) struct SlotRequest {
    pub(crate) grant: oneshot::Sender<Result<ExclusiveSlot, SubmitError>>,
    pub(crate) limit: Duration,
    /// The queue capacity reserved for this request.
    pub(crate) _permit: Option<Permit>,
}

/// The exclusive right to submit the next transaction. While the slot is held, no other transaction is ordered or in
/// flight.
///
/// Creating a proposal under load requires a slot, because the proposal ID is derived from the Merkle root immediately
/// before its transaction. The slot is released when it is dropped or its time limit expires.
pub struct ExclusiveSlot {
    committed: Arc<CommittedState>,
    submit: oneshot::Sender<Submission>,
}

impl ExclusiveSlot {
    pub(crate) fn new(committed: Arc<CommittedState>, submit: oneshot::Sender<Submission>) -> Self {
        Self { committed, submit }
    }

    /// Returns the committed state that the slot's transaction will directly follow.
    pub fn committed(&self) -> &Arc<CommittedState> {
        &self.committed
    }

    /// Submits the transaction and waits until it is signed, durable and committed.
    ///
    /// # Errors
    /// Fails in the same cases as [`crate::Replica::submit`]. A conflict can only occur after the slot has expired.
    pub async fn submit(self, transaction: PendingTransaction) -> Result<TxId, SubmitError> {
        let (submission, answer) = Submission::new(transaction)?;
        match self.submit.send(submission) {
            Ok(()) => answer.await.map_err(|_| SubmitError::Stopping)?,
            Err(_) => Err(SubmitError::Conflict {
                why: kv::ReadConflict::StaleBase { expected: self.committed.state.tx_id(), actual: TxId::default() },
                head: Box::new(self.committed.state.clone()),
            }),
        }
    }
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
    fn governance_transactions_have_reserved_slots() {
        let limits = PendingLimits::new();
        let mut permits: Vec<Permit> = (0..PENDING.slots).map(|_| limits.admit(&transaction(10)).unwrap()).collect();
        let refused = limits.admit(&transaction(10)).err();
        assert!(matches!(refused, Some(SubmitError::Busy { waiting }) if waiting == PENDING.slots), "{refused:?}");
        let urgent = transaction(10).with_precedence();
        permits.extend((0..PENDING_GOVERNANCE.slots).map(|number| match number % 2 {
            0 => limits.admit(&urgent).unwrap(),
            _ => limits.admit_exclusive(SlotPurpose::Governance).unwrap().unwrap(),
        }));
        assert!(limits.admit(&urgent).is_err() && limits.admit_exclusive(SlotPurpose::Governance).is_err());
        permits.clear();
        assert!(limits.admit(&transaction(10)).is_ok());
    }

    #[test]
    fn queue_bytes_are_bounded_and_largest_transaction_fits() {
        let limits = PendingLimits::new();
        let largest = transaction(16 << 20);
        let mut permits = Vec::new();
        while let Ok(permit) = limits.admit(&largest) {
            permits.push(permit);
        }
        assert_eq!(permits.len(), PENDING.bytes as usize / largest.estimated_memory());
        permits.push(limits.admit(&largest.with_precedence()).unwrap());
        assert!(limits.admit(&transaction(16 << 20).with_precedence()).is_err());
        permits.truncate(1);
        assert!(limits.admit(&transaction(16 << 20)).is_ok());
    }
}
