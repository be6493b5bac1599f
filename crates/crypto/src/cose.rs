//! COSE_Sign1 messages (RFC 9052), used for members' governance requests and for the service's signatures.

mod peer;
mod statement;
mod transparency;

use coset::{
    CoseSign1, CoseSign1Builder, HeaderBuilder, Label, RegisteredLabelWithPrivate, TaggedCborSerializable,
    cbor::value::Value, iana,
};

use crate::{CryptoError, Curve, Digest, MlDsaKey, PublicKey, Result, SigningKey};
pub use statement::{StatementHeader, digest_algorithm, digest_length, key_set, problem_details, single_key, text_map};
pub use transparency::{InclusionProof, ec_key};

/// The "verifiable data structure" header label, and its value for a CCF ledger.
const VDS: (i64, i64) = (395, 2);

/// Label of the CWT claims in the protected header (RFC 9597).
const CWT_CLAIMS: i64 = 15;

const ISS: i64 = 1;

const SUB: i64 = 2;

const IAT: i64 = 6;

/// The CBOR tag for a time in seconds since the Unix epoch (RFC 8949 section 3.4.2).
const EPOCH_TIME: u64 = 1;

/// Label of the protected text header in which a member gives the reason for a ballot.
pub const REASON: &str = "cgs.reason";

/// Label of the protected text header that restricts a proposal to one service. Its value is the hex-encoded SHA-256
/// hash of the service's public key.
pub const SERVICE_KEY: &str = "cgs.service_key";

/// The protected header that holds the terms of an upgrade, as JSON text.
pub const UPGRADE: &str = "cgs.upgrade";

/// A decoded COSE_Sign1 message. The protected header's original bytes are retained, so the signature is verified over
/// exactly what was received.
#[derive(Debug, Clone)]
pub struct Sign1 {
    inner: CoseSign1,
}

impl Sign1 {
    /// Decodes a message, which must carry CBOR tag 18 and have no trailing bytes.
    ///
    /// # Errors
    /// [`CryptoError::Cose`] with the reason.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self> {
        let inner = CoseSign1::from_tagged_slice(bytes).map_err(|why| CryptoError::Cose(why.to_string()))?;
        Ok(Self { inner })
    }

    /// Returns whether `bytes` is the canonical encoding of this message, as written by this crate and CCF. CBOR allows
    /// several encodings of the parts that the signature does not cover.
    #[must_use]
    pub fn is_encoded_as(&self, bytes: &[u8]) -> bool {
        encode(self.inner.clone()).is_ok_and(|encoded| encoded == bytes)
    }

    /// Returns the protected `alg` header if it is an integer.
    pub fn algorithm(&self) -> Option<i64> {
        match self.inner.protected.header.alg.as_ref()? {
            RegisteredLabelWithPrivate::Assigned(algorithm) => Some(iana::EnumI64::to_i64(algorithm)),
            RegisteredLabelWithPrivate::PrivateUse(number) => Some(*number),
            RegisteredLabelWithPrivate::Text(_) => None,
        }
    }

    /// Returns the key ID, or `None` if it is missing or empty.
    pub fn kid(&self) -> Option<&[u8]> {
        let kid = &self.inner.protected.header.key_id;
        (!kid.is_empty()).then_some(kid.as_slice())
    }

    /// Returns the value of the protected header labelled `name`.
    pub fn header(&self, name: &str) -> Option<&Value> {
        let wanted = Label::Text(name.to_owned());
        self.inner.protected.header.rest.iter().find(|(label, _)| *label == wanted).map(|(_, value)| value)
    }

    /// Returns the protected header `name` if its value is a string.
    pub fn text_header(&self, name: &str) -> Option<&str> {
        self.header(name)?.as_text()
    }

    /// Returns the protected header `name` if its value is an integer.
    pub fn int_header(&self, name: &str) -> Option<i64> {
        self.header(name)?.as_integer()?.try_into().ok()
    }

    /// Returns the signing time from the CWT `iat` claim (RFC 8392), in seconds since the Unix epoch. Floating-point
    /// values are truncated, and the CBOR epoch time tag that some issuers add is accepted.
    pub fn issued_at(&self) -> Option<i64> {
        let is_claims = |(label, _): &&(Label, Value)| *label == Label::Int(CWT_CLAIMS);
        let (_, claims) = self.inner.protected.header.rest.iter().find(is_claims)?;
        let (_, time) = claims.as_map()?.iter().find(|(name, _)| *name == Value::from(IAT))?;
        let time = match time {
            Value::Tag(EPOCH_TIME, time) => time.as_ref(),
            time => time,
        };
        match time {
            Value::Float(seconds) => whole_seconds(*seconds),
            time => time.as_integer()?.try_into().ok(),
        }
    }

    /// Returns the payload, or `None` if it is detached.
    pub fn payload(&self) -> Option<&[u8]> {
        self.inner.payload.as_deref()
    }

    /// Encodes the message with a different payload, or with a detached payload for `None`. The signature is left
    /// unchanged.
    ///
    /// # Errors
    /// Returns [`CryptoError::Cose`] if the headers cannot be encoded.
    pub fn with_payload(&self, payload: Option<&[u8]>) -> Result<Vec<u8>> {
        let payload = payload.map(<[u8]>::to_vec);
        encode(CoseSign1 { payload, ..self.inner.clone() })
    }

    /// Returns the signed bytes of a message with an attached payload (`Sig_structure`, RFC 9052 section 4.4).
    pub fn signed(&self) -> Vec<u8> {
        self.inner.tbs_data(b"")
    }

    /// Returns the signature, r ‖ s.
    pub fn signature(&self) -> &[u8] {
        &self.inner.signature
    }

    /// Verifies the signature of a message with an attached payload.
    ///
    /// # Errors
    /// Returns [`CryptoError::Cose`] if the payload is detached or the algorithm does not match the key, and
    /// [`CryptoError::Signature`] if the signature is invalid.
    pub fn verify(&self, key: &impl Verifier) -> Result<()> {
        self.check_algorithm(key)?;
        if self.inner.payload.is_none() {
            return Err(CryptoError::Cose("the payload is detached".into()));
        }
        self.inner.verify_signature(b"", |signature, data| key.check(data, signature))
    }

    /// Verifies the signature of a message with a detached payload.
    ///
    /// # Errors
    /// Fails like [`Self::verify`], except that the payload must be detached.
    pub fn verify_detached(&self, payload: &[u8], key: &impl Verifier) -> Result<()> {
        self.check_algorithm(key)?;
        if self.inner.payload.is_some() {
            return Err(CryptoError::Cose("the payload is not detached".into()));
        }
        self.inner.verify_detached_signature(payload, b"", |signature, data| key.check(data, signature))
    }

    fn check_algorithm(&self, key: &impl Verifier) -> Result<()> {
        let expected = key.algorithms();
        match self.algorithm() {
            Some(found) if expected.contains(&found) => Ok(()),
            found => Err(CryptoError::Cose(format!("alg is {found:?}, but the key requires {expected:?}"))),
        }
    }
}

/// The protected header of a member's governance request.
#[derive(Debug, Clone, Copy)]
pub struct GovernanceHeader<'a> {
    /// The signing member's ID.
    pub kid: &'a str,
    /// Message type: `proposal`, `ballot`, `ack`, …
    pub kind: &'a str,
    /// Creation time, in seconds since the Unix epoch.
    pub created_at: i64,
    /// The proposal that the request refers to, if any.
    pub proposal_id: Option<&'a str>,
    /// The reason for a ballot, sent in the [`REASON`] header.
    pub reason: Option<&'a str>,
    /// The only service that may accept a proposal, sent in the [`SERVICE_KEY`] header.
    pub service_key: Option<&'a str>,
    /// The terms on which a member approves a successor, sent in the [`UPGRADE`] header.
    pub upgrade: Option<&'a str>,
}

impl GovernanceHeader<'_> {
    /// Creates the signed message. The `sign` callback must sign its argument with a key on `curve`, using that curve's
    /// hash function, and return the signature as r ‖ s.
    pub fn sign(&self, curve: Curve, payload: &[u8], sign: impl FnOnce(&[u8]) -> Result<Vec<u8>>) -> Result<Vec<u8>> {
        let mut header = HeaderBuilder::new()
            .algorithm(algorithm(curve))
            .key_id(self.kid.as_bytes().to_vec())
            .text_value("ccf.gov.msg.type".into(), Value::from(self.kind));
        if let Some(id) = self.proposal_id {
            header = header.text_value("ccf.gov.msg.proposal_id".into(), Value::from(id));
        }
        if let Some(reason) = self.reason {
            header = header.text_value(REASON.into(), Value::from(reason));
        }
        if let Some(digest) = self.service_key {
            header = header.text_value(SERVICE_KEY.into(), Value::from(digest));
        }
        if let Some(terms) = self.upgrade {
            header = header.text_value(UPGRADE.into(), Value::from(terms));
        }
        let header = header.text_value("ccf.gov.msg.created_at".into(), Value::from(self.created_at)).build();
        let message = CoseSign1Builder::new()
            .protected(header)
            .payload(payload.to_vec())
            .try_create_signature(b"", sign)?
            .build();
        encode(message)
    }
}

/// Signs a member's governance request. `kid` is the member ID, `kind` is the message type (`proposal`, `ballot`,
/// `ack`, …), and `created_at` is in seconds since the Unix epoch.
pub fn sign_governance(
    key: &SigningKey,
    kid: &str,
    kind: &str,
    created_at: i64,
    proposal_id: Option<&str>,
    payload: &[u8],
) -> Result<Vec<u8>> {
    let header =
        GovernanceHeader { kid, kind, created_at, proposal_id, reason: None, service_key: None, upgrade: None };
    header.sign(key.curve(), payload, |data| key.sign(data))
}

/// Signs a Merkle root with the service key, for use in a signature transaction. The payload is detached.
pub fn sign_ledger_root(
    key: &SigningKey,
    root: &Digest,
    txid: &str,
    issued_at: i64,
    issuer: &str,
    subject: &str,
) -> Result<Vec<u8>> {
    let claims = vec![
        (Value::from(IAT), Value::from(issued_at)),
        (Value::from(ISS), Value::from(issuer)),
        (Value::from(SUB), Value::from(subject)),
    ];
    let header = HeaderBuilder::new()
        .algorithm(algorithm(key.curve()))
        .key_id(key.public().id().into_bytes())
        .value(VDS.0, Value::from(VDS.1))
        .value(CWT_CLAIMS, Value::Map(claims))
        .text_value("ccf.v1".into(), Value::Map(vec![(Value::from("txid"), Value::from(txid))]))
        .build();
    let message = CoseSign1Builder::new()
        .protected(header)
        .try_create_detached_signature(root, b"", |data| key.sign(data))?
        .build();
    encode(message)
}

/// Endorses a service identity with the current service key. The payload is the endorsed public key.
///
/// `epoch_start` is the endorsed identity's first transaction. For a previous identity, `epoch_end` gives its last
/// transaction and signed Merkle root.
pub fn endorse_identity(
    key: &SigningKey,
    endorsed: &PublicKey,
    issued_at: i64,
    epoch_start: &str,
    epoch_end: Option<(&str, &Digest)>,
) -> Result<Vec<u8>> {
    let mut epoch = vec![(Value::from("epoch.start.txid"), Value::from(epoch_start))];
    if let Some((txid, root)) = epoch_end {
        epoch.push((Value::from("epoch.end.txid"), Value::from(txid)));
        epoch.push((Value::from("epoch.end.merkle.root"), Value::Bytes(root.to_vec())));
    }
    let header = HeaderBuilder::new()
        .algorithm(algorithm(key.curve()))
        .value(CWT_CLAIMS, Value::Map(vec![(Value::from(IAT), Value::from(issued_at))]))
        .text_value("ccf.v1".into(), Value::Map(epoch))
        .build();
    let message = CoseSign1Builder::new()
        .protected(header)
        .payload(endorsed.spki_der().to_vec())
        .try_create_signature(b"", |data| key.sign(data))?
        .build();
    encode(message)
}

/// A Merkle path from a leaf to the root. Each step holds a flag that is true if the sibling is on the left, and the
/// sibling's hash.
pub type MerklePath = [(bool, Digest)];

/// Adds an inclusion proof to a ledger signature, which turns it into a COSE receipt (CCF profile, header 396).
///
/// # Errors
/// [`CryptoError::Cose`] if the signature cannot be decoded.
pub fn attach_proof(
    ledger_signature: &[u8],
    write_set_digest: &Digest,
    commit_evidence: &str,
    claims_digest: &Digest,
    path: &MerklePath,
) -> Result<Vec<u8>> {
    let mut message = Sign1::from_bytes(ledger_signature)?.inner;
    let bytes = |digest: &Digest| Value::Bytes(digest.to_vec());
    let leaf = Value::Array(vec![bytes(write_set_digest), Value::from(commit_evidence), bytes(claims_digest)]);
    let steps = path.iter().map(|(left, hash)| Value::Array(vec![Value::Bool(*left), bytes(hash)])).collect();
    let proof = Value::Map(vec![(Value::from(1), leaf), (Value::from(2), Value::Array(steps))]);
    let mut encoded = Vec::new();
    coset::cbor::ser::into_writer(&proof, &mut encoded).map_err(|why| CryptoError::Cose(why.to_string()))?;
    let proofs = Value::Map(vec![(Value::from(-1), Value::Array(vec![Value::Bytes(encoded)]))]);
    message.unprotected.rest.push((Label::Int(396), proofs));
    encode(message)
}

fn whole_seconds(seconds: f64) -> Option<i64> {
    /// 2^53, the limit up to which an `f64` represents every integer exactly.
    const MAX_SECONDS: f64 = 9_007_199_254_740_992.0;
    let is_kept = (0.0..=MAX_SECONDS).contains(&seconds);
    #[expect(clippy::cast_possible_truncation, reason = "others are not returned, and fractions are ignored")]
    let whole = seconds as i64;
    is_kept.then_some(whole)
}

fn algorithm(curve: Curve) -> iana::Algorithm {
    match curve {
        Curve::P256 => iana::Algorithm::ES256,
        Curve::P384 => iana::Algorithm::ES384,
        Curve::P521 => iana::Algorithm::ES512,
    }
}

fn encode(message: CoseSign1) -> Result<Vec<u8>> {
    message.to_tagged_vec().map_err(|why| CryptoError::Cose(why.to_string()))
}

/// A public key that can verify COSE signatures.
pub trait Verifier {
    /// Returns the IANA COSE algorithm IDs that are valid for this key.
    fn algorithms(&self) -> &'static [i64];

    /// Returns the hex-encoded SHA-256 hash of the DER-encoded key.
    fn id(&self) -> String;

    /// Verifies a signature.
    ///
    /// # Errors
    /// Returns [`CryptoError::Signature`] if the signature is invalid.
    fn check(&self, message: &[u8], signature: &[u8]) -> Result<()>;
}

impl Verifier for PublicKey {
    /// Returns both the generic ECDSA algorithm ID and the curve-specific ID from RFC 9864.
    fn algorithms(&self) -> &'static [i64] {
        match self.curve() {
            Curve::P256 => &[-7, -9],
            Curve::P384 => &[-35, -51],
            Curve::P521 => &[-36, -52],
        }
    }

    fn id(&self) -> String {
        self.id()
    }

    fn check(&self, message: &[u8], signature: &[u8]) -> Result<()> {
        self.verify(message, signature)
    }
}

impl Verifier for MlDsaKey {
    fn algorithms(&self) -> &'static [i64] {
        self.cose_algorithms()
    }

    fn id(&self) -> String {
        self.id()
    }

    fn check(&self, message: &[u8], signature: &[u8]) -> Result<()> {
        self.verify(message, signature)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn governance_request_encoding_matches_ccf() {
        let key = SigningKey::generate(Curve::P384).unwrap();
        let kid = "ab".repeat(32);
        let bytes = sign_governance(&key, &kid, "proposal", 0x666d_8240, None, br#"{"actions":[]}"#).unwrap();
        let expected = [
            "d28458 7d a4 01 3822 04 5840",
            &hex::encode(&kid),
            "70",
            &hex::encode("ccf.gov.msg.type"),
            "68",
            &hex::encode("proposal"),
            "76",
            &hex::encode("ccf.gov.msg.created_at"),
            "1a666d8240 a0 4e",
            &hex::encode(r#"{"actions":[]}"#),
            "5860",
        ]
        .concat()
        .replace(' ', "");
        assert_eq!(hex::encode(&bytes[..bytes.len() - 96]), expected);
        let message = Sign1::from_bytes(&bytes).unwrap();
        message.verify(key.public()).unwrap();
        assert_eq!(message.kid(), Some(kid.as_bytes()));
        assert_eq!(message.text_header("ccf.gov.msg.type"), Some("proposal"));
        assert_eq!(message.int_header("ccf.gov.msg.created_at"), Some(0x666d_8240));
    }

    #[test]
    fn modified_messages_and_other_keys_are_rejected() {
        let key = SigningKey::generate(Curve::P256).unwrap();
        let bytes = sign_governance(&key, "k", "ballot", 1, Some("p"), b"payload").unwrap();
        let other = SigningKey::generate(Curve::P256).unwrap();
        assert!(Sign1::from_bytes(&bytes).unwrap().verify(other.public()).is_err());
        assert!(Sign1::from_bytes(&bytes[1..]).is_err(), "untagged");
        assert!(Sign1::from_bytes(&[&bytes[..], &[0]].concat()).is_err(), "trailing");
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            let verified = Sign1::from_bytes(&changed).and_then(|message| message.verify(key.public()));
            assert!(verified.is_err(), "byte {at}");
        }
    }

    #[test]
    fn ledger_signature_has_detached_payload() {
        let key = SigningKey::generate(Curve::P384).unwrap();
        let root = crate::sha256(b"root");
        let bytes = sign_ledger_root(&key, &root, "2.2", 0x666d_8240, "example.com", "ledger.sig").unwrap();
        assert!(hex::encode(&bytes).starts_with("d284587da5013822045840"));
        assert_eq!(Sign1::from_bytes(&bytes).unwrap().issued_at(), Some(0x666d_8240));
        let message = Sign1::from_bytes(&bytes).unwrap();
        message.verify_detached(&root, key.public()).unwrap();
        assert!(message.verify_detached(&crate::sha256(b"other"), key.public()).is_err());
        let receipt = attach_proof(&bytes, &root, "ce:2.2:00", &[0; 32], &[(true, root)]).unwrap();
        Sign1::from_bytes(&receipt).unwrap().verify_detached(&root, key.public()).unwrap();
    }
}
