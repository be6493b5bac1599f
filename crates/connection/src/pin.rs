//! The pinned receipt: the receipt for the highest transaction that the service has reported (D31).
//!
//! Encryption at rest provides confidentiality but not freshness, since the host can restore an older disk or run two
//! copies of the service. However, no copy can produce a receipt for a transaction that is missing from its ledger,
//! because the commit evidence is derived from a ledger secret and the Merkle root covers all previous transactions. A
//! client therefore stores one receipt and requests it again before trusting the service.

use kv::TxId;
use ledger::receipt::{LeafComponents, Receipt};
use serde::{Deserialize, Serialize};

pub use crate::error::Fork;

/// A pinned transaction and its receipt, as stored by a client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pin {
    /// Transaction ID, written as `view.seqno`.
    pub transaction_id: String,
    /// The transaction's receipt, which was verified before it was stored.
    pub receipt: Receipt,
}

impl Pin {
    /// Creates a pin from a verified receipt.
    pub fn new(tx_id: TxId, receipt: Receipt) -> Self {
        Self { transaction_id: tx_id.to_string(), receipt }
    }

    /// Returns the pinned transaction ID, or `None` if `transaction_id` is malformed.
    pub fn tx_id(&self) -> Option<TxId> {
        self.transaction_id.parse().ok()
    }

    /// Compares the pinned receipt with a freshly fetched receipt.
    ///
    /// The node certificate and the endorsements of previous service identities are ignored, because they change on
    /// renewal or recovery. All other fields are determined by the ledger.
    ///
    /// # Errors
    /// Reports the first field that differs.
    pub fn compare(&self, got: &Receipt) -> Result<(), Fork> {
        let tx_id = self.tx_id().unwrap_or_default();
        let fields = ledger_fields(&self.receipt).into_iter().zip(ledger_fields(got));
        for ((field, pinned), (_, got)) in fields {
            if pinned != got {
                return Err(Fork::Differs { tx_id, field, pinned, got });
            }
        }
        Ok(())
    }
}

fn ledger_fields(receipt: &Receipt) -> [(&'static str, String); 7] {
    let absent = || String::from("absent");
    let part = |read: fn(&LeafComponents) -> Option<&String>| {
        receipt.leaf_components.as_ref().and_then(read).cloned().unwrap_or_else(absent)
    };
    let proof: Vec<String> = receipt.proof.iter().map(|step| format!("{step:?}")).collect();
    [
        ("write_set_digest", part(|parts| Some(&parts.write_set_digest))),
        ("commit_evidence", part(|parts| Some(&parts.commit_evidence))),
        ("claims_digest", part(|parts| parts.claims_digest.as_ref())),
        ("leaf", receipt.leaf.clone().unwrap_or_else(absent)),
        ("proof", proof.join(" ")),
        ("node_id", receipt.node_id.clone()),
        ("signature", receipt.signature.clone()),
    ]
}

#[cfg(test)]
mod tests {
    use ledger::receipt::ProofStep;

    use super::*;

    fn receipt(evidence: &str) -> Receipt {
        Receipt {
            cert: "node certificate".into(),
            leaf: None,
            leaf_components: Some(LeafComponents {
                claims_digest: Some("00".repeat(32)),
                commit_evidence: evidence.into(),
                write_set_digest: "11".repeat(32),
            }),
            node_id: "22".repeat(32),
            proof: vec![ProofStep::Left("33".repeat(32))],
            service_endorsements: Vec::new(),
            signature: "c2ln".into(),
        }
    }

    fn pin() -> Pin {
        Pin::new(TxId::new(3, 41), receipt("ce:3.41:aa"))
    }

    #[test]
    fn d31_pinned_receipt_matches_after_certificate_renewal() {
        let mut again = receipt("ce:3.41:aa");
        assert_eq!(pin().compare(&again), Ok(()));
        again.cert = "renewed".into();
        again.service_endorsements.push("endorsement".into());
        assert_eq!(pin().compare(&again), Ok(()));
    }

    #[test]
    fn d31_receipt_mismatch_reports_transaction_and_field() {
        let fork = pin().compare(&receipt("ce:3.41:bb")).unwrap_err();
        let text = fork.to_string();
        assert!(
            text.contains("commit_evidence in the receipt for transaction 3.41 changed from ce:3.41:aa to ce:3.41:bb"),
            "{text}"
        );
        let change = |change: fn(&mut Receipt)| {
            let mut changed = receipt("ce:3.41:aa");
            change(&mut changed);
            match pin().compare(&changed) {
                Err(Fork::Differs { field, .. }) => field,
                other => panic!("{other:?}"),
            }
        };
        assert_eq!(change(|receipt| receipt.proof.clear()), "proof");
        assert_eq!(change(|receipt| receipt.signature.clear()), "signature");
        assert_eq!(change(|receipt| receipt.node_id.clear()), "node_id");
        assert_eq!(change(|receipt| receipt.leaf_components = None), "write_set_digest");
    }
}
