//! Fuzz target for evidence documents.

use attestation::{EvidenceKind, ParsedEvidence};

use super::{check, container_evidence, cvm_evidence, verify, without_signature};

/// Verifies the input as an evidence document.
///
/// # Panics
/// Panics if a document verifies with claims that differ from those in the genuine evidence.
pub fn run(data: &[u8]) {
    let document = match EvidenceKind::parse_any(data) {
        Ok(document) => document,
        Err(rejection) => return check(&rejection),
    };
    assert!(data.len() <= 256 * 1024);
    let Some(claims) = verify(&*document) else { return };
    let claims = without_signature(claims);
    // Ignore UVM endorsement claims that the fuzzed document lacks, because genuine evidence is also valid without its
    // UVM endorsement.
    let genuine: [&dyn ParsedEvidence; 2] = [container_evidence(), cvm_evidence()];
    let is_genuine = genuine.into_iter().filter_map(verify).map(without_signature).any(|mut genuine| {
        genuine.retain(|name, _| !name.starts_with("uvm_endorsements-") || claims.contains_key(name));
        genuine == claims
    });
    assert!(is_genuine, "these claims are not signed");
}
