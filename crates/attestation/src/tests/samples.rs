//! Genuine evidence as a basis for modifications.

use std::{
    path::PathBuf,
    sync::{LazyLock, Mutex, PoisonError},
};

use serde_json::Value;

use crate::{Caci, Check, Cvm, Document, Proven, Rejection, Trail, Verifier};

/// Canned files.
pub(super) const CANNED: [&str; 3] = [
    "caci/encryption/attestation.json",
    "caci/signing/attestation.json",
    "cvm/encryption/attestation.json",
];

pub(super) fn bytes(name: &str) -> Vec<u8> {
    let data = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../tests/data/attestation");
    std::fs::read(data.join(name)).unwrap()
}

/// Reads a sample that is not part of the repository, from the directory in `CGS_SAMPLES` or next to the repository.
pub(crate) fn outside(name: &str) -> Vec<u8> {
    let beside = || PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../../shared/testdata/attestation");
    let file = std::env::var_os("CGS_SAMPLES")
        .map_or_else(beside, PathBuf::from)
        .join(name);
    std::fs::read(&file).unwrap_or_else(|err| panic!("{}: {err}", file.display()))
}

/// Returns the sampling rate of a thorough test: 1, all cases, with `EVERY_BYTE=1`, which `cargo xtask seeds` sets.
pub(super) fn one_in(many: usize) -> usize {
    if std::env::var_os("EVERY_BYTE").is_some() {
        1
    } else {
        many
    }
}

pub(super) fn json(name: &str) -> Value {
    serde_json::from_slice(&bytes(name)).unwrap()
}

/// Returns container evidence: `encryption` or `signing`.
pub(super) fn container(name: &str) -> Caci {
    match Document::from_json(&bytes(&format!("caci/{name}/attestation.json"))).unwrap() {
        Document::Caci(evidence) => evidence,
        other => panic!("{other:?}"),
    }
}

pub(super) fn machine() -> Cvm {
    match Document::from_json(&bytes("cvm/encryption/attestation.json")).unwrap() {
        Document::Cvm(evidence) => evidence,
        other => panic!("{other:?}"),
    }
}

/// Returns a report with its chain: `genoa`, `milan-v2` or `vlek`.
pub(super) fn bare(name: &str) -> Caci {
    let chain = String::from_utf8(bytes(&format!("{name}/chain.pem"))).unwrap();
    Caci {
        report: bytes(&format!("{name}/report.bin")),
        chain,
        uvm_endorsements: None,
        endorsed_tcb: None,
    }
}

/// Returns every genuine report with its chain; of the virtual machine, only the processor's report.
pub(super) fn reports() -> Vec<(&'static str, Caci)> {
    let below = machine();
    let report = below.snp_report.unwrap();
    let chain = below.chain;
    vec![
        ("encryption", container("encryption")),
        ("signing", container("signing")),
        (
            "machine",
            Caci {
                report,
                chain,
                uvm_endorsements: None,
                endorsed_tcb: None,
            },
        ),
        ("genoa", bare("genoa")),
        ("milan-v2", bare("milan-v2")),
        ("vlek", bare("vlek")),
    ]
}

/// Splits a chain in PEM into its certificates.
pub(super) fn split(chain: &str) -> Vec<String> {
    crypto::certificates_from_pem(chain)
        .unwrap()
        .iter()
        .map(crypto::Certificate::to_pem)
        .collect()
}

pub(super) fn verify(document: &Document) -> Result<Proven, Rejection> {
    Verifier::new(0).verify(document, &mut Trail::new())
}

/// Returns the check that rejects evidence after `change`, if any.
pub(super) fn refused(evidence: &Caci, change: impl FnOnce(&mut Caci)) -> Option<Check> {
    let mut changed = evidence.clone();
    change(&mut changed);
    check_with_known_chains(&Document::Caci(changed))
}

/// As [`refused`], for a virtual machine.
pub(super) fn refused_machine(evidence: &Cvm, change: impl FnOnce(&mut Cvm)) -> Option<Check> {
    let mut changed = evidence.clone();
    change(&mut changed);
    check_with_known_chains(&Document::Cvm(changed))
}

/// Returns the check that rejects a document. Its certificates are verified once, unless they have changed.
fn check_with_known_chains(document: &Document) -> Option<Check> {
    static VERIFIER: LazyLock<Mutex<Verifier>> = LazyLock::new(|| Mutex::new(Verifier::new(64)));
    let mut verifier = VERIFIER.lock().unwrap_or_else(PoisonError::into_inner);
    let verified = verifier.verify(document, &mut Trail::new());
    verified.err().map(|rejection| rejection.check)
}
