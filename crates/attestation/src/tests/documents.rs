//! Tests with randomly modified evidence documents.

use std::{cell::RefCell, sync::LazyLock};

use proptest::prelude::*;
use serde_json::json;

use super::samples::{CANNED, bytes};
use crate::{
    Bound, Caci, Check, Claims, Cvm, EvidenceKind, ParsedEvidence, Platform, Proven, RunsAsVirtual, Trail, Verifier,
};

/// A genuine document with its verified contents.
struct GenuineDocument {
    text: Vec<u8>,
    claims: Claims,
    bound: Bound,
    identity: crypto::Digest,
}

static GENUINE: LazyLock<Vec<GenuineDocument>> = LazyLock::new(|| {
    let read = |name: &&str| {
        let text = bytes(name);
        let document = EvidenceKind::parse_any(&text).unwrap();
        let Proven { claims, bound, identity, .. } = Verifier::new(0).verify(&*document, &mut Trail::new()).unwrap();
        GenuineDocument { text, claims, bound, identity }
    };
    CANNED.iter().map(read).collect()
});

thread_local! {
    /// A verifier that the test cases share, so that its cache verifies each certificate chain only once.
    static VERIFIER: RefCell<Verifier> = RefCell::new(Verifier::new(4));
}

impl GenuineDocument {
    fn parts<T: ParsedEvidence>(&self) -> Option<T> {
        EvidenceKind::parse_any(&self.text).unwrap().downcast()
    }

    /// Checks that a modified document is either rejected or proves the same claims as the original. The endorsement
    /// claims may be absent, because evidence without an endorsement is valid (D27).
    fn check(&self, changed: &dyn ParsedEvidence) -> Result<(), TestCaseError> {
        let proven = VERIFIER.with_borrow_mut(|verifier| verifier.verify(changed, &mut Trail::new()));
        if let Ok(proven) = proven {
            let mut expected = self.claims.clone();
            let is_whole = proven.uvm.is_some() || proven.platform == Platform::SnpCvm;
            prop_assert_eq!(proven.identity == self.identity, is_whole);
            if proven.uvm.is_none() {
                expected.retain(|name, _| !name.starts_with("uvm_endorsements-"));
            }
            prop_assert_eq!(&proven.claims, &expected);
            prop_assert_eq!(&proven.bound, &self.bound);
        }
        Ok(())
    }
}

fn flip(bytes: &mut [u8], at: usize, bit: u8) {
    let length = bytes.len();
    if length > 0 {
        bytes[at % length] ^= 1 << bit;
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(600))]

    #[test]
    fn bit_flips_in_json_cannot_forge_claims(which in 0..3_usize, flips in prop::collection::vec((any::<usize>(), 0..8_u8), 1..4)) {
        let genuine = &GENUINE[which];
        let mut text = genuine.text.clone();
        flips.into_iter().for_each(|(at, bit)| flip(&mut text, at, bit));
        if let Ok(document) = EvidenceKind::parse_any(&text) {
            genuine.check(&*document)?;
        }
    }

    #[test]
    fn bit_flips_in_decoded_parts_cannot_forge_claims(which in 0..3_usize, part in 0..6_usize, flips in prop::collection::vec((any::<usize>(), 0..8_u8), 1..4)) {
        let genuine = &GENUINE[which];
        if let Some(mut caci) = genuine.parts::<Caci>() {
            for (at, bit) in flips {
                match part {
                    0..3 => flip(&mut caci.report, at, bit),
                    3 | 4 => flip(caci.uvm_endorsements.as_mut().unwrap(), at, bit),
                    _ => {
                        let mut chain = std::mem::take(&mut caci.chain).into_bytes();
                        flip(&mut chain, at, bit & 3);
                        caci.chain = String::from_utf8_lossy(&chain).into_owned();
                    }
                }
            }
            genuine.check(&caci)?;
        } else {
            let mut cvm: Cvm = genuine.parts().unwrap();
            for (at, bit) in flips {
                match part {
                    0 => flip(&mut cvm.quote, at, bit),
                    1 => flip(&mut cvm.hcl_report, at, bit),
                    2 => flip(cvm.snp_report.as_mut().unwrap(), at, bit),
                    3 => flip(cvm.aik_certificate.as_mut().unwrap(), at, bit),
                    4 => flip(cvm.pcrs.get_mut(&u8::try_from(at % 24).unwrap()).unwrap(), at / 24, bit),
                    _ => flip(&mut cvm.nonce, at, bit),
                }
            }
            genuine.check(&cvm)?;
        }
    }

    #[test]
    fn mixing_parts_of_two_documents_cannot_forge_claims(one in 0..2_usize, part in 0..3_u8) {
        let ours = &GENUINE[one];
        let other = &GENUINE[1 - one];
        let (mut mixed, theirs): (Caci, Caci) = (ours.parts().unwrap(), other.parts().unwrap());
        match part {
            0 => mixed.chain.clone_from(&theirs.chain),
            1 => mixed.uvm_endorsements.clone_from(&theirs.uvm_endorsements),
            _ => mixed.endorsed_tcb = Some("db18000000000004".into()),
        }
        ours.check(&mixed)?;
    }

    #[test]
    fn random_text_never_verifies(text in prop::collection::vec(any::<u8>(), 0..200)) {
        if let Ok(document) = EvidenceKind::parse_any(&text) {
            prop_assert!(VERIFIER.with_borrow_mut(|verifier| verifier.verify(&*document, &mut Trail::new())).is_err());
        }
    }
}

fn virtual_evidence() -> Box<dyn ParsedEvidence> {
    let json = json!({
        "measurement": "Insecure hard-coded virtual measurement v1",
        "host_data": "4f".repeat(32),
        "report_data": "q6urq6urq6urq6urq6urq6urq6urq6urq6urq6urq6s=",
    });
    EvidenceKind::parse_any(json.to_string().as_bytes()).unwrap()
}

#[test]
fn unprotected_evidence_is_rejected_by_default() {
    let document = virtual_evidence();
    assert_eq!(document.platform(), Platform::Virtual);
    let mut trail = Trail::new();
    let refused = Verifier::new(1).verify(&*document, &mut trail).unwrap_err();
    assert_eq!((refused.check, trail.passed()), (Check::VirtualAllowed, &[][..]));
    let mut allowing = Verifier::new(1).allowing_virtual(RunsAsVirtual);
    let proven = allowing.verify(&*document, &mut trail).unwrap();
    assert_eq!(trail.passed(), document.checks());
    assert_eq!((proven.platform, proven.snp, proven.uvm), (Platform::Virtual, None, None));
    assert_eq!(proven.bound, Bound::ReportData(format!("{}{}", "ab".repeat(32), "0".repeat(64))));
    let expected = json!({
        "virtual-measurement": "Insecure hard-coded virtual measurement v1",
        "virtual-hostdata": "4f".repeat(32),
        "virtual-reportdata": "ab".repeat(32),
    });
    assert_eq!(serde_json::to_value(proven.claims).unwrap(), expected);
}

#[test]
fn allowing_unprotected_evidence_does_not_weaken_other_checks() {
    let mut allowing = Verifier::new(1).allowing_virtual(RunsAsVirtual);
    let mut evidence: Caci = GENUINE[0].parts().unwrap();
    evidence.report[0x50] ^= 1;
    let refused = allowing.verify(&evidence, &mut Trail::new()).unwrap_err();
    assert_eq!(refused.check, Check::ReportSignature);
}
