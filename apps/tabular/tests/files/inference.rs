//! Tests that jobs and queries read a column alike, or that one of them says why it may not (D173).

use serde_json::json;
use tabular::{
    FileError, LeftOut, Reason, guess,
    typed::{NormalisationKind as Code, Options, QuestionKind as Kind},
};

use super::{
    converted,
    disclosure::{file, proposed},
    formats::workbook,
    typed::{after, choices, content, counts, import, plan, questions, refusal, upload},
};

/// Returns a file in which people take turns to have each of `values`.
fn people(header: &str, values: &[&str]) -> String {
    file(&format!("email,{header}"), 120, |row| format!("p{row}@ada.example,{}", values[row % values.len()]))
}

/// Returns the first values of the second column, for jobs and for queries.
fn both(file: &str, chosen: &str, count: usize) -> [Vec<String>; 2] {
    let first = |text: String, rows: &str, fields: char| {
        text.split(rows).skip(1).take(count).map(|row| row.split(fields).nth(1).unwrap().replace('~', "")).collect()
    };
    let queries = converted(&proposed(file), file.as_bytes()).unwrap();
    [first(import(file, &choices(chosen)), " / ", '|'), first(queries, "\n", '\t')]
}

#[test]
fn d173_jobs_and_queries_get_the_same_values() {
    for (header, values, expected) in [
        ("seen", &["20250102", "20251231"][..], &["2025-01-02", "2025-12-31"][..]),
        ("date_key", &["20250102", "20251231"], &["2025-01-02", "2025-12-31"]),
        ("revenue", &["20250102", "20251231"], &["20250102", "20251231"]),
        ("seen", &["20250102", "20251332"], &["20250102", "20251332"]),
        ("seen", &["13/01/2025", "02/01/2025"], &["2025-01-13", "2025-01-02"]),
        ("seen", &["31.01.2025", "NaT"], &["2025-01-31", ""]),
        ("visits", &["3", "<NA>", "none", "\\N"], &["3", "", "", ""]),
        ("amount", &["1.934", "\"2.000,50\""], &["1934.00", "2000.50"]),
        ("region", &["NA", "NULL", "None", "EU"], &["NA", "", "None", "EU"]),
        ("area", &["007", "12"], &["007", "12"]),
    ] {
        assert_eq!(both(&people(header, values), "", values.len()), [expected, expected], "{header} {values:?}");
    }
}

#[test]
fn d173_ids_that_were_saved_as_floats_are_whole_numbers() {
    let file = file("customer_id,AMOUNT_PAID", 60, |row| format!("{}.0,{row}.0", 1001 + row));
    let found = plan(&upload(&file), &Options::default()).unwrap();
    assert!(content(&found).starts_with("customer_id integer, AMOUNT_PAID decimal(19,1) / 1001|0.0 /"));
    assert_eq!(counts(&found), [(Code::Notation, 60)]);
    assert_eq!(import(&file, &after(&found, "")), content(&found));
    let table = guess(file.as_bytes(), u64::MAX, Some("customer_id")).unwrap().table("a/b", "c").unwrap();
    assert!(converted(&table, file.as_bytes()).unwrap().contains("\n1001\t0\n"));
}

#[test]
fn d173_refresh_keeps_numbers_that_resemble_dates() {
    let file = people("seen", &["20250102"]);
    let first = plan(&upload(&file), &choices("seen=integer")).unwrap();
    assert!(import(&file, &after(&first, "")).starts_with("email text, seen integer / p0@ada.example|20250102 /"));
}

#[test]
fn d173_what_a_description_presumes_is_a_question_for_jobs_with_the_choice_that_matches_it() {
    for (header, values, code, choice, expected) in [
        ("age", ["-99", "41"], Code::PossibleMissing, "missing:-99", ["", "41"]),
        ("left", ["9999-12-31", "2025-01-31"], Code::PossibleMissing, "missing:9999-12-31", ["", "2025-01-31"]),
        ("seen", ["1738281600", "1738368000"], Code::PossibleDates, "unix-seconds", ["2025-01-31", "2025-02-01"]),
    ] {
        let file = people(header, &values);
        let found = plan(&upload(&file), &Options { is_sample: true, ..Options::default() }).unwrap();
        assert_eq!(counts(&found).into_iter().map(|(code, _)| code).collect::<Vec<_>>(), [code]);
        let offered = questions(refusal(&file, &Options::default())).remove(0).choices;
        assert_eq!(offered[0].0.to_string(), choice);
        let kept = plan(&upload(&file), &choices(&format!("{header}={}", offered[1].0))).unwrap();
        assert!(plan(&upload(&file), &after(&kept, "")).is_ok(), "the answer holds for a refresh");
        let [jobs, queries] = both(&file, &format!("{header}={choice}"), 2);
        assert_eq!(jobs.iter().map(|value| value.trim_end_matches("T00:00:00")).collect::<Vec<_>>(), expected);
        assert_eq!(queries, expected);
    }
    let file = people("seen", &["45688.5", "45689.25"]);
    assert_eq!(counts(&plan(&upload(&file), &Options::default()).unwrap()), [(Code::PossibleDates, 120)]);
    let doubts = guess(file.as_bytes(), u64::MAX, None).unwrap().warnings();
    assert_eq!(doubts, [tabular::TableWarning::MaybeDates { column: "seen".into() }]);
}

#[test]
fn d173_separator_does_not_decide_a_number_against_another_column() {
    let file = people("amount,rate", &["1.934,\"0,5\""]);
    assert_eq!(questions(refusal(&file, &Options::default()))[0].kind, Kind::NumberForm);
    let Err(FileError::Misfits(misfits)) = converted(&proposed(&file), file.as_bytes()) else { panic!("accepted") };
    assert_eq!(misfits.first[0].reason, Reason::NumberTwoWays);
    let agreeing = proposed(&people("amount,rate", &["1.934,0.5"]));
    assert_eq!(json!(agreeing.columns["amount"])["written"], "1,234.5");
}

#[test]
fn d173_row_of_totals_without_a_label_raises_a_question() {
    let rows = "ward,beds,cost\nnorth,4,1.25\nsouth,7,2.50\neast,,8.00\n";
    let file = format!("{rows},,11.75\n");
    let question = questions(refusal(&file, &Options::default())).remove(0);
    assert_eq!((question.kind, &*question.column, question.line), (Kind::Totals, "ward", 5));
    let [kept, dropped] =
        [0, 1].map(|at| plan(&upload(&file), &choices(&format!("ward={}", question.choices[at].0))).unwrap());
    for (first, rows) in [(kept, 4), (dropped, 3)] {
        assert_eq!(plan(&upload(&file), &after(&first, "")).unwrap().report().rows, rows);
    }
    let long = format!("ward,beds\n,1\n{},12\n", "north,1\n".repeat(11));
    assert_eq!(questions(refusal(long, &Options::default()))[0].kind, Kind::Totals);
    plan(&upload("item,n,note\na,1,\nb,1,\nc,1,\nd,3,\n"), &Options::default()).unwrap();
    for (last, noted) in [("All,1,11.75", vec![(Code::Totals, 1)]), (",,11.50", vec![])] {
        assert_eq!(counts(&plan(&upload(format!("{rows}{last}\n")), &Options::default()).unwrap()), noted);
    }
}

#[test]
fn column_of_unreadable_numbers_is_omitted_with_that_cause() {
    let file = file("email,paid", 120, |row| format!("p{row}@ada.example,{row}.50 EUR"));
    assert_eq!(guess(file.as_bytes(), u64::MAX, None).unwrap().columns[1].values, Err(LeftOut::Unreadable));
}

#[test]
fn booleans_are_not_ids_whatever_their_name() {
    assert!(proposed(&people("PAID", &["true", "false"])).columns.contains_key("PAID"));
}

#[test]
fn sheet_of_notes_or_stray_nul_is_no_reason_to_refuse_a_file() {
    let (notes, data): (&[&[&str]], &[&[&str]]) = (&[&["Exported"], &["today"]], &[&["a", "n"], &["x", "><v>1</v>"]]);
    let book = workbook(&[("Read me", "visible", notes), ("Data", "visible", data)]);
    let found = plan(&upload(book), &Options::default()).unwrap();
    assert_eq!((&*content(&found), counts(&found)), ("a text, n integer / x|1", vec![(Code::Sheet, 1)]));

    let file = people("ward", &["heart"]).replacen("heart", "he\0art", 1);
    assert_eq!(both(&file, "", 2), [["he\0art", "heart"], ["other", "heart"]]);
    assert!(matches!(guess(&b"a,b\n\0\0\0\x01"[..], u64::MAX, None), Err(FileError::NotText(_))));
}

#[test]
fn one_odd_first_value_does_not_change_the_description() {
    let described = |header: &str, first: &str, usual: &dyn Fn(usize) -> String| {
        let value = |row| if row == 0 { first.to_owned() } else { usual(row) };
        json!(
            proposed(&file(&format!("email;{header}"), 300, |row| format!("p{row}@ada.example;{}", value(row))))
                .columns
        )
    };
    let cases: [(_, _, &dyn Fn(usize) -> String); 7] = [
        ("rate", "9999", &|row| ["0.5", "0.5", "9.999"][row % 3].into()),
        ("rate", "1,5", &|row| ["7.5", "7.5", "-99"][row % 3].into()),
        ("seen", "13/01/2025", &|row| format!("{:02}/{:02}/2025", row / 28 + 1, row % 28 + 1)),
        ("seen", "00000000", &|row| format!("202501{:02}", row % 28 + 1)),
        ("seen", "9999", &|row| (1_738_281_600 + row * 86_400).to_string()),
        ("change", "+1200000", &|row| format!("{}{row}", ["+", "-"][row % 2])),
        ("hours", "08.50", &|row| format!("{}.25", 10 + row % 5)),
    ];
    for (header, odd, usual) in cases {
        let expected = described(header, &usual(0), usual);
        assert_ne!(expected[header]["type"].as_str().unwrap(), "text");
        assert_eq!(described(header, odd, usual), expected, "{odd}");
    }
}

#[test]
fn d173_only_a_column_with_separators_contradicts_the_separator_of_fields() {
    let written = |file: String| json!(proposed(&file).columns["amount"])["written"].clone();
    assert_eq!(written(people("amount,rate", &["1.934,\"12,00\""])), json!(null));
    assert_eq!(written(people("amount,rate", &["1.934,5e-04"]).replace(',', ";")), "1.234,5");
}

#[test]
fn d173_subtotals_are_never_kept_silently() {
    let file = "ward,beds\nnorth,1\nnorth Total,1\nsouth,2\nsouth Total,2\nGrand Total,3\n";
    let question = questions(refusal(file, &choices("ward=drop-totals"))).remove(0);
    assert_eq!((question.kind, question.line), (Kind::Totals, 3));
    let [kept, dropped] =
        [0, 1].map(|at| plan(&upload(file), &choices(&format!("ward={}", question.choices[at].0))).unwrap());
    assert_eq!(import(file, &after(&dropped, "")), "ward text, beds integer / north|1 / south|2");
    assert_eq!(counts(&kept), [(Code::Totals, 2), (Code::DroppedRows, 1)]);

    let group = |ward| format!("{}{ward},NULL,15\n", format!("{ward},day,3\n").repeat(5));
    let rollup = format!("ward,shift,beds\n{}{}NULL,NULL,30\n", group("north"), group("south"));
    let question = questions(refusal(&rollup, &Options::default())).remove(0);
    let choice = format!("{}={}", question.column, question.choices[1].0);
    assert_eq!(plan(&upload(&rollup), &choices(&choice)).unwrap().report().rows, 10);
}

#[test]
fn d173_codes_for_missing_values_are_a_question_in_any_notation_and_in_a_refresh() {
    for (usual, code) in [("41", "-99"), ("41.5", "-99.0"), ("20250131", "99991231")] {
        let first = plan(&upload(people("v", &[usual])), &Options::default()).unwrap();
        for options in [Options::default(), after(&first, "")] {
            let file = people("v", &[usual, code]);
            let answer = questions(refusal(&file, &options)).remove(0).choices.remove(0).0;
            let found = plan(&upload(&file), &Options { columns: [("v".into(), answer)].into(), ..options }).unwrap();
            assert_eq!(found.report().columns[1].missing, Some(60), "{code}");
        }
    }
}
