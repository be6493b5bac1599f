//! Evidence samples that tests use as a basis for modifications.

use std::sync::LazyLock;

use outside_samples::Origin;
use parking_lot::Mutex;
use serde_json::Value;

use crate::{Caci, Check, Cvm, EvidenceKind, ParsedEvidence, Proven, Rejection, Trail, Verifier};

/// Paths of the recorded evidence files.
pub(super) const CANNED: [&str; 3] =
    ["caci/encryption/attestation.json", "caci/signing/attestation.json", "simulated/cvm/encryption/attestation.json"];

pub(super) fn bytes(name: &str) -> Vec<u8> {
    std::fs::read(outside_samples::evidence(name)).unwrap()
}

/// Reads a sample that is not part of the repository, from `$CGS_SAMPLES/attestation`.
pub(crate) fn external_sample(name: &str) -> Vec<u8> {
    let file = outside_samples::path("attestation").join(name);
    std::fs::read(&file).unwrap_or_else(|err| panic!("{}: {err}", file.display()))
}

/// Returns the sampling interval for an exhaustive test. This is `many` by default, or 1 (every case) with
/// `EVERY_BYTE=1`, which `cargo xtask seeds` sets.
pub(super) fn one_in(many: usize) -> usize {
    if std::env::var_os("EVERY_BYTE").is_some() { 1 } else { many }
}

pub(super) fn json(name: &str) -> Value {
    serde_json::from_slice(&bytes(name)).unwrap()
}

/// Returns the container evidence sample called `name`: `encryption` or `signing`.
pub(super) fn container(name: &str) -> Caci {
    EvidenceKind::parse_any(&bytes(&format!("caci/{name}/attestation.json"))).unwrap().downcast().unwrap()
}

/// Returns the evidence of a simulated confidential VM.
pub(crate) fn machine() -> Cvm {
    machine_from(Origin::Repository)
}

/// Returns the length of the attestation key's certificate without its padding.
pub(super) fn aik_length(machine: &Cvm) -> usize {
    let der = machine.aik_certificate.as_ref().unwrap();
    4 + usize::from(u16::from_be_bytes([der[2], der[3]]))
}

/// Returns the evidence of a simulated or real confidential VM.
pub(super) fn machine_from(origin: Origin) -> Cvm {
    EvidenceKind::parse_any(&bytes(&origin.name("cvm/encryption/attestation.json"))).unwrap().downcast().unwrap()
}

/// Returns a sample that has only a report and a chain. `name` is `genoa`, `vlek` or `milan-v2`. The report and the chain
/// of the outside `milan-v2` come from different processors, so they serve only as foreign parts.
pub(super) fn bare(origin: Origin, name: &str) -> Caci {
    Caci {
        report: bytes(&origin.name(&format!("{name}/report.bin"))),
        chain: chain_pem(origin, name),
        uvm_endorsements: None,
        endorsed_tcb: None,
    }
}

/// Returns the chain of `turin`, or of a [`bare`] sample.
pub(super) fn chain_pem(origin: Origin, name: &str) -> String {
    String::from_utf8(bytes(&origin.name(&format!("{name}/chain.pem")))).unwrap()
}

/// Returns a report with a chain that AMD has signed, and which the built-in authorities can therefore complete.
pub(super) fn amd_signed(origin: Origin) -> Caci {
    match origin {
        Origin::Repository => Caci { uvm_endorsements: None, ..container("encryption") },
        Origin::Outside => bare(origin, "genoa"),
    }
}

/// Returns every valid report with its chain. The confidential VM sample contributes only its SEV-SNP report.
pub(super) fn reports(origin: Origin) -> Vec<(&'static str, Caci)> {
    let below = machine_from(origin);
    let report = below.snp_report.unwrap();
    let chain = below.chain;
    let turin = origin.pick("simulated/turin/", "reports/turin-");
    let turin = Caci {
        report: bytes(&format!("{turin}report.bin")),
        chain: String::from_utf8(bytes(&format!("{turin}chain.pem"))).unwrap(),
        uvm_endorsements: None,
        endorsed_tcb: None,
    };
    vec![
        ("encryption", container("encryption")),
        ("signing", container("signing")),
        ("machine", Caci { report, chain, uvm_endorsements: None, endorsed_tcb: None }),
        ("genoa", bare(origin, "genoa")),
        ("turin", turin),
        ("vlek", bare(origin, "vlek")),
    ]
}

/// Splits a PEM chain into individual PEM certificates.
pub(super) fn split(chain: &str) -> Vec<String> {
    crypto::certificates_from_pem(chain).unwrap().iter().map(crypto::Certificate::to_pem).collect()
}

pub(super) fn verify(document: &dyn ParsedEvidence) -> Result<Proven, Rejection> {
    Verifier::new(0).verify(document, &mut Trail::new())
}

/// Applies `change` to a copy of the container evidence and returns the check that rejects it, if any.
pub(super) fn failed_caci_check(evidence: &Caci, change: impl FnOnce(&mut Caci)) -> Option<Check> {
    let mut changed = evidence.clone();
    change(&mut changed);
    check_with_known_chains(&changed)
}

/// Applies `change` to a copy of the confidential VM evidence and returns the check that rejects it, if any.
pub(super) fn failed_cvm_check(evidence: &Cvm, change: impl FnOnce(&mut Cvm)) -> Option<Check> {
    let mut changed = evidence.clone();
    change(&mut changed);
    check_with_known_chains(&changed)
}

/// Returns the check that rejects a document, if any. A shared cache avoids re-verifying unchanged certificate chains.
fn check_with_known_chains(document: &dyn ParsedEvidence) -> Option<Check> {
    static VERIFIER: LazyLock<Mutex<Verifier>> = LazyLock::new(|| Mutex::new(Verifier::new(64)));
    let mut verifier = VERIFIER.lock();
    let verified = verifier.verify(document, &mut Trail::new());
    verified.err().map(|rejection| rejection.check)
}
