use std::sync::Arc;

use handler::{ApiError, Output, Result};
use kv::{Tx, TxId};
use ledger::secrets::LedgerSecrets;
use replication::PendingTransaction;

use super::{
    VerifiedGovernanceRequest,
    decider::{Decider, FollowUp, Outcome, ProposalValidation},
};
use crate::execute::executor::{DecisionBase, DecisionResult, StateDecision};

pub(super) struct RequestDecision {
    pub(super) decider: Arc<Decider>,
    pub(super) request: Arc<VerifiedGovernanceRequest>,
    pub(super) valid: Option<ProposalValidation>,
}

impl StateDecision for RequestDecision {
    type Value = (Output, Option<FollowUp>);

    const READS_COMMITTED: bool = true;

    async fn decide(&mut self, base: &DecisionBase) -> Result<DecisionResult<Self::Value>> {
        let decider = self.decider.clone();
        let request = self.request.clone();
        let valid = self.valid.clone();
        let committed = base.committed.clone();
        Ok(match blocking(move || decider.decide(&request, valid, &committed)).await? {
            Ok(Outcome { change, output, .. }) if change.tx.is_read_only() => {
                let seen = change.tx.base().tx_id();
                DecisionResult::Read((output, None), seen)
            }
            Ok(Outcome { change, output, follow_up }) => {
                DecisionResult::Write(change.into_transaction(output.claims_digest), (output, follow_up))
            }
            Err((error, seen)) => DecisionResult::Refused(error, seen),
        })
    }
}

/// The decision that re-evaluates an open proposal without a new ballot, because a member's signed request has changed
/// who votes on it.
pub(super) struct ResolveDecision {
    pub(super) decider: Arc<Decider>,
    pub(super) proposal: String,
    pub(super) member: String,
    pub(super) created_at: i64,
}

impl StateDecision for ResolveDecision {
    type Value = ();

    const READS_COMMITTED: bool = true;

    async fn decide(&mut self, base: &DecisionBase) -> Result<DecisionResult<()>> {
        let decider = self.decider.clone();
        let proposal = self.proposal.clone();
        let member = self.member.clone();
        let state = base.committed.state.clone();
        let created_at = self.created_at;
        let seen = state.tx_id();
        let decided = blocking(move || decider.resolve_again(state, &proposal, &member, created_at)).await??;
        Ok(write_or_read(decided, seen))
    }
}

/// The decision that starts the custody chain or a due epoch without a member's request.
pub(super) struct SettleDecision(pub(super) Arc<Decider>);

impl StateDecision for SettleDecision {
    type Value = ();

    async fn decide(&mut self, base: &DecisionBase) -> Result<DecisionResult<()>> {
        let decider = self.0.clone();
        let state = base.state.clone();
        let seen = state.tx_id();
        Ok(write_or_read(blocking(move || decider.settle_custody(state)).await??, seen))
    }
}

/// The decision that completes a disaster recovery once the private tables have been read.
pub(super) struct CompleteDecision {
    pub(super) decider: Arc<Decider>,
    /// All of the service's ledger secrets.
    pub(super) secrets: Arc<LedgerSecrets>,
}

impl StateDecision for CompleteDecision {
    type Value = ();

    async fn decide(&mut self, base: &DecisionBase) -> Result<DecisionResult<()>> {
        let decider = self.decider.clone();
        let secrets = self.secrets.clone();
        let state = base.state.clone();
        let tx = blocking(move || decider.complete_recovery(state, &secrets)).await??;
        let transaction = PendingTransaction::new(tx, [0; 32]).with_precedence();
        Ok(DecisionResult::Write(transaction.with_chunk_after().with_snapshot(), ()))
    }
}

fn write_or_read(transaction: Option<PendingTransaction>, seen: TxId) -> DecisionResult<()> {
    match transaction {
        Some(transaction) => DecisionResult::Write(transaction, ()),
        None => DecisionResult::Read((), seen),
    }
}

/// Runs `run` on a blocking thread, where it can wait for scripts.
pub(super) async fn blocking<T: Send + 'static>(run: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(run).await.map_err(ApiError::internal)
}

/// A successor's second transaction.
pub(super) struct SkipVote;

impl StateDecision for SkipVote {
    type Value = ();

    async fn decide(&mut self, base: &DecisionBase) -> Result<DecisionResult<()>> {
        let mut tx = Tx::new(base.state.clone());
        governance::recovery::skip_vote(&mut tx)?;
        Ok(DecisionResult::Write(PendingTransaction::new(tx, [0; 32]), ()))
    }
}
