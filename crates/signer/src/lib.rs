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
#![cfg_attr(not(feature = "key-stores"), expect(dead_code, reason = "only the key stores read a reference's parts"))]

mod assertion;
mod azure;
mod google;
mod http;
#[cfg(feature = "key-stores")]
mod key_stores;
mod reference;

mod error;
#[cfg(feature = "key-stores")]
mod token;
#[cfg(feature = "key-stores")]
mod vault;

use std::{fmt::Debug, sync::Arc, time::Duration};

use crypto::{Certificate, PublicKey, Zeroizing};
pub use error::{Result, SignerError};

pub use azure::{
    AccessToken, Application, ApplicationCredential, DEFAULT_AUTHORITY, FederatedApplication, RefreshToken,
    RenewedSignIn, azure_token, azure_token_in_tenant, sign_in_server,
};
pub use google::ServiceAccount;
#[cfg(feature = "key-stores")]
pub use key_stores::{AskPin, certificate, generate, open, resolve, versions};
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
