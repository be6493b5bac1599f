//! Endorsements of previous service identities, which are attached to receipts for the transactions that those
//! identities signed.

use std::{
    collections::{HashMap, VecDeque},
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
};

use crypto::{Certificate, Digest, cose, issue::endorse_earlier_service};
use governance::recovery::RECOVERIES;
use handler::{ApiError, Result, Table};
use kv::{State, TxId};
use limiter::{Limit, Limiter};
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::sync::oneshot;

use super::counters::{RefusalReason, RequestCounters};
use crate::{
    clock,
    keys::{certificates::read_service_certificate, keystore::Identity},
};

/// Endorses the keys that the service used before each disaster recovery.
pub(crate) struct Endorsements {
    identity: Arc<Identity>,
    made: Mutex<EndorsementCache>,
}

/// The endorsements that this process has created, keyed by the previous identity's PEM certificate.
#[derive(Default)]
struct EndorsementCache {
    /// The PEM service certificate that issued the entries in `certificates`.
    issuer: String,
    certificates: HashMap<String, String>,
    messages: HashMap<String, Vec<u8>>,
}

/// The fields of a [`RECOVERIES`] record that are needed for endorsements.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Recovery {
    first_transaction_id: Option<String>,
    last_transaction_id: String,
    previous_service_identity: String,
}

/// A previous service identity and the range of transactions that it signed.
struct PreviousSigningIdentity {
    certificate: String,
    first: String,
    last: TxId,
}

impl Endorsements {
    pub(crate) fn new(identity: Arc<Identity>) -> Self {
        Self { identity, made: Mutex::default() }
    }

    /// Returns a PEM certificate in which the current service endorses the identity that signed transaction `seqno`.
    /// Returns `None` if the current identity signed the transaction.
    pub(crate) fn certificate(&self, state: &State, seqno: u64) -> Result<Option<String>> {
        let Some(earlier) = signer(state, seqno)? else {
            return Ok(None);
        };
        let current = read_service_certificate(state, &self.identity).map_err(ApiError::internal)?;
        let mut made = self.made.lock();
        let issuer = current.to_pem();
        if made.issuer != issuer {
            made.issuer = issuer;
            made.certificates.clear();
        }
        if let Some(known) = made.certificates.get(&earlier.certificate) {
            return Ok(Some(known.clone()));
        }
        let endorsed = Certificate::from_pem(&earlier.certificate)
            .and_then(|certificate| endorse_earlier_service(&certificate, &self.identity.service_key, &current));
        let endorsed = endorsed.map_err(ApiError::internal)?.to_pem();
        made.certificates.insert(earlier.certificate, endorsed.clone());
        Ok(Some(endorsed))
    }

    /// Returns the endorsement of the identity that signed transaction `seqno` as a COSE_Sign1 message, in the form
    /// that CCF records at the end of a recovery. `signed_root` must return the Merkle root that a given signature
    /// transaction signed.
    ///
    /// # Errors
    /// Returns 500 if a recovery record is corrupt, or any error from `signed_root`.
    pub(crate) fn message(
        &self,
        state: &State,
        seqno: u64,
        signed_root: impl FnOnce(TxId) -> Result<Digest>,
    ) -> Result<Option<Vec<u8>>> {
        let Some(PreviousSigningIdentity { certificate, first, last }) = signer(state, seqno)? else {
            return Ok(None);
        };
        if let Some(known) = self.made.lock().messages.get(&certificate) {
            return Ok(Some(known.clone()));
        }
        let root = signed_root(last)?;
        let end = last.to_string();
        let message =
            Certificate::from_pem(&certificate).and_then(|certificate| certificate.public_key()).and_then(|key| {
                cose::endorse_identity(&self.identity.service_key, &key, clock::now(), &first, Some((&end, &root)))
            });
        let message = message.map_err(ApiError::internal)?;
        self.made.lock().messages.insert(certificate, message.clone());
        Ok(Some(message))
    }
}

/// Returns the previous service identity that signed transaction `seqno`, or `None` if the current identity signed it.
fn signer(state: &State, seqno: u64) -> Result<Option<PreviousSigningIdentity>> {
    let mut found: Option<PreviousSigningIdentity> = None;
    let recoveries = Table::<Recovery>::new(RECOVERIES);
    for (_, stored) in state.iter(recoveries.name) {
        let recovery = recoveries.parse(&stored.value)?;
        let last: TxId = recovery.last_transaction_id.parse().map_err(|_| recoveries.invalid("lastTransactionId"))?;
        if seqno <= last.seqno && found.as_ref().is_none_or(|other| last.seqno < other.last.seqno) {
            found = Some(PreviousSigningIdentity {
                certificate: recovery.previous_service_identity,
                first: recovery.first_transaction_id.unwrap_or_default(),
                last,
            });
        }
    }
    Ok(found)
}

/// Maximum number of queries that read ledger files concurrently. Each occupies a thread.
const MAX_QUERY_THREADS: usize = 16;

/// Limit on ledger queries that are running or waiting for a thread.
pub(crate) const LEDGER_QUERIES: Limit = Limit::slots("ledger queries", 512);

/// Runs queries for old receipts and histories. These queries read ledger files and can be slow on a busy disk.
pub(crate) struct LedgerQueries {
    limiter: Limiter,
    queue: Arc<Mutex<QueryQueue>>,
}

/// Ledger queries that are waiting for a thread. Each thread runs queries back to back, because waking a new thread
/// would take a large share of a short query's time.
#[derive(Default)]
struct QueryQueue {
    waiting: VecDeque<Box<dyn FnOnce() + Send>>,
    /// Number of threads that are currently draining the queue.
    threads: usize,
}

impl Default for LedgerQueries {
    fn default() -> Self {
        Self { limiter: Limiter::new(LEDGER_QUERIES), queue: Arc::default() }
    }
}

impl LedgerQueries {
    /// Runs a query on a blocking thread. Once started, the query occupies the thread until it finishes, even if its
    /// client disconnects.
    ///
    /// # Errors
    /// Returns 503 `TooManyPendingTransactions` if the [`LEDGER_QUERIES`] limit is exceeded.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        counters: &RequestCounters,
        query: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T> {
        let permit = self.limiter.admit().inspect_err(|_| counters.record_refusal(RefusalReason::Past))?;
        let (sender, answer) = oneshot::channel();
        self.start(Box::new(move || {
            if sender.is_closed() {
                // Skip the query, because the client disconnected while it was waiting for a thread.
                return;
            }
            let found = query();
            drop(permit);
            // Sending fails only if the client has disconnected.
            let _ = sender.send(found);
        }));
        answer.await.map_err(|_| ApiError::internal("a ledger query ended without a result (see the log)"))
    }

    fn start(&self, query: Box<dyn FnOnce() + Send>) {
        let mut queue = self.queue.lock();
        queue.waiting.push_back(query);
        if queue.threads < MAX_QUERY_THREADS {
            queue.threads += 1;
            let queue = self.queue.clone();
            tokio::task::spawn_blocking(move || run_queries(&queue));
        }
    }
}

/// Runs queued queries until the queue is empty.
fn run_queries(queue: &Mutex<QueryQueue>) {
    loop {
        let mut state = queue.lock();
        let Some(query) = state.waiting.pop_front() else {
            state.threads -= 1;
            return;
        };
        drop(state);
        // If the query panics, the panic hook logs it and the client receives an error.
        let _ = catch_unwind(AssertUnwindSafe(query));
    }
}

#[cfg(test)]
mod tests {
    use std::{
        sync::{
            atomic::{AtomicUsize, Ordering::SeqCst},
            mpsc,
        },
        time::Duration,
    };

    use tokio::{task::JoinSet, time::timeout};

    use super::*;

    #[tokio::test]
    async fn ledger_queries_are_bounded() {
        let queries = Arc::new(LedgerQueries::default());
        let counters = Arc::new(RequestCounters::default());
        let (go, gate) = mpsc::channel::<()>();
        let gate = Arc::new(std::sync::Mutex::new(gate));
        let running = Arc::new(AtomicUsize::new(0));
        let mut asked = JoinSet::new();
        for _ in 0..LEDGER_QUERIES.slots + 5 {
            let queries = queries.clone();
            let counters = counters.clone();
            let gate = gate.clone();
            let running = running.clone();
            asked.spawn(async move {
                let read = move || {
                    running.fetch_add(1, SeqCst);
                    // Block until the test closes the `gate` channel, which unblocks all queries together.
                    gate.lock().unwrap().recv().unwrap_err();
                };
                queries.run(&counters, read).await
            });
        }
        for _ in 0..5 {
            let refused =
                timeout(Duration::from_secs(5), asked.join_next()).await.unwrap().unwrap().unwrap().unwrap_err();
            assert_eq!((refused.status, refused.code), (503, "TooManyPendingTransactions"));
            assert_eq!(refused.headers, [("retry-after", "1".to_owned())]);
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
        assert!(running.load(SeqCst) <= MAX_QUERY_THREADS);
        drop(go);
        while let Some(answer) = timeout(Duration::from_secs(5), asked.join_next()).await.unwrap() {
            answer.unwrap().unwrap();
        }
        assert_eq!(running.load(SeqCst), LEDGER_QUERIES.slots);
        queries.run(&counters, || ()).await.unwrap();
    }

    #[tokio::test]
    async fn panic_fails_only_its_own_query() {
        let queries = LedgerQueries::default();
        let counters = RequestCounters::default();
        for _ in 0..2 * MAX_QUERY_THREADS {
            let failed = queries.run(&counters, || panic!("a fault")).await;
            assert_eq!(failed.map(|()| 0).unwrap_err().status, 500);
        }
        assert_eq!(queries.run(&counters, || 7).await.unwrap(), 7);
    }
}
