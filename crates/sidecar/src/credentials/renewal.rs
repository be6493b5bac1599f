//! Caches attestation evidence across requests, and renews it periodically or after the service rejects it.

use std::time::{Duration, Instant};

use ::evidence::Source;
use attestation::{ParsedEvidence, Trail, Verifier};
use base64::prelude::*;
use parking_lot::Mutex;
use protocol::JsonFields;

use super::BodyFields;
use crate::{Result, evidence};

/// Age at which evidence is renewed, in case the firmware or its certificates have been updated.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(60 * 60);
/// Minimum delay before renewing the evidence again after a failed renewal, a rejection or a failed verification.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// Evidence that is shared by many requests and renewed periodically.
pub(super) struct CachedEvidence {
    source: Box<dyn Source>,
    cached: Mutex<Option<EvidenceCacheEntry>>,
    /// Held by the task that is renewing the evidence, so that only one renewal runs at a time.
    renewing: tokio::sync::Mutex<()>,
}

#[derive(Clone)]
struct EvidenceCacheEntry {
    members: BodyFields,
    /// Time of the next scheduled renewal.
    renew_at: Instant,
    /// Earliest time at which a rejection by the service can trigger a renewal.
    replaceable_at: Instant,
}

impl CachedEvidence {
    /// Creates an empty cache. The source is not queried until evidence is needed.
    pub(super) fn new(source: impl Source + 'static) -> Self {
        Self { source: Box::new(source), cached: Mutex::default(), renewing: tokio::sync::Mutex::default() }
    }

    /// Returns evidence that binds the public key, renewing it if due. If renewal fails, the old evidence stays in use.
    pub(super) async fn current(&self, public_pem: &str) -> Result<BodyFields> {
        let Some(cached) = self.cached() else {
            let _renewing = self.renewing.lock().await;
            return match self.cached() {
                Some(cached) => Ok(cached.members),
                None => self.obtain(public_pem).await,
            };
        };
        match self.renewing.try_lock() {
            Ok(_renewing) if Instant::now() >= cached.renew_at => {
                Ok(self.replace(public_pem).await.unwrap_or(cached.members))
            }
            // Use the cached evidence if renewal is not due or another task is already renewing it.
            _ => Ok(cached.members),
        }
    }

    /// Renews the evidence after the service has rejected it, at most once per [`RETRY_INTERVAL`].
    pub(super) async fn after_rejection(&self, public_pem: &str) -> Option<BodyFields> {
        let _renewing = self.renewing.lock().await;
        let cached = self.cached()?;
        if Instant::now() >= cached.replaceable_at { self.replace(public_pem).await } else { None }
    }

    /// Obtains single-use evidence that also binds a nonce from the service (D28).
    pub(super) async fn fresh(&self, public_pem: &str, nonce: &[u8; 32]) -> Result<BodyFields> {
        let evidence = evidence::obtain(&*self.source, public_pem, Some(nonce)).await?;
        let mut members = body_fields(&*evidence);
        members.insert("nonce".into(), BASE64_STANDARD.encode(nonce).into());
        Ok(members)
    }

    async fn replace(&self, public_pem: &str) -> Option<BodyFields> {
        match self.obtain(public_pem).await {
            Ok(members) => Some(members),
            Err(why) => {
                tracing::warn!(%why, "failed to renew the clean room's evidence; retrying in {RETRY_INTERVAL:?}");
                let next = Instant::now() + RETRY_INTERVAL;
                if let Some(cached) = self.cached.lock().as_mut() {
                    (cached.renew_at, cached.replaceable_at) = (next, next);
                }
                None
            }
        }
    }

    async fn obtain(&self, public_pem: &str) -> Result<BodyFields> {
        let evidence = evidence::obtain(&*self.source, public_pem, None).await?;
        let now = Instant::now();
        let members = body_fields(&*evidence);
        let lasts = if verifies(&*evidence, public_pem) { RENEWAL_INTERVAL } else { RETRY_INTERVAL };
        let cached = EvidenceCacheEntry {
            members: members.clone(),
            renew_at: now + lasts,
            replaceable_at: now + RETRY_INTERVAL,
        };
        *self.cached.lock() = Some(cached);
        Ok(members)
    }

    fn cached(&self) -> Option<EvidenceCacheEntry> {
        self.cached.lock().clone()
    }
}

fn body_fields(evidence: &dyn ParsedEvidence) -> BodyFields {
    let platform = evidence.platform().name().into();
    BodyFields::from_iter([("platform".to_owned(), platform), ("attestation".to_owned(), evidence.to_json())])
}

/// Verifies the evidence locally, as the service would. Logs the claims that a policy needs or, on failure, the check
/// that failed.
fn verifies(evidence: &dyn ParsedEvidence, public_pem: &str) -> bool {
    let proven = match evidence.verify(&mut Verifier::new(0), &mut Trail::new()) {
        Ok(proven) => proven,
        Err(why) => {
            tracing::warn!(%why, "the clean room's evidence failed verification, so the service will reject it");
            return false;
        }
    };
    if let Err(why) = proven.bound.check_key(public_pem.as_bytes()) {
        tracing::warn!(%why, "the evidence does not bind the clean room's key");
        return false;
    }
    let claim = |name: &str| proven.claims.text(name).unwrap_or("-").to_owned();
    let host_data = claim("x-ms-sevsnpvm-hostdata");
    let feed = claim("uvm_endorsements-feed");
    tracing::info!(platform = %proven.platform, host_data, feed, "obtained attestation evidence for the clean room");
    true
}

#[cfg(test)]
mod tests {
    use std::sync::{
        Arc,
        atomic::{AtomicU8, AtomicUsize, Ordering},
    };

    use ::evidence::{EvidenceError, Obtaining};
    use attestation::Virtual;
    use serde_json::Value;

    use super::*;

    /// A mock evidence source whose firmware version can change or be broken.
    #[derive(Clone, Default)]
    struct MockMachine {
        firmware: Arc<AtomicU8>,
        asked: Arc<AtomicUsize>,
    }

    /// A firmware version for which the mock fails to produce evidence.
    const BROKEN: u8 = 0xff;

    impl Source for MockMachine {
        fn evidence<'a>(&'a self, _: &'a [u8], _: Option<&'a [u8; 32]>) -> Obtaining<'a> {
            self.asked.fetch_add(1, Ordering::Relaxed);
            let firmware = self.firmware.load(Ordering::Relaxed);
            let evidence = Virtual { measurement: firmware.to_string(), host_data: [0; 32], report_data: Vec::new() };
            let failed = || EvidenceError::NotFound("none".into());
            let answer = if firmware == BROKEN { Err(failed()) } else { Ok(Box::new(evidence) as _) };
            Box::pin(std::future::ready(answer))
        }
    }

    fn firmware(members: &BodyFields) -> &Value {
        &members["attestation"]["measurement"]
    }

    fn age(evidence: &CachedEvidence, time: Duration) {
        let mut cached = evidence.cached.lock();
        let cached = cached.as_mut().unwrap();
        (cached.renew_at, cached.replaceable_at) = (cached.renew_at - time, cached.replaceable_at - time);
    }

    #[tokio::test]
    async fn evidence_is_renewed_without_restart() {
        let machine = MockMachine::default();
        let evidence = CachedEvidence::new(machine.clone());
        for _ in 0..3 {
            assert_eq!(firmware(&evidence.current("key").await.unwrap()), "0");
        }
        assert_eq!(machine.asked.load(Ordering::Relaxed), 1);
        machine.firmware.store(BROKEN, Ordering::Relaxed);
        age(&evidence, RENEWAL_INTERVAL);
        for _ in 0..3 {
            assert_eq!(firmware(&evidence.current("key").await.unwrap()), "0", "the old one is better than none");
        }
        assert_eq!(machine.asked.load(Ordering::Relaxed), 2, "and the source is asked once in a while");
        machine.firmware.store(1, Ordering::Relaxed);
        age(&evidence, RETRY_INTERVAL);
        assert_eq!(firmware(&evidence.current("key").await.unwrap()), "1");
    }

    #[tokio::test]
    async fn rejected_evidence_renewal_is_rate_limited() {
        let machine = MockMachine::default();
        let evidence = CachedEvidence::new(machine.clone());
        evidence.current("key").await.unwrap();
        machine.firmware.store(1, Ordering::Relaxed);
        assert_eq!(evidence.after_rejection("key").await, None, "it is new");
        age(&evidence, RETRY_INTERVAL);
        assert_eq!(firmware(&evidence.after_rejection("key").await.unwrap()), "1");
        assert_eq!(evidence.after_rejection("key").await, None);
        assert_eq!(machine.asked.load(Ordering::Relaxed), 2);
    }

    #[tokio::test]
    async fn source_is_queried_each_time_until_evidence_is_cached() {
        let machine = MockMachine::default();
        machine.firmware.store(BROKEN, Ordering::Relaxed);
        let evidence = CachedEvidence::new(machine.clone());
        assert!(evidence.current("key").await.is_err() && evidence.current("key").await.is_err());
        assert_eq!(evidence.after_rejection("key").await, None);
        machine.firmware.store(2, Ordering::Relaxed);
        assert_eq!(firmware(&evidence.current("key").await.unwrap()), "2");
    }
}
