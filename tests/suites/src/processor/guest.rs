//! Evidence in the format that the Confidential Containers guest components provide to a pod, with the attestation
//! report split into JSON fields.

use serde_json::{Value, json};
use simulated_guest::{Chip, Claims};

use crate::Result;

/// Returns evidence for a pod on the simulated CPU. The report data is `bound`, padded with zeros. The evidence
/// includes the full certificate chain, as if the host had provided it.
///
/// # Errors
/// If a certificate cannot be issued.
pub fn guest_evidence(bound: &[u8]) -> Result<Value> {
    let chip = Chip::new()?;
    let mut report_data = bound.to_vec();
    report_data.resize(64, 0);
    let report = chip.report(&Claims::default(), &report_data)?;
    let names = ["VCEK", "ASK", "ARK"];
    let certificates = names.iter().zip(chip.certificates());
    let certificates: Vec<Value> =
        certificates.map(|(name, certificate)| json!({"cert_type": name, "data": certificate.der()})).collect();
    Ok(json!({"attestation_report": report_to_json(&report), "cert_chain": certificates}))
}

/// Converts a version 3 attestation report to JSON fields (AMD 56860, "ATTESTATION_REPORT").
fn report_to_json(report: &[u8]) -> Value {
    let bytes = |at: usize, length: usize| &report[at..at + length];
    let number = |at: usize, length: usize| {
        let little_endian = bytes(at, length).iter().rev();
        little_endian.fold(0_u64, |number, byte| number << 8 | u64::from(*byte))
    };
    let tcb = |at: usize| {
        json!({
            "fmc": null, "bootloader": report[at], "tee": report[at + 1], "snp": report[at + 6], "microcode": report[at + 7],
        })
    };
    let firmware = |at: usize| json!({"build": report[at], "minor": report[at + 1], "major": report[at + 2]});
    json!({
        "version": number(0, 4),
        "guest_svn": number(0x04, 4),
        "policy": number(0x08, 8),
        "family_id": bytes(0x10, 16),
        "image_id": bytes(0x20, 16),
        "vmpl": number(0x30, 4),
        "sig_algo": number(0x34, 4),
        "current_tcb": tcb(0x38),
        "plat_info": number(0x40, 8),
        "key_info": number(0x48, 4),
        "report_data": bytes(0x50, 64),
        "measurement": bytes(0x90, 48),
        "host_data": bytes(0xc0, 32),
        "id_key_digest": bytes(0xe0, 48),
        "author_key_digest": bytes(0x110, 48),
        "report_id": bytes(0x140, 32),
        "report_id_ma": bytes(0x160, 32),
        "reported_tcb": tcb(0x180),
        "cpuid_fam_id": report[0x188],
        "cpuid_mod_id": report[0x189],
        "cpuid_step": report[0x18a],
        "chip_id": bytes(0x1a0, 64),
        "committed_tcb": tcb(0x1e0),
        "current": firmware(0x1e8),
        "committed": firmware(0x1ec),
        "launch_tcb": tcb(0x1f0),
        "launch_mit_vector": null,
        "current_mit_vector": null,
        "signature": {"r": bytes(0x2a0, 72), "s": bytes(0x2e8, 72)},
    })
}
