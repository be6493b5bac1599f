//! The interface between governance decisions and the node that executes them: the node's secrets, clock and
//! certificate issuer, and the actions that it performs after a commit.

use crypto::{
    AesKey, Certificate, Curve, SigningKey,
    issue::{self, Validity},
};
use kv::Tx;
use ledger::secrets::Secret;
use sandbox::CertificateRequest;

use crate::{
    GovernanceError, Result, binding,
    service::{self, DEFAULT_MAXIMUM_VALIDITY_DAYS},
};

/// The secrets, keys, randomness and clock that a node supplies to governance decisions.
#[derive(Clone, Copy)]
pub struct ServiceContext<'a> {
    /// The current ledger secret. Recovery shares protect this secret unless the transaction rekeys the ledger.
    pub ledger_secret: &'a Secret,
    /// The new ledger secret to use if the transaction rekeys the ledger. It must be previously unused and already
    /// stored by the node.
    pub next_secret: &'a AesKey,
    /// Random seed for the recovery shares issued in this transaction. It must never be reused in another transaction.
    pub share_seed: &'a [u8; 32],
    /// The service identity's self-endorsement as JSON, written to `previous_service_identity_endorsement` when the
    /// service opens.
    pub identity_endorsement: &'a [u8],
    /// Issues the certificates that the constitution's `apply` requests. A proposal preview must not use the service
    /// key, so that no valid certificate can exist without a vote.
    pub issuer: &'a dyn Issuer,
    /// The node's current time, in Unix seconds. Only decisions that involve a waiting time depend on it, and they
    /// record the value.
    pub now: i64,
}

/// An action that the node performs after the transaction commits.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum NodeEffect {
    /// Close the ledger chunk at the next signature.
    ChunkLedger,
    Snapshot,
    /// Encrypt the ledger with this secret, starting with the next transaction.
    Rekey(AesKey),
}

/// Issues certificates with the service key, which only nodes hold. The certificates contain random values (D39).
pub trait Issuer: Send + Sync {
    /// Issues a certificate for a PEM signing request. `service` is the current service certificate.
    ///
    /// # Errors
    /// Fails if the request is not signed with its own key, or if `service` certifies a key other than the issuer's.
    fn endorse(&self, request: &str, validity: Validity, service: &Certificate) -> crypto::Result<Certificate>;

    /// Issues a new service certificate with the same key and subject as `service`.
    ///
    /// # Errors
    /// Fails if `service` certifies a key other than the issuer's.
    fn renew(&self, service: &Certificate, validity: Validity) -> crypto::Result<Certificate>;
}

/// An issuer for cases in which the service key is unavailable or must not be used. Its certificates contain the
/// requested keys and names, so they pass record validation. They are signed with a temporary key, so no client accepts
/// them.
pub struct PlaceholderIssuer(SigningKey);

impl PlaceholderIssuer {
    /// Creates an issuer with a new temporary key.
    ///
    /// # Errors
    /// Fails if key generation fails.
    pub fn new() -> crypto::Result<Self> {
        SigningKey::generate(Curve::P384).map(Self)
    }
}

impl Issuer for PlaceholderIssuer {
    fn endorse(&self, request: &str, validity: Validity, service: &Certificate) -> crypto::Result<Certificate> {
        issue::endorse_request(request, validity, &self.0, &issue::successor_certificate(&self.0, service, validity)?)
    }

    fn renew(&self, service: &Certificate, validity: Validity) -> crypto::Result<Certificate> {
        issue::endorse_earlier_service(service, &self.0, &issue::successor_certificate(&self.0, service, validity)?)
    }
}

/// Issues a PEM certificate that the constitution's `apply` requested. The constitution has already checked the request
/// against the service configuration, but the check is repeated here because the script host is untrusted.
pub(crate) fn issue_certificate(tx: &mut Tx, wanted: &CertificateRequest, issuer: &dyn Issuer) -> Result<String> {
    let service = service::record(tx)?.cert;
    let service = Certificate::from_pem(&service).map_err(certificate_error)?;
    let limits = service::configuration(tx)?;
    let made = match wanted {
        CertificateRequest::Endorsed { request, valid_from, days } => {
            binding::check_certificate_request(tx, request)?;
            let most = limits.maximum_node_certificate_validity_days;
            issuer.endorse(request, validity("a node", valid_from, *days, most)?, &service)
        }
        CertificateRequest::Network { valid_from, days } => {
            let most = limits.maximum_service_certificate_validity_days;
            issuer.renew(&service, validity("the service", valid_from, *days, most)?)
        }
    };
    made.map(|certificate| certificate.to_pem()).map_err(certificate_error)
}

fn validity(of: &'static str, from: &str, days: u32, most: Option<u64>) -> Result<Validity> {
    let most = most.unwrap_or(DEFAULT_MAXIMUM_VALIDITY_DAYS);
    if u64::from(days) > most {
        return Err(GovernanceError::Validity { of, days, most });
    }
    Validity::starting(from, days).map_err(certificate_error)
}

#[expect(clippy::needless_pass_by_value, reason = "the shape that map_err wants")]
fn certificate_error(why: crypto::CryptoError) -> GovernanceError {
    GovernanceError::Certificate(why.to_string())
}

#[cfg(test)]
mod tests;
