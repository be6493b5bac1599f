//! Typed keys, certificates, COSE, and encryption of keys and files. No other crate names the provider, aws-lc-rs.
//!
//! | For | Start at |
//! |---|---|
//! | keys of the service, its nodes and members | [`SigningKey`] and [`PublicKey`], which are ECDSA on a [`Curve`] |
//! | signatures of tokens and payloads by the service | [`RsaKey`] |
//! | signatures of others: makers of processors, token issuers | [`PeerPublicKey`] |
//! | certificates | [`Certificate`], and [`issue`] to create them |
//! | signed messages (RFC 9052) | [`cose::Sign1`] |
//! | key files as people have them | [`KeyFile`]; [`ExposedKey`] finds private keys where they must not be |
//! | encryption with a shared key | [`AesKey`], and [`GcmStream`] for data that do not fit into memory |
//! | encryption to a key | [`wrap`] for RSA, [`hpke`] for members, [`JweRecipient`] for pods |
//! | encryption of files | [`age`] for data of members, [`dataset`] for their versions, [`streaming_aead`] for results of clean rooms |
//!
//! Each module can be read alone, after `curve`, `ecdsa` and `public_key`.
//!
//! Secrets are zeroed on drop, and `Debug` prints `…` in their place. Randomness comes from the operating system; pure
//! crates receive it as arguments.

#![warn(missing_docs)]

/// Implements `Debug` with the name of a type alone, since its content is secret or long.
macro_rules! opaque {
    ($name:ident $(<$inner:ident>)?) => {
        impl $(<$inner>)? std::fmt::Debug for $name $(<$inner>)? {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(concat!(stringify!($name), "(…)"))
            }
        }
    };
}

mod aes;
pub mod age;
mod certificate;
mod containers;
pub mod cose;
mod curve;
pub mod dataset;
mod der;
mod digest;
mod ecdsa;
pub mod hpke;
pub mod issue;
mod jwe;
mod jwk;
mod key_file;
mod key_leak_scan;
mod ml_dsa;
mod password;
mod peer_key;
mod pem_file;
mod public_key;
mod rsa;
pub mod streaming_aead;
pub mod wrap;

pub use zeroize::Zeroizing;

pub use aes::{AesKey, GcmOpened, GcmStream};
pub use certificate::{Certificate, MAX_CERTIFICATE_BYTES, MAX_CERTIFICATES, MAX_PEM_BYTES, certificates_from_pem};
pub use curve::Curve;
pub use digest::{Digest, Hash, Hasher, hkdf_sha256, hmac_sha256, is_sha256, sha256, sha256_of, sha256_parts};
pub use ecdsa::SigningKey;
pub use jwe::JweRecipient;
pub use key_file::{AskPassphrase, KeyFile, KeyFileError, SIGNING_CURVES, check_member_key, shell_path, shell_word};
pub use key_leak_scan::ExposedKey;
pub use ml_dsa::MlDsaKey;
pub use password::encrypt_private_key;
pub use peer_key::{PeerPublicKey, Scheme, sign_rs256};
pub use public_key::{KeyParts, OkpCurve, PublicKey, key_kind};
pub use rsa::{RsaKey, rsa_numbers};

/// Renamed to [`PeerPublicKey`].
#[deprecated(note = "renamed to PeerPublicKey")]
pub type ForeignKey = PeerPublicKey;

/// The result of everything that can fail here.
pub type Result<T, E = CryptoError> = std::result::Result<T, E>;

/// Errors of keys, signatures and certificates. No message contains key material.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CryptoError {
    /// The operating system gave no random bytes.
    #[error("the operating system failed to provide random bytes")]
    Randomness,
    /// Text or bytes that are not a key of a supported kind.
    #[error("invalid {what}: {why}")]
    Key {
        /// The expected kind of key.
        what: &'static str,
        /// The reason.
        why: String,
    },
    /// A certificate that cannot be parsed or created.
    #[error("not a usable certificate: {0}")]
    Certificate(String),
    /// A signature that does not verify.
    #[error("the signature is invalid")]
    Signature,
    /// Signing failed in the provider.
    #[error("signing failed")]
    Signing,
    /// Authenticated decryption failed: another key, IV or additional data, or a modified ciphertext.
    #[error("the ciphertext cannot be decrypted with this key")]
    Decryption,
    /// Encryption failed, for example because the input is too long for the key.
    #[error("encryption failed")]
    Encryption,
    /// A COSE message that cannot be decoded.
    #[error("not a COSE_Sign1 message: {0}")]
    Cose(String),
}

impl CryptoError {
    fn key(what: &'static str, why: impl ToString) -> Self {
        Self::Key {
            what,
            why: why.to_string(),
        }
    }
}

/// Returns `N` bytes from the operating system's random number generator.
///
/// # Errors
/// [`CryptoError::Randomness`] if the generator fails.
pub fn random_bytes<const N: usize>() -> Result<[u8; N]> {
    let mut bytes = [0; N];
    aws_lc_rs::rand::fill(&mut bytes).map_err(|_| CryptoError::Randomness)?;
    Ok(bytes)
}
