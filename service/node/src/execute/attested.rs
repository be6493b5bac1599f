//! Runs attested requests from clean rooms. Evidence verification, key generation and response encryption run on
//! blocking threads. Each key release is committed to the ledger before anything is sent.

mod nonces;
mod view_timer;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use application::{
    AttestedContext, AttestedOutput, AttestedResult, Caches, Dependency, HandlerError, PendingRelease,
    ResolvedDependency, VerifiedEvidence,
};
use attestation::{Caci, ParsedEvidence, Proven, Rejection, Trail, Verifier};
use crypto::{Curve, Digest, RsaKey, SigningKey, Zeroizing, hmac_sha256, sha256_parts};
use evidence::{Certificates, IntelService};
use handler::{ApiError, Output, Result};
use kv::Tx;
use limiter::{Limit, Limiter};
use parking_lot::Mutex;
use protocol::{codes, countersigning::CHECKPOINTS};
use replication::{PendingTransaction, SlotPurpose};
use tokio::sync::{Semaphore, SemaphorePermit};

use super::{
    counters::RefusalReason,
    executor::{DecisionBase, DecisionResult, Executor, Retries, StateDecision, TransactionOutput},
    rates::CallerRateLimiter,
};
use crate::{
    clock::{now_millis, uptime},
    error::retry_later,
};
use nonces::Nonces;
use view_timer::ViewTimer;

/// Limit on the slow steps of attested requests that are running or waiting for a thread.
pub(crate) const ATTESTED_STEPS: Limit = Limit::slots("steps of attested requests", 512);

/// Maximum number of slow inputs that an attested handler may request while handling one request: verified evidence,
/// two verified signed statements and generated keys.
const MAX_DEPENDENCIES: usize = 5;

/// How long a request waits for countersignatures before it is refused. A sidecar gives up on a node after ten seconds.
const COUNTERSIGNATURE_WAIT: Duration = Duration::from_secs(5);

/// Retry policy for attested requests. Concurrent key releases against the same budget conflict with each other. A
/// request that has used up the usual number of attempts is therefore retried in an exclusive slot, where no other
/// transaction can conflict with it.
const RETRIES: Retries = Retries::then_exclusive(30, SlotPurpose::ContendedWrite, Duration::from_secs(2));

pub(crate) struct AttestedExecutor {
    executor: Executor,
    verifiers: Arc<Verifiers>,
    nonces: Nonces,
    /// See [`AttestedContext::with_service_secret`].
    service_secret: Zeroizing<[u8; 32]>,
    view_timer: ViewTimer,
    /// Rate limit on key releases per contract and piece of evidence (D33). Evidence is not secret and every release
    /// writes to the ledger, so without a limit anyone holding evidence could fill the disk.
    rates: CallerRateLimiter,
    steps: Limiter,
    threads: Semaphore,
    caches: Arc<Caches>,
    /// The machines that a bound service key admits as clean rooms.
    pub(super) admission: Option<key_origin::Admission>,
    /// Source of VCEK certificate chains for evidence that arrives without one, as it does from most pod hosts.
    certificates: Option<Certificates>,
    /// Source of Intel TDX collateral, which pods do not send.
    collateral: Option<IntelService>,
    /// Limits concurrent certificate and collateral look-ups. Any caller can trigger a look-up, and AMD rate-limits the
    /// nodes' requests.
    lookups: Semaphore,
}

fn below_baseline(found: &key_origin::Shortfalls) -> ::attestation::Rejection {
    ::attestation::Rejection {
        check: ::attestation::Check::MinimumTcb,
        expected: "a machine that meets the service's firmware baseline (update the host and restart the clean room, \
                   or use another host)"
            .into(),
        found: format!("one that is exposed to {found}"),
    }
}

/// Burst allowance of the key release rate limit, as the number of seconds' worth of releases at the configured rate.
const BURST_SECONDS: u32 = 10;

/// Maximum number of concurrent certificate and collateral look-ups.
const MAX_LOOKUPS: usize = 2;

/// Maximum time that a request waits for its turn to do a look-up. Pods that start together on one machine need the
/// same certificates, which the first look-up caches.
const LOOKUP_WAIT_TIMEOUT: Duration = Duration::from_secs(10);

impl AttestedExecutor {
    /// Creates an executor that allows `releases_per_second` key releases per contract and piece of evidence.
    ///
    /// # Errors
    /// Fails if the operating system cannot provide random bytes.
    pub(crate) fn new(executor: Executor, releases_per_second: u32) -> crypto::Result<Self> {
        let threads = std::thread::available_parallelism().map_or(2, usize::from);
        Ok(Self {
            executor,
            verifiers: Arc::new(Verifiers::new(threads)),
            nonces: Nonces::new(crypto::random_bytes()?),
            service_secret: Zeroizing::new(crypto::random_bytes()?),
            view_timer: ViewTimer::default(),
            rates: CallerRateLimiter::new(releases_per_second, releases_per_second.saturating_mul(BURST_SECONDS)),
            steps: Limiter::new(ATTESTED_STEPS),
            threads: Semaphore::new(threads),
            caches: Arc::default(),
            admission: None,
            certificates: None,
            collateral: None,
            lookups: Semaphore::new(MAX_LOOKUPS),
        })
    }

    /// Lets every node of the service derive the same secrets.
    pub(crate) fn with_service_key(mut self, key: &SigningKey) -> crypto::Result<Self> {
        self.service_secret = Zeroizing::new(hmac_sha256(&key.scalar()?, b"cgs service secret"));
        Ok(self)
    }

    pub(super) fn with_admission(mut self, admission: Option<key_origin::Admission>) -> Self {
        self.admission = admission;
        self
    }

    /// Enables fetching the VCEK certificate chain for SEV-SNP reports that arrive without one.
    pub(crate) fn with_certificates(mut self, certificates: Certificates) -> Self {
        self.certificates = Some(certificates);
        self
    }

    /// Enables fetching Intel collateral for TDX quotes that arrive without it.
    pub(crate) fn with_collateral(mut self, service: IntelService) -> Self {
        self.collateral = Some(service);
        self
    }

    /// Adds the hardware vendor's certificates or collateral to evidence that lacks them. If they cannot be fetched,
    /// verification later reports what is missing.
    async fn add_vendor_endorsements(&self, evidence: &mut dyn ParsedEvidence) {
        let report = evidence.snp_report().filter(|(_, chain)| chain.is_empty());
        let report = report.map(|(report, _)| report.to_vec());
        if let (Some(report), Some(certificates)) = (report, &self.certificates) {
            let Some(_permit) = self.acquire_lookup_permit().await else {
                return;
            };
            match certificates.chain_of(&report, None).await {
                Ok(chain) => evidence.replace_chain(chain),
                Err(why) => tracing::warn!(%why, "failed to fetch the certificates for a clean room's processor"),
            }
        } else if let (Some(quote), Some(service)) = (evidence.quote_without_collateral(), &self.collateral) {
            let Some(_permit) = self.acquire_lookup_permit().await else {
                return;
            };
            match service.collateral(quote).await {
                Ok(collateral) => evidence.add_collateral(collateral),
                Err(why) => tracing::warn!(%why, "failed to fetch Intel's collateral for a clean room's processor"),
            }
        }
    }

    /// Waits for a permit to fetch certificates or collateral. Returns `None` if other look-ups take too long.
    async fn acquire_lookup_permit(&self) -> Option<SemaphorePermit<'_>> {
        let permit = tokio::time::timeout(LOOKUP_WAIT_TIMEOUT, self.lookups.acquire()).await;
        permit.ok()?.ok()
    }

    /// Issues a nonce for a caller to bind into its evidence (D28).
    ///
    /// # Errors
    /// Returns 500 if the operating system cannot provide random bytes.
    pub(crate) fn nonce(&self) -> Result<[u8; 32]> {
        self.nonces.issue().map_err(ApiError::internal)
    }

    /// Runs the handler of an attested request until its transaction is committed. Whenever the handler needs a slow
    /// input, such as verified evidence or a generated key, the input is produced and the handler runs again. On
    /// return, any key release record is durable, committed and signed. A request that waits for a countersignature runs
    /// again after each checkpoint.
    pub(crate) async fn run<F>(&self, handler: F) -> Result<TransactionOutput>
    where
        F: FnMut(&mut Tx, &mut AttestedContext) -> AttestedResult + Send,
    {
        let seed = crypto::random_bytes().map_err(ApiError::internal)?;
        let context = AttestedContext::new(now_millis(), seed, self.caches.clone()).with_uptime(uptime());
        let context = context.with_service_secret(self.service_secret.clone());
        let mut request = AttestedDecision { shared: self, handler, context, dependencies: 0, is_rated: false };
        let deadline = tokio::time::Instant::now() + COUNTERSIGNATURE_WAIT;
        let ((mut output, release), tx_id) = loop {
            let seen = self.executor.committed().state.tx_id().seqno;
            let outcome = self.executor.execute(RETRIES, &mut request).await;
            match outcome.and_then(|(parts, tx_id)| Ok((parts?, tx_id))) {
                Err(why) if why.code == codes::AWAITING_OWNER => {
                    if !self.executor.wait_for_change(CHECKPOINTS, seen, deadline).await {
                        return Err(why);
                    }
                }
                outcome => break outcome?,
            }
        };
        if let Some(release) = release {
            output.body = self.step(move || release.finish(tx_id)).await??;
        }
        Ok(TransactionOutput { output, tx_id })
    }

    /// Verifies evidence and checks that it binds `key` (a DER SubjectPublicKeyInfo). If `nonce` is given, the evidence
    /// must also bind it, and this node must have issued it.
    pub(crate) async fn verify(&self, evidence: Caci, key: &[u8], nonce: Option<[u8; 32]>) -> Result<Proven> {
        let verifiers = self.verifiers.clone();
        let proven = self.step(move || verifiers.verify(&evidence)).await?.map_err(invalid_quote)?;
        if let Some(nonce) = &nonce {
            self.nonces.take(nonce, &proven.bound)?;
        }
        proven.bound.check_key_and_nonce(key, nonce.as_ref()).map_err(invalid_quote)?;
        Ok(proven)
    }

    async fn resolve(&self, dependency: Dependency) -> Result<ResolvedDependency> {
        match dependency {
            Dependency::Evidence(mut evidence, nonce) => {
                self.add_vendor_endorsements(&mut *evidence).await;
                let verifiers = self.verifiers.clone();
                let outcome = self.step(move || verifiers.verify(&*evidence)).await?;
                let outcome = outcome.and_then(|proven| {
                    if let Some(admission) = &self.admission {
                        admission.check_machine(&proven).map_err(|found| below_baseline(&found))?;
                    }
                    Ok(Arc::new(proven))
                });
                let nonce = match (&outcome, nonce) {
                    (Ok(proven), Some(nonce)) => self.nonces.take(&nonce, &proven.bound).map(|()| Some(nonce)),
                    (_, nonce) => Ok(nonce),
                };
                Ok(ResolvedDependency::Evidence(nonce.map(|nonce| VerifiedEvidence { outcome, nonce })))
            }
            Dependency::Statement(statement) => {
                let checked = self.step(move || statement.verify()).await?;
                Ok(ResolvedDependency::Statement(checked))
            }
            Dependency::RsaKey => {
                let key = self.step(RsaKey::generate).await?.map_err(ApiError::internal)?;
                Ok(ResolvedDependency::RsaKey(Arc::new(key)))
            }
            Dependency::EcKey => {
                let key = self.step(|| SigningKey::generate(Curve::P384)).await?.map_err(ApiError::internal)?;
                Ok(ResolvedDependency::EcKey(Arc::new(key)))
            }
        }
    }

    /// Runs a slow step on a blocking thread. At most one step per CPU runs at a time.
    async fn step<T: Send + 'static>(&self, step: impl FnOnce() -> T + Send + 'static) -> Result<T> {
        let _permit = self.steps.admit().inspect_err(|_| self.count_refusal())?;
        let _thread = self.threads.acquire().await.map_err(ApiError::internal)?;
        tokio::task::spawn_blocking(step).await.map_err(ApiError::internal)
    }

    /// Counts a key release against the rate limit for its contract and evidence.
    ///
    /// # Errors
    /// Returns 503 `TooManyReleases`, with the number of seconds after which to retry.
    fn admit_release(&self, contract: &str, evidence: &Digest) -> Result {
        if self.rates.admit(sha256_parts(&[evidence, contract.as_bytes()])) {
            return Ok(());
        }
        self.count_refusal();
        let text = format!(
            "This clean room has exceeded the limit of {} key releases per second for this contract. Try again \
             later, or cache the released values.",
            self.rates.per_second()
        );
        Err(retry_later(codes::TOO_MANY_RELEASES, text, 1))
    }

    fn count_refusal(&self) {
        self.executor.counters().record_refusal(RefusalReason::CleanRoom);
    }
}

/// The state of one attested request. Slow inputs, such as verified evidence and generated keys, are produced only
/// once, even if the handler is retried.
struct AttestedDecision<'a, F> {
    shared: &'a AttestedExecutor,
    handler: F,
    context: AttestedContext,
    /// Number of slow inputs, such as verified evidence and generated keys, produced for the handler so far.
    dependencies: usize,
    /// Whether this request has already been counted against the key release rate limit.
    is_rated: bool,
}

/// A response and its key release, or the reason why they are withheld although the transaction is committed.
type ResponseParts = Result<(Output, Option<PendingRelease>)>;

impl<F> StateDecision for &mut AttestedDecision<'_, F>
where
    F: FnMut(&mut Tx, &mut AttestedContext) -> AttestedResult + Send,
{
    type Value = ResponseParts;

    async fn decide(&mut self, base: &DecisionBase) -> Result<DecisionResult<Self::Value>> {
        let mut state = base.state.clone();
        // Refresh the time, because a retry can run long after the request arrived and must not release anything that
        // has since expired.
        self.context.set_now(now_millis());
        loop {
            let mut tx = Tx::new(state);
            let seen = tx.base().tx_id();
            let time_as_primary = self.shared.view_timer.time_in(seen.view, Instant::now());
            self.context.set_time_as_primary(time_as_primary);
            let secrets = self.shared.executor.replica().secrets();
            if let Ok(current) = replication::current_secret(tx.base(), &secrets) {
                self.context.derive_session_key(current.key());
            }
            match (self.handler)(&mut tx, &mut self.context) {
                Ok(outcome) => return self.admit(tx, outcome),
                Err(HandlerError::Refused(error)) => return Ok(DecisionResult::Refused(error, seen)),
                Err(HandlerError::Needs(_)) if self.dependencies == MAX_DEPENDENCIES => {
                    return Err(ApiError::internal("a handler has too many dependencies"));
                }
                Err(HandlerError::Needs(dependency)) => {
                    self.dependencies += 1;
                    self.context.supply(self.shared.resolve(dependency).await?);
                    state = self.shared.executor.state();
                }
            }
        }
    }
}

impl<F> AttestedDecision<'_, F> {
    fn admit(&mut self, tx: Tx, outcome: AttestedOutput) -> Result<DecisionResult<ResponseParts>> {
        if let Some(record) = outcome.record().filter(|_| !self.is_rated) {
            self.shared.admit_release(record.contract(), record.evidence())?;
            self.is_rated = true;
        }
        let claims_digest = outcome.output().claims_digest;
        if tx.is_read_only() {
            return Ok(DecisionResult::Read(outcome.into_parts(), tx.base().tx_id()));
        }
        Ok(DecisionResult::Write(PendingTransaction::new(tx, claims_digest), outcome.into_parts()))
    }
}

/// Number of certificate chains and endorsements that each verifier caches.
const VERIFIER_CACHE_SIZE: usize = 256;

/// A pool with one evidence verifier per thread, so that threads do not wait for each other.
struct Verifiers(Vec<Mutex<Verifier>>);

impl Verifiers {
    fn new(threads: usize) -> Self {
        Self((0..threads.max(1)).map(|_| Mutex::new(Verifier::new(VERIFIER_CACHE_SIZE))).collect())
    }

    /// Verifies evidence with the first idle verifier in the pool.
    fn verify(&self, evidence: &dyn ParsedEvidence) -> Result<Proven, Rejection> {
        let mut trail = Trail::default();
        for verifier in &self.0 {
            if let Some(mut free) = verifier.try_lock() {
                return evidence.verify(&mut free, &mut trail);
            }
        }
        match self.0.first() {
            Some(first) => evidence.verify(&mut first.lock(), &mut trail),
            None => evidence.verify(&mut Verifier::new(1), &mut trail),
        }
    }
}

/// Returns the 401 `InvalidQuote` error for a node whose evidence is invalid.
pub(crate) fn invalid_quote(why: impl ToString) -> ApiError {
    ApiError::new(401, codes::INVALID_QUOTE, format!("The node's evidence is invalid: {}.", why.to_string()))
}

#[cfg(test)]
pub(crate) mod tests {
    use std::io::{BufRead as _, Write as _};

    use attestation::{any_from_guest_components, simulated::TdxMachine};
    use base64::prelude::*;
    use handler::{Caller, Input};
    use serde_json::{Value, json};

    use super::*;
    use crate::startup::tests::{Fixture, NOW};

    /// Evidence recorded from a genuine confidential container. `HOST_DATA` is the digest of its container policy.
    const EVIDENCE: &str = include_str!("../../../../tests/data/attestation/caci/encryption/attestation.json");

    const HOST_DATA: &str = "73973b78d70cc68353426de188db5dfc57e5b766e399935fb73a61127ea26d20";

    /// Returns a clean room's request for secret `m_s` of contract `c`.
    pub(crate) fn request() -> Input {
        let recorded: Value = serde_json::from_str(EVIDENCE).unwrap();
        let report = &recorded["report"]["snpCACI"];
        let attestation = json!({
            "evidence": report["attestation"],
            "endorsements": report["platformCertificates"],
            "uvm_endorsements": report["uvmEndorsements"],
        });
        let key = BASE64_STANDARD.encode(recorded["publicKey"].as_str().unwrap());
        let body = json!({ "attestation": attestation, "encrypt": { "publicKey": key } });
        let params = vec![("contractId", "c".to_owned()), ("secretName", "m_s".to_owned())];
        Input { params, body: body.to_string().into(), ..Input::default() }
    }

    /// Returns a request to charge 500 thousandths to the `privacy` budget, from the same clean room as in `request()`.
    fn charge() -> Input {
        let recorded: Value = serde_json::from_str(EVIDENCE).unwrap();
        let mut asked = request();
        let mut body: Value = serde_json::from_slice(&asked.body).unwrap();
        let data = r#"{"amounts":{"privacy":500}}"#;
        let key = RsaKey::from_pem(recorded["privateKey"].as_str().unwrap()).unwrap();
        let signature = BASE64_STANDARD.encode(key.sign_pss(data.as_bytes()).unwrap());
        body["sign"] = json!({ "publicKey": body["encrypt"]["publicKey"], "signature": signature });
        body["data"] = BASE64_STANDARD.encode(data).into();
        asked.body = body.to_string().into();
        asked
    }

    /// Stores the accepted contract `c` with one secret. The container from [`request`] can receive the secret `most`
    /// times, and can charge the budget equally often.
    pub(crate) async fn accept_contract(executor: &Executor, most: usize) {
        let budgets = json!([{ "name": "privacy", "most": 500 * most }]);
        let terms = json!({ "limits": [{ "kind": "secret", "most": most }], "budgets": budgets });
        let records = [
            ("public:ccf.gov.accepted_contracts", "c", json!({ "data": 1, "terms": terms })),
            ("public:ccf.gov.contract_terms", "c", json!({ "terms": terms, "unanimous": true })),
            ("public:ccf.gov.policies.cleanroom-c", "x-ms-sevsnpvm-hostdata", json!([HOST_DATA])),
            ("secrets-c", "m_s", json!({ "value": "v" })),
        ];
        let write = |tx: &mut Tx| {
            records.iter().for_each(|(table, key, record)| tx.put(table, *key, record.to_string()));
            Ok(Output::empty())
        };
        executor.write(write).await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn concurrent_requests_cannot_exceed_limit_or_budget() {
        const ASKED: usize = 24;
        for most in [1, 15] {
            let started = Fixture::new().start_at(NOW).await.unwrap();
            let executor = Executor::new(started.replica, Arc::default());
            accept_contract(&executor, most).await;
            let attested = Arc::new(AttestedExecutor::new(executor, 1000).unwrap());
            type Handler = fn(&mut Tx, &Caller, &Input, &mut AttestedContext) -> AttestedResult;
            let kinds: [(Handler, Input, &str); 2] = [
                (application::secrets::get_secret, request(), "LimitReached"),
                (application::charges::charge_budgets, charge(), "BudgetExhausted"),
            ];
            for (handler, input, refusal) in kinds {
                let mut asked = tokio::task::JoinSet::new();
                for _ in 0..ASKED {
                    let attested = attested.clone();
                    let input = input.clone();
                    asked.spawn(async move {
                        let caller = Caller::anonymous();
                        let get = |tx: &mut Tx, context: &mut AttestedContext| handler(tx, &caller, &input, context);
                        attested.run(get).await.map(drop).map_err(|why| why.code)
                    });
                }
                let answers = asked.join_all().await;
                let count = |answer: Result<(), &str>| answers.iter().filter(|outcome| **outcome == answer).count();
                assert_eq!((count(Ok(())), count(Err(refusal))), (most, ASKED - most), "{answers:?}");
            }
            attested.executor.replica().stop().await.unwrap();
        }
    }

    /// Starts a mock of Intel's collateral service that serves `collateral`, and returns its URL.
    fn start_mock_intel_service(collateral: &Value) -> String {
        let text = |name: &str| collateral[name].as_str().unwrap().to_owned();
        let chain = |header: &str, name: &str| {
            let chain: String = text(name).bytes().map(|byte| format!("%{byte:02x}")).collect();
            format!("{header}: {chain}\r\n")
        };
        let signed = |name: &str, part: &str| {
            format!("{{\"{name}\":{},\"signature\":\"{}\"}}", text(part), text(&format!("{part}_signature")))
        };
        let replies = [
            ("tcb?", chain("tcb-info-issuer-chain", "tcb_info_issuer_chain"), signed("tcbInfo", "tcb_info")),
            (
                "identity",
                chain("sgx-enclave-identity-issuer-chain", "qe_identity_issuer_chain"),
                signed("enclaveIdentity", "qe_identity"),
            ),
            ("pckcrl", chain("sgx-pck-crl-issuer-chain", "pck_crl_issuer_chain"), text("pck_crl")),
            ("rootcacrl", String::new(), text("root_ca_crl")),
        ];
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let mut lines = std::io::BufReader::new(stream.try_clone().unwrap()).lines();
                let first = lines.next().unwrap().unwrap();
                lines.take_while(|line| line.as_ref().is_ok_and(|line| !line.is_empty())).for_each(drop);
                let (_, headers, body) = replies.iter().find(|(path, ..)| first.contains(path)).unwrap();
                let length = body.len();
                let reply =
                    format!("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {length}\r\n{headers}\r\n{body}");
                stream.write_all(reply.as_bytes()).unwrap();
            }
        });
        url
    }

    #[tokio::test]
    async fn missing_tdx_collateral_is_fetched_for_pod_quotes() {
        let machine = TdxMachine::new(1_800_000_000).unwrap();
        let evidence = machine.evidence(&[7; 64]).unwrap();
        let collateral = evidence.collateral.to_json();
        let url = start_mock_intel_service(&collateral);
        let of_pod = json!({ "quote": BASE64_STANDARD.encode(&evidence.quote), "cc_eventlog": null });
        let mut sent = any_from_guest_components(of_pod, None).unwrap();
        let started = Fixture::new().start_at(NOW).await.unwrap();
        let attested = AttestedExecutor::new(Executor::new(started.replica, Arc::default()), 100).unwrap();
        attested.add_vendor_endorsements(&mut *sent).await;
        assert!(sent.quote_without_collateral().is_some(), "no service is configured");
        let attested = attested.with_collateral(IntelService::at(&url).unwrap());
        attested.add_vendor_endorsements(&mut *sent).await;
        assert_eq!(sent.to_json()["collateral"], collateral);
        attested.executor.replica().stop().await.unwrap();
    }

    #[tokio::test]
    async fn slow_steps_of_attested_requests_are_bounded() {
        let started = Fixture::new().start_at(NOW).await.unwrap();
        let attested = AttestedExecutor::new(Executor::new(started.replica, Arc::default()), 100).unwrap();
        let others: Vec<_> = std::iter::from_fn(|| attested.steps.admit().ok()).collect();
        assert_eq!(others.len(), 512);
        let refusal = attested.step(|| ()).await.unwrap_err();
        assert_eq!((refusal.status, refusal.code), (503, "TooManyPendingTransactions"));
        assert_eq!(refusal.headers, [("retry-after", "1".to_owned())]);
        drop(others);
        attested.step(|| ()).await.unwrap();
        attested.executor.replica().stop().await.unwrap();
    }
}
