use application::RELEASES;
use kv::WriteSet;

use super::*;
use crate::{
    Report, Verdict,
    testing::{Forge, GENUINE, MockConstitution, TestConsortium},
};

fn audit_restart([restart, confirm]: [Forge<'_>; 2]) -> Report {
    let mut world = TestConsortium::witnessed();
    world.restart(restart);
    world.confirm(confirm);
    world.audit(&MockConstitution::default())
}

#[test]
fn restart_confirmation_is_listed_and_covers_prior_history() {
    let mut world = TestConsortium::witnessed();
    let last = world.last();
    world.restart(GENUINE);
    let restart = kv::TxId::new(last.view, last.seqno + 1);
    world.confirm(GENUINE);
    let by = kv::TxId::new(last.view, last.seqno + 3);
    let report = world.audit(&MockConstitution::default());
    assert_eq!(
        (report.verdict, report.recomputed.acknowledgements),
        (Verdict::Agrees, 2),
        "{:?}",
        report.contradictions
    );
    let member = &report.members[0];
    let witness = member.witness.as_ref().unwrap();
    assert_eq!((witness.up_to, &witness.by), (last.seqno, &by.to_string()));
    let told = report.timeline.iter().find(|entry| entry.seqno == by.seqno).unwrap();
    let expected = format!(
        "“ada” ({}) confirmed that nothing it had seen was missing after the restart in {restart}.",
        &member.id[..12]
    );
    assert_eq!((&told.title, told.checked.len()), (&expected, 1));
}

#[test]
fn forged_restart_confirmation_is_reported() {
    let member = |writes: &WriteSet| writes.map(RESUME_WITNESSES).unwrap().first_key_value().unwrap().0.clone();
    let change = |writes: &mut WriteSet, change: &dyn Fn(&mut Witness)| {
        let id = member(writes);
        let row = writes.get(RESUME_WITNESSES, &id).flatten().unwrap();
        let mut row: Witness = serde_json::from_slice(row).unwrap();
        change(&mut row);
        writes.put(RESUME_WITNESSES, id, serde_json::to_string(&row).unwrap());
    };
    let unsigned = |writes: &mut WriteSet| change(writes, &|row| row.request = None);
    let broken = |writes: &mut WriteSet| {
        change(writes, &|row| {
            // Corrupt the signature, which is at the end of the encoded request.
            let request = row.request.as_mut().unwrap();
            let at = request.len() - 8;
            let other = if request.as_bytes()[at] == b'A' { "B" } else { "A" };
            request.replace_range(at..=at, other);
        });
    };
    let removed = |writes: &mut WriteSet| writes.remove(RESUME_WITNESSES, member(writes));
    let nobody = |writes: &mut WriteSet| {
        let mut others = WriteSet::default();
        for (table, rows) in writes.maps().filter(|(table, _)| *table != RESUME_WITNESSES) {
            rows.iter().for_each(|(key, value)| others.set(table, key.clone(), value.clone()));
        }
        *writes = others;
    };
    for (says, forged) in [
        (RESUME_WITNESSES, [GENUINE, &unsigned as Forge<'_>]),
        ("signed request", [GENUINE, &broken]),
        (RESUME_WITNESSES, [GENUINE, &removed]),
    ] {
        let report = audit_restart(forged);
        assert_eq!(report.verdict, Verdict::Contradicts, "{says}");
        assert!(
            report.contradictions.iter().any(|contradiction| contradiction.what.contains(says)),
            "{says}: {:?}",
            report.contradictions
        );
        assert!(report.members[0].witness.as_ref().is_none_or(|witness| witness.up_to < 6), "{says}");
    }
    // A forged restart that requires no confirmations.
    let mut world = TestConsortium::witnessed();
    world.restart(&nobody);
    let report = world.audit(&MockConstitution::default());
    assert!(report.contradictions[0].what.contains(RESUME_WITNESSES), "{:?}", report.contradictions);
}

/// A member signs the restart record, so the signature confirms the history only if that record agrees with the rest of
/// the ledger.
#[test]
fn confirmation_of_wrong_root_covers_no_history() {
    let other_root = |writes: &mut WriteSet| {
        let record = writes.get(RESUMES, b"1").flatten().unwrap();
        let mut record = json(record);
        record["previousRoot"] = "00".into();
        writes.put(RESUMES, "1", record.to_string());
    };
    let report = audit_restart([&other_root, GENUINE]);
    assert!(report.contradictions[0].what.contains("Merkle root"), "{:?}", report.contradictions);
    assert_eq!(report.members[0].witness.as_ref().unwrap().by, "2.5");
}

#[test]
fn key_release_before_restart_confirmation_is_reported() {
    let mut world = TestConsortium::witnessed();
    let mut release = WriteSet::default();
    release.put(RELEASES, "c", r#"{"kind":"secret"}"#);
    let named = |world: &TestConsortium| {
        let report = world.audit(&MockConstitution::default());
        report.contradictions.iter().filter(|contradiction| contradiction.what == "key release to a clean room").count()
    };
    world.write_application(&release);
    world.restart(GENUINE);
    assert_eq!(named(&world), 0);
    world.write_application(&release);
    assert_eq!(named(&world), 1);
    world.confirm(GENUINE);
    world.write_application(&release);
    assert_eq!(named(&world), 1);
}

#[test]
fn d215_mode_switches_exactly_when_the_level_rises_to_9() {
    for (level, mode, agrees) in [
        (Some("9"), Some(r#""witnessed""#), true),
        (Some("9"), None, false),
        (Some("9"), Some(r#""recovery""#), false),
        (None, Some(r#""witnessed""#), false),
    ] {
        let mut world = TestConsortium::with_genesis(&|_, _| {}).activated();
        let mut writes = WriteSet::default();
        for (table, value) in [(FORMAT, level), (RESUME_MODE, mode)] {
            if let Some(value) = value {
                writes.put(table, UNIT_KEY.to_vec(), value);
            }
        }
        world.write_application(&writes);
        let report = world.audit(&MockConstitution::default());
        assert_eq!(report.verdict == Verdict::Agrees, agrees, "{level:?} {mode:?}: {:?}", report.contradictions);
    }
}

#[test]
fn d215_restart_before_the_switch_can_be_confirmed() {
    let mut world = TestConsortium::with_genesis(&|_, _| {}).activated();
    world.restart(GENUINE);
    world.confirm(GENUINE);
    let report = world.audit(&MockConstitution::default());
    assert_eq!(report.verdict, Verdict::Agrees, "{:?}", report.contradictions);
}
