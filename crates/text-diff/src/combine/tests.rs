use std::time::Duration;

use nix::time::ClockId;
use serde_json::json;

use super::*;

/// Merges three versions, resolving every conflict in favour of `theirs`. Returns the result and the conflicts.
fn combine_preferring_theirs(base: &Value, mine: &Value, theirs: &Value) -> (Value, Vec<Conflict>) {
    let mut conflicts = Vec::new();
    let mut decide = |conflict: &Conflict| {
        conflicts.push(conflict.clone());
        Decision::Theirs
    };
    (combine(base, mine, theirs, &mut decide).unwrap(), conflicts)
}

fn text(clauses: &[&str]) -> Value {
    clauses.join("\n\n").into()
}

#[test]
fn only_clauses_changed_by_both_sides_conflict() {
    let base = text(&["Purpose.", "Data.", "No group below 5 people.", "Matching by number.", "Supervision."]);
    let mine =
        text(&["Purpose.", "Data.", "No group below 20 people.", "Matching by number, then deleted.", "Supervision."]);
    let theirs = text(&[
        "Purpose.",
        "Data.",
        "No group below 10 people.",
        "Matching by number.",
        "All data are gone after 14 days.",
        "Supervision.",
    ]);
    let (merged, conflicts) = combine_preferring_theirs(&base, &mine, &theirs);
    let expected = text(&[
        "Purpose.",
        "Data.",
        "No group below 10 people.",
        "Matching by number, then deleted.",
        "All data are gone after 14 days.",
        "Supervision.",
    ]);
    assert_eq!(merged, expected);
    let [conflict] = conflicts.as_slice() else { panic!("{conflicts:?}") };
    assert_eq!((conflict.clause.as_deref(), conflict.mine.as_deref()), (Some("3"), Some("No group below 20 people.")));
    assert_eq!(conflict.before.as_deref(), Some("No group below 5 people."));
}

#[test]
fn clauses_inserted_at_same_position_conflict() {
    let (merged, conflicts) =
        combine_preferring_theirs(&json!("a\n\nb\n"), &json!("a\n\nb\n\nmine\n"), &json!("a\n\nb\n\ntheirs\n"));
    assert_eq!(merged, json!("a\n\nb\n\ntheirs\n"));
    assert_eq!((conflicts[0].clause.as_deref(), conflicts[0].before.as_deref(), conflicts.len()), (Some("2"), None, 1));
}

#[test]
fn removed_clause_conflicts_with_edited_clause() {
    let base = text(&["a", "the second clause", "c"]);
    let mine = text(&["a", "c"]);
    let (merged, conflicts) =
        combine_preferring_theirs(&base, &mine, &text(&["a", "the second clause is longer", "c"]));
    assert_eq!((merged, conflicts[0].mine.as_deref()), (text(&["a", "the second clause is longer", "c"]), None));
    let (merged, conflicts) = combine_preferring_theirs(&base, &mine, &text(&["A", "the second clause", "c"]));
    assert_eq!((merged, conflicts.len()), (text(&["A", "c"]), 0));
}

#[test]
fn rewritten_clause_is_resolved_as_whole() {
    let base = text(&["Purpose.", "Ada pays ten euros.", "Supervision."]);
    let mine = text(&["Purpose.", "Ada pays twenty euros.", "Supervision."]);
    let theirs = text(&["Purpose.", "Nobody owes money.", "Birch gets coffee.", "Supervision."]);
    let (merged, conflicts) = combine_preferring_theirs(&base, &mine, &theirs);
    assert_eq!(merged, theirs);
    let conflict = &conflicts[0];
    assert_eq!(
        (conflicts.len(), conflict.before.as_deref(), conflict.theirs.as_deref()),
        (1, Some("Ada pays ten euros."), Some("Nobody owes money.\n\nBirch gets coffee."))
    );
    assert_eq!(combine(&base, &mine, &theirs, &mut |_| Decision::Mine).unwrap(), mine);
}

#[test]
fn moved_clause_keeps_edit_from_other_side() {
    let base = text(&["Purpose.", "Ada pays ten euros.", "Data.", "Supervision."]);
    let mine = text(&["Purpose.", "Data.", "Supervision.", "Ada pays ten euros."]);
    let theirs = text(&["Purpose.", "Ada pays twenty euros.", "Data.", "Supervision."]);
    let expected = text(&["Purpose.", "Data.", "Supervision.", "Ada pays twenty euros."]);
    assert_eq!(combine_preferring_theirs(&base, &mine, &theirs), (expected.clone(), vec![]));
    assert_eq!(combine_preferring_theirs(&base, &theirs, &mine), (expected, vec![]));
    let elsewhere = text(&["Ada pays ten euros.", "Purpose.", "Data.", "Supervision."]);
    // If both sides move a clause, the position in `mine` wins.
    assert_eq!(combine_preferring_theirs(&base, &mine, &elsewhere), (mine, vec![]));
}

/// Returns a randomly edited copy of `base`. Each clause contains a number, which shows the base clause that it derives
/// from.
fn random_edit(base: &[String], author: &str, random: &mut impl FnMut(usize) -> usize) -> Vec<String> {
    let mut changed = Vec::new();
    for (at, clause) in base.iter().enumerate() {
        match random(12) {
            0 => {}
            1 => changed.push(format!("{clause} and {author}")),
            2 => changed.push(format!("#{at} {author}-a {author}-b {author}-c {author}-d")),
            3 => changed.extend([clause.clone(), format!("new-{at} of {author}")]),
            4 => changed.extend([
                format!("#{at} {author}-a {author}-b {author}-c {author}-d"),
                format!("new-{at} of {author}"),
            ]),
            _ => changed.push(clause.clone()),
        }
    }
    // Do not move a clause if the copy contains a rewritten clause, because a clause that was both rewritten and moved
    // cannot be traced to its origin.
    let is_rewritten = changed.iter().any(|clause| clause.contains("-a "));
    if changed.len() > 2 && !is_rewritten && random(2) == 0 {
        let moved = changed.remove(random(changed.len()));
        changed.insert(random(changed.len() + 1), moved);
    }
    changed
}

#[test]
fn merge_never_loses_or_duplicates_clauses() {
    let mut state = 1_u64;
    let mut random = |below: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        usize::try_from(state >> 33).unwrap() % below
    };
    for _ in 0..5000 {
        let length = 1 + random(6);
        let base: Vec<String> = (0..length).map(|at| format!("#{at} one-{at} two-{at} three-{at} four-{at}")).collect();
        let [mine, theirs] = ["me", "you"].map(|author| random_edit(&base, author, &mut random));
        let document = |clauses: &[String]| Value::from(clauses.join("\n\n"));
        let versions = [&base, &mine, &theirs].map(|clauses| document(clauses));
        let [before, my_text, their_text] = &versions;
        for (decision, chosen) in [(Decision::Mine, &mine), (Decision::Theirs, &theirs)] {
            let merged = combine(before, my_text, their_text, &mut |_| decision.clone()).unwrap();
            let merged: Vec<&str> = merged.as_str().unwrap().split("\n\n").collect();
            let shown = || format!("{base:#?}\n{mine:#?}\n{theirs:#?}\n{decision:?}: {merged:#?}");
            for clause in chosen.iter().filter(|clause| !base.contains(clause)) {
                assert!(merged.contains(&clause.as_str()), "{clause} is lost:\n{}", shown());
            }
            for at in 0..length {
                let own = format!("#{at} ");
                let count = merged.iter().filter(|clause| clause.starts_with(&own)).count();
                assert!(count <= 1, "{own} is doubled:\n{}", shown());
            }
        }
    }
}

#[test]
fn renumbering_causes_no_conflict() {
    let base = "1. Purpose\n2. Data stay\n";
    let mine = "1. Purpose\n2. A new clause\n3. Data stay\n";
    let (merged, conflicts) = combine_preferring_theirs(&base.into(), &mine.into(), &"1. Purpose\n2. Data go\n".into());
    assert_eq!((merged, conflicts.len()), ("1. Purpose\n2. A new clause\n3. Data go\n".into(), 0));
}

#[test]
fn json_is_merged_field_by_field() {
    let of = |days: u32, epsilon: f64| json!({"data": {"days": days, "epsilon": epsilon}, "list": [1, {"a": 1}]});
    let base = of(90, 1.0);
    let mut theirs = of(30, 2.0);
    theirs["list"][1]["a"] = 2.into();
    let (merged, conflicts) = combine_preferring_theirs(&base, &of(60, 1.0), &theirs);
    assert_eq!(merged, theirs);
    let conflict = &conflicts[0];
    assert_eq!((conflicts.len(), conflict.path.join("."), conflict.clause.as_deref()), (1, "data.days".into(), None));
    let decide = |text: &str| {
        let text = text.to_owned();
        combine(&base, &of(60, 1.0), &theirs, &mut |_| Decision::Text(text.clone()))
    };
    assert_eq!(decide("45").unwrap()["data"]["days"], 45);
    assert_eq!(decide(" ").unwrap()["data"].get("days"), None);
    assert!(decide("about 45").unwrap_err().starts_with("the value is not valid JSON"));
}

#[test]
fn conflict_can_be_resolved_with_custom_text() {
    let versions = ["one\ntwo", "one\ntwo mine", "one\ntwo theirs"].map(Value::from);
    let [base, mine, theirs] = &versions;
    let merged = |decision: Decision| combine(base, mine, theirs, &mut |_| decision.clone()).unwrap();
    assert_eq!(merged(Decision::Text("two of both\n".into())), "one\ntwo of both");
    assert_eq!(merged(Decision::Mine), *mine);
    assert_eq!(merged(Decision::Text(String::new())), "one");
}

/// Returns the result of `work` and its CPU time. The elapsed time would include the turns of other tests.
fn with_cpu_time<T>(work: impl FnOnce() -> T) -> (T, Duration) {
    let now = || ClockId::CLOCK_THREAD_CPUTIME_ID.now().unwrap();
    let started = now();
    let result = work();
    (result, (now() - started).into())
}

#[test]
fn long_unrelated_texts_are_merged_in_bounded_time() {
    let text = |step: usize| Value::from((0..20_000).map(|n| format!("{}\n", n * step % 20_011)).collect::<String>());
    let ((merged, _), spent) = with_cpu_time(|| combine_preferring_theirs(&text(7), &text(11), &text(4861)));
    assert!(merged.is_string() && spent.as_secs() < 30, "{spent:?}");
}

/// Generates `count` clauses of `words` words each, with a word order that depends on `seed`.
fn long_clauses(count: usize, words: usize, seed: usize) -> Value {
    let clause = |number: usize| {
        let words = (0..words).map(|at| format!("word{}", (at + number * words) * seed % 5003));
        format!("{number}. {}\n\n", words.collect::<Vec<_>>().join(" "))
    };
    (1..=count).map(clause).collect::<String>().into()
}

#[test]
fn long_clauses_rewritten_by_both_sides_merge_quickly() {
    let base = long_clauses(19, 4000, 7);
    let mine = long_clauses(20, 4000, 11);
    let theirs = long_clauses(18, 4000, 4861);
    let ((merged, conflicts), spent) = with_cpu_time(|| combine_preferring_theirs(&base, &mine, &theirs));
    assert!(spent.as_secs() < 5, "{spent:?}");
    assert!(merged.is_string() && !conflicts.is_empty());
    assert_eq!(combine_preferring_theirs(&base, &mine, &theirs), (merged, conflicts));
}

#[test]
fn strings_in_document_share_one_work_budget() {
    // Each side removes 20 lines and adds 20, so one merge costs 40 × 40 units of work.
    let [base, mine, theirs] = ["", "mine", "theirs"].map(|author| format!("{author}\n").repeat(20));
    let mut effort = 3 * 40 * 40 - 1;
    let mut merge = |texts| merge_lines(texts, &mut effort).is_some();
    assert_eq!([(); 3].map(|()| merge([&base, &mine, &theirs])), [true, true, false]);
    assert!(merge(["a\nb\n", "A\nb\n", "a\nb\n"]));
}

fn merged(base: &Value, mine: &Value, theirs: &Value) -> MergeOutcome {
    merge(base, mine, theirs, "version 2.9")
}

#[test]
fn changes_to_different_fields_are_merged() {
    let base = json!({"a": 1, "b": {"c": 1, "d": [1]}, "gone": 0, "text": "x\ny\nz\n"});
    let mine = json!({"a": 2, "b": {"c": 1, "d": [1]}, "gone": 0, "text": "X\ny\nz\n", "mine": 1});
    let theirs = json!({"a": 1, "b": {"c": 1, "d": [1, 2]}, "text": "x\ny\nZ\n", "theirs": 1});
    let both = json!({"a": 2, "b": {"c": 1, "d": [1, 2]}, "text": "X\ny\nZ\n", "mine": 1, "theirs": 1});
    assert_eq!(merged(&base, &mine, &theirs), MergeOutcome::Clean(both));
}

#[test]
fn changes_to_same_field_conflict() {
    let [base, mine, theirs] = [1, 2, 3].map(|price| json!({"name": "a", "price": price}));
    let MergeOutcome::Conflict(text, length) = merged(&base, &mine, &theirs) else { panic!("no conflict") };
    let expected =
        "{\n  \"name\": \"a\",\n<<<<<<< your change\n  \"price\": 2\n=======\n  \"price\": 3\n>>>>>>> version 2.9\n}\n";
    assert_eq!((text.as_str(), length), (expected, 7));
    assert!(has_markers(&text, length) && !has_markers("a\n=======\n", length));
}

#[test]
fn texts_are_merged_by_line() {
    let text = |first: &str, last: &str| json!(format!("{first}\nsame\nsame too\n{last}"));
    let both = merged(&text("a", "z"), &text("b", "z"), &text("a", "y"));
    assert_eq!(both, MergeOutcome::Clean(text("b", "y")));
    let MergeOutcome::Conflict(shown, _) = merged(&text("a", "z"), &text("a", "y"), &text("a", "x")) else {
        panic!("no conflict")
    };
    assert!(shown.ends_with("<<<<<<< your change\ny\n=======\nx\n>>>>>>> version 2.9\n"), "{shown}");
}

#[test]
fn conflict_markers_are_longer_than_markers_in_text() {
    let text = |line: &str| json!(format!("<<<<<<< an example\n{line}\n"));
    let MergeOutcome::Conflict(shown, length) = merged(&text("a"), &text("b"), &text("c")) else {
        panic!("no conflict")
    };
    assert_eq!(length, 14);
    assert!(shown.contains("\n<<<<<<<<<<<<<< your change\nb\n"), "{shown}");
}

#[test]
fn json_and_text_are_not_mixed() {
    assert!(matches!(merged(&json!({"a": 1}), &json!("a"), &json!({"a": 2})), MergeOutcome::Conflict(..)));
}

#[test]
fn unrelated_texts_are_not_merged() {
    let text = |step: usize| Value::from((0..9000).map(|n| format!("{}\n", n * step % 9001)).collect::<String>());
    assert_eq!(merged(&text(7), &text(11), &text(4861)), MergeOutcome::TooDifferent);
}
