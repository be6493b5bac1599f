//! Tests for confidential VM evidence, using modified copies of a simulated recording and a test paravisor.

use std::collections::BTreeMap;

use crypto::{KeyParts, PeerPublicKey, SigningKey, sha256, sign_rs256};
use outside_samples::{Origin, test_each_origin};

use super::{
    forge::{self, Chip},
    samples::{aik_length, bare, bytes, container, failed_cvm_check, machine, one_in, verify},
};
use crate::{
    Bound, Check, Cvm, TdxCvm, Trail, cvm,
    simulated::TdxMachine,
    snp::{self, Family},
};

/// Byte offsets within the recorded TPM quote.
const ATTEST: usize = 2;
const EXTRA_DATA: usize = ATTEST + 6 + 2 + 34 + 2;

#[test]
fn every_modified_quote_is_rejected() {
    let valid = machine();
    let attest = usize::from(u16::from_be_bytes([valid.quote[0], valid.quote[1]]));
    let algorithm = ATTEST + attest;
    let clock = EXTRA_DATA + 32;
    let selection = clock + 25;
    for (part, place, expected) in [
        ("size", 0..ATTEST, Check::QuoteFormat),
        ("magic", ATTEST..ATTEST + 4, Check::QuoteFormat),
        ("kind", ATTEST + 4..ATTEST + 6, Check::QuoteFormat),
        ("size of the signer", ATTEST + 6..ATTEST + 8, Check::QuoteFormat),
        ("signer", ATTEST + 8..ATTEST + 42, Check::QuoteSignature),
        ("size of the nonce", EXTRA_DATA - 2..EXTRA_DATA, Check::QuoteFormat),
        ("nonce", EXTRA_DATA..clock, Check::QuoteSignature),
        ("clock and firmware", clock..selection, Check::QuoteSignature),
        ("number of selections", selection..selection + 4, Check::QuoteFormat),
        ("bank", selection + 4..selection + 6, Check::QuoteSignature),
        ("size of the selection", selection + 6..selection + 7, Check::QuoteFormat),
        ("selection", selection + 7..selection + 10, Check::QuoteSignature),
        ("size of the digest", selection + 10..selection + 12, Check::QuoteFormat),
        ("digest", selection + 12..algorithm, Check::QuoteSignature),
        ("algorithm", algorithm..algorithm + 4, Check::QuoteFormat),
        ("size of the signature", algorithm + 4..algorithm + 6, Check::QuoteFormat),
        ("signature", algorithm + 6..valid.quote.len(), Check::QuoteSignature),
    ] {
        for at in place {
            for bit in (0..8).filter(|bit| (at + bit).is_multiple_of(one_in(8))) {
                let found = failed_cvm_check(&valid, |changed| changed.quote[at] ^= 1 << bit);
                assert_eq!(found, Some(expected), "{part}, byte {at}, bit {bit}");
            }
        }
    }
    for length in [0, 1, algorithm, valid.quote.len() - 1] {
        let found = failed_cvm_check(&valid, |changed| changed.quote.truncate(length));
        assert_eq!(found, Some(Check::QuoteFormat), "{length}");
    }
    assert_eq!(failed_cvm_check(&valid, |changed| changed.quote.push(0)), Some(Check::QuoteFormat));
}

#[test]
fn d16_pcrs_must_match_quoted_pcrs_exactly() {
    let valid = machine();
    let mut random = fastrand::Rng::with_seed(4);
    for number in 0..24 {
        let at = random.usize(..32);
        let bit = random.usize(..8);
        let found = failed_cvm_check(&valid, |changed| changed.pcrs.get_mut(&number).unwrap()[at] ^= 1 << bit);
        assert_eq!(found, Some(Check::QuoteDigest), "register {number}");
        let found = failed_cvm_check(&valid, |changed| changed.pcrs.retain(|index, _| *index != number));
        assert_eq!(found, Some(Check::QuoteSelection), "without register {number}");
    }
    let found = failed_cvm_check(&valid, |changed| {
        let first = changed.pcrs[&0];
        let second = changed.pcrs[&1];
        changed.pcrs.extend([(0, second), (1, first)]);
    });
    assert_eq!(found, Some(Check::QuoteDigest), "two registers swapped");
    let found = failed_cvm_check(&valid, |changed| changed.pcrs.extend([(24, [0; 32])]));
    assert_eq!(found, Some(Check::CvmFormat), "a register that there is not");
    assert_eq!(failed_cvm_check(&valid, |changed| changed.pcrs.clear()), Some(Check::CvmFormat));
}

#[test]
fn every_modified_hcl_report_is_rejected() {
    let valid = machine();
    let claims_end = 1236 + cvm::parts(&valid.hcl_report, None).unwrap().1.len();
    let alone = |changed: &mut crate::Cvm| changed.snp_report = None;
    let flip = |at: usize, bit: usize| {
        let with = failed_cvm_check(&valid, |changed| changed.hcl_report[at] ^= 1 << bit);
        let without = failed_cvm_check(&valid, |changed| {
            alone(changed);
            changed.hcl_report[at] ^= 1 << bit;
        });
        (with.unwrap(), without.unwrap())
    };
    for at in (0..32).chain(1216..1236) {
        for bit in 0..8 {
            // The paravisor report has two valid versions. Make sure that this bit flip does not turn one into the
            // other, which would not be an error.
            let is_version = at == 4 && [0, 1].contains(&bit) && valid.hcl_report[4] ^ 1 << bit == 2;
            assert!(!is_version);
            assert_eq!(flip(at, bit), (Check::HclReport, Check::HclReport), "header, byte {at}, bit {bit}");
        }
    }
    let mut random = fastrand::Rng::with_seed(5);
    for _ in 0..40 {
        let at = 1236 + random.usize(..claims_end - 1236);
        let bit = random.usize(..8);
        assert_eq!(flip(at, bit), (Check::HclBinding, Check::HclBinding), "claims, byte {at}");
        let at = claims_end + random.usize(..2600 - claims_end);
        assert_eq!(flip(at, bit), (Check::HclReport, Check::HclReport), "padding, byte {at}");
    }
    for at in [32, 32 + 0x50, 32 + 0x2a0] {
        assert_eq!(flip(at, 7), (Check::HclReport, Check::ReportSignature), "report, byte {at}");
    }
    for length in [0, 31, 32, 1215, 1235, 1236, claims_end - 1] {
        let found = failed_cvm_check(&valid, |changed| changed.hcl_report.truncate(length));
        assert_eq!(found, Some(Check::HclReport), "{length}");
    }
    let versions = [0, 1, 2, 3].map(|version| failed_cvm_check(&valid, |changed| changed.hcl_report[4] = version));
    assert_eq!(versions, [Some(Check::HclReport), None, None, Some(Check::HclReport)]);
    assert_eq!(failed_cvm_check(&valid, |changed| changed.hcl_report.truncate(claims_end)), None, "without padding");
    assert_eq!(failed_cvm_check(&valid, |changed| changed.hcl_report.push(0)), None, "more of it");
    assert_eq!(failed_cvm_check(&valid, alone), None);
}

#[test]
fn separate_snp_report_must_match_embedded_report() {
    let valid = machine();
    let other = container("encryption").report;
    assert_eq!(failed_cvm_check(&valid, |changed| changed.snp_report = Some(other)), Some(Check::HclReport));
    assert_eq!(failed_cvm_check(&valid, |changed| changed.snp_report = Some(Vec::new())), Some(Check::HclReport));
}

#[test]
fn aik_certificate_must_match_attestation_key() {
    let valid = machine();
    let change = |change: &dyn Fn(&mut Vec<u8>)| {
        failed_cvm_check(&valid, |changed| change(changed.aik_certificate.as_mut().unwrap()))
    };
    let length = aik_length(&valid);
    let padded = valid.aik_certificate.clone().unwrap();
    let certificate = crypto::Certificate::from_der(&padded[..length]).unwrap();
    let key = certificate.spki_der();
    let at = padded.windows(key.len()).position(|window| window == key).unwrap();
    assert_eq!(change(&|der| der[at + 100] ^= 1), Some(Check::AikCertificate), "another key");
    assert_eq!(change(&|der| *der.last_mut().unwrap() = 1), Some(Check::AikCertificate), "something behind it");
    assert_eq!(change(&|der| der.truncate(length - 1)), Some(Check::AikCertificate), "cut");
    assert_eq!(change(&Vec::clear), Some(Check::AikCertificate));
    assert_eq!(change(&|der| der.truncate(length)), None);
    let other = crypto::certificates_from_pem(&container("encryption").chain).unwrap()[1].der().to_vec();
    assert_eq!(change(&|der| der.clone_from(&other)), Some(Check::AikCertificate));
    // The issuers of the certificate for the TPM's attestation key (AIK) are not part of the evidence, so only the
    // certificate's key can be checked. Nothing depends on its other fields, and changing them goes unnoticed.
    assert_eq!(change(&|der| der[length - 1] ^= 1), None);
}

#[test]
fn nonce_must_match_quoted_nonce() {
    let valid = machine();
    assert_eq!(failed_cvm_check(&valid, |changed| changed.nonce[0] ^= 1), Some(Check::QuoteNonce));
    assert_eq!(failed_cvm_check(&valid, |changed| changed.nonce.truncate(31)), Some(Check::QuoteNonce));
    assert_eq!(failed_cvm_check(&valid, |changed| changed.nonce.push(0)), Some(Check::QuoteNonce));
    assert_eq!(failed_cvm_check(&valid, |changed| changed.nonce.clear()), Some(Check::CvmFormat));
}

#[test]
fn cvm_evidence_parts_have_size_limits() {
    let valid = machine();
    for (part, expected) in [
        (0, Check::QuoteFormat),
        (1, Check::HclReport),
        (2, Check::HclReport),
        (3, Check::AikCertificate),
        (4, Check::QuoteNonce),
    ] {
        let grow = |size: usize| {
            failed_cvm_check(&valid, |changed| {
                let crate::Cvm { quote, hcl_report, snp_report, aik_certificate, nonce, .. } = changed;
                let report = snp_report.as_mut().unwrap();
                let aik = aik_certificate.as_mut().unwrap();
                [quote, hcl_report, report, aik, nonce][part].resize(size, 1);
            })
        };
        assert_eq!(grow(64 * 1024), Some(expected), "part {part}");
        assert_eq!(grow(64 * 1024 + 1), Some(Check::CvmFormat), "part {part}");
    }
}

fn chain_from_other_chip_is_rejected(origin: Origin) {
    for (name, expected) in
        [("genoa", Check::ChainFamily), ("milan-v2", Check::ChainChipId), ("vlek", Check::ReportSigningKey)]
    {
        assert_eq!(
            failed_cvm_check(&machine(), |changed| changed.chain = bare(origin, name).chain),
            Some(expected),
            "{name}"
        );
    }
}
test_each_origin!(chain_from_other_chip_is_rejected);

/// A confidential VM built entirely from test keys, in which a test chip signs the paravisor's report.
pub(super) struct TestCvm {
    chip: Chip,
    vmpl: u8,
    claims: String,
    attest: Vec<u8>,
    behind: Vec<u8>,
    pcrs: BTreeMap<u8, [u8; 32]>,
    nonce: Vec<u8>,
}

/// Returns a known private key that acts as the virtual TPM's attestation key.
fn private_key() -> String {
    String::from_utf8(bytes("simulated/cvm/encryption/priv_key.pem")).unwrap()
}

fn jwk(kid: &str) -> String {
    use base64::prelude::*;
    let key =
        PeerPublicKey::from_pem(&String::from_utf8(bytes("simulated/cvm/encryption/pub_key.pem")).unwrap()).unwrap();
    let KeyParts::Rsa { n, e } = KeyParts::from_spki_der(key.spki_der()).unwrap() else { panic!("RSA") };
    let [n, e] = [n, e].map(|number| BASE64_URL_SAFE_NO_PAD.encode(number));
    format!(r#"{{"kid":"{kid}","kty":"RSA","n":"{n}","e":"{e}"}}"#)
}

fn claims(keys: &[String]) -> String {
    format!(r#"{{"keys":[{}],"user-data":"AB"}}"#, keys.join(","))
}

/// Encodes a `TPMS_ATTEST` structure over `pcrs` with the given PCR selection.
fn attest(nonce: &[u8], selection: &[u8], pcrs: &BTreeMap<u8, [u8; 32]>) -> Vec<u8> {
    let values: Vec<u8> = pcrs.values().flatten().copied().collect();
    let sized = |bytes: &[u8]| [&u16::try_from(bytes.len()).unwrap().to_be_bytes(), bytes].concat();
    [
        &[0xff, 0x54, 0x43, 0x47, 0x80, 0x18],
        &sized(b"signer")[..],
        &sized(nonce),
        &[0; 25],
        selection,
        &sized(&sha256(&values)),
    ]
    .concat()
}

impl TestCvm {
    pub(super) fn new() -> Self {
        Self::with_nonce(b"nonce")
    }

    /// Creates a test VM whose quote covers `nonce`.
    pub(super) fn with_nonce(nonce: &[u8]) -> Self {
        let pcrs = BTreeMap::from([(0, [1; 32]), (9, [2; 32])]);
        let nonce = nonce.to_vec();
        let attest = attest(&nonce, &[0, 0, 0, 1, 0, 0x0b, 3, 1, 2, 0], &pcrs);
        let chip = forge::ChipChainBuilder::for_vcek(Family::Genoa).make();
        Self { chip, vmpl: 0, claims: claims(&[jwk("HCLAkPub")]), attest, behind: Vec::new(), pcrs, nonce }
    }

    fn with_selection(selection: &[u8]) -> Self {
        let own = Self::new();
        let attest = attest(&own.nonce, selection, &own.pcrs);
        Self { attest, ..own }
    }

    fn quote(&self) -> Vec<u8> {
        let signature = sign_rs256(&private_key(), &self.attest).unwrap();
        let sized = |bytes: &[u8]| [&u16::try_from(bytes.len()).unwrap().to_be_bytes(), bytes].concat();
        [&sized(&self.attest)[..], &[0, 0x14, 0, 0x0b], &sized(&signature), &self.behind].concat()
    }

    /// Wraps a processor's report and the runtime claims. `report_type` is 2 for SEV-SNP and 4 for TDX.
    fn hcl_report(&self, report_type: u32, report: [u8; snp::SIZE]) -> Vec<u8> {
        let claims = self.claims.as_bytes();
        let size = |headers: usize| u32::try_from(headers + claims.len()).unwrap();
        let header = [u32::from_le_bytes(*b"HCLA"), 2, size(32 + snp::SIZE + 20), 2, 0, 0, 0, 0];
        let claims_header = [size(20), 1, report_type, 1, size(0)];
        let mut hcl_report = header.map(u32::to_le_bytes).concat();
        hcl_report.extend(report);
        hcl_report.extend(claims_header.map(u32::to_le_bytes).concat());
        hcl_report.extend(claims);
        hcl_report
    }

    /// Returns this machine's evidence as a paravisor on Intel TDX would provide it.
    pub(super) fn on_tdx(&self, processor: &TdxMachine) -> TdxCvm {
        let mut report_data = [0; 64];
        report_data[..32].copy_from_slice(&sha256(self.claims.as_bytes()));
        let tdx = processor.evidence(&report_data).unwrap();
        TdxCvm {
            quote: self.quote(),
            hcl_report: self.hcl_report(4, [0; snp::SIZE]),
            td_quote: tdx.quote,
            aik_certificate: None,
            pcrs: self.pcrs.clone(),
            nonce: self.nonce.clone(),
            collateral: tdx.collateral,
        }
    }

    pub(super) fn verify(&self) -> Result<cvm::Verified, Check> {
        let mut report = forge::report(Family::Genoa);
        report[0x30] = self.vmpl;
        report[0x50..0x70].copy_from_slice(&sha256(self.claims.as_bytes()));
        let snp = self.chip.verify(&mut report).unwrap();
        let evidence = cvm::Evidence {
            quote: &self.quote(),
            hcl_report: &[],
            snp_report: None,
            aik_certificate: None,
            pcrs: &self.pcrs,
            nonce: &self.nonce,
            chain: "",
        };
        let verified = cvm::verify_with_report(&evidence, self.claims.as_bytes(), snp, &mut Trail::new());
        verified.map_err(|rejection| rejection.check)
    }
}

/// Returns the evidence of a VM on the simulated processor, whose runtime claims bind `document`.
pub(crate) fn machine_binding(document: &[u8]) -> Cvm {
    let user_data = hex::encode_upper(crate::report_data_of(document, None));
    let machine = TestCvm {
        chip: forge::ChipChainBuilder::for_vcek(Family::Genoa).under_simulated_root().make(),
        claims: format!(r#"{{"keys":[{}],"user-data":"{user_data}"}}"#, jwk("HCLAkPub")),
        ..TestCvm::new()
    };
    let mut report = forge::report(Family::Genoa);
    report[0x50..0x70].copy_from_slice(&sha256(machine.claims.as_bytes()));
    machine.chip.sign(&mut report);
    Cvm {
        quote: machine.quote(),
        hcl_report: machine.hcl_report(2, report),
        snp_report: None,
        aik_certificate: None,
        chain: machine.chip.chain_pem(),
        pcrs: machine.pcrs,
        nonce: machine.nonce,
    }
}

/// A guest chooses the report data in the reports that it requests, so such reports could bind arbitrary claims.
#[test]
fn guest_requested_reports_are_rejected() {
    assert!(TestCvm::new().verify().is_ok());
    for vmpl in 1..=3 {
        assert_eq!(TestCvm { vmpl, ..TestCvm::new() }.verify().err(), Some(Check::HclPrivilege), "{vmpl}");
    }
}

#[test]
fn runtime_claims_require_exactly_one_attestation_key() {
    let key = jwk("HCLAkPub");
    let n = key.split('"').nth(11).unwrap().to_owned();
    for (what, claims) in [
        ("no JSON", "x".into()),
        ("no object", "[]".into()),
        ("no keys", r#"{"keys":[]}"#.into()),
        ("no list", format!(r#"{{"keys":{key}}}"#)),
        ("another name", claims(&[jwk("HCLEkPub")])),
        ("two of the name", claims(&[key.clone(), key.clone()])),
        ("another kind", claims(&[key.replace("RSA", "EC")])),
        ("no modulus", claims(&[key.replace(r#""n":"#, r#""x":"#)])),
        ("no exponent", claims(&[key.replace(r#""e":"#, r#""x":"#)])),
        ("a short modulus", claims(&[key.replace(&n, &n[..100])])),
        ("no base64", claims(&[key.replace(&n, "!")])),
        ("members twice", claims(std::slice::from_ref(&key)).replace(r#""user-data""#, r#""keys":[],"user-data""#)),
    ] {
        let own = TestCvm { claims, ..TestCvm::new() };
        assert_eq!(own.verify().err(), Some(Check::HclClaims), "{what}");
    }
    let own = TestCvm { claims: claims(&[jwk("HCLEkPub"), key]), ..TestCvm::new() };
    let claims = own.verify().unwrap().runtime_claims;
    assert_eq!((claims.user_data(), claims.json()["keys"][1]["kid"].as_str()), (Some("AB"), Some("HCLAkPub")));
    assert!(claims.attestation_key().spki_der().len() > 256);
    let nothing = TestCvm { claims: format!(r#"{{"keys":[{}]}}"#, jwk("HCLAkPub")), ..TestCvm::new() };
    assert_eq!(nothing.verify().unwrap().runtime_claims.user_data(), None);
}

#[test]
fn d16_quote_must_select_pcrs_from_one_bank() {
    for (what, selection, expected) in [
        ("as it should be", &[0, 0, 0, 1, 0, 0x0b, 3, 1, 2, 0][..], None),
        ("a shorter map", &[0, 0, 0, 1, 0, 0x0b, 2, 1, 2], None),
        ("a longer map", &[0, 0, 0, 1, 0, 0x0b, 4, 1, 2, 0, 0], None),
        ("a map of five bytes", &[0, 0, 0, 1, 0, 0x0b, 5, 1, 2, 0, 0, 0], Some(Check::QuoteFormat)),
        ("one more", &[0, 0, 0, 1, 0, 0x0b, 3, 3, 2, 0], Some(Check::QuoteSelection)),
        ("one less", &[0, 0, 0, 1, 0, 0x0b, 3, 1, 0, 0], Some(Check::QuoteSelection)),
        ("another", &[0, 0, 0, 1, 0, 0x0b, 3, 1, 4, 0], Some(Check::QuoteSelection)),
        ("one that there is not", &[0, 0, 0, 1, 0, 0x0b, 4, 1, 2, 0, 1], Some(Check::QuoteSelection)),
        ("a bank of SHA-1", &[0, 0, 0, 1, 0, 0x04, 3, 1, 2, 0], Some(Check::QuoteSelection)),
        ("no bank", &[0, 0, 0, 0], Some(Check::QuoteSelection)),
        ("two banks", &[0, 0, 0, 2, 0, 0x0b, 1, 1, 0, 0x0b, 2, 0, 2], Some(Check::QuoteSelection)),
        ("more banks than it has bytes", &[0, 0, 0, 16, 0, 0x0b, 3, 1, 2, 0], Some(Check::QuoteFormat)),
        ("more banks than are read", &[0, 0, 0, 17, 0, 0x0b, 3, 1, 2, 0], Some(Check::QuoteFormat)),
    ] {
        assert_eq!(TestCvm::with_selection(selection).verify().err(), expected, "{what}");
    }
    let sixteen = [&[0, 0, 0, 16][..], &[0, 0x0b, 0].repeat(16)].concat();
    let seventeen = [&[0, 0, 0, 17][..], &[0, 0x0b, 0].repeat(17)].concat();
    assert_eq!(TestCvm::with_selection(&sixteen).verify().err(), Some(Check::QuoteSelection));
    assert_eq!(TestCvm::with_selection(&seventeen).verify().err(), Some(Check::QuoteFormat));
}

#[test]
fn malformed_quotes_are_rejected() {
    let own = TestCvm::new();
    let change = |change: &dyn Fn(&mut Vec<u8>)| {
        let mut attest = own.attest.clone();
        change(&mut attest);
        TestCvm { attest, ..TestCvm::new() }.verify().err()
    };
    assert_eq!(change(&|attest| attest.push(0)), Some(Check::QuoteFormat), "signed, but more");
    assert_eq!(change(&|attest| attest.truncate(attest.len() - 1)), Some(Check::QuoteFormat));
    assert_eq!(change(&|attest| attest[0] = 0xfe), Some(Check::QuoteFormat), "not made by a TPM");
    assert_eq!(change(&|attest| attest[5] = 0x17), Some(Check::QuoteFormat), "not a quote");
    assert_eq!(TestCvm { behind: vec![0], ..TestCvm::new() }.verify().err(), Some(Check::QuoteFormat));
    let other = TestCvm { pcrs: BTreeMap::from([(0, [1; 32]), (9, [3; 32])]), ..TestCvm::new() };
    assert_eq!(other.verify().err(), Some(Check::QuoteDigest));
}

#[test]
fn quote_signed_by_other_key_is_rejected() {
    let valid = machine();
    let own = TestCvm::new();
    assert_eq!(failed_cvm_check(&valid, |changed| changed.quote = own.quote()), Some(Check::QuoteSignature));
    let claims = format!(r#"{{"keys":[{}]}}"#, jwk("HCLAkPub"));
    let found = failed_cvm_check(&valid, |changed| {
        let report = &mut changed.hcl_report;
        report.truncate(1236);
        report.extend_from_slice(claims.as_bytes());
        let size = u32::try_from(claims.len()).unwrap();
        report[8..12].copy_from_slice(&(1236 + size).to_le_bytes());
        report[1216..1220].copy_from_slice(&(20 + size).to_le_bytes());
        report[1232..1236].copy_from_slice(&size.to_le_bytes());
        changed.quote = own.quote();
        changed.aik_certificate = None;
    });
    assert_eq!(found, Some(Check::HclBinding), "claims of our own making");
}

#[test]
fn user_data_binds_guest_key() {
    let bound = verify(&machine()).unwrap().bound;
    let Bound::UserData { digits: Some(digits), .. } = &bound else { panic!("{bound:?}") };
    assert_eq!(digits, &digits.to_uppercase());
    assert!(bound.check_key(&bytes("simulated/cvm/encryption/pub_key.pem")).is_ok());
    assert!(bound.check_key(&bytes("caci/encryption/pub_key.pem")).is_err());
    assert!(SigningKey::from_pem(&private_key()).is_err(), "the key of this machine is RSA");
}
