//! Runs every fuzz target on its corpus and on mutations of it.

use fuzz::{drive, drive_measured, drive_with_samples};
use outside_samples::{Origin, test_each_origin};

#[test]
fn certificate() {
    drive("certificate", fuzz::certificate::run);
}

#[test]
fn cose() {
    drive("cose", fuzz::cose::run);
}

#[test]
fn jwks() {
    drive("jwks", fuzz::jwks::run);
}

#[test]
fn jwt() {
    drive("jwt", fuzz::jwt::run);
}

#[test]
fn path() {
    drive("path", fuzz::path::run);
}

#[test]
fn proposal() {
    drive("proposal", fuzz::proposal::run);
}

#[test]
fn query() {
    drive("query", fuzz::query::run);
}

#[test]
fn yaml() {
    drive("yaml", fuzz::yaml::run);
}

#[test]
fn chunk() {
    drive("chunk", fuzz::chunk::run);
}

#[test]
fn entry() {
    drive("entry", fuzz::entry::run);
}

#[test]
fn pipe() {
    drive("pipe", fuzz::pipe::run);
}

#[test]
fn receipt() {
    drive("receipt", fuzz::receipt::run);
}

#[test]
fn segment() {
    drive("segment", fuzz::segment::run);
}

#[test]
fn snapshot() {
    drive("snapshot", fuzz::snapshot::run);
}

#[test]
fn attestation_report() {
    drive("attestation-report", fuzz::attestation::report::run);
}

fn attestation_chain(origin: Origin) {
    use fuzz::attestation::chain::{run, samples};
    let target = origin.pick::<fn(&[u8])>(|data| run(Origin::Repository, data), |data| run(Origin::Outside, data));
    drive_with_samples("attestation-chain", target, samples(origin));
}
test_each_origin!(attestation_chain);

#[test]
fn attestation_hcl() {
    drive("attestation-hcl", fuzz::attestation::hcl::run);
}

#[test]
fn attestation_quote() {
    drive("attestation-quote", fuzz::attestation::quote::run);
}

#[test]
fn attestation_uvm() {
    drive("attestation-uvm", fuzz::attestation::uvm::run);
}

#[test]
fn attestation_did() {
    drive("attestation-did", fuzz::attestation::did::run);
}

#[test]
fn attestation_document() {
    drive("attestation-document", fuzz::attestation::document::run);
}

#[test]
fn age() {
    drive_measured("age", fuzz::age::run, 500);
}

#[test]
fn gpu_references() {
    drive_measured("gpu-references", fuzz::gpu_references::run, 300);
}

#[test]
fn job_archive() {
    drive_measured("job-archive", fuzz::job_archive::run, 1500);
}

#[test]
fn pkcs12() {
    drive_measured("pkcs12", fuzz::pkcs12::run, 400);
}

#[test]
fn statement() {
    drive_measured("statement", fuzz::statement::run, 1000);
}
