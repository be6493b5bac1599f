//! Signature transactions.
//!
//! Each contains a node's signature and the service's COSE signature over the Merkle root of all preceding
//! transactions, and the part of the Merkle tree added since a previous signature.

use base64::prelude::*;
use crypto::{
    Certificate, Digest, PublicKey, SigningKey,
    cose::{self, Verifier},
};
use kv::{TxId, UNIT_KEY, WriteSet};
use serde::{Deserialize, Serialize};

use crate::{LedgerError, Result, error::parse_record, merkle::Tree, tables};

/// A node's signature over the Merkle root, as stored in [`tables::SIGNATURES`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeSignature {
    /// PEM certificate of the node, endorsed by the service. Absent in CCF 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cert: Option<String>,
    /// In CCF 1 and 2, the committed seqno at the time of signing. Always 0 in later versions.
    pub commit_seqno: u64,
    /// In CCF 1 and 2, the committed view at the time of signing. Always 0 in later versions.
    pub commit_view: u64,
    /// Always zeros; CCF keeps the field for compatibility.
    pub hashed_nonce: String,
    /// The signing node's ID: the hex-encoded SHA-256 digest of its public key.
    pub node: String,
    /// Hex-encoded Merkle root of all transactions before this signature transaction.
    pub root: String,
    /// Seqno of this transaction.
    pub seqno: u64,
    /// Base64-encoded DER signature. The root is signed directly, without being hashed again.
    pub sig: String,
    /// View of this transaction.
    pub view: u64,
}

impl NodeSignature {
    /// Signs `root` with a node's key for the signature transaction `tx_id`. `certificate` is the node's
    /// service-endorsed PEM certificate.
    pub fn sign(tx_id: TxId, root: &Digest, key: &SigningKey, certificate: &str) -> Result<Self> {
        let sig = key.sign_digest_der(root)?;
        Ok(Self {
            cert: Some(certificate.to_owned()),
            commit_seqno: 0,
            commit_view: 0,
            hashed_nonce: "0".repeat(64),
            node: key.public().id(),
            root: hex::encode(root),
            seqno: tx_id.seqno,
            sig: BASE64_STANDARD.encode(sig),
            view: tx_id.view,
        })
    }

    /// Parses a signature from its JSON table value.
    ///
    /// # Errors
    /// Fails if the JSON is not a signature record.
    pub fn from_json(json: &[u8]) -> Result<Self> {
        parse_record(tables::SIGNATURES, json)
    }

    /// Serialises the signature as a table value in CCF's format.
    ///
    /// # Errors
    /// Fails only on an internal serialiser error, never because of the field values.
    pub fn to_json(&self) -> Result<Vec<u8>> {
        serde_json::to_vec(self).map_err(|error| LedgerError::malformed(tables::SIGNATURES, error))
    }

    /// Returns the ID of the signature transaction.
    pub fn tx_id(&self) -> TxId {
        TxId::new(self.view, self.seqno)
    }

    /// Returns the signed Merkle root.
    ///
    /// # Errors
    /// Fails if the root is not 64 hex digits.
    pub fn root(&self) -> Result<Digest> {
        parse_digest("signed root", &self.root)
    }

    /// Verifies that `key` signed the Merkle root in this record.
    ///
    /// # Errors
    /// Fails if a field is malformed or the signature does not verify with `key`.
    pub fn verify(&self, key: &PublicKey) -> Result {
        let sig =
            BASE64_STANDARD.decode(&self.sig).map_err(|error| LedgerError::malformed("signature value", error))?;
        Ok(key.verify_digest_der(&self.root()?, &sig)?)
    }
}

/// Builds the write set of the signature transaction that signs `tree`. The transaction writes to exactly three tables.
///
/// `flushed` is the index of the first leaf to serialise: the seqno of the previous signature, or 0 for the first
/// signature.
///
/// # Errors
/// Fails unless `tree` ends immediately before the transaction given in `node`.
pub fn write_set(node: &NodeSignature, cose: &[u8], tree: &Tree, flushed: u64) -> Result<WriteSet> {
    if tree.size() != node.seqno {
        return Err(LedgerError::differs("number of leaves to sign", node.seqno, tree.size()));
    }
    let mut writes = WriteSet::default();
    let mut put = |table, value: Vec<u8>| writes.put(table, UNIT_KEY.as_slice(), value);
    put(tables::SIGNATURES, node.to_json()?);
    put(tables::COSE_SIGNATURES, format!("\"{}\"", BASE64_STANDARD.encode(cose)).into_bytes());
    put(tables::TREE, tree.serialise(flushed, node.seqno)?);
    Ok(writes)
}

/// Decodes the COSE_Sign1 message in a value of [`tables::COSE_SIGNATURES`].
///
/// # Errors
/// Fails if the value is not a JSON string containing base64.
pub fn cose_bytes(json: &[u8]) -> Result<Vec<u8>> {
    let text: &str = parse_record(tables::COSE_SIGNATURES, json)?;
    BASE64_STANDARD.decode(text).map_err(|error| LedgerError::malformed(tables::COSE_SIGNATURES, error))
}

/// Verifies the service's COSE signature over `root` in the transaction `tx_id`.
///
/// # Errors
/// Fails if `cose` is not a COSE_Sign1 message, its headers specify a different key or transaction, or the signature is
/// invalid.
pub fn verify_cose(cose: &[u8], service: &Certificate, root: &Digest, tx_id: TxId) -> Result {
    check_cose_form(cose)?;
    check_cose(cose, &service.public_key()?, root, tx_id)
}

/// Checks that a COSE signature is encoded exactly as CCF encodes it. CBOR would otherwise allow the unsigned parts to
/// be re-encoded.
pub(crate) fn check_cose_form(cose: &[u8]) -> Result {
    if cose::Sign1::from_bytes(cose)?.is_encoded_as(cose) {
        return Ok(());
    }
    Err(LedgerError::malformed("COSE signature", "the encoding does not match CCF's"))
}

/// Like [`verify_cose`], but does not require CCF's exact CBOR encoding. Use this for a signature transaction that a
/// later signature covers.
///
/// Also accepts signatures from development builds of CCF 6.0, which put the transaction ID in a different header and
/// omitted the key ID.
pub(crate) fn check_cose(cose: &[u8], key: &impl Verifier, root: &Digest, tx_id: TxId) -> Result {
    let message = cose::Sign1::from_bytes(cose)?;
    if let Some(kid) = message.kid().filter(|kid| *kid != key.id().as_bytes()) {
        return Err(LedgerError::differs("kid of the COSE signature", key.id(), String::from_utf8_lossy(kid)));
    }
    message.verify_detached(root, key)?;
    let named = header_tx_id(&message).or_else(|| message.text_header("ccf.txid")).unwrap_or_default();
    if named != tx_id.to_string() {
        return Err(LedgerError::differs("txid of the COSE signature", tx_id, named));
    }
    Ok(())
}

/// Returns `txid` in the protected header `ccf.v1`.
fn header_tx_id(message: &cose::Sign1) -> Option<&str> {
    let fields = message.header("ccf.v1")?.as_map()?;
    fields.iter().find(|(name, _)| name.as_text() == Some("txid"))?.1.as_text()
}

/// Parses a digest from 64 hex digits. Only lower case is accepted, as CCF writes it.
pub(crate) fn parse_digest(field: &'static str, text: &str) -> Result<Digest> {
    let mut digest = [0; 32];
    hex::decode_to_slice(text, &mut digest).map_err(|error| LedgerError::malformed(field, error))?;
    if text.bytes().any(|byte| byte.is_ascii_uppercase()) {
        return Err(LedgerError::malformed(field, "hex digits must be lowercase"));
    }
    Ok(digest)
}

#[cfg(test)]
mod tests {
    use crypto::{
        Curve,
        issue::{Validity, node_certificate, service_certificate},
    };

    use super::*;

    struct Keys {
        service: SigningKey,
        certificate: Certificate,
        node: SigningKey,
        node_pem: String,
    }

    fn keys(curve: Curve) -> Keys {
        let service = SigningKey::generate(curve).unwrap();
        let validity = Validity { from: 1_700_000_000, days: 365 };
        let certificate = service_certificate(&service, "CCF Service", validity).unwrap();
        let node = SigningKey::generate(curve).unwrap();
        let names = ["iPAddress:127.0.0.1".to_owned()];
        let endorsed = node_certificate(node.public(), "CCF Node", &names, validity, &service, &certificate).unwrap();
        Keys { service, certificate, node, node_pem: endorsed.to_pem() }
    }

    impl Keys {
        fn sign(&self, tx_id: TxId, tree: &Tree, flushed: u64) -> Result<WriteSet, LedgerError> {
            let root = tree.root();
            let node = NodeSignature::sign(tx_id, &root, &self.node, &self.node_pem).unwrap();
            let txid = tx_id.to_string();
            let cose = cose::sign_ledger_root(&self.service, &root, &txid, 1_700_000_000, "example.com", "ledger.sig");
            write_set(&node, &cose.unwrap(), tree, flushed)
        }
    }

    fn tree(n: u64) -> Tree {
        let mut tree = Tree::new();
        (1..n).for_each(|i| tree.append([i as u8; 32]));
        tree
    }

    #[test]
    fn signature_transaction_writes_three_verifiable_tables() {
        for curve in [Curve::P256, Curve::P384, Curve::P521] {
            let keys = keys(curve);
            let tree = tree(7);
            let tx_id = TxId::new(2, 7);
            let writes = keys.sign(tx_id, &tree, 4).unwrap();
            let names: Vec<_> = writes.maps().map(|(name, _)| name).collect();
            assert_eq!(names, [tables::COSE_SIGNATURES, tables::SIGNATURES, tables::TREE]);
            let value = |table| writes.get(table, &UNIT_KEY).flatten().unwrap();

            let node = NodeSignature::from_json(value(tables::SIGNATURES)).unwrap();
            assert_eq!((node.tx_id(), node.root().unwrap()), (tx_id, tree.root()));
            node.verify(keys.node.public()).unwrap();
            assert!(node.verify(keys.service.public()).is_err());

            let cose = cose_bytes(value(tables::COSE_SIGNATURES)).unwrap();
            verify_cose(&cose, &keys.certificate, &tree.root(), tx_id).unwrap();
            assert!(verify_cose(&cose, &keys.certificate, &[1; 32], tx_id).is_err(), "another root");
            assert!(verify_cose(&cose, &keys.certificate, &tree.root(), TxId::new(2, 8)).is_err(), "another place");
            let node_certificate = Certificate::from_pem(&keys.node_pem).unwrap();
            assert!(verify_cose(&cose, &node_certificate, &tree.root(), tx_id).is_err(), "another key");

            assert_eq!(Tree::parse(value(tables::TREE)).unwrap().root(), tree.root());
        }
    }

    #[test]
    fn tree_must_end_immediately_before_signature() {
        let keys = keys(Curve::P256);
        assert!(keys.sign(TxId::new(2, 8), &tree(7), 0).is_err());
        assert!(keys.sign(TxId::new(2, 6), &tree(7), 0).is_err());
    }

    #[test]
    fn malformed_values_are_refused() {
        for bad in [r#""AA=""#, r#""A A=""#, "AAAA", "{}", r#""AAAB"x"#] {
            assert!(cose_bytes(bad.as_bytes()).is_err(), "{bad}");
        }
        assert!(NodeSignature::from_json(b"{}").is_err());
        assert!(parse_digest("root", &"A".repeat(64)).is_err());
        assert!(parse_digest("root", &"a".repeat(62)).is_err());
    }
}
