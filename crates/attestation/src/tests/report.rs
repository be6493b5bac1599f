//! Tests that modified or forged SEV-SNP reports are rejected.

use outside_samples::{Origin, test_each_origin};
use proptest::prelude::*;

use super::{
    forge::{ChipChainBuilder, report},
    samples::{amd_signed, bare, container, failed_caci_check, one_in, reports, verify},
};
use crate::{
    Check, Trail,
    snp::{Family, Report, SIZE, verify_against_chain},
};

/// The report fields in order, each with its name, its offset and the check that rejects a change to any of its bits.
/// Changes that no preceding check catches fail the signature check.
const FIELDS: [(&str, usize, Check); 53] = [
    ("version", 0x000, Check::ReportVersion),
    ("guest svn", 0x004, Check::ReportSignature),
    ("policy: interface, minor", 0x008, Check::ReportSignature),
    ("policy: interface, major", 0x009, Check::ReportSignature),
    ("policy: flags", 0x00a, Check::ReportSignature),
    ("policy: later flags", 0x00b, Check::ReportSignature),
    ("policy: reserved", 0x00c, Check::ReportReserved),
    ("family id", 0x010, Check::ReportSignature),
    ("image id", 0x020, Check::ReportSignature),
    ("vmpl", 0x030, Check::Vmpl),
    ("signature algorithm", 0x034, Check::ReportAlgorithm),
    ("current tcb", 0x038, Check::ReportSignature),
    ("platform information", 0x040, Check::ReportSignature),
    ("key information", 0x048, Check::ReportSigningKey),
    ("key information: reserved", 0x049, Check::ReportReserved),
    ("reserved 1", 0x04c, Check::ReportReserved),
    ("report data", 0x050, Check::ReportSignature),
    ("measurement", 0x090, Check::ReportSignature),
    ("host data", 0x0c0, Check::ReportSignature),
    ("identity key digest", 0x0e0, Check::ReportSignature),
    ("author key digest", 0x110, Check::ReportSignature),
    ("report id", 0x140, Check::ReportSignature),
    ("report id of the migration agent", 0x160, Check::ReportSignature),
    ("reported tcb", 0x180, Check::ChainTcb),
    ("processor family", 0x188, Check::ChainFamily),
    ("processor model", 0x189, Check::ChainFamily),
    ("processor stepping", 0x18a, Check::ReportSignature),
    ("reserved 2", 0x18b, Check::ReportReserved),
    ("chip id", 0x1a0, Check::ChainChipId),
    ("committed tcb", 0x1e0, Check::ReportSignature),
    ("current build", 0x1e8, Check::ReportSignature),
    ("current minor", 0x1e9, Check::ReportSignature),
    ("current major", 0x1ea, Check::ReportSignature),
    ("reserved 3", 0x1eb, Check::ReportReserved),
    ("committed build", 0x1ec, Check::ReportSignature),
    ("committed minor", 0x1ed, Check::ReportSignature),
    ("committed major", 0x1ee, Check::ReportSignature),
    ("reserved 4", 0x1ef, Check::ReportReserved),
    ("launch tcb", 0x1f0, Check::ReportSignature),
    ("mitigations at launch", 0x1f8, Check::ReportReserved),
    ("mitigations now", 0x200, Check::ReportReserved),
    ("reserved 5", 0x208, Check::ReportReserved),
    ("signature, r", 0x2a0, Check::ReportSignature),
    ("signature, r: unused", 0x2d0, Check::ReportSignature),
    ("signature, s", 0x2e8, Check::ReportSignature),
    ("signature, s: unused", 0x318, Check::ReportSignature),
    ("signature: reserved", 0x330, Check::ReportReserved),
    // The remaining entries describe individual bits within the bytes listed above.
    ("policy: multithreading", 0x00a, Check::ReportSignature),
    ("policy: bit 17", 0x00a, Check::ReportReserved),
    ("policy: migration agent", 0x00a, Check::PolicyMigration),
    ("policy: debug", 0x00a, Check::PolicyDebug),
    ("key information: author key", 0x048, Check::ReportSignature),
    ("key information: chip key masked", 0x048, Check::ReportSignature),
];

/// Returns the check expected to reject a report with this bit flipped, based on `FIELDS` and the exceptions for
/// individual bits.
fn expected_check(at: usize, bit: u32, report: &[u8]) -> Check {
    let version = u32::from(report[0]);
    match (at, bit) {
        (0x00..=0x03, _) => check_for_changed_version(version, version ^ 1 << (8 * at + bit as usize)),
        (0x0a, 1) | (0x0b, 2..) => Check::ReportReserved,
        (0x0a, 2) => Check::PolicyMigration,
        (0x0a, 3) => Check::PolicyDebug,
        // VMPLs 0 to 3 are valid for guests, so only the signature check fails.
        (0x30, bit) if report[0x30] ^ 1 << bit <= 3 => Check::ReportSignature,
        (0x48, 0 | 1) => Check::ReportSignature,
        (0x48, 5..) => Check::ReportReserved,
        (0x188..=0x18a, _) if version < 3 => Check::ReportReserved,
        (0x189, bit) => check_for_changed_model(report, report[0x189] ^ 1 << bit),
        // A VLEK is not bound to a chip ID, so in a VLEK-signed report only the signature check detects a changed chip
        // ID.
        (0x1a0..0x1e0, _) if report[0x48] >> 2 & 1 == 1 => Check::ReportSignature,
        (0x1f8..0x208, _) if version == 5 => Check::ReportSignature,
        _ => FIELDS[..47].iter().rfind(|(_, first, _)| *first <= at).map(|(_, _, check)| *check).unwrap(),
    }
}

/// Returns the check expected to fail when a report's version changes. Bytes that are reserved in one version are
/// fields in another.
fn check_for_changed_version(from: u32, to: u32) -> Check {
    match (from, to) {
        (_, 0 | 1) => Check::ReportVersion,
        (5, 3 | 4) | (3.., 2) => Check::ReportReserved,
        (2, _) => Check::ChainFamily,
        _ => Check::ReportSignature,
    }
}

fn check_for_changed_model(report: &[u8], model: u8) -> Check {
    let family = |model| Family::of_cpuid(report[0x188], model);
    if family(model) == family(report[0x189]) { Check::ReportSignature } else { Check::ChainFamily }
}

fn bit_flip_in_report_fails_check_for_its_field(origin: Origin) {
    let mut random = fastrand::Rng::with_seed(1);
    for (number, (name, evidence)) in reports(origin).into_iter().enumerate() {
        let ends = FIELDS[..47].iter().skip(1).map(|(_, first, _)| *first).chain([SIZE]);
        for ((field, first, _), end) in FIELDS.iter().zip(ends) {
            // Spread the bits of each short field across the sample reports, and test only a sample of the bits in long
            // fields.
            let bits = (end - first) * 8;
            let chosen: Vec<usize> = if bits <= 64 {
                (0..bits).filter(|bit| (bit + number).is_multiple_of(one_in(6))).collect()
            } else {
                (0..6).map(|_| random.usize(..bits)).collect()
            };
            for chosen in chosen {
                let at = first + chosen / 8;
                let bit = u32::try_from(chosen % 8).unwrap();
                let found = failed_caci_check(&evidence, |changed| changed.report[at] ^= 1 << bit);
                let expected = expected_check(at, bit, &evidence.report);
                assert_eq!(found, Some(expected), "{name}: {field}, byte {at:#x}, bit {bit}");
            }
        }
    }
}
test_each_origin!(bit_flip_in_report_fails_check_for_its_field);

fn field_table_covers_every_byte_once(origin: Origin) {
    let firsts: Vec<usize> = FIELDS[..47].iter().map(|(_, first, _)| *first).collect();
    assert!(firsts.is_sorted() && firsts[0] == 0 && firsts[46] < SIZE);
    for (name, first, check) in &FIELDS[47..] {
        let bit = (0..8).find(|bit| expected_check(*first, *bit, &amd_signed(origin).report) == *check);
        assert!(bit.is_some(), "{name}");
    }
}
test_each_origin!(field_table_covers_every_byte_once);

fn report_of_wrong_size_is_rejected(origin: Origin) {
    let genuine = amd_signed(origin);
    for size in [0, 1, SIZE - 1, SIZE + 1, 2 * SIZE, 1 << 20] {
        assert_eq!(
            failed_caci_check(&genuine, |changed| changed.report.resize(size, 0)),
            Some(Check::ReportSize),
            "{size}"
        );
    }
    let text = verify(&crate::Caci { report: vec![0; 3], ..genuine }).unwrap_err().to_string();
    assert_eq!(text, "Input SEV-SNP attestation report is not of expected size 1184: 3");
}
test_each_origin!(report_of_wrong_size_is_rejected);

fn report_with_other_chip_chain_is_rejected(origin: Origin) {
    let ours = bare(origin, "genoa");
    let other = bare(origin, "milan-v2");
    assert_eq!(failed_caci_check(&ours, |changed| changed.chain = other.chain.clone()), Some(Check::ChainFamily));
    let ours = container("signing");
    assert_eq!(failed_caci_check(&ours, |changed| changed.chain = other.chain.clone()), Some(Check::ChainChipId));
    assert_eq!(
        failed_caci_check(&ours, |changed| changed.chain = bare(origin, "vlek").chain),
        Some(Check::ReportSigningKey)
    );
    assert_eq!(
        failed_caci_check(&bare(origin, "vlek"), |changed| changed.chain = other.chain.clone()),
        Some(Check::ReportSigningKey)
    );
}
test_each_origin!(report_with_other_chip_chain_is_rejected);

#[test]
fn signature_from_other_report_of_same_chip_is_rejected() {
    let one = container("encryption");
    let other = container("signing");
    assert_ne!(one.report, other.report);
    let found = failed_caci_check(&one, |changed| changed.report[0x2a0..].copy_from_slice(&other.report[0x2a0..]));
    assert_eq!(found, Some(Check::ReportSignature));
    assert!(verify(&crate::Caci { chain: one.chain, ..other }).is_ok(), "the same chip signed both");
}

#[test]
fn unendorsed_firmware_version_is_rejected() {
    let genuine = container("encryption");
    for (tcb, found) in [
        ("db18000000000004", None),
        ("DB18000000000004", None),
        ("db18000000000003", Some(Check::EndorsedTcb)),
        ("040000000000018db", Some(Check::EndorsedTcb)),
        ("04000000000018db", Some(Check::EndorsedTcb)),
        ("x", Some(Check::EndorsedTcb)),
    ] {
        assert_eq!(failed_caci_check(&genuine, |changed| changed.endorsed_tcb = Some(tcb.into())), found, "{tcb}");
    }
}

fn signature_with_boundary_scalars_is_rejected(origin: Origin) {
    // The order of P-384, little-endian.
    let mut order =
        hex::decode("ffffffffffffffffffffffffffffffffffffffffffffffffc7634d81f4372ddf581a0db248b0a77aecec196accc52973")
            .unwrap();
    order.reverse();
    let genuine = amd_signed(origin);
    for number in [vec![0; 48], order.clone(), vec![0xff; 48]] {
        for at in [0x2a0, 0x2e8] {
            let found = failed_caci_check(&genuine, |changed| changed.report[at..at + 48].copy_from_slice(&number));
            assert_eq!(found, Some(Check::ReportSignature), "{at:#x}: {}", hex::encode(&number));
        }
    }
    let found = failed_caci_check(&genuine, |changed| changed.report[0x2a0..0x330].fill(0));
    assert_eq!(found, Some(Check::ReportSignature), "a signature of zeros");
}
test_each_origin!(signature_with_boundary_scalars_is_rejected);

/// Every ECDSA signature has a second valid form. AMD CPUs produce both forms, so both must be accepted, and the
/// identity of evidence must not depend on the signature bytes or the signature claims.
fn both_ecdsa_signature_forms_prove_same_claims(origin: Origin) {
    let genuine = amd_signed(origin);
    let mut other = genuine.clone();
    negate(&mut other.report[0x2e8..0x318]);
    let mut claims = [genuine, other].map(|evidence| verify(&evidence).unwrap().claims);
    assert_ne!(claims[0], claims[1]);
    claims.iter_mut().for_each(|claims| claims.retain(|name, _| name != "signature-s"));
    assert_eq!(claims[0], claims[1]);
}
test_each_origin!(both_ecdsa_signature_forms_prove_same_claims);

/// Subtracts a little-endian number from the order of P-384.
pub(super) fn negate(number: &mut [u8]) {
    let order = "ffffffffffffffffffffffffffffffffffffffffffffffffc7634d81f4372ddf581a0db248b0a77aecec196accc52973";
    let order = hex::decode(order).unwrap();
    let mut borrow = 0;
    for (byte, from) in number.iter_mut().zip(order.iter().rev()) {
        let difference = i16::from(*from) - i16::from(*byte) - borrow;
        borrow = i16::from(difference < 0);
        *byte = u8::try_from(difference.rem_euclid(256)).unwrap();
    }
}

#[test]
fn test_chip_reports_undergo_same_checks() {
    for family in Family::ALL {
        let chip = ChipChainBuilder::for_vcek(family).make();
        assert_eq!(chip.verify(&mut report(family)).unwrap().chain.family(), family);
        for (name, at, value, check) in [
            ("a byte of the chip", 0x1a0, 0x12, Check::ChainChipId),
            ("the last byte of the chip", 0x1df, 0x77, Check::ChainChipId),
            ("firmware", 0x187, 0xda, Check::ChainTcb),
            ("firmware, reserved", 0x184, 1, Check::ChainTcb),
            ("another kind of key", 0x48, 1 << 2, Check::ReportSigningKey),
            ("no key", 0x48, 7 << 2, Check::ReportSigningKey),
            ("an unknown model", 0x189, 0xff, Check::ChainFamily),
        ] {
            let mut changed = report(family);
            changed[at] = value;
            assert_eq!(chip.verify(&mut changed).unwrap_err().check, check, "{family}: {name}");
        }
        let mut by_stranger = report(family);
        ChipChainBuilder::for_vcek(family).make().sign(&mut by_stranger);
        let by_stranger = Report::parse(&by_stranger, &mut Trail::new()).unwrap();
        let chain = chip.chain(&mut Trail::new()).unwrap();
        let found = verify_against_chain(by_stranger, chain, None, &mut Trail::new()).unwrap_err();
        assert_eq!(found.check, Check::ReportSignature, "{family}: the key of another chip of that name");
    }
}

#[test]
fn masked_chip_id_still_requires_valid_signature() {
    let chip = ChipChainBuilder::for_vcek(Family::Milan).make();
    let mut hidden = report(Family::Milan);
    hidden[0x1a0..0x1e0].fill(0);
    assert!(chip.verify(&mut hidden).is_ok());
    let stranger = ChipChainBuilder::for_vcek(Family::Milan).make();
    stranger.sign(&mut hidden);
    let by_stranger = Report::parse(&hidden, &mut Trail::new()).unwrap();
    let chain = chip.chain(&mut Trail::new()).unwrap();
    let rejection = verify_against_chain(by_stranger, chain, None, &mut Trail::new()).unwrap_err();
    assert_eq!(rejection.check, Check::ReportSignature, "{rejection}");
    let mut unsigned = report(Family::Milan);
    unsigned[0x48] = 7 << 2;
    assert_eq!(chip.verify(&mut unsigned).unwrap_err().found, "7 (none, because the host disabled signing)");
}

#[test]
fn vlek_is_valid_for_any_chip() {
    let chip = ChipChainBuilder::for_vlek(Family::Genoa).make();
    for id in [0, 0x11] {
        let mut report = report(Family::Genoa);
        report[0x48] = 1 << 2;
        report[0x1a0..0x1e0].fill(id);
        let verified = chip.verify(&mut report).unwrap();
        assert_eq!(verified.chain.provider(), Some("CN=provider"));
    }
    let mut own = report(Family::Genoa);
    assert_eq!(chip.verify(&mut own).unwrap_err().check, Check::ReportSigningKey);
}

fn random_report_is_rejected(origin: Origin) {
    let genuine = amd_signed(origin);
    proptest!(|(mut bytes in prop::collection::vec(any::<u8>(), SIZE), version in 2..6_u8)| {
        prop_assert!(failed_caci_check(&genuine, |changed| changed.report.clone_from(&bytes)).is_some());
        // A random report must still be rejected when its version and signature algorithm fields are valid.
        bytes[..4].copy_from_slice(&[version, 0, 0, 0]);
        bytes[0x34..0x38].copy_from_slice(&[1, 0, 0, 0]);
        prop_assert!(failed_caci_check(&genuine, |changed| changed.report.clone_from(&bytes)).is_some());
    });
}
test_each_origin!(random_report_is_rejected);
