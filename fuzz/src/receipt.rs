//! Fuzz target for receipts, as JSON and as COSE.

use std::sync::OnceLock;

use crypto::Certificate;
use kv::TxId;
use ledger::receipt::{Receipt, attached_to_cose, cose_components, verify, verify_cose_receipt};

/// Certificate of the service that produced the corpus.
const SERVICE: &str = include_str!("../corpus/certificate/service");

/// Verifies the input as a receipt.
///
/// # Panics
/// Panics if a receipt verifies whose content differs from every receipt in the corpus.
pub fn run(data: &[u8]) {
    if let Ok(receipt) = serde_json::from_slice::<Receipt>(data)
        && let Ok(verified) = verify(&receipt, service())
    {
        assert!([None, Some(TxId::new(2, 17))].contains(&verified.tx_id), "{verified:?}");
        assert_eq!(verified.claims_digest, None);
        let again = serde_json::to_vec(&receipt).expect("a receipt");
        assert_eq!(serde_json::from_slice::<Receipt>(&again).expect("a receipt"), receipt);
    }
    if let Ok(verified) = verify_cose_receipt(data, service()) {
        assert_eq!(verified.tx_id, TxId::new(2, 15));
        assert_ne!(verified.claims_digest, [0; 32]);
    }
    if let Ok(components) = cose_components(data) {
        assert!(components.read_entry(data).is_err(), "a receipt is not its own entry");
        let _ = attached_to_cose(data, "cgs.entry");
    }
}

fn service() -> &'static Certificate {
    static CERTIFICATE: OnceLock<Certificate> = OnceLock::new();
    CERTIFICATE.get_or_init(|| Certificate::from_pem(SERVICE).expect("a certificate"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn corpus_receipts_verify() {
        let receipt = |json: &[u8]| verify(&serde_json::from_slice(json).expect("a receipt"), service());
        let transaction = receipt(include_bytes!("../corpus/receipt/transaction")).expect("it is genuine");
        assert_eq!(transaction.tx_id, Some(TxId::new(2, 17)));
        let signature = receipt(include_bytes!("../corpus/receipt/signature")).expect("it is genuine");
        assert_eq!(signature.root, transaction.root);
        let cose = verify_cose_receipt(include_bytes!("../corpus/receipt/cose"), service()).expect("it is genuine");
        assert_eq!(cose.tx_id, TxId::new(2, 15));
    }
}
