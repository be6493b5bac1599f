//! Tests that invalid AMD certificate chains are rejected.

use outside_samples::{Origin, test_each_origin};
use rcgen::KeyUsagePurpose;

use super::{
    forge::{ChipChainBuilder, report},
    samples::{amd_signed, chain_pem, failed_caci_check, reports, split, verify},
};
use crate::{
    Check, Trail,
    snp::{Chain, ChainCache, Family},
};

fn verify_chain(chain: &str) -> Result<Chain, Check> {
    Chain::verify(chain, &mut Trail::new()).map_err(|rejection| rejection.check)
}

/// Returns the DER encoding of each certificate in a PEM chain.
fn ders(chain: &str) -> Vec<Vec<u8>> {
    crypto::certificates_from_pem(chain).unwrap().iter().map(|certificate| certificate.der().to_vec()).collect()
}

/// Encodes arbitrary DER values as a PEM certificate chain.
fn pem(ders: &[Vec<u8>]) -> String {
    use base64::prelude::*;
    ders.iter()
        .map(|der| format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", BASE64_STANDARD.encode(der)))
        .collect()
}

fn every_modified_certificate_is_rejected(origin: Origin) {
    let mut random = fastrand::Rng::with_seed(2);
    for (name, evidence) in reports(origin) {
        let genuine = ders(&evidence.chain);
        for (which, der) in genuine.iter().enumerate() {
            let found = |at: usize, bit: usize| {
                let mut changed = genuine.clone();
                changed[which][at] ^= 1 << bit;
                verify_chain(&pem(&changed)).expect_err("a changed certificate")
            };
            // In each certificate, the signed part follows a four-byte header and the signature comes last.
            let signature = x509_parser::parse_x509_certificate(der).unwrap().1.signature_value.data.len();
            let signed = [Check::ChainChip, Check::ChainIntermediate, Check::ChainRootSignature][which];
            for at in 0..4 {
                for bit in 0..8 {
                    let check = found(at, bit);
                    assert!([signed, Check::ChainFormat].contains(&check), "{name}, certificate {which}, head at {at}");
                }
            }
            for _ in 0..6 {
                let at = der.len() - signature + random.usize(..signature);
                let bit = random.usize(..8);
                assert_eq!(found(at, bit), signed, "{name}, certificate {which}, signature at {at}");
            }
            for _ in 0..20 {
                let at = 4 + random.usize(..der.len() - signature - 4);
                let bit = random.usize(..8);
                let allowed: &[Check] = match which {
                    2 => &[Check::ChainFormat, Check::ChainRoot, Check::ChainRootSignature],
                    1 => &[Check::ChainFormat, Check::ChainIntermediate, Check::ChainChip],
                    _ => &[Check::ChainFormat, Check::ChainChip],
                };
                let check = found(at, bit);
                assert!(allowed.contains(&check), "{name}, certificate {which}, byte {at}, bit {bit}: {check}");
            }
        }
    }
}
test_each_origin!(every_modified_certificate_is_rejected);

fn certificate_with_modified_key_is_rejected(origin: Origin) {
    let genuine = ders(&amd_signed(origin).chain);
    let certificates = crypto::certificates_from_pem(&amd_signed(origin).chain).unwrap();
    for (which, expected) in [(0, Check::ChainChip), (1, Check::ChainIntermediate), (2, Check::ChainRoot)] {
        let mut changed = genuine.clone();
        let key = certificates[which].spki_der();
        let at = changed[which].windows(key.len()).position(|window| window == key).unwrap();
        // Corrupt the key near its end: just before the exponent for an RSA key, or within the EC point for the chip's
        // key.
        let last = at + key.len() - 8;
        changed[which][last] ^= 2;
        let found = verify_chain(&pem(&changed)).unwrap_err();
        assert!(found == expected || found == Check::ChainFormat, "{which}: {found}");
    }
}
test_each_origin!(certificate_with_modified_key_is_rejected);

fn wrong_certificate_order_or_count_is_rejected(origin: Origin) {
    let genuine = split(&amd_signed(origin).chain);
    let [chip, intermediate, root] = [0, 1, 2].map(|at| genuine[at].as_str());
    for (certificates, expected) in [
        (vec![], Check::ChainCount),
        (vec![chip], Check::ChainCount),
        (vec![chip, intermediate], Check::ChainCount),
        (vec![chip, root], Check::ChainCount),
        (vec![chip, intermediate, root, root], Check::ChainCount),
        (vec![chip, intermediate, intermediate, root], Check::ChainCount),
        (vec![chip, root, intermediate], Check::ChainRoot),
        (vec![root, intermediate, chip], Check::ChainRoot),
        (vec![intermediate, chip, root], Check::ChainIntermediate),
        (vec![chip, chip, root], Check::ChainIntermediate),
        (vec![root, root, root], Check::ChainNames),
        (vec![intermediate, root, root], Check::ChainNames),
        (vec![chip, root, root], Check::ChainChip),
    ] {
        assert_eq!(verify_chain(&certificates.concat()), Err(expected), "{} certificates", certificates.len());
    }
    let text = verify(&crate::Caci { chain: [chip, root].concat(), ..amd_signed(origin) });
    assert_eq!(text.unwrap_err().to_string(), "Expected 3 endorsement certificates but got 2");
}
test_each_origin!(wrong_certificate_order_or_count_is_rejected);

fn chain_mixing_families_or_key_types_is_rejected(origin: Origin) {
    let chains = ["genoa", "milan-v2", "turin", "vlek"].map(|name| chain_pem(origin, name));
    for (from, other) in [(0, 1), (1, 2), (2, 0), (3, 1), (1, 3), (3, 0)] {
        let ours = split(&chains[from]);
        let theirs = split(&chains[other]);
        let mixed = |which: usize| {
            let mut mixed = ours.clone();
            mixed[which].clone_from(&theirs[which]);
            verify_chain(&mixed.concat())
        };
        // Milan's VCEK and VLEK chains share the same root. The simulated roots differ only in their names.
        let same_family = from % 2 == 1 && other % 2 == 1;
        let root = if same_family { None } else { Some(origin.pick(Check::ChainNames, Check::ChainIntermediate)) };
        assert_eq!(mixed(2).err(), root, "the root of {other} for {from}");
        let intermediate =
            if same_family || origin == Origin::Repository { Check::ChainChip } else { Check::ChainIntermediate };
        assert_eq!(mixed(1), Err(intermediate), "the intermediate of {other} for {from}");
        assert_eq!(mixed(0), Err(Check::ChainChip), "the chip of {other} for {from}");
    }
}
test_each_origin!(chain_mixing_families_or_key_types_is_rejected);

fn forged_root_with_amd_names_is_rejected(origin: Origin) {
    for family in Family::ALL {
        let chip = ChipChainBuilder::for_vcek(family).make();
        let pem = chip.chain_pem();
        assert_eq!(verify_chain(&pem), Err(Check::ChainRoot), "{family}");
        let mut forged = report(family);
        chip.sign(&mut forged);
        let found = failed_caci_check(&amd_signed(origin), |changed| {
            changed.chain.clone_from(&pem);
            changed.report = forged.to_vec();
        });
        assert_eq!(found, Some(Check::ChainRoot), "{family}");
        // The trusted root did not sign the forged intermediate.
        let root = split(&family_chain_pem(origin, family)).remove(2);
        let certificates: Vec<String> = chip.certificates.iter().map(crypto::Certificate::to_pem).collect();
        assert_eq!(
            verify_chain(&[&certificates[0], &certificates[1], &root].map(String::as_str).concat()),
            Err(Check::ChainIntermediate)
        );
    }
}
test_each_origin!(forged_root_with_amd_names_is_rejected);

fn family_chain_pem(origin: Origin, family: Family) -> String {
    let name = if family == Family::Milan { "milan-v2".to_owned() } else { family.name().to_lowercase() };
    chain_pem(origin, &name)
}

fn chain_with_non_certificate_content_is_rejected(origin: Origin) {
    let genuine = amd_signed(origin).chain;
    let spaced = format!("\n{}\n\n", genuine.replace('\n', "\r\n"));
    assert!(verify_chain(&spaced).is_ok());
    assert!(verify_chain(&format!("{genuine}\0")).is_ok(), "agents end it like a C string");
    for changed in [
        format!("{genuine}x"),
        format!("x\n{genuine}"),
        format!("{genuine}-----BEGIN PUBLIC KEY-----\nAAAA\n-----END PUBLIC KEY-----\n"),
        genuine.replacen("-----END CERTIFICATE-----\n", "-----END CERTIFICATE-----\nSubject: x\n", 1),
        genuine.replacen("MII", "!II", 1),
        genuine.replacen("MII", "AII", 1),
        genuine.replace('\n', ""),
        "x".repeat(10),
        "\n".repeat(32 * 1024 + 1),
    ] {
        assert_eq!(verify_chain(&changed).err(), Some(Check::ChainFormat), "{:?}", changed.get(..40));
    }
    let room = 32 * 1024 - genuine.len();
    assert!(verify_chain(&format!("{genuine}{}", "\n".repeat(room))).is_ok(), "as long as a chain may be");
    assert_eq!(verify_chain(&format!("{genuine}{}", "\n".repeat(room + 1))).err(), Some(Check::ChainFormat));
    let cut = &genuine[..genuine.len() - 40];
    assert_eq!(verify_chain(cut).err(), Some(Check::ChainCount));
}
test_each_origin!(chain_with_non_certificate_content_is_rejected);

#[test]
fn invalid_chip_certificates_are_rejected() {
    let milan = || ChipChainBuilder::for_vcek(Family::Milan);
    let lending = || ChipChainBuilder::for_vlek(Family::Milan);
    let integer = |bytes: &[u8]| [&[2, u8::try_from(bytes.len()).unwrap()], bytes].concat();
    let twice = |mut maker: ChipChainBuilder| {
        maker.extensions.push(maker.extensions[0].clone());
        maker
    };
    use Check::{ChainExtensions, ChainNames, ChainProduct};
    for (what, maker, expected) in [
        ("as AMD makes it", milan(), None),
        ("as AMD lends it", lending(), None),
        ("another root", ChipChainBuilder { root: "ARK-Genoa".into(), ..milan() }, Some(ChainNames)),
        ("another intermediate", ChipChainBuilder { intermediate: "SEV-Genoa".into(), ..milan() }, Some(ChainNames)),
        ("another chip", ChipChainBuilder { chip: "SEV-VLEK".into(), ..milan() }, Some(ChainNames)),
        ("another key", ChipChainBuilder { chip: "SEV-VCEK".into(), ..lending() }, Some(ChainNames)),
        ("a chip that issues", ChipChainBuilder { chip_is_authority: true, ..milan() }, Some(ChainNames)),
        (
            "an intermediate that may not",
            ChipChainBuilder { intermediate_is_authority: false, ..milan() },
            Some(ChainNames),
        ),
        (
            "an intermediate that signs",
            ChipChainBuilder { intermediate_usage: KeyUsagePurpose::DigitalSignature, ..milan() },
            Some(ChainNames),
        ),
        ("a root that allows none", ChipChainBuilder { root_allows: 0, ..milan() }, Some(ChainNames)),
        ("an extension twice", twice(milan()), Some(ChainNames)),
        ("no product", milan().with(&[2], None), Some(ChainExtensions)),
        ("a product of another type", milan().with(&[2], Some(&[0x0c, 1, 65])), Some(ChainExtensions)),
        ("a product with more", milan().with(&[2], Some(&[0x16, 1, 65, 0])), Some(ChainExtensions)),
        ("another product", milan().with(&[2], Some(b"\x16\x05Genoa")), Some(ChainProduct)),
        ("no chip", milan().with(&[4], None), Some(ChainExtensions)),
        ("no boot loader", milan().with(&[3, 1], None), Some(ChainExtensions)),
        ("no TEE", milan().with(&[3, 2], None), Some(ChainExtensions)),
        ("no SNP", milan().with(&[3, 3], None), Some(ChainExtensions)),
        ("no microcode", milan().with(&[3, 8], None), Some(ChainExtensions)),
        ("a large version", milan().with(&[3, 8], Some(&integer(&[1, 0]))), Some(ChainExtensions)),
        ("a negative version", milan().with(&[3, 8], Some(&integer(&[0xff]))), Some(ChainExtensions)),
        ("a version with more", milan().with(&[3, 8], Some(&[2, 1, 1, 0])), Some(ChainExtensions)),
        ("no version at all", milan().with(&[3, 8], Some(&[])), Some(ChainExtensions)),
        ("no provider", lending().with(&[5], None), Some(ChainExtensions)),
        ("no FMC", ChipChainBuilder::for_vcek(Family::Turin).with(&[3, 9], None), Some(ChainExtensions)),
    ] {
        let found = maker.make().chain(&mut Trail::new()).err().map(|rejection| rejection.check);
        assert_eq!(found, expected, "{what}");
    }
}

#[test]
fn chip_id_of_wrong_length_is_rejected() {
    for bytes in [0, 63, 65] {
        let chip = ChipChainBuilder::for_vcek(Family::Milan).with(&[4], Some(&vec![0x11; bytes])).make();
        assert_eq!(chip.verify(&mut report(Family::Milan)).unwrap_err().check, Check::ChainChipId, "{bytes}");
    }
}

#[test]
fn both_amd_chip_id_encodings_are_accepted() {
    for family in Family::ALL {
        let id = vec![0x11; family.chip_id_bytes()];
        let octets = [&[4, u8::try_from(id.len()).unwrap()], &id[..]].concat();
        for value in [&id[..], &octets[..]] {
            let chip = ChipChainBuilder::for_vcek(family).with(&[4], Some(value)).make();
            assert!(chip.verify(&mut report(family)).is_ok(), "{family}: {} bytes", value.len());
        }
        let other = [&octets[..2], &vec![0x12; id.len()][..]].concat();
        let chip = ChipChainBuilder::for_vcek(family).with(&[4], Some(&other)).make();
        assert_eq!(chip.verify(&mut report(family)).unwrap_err().check, Check::ChainChipId);
    }
}

fn chain_cache_is_keyed_by_certificates_and_evicts_oldest(origin: Origin) {
    let chains = ["genoa", "milan-v2", "vlek"].map(|name| chain_pem(origin, name));
    let mut cache = ChainCache::new(2);
    assert!(cache.is_empty());
    let mut check = |chain: &str| cache.verify(chain, &mut Trail::new()).map(|_| cache.len());
    assert_eq!(check(&chains[0]), Ok(1));
    assert_eq!(check(&chains[0].replace("-----BEGIN", "\n-----BEGIN")), Ok(1), "the same certificates");
    assert!(check(&chains[0].replacen("MII", "AII", 1)).is_err());
    assert_eq!(check(&chains[1]), Ok(2));
    assert_eq!(check(&chains[2]), Ok(2));
    assert_eq!(check(&chains[0]), Ok(2));
    let mut changed = ders(&chains[0]);
    *changed[0].last_mut().unwrap() ^= 1;
    assert_eq!(cache.verify(&pem(&changed), &mut Trail::new()).unwrap_err().check, Check::ChainChip);
    assert!(!cache.is_empty());
    assert!(ChainCache::new(0).verify(&chains[0], &mut Trail::new()).is_ok());
}
test_each_origin!(chain_cache_is_keyed_by_certificates_and_evicts_oldest);
