//! Fuzz target for SEV-SNP attestation reports.

use attestation::{
    Caci, Trail,
    snp::{Family, Report, SIZE, Tcb},
};

use super::{also_verifies_signature, bare_report_evidence, check, verify, without_signature};

/// Verifies the input as an attestation report, using a genuine report's certificate chain.
///
/// # Panics
/// Panics if an invalid report is parsed, or if a report that the CPU did not sign verifies.
pub fn run(data: &[u8]) {
    match Report::parse(data, &mut Trail::new()) {
        Ok(report) => check_fields(&report, data),
        Err(rejection) => return check(&rejection),
    }
    if !also_verifies_signature(data) {
        return;
    }
    let changed = Caci { report: data.to_vec(), ..bare_report_evidence().clone() };
    if let Some(claims) = verify(&changed) {
        let genuine = verify(bare_report_evidence()).expect("it is genuine");
        assert_eq!(without_signature(claims), without_signature(genuine));
    }
}

fn check_fields(report: &Report, data: &[u8]) {
    assert_eq!(data.len(), SIZE);
    assert!(report.version() >= 2 && report.signing_key() < 8);
    assert_eq!((report.version() >= 3, &data[0x50..0x90]), (report.cpuid().is_some(), &report.report_data()[..]));
    assert_eq!(&data[0x90..0xc0], report.measurement());
    assert_eq!(&data[0x1a0..0x1e0], report.chip_id());
    for family in Family::ALL {
        let tcb = report.reported_tcb(family);
        assert_eq!(Tcb::from_hex(family, &tcb.to_hex()), Some(tcb));
        assert!(tcb.is_at_least(tcb));
    }
    if let Some((r, s)) = report.signature() {
        assert!(r.iter().rev().eq(&data[0x2a0..0x2d0]) && s.iter().rev().eq(&data[0x2e8..0x318]));
    }
}
