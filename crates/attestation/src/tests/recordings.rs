//! Generates the simulated counterparts of the outside SEV-SNP samples. They are stored in
//! `tests/data/attestation/simulated`, so that other crates and the JavaScript audit can use them too.

use std::fs;

use outside_samples::Origin;
use serde_json::json;

use super::{
    forge::{self, Chip, ChipChainBuilder},
    guest_components::to_fields,
    samples::{bare, verify},
};
use crate::snp::{ChipKey, Family, SIZE};

/// Each byte of the chip ID, which must differ from the simulated guest's.
const CHIP_ID: u8 = 0x33;

fn generate(family: Family, key: ChipKey, version: u8) -> (Chip, [u8; SIZE]) {
    let mut report = forge::report(family);
    report[0] = version;
    if version < 3 {
        // These versions have no CPUID.
        report[0x188..0x18b].fill(0);
    }
    if version >= 5 {
        // The mitigation vectors.
        report[0x1f8..0x208].fill(1);
    }
    let chip_id = &mut report[0x1a0..0x1a0 + family.chip_id_bytes()];
    let builder = if key == ChipKey::Vlek {
        chip_id.fill(0);
        report[0x48] = 1 << 2;
        ChipChainBuilder::for_vlek(family)
    } else {
        chip_id.fill(CHIP_ID);
        ChipChainBuilder::for_vcek(family).with(&[4], Some(chip_id))
    };
    let chip = builder.under_simulated_root().make();
    chip.sign(&mut report);
    (chip, report)
}

fn record(name: &str, chip: &Chip, report: &[u8]) {
    let directory = outside_samples::evidence(&Origin::Repository.name(name));
    fs::create_dir_all(&directory).unwrap();
    fs::write(directory.join("report.bin"), report).unwrap();
    fs::write(directory.join("chain.pem"), chip.chain_pem()).unwrap();
    if chip.family == Family::Genoa {
        let chain = ["VCEK", "ASK", "ARK"].iter().zip(&chip.certificates);
        let chain: Vec<_> =
            chain.map(|(kind, certificate)| json!({"cert_type": kind, "data": certificate.der()})).collect();
        let evidence = json!({"attestation_report": to_fields(report, chip.family), "cert_chain": chain});
        fs::write(directory.join("guest-components.json"), format!("{evidence}\n")).unwrap();
    }
}

/// With `RECORD_PROCESSORS=1`, this test first replaces the files.
#[test]
fn recorded_processors_verify_and_match_their_generator() {
    for (name, family, key, version) in [
        ("genoa", Family::Genoa, ChipKey::Vcek, 3),
        ("milan-v2", Family::Milan, ChipKey::Vcek, 2),
        ("turin", Family::Turin, ChipKey::Vcek, 5),
        ("vlek", Family::Milan, ChipKey::Vlek, 5),
    ] {
        let (chip, report) = generate(family, key, version);
        if std::env::var_os("RECORD_PROCESSORS").is_some() {
            record(name, &chip, &report);
        }
        let recorded = bare(Origin::Repository, name);
        assert_eq!(recorded.report[..0x2a0], report[..0x2a0], "{name}");
        let snp = verify(&recorded).unwrap().snp.unwrap();
        assert_eq!((snp.chain.family(), snp.chain.key(), snp.report.version()), (family, key, version.into()));
    }
}
