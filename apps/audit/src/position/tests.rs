//! The ledgers in these tests write accepted contracts directly. The audit reports that, and still gives the positions.

use application::terms::CONTRACT_TERMS;
use serde_json::{Value, json};

use super::*;
use crate::{
    PageOptions, Report, page,
    testing::{AuditExtras, MockConstitution, TestConsortium},
};

/// The time of the test ledger's signatures, and of its audit.
const NOW: &str = "2023-11-14T22:15:00Z";

fn accept(world: &mut TestConsortium, contract: &str, record: &Value) {
    world.write_record(ACCEPTED_CONTRACTS, contract, &json!({"data": "text"}));
    world.write_record(CONTRACT_TERMS, contract, record);
}

fn set_consent(world: &mut TestConsortium, contract: &str, status: &str) {
    let statuses = json!([[world.member_id(), status]]).to_string();
    world.write_record(EXECUTION, contract, &json!({"serializedMemberToStatusMap": statuses}));
}

/// Returns a ledger in which `one` was replaced by `two`.
fn replaced() -> TestConsortium {
    let mut world = TestConsortium::active();
    accept(&mut world, "one", &json!({"replacedBy": "two"}));
    accept(&mut world, "two", &json!({"terms": {"replaces": "one"}}));
    accept(&mut world, "unrelated", &json!({}));
    world
}

fn audit(world: &TestConsortium, contract: &str) -> Report {
    world.audit_with(&MockConstitution::default(), AuditExtras { contract: Some(contract), ..AuditExtras::default() })
}

fn describe(report: &Report) -> Vec<String> {
    report.positions.iter().map(|position| position.describe(&TimeZone::default())).collect()
}

#[test]
fn report_follows_a_replacement_to_its_withdrawal() {
    let mut world = replaced();
    set_consent(&mut world, "two", "disabled");
    let report = audit(&world, "one");
    let said = describe(&report);
    assert_eq!(said.len(), 2);
    assert_eq!(said[0], "“one” was replaced by “two”.");
    assert!(said[1].starts_with("“two” is suspended. “ada” ("), "{said:?}");
    assert!(said[1].contains("withdrew its consent on 2023-11-14 22:15:00 UTC (transaction 2."), "{said:?}");
    assert!(report.timeline.iter().any(|entry| entry.title.contains("its consent to execute contract “two”")));
    let html = page(&report, "", &PageOptions::default()).unwrap();
    assert!(html.contains(&said[1]) && !html.contains("remains in force"));

    let positions = json!(report.positions);
    assert_eq!(positions[0]["state"], "replaced");
    assert_eq!(positions[0]["replacedBy"], "two");
    assert_eq!(positions[1]["blockers"][0]["id"], world.member_id());
    assert_eq!(positions[1]["blockers"][0]["time"], NOW);
    assert_eq!(world.audit(&MockConstitution::default()).positions.len(), 3);
}

#[test]
fn inherited_withdrawal_keeps_its_transaction() {
    let mut world = replaced();
    set_consent(&mut world, "one", "disabled");
    let report = audit(&world, "two");
    assert_eq!(report.positions[0].state, ContractState::Suspended);
    assert!(report.positions[0].blockers[0].occasion.is_some());
    set_consent(&mut world, "two", "enabled");
    assert_eq!(audit(&world, "two").positions[0].state, ContractState::InForce);
}

#[test]
fn terms_decide_the_position() {
    for (terms, expected) in [
        (json!({}), "is in force, with no end date."),
        (json!({"validUntil": "2023-11-14T22:15:01Z"}), "is in force until 2023-11-14 22:15:01 UTC."),
        (json!({"validUntil": NOW}), "expired on 2023-11-14 22:15:00 UTC."),
        (json!({"parties": ["ab".repeat(32)]}), "is a party, but is not an active voting member."),
        (json!({"moon": true}), "has invalid records"),
    ] {
        let mut world = TestConsortium::active();
        accept(&mut world, "one", &json!({"terms": terms}));
        let said = describe(&audit(&world, "one")).concat();
        assert!(said.contains(expected), "{said}");
    }
}

#[test]
fn draft_is_not_in_force() {
    let mut world = TestConsortium::active();
    world.write_record(application::CONTRACTS, "one", &json!({"data": "text"}));
    assert_eq!(audit(&world, "one").positions[0].state, ContractState::Draft);
}

#[test]
fn cycle_of_replacements_lists_each_contract_once() {
    let mut world = replaced();
    world.write_record(CONTRACT_TERMS, "two", &json!({"replacedBy": "one"}));
    assert_eq!(audit(&world, "one").positions.len(), 2);
}
