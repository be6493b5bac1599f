//! Tests that a doubt which could change a figure is a question, whose answer holds for later files (D247).

use itertools::Itertools;
use tabular::{
    Table, convert_leaving_out, guess,
    typed::{ImportError, Options, Question, QuestionKind as Kind},
};

use super::typed::{after, choices, import, plan, questions, refusal, upload};

/// Returns a file of 3,000 people, each of whom has the value that `value` returns for their number.
fn file(value: impl Fn(u32) -> &'static str) -> String {
    let rows = (0..3000).map(|number| format!("p{number}@ada.example,{}\n", value(number)));
    format!("email,v\n{}", rows.collect::<String>())
}

fn proposed(file: &str) -> Table {
    guess(file.as_bytes(), u64::MAX, Some("email")).unwrap().table("a/b", "c").unwrap()
}

/// Converts a file with a description that has been signed and read again.
fn converted(table: &Table, file: &str) -> (Vec<Question>, String) {
    let mut rows = Vec::new();
    let signed = Table::from_document(&table.to_document()).unwrap();
    (convert_leaving_out(&signed, file.as_bytes(), &mut rows).unwrap().questions, String::from_utf8(rows).unwrap())
}

#[test]
fn d247_each_answer_settles_its_question_for_queries() {
    let sparse = file(|number| if number < 18 { "40000" } else { "0" });
    let coded = file(|number| ["7", "99", "2"][number as usize % 3]);
    let priced = file(|number| ["$5", "¥5"][number as usize % 2]);
    let shares = file(|number| ["0.45", "45%"][number as usize % 2]);
    let shifted = file(|_| "2025-03-01T23:00:00Z");
    let busy = file(|_| "1") + &"p1@ada.example,1\n".repeat(1500);
    for (file, kind, offered) in [
        (&sparse, Kind::Range, &["range:0..50000", "capped"][..]),
        (&coded, Kind::Placeholder, &["missing:99", "keep:99"]),
        (&priced, Kind::Units, &["any-unit"]),
        (&shares, Kind::Units, &["any-unit"]),
        (&shifted, Kind::TimeZone, &["zone:UTC"]),
        (&busy, Kind::RowLimit, &["rows:2000", "capped"]),
    ] {
        let [question] = converted(&proposed(file), file).0.try_into().unwrap();
        assert_eq!(question.kind, kind);
        assert_eq!(question.choices.iter().map(|(choice, _)| choice.to_string()).collect::<Vec<_>>(), offered);
        for (choice, _) in &question.choices {
            let mut table = proposed(file);
            assert_eq!(table.apply(&question.column, choice), Some(true));
            assert_eq!(converted(&table, file).0, [], "{choice}");
            let once = table.clone();
            table.apply(&question.column, choice);
            assert_eq!(table, once, "a monthly script repeats its options");
        }
    }
    let mut table = proposed(&sparse);
    table.apply("v", &"range:0..50000".parse().unwrap());
    assert_eq!(converted(&table, &sparse).1.matches("\t40000\n").count(), 18);
}

#[test]
fn d247_padded_ids_match_unpadded_ones_once_the_owner_says_so() {
    let ids = |width: usize| format!("email,v\n{}", (9001..11_000).map(|id| format!("{id:0width$},1\n")).join(""));
    let plain = ids(0);
    let padded = ids(5);
    let (questions, expected) = converted(&proposed(&plain), &plain);
    assert_eq!(questions, []);
    // The zeros can also appear in a later file.
    for mut table in [proposed(&padded), proposed(&plain)] {
        assert_eq!(converted(&table, &padded).0[0].kind, Kind::LeadingZeros);
        for (answer, is_equal) in [("text", false), ("integer", true)] {
            assert_eq!(table.apply("email", &answer.parse().unwrap()), Some(true));
            let (questions, rows) = converted(&table, &padded);
            assert_eq!((questions.len(), rows == expected), (0, is_equal), "{answer}");
        }
        assert!(table.person.key().joins(&proposed(&plain).person.key()));
    }
}

#[test]
fn d247_range_can_change_a_sum_by_one_percent() {
    let table = proposed(&file(|_| "10"));
    for (outlier, count) in [("300", 0), ("320", 1)] {
        assert_eq!(converted(&table, &file(|number| if number == 0 { outlier } else { "10" })).0.len(), count);
    }
    let refunds = file(|number| if number == 0 { "9000" } else { ["900", "-900"][number as usize % 2] });
    assert_eq!(converted(&proposed(&refunds), &refunds).0[0].kind, Kind::Range);
}

#[test]
fn d247_offered_answer_covers_the_spelling_of_a_placeholder() {
    let times = "id,v\n1,2025-01-11T10:00:00+00:00\n2,9999-12-31T00:00:00+00:00\n";
    for file in [times, "id,v\n1,12.5000\n2,-99.0000\n"] {
        let question = questions(refusal(file, &Options::default())).remove(0);
        let imported = import(file, &choices(&format!("v={}", question.choices[0].0)));
        assert!(question.kind == Kind::Placeholder && imported.ends_with("2|~"), "{imported}");
    }
    assert_eq!(import("id,v\n1,99\n2,99.0\n", &choices("v=text+missing:99")), "id integer, v text / 1|~ / 2|99.0");
}

#[test]
fn question_shows_only_the_form_of_a_value() {
    let question = questions(refusal("id,v\n1,2025-01-11 Roe\n2,2025-01-12 Doe\n", &Options::default())).remove(0);
    assert!(question.explanation.contains("\"9999-99-99 AAA\""), "{question:?}");
}

#[test]
fn choice_must_suit_its_column_and_the_kind_of_table() {
    let mut table = proposed(&file(|_| "10"));
    for (column, choice, outcome) in
        [("v", "zone:UTC", Some(false)), ("email", "removed", Some(false)), ("w", "capped", None)]
    {
        assert_eq!(table.apply(column, &choice.parse().unwrap()), outcome);
    }
    assert!(matches!(refusal(file(|_| "10"), &choices("v=capped")), ImportError::QueryChoice(_)));
}

#[test]
fn d247_column_that_was_empty_asks_for_its_type_once() {
    let empty = plan(&upload("id,v\n1,\n"), &Options::default()).unwrap();
    let still_empty = plan(&upload("id,v\n2,\n"), &after(&empty, "")).unwrap();
    assert_eq!(questions(refusal("id,v\n1,120\n", &after(&still_empty, "")))[0].kind, Kind::NoLongerEmpty);
    assert_eq!(import("id,v\n1,120\n", &after(&empty, "v=integer")), "id integer, v integer / 1|120");
    let words = plan(&upload("id,v\n1,late\n"), &after(&empty, "")).unwrap();
    assert_eq!(import("id,v\n1,120\n", &after(&words, "")), "id integer, v text / 1|120");
}

#[test]
fn d247_refresh_without_rows_needs_the_owners_consent() {
    let first = plan(&upload("id,v\n1,2\n"), &Options::default()).unwrap();
    assert!(matches!(refusal("id,v\n", &after(&first, "")), ImportError::NoRows));
    assert_eq!(import("id,v\n", &Options { allows_empty: true, ..after(&first, "") }), "id integer, v integer");
}

#[test]
fn zero_dates_are_missing() {
    let file = "id,v\n1,0000-00-00\n2,0000-00-00 00:00:00\n3,2025-03-15\n";
    assert_eq!(import(file, &Options::default()), "id integer, v date / 1|~ / 2|~ / 3|2025-03-15");
}
