//! Tests that every check can fail and has a distinct message.

use std::collections::BTreeSet;

use outside_samples::{Origin, test_each_origin};

use super::{
    forge::{ChipChainBuilder, report},
    samples::{amd_signed, bare, container, machine, split},
};
use crate::{
    Caci, Check, Cvm, EvidenceKind, ParsedEvidence, Rejection, Result, Trail, Verifier, cvm,
    snp::{self, Family, Tcb},
    uvm,
};

/// Returns the rejection for evidence that fails `check` after passing all the checks before it.
fn provoke_rejection(check: Check, origin: Origin) -> Rejection {
    match check {
        Check::DocumentFormat => EvidenceKind::parse_any(b"{}").unwrap_err(),
        Check::MinimumTcb => minimum().unwrap_err(),
        Check::EndorsedTcb => caci(|changed| changed.endorsed_tcb = Some("00".into())),
        Check::ReportSize => caci(|changed| changed.report.truncate(1183)),
        Check::ReportVersion => rejection_with_report_byte(0, 1),
        Check::ReportReserved => rejection_with_report_byte(0x18b, 1),
        Check::ReportAlgorithm => rejection_with_report_byte(0x34, 2),
        Check::Vmpl => rejection_with_report_byte(0x30, 4),
        Check::PolicyDebug => rejection_with_report_byte(0x0a, 0x0b),
        Check::PolicyMigration => rejection_with_report_byte(0x0a, 0x07),
        Check::ReportSigningKey => rejection_with_report_byte(0x48, 4),
        Check::ReportSignature => rejection_with_report_byte(0x50, 0),
        Check::ChainFamily => rejection_with_report_byte(0x189, 0x10),
        Check::ChainChipId => rejection_with_report_byte(0x1a0, 0),
        Check::ChainTcb => rejection_with_report_byte(0x180, 0),
        _ if check.name().starts_with("tdx.") => super::tdx::provoke(check),
        _ if check.name().starts_with("nitro.") => super::nitro::provoke(check),
        _ if check.name().starts_with("gpu.") => super::gpu::provoke(check),
        _ if check.name().starts_with("token.") => super::verifier_token::provoke(check),
        _ if check.name().starts_with("statement.") => super::statement::provoke(check),
        _ if check.name().starts_with("receipt.") => super::statement::provoke(check),
        _ if check.name().starts_with("chain.") => chain(check, origin),
        _ if check.name().starts_with("uvm.") => endorsement(check, origin),
        Check::CvmUserData => {
            let nested = serde_json::json!({"vtpm": machine().to_json(), "userDataDocument": "e30="});
            let evidence = crate::Platform::SnpCvm.kind().parse(nested).unwrap();
            evidence.verify(&mut Verifier::new(0), &mut Trail::new()).unwrap_err()
        }
        Check::VirtualAllowed => {
            let evidence = crate::Virtual { measurement: String::new(), host_data: [0; 32], report_data: Vec::new() };
            refuse(&evidence)
        }
        other => paravisor(other),
    }
}

fn refuse(document: &dyn ParsedEvidence) -> Rejection {
    Verifier::new(0).verify(document, &mut Trail::new()).unwrap_err()
}

fn caci(change: impl FnOnce(&mut Caci)) -> Rejection {
    let mut evidence = container("encryption");
    change(&mut evidence);
    refuse(&evidence)
}

fn rejection_with_report_byte(at: usize, value: u8) -> Rejection {
    caci(|changed| changed.report[at] = value)
}

fn minimum() -> Result<()> {
    let proven = Verifier::new(0).verify(&container("encryption"), &mut Trail::new()).unwrap();
    proven.snp.unwrap().check_minimum(Tcb::new(Family::Milan, [0xff; 8]))
}

fn chain(check: Check, origin: Origin) -> Rejection {
    let parts = split(&amd_signed(origin).chain);
    let [chip, intermediate, root] = [0, 1, 2].map(|at| parts[at].as_str());
    let other = split(&bare(origin, "milan-v2").chain);
    let of = |chain: &[&str]| caci(|changed| changed.chain = chain.concat());
    match check {
        Check::ChainFormat => of(&["x"]),
        Check::ChainCount => of(&[chip]),
        Check::ChainRoot => of(&[chip, root, intermediate]),
        Check::ChainRootSignature => {
            let mut der = crypto::Certificate::from_pem(root).unwrap().der().to_vec();
            *der.last_mut().unwrap() ^= 1;
            let changed = crypto::Certificate::from_der(&der).unwrap().to_pem();
            of(&[chip, intermediate, &changed])
        }
        Check::ChainIntermediate => of(&[chip, &other[1], root]),
        Check::ChainChip => of(&[&other[0], intermediate, root]),
        Check::ChainNames => of(&[intermediate, root, root]),
        Check::ChainExtensions => forged_chain_rejection(&ChipChainBuilder::for_vcek(Family::Milan).with(&[4], None)),
        _ => forged_chain_rejection(&ChipChainBuilder::for_vcek(Family::Milan).with(&[2], Some(b"\x16\x01x"))),
    }
}

fn forged_chain_rejection(maker: &ChipChainBuilder) -> Rejection {
    maker.make().chain(&mut Trail::new()).unwrap_err()
}

fn endorsement(check: Check, origin: Origin) -> Rejection {
    let message = container("encryption").uvm_endorsements.unwrap();
    let change = |part: &[u8], offset: usize| {
        let at = message.windows(part.len()).position(|window| window == part).unwrap();
        let mut changed = message.clone();
        changed[at + offset] ^= 1;
        uvm::verify(&changed, &mut Trail::new()).unwrap_err()
    };
    match check {
        Check::UvmFormat => change(b"application/json", 0),
        Check::UvmChain => change(b"Microsoft SCD Products RSA CA", 0),
        Check::UvmIssuer => change(b"I__iuL25", 0),
        Check::UvmSignature => change(b"x-ms-sevsnpvm-launchmeasurement", 0),
        Check::UvmPayload => super::makers::empty_payload_rejection(),
        _ => refuse(&Caci { uvm_endorsements: Some(message), ..bare(origin, "genoa") }),
    }
}

fn paravisor(check: Check) -> Rejection {
    let of = |change: fn(&mut Cvm)| {
        let mut evidence = machine();
        change(&mut evidence);
        refuse(&evidence)
    };
    match check {
        Check::CvmFormat => of(|changed| changed.pcrs.clear()),
        Check::HclReport => of(|changed| changed.hcl_report[0] ^= 1),
        Check::HclBinding => of(|changed| changed.hcl_report[1300] ^= 1),
        Check::AikCertificate => of(|changed| changed.aik_certificate = Some(Vec::new())),
        Check::QuoteFormat => of(|changed| changed.quote.truncate(100)),
        Check::QuoteSignature => of(|changed| *changed.quote.last_mut().unwrap() ^= 1),
        Check::QuoteNonce => of(|changed| changed.nonce[0] ^= 1),
        Check::QuoteSelection => of(|changed| changed.pcrs.retain(|number, _| *number != 7)),
        Check::QuoteDigest => of(|changed| changed.pcrs.get_mut(&7).unwrap()[0] ^= 1),
        Check::HclPrivilege => paravisor_report_rejection(1, b""),
        _ => paravisor_report_rejection(0, b"no claims"),
    }
}

/// Returns the rejection for a paravisor report with this privilege level (VMPL) and these runtime claims.
fn paravisor_report_rejection(vmpl: u8, claims: &[u8]) -> Rejection {
    let mut bytes = report(Family::Turin);
    bytes[0x30] = vmpl;
    bytes[0x50..0x70].copy_from_slice(&crypto::sha256(claims));
    let snp: snp::Verified = ChipChainBuilder::for_vcek(Family::Turin).make().verify(&mut bytes).unwrap();
    let evidence = cvm::Evidence {
        quote: &[],
        hcl_report: &[],
        snp_report: None,
        aik_certificate: None,
        pcrs: &std::collections::BTreeMap::new(),
        nonce: &[],
        chain: "",
    };
    cvm::verify_with_report(&evidence, claims, snp, &mut Trail::new()).unwrap_err()
}

fn every_check_can_fail(origin: Origin) {
    for check in Check::ALL {
        let rejection = provoke_rejection(*check, origin);
        assert_eq!(rejection.check, *check);
        assert!(!rejection.expected.is_empty() && !rejection.found.is_empty(), "{rejection:?}");
        assert_ne!(rejection.expected, rejection.found, "{check}");
    }
}
test_each_origin!(every_check_can_fail);

#[test]
fn check_names_and_meanings_are_unique() {
    let names: BTreeSet<&str> = Check::ALL.iter().map(|check| check.name()).collect();
    let meanings: BTreeSet<&str> = Check::ALL.iter().map(|check| check.meaning()).collect();
    assert_eq!((names.len(), meanings.len()), (Check::ALL.len(), Check::ALL.len()));
    assert!(meanings.iter().all(|meaning| meaning.starts_with(char::is_uppercase) && meaning.ends_with('.')));
    assert_eq!(Check::ReportSize.to_string(), "report.size");
}
