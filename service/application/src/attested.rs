//! Requests of clean rooms, from the evidence in the body to the wrapped response.
//!
//! In the order in which a request passes them:
//!
//! 1. `input` parses the body. `request` has the evidence verified, and checks which key the evidence binds.
//! 2. `statements` adds what signed statements say about its software and its machine. `matching` compares the claims with a
//!    policy; `admission` does so with that of the contract and those that its clean rooms have set for delegates, which
//!    `delegation` stores.
//! 3. `release` checks that the consortium and its members agree to the execution of the contract, writes the release record,
//!    and wraps the response once the record is committed.
//!
//! [`AttestedContext`] carries the inputs that the node supplies: the time, random bytes, verified evidence and fresh keys.
//!
//! **Invariant:** `release` is the only way out for data that only clean rooms may have. A [`PendingRelease`], from which the node
//! makes the wrapped response, can be constructed in that module alone, which checks the consent and writes the release record in
//! the same transaction. The node wraps the response after that transaction is committed. The fields of a [`PendingRelease`], of an
//! [`AttestedOutput`] and of a verified request are private, and so is the key that responses are wrapped for. Public documents are
//! wrapped without a record, and only in a transaction that has read no private table. Responses that are not wrapped are for
//! acknowledgements and for public data.

pub(crate) mod admission;
pub mod bodies;
mod caches;
pub(crate) mod delegation;
mod input;
pub(crate) mod matching;
pub(crate) mod raw_evidence;
pub mod release;
mod request;
pub(crate) mod statements;

use std::{fmt, sync::Arc};

use attestation::{ParsedEvidence, Proven, Rejection};
use crypto::{RsaKey, SigningKey, Zeroizing, hmac_sha256};
use handler::{ApiError, Result};

pub use caches::Caches;
use caches::EvidenceKey;
pub(crate) use caches::SigningKeyCache;
pub(crate) use input::AttestedRequest;
pub use release::{AttestedOutput, AttestedResult, PendingRelease, ReleaseRecord};
pub(crate) use release::{
    ReleasedItem, charge_digest, policy_difference, proof_of, record_charge, release, release_public, release_result,
    report_consent,
};
pub(crate) use request::{AdmittedRequest, KeyBinding, SessionProof, authorise_or_verify, is_clean_room};
pub use statements::{CheckedStatement, UnverifiedStatement};

use crate::{
    terms::Moment,
    uptime::{Instant, Uptime},
};
use raw_evidence::Evidence;

/// Inputs of a handler beyond the state, the same in every run for one request, except the time.
///
/// A handler is a plain function on a transaction and may run again on a newer state. It requests slow operations, which are
/// the verification of evidence and the generation of keys, by returning [`HandlerError::Needs`]. The node resolves the
/// dependency on a blocking thread and runs the handler again from the start. So evidence is verified once, and slow
/// operations do not delay other requests.
pub struct AttestedContext {
    now: u64,
    uptime: Option<Uptime>,
    seed: Zeroizing<[u8; 32]>,
    evidence: Option<Result<VerifiedEvidence>>,
    /// Also kept here, since others can have the cache forget them between two runs.
    statements: Vec<CheckedStatement>,
    rsa_key: Option<Arc<RsaKey>>,
    ec_key: Option<Arc<SigningKey>>,
    caches: Arc<Caches>,
}

/// Result of the verification of evidence.
#[derive(Debug, Clone)]
pub struct VerifiedEvidence {
    /// The proven claims, or the check that failed.
    pub outcome: Result<Arc<Proven>, Rejection>,
    /// The nonce that the evidence must bind: issued by this service and used by this request (D28).
    pub nonce: Option<[u8; 32]>,
}

/// Result of a slow operation that a handler needs.
#[derive(Debug)]
pub enum Dependency {
    /// Verification of this evidence, and use of the nonce, if any.
    Evidence(Box<dyn ParsedEvidence>, Option<[u8; 32]>),
    /// Verification of a signed statement about the software or the machine.
    Statement(UnverifiedStatement),
    /// A fresh RSA key of 2048 bits.
    RsaKey,
    /// A fresh key on P-384.
    EcKey,
}

/// A resolved [`Dependency`].
pub enum Resolved {
    /// For [`Dependency::Evidence`]; an error if this service has not issued the nonce.
    Evidence(Result<VerifiedEvidence>),
    /// For [`Dependency::Statement`].
    Statement(CheckedStatement),
    /// For [`Dependency::RsaKey`].
    RsaKey(Arc<RsaKey>),
    /// For [`Dependency::EcKey`].
    EcKey(Arc<SigningKey>),
}

/// Why a handler returned early.
#[derive(Debug)]
pub enum HandlerError {
    /// The request is refused.
    Refused(ApiError),
    /// The handler must run again with this dependency resolved.
    Needs(Dependency),
}

impl AttestedContext {
    /// Creates the context of a request from the node's clock in milliseconds since 1970, 32 random bytes, and the caches of
    /// the node.
    #[must_use]
    pub fn new(now: u64, seed: [u8; 32], caches: Arc<Caches>) -> Self {
        Self {
            now,
            uptime: None,
            seed: Zeroizing::new(seed),
            evidence: None,
            statements: Vec::new(),
            rsa_key: None,
            ec_key: None,
            caches,
        }
    }

    /// Sets the time since the machine of the node was started, by which windows of limits end.
    #[must_use]
    pub fn with_uptime(self, uptime: Uptime) -> Self {
        Self {
            uptime: Some(uptime),
            ..self
        }
    }

    /// Returns the point in time of the request, which is judged by `date`.
    pub(crate) fn instant(&self, date: Moment) -> Instant {
        Instant {
            date,
            uptime: self.uptime.clone(),
        }
    }

    /// Returns the node's clock, in milliseconds since 1970, and the time since its machine was started.
    pub(crate) fn clocks(&self) -> (u64, Option<Uptime>) {
        (self.now, self.uptime.clone())
    }

    /// Returns the time in milliseconds since 1970. The host sets this clock.
    #[must_use]
    pub fn now(&self) -> u64 {
        self.now
    }

    /// Sets the time, for another run after a while.
    pub fn set_now(&mut self, now: u64) {
        self.now = now;
    }

    /// Stores a resolved dependency for the next run.
    pub fn supply(&mut self, resolved: Resolved) {
        match resolved {
            Resolved::Evidence(evidence) => self.evidence = Some(evidence),
            Resolved::Statement(checked) => {
                let CheckedStatement { id, outcome } = &checked;
                self.caches.statements.insert(*id, outcome.clone(), 1);
                self.statements.push(checked);
            }
            Resolved::RsaKey(key) => self.rsa_key = Some(key),
            Resolved::EcKey(key) => self.ec_key = Some(key),
        }
    }

    /// Returns random bytes for one purpose, the same in every run.
    #[must_use]
    pub fn random(&self, purpose: &str) -> Zeroizing<[u8; 32]> {
        Zeroizing::new(hmac_sha256(&*self.seed, purpose.as_bytes()))
    }

    /// Returns a fresh RSA key.
    ///
    /// # Errors
    /// [`HandlerError::Needs`] until it is resolved.
    pub fn rsa_key(&self) -> Result<Arc<RsaKey>, HandlerError> {
        self.rsa_key.clone().ok_or(HandlerError::Needs(Dependency::RsaKey))
    }

    /// Returns a fresh key on P-384.
    ///
    /// # Errors
    /// [`HandlerError::Needs`] until it is resolved.
    pub fn ec_key(&self) -> Result<Arc<SigningKey>, HandlerError> {
        self.ec_key.clone().ok_or(HandlerError::Needs(Dependency::EcKey))
    }

    /// Returns the caches of the node.
    pub(crate) fn caches(&self) -> &Arc<Caches> {
        &self.caches
    }

    /// Returns the result of verifying evidence that is good for one request only, so that no cache keeps it.
    ///
    /// # Errors
    /// Those of `parse`; [`HandlerError::Needs`] until the evidence is verified.
    pub(crate) fn verified_once(
        &self,
        parse: impl FnOnce() -> Result<Box<dyn ParsedEvidence>>,
    ) -> Result<VerifiedEvidence, HandlerError> {
        match &self.evidence {
            Some(evidence) => {
                let verified = evidence.clone()?;
                if let Ok(proven) = &verified.outcome {
                    self.remember(proven, parse)?;
                }
                Ok(verified)
            }
            None => Err(HandlerError::Needs(Dependency::Evidence(parse()?, None))),
        }
    }

    /// Remembers verified evidence for [`crate::evidence::keep`]. Parses it only if it is new.
    fn remember(&self, proven: &Proven, parse: impl FnOnce() -> Result<Box<dyn ParsedEvidence>>) -> Result {
        if self.caches.documents.get(&proven.identity).is_some() {
            return Ok(());
        }
        let kind = proven.platform.kind().name.to_owned();
        let attestation = parse()?.to_json();
        let bytes = attestation.to_string().len();
        let document = Evidence { kind, attestation };
        self.caches.documents.insert(proven.identity, Arc::new(document), bytes);
        Ok(())
    }

    /// Returns the result of verifying the evidence of this request. A request has one piece of evidence, which `parse` reads
    /// if it was not verified before.
    ///
    /// # Errors
    /// Those of `parse`; [`HandlerError::Needs`] until the evidence is verified; [`HandlerError::Refused`] if this service has not
    /// issued the nonce.
    fn verified(
        &self,
        key: &EvidenceKey,
        nonce: Option<[u8; 32]>,
        parse: impl FnOnce() -> Result<Box<dyn ParsedEvidence>>,
    ) -> Result<VerifiedEvidence, HandlerError> {
        if let Some(evidence) = &self.evidence {
            let verified = evidence.clone()?;
            if let Ok(proven) = &verified.outcome {
                self.caches.evidence.insert(key.digest, proven.clone(), key.bytes);
                self.remember(proven, parse)?;
            }
            return Ok(verified);
        }
        // Using up a nonce is a dependency, too.
        let cached = if nonce.is_none() {
            self.caches.evidence.get(&key.digest)
        } else {
            None
        };
        match cached {
            Some(proven) => Ok(VerifiedEvidence {
                outcome: Ok(proven),
                nonce: None,
            }),
            None => Err(HandlerError::Needs(Dependency::Evidence(parse()?, nonce))),
        }
    }
}

impl fmt::Debug for AttestedContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AttestedContext")
            .field("now", &self.now)
            .field("evidence", &self.evidence)
            .finish_non_exhaustive()
    }
}

impl From<ApiError> for HandlerError {
    fn from(why: ApiError) -> Self {
        Self::Refused(why)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn random_bytes_depend_on_the_purpose_and_the_request() {
        let context = AttestedContext::new(5, [1; 32], Arc::default());
        assert_eq!(context.random("a"), context.random("a"));
        assert_ne!(context.random("a"), context.random("b"));
        assert_ne!(
            context.random("a"),
            AttestedContext::new(5, [2; 32], Arc::default()).random("a")
        );
        assert!(!format!("{context:?}").contains("[1, 1"), "{context:?}");
    }

    #[test]
    fn missing_keys_are_requested() {
        let context = AttestedContext::new(5, [1; 32], Arc::default());
        assert!(matches!(
            context.rsa_key(),
            Err(HandlerError::Needs(Dependency::RsaKey))
        ));
        assert!(matches!(context.ec_key(), Err(HandlerError::Needs(Dependency::EcKey))));
    }
}
