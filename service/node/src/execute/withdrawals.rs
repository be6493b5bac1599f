//! Commits withdrawals of consent and deletions of secrets, even if other callers' writes crowd them out (D112).
//!
//! All parties share one consent record and one commit queue, so a party that keeps writing could otherwise make every
//! attempt of another party's withdrawal fail, while its own clean room goes on receiving keys.

use std::time::Duration;

use handler::{ApiError, Output, Result};
use kv::Tx;
use limiter::{Limit, Limiter};
use protocol::codes;
use replication::SlotPurpose;

use super::executor::{Executor, Retries, TransactionOutput};

/// Limit on the withdrawals that hold or wait for an exclusive slot.
pub(crate) const URGENT_WITHDRAWALS: Limit = Limit::slots("urgent withdrawals", 128).per_caller(1);

const RETRIES: Retries = Retries::then_exclusive(0, SlotPurpose::Withdrawal, Duration::from_secs(2));

pub(super) struct Withdrawals {
    executor: Executor,
    exclusive: Limiter,
}

impl Withdrawals {
    pub(super) fn new(executor: Executor) -> Self {
        Self { executor, exclusive: Limiter::new(URGENT_WITHDRAWALS) }
    }

    /// Runs a handler as an ordinary write, and again in an exclusive slot if other writes have crowded it out. Only a
    /// request that the handler accepts can get that far.
    pub(super) async fn write<F>(&self, caller: &str, mut handler: F) -> Result<TransactionOutput>
    where
        F: FnMut(&mut Tx) -> Result<Output> + Send,
    {
        let refusal = match self.executor.write(&mut handler).await {
            Err(refusal) if is_crowded_out(&refusal) => refusal,
            outcome => return outcome,
        };
        let _turn = self.exclusive.admit_caller(caller).map_err(|_| refusal)?;
        self.executor.write_with(RETRIES, handler).await
    }
}

fn is_crowded_out(refusal: &ApiError) -> bool {
    [codes::TRANSACTION_COMMIT_ATTEMPTS_EXCEED_LIMIT, codes::TOO_MANY_PENDING_TRANSACTIONS].contains(&refusal.code)
}
