use std::{
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};

use application::{AttestedContext, AttestedResult};
use attestation::{Document, Proven};
use crypto::{AesKey, Digest};
use handler::{ApiError, Output, Result};
use kv::{State, Tx, TxId};
use replication::{CommittedState, PendingTransaction, Replica, Status};
use tokio::sync::Mutex;

use super::{counters, endorsements::LedgerQueries};
use crate::{
    execute::{
        attested::AttestedExecutor,
        counters::RequestCounters,
        endorsements::Endorsements,
        executor::{DecisionBase, DecisionResult, Executor, Retries, StateDecision, TransactionOutput},
        jwks_refresh_requests::WantedKeys,
        rates::Rates,
        signed::{self, Governance, ReadProgress},
    },
    info::NodeInfo,
    keys::keystore::Identity,
};

/// Time that the response to a signed request waits for the resolution of other open proposals.
const ANSWER_WITHIN: Duration = Duration::from_millis(400);

/// Signed statements that each admitted publisher can register without a member: in a second, and at once.
const STATEMENTS_PER_SECOND: u32 = 1;
const STATEMENTS_AT_ONCE: u32 = 100;

/// Progress of resolving open proposals again after changes of the electorate or of the rules.
#[derive(Default)]
pub(crate) struct ResolvedAgain {
    /// Seqno up to which all changes were taken into account.
    pub(crate) up_to: AtomicU64,
    /// Held while proposals are resolved.
    pub(crate) turn: Mutex<()>,
}

/// The operations of the service that the API calls. Clones share everything.
#[derive(Clone)]
pub struct NodeService {
    inner: Arc<Inner>,
}

struct Inner {
    executor: Executor,
    node: NodeInfo,
    governance: Governance,
    resolved_again: ResolvedAgain,
    attested: AttestedExecutor,
    jwt_refresh: counters::JwtCounters,
    wanted_keys: WantedKeys,
    ledger_queries: LedgerQueries,
    endorsements: Endorsements,
    publishers: Rates,
}

impl NodeService {
    pub(crate) fn new(executor: Executor, node: NodeInfo, governance: Governance, attested: AttestedExecutor) -> Self {
        let (resolved_again, jwt_refresh, wanted_keys, ledger_queries) = Default::default();
        let endorsements = Endorsements::new(governance.identity().clone());
        let inner = Inner {
            executor,
            node,
            governance,
            resolved_again,
            attested,
            jwt_refresh,
            wanted_keys,
            ledger_queries,
            endorsements,
            publishers: Rates::new(STATEMENTS_PER_SECOND, STATEMENTS_AT_ONCE),
        };
        Self { inner: Arc::new(inner) }
    }

    /// Returns the committed state. Never waits.
    #[must_use]
    pub fn committed(&self) -> Arc<CommittedState> {
        self.inner.executor.replica().committed()
    }

    /// Returns the tables of the committed state.
    #[must_use]
    pub fn state(&self) -> State {
        self.inner.executor.state()
    }

    /// Returns the identity and configuration of this node.
    #[must_use]
    pub fn node(&self) -> &NodeInfo {
        &self.inner.node
    }

    /// Returns the keys of the service and of this node.
    pub(crate) fn identity(&self) -> &Identity {
        self.inner.governance.identity()
    }

    /// Returns the view in which this node orders transactions.
    #[must_use]
    pub fn view(&self) -> u64 {
        self.inner.executor.replica().view()
    }

    pub(crate) fn executor(&self) -> &Executor {
        &self.inner.executor
    }

    pub(crate) fn counters(&self) -> &Arc<RequestCounters> {
        self.inner.executor.counters()
    }

    /// Returns the counters of requests to token issuers for their keys.
    #[must_use]
    pub fn jwt_refresh(&self) -> &counters::JwtCounters {
        &self.inner.jwt_refresh
    }

    /// Returns the token issuers whose keys are wanted before their next refresh.
    pub(crate) fn wanted_keys(&self) -> &WantedKeys {
        &self.inner.wanted_keys
    }

    pub(crate) fn replica(&self) -> &Replica {
        self.inner.executor.replica()
    }

    /// Runs a handler that may write. When this returns, its writes are durable, committed and signed, and the state that it read
    /// is committed.
    ///
    /// # Errors
    /// The refusal of the handler, or the reason why its transaction cannot be committed.
    pub async fn write<F>(&self, run: F) -> Result<TransactionOutput>
    where
        F: FnMut(&mut Tx) -> Result<Output> + Send,
    {
        self.inner.executor.write(run).await
    }

    /// Runs a handler of an attested request. When this returns, its writes are durable, committed and signed, and the response is
    /// encrypted.
    ///
    /// # Errors
    /// The refusal of the handler, or the reason why its transaction cannot be committed.
    pub async fn attend<F>(&self, run: F) -> Result<TransactionOutput>
    where
        F: FnMut(&mut Tx, &mut AttestedContext) -> AttestedResult + Send,
    {
        self.inner.attested.run(run).await
    }

    /// Has the program of the members judge verified statements about the host data of a node.
    ///
    /// # Errors
    /// The reason of a refusal.
    pub(crate) async fn judge_host_data(&self, statements: serde_json::Value) -> Result<String> {
        self.inner.governance.judge_host_data(statements).await
    }

    /// Has a snapshot written after the next signature, unless the configuration disables snapshots.
    ///
    /// # Errors
    /// The reason why the transaction of the request cannot be committed.
    pub(crate) async fn request_snapshot(&self) -> Result<TransactionOutput> {
        let (output, tx_id) = self.inner.executor.execute(Retries::HANDLER, SnapshotRequest).await?;
        Ok(TransactionOutput { output, tx_id })
    }

    /// Returns a nonce for evidence to bind (D28).
    ///
    /// # Errors
    /// 500 if the operating system has no randomness.
    pub fn nonce(&self) -> Result<[u8; 32]> {
        self.inner.attested.nonce()
    }

    /// Verifies evidence that must bind a key and a nonce of this node, if there is one.
    pub(crate) async fn verify_evidence(
        &self,
        document: Document,
        key: &[u8],
        nonce: Option<[u8; 32]>,
    ) -> Result<Proven> {
        self.inner.attested.verify(document, key, nonce).await
    }

    /// Decides a signed request of a member.
    ///
    /// # Errors
    /// The refusal, as the member gets it.
    pub async fn govern(&self, request: signed::GovernanceRequest) -> Result<TransactionOutput> {
        let service = self.clone();
        to_the_end(async move {
            let (answer, ledger_secret) = service.inner.governance.run(request).await?;
            if let Some(ledger_secret) = ledger_secret {
                service.clone().finish_recovery(ledger_secret);
            }
            service.resolve_open_again().await;
            Ok(answer)
        })
        .await
    }

    /// Reads the private tables and opens the recovered service, in the background. `ledger_secret` is the latest one
    /// before the recovery.
    fn finish_recovery(self, ledger_secret: AesKey) {
        tokio::spawn(async move {
            let read = || self.inner.governance.private_tables().run(ledger_secret.clone());
            supervisor::restarted("recovery of the private tables", read).await;
            self.resolve_open_again().await;
        });
    }

    /// Returns the progress of reading the private tables, while a recovery does so.
    pub(crate) fn private_tables_progress(&self) -> Option<ReadProgress> {
        self.inner.governance.private_tables().progress()
    }

    /// Adds the time that this primary has run to what waits for that.
    pub(crate) async fn add_running_time(&self, ran: Duration) {
        self.inner.governance.add_running_time(ran).await;
    }

    /// Resolves open proposals again if the electorate or the rules have changed since the last time, and after a start; then
    /// deletes the personal data that is not needed any more. Slow resolutions continue after this returns.
    pub(crate) async fn resolve_open_again(&self) {
        let inner = self.inner.clone();
        let work = tokio::spawn(async move {
            inner.governance.resolve_open_again(&inner.resolved_again).await;
            inner.governance.forget_people().await;
        });
        match tokio::time::timeout(ANSWER_WITHIN, work).await {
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
    /// The refusal, as the member gets it.
    pub async fn preview(&self, member: &str, proposal: &str) -> Result<TransactionOutput> {
        let inner = self.inner.clone();
        let member = member.to_owned();
        let proposal = proposal.to_owned();
        to_the_end(async move { inner.governance.preview(&member, &proposal).await }).await
    }

    /// Returns the endorsements of earlier service identities.
    pub(crate) fn endorsements(&self) -> &Endorsements {
        &self.inner.endorsements
    }

    /// Counts a statement that an admitted publisher registers without a member.
    ///
    /// # Errors
    /// 503 `TooManyRequests` if it has to wait.
    pub(super) fn admit_publisher(&self, publisher: Digest) -> Result {
        if self.inner.publishers.admit(publisher) {
            return Ok(());
        }
        let text = format!(
            "The publisher has used its burst allowance of {STATEMENTS_AT_ONCE} statements and is now limited to \
             {STATEMENTS_PER_SECOND} per second. Try again later, or ask a member to register the statements."
        );
        Err(ApiError::new(503, "TooManyRequests", text).with_header("retry-after", "1"))
    }

    /// Returns the status of a transaction.
    #[must_use]
    pub fn tx_status(&self, id: TxId) -> Status {
        self.inner.executor.replica().status(id)
    }

    /// Runs a query that reads ledger files.
    ///
    /// # Errors
    /// 503 over the limit of concurrent queries.
    pub(crate) async fn read_files<T: Send + 'static>(&self, read: impl FnOnce() -> T + Send + 'static) -> Result<T> {
        self.inner.ledger_queries.run(self.counters(), read).await
    }

    /// Returns the first transaction of each view, from view 1 on.
    #[must_use]
    pub fn view_history(&self) -> Vec<TxId> {
        self.inner.executor.replica().view_history()
    }

    /// Returns the seqno of the last signature transaction.
    #[must_use]
    pub fn last_signature(&self) -> u64 {
        self.inner.executor.replica().last_signature()
    }
}

/// The request of an operator for a snapshot: a transaction that changes no table.
struct SnapshotRequest;

impl StateDecision for SnapshotRequest {
    type Value = Output;

    async fn decide(&mut self, base: &DecisionBase) -> Result<DecisionResult<Output>> {
        let transaction = PendingTransaction::new(Tx::new(base.state.clone()), [0; 32]);
        Ok(DecisionResult::Write(transaction.with_snapshot(), Output::no_content()))
    }
}

/// Continues work whose client has disconnected. Running scripts cannot be cancelled: a client that disconnects would release its
/// slot in the queue while its scripts still occupy a thread, and could send the next request immediately.
async fn to_the_end(
    work: impl Future<Output = Result<TransactionOutput>> + Send + 'static,
) -> Result<TransactionOutput> {
    tokio::spawn(work).await.map_err(ApiError::internal)?
}
