//! Fuzz targets for clean room attestation evidence.

use std::{cell::RefCell, fs, sync::LazyLock};

use attestation::{Caci, Claims, Cvm, EvidenceKind, ParsedEvidence, Rejection, Trail, Verifier};

pub mod chain;
pub mod did;
pub mod document;
pub mod hcl;
pub mod quote;
pub mod report;
pub mod uvm;

/// Maximum length of a rejection message, in bytes. This allows for two quoted values of 200 characters each, plus the
/// surrounding text.
const MAX_REJECTION_BYTES: usize = 4000;

/// Genuine evidence from a confidential container, with and without its UVM endorsement.
static CONTAINER: LazyLock<[Caci; 2]> = LazyLock::new(|| {
    let endorsed: Caci = document("caci/encryption/attestation.json").downcast().expect("the evidence of a container");
    let bare = Caci { uvm_endorsements: None, ..endorsed.clone() };
    [endorsed, bare]
});

/// Evidence from a simulated confidential VM.
static MACHINE: LazyLock<Cvm> = LazyLock::new(|| {
    let document = document("simulated/cvm/encryption/attestation.json");
    verify(&*document).expect("simulated evidence verifies only in builds with debug assertions");
    document.downcast().expect("the evidence of a VM")
});

thread_local! {
    /// A shared verifier, whose cache ensures that each certificate chain is verified only once.
    static VERIFIER: RefCell<Verifier> = RefCell::new(Verifier::new(8));
}

fn file(name: &str) -> Vec<u8> {
    let data = outside_samples::evidence(name);
    fs::read(&data).unwrap_or_else(|why| panic!("{}: {why}", data.display()))
}

fn document(name: &str) -> Box<dyn ParsedEvidence> {
    EvidenceKind::parse_any(&file(name)).expect("genuine evidence")
}

fn container_evidence() -> &'static Caci {
    &CONTAINER[0]
}

fn bare_report_evidence() -> &'static Caci {
    &CONTAINER[1]
}

fn cvm_evidence() -> &'static Cvm {
    &MACHINE
}

/// Verifies evidence and returns its claims, or `None` if it is rejected.
fn verify(document: &dyn ParsedEvidence) -> Option<Claims> {
    let mut trail = Trail::new();
    let verified = VERIFIER.with_borrow_mut(|verifier| verifier.verify(document, &mut trail));
    let announced = document.checks();
    match verified {
        Ok(proven) => {
            assert_eq!(trail.passed(), announced);
            Some(proven.claims)
        }
        Err(rejection) => {
            assert_eq!(trail.passed(), &announced[..trail.passed().len()]);
            assert_eq!(rejection.check, announced[trail.passed().len()]);
            check(&rejection);
            None
        }
    }
}

/// Selects one input in sixteen for signature verification, which takes fifty times as long as parsing.
fn also_verifies_signature(data: &[u8]) -> bool {
    crc32fast::hash(data).is_multiple_of(16)
}

/// Checks that a rejection message's length is bounded, regardless of the input.
fn check(rejection: &Rejection) {
    assert!(rejection.to_string().len() <= MAX_REJECTION_BYTES, "{rejection}");
}

/// Removes the `signature-s` claim before claims are compared, because the `s` component of an ECDSA signature has two
/// valid forms.
fn without_signature(mut claims: Claims) -> Claims {
    claims.remove("signature-s");
    claims
}
