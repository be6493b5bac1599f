//! Handling of attested clean room requests, from the evidence in the body to the wrapped (encrypted) response.
//!
//! A request passes through these modules in order:
//!
//! 1. `input` parses the body. `request` gets the evidence verified and checks which key is bound to it.
//! 2. `statements` adds claims from signed statements about the clean room's software and machine. `matching` compares
//!    the claims with a policy. `admission` applies that comparison to the contract's policy and to the delegate
//!    policies that the contract's clean rooms have set, which `delegation` stores.
//! 3. `release` checks that the consortium and its members consent to executing the contract, writes the key release
//!    record, and wraps the response once the record is committed.
//!
//! [`AttestedContext`] carries the inputs that the node supplies: the time, random bytes, verified evidence and fresh
//! keys.
//!
//! **Invariant:** data reserved for clean rooms can only leave the service through `release`. The node builds the
//! wrapped response from a [`PendingRelease`], which only that module can construct. The module checks consent and
//! writes the key release record in the same transaction, and the node wraps the response only after that transaction
//! is committed. The fields of [`PendingRelease`], [`AttestedOutput`] and a verified request are private, as is the key
//! that responses are wrapped for. Public documents are wrapped without a record, but only in a transaction that has
//! not read any private table. Unwrapped responses carry only acknowledgements and public data.

pub(crate) mod admission;
mod anchors;
pub mod bodies;
mod caches;
pub(crate) mod delegation;
pub(crate) mod hold;
mod input;
pub(crate) mod matching;
pub mod release;
mod request;
pub(crate) mod statements;

use std::{fmt, sync::Arc, time::Duration};

use attestation::{ParsedEvidence, Proven, Rejection, simulated, snp};
use crypto::{AesKey, RsaKey, SigningKey, Zeroizing, hmac_sha256};
use handler::{ApiError, Result};
use protocol::api::CleanRoomEvidence;

pub use caches::Caches;
use caches::EvidenceKey;
pub(crate) use caches::SigningKeyCache;
pub use hold::void_postdated;
pub(crate) use input::AttestedRequest;
pub use release::{AttestedOutput, AttestedResult, PendingRelease, ReleaseRecord};
pub(crate) use release::{
    ReleasedItem, charge_digest, policy_difference, record_attestation, record_charge, release, release_public,
    release_result, release_secret, report_consent,
};
pub(crate) use request::{AdmittedRequest, KeyBinding, SessionProof, authorise_or_verify, is_clean_room};
pub use statements::{CheckedStatement, UnverifiedStatement};

use crate::{
    terms::Moment,
    uptime::{Instant, Uptime},
};

/// The inputs to an attested handler other than the stored state. Apart from the time and the session key, they
/// stay the same across all runs of one request.
///
/// A handler is a plain function over a transaction and may be rerun against newer state. It requests a slow operation
/// (evidence verification or key generation) by returning [`HandlerError::Needs`]. The node then resolves the
/// dependency on a blocking thread and reruns the handler from the start. As a result, evidence is verified only once,
/// and slow operations do not delay other requests.
pub struct AttestedContext {
    now: u64,
    uptime: Option<Uptime>,
    time_as_primary: Duration,
    seed: Zeroizing<[u8; 32]>,
    /// A secret that no recovery quorum can obtain, unlike the ledger secret.
    service_secret: Zeroizing<[u8; 32]>,
    session_key: Option<Zeroizing<[u8; 32]>>,
    evidence: Option<Result<VerifiedEvidence>>,
    /// The signed statements verified for this request. They are held here as well as in the shared cache, because
    /// other requests can evict them from the cache between two runs of the handler.
    statements: Vec<CheckedStatement>,
    rsa_key: Option<Arc<RsaKey>>,
    ec_key: Option<Arc<SigningKey>>,
    caches: Arc<Caches>,
}

#[derive(Debug, Clone)]
pub struct VerifiedEvidence {
    /// The attested claims, or the check that failed.
    pub outcome: Result<Arc<Proven>, Rejection>,
    /// The nonce that the evidence must bind. This service issued the nonce, and this request consumed it (D28).
    pub nonce: Option<[u8; 32]>,
}

/// A slow operation whose result a handler needs before it can continue.
#[derive(Debug)]
pub enum Dependency {
    /// Verify the given evidence and consume the nonce, if there is one.
    Evidence(Box<dyn ParsedEvidence>, Option<[u8; 32]>),
    /// Verify a signed statement about the clean room's software or machine.
    Statement(UnverifiedStatement),
    /// Generate a 2048-bit RSA key.
    RsaKey,
    /// Generate a P-384 key.
    EcKey,
}

pub enum ResolvedDependency {
    /// Result of [`Dependency::Evidence`]. Contains an error if this service did not issue the nonce.
    Evidence(Result<VerifiedEvidence>),
    /// Result of [`Dependency::Statement`].
    Statement(CheckedStatement),
    RsaKey(Arc<RsaKey>),
    EcKey(Arc<SigningKey>),
}

/// The reason that a handler returned early.
#[derive(Debug, derive_more::From)]
pub enum HandlerError {
    #[from]
    Refused(ApiError),
    /// The handler must run again with this dependency resolved.
    Needs(Dependency),
}

impl AttestedContext {
    /// Creates a request context from the node's clock (milliseconds since the Unix epoch), a random 32-byte seed and
    /// the node's caches.
    pub fn new(now: u64, seed: [u8; 32], caches: Arc<Caches>) -> Self {
        Self {
            now,
            uptime: None,
            time_as_primary: Duration::MAX,
            seed: Zeroizing::new(seed),
            service_secret: Zeroizing::new(seed),
            session_key: None,
            evidence: None,
            statements: Vec::new(),
            rsa_key: None,
            ec_key: None,
            caches,
        }
    }

    /// Sets the uptime of the node's machine, which is used to determine when rate limit windows expire.
    #[must_use]
    pub fn with_uptime(self, uptime: Uptime) -> Self {
        Self { uptime: Some(uptime), ..self }
    }

    /// Sets a secret that is derived from the service's private key.
    #[must_use]
    pub fn with_service_secret(self, service_secret: Zeroizing<[u8; 32]>) -> Self {
        Self { service_secret, ..self }
    }

    /// Returns a digest of `text` against which no reader of the ledger can test a guess.
    pub(crate) fn fingerprint(&self, text: &str) -> String {
        hex::encode(hmac_sha256(&hmac_sha256(&*self.service_secret, b"cgs fingerprint"), text.as_bytes()))
    }

    /// Sets how long this node has been serving clean rooms since the last election or restart.
    pub fn set_time_as_primary(&mut self, time: Duration) {
        self.time_as_primary = time;
    }

    pub(crate) fn time_as_primary(&self) -> Duration {
        self.time_as_primary
    }

    /// Returns the request's point in time, combining the effective `date` with the machine's uptime.
    pub(crate) fn instant(&self, date: Moment) -> Instant {
        Instant { date, uptime: self.uptime.clone() }
    }

    /// Returns the node's clock, in milliseconds since the Unix epoch, and its machine's uptime.
    pub(crate) fn clocks(&self) -> (u64, Option<Uptime>) {
        (self.now, self.uptime.clone())
    }

    /// Returns the node's clock, in milliseconds since the Unix epoch. The host controls this clock.
    pub fn now(&self) -> u64 {
        self.now
    }

    /// Updates the time before the handler is rerun after a delay.
    pub fn set_now(&mut self, now: u64) {
        self.now = now;
    }

    /// Derives the key that authenticates pod sessions from the ledger secret that would encrypt the handler's
    /// transaction, and from the service secret, so that a recovery quorum cannot pose as a pod.
    pub fn derive_session_key(&mut self, ledger_secret: &AesKey) {
        let key = hmac_sha256(&hmac_sha256(&*self.service_secret, b"cgs pod session key"), ledger_secret.as_bytes());
        self.session_key = Some(Zeroizing::new(key));
    }

    /// Returns the key from [`Self::derive_session_key`].
    pub(crate) fn session_key(&self) -> Result<&[u8; 32]> {
        let key = self.session_key.as_deref();
        key.ok_or_else(|| ApiError::internal("the node has no ledger secret for this state"))
    }

    /// Stores a resolved dependency for the handler's next run.
    pub fn supply(&mut self, resolved: ResolvedDependency) {
        match resolved {
            ResolvedDependency::Evidence(evidence) => self.evidence = Some(evidence),
            ResolvedDependency::Statement(checked) => {
                let CheckedStatement { id, outcome } = &checked;
                self.caches.statements.insert(*id, outcome.clone(), 1);
                self.statements.push(checked);
            }
            ResolvedDependency::RsaKey(key) => self.rsa_key = Some(key),
            ResolvedDependency::EcKey(key) => self.ec_key = Some(key),
        }
    }

    /// Derives random bytes for `purpose`. Every run of the same request gets the same bytes.
    pub fn random(&self, purpose: &str) -> Zeroizing<[u8; 32]> {
        Zeroizing::new(hmac_sha256(&*self.seed, purpose.as_bytes()))
    }

    /// Returns the RSA key generated for this request.
    ///
    /// # Errors
    /// [`HandlerError::Needs`] until the node has generated the key.
    pub fn rsa_key(&self) -> Result<Arc<RsaKey>, HandlerError> {
        self.rsa_key.clone().ok_or(HandlerError::Needs(Dependency::RsaKey))
    }

    /// Returns the P-384 key generated for this request.
    ///
    /// # Errors
    /// [`HandlerError::Needs`] until the node has generated the key.
    pub fn ec_key(&self) -> Result<Arc<SigningKey>, HandlerError> {
        self.ec_key.clone().ok_or(HandlerError::Needs(Dependency::EcKey))
    }

    pub(crate) fn caches(&self) -> &Arc<Caches> {
        &self.caches
    }

    /// Returns the verification result for single-use evidence, without caching the result.
    ///
    /// # Errors
    /// Any error from `parse`; [`HandlerError::Needs`] until the evidence has been verified.
    pub(crate) fn verify_uncached(
        &self,
        parse: impl FnOnce() -> Result<Box<dyn ParsedEvidence>>,
    ) -> Result<VerifiedEvidence, HandlerError> {
        match &self.evidence {
            Some(evidence) => {
                let verified = evidence.clone()?;
                if let Ok(proven) = &verified.outcome {
                    self.cache_evidence_document(proven, parse)?;
                }
                Ok(verified)
            }
            None => Err(HandlerError::Needs(Dependency::Evidence(parse()?, None))),
        }
    }

    /// Caches verified evidence so that [`crate::evidence::keep`] can store it. Calls `parse` only if the evidence is
    /// not already cached.
    fn cache_evidence_document(
        &self,
        proven: &Proven,
        parse: impl FnOnce() -> Result<Box<dyn ParsedEvidence>>,
    ) -> Result {
        if self.caches.documents.get(&proven.identity).is_some() {
            return Ok(());
        }
        let kind = proven.platform.kind().name.to_owned();
        let attestation = parse()?.to_json();
        let bytes = attestation.to_string().len();
        let document = CleanRoomEvidence { kind, attestation };
        self.caches.documents.insert(proven.identity, Arc::new(document), bytes);
        Ok(())
    }

    /// Returns the verification result for this request's evidence. A request carries a single evidence document, which
    /// `parse` reads unless it has been verified before.
    ///
    /// # Errors
    /// Any error from `parse`; [`HandlerError::Needs`] until the evidence has been verified; [`HandlerError::Refused`]
    /// if this service did not issue the nonce.
    fn verify_cached(
        &self,
        key: &EvidenceKey,
        nonce: Option<[u8; 32]>,
        parse: impl FnOnce() -> Result<Box<dyn ParsedEvidence>>,
    ) -> Result<VerifiedEvidence, HandlerError> {
        if let Some(evidence) = &self.evidence {
            let verified = evidence.clone()?;
            if let Ok(proven) = &verified.outcome {
                self.caches.evidence.insert(key.digest, proven.clone(), key.bytes);
                self.cache_evidence_document(proven, parse)?;
            }
            return Ok(verified);
        }
        // Bypass the evidence cache if the request has a nonce, because the node consumes a nonce only when it is asked
        // to verify the evidence.
        let cached = if nonce.is_none() { self.caches.evidence.get(&key.digest) } else { None };
        match cached {
            Some(proven) => Ok(VerifiedEvidence { outcome: Ok(proven), nonce: None }),
            None => Err(HandlerError::Needs(Dependency::Evidence(parse()?, nonce))),
        }
    }
}

/// Returns whether this process accepts evidence from simulated processors.
#[must_use]
pub fn accepts_simulated() -> bool {
    simulated::are_accepted() || snp::ACCEPTS_SIMULATED_PROCESSOR
}

impl fmt::Debug for AttestedContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AttestedContext")
            .field("now", &self.now)
            .field("evidence", &self.evidence)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn random_bytes_depend_on_purpose_and_request_seed() {
        let context = AttestedContext::new(5, [1; 32], Arc::default());
        assert_eq!(context.random("a"), context.random("a"));
        assert_ne!(context.random("a"), context.random("b"));
        assert_ne!(context.random("a"), AttestedContext::new(5, [2; 32], Arc::default()).random("a"));
        assert!(!format!("{context:?}").contains("[1, 1"), "{context:?}");
    }

    #[test]
    fn missing_keys_are_requested_as_dependencies() {
        let context = AttestedContext::new(5, [1; 32], Arc::default());
        assert!(matches!(context.rsa_key(), Err(HandlerError::Needs(Dependency::RsaKey))));
        assert!(matches!(context.ec_key(), Err(HandlerError::Needs(Dependency::EcKey))));
    }
}
