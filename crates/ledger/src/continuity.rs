//! Proof that a ledger extends the history attested by a client's pinned receipt, without issuing a new receipt for the
//! same transaction.
//!
//! A receipt is signed under the service identity that was current at the time. After disaster recovery, the new
//! service cannot issue receipts for older transactions until it has the ledger secrets. However, it can always prove
//! that its own ledger contains the signature transaction on which the pinned receipt is based.

use base64::prelude::*;
use crypto::Certificate;
use kv::{TxId, UNIT_KEY};
use serde::{Deserialize, Serialize};

use crate::{
    LedgerError, Result,
    entry::{self, Entry},
    merkle::{Step, Tree},
    receipt::{self, LeafComponents, ProofStep, Receipt, ReceiptError},
    signature::NodeSignature,
    tables,
};

/// Maximum length of [`Continuity::entry`]. A signature transaction can be large, because its serialised Merkle tree
/// takes 32 bytes for each transaction since the previous signature.
const MAX_ENTRY_BASE64: usize = 16 << 20;

/// A past signature transaction, with proof that the current service's ledger contains it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Continuity {
    /// The Base64-encoded ledger entry of the signature transaction that covers the requested transaction.
    pub entry: String,
    /// The Merkle path from the leaf of `entry` to the signed root.
    pub proof: Vec<ProofStep>,
    /// The signing node's PEM certificate, issued by the current service.
    pub certificate: String,
    /// The signing node's ID.
    pub node_id: String,
    /// The node's DER signature over the root, Base64-encoded.
    pub signature: String,
}

/// Reason why a continuity proof does not show that the ledger extends a pinned receipt.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ContinuityError {
    /// The proof is malformed, or does not match the signature transaction.
    #[error("cannot read the continuity proof: {0}")]
    Malformed(#[from] LedgerError),
    /// The pinned receipt itself is malformed.
    #[error("invalid stored receipt: {0}")]
    Receipt(LedgerError),
    /// The proof does not show that the current service signed a ledger that contains the signature transaction.
    #[error("failed to verify the signature transaction: {0}")]
    Unproven(ReceiptError),
    /// The signature transaction has a different root or signing node than the pinned receipt, which means that the
    /// ledger has forked.
    #[error(
        "the ledger's history does not match the stored receipt: expected {expected} in transaction {at}, but found \
         {got}"
    )]
    Forked {
        /// ID of the signature transaction.
        at: TxId,
        /// The root and signing node in the pinned receipt.
        expected: String,
        /// The root and signing node in the ledger.
        got: String,
    },
}

impl Continuity {
    /// Creates the proof for the serialised signature transaction `entry`. `proof` is the Merkle path from the entry's
    /// leaf to the root that `signature` signs. If `entry` is the ledger's last signature, `proof` is empty and
    /// `signature` is the entry's own signature.
    ///
    /// # Errors
    /// Fails if `signature` has no certificate.
    pub fn new(entry: &[u8], proof: &[Step], signature: &NodeSignature) -> Result<Self> {
        let missing = || LedgerError::malformed("signature certificate", "the field is missing");
        Ok(Self {
            entry: BASE64_STANDARD.encode(entry),
            proof: proof.iter().map(ProofStep::from).collect(),
            certificate: signature.cert.clone().ok_or_else(missing)?,
            node_id: signature.node.clone(),
            signature: signature.sig.clone(),
        })
    }

    /// Verifies that the ledger of `service` extends the `pinned` receipt, meaning that one of the service's nodes
    /// signed a ledger that contains the receipt's signature transaction. The receipt itself must have been verified
    /// when it was pinned.
    ///
    /// # Errors
    /// Returns [`ContinuityError::Forked`] if the ledger provably has a different history. Otherwise, returns the error
    /// from the first step that fails.
    pub fn verify(&self, pinned: &Receipt, service: &Certificate) -> Result<(), ContinuityError> {
        if self.entry.len() > MAX_ENTRY_BASE64 {
            return Err(LedgerError::TooLarge {
                field: "entry",
                value: self.entry.len() as u64,
                max: MAX_ENTRY_BASE64 as u64,
            }
            .into());
        }
        let bytes = BASE64_STANDARD.decode(&self.entry).map_err(|why| LedgerError::malformed("entry", why))?;
        let entry = entry::decode(&bytes)?;
        let signed = signature(&entry)?;
        receipt::verify(&self.receipt(&entry, &signed), service).map_err(ContinuityError::Unproven)?;
        let root = hex::encode(pinned.root().map_err(ContinuityError::Receipt)?);
        if (&signed.root, &signed.node, &signed.sig) == (&root, &pinned.node_id, &pinned.signature) {
            return Ok(());
        }
        check_covers(&entry, pinned)?;
        let text = |root, node| format!("a signature over root {root} by node {node}");
        Err(ContinuityError::Forked {
            at: entry.tx_id,
            expected: text(&root, &pinned.node_id),
            got: text(&signed.root, &signed.node),
        })
    }

    /// Converts this proof into a receipt for the signature transaction `entry`. If `entry` is the ledger's last
    /// signature, no later signature covers it, so the receipt proves the Merkle root that `entry` signed instead of
    /// the entry's own leaf.
    fn receipt(&self, entry: &Entry<'_>, signed: &NodeSignature) -> Receipt {
        let is_last = self.proof.is_empty() && self.signature == signed.sig;
        Receipt {
            cert: self.certificate.clone(),
            leaf: Some(if is_last { signed.root.clone() } else { hex::encode(entry.leaf()) }),
            leaf_components: None::<LeafComponents>,
            node_id: self.node_id.clone(),
            proof: self.proof.clone(),
            service_endorsements: Vec::new(),
            signature: self.signature.clone(),
        }
    }
}

/// Checks that the signature transaction in the proof covers the pinned receipt's transaction. Only then does a
/// different Merkle root or signing node prove that the ledger has forked.
fn check_covers(entry: &Entry<'_>, pinned: &Receipt) -> Result<(), ContinuityError> {
    let Some(id) = pinned.tx_id().map_err(ContinuityError::Receipt)? else {
        return Ok(());
    };
    let tree = entry.public.get(tables::TREE, &UNIT_KEY).flatten().map(|tree| Tree::parse(tree)).transpose()?;
    if tree.is_some_and(|tree| tree.leaf(id.seqno).is_some()) {
        return Ok(());
    }
    let reason = format!("the signature in transaction {} does not cover transaction {id}", entry.tx_id);
    Err(LedgerError::malformed("entry", reason).into())
}

/// Extracts the node signature from a signature transaction.
fn signature(entry: &Entry<'_>) -> Result<NodeSignature> {
    let written = entry.public.get(tables::SIGNATURES, &UNIT_KEY).flatten();
    let missing = || LedgerError::malformed("entry", "expected a signature transaction");
    NodeSignature::from_json(written.ok_or_else(missing)?)
}
