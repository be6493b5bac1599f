use application::ACCEPTED_CONTRACTS;

use super::*;
use crate::{
    Report, Verdict,
    testing::{Forge, GENUINE, MockConstitution, TestConsortium},
};

/// Audits a recovery in which the three callbacks can tamper with the begin, share and end steps.
fn audit_recovery([begin, share, end]: [Forge<'_>; 3]) -> Report {
    let mut world = TestConsortium::open();
    let earlier = world.recover(begin);
    world.transition_to_open(Some(&earlier));
    world.share(share);
    world.complete(end);
    world.audit(&MockConstitution::default())
}

#[test]
fn genuine_recovery_is_described_and_confirmed() {
    let mut world = TestConsortium::open();
    let last = world.last();
    for _ in 0..2 {
        let earlier = world.recover(GENUINE);
        world.transition_to_open(Some(&earlier));
        world.share(GENUINE);
        world.complete(GENUINE);
    }
    let report = world.audit(&MockConstitution::default());
    assert_eq!(report.verdict, Verdict::Agrees, "{:?}", report.contradictions);
    let steps: Vec<_> = report.timeline.iter().filter(|entry| entry.kind == Kind::Recovery).collect();
    assert_eq!(steps.len(), 6);
    let member = &report.members[0].id[..12];
    assert_eq!(
        [&steps[0].title, &steps[1].title, &steps[2].title],
        [
            &format!(
                "The service was recovered from its ledger up to transaction {last}, with a new service identity."
            ),
            &format!("“ada” ({member}) submitted a recovery share (1 of 1)."),
            &format!("The recovery was completed with shares from “ada” ({member}), and the service was opened."),
        ]
    );
    assert!(steps[1].unchecked[0].contains("signature cannot be verified"));
    assert!(steps.iter().all(|step| step.checked.len() + step.unchecked.len() == 1), "{steps:?}");
    assert!(report.timeline.iter().any(|entry| entry.title.ends_with("proposed to open the service.")));
}

#[test]
fn forged_recovery_is_reported() {
    let accept = |writes: &mut WriteSet| writes.put(ACCEPTED_CONTRACTS, "trial", "{}");
    let rejoin = |writes: &mut WriteSet| writes.put(tables::NODES_SNP_HOST_DATA, "ff", r#""""#);
    let data = |writes: &mut WriteSet| writes.put(tables::MEMBERS_INFO, "ff", r#"{"status":"Active"}"#);
    let count = |writes: &mut WriteSet| {
        let info = writes.get(tables::SERVICE_INFO, &UNIT_KEY).flatten().unwrap().clone();
        let text = String::from_utf8_lossy(&info).replace(r#""recovery_count":1"#, r#""recovery_count":7"#);
        writes.put(tables::SERVICE_INFO, UNIT_KEY.to_vec(), text);
    };
    let stranger = |writes: &mut WriteSet| {
        let (id, value) = writes.map(SUBMITTED).unwrap().first_key_value().unwrap();
        let id = id.clone();
        let value = value.clone().unwrap();
        *writes = WriteSet::default();
        writes.put(SUBMITTED, "ab".repeat(32), value);
        assert_ne!(id, "ab".repeat(32));
    };
    for (says, steps) in [
        (ACCEPTED_CONTRACTS, [&accept as Forge<'_>, GENUINE, GENUINE]),
        (tables::MEMBERS_INFO, [&data, GENUINE, GENUINE]),
        (tables::SERVICE_INFO, [&count, GENUINE, GENUINE]),
        (ACCEPTED_CONTRACTS, [GENUINE, &accept, GENUINE]),
        ("submitted recovery share", [GENUINE, &stranger, GENUINE]),
        (ACCEPTED_CONTRACTS, [GENUINE, GENUINE, &accept]),
        (tables::NODES_SNP_HOST_DATA, [GENUINE, GENUINE, &rejoin]),
    ] {
        let report = audit_recovery(steps);
        assert_eq!(report.verdict, Verdict::Contradicts, "{says}");
        assert!(
            report.contradictions.iter().any(|contradiction| contradiction.what.contains(says)),
            "{says}: {:?}",
            report.contradictions
        );
    }
}

#[test]
fn recovery_without_shares_or_vote_is_reported() {
    let mut world = TestConsortium::open();
    let earlier = world.recover(GENUINE);
    world.transition_to_open(Some(&earlier));
    world.complete(GENUINE);
    let report = world.audit(&MockConstitution::default());
    let found = &report.contradictions[0];
    assert_eq!(
        (found.what.as_str(), found.expected.as_str(), found.found.as_str()),
        ("number of submitted recovery shares", "at least 1", "0")
    );

    let mut world = TestConsortium::open();
    world.recover(&|writes| {
        let info = writes.get(tables::SERVICE_INFO, &UNIT_KEY).flatten().unwrap().clone();
        let text = String::from_utf8_lossy(&info).replace("Recovering", "WaitingForRecoveryShares");
        writes.put(tables::SERVICE_INFO, UNIT_KEY.to_vec(), text);
    });
    let report = world.audit(&MockConstitution::default());
    assert!(
        report.contradictions.iter().any(|contradiction| contradiction.what.contains(tables::SERVICE_INFO)),
        "{:?}",
        report.contradictions
    );
}
