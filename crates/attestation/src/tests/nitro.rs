//! Tests for AWS Nitro attestation documents, using genuine documents and simulated documents with flipped bits.

use coset::{CborSerializable as _, CoseSign1, cbor::value::Value as Cbor};
use rcgen::KeyUsagePurpose::{DigitalSignature, KeyAgreement};
use serde_json::Value;

use super::{
    forge::{Authority, leaf},
    samples::{external_sample, one_in},
};
use crate::{
    Check, EvidenceKind, Nitro, ParsedEvidence, Proven, Rejection, Result, Trail, Verifier, report_data_of,
    simulated::{self, NitroMachine},
};

/// The current time for simulated enclaves, in Unix seconds.
const NOW: i64 = 1_800_000_000;

fn machine() -> NitroMachine {
    let machine = NitroMachine::new(NOW).unwrap();
    simulated::accept_root(&hex::encode(crypto::sha256(machine.root().der())));
    machine
}

fn verify(evidence: &dyn ParsedEvidence) -> Result<Proven> {
    let mut trail = Trail::new();
    let result = evidence.verify(&mut Verifier::new(0), &mut trail);
    let passed = trail.passed().len();
    assert_eq!(evidence.checks()[..passed], *trail.passed());
    result
}

/// Returns a rejection caused by `check`, which must be a Nitro-specific check.
pub(super) fn provoke(check: Check) -> Rejection {
    let mut machine = machine();
    let evidence = match check {
        Check::NitroFormat => Nitro::new(vec![0x84]),
        Check::NitroChain => NitroMachine::new(NOW).unwrap().evidence(b"").unwrap(),
        Check::NitroSignature => {
            let mut evidence = machine.evidence(b"").unwrap();
            *evidence.document.last_mut().unwrap() ^= 1;
            evidence
        }
        _ => {
            machine.image = [0; 48];
            machine.evidence(b"").unwrap()
        }
    };
    verify(&evidence).unwrap_err()
}

#[test]
fn enclave_binds_key_in_user_data() {
    let user_data = report_data_of(b"key", Some(&[7; 32]));
    let proven = verify(&machine().evidence(&user_data).unwrap()).unwrap();
    assert_eq!(proven.bound.check_key_and_nonce(b"key", Some(&[7; 32])), Ok(()));
    assert!(proven.bound.check_key(b"key").is_err());
    assert_eq!(proven.claims["nitro-pcr0"], "ab".repeat(48));
    assert_eq!(proven.claims["nitro-date"], 20_270_115);
}

#[test]
fn nonce_binds_key_only_if_document_has_no_public_key() {
    let mut machine = machine();
    machine.nonce = Some(report_data_of(b"key", None).to_vec());
    let check = |machine: &NitroMachine| {
        let proven = verify(&machine.evidence(b"").unwrap()).unwrap();
        proven.bound.check_key(b"key")
    };
    assert_eq!(check(&machine), Ok(()));
    machine.public_key = Some(vec![4; 32]);
    assert!(check(&machine).is_err(), "whoever asks an enclave chooses the nonce");
}

#[test]
fn correctly_signed_document_needs_valid_chain() {
    let root = Authority::root("root", 0);
    simulated::accept_root(&root.certificate.id());
    let template = machine().evidence(b"").unwrap().document;
    let failed_check = |signer: &Authority, time: i64| {
        let mut message = CoseSign1::from_slice(&template).unwrap();
        let mut payload = Cbor::from_slice(message.payload.as_ref().unwrap()).unwrap();
        for (name, value) in payload.as_map_mut().unwrap() {
            match name.as_text().unwrap() {
                "certificate" => *value = signer.certificate.der().into(),
                "cabundle" => *value = Cbor::Array(vec![root.certificate.der().into()]),
                "timestamp" => *value = (time * 1000).into(),
                _ => {}
            }
        }
        message.payload = Some(payload.to_vec().unwrap());
        message.signature = signer.key.sign(&message.tbs_data(b"")).unwrap();
        verify(&Nitro::new(message.to_vec().unwrap())).err().map(|why| why.check)
    };
    let rejected = Some(Check::NitroChain);
    let end = NOW + 3 * 3600;
    let mut params = leaf(DigitalSignature);
    params.not_before = time::OffsetDateTime::from_unix_timestamp(NOW).unwrap();
    params.not_after = time::OffsetDateTime::from_unix_timestamp(end).unwrap();
    let signer = root.issue(params);
    for (time, expected) in [(NOW - 1, rejected), (NOW, None), (end, None), (end + 1, rejected)] {
        assert_eq!(failed_check(&signer, time), expected, "{time}");
    }
    let foreign = Authority::root("root", 0).issue(leaf(DigitalSignature));
    assert_eq!(failed_check(&foreign, NOW), rejected);
    assert_eq!(failed_check(&root.issue(leaf(KeyAgreement)), NOW), rejected);
}

#[test]
fn bit_flip_in_document_fails_corresponding_check() {
    let genuine = machine().evidence(&[7; 64]).unwrap();
    let signature = genuine.document.len() - 96;
    for at in (0..genuine.document.len()).step_by(one_in(11)) {
        let mut changed = genuine.clone();
        changed.document[at] ^= 1 << (at % 8);
        let check = verify(&changed).unwrap_err().check;
        let expected: &[Check] = if at < signature {
            &[Check::NitroFormat, Check::NitroChain, Check::NitroSignature]
        } else {
            &[Check::NitroSignature]
        };
        assert!(expected.contains(&check), "byte {at}: {check}");
    }
}

#[test]
#[ignore = "needs $CGS_SAMPLES/attestation/nitro"]
fn genuine_documents_verify_unless_in_debug_mode() {
    let expected = external_sample("nitro/expected.json");
    let expected: Value = serde_json::from_slice(&expected).unwrap();
    for (name, sample) in expected.as_object().unwrap() {
        let document = external_sample(&format!("nitro/{name}"));
        let evidence = EvidenceKind::parse_raw(&document, None).unwrap().unwrap();
        let parsed = EvidenceKind::parse_any(evidence.to_json().to_string().as_bytes()).unwrap();
        assert_eq!(parsed.platform().name(), "nitro");
        let result = verify(&*evidence);
        if sample["debug"] == true {
            assert_eq!(result.unwrap_err().check, Check::NitroDebug, "{name}");
            continue;
        }
        let claims = result.unwrap_or_else(|why| panic!("{name}: {why}")).claims;
        assert_eq!(claims["nitro-module-id"], sample["module_id"]);
        for (number, value) in sample["pcrs"].as_object().unwrap() {
            assert_eq!(claims[&format!("nitro-pcr{number}")], *value, "{name}");
        }
        for (claim, member) in
            [("nitro-public-key", "public_key"), ("nitro-user-data", "user_data"), ("nitro-nonce", "nonce")]
        {
            assert_eq!(claims.get(claim).unwrap_or(&Value::Null), &sample[member], "{name}");
        }
    }
}
