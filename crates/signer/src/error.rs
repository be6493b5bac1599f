//! Errors from signing with an external key.

use std::{fmt::Debug, path::PathBuf};

/// An error from using an external key. Messages never contain a PIN, a cloud access token or key material.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum SignerError {
    /// The key reference is malformed.
    #[error("invalid key reference {reference:?}: {why}")]
    Reference {
        /// The key reference as supplied, with any PIN removed.
        reference: String,
        /// Description of the invalid part.
        why: String,
    },
    /// The PKCS#11 module cannot be loaded.
    #[error("cannot use the PKCS#11 module {}: {why}", module.display())]
    Module {
        /// Path of the module's shared library.
        module: PathBuf,
        /// Description of the failure.
        why: String,
    },
    /// The token, key or certificate does not exist, or the reference matches more than one.
    #[error("{0}")]
    NotFound(String),
    /// The PIN is missing or was rejected.
    #[error("the PIN for token {token:?} {why}")]
    Pin {
        /// Label of the PKCS#11 token.
        token: String,
        /// Description of the problem, including the remaining attempts if the token reports them.
        why: String,
    },
    /// The key exists but cannot be used for this operation.
    #[error("{key} cannot be used for this operation: {why}")]
    Unsuitable {
        /// The key reference.
        key: String,
        /// Why the key cannot be used.
        why: String,
    },
    /// The token or vault did not respond.
    #[error("{key} did not respond: {why}")]
    Unreachable {
        /// The key reference or the server's URL.
        key: String,
        /// Description of the failure.
        why: String,
    },
    /// The vault is throttling requests, and the required delay is longer than the caller can wait.
    #[error("{key} is overloaded ({why}). Try again in {seconds} seconds")]
    Overloaded {
        /// The vault's URL or the name of the identity provider.
        key: String,
        /// The error message from the server's response.
        why: String,
        /// Number of seconds to wait before retrying.
        seconds: u64,
    },
    /// The token or vault rejected the operation.
    #[error("{key} was refused: {why}")]
    Refused {
        /// The key reference or the name of the operation.
        key: String,
        /// The error message from the token or vault.
        why: String,
    },
}

/// A result whose default error type is [`SignerError`].
pub type Result<T, E = SignerError> = std::result::Result<T, E>;
