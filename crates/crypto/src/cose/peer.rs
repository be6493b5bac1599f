//! COSE_Sign1 messages from external parties, which carry the signer's certificate chain.

use coset::{
    Label, RegisteredLabelWithPrivate,
    cbor::value::Value,
    iana::{self, EnumI64 as _},
};

use super::{CWT_CLAIMS, ISS, SUB, Sign1};
use crate::{CryptoError, Hash, PeerPublicKey, Result, Scheme};

/// Label of the certificate chain in the protected header (RFC 9360, `x5chain`).
pub(super) const X5CHAIN: i64 = 33;
/// Header label for the leaf certificate's thumbprint (RFC 9360, `x5t`).
pub(super) const X5T: i64 = 34;
/// Protected header label for the hash algorithm in a COSE Hash Envelope, a message whose payload is the digest of
/// other content. The next constant is the label for that content's type.
pub(super) const PREIMAGE_HASH: i64 = 258;
pub(super) const PREIMAGE_CONTENT_TYPE: i64 = 259;

/// Headers that a signer can mark as critical, because this crate or its callers process them: algorithm, content type,
/// key ID, CWT claims and certificates.
const SUPPORTED_CRITICAL_HEADERS: [i64; 6] = [1, 3, 4, CWT_CLAIMS, X5CHAIN, X5T];

impl Sign1 {
    /// Returns the DER certificate chain (RFC 9360), leaf first, or `None` if it is missing or malformed.
    ///
    /// The chain must be in the protected header, unless the protected header contains the leaf's thumbprint. In that
    /// case, the chain can be in the unprotected header (RFC 9943).
    pub fn x5chain(&self) -> Option<Vec<&[u8]>> {
        if let Some(chain) = self.protected_header(X5CHAIN) {
            return certificates(chain);
        }
        let chain = certificates(self.unprotected(X5CHAIN)?)?;
        self.has_thumbprint_of(chain.first()?).then_some(chain)
    }

    fn has_thumbprint_of(&self, certificate: &[u8]) -> bool {
        let thumbprint = self.protected_header(X5T).and_then(Value::as_array).map(Vec::as_slice);
        let Some([Value::Integer(algorithm), Value::Bytes(digest)]) = thumbprint else {
            return false;
        };
        let hash = match i128::from(*algorithm) {
            -16 => Hash::Sha256,
            -43 => Hash::Sha384,
            -44 => Hash::Sha512,
            _ => return false,
        };
        hash.digest(certificate) == *digest
    }

    /// Returns the content type of the payload from the protected header (RFC 9052, `content type`), if it is text.
    pub fn content_type(&self) -> Option<&str> {
        match self.inner.protected.header.content_type.as_ref()? {
            coset::RegisteredLabel::Text(text) => Some(text),
            coset::RegisteredLabel::Assigned(_) => None,
        }
    }

    /// Returns the hash algorithm of a COSE Hash Envelope, if the protected header specifies it.
    pub fn preimage_hash(&self) -> Option<i64> {
        self.protected_header(PREIMAGE_HASH)?.as_integer()?.try_into().ok()
    }

    /// Returns the content type of the data hashed in a COSE Hash Envelope, if the type is a string.
    pub fn preimage_content_type(&self) -> Option<&str> {
        self.protected_header(PREIMAGE_CONTENT_TYPE)?.as_text()
    }

    /// Returns whether the protected header contains CWT claims (RFC 9597).
    pub fn has_cwt_claims(&self) -> bool {
        self.protected_header(CWT_CLAIMS).is_some()
    }

    /// Returns the issuer in the CWT claims (RFC 8392, `iss`).
    pub fn claimed_issuer(&self) -> Option<&str> {
        self.claim(&Value::from(ISS))?.as_text()
    }

    /// Returns the subject in the CWT claims (RFC 8392, `sub`).
    pub fn claimed_subject(&self) -> Option<&str> {
        self.claim(&Value::from(SUB))?.as_text()
    }

    /// Returns the CWT claim `name` as an unsigned integer.
    pub fn claimed_number(&self, name: &str) -> Option<u64> {
        self.claim(&Value::from(name))?.as_integer()?.try_into().ok()
    }

    /// Returns the CWT claim `name` as a string.
    pub fn claimed_text(&self, name: &str) -> Option<&str> {
        self.claim(&Value::from(name))?.as_text()
    }

    /// Returns whether the CWT claim `name` appears at least once.
    pub fn has_claim(&self, name: &str) -> bool {
        let claims = self.protected_header(CWT_CLAIMS).and_then(Value::as_map);
        claims.into_iter().flatten().any(|(label, _)| label.as_text() == Some(name))
    }

    /// Returns a CWT claim. A duplicated claim is ambiguous, so it is treated as missing.
    fn claim(&self, name: &Value) -> Option<&Value> {
        let mut found = self.protected_header(CWT_CLAIMS)?.as_map()?.iter().filter(|(one, _)| one == name);
        match (found.next(), found.next()) {
            (Some((_, value)), None) => Some(value),
            _ => None,
        }
    }

    /// Returns the value of a protected header with an integer label.
    pub(super) fn protected_header(&self, label: i64) -> Option<&Value> {
        let wanted = Label::Int(label);
        self.inner.protected.header.rest.iter().find(|(one, _)| *one == wanted).map(|(_, value)| value)
    }

    /// Returns whether the message marks any header as critical (RFC 9052, `crit`) that this crate does not process.
    #[must_use]
    pub fn has_critical_headers(&self) -> bool {
        let is_processed = |label: &RegisteredLabelWithPrivate<iana::HeaderParameter>| match label {
            RegisteredLabelWithPrivate::Assigned(one) => SUPPORTED_CRITICAL_HEADERS.contains(&one.to_i64()),
            _ => false,
        };
        !self.inner.protected.header.crit.iter().all(is_processed)
    }

    /// Verifies the signature of a message with an attached payload. Supports RSASSA-PSS (RFC 8230), ECDSA and Ed25519.
    ///
    /// # Errors
    /// Returns [`CryptoError::Cose`] for a detached payload or an unsupported algorithm, and [`CryptoError::Signature`]
    /// for an invalid signature.
    pub fn verify_peer(&self, key: &PeerPublicKey) -> Result<()> {
        let scheme = match self.algorithm() {
            Some(-37) => Scheme::RsaPss(Hash::Sha256),
            Some(-38) => Scheme::RsaPss(Hash::Sha384),
            Some(-39) => Scheme::RsaPss(Hash::Sha512),
            // -8 is EdDSA (RFC 9053 section 2.2), and -19 is the curve-specific Ed25519 (RFC 9864).
            Some(-8 | -19) => Scheme::Ed25519,
            Some(-7 | -35 | -36 | -9 | -51 | -52) => {
                return key.as_ecdsa().ok_or(CryptoError::Signature).and_then(|key| self.verify(key));
            }
            other => {
                let alg = other.map_or_else(|| "none".to_owned(), |alg| alg.to_string());
                let text = format!(
                    "unsupported alg {alg}: the key must be RSA (PS256 to PS512), EC (ES256 to ES512) or Ed25519"
                );
                return Err(CryptoError::Cose(text));
            }
        };
        if self.inner.payload.is_none() {
            return Err(CryptoError::Cose("the payload is detached".into()));
        }
        self.inner.verify_signature(b"", |signature, data| key.verify(scheme, data, signature))
    }
}

fn certificates(chain: &Value) -> Option<Vec<&[u8]>> {
    match chain {
        Value::Bytes(one) => Some(vec![one]),
        Value::Array(many) => many.iter().map(|entry| entry.as_bytes().map(Vec::as_slice)).collect(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use coset::{CoseSign1Builder, HeaderBuilder, TaggedCborSerializable as _};
    use rcgen::{KeyPair, PublicKeyData as _, SigningKey as _};

    use super::*;

    #[test]
    fn verify_peer_supports_ed25519() {
        let [key, other] = [(); 2].map(|()| KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap());
        let public = |key: &KeyPair| PeerPublicKey::from_spki_der(&key.subject_public_key_info()).unwrap();
        let signed = CoseSign1Builder::new()
            .protected(HeaderBuilder::new().algorithm(iana::Algorithm::EdDSA).build())
            .payload(b"release".to_vec())
            .create_signature(b"", |data| key.sign(data).unwrap())
            .build();
        let message = Sign1::from_bytes(&signed.to_tagged_vec().unwrap()).unwrap();
        message.verify_peer(&public(&key)).unwrap();
        assert_eq!(message.verify_peer(&public(&other)), Err(CryptoError::Signature));
    }
}
