//! Typed keys, certificates, COSE, and encryption of keys and files. This is the only crate that uses the crypto
//! provider, aws-lc-rs, directly.
//!
//! | Task | Start with |
//! |---|---|
//! | Service, node and member keys | [`SigningKey`] and [`PublicKey`], which use ECDSA on a [`Curve`] |
//! | Signing tokens and payloads as the service | [`RsaKey`] |
//! | Verifying signatures from CPU vendors, token issuers and other external parties | [`PeerPublicKey`] |
//! | Certificates | [`Certificate`], and [`issue`] to create them |
//! | Signed messages (RFC 9052) | [`cose::Sign1`] |
//! | User-supplied key files | [`KeyFile`], and [`ExposedKey`] to detect private keys in public data |
//! | Symmetric encryption | [`AesKey`], and [`GcmStream`] for data that does not fit in memory |
//! | Public-key encryption | [`wrap`] for RSA, [`hpke`] for members, [`JweRecipient`] for pods |
//! | File encryption | [`age`] for members' data, [`dataset`] for data versions, [`streaming_aead`] for clean room results |
//!
//! Read `curve`, `ecdsa` and `public_key` first. The other modules can then be read independently.
//!
//! Secrets are zeroed on drop, and `Debug` prints `…` in their place. Randomness comes from the operating system. Pure
//! crates receive random values as arguments instead.
//!
//! Only GHASH, and Triple DES and RC2 for old PKCS#12 files, come from libraries other than the provider.
//!
//! `docs/formats/encryption.md` specifies what cgs adds to the age format.

#![warn(missing_docs)]
#![cfg_attr(not(feature = "datasets"), allow(dead_code, unused_imports))]

/// Implements `Debug` to print only the type's name, for types whose contents are secret or large.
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
#[cfg(feature = "datasets")]
pub mod age;
pub mod anchor_pem;
mod certificate;
mod containers;
pub mod cose;
mod curve;
#[cfg(feature = "datasets")]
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
pub use digest::{
    Digest, Hash, Hasher, hkdf_sha256, hmac_sha256, is_lower_hex, is_sha256, sha256, sha256_hex, sha256_of,
    sha256_parts,
};
pub use ecdsa::SigningKey;
pub use jwe::JweRecipient;
pub use key_file::{AskPassphrase, KeyFile, KeyFileError, SIGNING_CURVES, check_member_key, shell_path, shell_word};
pub use key_leak_scan::ExposedKey;
pub use ml_dsa::MlDsaKey;
pub use password::encrypt_private_key;
pub use peer_key::{PeerPublicKey, Scheme, sign_rs256};
pub use public_key::{KeyParts, OkpCurve, PublicKey, key_kind};
pub use rsa::{RsaKey, rsa_numbers};

/// The result type for this crate's fallible operations.
pub type Result<T, E = CryptoError> = std::result::Result<T, E>;

/// An error from a key, signature or certificate operation. Messages never contain key material.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CryptoError {
    /// The operating system's random number generator failed.
    #[error("the operating system failed to provide random bytes")]
    Randomness,
    /// The input is not a valid key of a supported type.
    #[error("invalid {what}: {why}")]
    Key {
        /// The expected kind of key.
        what: &'static str,
        /// Why the key was rejected.
        why: String,
    },
    /// A certificate that cannot be parsed or created.
    #[error("not a usable certificate: {0}")]
    Certificate(String),
    /// A signature that does not verify.
    #[error("the signature is invalid")]
    Signature,
    /// The crypto provider failed to sign.
    #[error("signing failed")]
    Signing,
    /// Authenticated decryption failed because the key, IV or additional data is wrong, or the ciphertext was modified.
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
        Self::Key { what, why: why.to_string() }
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
