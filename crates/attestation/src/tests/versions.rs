//! Tests for SEV-SNP report version 6, which adds extended firmware versions, and for newer, unknown versions.

use crypto::Certificate;
use outside_samples::{Origin, test_each_origin};

use super::{
    forge::{Chip, ChipChainBuilder, report},
    samples::{bare, external_sample, failed_caci_check, verify},
};
use crate::{
    Caci, Check, claims,
    policy::{Kind, Policy},
    snp::{Family, SIZE},
};

/// A report version that AMD has not published yet.
const FUTURE_VERSION: u8 = 7;

fn report_with_version(family: Family, version: u8, change: impl FnOnce(&mut [u8; SIZE])) -> [u8; SIZE] {
    let mut bytes = report(family);
    bytes[0] = version;
    change(&mut bytes);
    bytes
}

fn refusal(chip: &Chip, mut bytes: [u8; SIZE]) -> Option<Check> {
    chip.verify(&mut bytes).err().map(|rejection| rejection.check)
}

#[test]
fn version_6_has_extended_firmware_versions() {
    for family in Family::ALL {
        let chip = ChipChainBuilder::for_vcek(family).make();
        let fill = |bytes: &mut [u8; SIZE]| {
            for (at, value) in [(0x1f8, 1), (0x200, 2), (0x220, 3), (0x240, 4), (0x260, 5)] {
                bytes[at] = value;
                bytes[at + 7] = value;
            }
        };
        let snp = chip.verify(&mut report_with_version(family, 6, fill)).unwrap();
        let first = |tcb: Option<[u8; 32]>| tcb.map(|bytes| bytes[0]);
        let found =
            [snp.report.current_extended_tcb(), snp.report.launch_extended_tcb(), snp.report.committed_extended_tcb()];
        assert_eq!(found.map(first), [Some(3), Some(4), Some(5)]);
        assert!(snp.report.has_known_version());
        for at in [0x208, 0x21f, 0x280, 0x29f] {
            let report = report_with_version(family, 6, |bytes| bytes[at] = 1);
            assert_eq!(refusal(&chip, report), Some(Check::ReportReserved), "{family}: {at:#x}");
        }
        for at in [0x220, 0x27f] {
            let report = report_with_version(family, 5, |bytes| bytes[at] = 1);
            assert_eq!(refusal(&chip, report), Some(Check::ReportReserved), "{family}: {at:#x} of version 5");
        }
        let before = chip.verify(&mut report_with_version(family, 5, |_| ())).unwrap();
        assert_eq!(before.report.current_extended_tcb(), None);
    }
}

fn known_fields_of_future_version_are_checked(origin: Origin) {
    for family in Family::ALL {
        let chip = ChipChainBuilder::for_vcek(family).make();
        // Simulate the fields that a future report version might add, by setting bytes that are currently reserved.
        let add = |bytes: &mut [u8; SIZE]| {
            for at in [0x0c, 0x4d, 0x18b, 0x208, 0x280, 0x29f] {
                bytes[at] = 1;
            }
        };
        let snp = chip.verify(&mut report_with_version(family, FUTURE_VERSION, add)).unwrap();
        assert!(!snp.report.has_known_version());
        for (what, at, check) in [
            ("chip", 0x1a0, Check::ChainChipId),
            ("firmware", 0x187, Check::ChainTcb),
            ("processor", 0x189, Check::ChainFamily),
            ("signing key", 0x48, Check::ReportSigningKey),
        ] {
            let other = report_with_version(family, FUTURE_VERSION, |bytes| bytes[at] ^= 0x1c);
            assert_eq!(refusal(&chip, other), Some(check), "{family}: {what}");
        }
    }
    let genuine = bare(origin, "genoa");
    for (what, at, value, check) in [
        ("debugging", 0x0a, 0x0b, Check::PolicyDebug),
        ("a migration agent", 0x0a, 0x07, Check::PolicyMigration),
        ("another algorithm", 0x34, 2, Check::ReportAlgorithm),
        ("nothing but the version", 0x00, FUTURE_VERSION, Check::ReportSignature),
    ] {
        let found = failed_caci_check(&genuine, |changed| {
            changed.report[0] = FUTURE_VERSION;
            changed.report[at] = value;
        });
        assert_eq!(found, Some(check), "{what}");
    }
}
test_each_origin!(known_fields_of_future_version_are_checked);

#[test]
fn policy_can_require_known_report_version() {
    let chip = ChipChainBuilder::for_vcek(Family::Turin).make();
    let wanted = serde_json::json!({ claims::CONTAINER_REPORT_KNOWN: [true] });
    let policy = Policy::from_json(wanted.as_object().unwrap()).unwrap();
    for (version, is_met) in [(3, true), (6, true), (FUTURE_VERSION, false)] {
        let snp = chip.verify(&mut report_with_version(Family::Turin, version, |_| ())).unwrap();
        assert_eq!(policy.is_met(&claims::of_snp(&snp, None)), is_met, "version {version}");
    }
    assert!(Kind::Caci.has(claims::CONTAINER_REPORT_KNOWN) && Kind::Cvm.has(claims::MACHINE_REPORT_KNOWN));
}

#[test]
fn rejection_identifies_chip_secret_vcek() {
    let mut bytes = report_with_version(Family::Turin, 6, |bytes| bytes[0x48] = 2 << 2);
    let rejection = ChipChainBuilder::for_vcek(Family::Turin).make().verify(&mut bytes).unwrap_err();
    assert_eq!(rejection.check, Check::ReportSigningKey);
    assert!(rejection.found.starts_with("2 (a chip-secret VCEK"), "{rejection}");
    // Reports from Venice (model 0x50), the first CPU family with chip-secret VCEKs, are rejected because no root
    // certificate is built in for that family.
    let mut venice = report_with_version(Family::Turin, 6, |bytes| bytes[0x189] = 0x50);
    let rejection = ChipChainBuilder::for_vcek(Family::Turin).make().verify(&mut venice).unwrap_err();
    assert_eq!(rejection.check, Check::ChainFamily);
    assert!(rejection.found.contains("model 0x50, which is not supported"), "{rejection}");
}

#[test]
#[ignore = "needs $CGS_SAMPLES/attestation"]
fn genuine_vlek_report_from_other_provider_is_accepted() {
    let (report, chip) = (external_sample("reports/vlek-report.bin"), external_sample("reports/vlek.der"));
    let mut chain = crypto::certificates_from_pem(&bare(Origin::Outside, "vlek").chain).unwrap();
    chain[0] = Certificate::from_der(&chip).unwrap();
    let chain = chain.iter().map(Certificate::to_pem).collect();
    let evidence = Caci { report, chain, uvm_endorsements: None, endorsed_tcb: None };
    let snp = verify(&evidence).unwrap().snp.unwrap();
    assert_eq!((snp.report.version(), snp.chain.provider()), (3, Some("CN=cc-us-east-2.amazonaws.com")));
}
