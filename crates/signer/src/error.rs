//! Errors from signing with an external key.

use std::{fmt::Debug, path::PathBuf};

/// Why a key cannot be used. No text contains a PIN, a token of a cloud, or key material.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum SignerError {
    /// The reference is malformed.
    #[error("invalid key reference {reference:?}: {why}")]
    Reference {
        /// The given reference, without a PIN.
        reference: String,
        /// The part that is wrong.
        why: String,
    },
    /// The PKCS#11 module cannot be loaded.
    #[error("cannot use the PKCS#11 module {}: {why}", module.display())]
    Module {
        /// The shared library.
        module: PathBuf,
        /// The reason.
        why: String,
    },
    /// The token, key or certificate does not exist, or several match.
    #[error("{0}")]
    NotFound(String),
    /// The PIN was refused, or is missing.
    #[error("the PIN for token {token:?} {why}")]
    Pin {
        /// The label of the token.
        token: String,
        /// The reason, and the tries that are left as far as the token tells.
        why: String,
    },
    /// The key exists, but not for this purpose.
    #[error("{key} cannot be used for this operation: {why}")]
    Unsuitable {
        /// The reference of the key.
        key: String,
        /// The reason.
        why: String,
    },
    /// The token or vault does not answer.
    #[error("{key} did not respond: {why}")]
    Unreachable {
        /// The reference of the key, or the address.
        key: String,
        /// The reason.
        why: String,
    },
    /// The vault has too many requests, and the time until it takes the next one is longer than the caller can wait.
    #[error("{key} is overloaded ({why}). Try again in {seconds} seconds")]
    Overloaded {
        /// The address of the vault, or the sign-in.
        key: String,
        /// The answer of the vault.
        why: String,
        /// The time to wait.
        seconds: u64,
    },
    /// The token or vault refuses the operation.
    #[error("{key} was refused: {why}")]
    Refused {
        /// The reference of the key, or the operation.
        key: String,
        /// The answer of the token or vault.
        why: String,
    },
}

/// The result of everything that can fail here.
pub type Result<T, E = SignerError> = std::result::Result<T, E>;
