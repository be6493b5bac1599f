//! Tests that audit complete ledgers, both genuine and forged.

use std::{
    sync::{Condvar, Mutex},
    time::Duration,
};

use kv::{UNIT_KEY, WriteSet};
use ledger::tables;
use sandbox::{Budget, Call, Engine, ScriptError, ScriptOutcome, Tables};

use crate::{
    Kind, PageOptions, Report, Verdict, page,
    testing::{GenesisChange, MockConstitution, TestConsortium},
};

fn world_with_accepted_proposal(rules: &MockConstitution) -> TestConsortium {
    let mut world = TestConsortium::active();
    let proposal = world.propose(&MockConstitution::default());
    world.vote(rules, &proposal);
    world
}

/// Returns the passed checks and the unverified parts of the report's vote entry.
fn vote_checks(report: &Report) -> (String, String) {
    let vote = report.timeline.iter().find(|entry| entry.kind == Kind::Vote).unwrap();
    (vote.checked.join(" "), vote.unchecked.join(" "))
}

#[test]
fn genuine_ledger_passes_audit() {
    let report = world_with_accepted_proposal(&MockConstitution::default()).audit(&MockConstitution::default());
    assert_eq!((report.verdict, report.agrees), (Verdict::Agrees, true), "{:?}", report.contradictions);
    assert_eq!((report.recomputed.proposals, report.recomputed.ballots, report.recomputed.failed), (1, 1, 0));
    let (checked, unchecked) = vote_checks(&report);
    assert!(checked.contains("Replaying the decision under") && unchecked.is_empty());
    assert!(page(&report, "", &PageOptions::default()).unwrap().contains("No inconsistencies found.</strong>"));
}

#[test]
fn requests_recorded_without_payload_are_verified() {
    let rules = MockConstitution::default();
    let mut world = TestConsortium::active();
    world.detaches = true;
    let proposal = world.propose(&rules);
    world.vote(&rules, &proposal);
    let report = world.audit(&rules);
    assert_eq!((report.verdict, report.agrees), (Verdict::Agrees, true), "{:?}", report.contradictions);
    assert_eq!((report.recomputed.proposals, report.recomputed.ballots, report.recomputed.failed), (1, 1, 0));
    assert!(vote_checks(&report).0.contains("Replaying the decision under"));
}

/// Founding members review only the members and the constitution, so the first transaction must contain no other record
/// that has an effect.
#[test]
fn genesis_may_contain_only_members_and_rules() {
    let active = |writes: &mut WriteSet, member: &str| {
        let record = writes.get(tables::MEMBERS_INFO, member.as_bytes()).flatten().unwrap().clone();
        let text = String::from_utf8_lossy(&record).replace("Accepted", "Active");
        writes.put(tables::MEMBERS_INFO, member.to_owned(), text);
    };
    let acknowledged = |writes: &mut WriteSet, member: &str| {
        writes.put(tables::MEMBERS_ACKS, member.to_owned(), r#"{"state_digest":"ab"}"#);
    };
    let forgeries: [(&str, GenesisChange<'_>); 8] = [
        (application::ACCEPTED_CONTRACTS, &|writes, _| writes.put(application::ACCEPTED_CONTRACTS, "trial", "{}")),
        (tables::PROPOSALS, &|writes, _| writes.put(tables::PROPOSALS, "ab", "{}")),
        (tables::PROPOSALS_INFO, &|writes, _| writes.put(tables::PROPOSALS_INFO, "ab", r#"{"state":"Open"}"#)),
        ("public:cgs.releases", &|writes, _| writes.put("public:cgs.releases", "trial", "{}")),
        (tables::NODES_INFO, &|writes, _| writes.put(tables::NODES_INFO, "ff".repeat(32), r#"{"status":"Trusted"}"#)),
        ("private tables", &|writes, _| writes.put("secrets", "key", "known")),
        (tables::MEMBERS_INFO, &active),
        (tables::MEMBERS_ACKS, &acknowledged),
    ];
    for (says, forge) in forgeries {
        let report = TestConsortium::with_genesis(forge).audit(&MockConstitution::default());
        assert_eq!(report.verdict, Verdict::Contradicts, "{says}");
        let first = &report.contradictions[0];
        assert!(first.seqno == Some(1) && first.what.contains(says), "{says}: {first:?}");
    }
    assert_eq!(TestConsortium::with_genesis(&|_, _| {}).audit(&MockConstitution::default()).contradictions, []);
    let without_rules =
        TestConsortium::with_genesis(&|writes, _| writes.put(tables::CONSTITUTION, UNIT_KEY.as_slice(), "{}"));
    let report = without_rules.audit(&MockConstitution::default());
    assert!(report.contradictions[0].found.contains(tables::CONSTITUTION), "{:?}", report.contradictions);
}

/// Unlike in CCF, a node's signature alone is not sufficient.
#[test]
fn node_signature_without_service_signature_is_reported() {
    let mut world = TestConsortium::active();
    world.sign(false);
    let report = world.audit(&MockConstitution::default());
    assert_eq!((report.contradictions.len(), report.contradictions[0].seqno), (1, Some(7)));
    assert_eq!(report.ledger.covered.as_deref(), Some("2.6"));
}

#[test]
fn starved_replay_is_retried_then_reported_as_unchecked() {
    let world = world_with_accepted_proposal(&MockConstitution::default());
    let witness = |report: &Report| report.members[0].witness.clone().unwrap().by;
    for error in [ScriptError::Starved, ScriptError::Busy { limit: 1 }] {
        let report = world.audit(&MockConstitution::failing(2, "vote", &error));
        assert_eq!((report.verdict, witness(&report).as_str()), (Verdict::Agrees, "2.9"));
    }
    // A member's vote vouches for the preceding ledger history only if the audit could replay both the vote and the
    // proposal whose ID it signs.
    for function in ["vote", "validate"] {
        let report = world.audit(&MockConstitution::failing(4, function, &ScriptError::Starved));
        assert_eq!((report.verdict, report.agrees), (Verdict::NotFullyChecked, false));
        assert_eq!((report.recomputed.failed, witness(&report).as_str()), (1, "2.5"), "{function}");
        assert!(report.timeline.iter().any(|entry| entry.unchecked.concat().contains("too busy")));
        let page = page(&report, "", &PageOptions::default()).unwrap();
        assert!(page.contains("Not fully verified.") && !page.contains("No inconsistencies found.</strong>"));
    }
}

/// Scripts with a recorded limit failure are not replayed, and the report must say so (D39, D41).
#[test]
fn recorded_limit_failures_are_reported_as_unverified() {
    let world = world_with_accepted_proposal(&MockConstitution::failing(1, "vote", &ScriptError::TimeLimit));
    let report = world.audit(&MockConstitution::default());
    assert_eq!((report.verdict, report.recomputed.limited), (Verdict::Agrees, 1), "{:?}", report.contradictions);
    let (checked, unchecked) = vote_checks(&report);
    assert!(!checked.contains("Replaying the decision under"), "{checked}");
    assert!(unchecked.starts_with("Not verified, because the ledger records that a script exceeded"), "{unchecked}");
    assert!(
        page(&report, "", &PageOptions::default())
            .unwrap()
            .contains("No inconsistencies found, but some decisions could only be partly verified.")
    );
}

/// Nodes before 0.4 recorded most failed allocations as exceptions, and their ledgers must still replay.
#[test]
fn d199_failed_allocation_replays_as_it_was_recorded() {
    let thrown = ScriptError::Threw { reason: "null".into(), trace: None };
    let exhausted = ScriptError::MemoryExhausted { reason: "null".into(), trace: None };
    for function in ["vote", "apply"] {
        for (recorded, limited) in [(&thrown, 0), (&exhausted, 1)] {
            let world = world_with_accepted_proposal(&MockConstitution::failing(1, function, recorded));
            let report = world.audit(&MockConstitution::failing(1, function, &exhausted));
            let found = (report.verdict, report.recomputed.limited);
            assert_eq!(found, (Verdict::Agrees, limited), "{function}: {:?}", report.contradictions);
        }
    }
}

/// A script engine that blocks each script until two are running concurrently or a timeout passes.
#[derive(Default)]
struct RendezvousEngine {
    rules: MockConstitution,
    /// The number of scripts running now, and the peak so far.
    running: Mutex<(u32, u32)>,
    changed: Condvar,
}

impl Engine for RendezvousEngine {
    fn run(
        &self,
        caller: &str,
        call: &Call,
        tables: &mut dyn Tables,
        budget: &mut Budget,
    ) -> Result<ScriptOutcome, ScriptError> {
        let mut running = self.running.lock().unwrap();
        running.0 += 1;
        running.1 = running.1.max(running.0);
        self.changed.notify_all();
        let waited = self.changed.wait_timeout_while(running, Duration::from_secs(5), |(_, most)| *most < 2);
        waited.unwrap().0.0 -= 1;
        self.rules.run(caller, call, tables, budget)
    }
}

#[test]
#[ignore = "needs two processors"]
fn decisions_are_replayed_in_parallel() {
    let engine = RendezvousEngine::default();
    let report = world_with_accepted_proposal(&MockConstitution::default()).audit(&engine);
    assert!(report.agrees, "{:?}", report.contradictions);
    assert_eq!(engine.running.into_inner().unwrap(), (0, 2));
}
