use governance::member_keys::MEMBER_CERTIFICATES;
use kv::WriteSet;
use serde_json::json;

use super::*;
use crate::{
    Verdict,
    testing::{Forge, GENUINE, MockConstitution, TestConsortium},
};

#[test]
fn d43_renewed_member_can_propose_and_report_shows_renewal() {
    let mut world = TestConsortium::active();
    world.register_spare_key(GENUINE);
    world.renew_certificate(GENUINE);
    let by = world.last();
    world.propose(&MockConstitution::default());
    let report = world.audit(&MockConstitution::default());
    assert_eq!(report.verdict, Verdict::Agrees, "{:?}", report.contradictions);
    let told =
        report.timeline.iter().find(|entry| entry.kind == Kind::KeyChange && entry.title.contains("replaced")).unwrap();
    assert!(told.seqno < by.seqno && told.title.contains("“ada”"), "{told:?}");
    assert_eq!(told.checked, ["The request is signed by both the member and the new key."]);
}

#[test]
fn forged_certificate_renewal_is_reported() {
    let broken = |writes: &mut WriteSet| {
        let (member, record) = writes.map(MEMBER_KEYS).unwrap().first_key_value().unwrap();
        let member = member.clone();
        let mut record: KeyChange = serde_json::from_slice(record.as_ref().unwrap()).unwrap();
        // Corrupt the signature, which is at the end of the encoded request.
        let at = record.request.len() - 8;
        let other = if record.request.as_bytes()[at] == b'A' { "B" } else { "A" };
        record.request.replace_range(at..=at, other);
        writes.put(MEMBER_KEYS, member, json!(record).to_string());
    };
    let alias = |writes: &mut WriteSet| writes.put(MEMBER_CERTIFICATES, "ab".repeat(32), json!("cd").to_string());
    for (says, forged) in [("signed request", &broken as Forge<'_>), (MEMBER_CERTIFICATES, &alias)] {
        let mut world = TestConsortium::active();
        world.renew_certificate(forged);
        let report = world.audit(&MockConstitution::default());
        assert_eq!(report.verdict, Verdict::Contradicts, "{says}");
        assert!(
            report.contradictions.iter().any(|contradiction| contradiction.what.contains(says)),
            "{says}: {:?}",
            report.contradictions
        );
    }
}

#[test]
fn certificate_alias_without_signed_change_is_reported() {
    let mut world = TestConsortium::active();
    let mut writes = WriteSet::default();
    writes.put(MEMBER_CERTIFICATES, "ab".repeat(32), json!("cd").to_string());
    world.write_application(&writes);
    let report = world.audit(&MockConstitution::default());
    assert!(report.contradictions[0].what.contains(MEMBER_CERTIFICATES), "{:?}", report.contradictions);
}
