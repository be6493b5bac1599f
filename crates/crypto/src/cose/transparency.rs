//! Transparent statements, which are signed statements that carry receipts from the ledgers that registered them (SCITT
//! architecture, COSE Receipts). Also parses those ledgers' public keys.

use coset::{
    CoseSign1, Header, Label,
    cbor::{self, value::Value},
};

use super::{Sign1, VDS, encode};
use crate::{CryptoError, Curve, Digest, PublicKey, Result, sha256, sha256_parts};

/// Label of the unprotected header that holds a statement's receipts.
const RECEIPTS: i64 = 394;
/// Label of the unprotected header that holds a receipt's proofs. CCF 7 nodes also look for a statement's receipts
/// under this label.
const PROOFS: i64 = 396;
/// Key for inclusion proofs in a receipt's proof map.
const INCLUSION: i64 = -1;
/// Maximum length of a Merkle path.
const MAX_PATH: usize = 64;
/// Maximum number of proofs in a receipt.
const MAX_PROOFS: usize = 8;

/// A Merkle proof that a CCF ledger contains a transaction. It consists of the leaf's components and the path to the
/// root.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InclusionProof {
    /// SHA-256 of the write set.
    pub write_set_digest: Digest,
    /// A string that identifies the transaction, in the form `ce:VIEW.SEQNO:…`.
    pub commit_evidence: String,
    /// Digest of the application's claims, such as a registered statement.
    pub claims_digest: Digest,
    /// The Merkle path. Each step holds a flag that is true if the sibling is on the left, and the sibling's hash.
    pub path: Vec<(bool, Digest)>,
}

impl Sign1 {
    /// Returns the statement's receipts, each an encoded COSE message. An entry that is not a byte string is returned
    /// as an empty slice.
    pub fn receipts(&self) -> Vec<&[u8]> {
        let lists = [RECEIPTS, PROOFS].map(|label| self.unprotected(label).and_then(Value::as_array));
        let entries = lists.into_iter().flatten().flatten();
        entries.map(|entry| entry.as_bytes().map(Vec::as_slice).unwrap_or_default()).collect()
    }

    /// Encodes the statement in the form that a ledger registers, which has an empty unprotected header.
    ///
    /// # Errors
    /// Returns [`CryptoError::Cose`] if the headers cannot be encoded.
    pub fn registered(&self) -> Result<Vec<u8>> {
        encode(CoseSign1 { unprotected: Header::default(), ..self.inner.clone() })
    }

    /// Encodes the statement with `receipts` in its unprotected header, replacing any existing receipts.
    ///
    /// # Errors
    /// Returns [`CryptoError::Cose`] if the headers cannot be encoded.
    pub fn with_receipts(&self, receipts: &[Vec<u8>]) -> Result<Vec<u8>> {
        let list = receipts.iter().cloned().map(Value::Bytes).collect();
        let mut unprotected = self.inner.unprotected.clone();
        let is_of_receipts = |label: &Label| [RECEIPTS, PROOFS].map(Label::Int).contains(label);
        unprotected.rest.retain(|(label, _)| !is_of_receipts(label));
        unprotected.rest.push((Label::Int(RECEIPTS), Value::Array(list)));
        encode(CoseSign1 { unprotected, ..self.inner.clone() })
    }

    /// Returns whether this receipt declares a CCF ledger as its verifiable data structure.
    pub fn is_of_ccf_ledger(&self) -> bool {
        self.protected_header(VDS.0) == Some(&Value::from(VDS.1))
    }

    /// Returns the inclusion proofs in a CCF receipt, or `None` if there are no proofs or any proof is malformed.
    pub fn inclusion_proofs(&self) -> Option<Vec<InclusionProof>> {
        let proofs = field(self.unprotected(PROOFS)?.as_map()?, INCLUSION)?.as_array()?;
        if proofs.is_empty() || proofs.len() > MAX_PROOFS {
            return None;
        }
        proofs.iter().map(|proof| InclusionProof::from_bytes(proof.as_bytes()?)).collect()
    }

    pub(super) fn unprotected(&self, label: i64) -> Option<&Value> {
        let mut headers = self.inner.unprotected.rest.iter();
        headers.find(|(found, _)| *found == Label::Int(label)).map(|(_, value)| value)
    }
}

impl InclusionProof {
    /// Computes the Merkle root from the leaf and the path.
    pub fn root(&self) -> Digest {
        let evidence = sha256(self.commit_evidence.as_bytes());
        let leaf = sha256_parts(&[&self.write_set_digest, &evidence, &self.claims_digest]);
        self.path.iter().fold(leaf, |node, (is_left, sibling)| {
            if *is_left { sha256_parts(&[sibling, &node]) } else { sha256_parts(&[&node, sibling]) }
        })
    }

    /// Parses a CBOR-encoded proof, returning `None` if it is malformed.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let mut rest = bytes;
        let proof: Value = cbor::de::from_reader(&mut rest).ok()?;
        let proof = proof.as_map().filter(|_| rest.is_empty())?;
        let [write_set, evidence, claims] = field(proof, 1)?.as_array()?.as_slice() else {
            return None;
        };
        let path = field(proof, 2)?.as_array().filter(|path| path.len() <= MAX_PATH)?;
        Some(Self {
            write_set_digest: digest(write_set)?,
            commit_evidence: evidence.as_text()?.to_owned(),
            claims_digest: digest(claims)?,
            path: path.iter().map(step).collect::<Option<_>>()?,
        })
    }
}

fn step(value: &Value) -> Option<(bool, Digest)> {
    let [is_left, sibling] = value.as_array()?.as_slice() else {
        return None;
    };
    Some((is_left.as_bool()?, digest(sibling)?))
}

fn digest(value: &Value) -> Option<Digest> {
    value.as_bytes()?.as_slice().try_into().ok()
}

fn field(map: &[(Value, Value)], label: i64) -> Option<&Value> {
    map.iter().find(|(found, _)| *found == Value::from(label)).map(|(_, value)| value)
}

/// Parses an ECDSA public key from a COSE_Key (RFC 9053 section 7.1.1).
///
/// # Errors
/// Returns [`CryptoError::Cose`] for any other key type, or [`CryptoError::Key`] if the point is not on the curve.
pub fn ec_key(key: &Value) -> Result<PublicKey> {
    let fields = key.as_map().map(Vec::as_slice).unwrap_or_default();
    let number = |label| field(fields, label).and_then(Value::as_integer).map(i128::from);
    let curve = match (number(1), number(-1)) {
        (Some(2), Some(1)) => Curve::P256,
        (Some(2), Some(2)) => Curve::P384,
        (Some(2), Some(3)) => Curve::P521,
        _ => {
            return Err(CryptoError::Cose("the key is not an ECDSA key on P-256, P-384 or P-521".into()));
        }
    };
    let coordinate = |label| field(fields, label).and_then(Value::as_bytes);
    match (coordinate(-2), coordinate(-3)) {
        (Some(x), Some(y)) => PublicKey::from_coordinates(curve, x, y),
        _ => Err(CryptoError::Cose("the key is missing a coordinate".into())),
    }
}
