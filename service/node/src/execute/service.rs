use std::{
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};

use application::{AttestedContext, AttestedResult, attested::void_postdated, dry_run::DryRun};
use attestation::{Caci, Proven};
use crypto::{AesKey, Digest};
use handler::{ApiError, Caller, Output, Result};
use kv::{State, Tx, TxId};
use protocol::{api::TransactionStatus, codes};
use replication::{CommittedState, PendingTransaction, Replica};
use tokio::sync::Mutex;

use super::{counters, endorsements::LedgerQueries};
use crate::{
    clock::now_millis,
    error::retry_later,
    execute::{
        attested::AttestedExecutor,
        counters::RequestCounters,
        endorsements::Endorsements,
        executor::{DecisionBase, DecisionResult, Executor, Retries, StateDecision, TransactionOutput},
        jwks_refresh_requests::IssuerKeyFetches,
        offers::Offers,
        rates::CallerRateLimiter,
        signed::{self, Governance, ReadProgress},
        withdrawals::Withdrawals,
    },
    info::NodeInfo,
    keys::keystore::Identity,
};

/// Maximum time that the response to a signed request waits for other open proposals to be re-evaluated.
const REEVALUATION_WAIT_TIMEOUT: Duration = Duration::from_millis(400);

/// Sustained rate at which each admitted publisher can register signed statements itself, without going through a
/// member. `STATEMENT_BURST` is the burst allowance.
const STATEMENTS_PER_SECOND: u32 = 1;
const STATEMENT_BURST: u32 = 100;

/// Tracks the re-evaluation of open proposals after a change to the voting members or the rules.
#[derive(Default)]
pub(crate) struct ReevaluationProgress {
    /// The seqno up to which open proposals have been re-evaluated for all changes to the voting members or the rules.
    pub(crate) up_to: AtomicU64,
    /// Held while proposals are being re-evaluated.
    pub(crate) turn: Mutex<()>,
}

/// The service operations that the HTTP API calls. Clones share the same state.
#[derive(Clone)]
pub struct NodeService {
    inner: Arc<Inner>,
}

struct Inner {
    executor: Executor,
    node: NodeInfo,
    governance: Governance,
    resolved_again: ReevaluationProgress,
    attested: AttestedExecutor,
    jwt_refresh: counters::JwtCounters,
    wanted_keys: IssuerKeyFetches,
    ledger_queries: LedgerQueries,
    endorsements: Endorsements,
    publishers: CallerRateLimiter,
    offers: Offers,
    withdrawals: Withdrawals,
}

impl NodeService {
    pub(crate) fn new(executor: Executor, node: NodeInfo, governance: Governance, attested: AttestedExecutor) -> Self {
        let (resolved_again, jwt_refresh, wanted_keys, ledger_queries) = Default::default();
        let endorsements = Endorsements::new(governance.identity().clone());
        let origin = governance.identity().origin.as_ref();
        let attested = attested.with_admission(origin.and_then(key_origin::Admission::from_origin));
        let inner = Inner {
            withdrawals: Withdrawals::new(executor.clone()),
            executor,
            node,
            governance,
            resolved_again,
            attested,
            jwt_refresh,
            wanted_keys,
            ledger_queries,
            endorsements,
            offers: Offers::default(),
            publishers: CallerRateLimiter::new(STATEMENTS_PER_SECOND, STATEMENT_BURST),
        };
        Self { inner: Arc::new(inner) }
    }

    /// Returns the machines that the service key admits, if the key is bound.
    pub(super) fn admitted_machines(&self) -> Option<&key_origin::Admission> {
        self.inner.attested.admission.as_ref()
    }

    /// Returns the committed state without blocking.
    pub fn committed(&self) -> Arc<CommittedState> {
        self.replica().committed()
    }

    pub fn state(&self) -> State {
        self.inner.executor.state()
    }

    /// Returns this node's identity and configuration.
    pub fn node(&self) -> &NodeInfo {
        &self.inner.node
    }

    /// Returns the service's keys and this node's keys.
    pub(crate) fn identity(&self) -> &Identity {
        self.inner.governance.identity()
    }

    /// Returns the view in which this node orders transactions.
    pub fn view(&self) -> u64 {
        self.replica().view()
    }

    pub(crate) fn executor(&self) -> &Executor {
        &self.inner.executor
    }

    pub(crate) fn counters(&self) -> &Arc<RequestCounters> {
        self.inner.executor.counters()
    }

    /// Returns the counters for token issuer key fetches.
    pub fn jwt_refresh(&self) -> &counters::JwtCounters {
        &self.inner.jwt_refresh
    }

    /// Returns the set of token issuers whose keys should be fetched ahead of the next scheduled refresh.
    pub(crate) fn wanted_keys(&self) -> &IssuerKeyFetches {
        &self.inner.wanted_keys
    }

    pub(crate) fn replica(&self) -> &Replica {
        self.inner.executor.replica()
    }

    /// Runs a handler that may write. On return, the handler's writes are durable, committed and signed, and the state
    /// that it read is committed.
    ///
    /// # Errors
    /// Returns the handler's error, or the reason why its transaction could not be committed.
    pub async fn write<F>(&self, run: F) -> Result<TransactionOutput>
    where
        F: FnMut(&mut Tx) -> Result<Output> + Send,
    {
        self.inner.executor.write(run).await
    }

    /// Like [`Self::write`], but for a withdrawal by `caller`, which other callers' writes cannot crowd out.
    pub(crate) async fn withdraw<F>(&self, caller: &str, run: F) -> Result<TransactionOutput>
    where
        F: FnMut(&mut Tx) -> Result<Output> + Send,
    {
        self.inner.withdrawals.write(caller, run).await
    }

    /// Runs the handler for an attested request. On return, the handler's writes are durable, committed and signed, and
    /// the response is encrypted.
    ///
    /// # Errors
    /// Returns the handler's error, or the reason why its transaction could not be committed.
    pub async fn run_attested<F>(&self, run: F) -> Result<TransactionOutput>
    where
        F: FnMut(&mut Tx, &mut AttestedContext) -> AttestedResult + Send,
    {
        self.inner.attested.run(run).await
    }

    /// Runs the members' policy script on verified statements about a node's host data.
    ///
    /// # Errors
    /// Returns the reason if the statements are rejected.
    pub(crate) async fn evaluate_host_data_policy(&self, statements: serde_json::Value) -> Result<String> {
        self.inner.governance.evaluate_host_data_policy(statements).await
    }

    /// Requests a snapshot after the next signature transaction, unless the configuration disables snapshots.
    pub(crate) async fn request_snapshot(&self) -> Result<TransactionOutput> {
        let (output, tx_id) = self.inner.executor.execute(Retries::HANDLER, SnapshotRequest).await?;
        Ok(TransactionOutput { output, tx_id })
    }

    /// Issues a nonce for a caller to bind into its evidence (D28).
    ///
    /// # Errors
    /// Returns 500 if the operating system cannot provide random bytes.
    pub fn nonce(&self) -> Result<[u8; 32]> {
        self.inner.attested.nonce()
    }

    /// Verifies evidence and checks that it binds `key`. If `nonce` is given, the evidence must also bind it, and this
    /// node must have issued it.
    pub(crate) async fn verify_evidence(&self, evidence: Caci, key: &[u8], nonce: Option<[u8; 32]>) -> Result<Proven> {
        self.inner.attested.verify(evidence, key, nonce).await
    }

    /// Processes a governance request signed by a member.
    ///
    /// # Errors
    /// Returns the error to send to the member if the request is rejected.
    pub async fn govern(&self, request: signed::GovernanceRequest) -> Result<TransactionOutput> {
        let service = self.clone();
        run_to_completion(async move {
            let (answer, ledger_secret) = service.inner.governance.run(request).await?;
            if let Some(ledger_secret) = ledger_secret {
                service.clone().finish_recovery(ledger_secret);
            }
            service.resolve_open_again().await;
            Ok(answer)
        })
        .await
    }

    /// Starts a background task that reads the private tables and opens the recovered service. `ledger_secret` is the
    /// last ledger secret from before the recovery.
    fn finish_recovery(self, ledger_secret: AesKey) {
        tokio::spawn(async move { self.open_with(ledger_secret).await });
    }

    /// Reads the private tables with the previous service's last ledger secret, and opens the service.
    pub(crate) async fn open_with(&self, ledger_secret: AesKey) {
        let read = || self.inner.governance.private_tables().run(ledger_secret.clone());
        supervisor::restart_on_panic("recovery of the private tables", read).await;
        self.resolve_open_again().await;
    }

    pub(super) fn offers(&self) -> &Offers {
        &self.inner.offers
    }

    /// Starts the custody chain and rekeys the ledger, if that is due. Returns whether it was due.
    pub(crate) async fn settle_custody(&self) -> Result<bool> {
        self.inner.governance.settle_custody().await
    }

    /// Returns the progress of reading the private tables during a recovery, or `None` if they are not being read.
    pub(crate) fn private_tables_progress(&self) -> Option<ReadProgress> {
        self.inner.governance.private_tables().progress()
    }

    /// Credits the time for which this primary has been running to the waiting periods that depend on running time.
    pub(crate) async fn add_running_time(&self, ran: Duration) {
        self.inner.governance.add_running_time(ran).await;
    }

    /// Re-evaluates open proposals after startup, or if the voting members or the rules have changed since the last
    /// run. Then performs a due rekey, deletes personal data that is no longer needed, voids postdated requests and
    /// migrates results. Slow work continues in the background after this method returns.
    pub(crate) async fn resolve_open_again(&self) {
        let inner = self.inner.clone();
        let work = tokio::spawn(async move {
            inner.governance.resolve_open_again(&inner.resolved_again).await;
            if let Err(error) = inner.governance.settle_custody().await {
                tracing::warn!(%error, "failed to rekey the ledger; deposits are refused until the next attempt succeeds");
            }
            inner.governance.delete_unused_personal_data().await;
            void_postdated_requests(&inner.executor).await;
            inner.governance.move_results_to_ledger().await;
        });
        match tokio::time::timeout(REEVALUATION_WAIT_TIMEOUT, work).await {
            Ok(Ok(())) => {}
            Ok(Err(why)) => {
                tracing::error!(
                    %why,
                    "failed to re-evaluate open proposals; the next signed request will trigger another attempt"
                )
            }
            Err(_) => tracing::info!("still re-evaluating open proposals after a change to the voting members"),
        }
    }

    /// Previews the effect of an open proposal for a member.
    ///
    /// # Errors
    /// Returns the error to send to the member if the preview is rejected.
    pub async fn preview(&self, member: &str, proposal: &str) -> Result<TransactionOutput> {
        let inner = self.inner.clone();
        let member = member.to_owned();
        let proposal = proposal.to_owned();
        run_to_completion(async move { inner.governance.preview(&member, &proposal).await }).await
    }

    /// Evaluates unsigned proposals without writing anything.
    pub(crate) async fn dry_run(&self, caller: Caller, request: DryRun) -> Result<TransactionOutput> {
        let inner = self.inner.clone();
        run_to_completion(async move { inner.governance.dry_run(&caller, request).await }).await
    }

    pub(crate) fn endorsements(&self) -> &Endorsements {
        &self.inner.endorsements
    }

    /// Counts a signed statement against its publisher's rate limit. The limit applies when the publisher registers the
    /// statement itself, without going through a member.
    ///
    /// # Errors
    /// Returns 503 `TooManyRequests` if the publisher has exceeded the limit.
    pub(super) fn admit_publisher(&self, publisher: Digest) -> Result {
        if self.inner.publishers.admit(publisher) {
            return Ok(());
        }
        let text = format!(
            "The publisher has used its burst allowance of {STATEMENT_BURST} statements and is now limited to \
             {STATEMENTS_PER_SECOND} per second. Try again later, or ask a member to register the statements."
        );
        Err(retry_later(codes::TOO_MANY_REQUESTS, text, 1))
    }

    pub fn tx_status(&self, id: TxId) -> TransactionStatus {
        self.replica().status(id)
    }

    /// Runs a query that reads ledger files on a blocking thread.
    ///
    /// # Errors
    /// Returns 503 if too many ledger queries are in progress.
    pub(crate) async fn read_files<T: Send + 'static>(&self, read: impl FnOnce() -> T + Send + 'static) -> Result<T> {
        self.inner.ledger_queries.run(self.counters(), read).await
    }

    /// Returns the first transaction of each view, starting with view 1.
    pub fn view_history(&self) -> Vec<TxId> {
        self.replica().view_history()
    }

    /// Returns the seqno of the last signature transaction.
    pub fn last_signature(&self) -> u64 {
        self.replica().last_signature()
    }
}

/// An operator's request for a snapshot, committed as a transaction that modifies no table.
struct SnapshotRequest;

impl StateDecision for SnapshotRequest {
    type Value = Output;

    async fn decide(&mut self, base: &DecisionBase) -> Result<DecisionResult<Output>> {
        let transaction = PendingTransaction::new(Tx::new(base.state.clone()), [0; 32]);
        Ok(DecisionResult::Write(transaction.with_snapshot(), Output::no_content()))
    }
}

async fn void_postdated_requests(executor: &Executor) {
    let void = |tx: &mut Tx| void_postdated(tx, now_millis());
    let is_due = {
        let mut tx = Tx::new(executor.state());
        void(&mut tx).is_err() || !tx.is_read_only()
    };
    if is_due && let Err(error) = executor.write(void).await {
        tracing::warn!(%error, "failed to void postdated requests");
    }
}

/// Runs `work` to completion even if the client disconnects.
///
/// Running scripts cannot be cancelled. If a disconnect dropped the future, the client's queue slot would be freed
/// while its scripts still occupied a thread, and the client could immediately send another request.
async fn run_to_completion(
    work: impl Future<Output = Result<TransactionOutput>> + Send + 'static,
) -> Result<TransactionOutput> {
    tokio::spawn(work).await.map_err(ApiError::internal)?
}
