use application::terms::VOTELESS_WITHDRAWALS;
use kv::WriteSet;

use super::*;
use crate::{
    Report,
    testing::{MockConstitution, TestConsortium},
};

/// Returns the writes that set the member's consent to the contract `c`, with the record of a signed message if given.
fn change(world: &TestConsortium, status: &str, record: Option<&str>) -> WriteSet {
    let statuses = json!([[world.member_id(), status]]).to_string();
    let mut writes = WriteSet::default();
    writes.put(EXECUTION, "c", json!({ "serializedMemberToStatusMap": statuses }).to_string());
    if let Some(record) = record {
        writes.put(SIGNED_CONSENT, world.member_id(), record.to_owned());
    }
    writes
}

fn signed(world: &TestConsortium, action: ConsentAction) -> String {
    world.consent_record(&world.consent_message(ConsentItem::Execution, action))
}

fn audit_after(mut world: TestConsortium, transactions: &[WriteSet]) -> Report {
    transactions.iter().for_each(|writes| world.write_application(writes));
    world.audit(&MockConstitution::default())
}

fn assert_reported(report: &Report, found: &str) {
    let [contradiction] = &report.contradictions[..] else { panic!("{found}: {:?}", report.contradictions) };
    assert!(contradiction.found.contains(found), "{found}: {contradiction:?}");
}

#[test]
fn signed_and_unsigned_changes_are_labelled() {
    let world = TestConsortium::active();
    let withdrawal = change(&world, "disabled", Some(&signed(&world, ConsentAction::Disable)));
    let unsigned = change(&world, "enabled", None);
    let report = audit_after(world, &[withdrawal, unsigned]);
    assert!(report.agrees, "{:?}", report.contradictions);
    assert_eq!(report.consent_changes, ConsentCounts { signed: 1, unsigned: 1 });
    let [.., withdrawal, unsigned] = &report.timeline[..] else { panic!("{:?}", report.timeline) };
    assert!(withdrawal.facts.is_empty() && withdrawal.checked.join(" ").contains("signature covers"));
    assert!(unsigned.facts[0].value.starts_with("none") && !unsigned.checked.join(" ").contains("signature"));
}

#[test]
fn change_must_be_the_signed_change() {
    type Alteration = fn(&mut ConsentMessage);
    let alterations: [(Alteration, &str); 4] = [
        (|message| message.action = ConsentAction::Disable, "other than the signed"),
        (|message| message.contract_id = "d".into(), "other than the signed"),
        (|message| message.item = ConsentItem::SealedText, "other than the signed"),
        (|message| message.service_key = "ab".repeat(32), "service"),
    ];
    for (alter, found) in alterations {
        let world = TestConsortium::active();
        let mut message = world.consent_message(ConsentItem::Execution, ConsentAction::Enable);
        alter(&mut message);
        let writes = change(&world, "enabled", Some(&world.consent_record(&message)));
        let report = audit_after(world, &[writes]);
        assert_reported(&report, found);
        assert_eq!(report.consent_changes.signed, 0);
    }
}

#[test]
fn message_must_be_signed_by_the_member() {
    let (world, other) = (TestConsortium::active(), TestConsortium::active());
    let message = world.consent_message(ConsentItem::Execution, ConsentAction::Enable);
    let writes = change(&world, "enabled", Some(&other.consent_record(&message)));
    assert_reported(&audit_after(world, &[writes]), "as its signer");
}

#[test]
fn replayed_or_delayed_consent_is_reported() {
    for (is_replay, found) in [(true, "used before"), (false, "before the member's withdrawal")] {
        let world = TestConsortium::active();
        let consent = change(&world, "enabled", Some(&signed(&world, ConsentAction::Enable)));
        let transactions = [consent.clone(), change(&world, "disabled", None), consent];
        assert_reported(&audit_after(world, &transactions[usize::from(!is_replay)..]), found);
    }
}

#[test]
fn signed_deletion_covers_only_the_named_secret() {
    for (deleted, is_signed) in [("key", true), ("other", false)] {
        let world = TestConsortium::active();
        let member = world.member_id();
        let message = world.consent_message(ConsentItem::Secret { name: "key".into() }, ConsentAction::Delete);
        let record = json!({ "secretId": format!("{member}_{deleted}"), "id": member, "idType": "member" });
        let mut writes = WriteSet::default();
        writes.put(DELETED_SECRETS, "c", record.to_string());
        writes.put(SIGNED_CONSENT, member, world.consent_record(&message));
        let report = audit_after(world, &[writes]);
        assert_eq!((report.agrees, report.consent_changes.signed == 1), (is_signed, is_signed));
    }
}

#[test]
fn voting_members_withdrawal_cannot_be_marked_as_voteless() {
    let world = TestConsortium::active();
    let mut writes = change(&world, "disabled", None);
    writes.put(VOTELESS_WITHDRAWALS, json!(["c", world.member_id()]).to_string(), "{}");
    let report = audit_after(world, &[writes]);
    assert_reported(&report, "{}");
    assert!(report.contradictions[0].what.starts_with(VOTELESS_WITHDRAWALS));
}

#[test]
fn d153_countersigners_withdrawal_needs_its_link() {
    use protocol::countersigning::{CHAIN, COUNTERSIGNERS, Link};

    for has_link in [false, true] {
        let world = TestConsortium::active();
        let member = world.member_id();
        let mut nomination = WriteSet::default();
        let signers = json!({ (&member): { "publicKey": "", "request": "" } });
        nomination.put(COUNTERSIGNERS, "c", signers.to_string());
        let mut withdrawal = change(&world, "disabled", None);
        if has_link {
            let link = Link { withdrawn_by: Some(member), ..Link::default() };
            withdrawal.put(&format!("{CHAIN}c"), "1", json!(link).to_string());
        }
        let found = format!("{:?}", audit_after(world, &[nomination, withdrawal]).contradictions);
        assert_eq!(found.contains("without its link"), !has_link, "{found}");
    }
}
