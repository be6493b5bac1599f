//! Tests for the identity digest of evidence, and for policies that specify a trusted paravisor.

use coset::{CoseSign1, Label, TaggedCborSerializable as _, cbor::value::Value};
use crypto::{Digest, sha256};
use outside_samples::{Origin, test_each_origin};
use serde_json::json;

use super::{
    machine::TestCvm,
    report::negate,
    samples::{aik_length, bare, container, machine, verify},
};
use crate::{ParsedEvidence, policy::Policy};

fn identity(evidence: &dyn ParsedEvidence) -> Digest {
    verify(evidence).unwrap().identity
}

/// Computes the identity digest independently, following its documented definition.
fn expected_identity(platform: &str, statements: &[&[u8]]) -> Digest {
    let digests: Vec<u8> = statements.iter().flat_map(|statement| sha256(statement)).collect();
    sha256(&[platform.as_bytes(), &[0], &digests].concat())
}

fn d33_identity_is_digest_of_signed_parts(origin: Origin) {
    let genoa = bare(origin, "genoa");
    assert_eq!(identity(&genoa), expected_identity("snp-caci", &[&genoa.report[..672]]));
    let endorsed = container("encryption");
    let message = CoseSign1::from_tagged_slice(endorsed.uvm_endorsements.as_ref().unwrap()).unwrap();
    let statements = [&endorsed.report[..672], &message.tbs_data(b"")];
    assert_eq!(identity(&endorsed), expected_identity("snp-caci", &statements));
    let machine = machine();
    let attest = usize::from(u16::from_be_bytes([machine.quote[0], machine.quote[1]]));
    let statements = [&machine.hcl_report[32..32 + 672], &machine.quote[2..2 + attest]];
    assert_eq!(identity(&machine), expected_identity("snp-cvm", &statements));
}
test_each_origin!(d33_identity_is_digest_of_signed_parts);

#[test]
fn d33_reencoded_container_evidence_keeps_identity() {
    let genuine = container("encryption");
    let same = |what: &str, change: &dyn Fn(&mut crate::Caci)| {
        let mut changed = genuine.clone();
        change(&mut changed);
        assert_ne!(changed, genuine, "{what}");
        assert_eq!(identity(&changed), identity(&genuine), "{what}");
    };
    same("the other form of the signature", &|changed| negate(&mut changed.report[0x2e8..0x318]));
    same("other lines", &|changed| changed.chain = changed.chain.replace("-----BEGIN", "\n-----BEGIN"));
    same("the firmware beside", &|changed| changed.endorsed_tcb = Some("db18000000000004".into()));
    same("unsigned headers", &|changed| {
        let message = changed.uvm_endorsements.as_mut().unwrap();
        let mut parsed = CoseSign1::from_tagged_slice(message).unwrap();
        parsed.unprotected.rest.push((Label::Text("feed".into()), Value::from("another")));
        *message = parsed.to_tagged_vec().unwrap();
    });
}

#[test]
fn d33_reencoded_cvm_evidence_keeps_identity() {
    let genuine = machine();
    let same = |what: &str, change: &dyn Fn(&mut crate::Cvm)| {
        let mut changed = genuine.clone();
        change(&mut changed);
        assert_ne!(changed, genuine, "{what}");
        assert_eq!(identity(&changed), identity(&genuine), "{what}");
    };
    same("the other form of the signature", &|changed| {
        changed.snp_report = None;
        negate(&mut changed.hcl_report[32 + 0x2e8..32 + 0x318]);
    });
    same("another version of paravisors", &|changed| changed.hcl_report[4] ^= 3);
    same("zeros", &|changed| changed.hcl_report.push(0));
    same("a certificate of another issuer", &|changed| {
        changed.aik_certificate.as_mut().unwrap()[aik_length(&genuine) - 1] ^= 1;
    });
    same("no certificate", &|changed| changed.aik_certificate = None);
    same("no report beside", &|changed| changed.snp_report = None);
}

fn d33_distinct_evidence_has_distinct_identity(origin: Origin) {
    let mut unendorsed = container("encryption");
    unendorsed.uvm_endorsements = None;
    let documents: [&dyn ParsedEvidence; 5] =
        [&container("encryption"), &container("signing"), &unendorsed, &bare(origin, "genoa"), &machine()];
    let identities: std::collections::BTreeSet<Digest> = documents.into_iter().map(identity).collect();
    assert_eq!(identities.len(), 5);
}
test_each_origin!(d33_distinct_evidence_has_distinct_identity);

#[test]
fn d33_quotes_with_different_nonces_have_distinct_identity() {
    let quoted = |nonce: &[u8]| TestCvm::with_nonce(nonce).verify().unwrap().statement;
    assert_ne!(quoted(b"one"), quoted(b"other"));
    assert_eq!(quoted(b"one"), quoted(b"one"));
}

#[test]
fn policy_can_pin_trusted_paravisor() {
    let policy = |claims: serde_json::Value| Policy::from_json(claims.as_object().unwrap()).unwrap();
    let genuine = verify(&machine()).unwrap().claims;
    // Simulate a modified paravisor that runs on genuine hardware and reports the same PCR values.
    let mut lying = crate::claims::of_cvm(&TestCvm::new().verify().unwrap());
    lying.extend(genuine.clone().into_iter().filter(|(name, _)| name.starts_with("pcr")));
    let registers = json!({"pcr4": [genuine["pcr4"]], "pcr7": [genuine["pcr7"]]});
    assert!(policy(registers.clone()).is_met(&genuine) && policy(registers.clone()).is_met(&lying));
    for (name, accepted) in [
        ("paravisor-idkeydigest", genuine["paravisor-idkeydigest"].clone()),
        ("paravisor-launchmeasurement", genuine["paravisor-launchmeasurement"].clone()),
        ("paravisor-guestsvn", json!(9)),
    ] {
        let mut named = registers.clone();
        named[name] = json!([accepted]);
        assert!(policy(named.clone()).is_met(&genuine), "{name}");
        assert!(!policy(named).is_met(&lying), "{name}");
    }
    let newer = json!({"paravisor-guestsvn": [11]});
    assert!(!policy(newer).is_met(&genuine), "a version is a minimum");
}
