use std::path::PathBuf;

use kv::WriteSet;
use protocol::tables::{ACCEPTED_USER_DOCUMENTS, POLICIES};
use serde_json::{Value, json};

use super::*;
use crate::{
    people::{PortalAuditLog, PortalSigner},
    testing::{AuditExtras, MockConstitution, TestConsortium},
};

fn checklist_with_all_facts() -> Checklist {
    let rows = [
        json!("whole"),
        json!({"kept": 0}),
        json!({"kept": 365}),
        json!("protected"),
        json!("program"),
        json!("fresh"),
        json!("proven"),
        json!("released"),
        json!("stopped"),
        json!("reviewed"),
        json!("questions"),
        json!("decided"),
        json!("people"),
        json!("reported"),
        json!({"rehearsed": 365}),
    ];
    let rows = rows.map(|fact| json!({"number": fact.to_string(), "asks": "", "facts": [fact]}));
    let list = json!({"title": "", "source": "", "date": "", "rows": rows});
    Checklist::parse(list.to_string().as_bytes()).unwrap()
}

fn answers(world: &TestConsortium, records: &[PortalAuditLog]) -> ChecklistAnswers {
    let lists = [checklist_with_all_facts()];
    let audited = AuditExtras { checklists: &lists, portal_records: records, ..AuditExtras::default() };
    let mut report = world.audit_with(&MockConstitution::default(), audited);
    report.checklists.remove(0)
}

fn answer_for(answers: &ChecklistAnswers, fact: &str) -> ChecklistAnswer {
    let row = answers.rows.iter().find(|row| row.number.contains(fact));
    row.unwrap().answer
}

#[test]
fn built_in_checklists_parse_and_invalid_ones_are_rejected() {
    for (name, text) in BUILT_IN {
        let list = Checklist::parse(text.as_bytes()).unwrap_or_else(|why| panic!("{name}: {why}"));
        assert_eq!(Checklist::named(name), Some(list));
    }
    assert_eq!(Checklist::named("other"), None);
    let with_rows = |rows: Value| json!({"title": "", "source": "", "date": "", "rows": rows}).to_string();
    for (text, says) in [
        ("[".to_owned(), "not valid JSON"),
        (with_rows(json!([])), "rows: a checklist must have 1 to 2000 rows, but this one has 0"),
        (with_rows(json!([{"number": "1", "asks": ""}])), "rows[0]: requirement \"1\" has no evidence"),
        (
            with_rows(json!([{"number": "1", "asks": "", "facts": ["hole"]}])),
            "rows[0].facts[0]: unknown variant `hole`, expected one of `whole`",
        ),
        (with_rows(json!([{"number": "1", "asks": "", "fact": []}])), "unknown field `fact`"),
        (" ".repeat(MAX_BYTES as usize + 1), "but the limit is"),
    ] {
        let why = Checklist::parse(text.as_bytes()).unwrap_err().to_string();
        assert!(why.contains(says), "{says}: {why}");
    }
}

#[test]
fn unused_service_yields_no_case_answers() {
    let answers = answers(&TestConsortium::active(), &[]);
    for fact in [
        "program",
        "fresh",
        "proven",
        "released",
        "stopped",
        "reviewed",
        "questions",
        "decided",
        "reported",
        "rehearsed",
    ] {
        assert_eq!(answer_for(&answers, fact), ChecklistAnswer::NoCase, "{fact}");
    }
    for (fact, answer) in [
        ("whole", ChecklistAnswer::Shown),
        ("\"kept\":0", ChecklistAnswer::Shown),
        ("\"kept\":365", ChecklistAnswer::NotShown),
        ("protected", ChecklistAnswer::NotShown),
        ("people", ChecklistAnswer::NotShown),
    ] {
        assert_eq!(answer_for(&answers, fact), answer, "{fact}");
    }
}

#[test]
fn row_is_shown_only_if_the_ledger_shows_all_of_it() {
    let by_hand = json!({"auditor": "The system was validated."});
    let cases = [
        (json!({"facts": ["whole", "decided"]}), ChecklistAnswer::Shown),
        (json!({"facts": ["whole"], "byHand": by_hand}), ChecklistAnswer::PartlyShown),
        (json!({"facts": ["whole", "stopped"]}), ChecklistAnswer::NoCase),
        (json!({"facts": ["whole", "questions"], "byHand": by_hand}), ChecklistAnswer::NoCase),
        (json!({"facts": ["whole", "protected", "program"], "byHand": by_hand}), ChecklistAnswer::NotShown),
        (json!({"facts": ["whole"], "gap": "Nothing is deleted."}), ChecklistAnswer::NotShown),
        (json!({ "byHand": by_hand }), ChecklistAnswer::ByHand),
    ];
    let (mut rows, expected): (Vec<Value>, Vec<ChecklistAnswer>) = cases.into_iter().unzip();
    for row in &mut rows {
        row["number"] = "1".into();
        row["asks"] = "".into();
    }
    let own = json!({"title": "", "source": "", "date": "", "rows": rows}).to_string();
    let mut lists = vec![Checklist::parse(own.as_bytes()).unwrap()];
    lists.extend(Checklist::names().filter_map(Checklist::named));
    let audited = AuditExtras { checklists: &lists, ..AuditExtras::default() };
    let report = world_with_accepted_proposal().audit_with(&MockConstitution::default(), audited);
    let (own, built_in) = report.checklists.split_first().unwrap();
    assert_eq!(own.rows.iter().map(|row| row.answer).collect::<Vec<_>>(), expected);
    for list in built_in {
        assert_eq!(list.count(&ChecklistAnswer::Shown), 0, "a new service has met no requirement: {list:?}");
    }
}

#[test]
fn unsigned_tail_marks_every_row_not_shown() {
    let mut world = world_with_accepted_proposal();
    assert_eq!(answer_for(&answers(&world, &[]), "decided"), ChecklistAnswer::Shown);
    world.commit(&WriteSet::default());
    let answered = answers(&world, &[]);
    assert_eq!(answered.count(&ChecklistAnswer::NotShown), answered.rows.len());
}

#[test]
fn unsigned_approval_is_not_a_signed_decision() {
    let mut world = world_with_accepted_proposal();
    let mut accepted = WriteSet::default();
    accepted.put(ACCEPTED_USER_DOCUMENTS, "wards", r#"{"contractId":"c"}"#);
    world.write_application(&accepted);
    let answered = answers(&world, &[]);
    assert_eq!(
        (answer_for(&answered, "whole"), answer_for(&answered, "decided")),
        (ChecklistAnswer::Shown, ChecklistAnswer::NotShown)
    );
}

fn world_with_accepted_proposal() -> TestConsortium {
    let rules = MockConstitution::default();
    let mut world = TestConsortium::active();
    let proposal = world.propose(&rules);
    world.vote(&rules, &proposal);
    world
}

#[test]
fn portal_audit_log_identifies_signing_users() {
    let world = world_with_accepted_proposal();
    let signer = |person: &str| PortalSigner { name: person.into(), ..PortalSigner::default() };
    let record = |transactions: &[&str]| PortalAuditLog {
        members: vec![world.member_id()],
        from: "2000-01-01T00:00:00Z".into(),
        until: "2100-01-01T00:00:00Z".into(),
        signers: transactions.iter().map(|at| ((*at).to_owned(), signer("Lin"))).collect(),
    };
    assert_eq!(answer_for(&answers(&world, &[record(&["2.5", "2.7", "2.9"])]), "people"), ChecklistAnswer::Shown);
    let answered = answers(&world, &[record(&["2.5", "2.9"])]);
    assert_eq!(
        (answer_for(&answered, "people"), answer_for(&answered, "decided")),
        (ChecklistAnswer::NotShown, ChecklistAnswer::Shown)
    );
}

#[test]
fn contradiction_marks_every_row_not_shown() {
    let mut world = world_with_accepted_proposal();
    let mut forged = WriteSet::default();
    forged.put(format!("{POLICIES}c").as_str(), "claim", "[1]");
    world.write_application(&forged);
    let answered = answers(&world, &[]);
    assert!(answered.rows.iter().all(|row| row.answer == ChecklistAnswer::NotShown));
    let first = &answered.rows[0].findings[0];
    assert_eq!(first.transaction.as_deref(), Some("2.11"), "{first:?}");
}

#[test]
fn entries_file_has_one_line_per_timeline_entry() {
    let directory = tempfile::tempdir().unwrap();
    let file: PathBuf = directory.path().join("entries.jsonl");
    let audited = AuditExtras { entries: Some(&file), ..AuditExtras::default() };
    let report = world_with_accepted_proposal().audit_with(&MockConstitution::default(), audited);
    let lines = std::fs::read_to_string(&file).unwrap();
    let lines: Vec<Value> = lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(lines, report.timeline.iter().map(|entry| json!(entry)).collect::<Vec<_>>());
}
