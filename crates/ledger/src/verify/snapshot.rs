//! Verifies snapshots by comparing each with its transactions as the ledger is read.

use std::fmt;

use crypto::{Certificate, Digest, cose::Sign1, sha256_hex};
use kv::UNIT_KEY;

use crate::{
    LedgerError, Result,
    entry::Entry,
    error::parse_record,
    receipt::Receipt,
    signature::{NodeSignature, cose_bytes},
    snapshot::{Evidence, Snapshot, SnapshotName, SnapshotReceipt},
    tables,
};

/// The basis on which a snapshot is considered authentic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Voucher {
    /// The ledger contains the signed evidence transaction, and the snapshot's receipt matches it.
    Ledger,
    /// Only the receipt authenticates the snapshot. It was signed by a node of one of this ledger's services, for a
    /// transaction beyond the end of the ledger.
    Receipt,
    /// The snapshot is unauthenticated: it has no receipt, and no signature in the ledger covers its evidence
    /// transaction.
    Nothing,
}

/// The verification result for one snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotSeen {
    /// The snapshot's file name.
    pub name: SnapshotName,
    /// How the snapshot was authenticated.
    pub voucher: Voucher,
}

/// Compares one snapshot with its transactions as the ledger is read.
#[derive(Debug)]
pub(super) struct SnapshotCheck {
    snapshot: Snapshot,
    evidence_seen: bool,
    signature_seen: bool,
    /// The first mismatch. It is reported only at the end, once the ledger itself is known to be valid.
    fault: Option<LedgerError>,
}

impl SnapshotCheck {
    pub(super) fn new(snapshot: Snapshot) -> Self {
        Self { snapshot, evidence_seen: false, signature_seen: false, fault: None }
    }

    pub(super) fn name(&self) -> SnapshotName {
        self.snapshot.name
    }

    pub(super) fn snapshot(&self) -> &Snapshot {
        &self.snapshot
    }

    /// Compares the snapshot with `entry`, if the snapshot refers to that transaction.
    pub(super) fn compare(&mut self, entry: &Entry<'_>, leaf: &Digest) {
        if self.fault.is_none() {
            self.fault = self.try_compare(entry, leaf).err();
        }
    }

    fn try_compare(&mut self, entry: &Entry<'_>, leaf: &Digest) -> Result {
        let Snapshot { name, leaf: expected, .. } = &self.snapshot;
        if entry.tx_id.seqno == name.seqno && leaf != expected {
            let stands = hex::encode(expected);
            let is = hex::encode(leaf);
            return Err(LedgerError::differs("leaf of the snapshot's transaction in the ledger", stands, is));
        }
        if entry.tx_id.seqno == name.evidence {
            self.compare_evidence(entry)?;
            self.evidence_seen = true;
        }
        if entry.tx_id.seqno > name.evidence && !self.signature_seen {
            self.signature_seen = self.has_receipt_signature(entry)?;
        }
        Ok(())
    }

    fn compare_evidence(&self, entry: &Entry<'_>) -> Result {
        let json = entry.public.get(tables::SNAPSHOT_EVIDENCE, &UNIT_KEY).flatten();
        let json =
            json.ok_or_else(|| malformed("the transaction in the file name does not contain the snapshot evidence"))?;
        let evidence: Evidence = parse_record(tables::SNAPSHOT_EVIDENCE, json)?;
        let digest = hex::encode(self.snapshot.digest);
        // CCF 1 transactions have no claims digest, so only the record in the snapshot evidence table identifies the
        // snapshot.
        let claims = entry.claims_digest.map_or_else(|| digest.clone(), hex::encode);
        if (evidence.version, &evidence.hash, &claims) != (self.snapshot.name.seqno, &digest, &digest) {
            let got = format!("{} with digest {} (claims {claims})", evidence.version, evidence.hash);
            return Err(LedgerError::differs("snapshot in the evidence", format!("this snapshot, {digest}"), got));
        }
        let Some(SnapshotReceipt::Node(receipt)) = &self.snapshot.receipt else {
            return Ok(());
        };
        let Some(parts) = &receipt.leaf_components else {
            return Ok(());
        };
        let same = |field, receipt: String, ledger: String| {
            if receipt == ledger { Ok(()) } else { Err(LedgerError::differs(field, ledger, receipt)) }
        };
        let commit = entry.commit_evidence_digest.map(hex::encode).unwrap_or_default();
        same("commit evidence in the receipt", sha256_hex(&parts.commit_evidence), commit)?;
        same("write_set_digest in the receipt", parts.write_set_digest.clone(), hex::encode(entry.write_set_digest()))
    }

    /// Returns whether `entry` contains the signature that appears in the snapshot's receipt.
    fn has_receipt_signature(&self, entry: &Entry<'_>) -> Result<bool> {
        let value = |table| entry.public.get(table, &UNIT_KEY).flatten();
        match &self.snapshot.receipt {
            Some(SnapshotReceipt::Node(receipt)) => {
                value(tables::SIGNATURES).map_or(Ok(false), |json| matches_node_signature(receipt, json))
            }
            // Only compare the COSE signature bytes here. `finish` later uses the service key to verify that the
            // signature covers the Merkle root computed from the snapshot's receipt.
            Some(SnapshotReceipt::Service(receipt)) => {
                let Some(json) = value(tables::COSE_SIGNATURES) else {
                    return Ok(false);
                };
                Ok(Sign1::from_bytes(&cose_bytes(json)?)?.signature() == Sign1::from_bytes(receipt)?.signature())
            }
            None => Ok(false),
        }
    }

    /// Determines how the snapshot is authenticated, given that the ledger is verified up to seqno `verified` and
    /// contains `services`.
    pub(super) fn finish(self, verified: u64, services: &[Certificate]) -> Result<SnapshotSeen> {
        if let Some(fault) = self.fault {
            return Err(fault);
        }
        let name = self.snapshot.name;
        let evidence_signed = self.evidence_seen && name.evidence < verified;
        let is_seen = self.evidence_seen && self.signature_seen;
        let voucher = match &self.snapshot.receipt {
            Some(SnapshotReceipt::Node(_)) if is_seen => Voucher::Ledger,
            Some(_) if evidence_signed && !is_seen => {
                return Err(malformed("the ledger does not contain the signature from the snapshot's receipt"));
            }
            Some(proof) => {
                verify_snapshot_receipt(&self.snapshot, proof, services)?;
                if is_seen { Voucher::Ledger } else { Voucher::Receipt }
            }
            None if evidence_signed => Voucher::Ledger,
            None => Voucher::Nothing,
        };
        Ok(SnapshotSeen { name, voucher })
    }
}

/// Returns whether the node signature in `json` is the signature in `receipt`. Fails if it is, but the rest of the
/// receipt does not match.
fn matches_node_signature(receipt: &Receipt, json: &[u8]) -> Result<bool> {
    let signature = NodeSignature::from_json(json)?;
    if signature.sig != receipt.signature {
        return Ok(false);
    }
    let root = hex::encode(receipt.root()?);
    let same = signature.root == root && signature.node == receipt.node_id;
    if same && signature.cert.as_ref() == Some(&receipt.cert) {
        return Ok(true);
    }
    let expected = format!("{} by {}, with its certificate", signature.root, signature.node);
    let got = format!("{root} by {}", receipt.node_id);
    Err(LedgerError::differs("root in the snapshot's receipt", expected, got))
}

/// Verifies a snapshot's receipt against the ledger's service certificates, trying the newest first.
pub(super) fn verify_snapshot_receipt(
    snapshot: &Snapshot,
    proof: &SnapshotReceipt,
    services: &[Certificate],
) -> Result {
    let mut last = malformed("the ledger has no service identity to verify the receipt with");
    for service in services.iter().rev() {
        match proof.verify(snapshot.name, &snapshot.digest, service) {
            Ok(_) => return Ok(()),
            Err(error) => last = error,
        }
    }
    Err(last)
}

fn malformed(reason: impl fmt::Display) -> LedgerError {
    LedgerError::malformed("snapshot", reason)
}
