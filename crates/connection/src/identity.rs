//! Caller credentials: a certificate with its private key, or a user token.

mod passphrase;
mod token;

use std::{sync::Arc, thread};

use crypto::{Certificate, CryptoError, PublicKey, SigningKey, Zeroizing, cose::GovernanceHeader, hpke};
use signer::{ExternalKey, KeyReference, OpenKey, SignerError};
use tokio::sync::oneshot;

use crate::{Result, now};
pub use passphrase::passphrase_without_prompt;
pub use passphrase::{Prompt, ask_passphrases_with, keep_passphrase, passphrase_for};
pub use token::Token;

/// Environment variable holding the path of a file whose first line is the key passphrase.
pub const PASSPHRASE_FILE: &str = "CGS_PASSPHRASE_FILE";

/// Environment variable holding the key passphrase.
pub const PASSPHRASE: &str = "CGS_PASSPHRASE";

/// A member's certificate and private key. The key is held either in memory or in a hardware token or vault, which
/// performs the signing.
#[derive(Debug)]
pub struct Identity {
    certificate: Certificate,
    key: IdentityKey,
    id: Arc<str>,
    /// The key's location in a hardware token or vault, if the key was opened by reference.
    reference: Option<KeyReference>,
}

/// A member's private key.
#[derive(Debug, Clone)]
pub enum IdentityKey {
    /// A key held in memory.
    Local(Arc<SigningKey>),
    /// A key held in a hardware token or vault.
    External(Arc<dyn ExternalKey>),
}

impl IdentityKey {
    pub fn public(&self) -> &PublicKey {
        match self {
            Self::Local(key) => key.public(),
            Self::External(key) => key.public(),
        }
    }

    /// Signs a request payload. All member signatures, other than those in TLS handshakes, are created here.
    fn sign(&self, header: &GovernanceHeader<'_>, payload: &[u8]) -> Result<Vec<u8>> {
        let mut failure = None;
        let signed = header.sign(self.public().curve(), payload, |data| match self {
            Self::Local(key) => key.sign(data),
            Self::External(key) => key.sign(data).map_err(|why| {
                failure = Some(why);
                CryptoError::Signing
            }),
        });
        failure.map_or_else(|| Ok(signed?), |why| Err(why.into()))
    }

    /// Signs a request without blocking the async runtime.
    pub async fn sign_request(&self, header: GovernanceHeader<'_>, payload: &[u8]) -> Result<Vec<u8>> {
        if let Self::Local(_) = self {
            return self.sign(&header, payload);
        }
        let key = self.clone();
        let created_at = header.created_at;
        let (kid, kind) = (header.kid.to_owned(), header.kind.to_owned());
        let optional = [header.proposal_id, header.reason, header.service_key, header.upgrade];
        let optional = optional.map(|text| text.map(str::to_owned));
        let payload = Zeroizing::new(payload.to_vec());
        run_blocking(move || {
            let [proposal_id, reason, service_key, upgrade] = optional.each_ref().map(Option::as_deref);
            let header =
                GovernanceHeader { kid: &kid, kind: &kind, created_at, proposal_id, reason, service_key, upgrade };
            key.sign(&header, &payload)
        })
        .await
    }
}

/// Returns a header with the current time and no optional fields.
pub fn request_header<'a>(kid: &'a str, kind: &'a str) -> GovernanceHeader<'a> {
    GovernanceHeader { kid, kind, created_at: now(), proposal_id: None, reason: None, service_key: None, upgrade: None }
}

impl Identity {
    /// Creates an identity from a certificate and an in-memory key.
    ///
    /// # Errors
    /// [`CryptoError::Key`] if the key does not match the certificate.
    pub fn new(certificate: Certificate, key: SigningKey) -> Result<Self> {
        Self::with_key(certificate, IdentityKey::Local(Arc::new(key)))
    }

    /// Creates an identity whose key stays in a hardware token or vault. The key signs requests and TLS handshakes on
    /// threads that are allowed to block.
    ///
    /// # Errors
    /// See [`Self::new`].
    pub fn with_external_key(certificate: Certificate, key: Arc<dyn ExternalKey>) -> Result<Self> {
        Self::with_key(certificate, IdentityKey::External(key))
    }

    pub fn with_key(certificate: Certificate, key: IdentityKey) -> Result<Self> {
        if certificate.public_key()? != *key.public() {
            let why = "the key does not match the certificate".into();
            return Err(CryptoError::Key { what: "member key", why }.into());
        }
        let id = certificate.member_id().into();
        Ok(Self { certificate, key, id, reference: None })
    }

    /// Creates an identity from a key that has been opened in a hardware token or vault.
    pub fn with_opened_key(certificate: Certificate, opened: OpenKey) -> Result<Self> {
        let identity = Self::with_external_key(certificate, opened.key)?;
        Ok(Self { reference: Some(opened.reference), ..identity })
    }

    /// Returns the reference through which the key was opened in a hardware token or vault. The reference
    /// always identifies the same key, so for a vault it includes the key version.
    pub fn key_reference(&self) -> Option<&KeyReference> {
        self.reference.as_ref()
    }

    /// Returns the member ID, which is the hex-encoded SHA-256 hash of the member's first certificate. A renewed
    /// certificate carries the original ID.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the member's certificate.
    pub fn certificate(&self) -> &Certificate {
        &self.certificate
    }

    pub fn key(&self) -> &IdentityKey {
        &self.key
    }

    /// Signs a governance API request, timestamped with the current time. `kind` is the message type, such as
    /// `proposal`, `ballot` or `ack`. Blocks while a hardware token or vault signs, so async code should use
    /// [`Self::sign_request`].
    ///
    /// # Errors
    /// [`crate::ClientError::Crypto`] or [`crate::ClientError::Signer`] if signing fails.
    pub fn sign(&self, kind: &str, proposal_id: Option<&str>, payload: &[u8]) -> Result<Vec<u8>> {
        let header = GovernanceHeader { proposal_id, ..request_header(&self.id, kind) };
        self.key.sign(&header, payload)
    }

    /// Like [`Self::sign`], but does not block the async runtime. A key in a hardware token or vault signs on a
    /// dedicated thread.
    ///
    /// # Errors
    /// See [`Self::sign`].
    pub async fn sign_request(&self, kind: &str, proposal_id: Option<&str>, payload: &[u8]) -> Result<Vec<u8>> {
        self.sign_with_headers(kind, proposal_id, None, None, None, payload).await
    }

    /// Decrypts an [`hpke`] message that was encrypted to this identity's key.
    pub async fn decrypt(&self, info: &[u8], sealed: Vec<u8>) -> Result<Zeroizing<Vec<u8>>> {
        match &self.key {
            IdentityKey::Local(key) => Ok(hpke::open(key, info, &sealed)?),
            IdentityKey::External(key) => {
                let key = key.clone();
                let info = info.to_vec();
                run_blocking(move || hpke::open_with(key.public(), &info, &sealed, |peer| Ok(key.agree(peer)?))).await
            }
        }
    }

    /// Like [`Self::sign_request`], but also puts a vote's reason, a proposal's service or an upgrade's terms in the
    /// protected header.
    pub async fn sign_with_headers(
        &self,
        kind: &str,
        proposal_id: Option<&str>,
        reason: Option<&str>,
        service_key: Option<&str>,
        upgrade: Option<&str>,
        payload: &[u8],
    ) -> Result<Vec<u8>> {
        let header =
            GovernanceHeader { kid: &self.id, kind, created_at: now(), proposal_id, reason, service_key, upgrade };
        self.key.sign_request(header, payload).await
    }
}

// Operations that can block for seconds, such as waiting for the user to touch a hardware token.

/// Runs `work` on a detached thread, so that neither a cancelled caller nor process exit has to wait for it.
pub async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    let (sender, receiver) = oneshot::channel();
    let thread = thread::Builder::new().name("cgs-key".into()).spawn(move || {
        // Sending fails if the caller has stopped waiting, which is harmless.
        let _ = sender.send(work());
    });
    let failed = |why: String| SignerError::Unreachable { key: "the key".into(), why };
    thread.map_err(|why| failed(format!("failed to start a signing thread: {why}")))?;
    receiver.await.map_err(|_| failed("the signing thread panicked".into()))?
}

#[cfg(test)]
mod tests {
    use crypto::{
        Curve, cose,
        issue::{Validity, self_signed},
    };

    use super::*;

    #[test]
    fn identity_key_must_match_certificate() {
        let validity = Validity { from: 1_700_000_000, days: 1 };
        let key = SigningKey::generate(Curve::P384).unwrap();
        let certificate = self_signed(&key, "member", &[], validity).unwrap();
        let other = SigningKey::generate(Curve::P384).unwrap();
        assert!(Identity::new(certificate.clone(), other).is_err());
        let identity = Identity::new(certificate.clone(), key).unwrap();
        assert_eq!(identity.id(), certificate.id());
        let message = cose::Sign1::from_bytes(&identity.sign("ballot", Some("p"), b"x").unwrap()).unwrap();
        message.verify(&certificate.public_key().unwrap()).unwrap();
        assert_eq!(message.kid(), Some(certificate.id().as_bytes()));
    }
}
