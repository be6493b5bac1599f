//! ECDSA curves, and conversion between the fixed-length and DER signature encodings.

use aws_lc_rs::{
    digest::Digest as ProviderDigest,
    signature::{self, EcdsaSigningAlgorithm},
};

use crate::{
    CryptoError, Digest, Hash, Result,
    der::{self, INTEGER, SEQUENCE},
};

/// The elliptic curves that CCF supports. Each curve uses the hash function that COSE assigns to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Curve {
    /// secp256r1 with SHA-256 (ES256).
    P256,
    /// secp384r1 with SHA-384 (ES384).
    P384,
    /// secp521r1 with SHA-512 (ES512).
    P521,
}

impl Curve {
    /// All curves, in order of increasing key size.
    pub const ALL: [Self; 3] = [Self::P256, Self::P384, Self::P521];

    /// Returns the curve's JSON Web Key name (RFC 7518, section 6.2.1.1).
    pub fn name(self) -> &'static str {
        match self {
            Self::P256 => "P-256",
            Self::P384 => "P-384",
            Self::P521 => "P-521",
        }
    }

    /// Looks up a curve by its JSON Web Key name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|curve| curve.name() == name)
    }

    /// Returns the length of a signature r ‖ s, in bytes.
    pub fn signature_length(self) -> usize {
        match self {
            Self::P256 => 64,
            Self::P384 => 96,
            Self::P521 => 132,
        }
    }

    /// Converts an r ‖ s signature to DER (RFC 3279 section 2.2.3), as used by TLS and X.509. Returns `None` if the
    /// signature's length is wrong for this curve.
    pub fn signature_to_der(self, signature: &[u8]) -> Option<Vec<u8>> {
        fixed_signature_to_der(signature, self.signature_length() / 2)
    }

    /// Hashes a message with this curve's hash function: SHA-256, SHA-384 or SHA-512.
    pub fn hash(self, message: &[u8]) -> Vec<u8> {
        self.hash_function().digest(message)
    }

    /// Returns the hash function that COSE pairs with this curve.
    pub(crate) fn hash_function(self) -> Hash {
        match self {
            Self::P256 => Hash::Sha256,
            Self::P384 => Hash::Sha384,
            Self::P521 => Hash::Sha512,
        }
    }

    pub(crate) fn fixed_signing_algorithm(self) -> &'static EcdsaSigningAlgorithm {
        match self {
            Self::P256 => &signature::ECDSA_P256_SHA256_FIXED_SIGNING,
            Self::P384 => &signature::ECDSA_P384_SHA384_FIXED_SIGNING,
            Self::P521 => &signature::ECDSA_P521_SHA512_FIXED_SIGNING,
        }
    }

    pub(crate) fn der_signing_algorithm(self) -> &'static EcdsaSigningAlgorithm {
        match self {
            Self::P256 => &signature::ECDSA_P256_SHA256_ASN1_SIGNING,
            Self::P384 => &signature::ECDSA_P384_SHA384_ASN1_SIGNING,
            Self::P521 => &signature::ECDSA_P521_SHA512_ASN1_SIGNING,
        }
    }

    /// Pads a 32-byte digest to the digest length of the curve's hash.
    ///
    /// ECDSA reads a digest no longer than the group order as a big-endian integer, so leading zeros do not change the
    /// signature. CCF signs SHA-256 Merkle roots with P-384 and P-521 this way.
    pub(crate) fn prehashed(self, root: &Digest) -> Result<ProviderDigest> {
        let algorithm = self.hash_function().algorithm();
        let mut padded = vec![0; algorithm.output_len() - root.len()];
        padded.extend_from_slice(root);
        ProviderDigest::import_less_safe(&padded, algorithm).map_err(|_| CryptoError::Signing)
    }
}

/// Converts a signature r ‖ s, each of `length` bytes, to a DER sequence of two integers (RFC 3279 section 2.2.3).
pub(crate) fn fixed_signature_to_der(signature: &[u8], length: usize) -> Option<Vec<u8>> {
    if signature.len() != length.checked_mul(2)? {
        return None;
    }
    let (r, s) = signature.split_at(length);
    Some(der::encode(SEQUENCE, &[der_integer(r), der_integer(s)]))
}

pub(crate) fn der_integer(number: &[u8]) -> Vec<u8> {
    let zeros = number.iter().take_while(|byte| **byte == 0).count();
    let digits = number.get(zeros..).unwrap_or_default();
    // DER integers are signed, so add a zero byte if the high bit is set or the value is zero.
    let sign: &[u8] = if digits.first().is_none_or(|first| *first >= 0x80) { &[0] } else { &[] };
    der::encode(INTEGER, &[sign, digits])
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn encoded_length_matches_the_contents(numbers: [u8; 32]) {
            let der = fixed_signature_to_der(&[numbers, numbers].concat(), 32).unwrap();
            prop_assert_eq!(der.len(), usize::from(der[1]) + 2);
            prop_assert_eq!(fixed_signature_to_der(&numbers, 32), None);
        }
    }
}
