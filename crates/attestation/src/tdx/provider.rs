//! Adapts the `crypto` crate for `dcap-qvl`, replacing that library's own cryptography providers.

use crypto::{Curve, Hash, PeerPublicKey, Scheme, sha256};
use dcap_qvl::{
    config::{Config, CryptoProvider},
    signature::DerSigEncoder,
    x509::X509CertBackend,
};
use rustls_pki_types::{AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, alg_id};

/// The `dcap-qvl` verifier configuration that selects the `crypto` crate's primitives.
pub(super) struct Provider;

/// ECDSA on P-256 with SHA-256, the only scheme used in Intel's certificates and quotes.
#[derive(Debug)]
struct EcdsaP256;

impl Config for Provider {
    type X509 = X509CertBackend;
    type SigEncoder = DerSigEncoder;
    type Crypto = Self;
}

impl CryptoProvider for Provider {
    fn sig_algo() -> &'static dyn SignatureVerificationAlgorithm {
        &EcdsaP256
    }

    fn sha256(data: &[u8]) -> [u8; 32] {
        sha256(data)
    }

    fn sha384(data: &[u8]) -> [u8; 48] {
        let digest = Curve::P384.hash(data);
        digest.first_chunk().copied().unwrap_or([0; 48])
    }
}

impl SignatureVerificationAlgorithm for EcdsaP256 {
    /// Verifies a DER-encoded signature. The key is an uncompressed point (SEC 1 section 2.3.3).
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let coordinates = key.strip_prefix(&[4]).and_then(|point| point.split_at_checked(32));
        let (x, y) = coordinates.ok_or(InvalidSignature)?;
        let key = PeerPublicKey::from_ec(Curve::P256, x, y).map_err(|_| InvalidSignature)?;
        key.verify(Scheme::Ecdsa(Hash::Sha256), message, signature).map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::ECDSA_P256
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::ECDSA_SHA256
    }
}
