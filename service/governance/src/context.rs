//! Interface between decisions and the node that runs them: its secrets and clock, certificates, and actions after the commit.

use crypto::{
    AesKey, Certificate, Curve, SigningKey,
    issue::{self, Validity},
};
use kv::Tx;
use ledger::secrets::Secret;
use sandbox::CertificateRequest;

use crate::{
    GovernanceError, Result,
    service::{self, DEFAULT_MAXIMUM_VALIDITY_DAYS},
};

/// Secrets, keys, random bytes and the clock of the node, needed for decisions.
#[derive(Clone, Copy)]
pub struct ServiceContext<'a> {
    /// The current ledger secret. Recovery shares unwrap it, unless the transaction has a rekey.
    pub ledger_secret: &'a Secret,
    /// The secret that a rekey introduces: never used before, and already stored by the node.
    pub next_secret: &'a AesKey,
    /// Random bytes for the recovery shares of one transaction; never to be reused for another.
    pub share_seed: &'a [u8; 32],
    /// The service identity's endorsement of itself, as JSON, for `previous_service_identity_endorsement` when the
    /// service opens.
    pub identity_endorsement: &'a [u8],
    /// Issues the certificates that `apply` requests. A proposal preview must use a key other than the service's, so
    /// that no valid certificate exists without a vote.
    pub issuer: &'a dyn Issuer,
    /// The node's clock, in seconds since 1970. Only decisions that wait depend on it, and they record it.
    pub now: i64,
}

/// An action of the node after the transaction is committed.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum NodeEffect {
    /// Close the ledger chunk at the next signature.
    ChunkLedger,
    /// Write a snapshot.
    Snapshot,
    /// Encrypt with this secret from the next transaction on.
    Rekey(AesKey),
}

/// Issues certificates with the service's key, which only nodes have. Certificates contain random values (D39).
pub trait Issuer: Send + Sync {
    /// Issues a certificate for a PEM signing request. `service` is the service's current certificate.
    ///
    /// # Errors
    /// The request is not signed with its own key, or `service` is for another key.
    fn endorse(&self, request: &str, validity: Validity, service: &Certificate) -> crypto::Result<Certificate>;

    /// Issues a new service certificate with the key and subject of `service`.
    ///
    /// # Errors
    /// `service` is for another key.
    fn renew(&self, service: &Certificate, validity: Validity) -> crypto::Result<Certificate>;
}

/// Issues certificates where the service's key is not at hand, or must not be used. They are for the keys and names that are asked
/// for, as the checks of their records want it, but signed with a temporary key, so no client accepts them.
pub struct StandIn(SigningKey);

impl StandIn {
    /// Creates an issuer with a new key.
    ///
    /// # Errors
    /// The key cannot be generated.
    pub fn new() -> crypto::Result<Self> {
        SigningKey::generate(Curve::P384).map(Self)
    }
}

impl Issuer for StandIn {
    fn endorse(&self, request: &str, validity: Validity, service: &Certificate) -> crypto::Result<Certificate> {
        issue::endorse_request(
            request,
            validity,
            &self.0,
            &issue::successor_certificate(&self.0, service, validity)?,
        )
    }

    fn renew(&self, service: &Certificate, validity: Validity) -> crypto::Result<Certificate> {
        issue::endorse_earlier_service(
            service,
            &self.0,
            &issue::successor_certificate(&self.0, service, validity)?,
        )
    }
}

/// Issues a certificate (PEM) requested by `apply`. Checks the service's configuration again, although the constitution
/// has checked it, because the script host is untrusted.
pub(crate) fn issue_certificate(tx: &mut Tx, wanted: &CertificateRequest, issuer: &dyn Issuer) -> Result<String> {
    let service = service::record(tx)?.cert;
    let service = Certificate::from_pem(&service).map_err(failed)?;
    let limits = service::configuration(tx)?;
    let made = match wanted {
        CertificateRequest::Endorsed {
            request,
            valid_from,
            days,
        } => {
            let most = limits.maximum_node_certificate_validity_days;
            issuer.endorse(request, validity("a node", valid_from, *days, most)?, &service)
        }
        CertificateRequest::Network { valid_from, days } => {
            let most = limits.maximum_service_certificate_validity_days;
            issuer.renew(&service, validity("the service", valid_from, *days, most)?)
        }
    };
    made.map(|certificate| certificate.to_pem()).map_err(failed)
}

fn validity(of: &'static str, from: &str, days: u32, most: Option<u64>) -> Result<Validity> {
    let most = most.unwrap_or(DEFAULT_MAXIMUM_VALIDITY_DAYS);
    if u64::from(days) > most {
        return Err(GovernanceError::Validity { of, days, most });
    }
    Validity::starting(from, days).map_err(failed)
}

#[expect(clippy::needless_pass_by_value, reason = "the shape that map_err wants")]
fn failed(why: crypto::CryptoError) -> GovernanceError {
    GovernanceError::Certificate(why.to_string())
}

#[cfg(test)]
mod tests;
