//! Signing keys that stay outside the process: in PKCS#11 tokens and in Azure Key Vault.
//!
//! An [`ExternalKey`] signs where it is stored; no private key is ever read. Its calls block for as long as the token or
//! the vault takes, which may include a person who touches a button. Async callers therefore sign on another thread.
//!
//! A [`KeyReference`] names such a key, and [`open`] opens it. [`azure_token`] returns tokens for Azure, and a
//! [`RefreshToken`] renews the sign-in of a person. An [`Application`] of Entra and a [`ServiceAccount`] of Google get tokens with a
//! credential of their own.

#![warn(missing_docs)]

mod assertion;
mod azure;
mod google;
mod http;
mod reference;

#[cfg(test)]
#[path = "../tests/common/mod.rs"]
mod stand_in;

mod error;
mod token;
mod vault;

use std::{fmt::Debug, sync::Arc, time::Duration};

use crypto::{Certificate, PublicKey, Zeroizing};
pub use error::{Result, SignerError};

pub use azure::{
    AccessToken, Application, ApplicationCredential, FederatedApplication, RefreshToken, RenewedSignIn, azure_token,
    sign_in_server,
};
pub use google::ServiceAccount;
pub use reference::{KeyReference, TokenReference, VaultReference};

/// An ECDSA key that signs without revealing its private part.
pub trait ExternalKey: Send + Sync + Debug {
    /// Returns the public key.
    fn public(&self) -> &PublicKey;

    /// Signs a message with the hash of the curve. Blocks until the signature is there. The signature is r ‖ s, each as
    /// long as the order of the curve.
    ///
    /// # Errors
    /// See [`SignerError`].
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>>;

    /// As [`Self::sign`], for a caller that gives up after `limit`, as a server does during a TLS handshake. An overloaded vault is
    /// waited for only as long.
    ///
    /// # Errors
    /// See [`SignerError`].
    fn sign_within(&self, message: &[u8], limit: Duration) -> Result<Vec<u8>> {
        let _ = limit;
        self.sign(message)
    }

    /// Derives the secret that this key shares with another one on the same curve (ECDH), by which messages to the owner
    /// are decrypted. Blocks like [`Self::sign`].
    ///
    /// # Errors
    /// [`SignerError::Unsuitable`] where keys can only sign.
    fn agree(&self, peer: &PublicKey) -> Result<Zeroizing<Vec<u8>>> {
        let _ = peer;
        let why = "its key store does not support key agreement, which is required for decryption".into();
        Err(SignerError::Unsuitable {
            key: "the key".into(),
            why,
        })
    }
}

/// Returns the PIN of a token, or the reason why there is none. Called only if the token needs one and the reference names
/// no file with it.
pub type AskPin<'a> = &'a dyn Fn() -> Result<Zeroizing<String>, String>;

/// A key that is ready to sign.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct OpenKey {
    /// The key.
    pub key: Arc<dyn ExternalKey>,
    /// Its certificate, if that is in the same place.
    pub certificate: Option<Certificate>,
    /// Reference that names the same key for ever: in a vault, with its version.
    pub reference: KeyReference,
}

/// Opens a key. Blocks, as the key does.
///
/// # Errors
/// See [`SignerError`].
pub fn open(reference: &KeyReference, pin: AskPin<'_>) -> Result<OpenKey> {
    match reference {
        KeyReference::Token(reference) => token::open(reference, pin),
        KeyReference::Vault(reference) => vault::open(reference),
    }
}

/// Generates a key on P-384 in a token or vault, which never releases it.
///
/// # Errors
/// See [`SignerError`]; [`SignerError::Unsuitable`] if there is a key already, which is never replaced.
pub fn generate(reference: &KeyReference, pin: AskPin<'_>) -> Result<OpenKey> {
    match reference {
        KeyReference::Token(reference) => token::generate(reference, pin),
        KeyReference::Vault(reference) => vault::generate(reference),
    }
}

/// Returns the certificate in a token or vault. Needs no PIN.
///
/// # Errors
/// See [`SignerError`].
pub fn certificate(reference: &KeyReference) -> Result<Certificate> {
    match reference {
        KeyReference::Token(reference) => token::certificate(reference),
        KeyReference::Vault(reference) => vault::certificate(reference),
    }
}

/// Returns a reference that names the same key or certificate for ever. In a vault, one without a version means the newest version,
/// and a vault makes new ones by itself, for example of a certificate that expires. Needs no PIN.
///
/// # Errors
/// See [`SignerError`].
pub fn resolve(reference: &KeyReference) -> Result<KeyReference> {
    match reference {
        KeyReference::Token(_) => Ok(reference.clone()),
        KeyReference::Vault(reference) => Ok(KeyReference::Vault(vault::resolve(reference)?)),
    }
}

/// Lists the versions of a key or certificate in a vault, the newest first and at most 16. Empty for a token, which has none.
///
/// # Errors
/// See [`SignerError`].
pub fn versions(reference: &KeyReference) -> Result<Vec<KeyReference>> {
    match reference {
        KeyReference::Token(_) => Ok(Vec::new()),
        KeyReference::Vault(reference) => Ok(vault::versions(reference)?
            .into_iter()
            .map(KeyReference::Vault)
            .collect()),
    }
}
