//! The code that a new member and its inviter compare by telephone.
//!
//! A request to join is one PEM file: the member's certificate, followed by the public key for its recovery share.
//! The code covers both, so nobody who carries the file can replace either of them unnoticed.

use std::{fmt, str::FromStr};

use crypto::{Certificate, PeerPublicKey, sha256, sha256_parts};
use itertools::Itertools;

const DOMAIN: &[u8] = b"cgs join request 1\0";
const END_OF_CERTIFICATE: &str = "-----END CERTIFICATE-----";
/// A forger must match the code of a given request, which takes about 2^96 attempts.
const CODE_BYTES: usize = 12;

/// The code of a request to join. It is displayed as six groups of four hex digits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestCode(Vec<u8>);

impl RequestCode {
    /// Computes the code of a certificate and, if the member has one, its public recovery key in PEM format.
    ///
    /// # Errors
    /// Fails if `recovery_key` is not a public key.
    pub fn new(certificate: &Certificate, recovery_key: Option<&str>) -> crypto::Result<Self> {
        let key = recovery_key.map(PeerPublicKey::from_pem).transpose()?;
        let key = key.map(|key| key.spki_der().to_vec()).unwrap_or_default();
        let digest = sha256_parts(&[DOMAIN, &sha256(certificate.der()), &sha256(&key)]);
        Ok(Self(digest.into_iter().take(CODE_BYTES).collect()))
    }

    /// Computes the code of the text of one's own request file. For a file from somebody else, call [`Self::new`] with
    /// the keys that are proposed.
    ///
    /// # Errors
    /// Fails unless the text is a certificate, optionally followed by a public key.
    pub fn from_pem(request: &str) -> crypto::Result<Self> {
        let mut parts = request.split_inclusive(END_OF_CERTIFICATE).map(str::trim);
        let certificate = Certificate::from_pem(parts.next().unwrap_or_default())?;
        Self::new(&certificate, parts.next().filter(|key| !key.is_empty()))
    }
}

impl fmt::Display for RequestCode {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0.chunks(2).map(hex::encode).join("-"))
    }
}

/// The text does not have the form of a [`RequestCode`].
#[derive(Debug, thiserror::Error)]
#[error("a code has six groups of four characters from 0-9 and a-f")]
pub struct InvalidCode;

impl FromStr for RequestCode {
    type Err = InvalidCode;

    /// Ignores case, spaces and hyphens.
    fn from_str(text: &str) -> Result<Self, InvalidCode> {
        let digits = text.replace(|c: char| c == '-' || c.is_whitespace(), "");
        let bytes = hex::decode(digits).ok().filter(|bytes| bytes.len() == CODE_BYTES);
        bytes.map(Self).ok_or(InvalidCode)
    }
}
