//! Signed statements about artefacts (SCITT architecture, RFC 9943), and the encoding of public keys as a COSE key set.

use coset::{
    CoseSign1Builder, HeaderBuilder,
    cbor::{self, value::Value},
    iana::{self, EnumI64 as _},
};

use super::{
    CWT_CLAIMS, IAT, ISS, SUB, algorithm, encode,
    peer::{PREIMAGE_CONTENT_TYPE, PREIMAGE_HASH, X5CHAIN, X5T},
};
use crate::{Certificate, CryptoError, Curve, PublicKey, Result, sha256};

/// The COSE algorithm ID for SHA-256.
const SHA256: i64 = -16;
/// COSE algorithm IDs (RFC 9054) and digest lengths in bytes for SHA-256, SHA-384 and SHA-512.
const DIGESTS: [(i64, usize); 3] = [(SHA256, 32), (-43, 48), (-44, 64)];

/// Returns the COSE ID of the hash algorithm whose digests are `length` bytes long.
pub fn digest_algorithm(length: usize) -> Option<i64> {
    DIGESTS.iter().find(|(_, one)| *one == length).map(|(algorithm, _)| *algorithm)
}

/// Returns the digest length in bytes for a COSE hash algorithm ID.
pub fn digest_length(algorithm: i64) -> Option<usize> {
    DIGESTS.iter().find(|(one, _)| *one == algorithm).map(|(_, length)| *length)
}

/// The protected header of a signed statement, in which the issuer describes the payload.
#[derive(Debug, Clone, Copy)]
pub struct StatementHeader<'a> {
    /// The issuer, as a did:x509 identifier that resolves against `chain`.
    pub issuer: &'a str,
    /// The artefact or its product line, which some tools call the feed.
    pub subject: &'a str,
    /// The signing time, in seconds since the Unix epoch.
    pub issued_at: i64,
    /// The security version number (SVN) of the signed software, which only increases from one version to the next.
    pub svn: Option<u64>,
    /// The payload's content type. If the payload is a digest, this is the type of the hashed content.
    pub content_type: &'a str,
    /// The COSE hash algorithm ID, if the payload is a digest.
    pub hash: Option<i64>,
    /// The certificate chain, starting with the signer's certificate.
    pub chain: &'a [Certificate],
}

impl StatementHeader<'_> {
    /// Signs a payload. The `sign` callback must sign its argument with a key on `curve`, using that curve's hash
    /// function, and return the signature as r ‖ s.
    pub fn sign(&self, curve: Curve, payload: &[u8], sign: impl FnOnce(&[u8]) -> Result<Vec<u8>>) -> Result<Vec<u8>> {
        let signer = self.chain.first().ok_or(CryptoError::Signing)?;
        let mut claims = vec![
            (Value::from(ISS), Value::from(self.issuer)),
            (Value::from(SUB), Value::from(self.subject)),
            (Value::from(IAT), Value::from(self.issued_at)),
        ];
        claims.extend(self.svn.map(|svn| (Value::from("svn"), Value::from(svn))));
        let chain = self.chain.iter().map(|cert| Value::Bytes(cert.der().to_vec()));
        let thumbprint = vec![Value::from(SHA256), Value::Bytes(sha256(signer.der()).to_vec())];
        let header = HeaderBuilder::new()
            .algorithm(algorithm(curve))
            .value(CWT_CLAIMS, Value::Map(claims))
            .value(X5CHAIN, Value::Array(chain.collect()))
            .value(X5T, Value::Array(thumbprint));
        let header = match self.hash {
            None => header.content_type(self.content_type.to_owned()),
            Some(hash) => header
                .value(PREIMAGE_HASH, Value::from(hash))
                .value(PREIMAGE_CONTENT_TYPE, Value::from(self.content_type)),
        };
        let message = CoseSign1Builder::new()
            .protected(header.build())
            .payload(payload.to_vec())
            .try_create_signature(b"", sign)?;
        encode(message.build())
    }
}

/// Encodes public keys as a COSE_KeySet (RFC 9052 section 7). Each key's ID matches the key ID used in CCF receipts.
///
/// # Errors
/// Returns [`CryptoError::Cose`] if CBOR encoding fails.
pub fn key_set(keys: &[PublicKey]) -> Result<Vec<u8>> {
    to_bytes(&Value::Array(keys.iter().map(cose_key).collect()))
}

/// Encodes a public key as a COSE_Key.
///
/// # Errors
/// Fails in the same cases as [`key_set`].
pub fn single_key(key: &PublicKey) -> Result<Vec<u8>> {
    to_bytes(&cose_key(key))
}

fn cose_key(key: &PublicKey) -> Value {
    let curve = match key.curve() {
        Curve::P256 => iana::EllipticCurve::P_256,
        Curve::P384 => iana::EllipticCurve::P_384,
        Curve::P521 => iana::EllipticCurve::P_521,
    };
    let (x, y) = key.coordinates();
    let field = |label: i64, value: Value| (Value::from(label), value);
    Value::Map(vec![
        field(1, Value::from(iana::KeyType::EC2.to_i64())),
        field(2, Value::Bytes(key.id().into_bytes())),
        field(-1, Value::from(curve.to_i64())),
        field(-2, Value::Bytes(x.to_vec())),
        field(-3, Value::Bytes(y.to_vec())),
    ])
}

/// Encodes string pairs as a CBOR map.
///
/// # Errors
/// Fails in the same cases as [`key_set`].
pub fn text_map(members: &[(&str, &str)]) -> Result<Vec<u8>> {
    let members = members.iter().map(|(name, value)| (Value::from(*name), Value::from(*value)));
    to_bytes(&Value::Map(members.collect()))
}

/// Encodes an error as Concise Problem Details (RFC 9290).
///
/// # Errors
/// Fails in the same cases as [`key_set`].
pub fn problem_details(title: &str, detail: &str) -> Result<Vec<u8>> {
    let members = vec![(Value::from(-1), Value::from(title)), (Value::from(-2), Value::from(detail))];
    to_bytes(&Value::Map(members))
}

fn to_bytes(value: &Value) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    cbor::ser::into_writer(value, &mut bytes).map_err(|why| CryptoError::Cose(why.to_string()))?;
    Ok(bytes)
}
