//! CCF receipts, which prove that a transaction is in the ledger and can be verified with only the service certificate.

mod cose;

pub use cose::{
    CoseReceipt, SERVICE_ENDORSEMENTS, attach_to_cose, attached_to_cose, cose_components, cose_receipt,
    verify_cose_receipt,
};

use base64::prelude::*;
use crypto::{Certificate, CryptoError, Digest, sha256};
use kv::TxId;
use serde::{Deserialize, Serialize};

use crate::{
    LedgerError, Result, entry,
    merkle::{Step, Tree, root_from_proof},
    signature::{NodeSignature, parse_digest},
};

/// Maximum number of steps in a proof, which corresponds to a tree with 2^64 leaves.
const MAX_PROOF_STEPS: usize = 64;
/// Maximum number of service identities between the identity that signed a receipt and the current service.
const MAX_ENDORSEMENTS: usize = 1024;

/// A receipt in the JSON format that CCF nodes use, with keys in alphabetical order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    /// The signing node's PEM certificate.
    pub cert: String,
    /// The hex-encoded root. Only present in the receipt of a signature transaction, which has no leaf components.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leaf: Option<String>,
    /// The inputs from which the Merkle leaf is computed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leaf_components: Option<LeafComponents>,
    /// The signing node's ID.
    pub node_id: String,
    /// The Merkle path from the leaf to the root.
    pub proof: Vec<ProofStep>,
    /// PEM certificates in which each previous service identity is endorsed by a later identity. Absent if the receipt
    /// was signed under the current identity.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub service_endorsements: Vec<String>,
    /// The node's DER signature over the root, Base64-encoded.
    pub signature: String,
}

/// The inputs from which a Merkle leaf is computed, as they appear in a JSON receipt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeafComponents {
    /// Hex-encoded digest of the application's claims, or zeros if there are none. Absent for legacy transactions that
    /// have no claims digest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub claims_digest: Option<String>,
    /// The commit evidence, in the form `ce:<view>.<seqno>:<hex nonce>`.
    pub commit_evidence: String,
    /// Hex-encoded SHA-256 digest of the ledger entry.
    pub write_set_digest: String,
}

/// One step in a receipt's Merkle path, with the sibling's hex-encoded hash.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ProofStep {
    /// The sibling is the left child.
    Left(String),
    /// The sibling is the right child.
    Right(String),
}

impl From<&Step> for ProofStep {
    fn from(step: &Step) -> Self {
        match step {
            Step::Left(sibling) => Self::Left(hex::encode(sibling)),
            Step::Right(sibling) => Self::Right(hex::encode(sibling)),
        }
    }
}

/// The decoded inputs from which a Merkle leaf is computed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Components {
    /// SHA-256 digest of the ledger entry.
    pub write_set_digest: Digest,
    /// The commit evidence string, which only the service's nodes can compute
    /// ([`Secret::commit_evidence`](crate::secrets::Secret)).
    pub commit_evidence: String,
    /// Digest of the application's claims, or `None` for a legacy transaction that has no claims digest.
    pub claims_digest: Option<Digest>,
}

impl Components {
    /// Computes the Merkle leaf from these components.
    pub fn leaf(&self) -> Digest {
        let evidence = sha256(self.commit_evidence.as_bytes());
        match &self.claims_digest {
            Some(claims) => entry::leaf(&self.write_set_digest, &evidence, claims),
            None => crypto::sha256_parts(&[&self.write_set_digest, &evidence]),
        }
    }
}

impl Receipt {
    /// Creates the receipt for transaction `seqno`, which `signature` must cover. `tree` must contain both the
    /// transaction and the signature.
    ///
    /// # Errors
    /// Fails if the signature does not cover the transaction or has no certificate, or if `components` does not match
    /// the tree.
    pub fn of_transaction(
        seqno: u64,
        components: &Components,
        tree: &Tree,
        signature: &NodeSignature,
        service_endorsements: Vec<String>,
    ) -> Result<Self> {
        let proof = tree.proof(seqno, signature.seqno)?;
        let root = root_from_proof(components.leaf(), &proof);
        if root != signature.root()? {
            return Err(LedgerError::differs("root computed from the receipt", &signature.root, hex::encode(root)));
        }
        let leaf_components = LeafComponents {
            claims_digest: components.claims_digest.map(hex::encode),
            commit_evidence: components.commit_evidence.clone(),
            write_set_digest: hex::encode(components.write_set_digest),
        };
        let proof = proof.iter().map(ProofStep::from).collect();
        let receipt = Self::of_signature(signature, service_endorsements)?;
        Ok(Self { leaf: None, leaf_components: Some(leaf_components), proof, ..receipt })
    }

    /// Creates the receipt for a signature transaction, which contains the root that the transaction signed.
    ///
    /// # Errors
    /// Fails if the signature has no certificate.
    pub fn of_signature(signature: &NodeSignature, service_endorsements: Vec<String>) -> Result<Self> {
        let missing = || LedgerError::malformed("signature certificate", "the field is missing");
        Ok(Self {
            cert: signature.cert.clone().ok_or_else(missing)?,
            leaf: Some(signature.root.clone()),
            leaf_components: None,
            node_id: signature.node.clone(),
            proof: Vec::new(),
            service_endorsements,
            signature: signature.sig.clone(),
        })
    }

    /// Returns the ID of the transaction that this receipt proves, or `None` for a signature transaction.
    ///
    /// # Errors
    /// Fails if a field is malformed.
    pub(crate) fn tx_id(&self) -> Result<Option<TxId>> {
        Ok(self.leaf()?.1)
    }

    /// Computes the Merkle root from the leaf and the proof.
    ///
    /// # Errors
    /// Fails if a field is malformed.
    pub(crate) fn root(&self) -> Result<Digest> {
        Ok(root_from_proof(self.leaf()?.0, &self.steps()?))
    }

    fn steps(&self) -> Result<Vec<Step>> {
        let step = |step: &ProofStep| match step {
            ProofStep::Left(hex) => parse_digest("proof", hex).map(Step::Left),
            ProofStep::Right(hex) => parse_digest("proof", hex).map(Step::Right),
        };
        self.proof.iter().map(step).collect()
    }

    /// Returns the decoded leaf components, or `None` for the receipt of a signature transaction.
    ///
    /// # Errors
    /// Fails if a field is malformed.
    pub fn components(&self) -> Result<Option<Components>> {
        let Some(parts) = &self.leaf_components else {
            return Ok(None);
        };
        let claims = parts.claims_digest.as_deref().map(|hex| parse_digest("claims_digest", hex)).transpose()?;
        Ok(Some(Components {
            write_set_digest: parse_digest("write_set_digest", &parts.write_set_digest)?,
            commit_evidence: parts.commit_evidence.clone(),
            claims_digest: claims,
        }))
    }

    /// Returns the receipt's Merkle leaf, together with the transaction ID from its commit evidence and its claims
    /// digest.
    fn leaf(&self) -> Result<(Digest, Option<TxId>, Option<Digest>)> {
        match (&self.leaf, self.components()?) {
            (Some(leaf), None) => Ok((parse_digest("leaf", leaf)?, None, None)),
            (None, Some(parts)) => Ok((parts.leaf(), Some(parts.tx_id()?), parts.claims_digest)),
            _ => Err(LedgerError::malformed("receipt", "expected either leaf or leaf_components")),
        }
    }
}

/// Parses the transaction ID from commit evidence of the form `ce:<view>.<seqno>:<nonce>`.
fn evidence_tx_id(evidence: &str) -> Result<TxId> {
    let id = evidence.strip_prefix("ce:").and_then(|rest| rest.split_once(':')).map(|(id, _)| id.parse());
    match id {
        Some(Ok(id)) => Ok(id),
        _ => Err(LedgerError::malformed("commit_evidence", "expected the form ce:VIEW.SEQNO:NONCE")),
    }
}

/// The contents of a verified receipt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verified {
    /// The transaction ID, or `None` for the receipt of a signature transaction, which does not include the ID.
    pub tx_id: Option<TxId>,
    /// The signed Merkle root.
    pub root: Digest,
    /// Digest of the application's claims, if any.
    pub claims_digest: Option<Digest>,
    /// The signing node's ID.
    pub node_id: String,
}

/// Reason why a receipt is invalid, with one variant per verification step.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReceiptError {
    /// A field cannot be parsed.
    #[error("cannot read the receipt: {0}")]
    Malformed(LedgerError),
    /// The node certificate cannot be parsed, or does not match the node ID in the receipt.
    #[error("invalid certificate for the signing node: {0}")]
    NodeCertificate(LedgerError),
    /// The node's signature does not match the computed root.
    #[error(
        "the node's signature does not match the root {root} computed from the leaf and proof. Either the receipt \
         was modified, or it belongs to a different transaction"
    )]
    Signature {
        /// The computed root, hex-encoded.
        root: String,
    },
    /// The COSE receipt is malformed or was not signed by the service.
    #[error("{0}")]
    Cose(LedgerError),
    /// The transaction content in the file does not match the receipt.
    #[error("{0}")]
    Content(String),
    /// A service endorsement cannot be parsed.
    #[error("service endorsement {index}: {source}")]
    Endorsement {
        /// The endorsement's zero-based index in the list.
        index: usize,
        /// Why parsing failed.
        source: CryptoError,
    },
    /// A certificate in the chain was not issued by the next certificate.
    #[error("{issued} was not issued by {issuer}: {source}")]
    Chain {
        /// Description of the certificate that failed verification.
        issued: String,
        /// Description of the expected issuer.
        issuer: String,
        /// Why verification failed.
        source: CryptoError,
    },
}

/// The name that error messages give to the service certificate, the final issuer in a receipt's certificate chain.
const SERVICE: &str = "the service";

impl ReceiptError {
    /// Returns whether the receipt is internally consistent but was issued by a different service than the given
    /// certificate identifies.
    pub fn is_of_other_service(&self) -> bool {
        match self {
            Self::Chain { issuer, .. } => issuer == SERVICE,
            Self::Cose(LedgerError::Differs { field, .. }) => *field == cose::SIGNER,
            _ => false,
        }
    }
}

/// Verifies a receipt against the service certificate.
///
/// This checks the leaf, the Merkle path to the root, the node's signature, and the chain from the node certificate
/// through the endorsements to `service`. `service` may also be a previous identity of the service. Validity dates are
/// not checked, because ledgers outlive certificates.
///
/// # Errors
/// Returns the error from the first step that fails.
pub fn verify(receipt: &Receipt, service: &Certificate) -> Result<Verified, ReceiptError> {
    check_bounds(receipt).map_err(ReceiptError::Malformed)?;
    let (leaf, tx_id, claims_digest) = receipt.leaf().map_err(ReceiptError::Malformed)?;
    let root = root_from_proof(leaf, &receipt.steps().map_err(ReceiptError::Malformed)?);
    let signature = BASE64_STANDARD
        .decode(&receipt.signature)
        .map_err(|error| ReceiptError::Malformed(LedgerError::malformed("signature", error)))?;
    let node = node_certificate(receipt).map_err(ReceiptError::NodeCertificate)?;
    let key = node.public_key().map_err(|error| ReceiptError::NodeCertificate(error.into()))?;
    key.verify_digest_der(&root, &signature).map_err(|_| ReceiptError::Signature { root: hex::encode(root) })?;
    verify_chain(node, receipt, service)?;
    Ok(Verified {
        tx_id,
        root,
        claims_digest: claims_digest.filter(|digest| *digest != [0; 32]),
        node_id: receipt.node_id.clone(),
    })
}

fn check_bounds(receipt: &Receipt) -> Result {
    let bound = |field, len: usize, max: usize| {
        if len > max { Err(LedgerError::TooLarge { field, value: len as u64, max: max as u64 }) } else { Ok(()) }
    };
    bound("number of steps in the proof", receipt.proof.len(), MAX_PROOF_STEPS)?;
    bound("number of service_endorsements", receipt.service_endorsements.len(), MAX_ENDORSEMENTS)
}

fn node_certificate(receipt: &Receipt) -> Result<Certificate> {
    let certificate = Certificate::from_pem(&receipt.cert)?;
    let key = certificate.public_key()?;
    if !key.is_named(&receipt.node_id) {
        return Err(LedgerError::differs("node_id", key.id(), &receipt.node_id));
    }
    Ok(certificate)
}

fn verify_chain(node: Certificate, receipt: &Receipt, service: &Certificate) -> Result<(), ReceiptError> {
    let mut issued = (String::from("the node certificate"), node);
    let mut is_proven = false;
    for (index, pem) in receipt.service_endorsements.iter().enumerate() {
        let issuer = Certificate::from_pem(pem).map_err(|source| ReceiptError::Endorsement { index, source })?;
        is_proven |= issuer.spki_der() == service.spki_der();
        let issuer = (format!("service endorsement {index}"), issuer);
        check_issued(&issued, &issuer)?;
        issued = issuer;
    }
    if is_proven { Ok(()) } else { check_issued(&issued, &(SERVICE.to_owned(), service.clone())) }
}

fn check_issued(issued: &(String, Certificate), issuer: &(String, Certificate)) -> Result<(), ReceiptError> {
    issued.1.verify_issued_by(&issuer.1).map_err(|source| ReceiptError::Chain {
        issued: issued.0.clone(),
        issuer: issuer.0.clone(),
        source,
    })
}

#[cfg(test)]
mod tests;
