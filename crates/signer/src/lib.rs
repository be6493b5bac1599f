//! Signing keys held outside the process, in PKCS#11 tokens or Azure Key Vault.
//!
//! An [`ExternalKey`] signs inside its key store, so the private key is never read. Calls block until the token or
//! vault responds, which can include waiting for a user to touch a button. Async code should therefore sign on a
//! separate thread.
//!
//! A [`KeyReference`] identifies an external key, and [`open`] opens it. [`azure_token`] returns Azure access tokens,
//! and a [`RefreshToken`] renews a user's sign-in. An Entra [`Application`] and a Google [`ServiceAccount`] obtain
//! access tokens with their own credentials.
//!
//! # Invariants
//!
//! - A vault receives only digests.
//! - A Key Vault access token goes only to an Azure vault, and a refresh token only to its issuer.
//! - A rejected PIN is not tried again.
//! - A vault reference includes the key version (`OpenKey::reference`), because a rotated key would identify a
//!   different member.

#![warn(missing_docs)]

mod assertion;
mod azure;
mod google;
mod http;
mod reference;

mod error;
mod token;
mod vault;

use std::{fmt::Debug, sync::Arc, time::Duration};

use crypto::{Certificate, PublicKey, Zeroizing};
pub use error::{Result, SignerError};

pub use azure::{
    AccessToken, Application, ApplicationCredential, DEFAULT_AUTHORITY, FederatedApplication, RefreshToken,
    RenewedSignIn, azure_token, azure_token_in_tenant, sign_in_server,
};
pub use google::ServiceAccount;
pub use reference::{KeyReference, TokenReference, VaultReference, is_vault_name, vault_scope};

/// An ECDSA key that can sign without exposing the private key.
pub trait ExternalKey: Send + Sync + Debug {
    /// Returns the public key.
    fn public(&self) -> &PublicKey;

    /// Signs a message, using the hash function that matches the key's curve. Blocks until the key store responds. The
    /// signature is r ‖ s, where each half has the byte length of the curve order.
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>>;

    /// Like [`Self::sign`], but waits at most `limit` for an overloaded vault. Use this when the peer will time out, as
    /// a server does during a TLS handshake.
    fn sign_within(&self, message: &[u8], limit: Duration) -> Result<Vec<u8>> {
        let _ = limit;
        self.sign(message)
    }

    /// Derives an ECDH shared secret with `peer`, which must be on the same curve. The secret is used to decrypt
    /// messages sent to the key's owner. Blocks like [`Self::sign`].
    ///
    /// # Errors
    /// Returns [`SignerError::Unsuitable`] if the key store only supports signing.
    fn agree(&self, peer: &PublicKey) -> Result<Zeroizing<Vec<u8>>> {
        let _ = peer;
        let why = "its key store does not support key agreement, which is required for decryption".into();
        Err(SignerError::Unsuitable { key: "the key".into(), why })
    }
}

/// A callback that returns a PKCS#11 token's PIN, or the reason why no PIN is available. It is called only if the token
/// requires a PIN and the key reference does not specify a PIN file.
pub type AskPin<'a> = &'a dyn Fn() -> Result<Zeroizing<String>, String>;

/// An opened external key that is ready to sign.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct OpenKey {
    /// Handle for signing with the key.
    pub key: Arc<dyn ExternalKey>,
    /// The key's certificate, if it is in the same token or vault.
    pub certificate: Option<Certificate>,
    /// A stable reference that always identifies this key. For a vault key, it includes the version.
    pub reference: KeyReference,
}

/// Opens an external key. Blocks until the token or vault responds.
pub fn open(reference: &KeyReference, pin: AskPin<'_>) -> Result<OpenKey> {
    match reference {
        KeyReference::Token(reference) => token::open(reference, pin),
        KeyReference::Vault(reference) => vault::open(reference),
    }
}

/// Generates a non-exportable P-384 key in a token or vault.
///
/// # Errors
/// See [`SignerError`]. Returns [`SignerError::Unsuitable`] if the key already exists, because existing keys are never
/// replaced.
pub fn generate(reference: &KeyReference, pin: AskPin<'_>) -> Result<OpenKey> {
    match reference {
        KeyReference::Token(reference) => token::generate(reference, pin),
        KeyReference::Vault(reference) => vault::generate(reference),
    }
}

/// Reads a certificate from a token or vault. Does not require a PIN.
pub fn certificate(reference: &KeyReference) -> Result<Certificate> {
    match reference {
        KeyReference::Token(reference) => token::certificate(reference),
        KeyReference::Vault(reference) => vault::certificate(reference),
    }
}

/// Returns a stable reference that always identifies the same key or certificate. A vault reference without a version
/// means the latest version, and vaults create new versions automatically, for example when a certificate expires. Does
/// not require a PIN.
pub fn resolve(reference: &KeyReference) -> Result<KeyReference> {
    match reference {
        KeyReference::Token(_) => Ok(reference.clone()),
        KeyReference::Vault(reference) => Ok(KeyReference::Vault(vault::resolve(reference)?)),
    }
}

/// Lists up to 16 versions of a key or certificate in a vault, newest first. Returns an empty list for a PKCS#11 token,
/// which has no versions.
pub fn versions(reference: &KeyReference) -> Result<Vec<KeyReference>> {
    match reference {
        KeyReference::Token(_) => Ok(Vec::new()),
        KeyReference::Vault(reference) => {
            Ok(vault::versions(reference)?.into_iter().map(KeyReference::Vault).collect())
        }
    }
}
