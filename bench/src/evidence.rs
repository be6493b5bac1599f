//! Measures single-core throughput of attestation evidence verification.
//!
//! For an Azure container, the report's signature and the parsing of certificates take 0.3 ms, the chain's three
//! signatures another 0.3 ms, and the UVM endorsement 0.4 ms. A VM's TPM quote is negligible.

use std::time::{Duration, Instant, SystemTime};

use attestation::simulated::{self, Gpu, NitroMachine, TdxMachine, TokenIssuer};
use attestation::{Caci, EvidenceKind, ParsedEvidence, Trail, Verifier, VerifierToken, quote_nonce_of};
use serde_json::json;
use suites::Result;

use crate::table::Rows;

const CASE_DURATION: Duration = Duration::from_secs(2);

/// Repeatedly verifies each kind of evidence, using genuine evidence for AMD CPUs and simulated evidence for other
/// platforms.
pub fn measure() -> Result<Rows> {
    let container = read("caci/encryption/attestation.json")?;
    let container: Caci = container.downcast().ok_or("not the evidence of a container")?;
    let alone = Caci { uvm_endorsements: None, ..container.clone() };
    let mut genuine: Vec<(&str, Box<dyn ParsedEvidence>)> = vec![
        ("Azure container (`snp-caci`) with a UVM endorsement", Box::new(container)),
        ("Azure container without a UVM endorsement", Box::new(alone)),
    ];
    let machine = "cvm/encryption/attestation.json";
    if outside_samples::evidence(machine).exists() {
        genuine.push(("Azure VM (`snp-cvm`)", read(machine)?));
    } else {
        eprintln!("skipped the Azure VM, which needs $CGS_SAMPLES/attestation/{machine}");
    }
    let genuine = genuine.into_iter().map(|(name, document)| {
        let evidence = &*document;
        Ok(format!("| {name} | {:.0}/s | {:.0}/s |", measure_rate(0, evidence)?, measure_rate(1, evidence)?))
    });
    // These kinds have nothing to cache.
    let simulated = simulate_evidence()?
        .into_iter()
        .map(|(name, evidence)| Ok(format!("| {name} | {:.0}/s |  |", measure_rate(0, &*evidence)?)));
    genuine.chain(simulated).collect()
}

/// Generates simulated evidence with the same signatures and sizes as genuine evidence.
fn simulate_evidence() -> Result<Vec<(&'static str, Box<dyn ParsedEvidence>)>> {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?;
    let now = i64::try_from(now.as_secs())?;
    let machine = TdxMachine::new(now)?;
    let gpu = Gpu::new(now)?;
    let enclave = NitroMachine::new(now)?;
    for root in [machine.root(), gpu.root(), enclave.root()] {
        simulated::accept_root(&root.id());
    }
    let report_data = [7; 64];
    let guest = machine.evidence(&report_data)?;
    let mut with_gpu = guest.to_json();
    with_gpu["gpus"] = json!([gpu.evidence(&quote_nonce_of(&report_data))?]);
    let reported = EvidenceKind::parse_any(with_gpu.to_string().as_bytes())?;
    with_gpu["gpuReferences"] = json!(gpu.references()?);
    let compared = EvidenceKind::parse_any(with_gpu.to_string().as_bytes())?;
    let issuer = TokenIssuer::new()?;
    let token = issuer.token(&json!({ "iat": now, "dbgstat": "disabled" }))?;
    Ok(vec![
        ("Intel TDX guest (`tdx`) with collateral", Box::new(guest)),
        ("Intel TDX guest with an NVIDIA GPU", reported),
        ("Intel TDX guest with an NVIDIA GPU and reference values", compared),
        ("AWS Nitro enclave (`nitro`)", Box::new(enclave.evidence(&report_data)?)),
        ("Verifier token (`verifier-token`)", Box::new(VerifierToken::new(token, Some(issuer.keys())))),
    ])
}

fn read(name: &str) -> Result<Box<dyn ParsedEvidence>> {
    let file = outside_samples::evidence(name);
    Ok(EvidenceKind::parse_any(&std::fs::read(file)?)?)
}

/// Returns the verifications per second with a cache that holds `capacity` certificate chains and endorsements.
fn measure_rate(capacity: usize, evidence: &dyn ParsedEvidence) -> Result<f64> {
    let mut verifier = Verifier::new(capacity);
    evidence.verify(&mut verifier, &mut Trail::new())?;
    let started = Instant::now();
    let mut count = 0_u32;
    while started.elapsed() < CASE_DURATION {
        evidence.verify(&mut verifier, &mut Trail::new())?;
        count += 1;
    }
    Ok(f64::from(count) / started.elapsed().as_secs_f64())
}
