//! Runs decisions in transactions until these are committed.
//!
//! Concurrency is optimistic: a decision runs on a state without locks, and runs again on a newer one if something that it has
//! read was changed before its transaction found its place.

use std::{
    future::Future,
    sync::Arc,
    time::{Duration, Instant},
};

use handler::{ApiError, Output, Result};
use kv::{State, Tx, TxId};
use replication::{CommittedState, ExclusiveSlot, PendingTransaction, Replica, SubmitError};

use crate::execute::counters::{RefusalReason, RequestCounters};

/// How long a client waits for the commit path. A disk that stalls for longer does not keep its requests, too.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(30);

/// Code of errors for requests that only the primary can carry out, and of which nothing was done.
pub(crate) const NO_PRIMARY: &str = "PrimaryNotFound";

/// An answer, and the transaction that it is about: the one that was written, or the one whose state was read.
#[derive(Debug)]
pub struct TransactionOutput {
    /// The answer of the handler.
    pub output: Output,
    /// The transaction.
    pub tx_id: TxId,
}

/// The state that a decision runs on.
pub(crate) struct DecisionBase {
    /// The newest state, which may rest on transactions that are not committed yet.
    pub(crate) state: State,
    /// The newest committed one.
    pub(crate) committed: Arc<CommittedState>,
}

impl From<Arc<CommittedState>> for DecisionBase {
    fn from(committed: Arc<CommittedState>) -> Self {
        Self {
            state: committed.state.clone(),
            committed,
        }
    }
}

/// The result of a decision on one state.
pub(crate) enum DecisionResult<T> {
    /// Writes, and the value that stands once they are committed.
    Write(PendingTransaction, T),
    /// A value that rests on the state at this transaction. Nothing is written.
    Read(T, TxId),
    /// A refusal that rests on the state at this transaction. Nothing is written.
    Refused(ApiError, TxId),
}

/// Something to decide on a state, again on a newer one if its transaction conflicts.
pub(crate) trait StateDecision: Send {
    type Value: Send;

    /// Decides on one state.
    ///
    /// # Errors
    /// Refusals that do not rest on the state.
    fn decide(&mut self, base: &DecisionBase) -> impl Future<Output = Result<DecisionResult<Self::Value>>> + Send;
}

/// How often a decision runs whose transactions conflict.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Retries {
    attempts: usize,
    /// Attempts beside other transactions. Later ones hold an exclusive slot, in which nothing can conflict.
    optimistic: usize,
    slot: Duration,
}

impl Retries {
    /// For fast handlers (CCF: 30 attempts).
    pub(crate) const HANDLER: Self = Self::optimistic(30);

    /// So many attempts beside other transactions.
    pub(crate) const fn optimistic(attempts: usize) -> Self {
        Self {
            attempts,
            optimistic: attempts,
            slot: Duration::ZERO,
        }
    }

    /// So many attempts beside other transactions, then three in an exclusive slot of this duration, which may run out.
    pub(crate) const fn then_exclusive(optimistic: usize, slot: Duration) -> Self {
        Self {
            attempts: optimistic + 3,
            optimistic,
            slot,
        }
    }
}

/// Runs decisions until their transactions are committed. Clones share everything.
#[derive(Clone)]
pub(crate) struct Executor {
    replica: Replica,
    counters: Arc<RequestCounters>,
    timeout: Duration,
}

impl Executor {
    pub(crate) fn new(replica: Replica, counters: Arc<RequestCounters>) -> Self {
        Self {
            replica,
            counters,
            timeout: COMMIT_TIMEOUT,
        }
    }

    #[cfg(test)]
    pub(crate) fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    pub(crate) fn counters(&self) -> &Arc<RequestCounters> {
        &self.counters
    }

    pub(crate) fn replica(&self) -> &Replica {
        &self.replica
    }

    pub(crate) fn committed(&self) -> Arc<CommittedState> {
        self.replica.committed()
    }

    pub(crate) fn state(&self) -> State {
        self.replica.state()
    }

    /// Runs a handler that may write. When this returns, its writes are durable, committed and signed, and the state that it read
    /// is committed.
    ///
    /// # Errors
    /// The refusal of the handler, or the reason why its transaction cannot be committed.
    pub(crate) async fn write<F>(&self, handler: F) -> Result<TransactionOutput>
    where
        F: FnMut(&mut Tx) -> Result<Output> + Send,
    {
        let (output, tx_id) = self.execute(Retries::HANDLER, HandlerDecision(handler)).await?;
        Ok(TransactionOutput { output, tx_id })
    }

    /// Runs a decision until its transaction is committed, and returns its value with the transaction.
    ///
    /// # Errors
    /// The refusal of the decision, or the reason why its transaction cannot be committed.
    pub(crate) async fn execute<D: StateDecision>(
        &self,
        retries: Retries,
        mut decision: D,
    ) -> Result<(D::Value, TxId)> {
        // Before the state: see `Replica::confirm_leadership`.
        let mut view = self.replica.view();
        let mut base = DecisionBase::from(self.committed());
        for attempt in 0..retries.attempts {
            let slot = if attempt < retries.optimistic {
                None
            } else {
                Some(self.exclusive_slot(retries.slot).await?)
            };
            if let Some(slot) = &slot {
                base = slot.committed().clone().into();
            }
            let (answer, seen) = match decision.decide(&base).await? {
                DecisionResult::Read(value, seen) => (Ok(value), seen),
                DecisionResult::Refused(error, seen) => (Err(error), seen),
                DecisionResult::Write(transaction, value) => {
                    // Otherwise the request would free an outdated state before it is answered.
                    drop(base);
                    match self.submit(slot, transaction).await {
                        Ok(tx_id) => return Ok((value, tx_id)),
                        Err(NotCommitted::Conflict(head)) => {
                            base = DecisionBase {
                                state: *head,
                                committed: self.committed(),
                            };
                            continue;
                        }
                        Err(error) => return Err(error.into()),
                    }
                }
            };
            let confirmed = self.confirm(seen).await?;
            if confirmed == view {
                return answer.map(|value| (value, seen));
            }
            (view, base) = (confirmed, self.committed().into());
        }
        Err(too_many_conflicts(retries.attempts))
    }

    /// Confirms an answer that rests on the state at transaction `seen` and writes nothing. That transaction must be
    /// committed, and no other node may have taken over before the decision: a deposed leader would release what a later
    /// transaction has withdrawn. So would a new one that does not know yet what its predecessor has committed last; hence the
    /// answer holds only if the state was read in the returned view.
    async fn confirm(&self, seen: TxId) -> Result<u64> {
        if seen.seqno > self.committed().state.tx_id().seqno {
            self.in_time(self.replica.wait_for_commit(seen.seqno)).await?;
        }
        Ok(self.in_time(self.replica.confirm_leadership()).await?)
    }

    async fn submit(&self, slot: Option<ExclusiveSlot>, transaction: PendingTransaction) -> Result<TxId, NotCommitted> {
        let started = Instant::now();
        let placed = match slot {
            Some(slot) => self.in_time(slot.submit(transaction)).await,
            None => self.in_time(self.replica.submit(transaction)).await,
        };
        if placed.is_ok() {
            self.counters.commit(started.elapsed());
        }
        placed
    }

    async fn exclusive_slot(&self, limit: Duration) -> Result<ExclusiveSlot> {
        Ok(self.in_time(self.replica.exclusive_slot(limit)).await?)
    }

    async fn in_time<T>(&self, work: impl Future<Output = Result<T, SubmitError>>) -> Result<T, NotCommitted> {
        let outcome = tokio::time::timeout(self.timeout, work).await;
        let outcome = outcome
            .map_err(|_| NotCommitted::Late)
            .and_then(|done| done.map_err(NotCommitted::from));
        match &outcome {
            Err(NotCommitted::Late) => self.counters.refused(RefusalReason::Late),
            Err(NotCommitted::Other(SubmitError::Busy { .. })) => self.counters.refused(RefusalReason::CommitPath),
            _ => {}
        }
        outcome
    }
}

/// A handler without I/O. Responses other than 2xx write nothing.
struct HandlerDecision<F>(F);

impl<F: FnMut(&mut Tx) -> Result<Output> + Send> StateDecision for HandlerDecision<F> {
    type Value = Output;

    async fn decide(&mut self, base: &DecisionBase) -> Result<DecisionResult<Output>> {
        let mut tx = Tx::new(base.state.clone());
        Ok(match (self.0)(&mut tx) {
            Ok(output) if (200..300).contains(&output.status) && !tx.is_read_only() => {
                DecisionResult::Write(PendingTransaction::new(tx, output.claims_digest), output)
            }
            Ok(output) => DecisionResult::Read(output, tx.base().tx_id()),
            Err(error) => DecisionResult::Refused(error, tx.base().tx_id()),
        })
    }
}

/// Why a transaction is not (known to be) committed.
#[derive(Debug)]
enum NotCommitted {
    /// Something that it has read was changed; this is the newest state.
    Conflict(Box<State>),
    /// It may be committed yet.
    Late,
    /// The refusal of the commit path.
    Other(SubmitError),
}

impl From<SubmitError> for NotCommitted {
    fn from(why: SubmitError) -> Self {
        match why {
            SubmitError::Conflict { head, .. } => Self::Conflict(head),
            other => Self::Other(other),
        }
    }
}

impl From<NotCommitted> for ApiError {
    fn from(why: NotCommitted) -> Self {
        let unavailable = |text: String, seconds: &str| {
            ApiError::new(503, "TransactionReplicationFailed", text).with_header("retry-after", seconds)
        };
        match why {
            NotCommitted::Other(error @ SubmitError::TooLarge { .. }) => {
                Self::new(413, "RequestBodyTooLarge", format!("{error}."))
            }
            NotCommitted::Other(error @ SubmitError::Busy { .. }) => {
                let text = format!("Nothing was written because {error}. Try again later.");
                Self::new(503, "TooManyPendingTransactions", text).with_header("retry-after", "1")
            }
            NotCommitted::Other(error @ SubmitError::PrivateMissing) => unavailable(
                format!("Nothing was written because {error}. Try again when the service is open."),
                "10",
            ),
            NotCommitted::Late => unavailable(
                format!(
                    "The transaction was not committed within {} seconds, but may still be committed. Check the \
                     current state before sending the request again.",
                    COMMIT_TIMEOUT.as_secs()
                ),
                "10",
            ),
            NotCommitted::Other(error @ SubmitError::Unconfirmed) => unavailable(
                format!("{error}. Check the current state before sending the request again."),
                "1",
            ),
            NotCommitted::Other(error @ (SubmitError::NoQuorum | SubmitError::NotLeader)) => {
                let text = format!("Nothing was written because {error}. Try again later.");
                Self::new(503, NO_PRIMARY, text).with_header("retry-after", "1")
            }
            _ => Self::new(503, "TransactionReplicationFailed", "Transaction failed to replicate."),
        }
    }
}

fn too_many_conflicts(attempts: usize) -> ApiError {
    let text = format!("Transaction continued to conflict after {attempts} attempts. Retry later.");
    ApiError::new(503, "TransactionCommitAttemptsExceedLimit", text).with_header("retry-after", "3")
}
