//! Tests that a doubt which could change a figure is a question, whose answer holds for later files (D247).

use itertools::Itertools;
use tabular::{
    Table, convert_leaving_out, guess,
    typed::{ImportError, KnownShapes, Options, Question, QuestionKind as Kind},
};

use super::typed::{after, choices, content, import, plan, questions, refusal, upload, written};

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

/// Returns a file of 2,000 households, whose IDs `id` writes.
fn households(id: fn(u32) -> String) -> String {
    format!("household,v\n{}", (1..=2000).map(|number| format!("{},1\n", id(number * 7))).join(""))
}

fn plain_numbers() -> KnownShapes {
    KnownShapes { previous: None, others: vec![("visits".to_owned(), "999...".parse().unwrap())] }
}

#[test]
fn d248_ids_for_queries_match_once_the_offered_removal_is_chosen() {
    let convert = |table: &Table, file: &str| {
        let mut rows = Vec::new();
        let signed = Table::from_document(&table.to_document()).unwrap();
        let mut report = convert_leaving_out(&signed, file.as_bytes(), &mut rows).unwrap();
        signed.compare_shape(&plain_numbers(), &mut report);
        (report.questions, rows)
    };
    let proposed = |file: &str| guess(file.as_bytes(), u64::MAX, Some("household")).unwrap().table("a/b", "c").unwrap();
    let plain = households(|number| number.to_string());
    let (questions, expected) = convert(&proposed(&plain), &plain);
    assert_eq!(questions, []);
    for file in [households(|number| format!("HH-{number:06}")), households(|number| format!("{number:06}"))] {
        let [question] = convert(&proposed(&file), &file).0.try_into().unwrap();
        assert_eq!((question.kind, question.choices.len()), (Kind::KeyShape, 2));
        for ((choice, _), is_removal) in question.choices.iter().zip([true, false]) {
            let mut table = proposed(&file);
            assert_eq!(table.apply("household", choice), Some(true));
            let (questions, rows) = convert(&table, &file);
            assert_eq!((questions.len(), rows == expected), (0, is_removal), "{choice}");
        }
    }
}

#[test]
fn d248_ids_for_jobs_match_once_the_offered_removal_is_chosen() {
    let known = |options| Options { shapes: [("household".to_owned(), plain_numbers())].into(), ..options };
    let expected = import(households(|number| number.to_string()), &known(Options::default()));
    let text = households(|number| format!("HH-{number:06}"));
    let parquet = written(&plan(&upload(&text), &Options::default()).unwrap(), 0);
    for file in [text.into_bytes(), parquet] {
        let [question] = questions(refusal(&file, &known(Options::default()))).try_into().unwrap();
        assert_eq!(question.kind, Kind::KeyShape);
        let first = plan(&upload(&file), &known(choices(&format!("household={}", question.choices[0].0)))).unwrap();
        assert_eq!(content(&first), expected);
        assert_eq!(import(&file, &known(after(&first, ""))), expected, "the answer holds for a refresh");
    }
}

#[test]
fn d248_owner_who_declines_shares_no_shape_in_later_files_either() {
    let file = households(|number| format!("HH-{number:06}"));
    let shape = |options: &Options| plan(&upload(&file), options).unwrap().report().columns[0].shape.clone();
    assert_eq!(shape(&Options::default()), "HH-099999".parse().ok());
    let declined = plan(&upload(&file), &choices("household=no-shape")).unwrap();
    let elsewhere = Options { excluded: declined.exclusions(), ..Options::default() };
    for options in [choices("household=no-shape"), after(&declined, ""), elsewhere] {
        assert_eq!(shape(&options), None);
    }
}

#[test]
fn d248_refresh_asks_if_more_than_one_percent_of_the_ids_have_another_form() {
    let known = KnownShapes { previous: "HH-099999".parse().ok(), others: Vec::new() };
    let options = Options { shapes: [("household".to_owned(), known)].into(), ..Options::default() };
    let file = households(|number| format!("HH-{number:06}"));
    assert!(plan(&upload(file.replacen("HH-", "HH", 10)), &options).is_ok());
    for (prefix, count) in [("HH", 30), ("CU-", 30), ("HH", 1000)] {
        let [question] = questions(refusal(file.replacen("HH-", prefix, count), &options)).try_into().unwrap();
        assert_eq!(question.choices.last().unwrap().0.to_string(), "shape:any");
    }
}

#[test]
fn d248_confirmation_ends_when_the_ids_are_read_or_shared_differently() {
    let file = households(|number| format!("HH-{number:06}"));
    let known = |options| Options { shapes: [("household".to_owned(), plain_numbers())].into(), ..options };
    let first = plan(&upload(&file), &known(choices("household=shape:HH-099999"))).unwrap();
    for (choice, asks) in [("", false), ("household=prefix:X", true), ("household=no-shape", true)] {
        assert_eq!(plan(&upload(&file), &known(after(&first, choice))).is_err(), asks, "{choice}");
    }
}

#[test]
fn d248_public_description_never_states_a_private_shape() {
    let mut table = guess(households(|id| id.to_string()).as_bytes(), u64::MAX, Some("household"))
        .unwrap()
        .table("a/b", "c")
        .unwrap();
    for choice in ["shape:99...", "no-shape"].repeat(2) {
        table.apply("household", &choice.parse().unwrap());
    }
    assert_eq!(table.to_document()["table"]["answers"]["household"], "no-shape+shape:any");
}

#[test]
fn d248_placeholder_id_stays_missing_without_its_prefix() {
    let imported = import("id,v\nHH-07,1\nHH-99,2\n", &choices("id=integer+prefix:HH-+missing:HH-99"));
    assert_eq!(imported, "id integer, v integer / 7|1 / ~|2");
}

#[test]
fn d247_parquet_file_for_jobs_raises_the_same_questions_about_placeholders() {
    for (text, code) in [
        (file(|number| if number % 9 == 0 { "-99" } else { ["40", "61"][number as usize % 2] }), "-99"),
        (file(|number| if number % 9 == 0 { "-99" } else { ["4.50", "6.25"][number as usize % 2] }), "-99"),
        (file(|number| if number % 9 == 0 { "9999-12-31" } else { "2025-03-01" }), "9999-12-31"),
    ] {
        let parquet = written(&plan(&upload(&text), &choices(&format!("v=keep:{code}"))).unwrap(), 0);
        let [question] = questions(refusal(&parquet, &Options::default())).try_into().unwrap();
        assert_eq!(question.choices[0].0.to_string(), format!("missing:{code}"));
        for (choice, _) in &question.choices {
            let answered = choices(&format!("v={choice}"));
            assert_eq!(import(&parquet, &answered), import(&text, &answered), "{choice}");
        }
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
