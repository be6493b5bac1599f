use aws_lc_rs::{
    rand::SystemRandom,
    signature::{self, RsaKeyPair, RsaParameters, UnparsedPublicKey, VerificationAlgorithm},
};
use x509_parser::{
    signature_algorithm::{RsaSsaPssParams, SignatureAlgorithm},
    x509::AlgorithmIdentifier,
};

use crate::{
    CryptoError, Curve, Hash, PublicKey, Result, pem_file,
    public_key::{KeyParts, OkpCurve, bit_length, public_key_error, strip_leading_zeros},
};

/// Supported RSA key sizes, in bits.
const RSA_BITS: std::ops::RangeInclusive<usize> = 2048..=8192;

/// Signature schemes used by parties outside the service: CPU, firmware and operating system vendors, token issuers,
/// and signers that the constitution verifies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scheme {
    /// RSASSA-PKCS1-v1_5 (RFC 8017, section 8.2).
    RsaPkcs1(Hash),
    /// RSASSA-PSS (RFC 8017, section 8.1), with MGF1 over the same hash and a salt as long as the hash.
    RsaPss(Hash),
    /// ECDSA with a DER-encoded signature.
    Ecdsa(Hash),
    /// ECDSA on the given curve, with a fixed-length r ‖ s signature.
    EcdsaFixed(Curve, Hash),
    /// EdDSA on Ed25519 (RFC 8032).
    Ed25519,
}

impl Scheme {
    /// The JWT algorithm `RS256` (RFC 7518, section 3.3).
    pub const RS256: Self = Self::RsaPkcs1(Hash::Sha256);
    /// The JWT algorithm `ES256` (RFC 7518, section 3.4).
    pub const ES256: Self = Self::EcdsaFixed(Curve::P256, Hash::Sha256);
}

/// An external party's public key: RSA with 2048 to 8192 bits, ECDSA on P-256, P-384 or P-521, or Ed25519.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerPublicKey {
    kind: PeerKeyKind,
    spki: Vec<u8>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum PeerKeyKind {
    Rsa,
    Ec(PublicKey),
    Ed25519([u8; 32]),
}

impl PeerPublicKey {
    /// Parses a key from SubjectPublicKeyInfo DER (RFC 5280).
    ///
    /// # Errors
    /// Returns [`CryptoError::Key`] if the key type or size is unsupported.
    pub fn from_spki_der(der: &[u8]) -> Result<Self> {
        Self::from_parts(KeyParts::from_spki_der(der)?)
    }

    pub(crate) fn from_parts(parts: KeyParts) -> Result<Self> {
        match parts {
            KeyParts::Rsa { n, e } => Self::from_rsa(&n, &e),
            KeyParts::Ec { curve, x, y } => Self::from_ec(curve, &x, &y),
            KeyParts::Okp { curve: OkpCurve::Ed25519, x } => {
                Ok(Self { kind: PeerKeyKind::Ed25519(x), spki: parts.to_spki_der()? })
            }
            KeyParts::Okp { curve: OkpCurve::X25519, .. } => Err(scheme_mismatch_error()),
        }
    }

    /// Creates an RSA key from its big-endian modulus and exponent (JWK `n` and `e`).
    ///
    /// # Errors
    /// Returns [`CryptoError::Key`] unless the modulus has 2048 to 8192 bits and the exponent is an odd number from 3
    /// to 2^33 - 1.
    pub fn from_rsa(modulus: &[u8], exponent: &[u8]) -> Result<Self> {
        let n = strip_leading_zeros(modulus);
        let e = strip_leading_zeros(exponent);
        let bits = bit_length(n);
        if !RSA_BITS.contains(&bits) {
            let why = format!(
                "the RSA key has {bits} bits, but must have between {} and {}",
                RSA_BITS.start(),
                RSA_BITS.end()
            );
            return Err(public_key_error(why));
        }
        if n.last().is_none_or(|last| last % 2 == 0) {
            return Err(public_key_error("the RSA modulus must be odd"));
        }
        if !is_supported_exponent(e) {
            return Err(public_key_error("the RSA exponent must be an odd number from 3 to 2^33 - 1"));
        }
        let spki = KeyParts::Rsa { n: n.to_vec(), e: e.to_vec() }.to_spki_der()?;
        Ok(Self { kind: PeerKeyKind::Rsa, spki })
    }

    /// Creates an EC key from its big-endian coordinates (JWK `x` and `y`), each padded to the curve's full length.
    ///
    /// # Errors
    /// Returns [`CryptoError::Key`] if a coordinate has the wrong length or the point is not on the curve.
    pub fn from_ec(curve: Curve, x: &[u8], y: &[u8]) -> Result<Self> {
        let key = PublicKey::from_coordinates(curve, x, y)?;
        let spki = key.spki_der().to_vec();
        Ok(Self { kind: PeerKeyKind::Ec(key), spki })
    }

    /// Returns the SubjectPublicKeyInfo as DER.
    pub fn spki_der(&self) -> &[u8] {
        &self.spki
    }

    /// Returns the key as a [`PublicKey`] if it is an ECDSA key.
    pub fn as_ecdsa(&self) -> Option<&PublicKey> {
        match &self.kind {
            PeerKeyKind::Ec(key) => Some(key),
            _ => None,
        }
    }

    /// Returns whether this is an RSA key.
    pub fn is_rsa(&self) -> bool {
        self.kind == PeerKeyKind::Rsa
    }

    /// Verifies a signature. `scheme` must match the key's type and curve.
    ///
    /// # Errors
    /// Returns [`CryptoError::Signature`] for an invalid signature, or [`CryptoError::Key`] if the scheme does not
    /// match the key.
    pub fn verify(&self, scheme: Scheme, message: &[u8], signature: &[u8]) -> Result<()> {
        match (&self.kind, scheme) {
            (PeerKeyKind::Rsa, Scheme::RsaPkcs1(hash)) => verify(pkcs1(hash), &self.spki, message, signature),
            (PeerKeyKind::Rsa, Scheme::RsaPss(hash)) => verify(pss(hash), &self.spki, message, signature),
            (PeerKeyKind::Ec(key), Scheme::Ecdsa(hash)) => key.verify_der(hash, message, signature),
            (PeerKeyKind::Ec(key), Scheme::EcdsaFixed(curve, hash)) if key.curve() == curve => {
                key.verify_fixed(hash, message, signature)
            }
            (PeerKeyKind::Ed25519(key), Scheme::Ed25519) => verify(&signature::ED25519, key, message, signature),
            _ => Err(scheme_mismatch_error()),
        }
    }
}

fn scheme_mismatch_error() -> CryptoError {
    public_key_error("the key does not support this signature algorithm")
}

fn verify(algorithm: &'static dyn VerificationAlgorithm, key: &[u8], message: &[u8], signature: &[u8]) -> Result<()> {
    UnparsedPublicKey::new(algorithm, key).verify(message, signature).map_err(|_| CryptoError::Signature)
}

/// Returns whether the crypto provider supports this RSA exponent, which must be odd and 2 to 33 bits long.
fn is_supported_exponent(e: &[u8]) -> bool {
    let value = e.iter().try_fold(0_u64, |value, byte| value.checked_mul(256).map(|value| value + u64::from(*byte)));
    value.is_some_and(|value| value % 2 == 1 && (3..1 << 33).contains(&value))
}

/// Signs a message with [`Scheme::RS256`] and a PKCS#8 PEM RSA key, as a token issuer would. Intended for testing token
/// verification.
///
/// # Errors
/// Returns [`CryptoError::Key`] for an invalid key, or [`CryptoError::Signing`] if signing fails.
pub fn sign_rs256(private_key_pem: &str, message: &[u8]) -> Result<Vec<u8>> {
    let block = pem_file::parse_first(private_key_pem).map_err(|why| CryptoError::key("RSA private key", why))?;
    let key = RsaKeyPair::from_pkcs8(block.contents()).map_err(|why| CryptoError::key("RSA private key", why))?;
    let mut signed = vec![0; key.public_modulus_len()];
    let padding = &signature::RSA_PKCS1_SHA256;
    key.sign(padding, &SystemRandom::new(), message, &mut signed).map_err(|_| CryptoError::Signing)?;
    Ok(signed)
}

/// Maps an X.509 signature algorithm to a scheme.
pub(crate) fn scheme_of(algorithm: &AlgorithmIdentifier<'_>) -> Result<Scheme> {
    let unknown = || CryptoError::Certificate(format!("unknown signature algorithm {}", algorithm.algorithm));
    match algorithm.algorithm.to_id_string().as_str() {
        "1.2.840.113549.1.1.11" => Ok(Scheme::RsaPkcs1(Hash::Sha256)),
        "1.2.840.113549.1.1.12" => Ok(Scheme::RsaPkcs1(Hash::Sha384)),
        "1.2.840.113549.1.1.13" => Ok(Scheme::RsaPkcs1(Hash::Sha512)),
        "1.2.840.10045.4.3.2" => Ok(Scheme::Ecdsa(Hash::Sha256)),
        "1.2.840.10045.4.3.3" => Ok(Scheme::Ecdsa(Hash::Sha384)),
        "1.2.840.10045.4.3.4" => Ok(Scheme::Ecdsa(Hash::Sha512)),
        "1.3.101.112" => Ok(Scheme::Ed25519),
        _ => match SignatureAlgorithm::try_from(algorithm) {
            Ok(SignatureAlgorithm::RSASSA_PSS(parameters)) => pss_scheme(&parameters).ok_or_else(unknown),
            _ => Err(unknown()),
        },
    }
}

/// Maps RSASSA-PSS parameters (RFC 4055 section 3.1) to [`Scheme::RsaPss`], or returns `None` if that scheme does not
/// support them.
fn pss_scheme(parameters: &RsaSsaPssParams<'_>) -> Option<Scheme> {
    let (hash, salt) = match parameters.hash_algorithm_oid().to_id_string().as_str() {
        "2.16.840.1.101.3.4.2.1" => (Hash::Sha256, 32),
        "2.16.840.1.101.3.4.2.2" => (Hash::Sha384, 48),
        "2.16.840.1.101.3.4.2.3" => (Hash::Sha512, 64),
        _ => return None,
    };
    let mask = parameters.mask_gen_algorithm().ok()?;
    let same = mask.mgf.to_id_string() == "1.2.840.113549.1.1.8" && mask.hash == *parameters.hash_algorithm_oid();
    (same && parameters.salt_length() == salt && parameters.trailer_field() == 1).then_some(Scheme::RsaPss(hash))
}

fn pkcs1(hash: Hash) -> &'static RsaParameters {
    match hash {
        Hash::Sha256 => &signature::RSA_PKCS1_2048_8192_SHA256,
        Hash::Sha384 => &signature::RSA_PKCS1_2048_8192_SHA384,
        Hash::Sha512 => &signature::RSA_PKCS1_2048_8192_SHA512,
    }
}

fn pss(hash: Hash) -> &'static RsaParameters {
    match hash {
        Hash::Sha256 => &signature::RSA_PSS_2048_8192_SHA256,
        Hash::Sha384 => &signature::RSA_PSS_2048_8192_SHA384,
        Hash::Sha512 => &signature::RSA_PSS_2048_8192_SHA512,
    }
}

#[cfg(test)]
mod tests;
