//! The age file format, version 1 (c2sp.org/age), with X25519 recipients.
//!
//! A file starts with a text header that contains the file key, wrapped once for each recipient. The content follows in
//! 64 KiB chunks. Each chunk is encrypted with ChaCha20-Poly1305 under a nonce that encodes its index and marks the
//! final chunk (the STREAM construction). A file of any size therefore needs only one chunk in memory, and reordering
//! or truncation is detected.
//!
//! The format does not authenticate the sender: anyone who knows a [`Recipient`] can encrypt a file to it.

mod header;
mod payload;

use std::{fmt, io, str::FromStr};

use aws_lc_rs::agreement::{PrivateKey, UnparsedPublicKey, X25519, agree};
use bech32::{Bech32, Hrp, primitives::decode::CheckedHrpstring};
use zeroize::Zeroizing;

use crate::{CryptoError, Result, random_bytes};
pub use payload::{Decryptor, Encryptor, Parts, encrypted_length};

/// The Bech32 human-readable part of a recipient.
const RECIPIENT_HRP: &str = "age";

/// The Bech32 human-readable part of an identity. Identities are encoded in upper case.
const IDENTITY_HRP: &str = "age-secret-key-";

const IDENTITY_PREFIX: &str = "AGE-SECRET-KEY-1";

/// An error from reading or writing an age file.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AgeError {
    /// The file is not in the age format.
    #[error("the file is not encrypted in the age format")]
    NotAge,
    /// The file is ASCII-armoured (base64-encoded with age's `--armor` option), which is not supported.
    #[error("ASCII-armoured age files are not supported. Encrypt the file without --armor")]
    Armored,
    /// The header is malformed.
    #[error("the age header is damaged: {0}")]
    Header(&'static str),
    /// The file is encrypted with a passphrase.
    #[error("the file is encrypted with a passphrase instead of a key")]
    Passphrase,
    /// None of the supplied identities can decrypt the file.
    #[error("the file is encrypted to a different key")]
    OtherKey,
    /// The file is truncated.
    #[error("the file is truncated. Copy it again")]
    Truncated,
    /// The content was modified, or the file is truncated in the middle of a chunk.
    #[error("the file is damaged or truncated, starting at byte {0} of its content. Copy it again")]
    Damaged(u64),
    /// An I/O operation failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The crypto provider failed.
    #[error(transparent)]
    Crypto(#[from] CryptoError),
}

impl From<AgeError> for io::Error {
    /// Passes I/O errors through and maps all other errors to [`io::ErrorKind::InvalidData`].
    fn from(error: AgeError) -> Self {
        match error {
            AgeError::Io(why) => why,
            other => Self::new(io::ErrorKind::InvalidData, other),
        }
    }
}

/// An age private key, used for decryption: `AGE-SECRET-KEY-1…`.
#[derive(Clone, derive_more::Debug)]
#[debug("Identity(… of {recipient})")]
pub struct Identity {
    secret: Zeroizing<[u8; 32]>,
    recipient: Recipient,
}

/// An age public key, used for encryption: `age1…`.
#[derive(Clone, Copy, PartialEq, Eq, derive_more::Debug)]
#[debug("{self}")]
pub struct Recipient([u8; 32]);

impl Identity {
    /// Generates a random identity.
    ///
    /// # Errors
    /// Returns [`CryptoError::Randomness`] if the random number generator fails.
    pub fn generate() -> Result<Self> {
        Self::from_secret(Zeroizing::new(random_bytes()?))
    }

    /// Derives an identity from a random `salt` and a `context`. Only somebody who knows both can derive it again.
    ///
    /// # Errors
    /// Fails if the crypto provider rejects the key.
    pub fn derive(salt: &[u8; 32], context: &[u8]) -> Result<Self> {
        Self::from_secret(Zeroizing::new(crate::hmac_sha256(salt, context)))
    }

    /// Returns the corresponding public key.
    pub fn recipient(&self) -> Recipient {
        self.recipient
    }

    /// Encodes the private key in Bech32.
    ///
    /// # Errors
    /// Does not fail for keys of this length. The `Result` only reflects the encoder's interface.
    pub fn to_text(&self) -> Result<Zeroizing<String>> {
        let encoded =
            Hrp::parse(IDENTITY_HRP).ok().and_then(|hrp| bech32::encode_upper::<Bech32>(hrp, &*self.secret).ok());
        encoded.map(Zeroizing::new).ok_or_else(|| CryptoError::key("age key", "the key cannot be encoded"))
    }

    /// Formats a key file as `age-keygen` does: a comment with the public key, followed by the private key.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::to_text`].
    pub fn to_key_file(&self) -> Result<Zeroizing<String>> {
        Ok(Zeroizing::new(format!("# public key: {}\n{}\n", self.recipient, *self.to_text()?)))
    }

    /// Performs X25519 key agreement with `peer` and returns the shared secret.
    fn agree(&self, peer: &Recipient) -> Option<Zeroizing<[u8; 32]>> {
        let own = PrivateKey::from_private_key(&X25519, &*self.secret).ok()?;
        // The crypto provider rejects public keys that would produce an all-zero shared secret.
        agree(&own, UnparsedPublicKey::new(&X25519, peer.0), (), |secret| {
            secret.try_into().map(Zeroizing::new).map_err(|_| ())
        })
        .ok()
    }

    fn from_secret(secret: Zeroizing<[u8; 32]>) -> Result<Self> {
        let invalid = || CryptoError::key("age key", "the cryptographic library rejected the key");
        let public = PrivateKey::from_private_key(&X25519, &*secret).map_err(|_| invalid())?.compute_public_key();
        let recipient = public.ok().and_then(|public| public.as_ref().try_into().ok()).map(Recipient);
        Ok(Self { secret, recipient: recipient.ok_or_else(invalid)? })
    }
}

impl FromStr for Identity {
    type Err = CryptoError;

    fn from_str(text: &str) -> Result<Self> {
        let secret = decode(IDENTITY_HRP, text).filter(|_| text.starts_with(IDENTITY_PREFIX));
        Self::from_secret(
            secret.ok_or_else(|| CryptoError::key("age key", "AGE-SECRET-KEY-1… is mistyped or truncated"))?,
        )
    }
}

impl Recipient {
    fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }

    fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }
}

impl FromStr for Recipient {
    type Err = CryptoError;

    fn from_str(text: &str) -> Result<Self> {
        let invalid = || {
            let why = if text.starts_with(IDENTITY_PREFIX) {
                "this is a private key, which must be kept secret"
            } else {
                "expected 62 characters starting with age1, as shown in the key file"
            };
            CryptoError::key("public age key", why)
        };
        decode(RECIPIENT_HRP, text).map(|bytes| Self(*bytes)).ok_or_else(invalid)
    }
}

impl fmt::Display for Recipient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hrp = Hrp::parse(RECIPIENT_HRP).map_err(|_| fmt::Error)?;
        bech32::encode_to_fmt::<Bech32, _>(f, hrp, &self.0).map_err(|_| fmt::Error)
    }
}

/// Returns whether any line of `text` starts like an age private key.
pub fn is_key_file(text: &str) -> bool {
    text.lines().any(|line| line.starts_with(IDENTITY_PREFIX))
}

/// Parses a key file with one private key per line. Comments and empty lines are ignored.
///
/// # Errors
/// Returns [`CryptoError::Key`] if any other line is present or the file contains no key.
pub fn read_key_file(text: &str) -> Result<Vec<Identity>> {
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let keys = lines.map(|line| {
        if line.starts_with(IDENTITY_PREFIX) {
            return line.parse();
        }
        Err(CryptoError::key("age key file", "a line does not start with AGE-SECRET-KEY-1"))
    });
    match keys.collect::<Result<Vec<Identity>>>()? {
        keys if keys.is_empty() => Err(CryptoError::key("age key file", "the file contains no key")),
        keys => Ok(keys),
    }
}

/// Decodes a 32-byte Bech32 value whose human-readable part is `prefix`.
fn decode(prefix: &str, text: &str) -> Option<Zeroizing<[u8; 32]>> {
    let parsed = CheckedHrpstring::new::<Bech32>(text).ok()?;
    let is_expected = parsed.hrp().to_lowercase() == prefix;
    let bytes: Zeroizing<Vec<u8>> = Zeroizing::new(parsed.byte_iter().collect());
    bytes.as_slice().try_into().ok().filter(|_| is_expected).map(Zeroizing::new)
}

#[cfg(test)]
mod tests;
