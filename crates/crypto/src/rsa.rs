use aws_lc_rs::{
    encoding::{AsDer, Pkcs8V1Der, PublicKeyX509Der},
    rand::SystemRandom,
    rsa::KeySize,
    signature::{self, KeyPair, RsaEncoding, RsaKeyPair},
};
use zeroize::Zeroizing;

use crate::{
    CryptoError, KeyParts, PeerPublicKey, Result,
    pem_file::{self, encode_pem},
};

/// A 2048-bit RSA key that the service uses to sign tokens and payloads.
pub struct RsaKey {
    pair: RsaKeyPair,
}

impl RsaKey {
    /// Generates a key. This can take several hundred milliseconds.
    ///
    /// # Errors
    /// Returns [`CryptoError::Key`] if the crypto provider fails.
    pub fn generate() -> Result<Self> {
        let pair = RsaKeyPair::generate(KeySize::Rsa2048);
        pair.map(|pair| Self { pair }).map_err(|_| CryptoError::key("RSA key", "key generation failed"))
    }

    /// Parses a key from PKCS#8 PEM (`PRIVATE KEY`).
    ///
    /// # Errors
    /// Returns [`CryptoError::Key`] if the input is not a valid RSA private key.
    pub fn from_pem(text: &str) -> Result<Self> {
        let block = pem_file::parse_first(text).map_err(|why| CryptoError::key("RSA private key", why))?;
        Self::from_pkcs8_der(block.contents())
    }

    pub(crate) fn from_pkcs8_der(der: &[u8]) -> Result<Self> {
        let pair = RsaKeyPair::from_pkcs8(der);
        pair.map(|pair| Self { pair }).map_err(|why| CryptoError::key("RSA private key", why))
    }

    pub(crate) fn from_pkcs1_der(der: &[u8]) -> Result<Self> {
        let pair = RsaKeyPair::from_der(der);
        pair.map(|pair| Self { pair }).map_err(|why| CryptoError::key("RSA private key", why))
    }

    /// Returns the private key as PKCS#8 PEM, with a trailing newline.
    ///
    /// # Errors
    /// Returns [`CryptoError::Key`] if the crypto provider cannot export the key.
    pub fn to_pem(&self) -> Result<Zeroizing<String>> {
        let failed = |_| CryptoError::key("RSA private key", "the key cannot be exported");
        let der: Pkcs8V1Der<'_> = self.pair.as_der().map_err(failed)?;
        Ok(Zeroizing::new(encode_pem(&pem::Pem::new("PRIVATE KEY", der.as_ref()))))
    }

    /// Returns the public key as PEM (`PUBLIC KEY`), with a trailing newline.
    ///
    /// # Errors
    /// Returns [`CryptoError::Key`] if the crypto provider cannot export the key.
    pub fn public_pem(&self) -> Result<String> {
        Ok(encode_pem(&pem::Pem::new("PUBLIC KEY", self.public_der()?)))
    }

    /// Returns the public key as SubjectPublicKeyInfo DER.
    pub(crate) fn public_der(&self) -> Result<Vec<u8>> {
        let failed = |_| CryptoError::key("RSA public key", "the key cannot be exported");
        let der: PublicKeyX509Der<'_> = self.pair.public_key().as_der().map_err(failed)?;
        Ok(der.as_ref().to_vec())
    }

    /// Signs with RSASSA-PSS, SHA-256 and a 32-byte salt (`PS256`, RFC 7518 section 3.5).
    ///
    /// # Errors
    /// Returns [`CryptoError::Signing`] if the crypto provider fails.
    pub fn sign_pss(&self, message: &[u8]) -> Result<Vec<u8>> {
        self.sign(&signature::RSA_PSS_SHA256, message)
    }

    /// Signs with RSASSA-PKCS1-v1_5 and SHA-256 (`RS256`, RFC 7518 section 3.3).
    ///
    /// # Errors
    /// Returns [`CryptoError::Signing`] if the crypto provider fails.
    pub fn sign_pkcs1(&self, message: &[u8]) -> Result<Vec<u8>> {
        self.sign(&signature::RSA_PKCS1_SHA256, message)
    }

    fn sign(&self, padding: &'static dyn RsaEncoding, message: &[u8]) -> Result<Vec<u8>> {
        let mut signed = vec![0; self.pair.public_modulus_len()];
        let signing = self.pair.sign(padding, &SystemRandom::new(), message, &mut signed);
        signing.map(|()| signed).map_err(|_| CryptoError::Signing)
    }
}

/// Returns the big-endian modulus and exponent (JWK `n` and `e`) of a PEM RSA public key.
///
/// # Errors
/// Returns [`CryptoError::Key`] if the input is not an RSA public key.
pub fn rsa_numbers(public_pem: &str) -> Result<(Vec<u8>, Vec<u8>)> {
    match KeyParts::from_spki_der(PeerPublicKey::from_pem(public_pem)?.spki_der())? {
        KeyParts::Rsa { n, e } => Ok((n, e)),
        _ => Err(CryptoError::key("RSA public key", "the key has a different type")),
    }
}

opaque!(RsaKey);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Hash, Scheme};

    #[test]
    fn signatures_verify_after_a_pem_round_trip() {
        let key = RsaKey::generate().unwrap();
        let again = RsaKey::from_pem(&key.to_pem().unwrap()).unwrap();
        assert_eq!(again.public_pem().unwrap(), key.public_pem().unwrap());
        assert!(key.to_pem().unwrap().ends_with("-----END PRIVATE KEY-----\n"));
        let public = PeerPublicKey::from_pem(&key.public_pem().unwrap()).unwrap();
        let signed = again.sign_pss(b"text").unwrap();
        assert_eq!(signed.len(), 256);
        public.verify(Scheme::RsaPss(Hash::Sha256), b"text", &signed).unwrap();
        assert!(public.verify(Scheme::RsaPss(Hash::Sha256), b"other", &signed).is_err());
        let other = again.sign_pkcs1(b"text").unwrap();
        public.verify(Scheme::RS256, b"text", &other).unwrap();
        assert!(public.verify(Scheme::RS256, b"text", &signed).is_err(), "each padding is its own");
        assert_eq!(format!("{key:?}"), "RsaKey(…)");
        let (n, e) = rsa_numbers(&key.public_pem().unwrap()).unwrap();
        assert_eq!((n.len(), e.as_slice()), (256, [1, 0, 1].as_slice()));
    }
}
