//! Fuzz targets for clean room attestation evidence.

use std::{cell::RefCell, fs, path::Path, sync::LazyLock};

use attestation::{Caci, Claims, Cvm, Document, Rejection, Trail, Verifier};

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

/// Genuine evidence from a confidential container and a confidential VM, plus a report without UVM endorsements.
static GENUINE: LazyLock<[Document; 3]> = LazyLock::new(|| {
    let json = |name: &str| Document::from_json(&file(name)).expect("genuine evidence");
    let chain = String::from_utf8(file("genoa/chain.pem")).expect("PEM");
    let bare = Caci {
        report: file("genoa/report.bin"),
        chain,
        uvm_endorsements: None,
        endorsed_tcb: None,
    };
    [
        json("caci/encryption/attestation.json"),
        json("cvm/encryption/attestation.json"),
        Document::Caci(bare),
    ]
});

thread_local! {
    /// A shared verifier, whose cache ensures that each certificate chain is verified only once.
    static VERIFIER: RefCell<Verifier> = RefCell::new(Verifier::new(8));
}

fn file(name: &str) -> Vec<u8> {
    let data = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../tests/data/attestation")
        .join(name);
    fs::read(&data).unwrap_or_else(|why| panic!("{}: {why}", data.display()))
}

fn container_evidence() -> &'static Caci {
    match &GENUINE[0] {
        Document::Caci(evidence) => evidence,
        other => panic!("{other:?}"),
    }
}

fn cvm_evidence() -> &'static Cvm {
    match &GENUINE[1] {
        Document::Cvm(evidence) => evidence,
        other => panic!("{other:?}"),
    }
}

fn bare_report_evidence() -> &'static Caci {
    match &GENUINE[2] {
        Document::Caci(evidence) => evidence,
        other => panic!("{other:?}"),
    }
}

/// Verifies evidence and returns its claims, or `None` if it is rejected.
fn verify(document: &Document) -> Option<Claims> {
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
